//! Compatibility with peers of level 2, which know neither adverts nor manifests.
//!
//! Such a peer asks a replica of its own choice to save, and must be told the index at once: it
//! writes its checkpoint there, which only works near the end of its log. The bytes follow when the
//! snapshot is stored.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, PartitionId, ProcessId, Time};
use crate::replica::log_start::LogStart;
use crate::replica::message::StateMessage;

use super::sender::Sender;
use crate::replica::snapshot::catalog::Catalog;
use crate::replica::snapshot::context::{Actions, View};
use crate::replica::snapshot::saver::Saver;
use crate::replica::snapshot::scheduler::SETTLE_MS;
use crate::replica::snapshot::sources::take_turns;

/// A peer without a source repeats its request more often than this.
const ASK_INTERVAL_MS_MAX: u64 = 2_000;
/// A replica that needs a snapshot has asked every peer of level 2 within this time.
const REFUSED_MS: u64 = 5_000;

#[derive(Debug)]
struct Ask {
    number: u64,
    min_index: LogIndex,
    /// The index that the peer has been promised.
    announced: Option<LogIndex>,
}

/// The connected peers of level 2 and their open requests.
#[derive(Debug, Default)]
pub struct Level2Peers {
    /// Those that report a complete database.
    sources: Vec<ProcessId>,
    sources_since: Time,
    asks: BTreeMap<ProcessId, Ask>,
    /// The first and the last request of an uninterrupted series.
    series: Option<(Time, Time)>,
    /// Since when some replica has been looking for a source without interruption.
    wanted_since: Option<Time>,
}

impl Level2Peers {
    pub fn set_sources(&mut self, sources: Vec<ProcessId>, view: &View) {
        if self.sources.is_empty() {
            self.sources_since = view.now;
        }
        self.sources = sources;
    }

    pub fn followers<'a>(&'a self, view: &'a View) -> impl Iterator<Item = ProcessId> + 'a {
        self.sources.iter().copied().filter(|&process| Some(process) != view.leader)
    }

    /// `is_wanted`: a replica of this release is looking for a source.
    pub fn set_wanted(&mut self, is_wanted: bool, view: &View) {
        let is_asked = self.running_series(view).is_some();
        self.wanted_since = self.wanted_since.or(Some(view.now)).filter(|_| is_wanted || is_asked);
    }

    /// The followers do not say whether they can save, so they count until they fail to.
    pub fn source_count(&self, view: &View) -> usize {
        let have_refused = self.wanted_since.is_some_and(|at| view.ms_since(at) >= REFUSED_MS);
        self.followers(view).filter(|_| !have_refused).count()
    }

    fn running_series(&self, view: &View) -> Option<(Time, Time)> {
        self.series.filter(|&(_, last)| view.ms_since(last) < ASK_INTERVAL_MS_MAX)
    }

    /// Picks none until the peers of this release have had time to connect and advertise.
    pub fn pick(&self, attempt: u32, view: &View) -> Option<ProcessId> {
        let has_settled = view.ms_since(self.sources_since) >= SETTLE_MS;
        take_turns(self.sources.clone(), attempt, view).filter(|_| has_settled)
    }

    /// Records a request. Returns for how many milliseconds peers have kept asking.
    pub fn asked(&mut self, from: ProcessId, number: u64, min_index: LogIndex, view: &View) -> u64 {
        self.asks.insert(from, Ask { number, min_index, announced: None });
        let first = self.running_series(view).map_or(view.now, |(first, _)| first);
        self.series = Some((first, view.now));
        view.ms_since(first)
    }

    pub fn has_requests(&self) -> bool {
        !self.asks.is_empty()
    }

    pub fn withdraw(&mut self, from: ProcessId, number: u64) {
        self.asks.retain(|&process, ask| (process, ask.number) != (from, number));
    }

    pub fn forget(&mut self, process: ProcessId) {
        self.asks.remove(&process);
        self.sources.retain(|&source| source != process);
    }

    /// Answers each request from the save in progress, or else from the stored snapshot.
    pub fn poll(
        &mut self,
        (saver, catalog): (&Saver, &Catalog),
        sender: &mut Sender,
        view: &View,
        out: &mut Actions,
    ) {
        self.asks.retain(|&to, ask| {
            if let Some(draft) = saver.draft().filter(|draft| ask.accepts(draft.start.index)) {
                ask.announce(to, &draft.start, &draft.partitions, out);
                return true;
            }
            if saver.pending().is_some() && ask.announced.is_none() {
                return true;
            }
            if let Some(stored) = catalog.current().filter(|stored| ask.accepts(stored.id.index)) {
                ask.announce(to, &stored.manifest.start, &stored.manifest.partitions(), out);
                sender.start((to, ask.number), stored, &BTreeMap::new(), view, out);
                self.series = None;
            } else {
                let reason = "it has no recent snapshot and cannot save one now";
                out.send_step(to, ask.number, StateMessage::Refused(reason.to_owned()));
            }
            false
        });
    }
}

impl Ask {
    fn accepts(&self, index: LogIndex) -> bool {
        self.announced.map_or(index >= self.min_index, |announced| index == announced)
    }

    fn announce(
        &mut self,
        to: ProcessId,
        start: &LogStart,
        parts: &[PartitionId],
        out: &mut Actions,
    ) {
        if self.announced.replace(start.index).is_none() {
            let begins = StateMessage::Begins(Box::new(start.clone()), parts.to_vec());
            out.send_step(to, self.number, begins);
        }
    }
}
