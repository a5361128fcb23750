//! What all processes of a run share.

use std::collections::BTreeMap;

use mako_raft::replica::milestone::Milestone;
use mako_raft::types::cluster::ShardReport;

use super::audit::{Audit, DATABASES_ARE_EQUAL};
use super::coverage::{Coverage, Situation};
use super::database::TransactionId;
use super::plan::Plan;
use super::roster::Roster;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::random::Random;
use crate::sim::schedule::Schedule;
use crate::sim::shards::history::Part;
use crate::sim::shards::teller::Message;
use crate::sim::trace::{Detail, Trace};

/// What the worker of a partition does on the executing host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Busy,
    /// It submits its batch and makes promises.
    Idle,
    /// It keeps its batch and promises nothing, so the watermark stands still.
    Stalled,
    /// The same, but it keeps submitting logs without a timestamp.
    Untimed,
}

/// A fault of one process's host that outlasts restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Its log callback takes up to this many microseconds.
    SlowReplay(u64),
    SavesFail,
    SavesHang,
}

pub struct Context {
    pub plan: Plan,
    pub roster: Roster,
    pub schedule: Schedule,
    pub random: Random,
    pub trace: Trace,
    pub audit: Audit,
    pub coverage: Coverage,
    /// By partition.
    pub activities: Vec<Activity>,
    /// A busy worker sometimes submits a log without a timestamp.
    pub has_notes: bool,
    /// Callbacks sometimes return late or fail.
    pub has_faulty_hosts: bool,
    pub defects: BTreeMap<u16, Defect>,
    pub has_planted_bug: bool,
    /// A check has recorded a difference, and the operator has not adopted one since.
    pub has_seen_difference: bool,
    /// A host with a watermark has been announced, so the log may have timestamps.
    pub has_timestamps: bool,
    pub ticks: u64,
    /// The entry of the newest takeover, and the number of transactions executed before it.
    pub last_takeover: Option<(u64, TransactionId)>,
    /// In a cluster: what the last step has produced for the other shards and for the history.
    pub messages: Vec<Message>,
    pub report: Option<ShardReport>,
    pub parts: Vec<Part>,
}

impl Context {
    pub fn new(plan: Plan, detail: Detail) -> Self {
        let mut trace = Trace::new(detail);
        trace.world(0, || format!("{plan:?}"));
        Self {
            roster: Roster::new(&plan),
            schedule: Schedule::default(),
            random: Random::new(plan.seed),
            trace,
            audit: Audit::new(plan.place.is_some()),
            coverage: Coverage::default(),
            activities: vec![Activity::Busy; plan.partitions],
            has_notes: true,
            has_faulty_hosts: false,
            defects: BTreeMap::new(),
            has_seen_difference: false,
            has_planted_bug: plan.bug.is_some(),
            has_timestamps: false,
            ticks: 0,
            last_takeover: None,
            messages: Vec::new(),
            report: None,
            parts: Vec::new(),
            plan,
        }
    }

    pub fn note(&mut self, line: impl FnOnce() -> String) {
        self.trace.world(self.schedule.now, line);
    }

    pub fn story(&mut self, process: u16, line: impl FnOnce() -> String) {
        self.trace.story(self.schedule.now, process, line);
    }

    pub fn minor(&mut self, process: u16, line: impl FnOnce() -> String) {
        self.trace.minor(self.schedule.now, process, line);
    }

    pub fn has(&self, process: u16, defect: Defect) -> bool {
        self.defects.get(&process) == Some(&defect)
    }

    pub fn host_fails(&mut self, permille: u64) -> bool {
        self.has_faulty_hosts && self.random.chance(permille)
    }

    pub fn observe(&mut self, process: u16, milestone: Milestone) -> Checked {
        let violation = |check| Violation::new(check, format!("p{process}: {milestone:?}"));
        match milestone {
            // A rebuild would otherwise hide a difference that an unattended check has found.
            Milestone::DigestsDiffer if !self.has_planted_bug => {
                return violation(DATABASES_ARE_EQUAL)
            }
            Milestone::DifferenceRecorded => self.has_seen_difference = true,
            Milestone::TimestampDidNotRise => {
                return violation("a host is started above all timestamps")
            }
            Milestone::DatabaseGivenUp => self.coverage.count(Situation::Overflow),
            Milestone::Adopted => self.coverage.count(Situation::Adoption),
            Milestone::TransactionsDropped => self.coverage.count(Situation::LateStop),
            Milestone::Takeover(index) => self.count_takeover(index.0),
            _ => {}
        }
        Ok(())
    }

    /// Counts a takeover when the first replica applies it.
    fn count_takeover(&mut self, index: u64) {
        if self.last_takeover.is_none_or(|(last, _)| last < index) {
            let executed = self.audit.executed();
            let last = self.last_takeover.replace((index, executed));
            let is_in_a_row = last.is_some_and(|(_, before)| before == executed);
            self.coverage.count(Situation::Takeover);
            self.coverage.count_if(is_in_a_row, Situation::TakeoverInARow);
        }
    }
}
