//! The replicas that the archiver reads from.

use std::io::Read as _;
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use mako_raft::backup::archive::{entry_hash, ConfirmedCommit, Reason};
use mako_raft::backup::{Freshness, UNKNOWN_REQUEST};
use mako_raft::ids::LogIndex;
use mako_raft::types::backup::{decode_entries, Holdings};
use raft::eraftpb::Entry;

use super::journal::Journal;
use super::tip::Tip;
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

/// Why a replica cannot be a source.
pub struct Objection {
    pub text: String,
    /// Waiting does not help.
    pub is_lasting: bool,
}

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

    pub fn follow_members(&self) {
        let mut observed = Observed::new(&self.members());
        observed.look(Timeout::POLL, |_, _| ());
        *self.members() = observed.members().clone();
    }

    /// The best source comes first. The other results say why the remaining members are none.
    pub fn find(&self, journal: &Journal) -> (Vec<Arc<Source>>, Vec<Objection>) {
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
                Ok(source) => sources.push(Arc::new(source)),
                Err(it) => objections.push(Objection { text: printable(&it.text), ..it }),
            }
        }
        sources.sort_by_key(|it| std::cmp::Reverse(rank(it.target.status())));
        (sources, objections)
    }

    fn open(&self, target: Target) -> Result<Source, Objection> {
        let name = target.name().to_owned();
        let lasting = |text| Objection { text: format!("{name} {text}"), is_lasting: true };
        let passing = |cause| Objection { text: format!("{name}: {cause}"), is_lasting: false };
        let mut token = match target.fetch("/backup/archive/open") {
            Err(cause) if cause == UNKNOWN_REQUEST => {
                return Err(lasting(
                    "runs release 0.6.0 or earlier, which cannot serve an archive; upgrade at \
                     least one replica, and use mako-raft backup until then",
                ));
            }
            answer => answer.map_err(passing)?,
        };
        if target.status().cluster.as_ref().map(|it| it.shard.into()) != self.number {
            return Err(lasting("has another place in a cluster than the files give it"));
        }
        let token = token.try_get_u64_le().map_err(|error| passing(error.to_string()))?;
        let source = Source { target, token, silence_max: self.members().scaled(SILENCE_MAX) };
        if source.fetch("directory").map_err(passing)?.is_empty() {
            return Err(lasting("keeps its log in memory; an archive needs raft.data_dir"));
        }
        Ok(source)
    }

    fn members(&self) -> MutexGuard<'_, Replicas> {
        self.members.lock().expect("a panic ends the command")
    }
}

/// A confirmed commit index, with the lineage that it belongs to.
pub type Confirmed = (u64, ConfirmedCommit);

/// One incarnation of a replica. Its requests fail once the replica has restarted.
pub struct Source {
    target: Target,
    token: u64,
    silence_max: Duration,
}

impl Source {
    pub fn name(&self) -> &str {
        self.target.name()
    }

    pub fn fetch(&self, request: &str) -> Result<Bytes, String> {
        self.target.fetch(&self.route(request))
    }

    pub fn holdings(&self) -> Result<Holdings, String> {
        Ok(Holdings::decode(self.fetch("holdings")?)?)
    }

    pub fn begin_backup(&self) -> Result<Retained<'_>, String> {
        Retained::numbered(self.target.socket(), self.fetch("prepare")?)
    }

    /// Returns once this replica has everything that the shard had committed before the call.
    pub fn confirm(&self) -> Result<Confirmed, String> {
        let began = time::now();
        match Freshness::wait(&|request| self.fetch(request), Duration::ZERO)? {
            Freshness::Current(lineage, index) => {
                // Rounded up, so that it is never before the answer.
                Ok((lineage, ConfirmedCommit { began, ended: time::now() + 1, index }))
            }
            Freshness::Behind(_) => Err("it is behind its leader".to_owned()),
            Freshness::Unconfirmed(cause) => Err(cause),
        }
    }

    /// Confirms once a second, until the result is dropped.
    pub fn watch(self: &Arc<Self>) -> Confirmations {
        let (source, (sender, receiver)) = (self.clone(), mpsc::sync_channel(QUEUED_MAX));
        std::thread::spawn(move || {
            let mut began = Instant::now();
            loop {
                std::thread::sleep(CONFIRMATION_INTERVAL.saturating_sub(began.elapsed()));
                began = Instant::now();
                if sender.send(source.confirm()).is_err() {
                    return;
                }
            }
        });
        Confirmations { receiver, silence_max: self.silence_max }
    }

    /// Passes the raw entries in `(after, through]` to `visit`, one batch at a time.
    pub fn read<E: From<String>>(
        &self,
        lineage: u64,
        (mut after, through): (LogIndex, LogIndex),
        visit: &mut dyn FnMut(Vec<Entry>) -> Result<(), E>,
    ) -> Result<(), E> {
        while after < through {
            let route = self.route(&format!("entries/{lineage}/{after}/{through}"));
            let (mut stream, start) = (ask::download(self.target.socket(), &route)?, after);
            while after < through {
                let entries = match read_batch(&mut stream) {
                    // The replica gives up a reader that stalls, and names other causes if asked again.
                    Err(_) if after > start => break,
                    entries => entries?,
                };
                let indexes = (after.0 + 1..=through.0).take(entries.len().max(1));
                if !entries.iter().map(|entry| entry.index).eq(indexes) {
                    return Err(format!("it sent other entries than those after {after}").into());
                }
                after.0 += entries.len() as u64;
                visit(entries)?;
            }
        }
        Ok(())
    }

    pub fn hash_of(&self, lineage: u64, index: LogIndex) -> Result<u64, String> {
        let mut hash = 0;
        self.read::<String>(
            lineage,
            (LogIndex(index.0.saturating_sub(1)), index),
            &mut |entries| {
                hash = entry_hash(&entries[0]);
                Ok(())
            },
        )?;
        Ok(hash)
    }

    /// Why this replica cannot continue the chain. It has confirmed that after the tip was written.
    pub fn compare(
        &self,
        tip: &Tip,
        (lineage, commit): Confirmed,
    ) -> Result<Option<Reason>, String> {
        let (last, first_known) = (tip.commit.index, self.holdings()?.entries_after);
        let is_known = tip.source.as_ref().is_some_and(|it| it.token == self.token);
        Ok(if lineage != tip.chain.name().lineage {
            Some(Reason::Lineage)
        } else if commit.index < last {
            Some(Reason::Contradiction)
        } else if is_known && first_known <= last {
            None
        } else if first_known >= last || tip.hash == 0 {
            Some(Reason::Gap)
        } else {
            (self.hash_of(lineage, last)? != tip.hash).then_some(Reason::Contradiction)
        })
    }

    fn route(&self, request: &str) -> String {
        format!("/backup/archive/{}/{request}", self.token)
    }
}

fn read_batch(stream: &mut dyn std::io::Read) -> Result<Vec<Entry>, String> {
    let (mut length, mut batch) = ([0; 4], Vec::new());
    let failed = |error| format!("the transfer has failed: {error}");
    stream.read_exact(&mut length).map_err(failed)?;
    let length = u32::from_le_bytes(length).min(BATCH_BYTES_MAX);
    batch.reserve_exact(length as usize);
    stream.take(length.into()).read_to_end(&mut batch).map_err(failed)?;
    Ok(decode_entries(batch.into())?)
}

/// The confirmations of one source, in order.
pub struct Confirmations {
    receiver: Receiver<Result<Confirmed, String>>,
    silence_max: Duration,
}

impl Confirmations {
    /// A failure counts only if no later confirmation is queued.
    pub fn next(&self, may_wait: bool) -> Result<Option<Confirmed>, String> {
        let timeout = if may_wait { self.silence_max } else { Duration::ZERO };
        let Ok(mut result) = self.receiver.recv_timeout(timeout) else {
            return if may_wait { Err(ask::no_answer(timeout)) } else { Ok(None) };
        };
        while result.is_err() {
            let Ok(later) = self.receiver.try_recv() else { break };
            result = later;
        }
        result.map(Some)
    }
}
