//! The manual's upgrade and rollback of a cluster, while the archiver of the other release runs.

use std::path::Path;

use crate::archive::{Archive, ARCHIVE};
use crate::backup::{self, Bank};
use crate::harness::programs;
use crate::shard::Plan;

pub fn run(plan: Plan, old_bank: &Path, old_command: &Path) {
    // That release would create a shard on disk by itself, before `init` asks for it.
    let mut bank = Bank::start(&backup::plan(plan).manual().host(old_bank), 2);
    let mut archive = Archive::new(&bank);
    let mut times = Vec::new();
    let steps = [
        (old_command, &*programs::path("bank_host"), "upgraded under the old archiver"),
        (&*programs::path("mako-raft"), old_bank, "rolled back under the new archiver"),
    ];
    for (command, host, event) in steps {
        archive.start(&bank, command);
        archive.catch_up(&bank);
        // Each shard has both releases after the first two regions, whichever of them leads.
        for region in bank.shards[0].all() {
            for shard in 0..bank.shards.len() {
                replace(&mut bank, shard, region, host);
            }
            times.push(archive.catch_up(&bank));
        }
        archive.kill();
        bank.shards.say(&format!("both shards were {event}"));
    }
    archive.start(&bank, old_command);
    times.push(archive.catch_up(&bank));
    archive.kill();

    bank.shards.audit();
    bank.shards.tool(&format!("archive verify {ARCHIVE}"), 0);
    for &time in &times {
        archive.audit(&bank, time);
    }
    println!("passed: the cluster and {} restores have every acknowledged transfer", times.len());
}

fn replace(bank: &mut Bank, shard: usize, i: usize, host: &Path) {
    let shard = &mut bank.shards[shard];
    shard.tool(i, &format!("drain -f shard.yml -P {} --timeout 60", shard[i].name()), 0);
    shard[i].shut_down();
    shard.use_version(host);
    shard.start(i);
    bank.await_health();
}
