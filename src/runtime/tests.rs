//! What a replica process leaves behind when the system refuses it a thread. Needs the roster's own
//! count of threads; all else about whole processes is in `tests/`.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::helper::host::Callbacks;
use crate::ids::{GroupId, Levels, PartitionId, ProcessId, RunId};
use crate::replica::{Limits, Timing};
use crate::storage::disk::Durability;

use super::*;

const SOON: Duration = Duration::from_secs(30);

/// A shard of one process with two partitions and its log on disk.
pub(super) fn config(data: &Path) -> RuntimeConfig {
    let me = ProcessId(0);
    let partitions: Vec<PartitionId> = (0..2).map(PartitionId).collect();
    let group = GroupConfig {
        id: GroupId(0),
        partitions: partitions.clone(),
        own_partitions: partitions,
        voters: vec![me],
        learners: Vec::new(),
        designated: Some(me),
        preferred: Some(me),
    };
    RuntimeConfig {
        cluster: None,
        me,
        run: RunId(1),
        seed: 1,
        fingerprint: 7,
        levels: Levels::OURS,
        shard_name: None,
        shard_fingerprint: 7,
        addressed_fingerprint: 8,
        moved_from: None,
        // Nobody has to find it.
        listen: ("127.0.0.1".into(), 0),
        listen_on: Vec::new(),
        is_local_only: true,
        peers: Vec::new(),
        groups: vec![group],
        campaign_at_start: true,
        start: Default::default(),
        timing: Timing::default(),
        limits: Limits::default(),
        queue_bytes: 1 << 20,
        submit_wait: SOON,
        drain_wait: SOON,
        max_log_bytes: 1 << 20,
        fragment_bytes: 256 << 10,
        disk: Some((data.into(), Durability::Fsync)),
        busy_poll: Duration::ZERO,
        compression: Default::default(),
        link_bytes_per_s: None,
        tls: None,
        members: None,
        memory_share: None,
        snapshots: SnapshotConfig::default(),
    }
}

/// The next try wants the same directory.
#[test]
fn a_start_without_threads_enough_leaves_none_behind_and_can_be_tried_again() {
    let place = tempfile::tempdir().unwrap();
    let callbacks = Callbacks::default();
    let (tell, told) = mpsc::channel();
    let elected = move |code| tell.send(code).expect("the test listens");
    callbacks.election.register(Some(Box::new(elected)));
    let bound = || {
        let config = config(place.path());
        let storage = Storage::open(&config).expect("a former try has closed it");
        Bound::new(config, storage, &callbacks).unwrap()
    };
    // Two apply workers, the log writer, the election thread, the loop.
    for left in 0..5 {
        let (runtime, threads) = bound().split();
        runtime.roster_for_tests().left.store(left, Ordering::Relaxed);
        assert!(runtime.start(threads).is_err(), "{left} threads");
        assert!(runtime.roster_for_tests().join(Instant::now()).is_empty());
    }
    let runtime = bound().start().unwrap();
    assert_eq!(told.recv_timeout(SOON), Ok(1));
    runtime.shutdown().expect("nothing is left running");
    assert_eq!(runtime.failure(), None);
}
