//! Each test expects a failure that the library still has. Its fix removes the test, and its entry in
//! `sim/plan/known.rs`.

use std::ops::Range;

use crate::sim::checks::core::{CORE_SERVES, MEMORY_IS_BOUNDED};
use crate::sim::checks::loss::LOSS_IS_NOT_HIDDEN;
use crate::sim::checks::promise::FAILS_OVER;
use crate::sim::plan::{Profile, Request};
use crate::sim::run::run;
use crate::sim::trace::Detail;

/// The first seed that fails with `known` must fail `check`, and must pass without `known`.
fn expect(known: &str, check: &str, profile: Profile, mut seeds: Range<u64>, names: (&str, &str)) {
    let violation = |seed, known| {
        let request = Request::new(seed, profile).tuned(&format!("{known},{}", names.0), names.1);
        run(request, Detail::Nothing).violation
    };
    let found = seeds.find_map(|seed| Some((seed, violation(seed, known)?)));
    let (seed, found) = found.unwrap_or_else(|| panic!("no seed fails with {known}"));
    println!("{known}: seed {seed}, {found}");
    assert_eq!((found.check, violation(seed, "")), (check, None), "seed {seed}: {found}");
}

#[test]
fn t1_the_status_ignores_a_broken_link_between_followers() {
    let names = ("cut", "lasting-faults,cluster,learners,heavy-load");
    expect("T1", FAILS_OVER, Profile::Promise, 10..300, names);
}

#[test]
fn t2_the_status_ignores_a_broken_link_to_another_shard() {
    let names = ("take-away,between-shards", "lasting-faults,planned");
    expect("T2", FAILS_OVER, Profile::Cluster, 113..600, names);
}

#[test]
fn t3_the_status_ignores_the_backlog_after_a_burst() {
    let names = ("watermark", "lasting-faults,cluster,small-log,small-buffers");
    expect("T3", FAILS_OVER, Profile::Promise, 23..300, names);
}

#[test]
fn t4_a_broken_link_between_two_leaders_stops_the_cluster() {
    let names = ("lasting-faults,between-shards", "take-away,planned");
    expect("T4", CORE_SERVES, Profile::Cluster, 0..100, names);
}

#[test]
fn t6_leadership_keeps_returning_to_a_machine_that_loses_large_frames() {
    let names = ("large-frames,preferred,long-logs", "cluster,take-away,heavy-load,learners");
    expect("T6", CORE_SERVES, Profile::Sick, 16..300, names);
}

#[test]
fn t8_nothing_executes_beside_a_drained_replica_with_the_last_database() {
    let names = ("drain,watermark", "snapshots,cluster,take-away,undo,learners");
    expect("T8", CORE_SERVES, Profile::Sick, 2..100, names);
}

#[test]
fn h1_a_replica_that_contradicts_a_restored_majority_is_not_reported() {
    let names = ("roll-back,snapshots,small-log", "cluster,lasting-faults,take-away,heavy-load");
    expect("H1", LOSS_IS_NOT_HIDDEN, Profile::OldCopy, 0..100, names);
}

#[test]
fn h3_a_shard_that_returns_quickly_from_old_copies_joins_the_running_epoch() {
    let names = ("roll-back,disks", "planned,mixed-disks,take-away,lasting-faults");
    expect("H3", LOSS_IS_NOT_HIDDEN, Profile::Cluster, 0..100, names);
}

#[test]
fn m1_a_follower_without_a_disk_exceeds_its_memory_under_a_leader_with_one() {
    let with = "large-frames,heavy-load,disks,mixed-disks,small-log,snapshots";
    expect("M1", MEMORY_IS_BOUNDED, Profile::Sick, 3..100, (with, "cluster,take-away,watermark"));
}
