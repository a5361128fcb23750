//! `mako-raft check`: compares the databases of all replicas.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use mako_raft::shard::report::{CheckVerdict, Compared, Comparison};
use mako_raft::Polling;
use serde_json::json;

use crate::arguments::CheckDatabases;
use crate::cluster::{self, Cluster};
use crate::replicas::{Replicas, Target};
use crate::status::printable;
use crate::{ask, Unfinished};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub fn run(arguments: &CheckDatabases) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&arguments.shard.files)? {
        return run_on_cluster(&cluster, arguments);
    }
    let replicas = Replicas::of(&arguments.shard)?;
    let target = Target::find(&replicas, arguments.process.as_deref())?;
    let (json, comparison) = compare(&target, arguments.timeout)?;
    let text = if arguments.json { json + "\n" } else { table(&comparison) + "\n" };
    match conclusion(&comparison) {
        Ok(_) if arguments.json => Ok(text),
        Ok(conclusion) => Ok(text + &conclusion),
        Err(problem) => {
            crate::print(&text);
            Err(problem)
        }
    }
}

/// The shards are checked at the same time, so that their leaders pause together.
fn run_on_cluster(cluster: &Cluster, arguments: &CheckDatabases) -> Result<String, Unfinished> {
    let compared = cluster.each(|number, shard| {
        let target = Target::find(shard, arguments.process.as_deref())
            .map_err(|problem| Unfinished::NotYet(problem.text().to_owned()))?;
        cluster.difference(number, target.status()).map_or(Ok(()), Err)?;
        compare(&target, arguments.timeout)
    });
    let mut rows = vec![["SHARD", "LEADER", "ENTRY", "VERDICT"].map(str::to_owned)];
    let (mut documents, mut conclusions) = (Vec::new(), Vec::new());
    for (number, result) in compared.into_iter().enumerate() {
        let (json, cells) = match &result {
            Ok((json, it)) => {
                (json.clone(), [it.leader.clone(), it.index.to_string(), it.verdict.to_string()])
            }
            Err(problem) => (
                json!({"error": problem.text()}).to_string(),
                ["", "", "not checked"].map(Into::into),
            ),
        };
        let [leader, index, verdict] = cells.map(|it| printable(&it));
        rows.push([number.to_string(), leader, index, verdict]);
        documents.push(json);
        conclusions.push(result.and_then(|(_, comparison)| conclusion(&comparison)));
    }
    if arguments.json {
        crate::print(&format!("[{}]\n", documents.join(",")));
        return cluster::worst(&conclusions).map(|()| String::new());
    }
    crate::print(&(crate::table::format(&rows, 2) + "\n"));
    cluster::worst(&conclusions)?;
    Ok("In every shard, the databases of all voters are equal.\n".to_owned())
}

/// Returns the result as the replica has sent it, and parsed.
fn compare(target: &Target, timeout: Duration) -> Result<(String, Comparison), Unfinished> {
    let json = wait(target, timeout)?;
    let comparison = serde_json::from_str(&json)
        .map_err(|error| format!("{} sent an unreadable result: {error}", target.name()))?;
    Ok((json, comparison))
}

/// Repeats the request, which keeps the check alive, until it has a result.
fn wait(target: &Target, timeout: Duration) -> Result<String, Unfinished> {
    let path = format!("/check/{}", RandomState::new().hash_one(()));
    let polling = Polling::begin();
    let mut last_report = Instant::now();
    loop {
        let answer = ask::poll(target.socket(), &path);
        let awaited = match answer.map_err(|why| format!("{}: {why}", target.name()))? {
            Ok(json) => return Ok(json),
            Err(awaited) => awaited,
        };
        if polling.waited() >= timeout {
            return Err(Unfinished::NotYet(format!(
                "After {} s, the check still waits for {awaited}. It is being cancelled. See \
                 `mako-raft status`, or repeat it with a longer --timeout.",
                timeout.as_secs()
            )));
        }
        if last_report.elapsed() >= PROGRESS_INTERVAL {
            last_report = Instant::now();
            crate::complain(&format!("waiting for {awaited}"));
        }
        polling.pause();
    }
}

fn table(comparison: &Comparison) -> String {
    let row = |it: &Compared| {
        let role = match it.voter {
            _ if it.process == comparison.leader => "leader",
            true => "follower",
            false => "learner",
        };
        let version = it.version.map_or_else(String::new, |version| version.to_string());
        let digest = match &it.digest {
            Some(digest) if it.outvoted => format!("{digest} (diverged)"),
            Some(digest) => digest.clone(),
            None => format!("none: {}", it.reason.as_deref().unwrap_or("unknown")),
        };
        [it.process.as_str(), role, &version, &digest].map(printable)
    };
    let mut rows = vec![["PROCESS", "ROLE", "VERSION", "DIGEST"].map(str::to_owned)];
    rows.extend(comparison.replicas.iter().map(row));
    crate::table::format(&rows, 2)
}

fn conclusion(comparison: &Comparison) -> Result<String, Unfinished> {
    let names = |holds: fn(&&Compared) -> bool| {
        let replicas = comparison.replicas.iter().filter(holds);
        replicas.map(|it| printable(&it.process)).collect::<Vec<_>>().join(", ")
    };
    let (outvoted, left_out) =
        (names(|it| it.outvoted), names(|it| it.voter && it.digest.is_none()));
    let index = comparison.index;
    match comparison.verdict.known() {
        Some(CheckVerdict::Equal) => {
            Ok(format!("The databases of all voters are equal at entry {index}.\n"))
        }
        Some(CheckVerdict::Different) if comparison.in_doubt => Err(Unfinished::Diverged(format!(
            "The check at entry {index} cannot tell which database is right, because those that \
             agree may all stem from a wrong one. No replica is rebuilt. Find out which database is \
             right, and run `mako-raft snapshot --adopt -P PROCESS` on its machine, or restore a backup."
        ))),
        Some(CheckVerdict::Different) if outvoted.is_empty() => Err(Unfinished::Diverged(format!(
            "The databases differ at entry {index}. No replica is rebuilt, because the leader and a \
             majority do not agree. Find out which database is right before you restart anything, \
             and then run `mako-raft snapshot --adopt -P PROCESS` on its machine."
        ))),
        Some(CheckVerdict::Different) => Err(Unfinished::Diverged(format!(
            "The databases differ at entry {index}. The leader and a majority agree, and differ \
             from {outvoted}. A diverged database is rebuilt from a new snapshot, unless \
             `mako-raft status` asks for a restart. Repeat the check afterwards."
        ))),
        _ if comparison.replicas.iter().filter(|it| it.digest.is_some()).count() < 2 => {
            Err(Unfinished::NotYet(format!("Nothing was compared: there is no digest of {left_out}.")))
        }
        _ if left_out.is_empty() => Err(Unfinished::NotYet(
            "Not every voter was compared, because their digests have different versions or cover \
             different partitions. Repeat the check when all run the same host."
                .to_owned(),
        )),
        _ => Err(Unfinished::NotYet(format!(
            "Not every voter was compared: there is no digest of {left_out}. No difference was found."
        ))),
    }
}
