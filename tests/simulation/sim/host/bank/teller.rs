//! The part of the bank's host that transfers between shards, by the rules of `docs/cluster.md`.
//!
//! As in Mako, a worker locks its own account, has a helper in the other shard lock one there, installs
//! its own write, and has the helper install and log the other. The helper logs to the worker's
//! partition, so the timestamps of a partition do not rise.

use std::collections::BTreeMap;
use std::sync::Arc;

use mako_raft::replica::Replica;
use mako_raft::shard::RunningEpoch;
use mako_raft::types::cluster::{Exchange, Traffic};

use super::accounts::Accounts;
use super::database::{Transaction, TransactionId};
use super::{activity, Activity};
use crate::sim::checks::transfers::Part;
use crate::sim::coverage::Count;
use crate::sim::host::Mistake;
use crate::sim::world::files::machine_at;
use crate::sim::world::{Context, MachineId};

const CALL_TIMEOUT_US: u64 = 1_500_000;

/// A worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    pub shard: u16,
    pub machine: MachineId,
    pub partition: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Body {
    Lock {
        account: usize,
    },
    /// The helper's clock, which is not below the account's timestamp.
    Locked {
        clock: u64,
    },
    Install {
        timestamp: u64,
        amount: i64,
        payer: TransactionId,
    },
    Abort,
    Done,
    Refused,
}

/// A request or its reply.
#[derive(Clone, Copy, Debug)]
pub struct Message {
    pub to: MachineId,
    pub caller: Caller,
    pub called_shard: u16,
    pub epoch: u64,
    /// Tells a reply from those to earlier calls.
    pub number: u64,
    pub body: Body,
}

impl Message {
    /// As its sender sees it. Some calls are large, and so are the replies to some others.
    pub fn exchange(&self) -> Exchange {
        let (shard, traffic, large_at) = match self.body {
            Body::Locked { .. } | Body::Done | Body::Refused => {
                (self.caller.shard, Traffic::Reply, 3)
            }
            _ => (self.called_shard, Traffic::Call, 0),
        };
        Exchange { shard, traffic, bytes: if self.number % 7 == large_at { 9_000 } else { 100 } }
    }
}

/// A worker that waits for another shard. It holds the lock on `account`.
struct Waiting {
    account: usize,
    request: Message,
    since_us: u64,
}

/// A helper that holds a lock.
struct Helper {
    account: usize,
    /// Its transaction's timestamp will be above this.
    clock: u64,
}

#[derive(Default)]
pub struct Teller {
    /// What the library has published.
    epoch: Arc<RunningEpoch>,
    is_running: bool,
    heard_clock: u64,
    /// What the library has not been told yet.
    failed: Option<u64>,
    is_loaded: bool,
    exchanges: Vec<(Exchange, Result<(), String>)>,
    /// The last reply to each worker. Its next call in that epoch shows that it has arrived.
    replies: BTreeMap<Caller, Message>,
    /// Between the start callback and the return of the stop callback.
    serves: Option<Arc<RunningEpoch>>,
    is_stopping: bool,
    workers: BTreeMap<usize, Waiting>,
    helpers: BTreeMap<Caller, Helper>,
    /// The helpers' logs, which wait for space in a queue.
    unsubmitted: Vec<(usize, Transaction)>,
    calls: u64,
}

impl Teller {
    // The library's side.

    pub fn set_epoch(&mut self, epoch: Option<Arc<RunningEpoch>>) {
        self.is_running = epoch.is_some();
        self.epoch = epoch.unwrap_or(self.epoch.clone());
    }

    pub fn hear_clock(&mut self, clock: u64) {
        self.heard_clock = self.heard_clock.max(clock);
    }

    pub fn has_requests(&self) -> bool {
        self.failed.is_some() || self.is_loaded
    }

    /// Whether calls to that shard use channels. The library sees the results of no other calls.
    pub fn has_channels_to(&self, shard: u16) -> bool {
        self.epoch.accepts_channels(shard.into())
    }

    pub fn report_requests(&mut self, replica: &mut Replica) {
        replica.set_accepts_channels(true);
        for (exchange, result) in std::mem::take(&mut self.exchanges) {
            if self.has_channels_to(exchange.shard) {
                replica.cluster_exchange(exchange, result);
            }
        }
        if let Some(epoch) = self.failed.take() {
            replica.cluster_call_failed(epoch);
        }
        if std::mem::take(&mut self.is_loaded) {
            replica.end_cluster_epoch(0);
        }
    }

    pub fn start(&mut self, epoch: u64) {
        assert_eq!(epoch, self.epoch.number, "the epoch is published before the start");
        (self.serves, self.is_stopping) = (Some(self.epoch.clone()), false);
    }

    /// Returns whether the stop callback may go on to submit the last batches.
    pub fn stop(&mut self, cx: &mut Context) -> bool {
        self.is_stopping = true;
        cx.count_if(self.is_running && !self.helpers.is_empty(), Count::StopAwaitsHelper);
        if !self.is_running {
            cx.count_if(!self.workers.is_empty(), Count::WorkerWoken);
            self.workers.clear();
        }
        if !self.is_running || cx.plan.mistake == Some(Mistake::HastyStop) {
            self.helpers.clear();
        }
        self.serves.take_if(|_| self.workers.is_empty() && self.helpers.is_empty()).is_some()
            || self.serves.is_none()
    }

    /// The epoch in which the host executes.
    pub fn epoch(&self) -> Option<u64> {
        self.serves.as_ref().map(|it| it.number)
    }

    pub fn unsubmitted(&mut self) -> &mut Vec<(usize, Transaction)> {
        &mut self.unsubmitted
    }

    // Workers.

    fn is_locked(&self, account: usize) -> bool {
        self.workers.values().any(|it| it.account == account)
            || self.helpers.values().any(|it| it.account == account)
    }

    /// A promise stays below every transaction that a helper may still log to the partition.
    pub fn promise(&self, partition: usize, host: &mut Accounts, cx: &Context) -> u64 {
        if cx.plan.mistake != Some(Mistake::KeepsOwnClock) {
            host.raise_clock(partition, self.heard_clock);
        }
        let clock = host.promise(partition);
        let helpers = self.helpers.iter().filter(|(caller, _)| {
            caller.partition == partition && cx.plan.mistake != Some(Mistake::IgnoresHelpers)
        });
        let unsubmitted = self.unsubmitted.iter().filter(|&&(it, _)| it == partition);
        let limits = unsubmitted.map(|(_, it)| it.timestamp - 1);
        helpers.map(|(_, it)| it.clock).chain(limits).fold(clock, u64::min)
    }

    /// A worker that does not wait for another shard begins a transfer.
    pub fn work(&mut self, partition: usize, host: &mut Accounts, cx: &mut Context) {
        let Some(epoch) = self.serves.clone() else { return };
        if let Some(waiting) = self.workers.get(&partition) {
            if cx.schedule.now - waiting.since_us >= CALL_TIMEOUT_US {
                let late = Exchange { bytes: 0, ..waiting.request.exchange() };
                self.exchanges.push((late, Err("it was late".to_owned())));
                self.call_failed(partition, cx);
            }
            return;
        }
        let is_busy = activity(partition, cx) == Activity::Busy;
        if epoch.number == 0 {
            self.is_loaded |= cx.random.chance(300);
        }
        let count = host.database().account_count();
        let (account, other) = (cx.random.below(count), cx.random.below(count));
        if !is_busy || self.is_stopping || !self.is_running || self.is_locked(account) {
            return;
        }
        if epoch.number > 0 && cx.random.chance(cx.plan.cross_permille) {
            let (here, shards) = (cx.here, usize::from(cx.plan.shards));
            let shard = (here.shard + 1 + cx.random.below(shards - 1)) % shards;
            let request = Message {
                to: machine_at(epoch.leaders[shard].port),
                caller: Caller { shard: here.shard as u16, machine: here.machine, partition },
                called_shard: shard as u16,
                epoch: epoch.number,
                number: 0,
                body: Body::Lock { account: other },
            };
            self.call(account, request, cx);
        } else if account != other && !self.is_locked(other) {
            let id = host.transfer_between(partition, [account, other], cx);
            cx.parts.push(Part::Local(id));
        }
    }

    fn call(&mut self, account: usize, request: Message, cx: &mut Context) {
        self.calls += 1;
        let (request, since_us) = (Message { number: self.calls, ..request }, cx.schedule.now);
        self.workers.insert(request.caller.partition, Waiting { account, request, since_us });
        cx.calls.push(request);
    }

    /// The worker sends nothing more in this epoch, not even an abort.
    fn call_failed(&mut self, partition: usize, cx: &mut Context) {
        let Some(Waiting { account, request, .. }) = self.workers.remove(&partition) else {
            return;
        };
        cx.count(Count::FailedCall);
        if cx.plan.mistake != Some(Mistake::GoesOnAfterFailure) {
            (self.failed, self.is_running) = (Some(request.epoch), false);
        } else if !matches!(request.body, Body::Abort) {
            self.call(account, Message { body: Body::Abort, ..request }, cx);
        }
    }

    fn on_reply(&mut self, reply: Message, host: &mut Accounts, cx: &mut Context) {
        let partition = reply.caller.partition;
        let is_awaited =
            |it: &&Waiting| (it.request.epoch, it.request.number) == (reply.epoch, reply.number);
        let Some(&Waiting { account, request, .. }) =
            self.workers.get(&partition).filter(is_awaited)
        else {
            return;
        };
        self.exchanges.push((request.exchange(), Ok(())));
        match (request.body, reply.body) {
            _ if !self.is_running => {}
            (Body::Lock { .. }, Body::Locked { .. }) if cx.random.chance(100) => {
                self.call(account, Message { body: Body::Abort, ..request }, cx);
            }
            (Body::Lock { .. }, Body::Locked { clock }) => {
                let tie = u64::from(cx.plan.mistake == Some(Mistake::Ties));
                let timestamp = host.next_timestamp(partition, account, clock.saturating_sub(tie));
                let amount = cx.random.within(1, 1_000) as i64;
                let payer = host.write(account, -amount, timestamp, cx);
                host.add_to_batch(partition, payer);
                cx.parts.push(Part::Payer(payer.id));
                let body = Body::Install { timestamp, amount, payer: payer.id };
                self.call(account, Message { body, ..request }, cx);
            }
            (Body::Install { .. }, Body::Refused) => self.call_failed(partition, cx),
            _ => _ = self.workers.remove(&partition),
        }
    }

    // Helpers.

    /// A message has arrived.
    pub fn receive(&mut self, message: Message, host: &mut Accounts, cx: &mut Context) {
        let Message { caller, epoch, body, .. } = message;
        let is_in_epoch =
            self.epoch().is_some_and(|it| it == epoch || cx.plan.mistake == Some(Mistake::NoFence));
        let body = match body {
            Body::Locked { .. } | Body::Done | Body::Refused => {
                return self.on_reply(message, host, cx)
            }
            _ if !is_in_epoch || !self.is_running => {
                cx.count_if(self.epoch().is_some_and(|it| it > epoch), Count::FencedCall);
                Body::Refused
            }
            Body::Lock { account } if self.is_stopping || self.is_locked(account) => Body::Refused,
            Body::Lock { account } => {
                let clock =
                    host.clock(caller.partition).max(host.database().account(account).timestamp);
                self.helpers.insert(caller, Helper { account, clock });
                Body::Locked { clock }
            }
            Body::Install { timestamp, amount, payer } => match self.helpers.remove(&caller) {
                Some(Helper { account, .. }) => {
                    let payee = host.write(account, amount, timestamp, cx);
                    host.raise_clock(caller.partition, timestamp);
                    self.unsubmitted.push((caller.partition, payee));
                    cx.parts.push(Part::Payee(payee.id, (caller.shard, payer)));
                    cx.count(Count::CrossShardTransfer);
                    Body::Done
                }
                None => Body::Refused,
            },
            Body::Abort => {
                self.helpers.remove(&caller);
                Body::Done
            }
        };
        let reply = Message { to: caller.machine, body, ..message };
        let arrived = self.replies.insert(caller, reply).filter(|it| it.epoch == epoch);
        self.exchanges.extend(arrived.map(|it| (it.exchange(), Ok(()))));
        cx.calls.push(reply);
    }
}
