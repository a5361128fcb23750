//! A shard whose files change while it runs: it grows and shrinks, and its processes get the new files one after the other.

use mako_raft::ids::ProcessId;
use mako_raft::replica::{FormerMembers, ReplicaConfig};

use super::invariants::checks::{Checked, Violation};
use super::life::{Ask, Life};
use super::plan::{Fault, VOTERS_MAX};
use super::schedule::{Event, LifeId};
use super::world::World;

/// Between two looks at what the operator can do next.
const LOOK_US: u64 = 100_000;
/// A host that does not get another's database within so many looks has to be started anew itself.
const PATIENCE_LOOKS: u32 = 50;
/// Without faults a move is over by then.
const MOVE_US_MAX: u64 = 60_000_000;
/// No shard shrinks below so many voters.
const VOTERS_MIN: u16 = 3;

/// How many processes the files name, after each change.
#[derive(Debug)]
pub struct FileHistory(Vec<u16>);

impl FileHistory {
    /// The files that the shard begins with.
    pub fn new(voters: u16) -> Self {
        Self(vec![voters])
    }

    /// Whether one change has added voters, and another has removed some.
    pub fn has_grown_and_shrunk(&self) -> bool {
        self.0.windows(2).any(|it| it[0] < it[1]) && self.0.windows(2).any(|it| it[0] > it[1])
    }

    /// The number of voters in the latest files.
    pub fn voters(&self) -> u16 {
        self.0[self.0.len() - 1]
    }

    /// With these files a process knows so many others.
    fn known(&self, edition: usize) -> u16 {
        self.0[edition].max(self.0[edition.saturating_sub(1)])
    }
}

/// A change under way.
#[derive(Debug)]
pub struct Moving {
    /// Who has the former files, the next one last.
    left: Vec<u16>,
    /// The last of five goes before the leader has taken it out.
    is_rash: bool,
    /// Looks in vain for the next step.
    waited: u32,
}

impl World {
    /// The next files have another number of processes, or the same ones elsewhere. False while the last change is under way.
    pub(super) fn begin_moving(&mut self) -> bool {
        let before = self.voters_by_files();
        if self.moving.is_some() || before != self.plan.voters {
            return false;
        }
        let random = self.faults.random();
        let after = random.within(u64::from(VOTERS_MIN), u64::from(VOTERS_MAX)) as u16;
        let (is_hasty, is_rash) = (random.chance(300), random.chance(300));
        let mut left: Vec<u16> = (0..before.min(after)).collect();
        for last in (1..left.len()).rev() {
            left.swap(last, random.below(last + 1));
        }
        self.trace.world(self.schedule.now, || {
            format!("the files change from {before} to {after} processes; they go to {left:?}, the last one first")
        });
        self.files.0.push(after);
        if after > before && is_hasty {
            self.start_new_ones();
        }
        self.moving = Some(Moving { left, is_rash, waited: 0 });
        self.schedule.after(LOOK_US, Event::Move);
        true
    }

    /// As the present files say.
    fn voters_by_files(&self) -> u16 {
        self.files.0[self.files.0.len() - 1]
    }

    /// The operator's next step, once the shard is whole.
    pub(super) fn move_on(&mut self) -> Checked {
        let Some(mut moving) = self.moving.take() else { return Ok(()) };
        let after = self.voters_by_files();
        if let Some(&process) = moving.left.last() {
            moving.waited += 1;
            if (self.all_have_databases() || moving.waited > PATIENCE_LOOKS)
                && self.gives_new_files(process)
            {
                moving.left.pop();
                moving.waited = 0;
            }
        } else if after > self.plan.voters {
            self.start_new_ones();
        }
        if after < self.plan.voters {
            self.end_who_goes(&moving);
        }
        if !moving.left.is_empty() || after != self.plan.voters {
            self.moving = Some(moving);
            self.schedule.after(LOOK_US, Event::Move);
        }
        Ok(())
    }

    /// Restarts `process` with the new files, if the shard can do without it for so long.
    fn gives_new_files(&mut self, process: u16) -> bool {
        let stay = self.voters_by_files().min(self.files.0[self.files.0.len() - 2]);
        // It returns with the new files, so it cannot bootstrap with processes that have the old ones.
        let edition = std::mem::replace(
            &mut self.processes[process as usize].edition,
            self.files.0.len() - 1,
        );
        let votes = |voter: u16| {
            self.processes[voter as usize].current.is_some_and(|life| self.has_seat(life))
        };
        let life = self.processes[process as usize].current;
        let is_free = life.is_some_and(|life| !self.lives[life].leaves() && self.may_crash(life));
        if !is_free || !(0..stay).all(votes) {
            self.processes[process as usize].edition = edition;
            return false;
        }
        self.processes[process as usize].is_old = false;
        life.into_iter().for_each(|life| self.kill(life, "to be started with the new files"));
        let delay = self.faults.random().scale(1_000, 1_000_000);
        self.schedule.after(delay, Event::Start(process));
        true
    }

    /// A host that starts without its memory gets the database of a follower, where the log was cut.
    fn all_have_databases(&self) -> bool {
        self.plan.durable || self.current_lives().all(|life| self.has_complete_database(life))
    }

    fn start_new_ones(&mut self) {
        let (before, edition) = (self.plan.voters, self.files.0.len() - 1);
        self.plan.voters = self.voters_by_files();
        for process in before..self.plan.voters {
            self.processes[process as usize].edition = edition;
            self.processes[process as usize].disk.wipe();
            let delay = self.faults.random().scale(1_000, 1_000_000);
            self.schedule.after(delay, Event::Start(process));
        }
    }

    /// The last process is ended when it is no member any more, or before.
    fn end_who_goes(&mut self, moving: &Moving) {
        let after = self.voters_by_files();
        let Some(leader) = self.leader() else { return };
        let status = self.status(leader);
        let is_member = |process: u16| {
            status.voters.iter().chain(&status.learners).any(|member| member.0 == process)
        };
        let all_have_files = moving.left.is_empty();
        if all_have_files && self.lives[leader].process >= after {
            // The guide's step for this case.
            let successor = self.faults.random().below(usize::from(after)) as u16;
            self.preference_changed = true;
            return self.ask(leader, Ask::Prefer(Some(successor)));
        }
        for process in after..self.plan.voters {
            let Some(life) = self.processes[process as usize].current else { continue };
            let is_out =
                self.lives[leader].edition + 1 == self.files.0.len() && !is_member(process);
            let is_early = moving.is_rash
                && process + 1 == VOTERS_MAX
                && self.may_lose(life)
                && self.may_crash(life);
            // The operator takes a while.
            if (is_out && self.faults.random().chance(200)) || is_early {
                self.kill(life, "not in the files any more");
            }
        }
        let are_over = (after..self.plan.voters)
            .all(|process| self.processes[process as usize].current.is_none());
        if are_over
            && all_have_files
            && !(after..self.plan.voters).any(is_member)
            && !status.changing_members
        {
            self.plan.voters = after;
        }
    }

    /// The leader removes a member that its files no longer name.
    pub(super) fn check_removal(&self, leader: LifeId) -> Checked {
        let (life, connected) = (&self.lives[leader], self.status(leader).connected);
        let is_away = |&process: &u16| {
            process != life.process
                && !connected.contains(&ProcessId(process))
                && !life.down_after_tick.contains(&process)
        };
        match (0..self.files.0[life.edition]).find(is_away) {
            Some(away) => Violation::new(
                "a member is removed only while all that remain are connected",
                format!("p{away} is not"),
            ),
            None => Ok(()),
        }
    }

    /// After the faults: the operator goes on until all have the new files.
    pub(super) fn finish_moves(&mut self) -> Checked {
        self.wait_for_move()?;
        // Without spilling, the entries that arrive during a load may never fit, as the warning says.
        let cannot_spill = self.plan.hosts_save && self.plan.host.spill_bytes == 0;
        let lacks_database = self.moving.is_some() && !self.all_have_databases();
        if cannot_spill && lacks_database && !self.is_stuck_in_a_move() {
            self.load_on = false;
            self.wait_for_move()?;
            self.load_on = true;
        }
        if self.upgrade_blocking_processes()? {
            self.wait_for_move()?;
        }
        match &self.moving {
            Some(moving) if !self.is_stuck_in_a_move() => {
                let leader = self.leader().map(|leader| self.status(leader));
                Violation::new(
                    "a move comes to its end",
                    format!("{moving:?} of {:?}: {leader:?}", self.files),
                )
            }
            _ => Ok(()),
        }
    }

    /// Whether `life` runs an earlier release, with which the move cannot end.
    fn blocks_the_move(&self, life: &Life) -> bool {
        // It was added to a shard that had reached a level that it lacks.
        let is_refused = life.edition > 0
            && self.current_lives().any(|other| !life.levels.contains(other.level))
            && self.status(life.id).member.is_none();
        // At level 2 only followers are snapshot sources, and all their snapshots may be damaged.
        let lacks_source = self.moving.is_some()
            && self.plan.faults.has(Fault::SnapshotDamage)
            && self.processes[life.process as usize].is_at_level_2
            && self.has_no_spare_database();
        is_refused || lacks_source
    }

    /// Upgrades those processes one at a time. Returns whether there were any.
    fn upgrade_blocking_processes(&mut self) -> Result<bool, Violation> {
        if self.is_stuck_in_a_move() || self.is_stuck_between_versions() {
            return Ok(false);
        }
        let blocking = self.current_lives().filter(|life| self.blocks_the_move(life));
        let mut left: Vec<LifeId> = blocking.map(|life| life.id).collect();
        let (has_any, until_us) = (!left.is_empty(), self.now() + MOVE_US_MAX);
        while !left.is_empty() && self.now() < until_us {
            if let Some(next) = left.iter().position(|&life| self.may_crash(life)) {
                self.upgrade(left.swap_remove(next));
            }
            self.run_until(self.now() + LOOK_US)?;
            left.retain(|&life| self.is_alive(life));
        }
        Ok(has_any)
    }

    fn wait_for_move(&mut self) -> Checked {
        let until_us = self.now() + MOVE_US_MAX;
        while self.moving.is_some() && self.now() < until_us {
            self.run_until(self.now() + LOOK_US)?;
        }
        Ok(())
    }

    /// Who votes by the files of `process`.
    pub(super) fn with_files(&self, process: u16, config: ReplicaConfig) -> ReplicaConfig {
        let edition = self.processes[process as usize].edition;
        let Some(former) = edition.checked_sub(1) else { return config };
        let voters = |edition: usize| (0..self.files.0[edition]).map(ProcessId).collect();
        let former = FormerMembers { voters: voters(former), learners: Vec::new() };
        ReplicaConfig { voters: voters(edition), former: Some(former), ..config }
    }

    /// What the greeting finds: the files of one are those of the other or follow them, and each has the other in them.
    pub(super) fn are_of_one_shard(&self, a: LifeId, b: LifeId) -> bool {
        let knows = |one: &Life, other: &Life| {
            one.edition == 0 && self.files.0.len() == 1
                || other.process < self.files.known(one.edition)
        };
        let (a, b) = (&self.lives[a], &self.lives[b]);
        a.edition.abs_diff(b.edition) <= 1 && knows(a, b) && knows(b, a)
    }

    /// Whether these processes, which know of no shard, are enough for a new one.
    pub(super) fn can_form(&self, blank: &[u16]) -> bool {
        let edition = |process: u16| self.processes[process as usize].edition;
        // Where numbers change, a process forms with all of both files, or not at all.
        let is_changed = |&process: &u16| {
            let edition = edition(process);
            edition > 0 && self.files.0[edition - 1] != self.files.0[edition]
        };
        let others: Vec<u16> =
            blank.iter().copied().filter(|process| !is_changed(process)).collect();
        let majority_forms = others.iter().any(|&process| {
            let voters = self.files.0[edition(process)];
            others.iter().filter(|&&other| other < voters).count() > usize::from(voters / 2)
        });
        majority_forms || blank.len() == self.processes.len()
    }

    fn has_no_spare_database(&self) -> bool {
        let survives = self.leader().and_then(|leader| self.status(leader).survives);
        survives.is_some_and(|survives| survives.databases == 0)
    }

    /// Only the leader's database is complete, the log was cut, and followers alone save theirs: the operator can't restart the
    /// leader any more.
    pub(super) fn is_stuck_in_a_move(&self) -> bool {
        let is_sound = |life: &&Life| {
            !self.may_be_witness(life) && !self.may_be_speculative(life) && !life.account.announced
        };
        let has_spare = self.current_lives().filter(is_sound).any(|life| self.has_seat(life.id));
        self.moving.is_some() && !self.plan.durable && self.has_no_spare_database() && !has_spare
    }
}
