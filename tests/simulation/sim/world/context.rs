//! What the threads of all processes share, and what the simulator knows about each shard.

use std::cell::Cell;
use std::sync::Arc;

use mako_raft::types::members::{MemberRequest, MemberTable};

use super::files::Name;
use super::schedule::Schedule;
use super::MachineId;
use crate::sim::checks::audit::Audit;
use crate::sim::checks::durability::PowerFailures;
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::history::History;
use crate::sim::checks::log::CommittedLog;
use crate::sim::checks::progress::Standstill;
use crate::sim::checks::settling::{Phase, SettlingTimes};
use crate::sim::checks::snapshots::CleanDatabases;
use crate::sim::checks::transfers::{Part, Transfers};
use crate::sim::coverage::{Count, Coverage};
use crate::sim::host::bank::teller::Message;
use crate::sim::host::bank::Activity;
use crate::sim::plan::{Feature, Plan};
use crate::sim::random::Random;
use crate::sim::table::Set;
use crate::sim::trace::Trace;

/// The process whose thread is running, or has run last.
#[derive(Clone, Copy, Debug, Default)]
pub struct Place {
    pub machine: MachineId,
    pub shard: usize,
    pub lineage: Option<u64>,
}

pub struct Context {
    pub plan: Plan,
    pub schedule: Schedule,
    pub random: Random,
    pub trace: Trace,
    pub coverage: Coverage,
    /// In a cell, because most checks only read the world.
    pub(super) exemptions: Cell<Set<Exemption>>,
    pub settling: SettlingTimes,
    /// The final audit of the databases has run.
    pub is_audited: bool,
    pub here: Place,
    pub shards: Vec<Shard>,
    pub transfers: Transfers,
    /// What the last step has produced for the other shards, and for `transfers`.
    pub calls: Vec<Message>,
    pub parts: Vec<Part>,
    /// Workers execute transactions.
    pub has_load: bool,
    /// A worker of the bank sometimes submits a log without a timestamp.
    pub has_notes: bool,
    /// The features that delay, lose or fail things at random are in effect.
    pub is_noisy: bool,
    /// Nothing but planned events has occurred, so no accepted log may be lost.
    pub is_planned: bool,
    /// When a process last started, ended, froze or thawed, or a fault began or ended.
    pub disturbed_us: u64,
}

pub struct Shard {
    /// Every machine that has ever belonged to it.
    pub machines: Vec<MachineId>,
    /// The machines that a careful operator keeps running, and the file for a new one.
    pub members: Vec<MachineId>,
    pub table: Arc<MemberTable>,
    /// The name in the files that the operator hands out.
    pub name: Option<Name>,
    /// What the database has grown by, beyond its tables (`faults/growth.rs`).
    pub ballast_bytes: u64,
    pub standstill: Standstill,
    /// The operator's running command.
    pub request: Option<MemberRequest>,
    /// A command has failed without a leader's answer, so its change may still be committed.
    pub has_open_change: bool,
    /// The operator is in the middle of a rescue or a restore, and does nothing else.
    pub is_recovering: bool,
    /// The operator is replacing the members in turn.
    pub is_replacing: bool,
    /// Somebody has asked for another leader than the preferred one.
    pub has_new_preference: bool,
    /// Since when the operator has seen that no ledger may execute.
    pub no_executor_us: Option<u64>,

    pub log: CommittedLog,
    pub history: History,
    pub audit: Audit,
    pub clean: CleanDatabases,
    pub power: PowerFailures,
    /// No more has been lost than the shard tolerates, or than the operator has given up.
    pub is_tolerated: bool,
    /// A majority was lost on purpose, so the leaders' earlier claims did not hold.
    pub has_lost_majority: bool,
    /// A member has returned with less than it had acknowledged.
    pub has_forgotten: bool,
    /// It lacks transactions that it has acknowledged, and that other shards have relied on.
    pub has_lost_acknowledged: bool,
    pub has_damaged_snapshot: bool,
    /// A host has replayed wrongly, so databases may differ.
    pub has_wrong_replay: bool,
    /// A check has recorded a difference, and the operator has not adopted a database since.
    pub has_seen_difference: bool,
    /// A check has agreed while every database was wrong, so nobody can know of that error.
    pub has_confirmed_error: bool,
    /// A host with a watermark has been announced, so the log may have timestamps.
    pub has_timestamps: bool,
    /// The entry of the newest takeover, and the number of transactions executed before it.
    pub last_takeover: Option<(u64, u32)>,
    /// When the newest transaction was executed that a client has had an answer to.
    pub served_us: u64,
    /// What the bank's workers do, by partition.
    pub activities: Vec<Activity>,
}

impl Shard {
    pub fn new(plan: &Plan, machines: Vec<MachineId>, table: Arc<MemberTable>) -> Self {
        Self {
            members: machines.clone(),
            ballast_bytes: 0,
            standstill: None,
            machines,
            history: History::new(table.clone()),
            table,
            name: plan.has(Feature::Name).then_some(Name::Production),
            request: None,
            has_open_change: false,
            is_recovering: false,
            is_replacing: false,
            has_new_preference: false,
            no_executor_us: None,
            log: CommittedLog::default(),
            audit: Audit::new(plan.shards > 1),
            clean: CleanDatabases::default(),
            power: PowerFailures::new(plan.request.seed),
            is_tolerated: true,
            has_lost_majority: false,
            has_forgotten: false,
            has_lost_acknowledged: false,
            has_damaged_snapshot: false,
            has_wrong_replay: false,
            has_seen_difference: false,
            has_confirmed_error: false,
            has_timestamps: false,
            last_takeover: None,
            served_us: 0,
            activities: vec![Activity::Busy; plan.partitions],
        }
    }

    /// Whether the simulator has given its clean databases a cause to differ.
    pub fn may_differ(&self) -> bool {
        self.has_wrong_replay || !self.log.must_agree()
    }

    /// A check has found a difference, and no earlier one has vouched for the wrong databases.
    pub fn knows_error(&self) -> bool {
        self.has_seen_difference && !self.has_confirmed_error
    }

    /// From now on, committed logs may be lost, and a second lineage may arise.
    pub fn exceed_tolerance(&mut self) {
        self.is_tolerated = false;
        self.log.allow_second_lineage();
        self.audit.give_up();
    }
}

impl Context {
    pub fn now(&self) -> u64 {
        self.schedule.now
    }

    pub fn shard(&mut self) -> &mut Shard {
        &mut self.shards[self.here.shard]
    }

    pub fn count(&mut self, event: Count) {
        self.coverage.count(event);
    }

    pub fn count_if(&mut self, has_occurred: bool, event: Count) {
        self.coverage.count_if(has_occurred, event);
    }

    /// Records that a check was skipped, or has accepted less than usual.
    pub fn exempt(&self, exemption: Exemption) {
        self.exemptions.set(self.exemptions().with(exemption));
    }

    /// Returns `applies`. Call it last in a condition, so that it counts only if it was needed.
    pub fn exempt_if(&self, applies: bool, exemption: Exemption) -> bool {
        if applies {
            self.exempt(exemption);
        }
        applies
    }

    pub fn exemptions(&self) -> Set<Exemption> {
        self.exemptions.get()
    }

    /// Records that `phase` ends now.
    pub fn settled(&mut self, phase: Phase, began_us: u64) {
        self.settling.record(phase, (self.now() - began_us) / 1_000);
    }

    /// Whether a callback fails or is late this time.
    pub fn host_fails(&mut self, permille: u64) -> bool {
        self.is_noisy && self.plan.has(Feature::FaultyHosts) && self.random.chance(permille)
    }

    /// The average time to apply one log, or 0 if the logs of an entry are applied together.
    pub fn log_us(&self, defects: &super::machine::Defects) -> u64 {
        defects.log_us.unwrap_or(if self.is_noisy { self.plan.log_us } else { 0 })
    }

    /// A line of the trace about the whole world.
    pub fn note(&mut self, line: impl FnOnce() -> String) {
        self.trace.world(self.schedule.now, line);
    }

    /// A line about one machine.
    pub fn tell(&mut self, machine: MachineId, line: impl FnOnce() -> String) {
        self.trace.story(self.schedule.now, machine as u16, line);
    }

    /// A line about the running process.
    pub fn story(&mut self, line: impl FnOnce() -> String) {
        self.tell(self.here.machine, line);
    }

    /// The same for a detail.
    pub fn minor(&mut self, line: impl FnOnce() -> String) {
        self.trace.minor(self.schedule.now, self.here.machine as u16, line);
    }
}
