//! The host with a watermark: its workers, and the callbacks that start, stop and undo them.
//!
//! - `accounts.rs`, `database.rs`: its transfers and its data
//! - `teller.rs`: transfers between shards

pub mod accounts;
pub mod database;
pub mod teller;

use mako_raft::ids::{LogIndex, RunId, Term};
use mako_raft::replica::milestone::Milestone;
use mako_raft::replica::notifier::{Call, Outcome};
use mako_raft::replica::output::{Delivery, DeliveryBody, Event, Leadership};
use mako_raft::types::snapshot::{HostKind, HostProfile, OnStepDown, RefusalKind, SnapshotTask};
use mako_raft::ExecutionStart;

use super::logs::{choose_length, Author, NAME_BYTES};
use super::Mistake;
use crate::sim::checks::formats;
use crate::sim::checks::transfers::Part;
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::plan::{Feature, Plan};
use crate::sim::process::intake::Intakes;
use crate::sim::world::Context;
use accounts::Accounts;
use database::{encode_batch, Transaction};
use teller::{Message, Teller};

/// What the worker of a partition does on the executing host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Busy,
    /// It submits its batch and makes promises.
    Idle,
    /// It keeps its batch and promises nothing, so the watermark does not advance.
    Stalled,
    /// The same, but it keeps submitting logs without a timestamp.
    Untimed,
}

pub struct Bank {
    /// Otherwise it can pause, and writes only logs without a timestamp.
    has_watermark: bool,
    pub accounts: Accounts,
    /// It is idle unless the shard belongs to a cluster.
    pub teller: Teller,
    author: Author,
    /// The current term, that of the last announcement, and the latter when the running call began.
    term: Term,
    announced_term: Term,
    call_term: Term,
    is_pause_wanted: bool,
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
    pub fails_next_undo: bool,
    /// The next stop callback outlasts the timeout of its pause, and its last batch is refused.
    pub stops_late: bool,
}

impl Bank {
    pub fn new(has_watermark: bool, run: RunId, plan: &Plan) -> Self {
        Self {
            has_watermark,
            accounts: Accounts::new(plan),
            teller: Teller::default(),
            author: Author::new(run, plan.partitions),
            term: Term(0),
            announced_term: Term(0),
            call_term: Term(0),
            is_pause_wanted: false,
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

    pub fn profile(&self, common: HostProfile, plan: &Plan) -> Option<HostProfile> {
        let old = HostKind::declared(OnStepDown::Reload, true);
        Some(HostProfile {
            kind: if self.has_watermark { HostKind::WithWatermark } else { old },
            has_undo: self.has_watermark && plan.has(Feature::Undo),
            format: formats::declared(self.has_watermark, plan),
            ..common
        })
    }

    pub fn has_watermark(&self) -> bool {
        self.has_watermark
    }

    pub fn has_lost_log(&self) -> bool {
        self.has_lost_log
    }

    pub fn has_undone(&self) -> bool {
        self.has_undone
    }

    pub fn retire(&mut self) {
        self.is_retiring = true;
    }

    /// The host hears of a loss only after the undo that has dealt with it.
    pub fn log_lost(&mut self) {
        self.has_lost_log |= !self.has_undone;
    }

    pub fn observe(&mut self, event: &Event, cx: &mut Context) -> Checked {
        match event {
            Event::Leader { term, .. } => self.term = *term,
            Event::Leadership(Leadership::Gained { .. }) => self.announced_term = self.term,
            Event::Direct(directive) => self.is_pause_wanted = directive.pause.is_some(),
            Event::Epoch(epoch) => {
                cx.count_if(epoch.is_none(), Count::EpochEnded);
                self.teller.set_epoch(epoch.clone());
            }
            Event::Snapshot(SnapshotTask::Loaded(_)) | Event::Milestone(Milestone::Adopted) => {
                (self.has_lost_log, self.has_undone) = (false, false);
            }
            _ => {}
        }
        Ok(())
    }

    pub fn deliver(
        &mut self,
        &Delivery { executed_here, cut, ref body, .. }: &Delivery,
        batches: &[Vec<Transaction>],
        commit: LogIndex,
        cx: &mut Context,
    ) {
        cx.count_if(
            cut.is_some() && matches!(body, DeliveryBody::Joined { .. }),
            Count::CutFragments,
        );
        for batch in batches {
            let verb = if executed_here { "gets the receipt of" } else { "replays" };
            cx.minor(|| format!("{verb} {batch:?}, cut {cut:?}"));
            let kept = batch.partition_point(|it| cut.is_none_or(|cut| it.timestamp <= cut));
            let lineage = cx.here.lineage;
            for transaction in &batch[..kept] {
                cx.shard().audit.deliver(transaction, commit, lineage);
            }
            if !executed_here {
                self.accounts.replay(batch, cut);
                cx.count_if(kept == 0, Count::DroppedLog);
                cx.count_if((1..batch.len()).contains(&kept), Count::SplitLog);
            }
        }
    }

    // The notifier's callbacks.

    pub fn callback_us(&self, call: Option<Call>, cx: &mut Context) -> u64 {
        let timeout_us = 1_000 * cx.plan.timing.pause_timeout_ms;
        match call {
            Some(Call::Stop) if self.stops_late => timeout_us + timeout_us / 5,
            _ if cx.host_fails(60) => cx.random.within(1, 2 * timeout_us),
            _ => cx.random.within(1, 10_000),
        }
    }

    pub fn begin_call(&mut self, call: Call, cx: &mut Context) -> Checked {
        self.call_term = self.announced_term;
        let check = "a host is not started after one of its logs was lost or refused";
        let is_start = matches!(call, Call::Start(_));
        ensure(!(is_start && self.has_lost_log), check, || format!("p{}", cx.here.machine))
    }

    pub fn finish_call(
        &mut self,
        call: Call,
        intakes: &mut Intakes,
        cx: &mut Context,
    ) -> Result<Option<Outcome>, Violation> {
        if call == Call::Stop && !self.flush_all(intakes, cx) {
            return Ok(None);
        }
        self.is_paused = call == Call::Pause || self.is_paused && call != Call::Resume;
        match call {
            Call::Start(start) => self.start(start, cx)?,
            Call::Stop | Call::Pause => {
                self.stop(cx);
                cx.count_if(self.is_pause_wanted, Count::Pause);
                cx.count_if(self.is_retiring, Count::Retirement);
            }
            Call::Undo(cut) => return Ok(Some(self.undo(cut, cx))),
            Call::Announce(_) if self.has_watermark => {}
            Call::Announce(Leadership::Lost) => {
                self.leads = false;
                self.stop(cx);
            }
            Call::Announce(Leadership::Gained { .. }) | Call::Resume => {
                cx.count_if(call != Call::Resume, Count::OldHostLeads);
                self.leads |= call != Call::Resume;
                if self.leads && !self.is_paused {
                    self.start(ExecutionStart::default(), cx)?;
                }
            }
            Call::AwaitReaders => unreachable!("a simulated process ends by being killed"),
        }
        Ok(Some(Outcome::Returned))
    }

    fn flush_all(&mut self, intakes: &mut Intakes, cx: &mut Context) -> bool {
        let partitions = 0..cx.plan.partitions;
        if std::mem::take(&mut self.stops_late)
            && partitions.clone().any(|it| self.accounts.batch_len(it) > 0)
        {
            intakes.refuse_next();
            cx.count(Count::RefusalInLateStop);
        }
        if !self.teller.stop(cx) {
            return false;
        }
        self.submit_helper_logs(intakes, cx);
        let blocked = partitions.filter(|&it| !self.flush(it, intakes, cx)).count();
        self.is_stopping = blocked + self.teller.unsubmitted().len() > 0;
        !self.is_stopping
    }

    fn undo(&mut self, cut: u64, cx: &mut Context) -> Outcome {
        assert!(!self.accounts.is_executing() && !self.has_undone, "an undo follows a stop, once");
        let fails = std::mem::take(&mut self.fails_next_undo) || cx.host_fails(100);
        let keeps_all = cx.plan.mistake == Some(Mistake::NoUndo);
        let removed = self.accounts.undo(if keeps_all { u64::MAX } else { cut }, fails);
        cx.story(|| format!("undoes {removed} transfers above {cut}, fails: {fails}"));
        cx.count_if(removed > 0, Count::UndoneTransfers);
        cx.count_if(fails, Count::FailedUndo);
        (self.has_undone, self.has_lost_log) = (!fails, fails);
        if fails {
            Outcome::Failed
        } else {
            Outcome::Returned
        }
    }

    fn start(&mut self, start: ExecutionStart, cx: &mut Context) -> Checked {
        let (here, accounts) = (cx.here, &mut self.accounts);
        if std::mem::take(&mut self.has_undone) {
            cx.count(Count::StartAfterUndo);
            cx.shard().audit.check_undo(here, accounts.database(), accounts.executed())?;
        }
        cx.story(|| format!("starts executing: {start:?}"));
        cx.count(Count::Start);
        accounts.start(self.call_term, start);
        if cx.plan.shards > 1 {
            self.teller.start(start.epoch);
            let part = || Part::Start(start.epoch, accounts.database().clone().into());
            cx.parts.extend(start.is_takeover.then(part));
        }
        cx.shard().audit.check_start(here, accounts.database(), self.call_term)
    }

    fn stop(&mut self, cx: &mut Context) {
        cx.story(|| "stops executing".into());
        self.accounts.stop();
    }

    // The workers.

    /// The timer thread knows nothing of starts and stops, and ignores a refusal.
    pub fn run_timer(&mut self, intakes: &mut Intakes, cx: &mut Context) {
        let is_stopped = !self.accounts.is_executing();
        // Its clock counts requests, which keep arriving while the workers are stopped.
        if is_stopped && (0..cx.plan.partitions).any(|it| activity(it, cx) == Activity::Busy) {
            self.accounts.advance_clocks();
            cx.count_if(intakes.takes_promises(), Count::EarlyPromise);
        }
        for partition in 0..cx.plan.partitions {
            let is_idle = is_stopped || activity(partition, cx) == Activity::Idle;
            if is_idle && self.accounts.batch_len(partition) == 0 {
                intakes.promise(partition, self.accounts.promise(partition), cx);
            }
        }
    }

    pub fn work(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) {
        match activity(partition, cx) {
            _ if !self.accounts.is_executing() || self.is_stopping => {}
            Activity::Idle if !self.has_watermark => {}
            _ if !self.has_watermark => self.submit_note(partition, intakes, cx),
            Activity::Stalled => {}
            _ if cx.plan.shards > 1 => self.run_teller(partition, intakes, cx),
            Activity::Untimed => (0..3).for_each(|_| self.submit_note(partition, intakes, cx)),
            Activity::Idle if self.flush(partition, intakes, cx) => {
                intakes.promise(partition, self.accounts.promise(partition), cx);
            }
            Activity::Idle => {}
            Activity::Busy => self.run_burst(partition, intakes, cx),
        }
    }

    fn run_burst(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) {
        for _ in 0..cx.random.within(1, cx.plan.load.burst) {
            if cx.random.chance(20) && cx.has_notes {
                self.submit_note(partition, intakes, cx);
            }
            if self.accounts.batch_len(partition) < cx.plan.load.batch {
                self.accounts.transfer(partition, cx);
            }
            if self.accounts.batch_len(partition) >= cx.plan.load.batch {
                self.flush(partition, intakes, cx);
            }
        }
    }

    /// Only promises move the watermark of a cluster, so a busy worker makes them too.
    fn run_teller(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) {
        self.submit_helper_logs(intakes, cx);
        for _ in 0..cx.random.within(1, 3) {
            if self.accounts.batch_len(partition) < cx.plan.load.batch {
                self.teller.work(partition, &mut self.accounts, cx);
            }
        }
        let is_due =
            self.accounts.batch_len(partition) >= cx.plan.load.batch || cx.random.chance(600);
        if is_due && self.flush(partition, intakes, cx) {
            let timestamp = self.teller.promise(partition, &mut self.accounts, cx);
            intakes.promise(partition, timestamp, cx);
        }
    }

    /// A call or a reply from another shard.
    pub fn receive(&mut self, message: Message, intakes: &mut Intakes, cx: &mut Context) {
        cx.minor(|| format!("gets {message:?}"));
        self.teller.receive(message, &mut self.accounts, cx);
        self.submit_helper_logs(intakes, cx);
    }

    fn submit_helper_logs(&mut self, intakes: &mut Intakes, cx: &mut Context) {
        for (partition, half) in std::mem::take(self.teller.unsubmitted()) {
            if intakes.would_block(partition) {
                self.teller.unsubmitted().push((partition, half));
            } else {
                self.submit(partition, &[half], intakes, cx);
            }
        }
    }

    fn submit_note(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) {
        if !intakes.would_block(partition) {
            let note = self.accounts.note(cx);
            self.submit(partition, &[note], intakes, cx);
            cx.count(Count::Note);
        }
    }

    /// Submits the batch. Returns false if the worker has to wait.
    fn flush(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) -> bool {
        if self.accounts.batch_len(partition) > 0 && !intakes.would_block(partition) {
            let batch = self.accounts.take_batch(partition);
            self.submit(partition, &batch, intakes, cx);
        }
        self.accounts.batch_len(partition) == 0
    }

    fn submit(
        &mut self,
        partition: usize,
        batch: &[Transaction],
        intakes: &mut Intakes,
        cx: &mut Context,
    ) {
        let body = encode_batch(batch);
        let length = choose_length(&cx.plan.load, &mut cx.random).max(NAME_BYTES + body.len());
        let timestamp = batch.last().expect("a batch is not empty").timestamp;
        let log = (self.author.compose(partition, &body, length), timestamp);
        let is_accepted = intakes.submit(partition, &[log], RefusalKind::Error, cx);
        self.has_lost_log |= !is_accepted;
        cx.minor(|| format!("submits {batch:?} to {partition}: {is_accepted}"));
    }
}

fn activity(partition: usize, cx: &Context) -> Activity {
    match cx.has_load {
        true => cx.shards[cx.here.shard].activities[partition],
        false => Activity::Idle,
    }
}
