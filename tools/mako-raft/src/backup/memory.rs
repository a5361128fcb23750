//! A running replica without a data directory as the source of a backup.

use bytes::{Buf, Bytes};
use mako_raft::ids::{LogIndex, PartitionId};
use mako_raft::types::backup::{decode_entries, Holdings};
use raft::eraftpb::Entry;

use super::Source;

/// Sends the request with this path to the replica, and returns the body of its answer.
pub type Fetch<'a> = &'a dyn Fn(&str) -> Result<Bytes, String>;

/// A session on the replica, which keeps its snapshot open until this is dropped.
pub struct MemorySource<'a> {
    fetch: Fetch<'a>,
    session: u64,
    holdings: Holdings,
}

impl<'a> MemorySource<'a> {
    pub fn open(fetch: Fetch<'a>) -> Result<Self, String> {
        let mut answer = fetch("/backup/begin")?;
        let session = answer.try_get_u64_le().map_err(|_| "the replica's answer is too short")?;
        Ok(Self { fetch, session, holdings: Holdings::decode(answer)? })
    }

    fn ask(&self, request: &str) -> Result<Bytes, String> {
        (self.fetch)(&format!("/backup/{}/{request}", self.session))
    }
}

impl Source for MemorySource<'_> {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, String> {
        let entries = decode_entries(self.ask(&format!("entries/{}", after.0))?)?;
        Some(entries).filter(|it| !it.is_empty()).ok_or_else(|| "the replica sent no entry".into())
    }

    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, String> {
        Ok(Some(self.ask(&format!("part/{}", partition.0))?).filter(|piece| !piece.is_empty()))
    }
}

impl Drop for MemorySource<'_> {
    fn drop(&mut self) {
        // If this fails, the session expires.
        let _ = self.ask("end");
    }
}
