//! Databases on disk: the log before them goes, and a start loads them. The disks are in memory: a slow one would cost the
//! first process its leadership.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use mako_raft::ids::{PartitionId, Slot};
use mako_raft::runtime::{
    Bound, Callbacks, HostDatabase, PartitionCallbacks, RuntimeConfig, StateReader, StateWriter,
    Storage,
};
use mako_raft::storage::disk::simulated::SimulatedFiles;
use mako_raft::storage::disk::FileSystem;

use crate::harness::cluster::{assert_same_streams, end_all, numbered, Node, Shard, Witness};
use crate::harness::SOON;
use crate::hosts::{read_all, wait_complete};

/// Short, so that a few hundred logs fill many.
const SEGMENT_BYTES: u64 = 16 << 10;

/// A database that stays small, however many logs it has: their number says what they are.
struct Counts(Arc<Witness>);

impl HostDatabase for Counts {
    fn save(&self, _partition: PartitionId, _slot: Slot, mut writer: StateWriter) {
        for partition in 0..2 {
            writer.write(&(self.0.delivered(partition) as u64).to_le_bytes()).unwrap();
        }
        writer.finish(None).unwrap();
    }

    fn load(
        &self,
        _partition: PartitionId,
        _slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        let counts = read_all(reader)?;
        let database = (0u32..).zip(counts.chunks(8)).flat_map(|(partition, count)| {
            let count = u64::from_le_bytes(count.try_into().expect("a whole number"));
            (1..=count).flat_map(move |slot| {
                let log = numbered(partition, slot as u32 - 1);
                let head = [u64::from(partition), slot, log.len() as u64].map(u64::to_le_bytes);
                [&head.concat()[..], &log].concat()
            })
        });
        self.0.take_over(&database.collect::<Vec<u8>>());
        Ok(())
    }

    fn saves_as_leader(&self) -> bool {
        false
    }
}

/// Three processes and their disks.
struct Machines {
    shard: Shard,
    disks: SimulatedFiles,
}

impl Machines {
    fn new() -> Self {
        let adjust = |config: &mut RuntimeConfig| config.limits.log_disk_bytes = 64 << 10;
        let shard = Shard { disk: Some("/data".into()), adjust, ..Shard::new(3, 2) };
        Self { shard, disks: SimulatedFiles::new() }
    }

    fn open(&self, config: &RuntimeConfig) -> Storage {
        let disks = Arc::new(self.disks.clone()) as Arc<dyn FileSystem>;
        Storage::open_on(config, SEGMENT_BYTES, &disks).unwrap()
    }

    fn has_first_segment(&self, process: u16) -> bool {
        self.disks.contents(&log_directory(process).join("segment-0000000001.log")).is_some()
    }
}

fn log_directory(process: u16) -> PathBuf {
    PathBuf::from(format!("/data/{process}/group-0"))
}

fn start(machines: &Machines, process: u16) -> Node {
    let config = machines.shard.config(process);
    let storage = machines.open(&config);
    Node::start_prepared(storage, config, |witness, callbacks| {
        let database = Arc::new(Counts(witness.clone()));
        callbacks.partitions[&PartitionId(0)].register_database(database);
    })
}

/// Submits logs until no process has the first segment any more. Returns how many each partition has then.
fn submit_until_cut(machines: &Machines, nodes: &[Node], mut each_time: impl FnMut()) -> u32 {
    let (deadline, mut logs) = (Instant::now() + SOON, 0);
    while (0..3).any(|process| machines.has_first_segment(process)) {
        assert!(Instant::now() < deadline, "{logs} logs, and nothing is cut");
        (0..2).for_each(|p| assert!(nodes[0].submit(p, &numbered(p, logs)) > 0));
        logs += 1;
        each_time();
    }
    assert_same_streams(nodes, 2, logs as usize);
    logs
}

/// Three processes that have ended, with logs that were cut; how many logs each of the two partitions has.
fn shard_that_was_cut() -> (Machines, u32) {
    let machines = Machines::new();
    let nodes: Vec<Node> = (0..3).map(|process| start(&machines, process)).collect();
    nodes[0].wait_gained();
    let logs = submit_until_cut(&machines, &nodes, || ());
    end_all(nodes);
    (machines, logs)
}

fn assert_whole(machines: &Machines, logs: u32) {
    assert_goes_on((0..3).map(|process| start(machines, process)).collect(), logs);
}

fn assert_goes_on(nodes: Vec<Node>, logs: u32) {
    nodes.iter().for_each(wait_complete);
    nodes[0].wait_gained();
    for more in 0..100 {
        (0..2).for_each(|p| assert!(nodes[0].submit(p, &numbered(p, logs + more)) > 0));
    }
    assert_same_streams(&nodes, 2, logs as usize + 100);
    let seen = nodes[2].witness.wait_delivered(1, logs as usize + 100);
    assert!(seen.iter().zip(0..).all(|(seen, number)| seen.log == numbered(1, number)));
    end_all(nodes);
}

#[test]
fn a_shard_whose_logs_were_cut_comes_back_whole_from_its_disks() {
    let (machines, logs) = shard_that_was_cut();
    assert_whole(&machines, logs);
}

#[test]
fn a_database_that_is_damaged_on_one_disk_comes_from_another_one() {
    let (machines, logs) = shard_that_was_cut();
    let prefix = log_directory(2).join("state-").display().to_string();
    let mut files = machines.disks.paths().into_iter();
    let part = files.find(|path| path.to_str().unwrap().starts_with(&prefix));
    let part = part.expect("a database is there");
    let middle = machines.disks.contents(&part).unwrap().len() as u64 / 2;
    machines.disks.flip_bit(&part, middle * 8);
    assert_whole(&machines, logs);
}

/// Without callbacks that save and load: the files are there when the process is back.
#[test]
fn a_host_with_files_of_its_own_gets_the_logs_behind_them_and_the_log_before_them_goes() {
    let machines = Machines::new();
    let start = |process: u16, files: &[u8], through: u32| {
        let config = machines.shard.config(process);
        let storage = machines.open(&config);
        Node::start_prepared(storage, config, |witness, callbacks| {
            witness.take_over(files);
            let slots = callbacks.partitions.values();
            slots.for_each(|partition| partition.set_persisted(Slot(u64::from(through))));
        })
    };
    let nodes: Vec<Node> = (0..3).map(|process| start(process, &[], 0)).collect();
    nodes[0].wait_gained();
    let logs = submit_until_cut(&machines, &nodes, || {
        for node in &nodes {
            for (&partition, callbacks) in &node.callbacks.partitions {
                let delivered = node.witness.delivered(partition.0);
                callbacks.set_persisted(Slot(delivered as u64));
            }
        }
    });
    let files: Vec<Vec<u8>> = nodes.iter().map(|node| node.witness.database()).collect();
    end_all(nodes);
    let nodes = (0..3).map(|process| start(process, &files[usize::from(process)], logs)).collect();
    assert_goes_on(nodes, logs);

    // What the files are of is gone.
    let machines = Machines::new();
    let config = machines.shard.config(0);
    let callbacks = Callbacks::default();
    let slots = Arc::new(PartitionCallbacks::default());
    slots.set_persisted(Slot(7));
    let callbacks = Callbacks { partitions: [(PartitionId(1), slots)].into(), ..callbacks };
    let storage = machines.open(&config);
    let refused = Bound::new(config, storage, &callbacks).map(drop).unwrap_err().to_string();
    assert!(refused.contains("through slot 7 of partition 1"), "{refused}");
}

#[test]
fn a_short_log_on_disk_has_short_segments() {
    for (log_mib, segment_mib) in [(1, 1), (20, 2), (64, 8), (4096, 64)] {
        let place = tempfile::tempdir().unwrap();
        let mut config = Shard { disk: Some(place.path().into()), ..Shard::new(1, 1) }.config(0);
        config.limits.log_disk_bytes = log_mib << 20;
        drop(Storage::open(&config).unwrap());
        let segment = place.path().join("0/group-0/segment-0000000001.log");
        assert_eq!(segment.metadata().unwrap().len(), segment_mib << 20, "of {log_mib} MiB");
    }
}
