//! A database that does not reach the disk: the log goes on, and soon there is another try.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::Instant;

use log::Level;
use mako_raft::ids::{PartitionId, Slot};
use mako_raft::runtime::{HostDatabase, RuntimeConfig, StateReader, StateWriter, Storage};
use mako_raft::storage::disk::simulated::SimulatedFiles;
use mako_raft::storage::disk::FileSystem;

use crate::harness::cluster::{Node, Shard};
use crate::harness::lines::{assert_shows, turn_with_lines, LINES};
use crate::harness::SOON;

const LOG_DISK_BYTES: u64 = 256 << 10;
const DISK_BYTES: usize = 2 << 20;
/// On disk: partition 0's only piece and the end, each with a head.
const SMALL_PART_BYTES: usize = 8 + 1 + 8;

/// A database whose partition 0 fits on the disk, and whose partition 1 does not.
struct TooLarge {
    disk: SimulatedFiles,
    saves: AtomicUsize,
}

impl TooLarge {
    /// The lengths of the files whose names begin so.
    fn lengths(&self, prefix: &str) -> Vec<usize> {
        let mut paths = self.disk.paths();
        paths.retain(|path| path.file_name().unwrap().to_string_lossy().starts_with(prefix));
        paths.iter().filter_map(|path| Some(self.disk.contents(path)?.len())).collect()
    }
}

impl HostDatabase for TooLarge {
    fn save(&self, partition: PartitionId, _slot: Slot, mut writer: StateWriter) {
        let bytes = if partition == PartitionId(0) { 1 } else { DISK_BYTES };
        if partition == PartitionId(1) {
            self.saves.fetch_add(1, Ordering::Relaxed);
            wait_until("partition 0 is on disk", || {
                self.lengths("state-").contains(&SMALL_PART_BYTES)
            });
        }
        // Both fail once the disk is full.
        let _ = writer.write(&vec![7; bytes]).and_then(|()| writer.finish(None));
    }

    fn load(&self, _: PartitionId, _: Slot, _: &mut StateReader) -> Result<(), String> {
        unreachable!("the process is never restarted")
    }

    fn saves_as_leader(&self) -> bool {
        true
    }
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + SOON;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::yield_now();
    }
}

/// One log, so that the log does not grow while the database is saved.
fn grow_log(node: &Node, bytes: u64) {
    let delivered = node.witness.delivered(0);
    node.submit(0, &vec![1; bytes as usize]);
    node.witness.wait_delivered(0, delivered + 1);
}

/// A shard of one process whose first save has filled the disk, and the line about it.
fn after_a_save_without_room() -> (Node, Arc<TooLarge>, String) {
    let adjust = |config: &mut RuntimeConfig| config.limits.log_disk_bytes = LOG_DISK_BYTES;
    let config = Shard { disk: Some("/small".into()), adjust, ..Shard::new(1, 2) }.config(0);
    let disk = SimulatedFiles::new();
    disk.set_capacity(Some(DISK_BYTES as u64));
    let files = Arc::new(disk.clone()) as Arc<dyn FileSystem>;
    let storage = Storage::open_on(&config, 2 * LOG_DISK_BYTES, &files).unwrap();
    let host = Arc::new(TooLarge { disk, saves: AtomicUsize::new(0) });
    let node = Node::start_prepared(storage, config, |_, callbacks| {
        callbacks.partitions.values().for_each(|slots| slots.register_database(host.clone()));
    });
    node.wait_gained();
    grow_log(&node, LOG_DISK_BYTES);
    let line = LINES.wait(Level::Warn, "/small/0/group-0/state-", 1).remove(0);
    (node, host, line)
}

#[test]
fn a_database_without_room_asks_for_room_and_for_no_restart() {
    let _turn = turn_with_lines();
    let (node, _, line) = after_a_save_without_room();
    node.end();
    assert_shows(&line, &["is not cut yet", "the disk is full", "make room", "trying again"]);
    assert!(!line.contains("restart"), "{line}");
}

#[test]
fn no_partition_of_a_failed_save_takes_room_from_the_log() {
    let _turn = turn_with_lines();
    let (node, host, _) = after_a_save_without_room();
    node.end();
    assert_eq!(host.lengths("state-"), Vec::<usize>::new());
}

#[test]
fn a_failed_save_is_repeated_long_before_the_next_one_would_be_due() {
    let _turn = turn_with_lines();
    let (node, host, _) = after_a_save_without_room();
    host.disk.set_capacity(None);
    grow_log(&node, LOG_DISK_BYTES / 8);
    wait_until("a database is whole on disk", || !host.lengths("STATE").is_empty());
    assert_eq!(host.saves.load(Ordering::Relaxed), 2);
    node.end();
}
