//! The file that holds one partition's part of a snapshot.
//!
//! It is a sequence of pieces, `length u32 | CRC32C u32 | bytes`, and ends with an empty piece.
//! That terminator is eight zero bytes, so it only counts at the expected length and at the very
//! end of the file.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};

use crate::ids::PartitionId;
use crate::storage::disk::files::LogFile;
use crate::storage::disk::DiskError;
use crate::storage::lease::Lease;
use crate::types::checksum::{crc32c, Xxh3};
use crate::types::snapshot::Part;

use super::ReadError;

/// The longest piece that is written.
pub(super) const PIECE_BYTES: usize = 1 << 20;
/// The longest piece that the format allows.
const PIECE_BYTES_MAX: usize = 16 << 20;
const HEADER_BYTES: u64 = 8;
/// A reader drops the page cache in steps of this size.
const EVICT_BYTES: u64 = 4 << 20;

/// An open part. It stays readable after its name is removed.
pub(super) struct PartFile {
    file: Arc<dyn LogFile>,
    path: PathBuf,
    is_durable: bool,
}

impl PartFile {
    /// A file that shares its disk with the Raft log.
    pub fn durable(file: Arc<dyn LogFile>, path: PathBuf) -> Arc<Self> {
        file.pin();
        Arc::new(Self { file, path, is_durable: true })
    }

    /// A file that is never synced. The path only appears in messages.
    pub fn temporary(file: Arc<dyn LogFile>, path: PathBuf) -> Arc<Self> {
        Arc::new(Self { file, path, is_durable: false })
    }

    pub fn handle(&self) -> &dyn LogFile {
        &*self.file
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn read_exact(&self, length: usize, offset: u64) -> Result<Vec<u8>, ReadError> {
        let mut bytes = Vec::new();
        let read = self.file.read_onto(&mut bytes, length, offset);
        read.map_err(|e| DiskError::io("read", &self.path, e))?;
        if bytes.len() < length {
            return Err(self.damaged(offset, "the file ends too early"));
        }
        Ok(bytes)
    }

    fn damaged(&self, offset: u64, what: impl Into<String>) -> ReadError {
        DiskError::corrupt(&self.path, offset, what).into()
    }

    /// Starts at 0 each time, because the kernel keeps pages that a range covers only in part.
    fn evict_before(&self, offset: u64) {
        if self.is_durable {
            self.file.forget(0..offset);
        }
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if self.is_durable {
            self.file.shrink_if_unused();
        }
    }
}

/// Writes a part from its beginning.
pub(super) struct PartWriter {
    file: Arc<PartFile>,
    sync_bytes: u64,
    offset: u64,
    synced: u64,
    length: u64,
    checksum: Xxh3,
}

impl PartWriter {
    /// A durable file is synced whenever it has grown by `sync_bytes`.
    pub fn new(file: Arc<PartFile>, sync_bytes: u64) -> Self {
        Self { file, sync_bytes, offset: 0, synced: 0, length: 0, checksum: Xxh3::new() }
    }

    pub fn set_sync_bytes(&mut self, bytes: u64) {
        self.sync_bytes = bytes;
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    /// An empty piece ends the part.
    pub fn write_piece(&mut self, piece: &[u8]) -> Result<(), DiskError> {
        let PartFile { file, path, is_durable } = &*self.file;
        let (length, crc) = ((piece.len() as u32).to_le_bytes(), crc32c(piece).to_le_bytes());
        file.write_at(&[&length[..], &crc, piece].map(IoSlice::new), self.offset)
            .map_err(|e| DiskError::io("write", path, e))?;
        self.checksum.update(piece);
        self.length += piece.len() as u64;
        self.offset += HEADER_BYTES + piece.len() as u64;
        if *is_durable && (piece.is_empty() || self.offset - self.synced >= self.sync_bytes) {
            file.sync().map_err(|e| DiskError::io("sync", path, e))?;
            self.file.evict_before(self.offset);
            self.synced = self.offset;
        }
        Ok(())
    }

    pub fn finish(mut self, partition: PartitionId) -> Result<(Part, Arc<PartFile>), DiskError> {
        self.write_piece(&[])?;
        Ok((Part { partition, length: self.length, checksum: self.checksum.finish() }, self.file))
    }
}

/// Reads pieces, and checks what can be checked without a manifest. An error does not advance it.
pub(super) struct PieceScanner {
    file: Arc<PartFile>,
    offset: u64,
    evicted: u64,
    /// The host's bytes before `offset`.
    length: u64,
    checksum: Xxh3,
    has_skipped: bool,
}

impl PieceScanner {
    pub fn new(file: Arc<PartFile>) -> Self {
        Self { file, offset: 0, evicted: 0, length: 0, checksum: Xxh3::new(), has_skipped: false }
    }

    /// Describes the pieces read so far.
    pub fn part(&self, partition: PartitionId) -> Part {
        Part { partition, length: self.length, checksum: self.checksum.finish() }
    }

    pub fn next_piece(&mut self) -> Result<Option<Bytes>, ReadError> {
        let (length, crc) = self.header()?;
        let piece = self.file.read_exact(length, self.offset + HEADER_BYTES)?;
        if crc32c(&piece) != crc {
            return Err(self.damaged("a piece has the wrong checksum"));
        }
        if piece.is_empty() {
            return self.check_end_of_file().map(|()| None);
        }
        self.checksum.update(&piece);
        self.advance(length);
        Ok(Some(piece.into()))
    }

    /// Compares a part that was read to its terminator with the manifest.
    pub fn check_against(&self, expected: &Part) -> Result<(), ReadError> {
        if self.length != expected.length {
            let (found, expected) = (self.length, expected.length);
            return Err(self.damaged(format!("the part has {found} bytes instead of {expected}")));
        }
        if !self.has_skipped && self.checksum.finish() != expected.checksum {
            return Err(self.file.damaged(0, "the part's checksum differs from the manifest"));
        }
        Ok(())
    }

    /// Moves to the piece that contains the host's byte `position`, reading only headers.
    fn skip_to(&mut self, position: u64) -> Result<(), ReadError> {
        loop {
            let (length, _) = self.header()?;
            if length == 0 || self.length + length as u64 > position {
                return Ok(());
            }
            self.has_skipped = true;
            self.advance(length);
        }
    }

    fn header(&self) -> Result<(usize, u32), ReadError> {
        let header = self.file.read_exact(HEADER_BYTES as usize, self.offset)?;
        let mut fields = &header[..];
        let (length, crc) = (fields.get_u32_le() as usize, fields.get_u32_le());
        if length > PIECE_BYTES_MAX {
            return Err(self.damaged("a piece has an impossible length"));
        }
        Ok((length, crc))
    }

    fn advance(&mut self, length: usize) {
        self.length += length as u64;
        self.offset += HEADER_BYTES + length as u64;
        if self.offset - self.evicted >= EVICT_BYTES {
            self.file.evict_before(self.offset);
            self.evicted = self.offset;
        }
    }

    fn check_end_of_file(&self) -> Result<(), ReadError> {
        let PartFile { file, path, .. } = &*self.file;
        let end = file.length().map_err(|e| DiskError::io("stat", path, e))?;
        if end != self.offset + HEADER_BYTES {
            return Err(self.damaged("the file continues after its end marker"));
        }
        self.file.evict_before(end);
        Ok(())
    }

    fn damaged(&self, what: impl Into<String>) -> ReadError {
        self.file.damaged(self.offset, what)
    }
}

/// Reads one part and verifies it against the manifest.
pub struct PartReader {
    scanner: PieceScanner,
    expected: Part,
    /// The rest of the last piece, for [`PartReader::read_exact`].
    unread: Bytes,
    error: Option<ReadError>,
}

impl PartReader {
    pub(super) fn new(file: Arc<PartFile>, expected: Part) -> Self {
        Self { scanner: PieceScanner::new(file), expected, unread: Bytes::new(), error: None }
    }

    /// Another reader, at the beginning of the part.
    #[must_use]
    pub fn rewound(&self) -> Self {
        Self::new(self.scanner.file.clone(), self.expected)
    }

    /// A reader at the beginning of the part, whose file is closed if `lease` is revoked.
    #[must_use]
    pub fn leased(self, lease: &Lease) -> Self {
        let (part, owner) = (&self.scanner.file, Arc::downgrade(&self.scanner.file));
        let file = lease.hold(part.file.clone(), Some(owner));
        let leased = PartFile { file, path: part.path.clone(), is_durable: part.is_durable };
        Self::new(Arc::new(leased), self.expected)
    }

    /// The number of pieces in the part, if it is intact.
    ///
    /// # Errors
    /// The length of the file is not available.
    pub fn piece_count(&self) -> Result<u64, ReadError> {
        let PartFile { file, path, .. } = &*self.scanner.file;
        let bytes = file.length().map_err(|e| DiskError::io("stat", path, e))?;
        Ok((bytes.saturating_sub(self.length()) / HEADER_BYTES).saturating_sub(1))
    }

    /// The number of bytes that the host saved.
    pub fn length(&self) -> u64 {
        self.expected.length
    }

    /// The next piece, or `None` at the end. The last piece and `None` are only returned after the
    /// length and the checksum of the whole part have matched.
    ///
    /// # Errors
    /// The file is damaged or cannot be read. Later calls return the same error.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, ReadError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        self.checked_piece().inspect_err(|error| self.error = Some(error.clone()))
    }

    fn checked_piece(&mut self) -> Result<Option<Bytes>, ReadError> {
        let piece = self.scanner.next_piece()?;
        // A caller that knows the length may never ask for more than the last piece.
        if piece.is_none() || self.scanner.length >= self.expected.length {
            if self.scanner.next_piece()?.is_some() {
                return Err(self.scanner.damaged("the part is longer than the manifest says"));
            }
            self.scanner.check_against(&self.expected)?;
        }
        Ok(piece)
    }

    /// Reads a range of the host's bytes that does not begin before the end of the previous one.
    pub(super) fn read_exact(&mut self, offset: u64, length: usize) -> Result<Bytes, ReadError> {
        if offset < self.position() || offset.saturating_add(length as u64) > self.length() {
            return Err(ReadError::Failed(format!(
                "cannot read {length} bytes at offset {offset} of {}: bytes {}..{} remain",
                self.scanner.file.path.display(),
                self.position(),
                self.length()
            )));
        }
        if offset > self.scanner.length {
            self.unread.clear();
            self.scanner.skip_to(offset)?;
        }
        while self.position() < offset {
            self.take((offset - self.position()) as usize)?;
        }
        let first = self.take(length)?;
        if first.len() == length {
            return Ok(first);
        }
        let mut joined = BytesMut::with_capacity(length);
        joined.extend_from_slice(&first);
        while joined.len() < length {
            joined.extend_from_slice(&self.take(length - joined.len())?);
        }
        Ok(joined.freeze())
    }

    fn position(&self) -> u64 {
        self.scanner.length - self.unread.len() as u64
    }

    fn take(&mut self, most: usize) -> Result<Bytes, ReadError> {
        if self.unread.is_empty() {
            self.unread = self.next_piece()?.unwrap_or_default();
        }
        if self.unread.len() <= most {
            return Ok(std::mem::take(&mut self.unread));
        }
        Ok(self.unread.split_to(most))
    }
}
