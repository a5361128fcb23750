//! `mako-raft drain`: prepares the replicas on this machine for a stop.
//!
//! A drained replica counts as stopped for every other drain, and each shard's leader grants them
//! one at a time. The command takes the grants in the order of the shards, so two machines cannot
//! block each other, and returns them unless it gets them all.

use std::net::UdpSocket;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use mako_raft::config::topology::Process;

use crate::arguments::Drain;
use crate::ask::{self, Socket};
use crate::cluster::{self, in_parallel, Cluster};
use crate::replicas::Replicas;
use crate::status::{printable, Observed};
use crate::{operator, Unfinished};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A replica that is down must not use up the whole wait.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// A leader that can grant a drain answers within a round trip and a tick.
const GRANT_TIMEOUT: Duration = Duration::from_secs(1);
const GRANT_INTERVAL: Duration = Duration::from_millis(20);

/// The replicas of one shard on this machine.
struct Local {
    shard: Mutex<Observed>,
    sockets: Vec<Socket>,
    /// The positions of the sockets whose replicas were not drained before this command.
    undrained: Vec<usize>,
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
    let locals: Vec<Local> = found.into_iter().flatten().collect();
    let Some(subject) = describe(&locals) else {
        let name = arguments.process.as_deref().map_or(String::new(), |it| format!(" {it:?}"));
        return Err(Unfinished::Failed(format!(
            "No replica{name} accepts commands {}. {}",
            operator::reach(),
            operator::remedy()
        )));
    };
    if arguments.cancel {
        worst(&in_parallel(&locals, |_, local| local.cancel()))?;
        return Ok(format!("Cancelled the drain of {subject}.\n"));
    }
    let deadline = Instant::now() + arguments.timeout;
    let until = |step: &dyn Fn() -> Result<(), Unfinished>, consequence: &str| loop {
        match step() {
            Err(problem) if Instant::now() >= deadline => {
                return Err(problem.saying(format!("{}\n{consequence}", problem.text())));
            }
            Err(wrong @ Unfinished::Arguments(_)) => return Err(wrong),
            Err(_) => std::thread::sleep(POLL_INTERVAL),
            Ok(()) => return Ok(()),
        }
    };
    until(&|| acquire(&locals), "Nothing was changed.")?;
    let hand_over = || worst(&in_parallel(&locals, |_, local| local.hand_over()));
    until(&hand_over, "Repeat the command, or end the drain with --cancel.")?;
    Ok(format!("Drained {subject}, which can now be stopped.\n"))
}

/// Drains every replica, or leaves them all as they were.
fn acquire(locals: &[Local]) -> Result<(), Unfinished> {
    let check = || worst(&in_parallel(locals, |_, local| local.can_stop()));
    check()?;
    let mut results = Vec::new();
    for local in locals {
        results.push(local.await_grants());
        if results.iter().any(Result::is_err) {
            worst(&in_parallel(locals, |_, local| local.return_grants()))?;
            check()?;
            break;
        }
    }
    results.resize_with(locals.len(), || Ok(()));
    worst(&results)
}

/// A single shard needs no number in the message.
fn worst<T>(results: &[Result<T, Unfinished>]) -> Result<(), Unfinished> {
    match results {
        [Err(problem)] => Err(problem.saying(problem.text().to_owned())),
        results => cluster::worst(results),
    }
}

/// `None` if no shard has a replica here.
fn describe(locals: &[Local]) -> Option<String> {
    let mut names: Vec<String> = locals.iter().flat_map(Local::names).collect();
    names.sort();
    names.dedup();
    let shards = match locals.iter().filter(|it| !it.sockets.is_empty()).count() {
        0 => return None,
        _ if locals.len() == 1 => String::new(),
        count => format!(" in {count} of {} shards", locals.len()),
    };
    Some(names.join(", ") + &shards)
}

impl Local {
    fn find(shard: &Replicas, only: Option<&str>) -> Result<Self, Unfinished> {
        let mut observed = Observed::new(shard.clone());
        let (members, running) = observed.members(POLL_TIMEOUT);
        let (only, mut sockets, mut undrained) = (only.or(shard.origin()), Vec::new(), Vec::new());
        for process in
            members.processes().iter().filter(|it| only.is_none_or(|name| it.name == name))
        {
            match members.control_socket(process) {
                Ok((_, status)) if status.ready.is_none() => {
                    let name = printable(&process.name);
                    return Err(format!(
                        "{name} runs a version without this command. Use mako-raft transfer."
                    )
                    .into());
                }
                Ok((socket, status)) => {
                    let is_drained = status.replica.as_ref().is_some_and(|it| it.drained);
                    undrained.extend((!is_drained).then_some(sockets.len()));
                    sockets.push(socket);
                }
                // The operator would stop it although it has not been drained.
                Err(problem) if running.contains(&process.name) && has_local_address(process) => {
                    return Err(problem);
                }
                Err(problem) if operator::name().is_some() => return Err(problem),
                Err(_) => {}
            }
        }
        Ok(Self { shard: Mutex::new(observed), sockets, undrained })
    }

    fn names(&self) -> Vec<String> {
        self.sockets.iter().map(|socket| printable(socket.replica.process())).collect()
    }

    fn cancel(&self) -> Result<(), Unfinished> {
        self.sockets.iter().try_for_each(cancel)
    }

    fn return_grants(&self) -> Result<(), Unfinished> {
        self.undrained.iter().try_for_each(|&at| cancel(&self.sockets[at]))
    }

    fn await_grants(&self) -> Result<(), Unfinished> {
        let deadline = Instant::now() + GRANT_TIMEOUT;
        for socket in &self.sockets {
            let name = printable(socket.replica.process());
            while !ask::request_drain(socket).map_err(|why| format!("{name}: {why}"))? {
                if Instant::now() >= deadline {
                    return Err(Unfinished::NotYet(format!(
                        "Do not stop {name}: the leader has not granted its drain."
                    )));
                }
                std::thread::sleep(GRANT_INTERVAL);
            }
        }
        Ok(())
    }

    /// Returns the one of these replicas that still leads.
    fn can_stop(&self) -> Result<Option<String>, Unfinished> {
        if self.sockets.is_empty() {
            return Ok(None);
        }
        self.shard.lock().expect("a panic ends the command").can_stop(&self.names(), POLL_TIMEOUT)
    }

    /// The grants are requested again, because a replica that restarts forgets its own.
    fn hand_over(&self) -> Result<(), Unfinished> {
        self.await_grants()?;
        match self.can_stop()? {
            Some(name) => Err(Unfinished::NotYet(format!("Do not stop {name}: it still leads."))),
            None => Ok(()),
        }
    }
}

fn cancel(socket: &Socket) -> Result<(), Unfinished> {
    let name = printable(socket.replica.process());
    ask::poll(socket, "/drain/cancel").map_err(|why| format!("{name}: {why}"))?.map(drop)?;
    Ok(())
}

fn has_local_address(process: &Process) -> bool {
    let mut addresses = process.host_address().look_up(0).into_iter().flatten();
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}
