//! Whose memory may be lost now without losing more than the shard tolerates.
//!
//! A shard keeps its promises while a majority of its current voters keep their memory. Losses beyond
//! that can lose logs by design (DESIGN "Too many lost at once"), so the fault chooser stays within.

use mako_raft::ids::{Levels, MemberId};

use crate::sim::disk::Disk;
use crate::sim::life::{Life, Pulse};
use crate::sim::plan::{Fault, Profile};
use crate::sim::schedule::LifeId;
use crate::sim::world::{Process, World};

impl World {
    /// Whether the life may crash: its memory is lost, unless its log is on disk.
    pub(in crate::sim) fn may_crash(&self, life: LifeId) -> bool {
        let disk = &self.processes[self.lives[life].process as usize].disk;
        // Who is no member on its disk is none at all, whatever it agreed to.
        // After a rescue those that run without memory may be many: who could tell them of the shard must not be away.
        let is_seen = self.plan.request.profile != Profile::Rescue || (disk.member().is_some() && self.cannot_form_anew(life));
        (self.plan.durable && is_seen) || self.may_lose(life)
    }

    /// Whether everything that the life remembers may be lost.
    pub(in crate::sim) fn may_lose(&self, id: LifeId) -> bool {
        if !self.plan.within_tolerance() {
            return true;
        }
        let life = &self.lives[id];
        if life.process >= self.plan.voters {
            return true;
        }
        // Who has only just started has not said yet what it found.
        if life.lineage.is_none() && self.processes[life.process as usize].disk.member().is_none() {
            // What it promised while the shard formed may be what keeps two lineages apart.
            return !life.took_part;
        }
        // The two runs of a process share one line to each other process, and a change from one to the other may need both
        // of them: then nobody else can be missed.
        let runs_twice = |place: &Process| place.twin.is_some() && place.current != Some(id) && place.twin != Some(id);
        if self.processes.iter().any(runs_twice) {
            return false;
        }
        let Some(leader) = self.leader_of_all() else { return false };
        let status = self.status(leader);
        // A leader that was deposed without knowing it tells of members that may be gone.
        let is_latest = self.lives.iter().filter(|other| other.pulse != Pulse::Ended).all(|other| {
            let view = other.replica.status();
            view.term <= status.term && view.commit <= status.commit
        });
        let keeping = self.remembered(id, self.lives[leader].lineage);
        // Who lacks what the others may have dropped can't be relied on any more than who is gone.
        let dropped = self.lives.iter().filter(|_| !self.plan.durable).map(|life| life.replica.status().droppable);
        let dropped = dropped.max().unwrap_or_default();
        // A member votes by what it has applied: who has not heard yet that a change is over would still ask
        // for a majority of the old members. So only those count that have.
        let agrees = |voter: &MemberId| {
            keeping.contains(voter)
                && self.lives.iter().filter(|life| life.member == Some(*voter)).all(|life| {
                    let view = life.replica.status();
                    let same = view.voter_members == status.voter_members && !view.changing_members;
                    (same && view.delivered >= dropped) || life.pulse == Pulse::Ended
                })
        };
        let kept = status.voter_members.iter().filter(|&voter| agrees(voter)).count();
        // Nobody gets a lost database back: the last one whose logs the others still have must stay.
        let is_whole = |voter: &&MemberId| {
            let keeps_it = |life: &Life| life.pulse != Pulse::Ended && self.has_complete_database(life);
            agrees(voter) && self.lives.iter().any(|life| life.member == Some(**voter) && keeps_it(life))
        };
        let keeps_all = self.plan.durable && !self.plan.hosts_save && !self.plan.hosts_persist;
        let has_a_database = keeps_all || status.voter_members.iter().any(|voter| is_whole(&voter));
        let is_shrinking = self.membership.as_ref().is_some_and(|it| it.is_shrinking());
        // A new voter may be promoted just as it is lost.
        let is_joining = self.membership.is_some() && status.learners.iter().any(|it| it.0 == life.process && !status.voters.contains(it));
        let needs_a_spare = self.waits_for_an_upgrade(id) || (is_shrinking || is_joining) && status.voter_members.len() % 2 == 1;
        let still_led = kept > status.voter_members.len() / 2 + usize::from(needs_a_spare);
        // If entries are compacted, another database must be able to take over.
        let compacts = (self.plan.faults.has(Fault::SmallLog) || self.plan.durable) && !keeps_all;
        let is_last = || compacts && self.spare_databases(leader, life.process).nth(usize::from(is_shrinking)).is_none();
        is_latest && still_led && has_a_database && !status.changing_members && self.cannot_form_anew(id) && !is_last()
    }

    /// The voters other than `without` from whose database the shard could continue. A diverged database counts, because
    /// it can be adopted. So does one that is unreachable or lags, as long as no entry that it needs may be compacted.
    fn spare_databases(&self, leader: LifeId, without: u16) -> impl Iterator<Item = u16> + '_ {
        let (status, lineage) = (self.status(leader), self.lives[leader].lineage);
        let members = self.lives.iter().filter(|life| life.lineage == lineage);
        let compacted = members.map(|life| life.replica.status().droppable.0.max(life.holdings.start)).max();
        let needed = self.checks.milestones.last_log_start(lineage).max(compacted.unwrap_or(0));
        let is_spare = move |&process: &u16| {
            let place = &self.processes[process as usize];
            let life = place.current.map(|life| &self.lives[life]);
            let member = life.map_or(place.disk.member(), |life| life.member);
            if !member.is_some_and(|it| status.voter_members.contains(&it)) || place.disk.is_damaged() {
                return false;
            }
            let is_complete = |life: &Life| life.lineage == lineage && self.has_complete_database(life);
            if self.plan.durable {
                // The process may crash at any time, so its directory must be sufficient too.
                let is_there = life.map_or(place.forgets.is_none(), is_complete);
                return is_there && self.disk_rebuilds_through(process, leader) >= Some(needed);
            }
            life.is_some_and(|life| {
                let (term, acknowledged) = life.holdings.acknowledged;
                let matched = if term == status.term.0 { acknowledged } else { 0 };
                is_complete(life) && !life.leaves() && matched.max(life.account.commit) >= needed
            })
        };
        (0..self.plan.voters).filter(move |&process| process != without).filter(is_spare)
    }

    /// While an earlier version is there nobody gets a log start. Who is lost then comes back once that one is replaced, which the
    /// shard has to be able to do without both.
    fn waits_for_an_upgrade(&self, lost: LifeId) -> bool {
        let is_old = |life: &Life| life.levels == Levels::default() && life.id != lost;
        !self.plan.durable && self.plan.faults.has(Fault::SmallLog) && self.current_lives().any(is_old)
    }

    /// Whether `process`, which is down, may come back as the member that it was without some of what it has acknowledged.
    pub(in crate::sim) fn may_forget(&self, process: u16) -> bool {
        !self.plan.within_tolerance() || self.others_have_all_of(process)
    }

    /// Whether a majority without `process` has on disk all that it has acknowledged, and nobody will ask again for a vote
    /// that it has given. Then it is no loss when a process that is down forgets.
    pub(in crate::sim) fn others_have_all_of(&self, process: u16) -> bool {
        if process >= self.plan.voters {
            return true;
        }
        let disk = &self.processes[process as usize].disk;
        let (Some(term), Some(leader)) = (disk.settled_term(), self.leader_of_all()) else { return false };
        let status = self.status(leader);
        let is_latest = self.lives.iter().filter(|life| life.pulse != Pulse::Ended).all(|life| {
            let view = life.replica.status();
            view.term <= status.term && view.commit <= status.commit
        });
        let others = (0..self.plan.voters).filter(|&other| other != process).map(|other| &self.processes[other as usize].disk);
        let is_past = others.clone().all(|other| other.remembers_term(term));
        let is_voter = |other: &Disk| other.member().is_some_and(|member| status.voter_members.contains(&member));
        let keeping = others.filter(|other| is_voter(other) && other.has_all_of(disk)).count();
        let is_kept = keeping > status.voter_members.len() / 2;
        // Compacted entries survive only in a database or a snapshot.
        let has_database = |other: u16| {
            let last_life = self.lives.iter().rev().find(|life| life.process == other);
            last_life.is_some_and(|life| self.has_complete_database(life)) || self.disk_rebuilds_through(other, leader).is_some()
        };
        let is_kept = is_kept && (0..self.plan.voters).any(|other| other != process && has_database(other));
        is_latest && is_past && is_kept && !status.changing_members && self.blank_voters() < self.plan.voters as usize / 2
    }

    /// The life that leads in the highest term, twins included.
    fn leader_of_all(&self) -> Option<LifeId> {
        let leads = |life: &&Life| life.pulse != Pulse::Ended && life.replica.status().role == "leader";
        self.lives.iter().filter(leads).max_by_key(|life| life.replica.status().term).map(|life| life.id)
    }

    /// The members of `lineage` whose memory is there when that of `lost` is gone.
    fn remembered(&self, lost: LifeId, lineage: Option<u64>) -> Vec<MemberId> {
        let is_there = |life: &&Life| life.pulse != Pulse::Ended && life.id != lost && life.lineage == lineage;
        // A process with a disk may crash at any time, which loses a seat that it has not written yet.
        let is_unwritten = |life: &Life| self.plan.has_disk(life.process) && self.processes[life.process as usize].disk.member().is_none();
        let alive = self.lives.iter().filter(is_there).filter(|life| !is_unwritten(life));
        let in_memory = alive.filter(|life| self.plan.durable || !life.leaves()).filter_map(|life| life.member);
        let down = self.processes.iter().filter(|process| self.plan.durable && process.current.is_none());
        let on_disk = down.filter(|process| process.disk.lineage() == lineage);
        in_memory.chain(on_disk.filter_map(|process| process.disk.member())).collect()
    }

    /// Whether, without `lost`, the voters that run without memory are too few to form a second shard while
    /// they can't see the first.
    fn cannot_form_anew(&self, lost: LifeId) -> bool {
        let blank = self.blank_without(Some(lost));
        if let Some(membership) = &self.membership {
            return !membership.can_bootstrap(&blank);
        }
        if self.plan.faults.has(Fault::Move) { !self.can_form(&blank) } else { blank.len() <= self.plan.voters as usize / 2 }
    }

    /// Voter processes that have no memory of a lineage.
    pub fn blank_voters(&self) -> usize {
        self.blank_without(None).len()
    }

    fn blank_without(&self, lost: Option<LifeId>) -> Vec<u16> {
        let is_blank = |voter: u16| {
            let place = &self.processes[voter as usize];
            let lives: Vec<LifeId> = [place.current, place.twin].into_iter().flatten().collect();
            let left: Vec<&LifeId> = lives.iter().filter(|&&life| Some(life) != lost).collect();
            left.iter().any(|&&life| self.lives[life].member.is_none())
                || (left.is_empty() && place.disk.member().is_none())
        };
        (0..self.plan.voters).filter(|&voter| is_blank(voter)).collect()
    }
}
