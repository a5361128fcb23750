//! Runs of `examples/table.c` with a table of any size.
//!
//! - `rebuild.rs`: every replica in turn loads the table of another
//! - `disk_faults.rs`: kills, a full disk and failed syncs
//! - `sums.rs`: follows the leader and compares the sums during those faults
//! - `transfer_cost.rs`: how much a snapshot transfer slows the shard down

pub mod disk_faults;
pub mod rebuild;
mod sums;
pub mod transfer_cost;

use std::time::Duration;

use crate::terminals::Terminals;

const HOST: &str = "example_table";
/// The host prints a line that begins with this after it has loaded a snapshot.
const LOADED: &str = "loaded ";

fn records(megabytes: u64) -> u64 {
    megabytes * 1_000_000 / 1024
}

fn create(megabytes: u64, log_memory: &str, timeout_s: u64) -> Terminals {
    let mut shard = Terminals::create();
    shard.set_timeout(Duration::from_secs(timeout_s));
    shard.set("TABLE_RECORDS", records(megabytes));
    shard.set("MAKO_RAFT_LOG_MEMORY_BYTES", log_memory);
    shard.set("MAKO_RAFT_FORM_WAIT_MS", 1000);
    // Leadership stays where it is when the first leader returns.
    shard.set("MAKO_RAFT_PREFERRED_LEADER", "none");
    shard
}
