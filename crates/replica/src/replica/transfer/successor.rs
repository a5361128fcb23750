//! Chooses the follower that should lead next.

use std::cmp::Reverse;

use super::context::{Follower, Target, View};
use super::stages::Stages;
use crate::ids::LogIndex;
use crate::types::message::Report;

/// A follower's report is up to a heartbeat interval old, so it may be this many entries behind.
const CAUGHT_UP_ENTRIES: u64 = 16;

/// A reachable voter that has reported to this leader, is not shutting down, and has working
/// callbacks, links and storage.
struct Successor<'a> {
    follower: &'a Follower,
    report: Report,
    /// It has delivered nearly everything, so it could accept logs soon.
    is_caught_up: bool,
}

impl Successor<'_> {
    fn target(&self) -> Target {
        Target { process: self.follower.process, member: self.follower.member }
    }

    fn matched(&self) -> LogIndex {
        self.follower.matched.unwrap_or_default()
    }

    /// A follower that is about to stop, or whose links or disk have failed, is the last choice.
    fn is_last_choice(&self) -> bool {
        self.follower.is_drained || self.follower.has_stalled_links || self.follower.had_disk_fault
    }

    /// A log start brings a follower close to the end of the log even if no entry can reach it.
    fn receives_entries(&self, view: &View) -> bool {
        let start = self.report.start.0;
        // A follower that has failed before must show that entries arrive, unless there are none.
        let needs_proof = self.follower.was_abandoned && !view.is_idle;
        self.follower.is_paused_for
            || start == 0
            || self.matched().0 >= start.saturating_add(CAUGHT_UP_ENTRIES)
            || self.matched() >= view.commit && !needs_proof
    }

    /// A former leader learns only from the takeover whether its transactions were dropped.
    fn knows_its_losses(&self, view: &View) -> bool {
        let takeover = LogIndex(view.first_index.0 + 1).min(view.commit);
        !view.has_takeovers || self.report.lost_accepted || self.report.delivered >= takeover
    }

    /// It has delivered the logs of earlier terms, and the entry that holds the leader up. A single
    /// entry can release seconds of logs that have waited for the watermark.
    fn would_serve_sooner(&self, view: &View) -> bool {
        self.report.delivered >= view.first_index
            && (self.report.delivered > view.delivered || view.delivered >= view.commit)
    }

    /// A follower that lost accepted logs ignores the request to campaign.
    fn may_be_asked(&self, view: &View, stages: &Stages) -> bool {
        !self.report.lost_accepted && !stages.must_wait(self.follower.member, view.now)
    }
}

fn successors(view: &View) -> impl Iterator<Item = Successor<'_>> {
    view.followers.iter().filter_map(|follower| {
        let is_recent = |at| view.now.millis_since(at) < view.election_ms;
        let is_available = follower.is_voter
            && follower.heard.is_some_and(is_recent)
            && follower.takes_logs
            && !follower.is_shutting_down;
        let is_sick = |report: &Report| {
            report.health.is_some_and(|it| it.has_stuck_callbacks || it.has_faulty_link)
        };
        let report = follower.report.filter(|report| is_available && !is_sick(report))?;
        // A pausing host submits its batches, which the last report cannot cover yet.
        let is_caught_up = follower.is_paused_for
            || report.delivered.0.saturating_add(CAUGHT_UP_ENTRIES) >= view.commit.0
                && follower.keeps_appending
            || follower.keeps_delivering;
        Some(Successor { follower, report, is_caught_up })
    })
}

/// The preferred leader and its report, if it is another process and is ready to take over.
pub fn preferred(view: &View) -> Option<(Target, Report)> {
    let may_move = view.is_announced || view.is_sealed;
    let process = view.preferred.filter(|&process| process != view.me && may_move)?;
    successors(view)
        .find(|it| it.follower.process == process && it.is_caught_up && !it.report.is_witness)
        .filter(|it| it.receives_entries(view) && it.knows_its_losses(view))
        .map(|it| (it.target(), it.report))
}

/// A follower with a clean database, if this leader needs one to take its place.
pub fn substitute(view: &View, stages: &Stages) -> Option<Target> {
    view.reason_to_yield?;
    successors(view)
        .filter(|it| it.is_caught_up && !it.report.is_witness && !it.follower.has_backlog)
        .filter(|it| !view.is_held_up_by_host || it.would_serve_sooner(view))
        .filter(|it| it.may_be_asked(view, stages))
        .filter(|it| !(it.follower.is_being_removed && view.is_being_removed))
        .filter(|it| !it.follower.is_drained || view.cannot_serve)
        .filter(|it| !view.avoided.contains(&it.follower.process))
        .min_by_key(|it| {
            let is_preferred = view.preferred == Some(it.follower.process);
            (it.is_last_choice(), !is_preferred, !it.follower.is_paused_for)
        })
        .map(|it| it.target())
}

/// The best follower for a leader that must resign.
pub fn after_resignation(view: &View, stages: &Stages) -> Option<Target> {
    let best = successors(view)
        .filter(|it| !it.report.is_witness && !it.follower.is_outrun)
        .filter(|it| (it.is_caught_up || view.is_shutting_down) && it.may_be_asked(view, stages))
        .max_by_key(|it| {
            let process = it.follower.process;
            let is_preferred = view.preferred == Some(process);
            (!it.is_last_choice(), it.is_caught_up, is_preferred, it.matched(), Reverse(process))
        });
    best.map(|it| it.target()).or_else(|| witness_with_older_entries(view, stages))
}

/// If every complete database needs entries from before this witness's log, another witness may
/// have them. Leadership moves only to logs that start earlier, so it cannot circle.
fn witness_with_older_entries(view: &View, stages: &Stages) -> Option<Target> {
    let (witnesses, complete): (Vec<_>, Vec<_>) =
        successors(view).partition(|it| it.report.is_witness);
    let all_are_outrun = !complete.is_empty() && complete.iter().all(|it| it.follower.is_outrun);
    if view.has_database || !all_are_outrun {
        return None;
    }
    witnesses
        .iter()
        .filter(|it| it.may_be_asked(view, stages) && it.report.start < view.log_start)
        .min_by_key(|it| (it.report.start, it.follower.process))
        .map(Successor::target)
}

/// Every follower that could lead has lost accepted logs, and so ignores a transfer. One of them
/// has the whole log and can win an ordinary election.
pub fn needs_election(view: &View) -> bool {
    let able = || successors(view).filter(|it| !it.report.is_witness && !it.follower.is_outrun);
    view.commit == view.last_index
        && able().any(|it| it.matched() == view.last_index)
        && able().all(|it| it.report.lost_accepted)
}
