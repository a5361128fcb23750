//! The hosts submit more than a link between regions can carry, so the window is always full.

use std::thread::sleep;
use std::time::Duration;

use mako_raft::shard::report::DatabaseState;

use super::{network, LeaderWatch};
use crate::shard::{Plan, Storage, MIB};

cases! {
    a_transfer_with_pause_refuses_nothing_on_a_saturated_link,
    logs_on_disk_are_compacted_on_a_saturated_link,
    overload_on_a_lossy_link_keeps_the_leader,
    tls_is_rotated_on_a_saturated_link_without_an_election,
    the_status_shows_a_compressed_link_and_what_limits_it,
}

/// Logs of the size that Mako writes, as fast as they are accepted.
fn saturating(plan: Plan) -> Plan {
    plan.set("log_memory_bytes", "128MiB").knobs("log_bytes=286000").rate(1_000_000)
}

fn a_transfer_with_pause_refuses_nothing_on_a_saturated_link(plan: Plan) {
    network().set_links(50, 0);
    let plan = saturating(plan).storage(Storage::Memory).partitions(24).set("queue_bytes", "4MiB");
    let mut shard = plan.unset(&["on_step_down"]).knobs("pause=1").start();
    let [first, second, _] = shard.roles();
    for (from, to) in [(first, second), (second, first)] {
        shard.await_commits(96 * MIB);
        shard.say(&format!("transferring leadership to {}", shard[to].name()));
        shard.transfer(to);
        shard.say("transferred");
        shard.await_state(from, DatabaseState::Clean);
    }
    shard.await_commits(MIB);
    shard.converge();
    assert_eq!(["refused", "lost", "loads"].map(|field| shard.total(field)), [0; 3]);
}

fn logs_on_disk_are_compacted_on_a_saturated_link(plan: Plan) {
    network().set_links(50, 0);
    let plan = saturating(plan).set("log_disk_bytes", "16MiB").set("queue_bytes", "16MiB");
    let mut shard = plan.set("log_memory_bytes", "64MiB").start();
    shard.await_commits(32 * MIB);
    for _ in 0..2 {
        shard.await_compaction();
        let committed = shard[shard.leader()].get("log_bytes") / MIB;
        shard.say(&format!("all replicas have compacted; {committed} MiB are committed"));
    }
    shard.converge();
    assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
}

fn overload_on_a_lossy_link_keeps_the_leader(plan: Plan) {
    let network = network();
    network.set_links(80, 0);
    let plan = saturating(plan).storage(Storage::Memory).set("queue_bytes", "8MiB");
    let mut shard = plan.unset(&["election_ms"]).start();
    let leader = shard.leader();
    let term = shard[leader].part(|it| it.replica).term;
    let watch = LeaderWatch::begin(&shard);
    network.set_links(80, 1);
    let before = shard[leader].get("log_bytes");
    sleep(Duration::from_secs(8));
    let committed = shard[leader].get("log_bytes") - before;
    shard.say(&format!("{} MiB committed in 8 s", committed / MIB));

    // Without loss, the queues drain sooner.
    network.set_links(80, 0);
    shard.await_commits(MIB);
    watch.end(&shard);
    assert_eq!(shard[leader].part(|it| it.replica).term, term, "there was an election");
    assert!(committed > 0, "nothing was committed while packets were lost");
    shard.converge();
}

fn the_status_shows_a_compressed_link_and_what_limits_it(plan: Plan) {
    network().set_links(50, 0);
    let plan = saturating(plan).storage(Storage::Memory).set("queue_bytes", "8MiB");
    let mut shard = plan.set("compression", "lz4").unset(&["election_ms"]).start();
    shard.await_commits(64 * MIB);
    let [leader, follower, _] = shard.roles();
    let link = shard.wait_for("the rate of a link", || {
        let link = shard[leader].report().processes.into_iter().next()?.link?;
        (link.bytes_per_second > 0).then_some(link)
    });
    assert!(link.round_trip_seconds >= 0.05 && link.connections >= 3, "{link:?}");
    assert!(link.sent_bytes * 10 < shard[leader].get("log_bytes"), "{link:?}");

    shard.say("blocking the log callbacks of a follower");
    shard[follower].tell("hold_apply=1");
    let name = shard[follower].name();
    let limit =
        format!("mako_raft_peer_limited_by{{to=\"{name}\",limit=\"follower_callbacks\"}} 1");
    let metrics = shard.wait_for("the limit", || {
        shard[leader].page("/metrics").filter(|metrics| metrics.contains(&limit))
    });
    shard[follower].tell("hold_apply=0");
    let value = |name: &str| {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|value| value.trim().parse::<f64>().ok()).expect(name)
    };
    assert!(value("mako_raft_election_timeout_seconds") >= 0.5);
    assert!(value(&format!("mako_raft_peer_round_trip_seconds{{to=\"{name}\"}}")) >= 0.05);
    shard.converge();
}

fn tls_is_rotated_on_a_saturated_link_without_an_election(plan: Plan) {
    network().set_links(50, 0);
    let plan = saturating(plan).set("queue_bytes", "4MiB").unset(&["election_ms"]);
    crate::cases::snapshots::tls::rotating_certificates_and_their_ca_causes_no_election(plan);
}
