//! The invariants of the replay floor of one process. They follow from what its host is given and
//! told, and do not repeat the library's computation.

use std::collections::VecDeque;

use mako_raft::replica::notifier::Call;
use mako_raft::replica::output::WorkItem;

use super::audit::Audit;
use super::{Checked, Violation};
use crate::sim::host::bank::database::{Database, Transaction};
use crate::sim::plan::position;

const IS_APPLIED: &str = "everything up to the replay floor has been applied";
const STAYS_BELOW_CALLS: &str = "no undo and no start goes below the replay floor";
const IS_FIXED: &str = "the replay floor stays fixed during a save";
const IS_RESET: &str = "the replay floor is 0 during a load, and falls at no other time";
const NEVER_FALLS: &str =
    "the applied timestamp is 0, or at least the floor and its earlier values";
pub const CATCHES_UP: &str = "the replay floor reaches the last transaction";

/// What the host is doing with its whole database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    Replay,
    Save,
    Load,
}

pub struct Floor {
    /// The replay floor itself.
    fixed: u64,
    /// The higher of that and the applied timestamp, which promises the same to readers.
    published: u64,
    /// Numbers the deliveries in the order of the Raft log.
    next_number: u64,
    /// By partition: the deliveries that wait for the apply worker, each with the lowest timestamp
    /// among the later deliveries that have been applied.
    waiting: Vec<VecDeque<(u64, Option<u64>)>>,
}

impl Floor {
    pub fn new(partitions: usize) -> Self {
        Self { fixed: 0, published: 0, next_number: 0, waiting: vec![VecDeque::new(); partitions] }
    }

    pub fn published(&self) -> u64 {
        self.published
    }

    pub fn replay_floor(&self) -> u64 {
        self.fixed
    }

    fn violation(&self, check: &'static str, what: String) -> Checked {
        Violation::new(check, format!("at floor {}: {what}", self.published))
    }

    /// The replica has ended a turn with this floor and this applied timestamp.
    pub fn publish(&mut self, floor: u64, applied: u64, database_use: Use) -> Checked {
        let (check, holds) = match database_use {
            Use::Load => (IS_RESET, floor == 0 && applied == 0),
            _ if applied != 0 && applied < floor.max(self.published) => (NEVER_FALLS, false),
            Use::Save => (IS_FIXED, floor == self.fixed),
            Use::Replay => (IS_RESET, floor >= self.fixed),
        };
        if !holds {
            return self.violation(check, format!("it becomes {floor}, with {applied} applied"));
        }
        let earlier = if database_use == Use::Load { 0 } else { self.published };
        (self.fixed, self.published) = (floor, floor.max(applied).max(earlier));
        Ok(())
    }

    /// The floor has risen from `before`, also past transactions that only others were given.
    pub fn check_contents(&self, before: u64, database: &Database, audit: &Audit) -> Checked {
        match audit.kept_between(before, self.published).find(|&(_, id)| !database.contains(id)) {
            Some((timestamp, id)) => self.violation(IS_APPLIED, format!("lacks #{id}@{timestamp}")),
            None => Ok(()),
        }
    }

    pub fn queued(&mut self, item: &WorkItem) {
        if let WorkItem::Deliver(delivery) = item {
            self.waiting[position(delivery.partition)].push_back((self.next_number, None));
            self.next_number += 1;
        }
    }

    /// The queued deliveries will never be applied.
    pub fn discarded(&mut self) {
        self.waiting.iter_mut().for_each(VecDeque::clear);
    }

    /// The host is given the next delivery of `partition`, which has these transactions.
    pub fn applied(
        &mut self,
        partition: usize,
        given: &[Transaction],
        cut: Option<u64>,
    ) -> Checked {
        let (number, overtaker) = self.waiting[partition].pop_front().expect("it was queued");
        let timestamps = given.iter().map(|it| it.timestamp).filter(|&it| it > 0);
        if timestamps.clone().chain(overtaker).any(|it| it <= self.published) {
            let what = format!("is given {given:?}, which {overtaker:?} follows in the Raft log");
            return self.violation(IS_APPLIED, what);
        }
        let lowest = timestamps.filter(|&it| cut.is_none_or(|cut| it <= cut)).min();
        for queue in &mut self.waiting {
            for (_, overtaker) in queue.iter_mut().take_while(|(its, _)| *its < number) {
                *overtaker = overtaker.iter().copied().chain(lowest).min();
            }
        }
        Ok(())
    }

    /// The notifier has begun `call`, or it is about to take effect. While a host is being resumed,
    /// its own timer may already promise more, and that host does not set its clock back.
    pub fn check_call(&self, call: Call, has_just_begun: bool) -> Checked {
        let lowest = match call {
            Call::Undo(cut) => cut,
            Call::Start(start) if start.is_takeover || has_just_begun => start.after,
            _ => return Ok(()),
        };
        if lowest < self.published {
            return self.violation(STAYS_BELOW_CALLS, format!("{call:?}"));
        }
        Ok(())
    }
}
