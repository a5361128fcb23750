//! Requests for a preferred leader. They are replicated through the log, so all members agree.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, RunId, Term, Time};
use crate::replica::control::Preference;
use crate::replica::log_start::LogStart;
use crate::replica::payload::Origin;

/// A request is repeated at this interval until it is seen in the log.
const REPEAT_MS: u64 = 100;

/// The preferred leader according to the log, and this process's uncommitted request.
#[derive(Debug)]
pub struct TransferRequests {
    preferred: Option<ProcessId>,
    /// The preference in the configuration, which holds until a request is committed.
    default: Option<ProcessId>,
    /// A request for any other process has no effect.
    voters: Vec<ProcessId>,
    seen: BTreeMap<(ProcessId, u64), u64>,
    pending: Option<Preference>,
    made: u64,
    sent_at: Option<Time>,
    proposed: (Term, BTreeMap<(ProcessId, u64), u64>),
}

impl TransferRequests {
    /// `preferred` is the preference in the configuration.
    pub fn new(preferred: Option<ProcessId>, voters: Vec<ProcessId>) -> Self {
        Self {
            preferred,
            default: preferred,
            voters,
            seen: BTreeMap::new(),
            pending: None,
            made: 0,
            sent_at: None,
            proposed: Default::default(),
        }
    }

    /// The member table has changed.
    pub fn set_voters(&mut self, voters: Vec<ProcessId>) {
        self.voters = voters;
    }

    /// The configured preference now means `process`. A committed request still takes precedence,
    /// unless it names a process that is gone.
    pub fn set_default(&mut self, process: ProcessId) {
        self.default = Some(process);
        if self.seen.is_empty() || self.preferred.is_some_and(|it| !self.voters.contains(&it)) {
            self.preferred = Some(process);
        }
    }

    pub fn preferred(&self) -> Option<ProcessId> {
        self.preferred
    }

    /// The same, but only if somebody has asked for it.
    pub fn requested(&self) -> Option<ProcessId> {
        self.preferred.filter(|it| !self.seen.is_empty() && self.voters.contains(it))
    }

    /// A request of this process, or one that it has proposed as the leader of `term`, is not committed yet.
    pub fn has_uncommitted(&self, term: Term) -> bool {
        let is_unseen = |(key, number)| self.seen.get(key).is_none_or(|seen| seen < number);
        self.pending.is_some() || self.proposed.0 == term && self.proposed.1.iter().any(is_unseen)
    }

    /// The number of each incarnation's last committed request.
    pub fn seen(&self) -> Vec<(Origin, u64)> {
        self.seen
            .iter()
            .map(|(&(process, run), &number)| (Origin { process, run: RunId(run) }, number))
            .collect()
    }

    /// Continues from a log start. A pending request that it covers is not repeated.
    pub fn restart(&mut self, start: &LogStart) {
        // Without a request it has only the setting of its writer, which may have been changed since.
        self.preferred = if start.wishes.is_empty() { self.default } else { start.preferred };
        self.seen = start
            .wishes
            .iter()
            .map(|&(origin, number)| ((origin.process, origin.run.0), number))
            .collect();
        let seen = &self.seen;
        let is_seen = |pending: &mut Preference| {
            seen.get(&(pending.origin.process, pending.origin.run.0))
                .is_some_and(|&last| pending.number <= last)
        };
        self.pending.take_if(is_seen);
    }

    /// The host asks for another preference.
    pub fn request(&mut self, origin: Origin, preferred: Option<ProcessId>) {
        self.made += 1;
        self.pending = Some(Preference { origin, number: self.made, preferred });
        self.sent_at = None;
    }

    /// The request to send to the leader, or to propose, now.
    pub fn due(&mut self, now: Time) -> Option<Preference> {
        let request = self.pending?;
        if self.sent_at.is_some_and(|at| now.millis_since(at) < REPEAT_MS) {
            return None;
        }
        self.sent_at = Some(now);
        Some(request)
    }

    /// Whether the leader of `term` has yet to propose this request. Without this check, every
    /// repetition would add an entry while nothing can be committed.
    pub fn is_new_in(&mut self, term: Term, request: &Preference) -> bool {
        if self.proposed.0 != term {
            self.proposed = (term, BTreeMap::new());
        }
        let last = self.proposed.1.get(&(request.origin.process, request.origin.run.0));
        last.is_none_or(|&last| request.number > last)
    }

    /// `request` was proposed in the term last passed to `is_new_in`.
    pub fn was_proposed(&mut self, request: &Preference) {
        self.proposed.1.insert((request.origin.process, request.origin.run.0), request.number);
    }

    /// A request was committed.
    pub fn apply(&mut self, request: Preference) -> Applied {
        if self.pending == Some(request) {
            self.pending = None;
        }
        let last = self.seen.entry((request.origin.process, request.origin.run.0)).or_insert(0);
        if request.number <= *last {
            return Applied::Void;
        }
        *last = request.number;
        if request.preferred.is_some_and(|whom| !self.voters.contains(&whom)) {
            return Applied::Void;
        }
        let is_change = self.preferred != request.preferred;
        self.preferred = request.preferred;
        if is_change {
            Applied::Changes
        } else {
            Applied::Confirms
        }
    }
}

/// What a committed request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// It was in the log before, or is for a process that never leads.
    Void,
    /// A host asked for what the shard prefers already.
    Confirms,
    /// From now on the shard prefers another process, or none.
    Changes,
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Origin = Origin { process: ProcessId(0), run: RunId(1) };
    const VOTERS: [ProcessId; 3] = [ProcessId(0), ProcessId(1), ProcessId(2)];

    #[test]
    fn a_request_is_repeated_until_seen_and_takes_effect_once() {
        let mut requests = TransferRequests::new(Some(ProcessId(0)), VOTERS.into());
        requests.request(A, Some(ProcessId(2)));
        let request = requests.due(Time(0)).unwrap();
        assert!(requests.due(Time(1)).is_none());
        assert_eq!(requests.due(Time(0).plus_millis(REPEAT_MS)), Some(request));
        assert_eq!(
            (requests.apply(request), requests.preferred()),
            (Applied::Changes, Some(ProcessId(2)))
        );
        let later =
            Preference { number: 1, origin: Origin { run: RunId(9), ..A }, preferred: None };
        assert_eq!((requests.apply(later), requests.preferred()), (Applied::Changes, None));
        assert_eq!(requests.apply(request), Applied::Void, "the repetition changes nothing");
        assert_eq!((requests.preferred(), requests.due(Time(u64::MAX))), (None, None));
    }

    #[test]
    fn a_request_for_a_non_voter_completes_and_changes_nothing() {
        let mut requests = TransferRequests::new(Some(ProcessId(0)), VOTERS.into());
        requests.request(A, Some(ProcessId(3)));
        let request = requests.due(Time(0)).unwrap();
        assert_eq!(
            (requests.apply(request), requests.preferred()),
            (Applied::Void, Some(ProcessId(0)))
        );
        assert_eq!(requests.due(Time(u64::MAX)), None);
    }

    #[test]
    fn a_request_is_put_into_the_log_once_per_leadership() {
        let mut requests = TransferRequests::new(None, VOTERS.into());
        let origin = Origin { process: ProcessId(1), run: RunId(7) };
        let request = |number| Preference { origin, number, preferred: None };
        assert!(requests.is_new_in(Term(3), &request(1)), "nothing was proposed yet");
        assert!(requests.is_new_in(Term(3), &request(1)), "raft-rs did not take it");
        requests.was_proposed(&request(1));
        assert!(!requests.is_new_in(Term(3), &request(1)));
        assert!(requests.is_new_in(Term(3), &request(2)));
        assert!(
            requests.is_new_in(Term(4), &request(1)),
            "the entry of term 3 may have been replaced"
        );
    }

    #[test]
    fn a_request_for_the_current_preference_confirms_it() {
        let mut requests = TransferRequests::new(Some(ProcessId(2)), VOTERS.into());
        let request = Preference { origin: A, number: 1, preferred: Some(ProcessId(2)) };
        assert_eq!(
            [requests.apply(request), requests.apply(request)],
            [Applied::Confirms, Applied::Void]
        );
    }
}
