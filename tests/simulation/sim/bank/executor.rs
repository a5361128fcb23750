//! The side of a process that executes: the notifier thread, which starts and stops the host by the
//! rules of `src/runtime/host/notifier.rs`, and the host's workers.

use std::collections::VecDeque;

use mako_raft::ids::Term;
use mako_raft::replica::payload::Origin;
use mako_raft::types::snapshot::{Job, SnapshotEvent};

use super::context::{Activity, Context};
use super::coverage::Situation;
use super::database::{encode_log, Transaction};
use super::host::Host;
use super::intake::Intakes;
use super::plan::FRAGMENT_BYTES;
use crate::sim::invariants::checks::Violation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notification {
    Gained(Term),
    Lost,
    Pause(Job),
    Resume,
    Retire,
}

pub struct Executor {
    process: u16,
    pub intakes: Intakes,
    notifications: VecDeque<Notification>,
    highest_timestamp: u64,
    leads_in: Option<Term>,
    is_paused: bool,
    /// The stop callback has closed the workers' gate, and waits for their batches.
    is_stopping: bool,
    is_retired: bool,
}

impl Executor {
    pub fn new(origin: Origin, partitions: usize) -> Self {
        Self {
            process: origin.process.0,
            intakes: Intakes::new(origin, partitions),
            notifications: VecDeque::new(),
            highest_timestamp: 0,
            leads_in: None,
            is_paused: false,
            is_stopping: false,
            is_retired: false,
        }
    }

    pub fn notify(&mut self, notification: Notification, highest_timestamp: u64) {
        self.highest_timestamp = highest_timestamp;
        self.notifications.push_back(notification);
    }

    pub fn has_notifications(&self) -> bool {
        !self.notifications.is_empty()
    }

    pub fn is_retired(&self) -> bool {
        self.is_retired
    }

    /// Handles the first notification, unless the stop callback has to wait for a queue.
    pub fn run_notifier(
        &mut self,
        host: &mut Host,
        cx: &mut Context,
    ) -> Result<Option<SnapshotEvent>, Violation> {
        use Notification::*;
        let notification = self.notifications[0];
        if host.is_executing() && matches!(notification, Lost | Pause(_) | Retire) {
            let blocked = (0..cx.plan.partitions).filter(|&it| !self.flush(it, host, cx)).count();
            self.is_stopping = blocked > 0;
            if self.is_stopping {
                return Ok(None);
            }
            host.stop();
            cx.story(self.process, || format!("stops executing: {notification:?}"));
            cx.coverage.count_if(matches!(notification, Pause(_)), Situation::Pause);
            cx.coverage.count_if(notification == Retire, Situation::Retirement);
        }
        self.notifications.pop_front();
        let mut event = None;
        match notification {
            Gained(term) => self.leads_in = Some(term),
            Lost => (self.leads_in, event) = (None, Some(SnapshotEvent::SteppedDown)),
            Pause(job) if self.is_retired => {
                event = Some(SnapshotEvent::Failed(job, "this process is shutting down".into()));
            }
            Pause(job) => (self.is_paused, event) = (true, Some(SnapshotEvent::Paused(job))),
            Resume => self.is_paused = false,
            Retire => self.is_retired = true,
        }
        let may_start = !self.is_paused && !self.is_retired && !host.is_executing();
        if let Some(term) = self.leads_in.filter(|_| may_start) {
            let after = self.highest_timestamp.max(self.intakes.highest_timestamp());
            cx.story(self.process, || format!("starts executing after {after}"));
            cx.coverage.count(Situation::Start);
            cx.audit.check_start(self.process, host.database(), term)?;
            host.start(term, after);
        }
        Ok(event)
    }

    pub fn run_worker(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        match cx.activities[partition] {
            _ if !host.is_executing() || self.is_stopping => {}
            Activity::Stalled => {}
            Activity::Untimed => {
                for _ in 0..3 {
                    self.submit_note(partition, host, cx);
                }
            }
            Activity::Idle => {
                if self.flush(partition, host, cx) {
                    let timestamp = host.promise(partition);
                    let is_accepted = self.intakes.promise(partition, timestamp);
                    cx.minor(self.process, || format!("promises {timestamp} on {partition}"));
                    cx.coverage.count_if(is_accepted, Situation::Promise);
                }
            }
            Activity::Busy => self.run_burst(partition, host, cx),
        }
    }

    fn run_burst(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        for _ in 0..cx.random.within(1, 4) {
            if cx.random.chance(20) {
                self.submit_note(partition, host, cx);
            }
            if host.batch_len(partition) < cx.plan.batch {
                host.transfer(partition, &mut cx.audit, &mut cx.random);
            }
            if host.batch_len(partition) == cx.plan.batch {
                self.flush(partition, host, cx);
            }
        }
    }

    fn submit_note(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        if !self.intakes.would_block(partition) {
            let note = host.note(&mut cx.audit);
            self.submit(partition, &[note], cx);
            cx.coverage.count(Situation::Note);
        }
    }

    /// Submits the batch. Returns false if the worker has to wait.
    fn flush(&mut self, partition: usize, host: &mut Host, cx: &mut Context) -> bool {
        if host.batch_len(partition) > 0 && !self.intakes.would_block(partition) {
            self.submit(partition, &host.take_batch(partition), cx);
        }
        host.batch_len(partition) == 0
    }

    fn submit(&mut self, partition: usize, batch: &[Transaction], cx: &mut Context) {
        let is_long = cx.random.chance(cx.plan.long_permille);
        let most = if is_long { 4 * FRAGMENT_BYTES } else { FRAGMENT_BYTES / 2 };
        let log = encode_log(batch, cx.random.below(most));
        let timestamp = batch.last().expect("a batch is not empty").timestamp;
        let is_accepted = self.intakes.submit(partition, &log, timestamp);
        cx.coverage.count_if(!is_accepted, Situation::Refusal);
        cx.minor(self.process, || format!("submits {batch:?} to {partition}: {is_accepted}"));
    }
}
