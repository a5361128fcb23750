//! Failover with the watermark, on the bank. [`bank::audit`] has the invariants.

use crate::bank::{self, Acknowledged, MONEY};
use crate::shard::{Plan, Shard, Storage};

cases! {
    the_bank_survives_kills_of_its_leader_in_memory,
    the_bank_survives_a_frozen_leader,
    a_frozen_bank_undoes_instead_of_reloading_unless_its_undo_fails,
    the_bank_transfers_leadership_without_a_reload,
    the_bank_drops_nothing_in_a_shutdown_and_restarts_from_disk,
    the_bank_is_restored_from_backups_with_takeovers,
    the_bank_reloads_after_a_log_that_the_cxx_layer_refuses,
    the_bank_creates_money_only_if_it_ignores_the_cut,
    the_check_finds_a_replay_bug_in_the_bank,
}

/// The exit status of `mako-raft check` and `status` if databases differ.
const DIFFERENT: i32 = 4;

fn the_bank_survives_kills_of_its_leader_in_memory(plan: Plan) {
    let mut shard = bank::plan(plan).storage(Storage::Memory).start_compacted();
    for _ in 0..2 {
        shard.await_status();
        let leader = shard.leader();
        shard.restart(leader);
        bank::await_transfers(&shard, 300);
    }
    bank::audit(&mut shard);
    assert!(shard.total("loads") > 0 && Acknowledged::read(&shard).transfers() > 0);
}

fn the_bank_survives_a_frozen_leader(plan: Plan) {
    let mut shard = bank::plan(plan).set("election_ms", "1000").start();
    bank::await_transfers(&shard, 300);
    let leader = shard.leader();
    shard[leader].set_frozen(true);
    bank::await_transfers(&shard, 300);
    shard[leader].set_frozen(false);
    shard.wait("the former leader to reload", || shard[leader].get("loads") > 0);
    bank::audit(&mut shard);
}

fn a_frozen_bank_undoes_instead_of_reloading_unless_its_undo_fails(plan: Plan) {
    // Without compaction, and without markers that could be lost, nothing else causes a load.
    let plan = bank::plan(plan).unset(&["log_disk_bytes", "log_memory_bytes"]);
    let mut shard = plan.set("election_ms", "1000").knobs("undo=1 markers=0 log_bytes=0").start();
    for (fails, outcome) in [(0, "undone"), (1, "loads")] {
        bank::await_transfers(&shard, 300);
        let leader = shard.leader();
        let before = shard[leader].get(outcome);
        // This transfer stays in its batch, so it is certain to be above the cut.
        shard[leader].tell(&format!("fail_undo={fails} scripted=1 transfer=0"));
        shard[leader].set_frozen(true);
        bank::await_transfers(&shard, 300);
        shard[leader].set_frozen(false);
        shard[leader].tell("scripted=0");
        shard.wait("the former leader to recover", || shard[leader].get(outcome) > before);
        bank::audit(&mut shard);
        assert_eq!(shard.total("loads"), fails);
        assert_eq!(shard[leader].log().contains("the knob fail_undo is set"), fails == 1);
        shard.start_load();
    }
}

fn the_bank_transfers_leadership_without_a_reload(plan: Plan) {
    let mut shard = bank::plan(plan).unset(&["log_memory_bytes"]).start();
    let [first, second, third] = shard.roles();
    for target in [second, third, first] {
        bank::await_transfers(&shard, 300);
        shard.transfer(target);
    }
    bank::check(&shard, 0);
    bank::await_transfers(&shard, 300);
    bank::audit(&mut shard);
    assert_eq!(["loads", "dropped"].map(|field| shard.total(field)), [0; 2]);
}

fn the_bank_drops_nothing_in_a_shutdown_and_restarts_from_disk(plan: Plan) {
    let mut shard = bank::plan(plan).start_compacted();
    let roles = shard.roles();
    // Only the stop callback submits this batch, and only the clean stop advances partition 1.
    let executed = shard[roles[0]].tell("scripted=2 transfer=0")["transfers"].as_u64().unwrap();
    shard.stop_load();
    roles.into_iter().for_each(|i| shard[i].shut_down());
    shard.all().for_each(|i| shard.start(i));
    assert!(shard[shard.leader()].get("transfers") >= executed);
    assert_eq!(shard.total("dropped"), 0);

    shard.start_load();
    bank::await_transfers(&shard, 300);
    shard.restart_all();
    bank::await_transfers(&shard, 300);
    bank::audit(&mut shard);
}

fn the_bank_is_restored_from_backups_with_takeovers(plan: Plan) {
    // Without compaction, the backup has this snapshot and both takeovers after it.
    let plan = bank::plan(plan).unset(&["log_disk_bytes", "log_memory_bytes"]).knobs("log_bytes=0");
    let mut shard = plan.clone().start();
    let [_, follower, _] = shard.roles();
    shard.tool(follower, &format!("snapshot -f shard.yml -P {}", shard[follower].name()), 0);
    for _ in 0..2 {
        let leader = strand_a_transfer(&mut shard);
        shard.restart(leader);
        shard.start_load();
        bank::await_transfers(&shard, 100);
    }
    shard.wait("both cuts", || shard[follower].get("dropped") == 2);
    bank::audit_backup(&plan, &shard, follower);
}

fn the_bank_reloads_after_a_log_that_the_cxx_layer_refuses(plan: Plan) {
    let mut shard = bank::plan(plan).start();
    bank::await_transfers(&shard, 100);
    let leader = shard.leader();
    shard[leader].tell("scripted=1 transfer=0 submit_invalid=0 scripted=0");
    shard.wait("the reload", || shard[leader].get("loads") > 0);
    bank::await_transfers(&shard, 100);
    bank::audit(&mut shard);
}

fn the_bank_creates_money_only_if_it_ignores_the_cut(plan: Plan) {
    for (ignore_cut, transfers, money) in [(0, 1, MONEY), (1, 2, MONEY + 100)] {
        let plan = bank::plan(plan.clone()).rate(0);
        let mut shard = plan.knobs(&format!("ignore_cut={ignore_cut}")).start();
        let leader = strand_a_transfer(&mut shard);
        shard.restart(leader);
        let state = bank::settle(&mut shard);
        assert!(state["transfers"] == transfers && state["money"] == money, "{state}");
        // All replicas are wrong alike, so comparing them cannot find this bug.
        shard.await_status();
        bank::check(&shard, 0);
    }
}

fn the_check_finds_a_replay_bug_in_the_bank(plan: Plan) {
    let mut shard = bank::plan(plan).rate(0).start();
    let [leader, first, second] = shard.roles();
    let replay_wrongly = |shard: &mut Shard, followers: &[usize]| {
        for &i in followers {
            shard[i].tell("replay_error=1");
        }
        shard[leader].tell("transfer=0");
        bank::settle(shard);
        shard.tell_all("replay_error=0");
        // Nothing but the digest shows the bug.
        assert_eq!(shard.total("money"), 3 * MONEY);
        shard.await_status();
    };

    replay_wrongly(&mut shard, &[first]);
    bank::check(&shard, DIFFERENT);
    shard.wait("the wrong follower to be rebuilt", || shard[first].get("loads") == 1);
    // The status reports the difference until a check agrees.
    shard.tool(leader, "status -f shard.yml", DIFFERENT);
    bank::check(&shard, 0);
    bank::audit(&mut shard);

    // The majority is wrong and the leader is right, so nobody may be rebuilt.
    replay_wrongly(&mut shard, &[first, second]);
    bank::check(&shard, DIFFERENT);
    bank::check(&shard, DIFFERENT);
    assert_eq!(shard.total("loads"), 1);
}

/// Stops the load, and makes the leader pass 100 through three transfers. The first and the third
/// are committed in one log of partition 1. The second stays in the batch of partition 0, so the
/// watermark lies inside that log. Returns the leader.
fn strand_a_transfer(shard: &mut Shard) -> usize {
    bank::settle(shard);
    shard.await_status();
    let [leader, first, second] = shard.roles();
    let state =
        shard[leader].tell("scripted=2 transfer=1 promise=0 transfer=0 transfer=1 submit=1");
    let oldest = state["clock"].as_u64().unwrap() - 2;
    for follower in [first, second] {
        shard.wait("the log to be committed and held", || {
            let status = shard[follower].part(|it| it.watermark);
            status.timestamp == oldest && status.held_logs == 1
        });
    }
    leader
}
