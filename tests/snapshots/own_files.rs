//! A host that keeps its database in its own files, and has no snapshot callbacks.

use std::sync::Arc;

use harness::cluster::{assert_same_streams, end_all, numbered, Node, Shard};
use mako_raft::helper::host::{Callbacks, PartitionCallbacks};
use mako_raft::ids::{PartitionId, Slot};
use mako_raft::runtime::{Bound, RuntimeConfig};
use mako_raft::storage::disk::simulated::SimulatedFiles;

use super::cluster::{eventually, is_compacted, open_storage};

fn shard() -> Shard {
    let adjust = |config: &mut RuntimeConfig| config.limits.log_disk_bytes = 64 << 10;
    Shard { disk: Some("/data".into()), adjust, ..Shard::new(3, 2) }
}

fn submit_to_both(node: &Node, number: u32) {
    (0..2).for_each(|partition| assert!(node.submit(partition, &numbered(partition, number)) > 0));
}

#[test]
fn the_log_is_compacted_up_to_the_hosts_files_and_delivery_continues_after_them() {
    let (shard, disks) = (shard(), SimulatedFiles::new());
    let start_all = |files: &[u8], through: u32| {
        let nodes = [0, 1, 2].map(|process| {
            let config = shard.config(process);
            Node::start_prepared(open_storage(&config, &disks), config, |witness, callbacks| {
                witness.take_over(files);
                let slots = callbacks.partitions.values();
                slots.for_each(|partition| partition.set_persisted(Slot(through.into())));
            })
        });
        nodes[0].wait_gained_with(3);
        Vec::from(nodes)
    };
    let (nodes, mut logs) = (start_all(&[], 0), 0);
    assert!(eventually(|| {
        submit_to_both(&nodes[0], logs);
        logs += 1;
        for node in &nodes {
            for (partition, callbacks) in &node.callbacks.partitions {
                callbacks.set_persisted(Slot(node.witness.delivered(partition.0) as u64));
            }
        }
        is_compacted(&disks)
    }));
    assert_same_streams(&nodes, 2, logs as usize);
    let files = nodes[0].witness.database();
    end_all(nodes);

    let nodes = start_all(&files, logs);
    (logs..logs + 100).for_each(|number| submit_to_both(&nodes[0], number));
    assert_same_streams(&nodes, 2, logs as usize + 100);
    let seen = nodes[2].witness.wait_delivered(1, logs as usize + 100);
    assert!(seen.iter().zip(0..).all(|(seen, number)| seen.log == numbered(1, number)));
    end_all(nodes);
}

#[test]
fn files_without_their_data_directory_are_refused() {
    let config = shard().config(0);
    let slots = Arc::new(PartitionCallbacks::default());
    slots.set_persisted(Slot(7));
    let callbacks =
        Callbacks { partitions: [(PartitionId(1), slots)].into(), ..Callbacks::default() };
    let storage = open_storage(&config, &SimulatedFiles::new());
    let refused = Bound::new(config, storage, &callbacks).map(drop).unwrap_err().to_string();
    assert!(refused.contains("through slot 7 of partition 1"), "{refused}");
}
