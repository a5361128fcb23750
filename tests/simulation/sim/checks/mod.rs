//! What must hold. Every check runs in every seed to which it applies, and judges by what the
//! simulator has seen. A violation is named by the sentence that should have held.
//!
//! - `outputs.rs`, `messages.rs`, `account.rs`, `log.rs`: what a turn delivers, announces and sends
//! - `lineages.rs`, `history.rs`: how lineages arise and admit members
//! - `databases.rs`, `completeness.rs`, `durability.rs`, `snapshots.rs`, `excuses.rs`: where the data is
//! - `bank.rs`, `audit.rs`, `floor.rs`, `formats.rs`, `transfers.rs`: the host with a watermark
//! - `promise.rs`, `core.rs`, `loss.rs`: exit status 0, a working core, and lost data
//! - `progress.rs`: the status while a leader applies nothing
//! - `sole_executor.rs`: a shard in which only the designated process executes
//! - `backlog.rs`: how much a leader commits and accepts during an overload
//! - `recovery/`: the end of every run
//! - `tolerance.rs`: what may be lost without breaking a promise
//! - `exemptions.rs`, `settling.rs`: what a run has not checked, and how long it has waited

pub mod account;
pub mod audit;
pub mod backlog;
pub mod bank;
pub mod completeness;
pub mod core;
pub mod databases;
pub mod durability;
pub mod excuses;
pub mod exemptions;
pub mod floor;
pub mod formats;
pub mod history;
pub mod lineages;
pub mod log;
pub mod loss;
pub mod messages;
pub mod outputs;
pub mod progress;
pub mod promise;
pub mod reads;
pub mod recovery;
pub mod settling;
pub mod snapshots;
pub mod sole_executor;
pub mod tolerance;
pub mod transfers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use mako_raft::ids::{ProcessId, RunId};
use mako_raft::replica::output::Role;
use mako_raft::types::cluster::Seal;

use super::situations;
use super::world::{LifeId, Software, World, POLL_US};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub check: &'static str,
    /// What was seen instead.
    pub text: String,
}

pub type Checked = Result<(), Violation>;

impl Violation {
    pub fn new<T>(check: &'static str, text: String) -> Result<T, Violation> {
        Err(Violation { check, text })
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\" does not hold: {}", self.check, self.text)
    }
}

pub fn ensure(holds: bool, check: &'static str, text: impl FnOnce() -> String) -> Checked {
    if holds {
        return Ok(());
    }
    Violation::new(check, text())
}

/// What the checks have noted about one incarnation. Times are the world's, in microseconds.
#[derive(Default)]
pub struct Seen {
    pub started_us: u64,
    pub ended_us: Option<u64>,
    pub clock_offset_ms: u64,
    pub is_empty: bool,
    pub watermark: u64,
    /// The bytes of its held logs, and how many of them have arrived in a single burst.
    pub held_bytes: (usize, usize),
    pub largest_append_bytes: usize,
    /// The lineage and the term in which it last told another member to campaign.
    pub last_transfer: Option<(u64, u64)>,
    pub seal: Option<Seal>,
    pub reads: reads::Reads,
    pub backlogs: backlog::Backlogs,

    pub found_snapshot_ahead: bool,
    pub has_skipped_replay: bool,
    pub equal_checks: u64,

    /// The software of each peer, as of its last connection.
    pub peers: BTreeMap<ProcessId, Software>,
    /// The connected voters that have an old host, and a library that has said so.
    pub old_hosts: BTreeSet<ProcessId>,
    /// The peers that it has lost in this turn, after the turn's ticks.
    pub just_disconnected: Vec<ProcessId>,

    /// Its steps in a bootstrap.
    pub took_part: bool,
    pub has_accepted_lineage: bool,
    /// It has heard a member of a later generation.
    pub met_descendant: bool,

    /// Its lineage as of the event that is being checked, and the incarnations that began it.
    pub lineage: Option<u64>,
    pub founders: Vec<RunId>,
    pub joined_us: u64,
    pub table_changed_us: Option<u64>,
    /// Since when it has been a voter, a voter with a leader, and a leader that accepts logs.
    pub voter_since: Option<u64>,
    pub serving_since: Option<u64>,
    pub leader_since: Option<(u64, u64)>,
}

impl Seen {
    pub fn new(started_us: u64, clock_offset_ms: u64, is_empty: bool) -> Self {
        Self { started_us, clock_offset_ms, is_empty, ..Self::default() }
    }
}

/// Runs after every turn. `is_observed` says that the process's status is new.
pub fn after_turn(world: &mut World, id: LifeId, is_observed: bool) -> Checked {
    // Only a sole executor may stop itself, and its process is about to exit.
    if world.lives[id].replica.role() == Role::Stopped {
        return Ok(());
    }
    outputs::check_account(&world.lives[id])?;
    bank::check_floor(world, id)?;
    backlog::check(world, id)?;
    if !is_observed {
        return Ok(());
    }
    outputs::check_status(world, id)?;
    reads::check_confirmation(world, id)?;
    completeness::track(world, id);
    databases::check(world, id)?;
    snapshots::check_database(world, id)?;
    bank::check(world, id)?;
    situations::note(world, id);
    Ok(())
}

/// Runs every [`POLL_US`], for the checks that look at a whole shard.
pub fn observe(world: &mut World) -> Checked {
    for shard in world.shards() {
        lineages::observe(world, shard)?;
        loss::check(world, shard)?;
        progress::observe(world, shard)?;
        bank::check_difference_is_reported(world, shard)?;
        // A script may lose whatever it likes.
        if world.now().is_multiple_of(5 * POLL_US) && world.cx.plan.faults_ms > 0 {
            databases::check_every_log_is_somewhere(world, shard)?;
        }
    }
    Ok(())
}
