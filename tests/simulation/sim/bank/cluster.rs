//! The processes of a run with their disks and the network, and the loop over events.

use std::collections::BTreeMap;

use mako_raft::ids::ProcessId;
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::{wire, Replica};
use mako_raft::types::members::MemberRequest;

use super::context::{Activity, Context};
use super::coverage::Situation;
use super::maintenance;
use super::plan::{Plan, Software};
use super::process::{run_id, Process, Thread};
use super::roster::PROCESSES_MAX;
use crate::sim::describe::describe;
use crate::sim::disk::Disk;
use crate::sim::features::Features;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::life::frame;
use crate::sim::network::{ConnId, Line, Network, Notice, Side};
use crate::sim::plan::Datagram;
use crate::sim::schedule::{Event, LifeId};
use crate::sim::shards::teller::Message;
use crate::sim::trace::Detail;

/// The time that a shard without faults gets for anything that it must achieve.
pub const LIVENESS_MS: u64 = 90_000;

/// The end of a fault.
#[derive(Clone, Copy, Debug)]
pub enum Repair {
    Start(u16),
    Thaw(u16),
    Unblock(u16, u16),
    ResumeWorker(usize),
}

pub struct Cluster {
    pub cx: Context,
    /// By process. `None` keeps the Raft log in memory.
    pub disks: Vec<Option<Disk>>,
    processes: Vec<Option<Process>>,
    /// The operator's running command.
    pub member_request: Option<MemberRequest>,
    /// The process of every incarnation so far, and its software.
    lives: Vec<(u16, Software)>,
    network: Network,
    repairs: BTreeMap<usize, Repair>,
    faults: usize,
    /// The network's events for frozen processes.
    postponed: Vec<Event>,
    /// The process that took the last step.
    last_active: u16,
}

impl Cluster {
    pub fn new(plan: Plan, detail: Detail) -> Self {
        let Plan { latency_us, durable, .. } = plan;
        let mut cx = Context::new(plan, detail);
        if cx.plan.changes_members || !cx.plan.software.is_empty() {
            cx.schedule.after(maintenance::STEP_US, Event::MemberStep);
        }
        let line =
            Line { latency_low_us: latency_us / 2, latency_high_us: latency_us, nanos_per_byte: 1 };
        let reliable = Datagram { loss: 0, duplication: 0, reordering: 0 };
        Self {
            disks: (0..PROCESSES_MAX).map(|_| durable.then(Disk::default)).collect(),
            processes: (0..PROCESSES_MAX).map(|_| None).collect(),
            member_request: None,
            lives: Vec::new(),
            network: Network::new(PROCESSES_MAX, line, reliable, cx.random.fork(1)),
            repairs: BTreeMap::new(),
            faults: 0,
            postponed: Vec::new(),
            last_active: 0,
            cx,
        }
    }

    /// The members, whether or not they are running.
    pub fn ids(&self) -> Vec<u16> {
        self.cx.roster.members()
    }

    pub fn any(&mut self) -> u16 {
        let ids = self.ids();
        self.cx.random.pick(&ids)
    }

    pub fn was_started(&self, id: u16) -> bool {
        self.lives.iter().any(|&(process, _)| process == id)
    }

    pub fn running(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().flatten()
    }

    pub fn process(&self, id: u16) -> Option<&Process> {
        self.processes[usize::from(id)].as_ref()
    }

    /// A process whose host executes.
    pub fn executing(&self) -> Option<u16> {
        self.running().find(|it| it.host.is_executing() && !it.is_frozen).map(|it| it.id)
    }

    pub fn lives(&self) -> u64 {
        self.lives.len() as u64
    }

    pub fn faults(&self) -> u64 {
        self.faults as u64
    }

    /// Acts on a process, unless it is down or frozen.
    pub fn with<T>(
        &mut self,
        id: u16,
        act: impl FnOnce(&mut Process, &mut Context) -> T,
    ) -> Option<T> {
        let process = self.processes[usize::from(id)].as_mut().filter(|it| !it.is_frozen)?;
        Some(act(process, &mut self.cx))
    }

    pub fn ask<T>(&mut self, id: u16, request: impl FnOnce(&mut Replica) -> T) -> Option<T> {
        self.with(id, |process, cx| process.input(cx, request))
    }

    /// Delivers a call or a reply from another shard.
    pub fn call(&mut self, id: u16, message: Message) {
        self.last_active = id;
        self.with(id, |process, cx| process.receive_call(message, cx));
    }

    pub fn last_active(&self) -> u16 {
        self.last_active
    }

    // Time.

    /// For a caller that runs several shards on one clock.
    pub fn handle_next(&mut self) -> Checked {
        self.cx.schedule.next(u64::MAX).map_or(Ok(()), |event| self.handle(event))
    }

    pub fn run_us(&mut self, us: u64) -> Checked {
        let end = self.cx.schedule.now + us;
        while let Some(event) = self.cx.schedule.next(end) {
            self.handle(event)?;
        }
        self.cx.schedule.now = end;
        Ok(())
    }

    /// Runs until `situation` occurs, for at most `ms`, and returns the process that is in it.
    pub fn run_to(&mut self, situation: Situation, ms: u64) -> Result<Option<u16>, Violation> {
        let (before, end) = (self.cx.coverage.of(situation), self.cx.schedule.now + 1_000 * ms);
        while let Some(event) = self.cx.schedule.next(end) {
            self.handle(event)?;
            if self.cx.coverage.of(situation) > before {
                return Ok(Some(self.last_active));
            }
        }
        Ok(None)
    }

    /// Returns whether `is_done` has held within `ms`.
    pub fn poll(
        &mut self,
        ms: u64,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Violation> {
        for _ in 0..ms / 100 {
            if is_done(self) {
                return Ok(true);
            }
            self.run_us(100_000)?;
        }
        Ok(false)
    }

    /// Runs until `holds`, which the shard must achieve.
    pub fn expect(&mut self, check: &'static str, holds: impl FnMut(&mut Self) -> bool) -> Checked {
        if self.poll(LIVENESS_MS, holds)? {
            return Ok(());
        }
        let state = |it: &Process| {
            format!("p{} {} {}", it.id, it.replica.role().as_str(), it.replica.database_state())
        };
        Violation::new(check, self.running().map(state).collect::<Vec<_>>().join(", "))
    }

    // Faults.

    pub fn start(&mut self, id: u16) -> Checked {
        if self.process(id).is_some() || !self.cx.roster.is_member(id) {
            return Ok(());
        }
        let (life, cx) = (self.lives.len(), &mut self.cx);
        cx.story(id, || "starts".into());
        let mut process = Process::start(id, life, self.disks[usize::from(id)].as_mut(), cx)?;
        process.schedule_threads(cx);
        self.lives.push((id, process.software));
        self.network.add_life(life);
        for other in self.processes.iter().flatten() {
            let delay = cx.random.within(100, 60_000);
            self.network.dial_later(other.life, life, delay, &mut cx.schedule);
        }
        self.processes[usize::from(id)] = Some(process);
        Ok(())
    }

    pub fn kill(&mut self, id: u16) {
        let Some(process) = self.processes[usize::from(id)].take() else { return };
        self.cx.story(id, || "is killed".into());
        self.cx.coverage.count_if(process.applier.is_saving(), Situation::CrashInSave);
        self.disconnect(id);
        if let Some(disk) = &mut self.disks[usize::from(id)] {
            disk.crash(&mut self.cx.random);
        }
    }

    pub fn wipe(&mut self, id: u16) {
        self.kill(id);
        self.disks[usize::from(id)] = self.cx.plan.durable.then(Disk::default);
    }

    pub fn disconnect(&mut self, id: u16) {
        for conn in self.network.open_conns(|conn| conn.processes.contains(&id)) {
            self.network.close(conn, &mut self.cx.schedule);
        }
    }

    pub fn freeze(&mut self, id: u16, ms: u64) {
        self.cx.story(id, || format!("is frozen for {ms} ms"));
        self.with(id, |process, _| process.is_frozen = true);
        self.repair_after(ms, Repair::Thaw(id));
    }

    pub fn block(&mut self, from: u16, to: u16, ms: u64) {
        self.cx.story(from, || format!("cannot reach p{to} for {ms} ms"));
        self.network.block(from, to);
        self.repair_after(ms, Repair::Unblock(from, to));
    }

    pub fn repair_after(&mut self, ms: u64, repair: Repair) {
        self.faults += 1;
        self.repairs.insert(self.faults, repair);
        self.cx.schedule.after(1_000 * ms, Event::Heal(self.faults));
    }

    pub fn repair_all(&mut self) -> Checked {
        std::mem::take(&mut self.repairs).into_values().try_for_each(|it| self.repair(it))
    }

    fn repair(&mut self, repair: Repair) -> Checked {
        let cx = &mut self.cx;
        cx.note(|| format!("{repair:?}"));
        match repair {
            Repair::Start(id) => return self.start(id),
            Repair::Unblock(from, to) => self.network.unblock(from, to, &mut cx.schedule),
            Repair::ResumeWorker(partition) => cx.activities[partition] = Activity::Busy,
            Repair::Thaw(id) => {
                if let Some(process) = &mut self.processes[usize::from(id)] {
                    process.is_frozen = false;
                    process.schedule_threads(cx);
                }
                for event in self.postponed.drain(..) {
                    cx.schedule.after(0, event);
                }
            }
        }
        Ok(())
    }

    // Events.

    fn alive(&self, life: LifeId) -> Option<&Process> {
        self.process(self.lives[life].0).filter(|it| it.life == life)
    }

    fn handle(&mut self, event: Event) -> Checked {
        match event {
            Event::Bank(life, thread) => return self.step(life, thread),
            Event::Heal(number) => {
                return self.repairs.remove(&number).map_or(Ok(()), |it| self.repair(it));
            }
            Event::MemberStep => {
                self.cx.schedule.after(maintenance::STEP_US, Event::MemberStep);
                return maintenance::step(self);
            }
            Event::Dial(a, b) => {
                if let Some((one, other)) = self.alive(a).zip(self.alive(b)) {
                    let (ids, are_awake) = ([one.id, other.id], !one.is_frozen && !other.is_frozen);
                    let connects = are_awake && one.accepts(other) && other.accepts(one);
                    self.network.dial([a, b], ids, connects, &mut self.cx.schedule);
                }
            }
            Event::Up(conn, side) | Event::Down(conn, side) | Event::Arrive(conn, side) => {
                match self.alive(self.network.end(conn, side).0) {
                    Some(process) if process.is_frozen => self.postponed.push(event),
                    Some(_) => self.handle_socket(event, conn, side),
                    None => {}
                }
            }
            _ => unreachable!("{event:?} belongs to the other profiles"),
        }
        Ok(())
    }

    fn handle_socket(&mut self, event: Event, conn: ConnId, side: Side) {
        let [id, peer] = [side, 1 - side].map(|side| self.network.end(conn, side).1);
        let (from, software) = (ProcessId(peer), self.lives[self.network.end(conn, 1 - side).0].1);
        let notice = match event {
            Event::Up(..) => self.network.on_up(conn, side, &mut self.cx.schedule),
            Event::Down(..) => self.network.on_down(conn, side),
            _ => None,
        };
        if notice.is_some() {
            self.with(id, |process, _| process.old_hosts.remove(&peer));
        }
        if let Some(Notice::Up(life)) = notice {
            self.ask(id, |replica| replica.peer_up(from, run_id(life), software.levels()));
        } else if notice == Some(Notice::Down) {
            self.ask(id, |replica| replica.peer_down(from));
            if self.process(peer).is_none() && !self.network.is_blocked(id, peer) {
                self.ask(id, |replica| replica.peer_gone(from));
            }
        }
        for frame in self.network.arrivals(conn, side, self.cx.schedule.now) {
            let (_, message) = wire::decode(frame).expect("every frame decodes");
            self.cx.minor(id, || format!("<- p{peer} {}", describe(&message)));
            if let PeerMessage::Standing(standing) = &message {
                let is_old = software == Software::OLD_HOST
                    && self.cx.roster.is_voter(peer)
                    && !standing.leaving;
                self.with(id, |it, _| {
                    if is_old {
                        it.old_hosts.insert(peer)
                    } else {
                        it.old_hosts.remove(&peer)
                    }
                });
            }
            self.ask(id, |replica| replica.receive(from, message));
        }
    }

    fn step(&mut self, life: LifeId, thread: Thread) -> Checked {
        let (at, cx) = (usize::from(self.lives[life].0), &mut self.cx);
        let Some(process) = self.processes[at].as_mut().filter(|it| it.life == life) else {
            return Ok(());
        };
        self.last_active = process.id;
        if thread == Thread::Timer {
            for (peer, link) in self.network.links(life, cx.schedule.now) {
                process.replica.set_link(ProcessId(peer), link);
            }
        }
        process.step(thread, self.disks[at].as_mut(), cx)?;
        for (to, message) in process.outgoing.drain(..) {
            let (bytes, lane) = frame(&message);
            let lane = Features::of(cx.plan.seed).lane(&message, lane);
            self.network.send(life, to.0, bytes, lane, &mut cx.schedule);
        }
        if thread == Thread::EventLoop {
            self.close_refused_links(life);
        }
        Ok(())
    }

    /// The transport parts from a process that is no member, or lacks the shard's level.
    fn close_refused_links(&mut self, life: LifeId) {
        let Some(process) = self.alive(life) else { return };
        let refused = self.running().filter(|it| it.life != life && !process.accepts(it));
        for other in refused.map(|it| it.life).collect::<Vec<_>>() {
            for conn in
                self.network.open_conns(|it| it.ends.contains(&life) && it.ends.contains(&other))
            {
                self.network.close(conn, &mut self.cx.schedule);
            }
        }
    }
}
