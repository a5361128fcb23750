//! Snapshots in a data directory: the log is compacted up to them, and a restart loads them.

use std::sync::mpsc;

use harness::cluster::Shard;
use harness::SOON;
use mako_raft::runtime::Storage;

use super::cluster::{files, Cluster, ON_DISK};
use super::host::{Call, PARTITIONS};

fn compacted_and_stopped() -> Cluster {
    let mut cluster = Cluster::new(ON_DISK);
    cluster.compact();
    cluster.assert_converges();
    cluster.kill_all();
    cluster
}

#[test]
fn a_compacted_shard_restarts_from_its_disks() {
    let mut cluster = compacted_and_stopped();
    (0..3).for_each(|process| cluster.start(process));
    cluster.assert_converges();
    assert!((0..3).all(|process| cluster.host(process).count(Call::Load) > 0));
    cluster.finish();
}

#[test]
fn a_damaged_snapshot_is_replaced_before_the_host_sees_it() {
    let mut cluster = compacted_and_stopped();
    let part = files(cluster.disk(2), "state-").pop().expect("a snapshot is stored");
    cluster.disk(2).flip_bit(&part, 500 * 8);
    (0..3).for_each(|process| cluster.start(process));
    cluster.assert_converges();
    let counters = cluster.status(2).snapshot.counters;
    assert_eq!((counters.damaged, counters.failed_loads), (1, 0));
    cluster.finish();
}

#[test]
fn a_fetched_snapshot_is_durable_before_the_host_loads_it() {
    let mut cluster = Cluster::compacted_without_last(ON_DISK);
    cluster.wipe(2);
    let (disk, (sender, copies)) = (cluster.disk(2).clone(), mpsc::channel());
    let copy_disk = move || sender.send(disk.copy()).map_err(|error| error.to_string());
    cluster.start_prepared(2, |host| host.on_next(Call::Load, copy_disk));
    let at_load = copies.recv_timeout(SOON).unwrap();
    let mut snapshot = [files(&at_load, "STATE"), files(&at_load, "state-")].concat();
    snapshot.retain(|path| path.extension().is_none_or(|extension| extension != "new"));
    assert_eq!(snapshot.len(), 1 + PARTITIONS, "{snapshot:?}");
    for seed in 0..20 {
        let crashed = at_load.copy();
        crashed.crash(seed);
        assert!(snapshot.iter().all(|path| crashed.contents(path) == at_load.contents(path)));
    }
    cluster.finish();
}

#[test]
fn a_short_log_on_disk_has_short_segments() {
    for (log_mib, first_mib, full_mib) in [(1, 1, 1), (20, 1, 2), (64, 1, 8), (4096, 2, 64)] {
        assert_eq!(mako_raft::storage::disk::segment_bytes(log_mib << 20), full_mib << 20);
        let place = tempfile::tempdir().unwrap();
        let mut config = Shard { disk: Some(place.path().into()), ..Shard::new(1, 1) }.config(0);
        config.limits.log_disk_bytes = log_mib << 20;
        drop(Storage::open(&config).unwrap());
        let segment = place.path().join("0/group-0/segment-0000000001.log");
        assert_eq!(segment.metadata().unwrap().len(), first_mib << 20, "of {log_mib} MiB");
    }
}

#[test]
fn a_damaged_snapshot_is_replaced_even_if_the_log_is_not_compacted() {
    let mut cluster = Cluster::new(ON_DISK);
    cluster.snapshot(2);
    cluster.kill(2);
    let part = files(cluster.disk(2), "state-").pop().expect("a snapshot is stored");
    cluster.disk(2).flip_bit(&part, 8 * 8);
    cluster.start(2);
    cluster.wait_until(|| cluster.status(2).snapshot.stored.is_some());
    assert_eq!(cluster.status(2).snapshot.counters.damaged, 1);
    cluster.finish();
}
