//! Serves `mako-raft backup`.
//!
//! - `retained.rs`: the backups that the replica sends as a whole. Read this first
//! - `job.rs`: prepares one of them; `spilled.rs` does that for a replica in memory
//! - `transfer.rs`: keeps it until it has been sent
//! - `local.rs`: the backup that a host takes of its own replica
//! - `archive.rs`: the entries for an archive
//!
//! This file has the requests with which a local command assembles the backup of a replica in memory.
//! It fetches one small piece at a time, so a slow reader costs the replica no memory and no copy. A
//! session only keeps the snapshot's files open.
//!
//! # Design
//!
//! - The replica encodes the backup from its open files as the client reads it. The status thread
//!   does that one record at a time. An earlier pass over the entries finds the length, which
//!   released commands need in advance.
//! - A backup holds its files under a lease (`crates/storage/src/storage/lease.rs`). A thread that
//!   lacks space closes them itself, and repeats a write that has found the disk full. The Raft log
//!   thus depends neither on a timer nor on the backup's reader. That is why a local command does
//!   not open the files either.
//! - A fetch with `--epoch` releases no file until it ends, so that the operator can repeat it.
//! - Backups that hold removed files are cancelled if fewer than five segments are free, if the
//!   replica has taken no logs for three seconds for lack of space, or if a snapshot or a backlog
//!   does not fit. The copy of a replica in memory is cancelled in the same way, and by the next
//!   such backup.
//! - With `-r`, or if the replica is short of descriptors, a local command opens the files itself.
//!   The replica cannot close those, so the command watches the free space.

pub(super) mod archive;
mod job;
pub(super) mod local;
pub(super) mod retained;
mod spilled;
mod transfer;

use std::collections::{BTreeMap, VecDeque};
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

use crate::backup::{self, Confirmation, CONFIRMATION_TIMEOUT};
use crate::ids::{LogIndex, PartitionId};
use crate::replica::Replica;
use crate::runtime::Runtime;
use crate::storage::lease::Lease;
use crate::storage::snapshot::PartReader;
use crate::types::backup::{encode_entries, Holdings};

const UNKNOWN_REQUEST: &str = "unknown backup request";
use super::{run_id, Instance};

const SESSIONS_MAX: usize = 4;
/// The backup of a command that was killed or hangs is dropped after this time.
const IDLE_MAX: Duration = Duration::from_mins(10);

struct Session {
    id: u64,
    lineage: u64,
    parts: BTreeMap<PartitionId, PartReader>,
    used_at: Instant,
}

/// The backups in progress.
#[derive(Default)]
pub(super) struct Backups {
    /// The most recently used one is last.
    sessions: VecDeque<Session>,
    pub retained: retained::Retained,
    token: Option<u64>,
}

impl Backups {
    /// A random number that lasts until the replica stops.
    fn token(&mut self) -> u64 {
        *self.token.get_or_insert_with(run_id::random)
    }

    /// Answers the request with this path below `/backup/`.
    ///
    /// | path | answer |
    /// |---|---|
    /// | `confirm` | a number (u64), and the replica asks the leader to confirm its commit index |
    /// | `confirm/NUMBER` | the encoded [`Confirmation`] |
    /// | `holdings` | the encoded [`Holdings`] |
    /// | `directory` | the absolute path of the data directory, or nothing |
    /// | `timed` | one byte, which is 1 if the entries may need level 7 |
    /// | `name` | the name of the shard, or nothing |
    /// | `current` | nothing, and the replica notes that a current backup has been stored |
    /// | `begin` | the session's id (u64), and the holdings whose snapshot it keeps open |
    /// | `ID/entries/INDEX` | a batch of the entries after that one |
    /// | `ID/part/PARTITION` | the next piece of that part, or nothing at its end |
    /// | `ID/end` | nothing |
    pub fn answer(&mut self, path: &str, instance: &Instance) -> Result<Vec<u8>, String> {
        let runtime = &instance.runtime;
        let unknown = || UNKNOWN_REQUEST.to_owned();
        let number = |text: &str| text.parse::<u64>().map_err(|_| unknown());
        match *path.split('/').collect::<Vec<_>>() {
            ["confirm"] => {
                let timeout_ms = CONFIRMATION_TIMEOUT.as_millis() as u64;
                Ok(ask(runtime, move |it| it.confirm_commit(timeout_ms))?.to_le_bytes().into())
            }
            ["confirm", request] => Ok(confirmation(instance, number(request)?)?.encode()),
            ["holdings"] => Ok(holdings(runtime)?.encode()),
            ["directory"] => Ok(runtime
                .data_dir
                .iter()
                .flat_map(|it| it.as_os_str().as_bytes())
                .copied()
                .collect()),
            ["timed"] => {
                let is_timed = runtime.ask(|replica| replica.has_timed_entries());
                Ok(vec![is_timed.map_err(|silence| silence.to_string())?.into()])
            }
            ["name"] => {
                let name = &instance.live.get().settings.shard_name;
                Ok(name.as_ref().map(|name| name.as_str().into()).unwrap_or_default())
            }
            ["current"] => {
                instance.last_backup.record();
                Ok(Vec::new())
            }
            ["begin"] => self.begin(runtime),
            [id, "entries", after] => {
                let (lineage, after) = (self.session(number(id)?)?.lineage, number(after)?);
                let entries = runtime.committed_entries(lineage, LogIndex(after));
                Ok(encode_entries(&entries.map_err(|silence| silence.to_string())??))
            }
            [id, "part", partition] => {
                let partition = PartitionId(partition.parse().map_err(|_| unknown())?);
                let reader = self.session(number(id)?)?.parts.get_mut(&partition);
                let piece = reader.ok_or_else(unknown)?.next_piece();
                Ok(piece.map_err(|error| error.to_string())?.map_or_else(Vec::new, Vec::from))
            }
            [id, "end"] => {
                let id = number(id)?;
                self.sessions.retain(|session| session.id != id);
                Ok(Vec::new())
            }
            _ => Err(unknown()),
        }
    }

    /// Ends abandoned sessions. Call it regularly.
    pub fn expire(&mut self) {
        self.sessions.retain(|session| session.used_at.elapsed() < IDLE_MAX);
    }

    fn begin(&mut self, runtime: &Runtime) -> Result<Vec<u8>, String> {
        // A newer snapshot may replace the one in the holdings before its parts are open.
        let (holdings, parts) = open(runtime).or_else(|_| open(runtime))?;
        if self.sessions.len() == SESSIONS_MAX {
            self.sessions.pop_front();
        }
        let (id, lineage) = (run_id::random(), holdings.lineage);
        self.sessions.push_back(Session { id, lineage, parts, used_at: Instant::now() });
        Ok([&id.to_le_bytes()[..], &holdings.encode()].concat())
    }

    fn session(&mut self, id: u64) -> Result<&mut Session, String> {
        let position = self.sessions.iter().position(|session| session.id == id);
        let session = position.and_then(|position| self.sessions.remove(position));
        let session = session.ok_or_else(|| {
            format!(
                "the replica has restarted, the backup was idle for {} minutes, or more than \
                 {SESSIONS_MAX} backups are running",
                IDLE_MAX.as_secs() / 60
            )
        })?;
        let last = self.sessions.len();
        self.sessions.push_back(Session { used_at: Instant::now(), ..session });
        Ok(&mut self.sessions[last])
    }
}

fn ask<T: Send + 'static>(
    runtime: &Runtime,
    question: impl FnOnce(&mut Replica) -> T + Send + 'static,
) -> Result<T, String> {
    runtime.ask(question).map_err(|silence| silence.to_string())
}

/// Fails if the replica knows that it is outside the shard's history.
fn confirmation(instance: &Instance, request: u64) -> Result<Confirmation, String> {
    let topology = &instance.live.get().topology;
    let name = topology.name_of(topology.me).to_owned();
    ask(&instance.runtime, move |replica| {
        let (status, commit) = (replica.status(), replica.confirmed_commit(request));
        backup::check_member(&name, Some(status.role_kind), status.snapshot.conflict.is_some())?;
        // A leader that was started from an old copy may be its own quorum.
        let dispute = status.contradiction.map(|_| "the replicas' histories contradict each other");
        let obstacle = commit.err().map(|it| it.to_string()).or(dispute.map(str::to_owned));
        Ok(Confirmation {
            lineage: replica.holdings().map_or(0, |it| it.lineage),
            commit: commit.ok().flatten().unwrap_or_default(),
            reach: replica.backup_reach().unwrap_or_default(),
            obstacle: obstacle.unwrap_or_default(),
        })
    })?
}

fn holdings(runtime: &Runtime) -> Result<Holdings, String> {
    let holdings = runtime.holdings().map_err(|silence| silence.to_string())?;
    holdings.ok_or_else(|| "the replica is not a member of a shard yet".to_owned())
}

fn open(runtime: &Runtime) -> Result<(Holdings, BTreeMap<PartitionId, PartReader>), String> {
    let (holdings, mut parts, lease) = (holdings(runtime)?, BTreeMap::new(), Lease::default());
    if let Some(manifest) = &holdings.snapshot {
        let (id, store) = (manifest.id(), runtime.snapshot_store().ok_or("it is shutting down")?);
        for partition in manifest.partitions() {
            let reader = store.reader(id, partition).map_err(|error| error.to_string())?;
            parts.extend(reader.map(|it| (partition, it.leased(&lease))));
        }
    }
    Ok((holdings, parts))
}
