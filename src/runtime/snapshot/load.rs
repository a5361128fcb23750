//! A load: each callback reads its part from the local store, one piece at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::{Buf as _, Bytes};

use crate::ids::PartitionId;
use crate::runtime::threads::sync::locked;
use crate::storage::snapshot::{PartReader, ReadError, SnapshotStore};
use crate::types::snapshot::{SnapshotEvent, SnapshotId};

use super::host_job::HostJob;

/// One load.
pub(super) struct Load {
    job: Arc<HostJob>,
    snapshot: SnapshotId,
    /// The partitions with a load callback.
    partitions: Vec<PartitionId>,
    /// The open parts that no apply worker has taken yet.
    parts: Mutex<BTreeMap<PartitionId, PartReader>>,
}

impl Load {
    pub(super) fn new(
        job: Arc<HostJob>,
        snapshot: SnapshotId,
        partitions: Vec<PartitionId>,
    ) -> Self {
        Self { job, snapshot, partitions, parts: Mutex::default() }
    }

    pub(super) fn job(&self) -> &HostJob {
        &self.job
    }

    /// Opens every part before any callback starts, so that a missing file costs no database.
    pub(super) fn open(&self, store: &SnapshotStore) {
        let open = |&partition: &PartitionId| match store.reader(self.snapshot, partition)? {
            Some(part) => Ok((partition, part)),
            None => Err(ReadError::Failed(format!(
                "the snapshot has no part for partition {partition}; register snapshot callbacks \
                 for the same partitions in every process"
            ))),
        };
        match self.partitions.iter().map(open).collect() {
            Ok(parts) => {
                *locked(&self.parts) = parts;
                self.job.set_store_ready();
                self.close_if_returned();
            }
            Err(error) => drop(report(&self.job, error)),
        }
    }

    /// Closes the parts that will not be read. They may be the last reference to a replaced
    /// snapshot, so the event loop does not call this.
    pub(super) fn close_if_returned(&self) {
        if self.job.has_returned() {
            locked(&self.parts).clear();
        }
    }

    /// Stops an apply worker at the barrier, and calls its load callback if it has a part.
    pub(super) fn run(
        &self,
        partition: PartitionId,
        call: impl FnOnce(&mut StateReader) -> Result<(), String>,
    ) {
        self.job.run(|| {
            if let Err(reason) = self.load_part(partition, call) {
                self.job.fail(&reason);
            }
        });
        self.close_if_returned();
    }

    fn load_part(
        &self,
        partition: PartitionId,
        call: impl FnOnce(&mut StateReader) -> Result<(), String>,
    ) -> Result<(), String> {
        let Some(part) = locked(&self.parts).remove(&partition) else { return Ok(()) };
        let mut reader =
            StateReader { job: self.job.clone(), part, rest: Bytes::new(), is_at_end: false };
        call(&mut reader)?;
        // A host that knows the size need not read the end, where the checksum is verified.
        match reader.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(format!(
                "the callback of partition {partition} returned before it had read all of its \
                 snapshot data"
            )),
        }
    }
}

/// Ends the job, and returns the reason.
fn report(job: &HostJob, error: ReadError) -> String {
    let (event, reason) = match error {
        ReadError::Damaged(reason) => (SnapshotEvent::Damaged(job.id(), reason.clone()), reason),
        ReadError::Failed(reason) => (SnapshotEvent::Failed(job.id(), reason.clone()), reason),
    };
    job.end(&reason, Some(event));
    reason
}

/// Gives one part of a snapshot to the host. The part is complete and verified once
/// [`StateReader::read`] has returned 0.
pub struct StateReader {
    job: Arc<HostJob>,
    part: PartReader,
    /// The unread bytes of the last piece.
    rest: Bytes,
    is_at_end: bool,
}

impl StateReader {
    /// The length of the whole part, including the bytes already read.
    pub fn size(&self) -> u64 {
        self.part.length()
    }

    /// Copies the next bytes into `buffer` and returns their number, which is 0 at the end.
    ///
    /// # Errors
    /// The reason why the load has ended. The bytes read so far must not be used.
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize, String> {
        self.job.check()?;
        while self.rest.is_empty() && !self.is_at_end {
            match self.part.next_piece().map_err(|error| report(&self.job, error))? {
                Some(piece) => self.rest = piece,
                None => self.is_at_end = true,
            }
            self.job.add_bytes(self.rest.len());
        }
        let length = buffer.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
