//! Scenarios that a person can read: a file of commands, each followed by everything that happened.
//!
//! A line that begins with `> ` is a command, and one with `#` is a comment. The others are what the
//! shard did, in order and without times. A test plays the commands again and compares the whole text.

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::WaitsFor;
use mako_raft::types::snapshot::{Activity, Progress};

use super::checks::account::Totals;
use super::checks::snapshots::describe_database;
use super::checks::Violation;
use super::condense::condense;
use super::faults::{disks, links, processes};
use super::operator;
use super::plan::{Feature, Plan};
use super::process::Process;
use super::table::Set;
use super::trace::Detail;
use super::world::disk::Damage;
use super::world::{self, LifeId, MachineId, World};

type Answer = Result<Vec<String>, String>;

/// A command must show its effect within this time, simulated.
const WAIT_MS_MAX: u64 = 20_000;

/// Plays the commands of a scenario; returns its whole text as it should be.
pub fn play(text: &str) -> Result<String, String> {
    let mut player: Option<World> = None;
    let mut out = String::new();
    for (number, line) in text.lines().enumerate() {
        let Some(command) = line.strip_prefix("> ") else {
            if line.starts_with('#') || line.is_empty() {
                out.push_str(line);
                out.push('\n');
            }
            continue;
        };
        let words: Vec<&str> = command.split_whitespace().collect();
        out.push_str(line);
        out.push('\n');
        let place = |text: String| format!("line {}: {text}", number + 1);
        if words.first() == Some(&"shard") {
            player = Some(shard(&words[1..]).map_err(place)?);
            continue;
        }
        let world = player.as_mut().ok_or_else(|| place("the first command is `shard`".into()))?;
        let before = world.cx.trace.text().len();
        let answer = obey(world, &words)
            .and_then(|it| world.violation().map_or(Ok(it), |it| Err(told(it))))
            .map_err(place)?;
        let happened: Vec<String> = world.cx.trace.text()[before..].lines().map(plain).collect();
        for line in condense(happened.iter().map(String::as_str)) {
            out.push_str(&line);
            out.push('\n');
        }
        for line in answer {
            out.push_str(&format!("    {line}\n"));
        }
    }
    Ok(name_numbers(&out))
}

/// A line of the trace without its time.
fn plain(line: &str) -> String {
    format!("    {}", line.get(11..).unwrap_or(line))
}

/// Random numbers of 16 hexadecimal digits become #1, #2, ... in the order in which they appear.
fn name_numbers(text: &str) -> String {
    let mut seen: Vec<String> = Vec::new();
    let mut out = String::with_capacity(text.len());
    let mut word = String::new();
    for c in text.chars().chain(['\0']) {
        if c.is_ascii_alphanumeric() {
            word.push(c);
            continue;
        }
        if word.len() == 16 && word.chars().all(|c| c.is_ascii_hexdigit()) {
            let place = seen.iter().position(|known| *known == word).unwrap_or_else(|| {
                seen.push(word.clone());
                seen.len() - 1
            });
            out.push_str(&format!("#{}", place + 1));
        } else {
            out.push_str(&word);
        }
        word.clear();
        if c != '\0' {
            out.push(c);
        }
    }
    out
}

/// `shard voters=3 learners=0 partitions=1 designated=p0 preferred=p0 durable`, or `os` for logs on disk
/// with that durability. With `quick-ends`, all learn within a millisecond that a process has ended.
/// `reckless` allows a second lineage, and `seed` changes the delays.
fn shard(words: &[&str]) -> Result<World, String> {
    use Feature::*;
    let mut plan =
        Plan { preferred: Some(ProcessId(0)), apply_us: 50, ..Plan::fixed(1, &[Wakeful]) };
    plan.timing.commit_wait_us = 0;
    let mut features = vec![Wakeful];
    for word in words {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        match key {
            "seed" => plan.request.seed = number(value)?,
            "voters" => plan.voters = number(value)? as u16,
            "learners" => plan.learners = number(value)? as u16,
            "partitions" => plan.partitions = number(value)? as usize,
            "designated" => plan.designated = some_machine(value)?.map(|it| ProcessId(it as u16)),
            "preferred" => plan.preferred = some_machine(value)?.map(|it| ProcessId(it as u16)),
            "log-memory" => plan.limits.log_memory_bytes = number(value)? as usize,
            "log-disk" => plan.limits.log_disk_bytes = number(value)?,
            "recovered-tail" => plan.tail_bytes = Some(number(value)?),
            "absent-ms" => plan.timing.absent_ms = number(value)?,
            "slow-member-ms" => plan.timing.slow_member_ms = number(value)?,
            "commit-wait-ms" => plan.timing.commit_wait_us = number(value)? * 1_000,
            "part-bytes" => plan.part_bytes = number(value)?,
            "quick-ends" => {}
            "saving-hosts" => features.push(Snapshots),
            "reload" => features.push(Reload),
            "pause" => features.push(Pause),
            "durable" => features.push(Disks),
            "os" => features.extend([Disks, Unsynced]),
            "reckless" => features.push(Reckless),
            _ => return Err(format!("shard does not know {word}")),
        }
    }
    let mut world = World::new(Plan { features: Set::of(&features), ..plan }, Detail::Story);
    (world.cx.has_load, world.gives_init) = (false, false);
    (world.network.tells_late, world.network.has_timeouts) =
        (!words.contains(&"quick-ends"), false);
    Ok(world)
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("{word} is no number"))
}

fn some_machine(word: &str) -> Result<Option<MachineId>, String> {
    (word != "none").then(|| machine(word)).transpose()
}

fn machine(word: &str) -> Result<MachineId, String> {
    word.strip_prefix('p')
        .and_then(|number| number.parse().ok())
        .ok_or(format!("{word} is no process"))
}

fn life(world: &World, who: &str) -> Result<LifeId, String> {
    world.machines.get(machine(who)?).and_then(|it| it.process).ok_or(format!("{who} does not run"))
}

fn twin(world: &World, who: &str) -> Result<LifeId, String> {
    world.machines[machine(who)?].twin.ok_or(format!("{who} has no twin"))
}

fn told(violation: Violation) -> String {
    violation.to_string()
}

fn obey(world: &mut World, words: &[&str]) -> Answer {
    match *words {
        ["run", ms, "ms"] => world.run_ms(number(ms)?).map_err(told)?,
        ["wait", "until", who, ref condition @ ..] => wait(world, machine(who)?, condition)?,
        ["submit", who, count, "logs"] => return submit(world, who, number(count)?, 40),
        ["submit", who, count, "logs", "of", bytes, "bytes"] => {
            return submit(world, who, number(count)?, number(bytes)?)
        }
        ["submit", who, count, "logs", "of", bytes, "bytes", "one", "by", "one"] => {
            for _ in 0..number(count)? {
                submit(world, who, 1, number(bytes)?)?;
                world.run_ms(1).map_err(told)?;
            }
        }
        ["execute", "a", "transaction", "on", who] => {
            world.with(machine(who)?, |threads, _| {
                threads.host.ledger_mut().map(|it| it.execute(0, 40))
            });
        }
        ["drain", "of", who] => {
            let life = &world.lives[life(world, who)?];
            let word = if life.replica.drain_is_hopeless() { "is over" } else { "goes on" };
            return Ok(vec![format!(
                "{who}  the drain {word}, with {} logs undecided",
                life.account().undecided()
            )]);
        }
        // The command lapses after two seconds, unless it is repeated.
        ["init", who] => _ = operator::initialize(world, machine(who)?),
        ["databases"] => {
            return Ok(world.all_running().map(|it| describe_database(world, it)).collect())
        }
        ["status"] => return Ok(world.all_running().map(status).collect()),
        _ if control_process(world, words)? || inject(world, words)? => {}
        _ => {
            give_command(world, words)?;
            world.run_ms(1).map_err(told)?;
        }
    }
    Ok(Vec::new())
}

/// Returns whether the command is one of these.
fn control_process(world: &mut World, words: &[&str]) -> Result<bool, String> {
    match *words {
        ["start", "a", "twin", "of", who] => {
            let place = &mut world.machines[machine(who)?];
            place.twin = place.process.take();
            world.start(machine(who)?);
        }
        ["start", ref all @ ..] => start(world, all)?,
        ["end", "the", "older", "twin", "of", who] => {
            world.end(twin(world, who)?, "the older twin is stopped")
        }
        ["end", "the", "newer", "twin", "of", who] => {
            processes::end_newer_twin(world, machine(who)?)
        }
        ["continue", "the", "older", "twin", "of", who] => world.thaw(twin(world, who)?),
        ["crash", who] => world.end(life(world, who)?, "crash"),
        ["crash", who, "before", "it", "writes"] => {
            world.machines[machine(who)?].storage.disk.drop_pending();
            world.end(life(world, who)?, "crash");
        }
        ["stop", who] => world.freeze(life(world, who)?),
        ["continue", who] => world.thaw(life(world, who)?),
        _ => return Ok(false),
    }
    Ok(true)
}

/// Returns whether the command is a fault, or the end of one.
fn inject(world: &mut World, words: &[&str]) -> Result<bool, String> {
    match *words {
        ["wipe", "the", "disk", "of", who] => drop(world.wipe(machine(who)?)),
        ["damage", "the", "log", "of", who] => world.machines[machine(who)?].storage.disk.damage(),
        ["save", "the", "disk", "of", who] => {
            let place = &mut world.machines[machine(who)?];
            place.copy = Some(place.disk().copy());
        }
        ["put", "the", "disk", "of", who, "back"] => {
            let place = &mut world.machines[machine(who)?];
            let copy = place.copy.as_ref().filter(|_| place.process.is_none());
            place.storage.disk = copy.ok_or(format!("{who} runs, or has no copy"))?.copy();
        }
        ["cut", "the", "power", "of", who] if life(world, who).is_err() => {
            world.machines[machine(who)?].storage.disk.cut_power(&mut world.cx.random);
        }
        ["zero", "the", "snapshot", "of", who] => {
            disks::damage_file(world, machine(who)?, Damage::Zeroed)
                .then_some(())
                .ok_or(format!("{who} has no snapshot"))?;
        }
        ["slow", "the", "disk", "of", who, "by", ms, "ms"] => {
            world.machines[machine(who)?].defects.disk_delay_us = 1_000 * number(ms)?;
        }
        ["slow", "the", "clock", "of", who, times, "times"] => {
            let (id, now) = (life(world, who)?, world.now());
            world.lives[id].clock.set_pace(now, 1_000_000 / number(times)?.max(1));
        }
        ["cut", from, "->", to] => links::block(world, &[(machine(from)?, machine(to)?)]),
        ["unblock", from, "->", to] => links::unblock(world, &[(machine(from)?, machine(to)?)]),
        ["isolate", who] => links::block(world, &links::around(world, &[machine(who)?])),
        ["join", who] => links::unblock(world, &links::around(world, &[machine(who)?])),
        ["break", "connections", "of", who] => {
            let id = life(world, who)?;
            world::links::reset(world, |it| it.lives.contains(&id));
        }
        [verb @ ("block" | "free"), "callback", "of", who] => {
            let id = life(world, who)?;
            world.lives[id].applier.set_blocked(0, verb == "block");
            world.wake(id);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn give_command(world: &mut World, words: &[&str]) -> Result<(), String> {
    let at = machine(words.last().unwrap_or(&""))?;
    match *words {
        ["prefer", whom, "by", _] => _ = operator::prefer(world, at, some_machine(whom)?),
        ["upgrade", _] => _ = operator::seek_leadership(world, at),
        ["restore", "alone", _] => _ = operator::force(world, at),
        ["adopt", _] => _ = operator::adopt(world, at),
        ["goodbye", _] => {
            world.cx.tell(at, || "is asked: Goodbye".into());
            world.with(at, |threads, _| threads.shut_down());
        }
        ["end", "drain", "of", _] => {
            world.cx.tell(at, || "is asked: Abandon".into());
            world.with(at, |threads, _| threads.end_drain());
        }
        _ => return Err(format!("no command is called {words:?}")),
    }
    Ok(())
}

fn start(world: &mut World, all: &[&str]) -> Result<(), String> {
    for who in all {
        world.start_as_it_is(machine(who)?);
    }
    Ok(())
}

fn wait(world: &mut World, who: MachineId, condition: &[&str]) -> Result<(), String> {
    let holds: Box<dyn Fn(&Process) -> bool> = match *condition {
        ["leads"] => Box::new(Process::is_announced),
        ["votes"] => Box::new(Process::has_seat),
        ["is", "admitted"] => Box::new(|it| it.lineage.is_some()),
        ["hands", "over"] => Box::new(|it| it.gate().holds()),
        ["accepts", "a", "lineage"] => Box::new(|it| it.seen.has_accepted_lineage),
        ["has", slots, "logs"] => {
            let slots = number(slots)?;
            Box::new(move |it| it.applier.told(0).0 >= slots)
        }
        ["is", "connected", "to", other] => {
            let other = ProcessId(machine(other)? as u16);
            Box::new(move |it| it.status.connected.contains(&other))
        }
        ["has", "fetched", "half"] => {
            let is_half = |it: &Progress| {
                it.activity == Activity::Fetching
                    && it.total_bytes.is_some_and(|all| 2 * it.bytes >= all)
            };
            Box::new(move |it| it.status.snapshot.progress.iter().any(is_half))
        }
        _ => return Err(format!("no condition is called {condition:?}")),
    };
    // An acceptance must not have arrived yet when the next command follows.
    let step_us = if condition[0] == "accepts" { 20 } else { 1_000 };
    for _ in 0..WAIT_MS_MAX * 1_000 / step_us {
        if let Some(id) = world.machines[who].process {
            world.lives[id].refresh_status(true, world.cx.schedule.now);
            if holds(&world.lives[id]) {
                return Ok(());
            }
        }
        world.run_us(step_us).map_err(told)?;
    }
    Err(format!("in vain; so far:\n{}", world.cx.trace.text()))
}

fn submit(world: &mut World, who: &str, count: u64, bytes: u64) -> Answer {
    let id = life(world, who)?;
    let is_accepted =
        operator::submit(world, machine(who)?, 0, &vec![bytes as usize; count as usize]);
    Ok((!is_accepted)
        .then(|| format!("{who}  refuses: {:?}", world.lives[id].gate()))
        .into_iter()
        .collect())
}

fn status(life: &Process) -> String {
    let (status, Totals { accepted, own, foreign, lost }) =
        (life.replica.status(), life.account().totals);
    let names = |list: &[ProcessId]| {
        list.iter().map(|it| format!("p{}", it.0)).collect::<Vec<_>>().join(" ")
    };
    let waits = (status.waits_for != WaitsFor::Nothing)
        .then(|| format!("; waits for {}", status.waits_for));
    let counters = [
        ("leaving", u64::from(status.leaving)),
        ("lost accepted", u64::from(status.lost_accepted)),
        ("restored", u64::from(status.restored)),
        ("refused messages", status.refused_messages),
        ("absent", status.absent.len() as u64),
        ("foreign", status.foreign as u64),
        (
            "first in memory",
            if status.first_in_memory.0 > 1 { status.first_in_memory.0 } else { 0 },
        ),
    ];
    let counted = counters
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(name, count)| format!("; {name} {count}"));
    format!(
        "p{}  {}, voters [{}], learners [{}]; accepted {accepted}, delivered {own} own and {foreign} others', lost {lost}{}",
        life.machine,
        status.role,
        names(&status.voters),
        names(&status.learners),
        waits.into_iter().chain(counted).collect::<String>(),
    )
}
