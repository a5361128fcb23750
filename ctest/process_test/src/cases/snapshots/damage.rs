//! Damaged snapshot files are detected and replaced, and the host's claims are checked.

use std::fs;
use std::path::PathBuf;

use mako_raft::shard::report::DatabaseState;

use crate::shard::{Plan, Replica, Shard, MIB};

cases! {
    a_zeroed_truncated_or_missing_snapshot_is_replaced_without_new_logs,
    log_verify_names_a_snapshot_with_a_flipped_bit,
    a_shorter_log_leads_if_the_longer_one_has_a_damaged_snapshot,
    a_persisted_slot_past_the_end_of_the_log_is_an_error,
}

const MAKO_RAFT_INVALID: u64 = 1;

/// Changes every file that holds the host's bytes.
fn damage(replica: &Replica, change: fn(&mut Vec<u8>)) -> Vec<PathBuf> {
    let mut files = replica.files("state-");
    files.retain(|file| file.metadata().unwrap().len() > 50_000);
    assert!(!files.is_empty(), "{} has no snapshot", replica.name());
    for file in &files {
        let mut bytes = fs::read(file).unwrap();
        change(&mut bytes);
        fs::write(file, bytes).unwrap();
    }
    files
}

fn flip_a_bit(replica: &Replica) -> Vec<PathBuf> {
    damage(replica, |bytes| bytes[40_000] ^= 4)
}

#[track_caller]
fn verify(shard: &Shard, i: usize, expected: i32) -> String {
    shard.tool(i, &format!("log verify {}.data", shard[i].name()), expected)
}

fn a_zeroed_truncated_or_missing_snapshot_is_replaced_without_new_logs(plan: Plan) {
    let mut shard = plan.knobs("c_api=1").start_compacted();
    let logs = shard.converge();
    let [_, _, victim] = shard.roles();
    let faults: [fn(&Replica); 3] = [
        |replica| drop(damage(replica, |bytes| bytes[..512].fill(0))),
        |replica| drop(damage(replica, |bytes| bytes.truncate(bytes.len() / 2))),
        |replica| replica.files("state-").iter().for_each(|file| fs::remove_file(file).unwrap()),
    ];
    shard[victim].kill();
    for fault in faults {
        fault(&shard[victim]);
        shard.start(victim);
        assert_eq!(shard.converge(), logs);
        assert!(shard[victim].part(|it| it.snapshot).counters.fetches > 0);
        shard[victim].kill();
        verify(&shard, victim, 0);
    }
}

fn log_verify_names_a_snapshot_with_a_flipped_bit(plan: Plan) {
    let mut shard = plan.start_compacted();
    shard.converge();
    shard[2].shut_down();
    verify(&shard, 2, 0);
    let files = flip_a_bit(&shard[2]);
    let report = verify(&shard, 2, 1);
    let is_named = |file: &PathBuf| report.contains(file.file_name().unwrap().to_str().unwrap());
    assert!(files.iter().any(is_named), "{report}");
}

fn a_shorter_log_leads_if_the_longer_one_has_a_damaged_snapshot(plan: Plan) {
    let mut shard = plan.set("election_ms", "1000").start_compacted();
    let [leader, longer, shorter] = shard.roles();
    shard.converge();
    shard[shorter].kill();
    // Tiny logs, so that the entries which the shorter log lacks are not compacted.
    shard[leader].tell("log_bytes=100 rate=100");
    shard.await_commits(3_000);
    let logs = shard.converge();
    shard[longer].kill();
    shard[leader].kill();

    flip_a_bit(&shard[longer]);
    shard.start_with(longer, "hold_load=1");
    shard.start(shorter);
    assert_eq!(shard.leader(), shorter);
    assert_eq!(shard[shorter].get("logs"), logs);
    shard[longer].tell("hold_load=0");
    assert_eq!(shard.converge(), logs);
}

fn a_persisted_slot_past_the_end_of_the_log_is_an_error(plan: Plan) {
    let mut shard = plan.knobs("parts=0").start();
    shard.await_commits(MIB);
    let past_the_end = shard.converge() + 500;
    let [leader, _, follower] = shard.roles();
    let set = |slot| shard[leader].tell(&format!("set_persisted={slot}"))["last_status"].clone();
    assert_eq!(set(past_the_end), MAKO_RAFT_INVALID);
    assert_eq!(set(1), 0);

    shard[follower].kill();
    shard.start_with(follower, &format!("persisted={past_the_end}"));
    shard.await_log(follower, "mako_raft_set_persisted");
    shard.await_state(follower, DatabaseState::Missing);

    // The claim stays wrong when the log has grown past that slot.
    shard[leader].tell("log_bytes=100 rate=5000");
    shard.wait("more logs", || shard[leader].get("logs") > 6 * past_the_end);
    assert_eq!(["complete", "logs"].map(|field| shard[follower].get(field)), [0; 2]);
}
