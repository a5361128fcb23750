//! Each log begins with a name, so that a check can tell it from all others.

use std::fmt;

use bytes::{Buf, BufMut};
use mako_raft::ids::RunId;

use crate::sim::plan::Load;
use crate::sim::random::Random;

const MAGIC: u32 = 0x6d61_6b6f;
pub const NAME_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogName {
    /// The incarnation that executed it.
    pub run: RunId,
    pub partition: u32,
    /// Counts that incarnation's logs of the partition, from 1.
    pub ticket: u64,
}

impl LogName {
    fn of(mut log: &[u8]) -> Option<Self> {
        let name = (log.len() >= NAME_BYTES).then(|| Self {
            run: RunId(log.get_u64_le()),
            partition: log.get_u32_le(),
            ticket: log.get_u64_le(),
        })?;
        (log.get_u32_le() == MAGIC).then_some(name)
    }
}

/// What is remembered of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPrint {
    /// Very short logs have none.
    pub name: Option<LogName>,
    pub length: usize,
    pub digest: u64,
}

impl LogPrint {
    pub fn of(log: &[u8]) -> Self {
        Self { name: LogName::of(log), length: log.len(), digest: digest(log) }
    }
}

impl fmt::Display for LogPrint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name {
            Some(name) => {
                write!(f, "log {} of run {} ({} bytes)", name.ticket, name.run, self.length)
            }
            None => write!(f, "a log of {} bytes without a name", self.length),
        }
    }
}

pub fn digest(bytes: &[u8]) -> u64 {
    twox_hash::XxHash3_64::oneshot(bytes)
}

/// Writes the logs of one incarnation.
pub struct Author {
    run: RunId,
    tickets: Vec<u64>,
    random: Random,
}

impl Author {
    pub fn new(run: RunId, partitions: usize) -> Self {
        Self { run, tickets: vec![0; partitions], random: Random::new(run.0) }
    }

    pub fn logs(&self) -> u64 {
        self.tickets.iter().sum()
    }

    /// A name, `body`, and padding up to `length`. One log in four is incompressible.
    pub fn compose(&mut self, partition: usize, body: &[u8], length: usize) -> Vec<u8> {
        self.tickets[partition] += 1;
        let (ticket, mut log) = (self.tickets[partition], Vec::with_capacity(length + 8));
        if length >= NAME_BYTES {
            log.put_u64_le(self.run.0);
            log.put_u32_le(partition as u32);
            log.put_u64_le(ticket);
            log.put_u32_le(MAGIC);
            log.put_slice(body);
        }
        while ticket.is_multiple_of(4) && log.len() < length {
            log.put_u64_le(self.random.number());
        }
        log.resize(length, (ticket as u8).wrapping_mul(31));
        log
    }
}

pub fn choose_length(load: &Load, random: &mut Random) -> usize {
    let fragment = load.fragment_bytes as u64;
    match random.below(20) {
        _ if random.chance(load.long_permille) => random.within(fragment, 4 * fragment) as usize,
        0 => random.pick(&[0, 0, 1, 2, 8, 23]),
        _ => random.within(NAME_BYTES as u64, load.log_bytes) as usize,
    }
}
