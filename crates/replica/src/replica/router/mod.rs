//! [`Replica`] owns the components. It builds their views, passes events to them and carries out
//! what they decide. Only the files in this folder can access its fields.
//!
//! - `inputs.rs`: time, links, messages and submissions
//! - `turn.rs`: [`Replica::advance`], which runs raft-rs and applies the committed entries
//! - `control.rs`: proposes and applies the control entries
//! - `memory.rs`: which entries leave memory, and when
//! - `pressure.rs`: the pace of the proposals, and what the intakes may accept
//! - `leadership.rs`: elections, leadership transfer and changes of role
//! - `drain.rs`: drains, and their grants
//! - `links.rs`: which links work, and where leadership should therefore be
//! - `host.rs`: the gate for the host's logs, its pauses and stops, and held logs
//! - `cluster.rs`: the reports, openings and releases of a shard in a cluster
//! - `health.rs`: stalls of this replica's own disk, callbacks and links
//! - `disk.rs`: the judgement of the disk, and the space for the Raft log
//! - `shortage.rs`: the ways out if that space has run short
//! - `readiness.rs`: whether it would count, by its own judgement
//! - `lineage.rs`: how this process joins and leaves a lineage
//! - `histories.rs`: members of that lineage with another history
//! - `discovery.rs`: inquiries, other lineages, and `mako-raft init`
//! - `membership.rs`: the member table, and how the members change
//! - `snapshots.rs`: snapshots and compaction
//! - `replay.rs`: how long a replay would take, for the snapshots that shorten it
//! - `entries.rs`: serves the entries that a peer needs after its snapshot
//! - `checks.rs`: digests, and their comparison between replicas
//!
//! # The cycle
//!
//! Actions are carried out at once, so the methods for the host and for snapshots call each other:
//!
//! ```text
//! with_snapshots --> poll_pause, observe_role, drop_database --> with_host --> poll_snapshots
//!     ^   ^                                         |                                |
//!     |   '------------- database_dropped <---------'                                |
//!     '------------------------------------------------------------------------------'
//! ```
//!
//! Each way back follows a change of state that cannot repeat within the call: the database is dropped,
//! this member is elected, or a pause begins or completes. `with_snapshots` asserts the depth. State
//! that was read before one of these methods may be outdated after it, so each step builds a new view.

mod checks;
mod cluster;
mod control;
mod discovery;
mod disk;
mod drain;
mod entries;
mod health;
mod histories;
mod host;
mod inputs;
mod leadership;
mod lineage;
mod links;
mod membership;
mod memory;
mod pressure;
mod readiness;
mod replay;
mod shortage;
mod snapshots;
mod turn;

use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::SeedableRng as _;

use crate::ids::{Level, ProcessId, Term, Time};
use crate::types::cluster::ClusterStatus;
use crate::types::rate_limiter::Reminders;

use super::bootstrap::{
    self, Bootstrap, Histories, Hold, Identity, QuorumWatch, RivalLeaders, Seniority,
};
use super::cluster::{Cluster, Relocation, ShardLinks};
use super::config::{processes, NotResumed, Recovered, ReplicaConfig};
use super::digest::Checks;
use super::disk::{Budget, Judgement};
use super::election::{Election, ElectionTimeout};
use super::host::Host;
use super::leader::{Followers, Leading};
use super::logs::dispatcher::Dispatcher;
use super::logs::history::History;
use super::logs::outbox::Outbox;
use super::logs::retention::Retention;
use super::logs::trimming::Trimmer;
use super::membership::contacts::Contacts;
use super::membership::peers::Peers;
use super::membership::registry::Registry;
use super::membership::{Exclusion, View};
use super::message::{LinkReport, Observations, PeerMessage, Standing};
use super::milestone::Milestone;
use super::node::Node;
use super::output::{Event, Outputs, PeerView, Role, Severity, Status, WaitsFor};
use super::phase::Phase;
use super::pressure::Pressure;
use super::reads::Barriers;
use super::replication::sync_schedule::SyncSchedule;
use super::replication::Reporter;
use super::snapshot::{Compactor, Policy, Restart, Snapshots};
use super::status::{self, WaitLog};
use super::timing::callback_monitor::CallbackMonitor;
use super::timing::clock::Clock;
use super::timing::disk_monitor::DiskMonitor;
use super::timing::link_monitor::LinkMonitor;
use super::timing::marks::Marks;
use super::timing::own_progress::OwnProgress;
use super::timing::replay_meter::ReplayMeter;
use super::transfer::{Drain, Setbacks, Transfer, TransferRequests};

/// Facts about this start of the process.
#[derive(Default)]
struct Incarnation {
    is_shutting_down: bool,
    /// It has met a later generation of its lineage, and has stopped serving.
    is_superseded: bool,
    /// Why the member table has no place for it. Every message and submission asks, so it is cached.
    fence: Option<Exclusion>,
    has_forced_new_cluster: bool,
    /// The stored snapshot may be quicker than a replay. The first turn takes it.
    restart: Option<Restart>,
    /// Until then, another `mako-raft init` is a repetition of the last one.
    init_until: Option<Time>,
}

/// Builds the [`View`] from single fields. Unlike [`Replica::view`], this leaves the other components
/// free to change while the view is in use.
macro_rules! shard_view {
    ($replica:expr) => {
        $crate::replica::membership::View {
            config: &$replica.config,
            peers: &$replica.peers,
            contacts: &$replica.contacts,
            registry: &$replica.registry,
            now: $replica.now(),
            election_ms: $replica.election_timeout.ms(),
            is_leaving: $replica.incarnation.is_shutting_down,
            exclusion: $replica.exclusion(),
            has_database: $replica.has_database(),
        }
    };
}
use shard_view;

/// One replica of a shard, without I/O.
pub struct Replica {
    config: ReplicaConfig,
    clock: Clock,
    rng: SmallRng,
    incarnation: Incarnation,
    phase: Phase,

    peers: Peers,
    contacts: Contacts,
    registry: Registry,
    identity: Identity,
    quorum: QuorumWatch,
    seniority: Seniority,
    hold: Option<Hold>,
    histories: Histories,
    rival_leaders: RivalLeaders,
    reporter: Reporter,
    /// As of the last tick.
    link_report: LinkReport,

    election: Election,
    election_timeout: ElectionTimeout,
    /// Exists only while this member is the Raft leader.
    leading: Option<Leading>,
    host: Host,
    cluster: Option<Box<Cluster>>,
    cluster_waits_since: Option<Time>,
    shard_links: ShardLinks,
    relocation: Relocation,
    transfer_requests: TransferRequests,
    transfer: Transfer,
    setbacks: Setbacks,
    drain: Drain,
    disk: DiskMonitor,
    judgement: Judgement,
    budget: Budget,
    syncs: SyncSchedule,
    callbacks: CallbackMonitor,
    own_progress: OwnProgress,
    replay_meter: ReplayMeter,
    links: LinkMonitor,
    commit_marks: Marks,
    /// Only for a host that executes after the commit and gets receipts.
    pressure: Option<Pressure>,
    /// The time that the ticks of this turn cover, if `pressure` is to be ticked at its end.
    pressure_tick_ms: Option<u64>,
    outbox: Outbox,
    dispatcher: Dispatcher,
    history: History,
    retention: Retention,
    trimmer: Trimmer,
    barriers: Barriers,

    snapshots: Snapshots,
    /// The calls of `with_snapshots` that are in progress.
    snapshot_calls: u8,
    compactor: Compactor,
    checks: Checks,

    waits: WaitLog,
    reminders: Reminders,
    out: Outputs,
}

impl Replica {
    /// A replica that has no peers yet, or the member that `recovered` describes.
    pub fn new(
        mut config: ReplicaConfig,
        recovered: Option<Recovered>,
    ) -> Result<Self, NotResumed> {
        let now = config.now;
        let all = processes(&config.voters, &config.learners);
        let is_alone = all.len() == 1;
        let observed = config.cluster.as_ref();
        let mut replica = Self {
            clock: Clock::new(now, config.timing.commit_wait_us),
            rng: SmallRng::seed_from_u64(config.seed),
            incarnation: Incarnation::default(),
            phase: Phase::Stopped,
            peers: Peers::new(all.into_iter().filter(|&process| process != config.me)),
            contacts: Contacts::default(),
            registry: Registry::default(),
            identity: Identity::default(),
            quorum: QuorumWatch::default(),
            seniority: Seniority::default(),
            hold: None,
            histories: Histories::default(),
            rival_leaders: RivalLeaders::default(),
            reporter: Reporter::new(now),
            link_report: LinkReport::default(),
            election: Election::new(&config.timing, now),
            election_timeout: ElectionTimeout::new(&config.timing),
            leading: None,
            host: Host::new(&config),
            cluster: config.cluster.clone().map(|place| Box::new(Cluster::new(place, config.run))),
            cluster_waits_since: None,
            shard_links: observed.map(ShardLinks::new).unwrap_or_default(),
            relocation: Relocation::default(),
            transfer_requests: TransferRequests::new(config.preferred, config.voters.clone()),
            transfer: Transfer::default(),
            setbacks: Setbacks::default(),
            drain: Drain::default(),
            syncs: SyncSchedule::default(),
            disk: DiskMonitor::new(config.timing.tick_ms),
            judgement: Judgement::new(config.me),
            budget: Budget::default(),
            callbacks: CallbackMonitor::default(),
            own_progress: OwnProgress::default(),
            replay_meter: ReplayMeter::new(config.limits.replay_window_ms()),
            links: LinkMonitor::default(),
            commit_marks: Marks::default(),
            pressure: None,
            pressure_tick_ms: None,
            outbox: Outbox::new(&config.partitions),
            dispatcher: Dispatcher::new(&config),
            history: History::new(config.spill.take()),
            retention: Retention::default(),
            trimmer: Trimmer::default(),
            barriers: Barriers::default(),
            snapshots: Snapshots::new(&config.timing, &config.limits, is_alone),
            snapshot_calls: 0,
            compactor: Compactor::new(&config),
            checks: Checks::new(config.timing.check_interval_ms),
            waits: WaitLog::default(),
            reminders: Reminders::default(),
            out: Outputs::default(),
            config,
        };
        replica.config.members.take().iter().for_each(|table| replica.learn_member_table(table));
        match recovered {
            Some(recovered) => replica.resume(recovered)?,
            None => {
                replica.phase = Phase::Bootstrapping(Box::new(Bootstrap::new(&replica.view(), 0)));
            }
        }
        Ok(replica)
    }

    /// The current state, for the operator.
    pub fn status(&self) -> Status {
        let watermark = self.host.uses_watermark().then(|| self.watermark());
        let (cluster, mut status) = (self.cluster_status(), status::report(&self.status_view()));
        // A leader that waits for another shard has nothing to commit, and is not the cause.
        let awaits_other =
            |it: &ClusterStatus| it.waits_for.is_some_and(|other| other != it.place.shard);
        if status.commit == status.last && cluster.as_ref().is_some_and(awaits_other) {
            status.stalls.clear();
        }
        Status {
            watermark,
            check: self.check_status(),
            host_format: self.host_format(),
            cluster,
            voters_on_disk: self.voters_on_disk(),
            disk: self.disk_status(),
            backlog_cause: self.backlog_cause(),
            own_shortfall: self.own_shortfall(),
            leader_accepts_logs: self.leader_accepts_logs(),
            standstill_ms: self.standstill_ms(),
            is_announced: self.host.is_announced(),
            obstacle: self.impediments().obstacle(),
            is_drained: self.drain.is_drained(),
            avoided: self.avoided(),
            level: self.level(),
            preferred: self
                .transfer_requests
                .preferred()
                .filter(|&it| self.cluster.is_none() && self.config.voters.contains(&it)),
            ..status
        }
    }

    /// The role in [`Replica::status`]. This does not allocate.
    pub fn role(&self) -> Role {
        status::role(&self.phase, self.exclusion(), self.host.is_suspended(), self.has_database())
    }

    /// The Raft term, or 0 before this process has joined a shard.
    pub fn term(&self) -> Term {
        self.node().map_or(Term(0), Node::term)
    }

    /// The shard's level, as far as this replica knows it.
    pub fn level(&self) -> Option<Level> {
        self.node().map(Node::level)
    }

    /// What keeps this replica from serving, if anything.
    pub fn waits_for(&self) -> WaitsFor {
        status::waits_for(&self.status_view())
    }

    /// What this process knows about each of the others.
    pub fn peer_views(&self) -> Vec<PeerView> {
        status::peers(self.node(), &self.view())
    }

    /// Whether enough voters are connected to elect a leader.
    pub fn sees_a_majority(&self) -> bool {
        self.node().is_some_and(|node| bootstrap::sees_majority(node, &self.identity, &self.view()))
    }

    /// This process has been removed or replaced, and must keep no links.
    pub fn is_fenced(&self) -> bool {
        self.incarnation.fence.is_some()
    }

    // Views.

    fn view(&self) -> View<'_> {
        shard_view!(self)
    }

    fn policy(&self) -> Policy<'_> {
        self.snapshots.policy(&self.host)
    }

    /// `None` unless this replica leads.
    fn followers(&self) -> Option<Followers<'_>> {
        let (node, leading) =
            (self.node().filter(|node| node.is_leader())?, self.leading.as_ref()?);
        let (sources, droppable) = (self.snapshots.sources(), self.retention.droppable());
        let (health, has_stalled_disk) = (self.health(), self.has_stalled_disk());
        let policy = self.policy();
        // These matter only after a failure, and are costly to compute.
        let (failing_savers, snapshot_sources) =
            if policy.saver.has_failed() || sources.any(|its| its.has_failed_save) {
                let view = self.snapshot_view();
                (policy.failing_savers(&view), policy.sources_for_rebuild(&view))
            } else {
                (Vec::new(), None)
            };
        Some(Followers {
            view: self.view(),
            node,
            leading,
            sources,
            failing_savers,
            snapshot_sources,
            droppable,
            health,
            has_stalled_disk,
            database: self.host.database(),
            preferred_leader: self.preferred(),
            predecessor: self.trimmer.predecessor(),
            impediments: self.impediments(),
            links: &self.link_report,
        })
    }

    fn status_view(&self) -> status::View<'_> {
        status::View {
            shard: self.view(),
            phase: &self.phase,
            histories: &self.histories,
            followers: self.followers(),
            role: self.role(),
            dispatcher: &self.dispatcher,
            history: &self.history,
            retention: &self.retention,
            snapshots: self.policy(),
            snapshot_view: self.snapshot_view(),
            is_blank: self.is_blank(),
            is_on_hold: self.hold.is_some(),
            is_loading: self.is_loading(),
            is_transferring: self.transfer.is_active(),
            has_lost_quorum: self.quorum.is_lost(),
            quorum_lost_ms: self.quorum.lost_ms(self.now()),
            has_forced_new_cluster: self.incarnation.has_forced_new_cluster,
            has_stalled_disk: self.has_stalled_disk(),
            space_wait: self.space_wait(),
            is_recoverable: self.is_recoverable(),
            awaits_first_campaign: self.election.awaits_first_campaign(self.now()),
            impediments: self.impediments(),
        }
    }

    /// The time of the last tick.
    fn now(&self) -> Time {
        self.clock.last_tick()
    }

    fn node(&self) -> Option<&Node> {
        self.phase.node()
    }

    fn lineage_id(&self) -> Option<u64> {
        self.node().map(|node| node.lineage().id)
    }

    /// This member is the Raft leader. Its host may not have been told yet.
    fn leads(&self) -> bool {
        self.node().is_some_and(Node::is_leader)
    }

    fn leader_process(&self) -> Option<ProcessId> {
        self.peers.leader_of(self.node()?)
    }

    fn exclusion(&self) -> Option<Exclusion> {
        let superseded = self.incarnation.is_superseded.then_some(Exclusion::Superseded);
        let halted = self.seniority.is_halted().then_some(Exclusion::Halted);
        let contradicted = self.histories.contradicted_at().map(|_| Exclusion::Contradicted);
        self.incarnation.fence.or(superseded).or(halted).or(contradicted)
    }

    /// It is excluded, and its data is no reason against a new shard either.
    fn is_obsolete(&self) -> bool {
        self.exclusion().is_some_and(|it| it != Exclusion::Contradicted)
    }

    /// The shard continues without this replica.
    fn is_excluded(&self) -> bool {
        self.exclusion().is_some()
    }

    /// The process is neither shutting down nor excluded from the shard.
    fn takes_part(&self) -> bool {
        !self.incarnation.is_shutting_down && !self.is_excluded()
    }

    /// It is a member of a lineage, and has no term, vote or entry.
    fn is_blank(&self) -> bool {
        self.identity.taken().is_some() && self.node().is_some_and(Node::is_blank)
    }

    // Outputs.

    fn with_node(&mut self, act: impl FnOnce(&mut Node)) {
        self.phase.node_mut().map(act);
    }

    fn send(&mut self, to: ProcessId, message: PeerMessage) {
        self.out.messages.push((to, message));
    }

    fn standing(&self) -> Standing {
        Standing {
            member: self.identity.taken().cloned(),
            blank: self.is_blank(),
            leaving: self.incarnation.is_shutting_down,
            is_witness: self.node().is_some() && !self.has_database(),
            log_end: self.node().map_or_else(Default::default, Node::log_end),
            details: Some(self.details()),
            has_watermark: self.host.uses_watermark(),
            timestamp_limit: self.host.timestamp_limits().map(|it| it.own),
            host_format: self.host.format(),
            observations: self.observations().map(Arc::new),
        }
    }

    fn observations(&self) -> Option<Observations> {
        let node = self.node()?;
        // Until the new seat is on disk, the standing still names the former lineage.
        self.identity.taken().filter(|(lineage, _)| lineage.id == node.lineage().id)?;
        let grants = self.leading.iter().flat_map(|it| it.drain_grants.numbers());
        Some(Observations {
            term: node.term(),
            history: self.histories.table(node),
            is_contradicted: self.histories.contradicted_at().is_some(),
            has_disk: node.log().has_older(),
            links: self.link_report.clone(),
            is_drained: self.drain.is_drained(),
            drain_request: self.drain.request(),
            drain_grants: grants.collect(),
        })
    }

    /// Only the observations have changed.
    fn announce_observations(&mut self) {
        let peers = self.peers.connected_processes();
        let standing = self.standing();
        for peer in peers.into_iter().filter(|_| standing.observations.is_some()) {
            self.send(peer, PeerMessage::Standing(standing.clone()));
        }
    }

    fn announce_standing(&mut self) {
        self.reporter.standing_sent(self.now());
        let standing = self.standing();
        for peer in self.peers.connected_processes() {
            self.send(peer, PeerMessage::Standing(standing.clone()));
            self.send_disk_report(peer);
        }
    }

    fn reach(&mut self, milestone: Milestone) {
        self.out.events.push(Event::Milestone(milestone));
    }

    /// Logs an event.
    fn log(&mut self, severity: Severity, text: impl Into<String>) {
        self.out.events.push(Event::Notice(severity, text.into()));
    }

    /// Logs a lasting condition at growing intervals. `what` distinguishes conditions with the same
    /// `subject`.
    fn remind(&mut self, subject: &'static str, what: &str, severity: Severity, text: String) {
        if self.reminders.admit(subject, what.to_owned(), self.now()) {
            self.log(severity, text);
        }
    }

    /// The same for a warning. Another cause is news, but the same cause with other numbers is not.
    fn warn(&mut self, subject: &'static str, text: String) {
        let cause = text.replace(|c: char| c.is_ascii_digit(), "");
        self.remind(subject, &cause, Severity::Warning, text);
    }

    /// Stops for good. Nothing is acknowledged from here on.
    fn stop(&mut self, reason: String) {
        self.phase = Phase::Stopped;
        self.out.messages.clear();
        self.out.writes.clear();
        self.out.events.push(Event::Fatal(reason));
    }
}
