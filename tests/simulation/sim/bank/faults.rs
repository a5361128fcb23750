//! Chooses the faults. Many are aimed: they bring a situation about, and strike the process in it.

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::Role;

use super::backup::Backup;
use super::cluster::{Cluster, Repair};
use super::context::Activity;
use super::coverage::Situation;
use super::maintenance::{self, crash, tolerates_crash};
use super::operator;
use super::plan::Software;
use crate::sim::invariants::checks::Checked;

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    StrikeAny,
    StrikeLeader,
    DuringTakeover,
    DuringCleanStop,
    DuringSave,
    DuringLoad,
    DuringCheck,
    Transfer,
    Shutdown,
    Refusal,
    IdlePartition,
    StalledPartition,
    Check,
    RestartShard,
    ForceNewCluster,
    Restore,
    LateStop,
    ChangeMembers,
    Upgrade,
    DuringUndo,
    FailedUndo,
    TakeoversBeforeUndo,
}

/// Each fault with its weight.
const FAULTS: [(Fault, usize); 17] = [
    (Fault::StrikeAny, 3),
    (Fault::StrikeLeader, 4),
    (Fault::DuringTakeover, 4),
    (Fault::DuringCleanStop, 3),
    (Fault::DuringSave, 4),
    (Fault::DuringLoad, 1),
    (Fault::DuringCheck, 1),
    (Fault::Transfer, 2),
    (Fault::Shutdown, 1),
    (Fault::Refusal, 1),
    (Fault::IdlePartition, 2),
    (Fault::StalledPartition, 3),
    (Fault::Check, 2),
    (Fault::RestartShard, 2),
    (Fault::ForceNewCluster, 1),
    (Fault::Restore, 2),
    (Fault::LateStop, 1),
];

/// Those that are added for a host that can undo.
const UNDO_FAULTS: [(Fault, usize); 4] = [
    (Fault::DuringUndo, 6),
    (Fault::FailedUndo, 2),
    (Fault::TakeoversBeforeUndo, 4),
    (Fault::Refusal, 3),
];

pub struct Injector<'a> {
    cluster: &'a mut Cluster,
    backup: Option<Backup>,
}

impl<'a> Injector<'a> {
    pub fn new(cluster: &'a mut Cluster) -> Self {
        Self { cluster, backup: None }
    }

    pub fn run(mut self) -> Checked {
        let faults =
            FAULTS.iter().chain(UNDO_FAULTS.iter().filter(|_| self.cluster.cx.plan.has_undo));
        let weighted: Vec<_> = faults.flat_map(|&(it, weight)| vec![it; weight]).collect();
        self.cluster.cx.has_faulty_hosts = self.within(0, 2) == 0;
        for _ in 0..self.within(4, 9) {
            self.wait_up_to(1_500_000)?;
            let (reader, source) = (self.cluster.any(), self.cluster.any());
            self.cluster.with(reader, |process, cx| process.start_read(cx));
            if self.within(0, 1) == 0 {
                let backup = self.cluster.with(source, |process, cx| Backup::take(process, cx));
                self.backup = backup.flatten().or(self.backup);
            }
            // These are in addition to the fault, which then strikes while they are under way.
            let plan = &self.cluster.cx.plan;
            for (applies, work) in [
                (plan.changes_members, Fault::ChangeMembers),
                (!plan.software.is_empty(), Fault::Upgrade),
            ] {
                if applies && self.within(0, 2) > 0 {
                    self.inject(work)?;
                    self.wait_up_to(300_000)?;
                }
            }
            let fault = self.cluster.cx.random.pick(&weighted);
            self.inject(fault)?;
        }
        self.wait_up_to(1_000_000)
    }

    pub fn inject(&mut self, fault: Fault) -> Checked {
        let any = self.cluster.any();
        let leader = self.cluster.executing().unwrap_or(any);
        self.cluster.cx.note(|| format!("{fault:?}, with p{any} or the leader p{leader}"));
        match fault {
            Fault::StrikeAny => self.strike(any),
            Fault::StrikeLeader => self.strike(leader),
            Fault::DuringTakeover => {
                self.strike(leader);
                let moment = [Situation::Election, Situation::Takeover][self.within(0, 1) as usize];
                self.strike_leader_at(moment, Situation::CrashInTakeover)?;
            }
            Fault::DuringCleanStop => {
                self.transfer(leader, self.successor(leader));
                self.strike_leader_at(Situation::Pause, Situation::CrashInStop)?;
            }
            Fault::DuringSave => {
                self.cluster.ask(any, |replica| replica.request_snapshot(false));
                self.disturb(Situation::Save)?;
            }
            Fault::DuringLoad => {
                self.strike(leader);
                self.disturb(Situation::Load)?;
            }
            Fault::DuringCheck => {
                let request = self.cluster.cx.random.next();
                self.cluster.ask(leader, |replica| replica.check(request));
                self.disturb(Situation::Hash)?;
            }
            Fault::Transfer => self.transfer(leader, any),
            Fault::Shutdown => self.shut_down(leader)?,
            Fault::Refusal => {
                self.cluster.with(leader, |process, _| process.executor.intakes.refuse_next());
            }
            Fault::IdlePartition => self.interrupt_worker(Activity::Idle),
            Fault::StalledPartition => {
                let is_untimed = self.within(0, 2) == 0;
                self.interrupt_worker(if is_untimed {
                    Activity::Untimed
                } else {
                    Activity::Stalled
                });
                self.wait_up_to(4_000_000)?;
            }
            Fault::Check => _ = operator::check_agrees(self.cluster, any, 3_000)?,
            Fault::RestartShard => self.restart_shard(),
            Fault::LateStop => {
                self.cluster.with(leader, |process, _| process.executor.stop_late());
                self.transfer(leader, self.successor(leader));
                self.wait_up_to(2_000_000)?;
            }
            Fault::DuringUndo => self.disturb_undo(leader)?,
            Fault::FailedUndo => {
                self.cluster.with(leader, |process, _| process.executor.fail_next_undo());
                self.depose(leader);
            }
            Fault::TakeoversBeforeUndo => self.replace_successor(leader)?,
            Fault::ChangeMembers => maintenance::begin_member_change(self.cluster),
            Fault::Upgrade if self.cluster.cx.roster.software(any) == Software::CURRENT => {}
            Fault::Upgrade => maintenance::upgrade(self.cluster, any),
            Fault::ForceNewCluster => operator::force_new_cluster(self.cluster, any)?,
            Fault::Restore => {
                if let Some(backup) = &self.backup {
                    operator::restore(self.cluster, backup, any)?;
                }
            }
        }
        Ok(())
    }

    fn within(&mut self, low: u64, high: u64) -> u64 {
        self.cluster.cx.random.within(low, high)
    }

    fn wait_up_to(&mut self, us: u64) -> Checked {
        let us = self.within(0, us);
        self.cluster.run_us(us)
    }

    /// Kills, freezes or isolates a process for a while.
    pub fn strike(&mut self, id: u16) {
        let ms = self.cluster.cx.random.scale(200, 2_500);
        match self.within(0, 5) {
            0..=2 if tolerates_crash(self.cluster, id) => crash(self.cluster, id),
            0 | 3 => self.cluster.freeze(id, ms),
            kind => {
                for other in self.cluster.ids().into_iter().filter(|&other| other != id) {
                    // Either one direction fails, or both.
                    let ways = self.within(0, 3);
                    if ways != 0 {
                        self.cluster.block(id, other, ms);
                    }
                    if ways != 1 {
                        self.cluster.block(other, id, ms);
                    }
                }
                if kind != 4 {
                    self.cluster.disconnect(id);
                }
            }
        }
    }

    /// Strikes a leader while the entry that it proposes at `moment` is being committed.
    fn strike_leader_at(&mut self, moment: Situation, crash: Situation) -> Checked {
        let Some(id) = self.cluster.run_to(moment, 1_500)? else { return Ok(()) };
        self.wait_up_to(2 * self.cluster.cx.plan.latency_us)?;
        let is_in_time = self
            .cluster
            .process(id)
            .is_some_and(|it| !it.host.is_executing() && it.replica.role() != Role::Follower);
        self.strike(id);
        let has_crashed = self.cluster.process(id).is_none();
        self.cluster.cx.coverage.count_if(is_in_time && has_crashed, crash);
        Ok(())
    }

    /// Something happens during a save, a load or a digest, or just after it.
    fn disturb(&mut self, job: Situation) -> Checked {
        let Some(id) = self.cluster.run_to(job, 2_500)? else { return Ok(()) };
        let plan = &self.cluster.cx.plan;
        self.wait_up_to(plan.table_us * plan.partitions as u64 * 2 / 3)?;
        let leader = self.cluster.executing().unwrap_or(id);
        match self.within(0, 9) {
            0..=2 => self.strike(id),
            3..=6 => self.strike(leader),
            7 => self.transfer(leader, id),
            8 => self.restart_shard(),
            _ => return operator::force_new_cluster(self.cluster, id),
        }
        Ok(())
    }

    /// The leader's host loses its leadership, and its process survives.
    fn depose(&mut self, leader: u16) {
        if self.within(0, 1) == 0 {
            self.cluster.with(leader, |process, _| process.executor.intakes.refuse_next());
        } else {
            let ms = self.within(1_000, 2_500);
            self.cluster.freeze(leader, ms);
        }
    }

    fn disturb_undo(&mut self, leader: u16) -> Checked {
        self.depose(leader);
        let Some(id) = self.cluster.run_to(Situation::Undo, 4_000)? else { return Ok(()) };
        let leader = self.cluster.executing().unwrap_or(id);
        match self.within(0, 7) {
            0..=2 => self.strike(id),
            3 => self.strike(leader),
            4 => self.transfer(leader, id),
            5 => _ = self.cluster.ask(id, |replica| replica.request_snapshot(false)),
            6 => _ = operator::check_agrees(self.cluster, leader, 3_000)?,
            _ => return operator::force_new_cluster(self.cluster, id),
        }
        self.cluster
            .cx
            .coverage
            .count_if(self.cluster.process(id).is_none(), Situation::CrashInUndo);
        Ok(())
    }

    /// While the leader is frozen, its successor takes over and then takes over from itself.
    fn replace_successor(&mut self, leader: u16) -> Checked {
        let ms = self.within(2_000, 4_000);
        self.cluster.freeze(leader, ms);
        if let Some(id) = self.cluster.run_to(Situation::Start, ms)? {
            self.wait_up_to(200_000)?;
            self.cluster.with(id, |process, _| process.executor.intakes.refuse_next());
        }
        Ok(())
    }

    fn successor(&self, leader: u16) -> u16 {
        let voters = self.cluster.cx.roster.voters();
        voters.iter().copied().find(|&id| id > leader).unwrap_or(voters[0])
    }

    fn transfer(&mut self, leader: u16, to: u16) {
        self.cluster.ask(leader, |replica| replica.set_preferred(Some(ProcessId(to))));
    }

    fn shut_down(&mut self, id: u16) -> Checked {
        if tolerates_crash(self.cluster, id) {
            self.cluster.with(id, |process, cx| process.retire(cx));
            self.wait_up_to(300_000)?;
            self.cluster.poll(10_000, |it| tolerates_crash(it, id))?;
            crash(self.cluster, id);
        }
        Ok(())
    }

    pub fn restart_shard(&mut self) {
        if self.cluster.cx.plan.durable {
            self.cluster.cx.coverage.count(Situation::ShardRestart);
            for id in self.cluster.ids() {
                crash(self.cluster, id);
            }
        }
    }

    pub fn interrupt_worker(&mut self, activity: Activity) {
        let (ms, cx) = (self.within(500, 8_000), &mut self.cluster.cx);
        let partition = cx.random.below(cx.plan.partitions);
        cx.activities[partition] = activity;
        self.cluster.repair_after(ms, Repair::ResumeWorker(partition));
    }
}
