//! A replica whose host has executed a log that was dropped, and has no snapshot callbacks.

use harness::replicas::{Cluster, P0};
use mako_raft::ids::ProcessId;
use mako_raft::replica::output::Gate;
use mako_raft::types::snapshot::{DatabaseState, RefusalKind};

fn diverge(cluster: &mut Cluster, process: u16) {
    let replica = &mut cluster.host(process).replica;
    replica.log_refused(RefusalKind::Dropped);
    assert_eq!(replica.database_state(), DatabaseState::Diverged);
}

#[test]
fn a_diverged_replica_is_not_given_leadership() {
    let mut cluster = Cluster::formed();
    diverge(&mut cluster, 1);
    // The leader's last report of it is from before.
    cluster.host(0).replica.set_preferred(Some(ProcessId(1)));
    cluster.run_ms(10_000);
    assert_eq!(cluster.hosts[&1].told, []);
    assert_eq!(cluster.hosts[&0].gate, Gate::Open);
}

/// Process 1 has diverged, and must win the election because its Raft log is the longest.
fn elect_diverged(is_other_diverged: bool) -> Cluster {
    let mut cluster = Cluster::formed();
    diverge(&mut cluster, 1);
    if is_other_diverged {
        diverge(&mut cluster, 2);
    }
    cluster.cut(&[(0, 2)]);
    cluster.submit(0, P0, &[b"committed"]);
    cluster.run_ms(50);
    cluster.kill(0);
    cluster.run_ms(3_000);
    assert_eq!(cluster.texts(2), ["committed"]);
    cluster
}

#[test]
fn a_diverged_replica_that_is_elected_passes_leadership_to_a_clean_one() {
    let cluster = elect_diverged(false);
    assert_eq!((cluster.successor(), &cluster.hosts[&1].told[..]), (2, &[][..]));
}

#[test]
fn a_diverged_replica_leads_if_no_clean_one_can() {
    assert_eq!(elect_diverged(true).successor(), 1);
}
