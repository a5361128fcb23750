//! The profile `promise`: what exit status 0 promises, with hosts and disks that stay faulty.
//!
//! Whenever the status is 0, a replica may be lost with its disk. Another host must then execute
//! within the usual failover time plus three seconds, and the lost replica must be rebuilt.

use mako_raft::replica::output::Role;
use mako_raft::types::snapshot::DatabaseState;

use super::cluster::Cluster;
use super::context::{Activity, Defect};
use super::coverage::Situation;
use super::maintenance::tolerates_crash;
use super::operator;
use super::plan::Plan;
use crate::sim::invariants::checks::{Checked, Violation};

pub const FAILS_OVER: &str = "another host executes in time";
pub const IS_REBUILT: &str = "a lost replica is rebuilt without an operator";
pub const SURVIVES_RETRIES: &str = "the shard recovers from a log that every leader refuses";
pub const SHORT_LOG_IS_REFUSED: &str = "a log that has lost its synced end is refused";

/// The workers submit an entry every 80 ms on average, and this is twice the mean replay time.
const BARELY_FASTER_US: u64 = 130_000;
const IN_FLIGHT_ENTRIES: u64 = 10;
/// A leader pauses its own host for a save only after another save has hung for 250 seconds.
const REBUILD_MS: u64 = 400_000;

pub fn plan(seed: u64) -> Plan {
    let mut plan = Plan { voters: 3, batch: 1, long_permille: 0, ..Plan::plain(seed) };
    (plan.spill_bytes, plan.without_spill, plan.timing.check_interval_ms) = (1 << 30, None, 0);
    plan.table_us = plan.table_us.min(200_000);
    plan
}

pub fn play(cluster: &mut Cluster) -> Checked {
    let (one, all) = (vec![cluster.any()], cluster.ids());
    let (processes, defect) = match cluster.cx.random.below(8) {
        0 => return retry_refused_log(cluster),
        1 if cluster.cx.plan.durable => return cut_log_short(cluster),
        1 | 2 => (all, Defect::SavesFail),
        3 => (one, Defect::SavesFail),
        4 => (one, Defect::SavesHang),
        5 => (one, Defect::SlowReplay(BARELY_FASTER_US)),
        _ => (all, Defect::SlowReplay(BARELY_FASTER_US)),
    };
    if let Defect::SlowReplay(_) = defect {
        // Otherwise a snapshot would replace the long replay.
        cluster.cx.plan.limits.log_memory_bytes = 1 << 20;
    }
    cluster.cx.note(|| format!("{processes:?} have the defect {defect:?}"));
    cluster.cx.defects.extend(processes.into_iter().map(|id| (id, defect)));
    operator::bootstrap(cluster)?;
    for _ in 0..3 {
        let ms = cluster.cx.random.within(1_000, 15_000);
        cluster.run_us(1_000 * ms)?;
        if let Defect::SlowReplay(_) = defect {
            delay_follower(cluster)?;
        }
        if !lose_replica(cluster)? {
            break;
        }
    }
    Ok(())
}

/// A follower gets several seconds of entries at once.
pub fn delay_follower(cluster: &mut Cluster) -> Checked {
    let leader = cluster.executing();
    let followers = cluster.ids().into_iter().filter(|&id| Some(id) != leader);
    let slowest = followers.max_by_key(|id| cluster.cx.defects.contains_key(id));
    let ms = cluster.cx.random.within(2_000, 12_000);
    cluster.freeze(slowest.expect("three voters have a follower"), ms);
    cluster.run_us(1_000 * (ms + 4_000))
}

/// Returns whether the shard is whole again.
pub fn lose_replica(cluster: &mut Cluster) -> Result<bool, Violation> {
    // One prompt follower is enough for a quick failover, even if the other wins the election.
    let is_promised = !has_prompt_follower(cluster) || cluster.cx.random.chance(500);
    if is_promised && !cluster.poll(60_000, |it| operator::status_is_zero(it))? {
        return Ok(false);
    }
    let (any, Some(leader)) = (cluster.any(), cluster.executing()) else { return Ok(false) };
    let lost = if cluster.cx.random.chance(750) { leader } else { any };
    let saves_work = cluster.cx.defects.values().filter(|&&it| it == Defect::SavesFail).count() < 2;
    let needs_snapshot = cluster.running().any(|it| it.replica.status().first_in_memory.0 > 1)
        && !cluster.cx.plan.durable;
    cluster.cx.coverage.count_if(is_promised, Situation::PromiseTested);
    cluster.wipe(lost);
    await_failover(cluster)?;
    cluster.cx.activities.fill(Activity::Idle);
    cluster.start(lost)?;
    let is_rebuilt = |it: &mut Cluster| {
        it.process(lost).is_some_and(|it| {
            let state = it.replica.database_state();
            operator::votes(&it.replica.status())
                && matches!(state, DatabaseState::Clean | DatabaseState::Speculative)
        })
    };
    // The Raft log is whole, but may be compacted before the replica is back.
    let is_demanded = saves_work || needs_snapshot;
    let is_whole = cluster.poll(if is_demanded { REBUILD_MS } else { 10_000 }, is_rebuilt)?;
    if is_demanded && !is_whole {
        Violation::new(IS_REBUILT, format!("p{lost}"))?;
    }
    cluster.cx.activities.fill(Activity::Busy);
    Ok(is_whole)
}

fn has_prompt_follower(cluster: &Cluster) -> bool {
    let mut followers = cluster.running().filter(|it| !it.host.is_executing());
    // A follower whose memory is full refuses entries, and the next leader needs it to commit.
    let ends: Vec<u64> = cluster.running().map(|it| it.replica.status().last.0).collect();
    cluster.cx.defects.values().all(|it| matches!(it, Defect::SlowReplay(_)))
        && ends.iter().all(|one| ends.iter().all(|other| one + IN_FLIGHT_ENTRIES >= *other))
        && operator::is_healthy(cluster)
        && cluster.ids().into_iter().all(|id| tolerates_crash(cluster, id))
        && cluster.running().all(|it| operator::votes(&it.replica.status()))
        && followers.any(|it| !cluster.cx.defects.contains_key(&it.id))
}

/// The usual failover is one election with a few round trips, and the cancellation of a save.
pub fn await_failover(cluster: &mut Cluster) -> Checked {
    let plan = &cluster.cx.plan;
    let usual_ms = plan.timing.election_ms + (12 * plan.latency_us + plan.table_us) / 1_000;
    let mut has_lagging_leader = false;
    let executes = cluster.poll(usual_ms + 3_000, |cluster| {
        let mut leaders = cluster.running().filter(|it| it.replica.role() == Role::Leader);
        has_lagging_leader |= leaders.any(|it| it.applier.longest_queue() > 50);
        cluster.executing().is_some()
    })?;
    cluster.cx.coverage.count_if(has_lagging_leader, Situation::LaggingLeader);
    if executes {
        return Ok(());
    }
    let queues: Vec<_> = cluster.running().map(|it| (it.id, it.applier.longest_queue())).collect();
    Violation::new(FAILS_OVER, format!("the processes and their queues are {queues:?}"))
}

/// A client sends a log that is too long to each new leader, which executes it first.
pub fn retry_refused_log(cluster: &mut Cluster) -> Checked {
    cluster.cx.plan.table_us = 3_000_000 / cluster.cx.plan.partitions as u64;
    operator::bootstrap(cluster)?;
    cluster.run_us(5_000_000)?;
    for _ in 0..5 {
        cluster.expect(SURVIVES_RETRIES, |it| it.executing().is_some())?;
        let leader = cluster.executing().expect("it executes");
        cluster.with(leader, |process, _| process.executor.intakes.refuse_next());
        cluster.cx.coverage.count(Situation::RetriedLog);
        cluster.expect("a refused log stops the host", |it| it.executing() != Some(leader))?;
    }
    cluster.expect(SURVIVES_RETRIES, |it| operator::is_healthy(it))?;
    operator::finish(cluster)
}

/// A replica is shut down, and its newest segment then loses its end.
pub fn cut_log_short(cluster: &mut Cluster) -> Checked {
    operator::bootstrap(cluster)?;
    let (id, ms) = (cluster.any(), cluster.cx.random.within(500, 8_000));
    cluster.run_us(1_000 * ms)?;
    cluster.disks[usize::from(id)].as_mut().expect("the shard is durable").close();
    cluster.kill(id);
    let disk = cluster.disks[usize::from(id)].as_mut().expect("the shard is durable");
    match disk.lose_tail(id, &mut cluster.cx.random) {
        Some(false) => return Violation::new(SHORT_LOG_IS_REFUSED, format!("p{id}")),
        Some(true) => cluster.cx.coverage.count(Situation::ShortLog),
        None => {}
    }
    cluster.wipe(id);
    cluster.start(id)?;
    operator::finish(cluster)
}
