//! Of five members the leader dies. The one with the longest log reaches only the next best, and can't
//! win: the others may wait for it, but not for ever.

use super::invariants::checks::Checked;
use super::schedule::LifeId;
use super::world::World;

/// A message is there by then.
const WAY_US: u64 = 100_000;
/// Somebody leads after so many ticks.
const ELECTION_TICKS_MAX: u64 = 1_000;

impl World {
    /// Nothing happens where the shard has no five members, or can't do without its leader.
    pub(super) fn elect_beside_a_better_one(&mut self) -> Checked {
        let Some(leader) = self.leader().filter(|&leader| self.may_lose(leader)) else {
            return Ok(());
        };
        let process_of = |life: &LifeId| self.lives[*life].process;
        let voters = self.current_lives().map(|life| life.id).filter(|&life| self.has_seat(life));
        let fit =
            voters.filter(|&life| life != leader && self.has_complete_database(&self.lives[life]));
        let fit: Vec<u16> = fit.map(|life| process_of(&life)).collect();
        let others: Vec<u16> =
            (0..self.plan.voters).filter(|&other| other != process_of(&leader)).collect();
        let (&[best, next, ..], true) = (&fit[..], others.len() == 4) else { return Ok(()) };
        let leads = process_of(&leader);
        let rest: Vec<u16> =
            others.into_iter().filter(|other| ![best, next].contains(other)).collect();

        // Two more logs: the first is committed by three, the second is at the best one only.
        rest.iter().for_each(|&other| self.network.block(leads, other));
        self.submit_one(leader)?;
        self.network.block(leads, next);
        self.submit_one(leader)?;
        rest.iter().for_each(|&other| self.part(best, other));
        self.kill(leader, "and the best of the others reaches one of them");
        self.wait_for("a majority elects a leader", ELECTION_TICKS_MAX, |world| {
            let leads = |life: LifeId| world.lives[life].account.announced;
            if world.leader().is_some_and(leads) {
                Ok(())
            } else {
                Err("nobody leads".into())
            }
        })?;

        for &other in rest.iter().chain([&next]) {
            self.network.unblock(leads, other, &mut self.schedule);
        }
        for &other in &rest {
            self.network.unblock(best, other, &mut self.schedule);
            self.network.unblock(other, best, &mut self.schedule);
        }
        self.start(leads)?;
        self.wait_until_healthy()
    }

    fn submit_one(&mut self, leader: LifeId) -> Checked {
        self.lives[leader].accept_lengths(0, self.plan.load.fragment_bytes, &[40]);
        self.plan_turn(leader);
        self.run_until(self.now() + WAY_US)
    }

    fn part(&mut self, one: u16, other: u16) {
        self.network.block(one, other);
        self.network.block(other, one);
    }
}
