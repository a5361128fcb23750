//! One incarnation: the real replica and the real driver of its turn, without threads or sockets.
//!
//! - `threads.rs`: the threads around the event loop, each of which takes one step at a time
//! - `ports.rs`: how the driver reaches them
//! - `intake.rs`, `applier.rs`, `spill.rs`: the queues to and from the host

pub mod applier;
pub mod intake;
mod ports;
pub mod spill;
mod threads;

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;
use mako_raft::ids::{LogIndex, MemberId, ProcessId, RunId, Slot, Time};
use mako_raft::replica::driver::Driver;
use mako_raft::replica::output::{Gate, Outputs, Status};
use mako_raft::replica::payload::Origin;
use mako_raft::replica::{wire, Replica};
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::types::cluster::{Heartbeat, ShardReport};
use mako_raft::types::disk::DiskReadings;
use mako_raft::types::lineage::introduction::{Introduction, Presence};
use mako_raft::types::members::MemberTable;

use super::checks::account::Account;
use super::checks::databases::Holdings;
use super::checks::{messages, Checked, Seen, Violation};
use super::coverage::Count;
use super::describe::describe;
use super::host::Host;
use super::plan::Feature;
use super::world::files::{machine_of, Name};
use super::world::machine::Defects;
use super::world::network::Network;
use super::world::schedule::Event;
use super::world::{Context, LifeId, Machine, MachineId, Software};
use ports::SimulatedPorts;
pub use threads::{Thread, Threads};

/// The transport makes the loop look at the clock at least this often.
const SLEEP_US_MAX: u64 = 50_000;
/// The checks look at the status this often, and whenever a turn has an event.
const STATUS_US: u64 = 40_000;
/// A longer inbox is always read at once, or a long replay would stop the loop for a second.
const SMALL_INBOX: usize = 256;

/// What the transport has for the next turn.
#[derive(Debug)]
pub enum Input {
    Up(ProcessId, RunId, Software),
    Down(ProcessId),
    /// The link was closed because large frames did not reach the peer.
    Stalled(ProcessId),
    /// The peer's port refuses connections.
    Gone(ProcessId),
    Frame(ProcessId, Bytes),
    Introduced(ProcessId, Box<Introduction>),
    InquiryEnded(ProcessId, Presence),
    Stranger(ProcessId),
    Report(u16, Box<ShardReport>),
    Heartbeat(u16, String, Box<Heartbeat>),
}

/// A monotonic clock, which starts anywhere and may run faster or slower than the world's.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Its reading at the world's `base_us`.
    origin_us: u64,
    base_us: u64,
    pace_ppm: u64,
}

impl Clock {
    pub fn new(origin_us: u64, now_us: u64) -> Self {
        Self { origin_us, base_us: now_us, pace_ppm: 1_000_000 }
    }

    pub fn read(&self, now_us: u64) -> Time {
        Time(self.origin_us + (now_us - self.base_us) * self.pace_ppm / 1_000_000)
    }

    pub fn set_pace(&mut self, now_us: u64, pace_ppm: u64) {
        *self = Self { origin_us: self.read(now_us).0, base_us: now_us, pace_ppm };
    }

    /// The world's time at which it shows `due`, and at least a moment from now.
    fn when(&self, due: Time, now_us: u64) -> u64 {
        now_us + 1 + due.0.saturating_sub(self.read(now_us).0) * 1_000_000 / self.pace_ppm
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    Frozen,
    Ended,
}

/// What a new process is made of.
pub struct Launch {
    pub id: LifeId,
    pub machine: MachineId,
    pub me: ProcessId,
    pub run: RunId,
    pub table: Arc<MemberTable>,
    pub inquires: bool,
    pub is_empty: bool,
    pub clock: Clock,
    pub store: SnapshotStore,
    pub replica: Replica,
}

pub struct Process {
    pub id: LifeId,
    pub machine: MachineId,
    pub shard: usize,
    pub me: ProcessId,
    pub run: RunId,
    pub software: Software,
    pub state: State,
    pub replica: Replica,
    pub clock: Clock,
    pub threads: Threads,
    pub inbox: VecDeque<Input>,

    /// The member table in effect, and the one that it began with.
    pub table: Arc<MemberTable>,
    pub first_table: Arc<MemberTable>,
    pub name: Option<Name>,
    pub inquires: bool,
    /// The data directory of a named shard records its owner before the first write.
    pub needs_owner: bool,

    pub lineage: Option<u64>,
    pub member: Option<MemberId>,
    /// At most [`STATUS_US`] and one sleep of its loop old.
    pub status: Status,
    pub holdings: Holdings,
    pub seen: Seen,

    driver: Driver,
    status_us: u64,
    last_tick: Option<Time>,
    /// The ticks that the loop may sleep through.
    awaited_ticks: u64,
    /// When the loop must wake, and when its timer is set to.
    deadline_us: u64,
    timer_us: Option<u64>,
}

impl Deref for Process {
    type Target = Threads;

    fn deref(&self) -> &Threads {
        &self.threads
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Threads {
        &mut self.threads
    }
}

impl Process {
    pub fn new(launch: Launch, machine: &Machine, cx: &mut Context) -> Self {
        let Launch { id, me, run, table, mut replica, .. } = launch;
        let host = Host::new(machine.software, run, cx);
        if let Some(profile) = host.profile(&cx.plan) {
            replica.set_host_profile(profile);
        }
        if cx.plan.has(Feature::Overload) {
            replica.enable_back_pressure(intake::RECEIPT_BYTES);
        }
        let mut threads = Threads::new(id, Origin { process: me, run }, host, launch.store, cx);
        threads.log_bytes = machine.has_disk.then(|| machine.disk().log_bytes());
        let name = machine.shard_name;
        Self {
            id,
            machine: launch.machine,
            shard: machine.shard,
            me,
            run,
            software: machine.software,
            state: State::Running,
            clock: launch.clock,
            threads,
            inbox: VecDeque::new(),
            first_table: table.clone(),
            table,
            name,
            inquires: launch.inquires,
            needs_owner: name.is_some() && launch.is_empty,
            lineage: None,
            member: None,
            status: replica.status(),
            holdings: Holdings::default(),
            seen: Seen::new(cx.now(), machine.clock_offset_ms, launch.is_empty),
            replica,
            driver: Driver::default(),
            status_us: 0,
            last_tick: None,
            awaited_ticks: 1,
            deadline_us: 0,
            timer_us: None,
        }
    }

    pub fn is_running(&self) -> bool {
        self.state == State::Running
    }

    pub fn is_alive(&self) -> bool {
        self.state != State::Ended
    }

    pub fn account(&self) -> &Account {
        &self.intakes.account
    }

    pub fn is_announced(&self) -> bool {
        self.account().announced
    }

    /// Its host has executed a log that was dropped or lost.
    pub fn has_gap(&self) -> bool {
        self.host.ledger().is_some_and(|ledger| ledger.has_gap())
    }

    /// Its host has been told that it leads, and is not paused.
    pub fn is_executing(&self) -> bool {
        match &self.host {
            Host::Bank(bank) => bank.accounts.is_executing(),
            Host::Ledger(ledger) => ledger.is_executing() && self.is_announced(),
        }
    }

    pub fn gate(&self) -> Gate {
        self.driver.gate()
    }

    /// This incarnation is a voter in Raft, and no change of the voters is under way.
    pub fn votes(&self) -> bool {
        self.has_vote() && !self.status.changing_members
    }

    pub fn has_vote(&self) -> bool {
        self.status.member.is_some_and(|it| self.status.voter_members.contains(&it))
    }

    /// It is a voter or a learner, as its table wants.
    pub fn has_seat(&self) -> bool {
        let should_vote = self.table.get(self.me).is_some_and(|it| it.is_voter());
        self.status.member.is_some() && self.has_vote() == should_vote
    }

    pub fn applied_index(&self) -> LogIndex {
        self.replica.holdings().map_or(LogIndex(0), |holdings| holdings.commit)
    }

    /// The machine at which its transport expects `peer`, or `None` if it refuses that peer.
    pub fn peer_machine(&self, peer: ProcessId) -> Option<MachineId> {
        machine_of(&self.table, peer).filter(|_| !self.replica.is_fenced())
    }

    /// Delivery continues after `slot`.
    pub fn continue_after(&mut self, partition: usize, slot: Slot) {
        self.threads.intakes.account.continue_after(partition, slot.0);
        self.threads.applier.continue_after(partition, slot);
    }

    pub fn end(&mut self, now_us: u64) {
        (self.state, self.seen.ended_us) = (State::Ended, Some(now_us));
        self.status = self.replica.status();
        self.inbox.clear();
    }

    /// Returns whether the status is new.
    pub fn refresh_status(&mut self, is_needed: bool, now_us: u64) -> bool {
        let is_due = is_needed || self.holdings.database.has_news() || now_us >= self.status_us;
        if is_due {
            (self.status, self.status_us) = (self.replica.status(), now_us + STATUS_US);
        }
        is_due
    }

    // Scheduling.

    pub fn schedule_threads(&mut self, defects: &Defects, cx: &mut Context) {
        if !self.is_running() {
            return;
        }
        self.threads.schedule(defects, cx);
        if !self.threads.needs_turn && self.timer_us.is_none_or(|at| at > self.deadline_us) {
            let delay_us = self.deadline_us.saturating_sub(cx.now());
            self.timer_us = Some(cx.now() + delay_us);
            cx.schedule.after(delay_us, Event::Step(self.id, Thread::Timer));
        }
    }

    /// Returns whether the thread takes the step that was scheduled for now.
    pub fn begin_step(&mut self, thread: Thread, now_us: u64) -> bool {
        if thread == Thread::Timer && self.timer_us.take_if(|at| *at == now_us).is_none() {
            return false;
        }
        self.threads.unschedule(thread);
        self.is_running()
    }

    /// The timer was set for a deadline that has since moved.
    pub fn is_early(&self, now_us: u64) -> bool {
        now_us < self.deadline_us
    }

    /// Decides, like the runtime, what the loop waits for.
    pub fn plan_next_turn(&mut self, cx: &mut Context) {
        let (replica, threads) = (&self.replica, &mut self.threads);
        let is_wakeful = cx.plan.has(Feature::Wakeful) || threads.is_leaving();
        let is_to_be_announced =
            self.status.leader == Some(self.me) && self.driver.gate() != Gate::Open;
        threads.wants_progress = is_wakeful
            || is_to_be_announced
            || threads.intakes.has_queued_logs()
            || replica.waits_for_deliveries()
            || replica.read_awaits_delivery()
            || replica.submitters_await_delivery();
        threads.needs_turn = !self.inbox.is_empty()
            || replica.has_work()
            || threads.intakes.has_wanted_logs(replica)
            || self.driver.has_due_report(replica, || threads.intakes.has_queued_logs());
        let tick_us = 1_000 * cx.plan.timing.tick_ms;
        let most = if is_wakeful || threads.needs_turn { 1 } else { replica.ticks_until_due() };
        self.awaited_ticks = u64::from(most).min(SLEEP_US_MAX / tick_us).max(1);
        let tick = Time(self.last_tick.map_or(0, |it| it.0) + self.awaited_ticks * tick_us);
        let due = [replica.commit_due(), replica.cluster_due()]
            .into_iter()
            .flatten()
            .fold(tick, Time::min);
        self.deadline_us = self.clock.when(due, cx.now());
    }

    /// Ticks that were missed during a freeze are not made up for.
    fn passed_ticks(&mut self, now: Time, tick_us: u64) -> u32 {
        let passed = self.last_tick.map_or(u64::MAX, |last| (now.0 - last.0) / tick_us);
        self.last_tick = match self.last_tick {
            Some(last) if passed <= self.awaited_ticks => Some(Time(last.0 + passed * tick_us)),
            _ => Some(now),
        };
        passed.min(self.awaited_ticks) as u32
    }

    // The turn.

    /// One turn of the event loop. The second buffer receives its outputs.
    pub fn turn(
        &mut self,
        network: &Network,
        request: Option<impl FnOnce(&mut Replica)>,
        [scratch, outputs]: &mut [Outputs; 2],
        cx: &mut Context,
    ) -> Checked {
        cx.count(Count::Turn);
        let now = self.clock.read(cx.now());
        Driver::begin(
            &mut self.replica,
            &mut SimulatedPorts::new(&mut self.threads, outputs, cx),
            now,
        );
        let ticks = self.passed_ticks(now, 1_000 * cx.plan.timing.tick_ms);
        if ticks > 0 {
            for (peer, link) in network.links(self.id, cx.now()) {
                self.replica.set_link(peer, link);
            }
            self.replica.pass_ticks(now, ticks);
            cx.coverage.count_many(Count::Tick, ticks.into());
        }
        let is_small = cx.plan.has(Feature::SmallTurns) && self.inbox.len() < SMALL_INBOX;
        let count = if is_small && cx.random.chance(600) { 1 } else { usize::MAX };
        self.seen.just_disconnected.clear();
        for _ in 0..count.min(self.inbox.len()) {
            let input = self.inbox.pop_front().expect("it was counted");
            self.feed(input, cx)?;
        }
        let ports = &mut SimulatedPorts::new(&mut self.threads, outputs, cx);
        if let Some(request) = request {
            Driver::prepare_request(&mut self.replica, ports);
            request(&mut self.replica);
        }
        ports.continue_shutdown(&mut self.driver, &mut self.replica);
        self.driver.run(&mut self.replica, ports, scratch);
        ports.finish(&mut self.replica, ticks > 0)
    }

    /// A frozen process makes no turn, and takes its queued messages first when it continues.
    pub fn learn_free_space(&mut self, found: DiskReadings) {
        let readings = DiskReadings { space: found.space, ..self.threads.disk_readings };
        self.replica.set_disk_readings(readings);
    }

    fn feed(&mut self, input: Input, cx: &mut Context) -> Checked {
        if !matches!(input, Input::Frame(..)) {
            cx.minor(|| format!("learns: {:.200}", format!("{input:?}")));
        }
        let replica = &mut self.replica;
        match input {
            Input::Up(peer, run, software) => {
                self.seen.old_hosts.remove(&peer);
                self.seen.peers.insert(peer, software);
                replica.peer_up(peer, run);
            }
            Input::Down(peer) => {
                self.seen.old_hosts.remove(&peer);
                self.seen.just_disconnected.push(peer);
                replica.peer_down(peer);
            }
            Input::Stalled(peer) => replica.link_stalled(peer),
            Input::Gone(peer) => replica.peer_gone(peer),
            Input::Frame(from, frame) => {
                let (_, message) = wire::decode(frame)
                    .or_else(|error| Violation::new("every frame decodes", error.to_string()))?;
                cx.minor(|| format!("<- p{} {}", from.0, describe(&message)));
                messages::note_arrival(self, from, &message, cx);
                self.replica.receive(from, message);
            }
            Input::Introduced(from, introduction) => {
                messages::note_introduction(self, &introduction.standing, cx);
                self.replica.introduced(from, *introduction);
            }
            Input::InquiryEnded(peer, presence) => replica.inquiry_ended(peer, presence),
            Input::Stranger(process) => replica.stranger_dialled(process),
            Input::Report(shard, report) => replica.cluster_report(shard, *report),
            Input::Heartbeat(shard, from, it) => replica.cluster_heartbeat(shard, from, *it),
        }
        Ok(())
    }
}
