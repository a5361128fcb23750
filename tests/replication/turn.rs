//! The order of a turn. The harness treats an accepted log like one whose compression never ends.

use harness::replicas::{config, Cluster, Host, P0};
use mako_raft::ids::RunId;
use mako_raft::replica::output::Gate;
use mako_raft::types::snapshot::{Job, SnapshotEvent};

fn is_submitted(host: &mut Host) -> bool {
    host.accept(P0, &[b"log"]);
    host.turn();
    host.intake.is_empty()
}

#[test]
fn a_log_waits_for_its_compression_while_the_gate_is_open() {
    assert!(!is_submitted(Cluster::formed().host(0)));
}

#[test]
fn a_result_of_the_host_does_not_overtake_a_log_that_is_being_compressed() {
    let mut cluster = Cluster::formed();
    cluster.host(0).results.snapshots.push(SnapshotEvent::Returned(Job(1)));
    assert!(is_submitted(cluster.host(0)));
}

#[test]
fn an_announcement_does_not_overtake_a_log_that_is_being_compressed() {
    let mut host = Host::new(config(0, RunId(1)), None);
    host.turn();
    assert_eq!(host.gate, Gate::Queue);
    assert!(is_submitted(&mut host));
}
