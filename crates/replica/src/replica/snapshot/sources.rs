//! The exchange of adverts, from which a replica knows where to get snapshots and entries.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::host::PeerDatabases;
use crate::types::snapshot::{
    Advert, DatabaseState, DraftProgress, Epoch, Leeway, ReplayAdvert, SaveAbility, SaveProgress,
    SnapshotId, SnapshotMessage,
};

use super::context::{Actions, View};

/// An unchanged advert is repeated at this interval, in case it was lost.
const REPEAT_MS: u64 = 500;
/// Figures that change continuously are advertised at this interval.
const PROGRESS_MS: u64 = 50;
/// A peer that is silent for this long is not counted on, even if its connection is up.
pub const EXPIRY_MS: u64 = 5_000;
/// A peer whose load hangs must not fill the disks of the others.
const PIN_MS_MAX: u64 = 600_000;
/// A peer that returns after this time starts afresh, even with the same pin.
const PIN_ABSENCE_MS: u64 = 60_000;

#[derive(Debug)]
struct Received {
    advert: Advert,
    at: Time,
}

/// The age of a peer's pin. It outlasts the connection, which a faulty link loses repeatedly.
#[derive(Debug)]
struct Pin {
    index: LogIndex,
    since: Time,
    renewed: Time,
}

/// The latest advert from and to each connected peer.
#[derive(Debug, Default)]
pub struct Sources {
    received: BTreeMap<ProcessId, Received>,
    pins: BTreeMap<ProcessId, Pin>,
    sent: BTreeMap<ProcessId, Option<(Advert, Time)>>,
    outrun: Vec<ProcessId>,
    stalled: Vec<ProcessId>,
    epoch: Epoch,
    has_seen_save: bool,
}

/// Whether the replica has a snapshot together with the entries after it.
pub fn serves_snapshot(advert: &Advert) -> bool {
    advert.snapshot.is_some_and(|id| id.index >= advert.entries_after)
}

/// Whether the replica has a database from which it can save a trustworthy snapshot.
pub fn can_save(advert: &Advert) -> bool {
    advert.ability == SaveAbility::WithPause
        || advert.database == DatabaseState::Clean && advert.ability != SaveAbility::Unable
}

/// Whether it can save, and its last attempt has not failed.
pub fn can_save_reliably(advert: &Advert) -> bool {
    can_save(advert) && !advert.has_failed_save
}

/// Whether the replica has such a database, even if its saves fail at present.
pub fn may_save(advert: &Advert) -> bool {
    can_save(advert) || advert.database == DatabaseState::Clean && advert.has_failed_save
}

/// Whether the replica has a snapshot at `index` or later, or can save a new one.
pub fn can_provide(advert: &Advert, index: LogIndex) -> bool {
    can_save(advert) || advert.snapshot.is_some_and(|id| id.index >= index)
}

fn without_progress(advert: &Advert) -> Advert {
    Advert {
        saving: advert.saving.map(|saving| SaveProgress { bytes: 0, ..saving }),
        entries_after: LogIndex(0),
        need: advert.need.map(|mut need| {
            need.index = LogIndex(0);
            need
        }),
        pin: advert.pin.map(|_| LogIndex(0)),
        backlog_after: advert.backlog_after.map(|_| LogIndex(0)),
        leeway: advert.leeway.map(|leeway| Leeway {
            ms: leeway.ms.map(|_| 0),
            fetch: leeway.fetch.map(|_| DraftProgress::default()),
        }),
        replay: ReplayAdvert {
            shortcut: advert.replay.shortcut.map(|_| LogIndex(0)),
            ..advert.replay
        },
        ..*advert
    }
}

impl PeerDatabases for Sources {
    fn database_of(&self, process: ProcessId) -> Option<DatabaseState> {
        Some(self.get(process)?.database)
    }
}

impl Sources {
    /// Sets the connected peers that understand adverts.
    pub fn set_peers(&mut self, peers: &[ProcessId], view: &View) {
        self.sent.retain(|process, _| peers.contains(process));
        for &process in peers {
            self.sent.entry(process).or_default();
        }
        self.received.retain(|process, received| {
            peers.contains(process) && view.ms_since(received.at) < EXPIRY_MS
        });
    }

    /// Sets the peers that lack entries which the leader has compacted. Such a peer advertises a
    /// clean database until it learns of the gap.
    pub fn set_outrun(&mut self, peers: Vec<ProcessId>) {
        self.outrun = peers;
    }

    /// Sets the followers that lack applied entries and have stopped acknowledging, for example
    /// because of a hung or full disk or a one-way link. Only the leader can tell.
    pub fn set_stalled(&mut self, peers: Vec<ProcessId>) {
        self.stalled = peers;
    }

    /// The peers that are not known to be outrun or stalled. The others are about to lose their
    /// databases, and their adverts do not show that their logs end early.
    pub fn reliable(&self) -> impl Iterator<Item = (ProcessId, &Advert)> {
        self.all().filter(|(it, _)| !self.outrun.contains(it) && !self.stalled.contains(it))
    }

    /// The adverts by which saves are scheduled. A stalled follower offers to save, but would never
    /// reach the requested entry, and may never send its snapshot. A save that has already started may
    /// still finish. The same holds for the `silent` peers, from which this replica could fetch nothing.
    pub fn for_scheduling<'a>(
        &'a self,
        silent: &'a [ProcessId],
        view: &View,
    ) -> impl Iterator<Item = (ProcessId, Advert)> + 'a {
        let stalled = if view.is_leader() { &self.stalled[..] } else { &[] };
        self.all().map(move |(process, &advert)| {
            let is_saving = advert.saving.is_some_and(|save| save.index.is_some());
            let advert = match stalled.contains(&process) || silent.contains(&process) {
                true if is_saving => Advert { snapshot: None, ..advert },
                true => {
                    Advert { ability: SaveAbility::Unable, saving: None, snapshot: None, ..advert }
                }
                false => advert,
            };
            (process, advert)
        })
    }

    pub fn forget(&mut self, process: ProcessId) {
        self.received.remove(&process);
        self.sent.remove(&process);
    }

    /// A peer that has not applied an adoption yet still offers a superseded snapshot.
    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        for received in self.received.values_mut() {
            received.advert.snapshot.take_if(|id| !epoch.includes(*id));
        }
    }

    /// The entry of the last adoption. An advert from before it says nothing about the peer's database.
    pub fn adopted_at(&self) -> LogIndex {
        self.epoch.entry
    }

    /// The peer that asks for its snapshot to be adopted.
    pub fn adopter(&self) -> Option<(ProcessId, SnapshotId)> {
        let own = |(process, advert): (ProcessId, &Advert)| {
            Some((process, advert.candidate.filter(|it| it.is_own)?.id))
        };
        self.all().filter_map(own).find(|(_, id)| id.index >= self.epoch.entry)
    }

    pub fn record(&mut self, from: ProcessId, mut advert: Advert, view: &View) {
        self.has_seen_save |= advert.snapshot.is_some() || advert.last_save_ms > 0;
        advert.snapshot.take_if(|id| !self.epoch.includes(*id));
        let old = self.pins.remove(&from).filter(|old| view.ms_since(old.renewed) < PIN_ABSENCE_MS);
        if let Some(index) = advert.pin {
            let since = old.filter(|old| old.index == index).map_or(view.now, |old| old.since);
            self.pins.insert(from, Pin { index, since, renewed: view.now });
        }
        self.received.insert(from, Received { advert, at: view.now });
    }

    /// Some peer has shown that the host's saves can succeed.
    pub fn has_seen_save(&self) -> bool {
        self.has_seen_save
    }

    /// The peer no longer vouches for a candidate, even if the advert that says so is lost.
    pub fn withdraw_candidate(&mut self, process: ProcessId) {
        if let Some(received) = self.received.get_mut(&process) {
            received.advert.candidate = None;
        }
    }

    pub fn advertise(&mut self, advert: Advert, view: &View, out: &mut Actions) {
        for (&process, sent) in &mut self.sent {
            let is_due = sent.is_none_or(|(old, at)| {
                let interval_ms = if old == advert { REPEAT_MS } else { PROGRESS_MS };
                view.ms_since(at) >= interval_ms
                    || without_progress(&old) != without_progress(&advert)
            });
            if is_due {
                *sent = Some((advert, view.now));
                out.send(view, process, SnapshotMessage::Advert(advert));
            }
        }
    }

    pub fn get(&self, process: ProcessId) -> Option<&Advert> {
        self.received.get(&process).map(|received| &received.advert)
    }

    pub fn all(&self) -> impl Iterator<Item = (ProcessId, &Advert)> {
        self.received.iter().map(|(&process, received)| (process, &received.advert))
    }

    pub fn any(&self, holds: impl Fn(&Advert) -> bool) -> bool {
        self.all().any(|(_, advert)| holds(advert))
    }

    /// The peers that cannot support the adoption of `id`, because they lack the entries after it.
    /// There are none once a peer has applied that adoption.
    pub fn past_candidate(&self, id: SnapshotId) -> impl Iterator<Item = ProcessId> {
        let is_open = !self.any(|advert| advert.snapshot == Some(id));
        self.all().filter(move |(_, its)| is_open && its.entries_after > id.index).map(|it| it.0)
    }

    /// Picks a peer that qualifies: a follower first, and another peer for each further attempt.
    pub fn pick(
        &self,
        attempt: u32,
        view: &View,
        qualifies: impl Fn(&Advert) -> bool,
    ) -> Option<ProcessId> {
        let peers = self.all().filter(|(_, advert)| qualifies(advert));
        take_turns(peers.map(|(process, _)| process).collect(), attempt, view)
    }

    pub fn snapshots(&self) -> impl Iterator<Item = SnapshotId> + '_ {
        self.all().filter_map(|(_, advert)| advert.snapshot)
    }

    /// The index of the newest snapshot that a peer offers.
    pub fn newest(&self) -> Option<LogIndex> {
        self.snapshots().map(|id| id.index).max()
    }

    /// The indexes of the saves that peers are running.
    pub fn saves(&self) -> impl Iterator<Item = LogIndex> + '_ {
        self.all().filter_map(|(_, advert)| advert.saving?.index)
    }

    /// The entries after this index are available, here or from a peer.
    pub fn entries_after(&self, view: &View) -> LogIndex {
        self.all().map(|(_, advert)| advert.entries_after).fold(view.entries_after, Ord::min)
    }

    /// The lowest index after which a peer needs entries that this replica still has.
    pub fn lowest_pin(&self, view: &View) -> Option<LogIndex> {
        let pins = self.received.keys().filter_map(|process| self.pins.get(process));
        let recent = pins.filter(|pin| view.ms_since(pin.since) < PIN_MS_MAX);
        recent.map(|pin| pin.index).filter(|&index| index >= view.entries_after).min()
    }
}

/// Rotates through `peers` by attempt, with the leader last because its link is the busiest.
pub fn take_turns(mut peers: Vec<ProcessId>, attempt: u32, view: &View) -> Option<ProcessId> {
    peers.sort_by_key(|&process| Some(process) == view.leader);
    peers.get(attempt as usize % peers.len().max(1)).copied()
}
