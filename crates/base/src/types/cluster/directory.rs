//! Where the other shards are, and which processes are believed to belong to them.
//!
//! A shard that was restored from this cluster's backup has the same place as the real one, and
//! another lineage. So has a shard that really was restored alone. Only the address tells them apart.

use std::collections::BTreeSet;

use super::epoch::Opening;
use super::report::ShardMember;

/// One shard according to the cluster file.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Its `raft.shard_name`, if its files have one.
    pub name: Option<String>,
    /// They may be stale.
    pub voters: Vec<ShardMember>,
}

/// A connected process that claims to belong to another shard.
#[derive(Clone, Copy, Debug)]
pub struct Contact<'a> {
    /// That shard.
    pub shard: u16,
    /// Where this process has dialled it. `None` for an accepted connection.
    pub dialled: Option<&'a ShardMember>,
    /// `None` if it has none yet.
    pub lineage: Option<u64>,
}

/// What one process knows about every shard of its cluster.
#[derive(Clone, Debug)]
pub struct Directory {
    listings: Vec<Listing>,
    /// By shard: the voters that believed processes have named.
    learned: Vec<Vec<ShardMember>>,
    opening: Opening,
}

impl Directory {
    /// `learned` is what [`Self::learned`] returned before a restart, or empty.
    pub fn new(listings: Vec<Listing>, mut learned: Vec<Vec<ShardMember>>) -> Self {
        learned.resize(listings.len(), Vec::new());
        Self { listings, learned, opening: Opening::default() }
    }

    /// The last opening that this replica has applied.
    pub fn opening(&self) -> &Opening {
        &self.opening
    }

    /// See [`Self::opening`].
    pub fn set_opening(&mut self, opening: Opening) {
        self.opening = opening;
    }

    /// The name of `shard` according to its files.
    pub fn name(&self, shard: u16) -> Option<&str> {
        self.listings[usize::from(shard)].name.as_deref()
    }

    /// The addresses at which a process is believed whatever its lineage is.
    pub fn known_voters(&self, shard: u16) -> impl Iterator<Item = &ShardMember> {
        self.learned[usize::from(shard)].iter().chain(&self.listings[usize::from(shard)].voters)
    }

    /// Whether the last opening lists this lineage for `shard`.
    pub fn lists(&self, shard: u16, lineage: u64) -> bool {
        self.opening.shards.get(usize::from(shard)).is_some_and(|it| it.lineage == lineage)
    }

    /// For each contact, whether it is believed: it was dialled at a known address, or its lineage is
    /// listed or has been found at such an address.
    pub fn judge(&self, contacts: &[Contact]) -> Vec<bool> {
        let is_at_known_address = |contact: &Contact| {
            contact.dialled.is_some_and(|at| {
                self.known_voters(contact.shard)
                    .any(|it| (&it.host, it.port) == (&at.host, at.port))
            })
        };
        let found = contacts.iter().filter(|it| is_at_known_address(it));
        let found: BTreeSet<_> = found.filter_map(|it| Some((it.shard, it.lineage?))).collect();
        let is_real =
            |shard, lineage| self.lists(shard, lineage) || found.contains(&(shard, lineage));
        let is_believed = |it: &Contact| {
            is_at_known_address(it) || it.lineage.is_some_and(|lineage| is_real(it.shard, lineage))
        };
        contacts.iter().map(is_believed).collect()
    }

    /// Takes the voters that the believed processes of `shard` name. Returns whether
    /// [`Self::learned`] has changed, which it does not for as long as the files are right.
    pub fn learn(&mut self, shard: u16, voters: &BTreeSet<&ShardMember>) -> bool {
        let shard = usize::from(shard);
        let (learned, listed) = (&mut self.learned[shard], &self.listings[shard].voters);
        let is_known = if learned.is_empty() {
            voters.iter().all(|it| listed.contains(it))
        } else {
            voters.is_empty() || voters.iter().copied().eq(learned.iter())
        };
        if !is_known {
            *learned = voters.iter().copied().cloned().collect();
        }
        !is_known
    }

    /// By shard: what should outlast a restart.
    pub fn learned(&self) -> &[Vec<ShardMember>] {
        &self.learned
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::cluster::Participant;

    const REAL: Option<u64> = Some(7);
    const RESTORED: Option<u64> = Some(8);

    fn at(host: &str) -> ShardMember {
        ShardMember::new("p1", host, 1)
    }

    fn directory() -> Directory {
        let mut directory =
            Directory::new(vec![Listing { name: None, voters: vec![at("listed")] }], Vec::new());
        let shards = vec![Participant { lineage: 7, seal: 0 }];
        directory.set_opening(Opening { shards, ..Opening::default() });
        directory
    }

    #[test]
    fn another_lineage_is_believed_only_once_it_is_found_at_a_known_address() {
        let (listed, elsewhere) = (at("listed"), at("elsewhere"));
        let contact = |dialled, lineage| Contact { shard: 0, dialled, lineage };
        let mut contacts = vec![
            contact(None, REAL),
            contact(Some(&listed), None),
            contact(None, None),
            contact(None, RESTORED),
            contact(Some(&elsewhere), RESTORED),
        ];
        assert_eq!(directory().judge(&contacts), [true, true, false, false, false]);
        contacts[1].lineage = RESTORED;
        assert_eq!(directory().judge(&contacts), [true, true, false, true, true]);
    }

    #[test]
    fn an_address_is_known_for_as_long_as_the_shard_names_it() {
        let (mut directory, moved) = (directory(), at("moved"));
        let contacts = [Contact { shard: 0, dialled: Some(&moved), lineage: RESTORED }];
        assert!(!directory.learn(0, &[&at("listed")].into()));
        assert!(directory.learn(0, &[&moved].into()));
        assert!(!directory.learn(0, &BTreeSet::new()));
        assert_eq!(directory.judge(&contacts), [true]);
        assert!(directory.learn(0, &[&at("listed")].into()));
        assert_eq!(directory.judge(&contacts), [false]);
    }
}
