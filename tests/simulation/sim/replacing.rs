//! Members that are replaced one by one: each is killed and comes back without memory, or with the
//! present version in place of an earlier one.

use mako_raft::ids::Levels;

use super::invariants::checks::Checked;
use super::life::Pulse;
use super::schedule::{Event, LifeId};
use super::world::World;

/// Between two looks whether the next one may go.
const LOOK_US: u64 = 100_000;
/// The shard can't do without a member for so long: it is left alone.
const PATIENCE_LOOKS: u32 = 50;
/// All processes of an earlier version are replaced by then, or stay.
const UPGRADE_US_MAX: u64 = 30_000_000;

/// Who is replaced next.
#[derive(Debug)]
pub struct Replacing {
    /// The last one first.
    processes: Vec<u16>,
    /// Looks in vain.
    waited: u32,
}

impl World {
    /// Each voter in turn, in any order. False while another round is under way.
    pub(super) fn begin_replacing(&mut self) -> bool {
        if self.replacing.is_some() {
            return false;
        }
        let mut processes: Vec<u16> = (0..self.plan.voters).collect();
        for last in (1..processes.len()).rev() {
            processes.swap(last, self.faults.random().below(last + 1));
        }
        self.trace.world(self.schedule.now, || format!("are replaced one by one: {processes:?}"));
        self.replacing = Some(Replacing { processes, waited: 0 });
        self.schedule.after(LOOK_US, Event::Replace);
        true
    }

    /// The next one goes once all are there and the shard can do without it.
    pub(super) fn replace(&mut self) {
        let Some(mut replacing) = self.replacing.take().filter(|_| self.faults.on) else { return };
        let Some(&process) = replacing.processes.last() else { return };
        let all_vote = (0..self.plan.voters).all(|voter| {
            self.processes[voter as usize].current.is_some_and(|life| self.has_seat(life))
        });
        let next = self.processes[process as usize]
            .current
            .filter(|&life| all_vote && !self.lives[life].leaves() && self.may_lose(life));
        replacing.waited += 1;
        if let Some(life) = next {
            self.lose_memory(life, "to come back without memory");
        }
        if next.is_some() || replacing.waited == PATIENCE_LOOKS {
            replacing.processes.pop();
            replacing.waited = 0;
        }
        self.replacing = Some(replacing);
        self.schedule.after(LOOK_US, Event::Replace);
    }

    pub(super) fn lose_memory(&mut self, life: LifeId, why: &str) {
        let process = self.lives[life].process;
        self.kill(life, why);
        self.processes[process as usize].disk.wipe();
        let delay = self.faults.random().scale(1_000, 1_000_000);
        self.schedule.after(delay, Event::Start(process));
    }

    /// A process of an earlier version is started again with the present one, if the shard can do without it.
    pub(super) fn upgrade_one(&mut self) -> bool {
        let is_old = |life: &LifeId| self.lives[*life].levels == Levels::default();
        let old: Vec<LifeId> = self.current_lives().map(|life| life.id).filter(is_old).collect();
        let mut may_go = old.into_iter().filter(|&life| {
            !self.lives[life].leaves()
                && self.lives[life].pulse == Pulse::Running
                && self.may_crash(life)
        });
        let Some(life) = may_go.next() else { return false };
        self.restart_with_another_release(life);
        true
    }

    /// Restarts a process with the current release.
    pub(super) fn upgrade(&mut self, life: LifeId) {
        self.processes[self.lives[life].process as usize].is_at_level_2 = false;
        self.restart_with_another_release(life);
    }

    /// The process leaves level 0, but may still be limited to level 2.
    fn restart_with_another_release(&mut self, life: LifeId) {
        let process = self.lives[life].process;
        self.processes[process as usize].is_old = false;
        self.kill(life, "to be started with the present version");
        self.schedule.after(LOOK_US, Event::Start(process));
    }

    /// After the faults: one after the other.
    pub(super) fn finish_upgrades(&mut self) -> Checked {
        let until_us = self.now() + UPGRADE_US_MAX;
        while self.processes.iter().any(|place| place.is_old) && self.now() < until_us {
            self.upgrade_one();
            self.run_until(self.now() + LOOK_US)?;
        }
        Ok(())
    }

    /// The log in memory was cut while several members were of an earlier version. None of them can be spared, and with them
    /// nobody can be given a log start: the operator has to begin anew, as the manual says.
    pub(super) fn is_stuck_between_versions(&self) -> bool {
        let is_cut = self.leader().is_some_and(|leader| self.status(leader).first_in_memory.0 > 1);
        !self.plan.durable && is_cut && self.processes.iter().any(|place| place.is_old)
    }
}
