//! The file `STATE`, which names the current snapshot of a data directory.
//!
//! ```text
//! magic | section: KeptState::encode | section: Manifest::encode
//! section = length u32 | bytes | CRC32C u32
//! ```
//!
//! Releases of level 2 write only the first section and ignore the second. They refuse a compacted
//! log without this file, so a directory without a snapshot has a placeholder with no partitions.

use std::io::ErrorKind;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::eraftpb::ConfState;

use crate::ids::{Level, LogIndex, MemberId, ProcessId, RunId, Term};
use crate::storage::disk::files::OpenMode;
use crate::storage::disk::{Directory, DiskError};
use crate::types::checksum::crc32c;
use crate::types::host_state::KeptState;
use crate::types::lineage::Member;
use crate::types::log_start::LogStart;
use crate::types::snapshot::Manifest;

pub(in crate::storage) const STATE: &str = "STATE";
const MAGIC: &[u8; 8] = b"MAKOSTA\x01";
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The contents of the file.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StateFile {
    summary: KeptState,
    manifest: Option<Manifest>,
}

impl StateFile {
    pub fn new(manifest: Manifest) -> Self {
        Self { summary: summarize(&manifest), manifest: Some(manifest) }
    }

    /// It names lineage 0, so earlier releases ignore it as the snapshot of another shard.
    pub fn placeholder() -> Self {
        let id = MemberId::new(1).expect("1 is a member id");
        let start = LogStart {
            index: LogIndex(1),
            term: Term(1),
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
        let summary = summarize(&Manifest { lineage: 0, start, parts: Vec::new() });
        Self { summary, manifest: None }
    }

    pub fn summary(&self) -> &KeptState {
        &self.summary
    }

    /// `None` in a file of an earlier release.
    pub fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    /// Whether this file names the snapshot `known`, whose manifest may have been computed.
    pub fn is_consistent_with(&self, known: &Self) -> bool {
        self.summary == known.summary
            && (self.manifest.is_none() || self.manifest == known.manifest)
    }

    /// `None` if the file is missing or a placeholder.
    pub fn read(directory: &Directory, name: &str) -> Result<Option<Self>, DiskError> {
        let file = match directory.file(name, OpenMode::Existing) {
            Err(DiskError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                return Ok(None);
            }
            file => file?,
        };
        let path = directory.path_of(name);
        let length = file.length().map_err(|e| DiskError::io("stat", &path, e))?;
        let mut bytes = vec![0; length.min(FILE_BYTES_MAX) as usize];
        let read = file.read_at(&mut bytes, 0).map_err(|e| DiskError::io("read", &path, e))?;
        bytes.truncate(read);
        let state =
            Self::decode(bytes.into()).map_err(|what| DiskError::corrupt(&path, 0, what))?;
        Ok((state.manifest.is_some() || !state.summary.partitions.is_empty()).then_some(state))
    }

    /// Replaces the file atomically and durably.
    pub fn write(&self, directory: &Directory, name: &str) -> Result<(), DiskError> {
        let mut bytes = MAGIC.to_vec();
        put_section(&mut bytes, &self.summary.encode());
        if let Some(manifest) = &self.manifest {
            put_section(&mut bytes, &manifest.encode());
        }
        directory.replace(name, &[std::io::IoSlice::new(&bytes)])
    }

    fn decode(mut rest: Bytes) -> Result<Self, &'static str> {
        if !rest.starts_with(MAGIC) {
            return Err("the file does not begin with its magic number");
        }
        rest.advance(MAGIC.len());
        let summary = KeptState::decode(section(&mut rest)?)?;
        if rest.is_empty() {
            return Ok(Self { summary, manifest: None });
        }
        // Further sections are ignored, so that a later release can add one.
        let state = Self::new(Manifest::decode(section(&mut rest)?)?);
        (state.summary == summary)
            .then_some(state)
            .ok_or("the manifest belongs to another snapshot")
    }
}

fn summarize(manifest: &Manifest) -> KeptState {
    KeptState {
        lineage: manifest.lineage,
        index: manifest.start.index,
        bytes: manifest.bytes(),
        partitions: manifest.partitions(),
        start: manifest.start.encode(),
    }
}

fn put_section(out: &mut Vec<u8>, body: &[u8]) {
    out.put_u32_le(body.len() as u32);
    out.put_slice(body);
    out.put_u32_le(crc32c(body));
}

fn section(rest: &mut Bytes) -> Result<Bytes, &'static str> {
    let length = (rest.len() >= 8).then(|| rest.get_u32_le() as usize);
    let length = length.filter(|&length| length <= rest.len() - 4);
    let body = rest.split_to(length.ok_or("the file ends too early")?);
    (rest.get_u32_le() == crc32c(&body)).then_some(body).ok_or("its checksum is wrong")
}
