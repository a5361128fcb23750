//! The replicas that the archiver reads from.

use std::io::{Read, Write};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use mako_raft::backup::archive::ConfirmedCommit;
use mako_raft::backup::{Freshness, SourceError, Summary};
use mako_raft::ids::LogIndex;
use mako_raft::types::backup::{decode_entries, Holdings};
use raft::eraftpb::Entry;

use super::journal::Journal;
use super::source::{
    BackupKind, Batches, Confirmations, Confirmed, Objection, RequestError, Shard, Source,
};
use crate::archive::records::Fingerprint;
use crate::archive::time;
use crate::ask;
use crate::backup::{dispute, rank, Retained};
use crate::cluster::in_parallel;
use crate::replicas::{Observed, Replicas, Target, Timeout};
use crate::status::printable;

const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(1);
/// A nearby source is given up if it confirms nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Confirmations are kept for over an hour while the destination is full or hangs.
const QUEUED_MAX: usize = 4_096;
const BATCH_BYTES_MAX: u32 = 32 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Follows the members of the shard.
pub struct Finder {
    members: Mutex<Replicas>,
    /// The shard's number in its cluster.
    number: Option<usize>,
}

impl Finder {
    pub fn new(shard: Replicas, number: Option<usize>) -> Self {
        Self { members: Mutex::new(shard), number }
    }

    fn open(&self, target: Target) -> Result<Replica, Objection> {
        let name = target.name().to_owned();
        let lasting = |text| Objection { text: format!("{name} {text}"), is_lasting: true };
        let passing = |cause| Objection { text: format!("{name}: {cause}"), is_lasting: false };
        let mut token = target.fetch("/backup/archive/open").map_err(passing)?;
        if target.status().cluster.as_ref().map(|it| it.shard.into()) != self.number {
            return Err(lasting("has another place in a cluster than the files give it"));
        }
        let token = token.try_get_u64_le().map_err(|error| passing(error.to_string()))?;
        let fingerprint = target.status().shard.parse().map_err(|_| lasting("names no shard"))?;
        let silence_max = self.members().scaled(SILENCE_MAX);
        let source = Replica { target, token, fingerprint, silence_max };
        if source.fetch("directory").map_err(passing)?.is_empty() {
            return Err(lasting("keeps its log in memory; an archive needs raft.data_dir"));
        }
        Ok(source)
    }

    fn members(&self) -> MutexGuard<'_, Replicas> {
        self.members.lock().expect("a panic ends the command")
    }
}

impl Shard for Finder {
    fn follow_members(&self) {
        let mut observed = Observed::new(&self.members());
        observed.look(Timeout::POLL, |_, _| ());
        *self.members() = observed.members().clone();
    }

    fn find(&self, journal: &Journal) -> (Vec<Arc<dyn Source>>, Vec<Objection>) {
        let mut observed = Observed::new(&self.members());
        let results = observed.look(Timeout::POLL, |members, answers| {
            if let Some(dispute) = dispute(answers) {
                journal.warn(&format!("the archive may lack acknowledged logs: {dispute}"));
            }
            in_parallel(answers, |_, (name, answer)| {
                let status = answer.as_ref().map_err(Clone::clone)?;
                if status.leader().is_none() {
                    return Err(format!("{name} knows no leader"));
                }
                let target = members.process(name).and_then(|it| Target::at(members, it));
                target.map_err(|why| why.text().to_owned())
            })
        });
        *self.members() = observed.members().clone();
        let (mut sources, mut objections) = (Vec::new(), Vec::new());
        for result in results {
            let target = result.map_err(|text| Objection { text, is_lasting: false });
            match target.and_then(|it| self.open(it)) {
                Ok(source) => sources.push(source),
                Err(it) => objections.push(Objection { text: printable(&it.text), ..it }),
            }
        }
        sources.sort_by_key(|it| std::cmp::Reverse(rank(it.target.status())));
        (sources.into_iter().map(|source| Arc::new(source) as _).collect(), objections)
    }
}

struct Replica {
    target: Target,
    token: u64,
    fingerprint: Fingerprint,
    silence_max: Duration,
}

impl Replica {
    fn fetch(&self, request: &str) -> Result<Bytes, String> {
        self.target.fetch(&self.route(request))
    }

    fn route(&self, request: &str) -> String {
        format!("/backup/archive/{}/{request}", self.token)
    }
}

impl Source for Replica {
    fn name(&self) -> &str {
        self.target.name()
    }

    fn token(&self) -> u64 {
        self.token
    }

    fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    fn holdings(&self) -> Result<Holdings, RequestError> {
        Ok(Holdings::decode(self.fetch("holdings")?).map_err(String::from)?)
    }

    fn confirm(&self) -> Result<Confirmed, RequestError> {
        let began = time::now();
        match Freshness::wait(
            &|request| self.fetch(request).map_err(SourceError::replica),
            Duration::ZERO,
        )? {
            Freshness::Current(lineage, index) => {
                // Rounded up, so that it is never before the answer.
                Ok((lineage, ConfirmedCommit { began, ended: time::now() + 1, index }))
            }
            Freshness::Behind(_) => Err(RequestError("it is behind its leader".to_owned())),
            Freshness::Unconfirmed(cause) => Err(cause.into()),
        }
    }

    fn watch(self: Arc<Self>) -> Box<dyn Confirmations> {
        let ((sender, receiver), silence_max) = (mpsc::sync_channel(QUEUED_MAX), self.silence_max);
        std::thread::spawn(move || {
            let mut began = Instant::now();
            loop {
                std::thread::sleep(CONFIRMATION_INTERVAL.saturating_sub(began.elapsed()));
                began = Instant::now();
                if sender.send(self.confirm()).is_err() {
                    return;
                }
            }
        });
        Box::new(Queue { receiver, silence_max })
    }

    fn entries(&self, lineage: u64, mut after: LogIndex, through: LogIndex) -> Batches<'_> {
        let mut stream = None;
        Box::new(std::iter::from_fn(move || {
            (after < through).then(|| {
                let entries = match stream.as_mut().map(read_batch) {
                    Some(Ok(entries)) => entries,
                    // The replica gives up a reader that stalls, and names other causes if asked again.
                    None | Some(Err(_)) => {
                        let route = self.route(&format!("entries/{lineage}/{after}/{through}"));
                        read_batch(stream.insert(ask::download(self.target.socket(), &route)?))?
                    }
                };
                let indexes = (after.0 + 1..=through.0).take(entries.len().max(1));
                if !entries.iter().map(|entry| entry.index).eq(indexes) {
                    return Err(format!("it sent other entries than those after {after}").into());
                }
                after.0 += entries.len() as u64;
                Ok(entries)
            })
        }))
    }

    fn back_up(
        &self,
        kind: BackupKind,
        output: &mut dyn Write,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Summary, RequestError> {
        // Release 0.7.0 lacks the first request.
        let number = match (kind == BackupKind::Small).then(|| self.fetch("prepare/small")) {
            Some(Ok(number)) => number,
            None | Some(Err(_)) => self.fetch("prepare")?,
        };
        let retained = Retained::numbered(self.target.socket(), number)?;
        let mut copy = || {
            while is_wanted() {
                match retained.known_length()? {
                    0 => std::thread::sleep(POLL_INTERVAL),
                    length => return retained.copy(length, false, output, "the backup"),
                }
            }
            Err("its chain has ended".to_owned())
        };
        let summary = copy();
        retained.cancel();
        Ok(summary?)
    }

    fn note_backup(&self) {
        // If this fails, the status shows an older backup.
        let _ = self.fetch("current");
    }
}

fn read_batch(stream: &mut impl Read) -> Result<Vec<Entry>, String> {
    let (mut length, mut batch) = ([0; 4], Vec::new());
    let failed = |error| format!("the transfer has failed: {error}");
    stream.read_exact(&mut length).map_err(failed)?;
    let length = u32::from_le_bytes(length).min(BATCH_BYTES_MAX);
    batch.reserve_exact(length as usize);
    stream.take(length.into()).read_to_end(&mut batch).map_err(failed)?;
    Ok(decode_entries(batch.into())?)
}

struct Queue {
    receiver: Receiver<Result<Confirmed, RequestError>>,
    silence_max: Duration,
}

impl Confirmations for Queue {
    /// A failure counts only if no later confirmation is queued.
    fn next(&mut self, may_wait: bool) -> Result<Option<Confirmed>, RequestError> {
        let timeout = if may_wait { self.silence_max } else { Duration::ZERO };
        let Ok(mut result) = self.receiver.recv_timeout(timeout) else {
            return if may_wait { Err(ask::no_answer(timeout).into()) } else { Ok(None) };
        };
        while result.is_err() {
            let Ok(later) = self.receiver.try_recv() else { break };
            result = later;
        }
        result.map(Some)
    }
}
