//! A working core is enough.
//!
//! The core is a majority of each shard with a usable database, in which all machines and links
//! work. Every other fault stays, or comes and goes. Without an operator, every shard must settle,
//! and then acknowledge in nine seconds of ten, with bounded memory, disk space and traffic.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use mako_raft::storage::memory::cost;
use mako_raft::types::snapshot::{Activity, DatabaseState};
use raft::eraftpb::Entry;

use super::completeness::has_complete_database;
use super::exemptions::Exemption;
use super::recovery::ledger::{can_save, can_save_as_leader};
use super::settling::Phase;
use super::{ensure, reads, tolerance, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::{self, Fault, Scope};
use crate::sim::operator;
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::{LifeId, MachineId, World, LIVENESS_MS};

pub const CORE_SERVES: &str = "a working core acknowledges in nine seconds of ten";
pub const MEMORY_IS_BOUNDED: &str = "a faulty member does not fill the others' memory";

const WINDOW_SECONDS: usize = 20;
/// Leadership must have failed four times on a voter before it stays away for longer than a window.
/// A fault that comes and goes may take most of a minute to cause each failure.
const RETURNS_MS: u64 = 240_000;
const COMPACTION_MS: u64 = 90_000;
/// This is less than the reserve.
const FULL_DISK_SEGMENTS: u64 = 6;
/// A hung save or load cannot be told from a slow one, so the leader waits this long for it.
const HUNG_WORK_MS: u64 = 250_000;

type Core = Rc<[MachineId]>;

/// What had happened when a second began.
struct Mark {
    sent_bytes: Vec<u64>,
    lives: usize,
    /// The processes that have started, but have not caught up and taken their seats yet.
    joining: Vec<LifeId>,
    /// By machine.
    loads: Vec<u64>,
    /// By machine: the size of a segment, if its disk is small.
    small_disks: Vec<Option<u64>>,
}

pub fn check(world: &mut World) -> Checked {
    if !operator::leave(world)? {
        return Ok(());
    }
    // The sizes of the Raft logs are scaled down, so the hosts of a working core are fast.
    let plan = &mut world.cx.plan;
    (plan.table_us, plan.apply_us) = (plan.table_us.min(20_000), plan.apply_us.min(1_000));
    let Some(core) = await_core(world)? else {
        world.cx.exempt(Exemption::NoCore);
        return Ok(());
    };
    world.cx.note(|| format!("the core is {core:?}"));
    let is_on = Rc::new(Cell::new(true));
    let is_intermittent = infect(world, &core, &is_on)?;
    // Each shard may have a faulty voter that attracts the leaders, and they take turns.
    let mut voters = world.shards().flat_map(|shard| world.voters(shard));
    let may_return = voters.any(|it| !core.contains(&it) && attracts_leadership(world, it));
    let settle_ms = u64::from(world.cx.plan.shards)
        * if is_intermittent || may_return { RETURNS_MS } else { LIVENESS_MS };
    let mut serves = await_service(world, &core, settle_ms)?;
    if world.cx.random.chance(500) && unseat_leader(world, &core)? {
        serves = await_service(world, &core, settle_ms)?;
    }
    // The Raft logs of a shard that commits nothing do not grow, so nothing would compact them.
    if serves {
        check_compaction(world, &core)?;
    }
    world.cx.count_if(serves, Count::CoreTested);
    is_on.set(false);
    Ok(())
}

/// Half of the cores are chosen amid the earlier faults.
fn await_core(world: &mut World) -> Result<Option<Core>, Violation> {
    let mut core = world.cx.random.chance(500).then(|| choose(world)).flatten();
    if core.is_none() {
        world.repair_all();
        world.poll(10_000, |world| {
            core = choose(world);
            core.is_some()
        })?;
    }
    Ok(core)
}

fn choose(world: &mut World) -> Option<Core> {
    let mut core = Vec::new();
    for shard in world.shards() {
        let mut voters = world.voters(shard);
        world.cx.random.shuffle(&mut voters);
        if world.cx.random.chance(600) {
            voters.sort_by_key(|&it| attracts_leadership(world, it));
        }
        let leader = world.leader(shard).filter(|it| it.votes())?;
        // A voter that is still joining may be promoted just as its fault begins.
        let all = &leader.status.voter_members;
        let needed = all.len().max(voters.len()) / 2 + 1;
        let is_settled = |it: &Process| {
            it.votes() && it.lineage == leader.lineage && it.status.voter_members == *all
        };
        voters.retain(|&it| world.process(it).is_some_and(is_settled));
        let clean =
            voters.iter().copied().filter(|&it| voters.len() >= needed && is_clean(world, it));
        let first = tolerance::usable_databases(world, leader, clean.collect()).next()?;
        voters.sort_by_key(|&it| it != first);
        core.extend(&voters[..needed]);
    }
    Some(core.into())
}

fn is_clean(world: &World, machine: MachineId) -> bool {
    world.process(machine).is_some_and(|it| it.replica.database_state() == DatabaseState::Clean)
}

/// Whether leadership returns to this machine of its own accord.
fn attracts_leadership(world: &World, machine: MachineId) -> bool {
    let is_preferred =
        |it: &Process| it.status.preferred.and_then(|id| it.peer_machine(id)) == Some(machine);
    world.cx.plan.shards > 1 || world.running(world.machines[machine].shard).any(is_preferred)
}

/// Whether a fault may stay beside this core.
fn may_stay(core: &[MachineId], scope: &Scope) -> bool {
    match *scope {
        Scope::Shard => false,
        Scope::Drain(_) => true,
        Scope::Process(machine) | Scope::Inside(machine) | Scope::Line(machine) => {
            !core.contains(&machine)
        }
        Scope::Paths(ref paths) => !paths.iter().any(|(a, b)| core.contains(a) && core.contains(b)),
    }
}

/// Returns whether some fault comes and goes.
fn infect(world: &mut World, core: &Core, is_on: &Rc<Cell<bool>>) -> Result<bool, Violation> {
    let mut is_intermittent = false;
    let keep = |world: &mut World, core: &Core| world.keep_faults(|_, scope| may_stay(core, scope));
    keep(world, core);
    if world.cx.plan.faults.has(Fault::Drain) {
        let machine = world.cx.random.pick(core);
        world.for_good(|world| faults::strike(world, Fault::Drain, machine))?;
    }
    let all = world.shards().flat_map(|shard| world.members(shard));
    for machine in all.filter(|it| !core.contains(it)).collect::<Vec<_>>() {
        if world.cx.random.chance(700) {
            faults::strike_for_good(world, machine)?;
            continue;
        }
        let (fault, core, is_on) = (faults::choose_lasting(world), core.clone(), is_on.clone());
        is_intermittent = true;
        let period_us = world.cx.random.within(2_000_000, 6_000_000);
        world.every(period_us, move |world| {
            if is_on.get() && !world.repairs.values().any(|it| it.scope.is_on(machine)) {
                world.verify(|world| faults::strike(world, fault, machine).map(drop));
                world.repair_where(|_, scope| !may_stay(&core, scope));
            }
            is_on.get()
        });
    }
    keep(world, core);
    Ok(is_intermittent)
}

/// A leader within the core restarts, hands over, or loses a log while another database is clean.
fn unseat_leader(world: &mut World, core: &[MachineId]) -> Result<bool, Violation> {
    let shard = world.cx.random.below(world.cx.shards.len());
    let Some(leader) = world.executing(shard) else { return Ok(false) };
    let has_spare = core
        .iter()
        .any(|&it| it != leader && world.machines[it].shard == shard && is_clean(world, it));
    let fault = match world.cx.random.below(3) {
        0 if world.cx.plan.is_durable() && core.contains(&leader) => Fault::Crash,
        0 | 1 if has_spare && world.cx.plan.has(Feature::Watermark) => Fault::Refusal,
        _ => {
            let successor = world.cx.random.pick(
                &core
                    .iter()
                    .copied()
                    .filter(|&it| world.machines[it].shard == shard)
                    .collect::<Vec<_>>(),
            );
            return Ok(operator::prefer(world, leader, Some(successor)));
        }
    };
    faults::strike(world, fault, leader)
}

/// The snapshots that the hosts of each machine have loaded.
fn loads(world: &World) -> Vec<u64> {
    let mut loads = vec![0; world.machines.len()];
    for life in &world.lives {
        loads[life.machine] += life.status.snapshot.counters.loads;
    }
    loads
}

/// Runs until the last [`WINDOW_SECONDS`] were good enough. Returns false if the core cannot serve.
fn await_service(world: &mut World, core: &[MachineId], settle_ms: u64) -> Result<bool, Violation> {
    let mut window = VecDeque::new();
    for seconds in 1..=settle_ms / 1_000 {
        let served =
            |world: &World| world.cx.shards.iter().map(|it| it.served_us).collect::<Vec<_>>();
        let before = served(world);
        let (sent_bytes, lives) = (world.network.sent_bytes.clone(), world.lives.len());
        let joining = world.all_running().filter(|it| !it.has_seat()).map(|it| it.id).collect();
        let small_disks = world.machines.iter().map(|it| it.disk().segment_if_small()).collect();
        let start = Mark { sent_bytes, lives, joining, loads: loads(world), small_disks };
        for _ in 0..4 {
            let reader = world.cx.random.pick(core);
            reads::start(world, reader);
            world.run_ms(250)?;
            check_memory(world, core)?;
        }
        window.push_back((
            before.iter().zip(served(world)).all(|(&before, now)| now > before),
            start,
        ));
        if window.len() == WINDOW_SECONDS {
            if 10 * window.iter().filter(|it| it.0).count() >= 9 * WINDOW_SECONDS {
                world.cx.settling.record(Phase::Core, 1_000 * (seconds - WINDOW_SECONDS as u64));
                return check_traffic(world, core, &window[0].1).map(|()| true);
            }
            window.pop_front();
        }
    }
    let is_impossible = |shard| {
        let cx = &world.cx;
        cx.exempt_if(has_blocked_last_spare(world, core, shard), Exemption::BlockedLastSpare)
            || cx.exempt_if(has_lost_database(world, core, shard), Exemption::AbandonedCore)
            || cx.exempt_if(has_only_right_database_hung(world, core, shard), Exemption::HungLeader)
    };
    if world.shards().any(is_impossible) {
        return Ok(false);
    }
    let seconds: String = window.iter().map(|it| if it.0 { '+' } else { '-' }).collect();
    Violation::new(
        CORE_SERVES,
        format!("the core {core:?} ends with {seconds}: {}", world.summary()),
    )
}

/// A leader that cannot save waits for ever for the last database besides its own, even if the
/// callbacks of that replica hang. Giving it up could not be undone. It also keeps the pace of a slow
/// one until another is rebuilt, which needs space to spill.
///
/// A database counts only for a leader that has a link to it. A member of the core that the leader
/// cannot reach must therefore be in the same position if it took over.
fn has_blocked_last_spare(world: &World, core: &[MachineId], shard: usize) -> bool {
    let Some(leader) = world.leader(shard) else { return false };
    let is_spare = |it: &&Process| {
        world.machines[it.machine].is_voter()
            && !it.is_announced()
            && it.status.last >= leader.status.droppable
            && has_complete_database(world, it)
    };
    let spares: Vec<&Process> = world.running(shard).filter(is_spare).collect();
    let is_successor = |it: &&Process| {
        core.contains(&it.machine) && world.network.is_cut(leader.machine, it.machine)
    };
    let mut leaders = spares.iter().copied().filter(is_successor).chain([leader]);
    leaders.all(|leader| awaits_spares(world, core, leader, spares.clone()))
}

fn awaits_spares(
    world: &World,
    core: &[MachineId],
    leader: &Process,
    mut spares: Vec<&Process>,
) -> bool {
    spares.retain(|it| it.id != leader.id && !world.network.is_cut(leader.machine, it.machine));
    // A database that has diverged can replace only another one that has.
    let has_diverged = |it: &&Process| it.replica.database_state() == DatabaseState::Diverged;
    if !spares.iter().all(has_diverged) {
        spares.retain(|it| !has_diverged(it));
    }
    let is_awaited = |it: &Process| {
        let is_slow = world.machines[it.machine].defects.replay_us.is_some();
        it.applier.is_blocked() && !can_save_as_leader(world, leader)
            || is_slow && world.cx.plan.has(Feature::SmallSpill) && !world.cx.plan.is_durable()
    };
    !spares.is_empty() && spares.iter().all(|it| !core.contains(&it.machine) && is_awaited(it))
}

/// A leader outside the core has compacted its log in memory past every clean database of the core,
/// because it had no link to them. If it fails before it has rebuilt one, that data is lost.
fn has_lost_database(world: &World, core: &[MachineId], shard: usize) -> bool {
    let (inside, outside): (Vec<&Process>, Vec<&Process>) =
        world.running(shard).partition(|it| core.contains(&it.machine));
    let is_given_up = |it: &&Process| {
        outside.iter().any(|leader| {
            leader.account().announcements > 0
                && leader.status.droppable > it.status.last
                && world.network.is_cut(leader.machine, it.machine)
        })
    };
    let mut clean = inside.into_iter().filter(|it| is_clean(world, it.machine)).peekable();
    !world.cx.plan.is_durable() && clean.peek().is_some() && clean.all(|it| is_given_up(&it))
}

/// A host that saves only committed state counts as clean after it has lost logs, but it would execute
/// on top of them. A leader whose callback hangs therefore does not give way to it.
fn has_only_right_database_hung(world: &World, core: &[MachineId], shard: usize) -> bool {
    let is_hung = |it: &Process| !core.contains(&it.machine) && it.applier.is_blocked();
    let mut clean =
        world.running(shard).filter(|it| core.contains(&it.machine) && is_clean(world, it.machine));
    world.leader(shard).is_some_and(is_hung)
        && clean.clone().next().is_some()
        && clean.all(|it| it.status.lost_accepted)
}

fn check_memory(world: &World, core: &[MachineId]) -> Checked {
    let plan = &world.cx.plan;
    let fragment_bytes = plan.load.fragment_bytes;
    let fragments = plan.partitions * (plan.limits.queue_bytes / fragment_bytes + 8);
    let in_flight = fragments * (fragment_bytes + cost(&Entry::default()));
    // One append may exceed a follower's credit, and its size is not scaled down.
    let is_full = |it: &&Process| {
        it.status.log_bytes
            > 2 * (plan.limits.log_memory_bytes + in_flight) + it.seen.largest_append_bytes
    };
    let full = core
        .iter()
        .filter_map(|&it| world.process(it))
        .find(is_full)
        .map(|it| (it.machine, it.status.log_bytes));
    ensure(full.is_none(), MEMORY_IS_BOUNDED, || format!("{full:?}"))
}

/// A message is repeated once a second and after each new connection, and so may a snapshot be. A
/// process that starts empty, or loads an old snapshot, may need all that the others have been sent.
fn check_traffic(world: &World, core: &[MachineId], start: &Mark) -> Checked {
    let (plan, totals) = (&world.cx.plan, &world.network.sent_bytes);
    let sent = |it: MachineId| totals[it] - start.sent_bytes[it];
    let usual = core.iter().map(|&it| sent(it)).max().unwrap_or(0);
    let history = core.iter().map(|&it| totals[it]).max().unwrap_or(0);
    let repeated =
        4 * plan.limits.message_bytes.max(16 << 10) + plan.partitions as u64 * plan.part_bytes;
    let loaded = loads(world);
    let allowed = |machine: MachineId| {
        let joining = start.joining.iter().map(|&id| &world.lives[id]);
        let started = joining.chain(&world.lives[start.lives..]).filter(|it| it.machine == machine);
        let empty_starts = started.filter(|it| it.seen.is_empty).count() as u64;
        // A full disk keeps one segment of a message. Only in the simulator can a message be longer.
        let segments = start.small_disks[machine].map_or(1, |it| plan.limits.message_bytes / it);
        let copies = 3 + segments.saturating_sub(1);
        let rebuilds = empty_starts.max(loaded[machine] - start.loads[machine]);
        copies * usual + WINDOW_SECONDS as u64 * repeated + rebuilds * history
    };
    let flooded = (0..start.sent_bytes.len()).find(|&it| sent(it) > allowed(it));
    ensure(flooded.is_none(), "a faulty member is sent little", || {
        format!("{flooded:?}: {:?} bytes", flooded.map(sent))
    })
}

/// Every Raft log on a disk of the core is compacted past its present end, if one of them may save.
fn check_compaction(world: &mut World, core: &[MachineId]) -> Checked {
    let plan = &world.cx.plan;
    if !plan.is_durable() || !plan.has(Feature::Snapshots) || !plan.has(Feature::SmallLog) {
        return Ok(());
    }
    let is_busy = |it: &Process| {
        let mut work = it.status.snapshot.progress.iter();
        work.any(|it| matches!(it.activity, Activity::Saving | Activity::Loading))
    };
    let may_hang = world.all_running().any(|it| !core.contains(&it.machine) && is_busy(it));
    let ends: Vec<u64> =
        core.iter().map(|&it| world.process(it).map_or(0, |it| it.status.commit.0)).collect();
    let compactions: BTreeMap<MachineId, u64> =
        core.iter().map(|&it| (it, world.machines[it].disk().compactions())).collect();
    let ms = COMPACTION_MS + u64::from(may_hang) * HUNG_WORK_MS;
    // A member that is slow, but does not stop, is waited for until the leader's disk is nearly full.
    let is_slow = world.machines.iter().any(|it| it.defects.disk_delay_us > 0);
    let full_at_us = is_slow.then_some(world.now() + 1_000 * COMPACTION_MS * 2 / 3);
    let is_full = |world: &World| full_at_us.is_some_and(|at| world.now() >= at);
    let mut was_limited = false;
    world.await_within("a faulty member does not fill the others' disks", ms, |world| {
        // The snapshots need space in between.
        let is_limited = is_full(world) && (world.now() / 500_000).is_multiple_of(8);
        if std::mem::replace(&mut was_limited, is_limited) != is_limited {
            limit_space(world, core, is_limited.then_some(FULL_DISK_SEGMENTS));
        }
        let lives = || core.iter().filter_map(|&it| world.process(it));
        // A leader outside the core may send nothing to one of its members.
        let grows = |it: &Process| {
            it.status.commit.0 + 100 > world.shard_of(it).log.commit_index(it.lineage)
                && it.status.leader.is_some()
        };
        // A speculative database is saved only if no replica keeps saving a clean one.
        let is_preferred = |it: &Process| {
            let is_sound = |it: &Process| it.is_announced() || is_clean(world, it.machine);
            is_sound(it)
                || !world
                    .running(it.shard)
                    .any(|it| is_sound(it) && can_save(world, it) && grows(it))
        };
        let has_source = |shard| {
            lives()
                .any(|it| it.shard == shard && can_save(world, it) && grows(it) && is_preferred(it))
        };
        let mut is_exempt = false;
        let is_late = |&(&it, &end): &(&MachineId, &u64)| {
            // Only its reports show where its log starts, and it sends none while it is alone.
            let has_compacted = world.machines[it].disk().compactions() > compactions[&it] + 1;
            world.process(it).is_some_and(|it| {
                let is_compacted = if it.status.connected.is_empty() {
                    has_compacted
                } else {
                    it.holdings.start > end
                };
                let can_compact = has_source(it.shard) && grows(it);
                is_exempt |= !is_compacted && !can_compact;
                !is_compacted && can_compact
            })
        };
        if let Some((it, end)) = core.iter().zip(&ends).find(is_late) {
            return Err(format!("p{it} still has entry {end}"));
        }
        world.cx.exempt_if(is_exempt, Exemption::NoCompactionSource);
        Ok(())
    })?;
    limit_space(world, core, None);
    Ok(())
}

fn limit_space(world: &mut World, machines: &[MachineId], free_segments: Option<u64>) {
    for &machine in machines {
        world.machines[machine].limit_space(free_segments);
    }
}
