//! Runs `mako_raft/dbtest.h` on `ctest/mako_stand_in`. A leader aborts if its database is
//! inconsistent.

use std::process::Command;

use rustix::process::Signal;

use crate::harness::programs;
use crate::terminals::Terminals;

cases! {
    dbtest_header_failover_on_a_stand_in,
}

const EXECUTES: &str = "executes";

fn dbtest_header_failover_on_a_stand_in() {
    let mut shard = Terminals::create();
    // A busy machine must not cause elections.
    shard.set("MAKO_RAFT_ELECTION_MS", 3000);
    shard.configure(3, 2);
    assert_fails(&mut shard, &["2", "2"], "failover across shards is not supported");
    assert_fails(&mut shard, &["1", "3"], "must equal the number of partitions");
    fail_over(&mut shard);

    shard.configure(1, 2);
    assert_fails(&mut shard, &["1", "2", "419999300"], "timestamps are used up");

    // A replica that cannot replay a log exits.
    shard.set("MAKO_RAFT_DATA_DIR", shard.path("alone").display());
    let mut writer = command(&shard, 0);
    shard[0].start(writer.env("SUBMIT_BAD_LOG", "1").env("DIE_WHILE_LOADING", "1"));
    shard.shut_down(0);
    assert_fails(&mut shard, &[], "dbtest: the replica failed");
}

fn fail_over(shard: &mut Terminals) {
    // The second leader has to complete the initial load.
    let mut first = command(shard, 0);
    first.env("MAKO_RAFT_DATA_DIR", shard.data_dir(0)).env("DIE_WHILE_LOADING", "1");
    shard[0].start(&first);
    start(shard, 1);
    start(shard, 2);
    shard.await_line(0, "dies");
    shard.await_any(&[1, 2], EXECUTES);
    shard.shut_down(0);

    // It is the preferred leader, so it gets leadership back.
    start(shard, 0);
    shard.await_line(0, EXECUTES);
    shard.tool("status --wait 60");
    shard.tool("snapshot -P p1");
    shard.tool("check");

    // A leadership transfer, and a restart from the snapshot.
    shard.tool("transfer --to p2");
    shard[1].kill();
    start(shard, 1);
    shard.tool("status --wait 60");
    shard.tool("check");

    // A takeover. The lines of earlier terms must not count.
    shard.take_lines(0).chain(shard.take_lines(1)).for_each(drop);
    shard[2].kill();
    shard.await_any(&[0, 1], EXECUTES);
    start(shard, 2);
    shard.await_line(2, EXECUTES);
    shard.tool("status --wait 60");
    shard.tool("check");

    shard[2].signal(Signal::TERM);
    shard.await_line(2, "reports");
    shard.shut_down(2);
    shard[0].kill();
    shard[1].kill();
}

fn command(shard: &Terminals, i: usize) -> Command {
    let mut command = shard.command(i, programs::path("mako_stand_in"));
    command.args(["shard.yml", shard[i].name()]);
    command
}

fn start(shard: &mut Terminals, i: usize) {
    let mut command = command(shard, i);
    command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(i));
    shard[i].start(&command);
}

/// With these arguments, the first replica must log the message and exit with status 1.
#[track_caller]
fn assert_fails(shard: &mut Terminals, arguments: &[&str], message: &str) {
    let (offset, timeout) = (shard[0].log().len(), shard.timeout());
    let mut command = command(shard, 0);
    shard[0].start(command.args(arguments));
    assert_eq!(shard[0].await_exit(timeout).code(), Some(1));
    assert!(shard[0].log()[offset..].contains(message), "the message {message:?} is missing");
}
