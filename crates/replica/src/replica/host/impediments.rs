//! Why this replica should not lead, and what follows from each reason.
//!
//! To add a reason, give it a row in the table and a condition in [`Impediments::has`]. The row must
//! say whether the replica still counts. Elections, transfers, the announcement, reports, the status
//! and the guards of commands all take their answers from here.

use super::context::{AdoptionClaim, View};
use super::coordinator::Host;
use crate::ids::ProcessId;
use crate::replica::cluster::Cluster;
use crate::replica::membership::peers::Peer;
use crate::replica::message::Report;
use crate::replica::node::Node;
use crate::types::assessment::{Health, Shortfall};
use crate::types::disk::DiskState;
use crate::types::snapshot::DatabaseState;

/// A leadership transfer and the takeover after it take about this long, or this many round trips.
const TRANSFER_MS: u64 = 500;
const TRANSFER_ROUND_TRIPS: u64 = 8;
/// A new leader measures its rate of delivery for at least this long.
const RATE_SAMPLE_MS: u64 = 200;

/// Why this process does not lead, whoever asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NeverLeads {
    /// It has no vote.
    Learner,
    /// It is shutting down.
    Leaving,
    /// The shard continues without it.
    Out,
    /// Its database lacks logs.
    Witness,
    /// Only the designated process executes.
    NotExecutor,
}

/// When a member campaigns, from the earliest to the latest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Candidacy {
    #[default]
    Full,
    /// It yields to a member whose log is equally long.
    Slow,
    /// It campaigns only after the members above, whatever their logs are.
    Behind,
    Unfit,
    Witness,
}

/// What the host of a Raft leader is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Announcement {
    Allowed,
    /// It is not told that it leads. If it has been told already, it continues.
    Delayed,
    /// The same, until an operator acts. The database may be saved in the meantime.
    Blocked,
    /// It does not lead, and is told so if it did.
    Withdrawn,
}

/// When a Raft leader passes leadership on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leader {
    Stays,
    /// To a fit follower, once its own host has been announced.
    YieldsOnceAnnounced,
    /// To a fit follower, if its own host is still unannounced after an election timeout.
    YieldsIfUnannounced,
    /// To a fit follower.
    Yields,
    /// To the best follower that there is.
    Resigns,
}

/// How a follower answers a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transfer {
    Accepted,
    /// It ignores the call to campaign.
    Ignored,
    /// It also tells the leader not to try.
    Refused,
}

/// Whether the replica could take over within seconds if the leader vanished now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Counts {
    /// The impediment is brief, ends with the leader, or concerns only a process that does not vote.
    Yes,
    No(Shortfall),
    /// The state of its database decides, which it reports in any case.
    ByDatabase,
    /// The time that it needs for its backlog decides, which the leader measures.
    ByBacklog,
}

struct Effects {
    counts: Counts,
    /// The answer if the host asks for leadership.
    request: Option<NeverLeads>,
    /// It does not campaign at all.
    abstains: bool,
    candidacy: Candidacy,
    announcement: Announcement,
    leader: Leader,
    transfer: Transfer,
    /// Explains a transfer in the log.
    reason: &'static str,
    /// Tells the operator why the host does not execute.
    obstacle: Option<&'static str>,
}

const NO_EFFECT: Effects = Effects {
    counts: Counts::Yes,
    request: None,
    abstains: false,
    candidacy: Candidacy::Full,
    announcement: Announcement::Allowed,
    leader: Leader::Stays,
    transfer: Transfer::Accepted,
    reason: "",
    obstacle: None,
};

const NOT_CLEAN: &str = "this database is not clean, or is being saved";
/// Replaces the obstacle of [`Impediment::AheadOfLog`] for a host without snapshots.
const NEEDS_RESTART: &str = "the host cannot execute, because its database has transactions that \
    are not in the log; if no other replica takes over, restart a replica whose database has \
    diverged. It then replays the Raft log, which must not have been compacted";

macro_rules! impediments {
    ($($(#[$doc:meta])* $name:ident: $counts:expr => { $($field:ident: $value:expr),* $(,)? })*) => {
        /// If several apply, the first one gives the answer or the message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Impediment {
            $($(#[$doc])* $name,)*
        }

        const TABLE: &[(Impediment, Effects)] =
            &[$((Impediment::$name, Effects { counts: $counts, $($field: $value,)* ..NO_EFFECT }),)*];
    };
}

impediments! {
    Removed: Counts::No(Shortfall::NotVoting) => { request: Some(NeverLeads::Out) }
    BeingRemoved: Counts::Yes => {
        request: Some(NeverLeads::Out),
        leader: Leader::YieldsOnceAnnounced,
        reason: "this process is being removed",
    }
    /// The operator is about to stop this process.
    Drained: Counts::Yes => {
        candidacy: Candidacy::Slow,
        leader: Leader::YieldsOnceAnnounced,
        reason: "this process is drained",
    }
    Learner: Counts::Yes => { request: Some(NeverLeads::Learner) }
    /// Its host only replays. The leader's assessment accounts for that.
    NotExecutor: Counts::Yes => {
        request: Some(NeverLeads::NotExecutor),
        abstains: true,
        announcement: Announcement::Withdrawn,
        leader: Leader::Resigns,
        transfer: Transfer::Refused,
        reason: "only the designated process executes",
    }
    ShuttingDown: Counts::No(Shortfall::ShuttingDown) => {
        request: Some(NeverLeads::Leaving),
        abstains: true,
        leader: Leader::Resigns,
        transfer: Transfer::Ignored,
        reason: "this process is shutting down",
    }
    /// The shard continues without this replica.
    Excluded: Counts::No(Shortfall::NotVoting) => {
        request: Some(NeverLeads::Out),
        abstains: true,
        announcement: Announcement::Withdrawn,
    }
    /// It has been restored, and waits to learn whether the old shard still runs.
    OnHold: Counts::No(Shortfall::NotVoting) => { abstains: true }
    HungDisk: Counts::No(Shortfall::HungDisk) => { candidacy: Candidacy::Slow, transfer: Transfer::Ignored }
    ShortOfSpace: Counts::No(Shortfall::ShortOfSpace) => { candidacy: Candidacy::Slow }
    NoDatabase: Counts::No(Shortfall::Database(DatabaseState::Missing)) => {
        request: Some(NeverLeads::Witness),
        candidacy: Candidacy::Witness,
        announcement: Announcement::Withdrawn,
        leader: Leader::Resigns,
        reason: "this process has an incomplete database",
    }
    /// Its configuration does not match the cluster, or the single shard, that its data belongs to.
    WrongCluster: Counts::No(Shortfall::WrongCluster) => {
        candidacy: Candidacy::Unfit,
        announcement: Announcement::Blocked,
        leader: Leader::Yields,
        transfer: Transfer::Refused,
        reason: "this process has the wrong cluster file, or none",
        obstacle: Some("the host cannot execute, because raft.cluster does not match its data"),
    }
    /// The host leads for one epoch of a cluster at a time.
    EpochEnded: Counts::Yes => { announcement: Announcement::Withdrawn }
    /// It may execute only an epoch that this leader has opened.
    AwaitsOpening: Counts::Yes => {
        announcement: Announcement::Delayed,
        obstacle: Some("the host cannot execute until the next cluster epoch has been opened"),
    }
    /// The next takeover lets the host remove the transactions that are not in the log.
    AwaitsUndo: Counts::No(Shortfall::Undoing) => {
        candidacy: Candidacy::Slow,
        announcement: Announcement::Withdrawn,
        leader: Leader::YieldsIfUnannounced,
        transfer: Transfer::Refused,
        reason: "the host has not undone its dropped transactions",
        obstacle: Some("the host cannot execute until it has undone its dropped transactions"),
    }
    /// The host's next transactions could depend on one that is not in the log.
    AheadOfLog: Counts::No(Shortfall::Database(DatabaseState::Diverged)) => {
        candidacy: Candidacy::Unfit,
        announcement: Announcement::Withdrawn,
        leader: Leader::Yields,
        transfer: Transfer::Refused,
        reason: NOT_CLEAN,
        obstacle: Some(
            "the host cannot execute, because its database has transactions that are not in the \
             log; if no other replica takes over and no snapshot is loaded, start a replica with \
             a clean database or run `mako-raft snapshot --adopt`"
        ),
    }
    /// The host has a watermark, and its first timestamps would stop a voter whose host has none.
    MixedHosts: Counts::Yes => {
        candidacy: Candidacy::Unfit,
        announcement: Announcement::Blocked,
        leader: Leader::YieldsIfUnannounced,
        transfer: Transfer::Refused,
        reason: "not every voter's host has a watermark yet",
        obstacle: Some(
            "the host cannot execute, because another voter's host has no watermark and could not \
             replay its logs; change the host on every voter"
        ),
    }
    AwaitsReload: Counts::No(Shortfall::AwaitsReload) => {
        candidacy: Candidacy::Unfit,
        leader: Leader::Yields,
        transfer: Transfer::Refused,
        reason: NOT_CLEAN,
    }
    Diverged: Counts::ByDatabase => { candidacy: Candidacy::Unfit, transfer: Transfer::Refused }
    /// It has been elected with a database that is not clean, and a clean one may take over.
    AwaitsSubstitute: Counts::Yes => {
        announcement: Announcement::Delayed,
        leader: Leader::Yields,
        reason: NOT_CLEAN,
    }
    /// Its database is being declared the truth.
    Adopting: Counts::Yes => { announcement: Announcement::Withdrawn }
    /// One refused log would leave the shard without any clean database.
    LastDatabase: Counts::Yes => {
        announcement: Announcement::Blocked,
        obstacle: Some(
            "the host cannot execute until it has saved a snapshot, because no other replica has a \
             clean database or a snapshot"
        ),
    }
    /// It is passing leadership on. A host that began to execute now would not be paused for that.
    Transferring: Counts::Yes => { announcement: Announcement::Delayed }
    /// The host's transactions would get into a snapshot.
    Saving: Counts::Yes => { announcement: Announcement::Delayed }
    /// The same, and the save runs on the host's own threads.
    Scanning: Counts::Yes => { leader: Leader::YieldsIfUnannounced, reason: NOT_CLEAN }
    /// Delivery is behind because of a save, a load or a digest.
    Backlog: Counts::ByBacklog => {
        candidacy: Candidacy::Behind,
        leader: Leader::YieldsIfUnannounced,
        reason: NOT_CLEAN,
    }
    /// Until its step-down callback returns, the host may submit a batch of its last leadership.
    SteppingDown: Counts::Yes => { announcement: Announcement::Delayed }
    AwaitsTakeover: Counts::Yes => {
        announcement: Announcement::Delayed,
        obstacle: Some("the host cannot execute until the takeover is committed and applied"),
    }
    /// A fragmented log was lost and is still open, so this leader is about to begin a new term.
    AbandonedLog: Counts::Yes => { announcement: Announcement::Delayed }
    /// A log callback has not returned for an election timeout.
    SlowCallback: Counts::ByBacklog => { candidacy: Candidacy::Slow }
    /// The same for `raft.slow_member_ms`.
    StuckCallback: Counts::No(Shortfall::StuckCallbacks) => { transfer: Transfer::Ignored }
    /// The callbacks keep this leader from serving.
    HeldUpByHost: Counts::ByBacklog => {
        leader: Leader::Yields,
        reason: "the log or save callbacks here do not keep up",
    }
    /// It has stepped down because its entries did not arrive, and another member may do better.
    FaultyLink: Counts::No(Shortfall::FaultyLink) => { abstains: true, transfer: Transfer::Ignored }
    /// Its entries would not reach a majority of the remaining voters. The assessment judges links
    /// separately.
    StalledLinks: Counts::Yes => { candidacy: Candidacy::Behind }
    /// It has no link to the leader of another shard. The assessment judges links separately.
    CutOffFromShard: Counts::Yes => { candidacy: Candidacy::Slow }
    /// Before a campaign, raft-rs would scan all unapplied entries, which may be a whole log on disk.
    ReplayingLog: Counts::ByBacklog => { transfer: Transfer::Ignored }
    /// Logs that it has proposed have no outcome yet, so its database may still diverge.
    UnsettledLogs: Counts::Yes => { transfer: Transfer::Ignored }
    /// Its disk has taken no logs for a while, and those of a majority do. `HungDisk` or
    /// `ShortOfSpace` applies too.
    FailingDisk: Counts::Yes => {
        abstains: true,
        leader: Leader::Yields,
        reason: "the disk here takes no logs",
    }
    /// Another voter has a much quicker disk.
    SlowDisk: Counts::Yes => {
        candidacy: Candidacy::Slow,
        leader: Leader::YieldsOnceAnnounced,
        reason: "the disk here is slow",
    }
}

/// The impediments that apply now. Each question tests only those that can change its answer.
#[derive(Clone, Copy)]
pub struct Impediments<'a> {
    host: &'a Host,
    view: View<'a>,
}

impl<'a> Impediments<'a> {
    pub fn new(host: &'a Host, view: View<'a>) -> Self {
        Self { host, view }
    }

    pub fn has(&self, impediment: Impediment) -> bool {
        use Impediment::*;
        let (view, shard, database) = (&self.view, &self.view.shard, self.host.database());
        let is_pending = |at| view.dispatcher.delivered_index() < at;
        match impediment {
            Removed => shard.is_removed(),
            BeingRemoved => shard.registry.is_leaving(shard.config.me),
            Drained => view.is_drained,
            Learner => !shard.may_vote(),
            NotExecutor => self.sole_executor().is_some_and(|it| it != shard.config.me),
            ShuttingDown => shard.is_leaving,
            Excluded => shard.exclusion.is_some(),
            OnHold => view.is_on_hold,
            HungDisk => view.disk.state() == DiskState::Hung,
            ShortOfSpace => view.disk.state() == DiskState::ShortOfSpace,
            FailingDisk => !view.disk.state().takes_logs() && !view.disk.successors().is_empty(),
            SlowDisk => view.disk.state() == DiskState::Slow && !view.disk.successors().is_empty(),
            NoDatabase => !shard.has_database,
            WrongCluster => view.is_misplaced,
            EpochEnded => view.cluster.is_some_and(Cluster::has_ended),
            AwaitsOpening => {
                let opening = view.cluster.and_then(Cluster::opening_index);
                view.epoch().is_some() && opening.is_none_or(is_pending)
            }
            AwaitsUndo => database.awaits_undo(),
            AheadOfLog => database.must_not_execute() && !self.has(AwaitsUndo),
            MixedHosts => self.voter_without_watermark().is_some(),
            AwaitsReload => database.needs_reload(),
            Diverged => database.is_diverged(),
            AwaitsSubstitute => {
                self.unannounced_ms().is_some_and(|ms| ms < shard.config.timing.slow_member_ms)
                    && (self.has(AwaitsReload) || self.has(Diverged))
                    && self.has_substitute()
            }
            Adopting => view
                .claims
                .adoption
                .is_some_and(|it| it == AdoptionClaim::NoLeadership || !database.is_leading()),
            LastDatabase => view.claims.is_last_database && self.unannounced_ms().is_some(),
            Transferring => view.is_transferring,
            Saving => view.claims.is_saving && !database.can_execute_during_save(),
            Scanning => view.claims.is_scanning && self.has(Saving),
            Backlog => view.dispatcher.backlog().is_active(),
            SteppingDown => database.is_stepping_down() && database.executes_first(),
            AwaitsTakeover => {
                database.uses_watermark() && self.host.takeover().is_none_or(is_pending)
            }
            AbandonedLog => view.node.is_some_and(|it| view.outbox.has_abandoned_log(it.term())),
            SlowCallback => view.callback_stall_ms >= shard.election_ms,
            StuckCallback => view.callback_stall_ms >= shard.config.timing.stuck_ms(),
            HeldUpByHost => self.is_held_up_by_host(),
            FaultyLink => view.has_faulty_link,
            StalledLinks => view.has_stalled_links,
            CutOffFromShard => view.is_cut_off_from_shard,
            ReplayingLog => view.node.is_some_and(Node::applies_from_disk),
            UnsettledLogs => !view.outbox.is_settled(),
        }
    }

    /// The voter for which [`Impediment::MixedHosts`] applies. Once the shard has timestamps, waiting
    /// would no longer protect it. A voter that is about to leave may come back with another host.
    pub fn voter_without_watermark(&self) -> Option<ProcessId> {
        let shard = &self.view.shard;
        let would_be_first = self.host.uses_watermark()
            && !self.host.is_announced()
            && self.view.dispatcher.committed().is_empty();
        let mut voters = shard.config.voters.iter().copied().filter(|_| would_be_first);
        voters.find(|&voter| {
            shard.has_watermark(voter) == Some(false)
                && !shard.registry.is_leaving(voter)
                && shard.peers.get(voter).is_some_and(|peer| !peer.is_leaving())
        })
    }

    /// The only process that may lead, if the host has declared that there is one.
    pub fn sole_executor(&self) -> Option<ProcessId> {
        self.view.shard.config.designated.filter(|_| self.host.database().has_sole_executor())
    }

    fn is_sealed(&self) -> bool {
        self.view.epoch().is_some_and(|it| it.seal.is_some())
    }

    /// How long this replica has been the Raft leader without its host being told. The time that a
    /// shard waits for the others of its cluster does not count.
    pub fn unannounced_ms(&self) -> Option<u64> {
        let leading = self.view.leading.filter(|_| !self.host.is_announced())?;
        if self.is_sealed() {
            return Some(0);
        }
        let stopped_ms = self.host.stepped_down_at().map(|at| self.view.shard.ms_since(at));
        Some(stopped_ms.into_iter().fold(leading.led_ms, u64::min))
    }

    /// The host must not execute on this database, and no other voter could lead instead.
    pub fn is_only_candidate(&self) -> bool {
        self.host.database().must_not_execute() && !self.has_substitute()
    }

    /// Another voter may have a clean database, and could take this replica's place as the leader.
    fn has_substitute(&self) -> bool {
        let (view, shard) = (&self.view, &self.view.shard);
        let is_substitute = |(process, peer): (ProcessId, &Peer)| {
            // Only a leader gets reports, and a new one has none yet.
            let report = peer.report.filter(|_| view.leading.is_some());
            let is_sick = |it: Health| it.has_stuck_callbacks || it.has_faulty_link;
            let is_unfit = |it: Report| it.is_witness || it.lost_accepted;
            let is_clean = match view.peer_databases.database_of(process) {
                Some(database) => database == DatabaseState::Clean,
                None => {
                    !self.host.has_snapshots()
                        && peer.heard.is_some_and(|at| shard.ms_since(at) < shard.election_ms)
                }
            };
            let member = view.node.and_then(|node| peer.member_in(node.lineage().id));
            is_clean
                && !report.is_some_and(is_unfit)
                && shard.config.voters.contains(&process)
                && !peer.is_leaving()
                && !report.and_then(|it| it.health).is_some_and(is_sick)
                && member
                    .and_then(|it| view.unelected.get(&it))
                    .is_none_or(|&until| shard.now >= until)
        };
        shard.peers.connected().any(is_substitute)
    }

    /// A shard whose leader is not announced serves nobody, so the wait is short then.
    fn is_held_up_by_host(&self) -> bool {
        let Some(unannounced_ms) = self.unannounced_ms() else {
            return self.has(Impediment::StuckCallback) || self.view.claims.is_save_stalled;
        };
        let (view, timing) = (&self.view, &self.view.shard.config.timing);
        let is_behind = !view.dispatcher.streams().is_idle() || self.has(Impediment::SteppingDown);
        view.callback_stall_ms.min(unannounced_ms)
            >= timing.unannounced_stuck_ms(view.shard.election_ms)
            || is_behind && unannounced_ms >= timing.stuck_ms()
            || self.is_slower_than_transfer()
    }

    /// At its rate since the election, this leader needs longer to deliver the logs of earlier terms
    /// than a leadership transfer takes. A transfer would lose the host's early logs.
    fn is_slower_than_transfer(&self) -> bool {
        let Some(leading) = self.view.leading.filter(|_| self.view.outbox.is_queue_empty()) else {
            return false;
        };
        let processed = self.view.dispatcher.processed_index().0;
        let done = processed.saturating_sub(leading.processed_at_election.0);
        let left = leading.first_index.0.saturating_sub(processed);
        let transfer_ms = self.view.shard.at_least_round_trips(TRANSFER_ROUND_TRIPS, TRANSFER_MS);
        // The target of a transfer may be an election timeout behind, and the rate is only a sample.
        // With a lower limit, it would return leadership as often as it got it.
        let accepted_ms = if leading.is_transfer { 2 * self.view.shard.election_ms } else { 0 };
        leading.led_ms >= RATE_SAMPLE_MS
            && done > 0
            && left.saturating_mul(leading.led_ms)
                > done.saturating_mul(transfer_ms.max(accepted_ms))
    }

    /// The effects of the impediments that apply, among those with a relevant effect.
    #[inline]
    fn effects<'b>(
        &'b self,
        is_relevant: impl Fn(&Effects) -> bool + 'b,
    ) -> impl Iterator<Item = &'static Effects> + 'b {
        TABLE.iter().filter(move |(it, row)| is_relevant(row) && self.has(*it)).map(|(_, row)| row)
    }

    #[inline]
    fn first(&self, is_relevant: impl Fn(&Effects) -> bool) -> Option<&'static Effects> {
        self.effects(is_relevant).next()
    }

    // The answers.

    /// Why this process cannot become the leader before it is restarted.
    pub fn refusal(&self) -> Option<NeverLeads> {
        self.first(|it| it.request.is_some())?.request
    }

    /// Why this replica could not take over, as far as it can tell by itself.
    pub fn shortfall(&self) -> Option<Shortfall> {
        let Counts::No(shortfall) = self.first(|it| matches!(it.counts, Counts::No(_)))?.counts
        else {
            return None;
        };
        Some(shortfall)
    }

    pub fn abstains(&self) -> bool {
        self.first(|it| it.abstains).is_some()
    }

    pub fn candidacy(&self) -> Candidacy {
        let limits = self.effects(|it| it.candidacy != Candidacy::Full);
        limits.map(|it| it.candidacy).max().unwrap_or_default()
    }

    pub(super) fn withdraws_announcement(&self) -> bool {
        self.first(|it| it.announcement == Announcement::Withdrawn).is_some()
    }

    pub(super) fn delays_announcement(&self) -> bool {
        self.first(|it| matches!(it.announcement, Announcement::Delayed | Announcement::Blocked))
            .is_some()
    }

    /// The host of this Raft leader is about to be announced, so no save should begin or continue.
    pub fn is_about_to_lead(&self) -> bool {
        self.unannounced_ms().is_some()
            && self.first(|it| it.announcement == Announcement::Blocked).is_none()
    }

    /// Why this leader cannot serve at all.
    pub fn reason_to_resign(&self) -> Option<&'static str> {
        Some(self.first(|it| it.leader == Leader::Resigns)?.reason)
    }

    /// Why a fit follower should take this leader's place.
    pub fn reason_to_yield(&self) -> Option<&'static str> {
        Some(self.cause_to_yield()?.1.reason)
    }

    /// The disk is the only such reason, so only a voter with a better one is fit.
    pub fn yields_for_disk(&self) -> bool {
        matches!(self.cause_to_yield(), Some((Impediment::FailingDisk | Impediment::SlowDisk, _)))
    }

    fn cause_to_yield(&self) -> Option<&'static (Impediment, Effects)> {
        let unannounced_ms = self.unannounced_ms();
        let is_due = |it: &Effects| match it.leader {
            Leader::Stays | Leader::Resigns => false,
            // In a cluster, the host has stepped down by the time that leadership can move.
            Leader::YieldsOnceAnnounced => unannounced_ms.is_none() || self.is_sealed(),
            Leader::YieldsIfUnannounced => unannounced_ms >= Some(self.view.shard.election_ms),
            Leader::Yields => true,
        };
        TABLE.iter().find(|(it, row)| is_due(row) && self.has(*it))
    }

    /// This leader does not serve, so even a drained follower should take its place.
    pub fn cannot_serve(&self) -> bool {
        let is_overdue = self.unannounced_ms() >= Some(self.view.shard.election_ms);
        let is_due = |it: &Effects| match it.leader {
            Leader::Stays | Leader::YieldsOnceAnnounced => false,
            Leader::YieldsIfUnannounced => is_overdue,
            Leader::Yields | Leader::Resigns => true,
        };
        self.first(is_due).is_some()
    }

    /// The leader's view of this replica may be out of date, so its call to campaign is checked.
    pub fn ignores_transfer(&self) -> bool {
        self.first(|it| it.transfer != Transfer::Accepted).is_some()
    }

    /// The leader should not choose this replica as its successor.
    pub fn refuses_transfer(&self) -> bool {
        self.first(|it| it.transfer == Transfer::Refused).is_some()
    }

    /// Why the host of this Raft leader does not execute, unless it is merely catching up.
    pub fn obstacle(&self) -> Option<&'static str> {
        self.unannounced_ms()?;
        if self.has(Impediment::AheadOfLog) && !self.host.has_snapshots() {
            return Some(NEEDS_RESTART);
        }
        let known = self.first(|it| it.obstacle.is_some()).and_then(|it| it.obstacle);
        let takeover = TABLE[Impediment::AwaitsTakeover as usize].1.obstacle;
        known.or(takeover.filter(|_| self.host.uses_watermark()))
    }
}
