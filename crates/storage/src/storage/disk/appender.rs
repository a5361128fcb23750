//! Appends bytes to a file, with or without direct I/O. The file's contents are the same either way.
//!
//! A direct write covers whole blocks. It repeats the bytes that its first block already has, as
//! the page cache does, so a torn write cannot change them. Its last block is padded with zeros.
//! The kernel drops these blocks from the page cache, so readers need no direct I/O.
//!
//! # Design
//!
//! - Batches of 32 KiB or more use direct I/O from one huge page, which takes less CPU time than
//!   filling and dropping the page cache. A write repeats the last partial block, so records stay
//!   contiguous and readers see no difference. The page cache remains for smaller batches, for
//!   `raft.durability: os`, for tmpfs, and for file systems that copy on write or refuse direct
//!   I/O.

use std::io::{self, ErrorKind, IoSlice};

use super::files::{LogFile, BLOCK_BYTES};
use crate::sys::aligned::{AlignedBuffer, HUGE_PAGE_BYTES};

const BLOCK: u64 = BLOCK_BYTES as u64;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// Writes one file at a time, each append at the end of the one before. It holds nothing back, and
/// never syncs. After an error it must not be used for the same file again.
pub(in crate::storage) struct Appender {
    /// What the last block has so far, unless it is full.
    tail: Vec<u8>,
    is_tail_cached: bool,
    direct: Direct,
}

enum Direct {
    /// The buffer is allocated by the first direct write.
    Untried {
        buffer_bytes: usize,
    },
    Working(AlignedBuffer),
    Refused,
}

impl Appender {
    /// For files of about `file_bytes`. Until [`Self::seek`], it must start at a block's beginning.
    pub fn new(file_bytes: u64) -> Self {
        let buffer_bytes = file_bytes.clamp(1, HUGE_PAGE_BYTES as u64).next_multiple_of(BLOCK);
        let direct = Direct::Untried { buffer_bytes: buffer_bytes as usize };
        Self { tail: Vec::with_capacity(BLOCK_BYTES), is_tail_cached: false, direct }
    }

    /// Continues in `file`, whose contents end at `offset`.
    pub fn seek(&mut self, file: &dyn LogFile, offset: u64) -> io::Result<()> {
        self.tail.resize((offset % BLOCK) as usize, 0);
        self.is_tail_cached = true;
        let wanted = self.tail.len();
        if wanted > 0 && file.read_at(&mut self.tail, offset - wanted as u64)? < wanted {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Writes through the page cache. Padding does not extend beyond the offset `limit`.
    pub fn append(
        &mut self,
        file: &dyn LogFile,
        pieces: &[IoSlice<'_>],
        offset: u64,
        limit: u64,
    ) -> io::Result<()> {
        let end = offset + pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        // The kernel would first read a block from the disk that is neither cached nor fully written.
        let head = if self.is_tail_cached { &[] } else { &self.tail[..] };
        let start = offset - head.len() as u64;
        if head.is_empty() && end - end % BLOCK < start {
            file.write_at(pieces, start)?;
        } else {
            let padding = end.next_multiple_of(BLOCK).min(limit).saturating_sub(end);
            let padding = IoSlice::new(&ZEROS[..padding as usize]);
            file.write_at(&[&[IoSlice::new(head)], pieces, &[padding]].concat(), start)?;
        }
        self.advance(pieces, true);
        Ok(())
    }

    /// The same with direct I/O, unless the file system refuses that.
    pub fn append_direct(
        &mut self,
        file: &dyn LogFile,
        pieces: &[IoSlice<'_>],
        offset: u64,
        limit: u64,
    ) -> io::Result<()> {
        assert_eq!(self.tail.len() as u64, offset % BLOCK, "appends are contiguous");
        if let Direct::Untried { buffer_bytes } = self.direct {
            self.direct = AlignedBuffer::new(buffer_bytes).map_or(Direct::Refused, Direct::Working);
        }
        if let Direct::Working(buffer) = &mut self.direct {
            let all = std::iter::once(&self.tail[..]).chain(pieces.iter().map(|it| &it[..]));
            match write_blocks(file, buffer.bytes_mut(), all, offset - offset % BLOCK, limit) {
                Err(error) if error.kind() == ErrorKind::Unsupported => {
                    self.direct = Direct::Refused;
                }
                written => return written.map(|()| self.advance(pieces, false)),
            }
        }
        self.append(file, pieces, offset, limit)
    }

    fn advance(&mut self, pieces: &[IoSlice<'_>], is_cached: bool) {
        let total = self.tail.len() + pieces.iter().map(|piece| piece.len()).sum::<usize>();
        let mut skip = (total - total % BLOCK_BYTES).saturating_sub(self.tail.len());
        if total >= BLOCK_BYTES {
            self.tail.clear();
        }
        for piece in pieces {
            self.tail.extend_from_slice(&piece[skip.min(piece.len())..]);
            skip = skip.saturating_sub(piece.len());
        }
        self.is_tail_cached = is_cached;
    }
}

/// Copies the pieces through `buffer` to `offset`, which is the beginning of a block.
fn write_blocks<'a>(
    file: &dyn LogFile,
    buffer: &mut [u8],
    pieces: impl Iterator<Item = &'a [u8]>,
    mut offset: u64,
    limit: u64,
) -> io::Result<()> {
    let mut used = 0;
    for mut piece in pieces {
        while !piece.is_empty() {
            let count = piece.len().min(buffer.len() - used);
            buffer[used..used + count].copy_from_slice(&piece[..count]);
            (used, piece) = (used + count, &piece[count..]);
            if used == buffer.len() {
                file.write_direct(buffer, offset)?;
                (offset, used) = (offset + used as u64, 0);
            }
        }
    }
    let padded = used.next_multiple_of(BLOCK_BYTES);
    buffer[used..padded].fill(0);
    let whole = if offset + padded as u64 <= limit { padded } else { used - used % BLOCK_BYTES };
    if whole > 0 {
        file.write_direct(&buffer[..whole], offset)?;
    }
    if whole < used {
        file.write_at(&[IoSlice::new(&buffer[whole..used])], offset + whole as u64)?;
    }
    Ok(())
}
