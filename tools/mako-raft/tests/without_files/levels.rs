//! Members whose levels differ.

use std::sync::Arc;

use harness::shard::{shut_down, start_shard, wait_for_voters, IgnoresLogs, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::{Error, Shard};

use super::until;
use crate::replicas::{said, tool};

#[test]
fn the_status_warns_while_a_missing_member_prevents_compaction() {
    let layout = Layout::new();
    let start_at = |name, level| {
        let builder = layout.one_of(name, &NAMES).data_dir(layout.path(name));
        let builder = builder.set("level_max", level);
        start_shard(&builder.set("log_disk_bytes", "1MiB"), Arc::new(IgnoresLogs))
    };
    let start = |name| start_at(name, "99");
    let all = NAMES.map(|name| start_at(name, "0"));
    eventually(|| all[0].submit(0, b"first")?.wait_timeout(SOON));
    all.iter().for_each(|it| wait_for_voters(it, &NAMES));
    shut_down(&all);

    let [a, b] = ["a", "b"].map(start);
    for _ in 0..8 {
        eventually(|| a.submit(0, &vec![7; 256 << 10])?.wait_timeout(SOON));
    }
    until(&layout, 3, "status -f a", "the Raft log cannot be compacted");

    let c = start("c");
    eventually(|| {
        let report = a.report();
        let is_raised = report.replica.as_ref().is_some_and(|it| it.level >= Some(1));
        (is_raised && report.problems.iter().all(|it| !it.contains("compacted")))
            .then_some(())
            .ok_or(report.problems)
    });
    shut_down([&a, &b, &c]);
}

#[test]
fn a_level_max_below_the_committed_level_fails_the_start() {
    let layout = Layout::new();
    let start = |level_max: u16| {
        let builder = layout.alone().data_dir(layout.path("a")).set("log_disk_bytes", "1MiB");
        let builder = builder.set("level_max", &level_max.to_string());
        Shard::start(builder.build().unwrap(), Arc::new(IgnoresLogs))
    };
    // Only an entry records the first level, and the Raft log is compacted at the second.
    for (level, bytes) in [(1, 1), (11, 128 << 10)] {
        let shard = start(11).unwrap();
        let write = || eventually(|| shard.submit(0, &vec![7; bytes])?.wait_timeout(SOON));
        for _ in 0..24 {
            write();
        }
        // The level rises on a tick that finds a checkpoint near, and quick writes can pass between two.
        eventually(|| {
            write();
            let current = shard.report().replica.and_then(|replica| replica.level);
            (current == Some(level)).then_some(()).ok_or(current)
        });
        shut_down([&shard]);
        drop(shard);

        let refusal = start(level - 1).map(drop);
        let Err(Error::Invalid(text)) = refusal else { panic!("level {level}: {refusal:?}") };
        let setting = format!("raft.level_max is {}", level - 1);
        for part in [&setting, &format!("moved to level {level}"), "remove that setting"] {
            assert!(text.contains(part), "{text}");
        }
        shut_down([&start(level).unwrap()]);
    }
}

#[test]
fn a_member_that_is_refused_for_its_level_is_named_before_other_advice() {
    let layout = Layout::new();
    let start = |builder| start_shard(&builder, Arc::new(IgnoresLogs));
    let in_memory = |name| layout.one_of(name, &NAMES);
    let a = start(in_memory("a").set("control_socket", layout.path("a").to_str().unwrap()));
    let [b, c] = ["b", "c"].map(|name| start(in_memory(name)));
    let level = || a.report().replica.and_then(|replica| replica.level);
    eventually(|| (level() >= Some(1)).then_some(()).ok_or(level()));
    wait_for_voters(&a, &NAMES);
    shut_down([&c]);
    drop(c);

    let _c = start(in_memory("c").set("level_max", "0"));
    until(&layout, 3, "status -f a", "raft.level_max");

    drop(b);
    until(&layout, 1, "status -f a", "force-new-cluster");
    for line in ["status -f a", "force-new-cluster -f a -P a"] {
        let output = tool().args(line.split(' ')).current_dir(&layout.directory).output();
        let text = said(&output.unwrap());
        let before_advice = text.split("force-new-cluster").next().unwrap();
        assert!(before_advice.contains("raft.level_max"), "{text}");
    }
    // The process with the higher id dials, so `a` knows the refusal as the side that accepts.
    assert!(a.report().problems[0].contains("raft.level_max"));
}
