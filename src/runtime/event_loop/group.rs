//! One replica in the event loop, with the driver of its turn.

use std::collections::HashMap;
use std::sync::mpsc::Sender;
use std::sync::Arc;

use super::disk::Disk;
use super::network::Network;
use super::partitions::Partitions;
use super::ports::{GroupPorts, Surroundings};
use super::reads::PendingRead;
use super::watch::Watch;
use crate::ids::{GroupId, ProcessId, Time};
use crate::replica::driver::Driver;
use crate::replica::output::{Outputs, Role};
use crate::replica::{self, Replica};
use crate::runtime::config::{GroupConfig, RuntimeConfig};
use crate::runtime::host::{NotifierThread, ProfileSource, RuntimeHost};
use crate::runtime::log_writer::LogWriter;
use crate::runtime::partition::{GroupState, Partition, WakeChain};
use crate::runtime::snapshot::Executor;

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
    replica: Replica,
    driver: Driver,
    around: Surroundings,
    watch: Watch,
    /// The callers that wait for a forced cluster to be on disk.
    forcers: Vec<Sender<()>>,
}

impl Group {
    pub fn new(config: &RuntimeConfig, layout: &GroupConfig, parts: GroupParts) -> Self {
        let mut replica = parts.replica;
        let mut around = Surroundings {
            me: config.me,
            needs_owner: config.shard_name.is_some() && replica.role() == Role::Unformed,
            is_unlisted: config.start.is_unlisted,
            is_only_group: config.groups.len() == 1,
            state: parts.state,
            members: replica::processes(&layout.voters, &layout.learners),
            observer: config.members.as_ref().map(|members| members.observer.clone()),
            partitions: Partitions::new(parts.partitions, parts.chain),
            disk: parts.writer.map(Disk::new),
            snapshots: parts.snapshots,
            host: parts.host,
            profile: parts.profile,
            notifier: parts.notifier,
            cluster: config.cluster.as_ref().map(|(cluster, _)| cluster.clone()),
            reads: HashMap::new(),
            published: None,
            has_new_members: false,
            prefix: String::new(),
        };
        // The first turn decides whether the snapshot on disk is loaded, which depends on the host.
        around.poll_host(&mut replica);
        Self {
            replica,
            driver: Driver::default(),
            around,
            watch: Watch::default(),
            forcers: Vec::new(),
        }
    }

    pub fn id(&self) -> GroupId {
        self.around.state.id()
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    pub fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    pub(super) fn has_member(&self, process: ProcessId) -> bool {
        self.around.members.contains(&process)
    }

    pub(super) fn name_in_log_messages(&mut self) {
        self.around.prefix = format!("{}: ", self.id());
    }

    pub(super) fn set_memory_limits(&mut self, log_bytes: usize, queue_bytes: usize) {
        self.replica.set_log_memory_bytes(log_bytes);
        for partition in self.around.partitions.iter() {
            partition.intake().set_capacity(queue_bytes);
        }
    }

    pub fn start_read(&mut self, timeout_ms: u64, read: PendingRead) {
        self.around.reads.insert(self.replica.start_read(timeout_ms), read);
    }

    /// Repeating it succeeds for as long as this replica is the only voter of the forced cluster.
    /// `stored` is told once a restart would continue in that cluster.
    pub fn force_new_cluster(&mut self, stored: Sender<()>) -> Result<(), String> {
        if let Err(reason) = self.replica.restore_alone() {
            let status = self.replica.status();
            let is_out = status.leaving || status.role_kind == Role::Superseded;
            let is_alone = status.voters == [self.around.me] && !status.changing_members;
            if !status.restored || is_out || !is_alone {
                return Err(format!("{}{reason}", self.around.prefix));
            }
        }
        self.forcers.push(stored);
        Ok(())
    }

    // The turn.

    pub(super) fn begin_turn(&mut self, network: &mut Network, now: Time) {
        let ports = &mut GroupPorts { group: &mut self.around, network, may_write: false };
        Driver::begin(&mut self.replica, ports, now);
    }

    pub(super) fn prepare_request(&mut self, network: &mut Network) {
        let ports = &mut GroupPorts { group: &mut self.around, network, may_write: false };
        Driver::prepare_request(&mut self.replica, ports);
    }

    /// Runs the replica once. With `may_write`, the loop may make a small write itself.
    pub(super) fn run(&mut self, outputs: &mut Outputs, network: &mut Network, may_write: bool) {
        let ports = &mut GroupPorts { group: &mut self.around, network, may_write };
        self.driver.run(&mut self.replica, ports, outputs);
    }

    /// Updates what other threads can read without a request, and looks at the host on each tick.
    pub(super) fn publish(&mut self, has_ticked: bool) {
        // The first callback may already ask.
        if (has_ticked || self.around.state.has_complete_database().is_none())
            && let Some(is_complete) = self.replica.has_all_logs()
        {
            self.around.state.set_database(is_complete);
        }
        if has_ticked {
            if self.around.state.end_hang() && self.around.published.is_some() {
                self.around.start_publishing(&self.replica);
            }
            self.around.publish_state(&self.replica);
            self.suspend_submit_timeouts();
            self.around.poll_host(&mut self.replica);
            self.replica
                .sample_callbacks(self.around.partitions.iter().map(|it| (it.id(), it.calling())));
        }
        if let Some(disk) = &self.around.disk {
            disk.writer().room_left().set_demand(self.replica.space_demand());
        }
        for partition in self.around.partitions.iter() {
            partition.intake().notify_watchers();
        }
        if !self.forcers.is_empty() && self.replica.is_seated() {
            // The caller may have given up.
            self.forcers.drain(..).for_each(|stored| _ = stored.send(()));
        }
    }

    fn suspend_submit_timeouts(&self) {
        if self.replica.suspends_submit_timeout() {
            for partition in self.around.partitions.iter() {
                partition.intake().restart_timeouts();
            }
        }
    }

    /// From now on, the host is told about the state of this group.
    pub(super) fn start_publishing(&mut self) {
        self.around.start_publishing(&self.replica);
    }

    pub(super) fn deliver(&mut self) {
        self.around.partitions.deliver();
    }

    /// Returns whether the loop has written to the disk.
    pub(super) fn write_held(&mut self, is_busy: bool) -> bool {
        let is_quiet = || !is_busy && !self.around.partitions.has_queued_logs();
        self.around
            .disk
            .as_mut()
            .is_some_and(|disk| disk.write_held(is_quiet, self.around.state.failure()))
    }

    pub(super) fn is_writing(&self) -> bool {
        self.around.disk.as_ref().is_some_and(|disk| !disk.is_idle())
    }

    pub(super) fn log_stalls(&mut self, now: Time) {
        let waits_for = self.replica.waits_for().or_backlog(self.replica.backlog_cause());
        let mut lines = Vec::new();
        for (index, partition) in self.around.partitions.iter().enumerate() {
            self.watch.port(index, partition, waits_for, now, &mut lines);
        }
        if let Some(disk) = &self.around.disk {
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
            self.around.state.leader() == Some(self.around.me) && !self.driver.gate().leads();
        is_to_be_announced
            || self.around.partitions.has_queued_logs()
            || self.replica.waits_for_deliveries()
            || self.replica.read_awaits_delivery()
            || self.replica.submitters_await_delivery()
    }

    /// Another thread has produced something that the replica would act on.
    pub(super) fn has_arrivals(&self, wants_progress: bool) -> bool {
        self.around.snapshots.has_events()
            || self.around.state.digests().has_events()
            || self.around.state.host_reports().has_events()
            || self.driver.has_due_report(&self.replica, || self.around.partitions.has_queued_logs())
            || self.around.disk.as_ref().is_some_and(Disk::has_progress)
            || self.around.partitions.has_wanted_logs(&self.replica)
            // If progress has become interesting, the next wait has to ask to be woken for it.
            || if wants_progress { self.around.partitions.has_progress() } else { self.wants_progress() }
    }

    // Draining.

    pub(super) fn host_retired(&mut self) {
        if self.around.host.uses_watermark() {
            self.driver.host_retired();
        }
    }

    /// Ends every accepted log that is still undecided.
    pub(super) fn abandon(&mut self, network: &mut Network) {
        let ports = &mut GroupPorts { group: &mut self.around, network, may_write: false };
        Driver::abandon(&mut self.replica, ports);
    }

    /// Every accepted log is decided or abandoned, and every committed one is delivered.
    pub(super) fn is_drained(&self, is_abandoned: bool) -> bool {
        let (replica, partitions) = (&self.replica, &self.around.partitions);
        let is_decided = (is_abandoned || replica.has_decided_all() || replica.drain_is_hopeless())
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
