//! The one judgement of this replica's disk, and its memory of the disks of the others.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Time};
use crate::replica::output::Severity;
use crate::types::disk::{DiskReadings, DiskReport, DiskState, Probes, PROBE_INTERVAL_MS};

/// A write that takes this long hangs. A loaded disk can pause for a second or two.
const HUNG_MS: u64 = 3_000;
/// A probe is slow if it takes at least this long, and this many times as long as another voter's.
const SLOW_US: u64 = 20_000;
const SLOW_RATIO: u64 = 5;
/// The disk is slow after this many slow probes in a row.
const SLOW_PROBES: u32 = 5;
/// A shortage that lasts this long is more than the wait for a routine compaction.
const OVERDUE_MS: u64 = 3_000;
/// A leader gives way once it has taken no logs and expected no compaction for this long, to voters
/// that have taken logs for as long. Replicas that share a disk notice its faults within this time
/// of each other.
const FAILING_MS: u64 = 5_000;
/// A leader that still serves does not hand over to a voter whose disk had a fault so recently.
const SHUNNED_MS: u64 = 60_000;
/// A failed operation counts for this long, which outlasts the wait before a failed save is repeated.
const FAILURE_MS: u64 = 12_000;

/// What one tick has found.
pub struct Observation<'a> {
    pub now: Time,
    /// Counted in ticks, so that a pause of the process is not blamed on the disk.
    pub elapsed_ms: u64,
    /// How long a write of the Raft log has held this member up.
    pub stalled_ms: u64,
    pub is_short_of_space: bool,
    /// The snapshot that may end the shortage is under way.
    pub expects_compaction: bool,
    /// A snapshot is being written, which slows any disk.
    pub is_writing_snapshot: bool,
    /// The other voters that are connected, with their reports if their release sends any.
    pub voters: &'a [(ProcessId, Option<DiskReport>)],
    /// The number of voters that a commit needs.
    pub quorum: usize,
}

#[derive(Debug)]
pub struct Judgement {
    me: ProcessId,
    probes: Option<Probes>,
    is_damaged: bool,
    /// The failed operations so far, and how much longer the last one counts.
    failures: u64,
    failure_ms: u64,
    /// The probes that have been judged, and the time since the last one.
    probe_count: u64,
    silent_ms: u64,
    recent_us: [Option<u64>; 2],
    slow_probes: u32,
    state: DiskState,
    lasted_ms: u64,
    /// The part of that time since a compaction was last expected.
    unhelped_ms: u64,
    /// The state that the operator was last told.
    logged: DiskState,
    /// When each disk, including this one, was last slow, hung or short of space.
    faults: BTreeMap<ProcessId, Time>,
    successors: Vec<ProcessId>,
}

impl Judgement {
    pub fn new(me: ProcessId) -> Self {
        Self {
            me,
            probes: None,
            is_damaged: false,
            failures: 0,
            failure_ms: 0,
            probe_count: 0,
            silent_ms: 0,
            recent_us: [None; 2],
            slow_probes: 0,
            state: DiskState::Healthy,
            lasted_ms: 0,
            unhelped_ms: 0,
            logged: DiskState::Healthy,
            faults: BTreeMap::new(),
            successors: Vec::new(),
        }
    }

    pub fn set_readings(&mut self, readings: &DiskReadings) {
        (self.probes, self.is_damaged) = (readings.probes, readings.is_damaged);
        if std::mem::replace(&mut self.failures, readings.failures) < readings.failures {
            self.failure_ms = FAILURE_MS;
        }
    }

    /// Returns a message for the log if the state has changed.
    pub fn tick(&mut self, seen: &Observation<'_>) -> Option<(Severity, String)> {
        self.judge_probes(seen);
        self.failure_ms = self.failure_ms.saturating_sub(seen.elapsed_ms);
        let is_hung = self.silent_ms >= PROBE_INTERVAL_MS + HUNG_MS || seen.stalled_ms >= HUNG_MS;
        let state = match () {
            _ if is_hung => DiskState::Hung,
            _ if seen.is_short_of_space => DiskState::ShortOfSpace,
            _ if self.is_damaged() => DiskState::Damaged,
            _ if self.slow_probes >= SLOW_PROBES => DiskState::Slow,
            _ => DiskState::Healthy,
        };
        self.lasted_ms = if state == self.state { self.lasted_ms + seen.elapsed_ms } else { 0 };
        let is_helped = state == DiskState::ShortOfSpace && seen.expects_compaction;
        self.unhelped_ms =
            if is_helped { 0 } else { self.lasted_ms.min(self.unhelped_ms + seen.elapsed_ms) };
        self.state = state;
        let peers = seen.voters.iter().filter_map(|&(process, its)| Some((process, its?.state)));
        for (process, state) in peers.chain([(self.me, state)]) {
            if state == DiskState::Slow || !state.takes_logs() {
                self.faults.insert(process, seen.now);
            }
        }
        self.faults.retain(|_, at| seen.now.millis_since(*at) < SHUNNED_MS);
        self.successors = self.find_successors(seen);
        self.take_message()
    }

    fn judge_probes(&mut self, seen: &Observation<'_>) {
        let Some(Probes { count, last_us }) = self.probes else { return };
        if std::mem::replace(&mut self.probe_count, count) == count {
            self.silent_ms += seen.elapsed_ms;
            return;
        }
        (self.silent_ms, self.recent_us) = (0, [self.recent_us[1], last_us]);
        let quickest_us = seen.voters.iter().filter_map(|(_, its)| its.as_ref()?.sync_us).min();
        let is_slow = last_us
            .zip(quickest_us)
            .is_some_and(|(own, other)| own >= SLOW_US.max(other.saturating_mul(SLOW_RATIO)));
        if !is_slow {
            self.slow_probes = 0;
        } else if !seen.is_writing_snapshot {
            self.slow_probes = self.slow_probes.saturating_add(1);
        }
    }

    fn find_successors(&self, seen: &Observation<'_>) -> Vec<ProcessId> {
        let calm_for = |ms| {
            let has_fault =
                move |it| self.faults.get(it).is_some_and(|&at| seen.now.millis_since(at) < ms);
            seen.voters.iter().filter(move |(process, _)| !has_fault(process))
        };
        // If every commit needs this disk anyway, a transfer gains nothing.
        if self.state == DiskState::Slow && seen.voters.len() >= seen.quorum {
            let limit_us = self.report().sync_us.unwrap_or(0) / SLOW_RATIO;
            let is_quick = |its: DiskReport| its.sync_us.is_some_and(|us| us <= limit_us);
            let quick = calm_for(SHUNNED_MS).filter(|(_, its)| its.is_some_and(is_quick));
            return quick.map(|&(process, _)| process).collect();
        }
        let is_failing = !self.state.takes_logs() && self.unhelped_ms >= FAILING_MS;
        if is_failing && calm_for(FAILING_MS).count() >= seen.quorum {
            return calm_for(FAILING_MS).map(|&(process, _)| process).collect();
        }
        Vec::new()
    }

    fn take_message(&mut self) -> Option<(Severity, String)> {
        let is_routine = self.state == DiskState::ShortOfSpace && !self.is_space_overdue();
        if is_routine || std::mem::replace(&mut self.logged, self.state) == self.state {
            return None;
        }
        let text = match self.state {
            DiskState::Healthy => {
                return Some((Severity::Info, "the disk is healthy again".into()))
            }
            DiskState::Slow => format!(
                "the disk is slow: a sync takes {} ms, which is much longer than on another voter. \
                 This replica avoids leadership; check the disk of raft.data_dir",
                self.report().sync_us.unwrap_or(0) / 1_000
            ),
            DiskState::Damaged if !self.is_damaged => {
                "the disk has failed an operation, so this replica may not start again; check the \
                 disk of raft.data_dir, and the permissions of its files"
                    .into()
            }
            DiskState::Damaged => "the disk is damaged, so this replica could not start again; \
                                   check the disk of raft.data_dir, and replace the directory"
                .into(),
            DiskState::ShortOfSpace => "the disk is short of space, so this replica takes no logs \
                                        until that changes; free or add space for raft.data_dir, \
                                        without deleting any file of the log"
                .into(),
            _ => {
                "the disk does not finish its writes, so this replica no longer counts; check the \
                  disk of raft.data_dir"
                    .into()
            }
        };
        Some((Severity::Warning, text))
    }

    /// As of the last tick.
    pub fn state(&self) -> DiskState {
        self.state
    }

    pub fn report(&self) -> DiskReport {
        DiskReport { state: self.state, sync_us: self.recent_us[0].max(self.recent_us[1]) }
    }

    /// Unlike the state, this is not hidden by a more urgent fault.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged || self.failure_ms > 0
    }

    pub fn is_space_overdue(&self) -> bool {
        self.state == DiskState::ShortOfSpace && self.lasted_ms >= OVERDUE_MS
    }

    /// The voters that should lead instead of this one because of its disk.
    pub fn successors(&self) -> &[ProcessId] {
        &self.successors
    }

    /// Leadership does not move to `process` by itself, unless the leader cannot serve.
    pub fn is_shunned(&self, process: ProcessId) -> bool {
        self.faults.contains_key(&process)
    }

    /// Each such process, with the milliseconds for which that holds at least.
    pub fn shunned(&self, now: Time) -> impl Iterator<Item = (ProcessId, u64)> + '_ {
        self.faults
            .iter()
            .map(move |(&it, &at)| (it, SHUNNED_MS.saturating_sub(now.millis_since(at))))
    }

    /// The operator wants `process` to lead, so only a fault that still lasts speaks against it.
    pub fn forgive(&mut self, process: ProcessId) {
        self.faults.remove(&process);
    }
}
