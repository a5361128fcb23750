//! When replicas purge deleted rows, and that their memory follows the live data.

use super::peers::replica::{await_reply, command, create_shard, number, run, start};
use crate::harness::wait;
use crate::terminals::{Terminals, ALL};

cases! {
    a_queue_on_a_stand_in_does_not_grow,
    level_max_holds_back_the_table_marker_and_purging,
    a_stand_in_that_lacks_an_edit_of_masstree_warns_and_keeps_deleted_rows,
}

fn a_queue_on_a_stand_in_does_not_grow() {
    const ROWS: u64 = 1000;
    let mut shard = create_shard();
    ALL.into_iter().for_each(|i| start(&mut shard, i, "queue"));
    let blocks_at_start = ALL.map(|i| number(&shard, i, "blocks"));
    for round in 1..=8 {
        run(&shard, 0, &format!("queue 0/queue {ROWS}"));
        // Each round leaves one row.
        for i in ALL {
            await_reply(&shard, i, "rows 0/queue", &round.to_string());
            wait::until("the rows and versions to be freed", shard.timeout(), || {
                number(&shard, i, "blocks") <= blocks_at_start[i] + round
            });
        }
    }
    for i in ALL {
        let nodes = number(&shard, i, "nodes");
        assert!(nodes < 3 * ROWS, "{} has allocated {nodes} nodes", shard[i].name());
    }
    shard.tool("check");
    shard.shut_down_all();
}

fn delete_rows(shard: &Terminals) {
    run(shard, 0, "fill 0/a 100 0");
    run(shard, 0, "clear 0/a");
}

/// The replicas first get the time that purging takes.
#[track_caller]
fn assert_keep_deleted_rows(shard: &Terminals, replicas: &[usize]) {
    shard.tool("status --wait 60");
    for count in 1..=20 {
        run(shard, 0, &format!("put 0/b key {count}"));
    }
    shard.tool("check");
    for &i in replicas {
        assert_eq!(number(shard, i, "rows 0/a"), 100, "{} has purged", shard[i].name());
    }
}

fn level_max_holds_back_the_table_marker_and_purging() {
    let mut shard = create_shard();
    let start_held_back = |shard: &mut Terminals, i, tables| {
        let mut command = command(shard, i, tables);
        shard[i].start(command.env("MAKO_RAFT_LEVEL_MAX", "9"));
    };
    start(&mut shard, 0, "a b");
    start(&mut shard, 1, "a b");
    start_held_back(&mut shard, 2, "a b");
    delete_rows(&shard);
    assert_keep_deleted_rows(&shard, &ALL);

    // A marker in the log would stop this replica.
    shard.shut_down(2);
    start_held_back(&mut shard, 2, "other names");
    await_reply(&shard, 2, "rows 0/names", "1");
    shard.tool("check");

    shard.shut_down(2);
    start(&mut shard, 2, "a b");
    await_reply(&shard, 2, "rows 0/b", "1");
    ALL.into_iter().for_each(|i| await_reply(&shard, i, "rows 0/a", "0"));
    shard.tool("check");
    shard.shut_down_all();
}

/// The check also shows that a digest does not depend on purging.
fn a_stand_in_that_lacks_an_edit_of_masstree_warns_and_keeps_deleted_rows() {
    const WARNINGS: [&str; 2] =
        ["edit of masstree/masstree_struct.hh", "edit of masstree/kvthread.cc"];
    let mut shard = create_shard();
    for (i, edit) in ["nothing", "empty_leaf", "free_order"].into_iter().enumerate() {
        let mut command = command(&shard, i, "a b");
        shard[i].start(command.env("STAND_IN_LACKS", edit));
    }
    delete_rows(&shard);
    await_reply(&shard, 0, "rows 0/a", "0");
    assert_keep_deleted_rows(&shard, &[1, 2]);
    shard.shut_down_all();
    let warnings = ALL.map(|i| WARNINGS.map(|it| shard[i].log().contains(it)));
    assert_eq!(warnings, [[false, false], [true, false], [false, true]]);
}
