//! The command of the last release backs up today's replicas, and the other way round.

use std::path::Path;

use crate::backup::{self, Bank, Outcome};
use crate::harness::programs;
use crate::shard::Plan;

pub fn run(plan: Plan, old_bank: &Path, old_command: &Path) {
    // That release would create a shard on disk by itself, before `init` asks for it.
    let plan = backup::plan(plan).replicas(2).manual();
    for shards in [1, 2] {
        expect_current(&Bank::start(&plan, shards), old_command);
        let old = Bank::start(&plan.clone().host(old_bank), shards);
        expect_current(&old, &programs::path("mako-raft"));
    }
    println!("passed: each command has backed up the other release");
}

fn expect_current(bank: &Bank, command: &Path) {
    for options in variants(bank) {
        bank.expect(bank.begin_with(command, &options), Outcome::Current, "");
        bank.await_health();
    }
    assert!(bank.has_counted_backup());
}

/// Takes a snapshot, and returns the options for a local and a remote backup.
fn variants(bank: &Bank) -> [String; 2] {
    let leader = bank.shards[0].leader();
    bank.save(0, leader);
    let source = if bank.is_cluster() {
        String::new()
    } else {
        format!("-P {}", bank.shards[0][leader].name())
    };
    [source.clone(), format!("--operator ops {source}")]
}
