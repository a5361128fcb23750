//! Segment files: their names, their first block, and reading records out of them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::types::checksum::crc32c;

use super::directory::Directory;
use super::error::DiskError;
use super::files::{LogFile, OpenMode};
use super::record::{Header, Unknown, ALIGNMENT, HEADER_BYTES};

/// Records start here: the first block belongs to the segment's header.
pub(super) const RECORDS_START: u64 = 4096;

const MAGIC: &[u8; 8] = b"MAKOSEG\x01";
const BLOCK_BYTES: usize = 32;
/// How much is read ahead while records are scanned.
const WINDOW_BYTES: usize = 256 << 10;

/// The name of a segment.
pub(super) fn name(segment: u32) -> String {
    format!("segment-{segment:010}.log")
}

/// The path of a segment.
pub(super) fn path(directory: &Path, segment: u32) -> PathBuf {
    directory.join(name(segment))
}

/// The segment's number, from 1 on, when `name` is a segment's.
pub(super) fn parse_name(name: &str) -> Option<u32> {
    number_after("segment-", name)
}

/// The name of a compacted segment that waits to be reused.
pub(super) fn spare_name(segment: u32) -> String {
    format!("spare-{segment:010}.log")
}

pub(super) fn parse_spare_name(name: &str) -> Option<u32> {
    number_after("spare-", name)
}

fn number_after(prefix: &str, name: &str) -> Option<u32> {
    let digits = name.strip_prefix(prefix)?.strip_suffix(".log")?;
    (digits.len() == 10).then(|| digits.parse().ok()).flatten().filter(|&number| number > 0)
}

/// The first block of a segment: `magic, number u32, 0 u32, salt u64, 0 u32, CRC32C u32`.
pub(super) fn header_block(segment: u32, salt: u64) -> [u8; BLOCK_BYTES] {
    let mut block = [0; BLOCK_BYTES];
    block[..8].copy_from_slice(MAGIC);
    block[8..12].copy_from_slice(&segment.to_le_bytes());
    block[16..24].copy_from_slice(&salt.to_le_bytes());
    let crc = crc32c(&block[..28]);
    block[28..].copy_from_slice(&crc.to_le_bytes());
    block
}

/// An open segment with a checked header.
#[derive(Clone)]
pub(super) struct Segment {
    pub number: u32,
    pub path: PathBuf,
    pub file: Arc<dyn LogFile>,
    pub salt: u64,
}

impl Segment {
    /// Opens an existing segment.
    pub fn open(directory: &Directory, number: u32) -> Result<Segment, DiskError> {
        let path = path(&directory.path, number);
        let file = directory.file(&name(number), OpenMode::Existing)?;
        // A read may outlast the segment's removal.
        file.pin();
        let mut block = [0; BLOCK_BYTES];
        let read = file.read_at(&mut block, 0).map_err(|e| DiskError::io("read", &path, e))?;
        let salt = u64::from_le_bytes(block[16..24].try_into().expect("eight bytes"));
        if read < BLOCK_BYTES || block != header_block(number, salt) {
            return Err(DiskError::corrupt(&path, 0, "the segment's header is damaged"));
        }
        Ok(Segment { number, path, file, salt })
    }

    /// The header of its first record, if that is whole and needs no earlier segment. Of others only the header is read.
    pub fn log_start(&self) -> Result<Option<Header>, DiskError> {
        let mut bytes = [0; HEADER_BYTES];
        let read = self.file.read_at(&mut bytes, RECORDS_START).map_err(|e| DiskError::io("read", &self.path, e))?;
        let header = self.parse_header(&bytes[..read], RECORDS_START)?.filter(Header::starts_segment);
        match header {
            Some(header) if Scanner::new(self).record(RECORDS_START)?.is_some() => Ok(Some(header)),
            _ => Ok(None),
        }
    }

    fn parse_header(&self, bytes: &[u8], offset: u64) -> Result<Option<Header>, DiskError> {
        let later = |Unknown(what)| DiskError::Later { path: self.path.clone(), offset, what };
        Header::parse(bytes, self.salt, offset).map_err(later)
    }

    /// The file's length.
    pub fn length(&self) -> Result<u64, DiskError> {
        self.file.length().map_err(|e| DiskError::io("inspect", &self.path, e))
    }

    /// It is full, synced, and read by nobody who is in a hurry. See [`LogFile::forget`].
    pub fn forget(&self) {
        if let Ok(bytes) = self.file.length() {
            self.file.forget(0..bytes);
        }
    }

    fn read_onto(&self, buffer: &mut Vec<u8>, bytes: usize, offset: u64) -> Result<(), DiskError> {
        self.file.read_onto(buffer, bytes, offset).map_err(|e| DiskError::io("read", &self.path, e))
    }

    /// Makes everything written to it durable.
    pub fn sync(&self) -> Result<(), DiskError> {
        self.file.sync().map_err(|e| DiskError::io("sync", &self.path, e))
    }
}

/// Reads records of one segment, reading ahead.
pub(super) struct Scanner<'a> {
    segment: &'a Segment,
    window: Vec<u8>,
    window_at: u64,
    /// How much is read ahead, and the offset at which that stops.
    read_ahead: (u64, u64),
    /// The file's length when it was last looked at. It only grows.
    length: u64,
}

impl<'a> Scanner<'a> {
    pub fn new(segment: &'a Segment) -> Self {
        Self::bounded(segment, WINDOW_BYTES as u64, u64::MAX)
    }

    /// Reads at most `bytes` ahead, and not past the offset `end`.
    pub fn bounded(segment: &'a Segment, bytes: u64, end: u64) -> Self {
        Self { segment, window: Vec::new(), window_at: 0, read_ahead: (bytes, end), length: 0 }
    }

    /// Up to `bytes` bytes from `offset` on; fewer at the end of the file. At most one window.
    fn view(&mut self, offset: u64, bytes: usize) -> Result<&[u8], DiskError> {
        assert!(bytes <= WINDOW_BYTES, "a view fits the window");
        let end = self.window_at + self.window.len() as u64;
        if offset < self.window_at || offset + bytes as u64 > end {
            self.window.clear();
            self.window_at = offset;
            let (ahead_max, ahead_end) = self.read_ahead;
            let ahead = ahead_end.saturating_sub(offset).min(ahead_max) as usize;
            self.segment.read_onto(&mut self.window, ahead.max(bytes), offset)?;
        }
        let start = (offset - self.window_at) as usize;
        Ok(&self.window[start..self.window.len().min(start + bytes)])
    }

    /// The header at `offset`, or `None` when there is none.
    pub fn header(&mut self, offset: u64) -> Result<Option<Header>, DiskError> {
        let segment = self.segment;
        segment.parse_header(self.view(offset, HEADER_BYTES)?, offset)
    }

    /// The record at `offset` with its body, or `None` when it is not whole.
    pub fn record(&mut self, offset: u64) -> Result<Option<(Header, Bytes)>, DiskError> {
        let Some(header) = self.header(offset)? else { return Ok(None) };
        let (at, bytes) = (offset + HEADER_BYTES as u64, header.body_bytes as usize);
        // No memory for what a header promises and the file does not have.
        if !self.reaches(at + bytes as u64)? {
            return Ok(None);
        }
        // The window has the header, so it also has the beginning of the body.
        let ahead = &self.window[(at - self.window_at) as usize..];
        let present = ahead.len().min(bytes);
        let mut body = Vec::with_capacity(bytes);
        body.extend_from_slice(&ahead[..present]);
        if present < bytes {
            self.segment.read_onto(&mut body, bytes - present, at + present as u64)?;
        }
        Ok(header.body_is_whole(&body).then(|| (header, body.into())))
    }

    /// Whether the file has so many bytes. It is asked again only when it had fewer.
    fn reaches(&mut self, end: u64) -> Result<bool, DiskError> {
        if end > self.length {
            self.length = self.segment.length()?;
        }
        Ok(end <= self.length)
    }

    /// The first header at or behind `from`, wherever it may start, before `length`.
    pub fn next_header(&mut self, from: u64, length: u64) -> Result<Option<(u64, Header)>, DiskError> {
        let mut offset = from;
        let segment = self.segment;
        while offset + HEADER_BYTES as u64 <= length {
            let view = self.view(offset, WINDOW_BYTES.min((length - offset) as usize))?;
            if view.len() < HEADER_BYTES {
                return Ok(None);
            }
            let last = view.len() - HEADER_BYTES;
            for start in Header::possible_starts(&view[..last + ALIGNMENT as usize]) {
                let at = offset + start as u64;
                if let Some(header) = segment.parse_header(&view[start..], at)? {
                    return Ok(Some((at, header)));
                }
            }
            offset += (last as u64 / ALIGNMENT + 1) * ALIGNMENT;
        }
        Ok(None)
    }
}
