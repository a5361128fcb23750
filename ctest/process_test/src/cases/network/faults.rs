//! NATs, firewalls and name servers disturb the connections between processes that are alive.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{network, LeaderWatch};
use crate::network::{Connection, Firewall, Network, Verdict};
use crate::shard::{Plan, Shard, Storage, MIB};

cases! {
    commits_resume_after_connections_are_dropped,
    commits_resume_after_control_and_bulk_connections_are_dropped,
    commits_resume_after_only_bulk_connections_are_dropped,
    a_follower_behind_resets_keeps_its_database,
    a_killed_follower_does_not_stall_commits,
    resets_do_not_depose_a_leader_without_fast_failover,
    a_process_rejoins_from_a_new_address,
}

/// The goal is 2 s. This bound allows for a busy machine, and rules out a timeout of 5 s.
const PROMPT_MS: u64 = 3_500;

/// A NAT has lost its table: existing connections are silent, and new ones work.
fn commits_resume_after_connections_are_dropped(plan: Plan) {
    let network = network();
    let firewall = Firewall::install(&network);
    let mut shard = plan.storage(Storage::Memory).unset(&["election_ms"]).start();
    shard.await_commits(MIB);
    let gap = drop_and_resume(&mut shard, &firewall, &connections(&network), 8 * MIB);
    assert!(gap < PROMPT_MS, "commits stalled for {gap} ms");
}

fn commits_resume_after_control_and_bulk_connections_are_dropped(plan: Plan) {
    let network = network();
    let firewall = Firewall::install(&network);
    let (mut shard, _) = start_with_bulk_connections(plan, &network);
    let gap = drop_and_resume(&mut shard, &firewall, &connections(&network), 32 * MIB);
    assert!(gap < PROMPT_MS, "commits stalled for {gap} ms");
}

/// Heartbeats still arrive, so only the missing entries reveal the fault.
fn commits_resume_after_only_bulk_connections_are_dropped(plan: Plan) {
    let network = network();
    let firewall = Firewall::install(&network);
    let (mut shard, control) = start_with_bulk_connections(plan, &network);
    let mut bulk = connections(&network);
    assert!(control.iter().all(|it| bulk.contains(it)), "a link was reset without a fault");
    bulk.retain(|connection| !control.contains(connection));
    let gap = drop_and_resume(&mut shard, &firewall, &bulk, 32 * MIB);
    assert!(gap < 10_000, "commits stalled for {gap} ms");
}

/// Every connection between two hosts, once.
fn connections(network: &Network) -> Vec<Connection> {
    let ends = (0..3).flat_map(|i| network.host(i).connections());
    ends.filter(|end| end.local < end.remote).collect()
}

/// Starts 43 MB/s of large logs on 50 ms links. Also returns the control connections.
fn start_with_bulk_connections(plan: Plan, network: &Network) -> (Shard, Vec<Connection>) {
    let plan = plan.storage(Storage::Memory).unset(&["election_ms"]);
    let plan = plan.set("log_memory_bytes", "64MiB").set("queue_bytes", "8MiB");
    // Links without a delay have no bulk connections.
    let shard = plan.rate(50).knobs("log_bytes=100").start();
    let control = shard.wait_for("one connection for each pair of replicas", || {
        Some(connections(network)).filter(|all| all.len() == 3)
    });
    network.set_links(50, 0);
    shard.wait("a bulk connection in each direction", || connections(network).len() >= 9);
    shard.tell_all("log_bytes=286000");
    shard.await_commits(32 * MIB);
    (shard, control)
}

/// Waits for `bytes` to commit, which must be more than the queues hold. Returns the longest gap.
#[track_caller]
fn drop_and_resume(
    shard: &mut Shard,
    firewall: &Firewall,
    which: &[Connection],
    bytes: u64,
) -> u64 {
    let watch = LeaderWatch::begin(shard);
    firewall.drop_connections(which);
    shard.say(&format!("dropping all packets of {} connections", which.len()));
    shard.await_commits(bytes);
    let gap = watch.end(shard);
    shard.converge();
    gap
}

/// At 20 MB/s, the log in memory turns over in 0.4 s.
fn small_log(plan: Plan) -> Plan {
    plan.storage(Storage::Memory).set("log_memory_bytes", "8MiB").rate(407)
}

fn a_follower_behind_resets_keeps_its_database(plan: Plan) {
    let firewall = Firewall::install(&network());
    // On a busy machine, the follower can take longer than the default to catch up.
    let mut shard = small_log(plan).set("slow_member_ms", "20000").start();
    shard.await_commits(8 * MIB);
    let [leader, _, follower] = shard.roles();
    let watch = LeaderWatch::begin(&shard);
    firewall.isolate(follower, Verdict::Reset, Duration::from_millis(1_500));
    let committed = shard[leader].get("log_bytes");
    let lag = committed.saturating_sub(shard[follower].get("log_bytes"));
    shard.say(&format!("the resets have ended; the follower is {} MiB behind", lag / MIB));
    shard.wait("the follower to catch up", || {
        assert_eq!(shard[follower].get("complete"), 1, "the follower became a witness");
        shard[follower].get("log_bytes") > committed + 8 * MIB
    });
    watch.end(&shard);
    shard.converge();
    assert_eq!(shard.total("loads"), 0, "the follower had to load a snapshot");
}

/// To the leader, this looks the same as the resets above.
fn a_killed_follower_does_not_stall_commits(plan: Plan) {
    let mut shard = small_log(plan).set("slow_member_ms", "5000").start();
    shard.await_commits(8 * MIB);
    let [_, _, follower] = shard.roles();
    let watch = LeaderWatch::begin(&shard);
    shard[follower].kill();
    // Until the leader has stopped keeping entries for the follower.
    sleep(Duration::from_millis(5_000));
    shard.await_commits(16 * MIB);
    let gap = watch.end(&shard);
    assert!(gap < PROMPT_MS, "commits stalled for {gap} ms");
    shard.start(follower);
    shard.converge();
}

fn resets_do_not_depose_a_leader_without_fast_failover(plan: Plan) {
    let firewall = Firewall::install(&network());
    let plan = plan.set("fast_failover", "false").set("election_ms", "4000");
    let mut shard = plan.storage(Storage::Memory).set("log_memory_bytes", "64MiB").start();
    shard.await_commits(MIB);
    let leader = shard.leader();
    let term = shard[leader].part(|it| it.replica).term;
    for verdict in [Verdict::Drop, Verdict::Reset] {
        shard.say(&format!("{verdict:?}: isolating the leader for 500 ms"));
        let watch = LeaderWatch::begin(&shard);
        firewall.isolate(leader, verdict, Duration::from_millis(500));
        shard.await_commits(8 * MIB);
        watch.end(&shard);
        assert_eq!(shard[leader].part(|it| it.replica).term, term, "there was an election");
    }
    shard.converge();
}

fn a_process_rejoins_from_a_new_address(plan: Plan) {
    let network = network();
    network.publish_names([0; 3]);
    // The logs are large enough that the process needs no snapshot.
    let plan = plan.set("log_memory_bytes", "64MiB").set("log_disk_bytes", "64MiB");
    let mut shard = plan.host_names().rate(20).knobs("pause=1").start();
    // The first process dials nobody, so the others have to find it.
    let (moved, leader) = (0, 2);
    shard.transfer(leader);
    // The second move follows a lookup closely, so the stale address is as fresh as it can be.
    for subnet in 1..=2 {
        shard[moved].kill();
        network.move_host(moved, subnet - 1, subnet);
        network.publish_names([subnet, 0, 0]);
        shard[moved].set_address(Network::address(moved, subnet));
        let logs = shard[leader].get("logs");
        shard.start(moved);
        let restarted = Instant::now();
        shard.wait("the process to rejoin", || {
            shard[moved].report().replica.is_some_and(|it| it.connected.len() == 2)
                && shard[moved].get("logs") > logs
        });
        let took = restarted.elapsed();
        shard.say(&format!("rejoined after {} ms", took.as_millis()));
        assert!(took < Duration::from_millis(PROMPT_MS), "rejoining took {took:?}");
    }
    shard.converge();
}
