//! What a backup reads from a replica.

use harness::replicas::{Cluster, P0};
use mako_raft::ids::{LogIndex, ProcessId};

/// The event loop answers a backup between receiving messages and the pass that stores their
/// entries, so Raft's commit index may be beyond the stored log at that moment.
#[test]
fn all_entries_that_a_replica_offers_can_be_read_between_any_two_messages() {
    let mut cluster = Cluster::formed();
    let mut held = Vec::new();
    for _ in 0..5 {
        cluster.submit(0, P0, &[b"a log"]);
        cluster.tick_all();
        while let Some((from, to, message)) = cluster.next_message() {
            match to {
                2 => held.push((from, message)),
                _ => cluster.host(to).replica.receive(ProcessId(from), message),
            }
            cluster.advance(to);
        }
    }
    let read_all = |cluster: &mut Cluster| {
        let replica = &mut cluster.host(2).replica;
        let (holdings, mut after) = (replica.holdings().unwrap(), LogIndex(0));
        while after < holdings.commit {
            after.0 += replica.committed_entries(holdings.lineage, after).unwrap().len() as u64;
        }
        assert!(replica.committed_entries(holdings.lineage, after).is_err());
        after
    };
    let before = read_all(&mut cluster);
    for (from, message) in held {
        cluster.host(2).replica.receive(ProcessId(from), message);
        read_all(&mut cluster);
    }
    cluster.advance(2);
    assert!(read_all(&mut cluster) > before);
}
