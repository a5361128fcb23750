//! What TLS adds to a transfer of all leaders, which replaces every channel of a cluster.
//!
//! Two clusters differ only in TLS, and take turns. The load of the one that waits is stopped.

use std::time::{Duration, Instant};

use crate::shard::{Plan, Shard, Storage};
use crate::shards::{self, Shards};

const PAIRS: usize = 21;
/// No further pair begins after this time.
const DURATION_MAX: Duration = Duration::from_secs(80);
/// New leaders delay a transfer until they have served this long, which must not be measured.
const SERVE_FIRST_US: u64 = 1_000_000;
const RATIO_MAX: f64 = 1.5;
const FIGURES: [&str; 4] = [
    "from the command until both shards serve",
    "longest gap between acknowledgements",
    "CPU time of the library's threads",
    "CPU time of the handshake threads",
];

type Sample = [Duration; FIGURES.len()];

pub fn run(plan: Plan) {
    let began = Instant::now();
    // Every transaction needs a channel, and a worker that waits for one holds back the watermark.
    let plan = shards::plan(plan).partitions(24).rate(2).knobs("cross_percent=100");
    let plan = plan.storage(Storage::Memory).unset(&["log_memory_bytes", "queue_bytes"]);
    let mut clusters = [Shards::create(&plan, 2), Shards::create_beside(&plan, 2..4, "secure")];
    secure(&clusters[1]);
    for shards in &mut clusters {
        shards.start_all();
        shards.settle();
    }
    let mut pairs = Vec::new();
    while pairs.is_empty() || pairs.len() < PAIRS && began.elapsed() < DURATION_MAX {
        let (mut pair, first) = ([Sample::default(); 2], pairs.len() % 2);
        for side in [first, 1 - first] {
            pair[side] = transfer(&mut clusters[side]);
        }
        pairs.push(pair);
    }
    print(&pairs);
}

fn secure(shards: &Shards) {
    shards.tool("certs -f cluster.yml", 0);
    let certs = shards[0].path("certs").display().to_string();
    shards.append_settings(|number| {
        let own = format!("{certs}/shard{number}");
        format!(
            "  tls:\n    ca: {own}/ca.pem\n    cert: {own}/{{process}}.pem\n    key: \
             {own}/{{process}}.key\n    cluster_ca: {certs}/cluster-ca.pem\n"
        )
    });
}

fn transfer(shards: &mut Shards) -> Sample {
    shards.iter_mut().for_each(|shard| shard.start_load());
    let (from, epoch, loaded_us) = (shards.await_region(), shards.epoch(), shards::now_us());
    shards.wait_for("the load to be served", || {
        let is_ready = |it: &Shard| {
            let due_us = it[from].get("first_served_us") + SERVE_FIRST_US;
            it[from].get("last_served_us") > loaded_us.max(due_us)
        };
        shards.iter().all(is_ready).then_some(())
    });
    for shard in shards.iter() {
        shard[from].tell("forget_gaps=1");
    }
    let cpu_time = |threads| shards.replicas().map(|it| it.cpu_time(threads)).sum::<Duration>();
    let cpu_times = || ["mako-raft", "mako-raft-tls"].map(cpu_time);
    let (to, before, began_us) = ((from + 1) % 3, cpu_times(), shards::now_us());
    shards.tool(&format!("transfer -f cluster.yml --to {}", shards[0][to].name()), 0);
    let total = Duration::from_micros(shards.await_service(epoch) - began_us);
    let (after, gap) = (cpu_times(), Duration::from_micros(shards.longest_gap_us(from, to)));
    assert_eq!(shards.settle(), shards.money());
    [total, gap, after[0] - before[0], after[1] - before[1]]
}

fn print(pairs: &[[Sample; 2]]) {
    let title = format!("medians of {} pairs (ms)", pairs.len());
    println!("{title:42} {:>8} {:>8}  ratio in a pair (quartiles)", "plain", "TLS");
    for (figure, what) in FIGURES.iter().enumerate() {
        let times = || pairs.iter().map(|pair| pair.map(|it| it[figure].as_secs_f64() * 1e3));
        let [plain, secure] = [0, 1].map(|side| quartiles(times().map(|it| it[side]))[1]);
        print!("{what:42} {plain:8.1} {secure:8.1}");
        if plain > 0.0 {
            let [low, median, high] = quartiles(times().map(|[plain, secure]| secure / plain));
            print!("  {median:.2} ({low:.2} to {high:.2})");
        }
        println!();
    }
    println!("The goal is a ratio of at most {RATIO_MAX} in the first row.");
}

fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[quarter * values.len() / 4])
}
