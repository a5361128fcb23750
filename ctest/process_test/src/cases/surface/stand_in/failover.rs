//! `dbtest` and the example bank through changes of leader. A leader aborts if its database is
//! inconsistent.

use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::{assert_fails, create_cluster};
use crate::harness::{programs, topology, wait};
use crate::terminals::{others, Terminals, ALL};

cases! {
    a_worker_executes_on_a_stand_in,
    an_idle_worker_needs_no_timer_on_a_stand_in,
    dbtest_header_failover_on_a_stand_in,
    a_stand_in_passes_the_narrow_limit,
    the_example_bank_keeps_its_durable_transactions_on_a_stand_in,
    the_example_bank_spans_three_shards_on_a_stand_in,
    the_example_bank_restarts_on_a_stand_in,
    a_database_on_disk_waits_for_init_on_a_stand_in,
    dbtest_spans_two_shards_on_a_stand_in,
    dbtest_has_tables_for_24_warehouses_on_a_stand_in,
    dbtest_names_an_error_inside_a_stand_in,
}

pub(super) const EXECUTES: &str = "executes";
/// `dbtest` on the stand-ins for Mako's two trees.
pub(super) const DBTEST: &str = "mako_dbtest";
pub(super) const OLDER_DBTEST: &str = "mako_dbtest_3f2c08ec";

fn a_worker_executes_on_a_stand_in() {
    run_worker_tests(&[]);
}

fn an_idle_worker_needs_no_timer_on_a_stand_in() {
    run_worker_tests(&[("WORKER_WITHOUT_TIMERS", "1")]);
}

fn run_worker_tests(variables: &[(&str, &str)]) {
    let mut shard = Terminals::create();
    // All its tests run within this time, and one that fails may first wait for 30 seconds.
    shard.set_timeout(Duration::from_secs(100));
    shard.set("MAKO_RAFT_DURABILITY", "memory");
    shard.configure(1, 2);
    let mut command = shard.command(0, programs::path("mako_worker"));
    command.args([shard[0].name(), "shard.yml", "unused.yml"]).envs(variables.iter().copied());
    shard[0].start(&command);
    shard.shut_down(0);
}

fn dbtest_header_failover_on_a_stand_in() {
    let mut shard = Terminals::create();
    // A busy machine must not cause elections.
    shard.set("MAKO_RAFT_ELECTION_MS", 3000);
    shard.configure(3, 2);
    for (arguments, message) in [
        (["2", "2"], "2 shards, but raft.cluster is not set"),
        (["1", "3"], "must equal the number of partitions"),
    ] {
        let mut command = command(&shard, 0, DBTEST);
        assert_fails(&mut shard, 0, command.args(arguments), message);
    }
    for (edit, name) in [
        ("pending_batch", "pending_batch"),
        ("reclaim", "reclaim"),
        ("else", "else"),
        ("delete", "delete"),
        ("empty_leaf", "masstree_struct.hh"),
        ("free_order", "kvthread.cc"),
    ] {
        let mut command = command(&shard, 0, DBTEST);
        let log = assert_fails(&mut shard, 0, command.env("STAND_IN_LACKS", edit), "lacks edits");
        let names = log.split_once("describes: ").unwrap().1.lines().next().unwrap();
        assert!(names.contains(name) && !names.contains(';'), "{names}");
        assert!(names.contains("mako-raft prepare-mako"), "{names}");
    }
    fail_over(&mut shard);

    shard.configure(1, 2);
    // A replica that cannot replay a log exits.
    shard.set("MAKO_RAFT_DATA_DIR", shard.path("alone").display());
    let mut writer = command(&shard, 0, DBTEST);
    shard[0].start(writer.env("SUBMIT_BAD_LOG", "1").env("DIE_WHILE_LOADING", "1"));
    shard.shut_down(0);
    let reader = command(&shard, 0, DBTEST);
    assert_fails(&mut shard, 0, &reader, "dbtest: the replica failed");
}

fn a_stand_in_passes_the_narrow_limit() {
    let mut shard = Terminals::create();
    shard.set("MAKO_RAFT_ELECTION_MS", 3000);
    shard.set("STAND_IN_COUNTER", 419_998_900);
    shard.configure(3, 2);
    ALL.into_iter().for_each(|i| start(&mut shard, i, DBTEST));
    // The limit is 1,100 transactions away, and each line stands for 300.
    (0..4).for_each(|_| shard.await_line(0, EXECUTES));
    shard.tool("check");

    // It replays the marker, and the other replica loads a wide snapshot.
    shard[2].kill();
    start(&mut shard, 2, DBTEST);
    shard.tool("status --wait 60");
    shard.tool("snapshot -P p1");
    shard[1].kill();
    start(&mut shard, 1, DBTEST);
    shard.tool("status --wait 60");
    shard.tool("check");
    (0..3).for_each(|i| shard[i].kill());
}

/// The numbers in the lines of worker 0 that begin with `what`.
fn numbers<'a>(lines: &'a [String], what: &'a str) -> impl Iterator<Item = u64> + 'a {
    lines.iter().filter_map(move |line| {
        line.strip_prefix("worker 0: ")?.strip_prefix(what)?.trim().parse().ok()
    })
}

/// Waits until one of the replicas has new durable transactions, and checks that it has lost none of
/// those in `lines`. Returns that replica.
fn await_durable(shard: &Terminals, replicas: &[usize], lines: &mut Vec<String>) -> usize {
    let highest = numbers(lines, "durable through").max().unwrap_or(0);
    let first = lines.len();
    let leader = wait::for_value("a leader with durable transactions", shard.timeout(), || {
        replicas.iter().copied().find(|&i| {
            let known = lines.len();
            lines.extend(shard.take_lines(i));
            numbers(&lines[known..], "durable through").any(|it| it > highest)
                && numbers(&lines[first..], "continues after").next().is_some()
        })
    });
    let resumed = numbers(&lines[first..], "continues after").next().unwrap();
    assert!(resumed >= highest, "the leader continues after {resumed}, before {highest}");
    leader
}

/// Every transaction reads all accounts of a branch, and aborts the process unless they add up.
fn the_example_bank_spans_three_shards_on_a_stand_in() {
    let mut shards = create_cluster::<3>(3);
    let start = |shard: &mut Terminals, i: usize| {
        let mut command = shard.command(i, programs::path("mako_bank"));
        command.env("MAKO_RAFT_DURABILITY", "memory");
        shard[i].start(command.args([
            &topology::process_name(i),
            "shard.yml",
            "mako.txt",
            "2",
            "50",
        ]));
    };
    // One shard's clock takes the others past 32 bits.
    shards[2].set("STAND_IN_COUNTER", 429_496_000);
    shards.iter_mut().for_each(|shard| ALL.into_iter().for_each(|i| start(shard, i)));
    let mut lines = [Vec::new(), Vec::new(), Vec::new()];
    let leader = await_durable(&shards[0], &ALL, &mut lines[0]);
    await_durable(&shards[1], &ALL, &mut lines[1]);
    shards.iter().for_each(|shard| shard.tool("status --wait 60"));

    shards[0][leader].signal(Signal::STOP);
    lines[0].extend(shards[0].take_lines(leader));
    await_durable(&shards[0], &others(leader), &mut lines[0]);
    shards[0][leader].signal(Signal::CONT);
    shards[0].await_log(leader, "the host has undone its dropped transactions");
    shards[0].tool("transfer --to p2");
    shards.iter().for_each(|shard| shard.tool("status --wait 60"));

    shards[1][2].kill();
    lines[1].extend(ALL.into_iter().flat_map(|i| shards[1].take_lines(i)));
    await_durable(&shards[1], &others(2), &mut lines[1]);
    start(&mut shards[1], 2);
    shards[2].tool("transfer --to p1");
    for shard in &shards {
        shard.tool("status --wait 60");
        shard.tool("check");
        assert!(ALL.into_iter().all(|i| !shard[i].log().contains("diverged")));
    }
    shards.iter_mut().for_each(|shard| ALL.into_iter().for_each(|i| shard[i].signal(Signal::TERM)));
    shards.iter_mut().for_each(Terminals::shut_down_all);
}

fn the_example_bank_keeps_its_durable_transactions_on_a_stand_in() {
    let mut shard = Terminals::create();
    shard.set("MAKO_RAFT_ELECTION_MS", 1000);
    shard.set("MAKO_RAFT_DURABILITY", "memory");
    // The low 32 bits of the timestamps wrap after 730 transactions.
    shard.set("STAND_IN_COUNTER", 429_496_000);
    shard.configure(3, 2);
    for i in 0..3 {
        let mut command = shard.command(i, programs::path("mako_bank"));
        command.args([shard[i].name(), "shard.yml", "unused.yml", "2", "1000"]);
        shard[i].start(&command);
    }
    let mut lines = Vec::new();
    await_durable(&shard, &[0], &mut lines);
    shard.tool("status --wait 60");

    shard[0].signal(Signal::STOP);
    lines.extend(shard.take_lines(0));
    await_durable(&shard, &[1, 2], &mut lines);
    shard[0].signal(Signal::CONT);
    shard.await_log(0, "the host has undone its dropped transactions");
    shard.tool("status --wait 60");
    shard.tool("check");
    assert!(!shard[0].log().contains("diverged"));
    for i in ALL {
        shard.take_lines(i).for_each(drop);
        assert!(shard.await_prefix(i, "audit: ").ends_with(" accounts add up to 0"));
    }

    (0..3).for_each(|i| shard[i].signal(Signal::TERM));
    (0..3).for_each(|i| shard.shut_down(i));
}

fn the_example_bank_restarts_on_a_stand_in() {
    let mut shard = Terminals::create();
    shard.configure(1, 2);
    let mut lines = Vec::new();
    for _ in 0..2 {
        let mut command = shard.command(0, programs::path("mako_bank"));
        command.args([shard[0].name(), "shard.yml", "unused.yml", "2", "200"]);
        command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(0));
        shard[0].start(&command);
        await_durable(&shard, &[0], &mut lines);
        shard[0].signal(Signal::TERM);
        shard.shut_down(0);
    }
}

fn a_database_on_disk_waits_for_init_on_a_stand_in() {
    let mut shard = Terminals::create();
    shard.unset("MAKO_RAFT_BOOTSTRAP");
    shard.configure(1, 2);
    let mut command = shard.command(0, programs::path("mako_bank"));
    command.args([shard[0].name(), "shard.yml", "unused.yml", "2", "200"]);
    command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(0));
    shard[0].start(&command);
    shard.await_log(0, "run `mako-raft init -f ");
    shard.tool("init");
    await_durable(&shard, &[0], &mut Vec::new());
    shard[0].signal(Signal::TERM);
    shard.shut_down(0);
}

fn dbtest_names_an_error_inside_a_stand_in() {
    let mut shard = Terminals::create();
    shard.configure(1, 2);
    for thread in ["loader", "worker"] {
        let mut command = command(&shard, 0, DBTEST);
        command.env("THROW_IN", thread);
        assert_fails(&mut shard, 0, &command, "dbtest: this thread is a worker already");
    }
    for (workers, message) in [(18, "dbtest: cannot open the table"), (63, "at most 62 workers")] {
        shard.configure(1, workers);
        let mut command = command(&shard, 0, DBTEST);
        command.arg("1").arg(workers.to_string()).env("EXTRA_TABLESPACE", "1");
        assert_fails(&mut shard, 0, &command, message);
    }
}

fn dbtest_spans_two_shards_on_a_stand_in() {
    run_dbtest_on_two_shards(2);
}

fn dbtest_has_tables_for_24_warehouses_on_a_stand_in() {
    run_dbtest_on_two_shards(24);
}

/// The stand-in aborts if Mako would start its own RPCs or its exchange of watermarks, or wait for
/// the files of other shards. Each transaction reads two tables of the other shard.
fn run_dbtest_on_two_shards(partitions: usize) {
    let mut shards = create_cluster::<2>(1);
    for (number, shard) in (0..).zip(&shards) {
        shard.configure_shard(number, 1, partitions);
    }
    for shard in &mut shards {
        let mut command = command(shard, 0, DBTEST);
        shard[0].start(command.arg("2").arg(partitions.to_string()));
    }
    shards.iter().for_each(|shard| shard.await_line(0, EXECUTES));
    for shard in &mut shards {
        shard[0].signal(Signal::TERM);
    }
    for shard in &mut shards {
        shard.await_line(0, "reports");
        shard.shut_down(0);
    }
}

fn fail_over(shard: &mut Terminals) {
    // The second leader has to complete the initial load.
    let mut first = command(shard, 0, DBTEST);
    first.env("MAKO_RAFT_DATA_DIR", shard.data_dir(0)).env("DIE_WHILE_LOADING", "1");
    shard[0].start(&first);
    start(shard, 1, DBTEST);
    start(shard, 2, DBTEST);
    shard.await_line(0, "dies");
    shard.await_any(&[1, 2], EXECUTES);
    shard.shut_down(0);

    // It is the preferred leader, so it gets leadership back.
    start(shard, 0, DBTEST);
    shard.await_line(0, EXECUTES);
    shard.tool("status --wait 60");
    shard.tool("snapshot -P p1");
    shard.tool("check");

    // A leadership transfer, and a restart from the snapshot.
    shard.tool("transfer --to p2");
    shard[1].kill();
    start(shard, 1, DBTEST);
    shard.tool("status --wait 60");
    shard.tool("check");

    // A takeover. The lines of earlier terms must not count.
    shard.take_lines(0).chain(shard.take_lines(1)).for_each(drop);
    shard[2].kill();
    shard.await_any(&[0, 1], EXECUTES);
    start(shard, 2, DBTEST);
    shard.await_line(2, EXECUTES);
    shard.tool("status --wait 60");
    shard.tool("check");

    shard[2].signal(Signal::TERM);
    shard.await_line(2, "reports");
    shard.shut_down(2);
    shard[0].kill();
    shard[1].kill();
}

pub(super) fn command(shard: &Terminals, i: usize, program: &str) -> Command {
    let mut command = shard.command(i, programs::path(program));
    command.args(["shard.yml", shard[i].name()]);
    command
}

pub(super) fn start(shard: &mut Terminals, i: usize, program: &str) {
    let mut command = command(shard, i, program);
    command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(i));
    shard[i].start(&command);
}
