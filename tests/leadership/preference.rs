//! The process that the files or the host prefer as leader.

use std::collections::{BTreeMap, BTreeSet};

use harness::replicas::{Cluster, P0};
use mako_raft::ids::ProcessId;
use mako_raft::replica::output::{Gate, Leadership};

const FIRST: Leadership = Leadership::Gained { first: true };
const AGAIN: Leadership = Leadership::Gained { first: false };

#[test]
fn a_preferred_process_that_lost_nothing_is_given_leadership_again() {
    let mut cluster = Cluster::formed();
    cluster.cut(&[(0, 1), (0, 2)]);
    cluster.run_ms(1_500);
    let leader = cluster.successor();
    cluster.submit(leader, P0, &[b"executed by the other"]);
    cluster.mend(&[(0, 1), (0, 2)]);
    cluster.run_ms(3_000);
    assert_eq!(cluster.hosts[&0].told, [FIRST, Leadership::Lost, AGAIN]);
    assert_eq!(cluster.hosts[&leader].told, [AGAIN, Leadership::Lost]);
    assert_eq!(cluster.hosts.values().map(|host| host.lost).sum::<u32>(), 0);
    cluster.submit(0, P0, &[b"executed here"]);
    cluster.run_ms(100);
    (0..3).for_each(|process| {
        assert_eq!(cluster.texts(process), ["executed by the other", "executed here"])
    });
}

#[test]
fn a_run_that_lost_a_log_is_not_given_leadership_and_both_sides_say_why() {
    // The leader's last report of process 0 is from before the loss; what matters is when the next
    // one comes.
    for moment_ms in (0..60).step_by(10) {
        let mut cluster = Cluster::formed();
        cluster.run_ms(moment_ms);
        cluster.cut(&[(0, 1), (0, 2)]);
        cluster.submit(0, P0, &[b"reached nobody"]);
        cluster.run_ms(1_500);
        let leader = cluster.successor();
        cluster.submit(leader, P0, &[b"executed by the other"]);
        cluster.mend(&[(0, 1), (0, 2)]);
        cluster.run_ms(10_000);
        let other = &cluster.hosts[&leader];
        assert_eq!((&other.told[..], other.gate), (&[AGAIN][..], Gate::Open), "at {moment_ms} ms");
        assert!(
            other.warned("process 0 is the preferred leader, but it lost accepted logs") > 0,
            "{:?}",
            other.notices
        );
        let former = &cluster.hosts[&0];
        assert_eq!((&former.told[..], former.lost), (&[FIRST, Leadership::Lost][..], 1));
        assert_eq!(former.warned("does not lead until it restarts"), 1, "{:?}", former.notices);
        assert_eq!(cluster.texts(0), ["executed by the other"]);
    }
}

#[test]
fn a_new_leader_does_not_hold_its_submitters_for_a_preferred_process_that_is_out_of_reach() {
    let mut cluster = Cluster::formed();
    cluster.cut(&[(0, 1), (0, 2)]);
    let mut gates = BTreeSet::new();
    for _ in 0..500 {
        cluster.run_ms(10);
        gates.extend(cluster.hosts.values().skip(1).map(|host| format!("{:?}", host.gate)));
    }
    assert!(gates.contains("Open") && !gates.contains("Hold"), "{gates:?}");
}

#[test]
fn a_preference_for_nobody_leaves_leadership_where_it_is() {
    let mut cluster = Cluster::formed();
    // Asked of a follower, which forwards it.
    cluster.host(2).replica.set_preferred(None);
    cluster.run_ms(500);
    cluster.cut(&[(0, 1), (0, 2)]);
    cluster.run_ms(1_500);
    let leader = cluster.successor();
    cluster.mend(&[(0, 1), (0, 2)]);
    cluster.run_ms(5_000);
    assert_eq!(cluster.hosts[&leader].told, [AGAIN]);
    assert_eq!(cluster.hosts[&0].told, [FIRST, Leadership::Lost]);
}

/// As while the files change, one process at a time.
#[test]
fn two_processes_that_prefer_each_other_do_not_pass_leadership_on_and_on() {
    let mut cluster = Cluster { prefers: BTreeMap::from([(0, 1)]), ..Cluster::new() };
    (0..3).for_each(|process| cluster.start(process));
    cluster.run_ms(10_000);
    let gained = |process| {
        cluster.hosts[&process].told.iter().filter(|&&told| told != Leadership::Lost).count()
    };
    let (first, second) = (gained(0), gained(1));
    assert!(first > 0 && second > 0, "each prefers the other");
    assert!(first + second < 16, "{first} and {second} leaderships in ten seconds");
    cluster.run_ms(180_000);
    let gained = |process| {
        cluster.hosts[&process].told.iter().filter(|&&told| told != Leadership::Lost).count()
    };
    assert!(
        gained(0) + gained(1) < 40,
        "{} and {} leaderships in three minutes",
        gained(0),
        gained(1)
    );
}

#[test]
fn a_hand_over_to_a_process_that_is_not_connected_any_more_is_called_off_at_once() {
    let mut cluster = Cluster::formed();
    let term = cluster.hosts[&0].replica.status().term;
    // It is heard, and does not hear that it is to lead.
    cluster.cut.insert((0, 1));
    cluster.host(0).replica.set_preferred(Some(ProcessId(1)));
    for _ in 0..20 {
        if cluster.hosts[&0].gate.holds() {
            break;
        }
        cluster.run_ms(10);
    }
    assert_eq!(cluster.hosts[&0].gate, Gate::Hold { is_announced: true });
    cluster.host(0).replica.peer_down(ProcessId(1));
    cluster.run_ms(10);
    let host = &cluster.hosts[&0];
    assert_eq!((host.gate, host.replica.status().term), (Gate::Open, term));
}
