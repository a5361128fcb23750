//! `mako-raft status` with a cluster file: one row for each shard.

use std::sync::Mutex;

use mako_raft::shard::verdict::{
    accepts, causes, is_stalled, leader, printable, reached, split, voters, word,
};

use super::render::{document, notes, verdict};
use super::{conclude, repeat, warn_of_setup, Findings};
use crate::arguments::Status;
use crate::cluster::{worst, Cluster};
use crate::replicas::{check_reached, Answers, Observed};
use crate::Unfinished;

const HEADS: [&str; 8] =
    ["SHARD", "LEADER", "EPOCH", "STATE", "WATERMARK", "REACHED", "TOLERANCE", "WAITS FOR"];

/// What one round of questions has found in one shard.
struct ShardFindings {
    row: [String; HEADS.len()],
    document: String,
    warnings: String,
    /// The shard that its leader waits for.
    awaited: Option<usize>,
    knows_cause: bool,
    conclusion: Result<String, Unfinished>,
}

pub fn run(cluster: &Cluster, arguments: &Status) -> Result<String, Unfinished> {
    let observe = |_, replicas: &_| Mutex::new(Observed::new(replicas));
    let shards = cluster.each(observe);
    let result = repeat(arguments, |timeout| {
        let findings = cluster.each(|number, _| {
            let mut shard = shards[number].lock().expect("a panic ends the command");
            shard.look_with(timeout, arguments.can_stop.is_some(), |replicas, answers| {
                let difference =
                    reached(answers).find_map(|(_, it)| cluster.difference(number, it));
                let conclusion = match difference {
                    Some(difference) => Err(Unfinished::Failed(difference)),
                    None if check_reached(answers).is_ok()
                        && !accepts(answers)
                        && !is_stalled(answers)
                        && split(answers).is_none() =>
                    {
                        Err(verdict(answers).into())
                    }
                    None => conclude(replicas, answers, arguments),
                };
                ShardFindings {
                    row: row(number, answers),
                    document: document(answers),
                    warnings: warnings(number, answers),
                    awaited: leader(answers)
                        .and_then(|it| it.cluster.as_ref()?.waits_for)
                        .map(usize::from),
                    knows_cause: !causes(answers).is_empty(),
                    conclusion,
                }
            })
        });
        let awaited = Vec::from_iter(findings.iter().map(|it| it.awaited));
        let order = causes_first(&awaited, |shard| findings[shard].knows_cause);
        let text = if arguments.json {
            let documents: Vec<_> = findings.iter().map(|it| it.document.trim_end()).collect();
            format!("[{}]\n", documents.join(","))
        } else {
            let rows = findings.iter().map(|it| it.row.clone());
            let rows: Vec<_> = [HEADS.map(str::to_owned)].into_iter().chain(rows).collect();
            let notes: String = order.iter().map(|&it| findings[it].warnings.as_str()).collect();
            crate::table::format(&rows, 4) + "\n" + &notes
        };
        let summary = || match &arguments.can_stop {
            Some(name) => format!("{} can be stopped in every shard.\n", printable(name)),
            None => format!("The cluster {:?} accepts transactions.\n", cluster.name),
        };
        let line = |&number: &usize| {
            let problem = findings[number].conclusion.as_ref().err()?;
            Some(format!("Shard {number}: {}", problem.text()))
        };
        let lines: Vec<String> = order.iter().filter_map(line).collect();
        let conclusion = match worst(findings.iter().map(|it| &it.conclusion)) {
            Ok(()) => Ok(summary()),
            Err(worst) => Err(worst.saying(lines.join("\n"))),
        };
        Findings { text, conclusion }
    });
    for (number, shard) in shards.iter().flat_map(Mutex::lock).enumerate() {
        warn_of_setup(&shard, &format!("shard {number}: "));
    }
    result
}

/// The numbers of the shards, given the one that each waits for. The shards that hold others up come
/// first, and those that only wait come last, because the operator acts on the first advice.
/// Among equals, a shard that knows a cause precedes one that sees only its consequences.
pub(super) fn causes_first(
    awaited: &[Option<usize>],
    knows_cause: impl Fn(usize) -> bool,
) -> Vec<usize> {
    let mut order: Vec<usize> = (0..awaited.len()).collect();
    order.sort_by_key(|&shard| {
        let waits_for_other = awaited[shard].is_some_and(|other| other != shard);
        (waits_for_other, !awaited.contains(&Some(shard)), !knows_cause(shard))
    });
    order
}

/// The shard's own warnings, and the causes that its own table would show.
pub(super) fn warnings(number: usize, answers: &Answers<'_>) -> String {
    let unreached = answers.iter().filter_map(|(name, answer)| {
        Some(printable(&format!("{name} was not reached: {}", answer.as_ref().err()?)) + "\n")
    });
    let text = unreached.collect::<String>() + &notes(answers);
    text.lines().map(|line| format!("Shard {number}: {line}\n")).collect()
}

fn row(number: usize, answers: &Answers<'_>) -> [String; HEADS.len()] {
    let leader = leader(answers);
    let known =
        || reached(answers).filter_map(|(_, it)| it.cluster.as_ref()).max_by_key(|it| it.epoch);
    let cluster = leader.and_then(|it| it.cluster.as_ref());
    let cell = |value: Option<String>| value.unwrap_or_default();
    let is_leaderless =
        check_reached(answers).is_ok() && reached(answers).all(|(_, it)| it.leader().is_none());
    let no_leader = if is_leaderless { "none" } else { "unknown" };
    [
        number.to_string(),
        leader.map_or_else(|| no_leader.to_owned(), |it| word(&it.process)),
        cell(cluster.or_else(known).map(|it| it.epoch.to_string())),
        cell(cluster.map(|it| word(&it.state))),
        cell(cluster.or_else(known).map(|it| it.watermark.to_string())),
        format!("{} of {}", reached(answers).count(), answers.len()),
        cell(voters(answers).map(|it| it.tolerance().to_string())),
        cell(cluster.and_then(|it| it.waits_for).map(|shard| format!("shard {shard}"))),
    ]
}
