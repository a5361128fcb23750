//! Follows the findings in the Raft log, and knows whether a difference is unresolved.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::digest::Finding;

use super::context::{Action, View};

/// The leader records an unresolved difference again at this interval, so that it outlasts
/// compaction and reaches replicas whose Raft log starts later.
const RECORD_AGAIN_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug)]
struct Difference {
    index: LogIndex,
    /// A leader that had no part in it, and so is not needed to resolve it.
    exempt: Option<ProcessId>,
    recorded_at: Time,
}

#[derive(Debug, Default)]
pub struct Findings {
    difference: Option<Difference>,
    resolved: LogIndex,
}

impl Findings {
    pub fn difference(&self) -> Option<LogIndex> {
        self.difference.map(|it| it.index)
    }

    pub fn resolved(&self) -> LogIndex {
        self.resolved
    }

    pub fn apply(&mut self, finding: Finding, now: Time) {
        match (finding, self.difference) {
            (Finding::Equal(index, None), _) => self.resolve(index),
            // Followers that agree with each other may still differ from their leader.
            (Finding::Equal(index, exempt), Some(open)) if open.exempt == exempt => {
                self.resolve(index);
            }
            (Finding::Different(index, exempt), open) if index > self.resolved => {
                self.difference = Some(Difference {
                    index: open.map_or(index, |open| open.index.max(index)),
                    exempt: exempt.filter(|_| open.is_none_or(|open| open.exempt == exempt)),
                    recorded_at: now,
                });
            }
            _ => {}
        }
    }

    /// The databases were equal at `index`, or an adoption there has replaced them.
    pub fn resolve(&mut self, index: LogIndex) {
        self.resolved = self.resolved.max(index);
        self.difference.take_if(|it| it.index <= index);
    }

    /// The entries that a log start skips may have resolved the difference.
    pub fn forget(&mut self) {
        self.difference = None;
    }

    pub fn poll(&mut self, view: &View, out: &mut Vec<Action>) {
        let Some(difference) = &mut self.difference else { return };
        if view.is_established && view.ms_since(difference.recorded_at) >= RECORD_AGAIN_MS {
            difference.recorded_at = view.now;
            let finding = Finding::Different(difference.index, difference.exempt);
            out.push(Action::ProposeFindings(vec![finding]));
        }
    }
}
