//! The flow controller on a modelled path, with seeded capacities, delays and loads.

use std::collections::VecDeque;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::ids::{LogIndex, PartitionId, Time};
use crate::types::message::Credit;

const BOUNDS: WindowBounds = WindowBounds { min: 1 << 20, max: 256 << 20 };
const STEP_US: u64 = 1_000;

/// A bottleneck with an unlimited queue.
struct Path {
    flow: FlowController,
    bytes_per_s: u64,
    round_trip_us: u64,
    sync_us: u64,
    message_bytes: usize,
    now: u64,
    free_at: u64,
    /// When each append is acknowledged.
    acknowledgements: VecDeque<(u64, u64)>,
    last_index: u64,
}

impl Path {
    fn new(random: &mut SmallRng) -> Self {
        Self {
            flow: FlowController::default(),
            bytes_per_s: random.gen_range(20..200) * 1_000_000,
            round_trip_us: random.gen_range(10..300) * 1_000,
            message_bytes: random.gen_range(50_000..500_000),
            sync_us: 0,
            now: 0,
            free_at: 0,
            acknowledgements: VecDeque::new(),
            last_index: 0,
        }
    }

    fn product(&self) -> usize {
        (self.bytes_per_s * self.round_trip_us / 1_000_000) as usize
    }

    /// Offers up to `bytes_per_s` for a while, and returns the acknowledged rate.
    fn run(&mut self, duration_us: u64, bytes_per_s: u64) -> u64 {
        let (mut offered, mut acknowledged) = (0, 0);
        for _ in 0..duration_us / STEP_US {
            self.now += STEP_US;
            let (now, bytes) = (Time(self.now), self.message_bytes as u64);
            self.flow.tick(self.round_trip_us, now);
            while let Some(&(_, index)) = self.acknowledgements.front().filter(|it| it.0 <= now.0) {
                self.flow.acknowledged(LogIndex(index), now);
                self.acknowledgements.pop_front();
                acknowledged += bytes;
            }
            offered += bytes_per_s / (1_000_000 / STEP_US);
            while offered >= bytes && self.flow.may_send(BOUNDS) {
                offered -= bytes;
                self.last_index += 1;
                let index = LogIndex(self.last_index);
                self.flow.sent((index, index), self.message_bytes, BOUNDS, now);
                self.free_at = self.free_at.max(now.0) + bytes * 1_000_000 / self.bytes_per_s;
                let acknowledged_at = self.free_at + self.round_trip_us + self.sync_us;
                self.acknowledgements.push_back((acknowledged_at, index.0));
            }
            assert_eq!(
                self.status().in_flight_bytes,
                self.acknowledgements.len() * self.message_bytes
            );
        }
        acknowledged * 1_000_000 / duration_us
    }

    fn saturate(&mut self, round_trips: u64) -> u64 {
        self.run(round_trips * self.round_trip_us, 100 * self.bytes_per_s)
    }

    fn status(&self) -> FlowStatus {
        self.flow.status(true, BOUNDS, Time(self.now))
    }

    fn report(&mut self, bytes: u64, received: u64) {
        let credit = Some(Credit { bytes, received: LogIndex(received) });
        self.flow.reported(credit, false, BOUNDS, Time(self.now));
    }

    fn assert_window_fits(&self, seed: u64) {
        let (window, product) = (self.flow.window(BOUNDS), self.product());
        let upper = (9 * product + 8 * self.message_bytes).max(BOUNDS.min);
        assert!((2 * product..=upper).contains(&window), "seed {seed}: {window} for {product}");
    }
}

fn for_seeds(test: impl Fn(u64, Path, &mut SmallRng)) {
    for seed in 0..100 {
        let mut random = SmallRng::seed_from_u64(seed);
        test(seed, Path::new(&mut random), &mut random);
    }
}

#[test]
fn the_path_is_full_within_ten_round_trips_and_the_queue_stays_bounded() {
    for_seeds(|seed, mut path, _| {
        path.saturate(10);
        let rate = path.saturate(100);
        assert!(rate >= path.bytes_per_s * 95 / 100, "seed {seed}: {rate} of {}", path.bytes_per_s);
        path.assert_window_fits(seed);
    });
}

#[test]
fn an_idle_or_lightly_loaded_sender_keeps_its_window() {
    for_seeds(|seed, mut path, random| {
        path.saturate(20);
        path.run(10_000_000, 0);
        path.run(10_000_000, path.bytes_per_s / random.gen_range(5..50));
        path.assert_window_fits(seed);
    });
}

#[test]
fn the_window_follows_a_path_that_becomes_slower_or_faster() {
    for_seeds(|seed, mut path, random| {
        path.saturate(20);
        path.bytes_per_s = random.gen_range(20..200) * 1_000_000;
        path.run(20_000_000, 100 * path.bytes_per_s);
        path.assert_window_fits(seed);
    });
}

#[test]
fn a_burst_of_acknowledgements_after_a_retransmission_does_not_inflate_the_window() {
    for_seeds(|seed, mut path, random| {
        path.saturate(20);
        let until = path.now + random.gen_range(1..4) * path.round_trip_us;
        path.acknowledgements.iter_mut().for_each(|(at, _)| *at = until.max(*at));
        for _ in 0..10 {
            path.saturate(1);
            path.assert_window_fits(seed);
        }
    });
}

#[test]
fn credit_bounds_what_is_in_flight() {
    for_seeds(|seed, mut path, random| {
        let credit = random.gen_range(0..BOUNDS.min);
        path.report(credit as u64, 0);
        for _ in 0..20 {
            path.saturate(1);
            assert!(path.status().in_flight_bytes < credit + path.message_bytes, "seed {seed}");
        }
    });
}

#[test]
fn the_status_names_what_limits_the_flow() {
    let mut path = Path::new(&mut SmallRng::seed_from_u64(1));
    assert_eq!(path.status().limit, None);
    let mut limit_after = |offered, credit, has_arrived: bool| {
        path.run(5_000_000, offered);
        path.report(credit, if has_arrived { path.last_index } else { 0 });
        path.status().limit.unwrap().to_string()
    };
    assert_eq!(limit_after(1 << 32, 1 << 30, false), "network");
    assert_eq!(limit_after(1 << 32, 1 << 30, true), "follower_disk");
    assert_eq!(limit_after(100_000, 1 << 30, false), "nothing");
    assert_eq!(limit_after(1 << 32, 1_000, true), "follower_callbacks");
}

#[test]
fn a_snapshot_gets_the_rest_of_the_window_and_makes_it_grow() {
    let (mut flow, part) = (FlowController::default(), PartitionId(0));
    flow.tick(50_000, Time(0));
    assert_eq!(flow.snapshot_window(BOUNDS), BOUNDS.min);
    flow.sent_piece((1, (part, 1 << 20)), 1 << 20, BOUNDS, Time(0));
    flow.acknowledged_piece(1, part, 1 << 20, Time(50_000));
    assert_eq!(flow.snapshot_window(BOUNDS), 8 << 20);
    for (index, left) in [(1, 5 << 20), (2, 2 << 20), (3, 2 << 20)] {
        flow.sent((LogIndex(index), LogIndex(index)), 3 << 20, BOUNDS, Time(50_000));
        assert_eq!(flow.snapshot_window(BOUNDS), left);
    }
}

#[test]
fn a_saturated_path_is_close_behind_one_that_is_up_to_sixteen_times_as_fast() {
    let saturated = |bytes_per_s| {
        let mut path = Path { bytes_per_s, ..Path::new(&mut SmallRng::seed_from_u64(1)) };
        path.saturate(30);
        path.report(1 << 30, 0);
        path
    };
    let fastest = saturated(100_000_000);
    let is_close = |path: Path| path.flow.is_close_behind(&fastest.flow, Time(path.now));
    assert_eq!([9_000_000, 4_000_000].map(saturated).map(is_close), [true, false]);
}

#[test]
fn resent_entries_count_once() {
    let mut flow = FlowController::default();
    for (first, last) in [(1, 2), (3, 4), (5, 6), (3, 3)] {
        flow.sent((LogIndex(first), LogIndex(last)), 100, BOUNDS, Time(0));
    }
    assert_eq!(flow.status(true, BOUNDS, Time(0)).in_flight_bytes, 200);
}

/// Saturates two followers for a minute. `rates` gives their shares from the bytes that each has in
/// flight. Returns the bytes per second that each has acknowledged.
fn saturate_pair(sync_us: u64, rates: impl Fn([u64; 2]) -> [u64; 2]) -> [u64; 2] {
    let mut paths = [0, 1].map(|_| Path {
        round_trip_us: 50_000,
        sync_us,
        message_bytes: 286_000,
        ..Path::new(&mut SmallRng::seed_from_u64(0))
    });
    for _ in 0..60_000 {
        let rates = rates([0, 1].map(|it| paths[it].status().in_flight_bytes as u64 + 1));
        for (own, other) in [(0, 1), (1, 0)] {
            let now = Time(paths[own].now);
            let yields = paths[own].flow.should_yield_to(&paths[other].flow, BOUNDS, now);
            let path = &mut paths[own];
            path.flow.set_yielding(yields);
            path.bytes_per_s = rates[own];
            path.run(STEP_US, 1 << 40);
            let received = path.acknowledgements.iter().take_while(|it| it.0 <= path.now + sync_us);
            path.report(u64::MAX, received.last().map_or(0, |it| it.1));
        }
    }
    paths.map(|path| (path.last_index - path.acknowledgements.len() as u64) * 286_000 / 60)
}

#[test]
fn followers_behind_one_bottleneck_stay_together() {
    // The first follower has more connections, so TCP lets it have more in the shared queue.
    let [first, second] = saturate_pair(0, |[first, second]| {
        let queued = [first.min(60_000_000), second.min(40_000_000)];
        queued.map(|own| 800_000_000 * own / (queued[0] + queued[1]))
    });
    assert!(first.abs_diff(second) < first / 50 && second > 360_000_000, "{first}, {second}");
}

#[test]
fn a_slower_follower_does_not_slow_down_one_with_a_path_of_its_own() {
    for slower in [40_000_000, 250_000_000, 380_000_000] {
        let [first, _] = saturate_pair(40_000, |_| [400_000_000, slower]);
        assert!(first > 390_000_000, "{first} beside {slower}");
    }
}

#[test]
fn nobody_yields_to_a_follower_that_has_stopped_acknowledging() {
    let [mut ahead, mut behind] = [100_000_000, 70_000_000].map(|bytes_per_s| Path {
        bytes_per_s,
        round_trip_us: 50_000,
        ..Path::new(&mut SmallRng::seed_from_u64(0))
    });
    for path in [&mut ahead, &mut behind] {
        path.saturate(100);
        path.report(u64::MAX, 0);
    }
    let yields_after = |us| ahead.flow.should_yield_to(&behind.flow, BOUNDS, Time(ahead.now + us));
    assert!(yields_after(0) && !yields_after(200_000));
}
