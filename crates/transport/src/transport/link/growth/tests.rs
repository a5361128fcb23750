//! The controller on a model of a path: fixed windows, a bottleneck, and a queue before it.

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

struct Model {
    growth: Growth,
    open: usize,
    open_max: usize,
    sent_bytes: u64,
    now_ms: u64,
    round_trip_ms: u64,
    window_kb: u64,
    queue_ms_max: u64,
}

impl Model {
    fn new() -> Self {
        Self {
            growth: Growth::new(32),
            open: 0,
            open_max: usize::MAX,
            sent_bytes: 0,
            now_ms: 0,
            round_trip_ms: 50,
            window_kb: 4_000,
            queue_ms_max: 1_000,
        }
    }

    /// Runs for a minute. Returns the median of the connections in use. Rates are in MB/s.
    fn run(&mut self, capacity: u64, offered: impl Fn(u64) -> u64) -> usize {
        self.run_for(60_000, capacity, offered)
    }

    fn run_for(&mut self, ms: u64, capacity: u64, offered: impl Fn(u64) -> u64) -> usize {
        let mut used = Vec::new();
        for _ in 0..ms {
            self.now_ms += 1;
            let (round_trip_ms, offered) = (self.round_trip_ms, offered(self.now_ms));
            let in_use = self.open.min(self.growth.target());
            let windows_kb = in_use as u64 * self.window_kb;
            let rate = (windows_kb / round_trip_ms).min(capacity).min(offered);
            let is_starved = rate < offered && in_use > 0;
            let delay_ms = if is_starved { windows_kb / capacity } else { 0 };
            let delay_ms = delay_ms.clamp(round_trip_ms, round_trip_ms + self.queue_ms_max);
            self.sent_bytes += rate * 1_000;
            let load = Load {
                connections: self.open,
                is_starved,
                sent_bytes: self.sent_bytes,
                retransmissions: 0,
                tcp_round_trip_us: Some(delay_ms * 1_000),
                round_trip_ms,
            };
            let more = self.growth.request(load, Time(self.now_ms * 1_000));
            for _ in 0..more.min(self.open_max - self.open) {
                self.growth.arrived();
                self.open += 1;
            }
            used.push(in_use);
        }
        used.sort_unstable();
        used[used.len() / 2]
    }
}

fn saturated(_: u64) -> u64 {
    u64::MAX
}

#[test]
fn a_light_load_and_short_bursts_need_one_connection() {
    assert_eq!(Model::new().run(600, |_| 20), 1);
    assert_eq!(Model::new().run(600, |now| u64::from(now % 100 < 30) * 1_000), 1);
}

#[test]
fn short_breaks_in_a_backlog_do_not_keep_a_link_small() {
    assert!(Model::new().run(600, |now| now % 40 * 1_000) >= BUSY_MIN);
}

#[test]
fn a_saturated_link_follows_the_capacity_in_both_directions() {
    let mut model = Model::new();
    for capacity in [1_600, 400, 25, 800] {
        // A pause from the previous capacity may last for half of the first minute.
        model.run(capacity, saturated);
        let (used, needed) = (model.run(capacity, saturated), capacity as usize / 80);
        assert!((needed..=BUSY_MIN.max(needed * 8 / 5)).contains(&used), "{used} for {capacity}");
    }
}

#[test]
fn small_windows_after_packet_loss_get_all_connections() {
    assert_eq!(Model { window_kb: 300, ..Model::new() }.run(600, saturated), 32);
}

#[test]
fn connections_that_add_nothing_are_given_up_even_without_a_queue() {
    assert_eq!(Model { queue_ms_max: 0, ..Model::new() }.run(300, saturated), BUSY_MIN);
}

#[test]
fn a_longer_route_is_not_mistaken_for_a_queue() {
    let mut model = Model::new();
    model.run(400, saturated);
    model.round_trip_ms = 150;
    let used = model.run(400, saturated);
    assert!((15..=24).contains(&used), "{used}");
}

#[test]
fn a_cpu_that_recovers_during_a_trial_is_not_mistaken_for_a_longer_route() {
    let mut model = Model::new();
    model.run(150, |_| 20);
    while model.growth.trial.is_none() {
        model.run_for(1, 150, saturated);
    }
    let used = model.run(450, saturated);
    assert_eq!(used, BUSY_MIN);
}

#[test]
fn refused_connections_are_requested_again_only_while_the_link_is_busy() {
    let mut model = Model { open_max: 2, ..Model::new() };
    assert_eq!(model.run(600, saturated), 2);
    model.run(600, |_| 20);
    model.open_max = usize::MAX;
    assert_eq!(model.run(600, |_| 20), 2);
    assert!(model.run(600, saturated) >= BUSY_MIN);
}

#[test]
fn no_trial_begins_while_connections_are_still_being_dialled() {
    let mut growth = Growth::new(32);
    for now_ms in 0..RETRY_MS {
        let load = Load {
            connections: 1,
            is_starved: true,
            sent_bytes: now_ms * 80_000,
            retransmissions: 0,
            tcp_round_trip_us: Some(50_000),
            round_trip_ms: 50,
        };
        growth.request(load, Time(now_ms * 1_000));
        assert_eq!(growth.target(), if now_ms < 50 { 1 } else { BUSY_MIN }, "{now_ms} ms");
    }
}

/// Flows that share 25 MB/s equally, and whose queue rises and falls as cubic's does.
fn connections_beside_one_flow(queue_ms_max: u64) -> Vec<usize> {
    let (mut growth, mut open, mut sent_bytes) = (Growth::new(32), 0, 0);
    let step = |now_ms: u64| {
        let in_use = open.min(growth.target());
        // Slow start overshoots, so the first measurement is low and the first trial succeeds.
        let capacity = if now_ms < 800 { 11_000 } else { 25_000 };
        sent_bytes += capacity * in_use as u64 / (in_use as u64 + 1);
        let peak_ms = 50 + if now_ms < 100 { 0 } else { queue_ms_max };
        let drop_ms = peak_ms * 3 * (4_000_u64.saturating_sub(now_ms % 8_000)) / 40_000;
        let load = Load {
            connections: open,
            is_starved: in_use > 0,
            sent_bytes,
            retransmissions: now_ms / 8_000,
            tcp_round_trip_us: Some((peak_ms - drop_ms).max(50) * 1_000),
            round_trip_ms: 50,
        };
        for _ in 0..growth.request(load, Time(now_ms * 1_000)) {
            growth.arrived();
            open += 1;
        }
        in_use
    };
    (1..120_000).map(step).collect()
}

#[test]
fn a_link_that_one_connection_fills_leaves_other_traffic_its_share() {
    for queue_ms_max in [12, 50, 100] {
        let used = connections_beside_one_flow(queue_ms_max);
        assert_eq!(used[10_000..].iter().max(), Some(&1), "a queue of {queue_ms_max} ms");
    }
}

#[test]
fn a_lossy_path_gets_its_connections_back_after_its_route_has_become_longer() {
    let mut model = Model { window_kb: 300, ..Model::new() };
    model.run(600, saturated);
    model.round_trip_ms = 150;
    model.run(600, saturated);
    assert_eq!(model.run(600, saturated), 32);
}

/// Random loss limits each connection to about `window_kb`, and a busy CPU adds up to `noise_ms` to
/// the round trip. Returns the mean of the connections in use, to which the rate is proportional.
fn connections_under_loss(round_trip_ms: u64, window_kb: u64, noise_ms: u64, seed: u64) -> u64 {
    let (mut growth, mut random) = (Growth::new(32), SmallRng::seed_from_u64(seed));
    let (mut open, mut sent_bytes, mut window_percent, mut delay_ms) = (0, 0, 100, round_trip_ms);
    let step = |now_ms: u64| {
        if now_ms.is_multiple_of(100) {
            window_percent = random.gen_range(80..=120);
            delay_ms = round_trip_ms + random.gen_range(noise_ms / 2..=noise_ms);
        }
        let in_use = open.min(growth.target()) as u64;
        sent_bytes += 5 * in_use * window_kb * 10 * window_percent / delay_ms;
        let load = Load {
            connections: open,
            is_starved: in_use > 0,
            sent_bytes,
            retransmissions: now_ms / 300,
            tcp_round_trip_us: Some(delay_ms * 1_000),
            round_trip_ms,
        };
        for _ in 0..growth.request(load, Time(now_ms * 1_000)) {
            growth.arrived();
            open += 1;
        }
        in_use
    };
    let used: Vec<u64> = (5..200_000).step_by(5).map(step).skip(4_000).collect();
    used.iter().sum::<u64>() / used.len() as u64
}

#[test]
fn a_noisy_round_trip_does_not_cost_a_lossy_path_its_connections() {
    for round_trip_ms in [10, 40, 80, 150] {
        for window_kb in [20, 100, 300, 700] {
            for noise_ms in [0, 10, 30, 60] {
                for seed in 0..3 {
                    let used = connections_under_loss(round_trip_ms, window_kb, noise_ms, seed);
                    let case = (round_trip_ms, window_kb, noise_ms, seed);
                    assert!(used >= 29, "{used} connections for {case:?}");
                }
            }
        }
    }
}

/// The rate before a reduction is then the CPU's, and so does not show what the reduction has cost.
#[test]
fn a_lossy_path_grows_soon_after_the_cpu_has_stopped_limiting_it() {
    for (cpu_rate, seed) in [20, 50, 80].into_iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
        let (mut growth, mut random) = (Growth::new(32), SmallRng::seed_from_u64(seed));
        let (mut open, mut sent_bytes, mut rate_each) = (0, 0, 12);
        for now_ms in 1..10_000_u64 {
            if now_ms.is_multiple_of(200) {
                rate_each = random.gen_range(9..=15);
            }
            let is_busy = (300..6_000).contains(&now_ms);
            let rate = open.min(growth.target()) as u64 * rate_each;
            sent_bytes += 1_000 * if is_busy { rate.min(cpu_rate) } else { rate };
            let load = Load {
                connections: open,
                is_starved: open > 0,
                sent_bytes,
                retransmissions: now_ms / 300,
                tcp_round_trip_us: Some(if is_busy { 65_000 } else { 40_000 }),
                round_trip_ms: 40,
            };
            for _ in 0..growth.request(load, Time(now_ms * 1_000)) {
                growth.arrived();
                open += 1;
            }
        }
        assert_eq!(growth.target(), 32, "{cpu_rate} MB/s, seed {seed}");
    }
}
