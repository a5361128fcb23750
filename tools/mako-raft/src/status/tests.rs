//! The judgements of `status`, with made-up answers.

use std::assert_matches;

use serde_json::{json, Value};

use super::{printable, Unfinished};
use crate::reported::Reported;

/// The answers are JSON, so that a test can omit what an earlier release does not send.
type Answers<'a> = [(&'a str, Result<Value, String>)];

fn parsed<'a>(answers: &Answers<'a>) -> Box<super::Answers<'a>> {
    let parse = |json: Value| Reported::parse(&json.to_string()).unwrap();
    answers.iter().cloned().map(|(name, answer)| (name, answer.map(parse))).collect()
}

fn health(answers: &Answers<'_>) -> Result<(), Unfinished> {
    Ok(super::health(&parsed(answers))?)
}

fn described(answers: &Answers<'_>) -> String {
    super::described(&parsed(answers))
}

fn can_stop(answers: &Answers<'_>, name: &str) -> Result<String, Unfinished> {
    super::can_stop(&parsed(answers), name)
}

/// A healthy replica of a version that reports neither a database state nor snapshots.
fn earlier_version(role: &str) -> Value {
    json!({
        "live": true,
        "shard_accepts_logs": true,
        "database": "complete",
        "replica": { "role": role, "waits_for": "nothing", "commit_index": 9, "delivered_index": 7 },
    })
}

fn in_state(role: &str, state: &str) -> Value {
    let mut answer = earlier_version(role);
    answer["database_state"] = state.into();
    answer
}

#[test]
fn a_speculative_leader_and_an_earlier_version_are_healthy() {
    let answers =
        [("p1", Ok(in_state("leader", "speculative"))), ("p2", Ok(earlier_version("follower")))];
    health(&answers).unwrap();
    let text = described(&answers);
    let row: Vec<&str> = text.lines().nth(2).unwrap().split_whitespace().collect();
    assert_eq!(row, ["p2", "follower", "2", "complete", "unknown", "unknown", "nothing"]);
}

#[test]
fn a_format_that_is_held_back_is_mentioned_once_and_is_healthy() {
    let answer = |role, state| {
        let mut answer = in_state(role, state);
        answer["host_format"] = json!({ "declared": 1, "note": "p2 holds it back" });
        Ok(answer)
    };
    let answers = [("p1", answer("leader", "speculative")), ("p2", answer("follower", "clean"))];
    health(&answers).unwrap();
    assert_eq!(described(&answers).matches("p2 holds it back.\n").count(), 1);
}

#[test]
fn divergence_outranks_a_missing_replica_but_not_an_outage() {
    let mut answers = [
        ("p1", Ok(in_state("leader", "speculative"))),
        ("p2", Ok(in_state("follower", "diverged"))),
        ("p3", Err("connection refused".to_owned())),
    ];
    assert_matches!(health(&answers), Err(Unfinished::Diverged(text)) if text.contains("p2"));
    answers[0].1.as_mut().unwrap()["shard_accepts_logs"] = false.into();
    assert_matches!(health(&answers), Err(Unfinished::Failed(_)));
}

#[test]
fn two_active_lineages_are_a_split() {
    let member = |role, id| {
        let mut answer = earlier_version(role);
        answer["replica"]["lineage"] = json!({ "id": id, "generation": 2 });
        Ok(answer)
    };
    let mut answers = [("p1", member("leader", "a")), ("p2", member("leader", "b"))];
    assert_matches!(health(&answers), Err(Unfinished::Split(_)));
    let groups = "lineage a (generation 2: p1) and lineage b (generation 2: p2)";
    assert!(described(&answers).contains(groups));
    answers[1].1 = member("superseded", "b");
    assert_matches!(health(&answers), Err(Unfinished::NotYet(_)));
    answers[1].1 = member("follower", "a");
    health(&answers).unwrap();
}

#[test]
fn a_rival_that_the_files_do_not_list_is_a_split() {
    let mut leader = earlier_version("leader");
    leader["replica"]["lineage"] = json!({ "id": "a", "generation": 1 });
    leader["replica"]["rival"] = "b".into();
    let answers = [("p1", Ok(leader))];
    assert_matches!(health(&answers), Err(Unfinished::Split(_)));
    assert!(described(&answers).contains("and lineage b (reached by p1)"));
}

#[test]
fn a_halted_replica_is_never_healthy_and_its_advice_is_shown() {
    let mut halted = earlier_version("halted");
    halted["replica"]["advice"] = "run mako-raft resume".into();
    let answers = [("p1", Ok(earlier_version("leader"))), ("p2", Ok(halted))];
    assert!(health(&answers).is_err());
    assert!(described(&answers).contains("p2: run mako-raft resume"));
}

#[test]
fn a_stall_names_the_replica_that_causes_it() {
    let mut leader = in_state("leader", "clean");
    leader["stalls"] = json!([{ "process": "p2", "reason": "is not connected" }]);
    assert!(described(&[("p1", Ok(leader))]).ends_with("stalled: p2 is not connected.\n"));
}

#[test]
fn the_words_of_a_later_release_are_shown_but_not_taken_for_healthy() {
    let answers = [("p1", Ok(in_state("leader", "clean"))), ("p2", Ok(in_state("spare", "cold")))];
    let text = described(&answers);
    assert!(text.contains("spare") && text.contains("cold"), "{text}");
    assert_matches!(health(&answers), Err(Unfinished::NotYet(_)));
}

#[test]
fn the_json_of_an_unreached_replica_begins_with_its_name() {
    let answers = [("p1", Ok(json!({ "process": "p1" }))), ("p2", Err("down".to_owned()))];
    let expected = concat!(r#"[{"process":"p1"},{"process":"p2","error":"down"}]"#, "\n");
    assert_eq!(super::document(&parsed(&answers)), expected);
}

#[test]
fn a_terminal_gets_no_orders_from_a_name() {
    assert_eq!(printable("p1\x1b[2J\n"), "p1\u{fffd}[2J\u{fffd}");
}

const NAMES: [&str; 3] = ["p0", "p1", "p2"];

/// The answers of three healthy voters, of which p0 leads.
fn shard() -> [(&'static str, Result<Value, String>); 3] {
    let mut answers = NAMES.map(|name| {
        let mut answer = in_state(if name == "p0" { "leader" } else { "follower" }, "clean");
        answer["process"] = name.into();
        (answer["replica"]["term"], answer["replica"]["leader"]) = (4.into(), "p0".into());
        (name, Ok(answer))
    });
    let voters = NAMES.map(|name| json!({ "process": name, "configured": true, "counts": true }));
    answer(&mut answers, 0)["assessment"] = json!({ "quorum": 2, "voters": voters });
    answers
}

fn answer<'a>(answers: &'a mut Answers<'_>, position: usize) -> &'a mut Value {
    answers[position].1.as_mut().unwrap()
}

/// Only p2 can be stopped, and every form of the output gives `reason`.
#[track_caller]
fn assert_p2_does_not_count(answers: &Answers<'_>, reason: &str) {
    let text = described(answers);
    assert!(text.contains("Failure tolerance: 0 replicas.") && text.contains(reason), "{text}");
    for result in [health(answers), can_stop(answers, "p1").map(drop)] {
        assert_matches!(&result, Err(Unfinished::NotYet(why)) if why.contains(reason));
    }
    assert_eq!(can_stop(answers, "p2").unwrap(), "p2 can be stopped.\n");
}

#[test]
fn any_one_process_of_a_healthy_shard_can_be_stopped() {
    let answers = shard();
    health(&answers).unwrap();
    assert!(described(&answers).contains("Failure tolerance: 1 replica."));
    assert!(can_stop(&answers, "p0").unwrap().contains("transfer leadership first"));
    can_stop(&answers, "p1").unwrap();
    can_stop(&answers, "learner").unwrap();
}

#[test]
fn a_voter_that_the_leader_does_not_count_is_named_although_it_answers_well() {
    let mut answers = shard();
    let voter = &mut answer(&mut answers, 0)["assessment"]["voters"][2];
    (voter["counts"], voter["explanation"]) = (false.into(), "p2 is stuck. Restart it.".into());
    assert_p2_does_not_count(&answers, "p2 is stuck. Restart it.");
}

#[test]
fn the_leaders_advice_is_not_given_for_a_process_that_knows_why_it_is_excluded() {
    for role in ["halted", "replaced", "removed", "superseded"] {
        let mut answers = shard();
        let voter = &mut answer(&mut answers, 0)["assessment"]["voters"][2];
        (voter["counts"], voter["explanation"]) = (false.into(), "Start p2.".into());
        answer(&mut answers, 2)["live"] = false.into();
        answer(&mut answers, 2)["replica"]["role"] = role.into();
        assert_p2_does_not_count(&answers, &format!("p2 has been {role}."));
        assert!(!described(&answers).contains("Start p2."));
    }
}

#[test]
fn the_answer_of_a_voter_overrides_a_stale_view_of_the_leader() {
    type Change = fn(&mut Value);
    let cases: [(Change, &str); 7] = [
        (|it| it["live"] = false.into(), "p2 does not answer, or is out of service"),
        (|it| it["replica"]["role"] = "unformed".into(), "p2 does not vote yet"),
        (|it| it["replica"]["role"] = "learner".into(), "p2 does not vote yet"),
        (|it| it["replica"]["term"] = 5.into(), "p2 does not follow the leader"),
        (|it| it["replica"]["shutting_down"] = true.into(), "p2 is shutting down"),
        (|it| it["database"] = "missing".into(), "p2 has no complete database"),
        (|it| it["replica"]["recoverable"] = false.into(), "p2 cannot rebuild its database"),
    ];
    for (change, reason) in cases {
        let mut answers = shard();
        change(answer(&mut answers, 2));
        assert_p2_does_not_count(&answers, reason);
    }
    let mut answers = shard();
    answers[2].1 = Err("connection refused".to_owned());
    assert_p2_does_not_count(&answers, "p2 does not answer");
}

#[test]
fn a_diverged_voter_can_be_stopped_but_nothing_can_without_the_leader() {
    let mut answers = shard();
    answer(&mut answers, 2)["database_state"] = "diverged".into();
    can_stop(&answers, "p2").unwrap();
    assert_matches!(can_stop(&answers, "p1"), Err(Unfinished::NotYet(_)));
    answers[0].1 = Err("connection refused".to_owned());
    assert_matches!(can_stop(&answers, "p2"), Err(Unfinished::NotYet(_)));
}

#[test]
fn a_replica_with_rejected_tls_files_is_not_healthy_and_must_not_be_stopped() {
    let mut answers = shard();
    answer(&mut answers, 2)["tls"] = json!({ "mode": "required" });
    health(&answers).unwrap();
    answer(&mut answers, 2)["tls"]["reload_error"] = "p2.key: is empty".into();
    for result in [health(&answers), can_stop(&answers, "p2").map(drop)] {
        let Err(Unfinished::NotYet(why)) = result else { panic!("{result:?}") };
        assert!(why.contains("p2") && why.contains("TLS files"), "{why}");
    }
    can_stop(&answers, "p1").unwrap();
}

#[test]
fn a_voter_of_an_earlier_release_without_a_data_directory_is_named() {
    let mut answers = shard();
    answer(&mut answers, 0)["replica"]["voters"] = json!(NAMES);
    assert!(!described(&answers).contains("data directory"));
    for at in [0, 1] {
        answer(&mut answers, at)["replica"]["disk_left"] = json!({});
    }
    health(&answers).unwrap();
    let notes = super::render::notes(&parsed(&answers));
    assert!(notes.contains("Warning: p2 votes without a data directory"), "{notes}");
    let in_cluster = super::cluster::warnings(1, &parsed(&answers));
    assert!(in_cluster.contains("Shard 1: Warning: p2 votes without"), "{in_cluster}");
}

#[test]
fn the_leaders_reason_for_an_outage_is_shown_whatever_its_position() {
    let mut answers = shard();
    for (position, reason) in ["the cause", "a consequence", "a consequence"].iter().enumerate() {
        let answer = answer(&mut answers, position);
        (answer["shard_accepts_logs"], answer["reason"]) = (false.into(), (*reason).into());
    }
    answers.reverse();
    assert!(described(&answers).contains("The shard accepts no logs: the cause."));
}

#[test]
fn an_earlier_releases_error_between_running_members_precedes_the_advice() {
    let mut stranded = earlier_version("follower");
    stranded["shard_accepts_logs"] = false.into();
    stranded["replica"]["advice"] = "run force-new-cluster".into();
    let other = stranded.clone();
    stranded["link_errors"] = json!([{ "to": "p2", "error": "raise\u{1b} raft.level_max" }]);
    let mut answers = [("p1", Ok(stranded)), ("p2", Ok(other))];
    let text = described(&answers);
    let before_advice = text.split("force-new-cluster").next().unwrap();
    assert!(before_advice.contains("raise\u{fffd} raft.level_max"), "{text}");
    answers[1].1 = Err("connection refused".to_owned());
    assert!(!described(&answers).contains("level_max"));
}

#[test]
fn a_shard_comes_before_those_that_wait_for_it() {
    assert_eq!(super::cluster::causes_first(&[Some(1), Some(0)], |shard| shard == 1), [1, 0]);
    let causes_first = |awaited: &[_]| super::cluster::causes_first(awaited, |_| false);
    assert_eq!(causes_first(&[None, None, None]), [0, 1, 2]);
    assert_eq!(causes_first(&[Some(1), Some(1)]), [1, 0]);
    assert_eq!(causes_first(&[Some(1), Some(2), None]), [2, 1, 0]);
    assert_eq!(causes_first(&[None, Some(2), None]), [2, 0, 1]);
}
