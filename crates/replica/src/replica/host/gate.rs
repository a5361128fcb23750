//! Whether the host is the announced leader, and whether its logs are accepted.
//!
//! A Raft leader is *announced* once its host is ready. It is *suspended* if it has lost its quorum
//! and knows no other leader. Its host then continues, because it may be elected again.

use crate::ids::{LogIndex, ProcessId, Term, Time};
use crate::replica::output::{Event, Gate, Leadership};

/// The designated process keeps early logs until another leader has been known for this long.
const EARLY_QUEUE_MS: u64 = 10_000;
/// A host that has asked for leadership has its logs kept for this long.
const SEEK_QUEUE_MS: u64 = 5_000;

/// The Raft role, as far as it matters to the host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RaftView {
    /// This member leads, in a term that began with the entry `since`.
    Leading { since: LogIndex },
    /// Another member leads, or this one's host must not.
    Following { leader: Option<ProcessId> },
    #[default]
    Leaderless,
}

/// What the other components contribute to the gate.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// The host has applied every log of earlier leaders, and nothing delays its announcement.
    pub is_ready: bool,
    /// The accepted logs must be committed before the host steps down.
    pub holds_submitters: bool,
    /// The host executes first, and its database has changed by another incarnation's log or a
    /// snapshot, or has transactions that are not in the log.
    pub may_be_stale: bool,
    /// Early logs are not kept while another leader is known.
    pub follows_at_once: bool,
}

#[derive(Debug, Default)]
pub struct SubmissionGate {
    announced: bool,
    /// This is the designated process, and it keeps logs for its first leadership.
    keeps_early_logs: bool,
    /// Since when another leader has been known.
    other_since: Option<Time>,
    seek_until: Option<Time>,
    gate: Option<Gate>,
    view: RaftView,
    told_leader: Option<(Term, Option<ProcessId>)>,
    /// The announced leadership has ended since the last update.
    is_deposed: bool,
    has_led: bool,
    /// Early logs of any kind have been accepted since the host was last announced.
    queues_transactions: bool,
}

impl SubmissionGate {
    /// `designated`: this process keeps early logs.
    pub fn new(designated: bool) -> Self {
        Self { keeps_early_logs: designated, ..Self::default() }
    }

    /// The host has been announced as leader, and has not stepped down since.
    pub fn is_announced(&self) -> bool {
        self.announced
    }

    /// The next update will make the host step down.
    pub fn is_deposed(&self) -> bool {
        self.is_deposed
    }

    /// The next update will lose the queued logs. For `may_be_stale`, see [`Conditions`].
    pub fn ends_queue(&self, may_be_stale: bool) -> bool {
        self.is_deposed || may_be_stale && self.queues_transactions
    }

    /// If the next update could announce the host: the first entry of the term.
    pub fn awaits_announcement(&self) -> Option<LogIndex> {
        let RaftView::Leading { since } = self.view else { return None };
        (!self.announced || self.is_deposed).then_some(since)
    }

    pub fn is_suspended(&self) -> bool {
        self.announced && self.view == RaftView::Leaderless
    }

    /// The host has asked for leadership, so its logs are kept for a while.
    pub fn seek(&mut self, now: Time) {
        self.seek_until = Some(now.plus_millis(SEEK_QUEUE_MS));
    }

    /// This process has no database to lead with, so no logs are kept for a later leadership.
    pub fn end_early_logs(&mut self) {
        (self.keeps_early_logs, self.seek_until) = (false, None);
    }

    /// Call this after every message to raft-rs. Another leader ends the announced leadership, even
    /// if it has come and gone between two updates.
    pub fn observe(&mut self, view: RaftView, now: Time) {
        self.view = view;
        match view {
            RaftView::Following { .. } => {
                self.other_since.get_or_insert(now);
                if self.announced && !self.is_deposed {
                    self.is_deposed = true;
                    // Otherwise logs of this leadership would be proposed in a later one.
                    self.seek_until = None;
                }
            }
            RaftView::Leading { .. } | RaftView::Leaderless => self.other_since = None,
        }
    }

    /// Returns whether the logs that are accepted and not yet proposed are lost. That can be so
    /// although the gate is open again, for the logs of another leadership.
    pub fn update(
        &mut self,
        now: Time,
        term: Term,
        me: ProcessId,
        conditions: Conditions,
        events: &mut Vec<Event>,
    ) -> bool {
        let Conditions { is_ready, holds_submitters, may_be_stale, follows_at_once } = conditions;
        self.tell_leader(term, me, events);
        let is_lost = std::mem::take(&mut self.is_deposed);
        if is_lost {
            self.announced = false;
            events.push(Event::Leadership(Leadership::Lost));
            // The gate closes even if this process leads again already, because another incarnation
            // may have submitted logs in between.
            self.set_gate(Gate::Closed { leader: self.leader() }, events);
        }
        // The queued logs were executed before the database changed. Closing the gate also ends those in the intakes.
        let is_outdated = may_be_stale && self.queues_transactions && !is_lost;
        if may_be_stale {
            (self.keeps_early_logs, self.queues_transactions) = (false, false);
        }
        if is_outdated {
            self.set_gate(Gate::Closed { leader: self.leader() }, events);
        }
        if let RaftView::Leading { since } = self.view
            && !self.announced
            && is_ready
        {
            self.announced = true;
            self.keeps_early_logs = false;
            self.seek_until = None;
            self.queues_transactions = false;
            let has_led = std::mem::replace(&mut self.has_led, true);
            events.push(Event::Leadership(Leadership::Gained {
                first: since == LogIndex(1) && !has_led,
            }));
        }
        if self
            .other_since
            .is_some_and(|since| follows_at_once || now.millis_since(since) >= EARLY_QUEUE_MS)
        {
            self.keeps_early_logs = false;
        }
        let gate = self.wanted_gate(now, holds_submitters, may_be_stale);
        self.queues_transactions |= gate == Gate::Queue;
        self.set_gate(gate, events);
        is_lost || is_outdated || self.is_closed()
    }

    fn wanted_gate(&self, now: Time, holds_submitters: bool, may_be_stale: bool) -> Gate {
        let leading = matches!(self.view, RaftView::Leading { .. });
        let keeps = self.keeps_early_logs || self.seek_until.is_some_and(|until| now < until);
        match (self.announced, leading) {
            // This lasts while the target campaigns, because its victory would lose further logs.
            (true, _) if holds_submitters => Gate::Hold { is_announced: true },
            (true, true) => Gate::Open,
            // A submitter that was held would get in once the host is announced, with what it has executed before.
            (false, true) if holds_submitters && !may_be_stale => {
                Gate::Hold { is_announced: false }
            }
            (true, false) => Gate::Suspended,
            (false, _) if keeps && may_be_stale => Gate::NoOps { leader: self.leader() },
            (false, _) if keeps => Gate::Queue,
            (false, _) => Gate::Closed { leader: self.leader() },
        }
    }

    fn leader(&self) -> Option<ProcessId> {
        match self.view {
            RaftView::Following { leader } => leader,
            RaftView::Leading { .. } | RaftView::Leaderless => None,
        }
    }

    fn set_gate(&mut self, gate: Gate, events: &mut Vec<Event>) {
        if self.gate != Some(gate) {
            self.gate = Some(gate);
            events.push(Event::Gate(gate));
        }
    }

    /// Only no-ops are accepted now, and those accepted before are kept.
    pub fn keeps_no_ops(&self) -> bool {
        matches!(self.gate, Some(Gate::NoOps { .. }))
    }

    /// Submissions are refused now.
    pub fn is_closed(&self) -> bool {
        matches!(self.gate, Some(Gate::Closed { .. }) | None)
    }

    fn tell_leader(&mut self, term: Term, me: ProcessId, events: &mut Vec<Event>) {
        let leads = matches!(self.view, RaftView::Leading { .. });
        let leader = if leads { Some(me) } else { self.leader() };
        let now = (term, leader);
        let changed = self.told_leader.map_or(leader.is_some(), |told| {
            told.1 != leader || (leader.is_some() && told.0 != term)
        });
        if changed {
            self.told_leader = Some(now);
            events.push(Event::Leader { term, leader });
        }
    }
}
