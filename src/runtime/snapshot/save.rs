//! A save: the host's bytes wait in one queue per part until the store thread takes them.
//!
//! The host's threads never write to a file themselves, because they do not block `SIGXFSZ`.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::Thread;

use bytes::{Bytes, BytesMut};

use crate::ids::PartitionId;
use crate::runtime::threads::sync::locked;

use super::host_job::HostJob;

/// Small writes are gathered into pieces of this size, and given buffers are stored in such
/// pieces, between which the store thread does its other tasks.
const PIECE_BYTES: usize = 256 << 10;
/// `write` waits while its part has this much queued.
const QUEUE_BYTES: usize = 4 << 20;
/// All parts share one progress counter, which would be contended if every row updated it.
const PROGRESS_BYTES: usize = 1 << 10;

/// One save.
pub(super) struct Save {
    job: Arc<HostJob>,
    queues: Mutex<Queues>,
    drained: Condvar,
    store_thread: Thread,
}

struct Queues {
    parts: BTreeMap<PartitionId, PartQueue>,
    /// The parts take turns, so that a large given buffer does not block another part's writer.
    served_last: PartitionId,
}

#[derive(Default)]
struct PartQueue {
    pieces: VecDeque<(Bytes, Source)>,
    bytes: usize,
    is_finished: bool,
}

/// Decides when bytes count as progress, so that neither a slow host nor a slow disk looks stuck.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// Counted when the host writes them.
    Copied,
    /// Counted when they are stored.
    Given,
}

impl Save {
    pub(super) fn new(job: Arc<HostJob>, partitions: &[PartitionId], store_thread: Thread) -> Self {
        let parts = partitions.iter().map(|&partition| (partition, PartQueue::default())).collect();
        let queues = Mutex::new(Queues { parts, served_last: PartitionId(u32::MAX) });
        Self { job, queues, drained: Condvar::new(), store_thread }
    }

    pub(super) fn job(&self) -> &HostJob {
        &self.job
    }

    /// Stops an apply worker at the barrier, and calls its save callback if it has a part.
    pub(super) fn run(self: &Arc<Self>, partition: PartitionId, call: impl FnOnce(StateWriter)) {
        self.job.run(|| {
            if !locked(&self.queues).parts.contains_key(&partition) {
                return;
            }
            self.job.open_writer();
            let writer = StateWriter {
                save: self.clone(),
                partition,
                gathered: BytesMut::new(),
                uncounted: 0,
            };
            call(writer);
        });
        // The barrier may have timed out, which leaves a draft to remove.
        self.store_thread.unpark();
    }

    /// Ends the save and tells the core.
    pub(super) fn fail(&self, reason: &str) {
        self.job.fail(reason);
        self.wake_all();
    }

    /// Ends the save at the core's request. The store thread frees what is queued.
    pub(super) fn cancel(&self, reason: &str) {
        self.job.end(reason, None);
        self.wake_all();
    }

    fn wake_all(&self) {
        drop(locked(&self.queues));
        self.drained.notify_all();
        self.store_thread.unpark();
    }

    /// The next piece to store.
    pub(super) fn take_piece(&self) -> Option<(PartitionId, Bytes)> {
        let mut queues = locked(&self.queues);
        let later = queues.parts.range((Excluded(queues.served_last), Unbounded));
        let (&partition, _) = later.chain(&queues.parts).find(|(_, part)| part.bytes > 0)?;
        queues.served_last = partition;
        let part = queues.part(partition);
        let (mut piece, source) = part.pieces.pop_front()?;
        if piece.len() > PIECE_BYTES {
            part.pieces.push_front((piece.split_off(PIECE_BYTES), source));
        }
        part.bytes -= piece.len();
        // Waking the writers only at half the bound lets each queue several pieces per wakeup.
        if part.bytes <= QUEUE_BYTES / 2 && part.bytes + piece.len() > QUEUE_BYTES / 2 {
            self.drained.notify_all();
        }
        if source == Source::Given {
            self.job.add_bytes(piece.len());
        }
        Some((partition, piece))
    }

    /// The host has finished every part, and every piece has been taken.
    pub(super) fn is_complete(&self) -> bool {
        locked(&self.queues).parts.values().all(|part| part.is_finished && part.bytes == 0)
    }

    /// Frees the pieces of a save that has ended.
    pub(super) fn free_pieces(&self) {
        let mut queues = locked(&self.queues);
        let parts: Vec<PartQueue> = queues.parts.values_mut().map(std::mem::take).collect();
        drop(queues);
        self.drained.notify_all();
        // The host's destructors run here, outside the lock.
        drop(parts);
    }

    fn wait_for_space(&self, partition: PartitionId) {
        let is_full = |queues: &mut Queues| {
            queues.part(partition).bytes >= QUEUE_BYTES && self.job.check().is_ok()
        };
        drop(self.drained.wait_while(locked(&self.queues), is_full));
    }

    fn push(&self, partition: PartitionId, piece: Bytes, source: Source) -> Result<(), String> {
        let mut queues = locked(&self.queues);
        // Checked under the lock, so that nothing is queued after `free_pieces`.
        self.job.check()?;
        if !piece.is_empty() {
            let part = queues.part(partition);
            part.bytes += piece.len();
            part.pieces.push_back((piece, source));
            drop(queues);
            self.store_thread.unpark();
        }
        Ok(())
    }
}

impl Queues {
    fn part(&mut self, partition: PartitionId) -> &mut PartQueue {
        self.parts.get_mut(&partition).expect("only partitions with a part get a writer")
    }
}

/// Takes one part of a snapshot from the host. Dropping it before [`StateWriter::finish`] fails
/// the save.
pub struct StateWriter {
    save: Arc<Save>,
    partition: PartitionId,
    gathered: BytesMut,
    /// Bytes written that the job's progress does not include yet.
    uncounted: usize,
}

impl StateWriter {
    /// Copies `bytes`. Waits if the store is slower than the host.
    ///
    /// # Errors
    /// The reason why the save has ended.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        while !bytes.is_empty() {
            let (now, rest) = bytes.split_at(bytes.len().min(PIECE_BYTES - self.gathered.len()));
            self.save.job.check()?;
            self.gathered.extend_from_slice(now);
            self.uncounted += now.len();
            if self.uncounted >= PROGRESS_BYTES {
                self.count_progress();
            }
            bytes = rest;
            if self.gathered.len() == PIECE_BYTES {
                self.save.wait_for_space(self.partition);
                self.flush()?;
            }
        }
        Ok(())
    }

    /// For a host whose writes can be far apart. A failover may be waiting for its scan to end.
    ///
    /// # Errors
    /// The reason why the save has ended.
    pub fn check(&self) -> Result<(), String> {
        self.save.job.check()
    }

    fn count_progress(&mut self) {
        self.save.job.add_bytes(std::mem::take(&mut self.uncounted));
    }

    fn flush(&mut self) -> Result<(), String> {
        self.count_progress();
        self.save.push(self.partition, self.gathered.split().freeze(), Source::Copied)
    }

    /// Takes ownership of `bytes`, without copying or waiting.
    ///
    /// # Errors
    /// As [`StateWriter::write`].
    pub fn give(&mut self, bytes: Bytes) -> Result<(), String> {
        self.flush()?;
        self.save.push(self.partition, bytes, Source::Given)
    }

    /// Completes the part, or fails the save with the reason in `failure`.
    ///
    /// # Errors
    /// As [`StateWriter::write`].
    pub fn finish(mut self, failure: Option<String>) -> Result<(), String> {
        if let Some(reason) = failure {
            self.save.fail(&reason);
            return Ok(());
        }
        self.flush()?;
        locked(&self.save.queues).part(self.partition).is_finished = true;
        self.save.store_thread.unpark();
        Ok(())
    }
}

impl Drop for StateWriter {
    fn drop(&mut self) {
        let partition = self.partition;
        if !locked(&self.save.queues).part(partition).is_finished {
            self.save.fail(&format!("the host did not finish the part of partition {partition}"));
        }
        self.save.job.close_writer();
    }
}
