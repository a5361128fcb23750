//! The preferred leader: a wish that travels through the log.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, RunId, Term, Time};
use crate::replica::control::Preference;
use crate::replica::log_start::LogStart;
use crate::replica::payload::Origin;

/// A wish is repeated at this interval until it is seen in the log.
const REPEAT_MS: u64 = 100;

/// The shard's wish as the log has it, and this process's own wish on its way there.
#[derive(Debug)]
pub struct Wishes {
    preferred: Option<ProcessId>,
    /// Who may lead at all: a wish for any other process changes nothing.
    voters: Vec<ProcessId>,
    seen: BTreeMap<(ProcessId, u64), u64>,
    mine: Option<Preference>,
    made: u64,
    sent_at: Option<Time>,
    proposed: (Term, BTreeMap<(ProcessId, u64), u64>),
}

impl Wishes {
    /// The preference that the configuration gives, and who may vote.
    pub fn new(preferred: Option<ProcessId>, voters: Vec<ProcessId>) -> Self {
        Self {
            preferred,
            voters,
            seen: BTreeMap::new(),
            mine: None,
            made: 0,
            sent_at: None,
            proposed: Default::default(),
        }
    }

    /// The member table has changed.
    pub fn set_voters(&mut self, voters: Vec<ProcessId>) {
        self.voters = voters;
    }

    /// Whom the shard prefers.
    pub fn preferred(&self) -> Option<ProcessId> {
        self.preferred
    }

    /// Of each incarnation the last wish that the log has.
    pub fn seen(&self) -> Vec<(Origin, u64)> {
        self.seen
            .iter()
            .map(|(&(process, run), &number)| (Origin { process, run: RunId(run) }, number))
            .collect()
    }

    /// Goes on behind a log start. An own wish that is in the log before it is not repeated.
    pub fn restart(&mut self, start: &LogStart) {
        self.preferred = start.preferred;
        self.seen = start
            .wishes
            .iter()
            .map(|&(origin, number)| ((origin.process, origin.run.0), number))
            .collect();
        let seen = &self.seen;
        let is_seen = |mine: &mut Preference| {
            seen.get(&(mine.origin.process, mine.origin.run.0))
                .is_some_and(|&last| mine.number <= last)
        };
        self.mine.take_if(is_seen);
    }

    /// The host asks for another preference.
    pub fn ask(&mut self, origin: Origin, preferred: Option<ProcessId>) {
        self.made += 1;
        self.mine = Some(Preference { origin, number: self.made, preferred });
        self.sent_at = None;
    }

    /// The wish to send to the leader, or to propose, now.
    pub fn due(&mut self, now: Time) -> Option<Preference> {
        let wish = self.mine?;
        if self.sent_at.is_some_and(|at| now.millis_since(at) < REPEAT_MS) {
            return None;
        }
        self.sent_at = Some(now);
        Some(wish)
    }

    /// Whether the leader of `term` has not put this wish into its log yet. A repeated one would add an entry
    /// each time while nothing can be committed.
    pub fn is_new_in(&mut self, term: Term, wish: &Preference) -> bool {
        if self.proposed.0 != term {
            self.proposed = (term, BTreeMap::new());
        }
        let last = self.proposed.1.get(&(wish.origin.process, wish.origin.run.0));
        last.is_none_or(|&last| wish.number > last)
    }

    /// The leader of the term last asked about has put `wish` into its log.
    pub fn was_proposed(&mut self, wish: &Preference) {
        self.proposed.1.insert((wish.origin.process, wish.origin.run.0), wish.number);
    }

    /// A wish was committed.
    pub fn apply(&mut self, wish: Preference) -> Applied {
        if self.mine == Some(wish) {
            self.mine = None;
        }
        let last = self.seen.entry((wish.origin.process, wish.origin.run.0)).or_insert(0);
        if wish.number <= *last {
            return Applied::Void;
        }
        *last = wish.number;
        if wish.preferred.is_some_and(|whom| !self.voters.contains(&whom)) {
            return Applied::Void;
        }
        let is_change = self.preferred != wish.preferred;
        self.preferred = wish.preferred;
        if is_change {
            Applied::Changes
        } else {
            Applied::Confirms
        }
    }
}

/// What a committed wish does.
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
    fn a_wish_is_repeated_until_seen_and_takes_effect_once() {
        let mut wishes = Wishes::new(Some(ProcessId(0)), VOTERS.into());
        wishes.ask(A, Some(ProcessId(2)));
        let wish = wishes.due(Time(0)).unwrap();
        assert!(wishes.due(Time(1)).is_none());
        assert_eq!(wishes.due(Time(0).plus_millis(REPEAT_MS)), Some(wish));
        assert_eq!(
            (wishes.apply(wish), wishes.preferred()),
            (Applied::Changes, Some(ProcessId(2)))
        );
        let later =
            Preference { number: 1, origin: Origin { run: RunId(9), ..A }, preferred: None };
        assert_eq!((wishes.apply(later), wishes.preferred()), (Applied::Changes, None));
        assert_eq!(wishes.apply(wish), Applied::Void, "the repetition changes nothing");
        assert_eq!((wishes.preferred(), wishes.due(Time(u64::MAX))), (None, None));
    }

    #[test]
    fn a_wish_for_who_never_leads_is_repeated_no_more_once_seen_and_changes_nothing() {
        let mut wishes = Wishes::new(Some(ProcessId(0)), VOTERS.into());
        wishes.ask(A, Some(ProcessId(3)));
        let wish = wishes.due(Time(0)).unwrap();
        assert_eq!((wishes.apply(wish), wishes.preferred()), (Applied::Void, Some(ProcessId(0))));
        assert_eq!(wishes.due(Time(u64::MAX)), None);
    }

    #[test]
    fn a_wish_is_put_into_the_log_once_per_leadership() {
        let mut wishes = Wishes::new(None, VOTERS.into());
        let origin = Origin { process: ProcessId(1), run: RunId(7) };
        let wish = |number| Preference { origin, number, preferred: None };
        assert!(wishes.is_new_in(Term(3), &wish(1)), "nothing was proposed yet");
        assert!(wishes.is_new_in(Term(3), &wish(1)), "raft-rs did not take it");
        wishes.was_proposed(&wish(1));
        assert!(!wishes.is_new_in(Term(3), &wish(1)));
        assert!(wishes.is_new_in(Term(3), &wish(2)));
        assert!(wishes.is_new_in(Term(4), &wish(1)), "the entry of term 3 may have been replaced");
    }

    #[test]
    fn a_wish_that_is_what_the_shard_prefers_already_is_one_all_the_same() {
        let mut wishes = Wishes::new(Some(ProcessId(2)), VOTERS.into());
        let wish = Preference { origin: A, number: 1, preferred: Some(ProcessId(2)) };
        assert_eq!([wishes.apply(wish), wishes.apply(wish)], [Applied::Confirms, Applied::Void]);
    }
}
