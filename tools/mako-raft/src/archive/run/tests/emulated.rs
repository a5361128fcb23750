//! A shard of one emulated replica, and its clock.

use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use mako_raft::backup::archive::ConfirmedCommit;
use mako_raft::backup::{self, SourceError, Summary};
use mako_raft::ids::{LogIndex, PartitionId, ProcessId, RunId};
use mako_raft::replica::payload::{ChunkWriter, Origin};
use mako_raft::types::backup::Holdings;
use mako_raft::types::snapshot::{Manifest, Provenance};
use raft::eraftpb::Entry;

use super::super::clock::Clock;
use super::super::journal::Journal;
use super::super::source::{
    BackupKind, Batches, Confirmations, Confirmed, Objection, RequestError, Shard, Source,
};
use crate::archive::records::Fingerprint;
use crate::archive::time;
use crate::backup::directory_tests::{entry, snapshot};

pub const LOG_BYTES: u64 = 20_000;

pub struct State {
    pub now: u64,
    pub lineage: u64,
    pub fingerprint: Fingerprint,
    /// A change of it makes the archiver's requests fail, as a restart or a renewal does.
    pub token: u64,
    /// From entry 1 on.
    pub log: Vec<Entry>,
    pub snapshot: u64,
    pub compacted: u64,
    /// How many of the next requests for entries fail.
    pub failing_reads: u32,
    /// After each change of the log: the time, and the last entry.
    pub history: Vec<(u64, Entry)>,
}

impl State {
    pub fn write(&mut self) {
        let origin = Origin { process: ProcessId(0), run: RunId(self.now) };
        let mut chunk = ChunkWriter::new(origin, PartitionId(0), 2 * LOG_BYTES as usize);
        chunk.push(&[b'x'; LOG_BYTES as usize]);
        self.log.push(Entry { data: chunk.seal().bytes, ..entry(self.log.len() as u64 + 1) });
        self.now += 1;
        self.history.push((self.now, self.log[self.log.len() - 1].clone()));
    }

    /// Continues after the entry `last` in this lineage, as a restore or a forced cluster does.
    pub fn begin_lineage(&mut self, lineage: u64, last: usize) {
        self.log.truncate(last);
        (self.lineage, self.token) = (lineage, self.token + 1);
        self.snapshot = self.snapshot.min(last as u64);
        self.compacted = self.compacted.min(self.snapshot);
        self.write();
    }

    fn holdings(&self) -> Holdings {
        let stored =
            Manifest { lineage: self.lineage, ..snapshot(self.snapshot, Provenance::Clean) };
        Holdings {
            lineage: self.lineage,
            partitions: vec![PartitionId(0)],
            entries_after: LogIndex(self.compacted),
            commit: LogIndex(self.log.len() as u64),
            snapshot: (self.snapshot > 0).then_some(stored),
        }
    }
}

#[derive(Clone)]
pub struct World {
    start: (u64, Instant),
    state: Arc<Mutex<State>>,
}

impl World {
    pub fn new() -> Self {
        let now = time::now();
        let mut state = State {
            now,
            lineage: 7,
            fingerprint: Fingerprint(1),
            token: 1,
            log: Vec::new(),
            snapshot: 0,
            compacted: 0,
            failing_reads: 0,
            history: Vec::new(),
        };
        state.write();
        Self { start: (now, Instant::now()), state: Arc::new(Mutex::new(state)) }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn pass(&self, duration: Duration) {
        self.state().now += time::milliseconds(duration);
    }
}

impl Clock for World {
    fn now(&self) -> u64 {
        self.state().now
    }

    fn instant(&self) -> Instant {
        self.start.1 + Duration::from_millis(self.now() - self.start.0)
    }
}

impl Shard for World {
    fn find(&self, _: &Journal) -> (Vec<Arc<dyn Source>>, Vec<Objection>) {
        let token = self.state().token;
        (vec![Arc::new(Replica { world: self.clone(), token })], Vec::new())
    }

    fn follow_members(&self) {}
}

struct Replica {
    world: World,
    token: u64,
}

impl Replica {
    fn state(&self) -> Result<MutexGuard<'_, State>, RequestError> {
        let state = self.world.state();
        if state.token != self.token {
            return Err(RequestError("it has restarted".to_owned()));
        }
        Ok(state)
    }
}

impl Source for Replica {
    fn name(&self) -> &str {
        "p1"
    }

    fn token(&self) -> u64 {
        self.token
    }

    fn fingerprint(&self) -> Fingerprint {
        self.world.state().fingerprint
    }

    fn holdings(&self) -> Result<Holdings, RequestError> {
        Ok(self.state()?.holdings())
    }

    fn confirm(&self) -> Result<Confirmed, RequestError> {
        let mut state = self.state()?;
        let (began, index) = (state.now, LogIndex(state.log.len() as u64));
        state.now += 1;
        Ok((state.lineage, ConfirmedCommit { began, ended: state.now, index }))
    }

    fn watch(self: Arc<Self>) -> Box<dyn Confirmations> {
        Box::new(self)
    }

    fn entries(&self, _: u64, after: LogIndex, through: LogIndex) -> Batches<'_> {
        let read = move || {
            let mut state = self.state()?;
            if state.failing_reads > 0 || after.0 < state.compacted {
                state.failing_reads = state.failing_reads.saturating_sub(1);
                return Err(RequestError("it cannot read those entries".to_owned()));
            }
            Ok(state.log[after.0 as usize..through.0 as usize].to_vec())
        };
        Box::new((after < through).then(read).into_iter())
    }

    fn back_up(
        &self,
        kind: BackupKind,
        output: &mut dyn Write,
        _: &dyn Fn() -> bool,
    ) -> Result<Summary, RequestError> {
        let mut state = self.state()?;
        if kind == BackupKind::Small {
            state.snapshot = state.log.len() as u64;
        }
        let (holdings, log) = (state.holdings(), state.log.clone());
        drop(state);
        let last = holdings.commit;
        let mut files = Files { holdings, log, database: Some("database".into()) };
        Ok(backup::copy(&mut files, last, output).unwrap())
    }

    fn note_backup(&self) {}
}

impl Confirmations for Arc<Replica> {
    fn next(&mut self, may_wait: bool) -> Result<Option<Confirmed>, RequestError> {
        if may_wait {
            self.world.pass(Duration::from_secs(1));
        }
        may_wait.then(|| self.confirm()).transpose()
    }
}

/// What a backup reads.
pub struct Files {
    pub holdings: Holdings,
    /// At least the entries after the snapshot.
    pub log: Vec<Entry>,
    pub database: Option<bytes::Bytes>,
}

impl backup::Source for Files {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, SourceError> {
        Ok(self.log.iter().filter(|entry| entry.index > after.0).cloned().collect())
    }

    fn piece(&mut self, _: PartitionId) -> Result<Option<bytes::Bytes>, SourceError> {
        Ok(self.database.take())
    }
}
