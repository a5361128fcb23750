//! `mako-raft status`: one table of all replicas. The library's `verdict` judges their answers.
//! `render.rs` describes them, and `cluster.rs` makes one table of all shards.

mod cluster;
mod render;

use std::time::{Duration, Instant};

use mako_raft::config::topology::Process;
pub use mako_raft::shard::verdict::printable;
use mako_raft::shard::verdict::{check_stop, health, leader, Problem};
use mako_raft::Polling;

use crate::arguments::Status;
use crate::cluster::Cluster;
use crate::replicas::{check_reached, Answers, Observed, Replicas, Timeout};
use crate::Unfinished;
pub use render::snapshot_notes;
use render::{described, document};

const WATCH_INTERVAL: Duration = Duration::from_secs(2);

impl From<Problem> for Unfinished {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Failed(text) => Self::Failed(text),
            Problem::NotYet(text) => Self::NotYet(text),
            Problem::Diverged(text) => Self::Diverged(text),
            Problem::Split(text) => Self::Split(text),
        }
    }
}

/// What one round of questions has found.
struct Findings {
    text: String,
    /// It decides the exit status, and follows the text.
    conclusion: Result<String, Unfinished>,
}

/// A shard without a name is identified by its first files, so files with more processes describe
/// another shard. Recognises one that serves with only some of these processes.
fn smaller_shard(
    files: &Replicas,
    answers: &Answers<'_>,
    text: impl Fn(&Answers<'_>) -> String,
) -> Option<Findings> {
    let leader = leader(answers).filter(|it| it.shard_accepts_logs)?;
    let is_member = |name: &str| leader.process == name || leader.peer(name).is_some();
    let members: Vec<_> = answers.iter().filter(|(name, _)| is_member(name)).cloned().collect();
    let command = |it: &Process| {
        printable(&format!("mako-raft member add {} {}", it.name, it.peer_address()))
    };
    let new = files.processes().iter().filter(|it| !is_member(&it.name));
    let commands: Vec<String> = new.map(command).collect();
    let problem = format!(
        "These files list processes that the running shard does not have. Editing a file adds \
         no member. With the shard's previous files, run {} (see docs/membership.md).",
        commands.join(", then ")
    );
    (!commands.is_empty())
        .then(|| Findings { text: text(&members), conclusion: Err(Unfinished::NotYet(problem)) })
}

pub fn run(arguments: &Status) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&arguments.shard.files)? {
        return cluster::run(&cluster, arguments);
    }
    let mut shard = Observed::new(&Replicas::of(&arguments.shard)?);
    let result = repeat(arguments, |timeout| {
        let text = |answers: &Answers<'_>| match arguments.json {
            true => document(answers),
            false => described(answers),
        };
        let findings =
            shard.look_with(timeout, arguments.can_stop.is_some(), |replicas, answers| Findings {
                text: text(answers),
                conclusion: conclude(replicas, answers, arguments),
            });
        if shard.files().is_named() || !matches!(findings.conclusion, Err(Unfinished::Failed(_))) {
            return findings;
        }
        let recognise = |answers: &Answers<'_>| smaller_shard(shard.files(), answers, text);
        shard.look_at_any_shard(timeout().shortest(), recognise).unwrap_or(findings)
    });
    warn_of_setup(&shard, "");
    result
}

/// Prints the mistakes in the placement of the voters, in the files and in the options.
fn warn_of_setup(shard: &Observed, prefix: &str) {
    let members = shard.members();
    let unknown = members.unlisted().into_iter().filter(|it| shard.files().process(it).is_err());
    let unknown = unknown.map(|name| format!("--address names {name:?}, which is no known member"));
    let stale = members.stale_files().map(str::to_owned);
    for warning in members.shared_hosts().into_iter().chain(stale).chain(unknown) {
        crate::complain(&format!("warning: {prefix}{warning}"));
    }
}

fn conclude(
    replicas: &Replicas,
    answers: &Answers<'_>,
    arguments: &Status,
) -> Result<String, Unfinished> {
    if let Err(cause) = check_reached(answers) {
        return Err(match &arguments.can_stop {
            Some(name) if replicas.process(name).is_err() => replicas.unknown(name, &cause),
            _ => Unfinished::Failed(format!(
                "The state of the shard is unknown, because {cause}. If this machine reaches the \
                 replicas at other addresses than their own, give those with --address."
            )),
        });
    }
    match &arguments.can_stop {
        Some(name) => can_stop(answers, &printable(&replicas.process(name)?.name)),
        None => Ok(health(answers).map(|()| String::new())?),
    }
}

/// Looks as often as `--watch` and `--wait` demand. `look` gets the time for an answer.
fn repeat(
    arguments: &Status,
    mut look: impl FnMut(&(dyn Fn() -> Timeout + Sync)) -> Findings,
) -> Result<String, Unfinished> {
    let deadline = arguments.wait.map(|wait| Instant::now() + wait);
    let time_left = || deadline.map(|it| it.saturating_duration_since(Instant::now()));
    let (limit, polling) = (arguments.timeout, Polling::begin());
    let timeout = || Timeout { base: time_left().unwrap_or(limit), limit };
    loop {
        let Findings { text, conclusion } = look(&timeout);
        if let Err(wrong @ Unfinished::Arguments(_)) = conclusion {
            return Err(wrong);
        }
        if arguments.watch {
            // Home, and clear what was there.
            let clear = if arguments.json { "" } else { "\x1b[H\x1b[J" };
            if !crate::print(&format!("{clear}{text}")) {
                return Ok(String::new());
            }
            std::thread::sleep(WATCH_INTERVAL);
            continue;
        }
        if let Some(left) = time_left().filter(|left| conclusion.is_err() && !left.is_zero()) {
            std::thread::sleep(left.min(polling.interval()));
            continue;
        }
        return match conclusion {
            Ok(_) if arguments.json => Ok(text),
            Ok(conclusion) => Ok(text + &conclusion),
            Err(problem) => {
                // The table goes to standard output whatever it says.
                crate::print(&text);
                Err(problem)
            }
        };
    }
}

/// The line that allows the operator to stop the process `name`.
fn can_stop(answers: &Answers<'_>, name: &str) -> Result<String, Unfinished> {
    let leads = check_stop(answers, &[name.to_owned()])?.is_some();
    let advice = if leads { " It leads, so transfer leadership first." } else { "" };
    Ok(format!("{name} can be stopped.{advice}\n"))
}

#[cfg(test)]
mod tests;
