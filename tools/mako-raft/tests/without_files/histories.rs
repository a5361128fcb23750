//! The founder of a shard returns from a copy of the time when it was the only voter.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use harness::shard::{shut_down, wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::members::MemberTable;
use mako_raft::config::Builder;
use mako_raft::ids::LogIndex;
use mako_raft::types::lineage::history::HistoryRecord;
use mako_raft::Shard;

use super::{member, start, until};

fn start_founder(layout: &Layout) -> Shard {
    start(member(layout, "a", &["a"]).data_dir(layout.path("a")))
}

fn start_with(layout: &Layout, name: &str, table: &MemberTable) -> Shard {
    start(Builder::new(name).members(table).set("bootstrap", "manual").data_dir(layout.path(name)))
}

/// Returns everything that the leader among `shards` has applied. A log may be there twice.
fn append(shards: &[&Shard], log: &str) -> String {
    let applied = eventually(|| {
        let leader = shards.iter().find(|it| it.is_leader()).unwrap_or(&shards[0]);
        leader.submit(0, log.as_bytes())?.wait_timeout(SOON)
    });
    String::from_utf8(applied.response).unwrap()
}

/// Leaves all three stopped, and returns their member table.
fn grow_and_restore_founder(layout: &Layout) -> Arc<MemberTable> {
    let a = start_founder(layout);
    a.init(SOON).unwrap();
    append(&[&a], "common ");
    a.shutdown().unwrap();
    let [data, copy] = ["a", "copy"].map(|it| layout.path(it));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());

    let a = start_founder(layout);
    let [b, c] = [1, 2].map(|at| {
        until(layout, 0, &format!("member add -f a {} {}", NAMES[at], layout.address(at)), "");
        let shard = start_with(layout, NAMES[at], &a.members());
        wait_for_voters(&shard, &NAMES[..=at]);
        shard
    });
    wait_for_voters(&b, &NAMES);
    append(&[&a, &b, &c], "current ");
    let table = a.members();
    shut_down([&a, &b, &c]);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(copy, data).unwrap();
    table
}

#[test]
fn the_later_members_win_and_the_operator_can_still_choose_the_founder() {
    let layout = Layout::new();
    let table = grow_and_restore_founder(&layout);
    let a = start_founder(&layout);
    append(&[&a], "forked ");
    let b = start_with(&layout, "b", &table);
    until(&layout, 4, "status -f a", "The history of a contradicts that of b. The committed");
    until(&layout, 3, "backup -f a -o early.backup", "histories contradict each other");
    let c = start_with(&layout, "c", &table);
    until(&layout, 1, "status -f a", "contradicts that of b, c. Excluded: a.");
    until(&layout, 4, "status -f b", "First back up");
    let text = append(&[&b, &c], "more");
    assert!(text.contains("current") && !text.contains("forked"), "{text}");

    shut_down([&a, &b, &c]);
    until(&layout, 0, "backup -r a -o a.backup", "Wrote a backup");
    let a = start_founder(&layout);
    until(&layout, 1, "resume -f a", "with -P");
    until(&layout, 0, "resume -f a -P a", "Resumed");
    assert_eq!(append(&[&a], "kept"), "common forked kept");
    until(&layout, 0, "status -f a", "The shard accepts logs");
}

#[test]
fn members_that_an_earlier_release_has_excluded_can_be_resumed() {
    let layout = Layout::new();
    let table = grow_and_restore_founder(&layout);
    let file = |name| layout.path(name).join(HistoryRecord::FILE_NAME);
    let record = |name| fs::read_to_string(file(name)).unwrap().parse::<HistoryRecord>().unwrap();
    let [b, c] = ["b", "c"].map(|name| {
        // This is what 0.5.0 has written when it met the founder.
        let excluded =
            HistoryRecord { contradicted_at: Some(LogIndex(3)), last_change: None, ..record(name) };
        fs::write(file(name), excluded.to_string()).unwrap();
        start_with(&layout, name, &table)
    });
    for name in ["b", "c"] {
        until(&layout, 1, &format!("status -f {name}"), "First back up");
        until(&layout, 0, &format!("resume -f {name} -P {name}"), "Resumed");
        assert_eq!(record(name).contradicted_at, None);
    }
    fs::remove_dir_all(layout.path("a")).unwrap();
    let a = start_with(&layout, "a", &table);
    wait_for_voters(&a, &NAMES);
    assert!(append(&[&a, &b, &c], "more").starts_with("common current"));
    shut_down([&a, &b, &c]);
}
