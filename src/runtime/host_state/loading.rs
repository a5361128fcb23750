//! The receiver's threads: the host loads another one's database.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::ids::{PartitionId, Slot};
use crate::runtime::host::callbacks::{inside_callback, locked};

use super::pipe::Pipe;
use super::{Bell, HostDatabase, HostDatabases};

/// One time that the host loads a database.
pub(in crate::runtime) struct Loading {
    number: u64,
    hosts: BTreeMap<PartitionId, (Arc<dyn HostDatabase>, Arc<Pipe>)>,
    outcome: Mutex<Outcome>,
    bell: Arc<Bell>,
}

#[derive(Default)]
struct Outcome {
    /// Callbacks that are to come, or run.
    left: usize,
    failure: Option<String>,
    /// What has become of it all, once that is known.
    told: Option<Result<(), String>>,
}

impl Loading {
    pub(super) fn new(number: u64, hosts: HostDatabases, bell: Arc<Bell>) -> Self {
        let hosts: BTreeMap<_, _> = hosts
            .into_iter()
            .map(|(partition, host)| (partition, (host, Arc::default())))
            .collect();
        let outcome = Mutex::new(Outcome { left: hosts.len(), ..Outcome::default() });
        Self { number, hosts, outcome, bell }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Apply worker: the host loads this partition's state.
    pub(in crate::runtime) fn load(&self, partition: PartitionId, slot: Slot) {
        if self.hosts.contains_key(&partition) && self.load_part(partition, slot) {
            self.conclude(|_| Ok(()));
        }
    }

    /// True: all others have been loaded, or have failed.
    pub(super) fn load_part(&self, partition: PartitionId, slot: Slot) -> bool {
        let Some((host, pipe)) = self.hosts.get(&partition) else { return false };
        let mut reader = StateReader {
            pipe: pipe.clone(),
            bell: self.bell.clone(),
            rest: Bytes::new(),
            has_all: false,
        };
        let loaded = inside_callback(|| host.load(partition, slot, &mut reader));
        let failure = match loaded {
            Ok(()) if reader.has_all => None,
            Ok(()) => Some(format!(
                "the callback of partition {partition} returned before it had read all"
            )),
            Err(why) => Some(why),
        };
        let mut outcome = locked(&self.outcome);
        outcome.left -= 1;
        outcome.failure = outcome.failure.take().or(failure);
        let is_over = outcome.left == 0;
        if let Some(why) = outcome.failure.clone().filter(|_| !is_over) {
            // The others are told at once.
            outcome.told = Some(Err(why));
            drop(outcome);
            self.bell.ring();
        }
        is_over
    }

    pub(super) fn has_failed(&self) -> bool {
        locked(&self.outcome).failure.is_some()
    }

    /// Behind the last partition: `complete` makes it count, whose bytes are so many.
    pub(super) fn conclude(&self, complete: impl FnOnce(u64) -> Result<(), String>) {
        let failure = locked(&self.outcome).failure.take();
        let bytes = self.taken().map(|(_, bytes)| bytes).sum();
        let ended = failure.map_or_else(|| complete(bytes), Err);
        locked(&self.outcome).told = Some(ended);
        self.bell.ring();
    }

    /// Callbacks that still read get an error.
    pub(in crate::runtime) fn cancel(&self, why: &str) {
        self.hosts.values().for_each(|(_, pipe)| pipe.end(Err(why.to_owned())));
    }

    /// Loop: more of a partition's state has come.
    pub(in crate::runtime) fn push(&self, partition: PartitionId, piece: Bytes) {
        if let Some((_, pipe)) = self.hosts.get(&partition) {
            // Where the host has given up already, its outcome says so.
            let _ = pipe.push(piece);
        }
    }

    /// Loop: that was all of it.
    pub(in crate::runtime) fn end(&self, partition: PartitionId) {
        self.hosts.get(&partition).into_iter().for_each(|(_, pipe)| pipe.end(Ok(())));
    }

    /// Loop: how much of each partition's state the host has taken.
    pub(in crate::runtime) fn taken(&self) -> impl Iterator<Item = (PartitionId, u64)> + '_ {
        self.hosts.iter().map(|(&partition, (_, pipe))| (partition, pipe.taken()))
    }

    /// Loop: what has become of it, told once.
    pub(in crate::runtime) fn take_outcome(&self) -> Option<Result<(), String>> {
        locked(&self.outcome).told.take()
    }
}

/// Gives a partition's state to the host. It is whole once [`StateReader::read`] has said 0.
pub struct StateReader {
    pipe: Arc<Pipe>,
    bell: Arc<Bell>,
    /// Of the last piece.
    rest: Bytes,
    has_all: bool,
}

impl StateReader {
    /// Fills `buffer` with what comes next, as far as that is there, and says how much: 0 at the end. Waits for the first byte.
    ///
    /// # Errors
    /// Nothing more comes, and why: what was read is worth nothing.
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize, String> {
        while self.rest.is_empty() && !self.has_all {
            match self.pipe.wait()? {
                Some(piece) => self.rest = piece,
                None => self.has_all = true,
            }
            self.bell.ring();
        }
        let length = buffer.len().min(self.rest.len());
        buffer[..length].copy_from_slice(&self.rest.split_to(length));
        Ok(length)
    }
}
