//! The ports of the real driver. They collect its outputs for the world, and let the host's
//! threads run between two of its inputs, as real threads can.

use mako_raft::ids::{PartitionId, ProcessId};
use mako_raft::replica::driver::{Driver, Ports, Results};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::notifier::Directive;
use mako_raft::replica::output::{Event, Outputs, WorkItem, Write};
use mako_raft::replica::payload::Chunk;
use mako_raft::replica::Replica;

use super::threads::Shutdown;
use super::Threads;
use crate::sim::checks::Checked;
use crate::sim::plan::{partition_id, Feature};
use crate::sim::world::Context;

pub struct SimulatedPorts<'a> {
    threads: &'a mut Threads,
    outputs: &'a mut Outputs,
    cx: &'a mut Context,
    /// The turn has not produced its outputs yet.
    is_feeding: bool,
}

impl<'a> SimulatedPorts<'a> {
    pub fn new(threads: &'a mut Threads, outputs: &'a mut Outputs, cx: &'a mut Context) -> Self {
        Self { threads, outputs, cx, is_feeding: true }
    }

    /// What the thread that shuts the replica down asks of the loop.
    pub fn continue_shutdown(&mut self, driver: &mut Driver, replica: &mut Replica) {
        let threads = &mut *self.threads;
        if threads.shutdown == Shutdown::Requested {
            replica.host_retires();
            threads.retire_host();
        }
        if threads.shutdown == Shutdown::Retiring && !threads.is_host_stopping() {
            if threads.host.has_watermark() {
                driver.host_retired();
            }
            threads.intakes.stop();
            replica.say_goodbye();
            threads.shutdown = Shutdown::Draining;
        }
        if threads.shutdown == Shutdown::OutOfTime {
            threads.shutdown = Shutdown::Draining;
            Driver::abandon(replica, self);
        }
    }

    pub fn finish(&mut self, replica: &mut Replica, has_ticked: bool) -> Checked {
        if has_ticked {
            self.poll_host(replica);
            replica.sample_callbacks(self.threads.applier.calls());
        }
        self.threads.violation.take().map_or(Ok(()), Err)
    }

    fn preempt(&mut self) {
        if self.is_feeding && self.cx.plan.has(Feature::Preemption) {
            self.threads.preempt(self.cx);
        }
    }
}

impl Ports for SimulatedPorts<'_> {
    fn take_results(&mut self) -> Results {
        self.preempt();
        let mut results = std::mem::take(&mut self.threads.results);
        results.snapshots.extend(self.threads.applier.take_suspension());
        for report in &results.reports {
            self.cx.minor(|| format!("is told: {report:?}"));
        }
        for event in &results.snapshots {
            self.cx.minor(|| format!("is told: {:.160}", format!("{event:?}")));
        }
        results
    }

    fn report_deliveries(&mut self, replica: &mut Replica) {
        self.threads.applier.report_progress(replica);
    }

    fn poll_host(&mut self, replica: &mut Replica) {
        for (partition, slot) in self.threads.host_files.drain(..) {
            replica.set_persisted(partition, slot);
        }
    }

    fn report_disk(&mut self, replica: &mut Replica) {
        self.threads.report_disk(replica);
    }

    fn report_refusals(&mut self, replica: &mut Replica) {
        self.threads.intakes.report_refusals(replica);
        if let Some(bank) = self.threads.host.bank_mut() {
            bank.teller.report_requests(replica);
        }
    }

    fn intakes(&self) -> usize {
        self.cx.plan.partitions
    }

    fn filled(&self, intake: usize) -> Option<PartitionId> {
        self.threads.intakes.is_filled(intake).then(|| partition_id(intake))
    }

    fn take_chunk(&mut self, intake: usize, may_wait: bool) -> Option<Chunk> {
        self.preempt();
        if self.is_feeding {
            self.threads.refuse_in_turn(intake, self.cx);
        }
        self.threads.intakes.take(intake, may_wait, self.cx)
    }

    fn write(&mut self, writes: &mut Vec<Write>, delay_us: u64) {
        if !writes.is_empty() {
            self.threads.write_within(delay_us, self.cx);
        }
        self.is_feeding = false;
        self.outputs.writes.append(writes);
    }

    fn send(&mut self, _: &mut Replica, messages: &mut Vec<(ProcessId, PeerMessage)>) {
        self.outputs.messages.append(messages);
    }

    fn stage(&mut self, item: WorkItem) {
        self.outputs.deliveries.push(item);
    }

    fn publish(&mut self, replica: &Replica, outputs: &mut Outputs) {
        if let Some(bank) = self.threads.host.bank_mut() {
            bank.teller.hear_clock(replica.cluster_clock());
        }
        self.outputs.cluster_report = outputs.cluster_report.take();
        self.outputs.cluster_heartbeats.append(&mut outputs.cluster_heartbeats);
    }

    fn handle(&mut self, _: &mut Replica, event: Event) {
        self.outputs.events.push(event);
    }

    fn end_events(&mut self, _: &Replica, inquiries: &mut Vec<ProcessId>, _: bool) {
        self.outputs.inquiries.append(inquiries);
    }

    fn direct(&mut self, directive: Directive) {
        self.threads.direct(directive);
    }
}
