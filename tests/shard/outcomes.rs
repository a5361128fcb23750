//! A receipt says that a log is lost only if no replica can ever apply it.

use std::assert_matches;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use harness::shard::Layout;
use harness::wait::eventually;
use harness::SOON;
use mako_raft::{Applied, Error, Execution, Pending};

use super::fixture::{shut_down_all, start_voters, Replica};
use super::network::{private_address, Network};

/// Starts a shard behind proxies, with a Raft log of at most 1 MiB. `a` leads.
pub fn start() -> (Arc<Network>, [Replica; 3]) {
    let layout = Layout::new();
    let network = Network::in_front_of(&layout);
    let replicas = start_voters(|name| {
        let builder = layout
            .in_memory(name)
            .election_timeout(Duration::from_millis(600))
            .set("listen", &private_address(&layout, name))
            .set("log_memory_bytes", "1MiB")
            .set("slow_member_ms", "100")
            .set("drain_ms", "0");
        Replica::start(&builder, Execution::AfterCommit)
    });
    replicas[0].wait_until_leading();
    eventually(|| replicas[0].write(1, "first"));
    replicas.iter().for_each(|replica| assert!(!replica.read(1).is_empty()));
    (network, replicas)
}

/// Writes through whichever of `replicas` leads. It retries only if that is safe.
fn write(replicas: &[Replica], partition: u32, log: &str) {
    let has_written = |replica: &Replica| match replica.write(partition, log) {
        Ok(_) => true,
        Err(Error::NotLeader { .. } | Error::Lost) => false,
        Err(other) => panic!("{other:?}"),
    };
    eventually(|| replicas.iter().any(has_written).then_some(()).ok_or("no leader"));
}

/// Submits a log on `a` that `b` and `c` commit, while `a` hears nothing from them.
fn commit_unnoticed(network: &Network, replicas: &[Replica; 3]) -> Pending<Applied> {
    network.deafen(Some(0));
    let receipt = replicas[0].shard.submit(0, b"unnoticed").unwrap();
    eventually(|| {
        let list = replicas[1].host.lists[0].lock().clone();
        (list == ["unnoticed"]).then_some(()).ok_or(list)
    });
    assert_matches!(receipt.wait_timeout(Duration::ZERO), Err(Error::Unfinished(_)));
    receipt
}

#[test]
fn a_log_that_another_leader_replaced_is_lost_and_can_be_submitted_again() {
    let (network, replicas) = start();
    network.isolate(Some(0));
    let receipt = replicas[0].shard.submit(0, b"again").unwrap();
    write(&replicas[1..], 0, "other");
    network.isolate(None);
    assert_eq!(receipt.wait_timeout(SOON), Err(Error::Lost));
    write(&replicas, 0, "again");
    replicas.iter().for_each(|replica| assert_eq!(replica.read(0), ["other", "again"]));
    shut_down_all(&replicas);
}

#[test]
fn a_log_that_compaction_has_overtaken_has_an_unknown_outcome() {
    let (network, replicas) = start();
    let receipt = commit_unnoticed(&network, &replicas);
    let filler = "x".repeat(128 << 10);
    (0..24).for_each(|_| write(&replicas[1..], 1, &filler));
    network.deafen(None);
    assert_eq!(receipt.wait_timeout(SOON), Err(Error::OutcomeUnknown));
    replicas.iter().for_each(|replica| assert_eq!(replica.read(0), ["unnoticed"]));
    assert!(replicas[0].host.loads.load(Ordering::SeqCst) > 0);
    shut_down_all(&replicas);
}

#[test]
fn a_proposed_log_has_an_unknown_outcome_after_a_shutdown() {
    let (network, replicas) = start();
    let receipt = commit_unnoticed(&network, &replicas);
    shut_down_all(&replicas);
    assert_eq!(receipt.wait_timeout(Duration::ZERO), Err(Error::OutcomeUnknown));
}

#[test]
fn a_log_that_was_never_proposed_is_lost_when_the_shard_is_dropped() {
    let builder = Layout::new().in_memory("a").set("drain_ms", "0");
    let alone = Replica::start(&builder, Execution::AfterCommit);
    let receipt = alone.shard.submit(0, b"queued").unwrap();
    drop(alone);
    assert_eq!(receipt.wait_timeout(Duration::ZERO), Err(Error::Lost));
}

#[test]
fn a_committed_log_has_an_unknown_outcome_if_the_host_panics_on_it() {
    let (_network, replicas) = start();
    replicas[0].host.panics_in_apply.store(true, Ordering::SeqCst);
    assert_eq!(replicas[0].write(0, "fatal"), Err(Error::OutcomeUnknown));
    assert_matches!(replicas[0].write(0, "refused"), Err(Error::Internal(_)));
    replicas[1..].iter().for_each(|replica| assert_eq!(replica.read(0), ["fatal"]));
    shut_down_all(&replicas[1..]);
}
