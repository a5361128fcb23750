//! Which processes of the other shards are dialled, and when.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use crate::ids::Time;
use crate::transport::resolve::{Resolved, Resolver};
use crate::types::cluster::{ShardMember, SHARDS_MAX};

const REDIAL_MS_MIN: u64 = 50;
const REDIAL_MS_MAX: u64 = 1_000;
/// For each shard. A target costs a socket, and a thread while its host is looked up.
const TARGETS_MAX: usize = 32;

/// A voter, with its shard.
pub type Key = (u16, ShardMember);

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    /// The lookup has this number.
    LookingUp(usize),
    Dialled,
}

#[derive(Default)]
struct Target {
    stage: Stage,
    not_before: Time,
    failures: usize,
    /// It has no TLS, which is optional here.
    needs_plaintext: bool,
    /// Why the last attempt or connection has ended, until another one succeeds.
    error: Option<String>,
}

/// A connection to open, or why the host has no address.
pub struct Attempt {
    pub key: Key,
    pub address: Result<SocketAddr, String>,
    pub prefers_tls: bool,
}

pub struct Targets {
    targets: BTreeMap<Key, Target>,
    resolver: Resolver,
    next_lookup: usize,
}

impl Targets {
    pub fn new() -> Self {
        Self { targets: BTreeMap::new(), resolver: Resolver::new(), next_lookup: 0 }
    }

    /// The earlier ones are preferred if a shard has too many. An attempt is never abandoned.
    pub fn set(&mut self, wanted: &[Key]) {
        let is_wanted = BTreeSet::from_iter(wanted);
        self.targets.retain(|key, it| is_wanted.contains(key) || !matches!(it.stage, Stage::Idle));
        let mut counts = [0; SHARDS_MAX];
        self.targets.keys().for_each(|key| counts[usize::from(key.0)] += 1);
        for key in wanted {
            let count = &mut counts[usize::from(key.0)];
            if *count < TARGETS_MAX && !self.targets.contains_key(key) {
                self.targets.insert(key.clone(), Target::default());
                *count += 1;
            }
        }
    }

    /// A process of this shard has just connected, so it can probably be reached.
    pub fn hurry(&mut self, shard: u16) {
        for (_, target) in self.targets.iter_mut().filter(|(key, _)| key.0 == shard) {
            target.not_before = Time(0);
        }
    }

    pub fn succeeded(&mut self, key: &Key) {
        if let Some(target) = self.targets.get_mut(key) {
            (target.failures, target.error) = (0, None);
        }
    }

    /// Dials this connected process once more.
    pub fn redial(&mut self, key: &Key) {
        if let Some(target) = self.targets.get_mut(key) {
            (target.stage, target.not_before) = (Stage::Idle, Time(0));
        }
    }

    pub fn set_error(&mut self, key: &Key, cause: &str) {
        if let Some(target) = self.targets.get_mut(key) {
            target.error = Some(cause.to_owned());
        }
    }

    pub fn errors(&self) -> impl Iterator<Item = (&Key, &str)> {
        self.targets.iter().filter_map(|(key, target)| Some((key, target.error.as_deref()?)))
    }

    /// The attempt or the connection has ended.
    pub fn ended(&mut self, key: &Key, needs_plaintext: bool, now: Time) {
        let Some(target) = self.targets.get_mut(key) else { return };
        let delay_ms = (REDIAL_MS_MIN << target.failures.min(8)).min(REDIAL_MS_MAX);
        (target.stage, target.needs_plaintext) = (Stage::Idle, needs_plaintext);
        (target.not_before, target.failures) = (now.plus_millis(delay_ms), target.failures + 1);
    }

    /// Each attempt looks its host up again, because a process may return at another address.
    pub fn due(&mut self, now: Time) -> Vec<Attempt> {
        let mut answers: BTreeMap<_, _> = std::iter::from_fn(|| self.resolver.answer()).collect();
        let mut attempts = Vec::new();
        for (key, target) in &mut self.targets {
            let answer = match target.stage {
                Stage::Idle if now >= target.not_before => {
                    self.next_lookup += 1;
                    target.stage = Stage::LookingUp(self.next_lookup);
                    self.resolver.ask(self.next_lookup, &key.1.host, key.1.port)
                }
                Stage::LookingUp(number) => answers.remove(&number),
                Stage::Idle | Stage::Dialled => None,
            };
            attempts.extend(answer.map(|answer| target.attempt(key, answer)));
        }
        attempts
    }
}

impl Target {
    fn attempt(&mut self, key: &Key, answer: Resolved) -> Attempt {
        self.stage = Stage::Dialled;
        let pick = |all: Vec<_>| {
            let address = all.get(self.failures % all.len().max(1)).copied();
            address.ok_or_else(|| "its host has no address".to_owned())
        };
        let (address, prefers_tls) = (answer.and_then(pick), !self.needs_plaintext);
        Attempt { key: key.clone(), address, prefers_tls }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_that_names_thousands_of_voters_gets_few_connections() {
        let voter = |shard, port| (shard, ShardMember::new("p", "127.0.0.1", port));
        let mut targets = Targets::new();
        let mut attempts = Vec::new();
        for first in [1, 3_001] {
            let flood = (first..first + 3_000).map(|port| voter(1, port));
            targets.set(&flood.chain([voter(2, 9)]).collect::<Vec<_>>());
            attempts.extend(targets.due(Time(1)).into_iter().map(|it| it.key));
        }
        assert_eq!(attempts.len(), TARGETS_MAX + 1);
        assert!(attempts.contains(&voter(1, 1)) && attempts.contains(&voter(2, 9)));
    }
}
