//! The status is not 0 while logs wait on a leader whose host gets none, whatever the cause.

use super::{ensure, Checked};
use crate::sim::operator::status;
use crate::sim::world::{LifeId, World};

pub const FOLLOWS_PROGRESS: &str = "the status is not 0 while the leader applies nothing";

/// The library's five seconds, and a margin for slow clocks and for entries without logs.
const STANDSTILL_US: u64 = 8_000_000;

/// A leader, the logs that its host had been given, and since when further ones have waited.
pub type Standstill = Option<((LifeId, u64), u64)>;

pub fn observe(world: &mut World, shard: usize) -> Checked {
    let leader = world.leader(shard).filter(|it| it.is_running() && it.is_announced());
    let position = leader.and_then(|it| {
        let (status, delivered) = (&it.status, it.status.delivered.0);
        let is_waiting = status.delivered < status.last && status.watermark.is_none();
        is_waiting.then(|| (it.id, delivered + it.account().totals.own))
    });
    let (now, standstill) = (world.now(), &mut world.cx.shards[shard].standstill);
    *standstill = position.map(|at| standstill.filter(|it| it.0 == at).unwrap_or((at, now)));
    if standstill.take_if(|(_, since)| now - *since >= STANDSTILL_US).is_none() {
        return Ok(());
    }
    ensure(!status::is_zero(world, shard), FOLLOWS_PROGRESS, || world.summary())
}
