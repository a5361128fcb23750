//! A snapshot that is being written. Its parts are written in parallel.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::ids::{LogIndex, PartitionId};
use crate::types::snapshot::{Draft, Manifest};

use super::contents::PartFiles;
use super::error::describe;
use super::part::{PartWriter, PIECE_BYTES};

/// The unsynced data of all parts together. A sync of the Raft log may have to wait for it.
const UNSYNCED_BYTES: u64 = 24 << 20;
const PART_SYNC_BYTES_MIN: u64 = 256 << 10;
const PART_SYNC_BYTES_MAX: u64 = 8 << 20;
/// Smaller syncs cost throughput, but delay those of the Raft log much less.
const PACED_SYNC_BYTES_MAX: u64 = 1 << 20;

fn sync_bytes(parts: usize, is_paced: bool) -> u64 {
    let most = if is_paced { PACED_SYNC_BYTES_MAX } else { PART_SYNC_BYTES_MAX };
    (UNSYNCED_BYTES / parts.max(1) as u64).clamp(PART_SYNC_BYTES_MIN, most)
}

pub(super) struct DraftWriter {
    draft: Draft,
    /// A part that has failed or is finished holds the reason why it accepts nothing more.
    parts: BTreeMap<PartitionId, Mutex<Result<PartWriter, String>>>,
    bytes: AtomicU64,
    complete_at: Mutex<LogIndex>,
}

impl DraftWriter {
    pub fn new(draft: Draft, files: PartFiles) -> Self {
        let sync_bytes = sync_bytes(files.len(), false);
        let writer = |file| Mutex::new(Ok(PartWriter::new(file, sync_bytes)));
        let parts = files.into_iter().map(|(partition, file)| (partition, writer(file))).collect();
        Self { complete_at: draft.start.complete_at.into(), draft, parts, bytes: AtomicU64::new(0) }
    }

    pub fn set_paced(&self, is_paced: bool) {
        for part in self.parts.values() {
            if let Ok(writer) = &mut *part.lock() {
                writer.set_sync_bytes(sync_bytes(self.parts.len(), is_paced));
            }
        }
    }

    pub fn set_complete_at(&self, index: LogIndex) {
        *self.complete_at.lock() = index;
    }

    /// Returns the part's new length. Before each piece, `admit` is called with the piece's size
    /// and the size that the draft will then have.
    pub fn append(
        &self,
        partition: PartitionId,
        bytes: &[u8],
        admit: impl Fn(u64, u64) -> Result<(), String>,
    ) -> Result<u64, String> {
        let mut part = self.parts.get(&partition).ok_or_else(|| no_part(partition))?.lock();
        let writer = part.as_mut().map_err(|reason| reason.clone())?;
        let written = bytes.chunks(PIECE_BYTES).try_for_each(|piece| {
            let more = piece.len() as u64;
            admit(more, self.bytes.fetch_add(more, Ordering::Relaxed) + more)?;
            writer.write_piece(piece).map_err(describe)
        });
        written.map(|()| writer.length()).inspect_err(|reason| *part = Err(reason.clone()))
    }

    /// Ends and syncs every part.
    pub fn finish(&self) -> Result<(Manifest, PartFiles), String> {
        let (mut parts, mut files) = (Vec::new(), PartFiles::new());
        for (&partition, part) in &self.parts {
            let closed = Err("the snapshot is already complete".into());
            let writer = std::mem::replace(&mut *part.lock(), closed)?;
            let (part, file) = writer.finish(partition).map_err(describe)?;
            parts.push(part);
            files.insert(partition, file);
        }
        let mut start = self.draft.start.clone();
        start.complete_at = *self.complete_at.lock();
        let manifest = Manifest { lineage: self.draft.lineage, start, parts };
        if self.draft.expected_id.is_some_and(|id| id != manifest.id()) {
            return Err("the received snapshot does not match its manifest".into());
        }
        // It must not replace a good snapshot if a restart could not read it.
        Manifest::decode(manifest.encode()).map_err(|what| format!("invalid manifest: {what}"))?;
        Ok((manifest, files))
    }
}

pub(super) fn no_part(partition: PartitionId) -> String {
    format!("the snapshot has no part for partition {}", partition.0)
}
