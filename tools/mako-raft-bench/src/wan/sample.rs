//! The counters of all processes at one moment, and the figures between two such moments.

use super::commits::LOG_MB;
use super::messages::Events;
use super::metric::{Metric, Run};
use super::replica::ReplicaState;
use super::resources::{MachineUsage, ProcessUsage};
use super::shard::PROCESSES;

#[derive(Clone, Debug, Default)]
pub struct ReplicaSample {
    pub host: usize,
    pub state: ReplicaState,
    pub usage: ProcessUsage,
    /// Since the previous sample.
    pub messages: Vec<String>,
    pub events: Events,
}

#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// When the sample was due. Each replica's state has the time of its answer.
    pub at: f64,
    /// The running replicas.
    pub replicas: Vec<ReplicaSample>,
    pub emulator: ProcessUsage,
    pub machine: MachineUsage,
}

impl Sample {
    pub fn leader(&self) -> Option<&ReplicaSample> {
        self.replicas.iter().find(|replica| replica.state.leads)
    }

    pub fn has_step_down(&self) -> bool {
        self.replicas.iter().any(|replica| replica.state.step_downs > 0)
    }

    pub fn committed_mb(&self) -> f64 {
        self.delivered_mb().fold(0.0, f64::max)
    }

    pub fn follower_lag_mb(&self) -> f64 {
        self.committed_mb() - self.delivered_mb().fold(f64::INFINITY, f64::min)
    }

    fn delivered_mb(&self) -> impl Iterator<Item = f64> + '_ {
        self.replicas.iter().map(|replica| replica.state.delivered as f64 * LOG_MB)
    }

    pub fn page_faults(&self) -> f64 {
        self.replicas.iter().map(|replica| replica.usage.page_faults).sum()
    }

    pub fn peak_mb(&self) -> f64 {
        self.replicas.iter().map(|replica| replica.usage.peak_mb).fold(0.0, f64::max)
    }

    pub fn has_begun_save(&self) -> bool {
        self.replicas.iter().any(|replica| replica.events.saves_begun > 0)
    }

    /// A process that has stored fewer than `snapshots`, or has not compacted its Raft log since `earlier`.
    pub fn not_compacted_since(&self, earlier: &Sample, snapshots: u32) -> Option<&'static str> {
        let (replica, _) = self.replicas.iter().zip(&earlier.replicas).find(|(now, then)| {
            now.events.snapshots < snapshots || now.events.compactions == then.events.compactions
        })?;
        Some(PROCESSES[replica.host])
    }

    /// Rates and costs since `earlier`, which must have the same replicas.
    pub fn figures_since(&self, earlier: &Sample) -> Run {
        let mut run = Run::default();
        let gigabytes = (self.committed_mb() - earlier.committed_mb()) / 1e3;
        let (mut slowest, mut follower_cpu) = (f64::INFINITY, 0.0);
        for (now, then) in self.replicas.iter().zip(&earlier.replicas) {
            let logs = now.state.delivered.saturating_sub(then.state.delivered);
            let rate = logs as f64 * LOG_MB / (now.state.at - then.state.at);
            let cpu = (now.usage.cpu_seconds - then.usage.cpu_seconds) / gigabytes;
            slowest = slowest.min(rate);
            if now.state.leads {
                run.set(Metric::Committed, rate);
                run.set(Metric::LeaderCpu, cpu);
            } else {
                follower_cpu += cpu;
            }
        }
        let emulator_seconds = self.emulator.cpu_seconds - earlier.emulator.cpu_seconds;
        run.set(Metric::Throughput, slowest);
        run.set(Metric::FollowerCpu, follower_cpu);
        run.set(Metric::EmulatorCpu, emulator_seconds / gigabytes);
        run.set(Metric::Idle, self.machine.idle_percent_since(earlier.machine));
        run.set(Metric::Steal, self.machine.stolen_percent_since(earlier.machine));
        run.set(Metric::FollowerLag, self.follower_lag_mb());
        run
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delivered logs and CPU seconds of each replica. Host 1 leads.
    fn sample(at: f64, replicas: [(u64, f64); 3], emulator_seconds: f64) -> Sample {
        let usage = |cpu_seconds| ProcessUsage { cpu_seconds, ..ProcessUsage::default() };
        let replicas = replicas.into_iter().enumerate().map(|(host, (delivered, cpu))| {
            let state = ReplicaState { at, delivered, leads: host == 1, ..ReplicaState::default() };
            ReplicaSample { host, state, usage: usage(cpu), ..ReplicaSample::default() }
        });
        Sample {
            at,
            replicas: replicas.collect(),
            emulator: usage(emulator_seconds),
            ..Sample::default()
        }
    }

    #[test]
    fn every_replica_needs_a_snapshot_and_a_new_compaction() {
        let with = |counts: [(u32, u32); 3]| {
            let mut sample = sample(0.0, [(0, 0.0); 3], 0.0);
            for (replica, (snapshots, compactions)) in sample.replicas.iter_mut().zip(counts) {
                replica.events = Events { snapshots, compactions, saves_begun: 0 };
            }
            sample
        };
        let earlier = with([(0, 0), (0, 0), (1, 1)]);
        let missing = |counts| with(counts).not_compacted_since(&earlier, 1);
        assert_eq!(missing([(1, 1), (0, 1), (1, 2)]), Some("p1"));
        assert_eq!(missing([(1, 1), (1, 1), (2, 1)]), Some("p2"));
        assert_eq!(missing([(1, 1), (1, 1), (1, 2)]), None);
        assert_eq!(with([(2, 1), (1, 1), (2, 2)]).not_compacted_since(&earlier, 2), Some("p1"));
    }

    #[test]
    fn throughput_is_that_of_the_slowest_replica_and_costs_are_per_committed_gigabyte() {
        // 6,988 logs are 2 GB.
        let before = sample(10.0, [(100, 1.0); 3], 1.0);
        let after = sample(14.0, [(7_000, 2.0), (7_088, 5.0), (3_594, 3.0)], 2.0);
        assert_eq!(
            after.figures_since(&before).to_string(),
            "throughput 250 MB/s, committed 500 MB/s, follower lag 1000 MB, leader CPU 2.00 s/GB, \
             followers' CPU 1.50 s/GB, emulator CPU 0.50 s/GB"
        );
    }
}
