//! Runs `examples/kv.rs` through writes, reads, a snapshot, the loss of the leader and a restart.

use std::path::Path;

use crate::harness::{topology, wait};
use crate::terminals::{Terminals, ALL};

pub fn run(program: &Path) {
    let mut shard = Terminals::create();
    start(&mut shard, program, &ALL);
    let leader = write_and_read(&shard, "colour", "blue");
    assert_eq!(answer(&shard, leader, "get size"), "not found");
    let saved = answer(&shard, leader, "snapshot");
    let index = saved.strip_prefix("saved up to entry ").and_then(|it| it.parse::<u64>().ok());
    assert!(index.is_some_and(|index| index > 0), "the answer to \"snapshot\" is {saved:?}");
    println!("all three replicas read what the leader wrote, and the leader saved a snapshot");

    shard[leader].kill();
    write_and_read(&shard, "size", "large");
    start(&mut shard, program, &[leader]);
    assert_eq!(answer(&shard, leader, "get size"), "large");
    println!("the leader was killed, and after its restart read what its successor wrote");

    shard.shut_down_all();
    start(&mut shard, program, &ALL);
    for i in ALL {
        assert_eq!(answer(&shard, i, "get colour"), "blue");
        assert_eq!(answer(&shard, i, "get size"), "large");
    }
    shard.shut_down_all();
    println!("passed: all three replicas have both values after a restart");
}

fn start(shard: &mut Terminals, program: &Path, replicas: &[usize]) {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let members = ALL.map(|i| format!("{}={}:{}", NAMES[i], topology::loopback(1), 7001 + i));
    for &i in replicas {
        let mut command = shard.command(i, program);
        shard[i].start(command.arg(NAMES[i]).arg(format!("data/{}", NAMES[i])).args(&members));
    }
}

/// Every running replica must return the value once the write is confirmed. Returns the leader.
#[track_caller]
fn write_and_read(shard: &Terminals, key: &str, value: &str) -> usize {
    let running: Vec<_> = ALL.into_iter().filter(|&i| shard[i].is_running()).collect();
    let (leader, _) = first_answer(shard, &running, &format!("set {key} {value}"));
    for i in running {
        assert_eq!(answer(shard, i, &format!("get {key}")), value);
    }
    leader
}

#[track_caller]
fn answer(shard: &Terminals, i: usize, command: &str) -> String {
    first_answer(shard, &[i], command).1
}

/// Repeats the command while all these replicas answer with an error, as during an election.
#[track_caller]
fn first_answer(shard: &Terminals, replicas: &[usize], command: &str) -> (usize, String) {
    let mut answer = String::new();
    let mut accepts = |&i: &usize| {
        answer = shard.ask(i, command);
        !answer.starts_with("error:")
    };
    let found = wait::poll(shard.timeout(), || replicas.iter().copied().find(&mut accepts));
    let Some(i) = found else { panic!("{command:?} keeps failing with {answer:?}") };
    (i, answer)
}
