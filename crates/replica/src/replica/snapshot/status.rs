//! Reports the database state and the snapshot activity to the operator.

use crate::ids::{LogIndex, ProcessId};
use crate::replica::output::{Severity, StateTransfer};
use crate::types::snapshot::{
    Activity, Advert, DatabaseState, Progress, SnapshotCounters, SnapshotStatus,
};

use super::context::View;
use super::policy::Policy;

/// A shorter replay would be over before the operator has read about it.
const SHOWN_REPLAY_MS: u64 = 1_000;

/// The status, and its one-line summary.
pub fn report(
    policy: Policy<'_>,
    spilled_bytes: u64,
    view: &View,
) -> (SnapshotStatus, StateTransfer) {
    let mut counters = SnapshotCounters::default();
    policy.catalog.count(&mut counters);
    policy.saver.count(&mut counters);
    policy.receiver.count(&mut counters);
    policy.loader.count(&mut counters);
    let own =
        [policy.loader.progress(view), policy.receiver.progress(view), policy.saver.progress(view)];
    let status = SnapshotStatus {
        database: policy.database_state(view),
        advice: advice(policy, view),
        load_error: policy.loader.rejection().filter(|_| policy.expects_load(view)).map(Into::into),
        stored: policy.catalog.summary(view),
        progress: own.into_iter().flatten().chain(policy.sender.progress(view)).collect(),
        replay: policy
            .replay
            .backlog
            .filter(|it| policy.replay.lags && it.remaining_ms >= SHOWN_REPLAY_MS),
        backlog_entries: view
            .cursor
            .or(policy.loader.installing())
            .map_or(0, |cursor| view.applied.0.saturating_sub(cursor.0)),
        spilled_bytes,
        sources: policy.source_count(view),
        executed_in: policy.database.executed_in(),
        conflict: policy.database.conflict(),
        request: policy.request.state().clone(),
        counters,
    };
    let waiting = policy.sources.all().find(|(_, its)| its.need.is_some_and(|need| need.is_urgent));
    let summary = StateTransfer::of(&status, waiting.map(|(process, _)| process));
    (status, summary)
}

/// What the operator has to do.
pub(super) fn advice(policy: Policy<'_>, view: &View) -> Option<&'static str> {
    let (database, own) = (policy.database, policy.advert(view));
    let is_needed = own.need.is_some() || policy.sources.any(|advert| advert.need.is_some());
    let is_under_way = policy.adoption.is_some()
        || own.saving.is_some()
        || policy.pending_adoption().is_some()
        || policy.sources.any(|its| its.saving.is_some());
    let is_stuck = is_needed && !is_under_way && view.leader.is_some() && !policy.has_saver(view);
    let is_clean = |advert: &Advert| advert.database == DatabaseState::Clean;
    let is_any_clean = is_clean(&own) || policy.sources.any(is_clean);
    let lacks_source = is_stuck && policy.source_count(view) == 0 && !is_any_clean;
    Some(match own.database {
        _ if view.is_retired => return None,
        _ if database.undo().running().is_some() => {
            "the host is undoing its dropped transactions: restart this process if that does not end"
        }
        _ if database.conflict().is_some() => {
            "this replica has committed entries that contradict the leader's, so another replica was \
             started from an old copy or has lost synced writes. Back up both sides first, and \
             then choose a history; see docs/recovery.md"
        }
        // Without a data directory, the next process does not know of the failure.
        _ if policy.could_replay_instead(view) && !view.is_durable => {
            "the host keeps rejecting the snapshots that it is given: fix the cause that its log \
             gives, or restart this process with `raft.long_replay_ms: 0` to replay the log instead"
        }
        _ if policy.could_replay_instead(view) => {
            "the host cannot load the stored snapshot, but the Raft log is complete: restart this \
             process, and it replays the log instead"
        }
        DatabaseState::Diverged if lacks_source && view.compacts_by_snapshot && policy.is_log_whole(view) => {
            "no snapshot source remains, but the Raft log is complete: restart this process, and it \
             replays the log"
        }
        _ if lacks_source => {
            "no snapshot source remains: start a replica with a clean database, or make one \
             database authoritative with `mako-raft snapshot --adopt`"
        }
        DatabaseState::Diverged if !database.needs_reload() && database.is_outvoted() => {
            "a check has found this database wrong: delete the host's own files, if it has any, \
             and restart this process"
        }
        DatabaseState::Diverged if !database.needs_reload() => {
            "the database has diverged from the log: restart this process"
        }
        DatabaseState::Diverged if view.is_leader() && !policy.has_saver(view) => {
            "the leader's database has diverged: start a replica that can take over, so that this \
             one can reload"
        }
        DatabaseState::Missing if database.has_snapshots() && !database.may_load() => {
            "a former leader cannot load a snapshot without `raft.on_step_down: reload`: restart \
             this process"
        }
        _ if policy.is_load_rejected(view) => {
            "the host keeps rejecting the snapshots that it is given: fix the cause that its log gives"
        }
        _ if is_stuck => {
            "no replica can save a new snapshot: check their logs, and restart a follower that \
             is not clean or register a pause callback"
        }
        _ => return None,
    })
}

impl StateTransfer {
    /// `waiting` is a peer that urgently needs a snapshot.
    fn of(status: &SnapshotStatus, waiting: Option<ProcessId>) -> Self {
        let Some(&Progress { activity, process, bytes, .. }) = status.progress.first() else {
            return Self::Idle;
        };
        match (activity, waiting) {
            (Activity::Loading, _) => Self::Loading(process, bytes),
            (Activity::Fetching, _) if status.database == DatabaseState::Loading => {
                Self::Loading(process, bytes)
            }
            (Activity::Sending, _) => Self::Saving(process, bytes),
            (Activity::Saving, Some(waiting)) => Self::Saving(waiting, bytes),
            (Activity::Saving | Activity::Fetching, _) => Self::Keeping(process, bytes),
        }
    }
}

/// The message for a log that now starts at `index`, after entries that the host was not given.
pub fn gap_notice(policy: Policy<'_>, index: LogIndex) -> (Severity, String) {
    if policy.catalog.is_verifying() {
        let text = "the host gets logs once it has loaded the stored snapshot";
        (Severity::Info, format!("the log is compacted up to entry {index}; {text}"))
    } else if policy.database.may_load() {
        let text = "this process is a witness for now, until its host has loaded a snapshot";
        (Severity::Warning, format!("{text}: the log is compacted up to entry {index}"))
    } else {
        let text = format!(
            "this process is a witness from now on: the others have compacted the log up to \
             entry {index}, so its database is incomplete. It votes and keeps the log, but its \
             host gets no logs and never leads. Rebuilding the database requires snapshot \
             callbacks"
        );
        (Severity::Warning, text)
    }
}
