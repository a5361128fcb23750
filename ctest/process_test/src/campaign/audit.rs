//! The checks after each round: all replicas have delivered the same logs, no delivered log has
//! disappeared, and every accepted log has arrived unless a fault of its process explains the loss.

use std::fs;

use mako_raft::shard::report::{Partition, Report};
use rustix::time::{clock_gettime, ClockId};

use crate::node::checker::{
    check_complete, check_history, check_no_hole, check_survival, lost_logs,
};
use crate::node::history::{Callback, History, Violation};
use crate::node::Cluster;

/// A log commits within this time even on a busy machine, so an older one must survive a fault.
const IN_FLIGHT_US: i64 = 500_000;
/// A deposed leader learns of its successor within this time after the fault has ended.
const UNAWARE_US: i64 = 2_000_000;
const NOT_YET: i64 = i64::MAX;

/// The clock of the hosts' records.
pub fn now_us() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000 + now.tv_nsec / 1_000
}

/// The sum of a counter over all partitions.
pub fn total(report: &Report, counter: fn(&Partition) -> u64) -> u64 {
    report.partitions.iter().map(counter).sum()
}

/// A process, and the number of its incarnation.
type Incarnation = (usize, usize);

/// A period in which a process may have had no contact with a majority.
struct Window {
    /// `None` for all, including those that start during the period.
    victim: Option<Incarnation>,
    began_us: i64,
    ended_us: i64,
}

/// When a lost log was accepted. Both values are negative if that was during the fault.
pub struct Loss {
    pub before_fault_us: i64,
    pub after_fault_us: i64,
}

#[derive(Default)]
pub struct Findings {
    /// Delivered on every replica since the start of the shard.
    pub logs: usize,
    /// The times at which a process was told that it leads.
    pub elections_us: Vec<i64>,
    /// Since the previous check.
    pub losses: Vec<Loss>,
    /// The counters of the running incarnations.
    pub reported_lost: u64,
    pub reported_refused: u64,
}

#[derive(Default)]
pub struct Audit {
    windows: Vec<Window>,
    /// The incarnations that have ended since the previous check.
    ended: Vec<Incarnation>,
    checked_us: i64,
}

impl Audit {
    pub fn allow_losses(&mut self, victim: Option<Incarnation>, began_us: i64) {
        self.windows.push(Window { victim, began_us, ended_us: NOT_YET });
    }

    pub fn forbid_losses(&mut self, ended_us: i64) {
        for window in &mut self.windows {
            window.ended_us = window.ended_us.min(ended_us);
        }
    }

    pub fn note_end(&mut self, incarnation: Incarnation) {
        self.ended.push(incarnation);
    }

    /// The shard must be idle and have converged.
    pub fn check(&mut self, cluster: &Cluster, reports: &[Report]) -> Findings {
        let running = cluster.histories(&cluster.everyone());
        check_complete(&running).unwrap();
        let now = &running[0];
        let mut findings = Findings { logs: now.total(), ..Findings::default() };
        for (i, (history, report)) in running.iter().zip(reports).enumerate() {
            let missing =
                self.check_losses((i, cluster.incarnation(i)), history, now, &mut findings);
            check_counters(history, report, missing);
            findings.reported_lost += total(report, |it| it.lost);
            findings.reported_refused += total(report, |it| it.refused);
        }
        for &(i, incarnation) in &self.ended {
            let history = cluster.history_of(i, incarnation);
            check_history(&history).unwrap();
            check_survival(&history, now).unwrap();
            self.check_losses((i, incarnation), &history, now, &mut findings);
        }
        // The running replicas have all of these logs, and a long campaign must not fill the disk.
        for (i, incarnation) in self.ended.drain(..) {
            fs::remove_file(cluster[i].record_file(incarnation)).unwrap();
        }
        self.checked_us = now_us();
        findings
    }

    /// Returns the number of logs that the incarnation accepted and `now` lacks.
    fn check_losses(
        &self,
        incarnation: Incarnation,
        history: &History,
        now: &History,
        findings: &mut Findings,
    ) -> u64 {
        check_no_hole(history, now).unwrap();
        let won = history.elections.iter().filter(|it| it.code == 1);
        findings.elections_us.extend(won.map(|it| it.micros.cast_signed()));
        let lost = lost_logs(history, now);
        for log in &lost {
            let accepted_us = log.micros.cast_signed();
            let Some(loss) = self.explain(incarnation, accepted_us) else {
                panic!(
                    "{} lost log {} of submitter {}, and no fault explains the loss",
                    history.replica, log.sequence, log.submitter
                )
            };
            if accepted_us >= self.checked_us {
                findings.losses.push(loss);
            }
        }
        lost.len() as u64
    }

    /// Relates a loss to the nearest of the faults that explain it.
    pub fn explain(&self, incarnation: Incarnation, accepted_us: i64) -> Option<Loss> {
        self.windows
            .iter()
            .filter(|window| window.victim.is_none_or(|it| it == incarnation))
            .map(|it| Loss {
                before_fault_us: it.began_us - accepted_us,
                after_fault_us: accepted_us - it.ended_us,
            })
            .filter(|it| it.before_fault_us <= IN_FLIGHT_US && it.after_fault_us <= UNAWARE_US)
            .min_by_key(|it| it.before_fault_us.max(it.after_fault_us).max(0))
    }

    /// A violation in a single record, which may be the cause if a round fails before its checks.
    pub fn find_violation(&self, cluster: &Cluster) -> Option<Violation> {
        let running = (0..cluster.size()).map(|i| (i, cluster.incarnation(i)));
        self.ended.iter().copied().chain(running).find_map(|(i, incarnation)| {
            let record = fs::read_to_string(cluster[i].record_file(incarnation)).ok()?;
            // The process may be writing the last line.
            let (complete, _) = record.rsplit_once('\n')?;
            History::parse(cluster[i].name(), complete).and_then(|it| check_history(&it)).err()
        })
    }
}

/// Checks that the status accounts for every submitted log, and admits every loss.
fn check_counters(history: &History, report: &Report, missing: u64) {
    let calls = history.calls.values().flatten();
    let delivered = calls.filter(|it| it.callback == Callback::Leader).count() as u64;
    let name = &history.replica;
    assert_eq!(
        total(report, |it| it.submitted),
        delivered + total(report, |it| it.refused + it.lost + it.outstanding),
        "{name} has delivered {delivered} of its own logs, and reports {:?}",
        report.partitions
    );
    let lost = total(report, |it| it.lost);
    assert!(missing <= lost, "{name} reports {lost} lost logs, but {missing} are missing");
}
