//! Decides when the leader fetches a snapshot for a peer that cannot get it from its source.
//!
//! The leader schedules no save for a need that some offered snapshot meets. The peer may have no
//! working link to that source, but both have one to the leader. A relay costs the leader less than
//! a save, which might pause its host.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::snapshot::{Advert, SaveAbility, SnapshotId};

use super::context::View;
use super::sources::Sources;

/// A peer has this long to connect to the source and to begin its fetch.
const PATIENCE_MS: u64 = 5_000;

/// A peer that has stored no snapshot since one was offered that met its need.
#[derive(Debug)]
struct Waiter {
    since: Time,
    stored: Option<SnapshotId>,
    /// What it has asked for after `PATIENCE_MS`. Its advert shows no need during a futile attempt.
    wanted: Option<LogIndex>,
}

/// The peers for which the leader may have to fetch.
#[derive(Debug, Default)]
pub struct Relay {
    waiters: BTreeMap<ProcessId, Waiter>,
}

/// A replica that only wants to compact, and can save, gets its turn to do so.
fn need_from_others(advert: &Advert) -> Option<LogIndex> {
    let need = advert.need?;
    (need.is_urgent || advert.ability == SaveAbility::Unable).then_some(need.index)
}

impl Relay {
    /// `own`: the index of this replica's snapshot.
    pub fn poll(&mut self, sources: &Sources, own: Option<LogIndex>, view: &View) {
        if !view.is_leader() {
            return self.waiters.clear();
        }
        self.waiters.retain(|&peer, waiter| {
            waiter.wanted.take_if(|index| Some(*index) <= own);
            sources.get(peer).is_some_and(|its| its.snapshot == waiter.stored)
        });
        for (peer, advert) in sources.all() {
            let Some(index) = need_from_others(advert).filter(|&it| Some(it) > own) else {
                continue;
            };
            if let Some(waiter) = self.waiters.get_mut(&peer) {
                waiter.wanted = (view.ms_since(waiter.since) >= PATIENCE_MS).then_some(index);
            } else if sources.newest() >= Some(index) {
                let waiter = Waiter { since: view.now, stored: advert.snapshot, wanted: None };
                self.waiters.insert(peer, waiter);
            }
        }
    }

    /// The lowest index of a snapshot that would help one of the peers.
    pub fn wanted(&self) -> Option<LogIndex> {
        self.waiters.values().filter_map(|waiter| waiter.wanted).min()
    }
}
