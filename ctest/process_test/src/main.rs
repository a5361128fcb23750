//! Runs shards of the Mako-like host in `ctest/snapshots/host`. A failed check is a panic.
//!
//! - `replica.rs`: one host process and its files
//! - `shard.rs`: the processes of a shard, and the waits and checks that tests share. Start here
//! - `bank.rs`: the waits and invariants for the second host, `ctest/snapshots/bank`
//! - `status.rs`: the result of `mako-raft status`
//! - `network/`: the emulated network, if the driver runs under `ctest/network/with_network.sh`
//! - `injector.rs`: the choice of random faults
//! - `sandbox.rs`: private namespaces, and disks that can fill up
//! - `cases/`: the tests that ctest runs
//! - `soak/`: the long runs of `scripts/soak.sh`
//! - `demo.rs`: the run that `scripts/demo.sh` shows

mod bank;
mod cases;
mod demo;
mod injector;
mod network;
#[path = "../../../tests/harness/process.rs"]
mod process;
mod replica;
mod sandbox;
mod shard;
mod soak;
mod status;

use std::process::ExitCode;

use shard::{Plan, Storage};

const USAGE: &str = "\
Usage: process-test list
       process-test HOST MAKO_RAFT test NAME
       process-test HOST MAKO_RAFT demo
       process-test HOST MAKO_RAFT recovery disk|memory
       process-test HOST MAKO_RAFT backups disk|memory
       process-test HOST MAKO_RAFT faults disk|memory pause|reload MINUTES SEED
       process-test HOST MAKO_RAFT bank disk|memory MINUTES SEED
       process-test HOST MAKO_RAFT slow-scan
       process-test HOST MAKO_RAFT upgrade disk|memory OLD_HOST OLD_LEVEL
The bank is the program bank_host in the directory of HOST.";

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
    if arguments == ["list"] {
        cases::all().for_each(|(name, _)| println!("{name}"));
        return Some(());
    }
    let [host, tool, command @ ..] = arguments else { return None };
    let plan = Plan::new(host.into(), tool.into());
    match *command {
        ["test", wanted] => cases::all().find(|(name, _)| *name == wanted)?.1(plan),
        ["demo"] => _ = demo::run(plan),
        ["recovery", place] => soak::recovery::run(plan.storage(storage(place)?)),
        ["backups", place] => soak::backups::run(plan.storage(storage(place)?), 50),
        ["faults", place, kind @ ("pause" | "reload"), minutes, seed] => {
            let plan = if kind == "pause" { plan.knobs("pause=1") } else { plan };
            let (minutes, seed) = (minutes.parse().ok()?, seed.parse().ok()?);
            soak::faults::run(plan.storage(storage(place)?), minutes, seed);
        }
        ["bank", place, minutes, seed] => {
            let (minutes, seed) = (minutes.parse().ok()?, seed.parse().ok()?);
            soak::bank::run(plan.storage(storage(place)?), minutes, seed);
        }
        ["slow-scan"] => cases::network::slow_scan::run_whole_minute(plan),
        ["upgrade", place, old, level] => {
            let old = soak::upgrade::Release::new(old.as_ref(), level)?;
            soak::upgrade::run(plan.storage(storage(place)?), old, host.as_ref());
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
