//! One incarnation: the real replica, the bank, and the threads between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mako_raft::ids::{GroupId, Level, LogIndex, ProcessId, RunId, Term, Time};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::milestone::Milestone;
use mako_raft::replica::notifier::HostReport;
use mako_raft::replica::output::{Event, Leadership, Outputs, WorkItem};
use mako_raft::replica::payload::Origin;
use mako_raft::replica::{Replica, ReplicaConfig};
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::types::cluster::Seal;
use mako_raft::types::digest::DigestTask;
use mako_raft::types::members::MemberTable;
use mako_raft::types::snapshot::{
    DatabaseState, HostKind, HostProfile, Job, OnStepDown, SnapshotTask, StoreTask,
};

use super::applier::{digest_key, Applier, Operation, Report};
use super::audit::Settled;
use super::context::{Context, Defect};
use super::coverage::Situation;
use super::executor::Executor;
use super::formats;
use super::host::Host;
use super::plan::{position, Software};
use crate::sim::disk::Disk;
use crate::sim::features::Features;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::schedule::{self, LifeId};
use crate::sim::shards::teller::Message;
use crate::sim::snapshot::spill::MemorySpill;
use crate::sim::turn::line;

pub const HOSTS_ARE_NOT_MIXED: &str = "no host with a watermark relies on a voter without one";

pub const UNDO_IS_ALONE: &str = "nothing uses or waits for the database during an undo";

const ONLY_THE_OPERATOR_ADOPTS: &str = "only the operator adopts a diverged database";

/// Each thread takes one step at a time, after a random delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Thread {
    Timer,
    EventLoop,
    LogWriter,
    Notifier,
    Promises,
    Worker(usize),
    ApplyWorker(usize),
    Store,
    Job(Job),
}

pub struct Process {
    pub id: u16,
    pub life: LifeId,
    pub software: Software,
    pub replica: Replica,
    pub host: Host,
    pub executor: Executor,
    pub applier: Applier,
    pub is_frozen: bool,
    /// The operator has asked for the adoption of its database.
    pub may_adopt: bool,
    /// The messages that the network has yet to take.
    pub outgoing: Vec<(ProcessId, PeerMessage)>,
    /// The connected voters that have an old host, and a library that has said so.
    pub old_hosts: BTreeSet<u16>,
    table: Arc<MemberTable>,
    /// The level that its links require.
    level: Level,
    scheduled: Vec<Thread>,
    needs_turn: bool,
    term: Term,
    acknowledged: u64,
    reported_seal: Option<Seal>,
    last_write: u64,
    persisted: u64,
    /// What each read barrier must find in the database.
    reads: BTreeMap<u64, Settled>,
}

pub fn run_id(life: LifeId) -> RunId {
    RunId(life as u64 + 1)
}

impl Process {
    pub fn start(
        id: u16,
        life: LifeId,
        disk: Option<&mut Disk>,
        cx: &mut Context,
    ) -> Result<Self, Violation> {
        let Context { plan, roster, random, schedule, .. } = cx;
        let (software, table) = (roster.software(id), roster.table().clone());
        let learners = roster.members().into_iter().filter(|&it| !roster.is_voter(it));
        let (mut recovered, mut older, mut store) = (None, None, None);
        if let Some(disk) = disk {
            let opened = disk.open(id, |random| random.scale(1, 8 << 10), random)?;
            (recovered, older) = (opened.recovered, Some(opened.older));
            store = disk.snapshot_store();
        }
        let spill = MemorySpill::new(plan.spill_bytes, random.fork(0));
        let has_spill = plan.spill_bytes > 0 && plan.without_spill != Some(id);
        let origin = Origin { process: ProcessId(id), run: run_id(life) };
        let mut config = ReplicaConfig {
            group: GroupId(0),
            me: origin.process,
            run: origin.run,
            voters: roster.voters().into_iter().map(ProcessId).collect(),
            learners: learners.map(ProcessId).collect(),
            former: None,
            members: (plan.changes_members || plan.place.is_some()).then(|| table.clone()),
            levels: software.levels(),
            partitions: plan.partition_ids(),
            own_partitions: plan.partition_ids(),
            designated: Some(ProcessId(roster.voters()[0])),
            preferred: None,
            campaign_at_start: true,
            durable: older.is_some(),
            older,
            spill: has_spill.then(|| Box::new(spill) as _),
            restore: None,
            cluster: plan.place.clone(),
            start: Default::default(),
            timing: plan.timing.clone(),
            limits: plan.limits.clone(),
            seed: random.next(),
            now: Time(schedule.now),
        };
        Features::of(plan.seed).configure(&mut config);
        let mut replica = Replica::new(config, recovered)
            .or_else(|error| Violation::new("a replica starts", format!("p{id}: {error}")))?;
        Features::of(plan.seed).start(&mut replica);
        replica.set_host_profile(HostProfile {
            partitions: plan.partition_ids(),
            kind: if software.has_watermark {
                HostKind::WithWatermark
            } else {
                HostKind::declared(OnStepDown::Reload, true)
            },
            save_mode: plan.save_mode,
            has_digest: true,
            has_undo: plan.has_undo && software.has_watermark,
            format: formats::declared(software, plan),
            ..HostProfile::default()
        });
        let store = store.unwrap_or_else(|| SnapshotStore::temporary(None));
        Ok(Self {
            id,
            life,
            software,
            replica,
            host: Host::new(plan),
            executor: Executor::new(
                origin,
                software.has_watermark,
                plan.partitions,
                Features::of(plan.seed),
            ),
            applier: Applier::new(id, software.has_watermark, plan.partitions, store),
            is_frozen: false,
            may_adopt: false,
            outgoing: Vec::new(),
            old_hosts: BTreeSet::new(),
            table,
            level: Level(0),
            scheduled: Vec::new(),
            needs_turn: true,
            term: Term(0),
            acknowledged: 0,
            reported_seal: None,
            last_write: 0,
            persisted: 0,
            reads: BTreeMap::new(),
        })
    }

    /// Whether its transport keeps a link to `other`.
    pub fn accepts(&self, other: &Self) -> bool {
        self.table.get(ProcessId(other.id)).is_some()
            && !self.replica.is_fenced()
            && other.software.max_level >= self.level
    }

    /// Gives the replica an input, on which its next turn acts.
    pub fn input<T>(&mut self, cx: &mut Context, input: impl FnOnce(&mut Replica) -> T) -> T {
        self.replica.begin_turn(Time(cx.schedule.now));
        self.needs_turn = true;
        self.schedule_threads(cx);
        input(&mut self.replica)
    }

    /// A call or a reply from another shard.
    pub fn receive_call(&mut self, message: Message, cx: &mut Context) {
        self.executor.receive(message, &mut self.host, cx);
        self.input(cx, |_| ());
    }

    pub fn start_read(&mut self, cx: &mut Context) {
        let read = self.input(cx, |replica| replica.start_read(2_000));
        self.reads.insert(read, cx.audit.settled().clone());
    }

    /// `force-new-cluster` has given up transactions that the open read barriers would require.
    pub fn forget_reads(&mut self) {
        self.reads.clear();
    }

    /// `mako-raft snapshot --adopt`. Returns whether the replica has accepted the command.
    pub fn adopt(&mut self, cx: &mut Context) -> bool {
        let answer = self.input(cx, |replica| replica.request_snapshot(true));
        cx.story(self.id, || format!("is asked to adopt its database: {answer:?}"));
        self.may_adopt |= answer.is_ok();
        answer.is_ok()
    }

    /// A shutdown begins.
    pub fn retire(&mut self, cx: &mut Context) {
        self.executor.retire();
        self.input(cx, Replica::host_retires);
    }

    /// Schedules the next step of every thread that has work.
    pub fn schedule_threads(&mut self, cx: &mut Context) {
        let Context { plan, random, schedule, has_faulty_hosts, defects, .. } = cx;
        let mut wake = |has_work: bool, thread, shortest_us, mut longest_us| {
            if has_work && !self.is_frozen && !self.scheduled.contains(&thread) {
                let late_permille = match thread {
                    Thread::Notifier => 60,
                    Thread::ApplyWorker(_) => 1,
                    _ => 0,
                };
                if *has_faulty_hosts && random.chance(late_permille) {
                    longest_us = 2_000 * plan.timing.pause_timeout_ms;
                }
                self.scheduled.push(thread);
                let delay = random.within(shortest_us, longest_us);
                schedule.after(delay, schedule::Event::Bank(self.life, thread));
            }
        };
        let tick_us = 1_000 * plan.timing.tick_ms;
        wake(true, Thread::Timer, tick_us, tick_us);
        wake(self.needs_turn || !self.applier.reports.is_empty(), Thread::EventLoop, 1, 300);
        wake(self.persisted < self.last_write, Thread::LogWriter, 20, plan.disk_us);
        let late_us = 1_200 * plan.timing.pause_timeout_ms;
        wake(self.executor.is_stopping_late(), Thread::Notifier, late_us, late_us);
        wake(self.executor.has_calls(), Thread::Notifier, 1, 10_000);
        let has_timer = plan.has_timer && self.software.has_watermark;
        let period_us = if self.host.is_executing() { 100_000 } else { 8_000 };
        wake(has_timer && self.executor.intakes.takes_promises(), Thread::Promises, 100, period_us);
        wake(self.applier.has_tasks(), Thread::Store, 20, 2 * plan.disk_us);
        let apply_us = match defects.get(&self.id) {
            Some(&Defect::SlowReplay(us)) if !self.host.is_executing() => us,
            _ => plan.apply_us,
        };
        for it in 0..plan.partitions {
            wake(self.host.is_executing(), Thread::Worker(it), 100, 160_000);
            wake(self.applier.can_apply(it), Thread::ApplyWorker(it), 1, apply_us);
        }
        for (job, is_long) in self.applier.ready_jobs() {
            wake(true, Thread::Job(job), 1, if is_long { plan.table_us } else { 1_000 });
        }
    }

    pub fn step(&mut self, thread: Thread, disk: Option<&mut Disk>, cx: &mut Context) -> Checked {
        self.scheduled.retain(|&it| it != thread);
        match thread {
            _ if self.is_frozen => {}
            Thread::Timer => self.tick(cx)?,
            Thread::EventLoop => self.turn(disk, cx)?,
            Thread::LogWriter => {
                let disk = disk.expect("only a durable replica writes");
                let through = self.last_write;
                disk.append(through, false, &mut cx.random)
                    .or_else(|error| Violation::new("the disk takes what it is given", error))?;
                self.persisted = through;
                if through.is_multiple_of(16) {
                    disk.mark_synced();
                }
                self.input(cx, |replica| replica.persisted(through));
                self.replica.set_log_on_disk(disk.log_bytes());
            }
            Thread::Notifier => {
                self.applier.floor.check_call(self.executor.running_call(), false)?;
                let reports = self.executor.run_notifier(&mut self.host, cx)?;
                self.applier.floor.check_call(self.executor.running_call(), true)?;
                self.applier.reports.extend(reports.into_iter().map(Report::Host));
                self.needs_turn = true;
            }
            Thread::Promises => {
                self.executor.run_timer(&mut self.host, cx);
                self.needs_turn = true;
            }
            Thread::Worker(partition) => {
                self.executor.run_worker(partition, &mut self.host, cx);
                self.needs_turn = true;
            }
            Thread::ApplyWorker(it) => self.applier.run_worker(it, &mut self.host, cx)?,
            Thread::Store => self.applier.run_store(cx)?,
            Thread::Job(job) => self.applier.run_job(job, &mut self.host, cx),
        }
        self.schedule_threads(cx);
        if self.executor.is_undoing() && self.applier.is_using_database() {
            return Violation::new(UNDO_IS_ALONE, format!("p{}", self.id));
        }
        self.applier.check_overlap(&self.host)
    }

    fn tick(&mut self, cx: &mut Context) -> Checked {
        let (now, held) = (Time(cx.schedule.now), self.replica.watermark());
        self.input(cx, |replica| replica.tick(now));
        cx.ticks += 1;
        formats::check(self.id, &self.replica, cx)?;
        cx.coverage.count_if(held.spilled_bytes > 0, Situation::Spilled);
        let is_full = held.held_bytes > cx.plan.limits.log_memory_bytes / 4;
        cx.coverage.count_if(is_full, Situation::HeldFull);
        if self.executor.has_undone()
            && !self.applier.is_using_database()
            && self.replica.database_state() == DatabaseState::Clean
        {
            cx.coverage.count(Situation::CleanAfterUndo);
            cx.audit.check_undo(self.id, self.host.database(), self.host.executed())?;
        }
        if self.software == Software::CURRENT
            && self.host.is_executing()
            && !self.old_hosts.is_empty()
        {
            let assessment = self.replica.status().assessment;
            let counts =
                |&&id: &&u16| assessment.as_ref().is_some_and(|it| it.counts(ProcessId(id)));
            if let Some(old) = self.old_hosts.iter().find(counts) {
                return Violation::new(HOSTS_ARE_NOT_MIXED, format!("p{} counts p{old}", self.id));
            }
        }
        Ok(())
    }

    fn turn(&mut self, mut disk: Option<&mut Disk>, cx: &mut Context) -> Checked {
        self.replica.begin_turn(Time(cx.schedule.now));
        self.feed(cx);
        let mut out = Outputs::default();
        self.replica.advance(&mut out);
        self.outgoing.append(&mut out.messages);
        self.executor.teller.hear_clock(self.replica.cluster_clock());
        if let Some(report) = out.cluster_report {
            let is_new = std::mem::replace(&mut self.reported_seal, report.seal) != report.seal;
            cx.coverage.count_if(is_new && report.seal.is_some(), Situation::Seal);
            let is_planned = report.seal.is_some_and(Seal::is_planned) && report.opening.epoch > 0;
            cx.coverage.count_if(is_new && is_planned, Situation::PlannedSeal);
            cx.report = Some(report);
        }
        for write in out.writes {
            self.last_write = write.id;
            disk.as_mut().expect("only a durable replica writes").write(write);
        }
        let watermark = self.replica.watermark();
        if !out.deliveries.is_empty() || watermark.acknowledged != self.acknowledged {
            let commit = self.applied_index();
            for item in out.deliveries {
                if matches!(item, WorkItem::Lost { .. }) {
                    self.executor.log_lost();
                }
                self.applier.push(item, commit);
            }
            self.acknowledged = watermark.acknowledged;
            self.host.acknowledge(watermark.acknowledged, commit, &mut cx.audit);
        }
        for event in out.events {
            self.handle(event, cx)?;
        }
        self.publish_floor(cx)?;
        self.needs_turn = self.replica.has_work();
        if watermark.held_bytes > cx.plan.held_bytes_max() {
            let text = format!("p{}: {watermark:?}", self.id);
            return Violation::new("the memory of held logs is bounded", text);
        }
        Ok(())
    }

    fn publish_floor(&mut self, cx: &Context) -> Checked {
        let (before, database_use) = (self.applier.floor.published(), self.applier.database_use());
        self.applier.floor.publish(self.replica.replay_floor(), database_use)?;
        // A host with a planted bug lacks transactions that it was given.
        if cx.has_planted_bug {
            return Ok(());
        }
        self.applier.floor.check_contents(before, self.host.database(), &cx.audit)
    }

    pub fn applied_index(&self) -> LogIndex {
        self.replica.holdings().map_or(LogIndex(0), |holdings| holdings.commit)
    }

    fn feed(&mut self, cx: &mut Context) {
        let is_pause = |it: &Report| matches!(it, Report::Host(HostReport::Paused(_)));
        let everything = self.executor.is_retired() || self.applier.reports.iter().any(is_pause);
        self.executor.teller.report_requests(&mut self.replica);
        self.executor.intakes.drain(&mut self.replica, everything);
        if self.executor.is_retired() {
            self.replica.host_retired();
            self.replica.say_goodbye();
        }
        for report in self.applier.reports.drain(..) {
            cx.minor(self.id, || format!("is told: {:.160}", format!("{report:?}")));
            match report {
                Report::Delivered(partition, slot) => self.replica.delivered(partition, slot),
                Report::Snapshot(event) => self.replica.snapshot_event(event),
                Report::Host(report) => self.replica.host_reported(report),
                Report::Digests(job, result) => self.replica.digest_finished(job, result),
            }
        }
    }

    fn handle(&mut self, event: Event, cx: &mut Context) -> Checked {
        cx.story(self.id, || line(&event));
        match event {
            Event::Gate(gate) => self.executor.intakes.set_gate(gate, &mut self.replica),
            Event::Released { partition, bytes } => {
                self.executor.intakes.release(position(partition), bytes);
            }
            Event::Leader { term, leader } => {
                self.term = term;
                cx.coverage.count_if(leader == Some(ProcessId(self.id)), Situation::Election);
            }
            Event::Leadership(Leadership::Gained { .. }) => self.announced(cx)?,
            Event::Epoch(epoch) => {
                cx.coverage.count_if(epoch.is_none(), Situation::EpochEnded);
                self.executor.teller.set_epoch(epoch);
            }
            Event::Level(level) => self.level = level,
            Event::Members(table) => {
                cx.roster.table_adopted(&table);
                self.table = table;
            }
            Event::Direct(directive) => self.executor.direct(directive),
            Event::Snapshot(task) => self.start_task(task, cx),
            Event::Digest(DigestTask::Start(job)) => {
                self.applier.start_job(digest_key(job), Operation::Hash)
            }
            Event::Digest(DigestTask::Cancel(job)) => self.applier.end_job(digest_key(job)),
            Event::Read(read, result) => {
                let required = self.reads.remove(&read).filter(|_| result.is_ok());
                cx.coverage.count_if(required.is_some(), Situation::Read);
                if let Some(id) = required.and_then(|it| it.missing_in(self.host.database())) {
                    let text = format!("p{} lacks transaction {id}", self.id);
                    return Violation::new("a read sees every acknowledged transaction", text);
                }
            }
            Event::Milestone(milestone) => {
                if milestone == Milestone::Adopted {
                    if self.executor.has_lost_log() && !self.may_adopt {
                        return Violation::new(ONLY_THE_OPERATOR_ADOPTS, format!("p{}", self.id));
                    }
                    self.executor.database_replaced();
                }
                if matches!(milestone, Milestone::Takeover(_)) {
                    cx.coverage.count_if(self.executor.is_undoing(), Situation::TakeoverInUndo);
                }
                cx.observe(self.id, milestone)?;
            }
            Event::Fatal(text) => return Violation::new("nothing is fatal", text),
            _ => {}
        }
        Ok(())
    }

    fn announced(&mut self, cx: &mut Context) -> Checked {
        self.executor.announced(self.term);
        let is_first =
            self.software.has_watermark && !std::mem::replace(&mut cx.has_timestamps, true);
        match self.old_hosts.first().filter(|_| is_first && self.software == Software::CURRENT) {
            Some(old) => {
                Violation::new(HOSTS_ARE_NOT_MIXED, format!("p{} starts beside p{old}", self.id))
            }
            None => Ok(()),
        }
    }

    fn start_task(&mut self, task: SnapshotTask, cx: &mut Context) {
        match task {
            SnapshotTask::Store(task) => self.applier.push_task(task),
            SnapshotTask::Save(job, draft) => {
                self.applier.push_task(StoreTask::Create(job, draft));
                self.applier.start_job(job, Operation::Save(cx.plan.save_mode));
            }
            SnapshotTask::Load(job, id) => self.applier.start_job(job, Operation::Load(id)),
            SnapshotTask::Loaded(slots) => {
                self.applier.continue_after(&slots);
                self.executor.database_replaced();
                let is_sole_voter = cx.roster.voters() == [self.id] && self.executor.has_led();
                cx.coverage.count_if(is_sole_voter, Situation::SoleVoterReloads);
            }
        }
    }
}
