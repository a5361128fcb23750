//! Decides which entry follows when a host with a watermark has stopped executing.
//!
//! A host that stops in an orderly way is followed by a clean stop, which keeps everything that it
//! has executed. Otherwise the next leader commits a takeover, which drops the transactions above
//! the watermark. In a cluster either entry only seals the epoch, and the next opening has the cut.

use super::context::{Action, View};
use super::coordinator::Host;
use super::impediments::{Impediment, Impediments};
use crate::ids::LogIndex;
use crate::replica::control::Control;
use crate::replica::milestone::Milestone;
use crate::replica::output::{Event, Severity};
use crate::types::cluster::{ClusterEntry, Opening};

/// What a leader should propose.
#[derive(Debug)]
pub enum Stop {
    /// The host may resume after it.
    Clean,
    /// A clean stop that ends the epoch of a cluster, and the host's leadership with it.
    Seal(Control),
    /// It precedes the next announcement. Every leader proposes one, even if its host cannot execute.
    Takeover { keeps_all: bool },
}

impl Stop {
    pub fn entries(&self) -> &[Control] {
        match self {
            Self::Clean => &[Control::CleanStop],
            Self::Seal(entry) => std::slice::from_ref(entry),
            Self::Takeover { keeps_all: true } => &[Control::CleanStop, Control::Takeover],
            Self::Takeover { keeps_all: false } => &[Control::Takeover],
        }
    }
}

/// How far a shutdown has come with stopping the host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Retirement {
    #[default]
    None,
    /// The shutdown waits for the stop callback.
    Requested,
    /// The host has stopped for good, and all its logs and refusals have been reported.
    Complete,
}

/// The stops that this leader has proposed.
#[derive(Debug, Default)]
pub struct Stops {
    retirement: Retirement,
    /// The clean stop, if one follows the last accepted log.
    clean_stop: Option<LogIndex>,
    /// The takeover or the seal that precedes the next announcement in this term.
    takeover: Option<LogIndex>,
    /// A seal ends the host's latest leadership.
    is_sealed: bool,
}

impl Stops {
    pub fn retire(&mut self, stage: Retirement) {
        self.retirement = self.retirement.max(stage);
    }

    pub fn retirement(&self) -> Retirement {
        self.retirement
    }

    pub fn takeover(&self) -> Option<LogIndex> {
        self.takeover
    }

    pub fn is_sealed(&self) -> bool {
        self.is_sealed
    }

    /// The host may have executed more since the last clean stop.
    pub fn host_executed(&mut self) {
        self.clean_stop = None;
    }

    pub fn host_announced(&mut self) {
        (self.takeover, self.is_sealed) = (None, false);
    }

    /// The next announcement needs another takeover.
    pub fn forget_takeover(&mut self) {
        self.takeover = None;
    }

    pub fn proposed(&mut self, stop: &Stop, index: LogIndex) {
        match stop {
            Stop::Clean => self.clean_stop = Some(index),
            Stop::Seal(_) => (self.takeover, self.is_sealed) = (Some(index), true),
            Stop::Takeover { .. } => self.takeover = Some(index),
        }
    }

    fn needs_clean_stop(&self, host: &Host) -> bool {
        host.pause().awaits_clean_stop() || self.retirement == Retirement::Complete
    }

    /// Holds whenever [`Self::due`] returns a stop. Debug builds check that in every turn.
    pub fn may_be_due(&self, host: &Host, is_in_cluster: bool) -> bool {
        is_in_cluster || !host.is_announced() || self.needs_clean_stop(host)
    }

    /// `wants_seal`: the cluster's epoch should end without dropping anything.
    pub fn due(&self, host: &Host, view: &View, wants_seal: bool) -> Option<Stop> {
        if !host.is_announced() {
            return self.due_takeover(host, view);
        }
        let (pause, has_retired) = (host.pause(), self.retirement == Retirement::Complete);
        // In a cluster a clean stop would end the epoch, so a pause waits for a release instead.
        let is_needed = view.epoch().is_none() && self.needs_clean_stop(host);
        if is_needed && self.clean_stop.is_none() && view.outbox.is_queue_empty() {
            return Some(Stop::Clean);
        }
        let cluster = view.cluster.filter(|it| !it.has_ended() && host.has_stopped(view.outbox))?;
        let entry = match view.epoch() {
            Some(_) if wants_seal || has_retired => Control::CleanStop,
            None if wants_seal && pause.is_paused() => {
                Control::Cluster(ClusterEntry::Join(cluster.place().clone()))
            }
            _ => return None,
        };
        Some(Stop::Seal(entry))
    }

    fn due_takeover(&self, host: &Host, view: &View) -> Option<Stop> {
        let leading = view.leading.filter(|_| self.takeover.is_none())?;
        let (head, impediments) = (view.dispatcher.head(), Impediments::new(host, *view));
        let has_earlier_terms = head.applied() >= leading.first_index;
        let is_needed =
            host.uses_watermark() || has_earlier_terms && head.timestamps().slowest().is_some();
        // If this host was the last to execute and has lost nothing, nothing has to be dropped.
        let keeps_all = host.was_last_to_execute() && !host.database().must_not_execute();
        let is_known = has_earlier_terms
            && view.outbox.is_settled()
            && !impediments.has(Impediment::SteppingDown);
        let is_due = is_needed
            && !impediments.has(Impediment::Excluded)
            && !impediments.has(Impediment::MixedHosts)
            && (is_known || !keeps_all);
        is_due.then_some(Stop::Takeover { keeps_all })
    }

    /// Nothing that the stopped host has executed can be dropped any more.
    pub fn is_committed(&self, host: &Host, view: &View) -> bool {
        let (outbox, dispatcher) = (view.outbox, view.dispatcher);
        match view.epoch() {
            Some(_) => host.has_stopped(outbox) && dispatcher.undecided_logs(outbox) == 0,
            None => self.clean_stop.is_some_and(|index| index <= dispatcher.head().applied()),
        }
    }
}

/// Logs the takeover or the opening at `index`, which keeps the transactions up to `cut`.
pub fn report_cut(cut: u64, index: LogIndex, view: &View, out: &mut Vec<Action>) {
    let opening = view.epoch().map(|it| &it.opening);
    let kept = format!("at entry {index}: transactions up to timestamp {cut} are kept");
    let text = if let Some(Opening { epoch, floor, .. }) = opening {
        format!("cluster epoch {epoch} opens {kept}, and the next ones lie above {floor}")
    } else {
        let highest = view.dispatcher.committed().highest();
        format!("takeover {kept}, and the highest timestamp so far is {highest}")
    };
    out.push(Action::Log(Severity::Info, text));
    out.push(Action::Emit(Event::Milestone(Milestone::Takeover(index))));
    if opening.is_some_and(|it| it.cut < cut) {
        let text =
            "an operator has accepted a loss of data in the cluster, so transactions across \
                    shards may be partial";
        out.push(Action::Log(Severity::Warning, text.to_owned()));
    }
}
