//! When replicas purge deleted rows, and that their memory follows the live data.

use super::peers::replica::{await_reply, create_shard, number, run, start};
use crate::harness::wait;
use crate::terminals::ALL;

cases! {
    a_queue_on_a_stand_in_does_not_grow,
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
