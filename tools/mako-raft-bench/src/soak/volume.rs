//! A shard in memory lives for long under load: its log is cut all the time, while followers are killed and
//! return, or stand still. Every log comes back, and memory stays flat.

use std::time::Duration;

use crate::cell::Cell;
use crate::cluster::{self, own_program, Cluster};
use crate::{clock, usage};

use super::comeback::{with_a_short_log, LOG_BYTES};
use super::progress::Progress;

/// The load: 40 MB/s, 144 GB in an hour.
const LOGS_PER_S: f64 = 610.0;
/// How long a fault lasts. The others' log is cut meanwhile where that is longer than the log: 1.7 s.
const FAULTS_MS: [u64; 4] = [100, 700, 2_000, 4_000];
/// Then whoever was struck votes and acknowledges again before the next fault, which strikes the other one.
const CALM_MS: u64 = 1_500;
/// The leader delivers more within this, whatever happens to one follower: `raft.slow_member_ms`, and a busy machine.
const PROGRESS_WITHIN_MS: u64 = 15_000;
/// Beyond the load's end: what was accepted has to come back.
const DONE_WITHIN: Duration = Duration::from_secs(60);
/// Log and queues are full by then.
const WARMUP_ROUNDS: usize = 8;
/// By so much memory may differ between the first third of the rounds and the last.
const GROWTH_MAX: f64 = 1.1;

/// What an hour, or less, was like.
#[derive(Clone, Debug, Default)]
pub struct Soaked {
    /// Submitted, and delivered by the leader.
    pub gigabytes: f64,
    /// How often a follower was killed.
    pub kills: usize,
    /// How often one stood still.
    pub pauses: usize,
    /// The longest time for which the leader was seen to deliver nothing.
    pub longest_gap_ms: f64,
    /// Of the three processes together, in MiB: the middle of the first third of the rounds, and of the last.
    pub memory_mib: (f64, f64),
}

/// One shard for so many minutes.
///
/// # Errors
/// A log did not come back, the shard stood still, or memory grew.
pub fn measure(minutes: f64) -> Result<Soaked, String> {
    let cell = with_a_short_log(LOGS_PER_S);
    let mut cluster = Cluster::start(&own_program()?, &cell)?;
    drive(&mut cluster, &cell, minutes).map_err(|what| cluster.explain(what))
}

fn drive(cluster: &mut Cluster, cell: &Cell, minutes: f64) -> Result<Soaked, String> {
    let begin = clock::now_ns();
    let end = begin + (minutes * 60e9) as u64;
    cluster.replicas[0].order(&format!("load {} begin={begin} end={end}", cell.load_words()))?;
    let (mut soaked, mut memory) = (Soaked::default(), Vec::new());
    let round_ms = FAULTS_MS.iter().sum::<u64>() / FAULTS_MS.len() as u64 + CALM_MS;
    let mut progress = Progress::new((minutes * 60e3 / round_ms as f64) as usize);
    for (round, fault_ms) in FAULTS_MS.into_iter().cycle().enumerate() {
        if clock::now_ns() + (fault_ms + CALM_MS) * 1_000_000 >= end {
            break;
        }
        progress.step(&format!("round {}", round + 1));
        let struck = 1 + round % 2;
        // Of four rounds two kill, and each follower meets both.
        if round / 2 % 2 == 0 {
            cluster.replicas[struck].kill();
            soaked.kills += 1;
            watch(cluster, fault_ms, &mut soaked)?;
            cluster.replicas[struck].start_again()?;
        } else {
            let stopped = cluster.stop(struck)?;
            soaked.pauses += 1;
            watch(cluster, fault_ms, &mut soaked)?;
            drop(stopped);
        }
        watch(cluster, CALM_MS, &mut soaked)?;
        let resident: u64 =
            cluster.replicas.iter().map(|replica| usage::resident_kib(replica.id())).sum();
        memory.push(resident as f64 / 1024.0);
    }
    let within = DONE_WITHIN + Duration::from_nanos(end.saturating_sub(clock::now_ns()));
    let submitted: u64 = cluster.replicas[0].expect("loaded", within)?.get("submitted")?;
    cluster.wait_delivered(&[0], submitted, DONE_WITHIN)?;
    soaked.gigabytes = submitted as f64 * LOG_BYTES as f64 / 1e9;
    soaked.memory_mib = thirds(&memory)
        .ok_or("the run is too short to judge memory use; run it for at least 2 minutes")?;
    match soaked.memory_mib {
        (first, last) if last > first * GROWTH_MAX => {
            Err(format!("memory grew from {first:.0} to {last:.0} MiB"))
        }
        _ => Ok(soaked),
    }
}

/// Looks for `ms` whether the leader goes on.
fn watch(cluster: &mut Cluster, ms: u64, soaked: &mut Soaked) -> Result<(), String> {
    let end = clock::now_ns() + ms * 1_000_000;
    let leader = &mut cluster.replicas[0];
    let mut delivered: u64 = leader.ask("state", cluster::ANSWER_WITHIN)?.get("delivered")?;
    let mut since = clock::now_ns();
    while clock::now_ns() < end {
        std::thread::sleep(cluster::LOOK_EVERY);
        let now: u64 = leader.ask("state", cluster::ANSWER_WITHIN)?.get("delivered")?;
        let gap_ms = (clock::now_ns() - since) as f64 / 1e6;
        if now > delivered {
            soaked.longest_gap_ms = soaked.longest_gap_ms.max(gap_ms);
            (delivered, since) = (now, clock::now_ns());
        } else if gap_ms > PROGRESS_WITHIN_MS as f64 {
            return Err(format!("the leader has delivered nothing for {gap_ms:.0} ms"));
        }
    }
    Ok(())
}

/// The middle of the first third and of the last one, behind the warm-up.
fn thirds(memory: &[f64]) -> Option<(f64, f64)> {
    let settled = memory.get(WARMUP_ROUNDS..)?;
    let third = settled.len() / 3;
    let middle = |part: &[f64]| {
        let mut part = part.to_vec();
        part.sort_by(f64::total_cmp);
        part.get(part.len() / 2).copied()
    };
    Some((middle(&settled[..third])?, middle(&settled[settled.len() - third..])?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_compared_between_the_first_third_and_the_last() {
        let mut memory = vec![9.0; WARMUP_ROUNDS];
        assert_eq!(thirds(&memory), None);
        memory.extend([1.0, 2.0, 3.0, 7.0, 7.0, 7.0, 4.0, 6.0, 5.0]);
        assert_eq!(thirds(&memory), Some((2.0, 5.0)));
    }
}
