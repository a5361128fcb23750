//! One replica in the event loop: feeds it what the other threads have produced, and carries out
//! its outputs.

use std::collections::HashMap;
use std::sync::Arc;

use super::disk::Disk;
use super::network::Network;
use super::partitions::Partitions;
use super::reads::PendingRead;
use super::watch::Watch;
use crate::ids::{GroupId, ProcessId, Time};
use crate::replica::notifier::{Directive, HostReport};
use crate::replica::output::{Event, Outputs, Role, Severity};
use crate::replica::{self, Replica};
use crate::runtime::config::{GroupConfig, RuntimeConfig};
use crate::runtime::host::{Cluster, NotifierThread, ProfileSource, RuntimeHost};
use crate::runtime::log_writer::LogWriter;
use crate::runtime::members::{self, MemberObserver};
use crate::runtime::partition::{GroupState, Partition, WakeChain};
use crate::runtime::report::ReplicaState;
use crate::runtime::snapshot::Executor;
use crate::types::cluster::ShardMember;
use crate::types::members::{MemberRecord, MemberTable};
use crate::types::snapshot::{SnapshotEvent, SnapshotTask};

/// What a [`Group`] is made of.
pub struct GroupParts {
    pub replica: Replica,
    pub state: Arc<GroupState>,
    /// In ascending order.
    pub partitions: Vec<Arc<Partition>>,
    pub chain: Arc<WakeChain>,
    pub writer: Option<Arc<LogWriter>>,
    pub snapshots: Executor,
    pub host: Arc<dyn RuntimeHost>,
    pub profile: ProfileSource,
    pub notifier: Arc<NotifierThread>,
}

pub struct Group {
    me: ProcessId,
    replica: Replica,
    state: Arc<GroupState>,
    /// The voters and learners.
    members: Vec<ProcessId>,
    observer: Option<Arc<dyn MemberObserver>>,
    /// The data directory of a named shard records its owner just before the first seat.
    needs_owner: bool,
    /// This process only looks for the member table, and must get no link.
    is_unlisted: bool,
    /// The timestamps of several groups are unrelated, so they have no common replay floor.
    is_only_group: bool,
    partitions: Partitions,
    disk: Option<Disk>,
    snapshots: Executor,
    host: Arc<dyn RuntimeHost>,
    profile: ProfileSource,
    notifier: Arc<NotifierThread>,
    cluster: Option<Cluster>,
    /// The read barriers in progress, by number.
    reads: HashMap<u64, PendingRead>,
    watch: Watch,
    /// The report of a pause, while accepted logs are still in the intakes.
    held_pause: Option<HostReport>,
    /// A host with a watermark has stopped for the shutdown.
    is_host_retired: bool,
    /// The state that the host knows, if this group reports one.
    published: Option<ReplicaState>,
    /// Starts each log message.
    prefix: String,
}

impl Group {
    pub fn new(config: &RuntimeConfig, layout: &GroupConfig, parts: GroupParts) -> Self {
        let mut group = Self {
            me: config.me,
            needs_owner: config.shard_name.is_some() && parts.replica.role() == Role::Unformed,
            is_unlisted: config.start.is_unlisted,
            is_only_group: config.groups.len() == 1,
            replica: parts.replica,
            state: parts.state,
            members: replica::processes(&layout.voters, &layout.learners, layout.former.as_ref()),
            observer: config.members.as_ref().map(|members| members.observer.clone()),
            partitions: Partitions::new(parts.partitions, parts.chain),
            disk: parts.writer.map(Disk::new),
            snapshots: parts.snapshots,
            host: parts.host,
            profile: parts.profile,
            notifier: parts.notifier,
            cluster: config.cluster.as_ref().map(|(cluster, _)| cluster.clone()),
            reads: HashMap::new(),
            watch: Watch::default(),
            held_pause: None,
            is_host_retired: false,
            published: None,
            prefix: String::new(),
        };
        // The first turn decides whether the snapshot on disk is loaded, which depends on the host.
        group.poll_host();
        group
    }

    pub fn id(&self) -> GroupId {
        self.state.id()
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    pub fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    pub(super) fn has_member(&self, process: ProcessId) -> bool {
        self.members.contains(&process)
    }

    pub(super) fn name_in_log_messages(&mut self) {
        self.prefix = format!("{}: ", self.id());
    }

    pub(super) fn set_memory_limits(&mut self, log_bytes: usize, queue_bytes: usize) {
        self.replica.set_log_memory_bytes(log_bytes);
        for partition in self.partitions.iter() {
            partition.intake().set_capacity(queue_bytes);
        }
    }

    pub fn start_read(&mut self, timeout_ms: u64, read: PendingRead) {
        self.reads.insert(self.replica.start_read(timeout_ms), read);
    }

    /// Repeating it succeeds for as long as the forced cluster can serve.
    pub fn force_new_cluster(&mut self) -> Result<(), String> {
        let Err(reason) = self.replica.restore_alone() else { return Ok(()) };
        let status = self.replica.status();
        let is_out = status.leaving || status.role_kind == Role::Superseded;
        let serves = status.leader.is_some() || self.replica.sees_a_majority();
        if status.restored && !is_out && serves {
            return Ok(());
        }
        Err(format!("{}{reason}", self.prefix))
    }

    // Inputs.

    /// Tells the replica about changes of the host's profile and of its own files.
    pub(super) fn poll_host(&mut self) {
        let mut allows_compaction = false;
        if let Some(profile) = self.profile.take_change(&*self.host) {
            allows_compaction = !profile.partitions.is_empty();
            self.replica.set_host_profile(profile);
        }
        allows_compaction |= self.partitions.report_persisted(&*self.host, &mut self.replica);
        if let Some(disk) = self.disk.as_ref().filter(|_| allows_compaction) {
            disk.writer().room_left().expect_cuts();
        }
    }

    pub(super) fn report_refusals(&mut self) {
        let refusals = self.snapshots.take_refusals();
        if refusals.has_untimed_log() {
            self.replica.untimed_log_refused();
        }
        for kind in refusals.kinds() {
            self.replica.log_refused(kind);
        }
        if let Some(cluster) = &self.cluster {
            cluster.report_requests(&mut self.replica);
        }
    }

    /// Results are collected first and handed over last, so that the replica knows about
    /// everything that the host did before each of them.
    pub(super) fn feed(&mut self) {
        let events = self.snapshots.take_events();
        let reports = self.state.host_reports().take_events();
        let digest = self.state.digests().take_result();
        self.partitions.report_progress(&mut self.replica);
        if !events.is_empty() || !reports.is_empty() {
            self.poll_host();
        }
        if let Some(disk) = &mut self.disk {
            disk.report_progress(&mut self.replica);
        }
        self.report_refusals();
        let has_result = digest.is_some()
            || !reports.is_empty()
            || events.iter().any(SnapshotEvent::ends_callbacks);
        self.partitions.submit_logs(&mut self.replica, has_result);
        // Again, because a log that follows a refused one must not advance the watermark.
        self.report_refusals();
        if self.is_host_retired && !self.partitions.has_queued_logs() {
            self.replica.host_retired();
        }
        if let Some((job, result)) = digest {
            self.replica.digest_finished(job, result);
        }
        for report in self.held_pause.take().into_iter().chain(reports) {
            if self.must_hold(report) {
                self.held_pause = Some(report);
            } else {
                self.replica.host_reported(report);
            }
        }
        for event in events {
            self.replica.snapshot_event(event);
        }
    }

    fn must_hold(&self, report: HostReport) -> bool {
        self.replica.completes_pause(report) && self.partitions.has_queued_logs()
    }

    // Outputs.

    /// Runs the replica once. With `may_write`, the loop may make a small write itself.
    pub(super) fn advance(
        &mut self,
        outputs: &mut Outputs,
        network: &mut Network,
        may_write: bool,
    ) {
        self.replica.advance(outputs);
        if self.needs_owner && !outputs.writes.is_empty() {
            outputs.events.extend(self.record_owner().err().map(Event::Fatal));
        }
        if let Some(at) = outputs.events.iter().position(|event| matches!(event, Event::Fatal(_))) {
            // No other output of a failed replica may take effect.
            let fatal = outputs.events.swap_remove(at);
            *outputs = Outputs { events: vec![fatal], ..Outputs::default() };
        }
        match &mut self.disk {
            Some(disk) => {
                disk.take(&mut outputs.writes, || may_write && !self.partitions.has_queued_logs())
            }
            None => debug_assert!(outputs.writes.is_empty(), "only a durable replica writes"),
        }
        network.send(self.state.id(), &mut self.replica, &mut outputs.messages);
        for item in outputs.deliveries.drain(..) {
            self.partitions.stage(item);
        }
        self.state.set_watermark(self.replica.acknowledged());
        // Before the events and deliveries, which may start a load.
        if self.is_only_group {
            self.state.set_replay_floor(self.replica.replay_floor());
        }
        if let Some(cluster) = &self.cluster {
            cluster.publish(&self.replica);
            let (wants_theirs, own) =
                (self.replica.wants_cluster_reports(), outputs.cluster_report.take());
            network.transport_mut().exchange_reports(wants_theirs, own);
        }
        let mut directive = None;
        let changes_leader =
            outputs.events.iter().any(|it| matches!(it, Event::Gate(_) | Event::Leader { .. }));
        for event in outputs.events.drain(..) {
            self.handle(event, network, &mut directive);
        }
        for peer in outputs.inquiries.drain(..) {
            network.transport_mut().inquire(peer);
        }
        if self.published.is_some() {
            network.transport_mut().set_has_lineage(self.replica.has_lineage());
        }
        if changes_leader {
            self.publish_state();
        }
        // The host may submit as soon as it is told that it leads, so the gate is set first.
        if let Some(directive) = directive {
            self.notifier.direct(directive);
        }
    }

    fn handle(&mut self, event: Event, network: &mut Network, directive: &mut Option<Directive>) {
        let prefix = &self.prefix;
        match event {
            Event::Gate(gate) => self.partitions.set_gate(gate, &mut self.replica),
            Event::Leadership(_) | Event::Milestone(_) => {}
            Event::Direct(latest) => *directive = Some(latest),
            Event::Epoch(epoch) => {
                if let Some(cluster) = &self.cluster {
                    cluster.set_epoch(epoch);
                }
            }
            Event::Leader { term, leader } => {
                self.state.set_leader(leader);
                match leader {
                    Some(leader) => log::info!("{prefix}leader in term {term}: {leader}"),
                    None => log::info!("{prefix}no leader in term {term}"),
                }
            }
            Event::Released { partition, bytes } => self.partitions.release(partition, bytes),
            Event::Joined { lineage, member } => {
                log::info!("{prefix}joined lineage {lineage:016x} as {member}");
            }
            Event::Snapshot(task) => self.start_snapshot_task(task),
            Event::Digest(task) => {
                self.state.digests().handle(task, self.partitions.iter().count())
            }
            Event::Members(table) => self.set_members(&table, network),
            Event::Renumbered(table, me) => {
                (self.me, self.needs_owner) = (me, true);
                self.observe(|it| it.renumbered(&table, me));
                if !self.is_unlisted {
                    network.transport_mut().renumber(me, table.shard.handshake);
                }
            }
            Event::SaveMembers(table) => self.observe(|it| it.save_members(&table)),
            Event::SaveLineage(record) => self.observe(|it| it.save_lineage(record)),
            Event::Disconnect(peer) => {
                // The queued member table tells it why. The end of the turn flushes again.
                let _ = network.transport_mut().flush();
                let reason = "another machine has replaced this one; stop it";
                network.transport_mut().disconnect(peer, reason.to_owned());
            }
            Event::Read(id, result) => {
                if let Some(mut read) = self.reads.remove(&id) {
                    read.end(result);
                }
            }
            Event::Level(level) => {
                self.partitions.set_level(level);
                network.transport_mut().require_level(level);
            }
            Event::Notice(Severity::Info, text) => log::info!("{prefix}{text}"),
            Event::Notice(Severity::Warning, text) => log::warn!("{prefix}{text}"),
            Event::Notice(Severity::Error, text) => log::error!("{prefix}{text}"),
            Event::Fatal(reason) => self.state.failure().report(format!("{prefix}{reason}")),
        }
    }

    fn start_snapshot_task(&mut self, task: SnapshotTask) {
        match task {
            SnapshotTask::Store(task) => self.snapshots.run(task),
            SnapshotTask::Save(job, draft) => {
                self.snapshots.save(job, draft, self.profile.save_mode())
            }
            SnapshotTask::Load(job, id) => {
                self.snapshots.load(job, id, self.profile.snapshot_partitions().to_vec());
            }
            SnapshotTask::Loaded(slots) => self.partitions.continue_after(&slots),
        }
    }

    fn set_members(&mut self, table: &Arc<MemberTable>, network: &mut Network) {
        self.members = table.members.iter().map(|member| member.id).collect();
        let voters = table.members.iter().filter(|member| member.is_voter()).count();
        self.profile.set_has_other_voters(voters > 1);
        self.observe(|it| it.members_changed(table));
        let peers =
            if self.replica.is_fenced() { Vec::new() } else { members::peers(table, self.me) };
        network.transport_mut().set_peers(peers);
        let voter =
            |it: &MemberRecord| ShardMember::new(&it.name, &it.address.host, it.address.port);
        let voters = table.members.iter().filter(|member| member.is_voter());
        network.transport_mut().set_cluster_voters(voters.map(voter).collect());
    }

    /// After a crash, the stored table tells the process under which id it has written its log.
    fn record_owner(&mut self) -> Result<(), String> {
        self.needs_owner = false;
        let Some((observer, disk)) = self.observer.as_ref().zip(self.disk.as_ref()) else {
            return Ok(());
        };
        let shard = observer.store_members()?.shard;
        disk.writer().set_owner(shard, self.me).map_err(|error| error.to_string())
    }

    fn observe(&self, call: impl FnOnce(&dyn MemberObserver)) {
        if let Some(observer) = &self.observer {
            call(&**observer);
        }
    }

    /// Updates what other threads can read without a request.
    pub(super) fn publish(&mut self, has_ticked: bool) {
        // The first callback may already ask.
        if has_ticked || self.state.has_complete_database().is_none() {
            if let Some(is_complete) = self.replica.has_all_logs() {
                self.state.set_database(is_complete);
            }
        }
        if has_ticked {
            self.publish_state();
        }
    }

    /// From now on, the host is told about the state of this group.
    pub(super) fn start_publishing(&mut self) {
        self.host.state_changed(*self.published.insert(self.replica_state()));
    }

    fn publish_state(&mut self) {
        if self.published.is_some_and(|known| known != self.replica_state()) {
            self.start_publishing();
        }
    }

    fn replica_state(&self) -> ReplicaState {
        let (role, leader) = (self.replica.role(), self.state.leader());
        // A leader is suspended when its heartbeats go unanswered, even if its links are still up.
        let has_quorum = leader.is_some_and(|leader| leader != self.me)
            || (role != Role::Suspended && self.replica.sees_a_majority());
        // A drain closes the intakes without changing the gate.
        let is_leader = self.partitions.iter().next().is_some_and(Partition::is_leading);
        let database = self.replica.database_state();
        ReplicaState { role, is_leader, leader, has_quorum, database }
    }

    pub(super) fn deliver(&mut self) {
        self.partitions.deliver();
    }

    /// Returns whether the loop has written to the disk.
    pub(super) fn write_held(&mut self, is_busy: bool) -> bool {
        let is_quiet = || !is_busy && !self.partitions.has_queued_logs();
        self.disk.as_mut().is_some_and(|disk| disk.write_held(is_quiet, self.state.failure()))
    }

    pub(super) fn is_writing(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| !disk.is_idle())
    }

    pub(super) fn log_stalls(&mut self, now: Time) {
        let (waits_for, mut lines) = (self.replica.waits_for(), Vec::new());
        for (index, partition) in self.partitions.iter().enumerate() {
            self.watch.port(index, partition, waits_for, now, &mut lines);
        }
        if let Some(disk) = &self.disk {
            self.watch.writer(0, disk.writer(), now, &mut lines);
        }
        for line in lines {
            line.log();
        }
    }

    // Waiting.

    /// The progress of an apply worker would let the replica continue.
    pub(super) fn wants_progress(&self) -> bool {
        let is_to_be_announced =
            self.state.leader() == Some(self.me) && !self.partitions.is_leading();
        is_to_be_announced
            || self.partitions.has_queued_logs()
            || self.replica.waits_for_deliveries()
            || self.replica.read_awaits_delivery()
    }

    /// Another thread has produced something that the replica would act on.
    pub(super) fn has_arrivals(&self, wants_progress: bool) -> bool {
        self.snapshots.has_events()
            || self.state.digests().has_events()
            || self.state.host_reports().has_events()
            || self.held_pause.is_some_and(|report| !self.must_hold(report))
            || self.disk.as_ref().is_some_and(Disk::has_progress)
            || self.partitions.has_wanted_logs(&self.replica)
            // If progress has become interesting, the next wait has to ask to be woken for it.
            || if wants_progress { self.partitions.has_progress() } else { self.wants_progress() }
    }

    // Draining.

    pub(super) fn host_retired(&mut self) {
        self.is_host_retired = self.host.uses_watermark();
    }

    /// Ends every accepted log that is still undecided.
    pub(super) fn abandon(&mut self) {
        self.partitions.surrender_logs(&mut self.replica);
        self.replica.abandon_undecided();
    }

    /// Every accepted log is decided or abandoned, and every committed one is delivered.
    pub(super) fn is_drained(&self, is_abandoned: bool) -> bool {
        let (replica, partitions) = (&self.replica, &self.partitions);
        let is_decided =
            (is_abandoned || replica.undecided_logs() == 0 || replica.drain_is_hopeless())
                && !partitions.has_queued_logs();
        // At exit the deliveries have ended, and the host's destructors wait for this drain. It
        // continues only while logs can still reach the other replicas.
        if partitions.iter().all(|it| it.apply_queue().is_stopping()) {
            return is_decided || !replica.sees_a_majority();
        }
        is_decided
            && !replica.has_work()
            && !replica.waits_for_deliveries()
            // Progress may let a replay continue.
            && !partitions.has_progress()
            && partitions.iter().all(|it| it.apply_queue().is_idle())
    }
}
