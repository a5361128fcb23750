use std::collections::VecDeque;

use super::window::INITIAL;
use super::*;
use crate::ids::{LogIndex, PartitionId, Slot, Time};

const P: PartitionId = PartitionId(0);
const OTHER: PartitionId = PartitionId(1);
const COMMAND_BYTES: u64 = 30;
const REPORT_MS: u64 = 50;
const BLOCKED: u64 = u64::MAX >> 32;

/// A host whose cost follows the number of commands in a log.
#[derive(Default)]
struct Host {
    command_us: u64,
    /// The commands of each committed log, and its entry.
    queue: VecDeque<(u64, u64)>,
    spent_us: u64,
    slot: u64,
}

impl Host {
    fn run_one_ms(&mut self) {
        self.spent_us = if self.command_us == BLOCKED { 0 } else { self.spent_us + 1_000 };
        while let Some(&(commands, _)) = self.queue.front() {
            let Some(left) = self.spent_us.checked_sub(commands * self.command_us) else { return };
            (self.spent_us, self.slot) = (left, self.slot + 1);
            self.queue.pop_front();
        }
        self.spent_us = 0;
    }

    fn delivered(&self, commit: u64) -> LogIndex {
        LogIndex(self.queue.front().map_or(commit, |&(_, index)| index - 1))
    }

    fn backlog_ms(&self) -> u64 {
        self.queue.iter().map(|&(commands, _)| commands).sum::<u64>() * self.command_us / 1_000
    }
}

/// A leader and a follower in steps of a millisecond, each of which makes one entry.
struct Model {
    pressure: Pressure,
    view: View,
    hosts: [Host; 2],
    accepted: Amount,
    /// The number of logs in each uncommitted entry, and the commands in each of them.
    in_flight: VecDeque<(u64, u64)>,
    commit: u64,
}

impl Model {
    fn new(command_us: [u64; 2], round_trip_ms: u64) -> Self {
        let delay_ms = round_trip_ms + REPORT_MS + 10;
        Self {
            pressure: Pressure::new(&[P], 1_000, 0),
            view: View {
                now: Time(0),
                is_announced: true,
                delivered: LogIndex(0),
                stalled_ms: 0,
                saved_bytes: None,
                is_hashing: false,
                successor: Some(Successor {
                    delivered: LogIndex(0),
                    delay_ms,
                    could_be_elected: true,
                }),
                log_memory_bytes: 1 << 30,
            },
            hosts: command_us.map(|command_us| Host { command_us, ..Host::default() }),
            accepted: Amount::default(),
            in_flight: (0..round_trip_ms).map(|_| (0, 0)).collect(),
            commit: 0,
        }
    }

    /// Offers `logs` of `commands` in each millisecond. Returns how many were accepted, and the
    /// longest backlog.
    fn run(&mut self, ms: u64, logs: u64, commands: u64) -> (u64, u64) {
        let (before, mut longest_ms) = (self.accepted.logs, 0);
        for step in 0..ms {
            self.apply();
            self.submit(logs, commands);
            if step.is_multiple_of(REPORT_MS) {
                longest_ms = self.hosts.iter().map(Host::backlog_ms).fold(longest_ms, u64::max);
            }
        }
        (self.accepted.logs - before, longest_ms)
    }

    fn apply(&mut self) {
        let Self { pressure, view, hosts, commit, .. } = self;
        let (logs, commands) = self.in_flight.pop_front().unwrap();
        (view.now, *commit) = (view.now.plus_millis(1), *commit + logs.min(1));
        pressure.tick(1);
        pressure.decided(P, logs as u32, LogIndex(*commit), view.now);
        for host in &mut *hosts {
            host.run_one_ms();
            host.queue.extend((0..logs).map(|_| (commands, *commit)));
        }
        view.delivered = hosts[0].delivered(*commit);
        if view.now.0.is_multiple_of(1_000 * REPORT_MS) {
            view.successor.as_mut().unwrap().delivered = hosts[1].delivered(*commit);
        }
        pressure.update(view, |_| (Slot(hosts[0].slot), hosts[0].queue.len() as u64), |_| Some(P));
    }

    fn submit(&mut self, offered: u64, commands: u64) {
        let (allowance, mut logs) = (self.pressure.allowance(P).unwrap(), 0);
        let bytes = (commands * COMMAND_BYTES) as usize;
        while logs < offered && allowance.admits(self.accepted, || 0) {
            (self.accepted, logs) = (self.accepted.plus(Amount::one_log(bytes)), logs + 1);
        }
        self.pressure.submitted(P, logs as u32, logs as usize * bytes, self.view.now);
        self.in_flight.push_back((logs, commands));
    }
}

#[test]
fn a_burst_on_a_cold_shard_keeps_the_slowest_host_busy_with_a_short_backlog() {
    for command_us in [[1_000, 1_000], [1_000, 1], [1, 1_000], [900, 1_000]] {
        for round_trip_ms in [1, 50, 300] {
            let mut model = Model::new(command_us, round_trip_ms);
            let (_, first_ms) = model.run(5_000, 100_000, 1);
            let (logs, later_ms) = model.run(20_000, 100_000, 1);
            let case = format!("{command_us:?}, {round_trip_ms}: {logs}, {first_ms}, {later_ms}");
            assert!(first_ms.max(later_ms) <= 1_500 + 3 * round_trip_ms, "{case}");
            assert!(logs >= 18_000, "{case}");
        }
    }
}

#[test]
fn logs_that_grow_or_shrink_do_not_lengthen_the_backlog() {
    let mut model = Model::new([1_000; 2], 1);
    for commands in [256, 1, 256, 16, 1] {
        let (logs, longest_ms) = model.run(10_000, 1_000, commands);
        assert!(
            longest_ms <= 1_600 && logs * commands >= 8_000,
            "{commands}: {logs}, {longest_ms}"
        );
    }
}

#[test]
fn a_light_load_of_cheap_logs_does_not_open_the_window_for_a_burst_of_slow_ones() {
    let mut model = Model::new([1; 2], 1);
    assert_eq!(model.run(10_000, 1, 1).0, 10_000);
    model.hosts[0].command_us = 1_000;
    assert!(model.run(5_000, 100_000, 1).1 <= 1_200);
}

#[test]
fn a_cheap_host_is_not_throttled_at_any_distance() {
    for round_trip_ms in [1, 50, 300] {
        let mut model = Model::new([1; 2], round_trip_ms);
        model.run(6 * (round_trip_ms + REPORT_MS), 100, 1);
        assert_eq!(model.run(2_000, 100, 1).0, 200_000, "{round_trip_ms}");
    }
}

#[test]
fn the_window_narrows_to_single_logs_and_widens_again() {
    let mut model = Model::new([900_000; 2], 1);
    model.run(INITIAL.logs * 900, 10, 1);
    let (logs, longest_ms) = model.run(18_000, 10, 1);
    assert!(logs >= 18 && longest_ms <= 1_800, "{logs}, {longest_ms}");
    (model.hosts[0].command_us, model.hosts[1].command_us) = (1, 1);
    model.run(1_500, 10, 1);
    assert_eq!(model.run(1_000, 10, 1).0, 10_000);
}

#[test]
fn a_blocked_host_lifts_the_window_and_its_next_batch_does_not_wait() {
    let mut model = Model::new([BLOCKED, 1], 1);
    assert_eq!(model.run(1_000, 100, 1).0, INITIAL.logs);
    model.run(10, 0, 1);
    assert_eq!(model.run(1, 5_000, 1).0, 5_000);
    model.run(60_000, 0, 1);
    model.hosts[0].command_us = 1;
    model.run(100, 0, 1);
    assert_eq!(model.run(1, 5_000, 1).0, 5_000);
}

#[test]
fn a_save_that_makes_progress_does_not_lift_the_window() {
    let mut model = Model::new([BLOCKED, 1], 1);
    for bytes in 0..10 {
        model.view.saved_bytes = Some(bytes);
        model.run(500, 100, 1);
    }
    assert_eq!(model.accepted.logs, INITIAL.logs);
}

#[test]
fn a_blocked_follower_is_given_up_and_then_catches_up_while_the_shard_continues() {
    let mut model = Model::new([1, BLOCKED], 1);
    model.run(3_100, 2, 1);
    assert_eq!(model.run(5_000, 2, 1).0, 10_000);
    model.hosts[1].command_us = 1_000;
    model.run(1_000, 2, 1);
    for _ in 0..25 {
        assert!(model.run(1_000, 2, 1).0 >= 400 && model.pressure.waits_for_successor());
    }
    assert!(model.hosts[1].backlog_ms() <= 1_500);
}

#[test]
fn a_follower_that_could_not_be_elected_does_not_count() {
    let mut model = Model::new([1, 1_000], 1);
    model.view.successor.as_mut().unwrap().could_be_elected = false;
    assert_eq!(model.run(2_000, 10, 1).0, 20_000);
}

#[test]
fn each_leadership_begins_with_the_initial_window() {
    let mut model = Model::new([1; 2], 50);
    model.run(1_000, 100, 1);
    model.pressure.reset();
    assert_eq!(model.run(40, 100, 1).0, INITIAL.logs);
    assert!(model.run(1_000, 100, 1).0 > 50_000);
}

#[test]
fn followers_that_pause_do_not_stop_a_cheap_host() {
    let mut model = Model::new([1; 2], 1);
    model.run(1_000, 10, 1);
    model.hosts[1].command_us = BLOCKED;
    for step in 0..50 {
        assert!(model.run(100, 10, 1).0 >= 50, "{step}");
    }
}

#[test]
fn the_window_follows_the_cost_after_a_long_overload_with_many_entries() {
    let mut model = Model::new([500, 1], 1);
    model.pressure = Pressure::new(&[P], 4_000, 0);
    model.run(60_000, 3, 1);
    model.hosts[0].command_us = 1_000;
    model.run(20_000, 3, 1);
    assert!(model.hosts[0].backlog_ms() <= 4_400, "{}", model.hosts[0].backlog_ms());
}

#[test]
fn a_pause_of_a_slow_host_widens_the_window_gradually() {
    let mut model = Model::new([1_000, 1], 1);
    model.run(5_000, 100, 1);
    model.hosts[0].command_us = BLOCKED;
    assert!((500..1_500).contains(&model.run(1_900, 100, 1).0));
    assert!(model.run(5_000, 100, 1).0 > 50_000);
}

#[test]
fn a_digest_does_not_lift_the_window_but_lets_no_submitter_time_out() {
    let mut model = Model::new([BLOCKED, 1], 1);
    model.view.is_hashing = true;
    assert_eq!(model.run(9_000, 100, 1).0, INITIAL.logs);
    assert_eq!(model.run(9_000, 100, 1).0, INITIAL.logs);
    model.view.is_hashing = false;
    assert_eq!(model.run(500, 100, 1).0, 0);
}

#[test]
fn a_digest_lets_no_submitter_of_long_logs_time_out() {
    let mut model = Model::new([BLOCKED, 1], 1);
    model.view.is_hashing = true;
    for _ in 0..2 {
        assert_eq!(model.run(9_000, 1, 40_000).0, 4);
    }
}

#[test]
fn without_commits_the_window_widens_only_before_the_announcement() {
    for (is_announced, factor) in [(false, 32), (true, 1)] {
        let mut model = Model::new([1; 2], 10_000);
        model.view.is_announced = is_announced;
        assert_eq!(model.run(5_500, 100, 1).0, factor * INITIAL.logs);
    }
}

#[test]
fn a_late_follower_narrows_only_the_partition_that_has_delayed_it() {
    let (mut pressure, mut view) =
        (Pressure::new(&[P, OTHER], 1_000, 0), Model::new([1; 2], 1).view);
    let owner = |index: LogIndex| Some([P, OTHER][index.0 as usize - 1]);
    for (partition, index) in [(P, 1), (OTHER, 2)] {
        pressure.submitted(partition, 1, 10, view.now);
        pressure.decided(partition, 1, LogIndex(index), view.now);
    }
    view.delivered = LogIndex(2);
    for (ms, delivered) in [(1, 0), (1_000, 0), (2_000, 2)] {
        view.now = Time(0).plus_millis(ms);
        view.successor.as_mut().unwrap().delivered = LogIndex(delivered);
        pressure.update(&view, |_| (Slot(1), 0), owner);
    }
    let windows = [P, OTHER].map(|it| pressure.allowance(it).unwrap().limit.logs - 1);
    assert_eq!(windows, [1, INITIAL.logs]);
}

#[test]
fn excess_receipts_count_only_against_the_queue_of_their_partition() {
    let mut pressure = Pressure::new(&[P, OTHER], 0, 100);
    let view = View { log_memory_bytes: 2_000, ..Model::new([1; 2], 1).view };
    pressure.submitted(P, 15, 1_600, view.now);
    pressure.decided(P, 15, LogIndex(1), view.now);
    pressure.update(&view, |it| (Slot(0), if it == P { 15 } else { 0 }), |_| None);
    let allowances = [P, OTHER].map(|it| pressure.allowance(it).unwrap());
    assert_eq!(
        allowances.map(|it| (it.limit, it.excess_bytes)),
        [(Amount::MAX, 500), (Amount::MAX, 0)]
    );
}
