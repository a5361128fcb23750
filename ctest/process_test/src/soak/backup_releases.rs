//! The command of an earlier release backs up today's replicas, and the other way round.

use std::path::Path;

use crate::backup::{self, Bank, Outcome};
use crate::harness::programs;
use crate::shard::Plan;

pub fn run(plan: Plan, old_bank: &Path, old_command: &Path, old_level: u16) {
    // Earlier releases would create a shard on disk by themselves, before `init` asks for it.
    let plan = backup::plan(plan).replicas(2).manual();
    if old_level == 10 {
        exchange_with_0_5_0(&plan, old_bank, old_command);
    } else {
        for shards in [1, 2] {
            expect_current(&Bank::start(&plan, shards), old_command);
            let old = Bank::start(&plan.clone().host(old_bank), shards);
            expect_current(&old, &programs::path("mako-raft"));
        }
    }
    println!("passed: each command has backed up the other release");
}

/// From 0.6.0 on, every backup is confirmed.
fn expect_current(bank: &Bank, command: &Path) {
    for options in variants(bank) {
        bank.expect(bank.begin_with(command, &options), Outcome::Current, "");
        bank.await_health();
    }
    assert!(bank.has_counted_backup());
}

fn exchange_with_0_5_0(plan: &Plan, old_bank: &Path, old_command: &Path) {
    // A local backup of 0.5.0 reads the data directory, and refuses the format of level 11.
    let readable =
        if plan.is_on_disk() { plan.clone().set("level_max", "10") } else { plan.clone() };
    for shards in [1, 2] {
        let new = Bank::start(&readable, shards);
        for options in variants(&new) {
            new.expect(new.begin_with(old_command, &options), Outcome::Current, "");
            // The replica confirms only a backup that it has prepared itself.
            assert_eq!(
                new.has_counted_backup(),
                new.is_cluster() || options.contains("--operator")
            );
            new.await_health();
        }
        drop(new);

        // The opening makes the backup of a cluster current in any release.
        let old = Bank::start(&plan.clone().host(old_bank), shards);
        for options in variants(&old) {
            if old.is_cluster() {
                old.expect(old.begin(&options), Outcome::Current, "is complete");
            } else {
                let before = old.acknowledged();
                old.expect(old.begin(&options), Outcome::Unconfirmed, "an earlier release");
                old.audit(&before);
            }
            assert_eq!(old.has_counted_backup(), old.is_cluster());
            old.await_health();
        }
    }
}

/// Takes a snapshot, and returns the options for a local and a remote backup. In 0.5.0, only the
/// leader is sure to have every acknowledged transfer.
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
