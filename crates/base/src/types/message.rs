//! What replicas of one group say to each other. `wire.rs` turns it into bytes and back.

mod observations;

use std::sync::Arc;

use raft::eraftpb::MessageType;

use super::ids::{LogIndex, MemberId, Term};

use super::assessment::{Health, Shortfall};
use super::control::Preference;
use super::digest::CheckMessage;
use super::disk::DiskReport;
use super::introduction::Details;
use super::lineage::Lineage;
use super::link::Lane;
use super::members::MemberMessage;
use super::read::ReadMessage;
use super::snapshot::SnapshotMessage;

pub use super::host_state::StateMessage;
pub use observations::{LeaderLink, LinkReport, Observations, ShardReach};

/// What a member has that may want to lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Fitness {
    /// Term and index of its last entry.
    pub log_end: (Term, LogIndex),
    /// Its database is complete, it lost nothing that it had accepted, it stays, and all that it has is applied and on disk.
    pub is_fit: bool,
    /// Its host waits for logs that are not committed.
    pub has_accepted: bool,
}

/// A proposer's number: rounds first, then the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Ballot {
    /// Grows with each try.
    pub round: u64,
    /// Breaks ties.
    pub process: u16,
}

/// Where the sender stands; sent when a connection is up and whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Standing {
    /// The lineage that the sender belongs to, and its id there, both on its disk where it has one; `None` while unformed,
    /// and until a first membership is on disk.
    pub member: Option<(Lineage, MemberId)>,
    /// Of a member: it has no term, no vote and no entry of its lineage (`replica/bootstrap/identity.rs`).
    pub blank: bool,
    /// The sender said goodbye: it is shutting down and does not campaign.
    pub leaving: bool,
    /// Of a member: it keeps the log, and its host's database misses some of it.
    pub is_witness: bool,
    /// Of a member: term and index of its last entry.
    pub log_end: (Term, LogIndex),
    /// To processes of level 6 and later, and in every introduction.
    pub details: Option<Details>,
    /// To processes of level 8 and later, together with `details`: its host has a watermark.
    pub has_watermark: bool,
    /// Together with `has_watermark`: the highest timestamp that its host can handle, if it has declared one.
    pub timestamp_limit: Option<u64>,
    /// Between processes of level 10 and later, together with `details`: the newest format that its host can read.
    pub host_format: u32,
    /// Of a member, between processes of level 10 and later, together with `details`.
    pub observations: Option<Arc<Observations>>,
}

impl Standing {
    /// The id of the sender's lineage, and its member id there.
    pub fn seat(&self) -> Option<(u64, MemberId)> {
        self.member.as_ref().map(|(lineage, id)| (lineage.id, *id))
    }

    /// The digest of the address at which the sender was started, if it has reported one.
    pub fn address(&self) -> Option<u64> {
        self.details?.address
    }

    /// Only time has passed since `earlier`.
    pub fn repeats(&self, earlier: &Self) -> bool {
        let facts = |it: &Self| (it.blank, it.leaving, it.is_witness, it.log_end, it.details.map(Details::timeless));
        self.member == earlier.member && facts(self) == facts(earlier)
    }
}

/// A member's report to the leader, or the leader's to its members, with each heartbeat (`replica/replication/reports.rs`). A shard sleeps
/// while reports say the same: what changes by itself must be left out in `Peer::is_repeated`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Report {
    /// Every apply worker of the sender has delivered through here.
    pub delivered: LogIndex,
    /// The sender's run lost a log that it had accepted, and is not to be given leadership.
    pub lost_accepted: bool,
    /// From the leader: the log through here may be dropped when memory is short. 0 from a member.
    pub droppable: LogIndex,
    /// The sender's log begins behind this entry; 0: with the first.
    pub start: LogIndex,
    /// The sender's database misses some of the log.
    pub is_witness: bool,
    /// From a member, to a leader of level 3 or later.
    pub credit: Option<Credit>,
    /// From a member, to a leader of level 6 or later.
    pub health: Option<Health>,
    /// From a leader, to processes of level 8 and later: its host cannot submit logs now.
    pub accepts_no_logs: bool,
    /// To processes of level 8 and later: the operator is about to stop the sender.
    pub is_drained: bool,
    /// Between processes of level 10 and later: whether the follower counts. A follower judges by its impediments, and a
    /// leader by everything. A new leader sends none until it has observed its followers.
    pub judgement: Option<Result<(), Shortfall>>,
    /// Together with `judgement`: this many entries before `delivered` count as delivered only because their logs have
    /// waited for the watermark. The host has not applied them yet.
    pub held_entries: u64,
}

impl Report {
    /// The follower has space for entries after `matched`. One that has not granted credit yet
    /// has space once its host has caught up.
    pub fn has_space(&self, matched: LogIndex) -> bool {
        self.credit.map_or(self.delivered >= matched, |it| it.bytes > 0)
    }

    /// It has space, or lacks it only because of its disk.
    pub fn wants_entries(&self, matched: LogIndex) -> bool {
        self.has_space(matched) || self.health.is_some_and(|it| it.waits_for_disk)
    }
}

/// How much a follower can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credit {
    /// The bytes of entries that may be unacknowledged.
    pub bytes: u64,
    /// Its last entry, whether or not that is on its disk.
    pub received: LogIndex,
}

impl PeerMessage {
    /// A member's answer to its leader's heartbeat.
    pub fn answers_a_heartbeat(&self) -> bool {
        matches!(self, Self::Raft(_, message) if message.get_msg_type() == MessageType::MsgHeartbeatResponse)
    }
}

/// One message between two processes of a group.
#[derive(Clone, Debug, PartialEq)]
pub enum PeerMessage {
    /// Where the sender stands.
    Standing(Standing),
    /// Lineage, phase 1: promise to accept nothing below this ballot.
    Prepare(Ballot),
    /// Lineage: promised; the value accepted before, if any.
    Promise(Ballot, Option<(Ballot, Lineage)>),
    /// Lineage, phase 2: accept this.
    Accept(Ballot, Lineage),
    /// Lineage: accepted.
    Accepted(Ballot),
    /// Lineage: a higher ballot was promised.
    Refused(Ballot),
    /// You are this member of this lineage: start from its first index.
    Welcome(Lineage, MemberId),
    /// A Raft message between members of the lineage with this id.
    Raft(u64, Box<raft::eraftpb::Message>),
    /// Progress beyond Raft's.
    Report(Report),
    /// A follower asks the leader to put this into the log.
    Prefer(Preference),
    /// It is ignored. Release 0.7.0 sends it for its setting `raft.restore`.
    Restore(u64),
    /// The sender would campaign: what does the receiver have? To processes of level 1 and later.
    AskFitness(Fitness),
    /// The answer.
    Fitness(Fitness),
    /// A step of the receiver's transfer with this number. To processes of level 2 and later.
    State(u64, StateMessage),
    /// About the snapshots of the lineage with this id. To processes of level 3 and later.
    Snapshot(u64, Box<SnapshotMessage>),
    /// Committed entries of the lineage with this id: the answer to [`SnapshotMessage::FetchEntries`].
    Entries(u64, Vec<raft::eraftpb::Entry>),
    /// About the member table. To processes of level 5 and later.
    Members(Box<MemberMessage>),
    /// About a read barrier in the lineage with this id. To processes of level 5 and later.
    Read(u64, ReadMessage),
    /// About a check in the lineage with this id. To processes of level 7 and later.
    Check(u64, Box<CheckMessage>),
    /// The state of the sender's disk. To processes that have asked for it in the handshake.
    Disk(DiskReport),
}

impl PeerMessage {
    /// An append without entries stays among the entries: if it overtook them, it would look like
    /// a gap.
    pub fn lane(&self) -> Lane {
        match self {
            PeerMessage::Raft(_, message) if message.get_msg_type() == MessageType::MsgAppend => {
                Lane::Entries
            }
            PeerMessage::State(_, step) if step.keeps_its_place() => Lane::Snapshot,
            // The pieces that follow a manifest must not overtake it.
            PeerMessage::Snapshot(_, message) if matches!(**message, SnapshotMessage::Manifest(..)) => Lane::Snapshot,
            PeerMessage::Entries(..) => Lane::Snapshot,
            _ => Lane::Control,
        }
    }
}
