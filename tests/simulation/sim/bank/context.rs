//! What all processes of a run share.

use mako_raft::replica::output::Severity;

use super::audit::{Audit, DATABASES_ARE_EQUAL};
use super::coverage::{Coverage, Situation};
use super::database::TransactionId;
use super::plan::Plan;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::random::Random;
use crate::sim::schedule::Schedule;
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

pub struct Context {
    pub plan: Plan,
    pub schedule: Schedule,
    pub random: Random,
    pub trace: Trace,
    pub audit: Audit,
    pub coverage: Coverage,
    /// By partition.
    pub activities: Vec<Activity>,
    /// Callbacks sometimes return late or fail.
    pub has_faulty_hosts: bool,
    pub has_planted_bug: bool,
    pub ticks: u64,
    /// The entry of the newest takeover, and the number of transactions executed before it.
    pub last_takeover: Option<(u64, TransactionId)>,
}

impl Context {
    pub fn new(plan: Plan, detail: Detail) -> Self {
        let mut trace = Trace::new(detail);
        trace.world(0, || format!("{plan:?}"));
        Self {
            schedule: Schedule::default(),
            random: Random::new(plan.seed),
            trace,
            audit: Audit::default(),
            coverage: Coverage::default(),
            activities: vec![Activity::Busy; plan.partitions],
            has_faulty_hosts: false,
            has_planted_bug: plan.bug.is_some(),
            ticks: 0,
            last_takeover: None,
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

    pub fn host_fails(&mut self, permille: u64) -> bool {
        self.has_faulty_hosts && self.random.chance(permille)
    }

    /// A rebuild would otherwise hide a difference that an unattended check has found.
    pub fn observe_notice(&mut self, severity: Severity, text: &str) -> Checked {
        if severity == Severity::Error && text.contains("differ") && !self.has_planted_bug {
            return Violation::new(DATABASES_ARE_EQUAL, text.into());
        }
        if severity == Severity::Error && text.contains("a log has timestamp") {
            return Violation::new("a host is started above all timestamps", text.into());
        }
        self.coverage.count_if(text.starts_with("giving up the database"), Situation::Overflow);
        self.coverage.count_if(text.starts_with("adopted this database"), Situation::Adoption);
        self.coverage.count_if(text.starts_with("dropping the unack"), Situation::LateStop);
        self.count_takeover(text);
        Ok(())
    }

    /// Counts a takeover when the first replica logs it.
    fn count_takeover(&mut self, text: &str) {
        let rest = text.strip_prefix("takeover at entry ");
        let Some(index) = rest.and_then(|it| it.split(':').next()?.parse().ok()) else { return };
        if self.last_takeover.is_none_or(|(last, _)| last < index) {
            let executed = self.audit.executed();
            let last = self.last_takeover.replace((index, executed));
            let is_in_a_row = last.is_some_and(|(_, before)| before == executed);
            self.coverage.count(Situation::Takeover);
            self.coverage.count_if(is_in_a_row, Situation::TakeoverInARow);
        }
    }
}
