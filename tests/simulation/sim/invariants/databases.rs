//! Where the logs are: in the databases of hosts, and in the logs of members. What a leader says
//! about further failures has to be true, and a database is given up only while there is another.

use std::collections::{BTreeMap, VecDeque};

use mako_raft::ids::MemberId;
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Status, Survives};
use mako_raft::types::snapshot::{Activity, Progress};
use raft::eraftpb::{Message, MessageType};

use super::checks::{Checked, Violation};
use super::completeness::Completeness;
use crate::sim::life::{Life, Pulse};
use crate::sim::plan::{Fault, Profile};
use crate::sim::schedule::LifeId;
use crate::sim::world::World;

/// A leader that has run for so long has heard of all that happened before.
pub(super) const TOLD_US: u64 = 3_000_000;
/// Who is silent for so long may be taken for absent: shorter than any `absent_ms`, whatever the clocks' pace.
const HEARD_US: u64 = 700_000;
/// A leader's commit index is remembered as often as that.
const MARK_US: u64 = 250_000;

/// What a member has shown of its log and its database.
#[derive(Debug, Default)]
pub struct Holdings {
    /// What has happened to its database.
    pub database: Completeness,
    /// Term and index through which it last acknowledged a leader's log.
    pub acknowledged: (u64, u64),
    /// Its host misses logs.
    pub is_witness: bool,
    /// When it last had a complete database, if its host has snapshots and so may give that up by itself.
    complete_us: Option<u64>,
    /// When it last held entries for a save or a load.
    backlog_us: Option<u64>,
    /// As a leader it lets go of its log through here.
    droppable: u64,
    /// The entry behind which its log begins.
    pub start: u64,
    /// When it started.
    started_us: u64,
    /// By process: since when it was heard without a long pause, and when last.
    heard: BTreeMap<u16, (u64, u64)>,
    /// By member: through where it last acknowledged a log to this one, as far as this one heard, and
    /// since when that has been so.
    told: BTreeMap<u64, (u64, u64)>,
    /// As a leader it knows these voters.
    voters: Vec<MemberId>,
    /// Since when it leads.
    leads_since: Option<u64>,
    /// When it ended.
    pub ended_us: Option<u64>,
    /// Its commit index as of some moments while it led, the oldest first.
    led: VecDeque<(u64, u64)>,
}

impl Holdings {
    /// Of a life that starts now.
    pub fn since(now_us: u64) -> Self {
        Self { started_us: now_us, ..Self::default() }
    }

    /// Its own log matches the shard's through here.
    fn through(&self, status: &Status) -> u64 {
        let last = if status.role == "leader" { status.last.0 } else { 0 };
        last.max(status.commit.0).max(self.acknowledged.1)
    }

    /// It needs no entries up to here from its leader: they are delivered, or in its own backlog.
    fn secured(&self, status: &Status, now_us: u64) -> u64 {
        let has_backlog = self.backlog_us.is_some_and(|at| now_us - at < HEARD_US);
        if has_backlog {
            self.through(status)
        } else {
            status.delivered.0
        }
    }

    /// A word of `process` came.
    pub fn hears(&mut self, process: u16, message: &PeerMessage, now_us: u64) {
        self.database.hears(message);
        if let Some(answer) = acknowledgement(message) {
            let told = self.told.entry(answer.from).or_insert((answer.index, now_us));
            if told.0 != answer.index {
                *told = (answer.index, now_us);
            }
        }
        let (since, last) = self.heard.entry(process).or_insert((now_us, now_us));
        *since = if now_us - *last > HEARD_US { now_us } else { *since };
        *last = now_us;
    }

    /// Whether a message of this incarnation has arrived.
    pub(super) fn has_heard(&self, life: &Life) -> bool {
        self.heard
            .get(&life.process)
            .is_some_and(|&(_, last)| last > life.holdings.started_us + HEARD_US / 2)
    }

    /// It answers the leader of a term.
    pub fn says(&mut self, message: &PeerMessage) {
        if let Some(answer) = acknowledgement(message) {
            self.acknowledge(answer.term, answer.index);
        }
    }

    /// It has the log of a term's leader through here.
    fn acknowledge(&mut self, term: u64, index: u64) {
        let (before, through) = self.acknowledged;
        self.acknowledged = (term, if term == before { through.max(index) } else { index });
    }
}

/// The answer of a member that has a leader's log through an entry.
fn acknowledgement(message: &PeerMessage) -> Option<&Message> {
    let PeerMessage::Raft(_, answer) = message else { return None };
    let is_one = answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject;
    is_one.then_some(answer)
}

/// Whether a host that had a complete database is loading a stored snapshot.
fn is_reloading(life: &Life) -> bool {
    let loads = |progress: &Progress| progress.activity == Activity::Loading;
    life.holdings.complete_us.is_some() && life.replica.status().snapshot.progress.iter().any(loads)
}

impl World {
    /// A host is told that it leads: its database has every log that any host was ever given. One that stood still may not have
    /// heard yet that its term is over.
    pub(in crate::sim) fn check_has_every_log(&self, id: LifeId) -> Checked {
        let term = self.status(id).term;
        if self.current_lives().any(|other| self.status(other.id).term > term) {
            return Ok(());
        }
        let life = &self.lives[id];
        // Losses beyond the tolerance may take committed logs with them.
        let Some(lineage) = life.lineage.filter(|_| self.plan.within_tolerance()) else {
            return Ok(());
        };
        for partition in 0..life.workers.len() {
            let (has, all) =
                (life.account.slots(partition), self.checks.stream_len(lineage, partition));
            if has != all {
                let text = format!("p{}, partition {partition}: {has} of {all} logs", life.process);
                return Violation::new("who is announced as leader has every log", text);
            }
        }
        Ok(())
    }

    /// Looks at each turn of a member what became of its database, and at a leader's own words.
    pub(in crate::sim) fn check_holdings(&mut self, id: LifeId, status: &Status) -> Checked {
        self.track_completeness(id, status);
        // These runs lose a majority on purpose, and nothing that is checked here is promised then.
        if !self.plan.within_tolerance() || self.plan.request.profile == Profile::Rescue {
            return Ok(());
        }
        if status.role == "leader" {
            // It has what it leads with, also when it is deposed.
            self.lives[id].holdings.acknowledge(status.term.0, status.last.0);
        }
        let (now, life) = (self.now(), &mut self.lives[id]);
        if life.host.is_some() && !status.is_witness {
            life.holdings.complete_us = Some(now);
        }
        let occupies_host =
            |it: &Progress| matches!(it.activity, Activity::Saving | Activity::Loading);
        if status.snapshot.backlog_entries > 0 || status.snapshot.progress.iter().any(occupies_host)
        {
            life.holdings.backlog_us = Some(now);
        }
        self.check_cut(id, status)?;
        self.check_newcomers(id, status)?;
        let becomes_witness = status.is_witness && !self.lives[id].holdings.is_witness;
        self.lives[id].holdings.is_witness = status.is_witness;
        if becomes_witness && !self.plan.durable && self.lives[id].account.has_any_log() {
            self.check_another_database(id)?;
        }
        let led = &mut self.lives[id].holdings.led;
        // Who comes back with an old copy has less than it had said.
        let is_true_to_its_word = self.plan.request.profile != Profile::OldCopy;
        let Some(survives) = status.survives.filter(|_| is_true_to_its_word) else {
            led.clear();
            return Ok(());
        };
        let is_mark = led.back().is_none_or(|&(at, _)| now - at >= MARK_US);
        if is_mark {
            led.push_back((now, status.commit.0));
        }
        while led.get(1).is_some_and(|&(at, _)| now - at >= TOLD_US) {
            led.pop_front();
        }
        let told = led.front().filter(|&&(at, _)| now - at >= TOLD_US).map(|&(_, commit)| commit);
        self.check_power_failure(id, status, told.unwrap_or(0), is_mark)?;
        told.filter(|_| is_mark)
            .map_or(Ok(()), |commit| self.check_survives(id, status, survives, commit))
    }

    /// It stood still: what it says now was true before.
    pub(in crate::sim) fn forget_what_it_led(&mut self, id: LifeId) {
        self.lives[id].holdings.led.clear();
    }

    /// A newcomer votes once the others that are heard have the log through its start. Else entries could end up nowhere while
    /// members are replaced one by one.
    fn check_newcomers(&mut self, id: LifeId, status: &Status) -> Checked {
        let now = self.now();
        let holdings = &mut self.lives[id].holdings;
        if status.role != "leader" {
            (holdings.leads_since, holdings.voters) = (None, Vec::new());
            return Ok(());
        }
        let leads_since = *holdings.leads_since.get_or_insert(now);
        if holdings.voters == status.voter_members {
            return Ok(());
        }
        let before = std::mem::replace(&mut holdings.voters, status.voter_members.clone());
        let lineage = self.lives[id].lineage;
        let life_of = |member: &MemberId| {
            let is_it = |life: &&Life| life.member == Some(*member) && life.lineage == lineage;
            self.lives.iter().rev().find(is_it)
        };
        let is_new = |member: &&MemberId| !before.is_empty() && !before.contains(member);
        for newcomer in status.voter_members.iter().filter(is_new).filter_map(life_of) {
            let Holdings { start, started_us, .. } = newcomer.holdings;
            let was_there = |since: u64| since <= started_us;
            let is_heard = |life: &&Life| {
                let heard = self.lives[id].holdings.heard.get(&life.process);
                let is_other = life.id != id && life.id != newcomer.id;
                // What an earlier incarnation of the process has sent says nothing about this one.
                let speaks = |&(since, last): &(u64, u64)| {
                    was_there(since) && now - last < HEARD_US && last >= life.holdings.started_us
                };
                // Of a process that runs twice the leader hears only one.
                let is_twin = |other: &Life| {
                    (other.process == life.process && other.id != life.id)
                        && other.holdings.ended_us.is_none_or(|ended| !was_there(ended))
                };
                let is_alone = !self.lives.iter().any(is_twin);
                let has_stayed = was_there(life.holdings.started_us);
                is_other
                    && is_alone
                    && has_stayed
                    && life.pulse == Pulse::Running
                    && heard.is_some_and(speaks)
            };
            let others = status.voter_members.iter().filter_map(life_of).filter(is_heard);
            let mut lacking = others.filter(|other| {
                let has = other.holdings.through(&other.replica.status());
                // Who is behind the cut, for all that the leader heard, needs a log start itself.
                let told =
                    other.member.and_then(|member| self.lives[id].holdings.told.get(&member.get()));
                // One that has acknowledged nothing for `absent_ms` is as good as absent, and is not
                // waited for either. Clocks go wrong by less than a fifth.
                let is_awaited = |at: u64| now - at < self.plan.timing.absent_ms * 800;
                told.is_some_and(|&(told, at)| {
                    told + 1 >= status.first_in_memory.0 && is_awaited(at)
                }) && has < start
            });
            if let Some(lacks) = lacking.next().filter(|_| was_there(leads_since)) {
                let (votes, has) =
                    (newcomer.process, lacks.holdings.through(&lacks.replica.status()));
                let text = format!(
                    "p{votes} has the log behind entry {start}, p{} through {has}",
                    lacks.process
                );
                return Violation::new("a newcomer votes once the others have what it lacks", text);
            }
        }
        Ok(())
    }

    /// A leader lets go of what a running host still needs while two others have it, its own included.
    fn check_cut(&mut self, id: LifeId, status: &Status) -> Checked {
        let before = std::mem::replace(&mut self.lives[id].holdings.droppable, status.droppable.0);
        let grows = status.role == "leader" && status.droppable.0 > before;
        // Where messages overtake each other, an old report may count for the last one.
        let is_in_order = !self.plan.faults.has(Fault::Datagram);
        // On disk the dropped entries can still be read. After a fault, the leader's view may lag.
        if !grows || self.plan.durable || !is_in_order || !self.is_calm() {
            return Ok(());
        }
        let databases: Vec<(u16, u64)> = self
            .current_lives()
            .filter(|life| life.lineage == self.lives[id].lineage && self.has_seat(life.id))
            .filter(|life| life.process < self.plan.voters && !life.replica.status().is_witness)
            .map(|life| (life.process, life.holdings.secured(&life.replica.status(), self.now())))
            .collect();
        let (now, heard) = (self.now(), &self.lives[id].holdings.heard);
        let is_heard = |process: &u16| {
            let speaks =
                |&(since, last): &(u64, u64)| now - last < HEARD_US && now - since > HEARD_US;
            heard.get(process).is_some_and(speaks)
        };
        let is_cut = |(process, has): &(u16, u64)| {
            is_heard(process) && *has >= before && *has < status.droppable.0
        };
        if databases.len() > 2 || !databases.iter().any(is_cut) {
            return Ok(());
        }
        let (leader, through) = (self.lives[id].process, status.droppable);
        let text = format!(
            "p{leader} drops entries {before} to {through}, and databases are at {databases:?}"
        );
        Violation::new("the last database beside the leader's is waited for", text)
    }

    /// A witness that leads gives a log start to members that have nothing to lose by it.
    pub(in crate::sim) fn check_start_is_for(&self, from: LifeId, to: u16) -> Checked {
        let receiver = self.processes[to as usize].current.map(|life| &self.lives[life]);
        let has_database =
            |life: &&Life| !life.replica.status().is_witness && life.account.has_any_log();
        let Some(loses) = receiver.filter(|_| self.status(from).is_witness).filter(has_database)
        else {
            return Ok(());
        };
        let text = format!("p{}, a witness, to p{}", self.lives[from].process, loses.process);
        Violation::new("a witness that leads throws no database away", text)
    }

    fn check_another_database(&self, id: LifeId) -> Checked {
        let gives_up = &self.lives[id];
        let has_one = |life: &Life| {
            let is_other = life.id != id && life.lineage == gives_up.lineage;
            // A reload may start just after the leader has crashed, or has given up its database
            // for an adopted one, before anyone can know that.
            let is_unheard = |at: u64| is_reloading(gives_up) && self.now() - at < HEARD_US;
            let is_voter =
                life.process < self.plan.voters && life.holdings.ended_us.is_none_or(is_unheard);
            let status = life.replica.status();
            let is_superseded_leader = status.role == "leader" && self.has_adopted();
            let seems_complete = !status.is_witness
                || is_superseded_leader && life.holdings.complete_us.is_some_and(is_unheard);
            is_other && is_voter && seems_complete && life.account.has_any_log()
        };
        if self.lives.iter().any(has_one) {
            return Ok(());
        }
        let text = format!("p{} becomes a witness, and no host has the logs", gives_up.process);
        Violation::new("the last complete database is never thrown away", text)
    }

    /// What was committed up to `commit` a while ago is held as often as the leader says.
    fn check_survives(
        &self,
        id: LifeId,
        status: &Status,
        survives: Survives,
        commit: u64,
    ) -> Checked {
        let (now, lineage) = (self.now(), self.lives[id].lineage);
        // Who ended a moment ago may still be counted.
        let is_counted = |life: &&Life| {
            let is_known = life.holdings.ended_us.is_none_or(|at| now - at < TOLD_US);
            is_known && life.lineage == lineage
        };
        let life_of = |voter: &MemberId| {
            self.lives.iter().rev().filter(is_counted).find(|life| life.member == Some(*voter))
        };
        let there: Vec<&Life> = status.voter_members.iter().filter_map(life_of).collect();
        // A restarted member has shown nothing yet, but has recovered what it had acknowledged.
        let holds = |life: &&&Life| {
            let status = life.replica.status();
            let mut starts =
                self.lives.iter().filter(|it| (it.lineage, it.member) == (lineage, life.member));
            life.holdings.through(&status) >= commit
                || status.last.0 >= commit
                    && starts.any(|it| it.holdings.through(&it.replica.status()) >= commit)
        };
        let (logs, quorum) =
            (there.iter().filter(holds).count(), status.voter_members.len() / 2 + 1);
        if survives.log > 0 && logs < quorum + survives.log {
            let text = format!(
                "{survives:?}, and {logs} of {:?} have entry {commit}",
                status.voter_members
            );
            return Violation::new("the log survives as many failures as its leader says", text);
        }
        let is_complete = |life: &&&Life| {
            let mut starts = self.lives.iter().filter(|start| start.member == life.member);
            !life.replica.status().is_witness
                || starts.any(|it| it.holdings.complete_us.is_some_and(|at| now - at < TOLD_US))
        };
        let databases = there.iter().filter(is_complete).count();
        if survives.databases > 0 && databases <= survives.databases {
            let text = format!("{survives:?}, and {databases} databases are complete");
            return Violation::new("a database survives as many failures as the leader says", text);
        }
        Ok(())
    }

    /// Some database can still get every committed log: what it lacks is in the logs of members.
    pub(in crate::sim) fn check_a_database_can_be_whole(&self) -> Checked {
        // A run that loses a majority on purpose may lose the logs that only it had.
        let is_strict =
            self.plan.within_tolerance() && self.plan.request.profile != Profile::Rescue;
        // With all voters on disk, `check_power_failure` demands more.
        let committed = self.checks.committed().filter(|_| is_strict && !self.plan.durable);
        let Some((lineage, committed)) = committed else { return Ok(()) };
        let is_there = |life: &&Life| {
            let is_voter = life.process < self.plan.voters && life.pulse != Pulse::Ended;
            is_voter && life.lineage == Some(lineage)
        };
        let log_of = |life: &Life| {
            let status = life.replica.status();
            (
                if self.plan.has_disk(life.process) {
                    life.holdings.start + 1
                } else {
                    status.first_in_memory.0
                },
                life.holdings.through(&status),
                status.is_witness && !is_reloading(life),
            )
        };
        let logs: Vec<(u64, u64, bool)> = self.lives.iter().filter(is_there).map(log_of).collect();
        let databases = logs.iter().filter(|(_, _, is_witness)| !is_witness);
        let mut reach = databases.map(|&(_, through, _)| through).max().unwrap_or(0);
        while let Some(&(_, further, _)) =
            logs.iter().find(|&&(first, through, _)| first <= reach + 1 && through > reach)
        {
            reach = further;
        }
        if reach < committed {
            let text = format!("entry {} of {committed} is in no log: {logs:?}", reach + 1);
            return Violation::new("every committed log is somewhere", text);
        }
        Ok(())
    }
}
