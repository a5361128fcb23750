//! An increment of an archive: the line `mako-raft increment 1`, and then records (`records.rs`).
//!
//! ```text
//! HEADER   chain u32 | lineage u64 | first number u64 | last number u64 | after u64 |
//!          count u32 | count x (began u64, ended u64, index u64) | the name of the newest backup
//! ENTRIES  encode_entries, stripped as in a backup
//! END      the hash of the chain's last entry before it was stripped, u64, or 0 if that is unknown
//! ```
//!
//! The entries follow the index `after`, and end at that of the last confirmation.

use std::io::{self, Read, Write};

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::eraftpb::Entry;

use crate::backup::format::NUMBER_MAX;
use crate::backup::records::{RecordReader, RecordWriter};
use crate::backup::ReadError;
use crate::ids::LogIndex;
use crate::types::backup::{decode_entries, encode_entries};
use crate::types::checksum::xxh3;

const HEADER: u8 = 1;
const ENTRIES: u8 = 2;
const END: u8 = 3;

/// A commit index that a quorum has confirmed between two times, in milliseconds since 1970. It
/// includes everything that was acknowledged before the first, and nothing committed after the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfirmedCommit {
    /// Just before the request.
    pub began: u64,
    /// Just after the answer.
    pub ended: u64,
    /// The commit index.
    pub index: LogIndex,
}

/// What an increment says before its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncrementHeader {
    /// The random id of its chain.
    pub chain: u32,
    /// The lineage of the entries.
    pub lineage: u64,
    /// Increments are numbered from 1. One that was merged from others has a range.
    pub numbers: (u64, u64),
    /// The entry before its first.
    pub after: LogIndex,
    /// At least one, in the order of both their times and their indexes.
    pub commits: Vec<ConfirmedCommit>,
    /// The file name of the chain's newest backup, or nothing, so that its loss is noticed.
    pub backup: String,
}

impl IncrementHeader {
    /// The confirmation at which the increment ends.
    pub fn last_commit(&self) -> ConfirmedCommit {
        self.commits[self.commits.len() - 1]
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = self.chain.to_le_bytes().to_vec();
        for number in [self.lineage, self.numbers.0, self.numbers.1, self.after.0] {
            out.put_u64_le(number);
        }
        out.put_u32_le(self.commits.len() as u32);
        for number in self.commits.iter().flat_map(|it| [it.began, it.ended, it.index.0]) {
            out.put_u64_le(number);
        }
        out.put_slice(self.backup.as_bytes());
        out
    }

    fn decode(mut body: Bytes) -> Option<Self> {
        let number = |body: &mut Bytes| body.try_get_u64_le().ok().filter(|&it| it <= NUMBER_MAX);
        let (chain, lineage) = (body.try_get_u32_le().ok()?, body.try_get_u64_le().ok()?);
        let (numbers, after) = ((number(&mut body)?, number(&mut body)?), number(&mut body)?);
        let mut commits = Vec::new();
        for _ in 0..body.try_get_u32_le().ok()? {
            let (began, ended) = (number(&mut body)?, number(&mut body)?);
            commits.push(ConfirmedCommit { began, ended, index: LogIndex(number(&mut body)?) });
        }
        let is_ordered = commits.is_sorted_by(|a, b| a.ended <= b.ended && a.index <= b.index);
        let (after, backup) = (LogIndex(after), String::from_utf8(body.into()).ok()?);
        (is_ordered && commits.first()?.index >= after).then_some(Self {
            chain,
            lineage,
            numbers,
            after,
            commits,
            backup,
        })
    }
}

/// Tells apart the entries of two histories that have the same index and term. It is never 0.
pub fn entry_hash(entry: &Entry) -> u64 {
    let numbers = [entry.index, entry.term, xxh3(&entry.data)];
    xxh3(numbers.map(u64::to_le_bytes).as_flattened()).max(1)
}

/// Writes an increment.
pub struct IncrementWriter<W>(RecordWriter<W>);

impl<W: Write> IncrementWriter<W> {
    /// Writes the header.
    pub fn new(mut output: W, header: &IncrementHeader) -> io::Result<Self> {
        output.write_all(b"mako-raft increment 1\n")?;
        let mut records = RecordWriter::new(output);
        records.write(HEADER, &[], &header.encode()).map(|()| Self(records))
    }

    /// Writes the next entries.
    pub fn entries(&mut self, entries: &[Entry]) -> io::Result<()> {
        self.0.write(ENTRIES, &[], &encode_entries(entries))
    }

    /// `hash` is the [`entry_hash`] of the last entry before it was stripped, or 0.
    pub fn finish(mut self, hash: u64) -> io::Result<()> {
        self.0.write(END, &hash.to_le_bytes(), &[])
    }
}

/// Reads and checks an increment.
pub struct IncrementReader<R> {
    records: RecordReader<R>,
    header: IncrementHeader,
    last: LogIndex,
    term: u64,
    hash: u64,
}

impl<R: Read> IncrementReader<R> {
    /// Reads the header.
    pub fn new(input: R) -> Result<Self, ReadError> {
        let (mut records, _) = RecordReader::open(input, "increment", 1)?;
        let (kind, body) = records.next()?;
        let header = IncrementHeader::decode(body).filter(|_| kind == HEADER);
        let header = header.ok_or_else(|| records.damaged("it has no valid header"))?;
        Ok(Self { records, last: header.after, header, term: 1, hash: 0 })
    }

    /// What precedes the entries.
    pub fn header(&self) -> &IncrementHeader {
        &self.header
    }

    /// `None` means that the whole increment is intact.
    pub fn next_entries(&mut self) -> Result<Option<Vec<Entry>>, ReadError> {
        let item = match self.records.next()? {
            (ENTRIES, body) => self.entries(body).map(Some),
            (END, body) => self.end(body).map(|()| None),
            (kind, _) => Err(format!("a record is of the unknown kind {kind}")),
        };
        let item = item.map_err(|cause| self.records.damaged(&cause))?;
        if item.is_none() {
            self.records.check_end()?;
        }
        Ok(item)
    }

    /// Reads the rest, and returns the hash of the last entry.
    pub fn finish(mut self) -> Result<u64, ReadError> {
        while self.next_entries()?.is_some() {}
        Ok(self.hash)
    }

    /// The same once [`Self::next_entries`] has returned `None`.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    fn entries(&mut self, body: Bytes) -> Result<Vec<Entry>, String> {
        let entries = decode_entries(body)?;
        for entry in &entries {
            if entry.index != self.last.0 + 1 || !(self.term..=NUMBER_MAX).contains(&entry.term) {
                return Err(format!("entry {} cannot follow entry {}", entry.index, self.last));
            }
            (self.last.0, self.term) = (entry.index, entry.term);
        }
        Ok(entries)
    }

    fn end(&mut self, mut body: Bytes) -> Result<(), String> {
        if self.last != self.header.last_commit().index {
            return Err("its entries do not end at its last confirmation".to_owned());
        }
        self.hash = body.try_get_u64_le().map_err(|_| "its last record is too short")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> IncrementHeader {
        let commit = |at, index| ConfirmedCommit { began: at, ended: at + 5, index };
        IncrementHeader {
            chain: 7,
            lineage: u64::MAX,
            numbers: (3, 3),
            after: LogIndex(10),
            commits: vec![commit(1_000, LogIndex(10)), commit(2_000, LogIndex(12))],
            backup: "name".to_owned(),
        }
    }

    fn written(header: &IncrementHeader, indexes: &[u64]) -> Vec<u8> {
        let mut file = Vec::new();
        let mut writer = IncrementWriter::new(&mut file, header).unwrap();
        for &index in indexes {
            writer.entries(&[Entry { index, term: 2, ..Entry::default() }]).unwrap();
        }
        writer.finish(99).unwrap();
        file
    }

    fn read(file: &[u8]) -> Result<u64, ReadError> {
        IncrementReader::new(file)?.finish()
    }

    #[test]
    fn every_truncation_and_every_changed_byte_is_noticed() {
        let file = written(&header(), &[11, 12]);
        assert_eq!(IncrementReader::new(&file[..]).unwrap().header(), &header());
        assert_eq!(read(&file).unwrap(), 99);
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(read(&file[..at]).is_err() && read(&changed).is_err(), "byte {at}");
        }
    }

    #[test]
    fn entries_and_confirmations_must_agree() {
        for indexes in [&[11][..], &[12], &[11, 12, 13]] {
            assert!(read(&written(&header(), indexes)).is_err(), "{indexes:?}");
        }
        let reversed = header().commits.into_iter().rev().collect();
        for commits in [Vec::new(), reversed] {
            let file = written(&IncrementHeader { commits, ..header() }, &[]);
            assert!(read(&file).unwrap_err().to_string().contains("no valid header"));
        }
    }
}
