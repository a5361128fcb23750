//! Spreads a routine snapshot over the time until the next is due, so that it does not compete with
//! the commits for the disks and the network. `deadline.rs` says how much time that is.
//!
//! Each replica advertises its [`Leeway`], or none if something waits for a snapshot. The shard
//! follows the shortest. A rate is always the remaining work divided by the remaining time, so it
//! adapts to a change of load, and to a save that took more or less than its share.
//!
//! # Rules
//!
//! Peers fetch one after another, unless that would take more than half of
//! `raft.state_bytes_per_s`. A peer loses its turn if it stays below half its rate for about two
//! seconds.
//!
//! The whole shard returns to full speed at once if
//!
//! - a rebuild, a backup, a leadership transfer, a check or another command may be waiting;
//! - a replica leaves or returns during the snapshot, since a rebuild may follow;
//! - a snapshot is damaged, or a disk would be nearly full at the next checkpoint;
//! - the snapshot is overdue, or a replica knows no leader;
//! - a discarded scan or a failed save is being repeated;
//! - the saving replica lags, or has no data directory.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::config::Limits;
use crate::types::snapshot::{Advert, DraftProgress, Job, Leeway, Pace, StoreTask};

use super::context::{Actions, View};
use super::deadline::Deadline;
use super::sources::Sources;
use super::transfer::sender::RAMP_ROUND_TRIPS;

/// A peer that reaches less than half its rate for this long loses its turn.
const TURN_MS: u64 = 2_000;

/// The peer for which this replica waits, and how far it had got at that time.
#[derive(Clone, Copy, Debug)]
struct Turn {
    peer: ProcessId,
    bytes: u64,
    since: Time,
}

/// Sets the rates of routine saves and transfers, and the order of fetches.
#[derive(Debug, Default)]
pub struct Pacer {
    bytes_per_s_min: Option<u64>,
    bytes_per_s_max: u64,
    deadline: Deadline,
    /// That of the shard. `None` if nothing is paced.
    leeway_ms: Option<u64>,
    /// The number of peers that advertised before this snapshot became due. `None` once that has
    /// changed: a rebuild may follow, which a new process learns only after it has joined.
    peers: Option<usize>,
    turn: Option<Turn>,
    stalled: Vec<ProcessId>,
    /// The pace that the store was last given for the draft.
    draft: Option<(Job, Pace)>,
}

/// The peer needs the snapshot at `index`, and has not begun to fetch it.
fn is_waiting(advert: &Advert, index: LogIndex) -> bool {
    let (stored, mark) = (advert.snapshot.unwrap_or_default().index, advert.replay.mark);
    let is_needed = advert.need.is_some_and(|need| need.index <= index);
    (is_needed || stored < mark && mark <= index) && advert.saving.is_none()
}

fn waiting_peers(sources: &Sources, index: LogIndex, except: ProcessId) -> u64 {
    sources.all().filter(|&(peer, its)| peer != except && is_waiting(its, index)).count() as u64
}

impl Pacer {
    pub fn new(limits: &Limits) -> Self {
        Self {
            bytes_per_s_min: limits.paced_bytes_per_s_min,
            bytes_per_s_max: limits.state_bytes_per_s,
            ..Self::default()
        }
    }

    /// This replica's leeway, provided that only compaction waits for a snapshot.
    pub fn leeway(&self, fetch: Option<DraftProgress>, view: &View) -> Option<Leeway> {
        let cycle = self.bytes_per_s_min.and(view.cycle)?;
        Some(Leeway { ms: view.compaction_need.map(|_| self.deadline.left_ms(cycle)), fetch })
    }

    /// Finds the leeway of the shard.
    pub fn poll(&mut self, own: Option<Leeway>, sources: &Sources, view: &View) {
        self.deadline.poll(view);
        let all = || sources.all().map(|(_, its)| its.leeway).chain([own]);
        self.leeway_ms = all().filter_map(|it| it?.ms).min();
        let (peers, is_urgent) = (sources.all().count(), all().any(|it| it.is_none()));
        let is_idle = self.leeway_ms.is_none() && !is_urgent;
        self.peers = (is_idle || self.peers == Some(peers)).then_some(peers);
        self.leeway_ms.take_if(|_| is_urgent || self.peers.is_none());
    }

    /// The rate that is needed for `bytes`, and then for `copies` whole snapshots.
    fn needed_rate(&self, bytes: u64, copies: u64, snapshot_bytes: u64) -> Option<u64> {
        let work = copies.saturating_mul(snapshot_bytes).saturating_add(bytes);
        Some(work.saturating_mul(1_000) / self.leeway_ms?.max(1))
    }

    /// The rate at which `writer` gets the snapshot at `index`, so that enough time is left for the
    /// peers that wait for it. `None` is full speed.
    pub fn rate(
        &self,
        writer: ProcessId,
        index: LogIndex,
        DraftProgress { bytes, total_bytes }: DraftProgress,
        sources: &Sources,
    ) -> Option<u64> {
        let waiting = waiting_peers(sources, index, writer);
        let rate = self.needed_rate(total_bytes.saturating_sub(bytes), waiting, total_bytes)?;
        (rate < self.bytes_per_s_max).then_some(rate.max(self.bytes_per_s_min?))
    }

    /// Tells the store if the pace of its draft has changed noticeably.
    pub fn pace_draft(&mut self, job: Job, pace: Option<Pace>, out: &mut Actions) {
        let old = self.draft.filter(|it| it.0 == job).map(|it| it.1);
        let is_similar = old.zip(pace).is_some_and(|(old, new)| {
            old.is_scan == new.is_scan
                && old.bytes_per_s.abs_diff(new.bytes_per_s) <= old.bytes_per_s / 8
        });
        if old != pace && !is_similar {
            self.draft = pace.map(|pace| (job, pace));
            out.store(StoreTask::Pace(job, pace));
        }
    }

    /// Whether a peer fetches first. `wanted` is the index of the snapshot that this replica could
    /// fetch now.
    pub fn awaits_turn(
        &mut self,
        wanted: Option<LogIndex>,
        sources: &Sources,
        view: &View,
    ) -> bool {
        self.turn = wanted.and_then(|index| self.next_turn(index, sources, view));
        if self.turn.is_none() {
            self.stalled.clear();
        }
        self.turn.is_some()
    }

    fn next_turn(&mut self, index: LogIndex, sources: &Sources, view: &View) -> Option<Turn> {
        let ahead = sources.all().filter_map(|(peer, its)| {
            let fetch = its.leeway?.fetch;
            let is_ahead = fetch.is_some() || peer < view.me && is_waiting(its, index);
            (is_ahead && !self.stalled.contains(&peer)).then_some((peer, fetch))
        });
        let (peer, fetch) = ahead.min_by_key(|&(peer, fetch)| (fetch.is_none(), peer))?;
        let DraftProgress { bytes, total_bytes } = fetch.unwrap_or_default();
        let waiting = 1 + waiting_peers(sources, index, peer);
        let rate = self.needed_rate(total_bytes.saturating_sub(bytes), waiting, total_bytes)?;
        // Turns at nearly the highest rate would leave no margin.
        if rate > self.bytes_per_s_max / 2 {
            return None;
        }
        let renewed = Turn { peer, bytes, since: view.now };
        let turn = self.turn.filter(|turn| turn.peer == peer).unwrap_or(renewed);
        if view.ms_since(turn.since) < TURN_MS + RAMP_ROUND_TRIPS * view.round_trip_ms {
            return Some(turn);
        }
        let rate = rate.max(self.bytes_per_s_min?).min(self.bytes_per_s_max);
        if bytes.saturating_sub(turn.bytes) < rate / 2 * TURN_MS / 1_000 {
            self.stalled.push(peer);
        }
        Some(renewed)
    }
}
