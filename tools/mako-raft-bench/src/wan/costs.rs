//! What each replica spends on a committed gigabyte.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::figures::Spread;

use super::resources::ThreadUsage;
use super::sample::Sample;

pub const HEADER: &str = "| cell | replica | CPU s | GB written | GB read | GB sent | GB received \
                          | syncs of the log | CPU s by thread |\n|---|---|---|---|---|---|---|---|---|\n";
/// A group of threads with fewer CPU seconds per GB is not shown.
const SHOWN_SECONDS_MIN: f64 = 0.01;

/// Seconds, gigabytes and counts for each committed GB.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReplicaCost {
    cpu: f64,
    written: f64,
    read: f64,
    sent: f64,
    received: f64,
    syncs: f64,
    threads: BTreeMap<String, f64>,
}

/// A sample with the threads of each replica, which are too expensive to read for every sample.
pub struct Reading {
    pub sample: Sample,
    pub threads: Vec<ThreadUsage>,
}

impl Reading {
    /// The cost of each replica. It is empty if nothing was committed.
    pub fn costs_since(&self, earlier: &Self) -> Vec<ReplicaCost> {
        let megabytes = self.sample.committed_mb() - earlier.sample.committed_mb();
        if megabytes <= 0.0 {
            return Vec::new();
        }
        let per_gb = |amount: f64| amount * 1e3 / megabytes;
        let cost = |i: usize| {
            let (now, then) = (&self.sample.replicas[i], &earlier.sample.replicas[i]);
            let cpu = now.usage.cpu_seconds - then.usage.cpu_seconds;
            let mut threads = self.threads[i].groups_since(&earlier.threads[i]);
            threads.insert("ended".into(), (cpu - threads.values().sum::<f64>()).max(0.0));
            ReplicaCost {
                cpu: per_gb(cpu),
                written: (now.usage.written_mb - then.usage.written_mb) / megabytes,
                read: (now.usage.read_mb - then.usage.read_mb) / megabytes,
                sent: (now.usage.sent_mb - then.usage.sent_mb) / megabytes,
                received: (now.usage.received_mb - then.usage.received_mb) / megabytes,
                syncs: per_gb((now.state.syncs - then.state.syncs) as f64),
                threads: threads.into_iter().map(|(name, cpu)| (name, per_gb(cpu))).collect(),
            }
        };
        (0..self.threads.len()).map(cost).collect()
    }
}

/// The columns of [`HEADER`] after the replica, with the medians of its `runs`.
pub fn columns(runs: &[&ReplicaCost]) -> String {
    let median = |value: &dyn Fn(&ReplicaCost) -> f64| {
        Spread::of(runs.iter().copied().map(value).collect()).unwrap_or_default().median
    };
    let names: BTreeSet<_> = runs.iter().flat_map(|it| it.threads.keys()).collect();
    let mut threads: Vec<_> = names
        .into_iter()
        .map(|name| (name, median(&|it| it.threads.get(name).copied().unwrap_or(0.0))))
        .filter(|&(_, cpu)| cpu >= SHOWN_SECONDS_MIN)
        .collect();
    threads.sort_by(|a, b| b.1.total_cmp(&a.1));
    let threads: Vec<_> = threads.iter().map(|(name, cpu)| format!("{name} {cpu:.2}")).collect();
    format!(
        "{:.2} | {:.2} | {:.2} | {:.2} | {:.2} | {:.0} | {}",
        median(&|it| it.cpu),
        median(&|it| it.written),
        median(&|it| it.read),
        median(&|it| it.sent),
        median(&|it| it.received),
        median(&|it| it.syncs),
        threads.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::super::sample::ReplicaSample;
    use super::*;

    /// Each step commits 2 GB.
    fn reading(steps: u32, threads: &[(u32, &str, f64)]) -> Reading {
        let (mut replica, factor) = (ReplicaSample::default(), f64::from(steps));
        replica.state.delivered = (6_988 * steps).into();
        replica.state.syncs = (500 * steps).into();
        replica.usage.cpu_seconds = 5.0 * factor;
        replica.usage.written_mb = 2_500.0 * factor;
        replica.usage.sent_mb = 4_000.0 * factor;
        let threads = threads.iter().map(|&(id, name, cpu)| (id, name.to_owned(), cpu)).collect();
        Reading {
            sample: Sample { replicas: vec![replica], ..Sample::default() },
            threads: vec![threads],
        }
    }

    #[test]
    fn costs_are_per_gigabyte_and_include_threads_that_began_or_ended() {
        let before =
            reading(1, &[(1, "mako-raft-log0", 1.0), (2, "mako-raft-p0", 1.0), (3, "scan", 3.0)]);
        let after = reading(
            2,
            &[(1, "mako-raft-log0", 4.0), (2, "mako-raft-p0", 2.0), (4, "mako-raft-p23", 0.4)],
        );
        assert_eq!(
            columns(&[&after.costs_since(&before)[0]]),
            "2.50 | 1.25 | 0.00 | 2.00 | 0.00 | 250 | log 1.50, callbacks 0.70, ended 0.30"
        );
        assert!(after.costs_since(&after).is_empty());
    }
}
