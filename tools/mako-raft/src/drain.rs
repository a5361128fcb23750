//! `mako-raft drain`: prepares the replicas on this machine for a stop.
//!
//! A drained replica counts as stopped for every other drain, and each shard's leader grants them
//! one at a time. The command takes the grants in the order of the shards, so two machines cannot
//! block each other, and returns them unless it gets them all.

use std::net::UdpSocket;
use std::sync::Mutex;
use std::time::Duration;

use mako_raft::config::topology::Process;
use mako_raft::shard::verdict::{check_stop, leader};
use mako_raft::Polling;

use crate::arguments::Drain;
use crate::ask::{self, Failure};
use crate::cluster::{self, in_parallel, Cluster};
use crate::replicas::{check_reached, Answers, Observed, Replicas, Target, Timeout};
use crate::reported::hears;
use crate::status::printable;
use crate::{operator, Unfinished};

/// A leader that can grant a drain answers within a round trip and a tick.
const GRANT_TIMEOUT: Duration = Duration::from_secs(1);

/// The replicas of one shard on this machine.
struct Local {
    shard: Observed,
    running: Vec<Target>,
    /// The processes that do not answer. They need no drain if their leader misses them too.
    absent: Vec<String>,
    /// A replica has refused this operator, so waiting would not help.
    is_refused: bool,
}

pub fn run(arguments: &Drain) -> Result<String, Unfinished> {
    if operator::name().is_some() && arguments.process.is_none() {
        return Err(Unfinished::Arguments(
            "with --operator, name the process to drain with -P".to_owned(),
        ));
    }
    let shards = match Cluster::named_by(&arguments.shard.files)? {
        Some(cluster) => cluster.shards,
        None => vec![Replicas::of(&arguments.shard)?],
    };
    let found = in_parallel(&shards, |_, shard| Local::find(shard, arguments.process.as_deref()));
    worst(&found)?;
    let mut locals: Vec<Local> = found.into_iter().flatten().collect();
    let Some(subject) = describe(&locals, Local::names) else {
        if arguments.cancel || locals.iter().all(|it| it.absent.is_empty()) {
            let name = arguments.process.as_deref().map_or(String::new(), |it| format!(" {it:?}"));
            return Err(Unfinished::Failed(format!(
                "No replica{name} accepts commands {}. {}",
                operator::reach(),
                operator::remedy()
            )));
        }
        // A service manager also drains after a crash, and waiting would delay the restart.
        each(&mut locals, Local::can_stop)?;
        return Ok(report(&locals));
    };
    if arguments.cancel {
        each(&mut locals, |local| local.running.iter().try_for_each(cancel))?;
        return Ok(format!("Cancelled the drain of {subject}.\n"));
    }
    let (polling, timeout) = (Polling::begin(), arguments.timeout);
    let mut until = |step: fn(&mut [Local]) -> Result<(), Unfinished>, consequence: &str| loop {
        match each(&mut locals, Local::find_restarted).and_then(|()| step(&mut locals)) {
            Err(problem)
                if polling.waited() >= timeout || locals.iter().any(|it| it.is_refused) =>
            {
                return Err(problem.saying(format!("{}\n{consequence}", problem.text())));
            }
            Err(wrong @ Unfinished::Arguments(_)) => return Err(wrong),
            Err(_) => polling.pause(),
            Ok(()) => return Ok(()),
        }
    };
    until(acquire, "Nothing was changed.")?;
    until(|it| each(it, Local::hand_over), "Repeat the command, or end the drain with --cancel.")?;
    Ok(report(&locals))
}

/// Drains every replica, or leaves them all as they were.
fn acquire(locals: &mut [Local]) -> Result<(), Unfinished> {
    each(locals, Local::can_stop)?;
    let mut results: Vec<_> = locals.iter().map(|_| Ok(())).collect();
    let refusal =
        locals.iter_mut().map(Local::await_grants).enumerate().find(|(_, it)| it.is_err());
    if let Some((number, problem)) = refusal {
        results[number] = problem;
        each(locals, |local| local.return_grants())?;
        each(locals, Local::can_stop)?;
    }
    worst(&results)
}

/// Runs `act` for all shards at the same time.
fn each<T: Send>(
    locals: &mut [Local],
    act: fn(&mut Local) -> Result<T, Unfinished>,
) -> Result<(), Unfinished> {
    let locals: Vec<_> = locals.iter_mut().map(Mutex::new).collect();
    worst(&in_parallel(&locals, |_, it| act(&mut it.lock().expect("only one thread locks it"))))
}

/// A single shard needs no number in the message.
fn worst<T>(results: &[Result<T, Unfinished>]) -> Result<(), Unfinished> {
    match results {
        [Err(problem)] => Err(problem.saying(problem.text().to_owned())),
        results => cluster::worst(results),
    }
}

fn report(locals: &[Local]) -> String {
    let absent = describe(locals, |it| it.absent.clone())
        .map(|it| format!("No drain is needed for {it}, which the leader cannot reach either.\n"));
    let drained = describe(locals, Local::names)
        .map(|it| format!("Drained {it}, which can now be stopped.\n"));
    absent.into_iter().chain(drained).collect()
}

/// `None` if no shard has such a replica here.
fn describe(locals: &[Local], select: fn(&Local) -> Vec<String>) -> Option<String> {
    let mut names: Vec<String> = locals.iter().flat_map(select).collect();
    names.sort();
    names.dedup();
    let shards = match locals.iter().filter(|it| !select(it).is_empty()).count() {
        0 => return None,
        _ if locals.len() == 1 => String::new(),
        count => format!(" in {count} of {} shards", locals.len()),
    };
    Some(printable(&names.join(", ")) + &shards)
}

impl Local {
    fn find(shard: &Replicas, only: Option<&str>) -> Result<Self, Unfinished> {
        let (only, mut shard) = (only.or(shard.origin()), Observed::new(shard));
        let (mut running, mut absent) = (Vec::new(), Vec::new());
        shard.look(Timeout::POLL, |members, answers| {
            if operator::name().is_some() {
                check_reached(answers)
                    .map_err(|why| format!("Nothing was changed, because {why}."))?;
            }
            let is_selected = |it: &&Process| only.is_none_or(|name| it.name == name);
            for process in members.processes().iter().filter(is_selected) {
                match Target::at(members, process) {
                    Ok(target) => running.push(target),
                    Err(_) if operator::name().is_none() && !has_local_address(process) => {}
                    // The operator would stop it although it has not been drained.
                    Err(problem) if may_run(answers, &process.name) => return Err(problem),
                    Err(_) => absent.push(process.name.clone()),
                }
            }
            Ok(())
        })?;
        Ok(Self { shard, running, absent, is_refused: false })
    }

    /// A replica that returns while the command waits must be drained too.
    fn find_restarted(&mut self) -> Result<(), Unfinished> {
        if self.absent.is_empty() {
            return Ok(());
        }
        self.shard.look(Timeout::POLL, |members, answers| {
            while let Some(at) = self.absent.iter().position(|name| may_run(answers, name)) {
                let target = Target::at(members, members.process(&self.absent[at])?)?;
                self.running.push(target);
                self.absent.remove(at);
            }
            Ok(())
        })
    }

    fn names(&self) -> Vec<String> {
        self.running.iter().map(|it| it.name().to_owned()).collect()
    }

    /// A replica that was drained before this command stays so.
    fn return_grants(&self) -> Result<(), Unfinished> {
        let was_drained = |it: &Target| it.status().replica.as_ref().is_some_and(|it| it.drained);
        self.running.iter().filter(|it| !was_drained(it)).try_for_each(cancel)
    }

    fn await_grants(&mut self) -> Result<(), Unfinished> {
        let (polling, timeout) = (Polling::begin(), self.shard.members().scaled(GRANT_TIMEOUT));
        for target in &self.running {
            let name = target.name();
            let mut failed = |why: Failure| {
                self.is_refused = matches!(why, Failure::Unauthorised(_));
                format!("{name}: {why}")
            };
            while !ask::request_drain(target.socket()).map_err(&mut failed)? {
                if polling.waited() >= timeout {
                    return Err(Unfinished::NotYet(format!(
                        "Do not stop {name}: the leader has not granted its drain."
                    )));
                }
                polling.pause();
            }
        }
        Ok(())
    }

    /// Returns the one of these replicas that still leads.
    fn can_stop(&mut self) -> Result<Option<String>, Unfinished> {
        // An absent replica does not count, so it cannot make the stop of the others look safe.
        let names = if self.running.is_empty() { self.absent.clone() } else { self.names() };
        if names.is_empty() {
            return Ok(None);
        }
        self.shard.look_with(&|| Timeout::POLL, true, |_, answers| {
            check_reached(answers)
                .map_err(|why| format!("The state of the shard is unknown, because {why}."))?;
            if let Some(name) = self.absent.iter().find(|name| may_run(answers, name)) {
                let text = format!("Do not stop {name}: it is running, and has not been drained.");
                return Err(Unfinished::NotYet(printable(&text)));
            }
            Ok(check_stop(answers, &names)?)
        })
    }

    /// The grants are requested again, because a replica that restarts forgets its own.
    fn hand_over(&mut self) -> Result<(), Unfinished> {
        self.await_grants()?;
        match self.can_stop()? {
            Some(name) => Err(Unfinished::NotYet(format!("Do not stop {name}: it still leads."))),
            None => Ok(()),
        }
    }
}

/// Only the shard can tell a replica that is down from one that this command cannot reach.
fn may_run(answers: &Answers<'_>, name: &str) -> bool {
    let mut reports = answers.iter().flat_map(|(_, answer)| answer);
    reports.any(|it| it.process == name || it.leader() == Some(name) && hears(it, name))
        || leader(answers).is_some_and(|leader| hears(leader, name))
}

fn cancel(target: &Target) -> Result<(), Unfinished> {
    let name = target.name();
    ask::poll(target.socket(), "/drain/cancel")
        .map_err(|why| format!("{name}: {why}"))?
        .map(drop)?;
    Ok(())
}

fn has_local_address(process: &Process) -> bool {
    let mut addresses = process.host_address().look_up(0).into_iter().flatten();
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}
