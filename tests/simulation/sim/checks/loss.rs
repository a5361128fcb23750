//! Lost data is never hidden: while a connected replica knows a committed entry that contradicts its
//! leader, or a shard lacks what the others have relied on, the status does not exit with 0.

use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::operator::status;
use crate::sim::world::World;

pub const LOSS_IS_NOT_HIDDEN: &str = "lost data is never hidden";

/// Two replicas have compared their logs once they have been connected for this long.
const DETECTION_US: u64 = 3_000_000;

/// Runs for every shard at every poll. Only the operator ends a contradiction, by replacing the
/// disks of one side.
pub(super) fn check(world: &mut World, shard: usize) -> Checked {
    let has_lost_acknowledged = world.cx.shards[shard].has_lost_acknowledged;
    if world.cx.shards[shard].log.must_agree() && !has_lost_acknowledged {
        return Ok(());
    }
    let Some((leader, at)) = world.leader(shard).map(|it| (it.id, it.machine)) else {
        return Ok(());
    };
    let (term, commit) = (world.lives[leader].status.term.0, world.lives[leader].status.commit.0);
    let mut witness = None;
    for id in world.members(shard).into_iter().filter(|&it| it != at) {
        let (own, leaders) = (world.machines[id].disk(), world.machines[at].disk());
        // A deposed leader that has not noticed yet appends entries which will never commit.
        let is_superseded = |&index: &u64| index > commit && own.written_term(index) > Some(term);
        let entry = own.contradicts(leaders).filter(|it| !is_superseded(it));
        let found = entry.and_then(|index| Some((index, leaders.digest_at(index)?)));
        let remains = |&(index, digest): &(u64, u64)| {
            let mut members = world.members(shard).into_iter();
            members.any(|it| world.machines[it].disk().digest_at(index) == Some(digest))
        };
        let known = own.contradicted.filter(remains);
        world.machines[id].storage.disk.contradicted = known.or(found);
        if known.is_none() && found.is_some() {
            world.cx.tell(id, || format!("has committed entry {entry:?}, which contradicts p{at}"));
        }
        let Some(life) = world.awake(id).filter(|_| known.or(found).is_some()) else {
            continue;
        };
        let started_us = life.seen.started_us.max(world.lives[leader].seen.started_us);
        let since = world.network.free_since(id, at).map(|it| it.max(started_us));
        let is_connected = world.network.peer(leader, life.me) == Some(life.id);
        witness = witness
            .or(since.filter(|it| is_connected && world.now() - it > DETECTION_US).map(|_| id));
    }
    if witness.is_none() && !has_lost_acknowledged {
        return Ok(());
    }
    world.cx.count(Count::LossWatched);
    ensure(!status::is_zero(world, shard), LOSS_IS_NOT_HIDDEN, || match witness {
        Some(id) => format!("the status is 0 although p{id} has contradicted its leader"),
        None => {
            format!("the status is 0 although shard {shard} has lost acknowledged transactions")
        }
    })
}
