//! A running replica without a data directory as the source of a backup.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};
use raft::eraftpb::Entry;

use super::error::SourceError;
use super::Source;
use crate::ids::{LogIndex, PartitionId};
use crate::storage::lease::ScratchFile;
use crate::types::backup::{decode_entries, Holdings};
use crate::types::members::ShardName;

/// Sends the request with this path below `/backup/` to the replica, and returns its answer.
pub type Fetch<'a> = &'a dyn Fn(&str) -> Result<Bytes, SourceError>;

/// A directory for temporary files, and a function that must allow each write of that many bytes.
pub type SpoolSpace<'a> = (&'a Path, &'a dyn Fn(u64) -> io::Result<()>);

/// A session on the replica, which keeps its snapshot open until this is dropped.
pub struct MemorySource<'a> {
    fetch: Fetch<'a>,
    session: u64,
    holdings: Holdings,
    shard_name: Option<ShardName>,
    has_timed_entries: bool,
    spool: Option<Spool>,
}

impl<'a> MemorySource<'a> {
    pub fn open(fetch: Fetch<'a>) -> Result<Self, SourceError> {
        let mut answer = fetch("begin")?;
        let session = answer
            .try_get_u64_le()
            .map_err(|_| SourceError::replica("the replica's answer is too short"))?;
        let holdings = Holdings::decode(answer).map_err(SourceError::replica)?;
        // From here on, a failure ends the session.
        let mut source = Self {
            fetch,
            session,
            holdings,
            shard_name: None,
            has_timed_entries: false,
            spool: None,
        };
        source.shard_name = String::from_utf8_lossy(&fetch("name")?).parse().ok();
        source.has_timed_entries = *fetch("timed")? == [1];
        Ok(source)
    }

    /// Copies the entries from the snapshot through `required` to a temporary file in `directory`,
    /// where compaction cannot take them away from a slow reader.
    pub fn prefetch(
        &mut self,
        required: LogIndex,
        (directory, reserve): SpoolSpace,
    ) -> Result<(), SourceError> {
        let unwritable =
            |error| SourceError::Spool(format!("cannot write to {}: {error}", directory.display()));
        let created =
            || Spool::create(directory, self.holdings.snapshot_index()).map_err(unwritable);
        let mut spool = self.spool.take().map_or_else(created, Ok)?;
        while spool.last < required {
            let batch = self.fetch_batch(spool.last)?;
            reserve(batch.len() as u64).and_then(|()| spool.append(&batch)).map_err(unwritable)?;
            spool.last.0 += decode_batch(batch)?.len() as u64;
        }
        self.spool = Some(spool);
        Ok(())
    }

    /// Adds the entries through `commit`, which were committed after the session had begun.
    pub fn extend(&mut self, commit: LogIndex, space: SpoolSpace) -> Result<(), SourceError> {
        self.keep_alive();
        self.holdings.commit = commit;
        self.prefetch(commit, space)
    }

    fn fetch_batch(&self, after: LogIndex) -> Result<Bytes, SourceError> {
        self.ask(&format!("entries/{}", after.0))
    }

    /// An idle session expires and closes its snapshot. Any request renews it, even this one for a
    /// part that does not exist.
    fn keep_alive(&self) {
        if self.holdings.snapshot.is_some() {
            let _ = self.ask(&format!("part/{}", u32::MAX));
        }
    }

    fn ask(&self, request: &str) -> Result<Bytes, SourceError> {
        (self.fetch)(&format!("{}/{request}", self.session))
    }
}

impl Source for MemorySource<'_> {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn shard_name(&self) -> Option<ShardName> {
        self.shard_name.clone()
    }

    fn has_timed_entries(&self) -> bool {
        self.has_timed_entries
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, SourceError> {
        let Some(batch) = self.spool.as_ref().and_then(|spool| spool.read(after)) else {
            return decode_batch(self.fetch_batch(after)?);
        };
        self.keep_alive();
        decode_batch(batch.map_err(|error| {
            SourceError::Spool(format!("cannot read a temporary file: {error}"))
        })?)
    }

    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, SourceError> {
        Ok(Some(self.ask(&format!("part/{}", partition.0))?).filter(|piece| !piece.is_empty()))
    }
}

impl Drop for MemorySource<'_> {
    fn drop(&mut self) {
        // If this fails, the session expires.
        let _ = self.ask("end");
    }
}

fn decode_batch(batch: Bytes) -> Result<Vec<Entry>, SourceError> {
    let entries = decode_entries(batch).map_err(SourceError::replica)?;
    Some(entries)
        .filter(|it| !it.is_empty())
        .ok_or_else(|| SourceError::replica("the replica sent no entry"))
}

/// Encoded batches of entries in a temporary file.
struct Spool {
    file: ScratchFile,
    last: LogIndex,
    /// The offset and the length of the batch that follows an entry.
    batches: BTreeMap<LogIndex, (u64, usize)>,
}

impl Spool {
    fn create(directory: &Path, last: LogIndex) -> io::Result<Self> {
        Ok(Self { file: ScratchFile::create(directory)?, last, batches: BTreeMap::new() })
    }

    fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let offset = self.file.length();
        self.file.append(batch)?;
        self.batches.insert(self.last, (offset, batch.len()));
        Ok(())
    }

    fn read(&self, after: LogIndex) -> Option<io::Result<Bytes>> {
        let &(offset, length) = self.batches.get(&after)?;
        let mut batch = vec![0; length];
        Some(self.file.read_at(&mut batch, offset).map(|_| batch.into()))
    }
}
