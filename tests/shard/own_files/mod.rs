//! A host that keeps its state in its own files, with redb.

mod host;
mod restarts;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::{Error, Shard};

use self::host::{Journal, Options};
use super::fixture::Running;

/// The data directory of the replica `name` is `root/name`, and this file is beside it.
fn database_file(root: &Path, name: &str) -> PathBuf {
    root.join(format!("{name}.redb"))
}

/// The numbers of the segments of the Raft log.
fn segments(root: &Path, name: &str) -> BTreeSet<u64> {
    fn numbers(path: &Path) -> BTreeSet<u64> {
        let number = || path.file_stem()?.to_str()?.strip_prefix("segment-")?.parse().ok();
        match std::fs::read_dir(path) {
            Ok(entries) => entries.flatten().flat_map(|entry| numbers(&entry.path())).collect(),
            Err(_) => number().into_iter().collect(),
        }
    }
    numbers(&root.join(name))
}

/// This is 1 until the log is compacted.
fn first_segment(root: &Path, name: &str) -> u64 {
    segments(root, name).pop_first().unwrap_or(1)
}

type Replica = Running<Journal>;

impl Replica {
    fn start(builder: &Builder, file: &Path, options: Options) -> Result<Self, Error> {
        let host = Arc::new(Journal::open(file, options));
        Ok(Self { shard: Shard::start(builder.build().unwrap(), host.clone())?, host })
    }

    /// A linearizable read.
    fn read(&self, partition: u32) -> Vec<u64> {
        let barrier = self.shard.read_barrier(SOON).wait();
        barrier.unwrap_or_else(|error| panic!("{error}: {}", self.shard.status_json()));
        self.host.ids(partition)
    }
}

#[test]
fn the_journal_passes_the_tester_with_several_partitions() {
    let logs = Vec::from_iter((0..12).map(|id| (id as u32 % 3, host::log(id, 8))));
    let open = |directory: &Path| Ok(Journal::open(&directory.join("redb"), Options::default()));
    assert!(mako_raft::test_host(open, &logs).unwrap().has_own_files);
}
