//! The order of each key's versions.
//!
//! A key goes through *lives*. Each begins with a creation, continues with appends, and may end with
//! a deletion. Within a life, every write names the list that it has replaced. The lives are in the
//! order of the phases in which they were created.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::anomaly::{Anomaly, AnomalyKind};
use crate::footprint::{self, Access, Write};
use crate::history::{History, Index, Key, Purpose, Seen, TransactionId};

/// The committed transactions around the version that a read has seen.
pub struct Neighbours {
    /// `None` for the absence before the first creation.
    pub writer: Option<Index>,
    /// The transaction that has replaced it.
    pub successor: Option<Index>,
}

#[derive(Clone, Copy)]
struct Life {
    phase: u32,
    creator: Index,
    /// The writer of its last version.
    last: Index,
    is_deleted: bool,
}

pub struct Versions<'a> {
    history: &'a History,
    /// For a key and the writer of a list, the next write.
    successors: HashMap<(Key, Index), (Index, Write)>,
    /// In the order of their phases.
    lives: BTreeMap<Key, Vec<Life>>,
}

impl<'a> Versions<'a> {
    /// Fails unless each key has one sequence of versions, whose end the final read has seen.
    pub fn infer(history: &'a History, committed: &[Index]) -> Result<Self, Anomaly> {
        let mut versions = Self { history, successors: HashMap::new(), lives: BTreeMap::new() };
        for &index in committed {
            for access in footprint::of(&history[index])? {
                versions.add_write(index, access)?;
            }
        }
        for (&key, lives) in &mut versions.lives {
            for life in lives {
                // No version has two predecessors, so this cannot run in a circle.
                while let Some(&(next, write)) = versions.successors.get(&(key, life.last)) {
                    (life.last, life.is_deleted) = (next, write == Write::Delete);
                }
            }
        }
        versions.check_final_read(committed)?;
        Ok(versions)
    }

    /// Fails if the access has found no row, but the key has no absent version in that phase.
    pub fn around(&self, reader: Index, access: Access) -> Result<Neighbours, Anomaly> {
        let key = access.key;
        let phase = match access.seen {
            Seen::Absent { phase } => phase,
            Seen::List { writer, .. } => {
                let writer = self.index_of(writer);
                let successor = self.successors.get(&(key, writer)).map(|it| it.0);
                return Ok(Neighbours { writer: Some(writer), successor });
            }
        };
        let lives = self.lives.get(&key).map_or(&[][..], Vec::as_slice);
        let (earlier, later) = lives.split_at(lives.partition_point(|it| it.phase < phase));
        if let Some(life) = earlier.last().filter(|it| !it.is_deleted) {
            let [reader, writer] = [reader, life.last].map(|it| &self.history[it]);
            let text = format!(
                "{} has read {} at {key}, but it was created in phase {}, and no committed \
                 transaction has deleted the list of {}",
                reader.id, access.seen, life.phase, writer.id
            );
            return Err(Anomaly::new(AnomalyKind::MissingRow, text, [reader, writer]));
        }
        Ok(Neighbours {
            writer: earlier.last().map(|it| it.last),
            successor: later.first().map(|it| it.creator),
        })
    }

    /// How often a deleted row was created again.
    pub fn recreations(&self) -> usize {
        self.lives.values().map(|lives| lives.len() - 1).sum()
    }

    fn index_of(&self, writer: TransactionId) -> Index {
        self.history.find(writer).expect("a committed transaction reads only from others")
    }

    fn add_write(&mut self, index: Index, access: Access) -> Result<(), Anomaly> {
        let Access { key, seen, write: Some(write), .. } = access else { return Ok(()) };
        let rival = match seen {
            Seen::List { writer, .. } => {
                let replaced = (key, self.index_of(writer));
                self.successors.insert(replaced, (index, write)).map(|it| it.0)
            }
            Seen::Absent { .. } if write == Write::Delete => None,
            Seen::Absent { phase } => {
                let lives = self.lives.entry(key).or_default();
                let position = lives.partition_point(|it| it.phase < phase);
                let rival = lives.get(position).filter(|it| it.phase == phase).map(|it| it.creator);
                lives.insert(
                    position,
                    Life { phase, creator: index, last: index, is_deleted: false },
                );
                rival
            }
        };
        let Some(rival) = rival else { return Ok(()) };
        let [first, second] = [rival, index].map(|it| &self.history[it]);
        let text =
            format!("{} and {} have both read {seen} at {key}, and written", first.id, second.id);
        Err(Anomaly::new(AnomalyKind::LostUpdate, text, [first, second]))
    }

    /// Real time would show most of these as cycles, but not the lost part of a transaction whose
    /// outcome is unknown.
    fn check_final_read(&self, committed: &[Index]) -> Result<(), Anomaly> {
        let mut read_keys = HashSet::new();
        for &index in committed {
            let reader = &self.history[index];
            if reader.purpose != Purpose::FinalRead {
                continue;
            }
            for access in footprint::of(reader)? {
                read_keys.insert(access.key);
                let Some(successor) = self.around(index, access)?.successor else { continue };
                let (writer, Access { key, seen, .. }) = (&self.history[successor], access);
                let text = format!("{key} ends with {seen}, which {} has replaced", writer.id);
                return Err(Anomaly::new(AnomalyKind::LostWrite, text, [reader, writer]));
            }
        }
        match self.lives.keys().find(|key| !read_keys.contains(key)) {
            None => Ok(()),
            Some(key) => {
                let text = format!("no durable part of the final read covers {key}");
                Err(Anomaly::new(AnomalyKind::UnreadKey, text, []))
            }
        }
    }
}
