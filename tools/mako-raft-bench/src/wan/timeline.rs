//! The text of the timeline: one row for each quarter second, and the replicas' messages under it.

use serde_json::Value;

use super::commits::{Commits, STEP_SECONDS};
use super::resources::ProcessUsage;
use super::sample::{ReplicaSample, Sample};
use super::shard::PROCESSES;

pub const HEADER: &str = "     s     MB  MB/s  p50 ms  p99 ms  gap ms lag MB |longest sync ms \
                          |   written MB/s |      sent MB/s |          CPU % | emu idle steal  faults peak MB";
pub const LINKS_HEADER: &str =
    "  | per link: connections, round trip ms, in flight/window MB, limit";

/// Time counts from `origin`. The columns between bars have one value for each replica.
pub fn row(origin: f64, previous: &Sample, latest: &Sample, commits: &Commits) -> String {
    let period = previous.at..latest.at;
    let ms = |value: Option<f64>| value.map_or("-".into(), |ms| format!("{ms:.1}"));
    let each = |value: &dyn Fn(&ReplicaSample, &ReplicaSample) -> f64| {
        let pairs = latest.replicas.iter().zip(&previous.replicas);
        pairs.map(|(now, then)| format!("{:5.0}", value(now, then))).collect::<Vec<_>>().concat()
    };
    let rates = |total: fn(&ProcessUsage) -> f64| {
        each(&|now, then| (total(&now.usage) - total(&then.usage)) / STEP_SECONDS)
    };
    format!(
        "{:6.2} {:6.0} {:5.0} {:>7} {:>7} {:>7} {:6.0} |{:>15} |{:>15} |{:>15} |{:>15} |{:4.0} {:4.0} {:5.0} {:7} {:7.0}",
        latest.at - origin,
        latest.committed_mb(),
        commits.mb_per_s(&period),
        ms(commits.latency_ms(&period, 50)),
        ms(commits.latency_ms(&period, 99)),
        ms(commits.longest_gap_ms(&period)),
        latest.follower_lag_mb(),
        each(&|now, _| now.state.longest_sync_ms),
        rates(|usage| usage.written_mb),
        rates(|usage| usage.sent_mb),
        rates(|usage| 100.0 * usage.cpu_seconds),
        100.0 * (latest.emulator.cpu_seconds - previous.emulator.cpu_seconds) / STEP_SECONDS,
        latest.machine.idle_percent_since(previous.machine),
        latest.machine.stolen_percent_since(previous.machine),
        latest.page_faults() - previous.page_faults(),
        latest.peak_mb(),
    )
}

/// The columns for one link in the leader's status.
pub fn link(link: &Value) -> String {
    let number = |key: &str| link[key].as_f64().unwrap_or(0.0);
    format!(
        "  | {:2} {:3.0} {:3.0}/{:<3.0} {:9}",
        number("connections"),
        number("round_trip_seconds") * 1e3,
        number("in_flight_bytes") / 1e6,
        number("window_bytes") / 1e6,
        link["limited_by"].as_str().unwrap_or("-"),
    )
}

pub fn messages(sample: &Sample) -> impl Iterator<Item = String> + '_ {
    sample.replicas.iter().flat_map(|replica| {
        replica.messages.iter().map(|line| format!("       # {}: {line}", PROCESSES[replica.host]))
    })
}
