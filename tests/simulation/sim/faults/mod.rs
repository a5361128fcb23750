//! Which fault strikes next, where, and for how long.
//!
//! - `kinds.rs`: the table of all faults. Read this first
//! - `links.rs`, `processes.rs`, `disks.rs`, `hosts.rs`: faults of one part
//! - `aimed.rs`, `courses.rs`: faults that wait for a moment, or follow a script
//! - `growth.rs`: a database that grows on small disks
//! - `old_members.rs`: copies from before a change of members
//!
//! The operator's commands are in the same table, and their code is in `operator/`.

pub mod aimed;
mod courses;
pub mod disks;
pub mod growth;
pub mod hosts;
mod kinds;
pub mod links;
pub mod old_members;
pub mod processes;
pub mod staging;

use super::checks::{reads, Checked, Violation};
use super::coverage::Count;
use super::plan::Feature;
use super::table::Listed;
use super::world::{self, MachineId, World};
pub use disks::roll_back;
pub use kinds::Fault;

/// Whether the fault could strike.
pub type Struck = Result<bool, Violation>;

/// After this time, nothing that a fault has delayed is still on its way.
const QUIET_US: u64 = 500_000;
/// The highest pace of a skewed clock.
pub const FAST_CLOCK_PPM: u64 = 1_150_000;

/// What a fault affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Some directed paths.
    Paths(Vec<(MachineId, MachineId)>),
    /// All paths of a machine.
    Line(MachineId),
    /// Its process is down or frozen.
    Process(MachineId),
    /// Its disk or its host.
    Inside(MachineId),
    Drain(MachineId),
    /// The workers of whichever host executes.
    Shard,
}

impl Scope {
    pub fn is_on(&self, machine: MachineId) -> bool {
        match *self {
            Self::Paths(ref paths) => paths.iter().any(|&(a, b)| a == machine || b == machine),
            Self::Line(it) | Self::Process(it) | Self::Inside(it) | Self::Drain(it) => {
                it == machine
            }
            Self::Shard => false,
        }
    }

    pub fn is_network(&self) -> bool {
        matches!(self, Self::Paths(_) | Self::Line(_))
    }
}

pub struct Repair {
    pub scope: Scope,
    is_lasting: bool,
    undo: Box<dyn FnOnce(&mut World)>,
}

impl World {
    /// Records a fault that has begun. It ends after a random time within `ms`, unless it is kept.
    pub fn until_repaired(
        &mut self,
        ms: (u64, u64),
        scope: Scope,
        undo: impl FnOnce(&mut Self) + 'static,
    ) {
        let (number, is_lasting) = (self.next_number(), self.are_faults_lasting);
        let us = self.cx.random.scale(1_000 * ms.0, 1_000 * ms.1);
        self.cx.note(|| {
            format!("fault {number} affects {scope:?} for {} ms, lasting: {is_lasting}", us / 1_000)
        });
        self.repairs.insert(number, Repair { scope, is_lasting, undo: Box::new(undo) });
        self.cx.disturbed_us = self.now();
        self.after(us, move |world| {
            if world.repairs.get(&number).is_some_and(|it| !it.is_lasting) {
                world.repair(number);
            }
        });
    }

    fn repair(&mut self, number: usize) {
        if let Some(repair) = self.repairs.remove(&number) {
            self.cx.note(|| format!("fault {number} ends"));
            self.cx.disturbed_us = self.now();
            (repair.undo)(self);
        }
    }

    pub fn repair_where(&mut self, is_wanted: impl Fn(&Self, &Scope) -> bool) {
        let wanted = self.repairs.iter().filter(|(_, it)| is_wanted(self, &it.scope));
        for number in wanted.map(|(&number, _)| number).collect::<Vec<_>>() {
            self.repair(number);
        }
    }

    pub fn repair_all(&mut self) {
        self.repair_where(|_, _| true);
    }

    /// These faults stay, and the others end.
    pub fn keep_faults(&mut self, is_kept: impl Fn(&Self, &Scope) -> bool) {
        self.repair_where(|world, scope| !is_kept(world, scope));
        self.repairs.values_mut().for_each(|it| it.is_lasting = true);
    }

    /// The faults that `act` injects stay.
    pub fn for_good<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        let before = std::mem::replace(&mut self.are_faults_lasting, true);
        let result = act(self);
        self.are_faults_lasting = before;
        result
    }

    /// For a while now, every message has arrived promptly and no process was frozen.
    pub fn is_quiet(&self) -> bool {
        !self.repairs.values().any(|it| it.scope.is_network())
            && !self.network.has_stalled_connection()
            && self.lives.iter().all(|it| it.is_running() || !it.is_alive())
            && self.now() - self.cx.disturbed_us > QUIET_US
    }

    /// Frames, calls and callbacks no longer fail at random.
    pub fn end_noise(&mut self) {
        self.cx.is_noisy = false;
        // TCP would have delivered what a lossy connection has swallowed.
        if std::mem::take(&mut self.network.datagram).loss > 0 {
            world::links::reset(self, |_| true);
        }
        for id in 0..self.machines.len() {
            self.machines[id].defects.fails_next_write = false;
            self.machines[id].storage.disk.cancel_failures();
            self.with(id, |threads, _| threads.cancel_planned_failures());
        }
    }
}

/// The phase of a run in which faults strike.
pub fn inject(world: &mut World) -> Checked {
    let plan = &world.cx.plan;
    let mut faults: Vec<Fault> =
        plan.faults.without(Fault::RollBack).without(Fault::OldMembers).iter().collect();
    let mut favoured: Vec<Fault> =
        faults.iter().copied().filter(|&it| plan.request.favours(it)).collect();
    let (mut left_us, gap_us) = (1_000 * plan.faults_ms, 1_000 * plan.fault_gap_ms);
    while left_us > 0 {
        let us = world.cx.random.within(10_000, gap_us).min(left_us);
        left_us -= us;
        world.run_us(us)?;
        let target = choose_target(world);
        reads::start(world, target);
        // One of a few faults will be possible here.
        for _ in 0..3 {
            let choice = if !favoured.is_empty() && world.cx.random.chance(350) {
                &favoured
            } else {
                &faults
            };
            let Some(fault) = world.cx.random.choose(choice.iter().copied()) else { break };
            if strike(world, fault, target)? {
                for left in [&mut faults, &mut favoured] {
                    left.retain(|&it| it != fault || !fault.row().is_once);
                }
                break;
            }
        }
    }
    for _ in 0..20 {
        let Some(&fault) = favoured.iter().find(|&&it| !world.struck.has(it)) else { break };
        let target = choose_target(world);
        strike(world, fault, target)?;
        world.run_ms(200)?;
    }
    Ok(())
}

pub fn strike(world: &mut World, fault: Fault, target: MachineId) -> Struck {
    world.cx.note(|| format!("{} at p{target}", fault.name()));
    let has_struck = (fault.row().strike)(world, target)?;
    world.cx.count_if(has_struck, Count::Strike);
    world.struck.set(fault, has_struck || world.struck.has(fault));
    Ok(has_struck)
}

/// Half of the faults hit a leader.
pub fn choose_target(world: &mut World) -> MachineId {
    let shard = world.cx.random.below(world.cx.shards.len());
    let any = match world.cx.plan.has(Feature::Careless) {
        true => world.cx.random.below(world.machines.len()),
        false => world.any_member(shard),
    };
    let leader = world.leader(shard).map(|it| it.machine);
    leader.filter(|_| world.cx.random.chance(500)).unwrap_or(any)
}

/// One of the seed's faults that can last, or of all such faults if it has none.
pub fn choose_lasting(world: &mut World) -> Fault {
    let plan = &world.cx.plan;
    let is_allowed = |it: &Fault| {
        it.row().can_last && it.is_possible(plan.features) && !plan.request.without.faults.has(*it)
    };
    let all = Fault::ALL.iter().copied().filter(is_allowed);
    let favoured = all.clone().filter(|&it| plan.request.with.faults.has(it));
    let (random, drawn) = (&mut world.cx.random, all.clone().filter(|&it| plan.faults.has(it)));
    random
        .choose(favoured)
        .or_else(|| random.choose(drawn))
        .or_else(|| random.choose(all))
        .unwrap_or(Fault::Freeze)
}

pub fn strike_for_good(world: &mut World, target: MachineId) -> Struck {
    let fault = choose_lasting(world);
    world.for_good(|world| strike(world, fault, target))
}

/// Every fault ends, and every member is started.
pub fn stop(world: &mut World) {
    world.cx.note(|| "the faults end".into());
    (world.is_calm, world.is_operator_away) = (true, false);
    world.repair_all();
    world.end_noise();
    for machine in world.shards().flat_map(|shard| world.members(shard)).collect::<Vec<_>>() {
        world.start(machine);
    }
}
