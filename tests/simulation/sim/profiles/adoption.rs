//! An adoption while the last clean replica is away, with its snapshot of the same entry. The
//! adopter may crash or lose its disk at any step. All clean databases must agree afterwards, and
//! no committed log may be lost.

use crate::sim::invariants::checks::Checked;
use crate::sim::invariants::settle::SETTLE_TICKS_MAX;
use crate::sim::life::Ask;
use crate::sim::schedule::{Event, LifeId};
use crate::sim::snapshot::faults::Damage;
use crate::sim::world::World;

impl World {
    pub(in crate::sim) fn run_an_adoption(&mut self) -> Checked {
        self.wait_until_healthy()?;
        self.wait_for("every log is compacted", SETTLE_TICKS_MAX, |world| {
            let is_compacted = world.processes.iter().all(|it| it.disk.compactions() > 0);
            is_compacted.then_some(()).ok_or("one is not".into())
        })?;
        self.load_on = false;
        self.run_until(self.now() + 2_000_000)?;
        let adopter = self.leader().expect("nothing has disturbed the leader");
        let followers: Vec<LifeId> =
            self.current_lives().map(|it| it.id).filter(|&it| it != adopter).collect();
        let [away, witness] = [followers[0], followers[1]].map(|life| self.lives[life].process);
        self.ask(followers[0], Ask::Snapshot);
        self.run_until(self.now() + 2_000_000)?;

        self.kill(followers[0], "away during the adoption");
        self.kill(followers[1], "crash");
        // An intact snapshot on either replica would be a source, and the adoption would be refused.
        for process in [witness, self.lives[adopter].process] {
            let disk = &mut self.processes[usize::from(process)].disk;
            disk.damage_snapshot(Damage::Zeroed, &mut self.host_random);
        }
        self.start(witness)?;
        let life = &mut self.lives[adopter];
        life.execute(0, 40);
        life.host().refuse_batch(0);
        self.run_until(self.now() + 1_000_000)?;

        self.ask(adopter, Ask::Adopt);
        let longest_us = 400_000 + 8 * self.plan.host.callback_us;
        let [return_us, fail_us] = [(); 2].map(|()| self.faults.random().within(0, longest_us));
        let stays_away = self.faults.random().chance(700);
        self.schedule.after(if stays_away { 3_000_000 } else { return_us }, Event::Start(away));
        self.run_until(self.now() + fail_us)?;
        self.fail_adopter(adopter);
        self.run_until(self.now() + 5_000_000)?;
        self.load_on = true;
        Ok(())
    }

    fn fail_adopter(&mut self, adopter: LifeId) {
        let (process, fate) = (self.lives[adopter].process, self.faults.random().below(3));
        if fate == 0 {
            return;
        }
        self.kill(adopter, if fate == 1 { "crash" } else { "crash, and its disk is lost" });
        if fate == 2 {
            self.processes[usize::from(process)].disk.wipe();
        }
        let delay = self.faults.random().scale(1_000, 2_000_000);
        self.schedule.after(delay, Event::Start(process));
    }
}
