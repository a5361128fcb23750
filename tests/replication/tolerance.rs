//! How many more failures a leader reports that the shard survives.

use harness::replicas::Cluster;
use mako_raft::ids::ProcessId;

fn log_survives(cluster: &mut Cluster) -> usize {
    cluster.host(0).replica.status().survives.unwrap().log
}

/// raft-rs forgets which followers are active at each of its quorum checks.
#[test]
fn the_figure_is_steady_until_a_follower_falls_silent() {
    let mut cluster = Cluster::formed();
    cluster.run_ms(5_000);
    for tick in 0..500 {
        cluster.tick_all();
        assert_eq!(log_survives(&mut cluster), 1, "after {tick} ticks");
        while let Some((from, to, message)) = cluster.next_message() {
            cluster.host(to).replica.receive(ProcessId(from), message);
            cluster.advance(to);
        }
    }
    cluster.cut(&[(0, 2)]);
    cluster.run_ms(5_000);
    assert_eq!(log_survives(&mut cluster), 0);
}
