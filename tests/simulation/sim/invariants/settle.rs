//! The end of a run: when faults stop, the shard must heal within a bound, deliver the same streams
//! everywhere, and take new logs.

use mako_raft::replica::output::Gate;

use super::checks::{Checked, Violation};
use crate::sim::life::{Ask, Pulse};
use crate::sim::plan::{Fault, Profile};
use crate::sim::schedule::LifeId;
use crate::sim::world::World;

/// Ticks (of 10 ms) from the last fault to one leader, all seats filled, and nothing undecided.
pub const SETTLE_TICKS_MAX: u64 = 3_000;
/// So many times as long where a message carries one entry: who lost its memory late catches up by no more than the shard
/// is behind what its lines take.
const ONE_BY_ONE: u64 = 4;
/// Ticks from a submission to a healthy shard to its delivery everywhere.
pub const PROBE_TICKS_MAX: u64 = 500;
/// Ticks from a goodbye to the end of its drain.
pub const DRAIN_TICKS_MAX: u64 = 500;

const TICK_US: u64 = 10_000;

impl World {
    /// The whole run: faults, healing, and perhaps an orderly end.
    pub fn run(&mut self) -> Checked {
        for (process, delay) in self.plan.start_ms.clone().into_iter().enumerate() {
            self.schedule.after(delay * 1_000, crate::sim::schedule::Event::Start(process as u16));
        }
        self.schedule.after(self.plan.fault_gap_ms * 1_000, crate::sim::schedule::Event::Fault);
        self.run_until(self.plan.faults_ms * 1_000)?;
        match self.plan.request.profile {
            Profile::Sick => self.run_with_a_sick_minority()?,
            Profile::Adoption => self.run_an_adoption()?,
            _ => {}
        }
        self.finish_rescues()?;
        assert!(self.rescue.is_none(), "the end of the faults would restart the processes that a rescue has lost");
        self.stop_faults();
        if !self.plan.within_tolerance() {
            return self.run_until(self.now() + 5_000_000);
        }
        self.finish_upgrades()?;
        self.finish_moves()?;
        self.finish_member_changes()?;
        if self.is_stuck_between_versions() || self.is_stuck_in_a_move() {
            return self.run_until(self.now() + 5_000_000);
        }
        self.wait_until_healthy()?;
        self.wait_for_compaction()?;
        self.load_on = false;
        self.wait_for("streams are equal when submissions stop", SETTLE_TICKS_MAX, World::is_settled)?;
        self.probe()?;
        self.adopt_if_needed()?;
        if self.plan.request.profile == Profile::Replaced {
            self.elect_beside_a_better_one()?;
        }
        self.leave()
    }

    pub(in crate::sim) fn wait_until_healthy(&mut self) -> Checked {
        let patience = if self.plan.faults.has(Fault::SmallMessages) { ONE_BY_ONE } else { 1 };
        self.wait_for("the shard heals when faults stop", patience * SETTLE_TICKS_MAX, World::is_healthy)
    }

    /// Runs until `done` says `Ok`, for at most so many ticks; its last objection is the violation's text.
    pub(in crate::sim) fn wait_for(&mut self, check: &'static str, ticks: u64, done: impl Fn(&World) -> Result<(), String>) -> Checked {
        let mut objection = String::new();
        for _ in 0..ticks / 5 {
            self.run_until(self.now() + 5 * TICK_US)?;
            self.check_a_database_can_be_whole()?;
            match done(self) {
                Ok(()) => return Ok(()),
                Err(text) => objection = text,
            }
        }
        Violation::new(check, format!("after {ticks} ticks {objection}"))
    }

    /// Every running process must take part. The operator has replaced those of earlier generations,
    /// and stopped those that were removed.
    fn is_healthy(&self) -> Result<(), String> {
        let mut members = (0..self.plan.processes()).filter(|&it| self.membership.as_ref().is_none_or(|table| !table.is_retired(it)));
        if let Some(process) = members.find(|&process| self.processes[process as usize].current.is_none()) {
            return Err(format!("p{process} is not started"));
        }
        if let Some(process) = self.processes.iter().position(|process| process.twin.is_some()) {
            return Err(format!("p{process} runs twice"));
        }
        if let Some(life) = self.lives.iter().find(|life| life.leaving && life.pulse != Pulse::Ended) {
            return Err(format!("p{} is still leaving", life.process));
        }
        if let Some(life) = self.current_lives().find(|life| life.replica.status().role == "superseded") {
            return Err(format!("p{} gave way to a later generation and was not started again", life.process));
        }
        self.current_lives().try_for_each(|life| self.has_cause_for_reports(life))?;
        let wanted: Vec<LifeId> = self.current_lives().map(|life| life.id).collect();
        let leaders: Vec<LifeId> =
            wanted.iter().copied().filter(|&life| self.status(life).role == "leader").collect();
        let &[leader] = &leaders[..] else { return Err(format!("{} lives lead", leaders.len())) };
        if !self.lives[leader].account.announced {
            return Err("leadership is not announced".into());
        }
        if self.lives[leader].gate != Gate::Open {
            return Err(format!("the leader's gate is {:?}", self.lives[leader].gate));
        }
        let status = self.status(leader);
        for &id in &wanted {
            let process = self.lives[id].process;
            let view = self.status(id);
            if view.lineage != status.lineage {
                return Err(format!("p{process} is in lineage {:x?}", view.lineage));
            }
            if view.leader != status.leader {
                return Err(format!("p{process} takes {:?} for the leader", view.leader));
            }
            if !self.has_seat(id) {
                return Err(format!("p{process} has no seat: {:?} vote, {:?} learn", view.voters, view.learners));
            }
        }
        self.preferred_leads(leader)
    }

    /// This very run votes, or learns where its process does no more than that.
    pub fn has_seat(&self, id: LifeId) -> bool {
        let view = self.status(id);
        let votes = view.member.is_some_and(|member| view.voter_members.contains(&member));
        votes == (self.lives[id].process < self.plan.voters) && view.member.is_some()
    }

    /// The preferred process leads, where nobody changed the preference and its run lost nothing.
    fn preferred_leads(&self, leader: LifeId) -> Result<(), String> {
        let Some(preferred) = self.plan.preferred.filter(|_| !self.preference_changed) else { return Ok(()) };
        let Some(life) = self.processes[preferred.0 as usize].current else { return Ok(()) };
        let status = self.status(life);
        // `is_healthy` has found a cause for each of these reports.
        let excused = status.lost_accepted || status.is_witness || self.must_reload(life);
        if self.lives[leader].process != preferred.0 && !excused && !self.sought {
            return Err(format!("p{} leads and not p{}", self.lives[leader].process, preferred.0));
        }
        Ok(())
    }

    pub(super) fn is_settled(&self) -> Result<(), String> {
        self.is_equal()?;
        self.current_lives().try_for_each(|life| self.has_recovered(life.id))
    }

    fn is_equal(&self) -> Result<(), String> {
        self.is_healthy()?;
        for life in self.current_lives() {
            if life.account.undecided_in_all() > 0 || life.account.queued_in_all() > 0 {
                let (logs, bytes) = (life.account.undecided_in_all(), life.account.queued_in_all());
                return Err(format!("p{}: {logs} logs, {bytes} queued bytes undecided", life.process));
            }
            // `has_recovered` decides whether it may remain a witness.
            if self.may_be_witness(life) && life.replica.status().is_witness {
                continue;
            }
            let lineage = life.lineage.ok_or("a healthy life has a lineage")?;
            for partition in 0..life.workers.len() {
                let (here, all) = (life.account.slots(partition), self.checks.stream_len(lineage, partition));
                if here != all || life.workers[partition].told.0 != all {
                    let told = life.workers[partition].told;
                    return Err(format!("p{}: partition {partition}: {here} ({told}) of {all} slots", life.process));
                }
            }
        }
        Ok(())
    }

    /// New logs are committed and delivered everywhere.
    fn probe(&mut self) -> Checked {
        let Some(leader) = self.leader() else {
            return Violation::new("a healthy shard has a leader", "nobody leads".into());
        };
        // A former leader that is elected meanwhile also submits the batches that it still holds.
        let accepted_in_all = |world: &World| world.lives.iter().map(|life| life.account.totals()[0]).sum::<u64>();
        let (before, accepted_before) = (self.checks.delivered(), accepted_in_all(self));
        let partitions = self.plan.partitions as usize;
        for partition in 0..partitions {
            let lengths = [40, self.plan.load.fragment_bytes * 3, 0];
            let accepted = self.lives[leader].accept_lengths(partition, self.plan.load.fragment_bytes, &lengths);
            if accepted != 3 {
                return Violation::new("a healthy shard accepts logs", format!("{:?}", self.lives[leader].gate));
            }
        }
        self.plan_turn(leader);
        self.wait_for("a healthy shard commits new logs", PROBE_TICKS_MAX, World::is_equal)?;
        let delivered = self.checks.delivered() - before;
        let accepted = accepted_in_all(self) - accepted_before;
        if delivered != accepted || delivered < 3 * partitions as u64 {
            return Violation::new("a healthy shard loses nothing", format!("{delivered} of {accepted} logs"));
        }
        Ok(())
    }

    /// Everybody says goodbye, one after the other, with submissions going on; each drain ends.
    fn leave(&mut self) -> Checked {
        self.load_on = true;
        self.run_until(self.now() + 200_000)?;
        let mut lives: Vec<LifeId> = self.current_lives().map(|life| life.id).collect();
        while !lives.is_empty() {
            let next = self.random.below(lives.len());
            let life = lives.swap_remove(next);
            self.ask(life, Ask::Goodbye);
            let pause = self.random.scale(100, 300_000);
            self.run_until(self.now() + pause)?;
        }
        self.wait_for("drains end", DRAIN_TICKS_MAX, World::drains_are_over)?;
        for life in self.current_lives().map(|life| life.id).collect::<Vec<_>>() {
            self.ask(life, Ask::Abandon);
        }
        self.run_until(self.now() + 100_000)?;
        for life in self.current_lives() {
            if life.intake_logs() > 0 {
                let text = format!("p{}: {} logs in its intakes", life.process, life.intake_logs());
                return Violation::new("after the drain nothing waits to be proposed", text);
            }
            // Its proposals were decided while it followed the leader, and the rest was abandoned.
            if life.account.undecided_in_all() > 0 && self.leader().is_some() && self.is_stranded(life) {
                let text = format!("p{}: {} logs", life.process, life.account.undecided_in_all());
                return Violation::new("after the drain a follower has no undecided log", text);
            }
        }
        Ok(())
    }

    fn drains_are_over(&self) -> Result<(), String> {
        for life in self.current_lives() {
            let undecided = life.account.undecided_in_all();
            if undecided > 0 && !(life.replica.drain_is_hopeless() && self.is_stranded(life)) {
                return Err(format!("p{}: {undecided} logs are undecided and there is hope", life.process));
            }
        }
        Ok(())
    }
}
