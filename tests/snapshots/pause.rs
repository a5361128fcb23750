//! The pause and resume callbacks.

use harness::lines::{with_lines, LINES};
use mako_raft::runtime::RuntimeConfig;
use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use super::cluster::{Cluster, Options, IN_MEMORY};
use super::host::Call::{Gained, Load, Lost, Pause, Resume, Save};

const PAUSING: Options =
    Options { can_pause: true, on_step_down: OnStepDown::Unknown, ..IN_MEMORY };

#[test]
fn a_transfer_under_load_refuses_no_log_and_needs_no_reload() {
    let cluster = Cluster::new(PAUSING);
    cluster.commit(10);
    cluster.prefer(1);
    cluster.work_until(|| cluster.host(0).count(Resume) == 1);
    cluster.commit(10);
    cluster.assert_converges();
    // As a follower it may be asked to save.
    let calls: Vec<_> = cluster.host(0).calls().into_iter().filter(|&it| it != Save).collect();
    assert_eq!(calls, [Gained, Pause, Lost, Resume]);
    assert_eq!(cluster.status(0).snapshot.database, DatabaseState::Clean);
    for port in cluster.runtime(0).partitions() {
        assert_eq!((port.counters().refused, port.counters().lost), (0, 0));
    }
    cluster.finish();
}

#[test]
fn logs_that_are_submitted_while_the_host_pauses_do_not_cancel_the_transfer() {
    // The callback is blocked for as long as a busy machine needs for those logs.
    let adjust = |config: &mut RuntimeConfig| config.timing.pause_timeout_ms = 60_000;
    let cluster = Cluster::new(Options { adjust, ..PAUSING });
    let blocked = cluster.host(0).block_next(Pause);
    cluster.prefer(1);
    cluster.wait_until(|| cluster.host(0).count(Pause) == 1);
    // Far more than the successor's last report covers.
    cluster.commit(100);
    drop(blocked);
    cluster.wait_until(|| cluster.host(0).count(Resume) > 0);
    assert_eq!(cluster.host(0).calls(), [Gained, Pause, Lost, Resume]);
    cluster.finish();
}

#[test]
fn a_late_pause_cancels_the_transfer_and_is_resumed_once() {
    with_lines(|| {
        let adjust = |config: &mut RuntimeConfig| config.timing.pause_timeout_ms = 100;
        let mut cluster = Cluster::new(Options { adjust, ..PAUSING });
        let host = cluster.host(0).clone();
        let blocked = host.block_next(Pause);
        cluster.prefer(1);
        LINES.wait(log::Level::Warn, "raft.pause_timeout_ms", 1);
        cluster.prefer(0);
        cluster.commit(10);
        assert_eq!(host.calls(), [Gained, Pause]);
        drop(blocked);
        cluster.wait_until(|| host.count(Resume) > 0);
        assert_eq!(host.calls()[..3], [Gained, Pause, Resume]);
        cluster.commit(10);
        cluster.assert_converges();
        cluster.kill_all();
        assert_eq!(host.count(Pause), host.count(Resume));
    });
}

#[test]
fn a_shard_of_one_process_compacts_and_restarts_from_its_snapshot() {
    let mut cluster = Cluster::new(Options { processes: 1, is_durable: true, ..PAUSING });
    cluster.compact();
    assert_eq!(cluster.host(0).calls()[..4], [Gained, Pause, Save, Resume]);
    cluster.kill(0);
    cluster.start(0);
    cluster.wait_for_leader(0);
    assert_eq!(cluster.host(0).calls()[..2], [Load, Gained]);
    cluster.finish();
}

#[test]
fn a_leader_rebuilds_two_followers_that_restarted_one_after_the_other() {
    let mut cluster = Cluster::compacted_without_last(PAUSING);
    // The save of process 1 is cut short by its restart, which leaves the leader as the only source.
    let blocked = cluster.host(1).block_next(Save);
    cluster.start(2);
    cluster.wait_until(|| {
        cluster.status(2).role == "witness"
            && cluster.status(0).voter_members.contains(&cluster.status(2).member.unwrap())
            && !cluster.status(0).changing_members
    });
    let _ = cluster.runtime(1).shutdown_within(std::time::Duration::ZERO);
    drop(blocked);
    cluster.kill(1);
    cluster.start(1);
    cluster.assert_converges();
    assert_eq!(cluster.host(0).calls()[..3], [Gained, Pause, Save]);
    cluster.finish();
}
