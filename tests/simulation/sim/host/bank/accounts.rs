//! The bank's transfers. One worker for each partition executes them and collects them in a batch.
//! An undo restores the accounts that they found.

use mako_raft::ids::{LogIndex, Term};
use mako_raft::ExecutionStart;

use super::database::{Account, Database, Transaction, TransactionId};
use crate::sim::host::Mistake;
use crate::sim::plan::{Feature, Plan};
use crate::sim::world::Context;

#[derive(Clone, Default)]
struct Worker {
    /// Its later transactions are newer than this.
    clock: u64,
    batch: Vec<Transaction>,
}

pub struct Accounts {
    database: Database,
    workers: Vec<Worker>,
    /// Between the start callback and the return of the stop callback: the term of its election.
    executing: Option<Term>,
    /// The last term in which it executed on this database.
    last_term: Option<Term>,
    /// The transfers whose clients wait for the watermark.
    unacknowledged: Vec<(u64, TransactionId)>,
    /// The transfers above the watermark, in the order of execution, with their accounts before them.
    undo_records: Vec<(Transaction, [Account; 2])>,
    /// Everything that it has executed since its last takeover.
    executed: Vec<TransactionId>,
    has_timer: bool,
    bug: Option<Mistake>,
}

impl Accounts {
    pub fn new(plan: &Plan) -> Self {
        let partitions = plan.partitions;
        Self {
            database: Database::new(partitions),
            workers: vec![Worker::default(); partitions],
            executing: None,
            last_term: None,
            unacknowledged: Vec::new(),
            undo_records: Vec::new(),
            executed: Vec::new(),
            has_timer: plan.has(Feature::Timer),
            bug: plan.mistake,
        }
    }

    pub fn database(&self) -> &Database {
        &self.database
    }

    pub fn plant(&mut self, bug: Mistake) {
        self.bug = Some(bug);
    }

    pub fn corrupt(&mut self) {
        self.database.corrupt();
    }

    pub fn is_executing(&self) -> bool {
        self.executing.is_some()
    }

    pub fn last_term(&self) -> Option<Term> {
        self.last_term
    }

    pub fn start(&mut self, term: Term, ExecutionStart { after, is_takeover, .. }: ExecutionStart) {
        if is_takeover {
            // Their outcome is unknown.
            self.unacknowledged.clear();
            self.undo_records.clear();
            self.executed.clear();
        }
        (self.executing, self.last_term) = (Some(term), Some(term));
        for worker in &mut self.workers {
            worker.clock = worker.clock.max(after);
        }
    }

    pub fn stop(&mut self) {
        assert!(self.workers.iter().all(|worker| worker.batch.is_empty()));
        self.executing = None;
    }

    /// Moves money between any two accounts. The timestamp is as low as the contract allows, so
    /// the partitions drift apart and use the same timestamps.
    pub fn transfer(&mut self, partition: usize, cx: &mut Context) {
        let count = self.database.account_count();
        let from = cx.random.below(count);
        let to = (from + 1 + cx.random.below(count - 1)) % count;
        self.transfer_between(partition, [from, to], cx);
    }

    pub fn transfer_between(
        &mut self,
        partition: usize,
        [from, to]: [usize; 2],
        cx: &mut Context,
    ) -> TransactionId {
        let [payer, payee] = [from, to].map(|number| self.database.account(number));
        let amount = cx.random.within(1, 1_000) as i64;
        let id = self.execute([payer.writer, payee.writer], cx);
        let worker = &mut self.workers[partition];
        worker.clock = 1 + worker.clock.max(payer.timestamp).max(payee.timestamp);
        let writes = [(from, payer.balance - amount), (to, payee.balance + amount)];
        let transaction = Transaction { id, timestamp: worker.clock, writes };
        self.database.apply(&transaction);
        self.unacknowledged.push((worker.clock, id));
        worker.batch.push(transaction);
        self.undo_records.push((transaction, [payer, payee]));
        self.executed.push(id);
        id
    }

    pub fn clock(&self, partition: usize) -> u64 {
        self.workers[partition].clock
    }

    pub fn raise_clock(&mut self, partition: usize, timestamp: u64) {
        self.workers[partition].clock = self.clock(partition).max(timestamp);
    }

    /// For a transfer from `account` to another shard, whose clock is `theirs`.
    pub fn next_timestamp(&mut self, partition: usize, account: usize, theirs: u64) -> u64 {
        let newest = self.clock(partition).max(self.database.account(account).timestamp);
        self.raise_clock(partition, 1 + newest.max(theirs));
        self.clock(partition)
    }

    /// Executes this shard's half of a transfer across shards. The caller logs it.
    pub fn write(
        &mut self,
        number: usize,
        amount: i64,
        timestamp: u64,
        cx: &mut Context,
    ) -> Transaction {
        let account = self.database.account(number);
        let id = self.execute([account.writer, None], cx);
        let half = Transaction { id, timestamp, writes: [(number, account.balance + amount); 2] };
        self.database.apply(&half);
        self.unacknowledged.push((timestamp, id));
        self.undo_records.push((half, [account; 2]));
        self.executed.push(id);
        half
    }

    pub fn add_to_batch(&mut self, partition: usize, transaction: Transaction) {
        self.workers[partition].batch.push(transaction);
    }

    /// Executes a transaction whose log has no timestamp.
    pub fn note(&mut self, cx: &mut Context) -> Transaction {
        let id = self.execute([None; 2], cx);
        let note = Transaction { id, timestamp: 0, writes: [(0, 0); 2] };
        self.database.apply(&note);
        self.executed.push(id);
        note
    }

    fn execute(&self, read_from: [Option<TransactionId>; 2], cx: &mut Context) -> TransactionId {
        let (term, now_us) = (self.executing.expect("workers run only after a start"), cx.now());
        cx.shard().audit.execute(term, read_from, now_us)
    }

    pub fn batch_len(&self, partition: usize) -> usize {
        self.workers[partition].batch.len()
    }

    pub fn take_batch(&mut self, partition: usize) -> Vec<Transaction> {
        std::mem::take(&mut self.workers[partition].batch)
    }

    /// Moves an idle worker's clock to the newest timestamp, and returns it as the promise.
    pub fn promise(&mut self, partition: usize) -> u64 {
        assert_eq!(self.batch_len(partition), 0, "the batch is submitted before a promise");
        let newest = self.workers.iter().map(|worker| worker.clock).max().unwrap_or(0);
        self.workers[partition].clock = newest;
        newest
    }

    /// While the workers are stopped, the timer moves their clocks past everything in the database.
    pub fn advance_clocks(&mut self) {
        let written = self.database.accounts().map(|account| account.timestamp);
        let newest = self.workers.iter().map(|worker| worker.clock).chain(written).max();
        self.workers[0].clock = newest.unwrap_or(0) + 1;
    }

    /// Answers the clients of the transfers at or below `watermark`.
    pub fn acknowledge(&mut self, watermark: u64, commit: LogIndex, cx: &mut Context) {
        self.unacknowledged.retain(|&(timestamp, id)| {
            if timestamp <= watermark {
                let lineage = cx.here.lineage;
                let shard = cx.shard();
                shard.served_us = shard.served_us.max(shard.audit.acknowledge(id, commit, lineage));
            }
            timestamp > watermark
        });
        self.undo_records.retain(|(transaction, _)| transaction.timestamp > watermark);
    }

    /// Returns the number of transfers that it has removed. One that `fails` leaves the older half.
    pub fn undo(&mut self, cut: u64, fails: bool) -> usize {
        let mut records = std::mem::take(&mut self.undo_records);
        records.retain(|(transaction, _)| transaction.timestamp > cut);
        let first = if fails { records.len().div_ceil(2) } else { 0 };
        for (transaction, before) in records[first..].iter().rev() {
            self.database.revert(transaction, *before);
        }
        records.len() - first
    }

    pub fn executed(&self) -> &[TransactionId] {
        &self.executed
    }

    pub fn has_waiting_clients(&self) -> bool {
        !self.unacknowledged.is_empty()
    }

    pub fn replay(&mut self, transactions: &[Transaction], cut: Option<u64>) {
        let cut = cut.filter(|_| self.bug != Some(Mistake::IgnoresCut)).unwrap_or(u64::MAX);
        for transaction in transactions.iter().filter(|it| it.timestamp <= cut) {
            if self.bug != Some(Mistake::Skips(transaction.id)) {
                self.database.apply(transaction);
            }
        }
    }

    /// Without a timer, the clocks and the waiting clients are forgotten with the database.
    pub fn load(&mut self, partition: usize, part: &[u8]) {
        self.database.load(partition, part);
        self.last_term = None;
        if !self.has_timer {
            self.unacknowledged.clear();
            self.workers[partition].clock = 0;
        }
    }
}
