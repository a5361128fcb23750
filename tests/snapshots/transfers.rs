//! A replica that lacks logs gets a snapshot from its peers.

use std::time::Duration;

use mako_raft::runtime::RuntimeConfig;
use mako_raft::types::snapshot::{Activity, DatabaseState};

use super::cluster::{Cluster, Options, IN_MEMORY, ON_DISK};
use super::host::Call;

#[test]
fn a_process_that_comes_back_loads_the_database_of_another_and_leads_when_all_others_have_died() {
    let mut cluster = Cluster::compacted_without_last(IN_MEMORY);
    cluster.start(2);
    cluster.commit(20);
    cluster.assert_converges();
    assert_eq!(cluster.host(2).count(Call::Load), 1);

    // Afterwards no process is left that has seen the first logs.
    for process in [1, 0] {
        cluster.kill(process);
        cluster.start(process);
        cluster.assert_converges();
    }
    cluster.wait_for_leader(0);
    cluster.finish();
}

#[test]
fn a_host_that_refuses_is_followed_by_another_try() {
    let mut cluster = Cluster::compacted_without_last(IN_MEMORY);
    cluster.host(1).on_next(Call::Save, || Err("not now".into()));
    cluster.start_prepared(2, |host| host.on_next(Call::Load, || Err("not now".into())));
    cluster.assert_converges();
    assert_eq!(cluster.status(1).snapshot.counters.failed_saves, 1);
    assert_eq!(cluster.host(2).count(Call::Load), 2);
    cluster.finish();
}

#[test]
fn a_source_that_dies_while_saving_is_replaced() {
    let mut cluster = Cluster::compacted_without_last(Options { processes: 5, ..IN_MEMORY });
    let blocked = [1, 2, 3].map(|process| cluster.host(process).block_next(Call::Save));
    cluster.start(4);
    let saver = || (1..4).find(|&process| cluster.host(process).count(Call::Save) > 0);
    cluster.wait_until(|| saver().is_some());
    let saver = saver().unwrap();
    cluster.runtime(saver).shutdown_within(Duration::ZERO).expect_err("its callback is blocked");
    drop(blocked);
    cluster.kill(saver);
    cluster.finish();
}

#[test]
fn a_transfer_resumes_from_another_source_without_starting_over() {
    let adjust = |config: &mut RuntimeConfig| config.limits.state_bytes_per_s = 2 << 20;
    let options = Options { processes: 5, ballast: 1 << 20, adjust, ..IN_MEMORY };
    let mut cluster = Cluster::compacted_without_last(options);
    cluster.assert_converges();
    // The leader cannot save, so it fetches the snapshot of a follower: two replicas hold it.
    cluster.snapshot(0);
    cluster.start(4);
    let fetch = |cluster: &Cluster| {
        let mut progress = cluster.status(4).snapshot.progress.into_iter();
        progress.find(|progress| progress.activity == Activity::Fetching)
    };
    let mut first = None;
    cluster.wait_until(|| {
        first = fetch(&cluster).filter(|progress| progress.bytes >= 1 << 20);
        first.is_some()
    });
    cluster.kill(first.unwrap().process.0);
    cluster.assert_converges();
    let received = cluster.runtime(4).traffic().unwrap().bytes_in;
    assert!(received < 4 << 20, "{received} bytes for a snapshot of 3 MiB");
    cluster.finish();
}

#[test]
fn a_loading_replica_keeps_acknowledging_and_loads_once() {
    let mut cluster = Cluster::compacted_without_last(ON_DISK);
    let blocked = cluster.start_prepared(2, |host| host.block_next(Call::Load));
    cluster.wait_until(|| cluster.host(2).count(Call::Load) == 1);
    assert_eq!(cluster.status(2).snapshot.database, DatabaseState::Loading);
    // Every commit now needs process 2, and there are more logs than fit in its memory.
    cluster.kill(1);
    cluster.commit(150);
    drop(blocked);
    cluster.assert_converges();
    assert_eq!(cluster.host(2).count(Call::Load), 1);
    cluster.finish();
}

#[test]
fn a_saving_replica_keeps_acknowledging() {
    let mut cluster = Cluster::new(ON_DISK);
    cluster.kill(2);
    let blocked = cluster.host(1).block_next(Call::Save);
    cluster.work_until(|| cluster.host(1).count(Call::Save) == 1);
    cluster.commit(150);
    drop(blocked);
    cluster.finish();
}

#[test]
fn a_replica_recovers_with_spilling_turned_off() {
    let adjust = |config: &mut RuntimeConfig| config.snapshots.spill_bytes = 0;
    let mut cluster = Cluster::compacted_without_last(Options { adjust, ..IN_MEMORY });
    cluster.start(2);
    cluster.assert_converges();
    assert_eq!(cluster.host(2).count(Call::Load), 1);
    cluster.finish();
}
