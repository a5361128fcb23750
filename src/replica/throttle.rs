//! Repeats the log messages about a lasting condition at growing intervals.

use std::collections::BTreeMap;

use crate::ids::Time;
use crate::types::repeats::Repeats;

/// With this many conditions all are forgotten, so that peers cannot fill memory with their names.
const CONDITIONS_MAX: usize = 64;

/// When the message about each condition is due.
#[derive(Debug, Default)]
pub struct Throttle {
    conditions: BTreeMap<(&'static str, String), Repeats>,
}

impl Throttle {
    /// Whether a message is due, which then counts as logged. `what` distinguishes conditions with
    /// the same `subject`.
    pub fn allows(&mut self, subject: &'static str, what: String, now: Time) -> bool {
        if self.conditions.len() >= CONDITIONS_MAX {
            self.conditions.clear();
        }
        self.conditions.entry((subject, what)).or_default().take_turn(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_condition_has_its_own_interval_and_their_number_is_bounded() {
        let mut throttle = Throttle::default();
        let mut allows = |what: &str| throttle.allows("waits", what.to_owned(), Time(0));
        assert_eq!(["election", "election", "majority"].map(&mut allows), [true, false, true]);
        assert!((0..1_000).all(|n| allows(&n.to_string())));
        assert!(throttle.conditions.len() <= CONDITIONS_MAX);
    }
}
