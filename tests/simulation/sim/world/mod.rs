//! The world of one run, and its loop over events.
//!
//! - `context.rs`, `machine.rs`, `files.rs`, `disk.rs`: its state
//! - `lifecycle.rs`: processes start, freeze and end
//! - `turn.rs`: a turn of the event loop, and what becomes of its outputs
//! - `network.rs`, `links.rs`, `handshake.rs`, `inquiries.rs`: connections within a shard
//! - `cluster.rs`: calls and reports between shards

mod cluster;
pub mod context;
pub mod disk;
pub mod files;
pub mod handshake;
mod inquiries;
mod lifecycle;
pub mod links;
pub mod machine;
pub mod network;
pub mod schedule;
mod turn;

use std::collections::BTreeMap;

use mako_raft::ids::MemberId;
use mako_raft::replica::output::{Outputs, Role};

use super::checks::{self, Checked, Violation};
use super::coverage::{Count, Coverage};
use super::faults::{Fault, Repair};
use super::host::bank::teller::Message;
use super::operator;
use super::plan::{Feature, Plan};
use super::process::Process;
use super::random::Random;
use super::situations::Situation;
use super::table::Set;
use super::trace::{Detail, Trace};
pub use context::{Context, Shard};
pub use machine::{Machine, Software};
use network::{Line, Network};
use schedule::{Event, Schedule};

/// An index into [`World::machines`].
pub type MachineId = usize;
/// One incarnation: an index into [`World::lives`].
pub type LifeId = usize;

/// The time that a world without faults gets for anything that it must achieve.
pub const LIVENESS_MS: u64 = 90_000;
/// The interval of polls, and of the checks that look at the whole world.
pub const POLL_US: u64 = 100_000;
/// A correct wall clock at the beginning of a run.
const UNIX_MS: u64 = 1_800_000_000_000;

type Task = Box<dyn FnOnce(&mut World)>;

pub struct World {
    pub cx: Context,
    pub machines: Vec<Machine>,
    /// Every incarnation so far.
    pub lives: Vec<Process>,
    pub network: Network,
    /// The faults that have not ended, by number.
    pub repairs: BTreeMap<usize, Repair>,
    /// Faults that strike now stay until they are repaired explicitly.
    pub are_faults_lasting: bool,
    /// The faults have stopped, and the operator only completes what has begun.
    pub is_calm: bool,
    pub is_operator_away: bool,
    /// The operator gives `mako-raft init` to a new shard. A transcript has a command for that.
    pub gives_init: bool,
    pub struck: Set<Fault>,
    /// The situations that the run is expected to reach, until it has.
    pub awaited: Set<Situation>,
    /// Calls that arrive at the worst moment, with their receivers.
    late_calls: Vec<(LifeId, Message)>,
    /// Backups that a careless operator may restore.
    pub backups: Vec<super::operator::backup::Backup>,
    /// Wall clocks are wrong by up to this much.
    clock_error_ms: u64,
    tasks: BTreeMap<usize, Task>,
    next_number: usize,
    violation: Option<Violation>,
    /// Reused in every turn.
    outputs: [Outputs; 2],
}

impl World {
    /// The machines that `plan` describes, with their files. No process runs yet.
    pub fn new(plan: Plan, detail: Detail) -> Self {
        let mut random = Random::new(plan.request.seed ^ 0x77_6f72_6c64);
        let (low_us, high_us) = plan.latency_us;
        let line = Line { low_us, high_us, nanos_per_byte: 1 };
        let is_careless = plan.has(Feature::Careless);
        let mut world = Self {
            machines: Vec::new(),
            lives: Vec::new(),
            network: Network::new(line, plan.datagram, random.fork(1)),
            repairs: BTreeMap::new(),
            are_faults_lasting: false,
            is_calm: false,
            is_operator_away: false,
            gives_init: true,
            struck: Set::default(),
            awaited: Set::default(),
            late_calls: Vec::new(),
            backups: Vec::new(),
            clock_error_ms: if is_careless { random.pick(&[0, 0, 20_000, 100_000_000]) } else { 0 },
            tasks: BTreeMap::new(),
            next_number: 0,
            violation: None,
            outputs: Default::default(),
            cx: Context {
                is_planned: plan.has(Feature::Planned),
                plan,
                schedule: Schedule::default(),
                random,
                trace: Trace::new(detail),
                coverage: Coverage::default(),
                exemptions: Default::default(),
                settling: Default::default(),
                is_audited: false,
                here: Default::default(),
                shards: Vec::new(),
                transfers: Default::default(),
                calls: Vec::new(),
                parts: Vec::new(),
                has_load: true,
                has_notes: true,
                is_noisy: true,
                disturbed_us: 0,
            },
        };
        world.cx.trace.world(0, || format!("{:?}", world.cx.plan));
        for _ in 0..world.cx.plan.shards {
            world.add_shard();
        }
        world.every(POLL_US, |world| {
            links::time_out(world);
            world.verify(checks::observe);
            true
        });
        super::operator::create(&mut world);
        world
    }

    fn add_shard(&mut self) {
        let (shard, &Plan { voters, learners, .. }) = (self.cx.shards.len(), &self.cx.plan);
        let name = |id| if id < voters { format!("p{id}") } else { format!("learner{id}") };
        let all: Vec<_> =
            (0..voters + learners).map(|id| self.new_machine(shard, name(id))).collect();
        let table = files::render(&all, self, 0);
        self.cx.shards.push(Shard::new(&self.cx.plan, all.clone(), table.clone()));
        if self.cx.plan.has(Feature::Reckless) {
            self.cx.shards[shard].exceed_tolerance();
        }
        for &id in &all {
            let is_old_host = self.cx.plan.has(Feature::OldHosts) && self.cx.random.chance(400);
            let machine = &mut self.machines[id];
            (machine.file, machine.software) = (Some(table.clone()), Software { is_old_host });
            machine.shard_name = self.cx.shards[shard].name;
        }
    }

    fn new_machine(&mut self, shard: usize, name: String) -> MachineId {
        let Context { plan, random, .. } = &mut self.cx;
        let has_disk = plan.is_durable() || plan.has(Feature::Disks) && random.chance(500);
        let stands_back = plan.has(Feature::StandBack) && random.chance(400);
        self.machines.push(Machine { shard, name, has_disk, stands_back, ..Machine::default() });
        self.network.add_machine();
        self.set_wall_clock(self.machines.len() - 1);
        self.machines.len() - 1
    }

    /// A further machine for `shard`, without a file.
    pub fn add_machine(&mut self, shard: usize, name: &str) -> MachineId {
        let id = self.new_machine(shard, name.to_owned());
        self.machines[id].shard_name = self.cx.shards[shard].name;
        self.cx.shards[shard].machines.push(id);
        id
    }

    pub fn set_wall_clock(&mut self, machine: MachineId) {
        let error = self.cx.random.within(0, 2 * self.clock_error_ms);
        self.machines[machine].clock_offset_ms = UNIX_MS - self.clock_error_ms + error;
    }

    // Processes.

    pub fn shards(&self) -> std::ops::Range<usize> {
        0..self.cx.shards.len()
    }

    pub fn shard_of(&self, life: &Process) -> &Shard {
        &self.cx.shards[life.shard]
    }

    pub fn members(&self, shard: usize) -> Vec<MachineId> {
        self.cx.shards[shard].members.clone()
    }

    pub fn voters(&self, shard: usize) -> Vec<MachineId> {
        let members = self.cx.shards[shard].members.iter().copied();
        members.filter(|&it| self.machines[it].is_voter()).collect()
    }

    pub fn any_member(&mut self, shard: usize) -> MachineId {
        self.cx.random.pick(&self.cx.shards[shard].members)
    }

    pub fn process(&self, machine: MachineId) -> Option<&Process> {
        self.machines[machine].process.map(|id| &self.lives[id])
    }

    /// The same, unless it is frozen.
    pub fn awake(&self, machine: MachineId) -> Option<&Process> {
        self.process(machine).filter(|it| it.is_running())
    }

    /// The current process of each machine of `shard` that has one.
    pub fn running(&self, shard: usize) -> impl Iterator<Item = &Process> + Clone {
        self.cx.shards[shard].machines.iter().filter_map(|&it| self.process(it))
    }

    pub fn all_running(&self) -> impl Iterator<Item = &Process> {
        self.machines.iter().filter_map(|it| it.process).map(|id| &self.lives[id])
    }

    /// The last incarnation that has been `member` in the lineage of `peer`.
    pub fn life_of(&self, peer: &Process, member: MemberId) -> Option<&Process> {
        self.incarnations(peer.shard)
            .rfind(|it| (it.lineage, it.member) == (peer.lineage, Some(member)))
    }

    /// Every incarnation of `shard`, including twins and those that have ended.
    pub fn incarnations(&self, shard: usize) -> impl DoubleEndedIterator<Item = &Process> + Clone {
        self.lives.iter().filter(move |it| it.shard == shard)
    }

    /// The process that leads in the highest term.
    pub fn leader(&self, shard: usize) -> Option<&Process> {
        let leaders = self.running(shard).filter(|it| it.replica.role() == Role::Leader);
        leaders.max_by_key(|it| it.status.term)
    }

    /// The machine whose host executes.
    pub fn executing(&self, shard: usize) -> Option<MachineId> {
        self.running(shard).find(|it| it.is_running() && it.is_executing()).map(|it| it.machine)
    }

    /// A host executes in every shard, and a cluster has finished its initial load.
    pub fn is_serving(&self) -> bool {
        let is_loading =
            |it: &Process| it.host.bank().is_some_and(|it| it.teller.epoch() == Some(0));
        self.shards().all(|shard| {
            self.executing(shard).and_then(|it| self.process(it)).is_some_and(|it| !is_loading(it))
        })
    }

    /// Every shard has acknowledged a transaction that began after this time.
    pub fn has_served_since(&self, us: u64) -> bool {
        self.cx.shards.iter().all(|it| it.served_us > us)
    }

    // Time.

    pub fn now(&self) -> u64 {
        self.cx.now()
    }

    pub fn next_number(&mut self) -> usize {
        self.next_number += 1;
        self.next_number
    }

    pub fn after(&mut self, delay_us: u64, task: impl FnOnce(&mut Self) + 'static) {
        let number = self.next_number();
        self.tasks.insert(number, Box::new(task));
        self.cx.schedule.after(delay_us, Event::Task(number));
    }

    /// Repeats `task` for as long as it returns true.
    pub fn every(&mut self, interval_us: u64, mut task: impl FnMut(&mut Self) -> bool + 'static) {
        self.after(interval_us, move |world| {
            if task(world) {
                world.every(interval_us, task);
            }
        });
    }

    /// Keeps the first violation, which ends the run at the next event.
    pub fn verify(&mut self, check: impl FnOnce(&mut Self) -> Checked) {
        if let Err(violation) = check(self) {
            self.violation.get_or_insert(violation);
        }
    }

    pub fn violation(&self) -> Option<Violation> {
        self.violation.clone()
    }

    /// Runs for at most `us`, and returns whether `is_done` has held after an event.
    pub fn run_until(
        &mut self,
        us: u64,
        mut is_done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.now() + us;
        while self.violation.is_none() {
            match self.cx.schedule.next(end) {
                None => return Ok(false),
                Some(Event::Step(life, thread)) => self.verify(|it| turn::step(it, life, thread)),
                Some(Event::Task(number)) => {
                    self.tasks.remove(&number).expect("it runs once")(self)
                }
                Some(event) => links::handle(self, event),
            }
            if self.violation.is_none() && is_done(self) {
                return Ok(true);
            }
        }
        Err(self.violation().expect("it has ended the loop"))
    }

    pub fn run_us(&mut self, us: u64) -> Checked {
        self.run_until(us, |_| false).map(drop)
    }

    pub fn run_ms(&mut self, ms: u64) -> Checked {
        self.run_us(1_000 * ms)
    }

    /// Runs for a random time of at most `us`.
    pub fn run_up_to(&mut self, us: u64) -> Checked {
        let us = self.cx.random.within(0, us);
        self.run_us(us)
    }

    /// Runs until `event` occurs, for at most `ms`, and returns the machine on which it did.
    pub fn run_to(&mut self, event: Count, ms: u64) -> Result<Option<MachineId>, Violation> {
        let before = self.count(event);
        let has_occurred = self.run_until(1_000 * ms, |it| it.count(event) > before)?;
        Ok(has_occurred.then_some(self.cx.here.machine))
    }

    /// Returns whether `is_done` has held within `ms`.
    pub fn poll(
        &mut self,
        ms: u64,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Violation> {
        for _ in 0..(1_000 * ms).div_ceil(POLL_US) {
            if is_done(self) {
                return Ok(true);
            }
            self.run_us(POLL_US)?;
        }
        Ok(is_done(self))
    }

    /// Runs until `objection` has none. Its last one describes the violation.
    pub fn await_within(
        &mut self,
        check: &'static str,
        ms: u64,
        mut objection: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Checked {
        let mut last = String::new();
        if self.poll(ms, |world| objection(world).map_err(|text| last = text).is_ok())? {
            return Ok(());
        }
        Violation::new(check, format!("after {ms} ms: {last}"))
    }

    /// Runs until `holds`, which the world must achieve.
    pub fn expect(
        &mut self,
        check: &'static str,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Checked {
        let is_achieved = self.poll(LIVENESS_MS, &mut holds)?
            || operator::pause_load_for_rebuild(self)? && self.poll(LIVENESS_MS, holds)?;
        match is_achieved {
            true => Ok(()),
            false => Violation::new(check, self.summary()),
        }
    }

    pub fn count(&self, event: Count) -> u64 {
        self.cx.coverage.of(event)
    }

    /// The role and the database of every process.
    pub fn summary(&self) -> String {
        let state = |it: &Process| {
            let (role, database) = (it.replica.role().as_str(), it.replica.database_state());
            format!("p{} {role} {database}", it.machine)
        };
        self.all_running().map(state).collect::<Vec<_>>().join(", ")
    }

    pub fn trace_statuses(&mut self) {
        for life in self.lives.iter().filter(|it| it.is_alive()) {
            self.cx.tell(life.machine, || format!("at the end: {:?}", life.replica.status()));
        }
    }
}
