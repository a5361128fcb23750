//! Settings with which an application would lose or hide its data.

use std::fs;

use rustix::process::Signal;

use super::peers::replica::{await_marker, command, create_shard, run, start};
use super::{assert_fails, create_cluster};
use crate::harness::{programs, topology, wait};
use crate::terminals::{Terminals, ALL};

cases! {
    an_application_runs_in_memory_only_by_choice,
    a_shard_with_data_does_not_join_a_cluster,
    a_follower_with_a_cluster_file_by_mistake_does_not_count,
    a_shard_of_a_cluster_keeps_its_place,
}

const SINGLE: &str = "its data belongs to a single shard";
const OTHER_NUMBER: &str = "the data belongs to a shard with another number";

fn an_application_runs_in_memory_only_by_choice() {
    let mut shard = create_shard();
    shard.configure(1, 2);
    let mut bank = shard.command(0, programs::path("mako_bank"));
    bank.args([shard[0].name(), "shard.yml", "unused.yml", "2", "200"]);
    let log = assert_fails(&mut shard, 0, &bank, "raft.data_dir: not set");
    assert!(log.contains("MAKO_RAFT_DURABILITY=memory"), "{log}");
    shard[0].start(bank.env("MAKO_RAFT_DURABILITY", "memory"));
    shard.await_prefix(0, "worker 0: durable through");
    shard[0].signal(Signal::TERM);
    shard.shut_down(0);
}

/// Starts a replica as shard `number` of `count`. The other shards do not run.
fn start_in_place(shard: &mut Terminals, i: usize, number: usize, count: usize) {
    let files = (0..count).map(|other| {
        if other == number {
            return "shard.yml".to_owned();
        }
        let name = format!("other{other}.yml");
        let text = fs::read_to_string(shard.path("shard.yml")).unwrap();
        let ports = format!(":2{other}");
        fs::write(shard.path(&name), text.replace(":17", &ports).replace(":18", &ports)).unwrap();
        name
    });
    let cluster = format!("cluster: {{name: bank, shards: {:?}}}", files.collect::<Vec<_>>());
    fs::write(shard.path("wrong.yml"), cluster).unwrap();
    fs::write(shard.path("mako.txt"), format!("{count} {}", topology::loopback(1))).unwrap();
    let mut command = command(shard, i, "a b");
    shard[i].start(command.env("MAKO_RAFT_CLUSTER", "wrong.yml"));
}

fn start_alone(shard: &mut Terminals, i: usize) {
    fs::write(shard.path("mako.txt"), "1").unwrap();
    let mut command = command(shard, i, "a b");
    shard[i].start(command.env_remove("MAKO_RAFT_CLUSTER"));
}

#[track_caller]
fn await_problem(shard: &Terminals, text: &str) {
    wait::until(&format!("the status to say {text:?}"), shard.timeout(), || {
        let (code, output) = shard.status();
        code != Some(0) && output.contains(text)
    });
}

/// The replica must stop when it replays a row.
#[track_caller]
fn assert_refuses_number(shard: &mut Terminals, number: usize) {
    start_in_place(shard, 0, number, 2);
    shard.await_log(0, OTHER_NUMBER);
    shard[0].close_input();
    let timeout = shard.timeout();
    assert!(!shard[0].await_exit(timeout).success());
}

fn a_shard_with_data_does_not_join_a_cluster() {
    let mut shard = create_shard();
    shard.configure(1, 2);
    start_alone(&mut shard, 0);
    await_marker(&shard, 0, "0/b");
    run(&shard, 0, "put 0/a key value");
    shard.shut_down(0);
    assert_refuses_number(&mut shard, 1);

    // The first start replays the Raft log, and the second has only a snapshot.
    for _ in 0..2 {
        start_in_place(&mut shard, 0, 0, 2);
        await_problem(&shard, SINGLE);
        await_problem(&shard, "stalled: localhost has the wrong cluster file");
        shard.shut_down(0);

        start_alone(&mut shard, 0);
        assert_eq!(shard.ask(0, "get 0/a key"), "value");
        shard.tool("status --wait 60");
        // A restart loads the snapshot only if that saves a megabyte of logs.
        run(&shard, 0, "fill 0/b 100 30000");
        run(&shard, 0, "clear 0/b");
        shard.tool("snapshot -P localhost");
        shard.shut_down(0);
    }
}

fn a_follower_with_a_cluster_file_by_mistake_does_not_count() {
    let mut shard = create_shard();
    for i in ALL {
        start(&mut shard, i, "a b");
    }
    await_marker(&shard, 0, "0/b");
    shard.tool("status --wait 60");
    shard.shut_down(2);
    start_in_place(&mut shard, 2, 0, 2);
    await_problem(&shard, "wrong cluster file");

    // The snapshot that it saves meanwhile must equal those of the others.
    run(&shard, 0, "fill 0/b 100 30000");
    run(&shard, 0, "clear 0/b");
    run(&shard, 0, "put 0/a key value");
    wait::until("p2 to replay", shard.timeout(), || shard.ask(2, "rows 0/a") == "1");
    shard.tool("snapshot -P p2");
    shard.shut_down(2);
    start_alone(&mut shard, 2);
    shard.tool("status --wait 60");
    shard.tool("check");
    shard.shut_down_all();
}

fn a_shard_of_a_cluster_keeps_its_place() {
    let mut shards = create_cluster::<2>(1);
    for shard in &mut shards {
        start(shard, 0, "a b");
    }
    run(&shards[0], 0, "put 0/a 1/a key value");
    let [first, second] = &mut shards;
    first.shut_down(0);
    second.shut_down(0);

    start_alone(first, 0);
    await_problem(first, "but raft.cluster is not set");
    first.shut_down(0);
    start_in_place(first, 0, 0, 3);
    await_problem(first, "but its cluster file makes it shard 0 of 3");
    first.shut_down(0);
    assert_refuses_number(first, 1);
    assert_refuses_number(second, 0);

    for shard in &mut shards {
        fs::write(shard.path("mako.txt"), format!("2 {}", topology::loopback(1))).unwrap();
        start(shard, 0, "a b");
    }
    for table in ["0/a", "1/a"] {
        assert_eq!(shards[0].ask(0, &format!("get {table} key")), "value");
    }
    for shard in &mut shards {
        shard.shut_down(0);
    }
}
