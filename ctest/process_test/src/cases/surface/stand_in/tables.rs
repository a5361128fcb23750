//! Processes that open their tables in different orders, or that open more of them.

use super::peers::replica::{
    assert_error, await_marker, await_reply, command, create_shard, run, start,
};
use super::{assert_fails, create_cluster};
use crate::terminals::{Terminals, ALL};

cases! {
    a_replica_with_another_order_of_tables_stops,
    a_rolling_upgrade_can_append_a_table,
    a_shard_can_append_a_table_before_the_others,
    shards_with_different_orders_of_tables_write_nothing,
}

/// Restarts a replica with `tables`, of which `name` is not the shard's table `number`.
#[track_caller]
fn assert_refuses(shard: &mut Terminals, i: usize, tables: &str, name: &str, number: usize) {
    shard.shut_down(i);
    let command = command(shard, i, tables);
    assert_fails(
        shard,
        i,
        &command,
        &format!("replica: this process has opened {name:?} as table {number}"),
    );
}

fn a_replica_with_another_order_of_tables_stops() {
    let mut shard = create_shard();
    ALL.into_iter().for_each(|i| start(&mut shard, i, "a b"));
    await_marker(&shard, 0, "0/b");
    run(&shard, 0, "put 0/a key value");
    assert_refuses(&mut shard, 2, "b a", "b", 1);
    start(&mut shard, 2, "a b");
    shard.tool("status --wait 60");

    // A restart loads the snapshot, and skips the marker, only if that saves a megabyte of logs.
    run(&shard, 0, "fill 0/b 100 30000");
    run(&shard, 0, "clear 0/b");
    shard.tool("status --wait 60");
    shard.tool("snapshot -P p2");
    assert_refuses(&mut shard, 2, "a c b", "c", 2);
    start(&mut shard, 2, "a b");
    shard.tool("status --wait 60");
    shard.tool("check");
    shard.tool("transfer --to p2");
    assert_eq!(shard.ask(2, "get 0/a key"), "value");
    ALL.into_iter().for_each(|i| await_reply(&shard, i, "leader", "p2"));
    shard.shut_down_all();
}

fn a_rolling_upgrade_can_append_a_table() {
    let mut shard = create_shard();
    ALL.into_iter().for_each(|i| start(&mut shard, i, "a"));
    await_marker(&shard, 0, "0/a");
    shard.shut_down(1);
    start(&mut shard, 1, "a b");
    shard.tool("status --wait 60");
    shard.tool("transfer --to p1");
    run(&shard, 1, "put 0/a 0/b key value");
    // The replicas of the old version replay the new table too.
    shard.tool("check");

    assert_refuses(&mut shard, 2, "a c", "c", 2);
    start(&mut shard, 2, "a b");
    shard.tool("status --wait 60");
    shard.tool("transfer --to p2");
    assert_eq!(shard.ask(2, "get 0/b key"), "value");
    shard.tool("check");
    shard.shut_down_all();
}

fn a_shard_can_append_a_table_before_the_others() {
    let mut shards = create_cluster::<2>(1);
    start(&mut shards[0], 0, "a b");
    start(&mut shards[1], 0, "a");
    await_marker(&shards[1], 0, "1/a");
    run(&shards[0], 0, "put 0/b 1/b key value");
    run(&shards[1], 0, "put 0/a 1/a key value");

    // Shard 1 has recorded the name that shard 0 has given to its table.
    assert_refuses(&mut shards[1], 0, "a c", "c", 2);
    start(&mut shards[1], 0, "a b");
    assert_eq!(shards[1].ask(0, "get 1/b key"), "value");
    shards.iter_mut().for_each(|shard| shard.shut_down(0));
}

fn shards_with_different_orders_of_tables_write_nothing() {
    let mut shards = create_cluster::<2>(1);
    start(&mut shards[0], 0, "a b");
    start(&mut shards[1], 0, "b a");
    let epoch = shards[0].ask(0, "epoch");
    for line in ["put 0/a 1/a key value", "get 1/b key", "scan 1/a 0 1"] {
        assert_error(&shards[0], 0, line, r#"shard 0 has opened "a" as table 1, but in shard 1"#);
    }
    assert_error(&shards[1], 0, "put 0/a 1/a key value", r#"shard 1 has opened "b" as table 1"#);
    for (number, shard) in shards.iter().enumerate() {
        for table in ["a", "b"] {
            assert_eq!(shard.ask(0, &format!("rows {number}/{table}")), "0");
        }
        run(shard, 0, &format!("put {number}/a key value"));
    }
    assert_eq!(shards[0].ask(0, "epoch"), epoch);
    shards.iter_mut().for_each(|shard| shard.shut_down(0));
}
