//! The format and the rules for a complete backup, with a mock source. `ctest/snapshots` has the
//! tests with real replicas.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry};

use super::*;
use crate::ids::{Level, MemberId, ProcessId, RunId, Term};
use crate::ids::{LogIndex, PartitionId};
use crate::types::backup::Holdings;
use crate::types::control::Control;
use crate::types::lineage::Member;
use crate::types::log_start::LogStart;
use crate::types::payload::{encode_control, Origin};
use crate::types::snapshot::{Manifest, Part};

const PART: PartitionId = PartitionId(0);

struct Mock {
    holdings: Holdings,
    pieces: VecDeque<Bytes>,
    /// The entries after this one are gone by the time they are read.
    readable_through: u64,
    control: Vec<u8>,
}

/// A snapshot at entry 10, and a log from 9 to 14.
fn source() -> Mock {
    let id = MemberId::new(1).unwrap();
    let start = LogStart {
        index: LogIndex(10),
        term: Term(2),
        level: Level(1),
        configuration: ConfState { voters: vec![1], ..ConfState::default() },
        members: vec![Member { process: ProcessId(0), run: RunId(1), id }],
        highest_member: id,
        streams: Vec::new(),
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Default::default(),
        provenance: Default::default(),
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
    };
    let checksum = twox_hash::XxHash3_64::oneshot(b"database");
    let parts = vec![Part { partition: PART, length: 8, checksum }];
    let snapshot = Some(Manifest { lineage: 7, start, parts });
    let (entries_after, commit) = (LogIndex(8), LogIndex(14));
    Mock {
        holdings: Holdings { lineage: 7, partitions: vec![PART], entries_after, commit, snapshot },
        pieces: ["data", "base"].map(Bytes::from).into(),
        readable_through: 14,
        control: Control::encode_level(Level(4)).into(),
    }
}

impl Source for Mock {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, SourceError> {
        let data = encode_control(Origin { process: ProcessId(0), run: RunId(1) }, &self.control);
        let entry = Entry { index: after.0 + 1, term: 2, data, ..Entry::default() };
        (after.0 < self.readable_through)
            .then(|| vec![entry])
            .ok_or(SourceError::replica("compacted"))
    }

    fn piece(&mut self, _: PartitionId) -> Result<Option<Bytes>, SourceError> {
        Ok(self.pieces.pop_front())
    }
}

fn back_up(mut source: Mock, required: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    copy(&mut source, LogIndex(required), &mut bytes).map(|_| bytes).map_err(String::from)
}

/// The last entry of an intact backup.
fn read(bytes: &[u8]) -> Result<u64, String> {
    let mut reader = Reader::new(bytes).map_err(|it| it.to_string())?;
    while let Some(item) = reader.next_item().map_err(|it| it.to_string())? {
        if let Item::Entries(entries) = item {
            assert!(entries.iter().all(|entry| entry.data.is_empty()), "a control entry is left");
        }
    }
    Ok(reader.summary().last.0)
}

#[test]
fn every_flipped_bit_and_every_truncation_is_noticed() {
    let good = back_up(source(), 14).unwrap();
    assert_eq!(read(&good), Ok(14));
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&bad).is_err(), "bit {bit}");
    }
    (0..good.len()).for_each(|length| assert!(read(&good[..length]).is_err(), "{length} bytes"));
    assert!(read(&good.repeat(2)).unwrap_err().contains("more bytes follow"));
}

#[test]
fn a_backup_ends_early_only_if_it_has_what_was_committed_at_its_start() {
    let compacting = || Mock { readable_through: 12, ..source() };
    assert_eq!(read(&back_up(compacting(), 12).unwrap()), Ok(12));
    assert_eq!(back_up(compacting(), 13), Err("compacted".into()));
}

#[test]
fn a_gap_or_a_superseded_snapshot_is_refused_with_the_reason() {
    let (mut stale, mut without) = (source(), source());
    (stale.holdings.entries_after, without.holdings.snapshot) = (LogIndex(11), None);
    for source in [stale, without] {
        assert!(back_up(source, 14).unwrap_err().contains("no stored snapshot reaches that far"));
    }
    let mut blank = source();
    blank.holdings = Holdings { commit: LogIndex(0), snapshot: None, ..blank.holdings };
    assert!(back_up(blank, 0).unwrap_err().contains("no committed entry yet"));
    let adopted =
        |index| Mock { control: Control::encode_adoption(LogIndex(index)).into(), ..source() };
    assert!(back_up(adopted(11), 14).unwrap_err().contains("was adopted at entry 11"));
    assert!(back_up(adopted(10), 14).is_ok());
}

/// A source whose snapshot needs the entries through `complete_at`.
fn scanned(complete_at: u64) -> Mock {
    let mut source = source();
    source.holdings.snapshot.as_mut().unwrap().start.complete_at = LogIndex(complete_at);
    source
}

#[test]
fn a_backup_includes_the_entries_that_its_snapshot_needs() {
    let compacting = |complete_at| Mock { readable_through: 12, ..scanned(complete_at) };
    assert_eq!(read(&back_up(compacting(12), 10).unwrap()), Ok(12));
    assert_eq!(back_up(compacting(13), 10), Err("compacted".into()));
    assert!(back_up(scanned(15), 10).unwrap_err().contains("needs the entries through 15"));

    let mut bytes = Vec::new();
    let mut writer = format::Writer::new(&mut bytes, &scanned(11).holdings, false);
    writer.piece(PART, b"database").unwrap();
    writer.finish().unwrap();
    assert!(read(&bytes).unwrap_err().contains("ends before the last entry"));
}

#[test]
fn only_a_backup_with_data_of_level_7_has_version_2() {
    let with = |control: &[u8]| Mock { control: control.into(), ..source() };
    for (source, version, keeps_entries) in [
        (with(&Control::encode_level(Level::WATERMARK)), 1, false),
        (scanned(12), 2, false),
        (with(Control::TAKEOVER), 2, true),
        (with(Control::CLEAN_STOP), 2, true),
    ] {
        let bytes = back_up(source, 14).unwrap();
        assert!(bytes.starts_with(format!("mako-raft backup {version}\n").as_bytes()));
        let item = Reader::new(&bytes[..]).unwrap().next_item().unwrap();
        let Some(Item::Entries(entries)) = item else { panic!("no entries") };
        assert_eq!(!entries[0].data.is_empty(), keeps_entries);
        check_restored_entry(&entries[0], &[PART]).unwrap();
    }
}

#[test]
fn a_restored_snapshot_keeps_its_dependency() {
    for complete_at in [0, 12] {
        let old = scanned(complete_at).holdings.snapshot.unwrap().start;
        let new = restored_log_start(&old, old.members[0]);
        assert_eq!((new.complete_at.0, new.level), (complete_at, Level::CURRENT));
    }
}
