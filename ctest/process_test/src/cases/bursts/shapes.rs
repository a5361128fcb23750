//! After a change to a shape, record the releases again, as `ctest/README.md` describes.
//!
//! A burst with `try_submit` to a working shard must be over well within a second. Otherwise it
//! could meet a standing queue, which may refuse logs.

use crate::bursts::Call::{Submit, TrySubmit};
use crate::bursts::Shape;
use crate::bursts::Situation::{
    AfterSlowLog, BeforePeers, BeforeShutdown, BeforeTransfer, DuringSave, Idle, Locked,
    LockedAfterSlowLog, NoQuorum,
};

cases! {
    an_idle_leader_accepts_a_burst,
    an_idle_leader_accepts_other_shapes,
    a_batch_under_the_lock_is_accepted_after_a_slow_log,
    other_shapes_are_accepted_under_the_lock,
    other_shapes_are_accepted_after_a_slow_log,
    a_burst_is_accepted_before_the_peers_start,
    other_shapes_are_accepted_before_the_peers_start,
    a_burst_is_accepted_without_a_quorum,
    other_shapes_are_accepted_without_a_quorum,
    a_burst_is_accepted_during_a_save,
    other_shapes_are_accepted_during_a_save,
    a_shutdown_commits_a_burst,
    a_shutdown_commits_other_shapes,
    a_transfer_commits_a_burst,
    a_transfer_commits_other_shapes,
}

const MIB: u64 = 1 << 20;

fn an_idle_leader_accepts_a_burst() -> Vec<Shape> {
    vec![Idle.burst(TrySubmit, 2, 40_000).on_disk(), Idle.burst(TrySubmit, 1_000, 100).on_disk()]
}

fn an_idle_leader_accepts_other_shapes() -> Vec<Shape> {
    vec![
        Idle.burst(TrySubmit, 5_000, 8),
        Idle.burst(TrySubmit, 1_000, 16_000).partitions(8),
        Idle.burst(TrySubmit, 8, 3 * MIB).on_disk(),
        Idle.burst(Submit, 50_000, 8).partitions(4).on_disk(),
    ]
}

fn a_batch_under_the_lock_is_accepted_after_a_slow_log() -> Vec<Shape> {
    vec![LockedAfterSlowLog.burst(Submit, 1_000, 16_000)]
}

fn other_shapes_are_accepted_under_the_lock() -> Vec<Shape> {
    vec![
        Locked.burst(TrySubmit, 20_000, 100),
        Locked.burst(TrySubmit, 8, 3 * MIB).partitions(2),
        Locked.burst(Submit, 500, 40_000).partitions(4).on_disk(),
    ]
}

fn other_shapes_are_accepted_after_a_slow_log() -> Vec<Shape> {
    vec![
        AfterSlowLog.burst(TrySubmit, 5_000, 100),
        AfterSlowLog.burst(TrySubmit, 500, 40_000).partitions(4).on_disk(),
    ]
}

fn a_burst_is_accepted_before_the_peers_start() -> Vec<Shape> {
    vec![BeforePeers.burst(TrySubmit, 20_000, 100).on_disk()]
}

fn other_shapes_are_accepted_before_the_peers_start() -> Vec<Shape> {
    vec![
        BeforePeers.burst(Submit, 20_000, 100),
        BeforePeers.burst(TrySubmit, 1_000, 16_000).partitions(4),
        BeforePeers.burst(TrySubmit, 8, 3 * MIB).on_disk(),
        // More than the default of `raft.queue_bytes`, to compare the limits themselves.
        BeforePeers.burst(TrySubmit, 2_000, 40_000),
    ]
}

fn a_burst_is_accepted_without_a_quorum() -> Vec<Shape> {
    vec![NoQuorum.burst(Submit, 1_000, 100).on_disk()]
}

/// Only followers with data directories can restart together.
fn other_shapes_are_accepted_without_a_quorum() -> Vec<Shape> {
    vec![
        NoQuorum.burst(TrySubmit, 20_000, 8).partitions(4).on_disk(),
        NoQuorum.burst(TrySubmit, 1_000, 16_000).on_disk(),
        NoQuorum.burst(TrySubmit, 8, 3 * MIB).on_disk(),
    ]
}

fn a_burst_is_accepted_during_a_save() -> Vec<Shape> {
    vec![DuringSave.burst(TrySubmit, 1_000, 16_000).on_disk()]
}

fn other_shapes_are_accepted_during_a_save() -> Vec<Shape> {
    vec![
        DuringSave.burst(TrySubmit, 5_000, 100).partitions(4),
        DuringSave.burst(Submit, 8, 3 * MIB).on_disk(),
    ]
}

/// These logs take 10 s to apply, which is twice `raft.drain_ms`.
fn a_shutdown_commits_a_burst() -> Vec<Shape> {
    vec![BeforeShutdown.burst(TrySubmit, 1_000, 100)]
}

fn a_shutdown_commits_other_shapes() -> Vec<Shape> {
    vec![
        BeforeShutdown.burst(Submit, 1_000, 16_000).on_disk(),
        BeforeShutdown.burst(TrySubmit, 4_000, 100).partitions(4).on_disk(),
    ]
}

fn a_transfer_commits_a_burst() -> Vec<Shape> {
    vec![BeforeTransfer.burst(TrySubmit, 400, 100)]
}

fn a_transfer_commits_other_shapes() -> Vec<Shape> {
    vec![
        BeforeTransfer.burst(Submit, 1_000, 16_000).on_disk(),
        BeforeTransfer.burst(TrySubmit, 4_000, 100).partitions(4).on_disk(),
    ]
}
