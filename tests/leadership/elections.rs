//! Who is elected, when, and what becomes of logs that were accepted before.

use std::assert_matches;

use harness::cluster::{assert_same_streams, end_all, numbered, wait_for_a_leader, Node, Shard};
use harness::replicas::{Cluster, Host, P0, P1};
use mako_raft::helper::host::CallbackRole;
use mako_raft::ids::{ProcessId, Time};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Gate, Leadership};
use mako_raft::replica::{wire, Timing};
use mako_raft::runtime::{Refusal, Waited};
use mako_raft::types::snapshot::{HostKind, HostProfile};
use raft::eraftpb::MessageType;

const FIRST: Leadership = Leadership::Gained { first: true };

#[test]
fn the_designated_process_leads_within_half_a_second_and_every_log_reaches_everyone_in_order() {
    let mut cluster = Cluster::formed();
    cluster.submit(0, P0, &[b"a", b"", b"c"]);
    cluster.submit(0, P1, &[b"x"]);
    cluster.run_ms(100);
    for process in 0..3 {
        let streams = cluster.streams(process);
        assert_eq!(streams[&P0], [(1, b"a".to_vec()), (2, vec![]), (3, b"c".to_vec())]);
        assert_eq!(streams[&P1], [(1, b"x".to_vec())]);
        assert!(cluster.hosts[&process].delivered[&P0]
            .iter()
            .all(|d| d.executed_here == (process == 0)));
    }
}

#[test]
fn a_suspended_leader_keeps_logs_and_goes_on_with_them_without_an_announcement() {
    let mut cluster = Cluster::formed();
    cluster.cut(&[(0, 1), (0, 2), (1, 2)]);
    // With this in its log alone, nobody else can be elected.
    cluster.submit(0, P0, &[b"proposed"]);
    cluster.run_ms(1_500);
    assert_eq!(
        (cluster.hosts[&0].gate, cluster.hosts[&0].replica.status().role),
        (Gate::Suspended, "suspended")
    );
    cluster.submit(0, P0, &[b"kept"]);
    cluster.run_ms(1_000);
    assert_eq!(cluster.hosts[&0].lost, 0);
    cluster.mend(&[(0, 1), (0, 2)]);
    cluster.run_ms(2_500);
    assert_eq!(cluster.hosts[&0].gate, Gate::Open);
    (0..3).for_each(|process| assert_eq!(cluster.texts(process), ["proposed", "kept"]));
    assert_eq!((&cluster.hosts[&0].told[..], cluster.hosts[&0].lost), (&[FIRST][..], 0));
}

#[test]
fn another_leadership_loses_what_was_not_proposed_and_the_log_decides_the_rest() {
    let mut cluster = Cluster::formed();
    // Reaches 1, which can't say so.
    cluster.cut.extend([(1, 0), (2, 0), (0, 2)]);
    cluster.submit(0, P0, &[b"reached one other"]);
    cluster.settle();
    cluster.cut(&[(0, 1), (0, 2)]);
    cluster.submit(0, P0, &[b"reached nobody"]);
    cluster.run_ms(1_500);
    cluster.submit(0, P0, &[b"never proposed"]);
    assert_eq!(
        (cluster.successor(), cluster.hosts[&0].lost),
        (1, 0),
        "another leads, and 0 can't know it"
    );
    cluster.mend(&[(0, 1), (0, 2)]);
    cluster.run_ms(500);
    assert_eq!(cluster.hosts[&0].told, [FIRST, Leadership::Lost]);
    assert_eq!(cluster.hosts[&0].lost, 2);
    (0..3).for_each(|process| assert_eq!(cluster.texts(process), ["reached one other"]));
    assert!(
        cluster.hosts[&0].delivered[&P0][0].executed_here
            && !cluster.hosts[&1].delivered[&P0][0].executed_here,
        "0 executed it"
    );
    assert_eq!(cluster.hosts[&0].replica.undecided_logs(), 0);
}

#[test]
fn a_process_that_asks_for_leadership_as_it_learns_of_its_loss_takes_no_log_into_the_next_one() {
    let mut cluster = Cluster::formed();
    // A host that executes first would not lead again.
    let profile = HostProfile { kind: HostKind::AfterCommit, ..HostProfile::default() };
    cluster.host(0).replica.set_host_profile(profile);
    cluster.cut(&[(0, 1), (0, 2)]);
    cluster.run_ms(2_000);
    assert_eq!(cluster.hosts[&0].gate, Gate::Suspended, "suspended");
    let successor = cluster.successor();
    cluster.submit(0, P0, &[b"of the former leadership"]);
    cluster.host(0).accept(P0, &[b"of the former leadership, too"]);
    while cluster.queue.iter().filter(|(_, to, _)| *to == 0).count() < 5 {
        cluster.now = cluster.now.plus_millis(10);
        let now = cluster.now;
        cluster.host(successor).replica.tick(now);
        cluster.advance(successor);
    }
    // In one turn: the successor's heartbeats, then the host's wish.
    let frames: Vec<_> = cluster.queue.drain(..).filter(|(_, to, _)| *to == 0).collect();
    let host = cluster.host(0);
    for (from, _, frame) in frames {
        host.replica.receive(ProcessId(from), wire::decode(frame).unwrap().1);
    }
    host.replica.seek_leadership().expect("it votes");
    cluster.advance(0);
    cluster.advance(0);
    let host = &cluster.hosts[&0];
    assert_eq!((host.gate, host.told.last(), host.lost), (Gate::Queue, Some(&Leadership::Lost), 2));
    cluster.submit(0, P0, &[b"for the leadership that was asked for"]);
    cluster.advance(0);
    let host = &cluster.hosts[&0];
    assert_eq!((host.lost, host.replica.undecided_logs()), (2, 1));
}

#[test]
fn a_quiet_shard_wakes_for_heartbeats_only_and_campaigns_no_later_for_it() {
    let mut cluster = Cluster::formed();
    cluster.submit(0, P0, &[b"one"]);
    // The standings tell the peers first about the new entry, and then about its commit.
    cluster.run_ms(1_500);
    let term = cluster.hosts[&0].replica.status().term;
    let woken = cluster.run_asleep_ms(10_000);
    let heartbeats = 10_000 / Timing::default().heartbeat_ms;
    assert!((heartbeats - 1..=heartbeats + 1).contains(&woken[&0]), "the leader: {woken:?}");
    // Each follower also sends a standing twice a second, and receives that of the other.
    let standings = 2 * 20;
    assert!(
        (1..3).all(|p| woken.get(&p).is_none_or(|&n| n <= heartbeats + standings)),
        "the followers: {woken:?}"
    );
    assert_eq!(cluster.hosts[&0].replica.status().term, term, "nobody missed a heartbeat");
    assert_eq!(cluster.hosts[&0].gate, Gate::Open);

    cluster.submit(0, P0, &[b"two"]);
    assert_eq!(cluster.hosts[&0].replica.ticks_until_due(), 1, "something happens");
    cluster.run_asleep_ms(5_000);
    (0..3).for_each(|p| assert_eq!(cluster.streams(p)[&P0].len(), 2));
    assert!((0..3).all(|p| cluster.hosts[&p].replica.ticks_until_due() > 1), "quiet again");

    // It falls silent, and nobody hears that it is gone.
    let silent = cluster.hosts.remove(&0).unwrap();
    let least = Timing::default().election_ms - Timing::default().heartbeat_ms;
    cluster.run_asleep_ms(least - 20);
    assert!((1..3).all(|p| cluster.hosts[&p].replica.status().term == term), "too early");
    cluster.run_asleep_ms(2 * Timing::default().election_ms - least + 20);
    assert!((1..3).any(|p| cluster.hosts[&p].replica.status().term > term), "too late");
    drop(silent);
}

fn has(sent: &[(ProcessId, PeerMessage)], kind: MessageType) -> bool {
    sent.iter().any(|(_, message)| match message {
        PeerMessage::Raft(_, message) => message.get_msg_type() == kind,
        _ => false,
    })
}

/// Ticks without a leader's word until `host` campaigns, and what it sends then.
fn until_it_campaigns(host: &mut Host, mut now: Time) -> (u64, Vec<(ProcessId, PeerMessage)>) {
    for ticks in 1..100 {
        now = now.plus_millis(10);
        host.replica.tick(now);
        let sent = host.turn();
        if has(&sent, MessageType::MsgRequestPreVote) {
            return (ticks, sent);
        }
    }
    panic!("it does not campaign");
}

/// A loop that wakes late finds its tick and another's campaign at once.
#[test]
fn a_replica_that_is_due_to_campaign_first_reads_what_has_arrived() {
    let mut twin = Cluster::formed();
    let now = twin.now;
    let due = until_it_campaigns(twin.host(2), now).0;
    let mut cluster = Cluster::formed();
    let asked = until_it_campaigns(cluster.host(1), now).1;
    let at = |tick: u64| now.plus_millis(10 * tick);
    let host = cluster.host(2);
    for tick in 1..due {
        host.replica.tick(at(tick));
        assert!(!has(&host.turn(), MessageType::MsgRequestPreVote));
    }
    host.replica.tick(at(due));
    for (_, message) in asked.into_iter().filter(|(to, _)| *to == ProcessId(2)) {
        host.replica.receive(ProcessId(1), message);
    }
    let answer = host.turn();
    assert!(has(&answer, MessageType::MsgRequestPreVoteResponse));
    assert!(!has(&answer, MessageType::MsgRequestPreVote));
}

#[test]
fn logs_submitted_at_once_are_queued_on_the_designated_process_and_refused_elsewhere() {
    let shard = Shard::new(3, 1);
    let designated = shard.start(0);
    assert_eq!(designated.submit(0, b"early"), 1);
    let others = [shard.start(1), shard.start(2)];
    assert_matches!(others[0].port(0).submit(b"no"), Err(Refusal::NotLeader(_)));
    assert_eq!(designated.witness.wait_delivered(0, 1)[0].log, b"early");
    others.into_iter().for_each(Node::end);
    designated.end();
}

#[test]
fn when_the_leader_dies_another_process_leads_and_replays_what_the_dead_one_executed() {
    let shard = Shard::new(3, 2);
    let mut nodes = shard.start_all();
    nodes[0].wait_gained_with(3);
    (0..500).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
    assert_eq!(nodes[0].port(0).wait_idle(), Waited::Settled);
    nodes.remove(0).kill();
    let successor = wait_for_a_leader(&nodes);
    assert_eq!(
        nodes[successor].witness.wait_delivered(0, 500).len(),
        500,
        "announced after all earlier logs"
    );
    (500..600).for_each(|n| assert!(nodes[successor].submit(0, &numbered(0, n)) > 0));
    assert_same_streams(&nodes, 1, 600);
    let seen = nodes[successor].witness.wait_delivered(0, 600);
    assert!(seen[..500].iter().all(|seen| seen.role == CallbackRole::Follower));
    assert!(seen[500..].iter().all(|seen| seen.role == CallbackRole::Leader));
    assert!(nodes[1 - successor].witness.codes().is_empty(), "one that never led is not called");
    nodes.into_iter().for_each(|node| drop(node.runtime.shutdown()));
}

#[test]
fn a_follower_names_the_leader_when_it_refuses() {
    let nodes = Shard::new(3, 1).start_all();
    nodes[0].wait_gained();
    nodes[0].submit(0, b"first");
    nodes[1].witness.wait_delivered(0, 1);
    assert_eq!(nodes[1].port(0).submit(b"no"), Err(Refusal::NotLeader(Some(ProcessId(0)))));
    assert_eq!(nodes[1].port(0).leader(), Some(ProcessId(0)));
    let counters = nodes[1].port(0).counters();
    assert_eq!((counters.submitted, counters.accepted, counters.refused), (1, 0, 1));
    end_all(nodes);
}
