//! A minority stays faulty for ever. The rest must keep committing, also through changes of
//! leadership, with bounded memory, disk space and traffic.

use mako_raft::types::snapshot::{Activity, DatabaseState};

use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::life::{Ask, Life};
use crate::sim::schedule::Event;
use crate::sim::world::World;

const STEP_US: u64 = 250_000;

/// The longest time without a commit. A leader needs six seconds to suspect its link.
const OUTAGE_US_MAX: u64 = 10_000_000;

/// The length of the steady part of a round, and the longest wait for compaction.
const STEADY_STEPS: u64 = 16;
const COMPACTION_STEPS_MAX: u64 = 160;

/// A hung save cannot be told from a slow one, so the leader waits 250 seconds for it
/// before it falls back to a replica that is not clean (docs/snapshots.md).
const HUNG_SAVE_STEPS: u64 = 1_000;

/// The transport replaces a link whose bulk connections have stalled for this long.
const REOPEN_STEPS: u64 = 12;

const READS_PER_STEP: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sickness {
    HungCallback,
    HungDisk,
    LostLargePackets,
    Deaf,
    Mute,
}

/// The faulty processes, and the progress of the others.
struct Ward {
    sick: Vec<(u16, Sickness)>,
    steps: u64,
    delivered: u64,
    delivered_at_us: u64,
    has_large_logs: bool,
}

impl Ward {
    fn is_healthy(&self, process: u16) -> bool {
        self.sick.iter().all(|&(sick, _)| sick != process)
    }
}

impl World {
    /// Afterwards the faults are removed, so that the usual checks of recovery can follow.
    pub(in crate::sim) fn run_with_a_sick_minority(&mut self) -> Checked {
        self.wait_until_healthy()?;
        let mut ward = self.infect();
        for round in 0..3 {
            if round > 0 {
                self.unseat_leader(&ward);
            }
            self.check_recovers(&mut ward)?;
            self.check_steady(&mut ward)?;
        }
        self.check_compacts(&mut ward)?;
        for &(process, sickness) in &ward.sick {
            self.set_sick(process, sickness, false);
        }
        self.network.reopen_stuck(&mut self.schedule);
        Ok(())
    }

    fn infect(&mut self) -> Ward {
        use Sickness::*;
        let leader = self.leader().map_or(0, |leader| self.lives[leader].process);
        let (plan, random) = (&self.plan, self.faults.random());
        let first =
            if random.chance(400) { leader } else { random.below(plan.voters.into()) as u16 };
        let voters = (0..plan.voters / 2).map(|nth| (first + nth) % plan.voters);
        let kinds = [HungCallback, HungCallback, LostLargePackets, Deaf, Mute, HungDisk];
        let kinds = &kinds[..kinds.len() - usize::from(!plan.durable)];
        let sick: Vec<_> = voters
            .chain(plan.voters..plan.processes())
            .map(|it| (it, random.pick(kinds)))
            .collect();
        for &(process, sickness) in &sick {
            self.set_sick(process, sickness, true);
        }
        Ward { sick, steps: 0, delivered: 0, delivered_at_us: self.now(), has_large_logs: false }
    }

    fn set_sick(&mut self, process: u16, sickness: Sickness, is_sick: bool) {
        self.trace.story(self.now(), process, || format!("{sickness:?}: {is_sick}"));
        let place = &mut self.processes[usize::from(process)];
        match sickness {
            Sickness::HungCallback => {
                let life = place.current.expect("sick processes are not restarted");
                self.lives[life].workers[0].blocked = is_sick;
                self.schedule.after(0, Event::ApplyWorker(life, 0));
            }
            Sickness::HungDisk => place.is_disk_hung = is_sick,
            Sickness::LostLargePackets => self.network.drops_large[usize::from(process)] = is_sick,
            Sickness::Deaf | Sickness::Mute => {
                for other in (0..self.plan.processes()).filter(|&other| other != process) {
                    let (from, to) = if sickness == Sickness::Deaf {
                        (other, process)
                    } else {
                        (process, other)
                    };
                    if is_sick {
                        self.network.block(from, to)
                    } else {
                        self.network.unblock(from, to, &mut self.schedule)
                    }
                }
            }
        }
    }

    /// Restarts a healthy leader that has a disk, or asks for any other leader.
    fn unseat_leader(&mut self, ward: &Ward) {
        let Some(leader) = self.leader() else { return };
        let process = self.lives[leader].process;
        if self.plan.durable && ward.is_healthy(process) && self.faults.random().chance(700) {
            self.kill(leader, "crash");
            let delay = self.faults.random().within(100_000, 1_000_000);
            return self.schedule.after(delay, Event::Start(process));
        }
        let preferred = self.faults.random().below(self.plan.voters.into()) as u16;
        self.preference_changed = true;
        self.ask(leader, Ask::Prefer(Some(preferred)));
    }

    fn healthy_lives<'a>(&'a self, ward: &'a Ward) -> impl Iterator<Item = &'a Life> {
        self.current_lives().filter(|life| ward.is_healthy(life.process))
    }

    /// Compressed logs are so small that a leader would not notice its lost large packets. The
    /// load therefore becomes incompressible once such a process has led.
    fn keep_logs_large(&mut self, ward: &mut Ward) {
        let leader = self.leader().map(|leader| usize::from(self.lives[leader].process));
        ward.has_large_logs |= leader.is_some_and(|process| self.network.drops_large[process]);
        for life in &mut self.lives {
            life.features.is_incompressible = ward.has_large_logs;
        }
    }

    /// Runs one step with read barriers on the leader. Returns whether a healthy host got a new log.
    fn step(&mut self, ward: &mut Ward) -> Result<bool, Violation> {
        for _ in 0..READS_PER_STEP {
            self.keep_logs_large(ward);
            self.leader().into_iter().for_each(|leader| self.start_read(leader));
            self.run_until(self.now() + STEP_US / READS_PER_STEP)?;
        }
        ward.steps += 1;
        if ward.steps.is_multiple_of(REOPEN_STEPS) {
            self.network.reopen_stuck(&mut self.schedule);
        }
        let limit = 2 * self.plan.limits.log_memory_bytes;
        if let Some(life) =
            self.healthy_lives(ward).find(|it| it.replica.status().log_bytes > limit)
        {
            let text = format!("p{} beside {:?}", life.process, ward.sick);
            return Violation::new("a sick member does not fill the others' memory", text);
        }
        let slots = |life: &Life| life.workers.iter().map(|worker| worker.done.0).sum();
        let delivered = self.healthy_lives(ward).map(slots).max().unwrap_or(0);
        let has_progress = delivered > ward.delivered;
        if has_progress {
            (ward.delivered, ward.delivered_at_us) = (delivered, self.now());
        } else if self.now() - ward.delivered_at_us > OUTAGE_US_MAX {
            return Violation::new(
                "the others commit beside a sick member",
                format!("{:?}", ward.sick),
            );
        }
        Ok(has_progress)
    }

    /// A healthy host leads and commits for a second.
    fn check_recovers(&mut self, ward: &mut Ward) -> Checked {
        let (until_us, mut good_steps) = (self.now() + 2 * OUTAGE_US_MAX, 0);
        while good_steps < 4 {
            let is_good =
                self.step(ward)? && self.healthy_lives(ward).any(|it| it.account.announced);
            good_steps = if is_good { good_steps + 1 } else { 0 };
            if self.now() > until_us {
                return Violation::new(
                    "a healthy replica leads beside a sick member",
                    format!("{:?}", ward.sick),
                );
            }
        }
        Ok(())
    }

    fn check_steady(&mut self, ward: &mut Ward) -> Checked {
        let (before, mut good_steps) = (self.network.sent_bytes.clone(), 0);
        for _ in 0..STEADY_STEPS {
            good_steps += u64::from(self.step(ward)?);
        }
        if good_steps < STEADY_STEPS / 2 {
            let text =
                format!("commits in {good_steps} of {STEADY_STEPS} steps beside {:?}", ward.sick);
            return Violation::new("a sick member does not slow the others down", text);
        }
        let sent = |process: u16| {
            self.network.sent_bytes[usize::from(process)] - before[usize::from(process)]
        };
        let usual = self.healthy_lives(ward).map(|life| sent(life.process)).max().unwrap_or(0);
        // A message is repeated once a second, and after each new connection, in case it was lost.
        let limit = 2 * usual + STEADY_STEPS * self.plan.limits.message_bytes;
        match ward.sick.iter().find(|&&(process, _)| sent(process) > limit) {
            Some(sick) => Violation::new(
                "a sick member is sent little",
                format!("{sick:?}: {} bytes, and {usual} to a healthy one", sent(sick.0)),
            ),
            None => Ok(()),
        }
    }

    /// A save hangs, and no healthy replica has a clean database.
    fn awaits_hung_save(&self, ward: &Ward) -> bool {
        let snapshot = |life: &Life| life.replica.status().snapshot;
        let hangs = |life: &Life| {
            (life.workers[0].blocked || self.processes[usize::from(life.process)].is_disk_hung)
                && snapshot(life).progress.iter().any(|it| it.activity == Activity::Saving)
        };
        self.current_lives().any(hangs)
            && self.healthy_lives(ward).all(|it| snapshot(it).database != DatabaseState::Clean)
    }

    /// Every healthy log on disk is compacted past its present end.
    fn check_compacts(&mut self, ward: &mut Ward) -> Checked {
        let end = self.checks.committed().map_or(0, |(_, index)| index);
        let extra_steps = if self.awaits_hung_save(ward) { HUNG_SAVE_STEPS } else { 0 };
        for _ in 0..COMPACTION_STEPS_MAX + extra_steps {
            // Without a replica that may save, no log can be compacted, whoever is sick.
            let has_source = self.healthy_lives(ward).any(|life| self.can_save(life));
            if !self.plan.durable
                || !has_source
                || self.healthy_lives(ward).all(|it| it.holdings.start > end)
            {
                return Ok(());
            }
            self.step(ward)?;
        }
        let starts: Vec<_> =
            self.healthy_lives(ward).map(|it| (it.process, it.holdings.start)).collect();
        let text = format!("logs start at {starts:?}, before entry {end}, beside {:?}", ward.sick);
        Violation::new("a sick member does not fill the others' disks", text)
    }
}
