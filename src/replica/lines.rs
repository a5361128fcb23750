//! Lines for the operator. What happened is said once; what lasts or comes again is said ever more rarely.

use std::collections::BTreeMap;

use crate::ids::Time;
use crate::types::repeats::Repeats;

/// Beyond so many subjects all are news again: peers must not fill memory with names of theirs.
const SUBJECTS_MAX: usize = 64;

/// When each of the lines that may come again is due.
#[derive(Debug, Default)]
pub(super) struct Lines {
    said: BTreeMap<(&'static str, String), Repeats>,
}

impl Lines {
    /// True when a line about `what` is due, which then counts as written.
    pub(super) fn take_turn(&mut self, subject: &'static str, what: String, now: Time) -> bool {
        if self.said.len() >= SUBJECTS_MAX {
            self.said.clear();
        }
        self.said.entry((subject, what)).or_default().take_turn(now)
    }

    /// The next line about `subject` is news.
    pub(super) fn forget(&mut self, subject: &'static str) {
        self.said.retain(|(known, _), _| *known != subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_has_its_own_pauses_and_many_of_them_take_no_memory() {
        let (mut lines, now) = (Lines::default(), Time(0));
        assert!(
            lines.take_turn("waits", "election".into(), now)
                && !lines.take_turn("waits", "election".into(), now)
        );
        assert!(lines.take_turn("waits", "majority".into(), now));
        lines.forget("waits");
        assert!(lines.take_turn("waits", "election".into(), now));
        (0..1_000).for_each(|n: u32| assert!(lines.take_turn("peers", n.to_string(), now)));
        assert!(lines.said.len() <= SUBJECTS_MAX);
    }
}
