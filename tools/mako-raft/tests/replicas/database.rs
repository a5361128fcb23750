//! A host database whose saves the test controls through files in the shard's directory.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use mako_raft::helper::{self, HostDatabase, PauseCallbacks, StateReader, StateWriter};
use mako_raft::ids::{PartitionId, Slot};
use mako_raft::Digest;

/// While the test holds a lock on this file, saves do not finish.
pub const SAVE_LOCK: &str = "save.lock";
/// While this file exists, saves fail with its contents as the reason.
pub const SAVE_FAILURE: &str = "save.failure";
/// Instead of reporting this digest, the callback fails.
pub const NO_DIGEST: u64 = 0;

pub struct Database {
    directory: PathBuf,
}

impl Database {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory }
    }
}

impl HostDatabase for Database {
    fn save(&self, _partition: PartitionId, _slot: Slot, mut writer: StateWriter) {
        let written = writer.write(&vec![7; 100_000]);
        File::create(self.directory.join(SAVE_LOCK)).unwrap().lock_shared().unwrap();
        let failure = std::fs::read_to_string(self.directory.join(SAVE_FAILURE)).ok();
        // If the library has ended the save, it reports the reason itself.
        let _ = writer.finish(written.err().or(failure));
    }

    fn load(
        &self,
        _partition: PartitionId,
        _slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        while reader.read(&mut [0; 4096])? > 0 {}
        Ok(())
    }

    fn saves_as_leader(&self) -> bool {
        false
    }
}

struct NoWorkers;

impl PauseCallbacks for NoWorkers {
    fn pause(&self) {}
    fn resume(&self) {}
}

/// Makes this a host that can pause, and whose digest is the number in `file`.
pub fn register_digest(file: PathBuf) {
    let value = move || std::fs::read_to_string(&file).unwrap().parse().unwrap();
    helper::register_pause(Some(Arc::new(NoWorkers)));
    helper::register_digest(
        0,
        Some(Arc::new(move |_, _| match value() {
            NO_DIGEST => Err("the table is locked".to_owned()),
            value => Ok(Digest { value, version: 3 }),
        })),
    )
    .unwrap();
}
