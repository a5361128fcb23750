//! The order of a turn: what a replica is told first, and which of its outputs take effect first.
//!
//! That order protects the watermark. The runtime, the simulator and the test harness all use this
//! driver, and differ only in their [`Ports`].

use super::directive::{Directive, HostReport};
use super::message::PeerMessage;
use super::output::{Event, Gate, Outputs, WorkItem, Write};
use super::payload::Chunk;
use super::Replica;
use crate::ids::{PartitionId, ProcessId, Time};
use crate::types::digest::DigestResult;
use crate::types::snapshot::{Job, SnapshotEvent};

/// What the host's callbacks and the snapshot store have finished since the last turn.
#[derive(Debug, Default)]
pub struct Results {
    pub snapshots: Vec<SnapshotEvent>,
    pub reports: Vec<HostReport>,
    pub digests: Option<(Job, DigestResult)>,
}

/// Everything around one replica. Other threads may act between any two of these calls.
pub trait Ports {
    fn take_results(&mut self) -> Results;
    /// Tells the replica how far the apply workers have delivered.
    fn report_deliveries(&mut self, replica: &mut Replica);
    /// Tells it about changes of the host's profile and of the host's own files.
    fn poll_host(&mut self, replica: &mut Replica);
    /// Tells it which writes are durable.
    fn report_disk(&mut self, replica: &mut Replica);
    /// Tells it about refused logs and failed calls to other shards.
    fn report_refusals(&mut self, replica: &mut Replica);

    /// The number of intakes.
    fn intakes(&self) -> usize;
    /// The partition of this intake, unless the intake is empty.
    fn filled(&self, intake: usize) -> Option<PartitionId>;
    /// The oldest chunk. With `may_wait`, one that is still being compressed stays queued.
    fn take_chunk(&mut self, intake: usize, may_wait: bool) -> Option<Chunk>;

    /// Runs before writes take effect. An error stops the replica.
    fn prepare_writes(&mut self) -> Result<(), String> {
        Ok(())
    }
    /// The writes may wait this long to share a sync with later ones, unless one of those is due.
    fn write(&mut self, writes: &mut Vec<Write>, delay_us: u64);
    fn send(&mut self, replica: &mut Replica, messages: &mut Vec<(ProcessId, PeerMessage)>);
    /// Keeps the item for its apply worker, which gets it after the events of this turn.
    fn stage(&mut self, item: WorkItem);
    /// Publishes the watermark and the replay floor, and takes the report for the other shards.
    fn publish(&mut self, replica: &Replica, outputs: &mut Outputs);
    /// Acts on any event except [`Event::Direct`], which it may only observe.
    fn handle(&mut self, replica: &mut Replica, event: Event);
    /// Follows the last event. `changes_leader`: one of them has changed the gate or the leader.
    fn end_events(
        &mut self,
        replica: &Replica,
        inquiries: &mut Vec<ProcessId>,
        changes_leader: bool,
    );
    /// Passes the latest directive to the notifier.
    fn direct(&mut self, directive: Directive);

    fn has_queued_logs(&self) -> bool {
        (0..self.intakes()).any(|intake| self.filled(intake).is_some())
    }
}

/// A turn is [`Driver::begin`], then ticks, messages and requests, and then [`Driver::run`].
#[derive(Debug)]
pub struct Driver {
    gate: Gate,
    /// The report of a pause, while accepted logs are still in the intakes.
    held_pause: Option<HostReport>,
    /// A host with a watermark has stopped for the shutdown.
    is_host_retired: bool,
}

impl Default for Driver {
    fn default() -> Self {
        Self { gate: Gate::Closed { leader: None }, held_pause: None, is_host_retired: false }
    }
}

impl Driver {
    pub fn gate(&self) -> Gate {
        self.gate
    }

    /// The replica learns of refusals before a tick or a message can release anything.
    pub fn begin(replica: &mut Replica, ports: &mut impl Ports, now: Time) {
        replica.begin_turn(now);
        ports.report_refusals(replica);
    }

    /// A request sees everything that its caller did before it.
    pub fn prepare_request(replica: &mut Replica, ports: &mut impl Ports) {
        ports.poll_host(replica);
        ports.report_refusals(replica);
    }

    /// Feeds the replica, advances it once and carries out its outputs, which leaves them empty.
    pub fn run(&mut self, replica: &mut Replica, ports: &mut impl Ports, outputs: &mut Outputs) {
        self.feed(replica, ports);
        replica.advance(outputs);
        self.carry_out(replica, ports, outputs);
    }

    /// A host with a watermark executes nothing more, so a clean stop can follow its queued logs.
    pub fn host_retired(&mut self) {
        self.is_host_retired = true;
    }

    /// Ends every accepted log that is still undecided.
    pub fn abandon(replica: &mut Replica, ports: &mut impl Ports) {
        surrender_logs(replica, ports);
        replica.abandon_undecided();
    }

    /// A report that had to wait for the intakes can be passed on now.
    pub fn has_due_report(&self, replica: &Replica, has_queued_logs: impl Fn() -> bool) -> bool {
        self.held_pause.is_some_and(|it| !(replica.completes_pause(it) && has_queued_logs()))
    }

    /// Results are collected first and handed over last, so that the replica knows about
    /// everything that the host did before each of them.
    fn feed(&mut self, replica: &mut Replica, ports: &mut impl Ports) {
        let Results { snapshots, reports, digests } = ports.take_results();
        ports.report_deliveries(replica);
        if !snapshots.is_empty() || !reports.is_empty() {
            ports.poll_host(replica);
        }
        ports.report_disk(replica);
        ports.report_refusals(replica);
        let has_result = digests.is_some()
            || !reports.is_empty()
            || snapshots.iter().any(SnapshotEvent::ends_callbacks);
        self.submit_logs(replica, ports, has_result);
        self.finish_logs(replica, ports);
        if let Some((job, result)) = digests {
            replica.digest_finished(job, result);
        }
        for report in self.held_pause.take().into_iter().chain(reports) {
            if replica.completes_pause(report) && ports.has_queued_logs() {
                self.held_pause = Some(report);
                replica.pause_awaits_queued_logs();
            } else {
                replica.host_reported(report);
            }
        }
        for event in snapshots {
            replica.snapshot_event(event);
        }
    }

    /// Gives the replica as many queued logs as it wants. They do not wait for their compression
    /// if a result of the host or a change of leadership could overtake them meanwhile.
    fn submit_logs(&self, replica: &mut Replica, ports: &mut impl Ports, precedes_result: bool) {
        let may_wait = self.gate == Gate::Open && !precedes_result;
        for intake in 0..ports.intakes() {
            while ports.filled(intake).is_some_and(|partition| replica.wants(partition)) {
                let Some(chunk) = ports.take_chunk(intake, may_wait) else { break };
                replica.submit(chunk);
            }
        }
        if self.gate.holds() && !ports.has_queued_logs() {
            replica.intakes_drained();
        }
    }

    /// Reports refusals again, because a log that follows a refused one must not advance the
    /// watermark.
    fn finish_logs(&self, replica: &mut Replica, ports: &mut impl Ports) {
        ports.report_refusals(replica);
        if self.is_host_retired && !ports.has_queued_logs() {
            replica.host_retired();
        }
    }

    fn carry_out(&mut self, replica: &mut Replica, ports: &mut impl Ports, outputs: &mut Outputs) {
        let mut delay_us = 0;
        if !outputs.writes.is_empty() {
            delay_us = replica.schedule_sync(&outputs.writes);
            outputs.events.extend(ports.prepare_writes().err().map(Event::Fatal));
        }
        if let Some(at) = outputs.events.iter().position(|event| matches!(event, Event::Fatal(_))) {
            // No other output of a failed replica may take effect.
            let fatal = outputs.events.swap_remove(at);
            *outputs = Outputs { events: vec![fatal], ..Outputs::default() };
        }
        ports.write(&mut outputs.writes, delay_us);
        ports.send(replica, &mut outputs.messages);
        for item in outputs.deliveries.drain(..) {
            ports.stage(item);
        }
        // Before the events and deliveries, which may start a load.
        ports.publish(replica, outputs);
        let (mut directive, mut changes_leader) = (None, false);
        for event in outputs.events.drain(..) {
            changes_leader |= matches!(event, Event::Gate(_) | Event::Leader { .. });
            let closes_gate = matches!(event, Event::Gate(Gate::Closed { .. }));
            match event {
                Event::Gate(gate) => self.gate = gate,
                Event::Direct(latest) => directive = Some(latest),
                _ => {}
            }
            ports.handle(replica, event);
            // The next event may open the gate for another leadership.
            if closes_gate {
                surrender_logs(replica, ports);
            }
        }
        ports.end_events(replica, &mut outputs.inquiries, changes_leader);
        // The host may submit as soon as it is told that it leads, so the gate is set first.
        if let Some(directive) = directive {
            ports.direct(directive);
        }
    }
}

/// Gives the replica all queued logs, which it reports as lost.
fn surrender_logs(replica: &mut Replica, ports: &mut impl Ports) {
    for intake in 0..ports.intakes() {
        while let Some(chunk) = ports.take_chunk(intake, false) {
            replica.surrender(chunk);
        }
    }
}
