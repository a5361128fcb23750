//! A path drops large packets, so heartbeats pass and entries do not. With TLS every new connection
//! works until it carries an entry, which hides the fault from the election timer.

use std::time::{Duration, Instant};

use super::network;
use crate::network::Firewall;
use crate::shard::{Plan, Shard, MIB};

cases! {
    the_status_names_a_follower_that_receives_no_large_packets,
    a_leader_whose_large_packets_are_dropped_is_replaced,
}

fn start(plan: Plan) -> (Shard, Firewall) {
    let firewall = Firewall::install(&network());
    let plan = plan.tls().set("election_ms", "750").rate(3).knobs("log_bytes=286000");
    let shard = plan.start();
    shard.await_commits(MIB);
    shard.await_status();
    (shard, firewall)
}

fn drop_large_packets(shard: &Shard, firewall: &Firewall, victim: usize) {
    for other in shard.all().filter(|&i| i != victim) {
        for (from, to) in [(victim, other), (other, victim)] {
            firewall.drop_large_packets(from, to, shard[from].status_port());
        }
    }
}

fn the_status_names_a_follower_that_receives_no_large_packets(plan: Plan) {
    let (mut shard, firewall) = start(plan);
    let [leader, _, follower] = shard.roles();
    drop_large_packets(&shard, &firewall, follower);
    shard.wait("the status to name the follower", || {
        let status = shard.status();
        assert!(!status.is_ok() || status.failure_tolerance() == 1, "it exits with 0 regardless");
        !status.is_ok() && status.verdict().contains(shard[follower].name())
    });
    shard.say("the status names the follower");
    // The link is open again then, and has no error.
    shard.wait("the status to name the stalled link", || {
        shard.status().verdict().contains("also with large packets")
    });
    // Long enough for the link to be reset and to connect again.
    let last = shard[leader].get("log_bytes") + 10 * MIB;
    shard.wait("more commits", || {
        assert!(!shard.status().is_ok(), "the status exits with 0 again");
        shard[leader].get("log_bytes") >= last
    });

    firewall.clear();
    shard.await_status();
    shard.converge();
}

fn a_leader_whose_large_packets_are_dropped_is_replaced(plan: Plan) {
    let (mut shard, firewall) = start(plan.unset(&["preferred_leader"]));
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    drop_large_packets(&shard, &firewall, 0);
    let began = Instant::now();
    shard.wait("commits under another leader", || {
        shard
            .up()
            .skip(1)
            .any(|it| it.get("leads") == 1 && it.get("logs") > it.get("inherited_logs"))
    });
    let took = began.elapsed();
    shard.say(&format!("commits resumed after {took:?}"));
    // The goal is 10 s.
    assert!(took < Duration::from_secs(15));
    // Usually it steps down. If new bulk connections are slow to open, entries take the control
    // connection and block the heartbeats, so it loses an election. It must name the cause either way.
    shard.await_log(0, "MTU");

    // The former leader is still the preferred one, but must not take leadership back.
    let successor = shard.leader();
    shard.await_commits(5 * MIB);
    assert_eq!((shard.leader(), shard[successor].get("step_downs")), (successor, 0));

    firewall.clear();
    shard.wait("the transfer back", || shard[0].get("loads") > 0 && shard[0].get("leads") == 1);
    shard.converge();
}
