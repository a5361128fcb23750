//! The host without a watermark. It keeps the promise that it has declared, and does nothing more.
//!
//! Without snapshots it is like an unchanged Mako, and submits whenever the library accepts logs.
//! With them it collects its transactions in batches, and works only once it has been announced.
//! With the feature `overload` it executes after the commit, like an ordinary `Shard` host.

use std::collections::{HashMap, HashSet};

use mako_raft::ids::RunId;
use mako_raft::replica::notifier::{Call, Outcome};
use mako_raft::replica::output::{Delivery, Gate, Leadership};
use mako_raft::types::snapshot::{HostKind, HostProfile, OnStepDown, RefusalKind};

use super::logs::{choose_length, Author, LogName, LogPrint};
use super::table::{Effect, Table};
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::plan::{position, Feature, Plan};
use crate::sim::process::intake::Intakes;
use crate::sim::world::Context;

pub const NO_GAP: &str = "no log of a host is committed after one that was lost or dropped";

#[derive(Clone, Default)]
struct Partition {
    table: Table,
    /// Executed and not yet submitted. Its logs have no timestamp.
    batch: Vec<(Vec<u8>, u64)>,
    /// Executed here and committed, but still queued for the leader callback.
    queued: Effect,
}

pub struct Ledger {
    has_snapshots: bool,
    has_files: bool,
    executes_after_commit: bool,
    on_step_down: OnStepDown,
    partitions: Vec<Partition>,
    author: Author,
    /// The last slot that each undecided transaction has seen.
    reads: HashMap<LogName, u64>,
    /// A log has been lost or dropped unnoticed, and its transaction is still in the database.
    has_gap: bool,
    /// The logs that were accepted meanwhile.
    after_gap: HashSet<LogName>,
    /// Its next batch is refused, and it is not told.
    pub drops_next: bool,
    leads: bool,
    /// It has been announced as leader, or one of its logs has been accepted.
    has_acted_as_leader: bool,
    is_paused: bool,
    /// When the last pause began.
    paused_us: u64,
    is_in_callback: bool,
    is_retired: bool,
    /// It submits at its start, without waiting for leadership.
    is_eager: bool,
    has_stepped_down_unpaused: bool,
    /// The bursts that its workers still run after it has stepped down.
    late_bursts: u64,
}

impl Ledger {
    pub fn new(run: RunId, cx: &mut Context) -> Self {
        let has_snapshots = cx.plan.has(Feature::Snapshots);
        Self {
            has_snapshots,
            has_files: cx.plan.has(Feature::HostFiles),
            executes_after_commit: cx.plan.has(Feature::Overload),
            on_step_down: match cx.plan.on_step_down() {
                declared if has_snapshots => declared,
                // A host without snapshots can say only that it applies logs after their commit.
                OnStepDown::SavesAsLeader if !cx.plan.has(Feature::Snapshots) => {
                    OnStepDown::SavesAsLeader
                }
                _ => OnStepDown::Unknown,
            },
            partitions: vec![Partition::default(); cx.plan.partitions],
            author: Author::new(run, cx.plan.partitions),
            reads: HashMap::new(),
            has_gap: false,
            after_gap: HashSet::new(),
            drops_next: false,
            leads: false,
            has_acted_as_leader: false,
            is_paused: false,
            paused_us: 0,
            is_in_callback: false,
            is_retired: false,
            is_eager: cx.random.chance(200),
            has_stepped_down_unpaused: false,
            late_bursts: 0,
        }
    }

    pub fn profile(&self, common: HostProfile, plan: &Plan) -> Option<HostProfile> {
        if self.executes_after_commit {
            return Some(HostProfile {
                kind: HostKind::AfterCommit,
                follows_at_once: true,
                ..common
            });
        }
        let has_sole_executor = plan.has(Feature::SoleExecutor);
        Some(if self.has_snapshots {
            let kind = HostKind::declared(self.on_step_down, plan.has(Feature::Pause));
            HostProfile { kind, has_sole_executor, ..common }
        } else {
            let kind =
                if self.executes_first() { HostKind::default() } else { HostKind::AfterCommit };
            HostProfile { kind, has_sole_executor, ..HostProfile::default() }
        })
    }

    pub fn has_snapshots(&self) -> bool {
        self.has_snapshots
    }

    pub fn has_files(&self) -> bool {
        self.has_files
    }

    pub fn on_step_down(&self) -> OnStepDown {
        self.on_step_down
    }

    /// None of its further logs may be committed.
    pub fn has_gap(&self) -> bool {
        self.has_gap
    }

    pub fn log_lost(&mut self) {
        self.has_gap |= self.executes_first();
    }

    /// Its database has been loaded, or has been declared the truth.
    pub fn database_replaced(&mut self) {
        self.has_gap = false;
    }

    /// The number of transactions that it has executed.
    pub fn executed(&self) -> u64 {
        self.author.logs()
    }

    pub fn is_executing(&self) -> bool {
        self.leads && !self.is_paused
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// It is neither paused nor in a callback of the notifier.
    pub fn is_idle(&self) -> bool {
        !self.is_paused && !self.is_in_callback
    }

    pub fn runs_late(&self) -> bool {
        self.late_bursts > 0
    }

    pub fn has_stepped_down_unpaused(&self) -> bool {
        self.has_stepped_down_unpaused
    }

    pub fn holds_batch(&self) -> bool {
        self.partitions.iter().any(|partition| !partition.batch.is_empty())
    }

    /// A host that can undo discards what it has not submitted.
    pub fn retire(&mut self) {
        self.is_retired = true;
        if self.can_undo() {
            self.partitions.iter_mut().for_each(|it| it.batch.clear());
        }
    }

    // The workers.

    fn is_early(&self, intakes: &Intakes) -> bool {
        self.is_eager && self.is_idle() && intakes.gate() == Gate::Queue
    }

    pub fn is_working(&self, intakes: &Intakes, cx: &Context) -> bool {
        let may_work = match self.has_snapshots {
            true => (self.leads || self.runs_late()) && !self.is_paused || self.is_early(intakes),
            false => !intakes.is_closed(),
        };
        // A script decides what becomes of a batch.
        let has_work = cx.has_load || !cx.is_noisy && (self.holds_batch() || self.runs_late());
        may_work && has_work && !self.is_retired
    }

    /// Executes a burst of transactions, and submits whenever the batch is full.
    pub fn work(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) {
        if !self.is_working(intakes, cx) {
            return;
        }
        self.late_bursts = self.late_bursts.saturating_sub(1);
        let load = cx.plan.load;
        let burst = load.burst + if cx.is_noisy { cx.plan.overload_burst } else { 0 };
        for _ in 0..if cx.has_load { cx.random.within(1, burst) } else { 0 } {
            let is_full =
                self.has_snapshots && self.partitions[partition].batch.len() >= load.batch;
            if is_full && !self.submit(partition, intakes, cx) || intakes.would_block(partition) {
                break;
            }
            self.execute(partition, choose_length(&load, &mut cx.random));
        }
        if !self.has_snapshots || !cx.has_load || self.is_early(intakes) {
            self.submit(partition, intakes, cx);
        }
    }

    /// Executes a transaction whose log has this length, and adds it to the batch.
    pub fn execute(&mut self, partition: usize, length: usize) {
        let log = self.author.compose(partition, &[], length);
        let print = LogPrint::of(&log);
        let effect = if self.can_undo() { Effect::NONE } else { self.speculation(&[print]) };
        let has_read = (self.has_snapshots || self.executes_first()) && !self.executes_after_commit;
        let partition = &mut self.partitions[partition];
        self.reads.extend(print.name.filter(|_| has_read).map(|it| (it, partition.table.slot)));
        partition.table.state = partition.table.state.then(effect);
        partition.batch.push((log, 0));
    }

    /// Submits the batch, which is accepted or refused. Returns false if the worker has to wait.
    pub fn submit(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) -> bool {
        use RefusalKind::*;
        if self.partitions[partition].batch.is_empty() {
            return true;
        }
        if intakes.would_block(partition) {
            return false;
        }
        // A host can undo only if its submit function has a result.
        let kinds: &[_] =
            if self.can_undo() { &[NotLeader, Error] } else { &[NotLeader, Error, Dropped] };
        let (table, mut kind) = (self.table(partition), cx.random.pick(kinds));
        if std::mem::take(&mut self.drops_next) {
            intakes.refuse_next();
            kind = Dropped;
        }
        let batch = std::mem::take(&mut self.partitions[partition].batch);
        if intakes.submit(partition, &batch, kind, cx) {
            intakes.seal(partition, cx);
            self.partitions[partition].table = table;
            self.has_acted_as_leader = true;
            if self.has_gap {
                self.after_gap.extend(batch.iter().filter_map(|(log, _)| LogPrint::of(log).name));
            }
        } else if kind == Dropped && (self.has_acted_as_leader || !intakes.is_closed()) {
            self.log_lost();
        }
        true
    }

    // The data.

    fn can_undo(&self) -> bool {
        self.on_step_down == OnStepDown::Undo
    }

    /// Files outlive the process, so a host that has them applies only committed logs.
    fn executes_first(&self) -> bool {
        !self.has_files && self.on_step_down != OnStepDown::SavesAsLeader
    }

    /// The effect that its own transactions have before they commit.
    fn speculation(&self, logs: &[LogPrint]) -> Effect {
        match self.executes_first() {
            true => Effect::of(logs),
            false => Effect::NONE,
        }
    }

    /// The table as a transaction or a save sees it. A host that can undo keeps the writes of its
    /// batch apart until they are accepted.
    pub fn table(&self, partition: usize) -> Table {
        let Partition { table, batch, .. } = &self.partitions[partition];
        let apart = batch.iter().filter(|_| self.can_undo()).map(|(log, _)| LogPrint::of(log));
        Table { state: table.state.then(Effect::of(&apart.collect::<Vec<_>>())), ..*table }
    }

    /// The table without the committed logs that are on their way to the leader callback.
    pub fn delivered_table(&self, partition: usize) -> Table {
        let (table, queued) = (self.table(partition), self.partitions[partition].queued);
        Table { state: table.state.then(queued.inverse()), ..table }
    }

    pub fn table_mut(&mut self, partition: usize) -> &mut Table {
        &mut self.partitions[partition].table
    }

    /// An excused snapshot records exactly how it differs from a replay.
    pub fn save(&self, partition: usize, is_excused: bool, cx: &mut Context) -> Vec<u8> {
        let (mut table, lineage) = (self.table(partition), cx.here.lineage);
        if let Some(replay) = cx.shard().log.replay(lineage, partition, table.slot)
            && is_excused
        {
            table.excused = table.state.then(replay.inverse());
        }
        let least = cx.plan.part_bytes / if cx.plan.has_equal_parts { 1 } else { 2 };
        table.encode(cx.random.within(least, cx.plan.part_bytes) as usize)
    }

    /// Its own `logs` are committed after the log of another incarnation in `last_foreign`.
    pub fn check_reads(&mut self, logs: &[LogPrint], last_foreign: u64) -> Checked {
        logs.iter().try_for_each(|log| {
            let read = log.name.and_then(|name| self.reads.remove(&name));
            let follows_gap = log.name.is_some_and(|name| self.after_gap.contains(&name));
            ensure(!follows_gap, NO_GAP, || log.to_string())?;
            let is_stale = read.is_some_and(|it| it < last_foreign);
            ensure(!is_stale, "a committed transaction has read all earlier logs", || {
                format!("{log} has read slot {read:?}, and follows slot {last_foreign}")
            })
        })
    }

    /// Its own committed logs were queued for the leader callback.
    pub fn expect_own(&mut self, partition: usize, logs: &[LogPrint]) {
        let executed = self.speculation(logs);
        let queued = &mut self.partitions[partition].queued;
        *queued = queued.then(executed);
    }

    pub fn deliver(&mut self, delivery: &Delivery, logs: &[LogPrint]) {
        let last = delivery.first_slot.0 + logs.len() as u64 - 1;
        // The runtime skips the logs that the files had at the start.
        let had = if self.has_files { self.table(position(delivery.partition)).slot } else { 0 };
        if had >= last {
            return;
        }
        let logs = &logs[had.saturating_sub(delivery.first_slot.0 - 1) as usize..];
        let executed = if delivery.executed_here { self.speculation(logs) } else { Effect::NONE };
        let Partition { table, queued, .. } = &mut self.partitions[position(delivery.partition)];
        *queued = executed.inverse().then(*queued);
        table.state = table.state.then(executed.inverse().then(Effect::of(logs)));
        table.slot = last;
    }

    // The notifier's callbacks.

    pub fn callback_us(&self, call: Option<Call>, cx: &mut Context) -> u64 {
        match call {
            None | Some(Call::Announce(Leadership::Gained { .. })) => 0,
            _ if !self.has_snapshots => 0,
            _ if cx.host_fails(200) => {
                cx.plan.timing.pause_timeout_ms * cx.random.within(900, 2_000)
            }
            _ => cx.random.scale(100, 50_000),
        }
    }

    pub fn begin_call(&mut self, call: Call, cx: &mut Context) -> Checked {
        self.is_in_callback = true;
        cx.count_if(call == Call::Pause, Count::Pause);
        match call {
            Call::Pause => cx.story(|| "pauses its host".into()),
            Call::Resume => cx.story(|| "resumes its host".into()),
            _ => {}
        }
        Ok(())
    }

    pub fn finish_call(
        &mut self,
        call: Call,
        intakes: &mut Intakes,
        cx: &mut Context,
    ) -> Result<Option<Outcome>, Violation> {
        match call {
            Call::Announce(Leadership::Gained { .. }) => {
                (self.leads, self.has_acted_as_leader, self.is_eager) = (true, true, false);
                // An undeclared host may keep a batch from before, which the library has never seen.
                if self.on_step_down == OnStepDown::Unknown {
                    for (log, _) in self.partitions.iter().flat_map(|partition| &partition.batch) {
                        if let Some(name) = LogPrint::of(log).name {
                            self.reads.remove(&name);
                        }
                    }
                }
                cx.count(Count::Start);
            }
            Call::Announce(Leadership::Lost) => {
                self.leads = false;
                // The replica may have given up its transfer, and with it the pause, a moment before.
                let is_overdue = cx.now() - self.paused_us >= 1_000 * cx.plan.timing.election_ms;
                self.has_stepped_down_unpaused |= !self.is_paused || is_overdue;
                if self.on_step_down != OnStepDown::Unknown {
                    self.partitions.iter_mut().for_each(|partition| partition.batch.clear());
                } else if self.has_snapshots {
                    self.late_bursts = cx.random.pick(&[0, 0, 2, 20]);
                }
            }
            Call::Pause | Call::Resume => {
                let pauses = call == Call::Pause;
                let partitions = (0..self.partitions.len()).filter(|_| pauses);
                if partitions.filter(|&it| !self.submit(it, intakes, cx)).count() > 0 {
                    return Ok(None);
                }
                let was_paused = std::mem::replace(&mut self.is_paused, pauses);
                self.paused_us = cx.now();
                ensure(was_paused != pauses, "every pause gets one resume", || {
                    format!("{call:?}")
                })?;
            }
            Call::Start(_) | Call::Stop | Call::Undo(_) | Call::AwaitReaders => {
                unreachable!("{call:?} is not for a running host without a watermark")
            }
        }
        self.is_in_callback = false;
        Ok(Some(Outcome::Returned))
    }
}
