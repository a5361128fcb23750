//! The log that is written: one group, one term, one member.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mako_raft::ids::{LogIndex, MemberId, PartitionId, RunId};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::output::Write;
use mako_raft::storage::disk::{self, DiskLog, RealFiles};
use raft::eraftpb::{Entry, HardState};

use super::complete_logs::{Logs, Piece};
use super::former_logs::FormerLog;
use super::replica::Replica;

/// Entries are gathered to so many bytes before they are written.
const WRITE_BYTES: usize = 4 << 20;
/// So often it says how far it is.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// The successor of several groups' logs, as far as it is written.
pub struct Successor {
    log: DiskLog,
    /// The lineage that it continues, and its own number.
    parent: Lineage,
    id: u64,
    me: Member,
    term: u64,
    last: LogIndex,
    writes: u64,
    gathered: Vec<Entry>,
    gathered_bytes: usize,
    written_bytes: u64,
    said: Instant,
    partitions: BTreeMap<PartitionId, Counted>,
}

/// Logs that went over.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counted {
    pub logs: u64,
    pub bytes: u64,
}

/// What became of the former logs.
pub struct Summary {
    /// The complete ones.
    pub partitions: BTreeMap<PartitionId, Counted>,
    /// Long logs whose ends were never written.
    pub unfinished: usize,
}

fn random() -> u64 {
    RandomState::new().hash_one(()).max(1)
}

impl Successor {
    /// An empty log in `directory`. It continues the first of `former`, so that two replicas that
    /// were converted by mistake recognise it when they meet.
    pub fn begin(
        replica: &Replica,
        former: &[FormerLog],
        directory: &Path,
    ) -> Result<Self, String> {
        let recovered: Vec<_> = former.iter().filter_map(|log| log.recovered.as_ref()).collect();
        let parent = recovered
            .first()
            .ok_or("the Raft log is empty; start the replica with an empty data directory")?;
        let terms = recovered.iter().map(|recovered| recovered.hard_state.term);
        let options = replica.options(replica.group.id, replica.group.partitions.clone());
        let directory = disk::group_directory(directory, replica.group.id);
        let opened = DiskLog::open(&directory, options, Arc::new(RealFiles));
        let (_, log) = opened.map_err(|error| error.to_string())?;
        let first = MemberId::new(1).expect("not 0");
        let partitions = replica.group.partitions.iter();
        Ok(Self {
            log,
            parent: parent.lineage.clone(),
            id: random(),
            me: Member { process: replica.id(), run: RunId(random()), id: first },
            term: terms.max().unwrap_or(0) + 1,
            last: LogIndex(0),
            writes: 0,
            gathered: Vec::new(),
            gathered_bytes: 0,
            written_bytes: 0,
            said: Instant::now(),
            partitions: partitions.map(|partition| (*partition, Counted::default())).collect(),
        })
    }

    /// Adds what belongs together.
    pub fn append(&mut self, piece: Piece) -> Result<(), String> {
        if let Some(Logs { partition, count, bytes }) = piece.logs {
            let counted = self.partitions.entry(partition).or_default();
            counted.logs += count;
            counted.bytes += bytes;
        }
        for data in piece.entries {
            self.last.0 += 1;
            self.gathered_bytes += data.len();
            let (term, index) = (self.term, self.last.0);
            self.gathered.push(Entry { term, index, data, ..Entry::default() });
        }
        if self.gathered_bytes < WRITE_BYTES {
            return Ok(());
        }
        self.write(false)
    }

    /// Makes everything durable.
    pub fn end(mut self, unfinished: usize) -> Result<Summary, String> {
        self.write(true)?;
        self.log.close().map_err(|error| error.to_string())?;
        Ok(Summary { partitions: self.partitions, unfinished })
    }

    /// Writes what is gathered. All of it is committed, since the only member has it.
    fn write(&mut self, must_sync: bool) -> Result<(), String> {
        self.writes += 1;
        let hard_state = HardState { term: self.term, commit: self.last.0, ..HardState::default() };
        let lineage = self.parent.continued_by(self.me, self.id, self.last);
        let write = Write {
            id: self.writes,
            membership: Some((lineage, self.me.id)),
            hard_state: Some(hard_state),
            entries: std::mem::take(&mut self.gathered),
            must_sync,
            ..Write::default()
        };
        self.log.append(&[write]).map_err(|error| error.to_string())?;
        self.written_bytes += std::mem::take(&mut self.gathered_bytes) as u64;
        if self.said.elapsed() >= SAY_EVERY {
            self.said = Instant::now();
            log::info!("converted {} MB", self.written_bytes / 1_000_000);
        }
        Ok(())
    }
}
