//! Committed entries that wait for the host of a replica without a data directory.
//!
//! Entries are queued in memory. A thread writes them in blocks to a series of unlinked files, and
//! closes each file when all of its blocks are released. An entry leaves the queue only after its
//! block is written, so a failed write loses nothing. A backlog of less than one block needs
//! neither the thread nor a file.

mod block;

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use raft::eraftpb::Entry;

use crate::sys::{affinity, signals};
use crate::types::snapshot::{Spill, SpillError};

use block::{Block, BlockFiles};

const QUEUE_BYTES_MAX: u64 = 32 << 20;
/// The unit of writing, reading and indexing. A block ends with the entry that reaches this size.
const BLOCK_BYTES: u64 = 256 << 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A [`Spill`] in unlinked files.
pub struct SpillFile {
    directory: PathBuf,
    max_bytes: u64,
    /// The indexes of the entries that have not been released.
    held: Range<u64>,
    /// A block counts until its last entry is released.
    bytes: u64,
    shared: Arc<Shared>,
    writer: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    /// Never held during I/O.
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Default)]
struct Backlog {
    /// The written entries, with the size for which each block counts.
    blocks: VecDeque<(Block, u64)>,
    /// The entries after the last block.
    queue: VecDeque<Entry>,
    queue_bytes: u64,
    /// Counts the entries that have left the queue. Unlike an index, it never goes back.
    dequeued: u64,
    /// Why the front of the queue could not be written.
    failure: Option<String>,
    is_closed: bool,
}

impl SpillFile {
    /// An empty spill that holds at most `max_bytes`. It does not touch `directory` yet.
    pub fn new(directory: PathBuf, max_bytes: u64) -> Self {
        Self { directory, max_bytes, held: 0..0, bytes: 0, shared: Arc::default(), writer: None }
    }

    fn start_writer(&mut self) -> Result<(), SpillError> {
        let shared = self.shared.clone();
        let mut files = BlockFiles::new(self.directory.clone(), self.max_bytes);
        let body = move || {
            affinity::inherit_from_process();
            if catch_unwind(AssertUnwindSafe(|| shared.write_blocks(&mut files))).is_err() {
                shared.backlog.lock().failure = Some("the spill thread has panicked".into());
            }
        };
        let builder = std::thread::Builder::new().name("mako-raft-spill".into());
        let writer = signals::blocked(|| builder.spawn(body)).map_err(|error| {
            SpillError::Full(format!("cannot start the spill thread: {error}; check ulimit -u"))
        })?;
        self.writer = Some(writer);
        Ok(())
    }

    /// Up to one block of entries, from `low` on, which must be held.
    fn read_some(&self, low: u64) -> io::Result<Vec<Entry>> {
        let backlog = self.shared.backlog.lock();
        let position = backlog.blocks.partition_point(|(block, _)| block.last_index() < low);
        let Some((block, _)) = backlog.blocks.get(position).cloned() else {
            return Ok(backlog.batch(backlog.queue.partition_point(|entry| entry.index < low)));
        };
        drop(backlog);
        let mut entries = block.read().map_err(|error| {
            let directory = self.directory.display();
            io::Error::new(
                error.kind(),
                format!("cannot read a spill file in {directory}: {error}"),
            )
        })?;
        entries.retain(|entry| entry.index >= low);
        Ok(entries)
    }
}

impl Spill for SpillFile {
    fn push(&mut self, entry: &Entry) -> Result<(), SpillError> {
        if !self.held.is_empty() && entry.index != self.held.end {
            let (index, due) = (entry.index, self.held.end);
            return Err(SpillError::Full(format!("cannot spill entry {index}: {due} is next")));
        }
        let size = size_of_entry(entry);
        if self.bytes + size > self.max_bytes {
            return Err(SpillError::Full(format!(
                "the backlog has reached its limit of {} bytes; raise raft.spill_bytes",
                self.max_bytes
            )));
        }
        if self.writer.is_none() && self.bytes + size >= BLOCK_BYTES {
            self.start_writer()?;
        }
        let mut backlog = self.shared.backlog.lock();
        backlog.enqueue(entry)?;
        if backlog.has_full_block() {
            self.shared.changed.notify_one();
        }
        self.held = self.first().unwrap_or(entry.index)..entry.index + 1;
        self.bytes += size;
        Ok(())
    }

    fn first(&self) -> Option<u64> {
        (!self.held.is_empty()).then_some(self.held.start)
    }

    fn read(&self, low: u64, max_bytes: u64) -> io::Result<Vec<Entry>> {
        if !self.held.contains(&low) {
            let reason = format!("entry {low} is not among the spilled entries {:?}", self.held);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while low + (entries.len() as u64) < self.held.end {
            for entry in self.read_some(low + entries.len() as u64)? {
                bytes += size_of_entry(&entry);
                entries.push(entry);
                if bytes >= max_bytes {
                    return Ok(entries);
                }
            }
        }
        Ok(entries)
    }

    fn release_through(&mut self, index: u64) {
        if self.first().is_none_or(|first| index < first) {
            return;
        }
        self.held.start = index.saturating_add(1).min(self.held.end);
        let mut backlog = self.shared.backlog.lock();
        let blocks = backlog.blocks.partition_point(|(block, _)| block.last_index() <= index);
        let queued = backlog.queue.partition_point(|entry| entry.index <= index);
        self.bytes -= backlog.blocks.drain(..blocks).map(|(_, bytes)| bytes).sum::<u64>();
        self.bytes -= backlog.dequeue(queued);
        if blocks > 0 {
            self.shared.changed.notify_one();
        }
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn another(&self) -> Box<dyn Spill> {
        Box::new(Self::new(self.directory.clone(), self.max_bytes))
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        self.shared.backlog.lock().is_closed = true;
        self.shared.changed.notify_one();
        if let Some(writer) = self.writer.take() {
            // The thread catches its own panics.
            let _ = writer.join();
        }
    }
}

impl Shared {
    fn write_blocks(&self, files: &mut BlockFiles) {
        let mut backlog = self.backlog.lock();
        while !backlog.is_closed {
            if files.has_unused() {
                MutexGuard::unlocked(&mut backlog, || files.close_unused());
            } else if backlog.has_full_block() {
                let batch = backlog.batch(0);
                let end = backlog.dequeued + batch.len() as u64;
                match MutexGuard::unlocked(&mut backlog, || files.write(&batch)) {
                    Ok(block) => backlog.add_block(block, end),
                    Err(reason) => {
                        backlog.failure = Some(format!("{reason}; check raft.spill_dir"));
                        self.changed.wait_for(&mut backlog, RETRY_INTERVAL);
                    }
                }
            } else {
                backlog.failure = None;
                self.changed.wait(&mut backlog);
            }
        }
    }
}

impl Backlog {
    fn has_full_block(&self) -> bool {
        self.queue_bytes >= BLOCK_BYTES
    }

    fn enqueue(&mut self, entry: &Entry) -> Result<(), SpillError> {
        let queue_bytes = self.queue_bytes + size_of_entry(entry);
        // The writer leaves less than a block alone, so waiting would not help then.
        if self.has_full_block() {
            if let Some(reason) = &self.failure {
                return Err(SpillError::Full(reason.clone()));
            }
            if queue_bytes > QUEUE_BYTES_MAX {
                return Err(SpillError::Busy);
            }
        }
        self.queue.push_back(entry.clone());
        self.queue_bytes = queue_bytes;
        Ok(())
    }

    /// Returns the size of the entries removed.
    fn dequeue(&mut self, count: usize) -> u64 {
        let bytes = self.queue.drain(..count).map(|entry| size_of_entry(&entry)).sum();
        self.queue_bytes -= bytes;
        self.dequeued += count as u64;
        bytes
    }

    /// Up to one block of queued entries. They share their payloads with the queue.
    fn batch(&self, position: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let has_space = bytes < BLOCK_BYTES;
            bytes += size_of_entry(entry);
            has_space
        };
        self.queue.range(position..).take_while(fits).cloned().collect()
    }

    /// The block replaces the queued entries that bring `dequeued` to `end`. Some or all of them
    /// may have been released while it was written.
    fn add_block(&mut self, block: Block, end: u64) {
        self.failure = None;
        if end > self.dequeued {
            let bytes = self.dequeue((end - self.dequeued) as usize);
            self.blocks.push_back((block, bytes));
        }
    }
}

/// The size in memory, which is also an upper bound for the size in a file.
fn size_of_entry(entry: &Entry) -> u64 {
    (size_of::<Entry>() + entry.data.len() + entry.context.len()) as u64
}

#[cfg(test)]
mod tests;
