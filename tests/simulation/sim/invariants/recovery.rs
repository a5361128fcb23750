//! After the faults stop, databases recover and logs compact, provided that a source exists.

use mako_raft::ids::Level;
use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use super::checks::Checked;
use super::settle::SETTLE_TICKS_MAX;
use crate::sim::life::{Ask, Life};
use crate::sim::plan::Profile;
use crate::sim::schedule::LifeId;
use crate::sim::world::World;

fn state(life: &Life) -> DatabaseState {
    life.replica.status().snapshot.database
}

impl World {
    /// Whether the design lets this replica save. The replicas' own count of sources is not used.
    pub(in crate::sim) fn can_save(&self, life: &Life) -> bool {
        let Some(host) = &life.host else { return false };
        match state(life) {
            DatabaseState::Clean => true,
            // Its database may differ from the log, so the design forbids it to be a source.
            DatabaseState::Speculative if life.has_stale_log => false,
            DatabaseState::Speculative if life.account.announced => {
                self.plan.host.can_pause && !host.has_stepped_down_unpaused()
            }
            DatabaseState::Speculative => self.plan.host.promise() == OnStepDown::Unknown,
            _ => false,
        }
    }

    fn has_source(&self) -> bool {
        // A host that must not see a slot twice may be ahead of every stored snapshot.
        let takes_any =
            self.plan.host.promise() == OnStepDown::Reload && self.all_know(Level::SNAPSHOTS);
        let serves = |life: &Life| {
            let stored = life.replica.status().snapshot.stored.map(|stored| stored.index.0);
            let disk = &self.processes[life.process as usize].disk;
            takes_any && stored == disk.snapshot() && stored >= Some(life.holdings.start)
        };
        self.current_lives().any(|life| self.can_save(life) || serves(life))
    }

    fn all_know(&self, level: Level) -> bool {
        self.current_lives().all(|life| life.levels.know(level))
    }

    /// Whether a follower's database is not clean, and its host allows a load.
    fn should_load(&self, life: &Life) -> bool {
        let [accepted, _, _, lost] = life.account.totals();
        // The replica's report can add to this demand, but cannot remove it.
        let is_witness = life.holdings.database.needs_load() || life.replica.status().is_witness;
        let is_unclean = is_witness || state(life) != DatabaseState::Clean;
        let should = match self.plan.host.promise() {
            OnStepDown::Unknown => is_witness && accepted == 0,
            OnStepDown::Undo => is_unclean && lost == 0,
            OnStepDown::Reload | OnStepDown::SavesAsLeader => is_unclean,
        };
        should && life.host.is_some() && !life.account.announced
    }

    /// Whether its database rules out leadership by preference.
    pub(super) fn must_reload(&self, id: LifeId) -> bool {
        let life = &self.lives[id];
        self.should_load(life) || (life.host.is_some() && state(life) == DatabaseState::Diverged)
    }

    /// Names what still has to happen to this replica's host.
    pub(super) fn has_recovered(&self, id: LifeId) -> Result<(), String> {
        let life = &self.lives[id];
        let Some(host) = &life.host else { return Ok(()) };
        if !host.is_idle() || (life.account.announced && host.holds_batch()) {
            return Err(format!("p{}: the host is paused or holds a batch", life.process));
        }
        if self.should_load(life) && self.has_source() {
            return Err(format!("p{} is {} although a source exists", life.process, state(life)));
        }
        Ok(())
    }

    /// Under load, every log on disk is compacted once more.
    pub(super) fn wait_for_compaction(&mut self) -> Checked {
        // In other profiles the bound can be too large for the load.
        if self.plan.request.profile != Profile::Snapshots || !self.plan.durable {
            return Ok(());
        }
        let before: Vec<u64> = self.processes.iter().map(|it| it.disk.compactions()).collect();
        self.wait_for("logs on disk are compacted", SETTLE_TICKS_MAX, |world| {
            let mut disks = world.processes.iter().zip(&before);
            match disks.position(|(process, &count)| process.disk.compactions() == count) {
                Some(process) if world.current_lives().any(|life| world.can_save(life)) => {
                    Err(format!("p{process} has not compacted although a source exists"))
                }
                _ => Ok(()),
            }
        })
    }

    /// If no source remains, the operator adopts the leader's database, and the others load it.
    pub(super) fn adopt_if_needed(&mut self) -> Checked {
        // A recovery can be followed by a leadership transfer, and that by a reload.
        if self.is_settled().is_err() {
            self.wait_for("databases recover", SETTLE_TICKS_MAX, World::is_settled)?;
        }
        let is_needed = |world: &World| {
            world.current_lives().any(|life| world.should_load(life))
                && !world.has_source()
                && world.all_know(Level::EPOCHS)
        };
        // The leader refuses the command while an outdated advert still offers the last entries.
        if is_needed(self) {
            self.run_until(self.now() + 100_000)?;
        }
        let Some(leader) = self.leader().filter(|_| is_needed(self)) else { return Ok(()) };
        self.ask(leader, Ask::Adopt);
        let is_repaired =
            |world: &World| match world.current_lives().find(|life| world.should_load(life)) {
                Some(life) => Err(format!("p{} is {}", life.process, state(life))),
                None => world.is_settled(),
            };
        let result =
            self.wait_for("an adoption repairs the databases", SETTLE_TICKS_MAX, is_repaired);
        let status = self.status(leader);
        if result.is_ok()
            || self.lives[leader].snapshots.may_adopt(&status)
            || status.snapshot.sources == 0
        {
            return result;
        }
        // It was refused because a snapshot exists, which is too old for a host that must not see
        // a slot twice. The status then advises a restart.
        let waiting: Vec<LifeId> = self
            .current_lives()
            .filter(|life| self.should_load(life))
            .map(|life| life.id)
            .collect();
        for life in waiting {
            let process = self.lives[life].process;
            self.lose_memory(life, "to load an older snapshot");
            self.wait_for("a restart repairs the database", SETTLE_TICKS_MAX, |world| {
                let is_back = |life: &Life| {
                    life.process == process
                        && world.has_complete_database(life)
                        && state(life) == DatabaseState::Clean
                        && world.has_seat(life.id)
                };
                world.current_lives().any(is_back).then_some(()).ok_or(format!("p{process}"))
            })?;
        }
        self.wait_for("a restart repairs the database", SETTLE_TICKS_MAX, is_repaired)
    }
}
