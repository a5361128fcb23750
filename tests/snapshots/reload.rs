//! A former leader whose database holds transactions that are not in the log.

use harness::lines::{with_lines, LINES};
use mako_raft::types::snapshot::{DatabaseState, OnStepDown, RefusalKind};

use super::cluster::{Cluster, Options, IN_MEMORY};
use super::host::{Call, BATCH};

#[test]
fn a_former_leader_reloads_after_its_step_down_callback_and_sees_slots_again() {
    let cluster = Cluster::new(IN_MEMORY);
    cluster.commit(3);
    cluster.snapshot(0);
    cluster.commit(5);
    cluster.assert_converges();
    let (host, port) = (cluster.host(0), &cluster.runtime(0).partitions()[0]);
    cluster.wait_until(|| port.outstanding() == 0);
    let before = port.counters();

    let blocked = host.block_next(Call::Lost);
    cluster.prefer(1);
    cluster.wait_for_leader(1);
    cluster.wait_until(|| host.count(Call::Lost) == 1);
    assert!(host.execute(BATCH + 1), "its workers have not stopped yet");
    assert_eq!(cluster.status(0).snapshot.database, DatabaseState::Diverged);
    assert_eq!(host.count(Call::Load), 0);
    drop(blocked);
    cluster.wait_until(|| cluster.status(0).snapshot.database == DatabaseState::Clean);
    cluster.assert_converges();

    let after = port.counters();
    assert!(after.delivered_replayed > 0, "the snapshot is older than its last own log");
    assert_eq!((after.delivered_own, after.lost, after.refused), (before.accepted, 0, 1));
    assert_eq!(host.count(Call::Load), 1);
    cluster.finish();
}

#[test]
fn a_refusal_on_a_follower_is_divergence_only_if_the_host_was_not_told() {
    let mut cluster = Cluster::new(Options { on_step_down: OnStepDown::Unknown, ..IN_MEMORY });
    let port = &cluster.runtime(1).partitions()[2];
    assert_eq!(cluster.status(1).snapshot.database, DatabaseState::Clean);
    port.submit(b"refused").unwrap_err();
    assert_eq!(cluster.status(1).snapshot.database, DatabaseState::Speculative);
    port.report_refusal(RefusalKind::Dropped);
    assert_eq!(cluster.status(1).snapshot.database, DatabaseState::Diverged);
    cluster.kill_all();
}

#[test]
fn a_host_that_is_not_told_of_its_step_down_is_neither_paused_nor_reloaded() {
    with_lines(|| {
        let mut cluster = Cluster::new(Options { can_pause: true, lost_code: None, ..IN_MEMORY });
        LINES.wait(log::Level::Warn, "ignoring on_step_down: reload", 3);
        cluster.prefer(1);
        cluster.wait_for_leader(1);
        cluster.commit(10);
        cluster.snapshot(0);
        let status = cluster.status(0).snapshot;
        assert_eq!(status.database, DatabaseState::Diverged);
        assert!(status.advice.is_some_and(|advice| advice.contains("restart")), "{status:?}");
        assert_eq!(cluster.host(0).calls(), [Call::Gained]);
        cluster.kill_all();
    });
}
