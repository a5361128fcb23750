//! What the host is told about leadership, and whether submissions are accepted (contract sections 4 and 6).
//!
//! *Leading* means announced: raft-rs says leader, and every log of earlier leaders has been delivered
//! here. *Suspended* is a leader that raft-rs demoted without another run's leadership being known.

use crate::ids::{LogIndex, ProcessId, Term, Time};

use super::output::{Event, Gate, Leadership as Announcement};

/// The designated process keeps early submissions until another leader has been known for so long.
const EARLY_QUEUE_MS: u64 = 10_000;
/// After `upgrade_p1_to_leader`, submissions are kept for so long at most.
const SEEK_QUEUE_MS: u64 = 5_000;

/// Why this process does not lead, whoever asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NeverLeads {
    /// It has no vote.
    Learner,
    /// It has said goodbye.
    Leaving,
    /// A later generation goes on without it.
    Out,
    /// Its database misses some of the log.
    Witness,
}

/// What raft-rs says now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftView {
    /// This member leads; its term began at this index.
    Leading {
        /// Index of the term's first entry.
        since: LogIndex,
    },
    /// Another member leads.
    Following {
        /// Its process, where the members' table knows it.
        leader: Option<ProcessId>,
    },
    /// No leader is known.
    Leaderless,
}

/// Where submissions before the first leadership stand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Early {
    /// The designated process that has not led yet.
    Kept,
    /// Not designated, led already, or another leader was known for too long.
    Over,
}

/// What the other components contribute to the gate.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// All apply workers here have delivered through it.
    pub delivered: LogIndex,
    /// The leader is about to transfer, or has just called another to campaign.
    pub handing_over: bool,
    /// The host executes first, and its database has changed under it: it has received another incarnation's log, or a snapshot.
    pub may_be_stale: bool,
    /// Early logs are not kept while another leader is known.
    pub follows_at_once: bool,
}

/// The announced side of leadership.
#[derive(Debug)]
pub struct Leadership {
    announced: bool,
    early: Early,
    other_since: Option<Time>,
    seek_until: Option<Time>,
    gate: Option<Gate>,
    view: RaftView,
    told_leader: Option<(Term, Option<ProcessId>)>,
    lost_to: bool,
    has_led: bool,
    /// The gate has let in early logs of any kind since the host was last announced.
    queues_transactions: bool,
}

impl Leadership {
    /// Nothing announced. `designated`: this process keeps early submissions.
    pub fn new(designated: bool) -> Self {
        Self {
            announced: false,
            early: if designated { Early::Kept } else { Early::Over },
            other_since: None,
            seek_until: None,
            gate: None,
            view: RaftView::Leaderless,
            told_leader: None,
            lost_to: false,
            has_led: false,
            queues_transactions: false,
        }
    }

    /// This process leads, and the host was told.
    pub fn is_announced(&self) -> bool {
        self.announced
    }

    /// Leading was announced and raft-rs knows no leader now.
    pub fn is_suspended(&self) -> bool {
        self.announced && self.view == RaftView::Leaderless
    }

    /// The host asked for leadership: keep submissions for a while.
    pub fn seek(&mut self, now: Time) {
        self.seek_until = Some(now.plus_millis(SEEK_QUEUE_MS));
    }

    /// This process has no database to lead with: nothing is kept for a leadership to come.
    pub fn never_comes(&mut self) {
        (self.early, self.seek_until) = (Early::Over, None);
    }

    /// Must be called after every message to raft-rs: a foreign leadership that came and went between two
    /// passes ends ours all the same.
    pub fn observe(&mut self, view: RaftView, now: Time) {
        self.view = view;
        match view {
            RaftView::Following { .. } => {
                self.other_since.get_or_insert(now);
                if self.announced && !self.lost_to {
                    self.lost_to = true;
                    // Asked for while this process led: it keeps nothing past that leadership, or logs of
                    // the former one would be proposed in a later one.
                    self.seek_until = None;
                }
            }
            RaftView::Leading { .. } | RaftView::Leaderless => self.other_since = None,
        }
    }

    /// Decides what to tell.
    ///
    /// True: what was accepted before now and is not proposed is lost. It is more than a closed gate, since after a
    /// loss the gate may stand open again, for the logs of another leadership.
    pub fn update(&mut self, now: Time, term: Term, me: ProcessId, conditions: Conditions, events: &mut Vec<Event>) -> bool {
        let Conditions { delivered, handing_over, may_be_stale, follows_at_once } = conditions;
        self.tell_leader(term, me, events);
        let is_lost = std::mem::take(&mut self.lost_to);
        if is_lost {
            self.announced = false;
            events.push(Event::Leadership(Announcement::Lost));
            // Whatever was accepted under that leadership and not proposed ends here, even if this process leads again
            // already, or was asked to: between the two, another run may have been the one to submit.
            self.set_gate(Gate::Closed { leader: self.leader() }, events);
        }
        // The queued logs were executed before the database changed. Closing the gate also ends those in the intakes.
        let is_outdated = may_be_stale && self.queues_transactions && !is_lost;
        if may_be_stale {
            (self.early, self.queues_transactions) = (Early::Over, false);
        }
        if is_outdated {
            self.set_gate(Gate::Closed { leader: self.leader() }, events);
        }
        if let RaftView::Leading { since } = self.view {
            if !self.announced && delivered >= since {
                self.announced = true;
                self.early = Early::Over;
                self.seek_until = None;
                self.queues_transactions = false;
                let has_led = std::mem::replace(&mut self.has_led, true);
                events.push(Event::Leadership(Announcement::Gained { first: since == LogIndex(1) && !has_led }));
            }
        }
        if self.other_since.is_some_and(|since| follows_at_once || now.millis_since(since) >= EARLY_QUEUE_MS) {
            self.early = Early::Over;
        }
        let gate = self.wanted_gate(now, handing_over, may_be_stale);
        self.queues_transactions |= gate == Gate::Queue;
        self.set_gate(gate, events);
        is_lost || is_outdated || self.is_closed()
    }

    fn wanted_gate(&self, now: Time, handing_over: bool, may_be_stale: bool) -> Gate {
        let leading = matches!(self.view, RaftView::Leading { .. });
        let keeps = self.early == Early::Kept || self.seek_until.is_some_and(|until| now < until);
        match (self.announced, leading) {
            // Also while nobody leads, when the target has begun its campaign: what is accepted then is lost when it wins.
            (true, _) if handing_over => Gate::Hold,
            (true, true) => Gate::Open,
            // A submitter that was held would get in once the host is announced, with what it has executed before.
            (false, true) if handing_over && !may_be_stale => Gate::Hold,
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
        let leader = match self.view {
            RaftView::Leading { .. } => Some(me),
            RaftView::Following { leader } => leader,
            RaftView::Leaderless => None,
        };
        let now = (term, leader);
        let changed = self.told_leader.map_or(leader.is_some(), |told| told.1 != leader || (leader.is_some() && told.0 != term));
        if changed {
            self.told_leader = Some(now);
            events.push(Event::Leader { term, leader });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ProcessId = ProcessId(0);
    const OTHER: RaftView = RaftView::Following { leader: Some(ProcessId(1)) };
    const LEADING: RaftView = RaftView::Leading { since: LogIndex(5) };

    fn step(l: &mut Leadership, ms: u64, view: RaftView, delivered: u64) -> Vec<Event> {
        let now = Time(0).plus_millis(ms);
        l.observe(view, now);
        let mut events = Vec::new();
        l.update(now, Term(1), ME, through(delivered), &mut events);
        events.retain(|e| !matches!(e, Event::Leader { .. }));
        events
    }

    const CLOSED: Event = Event::Gate(Gate::Closed { leader: Some(ProcessId(1)) });
    const OPEN: Event = Event::Gate(Gate::Open);
    const QUEUE: Event = Event::Gate(Gate::Queue);
    const GAINED: Event = Event::Leadership(Announcement::Gained { first: false });
    const LOST: Event = Event::Leadership(Announcement::Lost);

    #[test]
    fn leadership_is_announced_only_when_everything_before_it_was_delivered_here() {
        let mut l = Leadership::new(false);
        assert_eq!(step(&mut l, 0, LEADING, 3), [Event::Gate(Gate::Closed { leader: None })]);
        assert_eq!(step(&mut l, 10, LEADING, 5), [GAINED, OPEN]);
    }

    #[test]
    fn a_suspended_leader_keeps_logs_and_goes_on_without_an_announcement() {
        let mut l = Leadership::new(false);
        step(&mut l, 0, LEADING, 5);
        assert_eq!(step(&mut l, 10, RaftView::Leaderless, 5), [Event::Gate(Gate::Suspended)]);
        assert_eq!(step(&mut l, 20, RaftView::Leading { since: LogIndex(9) }, 5), [OPEN]);
    }

    #[test]
    fn submitters_stay_held_while_the_target_of_a_hand_over_campaigns() {
        let mut l = Leadership::new(false);
        step(&mut l, 0, LEADING, 5);
        let hold = |l: &mut Leadership, ms, view| {
            let mut events = Vec::new();
            l.observe(view, Time(0).plus_millis(ms));
            l.update(Time(0).plus_millis(ms), Term(1), ME, Conditions { handing_over: true, ..through(5) }, &mut events);
            events.retain(|e| !matches!(e, Event::Leader { .. }));
            events
        };
        assert_eq!(hold(&mut l, 10, LEADING), [Event::Gate(Gate::Hold)]);
        assert_eq!(hold(&mut l, 20, RaftView::Leaderless), []);
        assert_eq!(hold(&mut l, 30, OTHER), [LOST, CLOSED]);
    }

    #[test]
    fn another_leader_ends_leadership_even_when_it_came_and_went_between_two_updates() {
        let mut l = Leadership::new(false);
        step(&mut l, 0, LEADING, 5);
        l.observe(OTHER, Time(1));
        let events = step(&mut l, 10, RaftView::Leaderless, 5);
        assert_eq!(events[0], LOST);
        assert!(l.is_closed());
    }

    #[test]
    fn the_designated_process_keeps_early_logs_until_another_leader_was_known_for_ten_seconds() {
        let mut l = Leadership::new(true);
        assert_eq!(step(&mut l, 0, RaftView::Leaderless, 0), [QUEUE]);
        assert_eq!(step(&mut l, 1_000, OTHER, 0), []);
        assert_eq!(step(&mut l, 10_999, OTHER, 0), []);
        assert_eq!(step(&mut l, 11_000, OTHER, 0), [CLOSED]);
    }

    #[test]
    fn who_asked_for_leadership_while_leading_keeps_nothing_of_it_once_another_leads() {
        let mut l = Leadership::new(false);
        step(&mut l, 0, LEADING, 5);
        l.seek(Time(0));
        step(&mut l, 100, OTHER, 5);
        assert!(l.is_closed(), "logs of the former leadership would go into the next one");
        l.seek(Time(0).plus_millis(200));
        assert_eq!(step(&mut l, 200, OTHER, 5), [QUEUE]);
    }

    #[test]
    fn a_loss_takes_what_was_accepted_before_it_whatever_gate_comes_next() {
        for next in [OTHER, LEADING] {
            let mut l = Leadership::new(false);
            step(&mut l, 0, LEADING, 5);
            l.observe(OTHER, Time(1));
            l.seek(Time(1));
            l.observe(next, Time(1));
            let mut events = Vec::new();
            assert!(l.update(Time(1), Term(2), ME, through(5), &mut events), "{next:?}");
            let gates: Vec<Event> = events.into_iter().filter(|e| matches!(e, Event::Gate(_))).collect();
            assert!(matches!(gates[..], [Event::Gate(Gate::Closed { .. }), Event::Gate(Gate::Queue | Gate::Open)]), "{gates:?}");
            assert!(!l.update(Time(2), Term(2), ME, through(5), &mut Vec::new()), "what came since is not lost");
        }
    }

    #[test]
    fn who_asks_for_leadership_keeps_logs_for_five_seconds() {
        let mut l = Leadership::new(false);
        assert_eq!(step(&mut l, 0, OTHER, 0), [CLOSED]);
        l.seek(Time(0));
        assert_eq!(step(&mut l, 100, OTHER, 0), [QUEUE]);
        assert_eq!(step(&mut l, 5_000, OTHER, 0), [CLOSED]);
    }

    fn through(delivered: u64) -> Conditions {
        Conditions { delivered: LogIndex(delivered), ..Conditions::default() }
    }

    /// The gates that one update sets, and whether it loses the queued logs.
    fn gates(l: &mut Leadership, view: RaftView, conditions: Conditions) -> (Vec<Gate>, bool) {
        let mut events = Vec::new();
        l.observe(view, Time(0));
        let loses = l.update(Time(0), Term(1), ME, conditions, &mut events);
        let gate = |event| if let Event::Gate(gate) = event { Some(gate) } else { None };
        (events.into_iter().filter_map(gate).collect(), loses)
    }

    #[test]
    fn early_logs_end_when_the_database_changes_under_them_even_if_the_host_leads_at_once() {
        let mut l = Leadership::new(true);
        assert_eq!(gates(&mut l, RaftView::Leaderless, through(0)), (vec![Gate::Queue], false));
        let (leading, stale) = (RaftView::Leading { since: LogIndex(5) }, Conditions { may_be_stale: true, ..through(5) });
        assert_eq!(gates(&mut l, leading, stale), (vec![Gate::Closed { leader: None }, Gate::Open], true));
        assert_eq!(gates(&mut l, leading, stale), (vec![], false));
    }

    #[test]
    fn a_stale_host_that_seeks_leadership_may_queue_no_ops_only() {
        let (mut l, leader) = (Leadership::new(false), Some(ProcessId(7)));
        l.seek(Time(0));
        let stale = Conditions { may_be_stale: true, ..through(0) };
        assert_eq!(gates(&mut l, RaftView::Following { leader }, stale), (vec![Gate::NoOps { leader }], false));
    }
}
