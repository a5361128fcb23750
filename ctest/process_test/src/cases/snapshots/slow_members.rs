//! A follower's log callbacks are slow or hang, while its process still answers heartbeats.

use std::time::{Duration, Instant};

use mako_raft::shard::report::{Health, Role, WaitsFor};

use crate::shard::{Plan, MIB};

cases! {
    a_shard_with_slow_callbacks_that_keep_up_is_never_degraded,
    an_elected_replica_with_a_hung_callback_passes_leadership_on,
    the_log_on_disk_is_not_retained_for_a_hung_follower,
    a_follower_without_credit_is_sent_no_entries,
}

fn a_shard_with_slow_callbacks_that_keep_up_is_never_degraded(plan: Plan) {
    // Each replay takes most of an election timeout, and ends before the next log arrives.
    let plan = plan.set("election_ms", "800").knobs("log_bytes=100 apply_ms=600");
    let mut shard = plan.partitions(1).rate(1).start();
    let leader = shard.leader();
    shard.await_status();
    let last = shard[leader].get("logs") + 5;
    let mut samples = 0;
    while shard[leader].get("logs") < last {
        let status = shard[leader].report();
        assert_eq!(status.health, Health::Healthy, "sample {samples}: {:?}", status.problems);
        if samples % 10 == 0 {
            let status = shard.status();
            assert!(status.is_ok(), "sample {samples}: {}", status.verdict());
        }
        samples += 1;
        // Evenly, so that the samples fall into every phase of a log's replay.
        std::thread::sleep(Duration::from_millis(10));
    }
    shard.converge();
}

fn an_elected_replica_with_a_hung_callback_passes_leadership_on(plan: Plan) {
    let plan = plan.set("election_ms", "1000").rate(20).knobs("log_bytes=100");
    let mut shard = plan.start();
    let [leader, hung, healthy] = shard.roles();
    shard.await_commits(1_000);
    // The hung replica gets the longer Raft log, so only it can win the election.
    shard[hung].tell("hold_apply=1");
    shard[healthy].kill();
    shard.await_commits(3_000);
    let committed = shard[leader].get("logs");
    shard[leader].kill();
    shard.start(healthy);

    shard.wait("the election", || {
        shard[hung].report().role() == Some(Role::Leader) || shard[healthy].get("leads") == 1
    });
    let elected = Instant::now();
    assert_eq!(shard.leader(), healthy);
    let took = elected.elapsed();
    shard.say(&format!("a healthy replica leads {took:?} after the election"));
    // The goal is 5 s.
    assert!(took < Duration::from_secs(10));
    assert!(shard[healthy].get("inherited_logs") >= committed, "committed logs were lost");
    shard.await_commits(1_000);
    shard[hung].tell("hold_apply=0");
    shard.converge();
}

fn the_log_on_disk_is_not_retained_for_a_hung_follower(plan: Plan) {
    let mut shard = plan.set("slow_member_ms", "1000").start_compacted();
    let [leader, healthy, hung] = shard.roles();
    shard[hung].tell("hold_apply=1");
    shard.await_commits(48 * MIB);
    // A lagging disk postpones checkpoints, so a light load continues.
    shard.tell_all("rate=40");
    shard
        .wait("small logs", || [leader, healthy].iter().all(|&i| shard[i].disk_bytes() < 24 * MIB));
    let problem = format!("{} has a callback that does not return", shard[hung].name());
    shard.wait("the status to name the follower", || shard.status().verdict().contains(&problem));
    assert!(!shard.status().is_ok());

    shard[hung].tell("hold_apply=0");
    shard.converge();
    shard.await_status();
}

fn a_follower_without_credit_is_sent_no_entries(plan: Plan) {
    // Each read barrier costs a round of heartbeats. This host has no barriers, so it uses a short
    // interval instead.
    let plan = plan.set("tick_ms", "2").set("heartbeat_ms", "2");
    let plan = plan.set("log_memory_bytes", "2MiB").unset(&["log_disk_bytes"]);
    let mut shard = plan.start();
    let [leader, _, hung] = shard.roles();
    shard[hung].tell("hold_apply=1");
    shard.wait("a backlog", || {
        shard[hung].report().replica.is_some_and(|it| it.waits_for == WaitsFor::Callbacks)
    });
    shard.await_commits(2 * MIB);
    shard.stop_load();
    shard.wait("an idle leader", || shard[leader].get("running") == 0);

    // The leader takes a second without acknowledgements for a loss, so this is well over that.
    let before = shard[hung].part(|it| it.network).received_bytes;
    std::thread::sleep(Duration::from_secs(3));
    let received = shard[hung].part(|it| it.network).received_bytes - before;
    shard.say(&format!("the follower has received {received} bytes in 3 s"));
    assert!(received < 4 * MIB);
    shard[hung].tell("hold_apply=0");
    shard.converge();
}
