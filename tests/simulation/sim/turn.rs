//! A turn of a life's event loop, and what becomes of the replica's outputs.

use mako_raft::ids::{Level, Levels};
use mako_raft::replica::message::{PeerMessage, Standing};
use mako_raft::replica::milestone::Milestone;
use mako_raft::replica::notifier::HostReport;
use mako_raft::replica::output::{Event as Output, Gate, WorkItem, Leadership, Outputs, Severity, Status};
use mako_raft::replica::wire;
use mako_raft::types::snapshot::{SnapshotMessage, SnapshotTask, StoreTask};
use raft::eraftpb::MessageType;

use super::invariants::checks::{Checked, Violation};
use super::describe::describe;
use super::life::{frame, Pulse};
use super::schedule::{Event, LifeId};
use super::snapshot::database::Effect;
use super::snapshot::jobs::Operation;
use super::world::{World, FIRST_PARTITION};

/// Bytes beyond the log's bound that a replica may hold at a moment: what a leader may have on its way to
/// one follower, 48 messages of 1 MiB.
const LOG_BYTES_SLACK: usize = 48 << 20;

/// No event loop takes one of so many inputs at a time: a long log that is delivered at a start would stop it for a second.
const BACKLOG_INPUTS: usize = 256;

impl World {
    pub(super) fn turn(&mut self, id: LifeId) -> Checked {
        let life = &mut self.lives[id];
        life.turn_planned = false;
        if life.pulse != Pulse::Running {
            return Ok(());
        }
        self.turns += 1;
        let single = self.random.chance(self.plan.single_input_permille) && life.inbox.len() < BACKLOG_INPUTS;
        let inputs = if single { 1 } else { usize::MAX };
        let mut out = std::mem::take(&mut self.outputs);
        self.report_disk(id);
        let life = &mut self.lives[id];
        if let Err(error) = life.turn(self.schedule.now, inputs, &mut out, &mut self.trace) {
            return Violation::new("every frame decodes", error);
        }
        let checked = self.act(id, &mut out);
        self.outputs = out;
        checked?;
        self.follow_figure8(id);
        if !self.lives[id].inbox.is_empty() || self.lives[id].replica.has_work() {
            self.plan_turn(id);
        }
        self.plan_commit_due(id);
        Ok(())
    }

    /// The loop's timer for what waits; clocks go wrong by a tenth at most.
    fn plan_commit_due(&mut self, id: LifeId) {
        let life = &mut self.lives[id];
        if life.replica.commit_due().is_some() && !std::mem::replace(&mut life.commit_due_planned, true) {
            let wait_us = self.plan.timing.commit_wait_us;
            self.schedule.after(wait_us + wait_us / 8, Event::CommitDue(id));
        }
    }

    /// Acts on everything that a pass asked for, and checks it.
    fn act(&mut self, id: LifeId, out: &mut Outputs) -> Checked {
        let status = self.status(id);
        self.look_ahead(id, out, &status);
        self.note_excuses(id, &out.events);
        for event in &out.events {
            match event {
                Output::Snapshot(SnapshotTask::Loaded(slots)) => {
                    self.lives[id].has_stale_log = false;
                    self.continue_after_load(id, slots)?;
                }
                // The job must exist before an apply worker reaches its work item.
                Output::Snapshot(SnapshotTask::Save(job, _)) => self.lives[id].jobs().start(*job, Operation::Save),
                Output::Snapshot(SnapshotTask::Load(job, snapshot)) => self.lives[id].jobs().start(*job, Operation::Load(*snapshot)),
                _ => {}
            }
        }
        let lost = out.events.contains(&Output::Leadership(Leadership::Lost));
        for item in out.deliveries.drain(..) {
            self.hand_over(id, item, lost)?;
        }
        for event in out.events.drain(..) {
            self.on_event(id, event)?;
        }
        for write in out.writes.drain(..) {
            self.lives[id].last_write = write.id;
            let process = self.lives[id].process as usize;
            self.processes[process].disk.write(write);
        }
        if self.plan.has_disk(self.lives[id].process) {
            self.write_on(id);
        }
        for (to, message) in out.messages.drain(..) {
            self.send(id, to.0, &message)?;
        }
        self.check_status(id, status)
    }

    /// Takes notice of what the whole pass says before its parts are judged: within a pass the lists have
    /// no order among each other.
    fn look_ahead(&mut self, id: LifeId, out: &Outputs, status: &Status) {
        let life = &mut self.lives[id];
        let me = life.process;
        let leads = status.role == "leader";
        if status.role == "unformed" {
            (life.lineage, life.member) = (None, None);
        }
        for event in &out.events {
            match event {
                Output::Leader { leader: Some(leader), .. } if leader.0 != me || !leads => {
                    life.account.knew_other_leader = true;
                }
                Output::Joined { lineage, member } => {
                    if let Some(parent) = life.lineage.filter(|parent| parent != lineage) {
                        for partition in 0..life.workers.len() {
                            let slots = life.account.slots(partition);
                            self.checks.continue_as(parent, *lineage, partition, slots);
                        }
                    }
                    life.met_descendant &= life.lineage == Some(*lineage);
                    life.lineage = Some(*lineage);
                    life.member = Some(*member);
                }
                _ => {}
            }
        }
    }

    fn hand_over(&mut self, id: LifeId, item: WorkItem, lost_now: bool) -> Checked {
        let now = self.schedule.now;
        let life = &mut self.lives[id];
        let mut effect = Effect::NONE;
        match &item {
            WorkItem::Deliver(delivery) => {
                let Some(lineage) = life.lineage else {
                    return Violation::new("only members deliver", format!("{delivery:?}"));
                };
                let partition = (delivery.partition.0 - FIRST_PARTITION) as usize;
                let (slot, here) = (delivery.first_slot.0, delivery.executed_here);
                let logs = life.account.deliver(partition, delivery)?;
                self.trace.story(now, life.process, || {
                    let callback = if here { "leader" } else { "follower" };
                    let last = slot + logs.len() as u64 - 1;
                    format!("delivers partition {} slots {slot}..={last} to the {callback} callback", delivery.partition)
                });
                if !here && life.account.announced && !lost_now {
                    let text = format!("partition {}: slot {slot} of another run", delivery.partition);
                    return Violation::new("leadership is announced after all earlier logs", text);
                }
                effect = Effect::of(&logs);
                if let Some(host) = life.host.as_mut().filter(|_| here) {
                    host.check_reads(&logs, life.workers[partition].last_foreign.0)?;
                }
                // After a load the database lacks the logs that this run has executed, like any others.
                let run = (here || !life.snapshots.has_loaded()).then_some(life.run);
                self.checks.deliver(lineage, partition, slot, &logs, run, here)?;
            }
            WorkItem::Lost { partition, logs } => self.lose(id, partition.0 - FIRST_PARTITION, *logs, true)?,
            WorkItem::Unknown { partition, logs } => self.lose(id, partition.0 - FIRST_PARTITION, *logs, false)?,
            WorkItem::Save { .. } | WorkItem::Load { .. } | WorkItem::Digest { .. } => {}
        }
        if let Some(partition) = self.lives[id].hand_over(&item, effect) {
            self.worker_on(id, partition);
        }
        Ok(())
    }

    fn lose(&mut self, id: LifeId, partition: u32, count: u32, is_certain: bool) -> Checked {
        let is_superseded = self.has_adopted() && self.status(id).is_witness;
        let life = &mut self.lives[id];
        let logs = life.account.lose(partition as usize, count)?;
        self.trace.story(self.schedule.now, life.process, || {
            format!("loses {count} logs of partition {}", partition + FIRST_PARTITION)
        });
        let excused = life.account.knew_other_leader || life.leaving || is_superseded;
        if life.account.announced && !excused {
            let text = format!("partition {partition}: {count} logs, and no other leader is known");
            return Violation::new("nothing is lost while no other run is known to lead", text);
        }
        if self.plan.leaders_change_in_order && !life.account.queued_in_hope && !life.leaving {
            let text = format!("p{}, partition {partition}: {count} logs", life.process);
            return Violation::new("a hand-over loses nothing", text);
        }
        if !is_certain {
            // The host is told that the outcome is unknown, so the logs may be delivered elsewhere.
            return Ok(());
        }
        self.checks.lose(life.lineage, &logs)
    }

    fn on_event(&mut self, id: LifeId, event: Output) -> Checked {
        let (now, process) = (self.schedule.now, self.lives[id].process);
        match event {
            Output::Snapshot(SnapshotTask::Store(_)) | Output::Direct(_) | Output::Milestone(_) => self.trace.minor(now, process, || line(&event)),
            _ => self.trace.story(now, process, || line(&event)),
        }
        let life = &mut self.lives[id];
        match event {
            Output::Epoch(_) => unreachable!("only the bank runs in a cluster"),
            Output::Renumbered(..) => unreachable!("only the careless operator names a shard"),
            Output::Gate(gate) => {
                let has_closed_chunks = matches!(life.gate, Gate::Closed { .. }) && life.close_intakes();
                life.gate = gate;
                life.account.queued_in_hope |= gate == Gate::Queue && !life.account.announced;
                if has_closed_chunks {
                    self.plan_turn(id);
                }
            }
            Output::Leadership(leadership) => {
                // An adoption makes the host step down while its replica still leads.
                let adopts = self.plan.hosts_save && self.lives.iter().any(|life| life.snapshots.may_adopt(&life.replica.status()));
                self.lives[id].account.announce(leadership, adopts)?;
                self.check_is_paused(id, leadership)?;
                if leadership == Leadership::Lost && self.lives[id].host.is_none() {
                    self.lives[id].replica.host_reported(HostReport::SteppedDown);
                }
                if let Leadership::Gained { .. } = leadership {
                    self.check_has_every_log(id)?;
                    return self.check_workers_are_through(id);
                }
            }
            Output::Direct(directive) => self.direct_host(id, directive),
            Output::Level(level) => {
                life.level = level;
                self.part_from_who_lacks_it(id);
            }
            Output::Members(table) => return self.on_member_table(id, table),
            // The machines of this world store every table that they adopt, and have no wall clock.
            Output::SaveMembers(_) | Output::SaveLineage(_) => {}
            Output::Disconnect(peer) => self.close_links(id, |_, process| process == peer.0),
            Output::Read(read, result) => return self.end_read(id, read, result),
            Output::Snapshot(task) => return self.on_snapshot_task(id, task),
            Output::Milestone(Milestone::UnlistedMemberRemoved) => return self.check_removal(id),
            Output::Milestone(Milestone::ReplaySkipped) => life.has_skipped_replay = true,
            Output::Milestone(Milestone::StaleLogsKept) => life.has_stale_log = true,
            Output::Leader { .. } | Output::Notice(..) | Output::Milestone(_) => {}
            Output::Released { partition, bytes } => {
                return life.account.released((partition.0 - FIRST_PARTITION) as usize, bytes);
            }
            Output::Joined { lineage, .. } => {
                let generation = life.replica.status().lineage.map_or(0, |(generation, _)| generation);
                self.checks.joined(generation, lineage);
            }
            Output::Digest(_) => unreachable!("only the bank has a digest"),
            Output::Fatal(text) => return Violation::new("nothing is fatal", text),
        }
        Ok(())
    }

    /// As the transport does with a connection to a process that does not speak the shard's level.
    fn part_from_who_lacks_it(&mut self, id: LifeId) {
        let lives = &self.lives;
        let lacks_it = |other: &LifeId| !lives[id].understands(&lives[*other]);
        for conn in self.network.open_conns(|conn| conn.ends.contains(&id) && conn.ends.iter().any(lacks_it)) {
            self.network.close(conn, &mut self.schedule);
        }
    }

    fn check_workers_are_through(&self, id: LifeId) -> Checked {
        for (partition, worker) in self.lives[id].workers.iter().enumerate() {
            if worker.told < worker.last_foreign {
                let text = format!(
                    "partition {partition}: slot {} of another run, and callbacks returned through {}",
                    worker.last_foreign, worker.told
                );
                return Violation::new("leadership is announced after all earlier logs", text);
            }
        }
        Ok(())
    }

    fn send(&mut self, id: LifeId, to: u16, message: &PeerMessage) -> Checked {
        let life = &mut self.lives[id];
        if life.levels == Levels::default() && matches!(message, PeerMessage::AskFitness(_)) {
            // An earlier version asks nobody.
            return Ok(());
        }
        self.trace.minor(self.schedule.now, life.process, || format!("-> p{to} {}", describe(message)));
        match message {
            PeerMessage::Promise(..) | PeerMessage::Accept(..) | PeerMessage::Accepted(..) => life.took_part = true,
            PeerMessage::Report(report) => life.holdings.start = report.start.0,
            _ => {}
        }
        life.holdings.says(message);
        life.accepted_a_lineage |= matches!(message, PeerMessage::Accepted(_));
        self.checks.sent(message)?;
        self.check_is_understood(id, to, message)?;
        if matches!(message, PeerMessage::Raft(_, message) if message.get_msg_type() == MessageType::MsgSnapshot) {
            self.check_start_is_for(id, to)?;
        }
        if self.plan.has_disk(self.lives[id].process) {
            self.check_is_on_disk(id, message)?;
        }
        self.check_known_checksums(id, message)?;
        let (bytes, lane) = frame(message);
        match wire::decode(bytes.clone()) {
            Ok((_, back)) if back == *message => {}
            other => return Violation::new("every frame decodes to its message", format!("{message:?}, {other:?}")),
        }
        let lane = self.lives[id].features.lane(message, lane);
        self.network.send(id, to, bytes, lane, &mut self.schedule);
        Ok(())
    }

    /// An earlier version parts from who sends what it does not know.
    fn check_is_understood(&self, from: LifeId, to: u16, message: &PeerMessage) -> Checked {
        let receiver = self.processes[to as usize].current.map(|life| &self.lives[life]);
        // The transport has disconnected a process that lacks the shard's level, but the sender may learn of that late.
        let receiver = receiver.filter(|it| self.network.connected(from, to) || self.lives[from].understands(it));
        let is_new = match message {
            PeerMessage::AskFitness(_) | PeerMessage::Fitness(_) | PeerMessage::State(..) => true,
            PeerMessage::Standing(standing) => standing.is_witness,
            PeerMessage::Report(report) => report.is_witness || report.start.0 > 0,
            PeerMessage::Raft(_, message) => message.get_msg_type() == MessageType::MsgSnapshot,
            _ => false,
        };
        let needs_level_3 = matches!(message, PeerMessage::Snapshot(..) | PeerMessage::Entries(..))
            || matches!(message, PeerMessage::Report(report) if report.credit.is_some());
        let needs_level_6 = match message {
            PeerMessage::Standing(standing) => standing.details.is_some(),
            PeerMessage::Report(report) => report.health.is_some(),
            PeerMessage::Snapshot(_, message) => matches!(**message, SnapshotMessage::Advert(it) if it.candidate.is_some() || it.is_snapshot_speculative),
            _ => false,
        };
        let is_unknown = |levels: Levels| (is_new && levels == Levels::default()) || (needs_level_3 && !levels.know(Level::SNAPSHOTS)) || (needs_level_6 && !levels.know(Level::EPOCHS));
        if receiver.is_some_and(|life| is_unknown(life.levels)) {
            return Violation::new("an earlier version gets what it knows", format!("p{to}: {message:?}"));
        }
        Ok(())
    }

    fn check_known_checksums(&self, id: LifeId, message: &PeerMessage) -> Checked {
        let PeerMessage::Raft(_, message) = message else { return Ok(()) };
        for entry in message.entries.iter() {
            let known = self.lives[id].replica.checksum_of(entry);
            if known.is_some_and(|known| known != twox_hash::XxHash3_64::oneshot(&entry.data)) {
                let text = format!("index {}, term {}", entry.index, entry.term);
                return Violation::new("a checksum that is known is the payload's", text);
            }
        }
        Ok(())
    }

    fn check_is_on_disk(&mut self, id: LifeId, message: &PeerMessage) -> Checked {
        let disk = &mut self.processes[self.lives[id].process as usize].disk;
        if let PeerMessage::Standing(Standing { member: Some((lineage, member)), .. }) = message {
            if !disk.tells(lineage.id, *member) {
                let text = format!("{member} of lineage {:016x}", lineage.id);
                return Violation::new("a membership is on disk before it is told", text);
            }
        }
        let PeerMessage::Raft(_, message) = message else { return Ok(()) };
        match message.get_msg_type() {
            MessageType::MsgAppendResponse if !message.reject && !disk.has_synced(message.term, message.index) => {
                let text = format!("index {}, and {} is on disk", message.index, disk.synced_last());
                Violation::new("only what is on disk is acknowledged", text)
            }
            MessageType::MsgRequestVoteResponse if !message.reject && !disk.remembers_vote(message.term, message.to) => {
                let text = format!("for {} in term {}", message.to, message.term);
                Violation::new("a vote is on disk before it is given", text)
            }
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse | MessageType::MsgRequestVote
                if !disk.remembers_term(message.term) =>
            {
                let text = format!("{:?} in term {}", message.get_msg_type(), message.term);
                Violation::new("a term is on disk before anything is said in it", text)
            }
            _ => Ok(()),
        }
    }

    fn check_status(&mut self, id: LifeId, status: Status) -> Checked {
        if self.awaited.is_some_and(|holds| holds(self, &self.lives[id], &status)) {
            self.awaited = None;
        }
        self.check_holdings(id, &status)?;
        self.check_database(id, &status)?;
        let life = &mut self.lives[id];
        self.checks.commits(life.lineage, status.commit.0);
        let held = life.intake_logs() + life.replica.undecided_logs();
        let account = &mut life.account;
        for (name, now, before) in [
            ("term", status.term.0, &mut account.term),
            ("commit index", status.commit.0, &mut account.commit),
            ("delivered index", status.delivered.0, &mut account.delivered),
        ] {
            if now < *before {
                return Violation::new("progress never goes back", format!("{name} {now} after {before}"));
            }
            *before = now;
        }
        if life.met_descendant && (status.role == "leader" || account.announced) {
            let text = format!("p{} leads lineage {:x?}", life.process, status.lineage);
            return Violation::new("a child generation wins over its parent", text);
        }
        if status.is_witness && account.announced && status.role == "leader" {
            let text = format!("p{} in term {}", life.process, status.term);
            return Violation::new("a host without a complete database does not lead", text);
        }
        if status.commit > status.last || status.delivered > status.commit {
            return Violation::new("delivered <= committed <= last", format!("{status:?}"));
        }
        if status.log_bytes > self.plan.limits.log_memory_bytes + LOG_BYTES_SLACK {
            return Violation::new("the log in memory is bounded", format!("{} bytes", status.log_bytes));
        }
        if held != account.undecided_in_all() {
            let text = format!("{held} logs are undecided, {} by the books", account.undecided_in_all());
            return Violation::new("accepted = delivered + lost + undecided", text);
        }
        // A replica that is elected while it saves, awaits a reload or is held up by its callbacks may pass leadership on unannounced.
        let passes_on = life.gate == Gate::Hold && status.role == "leader";
        if !life.leaving && !passes_on {
            account.gate_agrees(life.gate)?;
        }
        Ok(())
    }

    /// A life that said goodbye ends, once the shard can do without what it remembers.
    pub(super) fn end_of_leaving(&mut self, id: LifeId) {
        if !self.is_alive(id) {
            return;
        }
        if !self.may_crash(id) {
            self.schedule.after(100_000, Event::End(id));
            return;
        }
        let process = self.lives[id].process;
        self.processes[process as usize].disk.close();
        self.kill(id, "shut down after its goodbye");
        let delay = self.random.within(10_000, 3_000_000);
        self.schedule.after(delay, Event::Start(process));
    }
}

/// An event as a line of the transcript.
pub(super) fn line(event: &Output) -> String {
    match event {
        Output::Epoch(epoch) => format!("executes in {epoch:?}"),
        Output::Read(read, result) => format!("ends read {read}: {result:?}"),
        Output::SaveMembers(table) => format!("stores table {}", table.version),
        Output::Renumbered(_, me) => format!("becomes {me}"),
        Output::SaveLineage(record) => format!("stores {record:?}"),
        Output::Disconnect(peer) => format!("disconnects the replaced p{}", peer.0),
        Output::Members(table) => {
            let members = table.members.iter().map(|it| format!("p{}:{}{}", it.id.0, it.address.port, if it.is_leaving { " leaving" } else { "" }));
            format!("adopts table {}: {}", table.version, members.collect::<Vec<_>>().join(", "))
        }
        Output::Gate(Gate::Open) => "gate open".into(),
        Output::Gate(Gate::Queue | Gate::Suspended) => "gate queues".into(),
        Output::Gate(Gate::NoOps { .. }) => "gate queues no-ops only".into(),
        Output::Gate(Gate::Hold) => "gate holds".into(),
        Output::Gate(Gate::Closed { leader: None }) => "gate closed, leader unknown".into(),
        Output::Gate(Gate::Closed { leader: Some(leader) }) => format!("gate closed, p{} leads", leader.0),
        Output::Leadership(Leadership::Gained { first: true }) => "ANNOUNCES: leads, first after forming".into(),
        Output::Leadership(Leadership::Gained { first: false }) => "ANNOUNCES: leads".into(),
        Output::Leadership(Leadership::Lost) => "ANNOUNCES: lost leadership".into(),
        Output::Leader { term, leader: Some(leader) } => format!("sees p{} lead in term {term}", leader.0),
        Output::Leader { term, leader: None } => format!("sees nobody lead in term {term}"),
        Output::Released { partition, bytes } => format!("releases {bytes} bytes of partition {partition}"),
        Output::Joined { lineage, member } => format!("is {member} of lineage {lineage:016x}"),
        Output::Notice(Severity::Info, text) => format!("says: {text}"),
        Output::Notice(Severity::Warning, text) => format!("warns: {text}"),
        Output::Notice(Severity::Error, text) => format!("reports an error: {text}"),
        Output::Level(level) => format!("goes on at {level}"),
        Output::Snapshot(SnapshotTask::Save(_, draft)) => format!("tells its host to save at entry {}", draft.start.index),
        Output::Snapshot(SnapshotTask::Load(_, id)) => format!("tells its host to load the snapshot at entry {}", id.index),
        Output::Snapshot(SnapshotTask::Loaded(slots)) => {
            format!("continues delivery after {:?}", slots.iter().map(|(_, slot)| slot).collect::<Vec<_>>())
        }
        Output::Milestone(milestone) => format!("reaches {milestone:?}"),
        Output::Direct(directive) => format!("directs its host: {directive:?}"),
        Output::Snapshot(SnapshotTask::Store(StoreTask::Write(job, partition, bytes))) => {
            format!("tells its store: {job:?} has {} more bytes of partition {partition}", bytes.len())
        }
        Output::Snapshot(SnapshotTask::Store(task)) => format!("tells its store: {:.160}", format!("{task:?}")),
        Output::Digest(task) => format!("digest: {task:?}"),
        Output::Fatal(text) => format!("STOPS ITSELF: {text}"),
    }
}

