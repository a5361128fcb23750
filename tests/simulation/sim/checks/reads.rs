//! A read barrier does not end before the earlier commits are in the database, and the commit index
//! that is confirmed for a backup includes them.

use std::collections::BTreeMap;

use mako_raft::ids::LogIndex;
use mako_raft::types::read::ReadError;

use super::audit::Settled;
use super::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::world::{LifeId, MachineId, World};

const TIMEOUT_MS: u64 = 2_000;

/// What a read must find: for a ledger, the last slot of each partition.
#[derive(Default)]
struct Required {
    slots: Vec<u64>,
    transactions: Settled,
}

/// A backup's request for a confirmed commit index.
#[derive(Clone, Copy)]
struct Confirmation {
    request: u64,
    lineage: u64,
    /// The highest commit index of any replica when the request began.
    committed: LogIndex,
}

#[derive(Default)]
pub struct Reads {
    confirmation: Option<Confirmation>,
    open: BTreeMap<u64, Required>,
    pub errors: Vec<ReadError>,
}

impl Reads {
    /// The operator has given up the end of the history.
    pub fn require_nothing(&mut self) {
        self.open.values_mut().for_each(|it| *it = Required::default());
    }
}

/// Starts a read barrier and a confirmation, if a member runs on `machine`.
pub fn start(world: &mut World, machine: MachineId) {
    let Some(life) = world.awake(machine) else { return };
    let (id, shard, Some(lineage)) = (life.id, world.shard_of(life), life.lineage) else { return };
    let mut required = Required::default();
    if life.host.ledger().is_some() && shard.log.must_agree() {
        required
            .slots
            .extend((0..world.cx.plan.partitions).map(|it| shard.log.stream_len(lineage, it)));
    } else if shard.audit.follows(life.lineage) && !shard.has_wrong_replay {
        required.transactions = shard.audit.settled().recent();
    }
    let members = world
        .running(life.shard)
        .filter(|it| it.status.lineage.is_some_and(|(_, id)| id == lineage));
    let committed = members.map(|it| it.status.commit).max().unwrap_or_default();
    let request = world.lives[id].replica.confirm_commit(TIMEOUT_MS);
    world.lives[id].seen.reads.confirmation = Some(Confirmation { request, lineage, committed });
    let read = world.lives[id].replica.start_read(TIMEOUT_MS);
    world.lives[id].seen.reads.open.insert(read, required);
    world.wake(id);
}

pub(super) fn check_confirmation(world: &mut World, id: LifeId) -> Checked {
    let life = &mut world.lives[id];
    let Some(Confirmation { request, lineage, committed }) = life.seen.reads.confirmation else {
        return Ok(());
    };
    let Ok(Some(confirmed)) = life.replica.confirmed_commit(request) else { return Ok(()) };
    life.seen.reads.confirmation = None;
    if life.lineage != Some(lineage) || !world.cx.shards[life.shard].log.must_agree() {
        return Ok(());
    }
    world.cx.count(Count::ConfirmedCommit);
    ensure(
        confirmed >= committed,
        "a backup's confirmed index includes all earlier commits",
        || format!("p{} got {confirmed} after {committed} was committed", life.machine),
    )
}

pub(super) fn end(
    world: &mut World,
    id: LifeId,
    read: u64,
    result: &Result<(), ReadError>,
) -> Checked {
    let life = &mut world.lives[id];
    let Some(Required { slots, transactions }) = life.seen.reads.open.remove(&read) else {
        return Violation::new("a read barrier ends once", format!("read {read}"));
    };
    if let Err(error) = result {
        life.seen.reads.errors.push(*error);
        return Ok(());
    }
    world.cx.count(Count::Read);
    // A majority may turn out to have forgotten its commits while the read is open.
    if !world.cx.shards[life.shard].log.must_agree() {
        return Ok(());
    }
    let has_slots = life.applier.slots().zip(&slots).all(|(has, &required)| has.0 >= required);
    let missing = life.host.bank().and_then(|it| transactions.missing_in(it.accounts.database()));
    ensure(has_slots && missing.is_none(), "a read barrier waits for all earlier commits", || {
        format!("p{} needs slots {slots:?}, and lacks transaction {missing:?}", life.machine)
    })
}
