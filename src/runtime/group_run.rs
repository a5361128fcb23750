//! One Raft group as the event loop runs it: its replica, and the queues and the log that other threads have a part in.
//! What the loop asks of all groups alike is here; what it does with their outputs is in `event_loop.rs`.

use std::collections::HashMap;
use std::sync::Arc;

use crate::ids::{GroupId, PartitionId, ProcessId, Slot};
use crate::replica::output::{Gate, Write};
use crate::replica::Replica;
use crate::types::members::MemberTable;
use crate::types::snapshot::{SnapshotEvent, SnapshotTask};

use super::host::election::Announcement;
use super::log_writer::LogWriter;
use super::replica_process::NotRestored;
use super::shared::{GroupView, Port, ReadEnd};
use super::snapshot::{Executor, ProfileSource};

/// One group in the loop.
pub(super) struct GroupRun {
    pub(super) id: GroupId,
    pub(super) replica: Replica,
    /// Voters and learners.
    pub(super) peers: Vec<ProcessId>,
    pub(super) ports: Vec<Arc<Port>>,
    /// Progress that the replica was told of, per port.
    reported: Vec<Slot>,
    pub(super) writer: Option<Arc<LogWriter>>,
    /// Writes of this turn that the loop makes by itself, once everything else is done.
    pub(super) held_writes: Vec<Write>,
    /// The last write that the replica was told of.
    persisted: u64,
    pub(super) view: Arc<GroupView>,
    /// This process may vote there. It does so in one group at most.
    pub(super) votes: bool,
    pub(super) gate: Gate,
    /// The read barriers that have not ended, by number.
    pub(super) reads: HashMap<u64, ReadEnd>,
    snapshots: Executor,
    profile: ProfileSource,
    /// How far the host's own files reach, as the replica was told, per port.
    persisted_by_host: Vec<Slot>,
}

impl GroupRun {
    pub(super) fn new(
        replica: Replica,
        peers: Vec<ProcessId>,
        ports: Vec<Arc<Port>>,
        view: Arc<GroupView>,
        votes: bool,
        writer: Option<Arc<LogWriter>>,
        (snapshots, profile): (Executor, ProfileSource),
    ) -> Self {
        let mut group = Self {
            id: view.group,
            replica,
            peers,
            reported: vec![Slot(0); ports.len()],
            persisted_by_host: vec![Slot(0); ports.len()],
            ports,
            writer,
            held_writes: Vec::new(),
            persisted: 0,
            view,
            votes,
            gate: Gate::Closed { leader: None },
            reads: HashMap::new(),
            snapshots,
            profile,
        };
        // What is on disk is of use only until the log behind it is applied.
        group.publish_host_profile();
        group
    }

    /// From here on no submission meets another gate than this.
    pub(super) fn set_gate(&mut self, gate: Gate) {
        self.gate = gate;
        self.ports.iter().for_each(|port| port.intake.set_gate(gate));
    }

    /// See [`Replica::restore_alone`]. Where this run has gone on alone before, and serves or is about to, that is left as it is:
    /// the act can be repeated.
    pub(super) fn restore_alone(&mut self) -> Result<(), NotRestored> {
        self.replica.restore_alone().or_else(|reason| {
            let status = self.replica.status();
            let is_out = status.leaving || status.role_kind == crate::replica::output::Role::Superseded;
            // Of the members: a process that came back with nothing is in reach, and none of them.
            let serves = status.leader.is_some() || self.replica.sees_a_majority();
            let is_done = status.restored && !is_out && serves;
            is_done.then_some(()).ok_or_else(|| NotRestored::Refused(format!("{}: {reason}", self.id)))
        })
    }

    pub(super) fn set_members(&mut self, table: &MemberTable) {
        self.peers = table.members.iter().map(|member| member.id).collect();
        self.profile.set_has_other_voters(table.members.iter().filter(|member| member.is_voter()).count() > 1);
    }

    /// Says whether the host's database is complete, once that is known.
    pub(super) fn publish_database(&self) {
        self.replica.has_all_logs().into_iter().for_each(|has_all| self.view.set_database(has_all));
    }

    /// Tells the replica about the host's snapshot callbacks and declarations, if they have changed.
    pub(super) fn publish_host_profile(&mut self) {
        let Some(profile) = self.profile.take_change() else { return };
        if !profile.partitions.is_empty() {
            self.expect_cuts();
        }
        self.replica.set_host_profile(profile);
    }

    /// The host makes the beginning of the log on disk superfluous.
    fn expect_cuts(&self) {
        self.writer.iter().for_each(|writer| writer.room_left().expect_cuts());
    }

    /// Starts a snapshot task. Those for the election thread are appended to `announcements`.
    pub(super) fn start_snapshot_task(&mut self, task: SnapshotTask, announcements: &mut Vec<Announcement>) {
        match task {
            SnapshotTask::Store(task) => self.snapshots.run(task),
            SnapshotTask::Save(job, draft) => self.snapshots.save(job, draft),
            SnapshotTask::Load(job, id) => self.snapshots.load(job, id, self.profile.partitions().to_vec()),
            SnapshotTask::Loaded(slots) => self.continue_after(&slots),
            SnapshotTask::Pause(job) => announcements.push(Announcement::Pause(job)),
            SnapshotTask::Resume => announcements.push(Announcement::Resume),
        }
    }

    /// A partition without a slot has no log in the snapshot.
    fn continue_after(&mut self, slots: &[(PartitionId, Slot)]) {
        for (port, reported) in self.ports.iter().zip(&mut self.reported) {
            let slot = slots.iter().find(|(partition, _)| *partition == port.partition);
            *reported = slot.map_or(Slot(0), |&(_, slot)| slot);
            port.worker.continue_after(*reported);
        }
    }

    pub(super) fn report_refusals(&mut self) {
        self.snapshots.take_refusals().for_each(|kind| self.replica.log_refused(kind));
    }

    /// Gives the replica what other threads have produced. Snapshot events are collected first and handed over last, so
    /// that it knows of the logs that were delivered, refused or accepted before each of them.
    pub(super) fn feed_replica(&mut self) {
        let events = self.snapshots.take_events();
        self.report_progress();
        self.report_refusals();
        self.drain_intakes();
        for event in events {
            match event {
                SnapshotEvent::Paused(job) if self.has_filled_intake() => self.snapshots.hold_pause(job),
                event => self.replica.snapshot_event(event),
            }
        }
    }

    fn drain_intakes(&mut self) {
        for port in &self.ports {
            while port.intake.is_filled() && self.replica.wants(port.partition) {
                let Some(chunk) = port.intake.take() else { break };
                self.replica.submit(chunk);
            }
        }
        if self.gate == Gate::Hold && !self.has_filled_intake() {
            self.replica.intakes_drained();
        }
    }

    /// All that the group wanted written is on disk.
    pub(super) fn writes_nothing(&self) -> bool {
        self.held_writes.is_empty() && self.writer.as_ref().is_none_or(|writer| writer.is_idle())
    }

    pub(super) fn has_filled_intake(&self) -> bool {
        self.ports.iter().any(|port| port.intake.is_filled())
    }

    /// Gives the replica all that is queued, wanted or not: it ends there as lost.
    pub(super) fn surrender_intakes(&mut self) {
        for port in &self.ports {
            while let Some(chunk) = port.intake.take() {
                self.replica.surrender(chunk);
            }
        }
    }

    fn report_progress(&mut self) {
        for (port, reported) in self.ports.iter().zip(&mut self.reported) {
            let delivered = port.worker.delivered();
            if delivered > *reported {
                *reported = delivered;
                self.replica.delivered(port.partition, delivered);
            }
        }
        for (port, told) in self.ports.iter().zip(&mut self.persisted_by_host) {
            let persisted = port.worker.callbacks().persisted();
            if std::mem::replace(told, persisted) != persisted {
                self.writer.iter().for_each(|writer| writer.room_left().expect_cuts());
                self.replica.set_persisted(port.partition, persisted);
            }
        }
        if let Some(persisted) = self.writer.as_ref().map(|writer| writer.persisted()) {
            if persisted > self.persisted {
                self.persisted = persisted;
                self.replica.persisted(persisted);
            }
        }
        if let Some(writer) = &self.writer {
            self.replica.set_log_on_disk(writer.log_bytes());
            self.replica.set_free_disk_bytes(writer.room_left().bytes());
        }
    }

    /// Something that the replica would act on now has arrived from another thread.
    pub(super) fn has_arrivals(&self) -> bool {
        self.snapshots.has_events()
            || (self.snapshots.holds_pause() && !self.has_filled_intake())
            || self.writer.as_ref().is_some_and(|writer| writer.persisted() > self.persisted)
            || self.ports.iter().any(|port| port.intake.is_filled() && self.replica.wants(port.partition))
    }

    pub(super) fn has_unreported_progress(&self) -> bool {
        self.ports.iter().zip(&self.reported).any(|(port, &reported)| port.worker.delivered() > reported)
    }

    /// An apply worker's progress would let this group go on: a full outbox holds back submissions, or leadership
    /// waits for the logs of earlier leaders; or a replay waits for its callbacks.
    pub(super) fn waits_for_workers(&self, me: ProcessId) -> bool {
        let announcing = self.view.leader() == Some(me) && !matches!(self.gate, Gate::Open | Gate::Hold);
        announcing || self.has_filled_intake() || self.replica.waits_for_deliveries() || self.replica.read_awaits_delivery()
    }

    /// Nothing is left to wait for: everything accepted is decided, or can't be any more, and everything
    /// committed is delivered. `abandoning`: what is not decided yet is not waited for.
    pub(super) fn is_drained(&self, abandoning: bool) -> bool {
        let decided = self.replica.undecided_logs() == 0 || self.replica.drain_is_hopeless();
        // When the process exits, deliveries end before the replica. The host's destructors wait for this drain: it goes on only
        // while logs can reach the others.
        if self.ports.iter().all(|port| port.worker.is_stopping()) {
            let is_done = (decided || abandoning) && !self.has_filled_intake();
            return is_done || !self.replica.sees_a_majority();
        }
        (decided || abandoning)
            && !self.has_filled_intake()
            && !self.replica.has_work()
            && !self.replica.waits_for_deliveries()
            // It may let a replay go on.
            && !self.has_unreported_progress()
            && self.ports.iter().all(|port| port.worker.is_idle())
    }
}
