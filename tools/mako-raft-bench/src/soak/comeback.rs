//! kill -9 of a follower under load, its return when the others' logs no longer reach back to their
//! start, and kill -9 of the other follower a second later. Then nothing is committed without the one
//! that returned.

use std::time::{Duration, Instant};

use crate::cell::{Cell, Pace};
use crate::clock;
use crate::cluster::{self, own_program, Cluster, ReplicaProcess};
use crate::words::Words;

use super::gaps::Gaps;

/// The load: 100 MB/s.
pub const LOG_BYTES: usize = 64 << 10;
const LOGS_PER_S: f64 = 1_526.0;
const LOG_MEMORY_BYTES: u64 = 64 << 20;
/// The log is full, and cut, when so much has been delivered. That takes half a second,
const FILL_BYTES: u64 = 2 * LOG_MEMORY_BYTES;
const FILL_WITHIN: Duration = Duration::from_secs(30);
/// of which this is a part.
const FILL_STEP_MS: u64 = 100;
const FILL_OUTSTANDING: u64 = 64;
/// The load runs so long before the first kill,
const LOAD_MS: u64 = 200;
/// the follower is away for so long,
const AWAY_MS: u64 = 300;
/// has so long to vote and acknowledge again before the other one is killed,
const BACK_MS: u64 = 1_000;
/// and the load goes on for so long.
const ALONE_MS: u64 = 1_000;
/// One look at what the leader has delivered.
const LOOK_EVERY_US: u64 = 1_000;
/// Beyond the load's end: what was accepted has to come back.
const DONE_WITHIN: Duration = Duration::from_secs(10);

/// What happened.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ComeBack {
    /// For how long the leader delivered nothing at most: behind the kill of the first follower, behind
    /// its return, and behind the kill of the other one.
    pub gaps_ms: [f64; 3],
    /// The longest time from when a log was due until it was delivered.
    pub slowest_ms: f64,
}

/// Logs of [`LOG_BYTES`] at a rate, and so little memory for them that they are cut within seconds.
pub fn with_a_short_log(rate: f64) -> Cell {
    Cell {
        log_bytes: LOG_BYTES,
        partitions: 1,
        pace: Pace::Open { rate },
        log_memory_bytes: LOG_MEMORY_BYTES,
        durable: None,
        preload: None,
    }
}

/// One return to a fresh cluster.
///
/// # Errors
/// The shard did not survive, or the follower got all logs, so that nothing was shown.
pub fn measure() -> Result<ComeBack, String> {
    let cell = with_a_short_log(LOGS_PER_S);
    let mut cluster = Cluster::start(&own_program()?, &cell)?;
    drive(&mut cluster, &cell).map_err(|what| cluster.explain(what))
}

fn drive(cluster: &mut Cluster, cell: &Cell) -> Result<ComeBack, String> {
    fill(&mut cluster.replicas[0])?;
    let begin = clock::now_ns();
    let end = behind(begin, LOAD_MS + AWAY_MS + BACK_MS + ALONE_MS);
    let span = format!("begin={begin} end={end}");
    cluster.replicas[0].order(&format!("timeline {span} every_us={LOOK_EVERY_US}"))?;
    cluster.replicas[0].order(&format!("load {} {span}", cell.load_words()))?;
    clock::sleep_until(behind(begin, LOAD_MS));
    let killed = clock::now_ns();
    cluster.replicas[2].kill();
    clock::sleep_until(behind(killed, AWAY_MS));
    let returned = clock::now_ns();
    cluster.replicas[2].start_again()?;
    clock::sleep_until(behind(returned, BACK_MS));
    let alone = clock::now_ns();
    cluster.replicas[1].kill();

    let leader = &cluster.replicas[0];
    let timeline = leader.expect("timeline", DONE_WITHIN)?;
    let loaded = leader
        .expect("loaded", DONE_WITHIN)
        .map_err(|what| format!("{what}: the shard did not commit with the restarted follower"))?;
    if cluster.replicas[2].ask("state", cluster::ANSWER_WITHIN)?.get::<u8>("witness")? == 0 {
        return Err(
            "the restarted follower received all logs, so the Raft log was not compacted".into()
        );
    }
    let gap_ms = |from_ns: u64, to_ns: u64| {
        longest_gap_ms(&timeline, from_ns.saturating_sub(begin), to_ns.saturating_sub(begin))
    };
    Ok(ComeBack {
        gaps_ms: [gap_ms(killed, returned)?, gap_ms(returned, alone)?, gap_ms(alone, end)?],
        slowest_ms: loaded.get::<u64>("max")? as f64 / 1e6,
    })
}

fn behind(at_ns: u64, ms: u64) -> u64 {
    at_ns + ms * 1_000_000
}

/// Submits until the log in memory has been cut; these logs are not timed.
fn fill(leader: &mut ReplicaProcess) -> Result<(), String> {
    let deadline = Instant::now() + FILL_WITHIN;
    let load = format!("load size={LOG_BYTES} outstanding={FILL_OUTSTANDING} begin={}", u64::MAX);
    while Instant::now() < deadline {
        leader.order(&format!("{load} end={}", behind(clock::now_ns(), FILL_STEP_MS)))?;
        leader.expect("loaded", FILL_WITHIN)?;
        let delivered: u64 = leader.ask("state", cluster::ANSWER_WITHIN)?.get("delivered")?;
        if delivered * LOG_BYTES as u64 >= FILL_BYTES {
            return Ok(());
        }
    }
    Err(format!("{FILL_BYTES} B were not delivered within {} s", FILL_WITHIN.as_secs()))
}

/// The longest time without a delivery in a part of a timeline; from its begin, in nanoseconds.
fn longest_gap_ms(timeline: &Words, from_ns: u64, to_ns: u64) -> Result<f64, String> {
    let (at_us, delivered) = (timeline.numbers("at_us")?, timeline.numbers("delivered")?);
    let looks = at_us.iter().map(|us| (us * 1e3) as u64).zip(delivered);
    let mut gaps = Gaps::new(from_ns);
    for (at_ns, count) in looks.filter(|(at_ns, _)| (from_ns..=to_ns).contains(at_ns)) {
        gaps.look(at_ns, count as u64);
    }
    Ok(gaps.longest_ms())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_in_the_part_of_the_timeline_in_which_it_was() {
        let timeline =
            Words::parse("timeline at_us=0,1000,2000,9000,10000,14000 delivered=1,2,3,4,5,5");
        let gap = |from_ms: u64, to_ms: u64| {
            longest_gap_ms(&timeline, from_ms * 1_000_000, to_ms * 1_000_000)
        };
        assert_eq!((gap(0, 2), gap(2, 10), gap(10, 14)), (Ok(1.0), Ok(7.0), Ok(4.0)));
    }
}
