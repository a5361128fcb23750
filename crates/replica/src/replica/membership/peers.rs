//! The other processes as this one sees them: connected runs, where they stand, what they reported.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::eraftpb::MessageType;

use crate::ids::{LogIndex, MemberId, ProcessId, RunId, Term, Time};

use crate::replica::flow::FlowController;
use crate::replica::lineage::Member;
use crate::replica::message::{Observations, PeerMessage, Report, Standing};
use crate::replica::node::Node;
use crate::replica::timing::follower_progress::FollowerProgress;
use crate::replica::timing::round_trips::RoundTrips;
use crate::types::link::LinkStatus;
use crate::types::disk::DiskReport;
use crate::types::members::MemberTable;
use crate::types::snapshot::SnapshotMessage;

/// A stalled link is missing for this long, unless entries arrive on the next one. That spans the
/// pause before a transfer is repeated and the time in which it stalls again.
const STALLED_MS: u64 = 10_000;

/// Who acknowledges nothing for so long may have lost what it was sent.
const STANDS_STILL_MS: u64 = 1_000;

/// What the host of another process has declared that it can handle.
#[derive(Clone, Copy, Debug, Default)]
pub struct Declarations {
    pub timestamp_limit: Option<u64>,
    pub format: u32,
}

impl Declarations {
    pub fn of(standing: &Standing) -> Self {
        Self { timestamp_limit: standing.timestamp_limit, format: standing.host_format }
    }
}

/// One other process.
#[derive(Debug, Clone, Default)]
pub struct Peer {
    /// The connected run.
    pub run: Option<RunId>,
    /// The run that was connected last.
    pub last_run: Option<RunId>,
    /// The member that this run was when its last connection ended.
    pub last_member: Option<MemberId>,
    /// What it said of itself, on this connection.
    pub standing: Option<Standing>,
    /// That standing contradicts the committed history of this process, so its member id means nothing here.
    pub has_other_history: bool,
    /// The last member table that it sent on this connection, and its lineage at that time.
    pub table: Option<(Option<u64>, Arc<MemberTable>)>,
    /// When its standing last came.
    pub standing_heard: Time,
    /// Its last report, on this connection or, while there is none, on the last one.
    pub report: Option<Report>,
    /// When a message of it last came.
    pub heard: Option<Time>,
    /// When a message of its former run last came: until an election timeout later the process may be
    /// running twice.
    pub former_heard: Option<Time>,
    /// From its last standing, which may have come on an earlier connection.
    pub declarations: Declarations,
    /// It said goodbye and its connection is gone.
    pub departed: bool,
    /// Its connection is gone, and its port refuses others: the run has ended.
    pub has_ended: bool,
    /// What the transport has measured. The round trip outlasts the connection.
    pub link: LinkStatus,
    /// When a link to it was last closed because its bulk connections delivered nothing.
    pub stalled_at: Option<Time>,
    /// Its own last report, if it has a disk and sends any.
    pub disk: Option<DiskReport>,
    /// When one of its messages was last refused, and why.
    pub refusal: Option<(Time, String)>,
    /// What may be on its way to it.
    pub flow: FlowController,
    /// The commit index in the last append to it.
    pub commit_sent: LogIndex,
    /// What it acknowledged to this leader, when last looked at, and since when that is so.
    pub acknowledged: (LogIndex, Time),
    /// How it follows this leader.
    pub progress: FollowerProgress,
    /// How long its answers take.
    pub round_trips: RoundTrips,
    /// When it was last told what it seems not to have heard.
    pub reminded: Option<Time>,
}

impl Peer {
    /// The member that the connected run is in the lineage with this id.
    pub fn member_in(&self, lineage: u64) -> Option<MemberId> {
        let (its, id) = self.standing.as_ref()?.member.as_ref()?;
        (its.id == lineage && !self.has_other_history).then_some(*id)
    }

    /// From its last standing on this connection.
    pub fn observations(&self) -> Option<&Observations> {
        self.standing.as_ref()?.observations.as_deref()
    }

    /// A link to it has stalled within the last [`STALLED_MS`].
    pub fn has_stalled(&self, now: Time) -> bool {
        self.stalled_at.is_some_and(|at| now.millis_since(at) < STALLED_MS)
    }

    /// Its last entry, given what it has acknowledged. A follower whose memory is full may never
    /// have answered this leader.
    pub fn last_entry(&self, matched: LogIndex) -> LogIndex {
        let unanswered = self.standing.as_ref().filter(|_| matched == LogIndex(0));
        unanswered.map_or(matched, |it| it.log_end.1)
    }

    /// The operator is about to stop it.
    pub fn is_drained(&self) -> bool {
        self.observations().map_or(self.report.is_some_and(|it| it.is_drained), |it| it.is_drained)
    }

    /// The table that it has sent as a member of `lineage`, or with `None` as an empty process.
    pub fn table_in(&self, lineage: Option<u64>) -> Option<&Arc<MemberTable>> {
        self.table.as_ref().filter(|(its, _)| *its == lineage).map(|(_, table)| table)
    }

    fn link_without_connection(&self) -> LinkStatus {
        LinkStatus { round_trip_us: self.link.round_trip_us, ..LinkStatus::default() }
    }

    /// Connected, and it said that it belongs to no lineage.
    pub fn is_unformed(&self) -> bool {
        self.standing.as_ref().is_some_and(|s| s.member.is_none() && !s.leaving)
    }

    /// Connected, and it belongs to no lineage, or has nothing of the other one than this that it belongs to.
    pub fn may_be_admitted_to(&self, lineage: u64) -> bool {
        let is_blank_elsewhere = |s: &Standing| s.blank && s.member.as_ref().is_some_and(|(its, _)| its.id != lineage);
        self.is_unformed() || self.standing.as_ref().is_some_and(|s| !s.leaving && is_blank_elsewhere(s))
    }

    /// The connected run belongs to another lineage.
    pub fn is_foreign_to(&self, lineage: u64) -> bool {
        self.standing.as_ref().and_then(|standing| standing.member.as_ref()).is_some_and(|(its, _)| its.id != lineage)
    }

    /// It is shutting down.
    pub fn is_leaving(&self) -> bool {
        self.departed || self.standing.as_ref().is_some_and(|s| s.leaving)
    }

    /// What it says by the clock, and has said before on this connection.
    pub fn is_repeated(&self, message: &PeerMessage) -> bool {
        match message {
            PeerMessage::Standing(standing) => self.standing.as_ref().is_some_and(|earlier| standing.repeats(earlier)),
            // Only the status depends on whether the leader accepts logs.
            PeerMessage::Report(report) => self.report.is_some_and(|it| Report { accepts_no_logs: report.accepts_no_logs, ..it } == *report),
            PeerMessage::Disk(report) => self.disk.is_some_and(|it| it.state == report.state),
            PeerMessage::Snapshot(_, message) => matches!(**message, SnapshotMessage::Advert(_)),
            PeerMessage::Raft(_, message) => {
                matches!(message.get_msg_type(), MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse)
            }
            _ => false,
        }
    }

    /// It has acknowledged through `matched`. True: what it lacks is on its way, or waits for its credit or its disk. If it
    /// acknowledges nothing, this is false once in a while, in case something was lost after all.
    pub fn takes_what_is_sent(&mut self, matched: LogIndex, now: Time) -> bool {
        let stands_still_ms = STANDS_STILL_MS.max(2 * self.round_trips.ms().unwrap_or(0));
        let stands_still = matched == self.acknowledged.0 && now.millis_since(self.acknowledged.1) >= stands_still_ms;
        if stands_still || matched != self.acknowledged.0 {
            self.acknowledged = (matched, now);
        }
        let waits_for_disk = self.report.and_then(|report| report.health).is_some_and(|health| health.waits_for_disk);
        // The link's backlog may be other traffic, while the transport has dropped every append.
        let is_queued = self.link.has_backlog && !self.flow.has_dropped_all();
        // A release without credit discards what it cannot take, and would be sent a full append with every heartbeat.
        let discards = self.report.is_some_and(|report| report.credit.is_none()) && self.progress.stopped_ms(now) >= stands_still_ms;
        (is_queued || self.flow.is_paused() || waits_for_disk || discards) && !stands_still
    }

    /// Whether to tell it again what it seems not to have heard. True counts as told.
    pub fn may_be_reminded(&mut self, now: Time, every_ms: u64) -> bool {
        let is_due = self.reminded.is_none_or(|at| now.millis_since(at) >= every_ms);
        if is_due {
            self.reminded = Some(now);
        }
        is_due
    }

    /// A word of this very member came within the last `ms`, and its run has not ended since.
    pub fn was_heard_as(&self, member: &Member, now: Time, ms: u64) -> bool {
        !self.has_ended && self.was_heard_before_refusing(member, now, ms)
    }

    /// The same, even if its port has refused a connection since.
    pub fn was_heard_before_refusing(&self, member: &Member, now: Time, ms: u64) -> bool {
        let is_it = self.last_run == Some(member.run)
            || self.last_member == Some(member.id)
            || self.standing.as_ref().and_then(|its| its.member.as_ref()).is_some_and(|(_, id)| *id == member.id);
        is_it && self.heard.is_some_and(|at| now.millis_since(at) < ms)
    }
}

/// All other processes of the group.
#[derive(Debug)]
pub struct Peers {
    peers: BTreeMap<ProcessId, Peer>,
    /// Messages that no peer of ours sends.
    pub refused_messages: u64,
    /// Leaderships that this process has known.
    pub leaders: u64,
    last_leader: Option<(Term, MemberId)>,
}

impl Peers {
    /// Nobody is connected.
    pub fn new(processes: impl Iterator<Item = ProcessId>) -> Self {
        let peers = processes.map(|p| (p, Peer::default())).collect();
        Self { peers, refused_messages: 0, leaders: 0, last_leader: None }
    }

    /// Adds the processes that are new, and forgets those that are not in the list.
    pub fn set_processes(&mut self, processes: &[ProcessId]) {
        self.peers.retain(|process, _| processes.contains(process));
        processes.iter().for_each(|&process| _ = self.peers.entry(process).or_default());
    }

    /// This member leads in this term.
    pub fn note_leader(&mut self, term: Term, leader: MemberId) {
        let is_new = self.last_leader.replace((term, leader)) != Some((term, leader));
        self.leaders += u64::from(is_new);
    }

    /// A connection to this run is up; everything known from a former connection is void.
    pub fn up(&mut self, process: ProcessId, run: RunId, now: Time) {
        if let Some(peer) = self.peers.get_mut(&process) {
            let former_heard = match peer.last_run {
                Some(last) if last == run => peer.former_heard,
                _ => peer.heard.filter(|_| !peer.has_ended),
            };
            *peer = Peer {
                run: Some(run),
                last_run: Some(run),
                last_member: peer.last_member.filter(|_| peer.last_run == Some(run)),
                declarations: peer.declarations,
                heard: Some(now),
                former_heard,
                progress: if peer.last_run == Some(run) { peer.progress } else { FollowerProgress::default() },
                round_trips: peer.round_trips.on_a_new_connection(),
                link: peer.link_without_connection(),
                stalled_at: peer.stalled_at,
                ..Peer::default()
            };
        }
    }

    /// The connection is gone.
    pub fn down(&mut self, process: ProcessId) {
        if let Some(peer) = self.peers.get_mut(&process) {
            *peer = Peer {
                last_run: peer.last_run,
                last_member: peer.standing.as_ref().map_or(peer.last_member, |its| its.member.as_ref().map(|(_, id)| *id)),
                declarations: peer.declarations,
                report: peer.report,
                heard: peer.heard,
                former_heard: peer.former_heard,
                departed: peer.is_leaving(),
                progress: peer.progress,
                round_trips: peer.round_trips.on_a_new_connection(),
                link: peer.link_without_connection(),
                stalled_at: peer.stalled_at,
                ..Peer::default()
            };
        }
    }

    /// The process is not there any more, as its port says. Only of who is not connected.
    pub fn ended(&mut self, process: ProcessId) {
        self.peers.get_mut(&process).filter(|peer| peer.run.is_none()).into_iter().for_each(|peer| peer.has_ended = true);
    }

    /// A leadership begins: what counts is reported to it anew, within a heartbeat.
    pub fn forget_reports(&mut self) {
        self.peers.values_mut().for_each(|peer| (peer.report, peer.progress) = (None, FollowerProgress::default()));
    }

    /// All of them.
    pub fn all(&self) -> impl Iterator<Item = (ProcessId, &Peer)> {
        self.peers.iter().map(|(&id, peer)| (id, peer))
    }

    /// One process, whether or not it is connected.
    pub fn get_mut(&mut self, process: ProcessId) -> Option<&mut Peer> {
        self.peers.get_mut(&process)
    }

    /// One process, if it is of this group.
    pub fn get(&self, process: ProcessId) -> Option<&Peer> {
        self.peers.get(&process)
    }

    /// One connected process.
    pub fn connected_mut(&mut self, process: ProcessId) -> Option<&mut Peer> {
        self.peers.get_mut(&process).filter(|p| p.run.is_some())
    }

    /// The connected processes.
    pub fn all_connected_mut(&mut self) -> impl Iterator<Item = (ProcessId, &mut Peer)> {
        self.peers.iter_mut().filter(|(_, p)| p.run.is_some()).map(|(&id, p)| (id, p))
    }

    /// The process whose connected run is member `id` of the lineage.
    pub fn process_of(&self, lineage: u64, id: MemberId) -> Option<ProcessId> {
        self.connected().find(|(_, peer)| peer.member_in(lineage) == Some(id)).map(|(process, _)| process)
    }

    /// The process of `node`'s leader. A member that is catching up may not have applied the leader's admission yet, and
    /// relies on the leader's standing.
    pub fn leader_of(&self, node: &Node) -> Option<ProcessId> {
        let id = node.leader()?;
        let by_standing = || self.process_of(node.lineage().id, id);
        node.members().get(id.get()).map(|member| member.process).or_else(by_standing)
    }

    /// The furthest end of a log among `node` and the connected members of its lineage.
    pub fn furthest_log_end(&self, node: &Node) -> (Term, LogIndex) {
        let members = self.connected().filter(|(_, peer)| peer.member_in(node.lineage().id).is_some());
        members.filter_map(|(_, peer)| Some(peer.standing.as_ref()?.log_end)).fold(node.log_end(), Ord::max)
    }

    /// The measured round trips of the connected processes.
    pub fn round_trips(&self) -> impl Iterator<Item = (ProcessId, &RoundTrips)> {
        self.connected().map(|(process, peer)| (process, &peer.round_trips))
    }

    /// The round trip to the farthest connected process.
    pub fn round_trip_ms(&self) -> u64 {
        let ms = |peer: &Peer| peer.round_trips.ms().unwrap_or(peer.link.round_trip_us / 1_000);
        self.connected().map(|(_, peer)| ms(peer)).max().unwrap_or(0)
    }

    /// The ids of the connected processes.
    pub fn connected_processes(&self) -> Vec<ProcessId> {
        self.connected().map(|(process, _)| process).collect()
    }

    /// The connected ones.
    pub fn connected(&self) -> impl Iterator<Item = (ProcessId, &Peer)> {
        self.peers.iter().filter(|(_, p)| p.run.is_some()).map(|(&id, p)| (id, p))
    }
}
