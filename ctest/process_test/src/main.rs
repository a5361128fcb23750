//! The driver of all tests with real processes. A failed check is a panic.
//!
//! - `harness/`: processes, addresses, directories and waits, for every host. Start here
//! - `shard/`: shards of the hosts in `ctest/snapshots`
//! - `bank.rs`: the waits and invariants for the second host, `ctest/snapshots/bank`
//! - `shards.rs`: a cluster of such shards
//! - `backup.rs`: takes backups of the bank, and audits them
//! - `node/`: shards of the host in `ctest/node`, and the checker of their histories
//! - `campaign/`: such shards under load and random faults
//! - `terminals.rs`: shards of the examples, and of other hosts that print their events
//! - `bursts/`: submits bursts of logs, and compares the outcome with those of earlier releases
//! - `history/`: a cluster of Mako under random faults, whose transactions are recorded
//! - `serializability/`: the checker of that history
//! - `network/`: the emulated network
//! - `pods/`: emulated pods, with a DNS server that lags
//! - `cases/`: the tests that ctest runs
//! - `soak/`: the long runs of `scripts/soak.sh`
//! - `demo/`: the runs that `scripts/demo.sh` shows

mod archive;
mod backup;
mod bank;
mod bursts;
mod campaign;
mod cases;
mod demo;
mod harness;
mod history;
mod network;
mod node;
mod pods;
mod shard;
mod shards;
mod soak;
mod terminals;

use std::path::absolute;
use std::process::ExitCode;

use harness::{launcher, programs};
use shard::{Plan, Storage};

const USAGE: &str = "\
Usage: process-test list
       process-test test NAME
       process-test demo
       process-test campaign (--rounds N | --minutes M | --history H) [--seed S]
                             [--memory | --durable] [--only FAULT] [--plain]
       process-test campaign --planted
       process-test recovery disk|memory
       process-test recovery-times disk|memory
       process-test backups disk|memory
       process-test backup-faults disk|memory|cluster BACKUPS SEED
       process-test backup-releases disk|memory OLD_BANK OLD_COMMAND
       process-test faults disk|memory pause|reload MINUTES SEED
       process-test busy disk|memory MINUTES
       process-test bank disk|memory MINUTES SEED
       process-test cluster disk|memory SHARDS MINUTES SEED
       process-test cluster-figures
       process-test tls-transfers
       process-test broken-links forward|backward|both
       process-test history PROGRAM MAKO_SHARD_CONFIG FAULTS SEED [--tls] [FAULT...]
       process-test slow-scan
       process-test upgrade disk|memory OLD_HOST
       process-test upgrade-at disk|memory OLD_HOST 0|1|10|11
       process-test upgrade-cluster OLD_BANK OLD_COMMAND
       process-test record-bursts OLD_HOST
       process-test disk MINUTES MEGABYTES SEED
       process-test rebuild MEGABYTES
       process-test transfer MEGABYTES
       process-test kv PROGRAM
       process-test --rtt MS recovery|faults|busy|bank|cluster|tls-transfers|upgrade ...";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if run(&arguments).is_none() {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    }
    ExitCode::SUCCESS
}

/// `None` if the arguments are wrong.
fn run(arguments: &[&str]) -> Option<()> {
    let plan = Plan::default();
    match *arguments {
        [launcher::EXEC, program, ref rest @ ..] => launcher::exec(program, rest),
        ["--rtt", round_trip_ms, ref rest @ ..] => {
            let round_trip_ms = round_trip_ms.parse().ok()?;
            network::Network::start().set_links(round_trip_ms, 0);
            run(rest)?;
        }
        ["list"] => cases::all().iter().for_each(|test| println!("{}", test.name)),
        ["test", name] => (cases::all().into_iter().find(|test| test.name == name)?.run)(),
        ["demo"] => demo::run(plan),
        ["campaign", "--planted"] => campaign::find_planted_bugs(),
        ["campaign", ref options @ ..] => campaign::run(campaign::Options::parse(options)?),
        ["recovery", place] => soak::recovery::run(plan.storage(storage(place)?)),
        ["recovery-times", place] => soak::recovery_times::run(plan.storage(storage(place)?)),
        ["backups", place] => soak::backups::run(plan.storage(storage(place)?), 50),
        ["backup-faults", variant, count, seed] => {
            let (place, shards) = if variant == "cluster" { ("disk", 2) } else { (variant, 1) };
            let (count, seed) = (count.parse().ok()?, seed.parse().ok()?);
            soak::backup_faults::run(plan.storage(storage(place)?), shards, count, seed);
        }
        ["backup-releases", place, bank, command] => {
            let (bank, command) = (absolute(bank).ok()?, absolute(command).ok()?);
            let plan = plan.storage(storage(place)?);
            soak::backup_releases::run(plan, &bank, &command);
        }
        ["faults", place, kind @ ("pause" | "reload"), minutes, seed] => {
            let plan = if kind == "pause" { plan.knobs("pause=1") } else { plan };
            let (minutes, seed) = (minutes.parse().ok()?, seed.parse().ok()?);
            soak::faults::run(plan.storage(storage(place)?), minutes, seed);
        }
        ["busy", place, minutes] => {
            let plan = plan.knobs("pause=1").storage(storage(place)?);
            soak::faults::run_without_faults(plan, minutes.parse().ok()?);
        }
        ["bank", place, minutes, seed] => {
            let (minutes, seed) = (minutes.parse().ok()?, seed.parse().ok()?);
            soak::bank::run(plan.storage(storage(place)?), minutes, seed);
        }
        ["cluster", place, count, minutes, seed] => {
            let count = count.parse().ok().filter(|it| (2..=10).contains(it))?;
            let (minutes, seed) = (minutes.parse().ok()?, seed.parse().ok()?);
            soak::shards::run(plan.storage(storage(place)?), count, minutes, seed);
        }
        ["cluster-figures"] => soak::cluster_figures::run(plan),
        ["tls-transfers"] => soak::tls_transfers::run(plan),
        ["broken-links", way] => cases::shards::links::break_every_link(plan, way)?,
        ["history", program, config, faults, seed, ref only @ ..] => {
            let (faults, seed) = (faults.parse().ok()?, seed.parse().ok()?);
            history::soak(&absolute(program).ok()?, config.as_ref(), faults, seed, only)?;
        }
        ["slow-scan"] => cases::network::slow_scan::run_whole_minute(plan),
        ["disk", minutes, megabytes, seed] => {
            let [minutes, megabytes, seed] = [minutes, megabytes, seed].map(|it| it.parse().ok());
            soak::table::disk_faults::run(minutes?, megabytes?, seed?);
        }
        ["rebuild", megabytes] => soak::table::rebuild::run(megabytes.parse().ok()?),
        ["transfer", megabytes] => soak::table::transfer_cost::run(megabytes.parse().ok()?),
        ["record-bursts", host] => bursts::record(&absolute(host).ok()?, cases::bursts::shapes()),
        ["kv", program] => soak::kv::run(&absolute(program).ok()?),
        ["upgrade-at", place, old, level] => {
            let (plan, new) = (plan.storage(storage(place)?), programs::path("snapshot_host"));
            soak::upgrade::levels::run(plan, level.parse().ok()?, old.as_ref(), &new)?;
        }
        ["upgrade-cluster", bank, command] => {
            let (bank, command) = (absolute(bank).ok()?, absolute(command).ok()?);
            soak::upgrade::cluster::run(plan.storage(Storage::Disk), &bank, &command);
        }
        ["upgrade", place, old] => {
            let (plan, new) = (plan.storage(storage(place)?), programs::path("snapshot_host"));
            soak::upgrade::run(plan, old.as_ref(), &new);
        }
        _ => return None,
    }
    Some(())
}

fn storage(word: &str) -> Option<Storage> {
    match word {
        "disk" => Some(Storage::Disk),
        "memory" => Some(Storage::Memory),
        _ => None,
    }
}
