//! The result of a check, and what the status says about checks.

use serde::{Deserialize, Serialize};

use crate::config::Topology;
use crate::types::digest::{self, CheckStatus, CheckVerdict};
use crate::types::status::Word;

/// The digests of all replicas at one entry, as [`Shard::check`](crate::Shard::check) returns them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[must_use = "a check also succeeds if the databases differ; call `is_equal`"]
pub struct Comparison {
    /// The result.
    pub verdict: Word<CheckVerdict>,
    /// The entry at which the databases were hashed, or 0 if too few replicas could take part.
    pub index: u64,
    /// The name of the leader.
    pub leader: String,
    /// Every configured process.
    pub replicas: Vec<Compared>,
    /// The databases that agree may all stem from one wrong database. Nobody is outvoted then, and
    /// the verdict is `different` even if all digests are equal.
    pub in_doubt: bool,
}

/// One replica in a [`Comparison`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Compared {
    /// Its name.
    pub process: String,
    /// Whether it is configured as a voter.
    pub voter: bool,
    /// Its digest, as 16 hexadecimal digits.
    pub digest: Option<String>,
    /// The version of the digest.
    pub version: Option<u32>,
    /// Why it has no digest.
    pub reason: Option<String>,
    /// The leader and a majority agree against it, so its database is now `diverged`.
    pub outvoted: bool,
}

impl Comparison {
    /// Whether every configured voter was compared, and all agree.
    pub fn is_equal(&self) -> bool {
        self.verdict == CheckVerdict::Equal
    }

    pub(crate) fn of(comparison: &digest::Comparison, topology: &Topology) -> Self {
        let outvoted = comparison.outvoted();
        let replica = |it: &digest::Compared| Compared {
            process: topology.name_of(it.process).to_owned(),
            voter: it.is_voter,
            digest: it.digest.as_ref().ok().map(|digest| format!("{:016x}", digest.value)),
            version: it.digest.as_ref().ok().map(|digest| digest.version),
            reason: it.digest.clone().err(),
            outvoted: outvoted.contains(&it.process),
        };
        Self {
            verdict: comparison.verdict().into(),
            index: comparison.index.0,
            leader: topology.name_of(comparison.leader).to_owned(),
            replicas: comparison.replicas.iter().map(replica).collect(),
            in_doubt: comparison.is_in_doubt,
        }
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a comparison has only strings as keys")
    }
}

/// What a replica knows about the checks of its shard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Checks {
    /// The entry at which the databases differed, until a check agrees or a database is adopted.
    pub difference_index: Option<u64>,
    /// Every difference up to this entry is resolved.
    pub resolved_index: u64,
    /// No difference is open, but this replica's database may stem from one that was found wrong.
    pub in_doubt: bool,
    /// For how long the digest callbacks have been running here.
    pub hashing_seconds: Option<f64>,
    /// The checks that this process has led and that found no difference.
    pub equal: u64,
    /// Those that found one.
    pub different: u64,
    /// Those that left out a voter or were cancelled.
    pub incomplete: u64,
}

impl Checks {
    pub(crate) fn of(status: CheckStatus) -> Self {
        Self {
            difference_index: status.difference.map(|index| index.0),
            resolved_index: status.resolved.0,
            in_doubt: status.is_in_doubt,
            hashing_seconds: status.hashing_ms.map(|ms| ms as f64 / 1e3),
            equal: status.counters.equal,
            different: status.counters.different,
            incomplete: status.counters.incomplete,
        }
    }

    /// Sentences for the operator, if a difference is unresolved. Their wording may change.
    pub fn problem(&self) -> Option<String> {
        if self.in_doubt {
            let text =
                "A database may stem from one that a check has found wrong, and has not been \
                        confirmed since. Run `mako-raft check`, which says what to do.";
            return Some(text.to_owned());
        }
        Some(format!(
            "The databases differed at entry {}, and no later check has resolved that. Run \
             `mako-raft check`, which says what to do.",
            self.difference_index?
        ))
    }
}
