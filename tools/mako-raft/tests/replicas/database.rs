//! A host database whose saves the test controls through files in the shard's directory.

use std::fs::File;
use std::path::PathBuf;

use mako_raft::helper::{HostDatabase, StateReader, StateWriter};
use mako_raft::ids::{PartitionId, Slot};

/// While the test holds a lock on this file, saves do not finish.
pub const SAVE_LOCK: &str = "save.lock";
/// While this file exists, saves fail with its contents as the reason.
pub const SAVE_FAILURE: &str = "save.failure";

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
