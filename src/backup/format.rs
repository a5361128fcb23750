//! The backup file: a line that names the format, and then records (`records.rs`).
//!
//! ```text
//! HEADER   creation time u64 (seconds since 1970) | Holdings::encode
//! NAME     in version 3, after the header: the name of the shard, or nothing
//! ENTRIES  encode_entries; they begin after the snapshot, or at entry 1 without one
//! TIMED    the same, if an entry needs level 7: a timed log, a promise, a takeover or a clean stop
//! PACKED   the same, if an entry is compressed
//! PIECE    partition u32 | the next bytes of that part of the snapshot
//! END      the index of the last entry u64
//! ```
//!
//! The entries come before the snapshot, because a replica in memory may drop them while it can keep
//! the snapshot open.
//!
//! The line names version 2 if the snapshot or any entry needs level 7. If the first such entry
//! is committed while the backup is written, earlier releases refuse it at its TIMED record. The
//! line names version 3 if the shard has a name, or if the first record of entries is PACKED.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::io::{self, Read, Write};
use std::time::SystemTime;

use bytes::{Buf, Bytes};
use raft::eraftpb::Entry;
use twox_hash::XxHash3_64;

use super::error::ReadError;
use super::records::{RecordReader, RecordWriter};
use crate::ids::{LogIndex, PartitionId};
use crate::types::backup::{decode_entries, encode_entries, Holdings};
use crate::types::members::ShardName;
use crate::types::payload::{is_compressed, needs_watermark_level};

const MAGIC: &[u8] = b"mako-raft backup ";
const VERSION: &[u8] = b"1\n";
const VERSION_2: &[u8] = b"2\n";
const VERSION_3: &[u8] = b"3\n";
/// No shard gets near this index or term, and the restored one must be able to count on.
pub(super) const NUMBER_MAX: u64 = u64::MAX / 4;

/// What a PIECE record adds to the bytes of the snapshot.
pub const PIECE_OVERHEAD_BYTES: u64 = 1 + 4 + 4 + 8;

const HEADER: u8 = 1;
const ENTRIES: u8 = 2;
const PIECE: u8 = 3;
const END: u8 = 4;
const TIMED: u8 = 5;
const NAME: u8 = 6;
const PACKED: u8 = 7;

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// What a backup contains, as far as it has been read or written.
#[derive(Clone)]
pub struct Summary {
    created_at: u64,
    /// What the replica had when the backup was begun.
    pub holdings: Holdings,
    /// The name of the shard, if it has one.
    pub shard_name: Option<ShardName>,
    /// The last entry that the backup includes.
    pub last: LogIndex,
    entry_bytes: u64,
}

impl Summary {
    fn new(holdings: Holdings, created_at: u64) -> Self {
        let last = holdings.snapshot_index();
        Self { created_at, holdings, shard_name: None, last, entry_bytes: 0 }
    }

    /// When the backup was begun, in seconds since 1970, by the clock of the machine that wrote it.
    pub fn created_at(&self) -> u64 {
        self.created_at
    }

    /// The seconds since the backup was begun.
    pub fn age_seconds(&self) -> u64 {
        now().saturating_sub(self.created_at)
    }

    /// A restore cannot stop before this entry.
    pub fn first_point(&self) -> LogIndex {
        self.holdings.snapshot_index().max(self.holdings.complete_at()).max(LogIndex(1))
    }

    /// The total size of the entries' data.
    pub fn entry_bytes(&self) -> u64 {
        self.entry_bytes
    }

    pub(super) fn count(&mut self, entries: &[Entry]) -> Result<(), String> {
        for entry in entries {
            if entry.index != self.last.0 + 1 {
                return Err(format!("entry {} follows entry {}", entry.index, self.last));
            }
            self.last.0 += 1;
            self.entry_bytes += entry.data.len() as u64;
        }
        Ok(())
    }
}

/// Writes a backup.
#[derive(Clone)]
pub struct Writer<W> {
    records: RecordWriter<W>,
    summary: Summary,
    has_begun: bool,
    expects_timed: bool,
}

impl<W: Write> Writer<W> {
    pub fn new(output: W, holdings: &Holdings, expects_timed: bool) -> Self {
        Self {
            records: RecordWriter::new(output),
            summary: Summary::new(holdings.clone(), now()),
            has_begun: false,
            expects_timed,
        }
    }

    /// Call it before the first record.
    pub fn set_shard_name(&mut self, name: Option<ShardName>) {
        self.summary.shard_name = name;
    }

    /// Writes what precedes the record of the kind `first`, on which the version depends.
    fn begin(&mut self, first: u8) -> io::Result<()> {
        let Summary { created_at, holdings, shard_name, .. } = self.summary.clone();
        let is_level_7 = first == TIMED
            || self.expects_timed
            || holdings.snapshot.as_ref().is_some_and(|it| it.start.needs_watermark_level());
        let version = match () {
            _ if shard_name.is_some() || first == PACKED => VERSION_3,
            _ if is_level_7 => VERSION_2,
            _ => VERSION,
        };
        self.output_mut().write_all(&[MAGIC, version].concat())?;
        self.record(HEADER, &created_at.to_le_bytes(), &holdings.encode())?;
        if version == VERSION_3 {
            self.record(NAME, &[], shard_name.as_ref().map_or("", ShardName::as_str).as_bytes())?;
        }
        Ok(())
    }

    /// The last entry that the backup includes so far.
    pub fn last(&self) -> LogIndex {
        self.summary.last
    }

    pub fn entries(&mut self, entries: &[Entry]) -> io::Result<()> {
        self.summary.count(entries).map_err(io::Error::other)?;
        let kind = match () {
            _ if entries.iter().any(|entry| is_compressed(&entry.data)) => PACKED,
            _ if entries.iter().any(|entry| needs_watermark_level(&entry.data)) => TIMED,
            _ => ENTRIES,
        };
        self.record(kind, &[], &encode_entries(entries))
    }

    pub fn piece(&mut self, partition: PartitionId, bytes: &[u8]) -> io::Result<()> {
        self.record(PIECE, &partition.0.to_le_bytes(), bytes)
    }

    pub fn output_mut(&mut self) -> &mut W {
        self.records.output_mut()
    }

    pub fn finish(&mut self) -> io::Result<Summary> {
        self.record(END, &self.summary.last.0.to_le_bytes(), &[])?;
        self.output_mut().flush().map(|()| self.summary.clone())
    }

    fn record(&mut self, kind: u8, prefix: &[u8], rest: &[u8]) -> io::Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.begin(kind)?;
        }
        self.records.write(kind, prefix, rest)
    }
}

/// The contents of one record.
pub enum Item {
    /// The next entries.
    Entries(Vec<Entry>),
    /// The next bytes of a part of the snapshot.
    Piece(PartitionId, Bytes),
}

/// Reads and checks a backup.
pub struct Reader<R> {
    records: RecordReader<R>,
    summary: Summary,
    term: u64,
    /// The length and the checksum of each part so far.
    parts: BTreeMap<PartitionId, (u64, XxHash3_64)>,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    pub fn new(input: R) -> Result<Self, ReadError> {
        let (mut records, version) = RecordReader::open(input, "backup", 3)?;
        let (kind, mut body) = records.next()?;
        let created_at = body.try_get_u64_le().ok().filter(|_| kind == HEADER);
        let created_at = created_at.ok_or_else(|| records.damaged("it has no header"))?;
        let holdings = Holdings::decode(body).map_err(|cause| records.damaged(cause))?;
        let parts = holdings.snapshot.iter().flat_map(|manifest| manifest.partitions());
        let parts = parts.map(|partition| (partition, (0, XxHash3_64::new()))).collect();
        let term = holdings.snapshot.as_ref().map_or(1, |manifest| manifest.start.term.0);
        let shard_name = if version == 3 { read_name(&mut records)? } else { None };
        let summary = Summary { shard_name, ..Summary::new(holdings, created_at) };
        if term.max(summary.last.0) > NUMBER_MAX {
            return Err(records.damaged("its snapshot has an impossible index or term"));
        }
        Ok(Self { records, summary, term, parts })
    }

    /// What has been read so far.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// `None` means that the whole backup is intact.
    pub fn next_item(&mut self) -> Result<Option<Item>, ReadError> {
        let (kind, body) = self.records.next()?;
        let item = match kind {
            ENTRIES | TIMED | PACKED => self.entries(body).map(Some),
            PIECE => self.piece(body).map(Some),
            END => self.end(&body).map(|()| None),
            _ => Err(format!("a record is of the unknown kind {kind}")),
        };
        let item = item.map_err(|cause| self.records.damaged(&cause))?;
        if item.is_none() {
            self.records.check_end()?;
        }
        Ok(item)
    }

    fn entries(&mut self, body: Bytes) -> Result<Item, String> {
        let entries = decode_entries(body)?;
        self.summary.count(&entries)?;
        for entry in &entries {
            if !(self.term..=NUMBER_MAX).contains(&entry.term) {
                return Err(format!("entry {} has an impossible term", entry.index));
            }
            self.term = entry.term;
        }
        Ok(Item::Entries(entries))
    }

    fn piece(&mut self, mut body: Bytes) -> Result<Item, String> {
        let partition =
            PartitionId(body.try_get_u32_le().map_err(|_| "a snapshot chunk is too short")?);
        let (length, hasher) =
            self.parts.get_mut(&partition).ok_or("a snapshot chunk belongs to no part")?;
        *length += body.len() as u64;
        hasher.write(&body);
        Ok(Item::Piece(partition, body))
    }

    fn end(&mut self, body: &[u8]) -> Result<(), String> {
        for part in self.summary.holdings.snapshot.iter().flat_map(|manifest| &manifest.parts) {
            let (length, hasher) = &self.parts[&part.partition];
            if (*length, hasher.finish()) != (part.length, part.checksum) {
                return Err(format!(
                    "part {} differs from the snapshot's manifest",
                    part.partition
                ));
            }
        }
        if body != self.summary.last.0.to_le_bytes() {
            return Err("entries are missing".to_owned());
        }
        if self.summary.last < self.summary.holdings.complete_at() {
            return Err("it ends before the last entry that its snapshot needs".to_owned());
        }
        Ok(())
    }
}

fn read_name(records: &mut RecordReader<impl Read>) -> Result<Option<ShardName>, ReadError> {
    let (kind, body) = records.next()?;
    let name = str::from_utf8(&body).ok().filter(|_| kind == NAME);
    name.and_then(|it| (!it.is_empty()).then(|| it.parse()).transpose().ok())
        .ok_or_else(|| records.damaged("it has no valid shard name"))
}
