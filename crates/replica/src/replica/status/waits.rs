//! What keeps a replica from serving. It is logged once it has lasted, and again when it ends.

use crate::ids::Time;
use crate::replica::bootstrap::{Hold, Obstacle};
use crate::replica::membership::Exclusion;
use crate::replica::node::Node;
use crate::replica::output::{Severity, WaitsFor};
use crate::replica::phase::Phase;
use crate::types::rate_limiter::Reminders;

use super::explanations::{
    awaited_executor, explain, explain_contradiction, may_have_lost_majority, outdated_voters,
    patience_ms,
};
use super::view::View;

pub fn waits_for(view: &View) -> WaitsFor {
    match view.phase {
        Phase::Stopped => WaitsFor::Nothing,
        _ if matches!(view.shard.exclusion, Some(Exclusion::Removed | Exclusion::Replaced)) => {
            WaitsFor::Shutdown
        }
        _ if view.shard.exclusion.is_some() => WaitsFor::Restart,
        Phase::Member(node) if view.is_on_hold && Hold::cause(node, &view.shard).is_some() => {
            WaitsFor::Restart
        }
        Phase::Bootstrapping(bootstrap) => match bootstrap.obstacle(&view.shard) {
            Obstacle::Admission
            | Obstacle::Init
            | Obstacle::Table
            | Obstacle::Stranger
            | Obstacle::OtherShard(_) => WaitsFor::Admission,
            Obstacle::Voters | Obstacle::Unanswered(_) => WaitsFor::AllVoters,
        },
        Phase::Member(node) => member_waits_for(node, view),
    }
}

/// If this process is outside the serving shard, has lost its majority or knows of another history:
/// what it waits for, and what the operator can do.
pub fn advice(view: &View) -> Option<String> {
    let what = waits_for(view);
    let is_outside =
        view.phase.bootstrap().is_some() || matches!(what, WaitsFor::Restart | WaitsFor::Shutdown);
    let is_stranded = what == WaitsFor::Majority
        && (may_have_lost_majority(view) || !outdated_voters(view).is_empty())
        || awaited_executor(view, what).is_some();
    explain_contradiction(view)
        .or_else(|| (is_outside || is_stranded).then(|| explain(view, what, 0)))
}

fn member_waits_for(node: &Node, view: &View) -> WaitsFor {
    let shard = &view.shard;
    let should_vote = shard.may_vote() && !shard.registry.is_leaving(shard.config.me);
    match () {
        _ if view.has_lost_quorum => WaitsFor::Majority,
        _ if node.leader().is_none() && node.applies_from_disk() => WaitsFor::Replay,
        _ if view.has_stalled_disk => WaitsFor::Disk,
        _ if node.leader().is_none() => WaitsFor::Election,
        _ if view.space_wait.is_some() => view.space_wait.unwrap_or_default(),
        _ if view.is_transferring => WaitsFor::HandOver,
        _ if node.is_leader() && !shard.has_database => WaitsFor::Database,
        _ if view.is_loading => WaitsFor::HostState,
        _ if view.dispatcher.is_filled_for_others(node, shard.peers, shard.has_database) => {
            WaitsFor::SlowMember
        }
        _ if view.dispatcher.refuses_appends(
            node,
            view.history,
            shard.peers,
            shard.has_database,
        ) =>
        {
            WaitsFor::Callbacks
        }
        _ if node.is_leader() && view.dispatcher.memory(Some(node)).is_full() => {
            full_log_waits_for(node, view)
        }
        _ if should_vote && !node.is_voter() => WaitsFor::Promotion,
        _ => WaitsFor::Nothing,
    }
}

/// An entry on disk leaves memory once it is delivered here. Any other also waits for the followers.
fn full_log_waits_for(node: &Node, view: &View) -> WaitsFor {
    let delivered = view.dispatcher.held_index();
    let waits_for_follower = !node.log().has_older() && view.retention.droppable() < delivered;
    match view.retention.holding() {
        Some(holding) if waits_for_follower && holding.is_needed => WaitsFor::NeededMember,
        _ if waits_for_follower => WaitsFor::SlowMember,
        _ if delivered < node.commit_index() => WaitsFor::Callbacks,
        // The tail is not committed yet: acknowledgements are on their way, or the term is over.
        _ => WaitsFor::Nothing,
    }
}

/// The current wait, and what has been logged about it.
#[derive(Debug, Default)]
pub struct WaitLog {
    what: WaitsFor,
    since: Time,
    is_logged: bool,
    reminders: Reminders,
}

impl WaitLog {
    /// Returns the messages to log.
    pub fn tick(&mut self, view: &View) -> Vec<(Severity, String)> {
        let (what, now) = (waits_for(view), view.shard.now);
        let ended = self.observe(what, now).map(|text| (Severity::Info, text));
        // A process that is shutting down expects to lose its peers.
        let patience_ms = patience_ms(view, what).filter(|_| !view.shard.is_leaving);
        // The message then names a remedy, so it is not a repetition.
        let is_empty = view.phase.bootstrap().is_some();
        let subject = match () {
            _ if may_have_lost_majority(view) => "lasting wait",
            _ if is_empty && view.shard.contacts.mismatches().next().is_some() => "mismatch",
            _ => "wait",
        };
        let lasted_ms = patience_ms.and_then(|ms| self.due_warning(subject, ms, now));
        let warning = lasted_ms.map(|ms| (Severity::Warning, explain(view, what, ms)));
        ended.into_iter().chain(warning).collect()
    }

    /// As of the last tick.
    pub fn is_waiting(&self) -> bool {
        self.what != WaitsFor::Nothing
    }

    /// The next warning names another lineage, so it is not held back as a repetition.
    pub fn lineage_changed(&mut self) {
        self.reminders = Reminders::default();
    }

    /// Returns the message for the end of a wait that was logged.
    fn observe(&mut self, what: WaitsFor, now: Time) -> Option<String> {
        if what == self.what {
            return None;
        }
        let ended = self.is_logged.then(|| {
            format!(
                "no longer waiting for {}, after {} ms",
                self.what,
                now.millis_since(self.since)
            )
        });
        (self.what, self.since, self.is_logged) = (what, now, false);
        ended
    }

    /// If a warning is due, returns how long the wait has lasted.
    fn due_warning(&mut self, subject: &'static str, patience_ms: u64, now: Time) -> Option<u64> {
        let lasted_ms = now.millis_since(self.since);
        let is_due =
            lasted_ms >= patience_ms && self.reminders.admit(subject, self.what.to_string(), now);
        self.is_logged |= is_due;
        is_due.then_some(lasted_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_that_was_logged_has_its_end_logged() {
        let (mut log, at) = (WaitLog::default(), |ms| Time(0).plus_millis(ms));
        log.observe(WaitsFor::Election, at(0));
        assert_eq!(log.due_warning("wait", 100, at(99)), None);
        assert_eq!(log.observe(WaitsFor::Majority, at(99)), None);
        assert_eq!([199, 200].map(|ms| log.due_warning("wait", 100, at(ms))), [Some(100), None]);
        let ended = log.observe(WaitsFor::Nothing, at(599)).unwrap();
        assert!(ended.ends_with("a majority of the members, after 500 ms"), "{ended}");
    }
}
