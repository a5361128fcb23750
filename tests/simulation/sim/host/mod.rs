//! The two applications. Both normally execute a transaction before they submit its log.
//!
//! - `ledger.rs`, `table.rs`, `files.rs`: a host without a watermark, whose partitions are independent
//! - `bank/`: a host with a watermark, whose transfers span partitions and shards
//! - `logs.rs`: the name with which every log begins

pub mod bank;
pub mod files;
pub mod ledger;
pub mod logs;
pub mod table;

use mako_raft::ids::{LogIndex, RunId};
use mako_raft::replica::notifier::{Call, Outcome};
use mako_raft::replica::output::{Delivery, DeliveryBody, Event, WorkItem};
use mako_raft::replica::payload::Body;
use mako_raft::types::snapshot::HostProfile;

use super::checks::{ensure, Checked, Violation};
use super::plan::{position, Feature, Plan};
use super::process::intake::Intakes;
use super::world::{Context, Software};
use bank::database::{decode_log, Transaction, TransactionId};
use bank::Bank;
use ledger::Ledger;
use logs::LogPrint;
use table::Table;

/// A rule that a host breaks. The tests expect each to be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// It replays everything that was committed.
    IgnoresCut,
    /// Its replay skips this transaction.
    Skips(TransactionId),
    /// Promises ignore a helper between its lock and its install.
    IgnoresHelpers,
    /// A transaction's timestamp may equal that of a row that it overwrites.
    Ties,
    /// Helpers serve the calls of any epoch.
    NoFence,
    /// After a failed install, the worker aborts the transaction and goes on.
    GoesOnAfterFailure,
    /// A planned stop does not wait for helpers that hold locks.
    HastyStop,
    /// An idle shard does not follow the fastest clock.
    KeepsOwnClock,
    /// The undo callback keeps everything.
    NoUndo,
}

/// The logs of one delivery.
#[derive(Debug, Default)]
pub struct Contents {
    pub prints: Vec<LogPrint>,
    /// The transactions of each log, if the host is a bank.
    pub batches: Vec<Vec<Transaction>>,
}

impl Contents {
    pub fn of(body: &DeliveryBody, is_bank: bool) -> Result<Self, Violation> {
        const CHECK: &str = "a delivery has whole logs with their timestamps";
        let mut contents = Self::default();
        let mut add = |log: &[u8], timestamp: u64| {
            contents.prints.push(LogPrint::of(log));
            contents.batches.extend(is_bank.then(|| decode_log(log)));
            let newest =
                contents.batches.last().and_then(|it| it.last()).map_or(0, |it| it.timestamp);
            ensure(newest == timestamp, CHECK, || format!("{timestamp} instead of {newest}"))
        };
        let damaged = |error| Violation { check: CHECK, text: format!("{error}") };
        match body {
            DeliveryBody::Logs(run) => {
                for log in run.decompressed().map_err(damaged)?.iter() {
                    let log = log.map_err(damaged)?;
                    add(log.bytes(), log.timestamp())?;
                }
            }
            DeliveryBody::Joined { fragments, length, timestamp } => {
                let log = Body::concat(fragments).map_err(damaged)?;
                ensure(log.len() == *length, CHECK, || format!("{} bytes of {length}", log.len()))?;
                add(&log, *timestamp)?;
            }
        }
        Ok(contents)
    }
}

pub enum Host {
    Ledger(Box<Ledger>),
    Bank(Box<Bank>),
}

/// Calls the method of the same name on either host.
macro_rules! either {
    ($host:expr, $it:ident => $call:expr) => {
        match $host {
            Host::Ledger($it) => $call,
            Host::Bank($it) => $call,
        }
    };
}

impl Host {
    pub fn new(software: Software, run: RunId, cx: &mut Context) -> Self {
        match cx.plan.has(Feature::Watermark) {
            true => Self::Bank(Bank::new(!software.is_old_host, run, &cx.plan).into()),
            false => Self::Ledger(Ledger::new(run, cx).into()),
        }
    }

    pub fn bank(&self) -> Option<&Bank> {
        let Self::Bank(bank) = self else { return None };
        Some(bank)
    }

    pub fn bank_mut(&mut self) -> Option<&mut Bank> {
        let Self::Bank(bank) = self else { return None };
        Some(bank)
    }

    pub fn ledger(&self) -> Option<&Ledger> {
        let Self::Ledger(ledger) = self else { return None };
        Some(ledger)
    }

    pub fn ledger_mut(&mut self) -> Option<&mut Ledger> {
        let Self::Ledger(ledger) = self else { return None };
        Some(ledger)
    }

    /// The ledger, if it has snapshot callbacks.
    pub fn saving_ledger(&self) -> Option<&Ledger> {
        self.ledger().filter(|it| it.has_snapshots())
    }

    pub fn has_watermark(&self) -> bool {
        self.bank().is_some_and(Bank::has_watermark)
    }

    pub fn is_bank_executing(&self) -> bool {
        self.bank().is_some_and(|it| it.accounts.is_executing())
    }

    /// `None` if it registers nothing but its log callbacks.
    pub fn profile(&self, plan: &Plan) -> Option<HostProfile> {
        let has_snapshots = plan.has(Feature::Snapshots);
        let common = HostProfile {
            partitions: if has_snapshots { plan.partition_ids() } else { Vec::new() },
            save_mode: plan.save_mode(),
            has_digest: plan.has(Feature::Digests),
            ..HostProfile::default()
        };
        either!(self, it => it.profile(common, plan))
    }

    // Its workers, and the notifier's callbacks.

    pub fn is_working(&self, intakes: &Intakes, cx: &Context) -> bool {
        match self {
            Self::Ledger(ledger) => ledger.is_working(intakes, cx),
            Self::Bank(bank) => bank.accounts.is_executing(),
        }
    }

    pub fn work(&mut self, partition: usize, intakes: &mut Intakes, cx: &mut Context) {
        either!(self, it => it.work(partition, intakes, cx))
    }

    /// How long `call` takes, or the notifier's thread needs to wake if there is none.
    pub fn callback_us(&self, call: Option<Call>, cx: &mut Context) -> u64 {
        either!(self, it => it.callback_us(call, cx))
    }

    pub fn begin_call(&mut self, call: Call, cx: &mut Context) -> Checked {
        either!(self, it => it.begin_call(call, cx))
    }

    /// The call takes effect. Returns `None` if it has to wait.
    pub fn finish_call(
        &mut self,
        call: Call,
        intakes: &mut Intakes,
        cx: &mut Context,
    ) -> Result<Option<Outcome>, Violation> {
        either!(self, it => it.finish_call(call, intakes, cx))
    }

    /// Its process is being shut down.
    pub fn retire(&mut self) {
        either!(self, it => it.retire())
    }

    // What the event loop tells it, or the checks note for it.

    pub fn observe(&mut self, event: &Event, cx: &mut Context) -> Checked {
        self.bank_mut().map_or(Ok(()), |bank| bank.observe(event, cx))
    }

    /// The item is on its way to an apply worker.
    pub fn expect(&mut self, item: &WorkItem, contents: &Contents) {
        match (self, item) {
            (Self::Ledger(ledger), WorkItem::Deliver(delivery)) if delivery.executed_here => {
                ledger.expect_own(position(delivery.partition), &contents.prints);
            }
            (Self::Bank(bank), WorkItem::Lost { .. }) => bank.log_lost(),
            _ => {}
        }
    }

    pub fn acknowledge(&mut self, watermark: u64, commit: LogIndex, cx: &mut Context) {
        if let Some(bank) = self.bank_mut() {
            bank.accounts.acknowledge(watermark, commit, cx);
        }
    }

    // The callbacks of the apply workers.

    pub fn deliver(
        &mut self,
        delivery: &Delivery,
        contents: &Contents,
        commit: LogIndex,
        cx: &mut Context,
    ) {
        match self {
            Self::Ledger(ledger) => ledger.deliver(delivery, &contents.prints),
            Self::Bank(bank) => bank.deliver(delivery, &contents.batches, commit, cx),
        }
    }

    pub fn save(&self, partition: usize, is_excused: bool, cx: &mut Context) -> Vec<u8> {
        match self {
            Self::Ledger(ledger) => ledger.save(partition, is_excused, cx),
            Self::Bank(bank) => bank.accounts.database().save(partition),
        }
    }

    /// A load has begun, and may fail.
    pub fn clear(&mut self, partition: usize) {
        if let Some(ledger) = self.ledger_mut() {
            *ledger.table_mut(partition) = Table::GARBAGE;
        }
    }

    pub fn load(&mut self, partition: usize, part: &[u8]) {
        match self {
            Self::Ledger(ledger) => {
                *ledger.table_mut(partition) =
                    Table::decode(part).expect("the store detects damage");
            }
            Self::Bank(bank) => bank.accounts.load(partition, part),
        }
    }

    pub fn digest(&self, partition: usize) -> u64 {
        match self {
            Self::Ledger(ledger) => logs::digest(
                &Table { excused: Default::default(), ..ledger.table(partition) }.encode(0),
            ),
            Self::Bank(bank) => bank.accounts.database().digest(partition),
        }
    }
}
