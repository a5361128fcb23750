//! The side of a process that executes: the thread of the real notifier, and the host's workers.

use mako_raft::ids::Term;
use mako_raft::replica::notifier::{Call, Directive, HostReport, Notifier, Outcome};
use mako_raft::replica::output::Leadership;
use mako_raft::replica::payload::Origin;
use mako_raft::ExecutionStart;

use super::context::{Activity, Context};
use super::coverage::Situation;
use super::database::{encode_log, Transaction};
use super::host::Host;
use super::intake::Intakes;
use super::plan::FRAGMENT_BYTES;
use crate::sim::features::Features;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::shards::history::Part;
use crate::sim::shards::teller::{Message, Mistake, Teller};

pub const STAYS_STOPPED: &str = "a host is not started after one of its logs was lost or refused";

pub struct Executor {
    process: u16,
    has_watermark: bool,
    pub intakes: Intakes,
    /// It is idle unless the shard belongs to a cluster.
    pub teller: Teller,
    notifier: Notifier,
    /// The notifier has an input that its thread has not seen yet.
    is_woken: bool,
    is_pause_wanted: bool,
    is_announced: bool,
    /// The term of the last announcement in a directive, and that term when the running call began.
    term: Term,
    call_term: Term,
    /// The stop callback has closed the workers' gate, and waits for their batches.
    is_stopping: bool,
    is_retiring: bool,
    /// A host without a watermark has been told that it leads, or to pause.
    leads: bool,
    is_paused: bool,
    /// The database has a transaction that will never be in the log.
    has_lost_log: bool,
    /// An undo callback has succeeded since the last start, and the database has not been replaced.
    has_undone: bool,
    fails_next_undo: bool,
    /// The next stop callback outlasts the timeout of its pause, and its last batch is refused.
    stops_late: bool,
}

impl Executor {
    pub fn new(origin: Origin, has_watermark: bool, partitions: usize, features: Features) -> Self {
        Self {
            process: origin.process.0,
            intakes: Intakes::new(origin, partitions, features),
            teller: Teller::new(origin.process.0),
            notifier: Notifier::new(has_watermark),
            has_watermark,
            is_woken: false,
            is_pause_wanted: false,
            is_announced: false,
            term: Term(0),
            call_term: Term(0),
            is_stopping: false,
            is_retiring: false,
            leads: false,
            is_paused: false,
            has_lost_log: false,
            has_undone: false,
            fails_next_undo: false,
            stops_late: false,
        }
    }

    /// The replica has announced the host in this term.
    pub fn announced(&mut self, term: Term) {
        self.term = term;
    }

    pub fn direct(&mut self, directive: Directive) {
        self.notifier.direct(directive);
        (self.is_woken, self.is_pause_wanted) = (true, directive.pause.is_some());
        self.is_announced = directive.changes.leads();
    }

    pub fn is_announced(&self) -> bool {
        self.is_announced
    }

    pub fn retire(&mut self) {
        self.notifier.retire();
        (self.is_woken, self.is_retiring) = (true, true);
    }

    pub fn has_calls(&self) -> bool {
        self.is_woken || self.notifier.running().is_some()
    }

    pub fn has_led(&self) -> bool {
        self.term > Term(0)
    }

    pub fn has_lost_log(&self) -> bool {
        self.has_lost_log
    }

    /// The host hears of a loss only after the undo that has dealt with it.
    pub fn log_lost(&mut self) {
        self.has_lost_log |= !self.has_undone;
    }

    /// The database has been loaded or adopted.
    pub fn database_replaced(&mut self) {
        (self.has_lost_log, self.has_undone) = (false, false);
    }

    pub fn has_undone(&self) -> bool {
        self.has_undone
    }

    pub fn running_call(&self) -> Option<Call> {
        self.notifier.running()
    }

    pub fn is_undoing(&self) -> bool {
        matches!(self.notifier.running(), Some(Call::Undo(_)))
    }

    pub fn fail_next_undo(&mut self) {
        self.fails_next_undo = true;
    }

    pub fn stop_late(&mut self) {
        self.stops_late = true;
    }

    pub fn is_stopping_late(&self) -> bool {
        self.stops_late && self.notifier.running() == Some(Call::Stop)
    }

    pub fn is_retiring(&self) -> bool {
        self.is_retiring
    }

    pub fn is_retired(&self) -> bool {
        self.is_retiring && !self.notifier.is_executing()
    }

    /// The running call takes effect and returns, unless it has to wait for a queue. The next one
    /// begins, and takes effect at the thread's next step.
    pub fn run_notifier(
        &mut self,
        host: &mut Host,
        cx: &mut Context,
    ) -> Result<Vec<HostReport>, Violation> {
        if let Some(call) = self.notifier.running() {
            if self.is_stopping_late() {
                self.stops_late = false;
                if (0..cx.plan.partitions).any(|it| host.batch_len(it) > 0) {
                    self.intakes.refuse_next();
                    cx.coverage.count(Situation::RefusalInLateStop);
                }
            }
            if call == Call::Stop && !self.flush_all(host, cx) {
                return Ok(Vec::new());
            }
            self.finish_call(call, host, cx)?;
            let has_failed = self.is_undoing() && !self.has_undone;
            self.notifier.end_call(if has_failed { Outcome::Failed } else { Outcome::Returned });
        }
        (self.is_woken, self.call_term) = (false, self.term);
        let call = self.notifier.begin_call(|| self.intakes.highest_timestamp());
        if let Some(call) = call {
            cx.minor(self.process, || format!("begins the call {call:?}"));
        }
        cx.coverage.count_if(self.is_undoing(), Situation::Undo);
        if matches!(call, Some(Call::Start(_))) && self.has_lost_log {
            return Violation::new(STAYS_STOPPED, format!("p{}", self.process))
                .map(|()| Vec::new());
        }
        Ok(self.notifier.take_reports())
    }

    fn flush_all(&mut self, host: &mut Host, cx: &mut Context) -> bool {
        if !self.teller.stop(cx) {
            return false;
        }
        self.submit_helper_logs(cx);
        let blocked = self.teller.unsubmitted().len()
            + (0..cx.plan.partitions).filter(|&it| !self.flush(it, host, cx)).count();
        self.is_stopping = blocked > 0;
        !self.is_stopping
    }

    fn finish_call(&mut self, call: Call, host: &mut Host, cx: &mut Context) -> Checked {
        self.is_paused = call == Call::Pause || self.is_paused && call != Call::Resume;
        match call {
            Call::Start(start) => return self.start(start, host, cx),
            Call::Stop | Call::Pause => {
                self.stop(host, cx);
                cx.coverage.count_if(self.is_pause_wanted, Situation::Pause);
                cx.coverage.count_if(self.is_retiring, Situation::Retirement);
            }
            Call::Undo(cut) => self.undo(cut, host, cx),
            Call::Announce(_) if self.has_watermark => {}
            Call::Announce(Leadership::Lost) => {
                self.leads = false;
                self.stop(host, cx);
            }
            Call::Announce(Leadership::Gained { .. }) => {
                self.leads = true;
                cx.coverage.count(Situation::OldHostLeads);
                if !self.is_paused {
                    return self.start(ExecutionStart::default(), host, cx);
                }
            }
            Call::Resume if self.leads => return self.start(ExecutionStart::default(), host, cx),
            Call::Resume => {}
            Call::AwaitReaders => unreachable!("a simulated process ends by being killed"),
        }
        Ok(())
    }

    fn undo(&mut self, cut: u64, host: &mut Host, cx: &mut Context) {
        assert!(!host.is_executing() && !self.has_undone, "an undo follows a stop, once");
        let fails = std::mem::take(&mut self.fails_next_undo) || cx.host_fails(100);
        let keeps_all = cx.plan.mistake == Some(Mistake::NoUndo);
        let removed = host.undo(if keeps_all { u64::MAX } else { cut }, fails);
        cx.story(self.process, || {
            format!("undoes {removed} transfers above {cut}, fails: {fails}")
        });
        cx.coverage.count_if(removed > 0, Situation::UndoneTransfers);
        cx.coverage.count_if(fails, Situation::FailedUndo);
        (self.has_undone, self.has_lost_log) = (!fails, fails);
    }

    fn start(&mut self, start: ExecutionStart, host: &mut Host, cx: &mut Context) -> Checked {
        if std::mem::take(&mut self.has_undone) {
            cx.coverage.count(Situation::StartAfterUndo);
            cx.audit.check_undo(self.process, host.database(), host.executed())?;
        }
        cx.story(self.process, || format!("starts executing: {start:?}"));
        cx.coverage.count(Situation::Start);
        host.start(self.call_term, start);
        if cx.plan.place.is_some() {
            self.teller.start(start.epoch);
            cx.parts.extend(
                start.is_takeover.then(|| Part::Start(start.epoch, host.database().clone().into())),
            );
        }
        cx.audit.check_start(self.process, host.database(), self.call_term)
    }

    fn stop(&self, host: &mut Host, cx: &mut Context) {
        cx.story(self.process, || "stops executing".into());
        host.stop();
    }

    /// The timer thread knows nothing of starts and stops, and ignores a refusal.
    pub fn run_timer(&mut self, host: &mut Host, cx: &mut Context) {
        // Its clock counts requests, which keep arriving while the workers are stopped.
        if !host.is_executing() && cx.activities.contains(&Activity::Busy) {
            host.advance_clocks();
            cx.coverage.count_if(self.intakes.takes_promises(), Situation::EarlyPromise);
        }
        for partition in 0..cx.plan.partitions {
            let is_idle = !host.is_executing() || cx.activities[partition] == Activity::Idle;
            if is_idle && host.batch_len(partition) == 0 {
                self.promise(partition, host, cx);
            }
        }
    }

    fn promise(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        let timestamp = host.promise(partition);
        let is_accepted = self.intakes.promise(partition, timestamp);
        cx.minor(self.process, || format!("promises {timestamp} on {partition}"));
        cx.coverage.count_if(is_accepted, Situation::Promise);
    }

    pub fn run_worker(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        match cx.activities[partition] {
            _ if !host.is_executing() || self.is_stopping => {}
            _ if !self.has_watermark => self.submit_note(partition, host, cx),
            Activity::Stalled => {}
            _ if cx.plan.place.is_some() => self.run_teller(partition, host, cx),
            Activity::Untimed => {
                for _ in 0..3 {
                    self.submit_note(partition, host, cx);
                }
            }
            Activity::Idle => {
                if self.flush(partition, host, cx) {
                    self.promise(partition, host, cx);
                }
            }
            Activity::Busy => self.run_burst(partition, host, cx),
        }
    }

    /// Only promises move the watermark of a cluster, so a busy worker makes them too.
    fn run_teller(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        self.submit_helper_logs(cx);
        for _ in 0..cx.random.within(1, 3) {
            if host.batch_len(partition) < cx.plan.batch {
                self.teller.work(partition, host, cx);
            }
        }
        let is_due = host.batch_len(partition) >= cx.plan.batch || cx.random.chance(600);
        if is_due && self.flush(partition, host, cx) {
            if let Some(timestamp) = self.teller.promise(partition, host, cx) {
                cx.coverage
                    .count_if(self.intakes.promise(partition, timestamp), Situation::Promise);
                cx.minor(self.process, || format!("promises {timestamp} on {partition}"));
            }
        }
    }

    /// A call or a reply from another shard.
    pub fn receive(&mut self, message: Message, host: &mut Host, cx: &mut Context) {
        cx.minor(self.process, || format!("gets {message:?}"));
        self.teller.receive(message, host, cx);
        self.submit_helper_logs(cx);
    }

    fn submit_helper_logs(&mut self, cx: &mut Context) {
        for (partition, half) in std::mem::take(self.teller.unsubmitted()) {
            if self.intakes.would_block(partition) {
                self.teller.unsubmitted().push((partition, half));
            } else {
                self.submit(partition, &[half], cx);
            }
        }
    }

    fn run_burst(&mut self, partition: usize, host: &mut Host, cx: &mut Context) {
        for _ in 0..cx.random.within(1, 4) {
            if cx.random.chance(20) && cx.has_notes {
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
        self.has_lost_log |= !is_accepted;
        cx.coverage.count_if(!is_accepted, Situation::Refusal);
        cx.minor(self.process, || format!("submits {batch:?} to {partition}: {is_accepted}"));
    }
}
