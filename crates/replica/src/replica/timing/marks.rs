//! How progress is judged under load, when no follower is ever level with its leader.

use crate::ids::{LogIndex, Time};

/// Where the end of the log and the commit index were a moment ago. A follower that has reached
/// this mark keeps up. A distance in entries would say little about time.
#[derive(Debug, Default)]
pub struct Marks {
    /// `None` at first, and until then no follower is known to keep up.
    older: Option<(LogIndex, LogIndex)>,
    newer: Option<(LogIndex, LogIndex)>,
    newer_since: Time,
}

impl Marks {
    /// Called on each tick. The older mark is then `every_ms` to twice that old.
    pub fn note(&mut self, now: Time, every_ms: u64, last: LogIndex, commit: LogIndex) {
        if self.newer.is_none() || now.millis_since(self.newer_since) >= every_ms {
            self.older = self.newer.replace((last, commit));
            self.newer_since = now;
        }
    }

    /// The log's end at the mark.
    pub fn recent_end(&self) -> Option<LogIndex> {
        self.older.map(|(last, _)| last)
    }

    /// `delivered` reaches the commit index as it was at the mark.
    pub fn keeps_delivering(&self, delivered: LogIndex) -> bool {
        self.older.is_some_and(|(_, commit)| delivered >= commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_known_to_keep_up_before_there_was_time_to_see_it() {
        let (mut marks, ms) = (Marks::default(), |ms| Time(0).plus_millis(ms));
        let keeps_up = |marks: &Marks| {
            (marks.recent_end().is_some_and(|end| end.0 <= 7), marks.keeps_delivering(LogIndex(5)))
        };
        assert_eq!(keeps_up(&marks), (false, false));
        marks.note(ms(0), 150, LogIndex(7), LogIndex(5));
        marks.note(ms(140), 150, LogIndex(9), LogIndex(9));
        assert_eq!(keeps_up(&marks), (false, false), "it may have been there for a moment only");
        marks.note(ms(150), 150, LogIndex(9), LogIndex(9));
        assert_eq!(keeps_up(&marks), (true, true));
        marks.note(ms(300), 150, LogIndex(20), LogIndex(20));
        assert_eq!(keeps_up(&marks), (false, false));
    }
}
