//! Checks the programs of the wide-area benchmark at a low rate. `ctest/wan/wan_replica.cc`
//! describes their commands and answers.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::harness::{programs, wait};
use crate::network::Network;
use crate::terminals::{others, Terminals, ALL};

cases! {
    logs_are_checked_and_take_a_round_trip,
}

const PARTITIONS: u8 = 24;
const ROUND_TRIP_MS: u32 = 40;
const LEADER: usize = 0;
const READER: usize = 2;

fn logs_are_checked_and_take_a_round_trip() {
    Network::start().set_links(ROUND_TRIP_MS, 0);
    let mut shard = Terminals::create();
    shard.configure(ALL.len(), PARTITIONS.into());
    // A busy machine must not cause elections.
    shard.set("MAKO_RAFT_ELECTION_MS", 2000);
    shard.set("MAKO_RAFT_CONTROL_SOCKET", "off");
    for i in ALL.into_iter().rev() {
        let program = if i == READER { "wan_reader" } else { "wan_replica" };
        start(&mut shard, i, program, "random");
    }
    wait::until("the shard to form", shard.timeout(), || {
        get(&shard, LEADER, "leads") == 1
            && others(LEADER).iter().all(|&i| get(&shard, i, "database") == 1)
    });

    ask(&shard, LEADER, "load 5 4");
    wait::until("as many commits as partitions", shard.timeout(), || {
        get(&shard, LEADER, "delivered") >= PARTITIONS.into()
    });
    for _ in 0..10 {
        let before = get(&shard, LEADER, "delivered");
        let read = ask(&shard, READER, "read")["delivered"];
        assert!(read >= before, "the follower has {read} of {before} logs after a read barrier");
    }
    ask(&shard, LEADER, "stop");
    assert_eq!(count_wrong_logs(&shard), [0; 3]);
    let fastest = get(&shard, LEADER, "least_us");
    assert!(fastest >= (ROUND_TRIP_MS * 1000).into(), "a log was committed in {fastest} us");

    // A replica that expects other logs must reject all of them.
    shard[READER].kill();
    start(&mut shard, READER, "wan_replica", "tpcc");
    assert_eq!(count_wrong_logs(&shard), [0, 0, get(&shard, LEADER, "submitted")]);
}

fn start(shard: &mut Terminals, i: usize, program: &str, shape: &str) {
    // An emulator that has to wait for a processor adds delay and loss.
    let mut command = shard.command(i, "nice");
    command.args(["-n", "10"]).arg(programs::path(program));
    command.args([shape, "0", "-f", "shard.yml", "-P", shard[i].name()]);
    shard[i].start(&command);
}

/// Waits until each replica has received every log, and returns how many it has rejected.
fn count_wrong_logs(shard: &Terminals) -> [i64; 3] {
    ALL.map(|i| {
        let what = format!("{} to have exactly the submitted logs", shard[i].name());
        let mut delivered = get(shard, i, "delivered");
        while delivered != get(shard, LEADER, "submitted") {
            let more = || Some(get(shard, i, "delivered")).filter(|&now| now > delivered);
            delivered = wait::for_value(&what, Duration::from_secs(10), more);
        }
        get(shard, i, "wrong")
    })
}

#[track_caller]
fn get(shard: &Terminals, i: usize, field: &str) -> i64 {
    ask(shard, i, "state")[field]
}

#[track_caller]
fn ask(shard: &Terminals, i: usize, command: &str) -> BTreeMap<String, i64> {
    let line = shard.ask(i, command);
    let fields = line.split_whitespace().map(|word| word.split_once('=').expect(&line));
    fields.map(|(name, value)| (name.to_owned(), value.parse().expect(&line))).collect()
}
