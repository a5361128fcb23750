//! The answers of a replica process. ctest/wan/wan_replica.cc describes the commands.

use crate::words::Words;

use super::commits::Commit;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReplicaState {
    /// Seconds on the monotonic clock.
    pub at: f64,
    pub leads: bool,
    pub step_downs: u64,
    pub has_database: bool,
    /// The logs that this replica has submitted, and those that it had delivered before it began.
    pub submitted: u64,
    pub delivered: u64,
    pub wrong: u64,
    /// The size of the snapshot that it has loaded, or 0.
    pub snapshot_bytes: u64,
    /// The duration of the barrier, in the answer to `read`.
    pub read_ms: f64,
    /// This and the following are only in the answer to `commits`.
    pub commits: Vec<Commit>,
    /// All syncs of the Raft log, and the longest since the previous such answer.
    pub syncs: u64,
    pub longest_sync_ms: f64,
}

impl ReplicaState {
    pub fn parse(answer: &str) -> Result<Self, String> {
        let (state, commits) = answer.split_once(" commits=").unwrap_or((answer, ""));
        let words = Words::parse(&format!("state {state}"));
        // The programs have only some words in common.
        let optional = |key: &str| words.find::<u64>(key).map(Option::unwrap_or_default);
        let commits = commits.trim_end().split_terminator(',').map(|commit| {
            parse_commit(commit)
                .ok_or_else(|| format!("a replica reported the commit \"{commit}\""))
        });
        Ok(Self {
            at: words.get::<f64>("time_us")? / 1e6,
            leads: optional("leads")? == 1,
            step_downs: optional("step_downs")?,
            has_database: words.get::<i32>("database")? == 1,
            submitted: optional("submitted")?,
            delivered: words.get("delivered")?,
            wrong: words.get("wrong")?,
            snapshot_bytes: optional("snapshot_bytes")?,
            read_ms: optional("read_us")? as f64 / 1e3,
            syncs: optional("syncs")?,
            longest_sync_ms: optional("longest_sync_us")? as f64 / 1e3,
            commits: commits.collect::<Result<_, _>>()?,
        })
    }
}

fn parse_commit(text: &str) -> Option<Commit> {
    let (at_us, latency_us) = text.split_once(':')?;
    let (at_us, latency_us): (f64, f64) = (at_us.parse().ok()?, latency_us.parse().ok()?);
    Some(Commit { at: at_us / 1e6, latency_ms: latency_us / 1e3 })
}

/// The numbers of wrong and of missing logs on the worst replica, once the load has stopped.
pub fn wrong_and_missing(states: &[ReplicaState]) -> (u64, u64) {
    let submitted = states.iter().map(|state| state.submitted).max().unwrap_or(0);
    let wrong = states.iter().map(|state| state.wrong + state.delivered.saturating_sub(submitted));
    let missing = states.iter().map(|state| submitted.saturating_sub(state.delivered));
    (wrong.max().unwrap_or(0), missing.max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn microseconds_are_converted() {
        let answer = "time_us=3000000 database=2 delivered=4 wrong=0 commits=2500000:51500,\n";
        let state = ReplicaState::parse(answer).unwrap();
        assert_eq!((state.at, state.has_database, state.delivered), (3.0, false, 4));
        assert_eq!(state.commits, [Commit { at: 2.5, latency_ms: 51.5 }]);
    }

    #[test]
    fn a_log_that_nobody_submitted_is_wrong() {
        let leader = ReplicaState { submitted: 10, delivered: 10, ..ReplicaState::default() };
        let with_follower = |delivered, wrong| {
            let follower = ReplicaState { delivered, wrong, ..ReplicaState::default() };
            wrong_and_missing(&[follower, leader.clone()])
        };
        assert_eq!(with_follower(10, 0), (0, 0));
        assert_eq!(with_follower(7, 1), (1, 3));
        assert_eq!(with_follower(12, 0), (2, 0));
    }
}
