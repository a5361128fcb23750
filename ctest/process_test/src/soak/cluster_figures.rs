//! The figures of a cluster in docs/performance.md. The regions are 50 ms apart.

use std::time::{Duration, Instant};

use crate::bank;
use crate::network::Network;
use crate::shard::{Plan, Replica, Storage};
use crate::shards::{self, now_us, Shards};

const RUNS: usize = 5;
/// Each latency and each CPU time is measured for this long.
const WINDOW: Duration = Duration::from_secs(3);
/// Neither it nor its status port is a port of the cluster.
const SINGLE_PORT: u16 = 5_500;
/// The names of the library's threads begin with this.
const LIBRARY_THREADS: &str = "mako-raft";

pub fn run(plan: Plan) {
    Network::start().set_links(50, 0);
    let plan = shards::plan(plan).storage(Storage::Memory).knobs("tick_ms=2 eager=1");
    let plan = plan.unset(&["election_ms", "log_memory_bytes", "queue_bytes"]);
    println!("{:58} {:>8} {:>8}", "", "median", "worst");
    measure_changes(&plan);
    measure_latency(&plan);
    measure_cpu(&plan.partitions(24).knobs("tick_ms=10").rate(2));
}

fn print(what: &str, mut values: Vec<f64>) {
    values.sort_by(f64::total_cmp);
    println!("{what:58} {:8.1} {:8.1}", values[values.len() / 2], values[values.len() - 1]);
}

fn milliseconds(microseconds: u64) -> f64 {
    Duration::from_micros(microseconds).as_secs_f64() * 1e3
}

fn measure_changes(plan: &Plan) {
    let mut shards = Shards::start(plan, 3);
    for (what, victims) in [("kill of one leader", 1), ("kill of a region", 3)] {
        let mut measure = |_| {
            let (region, epoch, killed_us) = (shards.await_region(), shards.epoch(), now_us());
            shards[..victims].iter_mut().for_each(|shard| shard[region].kill());
            let served_us = shards.await_service(epoch);
            shards.start_all();
            milliseconds(served_us - killed_us)
        };
        print(
            &format!("{what}, until every shard serves (ms)"),
            (0..RUNS).map(&mut measure).collect(),
        );
    }
    let losses = || shards.total("dropped") + shards.total("undone");
    let before = losses();
    let measure = |_| {
        let (from, epoch) = (shards.await_region(), shards.epoch());
        let to = (from + 1) % 3;
        shards.tool(&format!("transfer -f cluster.yml --to {}", shards[0][to].name()), 0);
        shards.await_service(epoch);
        milliseconds(shards.longest_gap_us(from, to))
    };
    print("transfer of all leaders: longest gap (ms)", (0..RUNS).map(measure).collect());
    assert_eq!(losses(), before, "a planned change has dropped transfers");
    shards.audit();
}

fn measure_latency(plan: &Plan) {
    let (shards, single) =
        (Shards::start(plan, 2), plan.clone().with_first_port(SINGLE_PORT).start());
    bank::await_transfers(&single, 100);
    let leaders = [&shards[0][shards.await_region()], &single[single.leader()]];
    let take = || leaders.map(|it| it.tell("measure_latency=1")["latency_us"].as_u64().unwrap());
    take();
    let measure = |_| {
        std::thread::sleep(WINDOW);
        take().map(milliseconds).into()
    };
    let (in_cluster, alone) = (0..RUNS).map(measure).unzip::<_, _, Vec<_>, Vec<_>>();
    print("acknowledgement in a cluster, p50 (ms)", in_cluster);
    print("acknowledgement in a single shard, p50 (ms)", alone);
}

/// A single shard with the same load has everything but the reports and the releases.
fn measure_cpu(plan: &Plan) {
    let mut shards = Shards::start(plan, 10);
    let single = plan.clone().with_first_port(SINGLE_PORT).start();
    let region = shards.await_region();
    let leaders = [&shards[0][region], &single[single.leader()]];
    let measure = |_| {
        let (began, before) = (Instant::now(), leaders.map(|it| it.cpu_time(LIBRARY_THREADS)));
        std::thread::sleep(WINDOW);
        let share = |i: usize| {
            (leaders[i].cpu_time(LIBRARY_THREADS) - before[i]).div_duration_f64(began.elapsed())
        };
        100.0 * (share(0) - share(1))
    };
    print(
        "ten shards: a leader's CPU beyond a single shard's (%)",
        (0..RUNS).map(measure).collect(),
    );
    shards.settle();
    let entries =
        || shards.replicas().map(|it: &Replica| it.part(|it| it.replica).last_index).sum::<u64>();
    std::thread::sleep(WINDOW);
    let before = entries();
    std::thread::sleep(WINDOW);
    println!("ten idle shards: {} new entries in {WINDOW:?}", entries() - before);
}
