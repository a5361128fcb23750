//! The records of which backups and increments consist, after a line that names the format.
//!
//! ```text
//! record = kind u8 | length u32 | body | checksum u64
//! ```
//!
//! Numbers are little-endian. The checksum is the XXH3 of kind, length and body, seeded with the
//! previous record's checksum, so a missing or moved record is noticed too.

use std::hash::Hasher;
use std::io::{self, ErrorKind, Read, Write};

use bytes::{Buf, Bytes};
use twox_hash::XxHash3_64;

use super::error::ReadError;

/// A piece of a snapshot has at most 16 MiB, and a batch of entries less.
const BODY_BYTES_MAX: usize = 32 << 20;

fn checksum(seed: u64, pieces: &[&[u8]]) -> u64 {
    let mut hasher = XxHash3_64::with_seed(seed);
    pieces.iter().for_each(|piece| hasher.write(piece));
    hasher.finish()
}

#[derive(Clone)]
pub(super) struct RecordWriter<W> {
    output: W,
    checksum: u64,
}

impl<W: Write> RecordWriter<W> {
    pub fn new(output: W) -> Self {
        Self { output, checksum: 0 }
    }

    pub fn output_mut(&mut self) -> &mut W {
        &mut self.output
    }

    /// The body is `prefix` followed by `rest`.
    pub fn write(&mut self, kind: u8, prefix: &[u8], rest: &[u8]) -> io::Result<()> {
        let length = prefix.len() + rest.len();
        if length > BODY_BYTES_MAX {
            return Err(io::Error::other(format!("a record of {length} bytes is too long")));
        }
        let head = [&[kind][..], &(length as u32).to_le_bytes(), prefix].concat();
        self.checksum = checksum(self.checksum, &[&head, rest]);
        let pieces = [&head[..], rest, &self.checksum.to_le_bytes()];
        pieces.iter().try_for_each(|piece| self.output.write_all(piece))
    }
}

/// Splits the input into records with a correct checksum.
pub(super) struct RecordReader<R> {
    input: R,
    /// What the file is called in errors.
    noun: &'static str,
    checksum: u64,
    /// Where the last record began, and where the next one does.
    offset: u64,
    next_offset: u64,
}

impl<R: Read> RecordReader<R> {
    /// Reads the line `mako-raft NOUN VERSION`, and returns the version.
    pub fn open(mut input: R, noun: &'static str, latest: u8) -> Result<(Self, u8), ReadError> {
        let (magic, mut line) = (format!("mako-raft {noun} "), Vec::new());
        let length = magic.len() as u64 + 2;
        input.by_ref().take(length).read_to_end(&mut line)?;
        let is_known = |digit: &u8| (b'1'..=b'0' + latest).contains(digit);
        match line.strip_prefix(magic.as_bytes()) {
            Some([digit, b'\n']) if is_known(digit) => Ok((
                Self { input, noun, checksum: 0, offset: 0, next_offset: length },
                digit - b'0',
            )),
            Some([digit, b'\r']) if is_known(digit) => Err(ReadError::LineEndings),
            Some([_, _]) => Err(ReadError::LaterVersion(noun)),
            _ if line.is_empty() => Err(ReadError::Empty),
            _ => Err(ReadError::OtherKind(noun)),
        }
    }

    pub fn next(&mut self) -> Result<(u8, Bytes), ReadError> {
        self.offset = self.next_offset;
        let (mut head, mut found) = ([0; 5], [0; 8]);
        self.read(&mut head)?;
        let length = (&head[1..]).get_u32_le() as usize;
        if length > BODY_BYTES_MAX {
            return Err(self.damaged("a record is too long"));
        }
        let mut body = vec![0; length];
        self.read(&mut body)?;
        self.read(&mut found)?;
        self.checksum = checksum(self.checksum, &[&head, &body]);
        if u64::from_le_bytes(found) != self.checksum {
            return Err(self.damaged("a checksum is wrong"));
        }
        Ok((head[0], body.into()))
    }

    /// Fails unless the input ends after the last record.
    pub fn check_end(&mut self) -> Result<(), ReadError> {
        match self.input.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(self.damaged("more bytes follow its end")),
        }
    }

    fn read(&mut self, bytes: &mut [u8]) -> Result<(), ReadError> {
        self.next_offset += bytes.len() as u64;
        self.input.read_exact(bytes).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => self.damaged("it is truncated"),
            _ => error.into(),
        })
    }

    pub fn damaged(&self, cause: &str) -> ReadError {
        ReadError::Damaged { noun: self.noun, offset: self.offset, cause: cause.to_owned() }
    }
}
