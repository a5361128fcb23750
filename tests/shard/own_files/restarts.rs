//! Restarts with files that are level with the Raft log, behind it, or ahead of it.

use std::assert_matches;
use std::path::PathBuf;

use harness::copy;
use harness::shard::{shut_down, wait_for_voters, Layout, NAMES, PARTITIONS};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::{Error, Host};

use super::host::{log, Journal, Options};
use super::{database_file, first_segment, Replica};

fn file(layout: &Layout, name: &str) -> PathBuf {
    database_file(layout.directory.path(), name)
}

fn start(layout: &Layout, name: &str, options: Options) -> Replica {
    Replica::start(&layout.builder(name), &file(layout, name), options).unwrap()
}

fn start_alone(layout: &Layout, options: Options) -> Result<Replica, Error> {
    let builder = layout.alone().data_dir(layout.path("a")).set("log_disk_bytes", "1MiB");
    Replica::start(&builder, &file(layout, "a"), options)
}

/// Returns once `a` leads, and `c` has one log in each partition.
fn start_three(layout: &Layout, options: Options) -> [Replica; 3] {
    let replicas = NAMES.map(|name| start(layout, name, options));
    wait_for_voters(&replicas[0].shard, &NAMES);
    for partition in 0..PARTITIONS {
        write(&replicas[0], partition, 8);
        assert_eq!(replicas[2].read(partition).len(), 1);
    }
    replicas
}

fn write(leader: &Replica, partition: u32, bytes: usize) -> u64 {
    eventually(|| leader.shard.is_leader().then_some(()).ok_or("it does not lead"));
    let log = log(leader.host.persisted(partition), bytes);
    leader.shard.submit(partition, &log).unwrap().wait_timeout(SOON).unwrap().slot
}

/// Writes to partition 0 until each of these replicas has compacted its log once more.
fn compact(layout: &Layout, leader: &Replica, names: &[&str]) {
    let first = |name: &&str| first_segment(layout.directory.path(), name);
    let before: Vec<u64> = names.iter().map(first).collect();
    eventually(|| {
        write(leader, 0, 128 << 10);
        let is_done = names.iter().zip(&before).all(|(name, &before)| first(name) > before);
        is_done.then_some(()).ok_or("the log is not compacted")
    });
}

fn assert_equal(one: &Replica, other: &Replica) {
    for partition in 0..PARTITIONS {
        assert_eq!(one.read(partition), other.read(partition));
    }
}

#[test]
fn a_counter_that_is_restarted_at_100_stays_100_without_a_load() {
    for has_snapshots in [true, false] {
        let (layout, options) = (Layout::new(), Options { has_snapshots });
        let replica = start_alone(&layout, options).unwrap();
        for count in 1..=100 {
            write(&replica, 0, 64 << 10);
            if has_snapshots && count == 95 {
                replica.shard.snapshot(SOON).unwrap();
            }
        }
        let is_compacted = || first_segment(layout.directory.path(), "a") > 1;
        eventually(|| is_compacted().then_some(()).ok_or("the log is not compacted"));
        drop(replica);

        let replica = start_alone(&layout, options).unwrap();
        assert_eq!(replica.read(0).len(), 100);
        assert_eq!(write(&replica, 0, 8), 101);
        assert_eq!(replica.host.loads(), 0);
    }
}

#[test]
fn files_without_their_data_directory_are_refused_at_every_start() {
    let layout = Layout::new();
    write(&start_alone(&layout, Options::default()).unwrap(), 0, 8);
    std::fs::remove_dir_all(layout.path("a")).unwrap();
    for _ in 0..2 {
        let error = start_alone(&layout, Options::default()).err().unwrap().to_string();
        assert!(error.contains("through slot 1 of partition 0"), "{error}");
        assert!(error.contains("mako-raft import --slots 1`"), "{error}");
    }
}

#[test]
fn files_behind_the_log_are_loaded_and_an_idle_partition_does_not_stop_compaction() {
    let (layout, options) = (Layout::new(), Options::default());
    let [a, b, c] = start_three(&layout, options);
    drop(c);
    write(&a, 1, 8);
    compact(&layout, &a, &["a", "b"]);

    let c = start(&layout, "c", options);
    assert_equal(&c, &a);
    assert_eq!(c.host.loads(), PARTITIONS as usize);
    // The first may only be the removal of the segments from before the load.
    compact(&layout, &a, &["c"]);
    compact(&layout, &a, &["c"]);
    shut_down([&a.shard, &b.shard, &c.shard]);
}

#[test]
fn a_load_is_repeated_after_a_restart_only_if_a_partition_has_missed_it() {
    let (layout, options) = (Layout::new(), Options::default());
    let [a, b, c] = start_three(&layout, options);
    drop(c);
    let mut old_part = Vec::new();
    a.host.save(1, &mut old_part).unwrap();
    write(&a, 1, 8);
    compact(&layout, &a, &["a", "b"]);
    assert_equal(&start(&layout, "c", options), &a);

    // This is what a crash between the loads of the two partitions leaves behind.
    Journal::open(&file(&layout, "c"), options).load(1, &mut &old_part[..]).unwrap();
    for loads in [PARTITIONS as usize, 0] {
        let c = start(&layout, "c", options);
        assert_equal(&c, &a);
        assert_eq!(c.host.loads(), loads);
    }
    shut_down([&a.shard, &b.shard]);
}

/// A power failure with `raft.durability: os` can leave such a data directory.
#[test]
fn files_ahead_of_the_raft_log_continue_after_the_leaders_log_start() {
    let (layout, options) = (Layout::new(), Options { has_snapshots: false });
    let [directory, older] = ["c", "older"].map(|name| layout.path(name));
    let [a, b, c] = start_three(&layout, options);
    // This entry carries the commit index of the earlier ones to the disk.
    write(&a, 0, 8);
    assert_equal(&c, &a);
    drop(c);
    copy(&directory, &older);
    let c = start(&layout, "c", options);
    assert_equal(&c, &a);
    compact(&layout, &a, &NAMES);
    assert_equal(&c, &a);
    drop(c);
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(older, directory).unwrap();

    let c = start(&layout, "c", options);
    // The log start is at the leader's last applied entry, so a write would move it past the files.
    assert_equal(&c, &a);
    write(&a, 0, 8);
    assert_equal(&c, &a);
    shut_down([&a.shard, &b.shard, &c.shard]);
}

#[test]
fn files_past_the_end_of_the_shards_log_are_replaced() {
    let (layout, options) = (Layout::new(), Options::default());
    let [a, b, c] = start_three(&layout, options);
    drop(c);
    Journal::open(&file(&layout, "c"), options).load(0, &mut &[7; 800][..]).unwrap();

    let c = start(&layout, "c", options);
    assert_equal(&c, &a);
    compact(&layout, &a, &["c"]);
    assert_equal(&c, &a);
    shut_down([&a.shard, &b.shard, &c.shard]);
}

#[test]
fn lost_files_are_rebuilt_only_with_snapshots() {
    for has_snapshots in [true, false] {
        let (layout, options) = (Layout::new(), Options { has_snapshots });
        let [a, b, c] = start_three(&layout, options);
        compact(&layout, &a, &["c"]);
        drop(c);
        std::fs::remove_file(file(&layout, "c")).unwrap();

        let c = start(&layout, "c", options);
        if has_snapshots {
            assert_equal(&c, &a);
        } else {
            // No load is coming, so the barrier does not wait for its timeout.
            let read = c.shard.read_barrier(2 * SOON).wait_timeout(SOON);
            assert_matches!(read, Err(Error::Unavailable(_)));
            assert!(c.host.ids(0).is_empty());
        }
        shut_down([&a.shard, &b.shard, &c.shard]);
    }
}

#[test]
fn a_backup_after_a_compaction_takes_the_snapshot_that_it_needs() {
    for has_snapshots in [true, false] {
        let layout = Layout::new();
        let [a, b, c] = start_three(&layout, Options { has_snapshots });
        // The second backup finds a snapshot that the log no longer continues.
        for name in ["first", "second"] {
            compact(&layout, &a, &["c"]);
            let committed = a.shard.status().unwrap().commit_index;
            match c.shard.backup(layout.path(name), SOON) {
                Ok(last) => assert!(has_snapshots && last >= committed),
                Err(error) => {
                    let is_explained = error.to_string().contains("no snapshot callbacks");
                    assert!(!has_snapshots && is_explained, "{error}");
                }
            }
        }
        shut_down([&a.shard, &b.shard, &c.shard]);
    }
}
