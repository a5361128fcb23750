//! The text and the JSON for the answers of one shard, alone or within a cluster.

use std::collections::BTreeSet;

use mako_raft::helper::status::assessment::tolerance_sentence;
use mako_raft::helper::status::{human_age, human_size};
use mako_raft::shard::report::{ClusterReport, DatabaseState, Report, Role, TlsMode};
use mako_raft::shard::verdict::{
    accepts, causes, difference, leader, mixed_durability, printable, reached, slow_disks, split,
    voters, word,
};
use serde_json::json;

use crate::replicas::{check_reached, Answers};
use crate::reported::{hears, Reported};

/// If the operator may have to adopt a database: the one that has the newest transactions.
fn last_executor(answers: &Answers<'_>) -> Option<String> {
    let has_choice = reached(answers).any(|(_, it)| it.database_state == DatabaseState::Diverged)
        || difference(answers).is_some();
    let terms = reached(answers)
        .filter_map(|(name, answer)| Some((answer.snapshot.as_ref()?.executed_in_term?, name)));
    let (term, name) = terms.max().filter(|_| has_choice)?;
    Some(format!("Of these databases, that of {name} executed last, in term {term}.\n"))
}

pub fn document(answers: &Answers<'_>) -> String {
    let each = answers.iter().map(|(process, answer)| match answer {
        Ok(answer) => answer.compact_json(),
        Err(why) => format!(r#"{{"process":{},"error":{}}}"#, json!(process), json!(why)),
    });
    format!("[{}]\n", each.collect::<Vec<_>>().join(","))
}

pub fn described(answers: &Answers<'_>) -> String {
    let heads = ["PROCESS", "ROLE", "BEHIND", "DATABASE", "STATE", "SNAPSHOT", "WAITS FOR"]
        .map(str::to_owned);
    let commit = leader(answers).and_then(|leader| Some(leader.replica.as_ref()?.commit_index));
    let mut rows = vec![heads];
    rows.extend(answers.iter().map(|(process, answer)| row(process, answer, commit)));
    crate::table::format(&rows, 2)
        + "\n"
        + &verdict(answers)
        + "\n"
        + &facts(answers)
        + &leader(answers)
            .and_then(|it| it.cluster.as_ref())
            .map(place_in_cluster)
            .unwrap_or_default()
        + &notes(answers)
}

/// The name, the level, the preferred leader and the last backup, unless the leader is too old.
fn facts(answers: &Answers<'_>) -> String {
    let known = leader(answers).and_then(|it| Some((it, it.replica.as_ref()?)));
    let Some((leader, replica, level)) = known.and_then(|(it, its)| Some((it, its, its.level?)))
    else {
        return String::new();
    };
    let name =
        leader.shard_name.as_ref().map_or(String::new(), |it| format!("Name: {}. ", word(it)));
    let preferred = replica.preferred_leader.as_ref().map_or("none".to_owned(), word);
    let age = reached(answers).filter_map(|(_, it)| it.last_backup_age_seconds).min();
    let backup = age.map_or("none".to_owned(), |seconds| human_age(seconds) + " ago");
    format!("{name}Level: {level}. Preferred leader: {preferred}. Last backup: {backup}.\n")
}

/// A shard's warnings, one on each line. The status of a cluster prints the same lines.
pub fn notes(answers: &Answers<'_>) -> String {
    let mut text = difference(answers).map_or_else(String::new, |problem| problem + "\n");
    text.extend(last_executor(answers));
    text.extend(causes(answers).into_iter().map(|cause| cause + "\n"));
    text.extend(refusals(answers).map(|it| format!("Warning: {it}.\n")));
    text.extend(slow_disks(answers).map(|it| format!("Warning: {it}\n")));
    text.extend(mixed_durability(answers).map(|it| format!("Warning: {it}\n")));
    if let Some(note) = leader(answers).and_then(|it| it.host_format.as_ref()?.note.as_ref()) {
        text += &format!("{}.\n", printable(note));
    }
    if let Some(voters) = voters(answers) {
        text.extend(voters.problems().map(|problem| format!("{problem}\n")));
    }
    for (name, _) in answers.iter().filter(|(_, answer)| answer.is_err()) {
        if leader(answers).is_some_and(|leader| hears(leader, name)) {
            text += &format!(
                "{}: the leader hears it, so it is running. Check the path to its status port, or \
                 give one with --address\n",
                printable(name)
            );
        }
    }
    for (name, answer) in reached(answers) {
        for stall in answer.stalls.iter().flatten() {
            let (process, reason) = (word(&stall.process), word(&stall.reason));
            text += &format!("Commits have stalled: {process} {reason}.\n");
        }
        let advice = answer.replica.as_ref().and_then(|it| it.advice.as_deref()).map(printable);
        let watermark = answer
            .watermark
            .as_ref()
            .and_then(|it| it.problem.as_deref().or(it.warning.as_deref()))
            .map(printable);
        let is_drained = answer.replica.as_ref().is_some_and(|it| it.drained);
        let drain = "drained; it avoids leadership until its restart or mako-raft drain --cancel";
        let notes = advice
            .into_iter()
            .chain(is_drained.then(|| drain.to_owned()))
            .chain(watermark)
            .chain(snapshot_notes(answer))
            .chain(link_notes(answer))
            .chain(tls_notes(answer));
        text.extend(notes.map(|note| format!("{name}: {note}\n")));
    }
    text
}

/// What a leader knows about rate limits, and about voters that have failed as leaders.
fn link_notes(answer: &Report) -> Vec<String> {
    let Some(replica) = answer.replica.as_ref().filter(|_| answer.role() == Some(Role::Leader))
    else {
        return Vec::new();
    };
    let limited = answer.processes.iter().filter(|it| it.link.iter().any(|it| it.rate_limited));
    let limited =
        limited.map(|it| format!("raft.link_bytes_per_s limits the link to {}", word(&it.process)));
    let avoided = replica.avoided.iter().map(|it| {
        let (name, seconds) = (word(&it.process), it.seconds);
        format!(
            "leadership avoids {name} for {seconds} s, after failures there or a fault of its disk"
        )
    });
    limited.chain(avoided).collect()
}

/// One replica's certificate problems, and the links that have not migrated to TLS yet.
fn tls_notes(answer: &Report) -> Vec<String> {
    let Some(tls) = &answer.tls else { return Vec::new() };
    let mut notes: Vec<String> = tls.warnings.iter().map(word).collect();
    let error = tls.reload_error.as_deref();
    notes.extend(error.map(|error| format!("keeps its previous TLS files: {}", printable(error))));
    let peers = answer.processes.iter().filter(|_| tls.mode == TlsMode::Optional);
    let plain = peers.filter(|peer| peer.link.as_ref().is_some_and(|link| !link.encrypted));
    notes.extend(plain.map(|peer| format!("the link to {} is plaintext", word(&peer.process))));
    notes
}

/// One replica's snapshot operations, backlog and advice.
pub fn snapshot_notes(answer: &Report) -> Vec<String> {
    let Some(snapshot) = &answer.snapshot else { return Vec::new() };
    let mut notes: Vec<String> = snapshot.progress.iter().map(|it| word(&it.description)).collect();
    notes.extend(snapshot.replay.iter().map(|it| word(&it.description)));
    let hashing = answer.checks.as_ref().and_then(|it| it.hashing_seconds);
    notes
        .extend(hashing.map(|seconds| format!("hashing its database for a check: {seconds:.0} s")));
    if let entries @ 1.. = snapshot.backlog_entries {
        notes.push(format!("{entries} entries in the backlog"));
    }
    notes.extend(snapshot.advice.as_deref().map(printable));
    notes
}

/// Earlier versions do not report their snapshot, which differs from having none.
fn stored_snapshot(answer: &Report) -> String {
    let Some(snapshot) = &answer.snapshot else { return "unknown".to_owned() };
    match &snapshot.stored {
        Some(it) => format!("{}, {} old", human_size(it.bytes), human_age(it.age_seconds as u64)),
        None => "none".to_owned(),
    }
}

fn row(process: &str, answer: &Result<Reported, String>, commit: Option<u64>) -> [String; 7] {
    let name = printable(process);
    let answer = match answer {
        Ok(answer) => answer,
        Err(why) => {
            return [process, "not reached", "", "", "", "", why].map(printable);
        }
    };
    let replica = answer.replica.as_ref();
    let delivered = replica.map(|it| it.delivered_index);
    let behind = commit.zip(delivered).map(|(commit, delivered)| commit.saturating_sub(delivered));
    let behind = behind.map_or_else(String::new, |behind| behind.to_string());
    // Of one that has stopped there is nothing but the reason.
    let (role, waits) = match replica {
        Some(replica) => (word(&replica.role), word(&replica.waits_for)),
        None => ("unknown".to_owned(), word(answer.reason.as_deref().unwrap_or("unknown"))),
    };
    let (database, state) = (word(&answer.database), word(&answer.database_state));
    [name, role, behind, database, state, stored_snapshot(answer), waits]
}

pub fn verdict(answers: &Answers<'_>) -> String {
    if let Some(groups) = split(answers) {
        return format!("The shard is split into {groups}.");
    }
    if check_reached(answers).is_err() {
        return "No replica could be asked.".to_owned();
    }
    if !accepts(answers) {
        // A follower knows only the consequences, so the leader's reason comes first.
        let mut reports = leader(answers).into_iter().chain(reached(answers).map(|(_, it)| it));
        let reason = reports.find_map(|answer| answer.reason.as_deref());
        let caveat = match 2 * reached(answers).count() < answers.len() {
            true => " That is the view of a minority, because the other replicas were not reached.",
            false => "",
        };
        let reason = printable(reason.unwrap_or("no leader was reached"));
        return format!("The shard accepts no logs: {reason}.{caveat}");
    }
    let text = match voters(answers) {
        Some(it) => format!("The shard accepts logs. {}", tolerance_sentence(it.tolerance())),
        None => "The shard accepts logs.".to_owned(),
    };
    match leader(answers).and_then(|leader| Some(leader.snapshot.as_ref()?.sources)) {
        // A host without snapshots never has a source. For other hosts the advice reports that.
        Some(sources @ 1..) => format!("{text} Snapshot sources: {sources}."),
        _ => text,
    }
}

/// The refusals between this shard and processes that claim to be another, each of them once.
fn refusals(answers: &Answers<'_>) -> impl Iterator<Item = String> {
    let all = reached(answers).flat_map(|(_, it)| &it.cluster).flat_map(|it| &it.refusals);
    all.map(|it| printable(it)).collect::<BTreeSet<_>>().into_iter()
}

/// The line about the cluster in the status of one shard.
fn place_in_cluster(it: &ClusterReport) -> String {
    let ClusterReport { name, shard, shards, epoch, watermark, .. } = it;
    format!(
        "Shard {shard} of {shards} in the cluster {name:?}: epoch {epoch}, {}, watermark {watermark}.\n",
        word(&it.state)
    )
}
