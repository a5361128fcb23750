//! The invariants across shards. Each shard's own audit adds that no transaction survives without
//! those that it has read, and that none is dropped once it has been acknowledged or replayed.

use std::collections::BTreeMap;

use super::audit::MONEY_IS_CONSERVED;
use super::{Checked, Violation};
use crate::sim::host::bank::database::{Database, TransactionId};

pub const TRANSFERS_ARE_WHOLE: &str = "no part of a dropped transaction survives";
pub const PLANNED_STOPS_KEEP_ALL: &str = "a planned stop drops nothing";

/// What a shard's host tells these checks.
#[derive(Clone, Debug)]
pub enum Part {
    Local(TransactionId),
    Payer(TransactionId),
    /// With the shard and the id of its payer.
    Payee(TransactionId, (u16, TransactionId)),
    /// The host starts this epoch on this database.
    Start(u64, Box<Database>),
}

type Id = (u16, TransactionId);

#[derive(Default)]
pub struct Transfers {
    /// The payee of each transfer across shards, once a helper has installed it.
    transfers: BTreeMap<Id, Option<Id>>,
    local: Vec<Id>,
    /// By epoch and shard, until every shard has started that epoch.
    starts: BTreeMap<u64, BTreeMap<u16, Box<Database>>>,
    /// An operator has accepted a loss.
    pub allows_partial: bool,
}

impl Transfers {
    pub fn record(&mut self, shard: u16, shards: usize, part: Part) -> Checked {
        match part {
            Part::Local(id) => self.local.push((shard, id)),
            Part::Payer(id) => _ = self.transfers.insert((shard, id), None),
            Part::Payee(id, payer) => _ = self.transfers.insert(payer, Some((shard, id))),
            Part::Start(epoch, database) => {
                let starts = self.starts.entry(epoch).or_default();
                starts.entry(shard).or_insert(database);
                if starts.len() == shards && epoch > 0 {
                    let starts = self.starts.remove(&epoch).unwrap_or_default();
                    return self.check(&starts.values().map(|it| &**it).collect::<Vec<_>>());
                }
            }
        }
        Ok(())
    }

    /// After a restore, the numbers of epochs are used again.
    pub fn forget_starts(&mut self) {
        self.starts.clear();
    }

    /// The transfers of `shard` to other shards, from this id on.
    pub fn from(&self, shard: u16, id: TransactionId) -> impl Iterator<Item = TransactionId> + '_ {
        self.transfers.range((shard, id)..(shard + 1, 0)).map(|(&(_, id), _)| id)
    }

    /// Checks one database of each shard, all at the same cut.
    pub fn check(&self, databases: &[&Database]) -> Checked {
        if self.allows_partial {
            return Ok(());
        }
        let has = |(shard, id): Id| databases[usize::from(shard)].contains(id);
        if let Some((payer, payee)) =
            self.transfers.iter().find(|&(&payer, payee)| has(payer) != payee.is_some_and(has))
        {
            let text = format!("the payer is {payer:?} and the payee {payee:?}, as (shard, id)");
            return Violation::new(TRANSFERS_ARE_WHOLE, text);
        }
        match databases.iter().map(|it| it.surplus()).sum::<i64>() {
            0 => Ok(()),
            surplus => {
                Violation::new(MONEY_IS_CONSERVED, format!("the cluster is off by {surplus}"))
            }
        }
    }

    /// For a run whose only events were planned.
    pub fn check_nothing_dropped(&self, databases: &[&Database]) -> Checked {
        let mut all = self.local.iter().chain(self.transfers.keys());
        match all.find(|&&(shard, id)| !databases[usize::from(shard)].contains(id)) {
            Some(id) => Violation::new(PLANNED_STOPS_KEEP_ALL, format!("{id:?}, as (shard, id)")),
            None => Ok(()),
        }
    }
}
