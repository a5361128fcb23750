//! Empty processes that cannot reach the existing shard, or cannot be reached by it.

use std::fs;

use mako_raft::shard::report::{Lineage, Role};

use super::network;
use crate::cases::snapshots::bootstrap::shrink_to_the_first;
use crate::cases::snapshots::membership::member;
use crate::cases::snapshots::recovery_order::{back_up, restore};
use crate::network::{Firewall, Verdict};
use crate::shard::{Plan, Shard};

cases! {
    machines_that_boot_together_join_the_restored_leader,
    an_accidental_shard_halts_until_it_is_resumed,
    one_file_never_gives_a_second_lineage,
}

fn machines_that_boot_together_join_the_restored_leader(plan: Plan) {
    let firewall = Firewall::install(&network());
    let mut shard = plan.light().start();
    let logs = back_up(&mut shard);
    shard.all().for_each(|i| shard[i].wipe());
    restore(&shard, 2);
    // The leader's connection attempts vanish, as if the other machines were off. The rule stays
    // after their start, so that they always find each other before the leader finds them.
    firewall.drop_connection_attempts(2);
    shard.start(2);
    shard.leader();
    let lineage = shard[2].lineage();
    (0..2).for_each(|i| shard.start(i));
    shard.assert_stays("one lineage", || has_only(&shard, &lineage));
    firewall.clear();
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
    assert!(has_only(&shard, &lineage));
}

fn an_accidental_shard_halts_until_it_is_resumed(plan: Plan) {
    let firewall = Firewall::install(&network());
    let plan = plan.light().set("election_ms", "1000").set("shard_name", "orders");
    let plan = plan.set("bootstrap", "auto");
    let mut shard = plan.clone().start();
    shard.transfer(1);
    let whole = fs::read(shard.path("shard.yml")).unwrap();
    let alone = fs::read(plan.replicas(1).create().path("shard.yml")).unwrap();
    let start_alone = |shard: &mut Shard| {
        fs::write(shard.path("shard.yml"), &alone).unwrap();
        shard.start(0);
        shard.wait("its start", || shard[0].lineage().is_some());
        fs::write(shard.path("shard.yml"), &whole).unwrap();
    };

    shard.say("a replica is wiped behind a partition, and gets a file that lists only itself");
    firewall.cut_off(0, Verdict::Reset);
    shard[0].wipe();
    start_alone(&mut shard);
    shard.wait("logs in a second shard", || shard[0].get("logs") > 0);
    let (logs, accidental) = (shard[0].get("logs"), shard[0].lineage());

    shard.say("the partition heals");
    firewall.clear();
    shard.await_role(0, Role::Halted);
    assert!(shard[0].page("/health").unwrap().contains("halted"));
    assert!(shard[0].report().live, "a liveness probe must not restart it");
    assert!(shard[0].page("/metrics").unwrap().contains("mako_raft_halted 1"));
    assert!(shard.tool(1, "status -f shard.yml", 5).contains("mako-raft resume"));
    assert!(shard.tool(0, "resume -f shard.yml", 1).contains("still alive"));
    let real_logs = shard[1].get("logs");
    shard.wait("logs in the older shard", || shard[1].get("logs") > real_logs);

    shard.say("the operator keeps the halted shard");
    (1..3).for_each(|i| shard[i].kill());
    shard[0].shut_down();
    start_alone(&mut shard);
    shard.await_role(0, Role::Halted);
    shard.tool(0, "status -f shard.yml", 1);
    shard.tool(0, "resume -f shard.yml", 0);
    shard.leader();
    shard.await_commits(1);
    assert!(shard.converge() > logs);
    assert_eq!(shard[0].lineage(), accidental);
}

/// A process keeps its lineage until it is wiped, so a check before each wipe sees every lineage.
fn one_file_never_gives_a_second_lineage(plan: Plan) {
    let firewall = Firewall::install(&network());
    let mut shard = plan.light().start();
    let (file, lineage) = (fs::read(shard.path("shard.yml")).unwrap(), shard[0].lineage());

    shard.say("a follower is wiped behind a partition");
    let [_, follower, _] = shard.roles();
    firewall.cut_off(follower, Verdict::Drop);
    shard[follower].wipe();
    shard.start(follower);
    shard.await_commits(1);
    firewall.clear();
    await_whole(&shard, &lineage);

    shard.say("the shard shrinks, and the removed majority starts empty behind a partition");
    shrink_to_the_first(&mut shard);
    firewall.cut_off(0, Verdict::Reset);
    (1..3).for_each(|i| shard.start(i));
    shard.assert_stay_empty(&[1, 2]);
    shard.await_commits(1);
    firewall.clear();
    (1..3).for_each(|i| shard.await_role(i, Role::Removed));

    shard.say("the shard grows");
    for i in 1..3 {
        member(&shard, 0, &format!("add {} {}", shard[i].name(), shard[i].address()), 0);
        // The new member has a new id, which the process assumes at its next start.
        shard.await_advice(i, "added again");
        shard[i].shut_down();
        shard.start(i);
        shard.await_role(i, Role::Follower);
    }
    await_whole(&shard, &lineage);
    let logs = back_up(&mut shard);

    shard.say("a majority is wiped behind a partition");
    firewall.cut_off(2, Verdict::Drop);
    (0..2).for_each(|i| shard[i].wipe());
    (0..2).for_each(|i| shard.start(i));
    shard.assert_stay_empty(&[0, 1]);
    assert!(has_only(&shard, &lineage));

    shard.say("the backup is restored on the other side");
    shard[2].wipe();
    restore(&shard, 2);
    shard.start(2);
    assert_eq!(shard.leader(), 2);
    let restored = shard[2].lineage();
    firewall.clear();
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
    shard.start_load();
    await_whole(&shard, &restored);
    shard.converge();
    assert_eq!(fs::read(shard.path("shard.yml")).unwrap(), file);
}

/// Every process belongs to `lineage`, or has neither a lineage nor a log.
fn has_only(shard: &Shard, lineage: &Option<Lineage>) -> bool {
    shard.up().all(|replica| {
        let (logs, own) = (replica.get("logs"), replica.lineage());
        own == *lineage || own.is_none() && logs == 0
    })
}

#[track_caller]
fn await_whole(shard: &Shard, lineage: &Option<Lineage>) {
    shard.wait("a healthy shard", || {
        assert!(has_only(shard, lineage), "there is a second lineage");
        shard.status().is_ok()
    });
    shard.await_voters();
    shard.await_commits(1);
}
