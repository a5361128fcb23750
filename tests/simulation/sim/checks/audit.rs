//! The invariants of the bank's data. They follow from what the hosts have executed and have been
//! told, and do not repeat the library's computation of the watermark.

use std::collections::{BTreeMap, BTreeSet};

use mako_raft::ids::{LogIndex, Term};

use super::{Checked, Violation};
use crate::sim::host::bank::database::{Database, Transaction, TransactionId};
use crate::sim::world::context::Place;

pub const MONEY_IS_CONSERVED: &str = "money is conserved";
pub const DATABASES_ARE_EQUAL: &str = "the databases are equal";
pub const UNDO_IS_EXACT: &str = "an undo leaves exactly the transactions that the log keeps";
const SAVES_ARE_SETTLED: &str = "a snapshot has no transaction that may still be dropped";
const NOTHING_IS_DROPPED: &str = "no transaction below the watermark is dropped";

struct Execution {
    /// The term in which its host was announced as leader.
    term: Term,
    read_from: [Option<TransactionId>; 2],
    at_us: u64,
}

/// The transactions that a host has acknowledged or replayed, each with the lowest commit index at
/// which that happened. Any history that includes that entry must keep the transaction.
#[derive(Clone, Default)]
pub struct Settled(BTreeMap<TransactionId, LogIndex>);

impl Settled {
    /// The first of them that `database` lacks.
    pub fn missing_in(&self, database: &Database) -> Option<TransactionId> {
        self.0.keys().copied().find(|&id| !database.contains(id))
    }

    pub fn through(&self, index: LogIndex) -> Self {
        Self(self.0.iter().map(|(&id, &at)| (id, at)).filter(|&(_, at)| at <= index).collect())
    }

    /// The newest few, which are those that a stale read would lack.
    pub fn recent(&self) -> Self {
        Self(self.0.iter().rev().take(16).map(|(&id, &at)| (id, at)).collect())
    }

    pub fn newest(&self) -> Option<TransactionId> {
        self.0.keys().next_back().copied()
    }

    pub fn count(&self) -> u64 {
        self.0.len() as u64
    }
}

#[derive(Default)]
pub struct Audit {
    executions: Vec<Execution>,
    settled: Settled,
    acknowledged: BTreeSet<TransactionId>,
    delivered: BTreeSet<TransactionId>,
    /// The same, ordered by timestamp.
    timestamps: BTreeSet<(u64, TransactionId)>,
    /// Money also moves to and from other shards.
    is_in_cluster: bool,
    /// The lineages whose later transactions the operator has given up.
    abandoned: BTreeSet<u64>,
    /// More was lost than the shard tolerates, so no transaction is sure to be kept.
    is_given_up: bool,
    /// An adoption or a rewind has left transactions in the databases that are not settled.
    has_unsettled: bool,
    /// The operator has adopted a database that is inconsistent, because no other was left.
    is_inconsistent: bool,
}

impl Audit {
    pub fn new(is_in_cluster: bool) -> Self {
        Self { is_in_cluster, ..Self::default() }
    }

    /// Records a new transaction, and returns its number.
    pub fn execute(
        &mut self,
        term: Term,
        read_from: [Option<TransactionId>; 2],
        at_us: u64,
    ) -> TransactionId {
        self.executions.push(Execution { term, read_from, at_us });
        self.executed() - 1
    }

    pub fn executed(&self) -> TransactionId {
        self.executions.len() as TransactionId
    }

    /// Whether the transactions that this lineage settles must be kept.
    pub fn follows(&self, lineage: Option<u64>) -> bool {
        !self.is_given_up && lineage.is_none_or(|it| !self.abandoned.contains(&it))
    }

    fn settle(&mut self, id: TransactionId, commit: LogIndex, lineage: Option<u64>) {
        if self.follows(lineage) {
            let index = self.settled.0.entry(id).or_insert(commit);
            *index = commit.min(*index);
        }
    }

    /// The host has answered a client because of the watermark. Returns when it was executed.
    pub fn acknowledge(
        &mut self,
        id: TransactionId,
        commit: LogIndex,
        lineage: Option<u64>,
    ) -> u64 {
        self.settle(id, commit, lineage);
        self.acknowledged.insert(id);
        self.executions[id as usize].at_us
    }

    pub fn is_acknowledged(&self, id: TransactionId) -> bool {
        self.acknowledged.contains(&id)
    }

    /// A cluster that accepts a loss keeps only what its shards have released.
    pub fn accept_loss(&mut self) {
        self.settled.0.retain(|id, _| self.delivered.contains(id));
    }

    /// A replica has been given the transaction, below any cut.
    pub fn deliver(
        &mut self,
        &Transaction { id, timestamp, .. }: &Transaction,
        commit: LogIndex,
        lineage: Option<u64>,
    ) {
        self.settle(id, commit, lineage);
        self.delivered.insert(id);
        self.timestamps.insert((timestamp, id));
    }

    /// The delivered transactions that the history keeps, above `low` and up to `high`.
    pub fn kept_between(
        &self,
        low: u64,
        high: u64,
    ) -> impl Iterator<Item = (u64, TransactionId)> + '_ {
        let above = self.timestamps.range((low + 1, 0)..).copied();
        above.take_while(move |it| it.0 <= high).filter(|(_, id)| self.settled.0.contains_key(id))
    }

    pub fn settled(&self) -> &Settled {
        &self.settled
    }

    /// The operator has given up the end of the history, by a restore or `force-new-cluster`.
    pub fn rewind(&mut self, settled: Settled, abandoned: impl IntoIterator<Item = u64>) {
        self.settled = if self.is_given_up { Settled::default() } else { settled };
        self.abandoned.extend(abandoned);
        self.has_unsettled = true;
    }

    pub fn give_up(&mut self) {
        (self.is_given_up, self.settled) = (true, Settled::default());
    }

    /// The operator adopts the database of a host that last executed in `term`. Returns whether it has
    /// replayed later transactions on top of its own, and is inconsistent for that reason.
    pub fn adopt_survivor(&mut self, machine: usize, database: &Database, term: Term) -> bool {
        let is_mixed = database.journal().any(|id| self.executions[id as usize].term > term);
        let is_inconsistent = is_mixed && self.check_consistency(machine, database).is_err();
        self.is_inconsistent |= is_inconsistent;
        is_inconsistent
    }

    fn check_consistency(&self, process: usize, database: &Database) -> Checked {
        if database.surplus() != 0 && !self.is_in_cluster {
            let text = format!("the balances of p{process} are off by {}", database.surplus());
            return Violation::new(MONEY_IS_CONSERVED, text);
        }
        for id in database.journal() {
            let mut sources = self.executions[id as usize].read_from.into_iter().flatten();
            if let Some(source) = sources.find(|&source| !database.contains(source)) {
                let text = format!("p{process} has transaction {id} without {source}");
                return Violation::new("a transaction is kept only with those that it read", text);
            }
        }
        Ok(())
    }

    /// Checks the database on which the leader of `term` starts to execute. That leader may already
    /// be deposed, so the transactions of later terms are not required.
    pub fn check_start(&self, place: Place, database: &Database, term: Term) -> Checked {
        let process = place.machine;
        if !self.is_inconsistent {
            self.check_consistency(process, database)?;
        }
        for (&id, index) in self.settled.0.iter().filter(|_| self.follows(place.lineage)) {
            if self.executions[id as usize].term <= term && !database.contains(id) {
                let text = format!("p{process} lacks transaction {id}, settled at entry {index}");
                return Violation::new(NOTHING_IS_DROPPED, text);
            }
        }
        Ok(())
    }

    /// Checks a database that counts as clean after an undo. Its host has seen the outcome of all its
    /// logs, so those of `executed` that the log keeps are settled.
    pub fn check_undo(
        &self,
        Place { machine: process, lineage, .. }: Place,
        database: &Database,
        executed: &[TransactionId],
    ) -> Checked {
        let differs = |&&id: &&_| database.contains(id) != self.settled.0.contains_key(&id);
        match executed.iter().filter(|_| self.follows(lineage)).find(differs) {
            Some(&id) => {
                let verb = if database.contains(id) { "keeps" } else { "lacks" };
                Violation::new(UNDO_IS_EXACT, format!("p{process} {verb} transaction {id}"))
            }
            None => Ok(()),
        }
    }

    /// Checks a database that is about to be saved, which only an adoption may do with more.
    pub fn check_save(&mut self, place: Place, database: &Database, is_adoption: bool) -> Checked {
        self.has_unsettled |= is_adoption;
        let is_checked = !self.has_unsettled && !self.is_given_up;
        match database.journal().find(|id| is_checked && !self.settled.0.contains_key(id)) {
            Some(id) => Violation::new(
                SAVES_ARE_SETTLED,
                format!("p{} saves transaction {id}", place.machine),
            ),
            None => Ok(()),
        }
    }

    /// Checks that a reader at the timestamp `applied` finds no transaction that was dropped.
    pub fn check_readable(&self, process: usize, database: &Database, applied: u64) -> Checked {
        if self.has_unsettled || self.is_given_up {
            return Ok(());
        }
        let visible = database.accounts().filter(|account| account.timestamp <= applied);
        match visible.filter_map(|account| account.writer).find(|id| !self.delivered.contains(id)) {
            Some(id) => Violation::new(
                "a reader at the applied timestamp sees no dropped transaction",
                format!("p{process} has transaction {id} at {applied}"),
            ),
            None => Ok(()),
        }
    }

    /// Checks a database after everything has been delivered.
    pub fn check_end(&self, place: Place, database: &Database) -> Checked {
        self.check_start(place, database, Term(u64::MAX))
    }
}
