//! Views on every replica, through faults. `model.rs` checks what they have read.
//!
//! The program is `ctest/mako_history/views.cc` on the stand-in, with AddressSanitizer. To run a build
//! of it on Mako instead, set `MAKO_VIEWS` to that program.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;

use super::stand_in::create_cluster;
use crate::harness::{programs, wait};
use crate::terminals::{others, Terminals, ALL};

mod model;

cases! {
    views_equal_a_model_through_faults,
    views_equal_a_model_in_a_cluster,
}

fn views_equal_a_model_through_faults() {
    let shard = Terminals::create();
    shard.configure(3, 2);
    run(&mut [shard]);
}

fn views_equal_a_model_in_a_cluster() {
    run(&mut create_cluster::<2>(3));
}

fn run(shards: &mut [Terminals]) {
    let records = shards[0].path("records.txt");
    for shard in &mut *shards {
        shard.set_timeout(Duration::from_secs(120));
        shard.set("MAKO_RAFT_ELECTION_MS", 1000);
        shard.set("MAKO_RAFT_BUSY_POLL_US", 0);
        shard.set("MAKO_RAFT_PREFERRED_LEADER", "none");
        shard.set("MAKO_RAFT_LOG_DISK_BYTES", "1 MiB");
        shard.set("MAKO_RAFT_LOG_MEMORY_BYTES", "1 MiB");
        shard.set("MAKO_RAFT_SLOW_MEMBER_MS", 1000);
        shard.set("ASAN_OPTIONS", "detect_leaks=0");
        ALL.into_iter().for_each(|i| start(shard, i, &records));
    }
    await_views(shards);

    shards[0].tool("transfer --to p1");
    await_views(shards);

    let frozen = leader(&shards[0]);
    shards[0][frozen].signal(Signal::STOP);
    shards[0].await_any(&others(frozen), "executes");
    shards[0][frozen].signal(Signal::CONT);
    await_views(shards);

    // A follower misses a compaction, and loads a snapshot over its open views. Its sockets
    // buffer a few megabytes of entries, so that takes several compactions.
    let [frozen, saver] = others(leader(&shards[0]));
    let saves = |shard: &Terminals| shard[saver].log().matches("compacted the log").count();
    shards[0][frozen].signal(Signal::STOP);
    let before = saves(&shards[0]);
    wait::until("compactions", shards[0].timeout(), || saves(&shards[0]) >= before + 8);
    shards[0][frozen].signal(Signal::CONT);
    shards[0].await_log(frozen, "the view has ended: the replica has replaced its database");
    await_views(shards);

    // One follower saves with its views open, and the other is rebuilt from that live scan.
    let [saver, wiped] = others(leader(&shards[0]));
    shards[0].tool(&format!("snapshot -P {}", shards[0][saver].name()));
    shards[0][saver].kill();
    start(&mut shards[0], saver, &records);
    await_views(shards);
    shards[0][wiped].kill();
    fs::remove_dir_all(shards[0].data_dir(wiped)).unwrap();
    start(&mut shards[0], wiped, &records);
    await_views(shards);

    for _ in 0..2 {
        let killed = leader(&shards[0]);
        shards[0][killed].kill();
        start(&mut shards[0], killed, &records);
        await_views(shards);
    }

    for shard in &*shards {
        ALL.into_iter().for_each(|i| shard.send(i, "stop"));
    }
    for shard in &*shards {
        let mut stopped = 0;
        wait::until("both workers to stop", shard.timeout(), || {
            stopped += ALL
                .into_iter()
                .flat_map(|i| shard.take_lines(i))
                .filter(|it| it == "stopped")
                .count();
            stopped >= 2
        });
    }
    await_views(shards);
    shards.iter_mut().for_each(Terminals::shut_down_all);
    let (views, transactions) = model::check(&fs::read_to_string(records).unwrap(), shards.len());
    println!("{views} reads of views agree with {transactions} durable transactions");
    assert!(views > 500 && transactions > 500);
}

fn start(shard: &mut Terminals, i: usize, records: &Path) {
    let program =
        std::env::var_os("MAKO_VIEWS").map_or_else(|| programs::path("mako_views"), PathBuf::from);
    // Older sanitizers fail with the address space randomisation of newer kernels.
    let mut command = shard.command(i, "sh");
    command.args([
        "-c",
        r#"setarch -R true 2>/dev/null && exec setarch -R "$0" "$@" || exec "$0" "$@""#,
    ]);
    command.arg(program).args([shard[i].name(), "shard.yml"]).arg(records);
    command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(i));
    shard[i].start(&command);
}

/// Waits until the shards are healthy, and every replica has read further views.
fn await_views(shards: &[Terminals]) {
    for shard in shards {
        shard.tool("status --wait 30");
        for i in ALL {
            shard.take_lines(i).for_each(drop);
        }
        for i in ALL {
            (0..20).for_each(|_| shard.await_line(i, "read"));
        }
    }
}

fn reports_leader(shard: &Terminals, i: usize) -> bool {
    let is_leader = |line: &str| line.split_whitespace().take(2).eq([shard[i].name(), "leader"]);
    shard.status().1.lines().any(is_leader)
}

fn leader(shard: &Terminals) -> usize {
    wait::for_value("a leader", shard.timeout(), || {
        ALL.into_iter().find(|&i| reports_leader(shard, i))
    })
}
