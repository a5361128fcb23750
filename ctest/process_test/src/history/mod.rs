//! Runs `ctest/mako_history` on two shards under random faults, and checks that its history is
//! strictly serializable. The program may be built with the stand-in or with Mako.
//!
//! - `faults.rs`: the faults. Start here
//! - `cluster.rs`: the processes, and the waits for their events
//! - `proxy.rs`: the connections of the calls between the shards
//! - `records.rs`: reads the history for the checker

mod cluster;
mod faults;
mod proxy;
mod records;

use std::path::Path;
use std::time::Instant;

use serializability::{Anomaly, Coverage};

pub use cluster::Cluster;
pub use faults::Fault;

use crate::harness::injector::Injector;
use crate::harness::sandbox::Sandbox;

/// The fewest transactions of each kind in a history that counts. The waits for service see to more,
/// however slow the machine is.
const LEAST_TRANSACTIONS: usize = 25;
/// The databases are compared after this many faults.
const CHECK_EVERY: usize = 5;

/// Injects these faults, shuts the cluster down, and checks its history.
pub fn run(
    cluster: &mut Cluster,
    injector: &mut Injector<Fault>,
    faults: &[Fault],
) -> Result<Coverage, Anomaly> {
    cluster.await_health();
    for (number, fault) in (1..).zip(faults) {
        fault.inject(cluster, injector);
        cluster.await_health();
        if number % CHECK_EVERY == 0 {
            cluster.await_gathering();
            cluster.tool("check");
        }
    }
    cluster.await_gathering();
    cluster.read_everything();
    cluster.tool("check");
    cluster.shut_down();

    let began = Instant::now();
    let result = serializability::check(records::read(cluster.directory(), cluster.origin_ns()));
    cluster.say(&format!("{}; the check took {:.1?}", injector.summary(), began.elapsed()));
    result
}

/// Injects `count` faults, in rounds that have each of `kinds` once. Fails on an anomaly, and on a
/// trivial history.
pub fn verify(mut cluster: Cluster, kinds: &[Fault], count: usize, seed: u64) -> Coverage {
    cluster.say(&format!("seed {seed}"));
    let mut injector = Injector::new(seed);
    let mut faults = Vec::new();
    while faults.len() < count {
        let mut round = injector.shuffled(kinds.to_vec());
        round.truncate(count - faults.len());
        faults.extend(injector.each_once(&round));
    }
    let coverage = run(&mut cluster, &mut injector, &faults)
        .unwrap_or_else(|anomaly| panic!("the history is not strictly serializable: {anomaly}"));
    cluster.say(&format!("the history is strictly serializable: {coverage:?}"));
    let shortfalls = coverage.shortfalls(LEAST_TRANSACTIONS);
    assert!(shortfalls.is_empty(), "too few transactions are {shortfalls:?}");
    coverage
}

/// The subcommand. An empty `only` means all faults, and `None` that it has a wrong name. It may
/// begin with `--tls`.
pub fn soak(program: &Path, config: &Path, count: usize, seed: u64, only: &[&str]) -> Option<()> {
    let (has_tls, only) = only.strip_prefix(&["--tls"]).map_or((false, only), |rest| (true, rest));
    let possible = || Fault::ALL.into_iter().filter(|it| !has_tls || !it.needs_plaintext());
    let named = |name: &&str| possible().find(|it| format!("{it:?}") == *name);
    let kinds: Vec<Fault> = match only {
        [] => possible().collect(),
        names => names.iter().map(named).collect::<Option<_>>()?,
    };
    // Mako may listen on all interfaces.
    Sandbox::enter().unwrap_or_else(|reason| panic!("cannot create a namespace: {reason}"));
    let config = std::fs::read_to_string(config)
        .unwrap_or_else(|error| panic!("cannot read {}: {error}", config.display()));
    verify(Cluster::start(program, &config, &[], has_tls), &kinds, count, seed);
    Some(())
}
