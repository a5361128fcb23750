//! Shortens one prefix of each shard's Raft log to a state that a crash of all shards could have left.
//!
//! The prefixes end at slightly different times, so one may depend on entries that another lacks. Only
//! openings and releases do that. All prefixes therefore end in the last epoch that they share, and
//! before their first release above the lowest watermark. That never lowers the lowest watermark,
//! because a shard had passed a timestamp itself before it released it.

use raft::eraftpb::Entry;

use crate::backup::Position;
use crate::types::cluster::{Opening, Seal};

/// How far one shard has come in an epoch.
struct Progress {
    opening: Opening,
    /// That of its seal, if it has one.
    watermark: u64,
}

/// The epochs in a prefix of one shard's Raft log.
pub struct Prefix {
    lineage: u64,
    position: Position,
    /// Never empty.
    epochs: Vec<Progress>,
}

impl Prefix {
    /// A prefix that ends at `position` so far.
    pub fn new(lineage: u64, position: Position) -> Self {
        let mut prefix = Self { lineage, position, epochs: Vec::new() };
        prefix.note_progress();
        prefix
    }

    /// Appends the next entry.
    pub fn add(&mut self, entry: &Entry) {
        self.position.advance(entry);
        self.note_progress();
    }

    /// Its end.
    pub fn position(&self) -> &Position {
        &self.position
    }

    fn note_progress(&mut self) {
        let (timestamps, initial) = (self.position.timestamps(), Opening::default());
        // The initial load has no transactions across shards, so it limits nothing.
        let (opening, watermark) = timestamps.cluster().map_or((&initial, Seal::PLANNED), |it| {
            (&it.opening, it.seal.map_or(timestamps.watermark(), |seal| seal.watermark))
        });
        match self.epochs.last_mut() {
            Some(last) if last.opening.epoch == opening.epoch => last.watermark = watermark,
            _ => self.epochs.push(Progress { opening: opening.clone(), watermark }),
        }
    }

    fn last_opening(&self) -> &Opening {
        &self.epochs[self.epochs.len() - 1].opening
    }
}

/// Why the prefixes have no cut.
#[derive(Debug, PartialEq, Eq)]
pub enum NoCut {
    /// The prefix of this shard begins after the last epoch that another one has.
    BeginsLate(usize),
    /// The shards have not run together, for example because one of them has lost data.
    Unrelated,
}

/// Where the prefixes of all shards end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterCut {
    epoch: u64,
    watermark: u64,
}

impl ClusterCut {
    /// `prefixes` is in the order of the shards.
    pub fn of(prefixes: &[Prefix]) -> Result<Self, NoCut> {
        let epochs = prefixes.iter().map(|prefix| prefix.last_opening().epoch);
        let epoch = epochs.min().ok_or(NoCut::Unrelated)?;
        for opening in prefixes.iter().map(Prefix::last_opening) {
            let pairs = opening.shards.iter().zip(prefixes);
            let listed = pairs.filter(|(listed, prefix)| listed.lineage == prefix.lineage).count();
            // A restored cluster is in an epoch of the old lineages until it opens the next.
            if listed != prefixes.len() && (listed > 0 || opening.epoch > epoch) {
                return Err(NoCut::Unrelated);
            }
        }
        let (mut watermark, mut shared) = (Seal::PLANNED, None);
        for (shard, prefix) in prefixes.iter().enumerate() {
            if prefix.epochs[0].opening.epoch > epoch {
                return Err(NoCut::BeginsLate(shard));
            }
            let progress = prefix.epochs.iter().find(|it| it.opening.epoch == epoch);
            match progress {
                Some(it) if *shared.get_or_insert(&it.opening) == &it.opening => {
                    watermark = watermark.min(it.watermark);
                }
                _ => return Err(NoCut::Unrelated),
            }
        }
        Ok(Self { epoch, watermark })
    }

    /// Whether a prefix may reach `position`. Once that is false, it stays so for all later entries.
    pub fn admits(&self, position: &Position) -> bool {
        let cluster = position.timestamps().cluster();
        cluster.is_none_or(|it| (it.opening.epoch, it.released) <= (self.epoch, self.watermark))
    }
}
