//! Faults of processes and links under continuous load.

use std::time::Duration;

use super::{ALL, SECOND};
use crate::campaign::{self, Audit, LoadedShard, Options, Setup};

cases! {
    campaign_short,
    aborted_transfer_resumes,
    only_a_nearby_fault_explains_a_loss,
}

fn campaign_short() {
    let plain = || Options { seed: 5, is_plain: true, ..Options::default() };
    campaign::run(Options { rounds: Some(10), ..plain() });
    // Ten random rounds need not include a freeze.
    campaign::run(Options { rounds: Some(1), only: "SIGSTOP of the leader".into(), ..plain() });
}

fn aborted_transfer_resumes() {
    const DELAY_MS: u64 = 400;
    let mut shard = LoadedShard::new(Setup { voters: 3, ..Setup::default() });
    shard.start_all();
    let leader = shard.await_leader();
    let (target, third) = ((leader + 1) % 3, (leader + 2) % 3);
    shard.cluster().await_calls(ALL, 300);

    // The request to campaign is sent once the target has acknowledged everything. The delay keeps
    // it in flight until the target is killed.
    shard.links().proxy().delay([leader, target], Duration::from_millis(DELAY_MS));
    shard.cluster()[leader].run(&format!("preferred {}", shard.cluster().site_id(target, 0)));
    shard.await_transfers_begun(leader, 1);
    let held = shard.cluster()[leader].number("calls 0");
    shard.await_replication(leader, target, 5 * SECOND);
    shard.load_for(Duration::from_millis(DELAY_MS / 4));
    let drained = shard.cluster()[leader].number("calls 0");
    shard.kill(target);

    // The leader continues with the submitters that it held, and its host is told nothing.
    shard.cluster()[leader].await_log("timed out; this process remains the leader", 10 * SECOND);
    shard.cluster().await_calls(&[leader, third], drained + 500);
    shard.cluster()[leader].expect("elections", "[1]");
    assert!(drained < held + 2 * DELAY_MS / 3, "submitters were not held during the transfer");

    // The preference is in the Raft log, so the target's next incarnation becomes the leader.
    shard.links().heal();
    shard.start(target);
    shard.cluster().await_elections_within(target, &[1], 30 * SECOND);
    shard.cluster().await_elections(leader, &[1, 0]);
    shard.stop_load();
    shard.await_convergence(20 * SECOND);
    assert_eq!(shard.check().reported_lost, 0, "the former leader lost logs");
    shard.cluster().shut_down(ALL);
}

fn only_a_nearby_fault_explains_a_loss() {
    let victim = (0, 1);
    let mut audit = Audit::default();
    for began_us in [10_000_000, 13_000_000] {
        audit.allow_losses(Some(victim), began_us);
        audit.forbid_losses(began_us + 1_000_000);
    }
    let is_explained = |incarnation, ms: i64| audit.explain(incarnation, 1_000 * ms).is_some();
    // At 12,400 ms the second fault is nearer, but only the first one explains the loss.
    for ms in [9_500, 10_500, 12_400, 16_000] {
        assert!(is_explained(victim, ms), "at {ms} ms");
        assert!(!is_explained((0, 2), ms) && !is_explained((1, 1), ms), "at {ms} ms");
    }
    assert!(!is_explained(victim, 9_499) && !is_explained(victim, 16_001));
}
