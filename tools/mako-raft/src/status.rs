//! `mako-raft status`: one table of all replicas.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use mako_raft::helper::status::{human_age, human_size};
use serde_json::{json, Value};

use crate::arguments::Status;
use crate::replicas::Replicas;
use crate::Unfinished;

const AGAIN: Duration = Duration::from_secs(2);
const UNHEALTHY: &str = "Not every replica is there with a complete database, or nobody accepts \
                         logs. The manual's page on troubleshooting says what to do.";

/// The name of each process, with its status or the reason why it was not reached.
type Answers<'a> = [(&'a str, Result<Value, String>)];

pub fn run(wish: &Status) -> Result<String, Unfinished> {
    let mut replicas = Replicas::of(&wish.shard)?;
    loop {
        let answers = replicas.statuses(wish.timeout);
        let mut reached = answers.iter().flat_map(|(_, answer)| answer);
        if let Some(newer) = reached.find(|answer| replicas.newer_table(answer).is_some()) {
            replicas = replicas.updated_by(newer);
            continue;
        }
        if !wish.watch {
            replicas.note_if_stale(&replicas.configuration.topology.member_table());
        }
        let answers = answers.into_iter();
        let answers: Vec<_> =
            answers.map(|(process, answer)| (process.name.as_str(), answer)).collect();
        let text = if wish.json { document(&answers) } else { described(&answers) };
        if !wish.watch {
            let Err(problem) = health(&answers) else { return Ok(text) };
            // The table goes to standard output whatever it says.
            crate::print(&text);
            return Err(problem);
        }
        // Home, and clear what was there.
        let clear = if wish.json { "" } else { "\x1b[H\x1b[J" };
        let mut out = std::io::stdout().lock();
        if write!(out, "{clear}{text}").and_then(|()| out.flush()).is_err() {
            return Ok(String::new());
        }
        drop(out);
        std::thread::sleep(AGAIN);
    }
}

/// The most serious problem, which decides the exit status.
fn health(answers: &Answers<'_>) -> Result<(), Unfinished> {
    let is_complete = |answer: &Value| answer["database"] == "complete" && answer["live"] == true;
    let has_seat = |answer: &Value| {
        let role = answer["replica"]["role"].as_str().unwrap_or_default();
        ["leader", "follower", "learner"].contains(&role)
    };
    let is_well = |answer: &Result<Value, String>| {
        answer.as_ref().is_ok_and(|answer| is_complete(answer) && has_seat(answer))
    };
    let diverged = reached(answers).filter(|(_, answer)| answer["database_state"] == "diverged");
    let diverged: Vec<String> = diverged.map(|(name, _)| name).collect();
    if let Some(groups) = split(answers) {
        return Err(Unfinished::Split(format!(
            "The shard is split into {groups}. These do not replicate to each other. Keep one, and \
             restart the other processes with their data directories moved away."
        )));
    }
    match leader(answers) {
        _ if !accepts(answers) => Err(Unfinished::Failed(UNHEALTHY.to_owned())),
        _ if !diverged.is_empty() => Err(Unfinished::Diverged(format!(
            "The database has diverged from the log on {}. Restart the process unless it reloads by \
             itself; see the manual's page on snapshots.",
            diverged.join(", ")
        ))),
        Some(_) if answers.iter().all(|(_, answer)| is_well(answer)) => Ok(()),
        _ => Err(Unfinished::NotYet(UNHEALTHY.to_owned())),
    }
}

/// The processes of each lineage, if more than one lineage is active.
fn split(answers: &Answers<'_>) -> Option<String> {
    let mut lineages: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (name, answer) in reached(answers) {
        let (replica, lineage) = (&answer["replica"], &answer["replica"]["lineage"]);
        // A superseded replica knows that the shard continues without it.
        if let Some(id) = lineage["id"].as_str().filter(|_| replica["role"] != "superseded") {
            let generation = lineage["generation"].as_u64().unwrap_or(0);
            lineages.entry((generation, printable(id))).or_default().push(name);
        }
    }
    let group = |((generation, id), names): (&(u64, String), &Vec<String>)| {
        format!("lineage {id} (generation {generation}: {})", names.join(", "))
    };
    (lineages.len() > 1).then(|| lineages.iter().map(group).collect::<Vec<_>>().join(" and "))
}

/// The replicas that answered, with their printable names.
fn reached<'a>(answers: &'a Answers<'_>) -> impl Iterator<Item = (String, &'a Value)> {
    answers.iter().filter_map(|(process, answer)| Some((printable(process), answer.as_ref().ok()?)))
}

fn document(answers: &Answers<'_>) -> String {
    let each = answers.iter().map(|(process, answer)| match answer {
        Ok(answer) => answer.clone(),
        Err(why) => json!({ "process": process, "error": why }),
    });
    format!("{}\n", Value::Array(each.collect()))
}

/// What the leader says of itself.
fn leader<'a>(answers: &'a Answers<'_>) -> Option<&'a Value> {
    let mut reached = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    reached.find(|answer| answer["replica"]["role"] == "leader")
}

fn accepts(answers: &Answers<'_>) -> bool {
    match leader(answers) {
        Some(leader) => leader["shard_accepts_logs"] == true,
        // It may be the one that can't be reached.
        None => {
            answers.iter().flat_map(|(_, answer)| answer).any(|it| it["shard_accepts_logs"] == true)
        }
    }
}

fn described(answers: &Answers<'_>) -> String {
    let heads = ["PROCESS", "ROLE", "BEHIND", "DATABASE", "STATE", "SNAPSHOT", "WAITS FOR"]
        .map(str::to_owned);
    let commit = leader(answers).and_then(|leader| leader["replica"]["commit_index"].as_u64());
    let mut rows = vec![heads];
    rows.extend(answers.iter().map(|(process, answer)| row(process, answer, commit)));
    crate::table::format(&rows, 2) + "\n" + &verdict(answers) + "\n" + &notes(answers)
}

/// A line for each stall, snapshot operation and piece of advice.
fn notes(answers: &Answers<'_>) -> String {
    let mut text = String::new();
    for (name, answer) in reached(answers) {
        for stall in answer["stalls"].as_array().into_iter().flatten() {
            let (process, reason) = (word(&stall["process"]), word(&stall["reason"]));
            text += &format!("Commits have stalled: {process} {reason}.\n");
        }
        let notes = snapshot_notes(answer).into_iter().chain(tls_notes(answer));
        text.extend(notes.map(|note| format!("{name}: {note}\n")));
    }
    text
}

/// One replica's certificate problems, and the links that have not migrated to TLS yet.
fn tls_notes(answer: &Value) -> Vec<String> {
    let tls = &answer["tls"];
    let mut notes: Vec<String> =
        tls["warnings"].as_array().into_iter().flatten().map(word).collect();
    let error = tls["reload_error"].as_str();
    notes.extend(error.map(|error| format!("keeps its previous TLS files: {}", printable(error))));
    let peers = answer["processes"].as_array().into_iter().flatten();
    let plain = peers.filter(|it| tls["mode"] == "optional" && it["link"]["encrypted"] == false);
    notes.extend(plain.map(|peer| format!("the link to {} is plaintext", word(&peer["process"]))));
    notes
}

/// One replica's snapshot operations, backlog and advice.
pub fn snapshot_notes(answer: &Value) -> Vec<String> {
    let snapshot = &answer["snapshot"];
    let operations = snapshot["progress"].as_array().into_iter().flatten();
    let mut notes: Vec<String> = operations.map(|it| word(&it["description"])).collect();
    if let Some(entries @ 1..) = snapshot["backlog_entries"].as_u64() {
        notes.push(format!("{entries} entries in the backlog"));
    }
    notes.extend(snapshot["advice"].as_str().map(printable));
    notes
}

/// Earlier versions do not report their snapshot, which differs from having none.
fn stored_snapshot(answer: &Value) -> String {
    let Some(stored) = answer["snapshot"].get("stored") else { return "unknown".to_owned() };
    match stored["bytes"].as_u64().zip(stored["age_seconds"].as_f64()) {
        Some((bytes, age)) => format!("{}, {} old", human_size(bytes), human_age(age as u64)),
        None => "none".to_owned(),
    }
}

fn word(value: &Value) -> String {
    printable(value.as_str().unwrap_or("unknown"))
}

fn row(process: &str, answer: &Result<Value, String>, commit: Option<u64>) -> [String; 7] {
    let name = printable(process);
    let answer = match answer {
        Ok(answer) => answer,
        Err(why) => {
            return [process, "not reached", "", "", "", "", why].map(printable);
        }
    };
    let replica = &answer["replica"];
    let delivered = replica["delivered_index"].as_u64();
    let behind = commit.zip(delivered).map(|(commit, delivered)| commit.saturating_sub(delivered));
    let behind = behind.map_or_else(String::new, |behind| behind.to_string());
    // Of one that has stopped there is nothing but the reason.
    let waits = if replica.is_null() { &answer["reason"] } else { &replica["waits_for"] };
    let (database, state) = (word(&answer["database"]), word(&answer["database_state"]));
    [name, word(&replica["role"]), behind, database, state, stored_snapshot(answer), word(waits)]
}

fn verdict(answers: &Answers<'_>) -> String {
    if let Some(groups) = split(answers) {
        return format!("The shard is split into {groups}.");
    }
    if !accepts(answers) {
        let reasons = answers.iter().flat_map(|(_, answer)| answer);
        let reason = reasons.filter_map(|answer| answer["reason"].as_str()).next();
        return format!(
            "The shard accepts no logs: {}.",
            printable(reason.unwrap_or("no replica is reached"))
        );
    }
    let survives = leader(answers).map(|leader| &leader["replica"]["survives"]);
    let text = match survives.and_then(|it| it["log"].as_u64().zip(it["databases"].as_u64())) {
        Some((log, databases)) => format!(
            "The shard accepts logs. More failures that its log survives: {log}; its databases: {databases}."
        ),
        None => "The shard accepts logs.".to_owned(),
    };
    match leader(answers).and_then(|leader| leader["snapshot"]["sources"].as_u64()) {
        // A host without snapshots never has a source. For other hosts the advice reports that.
        Some(sources @ 1..) => format!("{text} Snapshot sources: {sources}."),
        _ => text,
    }
}

/// Names come from files: a terminal must not obey them.
pub fn printable(text: &str) -> String {
    text.chars().map(|letter| if letter.is_control() { '\u{fffd}' } else { letter }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A healthy replica of a version that reports neither a database state nor snapshots.
    fn earlier_version(role: &str) -> Value {
        json!({
            "live": true,
            "shard_accepts_logs": true,
            "database": "complete",
            "replica": { "role": role, "waits_for": "nothing" },
        })
    }

    fn in_state(role: &str, state: &str) -> Value {
        let mut answer = earlier_version(role);
        answer["database_state"] = state.into();
        answer
    }

    #[test]
    fn a_speculative_leader_and_an_earlier_version_are_healthy() {
        let answers = [
            ("p1", Ok(in_state("leader", "speculative"))),
            ("p2", Ok(earlier_version("follower"))),
        ];
        health(&answers).unwrap();
        let text = described(&answers);
        let row: Vec<&str> = text.lines().nth(2).unwrap().split_whitespace().collect();
        assert_eq!(row, ["p2", "follower", "complete", "unknown", "unknown", "nothing"]);
    }

    #[test]
    fn divergence_outranks_a_missing_replica_but_not_an_outage() {
        let mut answers = [
            ("p1", Ok(in_state("leader", "speculative"))),
            ("p2", Ok(in_state("follower", "diverged"))),
            ("p3", Err("connection refused".to_owned())),
        ];
        assert!(matches!(health(&answers), Err(Unfinished::Diverged(text)) if text.contains("p2")));
        answers[0].1.as_mut().unwrap()["shard_accepts_logs"] = false.into();
        assert!(matches!(health(&answers), Err(Unfinished::Failed(_))));
    }

    #[test]
    fn two_active_lineages_are_a_split() {
        let member = |role, id| {
            let mut answer = earlier_version(role);
            answer["replica"]["lineage"] = json!({ "id": id, "generation": 2 });
            Ok(answer)
        };
        let mut answers = [("p1", member("leader", "a")), ("p2", member("leader", "b"))];
        assert!(matches!(health(&answers), Err(Unfinished::Split(_))));
        let groups = "lineage a (generation 2: p1) and lineage b (generation 2: p2)";
        assert!(described(&answers).contains(groups));
        answers[1].1 = member("superseded", "b");
        assert!(matches!(health(&answers), Err(Unfinished::NotYet(_))));
        answers[1].1 = member("follower", "a");
        health(&answers).unwrap();
    }

    #[test]
    fn a_stall_names_the_replica_that_causes_it() {
        let mut leader = in_state("leader", "clean");
        leader["stalls"] = json!([{ "process": "p2", "reason": "is not connected" }]);
        assert!(described(&[("p1", Ok(leader))]).ends_with("stalled: p2 is not connected.\n"));
    }

    #[test]
    fn a_terminal_gets_no_orders_from_a_name() {
        assert_eq!(printable("p1\x1b[2J\n"), "p1\u{fffd}[2J\u{fffd}");
    }
}
