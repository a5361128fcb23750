//! Decides which replicas can take part in a check.

use crate::ids::ProcessId;
use crate::replica::membership;
use crate::replica::snapshot::{self, Policy};
use crate::types::digest::DatabaseOrigin;
use crate::types::snapshot::DatabaseState;

/// A configured process.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub process: ProcessId,
    pub is_voter: bool,
    /// Why it cannot be invited.
    pub absence: Option<&'static str>,
}

/// The configured processes that are not being removed.
pub fn members(view: &membership::View, lineage: u64) -> Vec<Member> {
    let config = view.config;
    let absence = |process| match view.peers.get(process).filter(|peer| peer.run.is_some()) {
        _ if process == config.me => None,
        None => Some("it is not connected"),
        Some(peer) if peer.is_leaving() => Some("it is shutting down"),
        Some(peer) if peer.standing.is_some() && peer.member_in(lineage).is_none() => {
            Some("it has not joined the shard")
        }
        Some(_) => None,
    };
    let processes = config.voters.iter().chain(&config.learners);
    processes
        .filter(|&&process| !view.registry.is_leaving(process))
        .map(|&process| Member {
            process,
            is_voter: config.voters.contains(&process),
            absence: absence(process),
        })
        .collect()
}

/// Whether the local database can be hashed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Local {
    /// A reason that waiting will not remove.
    pub obstacle: Option<&'static str>,
    /// A reason why hashing cannot start yet.
    pub delay: Option<&'static str>,
    /// The database is complete, and only delivered logs change it.
    pub is_still: bool,
    /// The host executes transactions unless it is paused.
    pub needs_pause: bool,
    /// Without snapshots, no database is a copy of another, and none can be adopted.
    pub has_snapshots: bool,
    pub origin: DatabaseOrigin,
}

impl Local {
    pub fn of(policy: Policy<'_>, view: &snapshot::View) -> Self {
        let (database, pause) = (policy.database, policy.pause);
        let (state, expects_load) = (policy.database_state(view), policy.expects_load(view));
        let needs_pause = database.is_leading() && !database.applies_after_commit();
        let is_irreparable = database.is_outvoted() && !policy.doubt().has_confirmed_source(view);
        let obstacle = match state {
            _ if !database.has_digest() => Some("its host has no digest callback"),
            _ if !view.has_all_partitions => Some("it replicates only some partitions"),
            _ if view.is_stuck => Some("a log callback or its disk is stuck"),
            _ if database.conflict().is_some() => Some("its log contradicts the leader's"),
            _ if is_irreparable => Some("it is outvoted, and no confirmed database is left"),
            _ if expects_load => None,
            DatabaseState::Missing => Some("it has no complete database"),
            DatabaseState::Diverged => Some("its database has already diverged"),
            _ if !needs_pause => None,
            _ if !database.can_pause() => {
                Some("it leads, and its host cannot pause: register pause callbacks")
            }
            _ if pause.has_timed_out(view.now) => {
                Some("its last pause exceeded raft.pause_timeout_ms")
            }
            _ if pause.has_returned() && !pause.is_paused() => {
                Some("its host submitted a log while it was paused")
            }
            _ => None,
        };
        let is_idle = if needs_pause {
            pause.is_paused() && !view.has_undecided_logs
        } else {
            database.applies_after_commit() || database.is_at_rest(view.has_undecided_logs)
        };
        let delay = match () {
            _ if expects_load => Some("its database is being rebuilt"),
            _ if policy.adoption.is_some() => Some("its database is being adopted"),
            _ if !policy.saver.is_idle() => Some("it is saving a snapshot"),
            _ if view.cursor.is_some() || view.is_host_ahead => Some("it is replaying the log"),
            _ if pause.is_backing_off(view.now) && needs_pause => {
                Some("an earlier pause is ending")
            }
            _ if !is_idle && !needs_pause => Some("it is stepping down"),
            _ => None,
        };
        let origin = database.trust().origin();
        Self {
            obstacle,
            delay,
            is_still: is_idle && !expects_load,
            needs_pause,
            has_snapshots: database.has_snapshots(),
            origin,
        }
    }
}
