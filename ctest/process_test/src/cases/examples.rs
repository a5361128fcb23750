//! The C and C++ programs of `examples/`, with the configuration file that comes with them.

use crate::harness::programs;
use crate::soak::table;
use crate::terminals::{others, Terminals, ALL, LEADS};

cases! {
    three_replicas_and_one_is_killed_c,
    three_replicas_and_one_is_killed_cc,
    a_replica_is_rebuilt_from_the_table_of_another,
    a_shard_whose_logs_are_cut_comes_back_from_its_disks,
}

fn three_replicas_and_one_is_killed_c() {
    type_lines_and_kill_the_leader("example_c");
}

fn three_replicas_and_one_is_killed_cc() {
    type_lines_and_kill_the_leader("example_cc");
}

fn a_replica_is_rebuilt_from_the_table_of_another() {
    table::rebuild::run(200);
}

fn a_shard_whose_logs_are_cut_comes_back_from_its_disks() {
    let (minutes, megabytes, seed) = (0, 20, 1);
    table::disk_faults::run(minutes, megabytes, seed);
}

fn type_lines_and_kill_the_leader(host: &str) {
    let host = programs::path(host);
    let mut shard = Terminals::create();
    for i in ALL {
        shard.start(i, &host, &[]);
    }
    let first = shard.await_any(&ALL, LEADS);
    shard.send(first, "one");
    for i in ALL {
        shard.await_line(i, "1: one");
    }

    // A line that is typed into a follower is refused, and leaves the shard healthy.
    let [_, follower] = others(first);
    shard.send(follower, "stray");
    shard.await_log(follower, "refused");
    shard.tool("status --wait 20");

    shard[first].kill();
    shard.send(shard.await_any(&others(first), LEADS), "two");
    for i in others(first) {
        shard.await_line(i, "2: two");
    }

    shard.start(first, &host, &[]);
    shard.await_line(first, "1: one");
    shard.await_line(first, "2: two");
    shard.shut_down_all();
}
