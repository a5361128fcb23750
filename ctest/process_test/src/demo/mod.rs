//! The runs that `scripts/demo.sh` shows.
//!
//! - `helper.rs`: the main job, which is replication through Mako's functions. Start here
//! - `bank.rs`: transactions on two shards, with snapshots and the operator's commands

mod bank;
mod helper;

use crate::shard::Plan;

pub fn run(plan: Plan) {
    helper::run();
    println!();
    bank::run(plan);
}
