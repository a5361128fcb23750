//! The digests of one check, and what follows from them.

use crate::types::checksum::xxh3;
use crate::types::ids::{LogIndex, PartitionId, ProcessId};
use crate::types::status::words;

/// A hash of the contents of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// Equal contents must give equal values on every replica.
    pub value: u64,
    /// Identifies the hash function. Only digests of the same version are compared.
    pub version: u32,
}

/// The digests of all partitions of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseDigest {
    /// The host's own value if it hashes one partition, and otherwise a hash of its values.
    pub value: u64,
    /// The highest version of any partition.
    pub version: u32,
    /// A hash of which partitions were hashed with which version.
    pub scheme: u64,
}

impl DatabaseDigest {
    /// `None` if no partition has a digest.
    pub fn combine(mut parts: Vec<(PartitionId, Digest)>) -> Option<Self> {
        parts.sort_unstable_by_key(|&(partition, _)| partition);
        let version = parts.iter().map(|(_, digest)| digest.version).max()?;
        let (mut values, mut scheme) = (Vec::new(), Vec::new());
        for (partition, digest) in &parts {
            values.extend(digest.value.to_le_bytes());
            scheme.extend(partition.0.to_le_bytes());
            scheme.extend(digest.version.to_le_bytes());
        }
        let value = if let [(_, only)] = parts[..] { only.value } else { xxh3(&values) };
        Some(Self { value, version, scheme: xxh3(&scheme) })
    }

    fn contradicts(self, other: Self) -> bool {
        self.scheme == other.scheme && self.value != other.value
    }
}

/// One replica in a [`Comparison`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    /// The replica.
    pub process: ProcessId,
    /// It is configured as a voter.
    pub is_voter: bool,
    /// Its digest, or the reason why it has none.
    pub digest: Result<DatabaseDigest, String>,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CheckVerdict {
    /// Every configured voter was compared, and no two digests differ.
    Equal,
    /// No two digests differ, but a voter has no digest or one of another version.
    Incomplete,
    /// Two digests of the same version differ, or an earlier difference cannot be resolved.
    Different,
}

words!(CheckVerdict {
    Equal => "equal",
    Incomplete => "incomplete",
    Different => "different",
});

/// The digests of all replicas at one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The entry, or 0 if too few replicas could take part.
    pub index: LogIndex,
    /// The leader that chose it.
    pub leader: ProcessId,
    /// Every configured process.
    pub replicas: Vec<Compared>,
    /// The databases that agree may all have inherited one error, so their agreement proves nothing.
    pub is_in_doubt: bool,
}

impl Comparison {
    /// The result for the whole shard.
    pub fn verdict(&self) -> CheckVerdict {
        self.verdict_without(None)
    }

    /// The result if the voter `exempt` need not be compared.
    pub fn verdict_without(&self, exempt: Option<ProcessId>) -> CheckVerdict {
        let digests = || self.replicas.iter().filter_map(|it| it.digest.as_ref().ok());
        if digests().any(|one| digests().any(|other| one.contradicts(*other))) {
            return CheckVerdict::Different;
        }
        let mut required =
            self.voters().filter(|it| Some(it.process) != exempt).map(|it| &it.digest);
        match required.next() {
            Some(first @ Ok(_)) if required.all(|other| other == first) => {
                if self.is_in_doubt {
                    CheckVerdict::Different
                } else {
                    CheckVerdict::Equal
                }
            }
            _ => CheckVerdict::Incomplete,
        }
    }

    /// The followers against which the leader and a majority of the voters agree. A majority without
    /// the leader proves nothing, because followers share their replay code.
    pub fn outvoted(&self) -> Vec<ProcessId> {
        let Some(reference) = self.leader_digest().filter(|_| !self.is_in_doubt) else {
            return Vec::new();
        };
        let agreeing = self.voters().filter(|it| it.digest == Ok(reference)).count();
        if 2 * agreeing <= self.voters().count() {
            return Vec::new();
        }
        let differs = |it: &&Compared| it.digest.as_ref().is_ok_and(|it| it.contradicts(reference));
        self.replicas.iter().filter(differs).map(|it| it.process).collect()
    }

    /// The leader, if it has no digest.
    pub fn unchecked_leader(&self) -> Option<ProcessId> {
        self.leader_digest().is_none().then_some(self.leader)
    }

    /// The digest of the leader, if it has one.
    pub fn leader_digest(&self) -> Option<DatabaseDigest> {
        self.replicas.iter().find(|it| it.process == self.leader)?.digest.as_ref().ok().copied()
    }

    /// The replicas that are configured as voters.
    pub fn voters(&self) -> impl Iterator<Item = &Compared> {
        self.replicas.iter().filter(|it| it.is_voter)
    }
}

#[cfg(test)]
mod tests {
    use super::CheckVerdict::*;
    use super::*;

    /// One word for each replica, the leader first: its value and version, or `-` for no digest. A
    /// learner ends in `?`.
    fn comparison(words: &str) -> Comparison {
        let replica = |(process, word): (u16, &str)| {
            let digest = match *word.as_bytes() {
                [value @ b'a'..=b'z', version, ..] => {
                    vec![(PartitionId(0), Digest { value: value.into(), version: version.into() })]
                }
                _ => Vec::new(),
            };
            let digest = DatabaseDigest::combine(digest).ok_or_else(String::new);
            Compared { process: ProcessId(process), is_voter: !word.ends_with('?'), digest }
        };
        let replicas = (0..).zip(words.split(' ')).map(replica).collect();
        Comparison { index: LogIndex(9), leader: ProcessId(0), replicas, is_in_doubt: false }
    }

    #[test]
    fn only_the_leader_with_a_majority_outvotes_and_only_all_voters_agree() {
        let cases: [(&str, CheckVerdict, &[u16]); 16] = [
            ("a1", Equal, &[]),
            ("a1 a1 a1", Equal, &[]),
            ("a1 a1 a1 -?", Equal, &[]),
            ("a1 a1 -", Incomplete, &[]),
            ("- a1 a1", Incomplete, &[]),
            ("- - -", Incomplete, &[]),
            ("a1 a1 a2", Incomplete, &[]),
            ("a1 a1 b2", Incomplete, &[]),
            ("a1 a1 b1", Different, &[2]),
            ("a1 a1 a1 b1?", Different, &[3]),
            ("a1 b1 a1 c1 a1", Different, &[1, 3]),
            ("a1 b1 b1", Different, &[]),
            ("a1 a2 b1", Different, &[]),
            ("a1 b1 - a1?", Different, &[]),
            ("a1 a1 b1 -", Different, &[]),
            ("- a1 a1 a1 b1", Different, &[]),
        ];
        for (words, verdict, outvoted) in cases {
            let comparison = comparison(words);
            let found: Vec<u16> = comparison.outvoted().iter().map(|it| it.0).collect();
            assert_eq!((comparison.verdict(), &found[..]), (verdict, outvoted), "{words}");
        }
    }

    #[test]
    fn a_value_belongs_to_its_partition_and_other_partitions_are_not_comparable() {
        let of = |parts: &[(u32, u64)]| {
            let part = |&(id, value)| (PartitionId(id), Digest { value, version: 1 });
            DatabaseDigest::combine(parts.iter().map(part).collect()).unwrap()
        };
        let both = of(&[(0, 5), (1, 6)]);
        assert_eq!(both, of(&[(1, 6), (0, 5)]));
        assert!(both.contradicts(of(&[(0, 6), (1, 5)])));
        assert!(!both.contradicts(of(&[(0, 5)])));
    }
}
