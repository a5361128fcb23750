//! A follower of the bank scans its database for a minute, with 24 partitions on 50 ms links.

use std::time::{Duration, Instant};

use mako_raft::shard::report::{DatabaseState, Role};

use super::network;
use crate::bank::{self, Acknowledged};
use crate::shard::{Plan, Shard};

cases! {
    a_follower_of_the_bank_that_is_elected_discards_its_scan,
}

fn a_follower_of_the_bank_that_is_elected_discards_its_scan(plan: Plan) {
    elect_during_scan(&mut start(plan), Duration::ZERO);
}

/// The soak: one scan runs to its end and rebuilds a replica, and the next is interrupted late.
pub fn run_whole_minute(plan: Plan) {
    let mut shard = start(plan.patience(Duration::from_mins(3)));
    bank::await_transfers(&shard, 1_000);
    shard.tell_all("measure_gap=1");
    assert_eq!(shard.total("saves"), 0, "the scan began before the measurement");
    let saver = shard.await_any("saving");
    bank::await_transfers(&shard, 1_000);
    report_gaps(&shard, saver, "the scan has begun");
    watch_scan(&shard, saver, || shard[saver].get("finished_saves") > 0);
    shard.wait("the snapshot", || shard[saver].part(|it| it.snapshot).stored.is_some());
    report_gaps(&shard, saver, "the snapshot is stored");

    let third = 3 - shard.leader() - saver;
    shard[third].wipe();
    shard.start(third);
    shard
        .wait("the rebuild", || shard[third].get("loads") > 0 && shard[third].get("complete") == 1);
    shard.say("a wiped replica is rebuilt from a scan");

    let saves = shard.total("saves");
    shard.wait("a new scan", || shard.total("saves") > saves);
    elect_during_scan(&mut shard, Duration::from_secs(45));
}

fn start(plan: Plan) -> Shard {
    network().set_links(50, 0);
    let plan = bank::plan(plan).partitions(24).rate(20).knobs("save_ms=60000");
    plan.set("log_memory_bytes", "32MiB").start()
}

/// The watermark releases logs in bursts, so the other follower shows the gap without a save.
fn report_gaps(shard: &Shard, saver: usize, event: &str) {
    let [with, without] = [saver, 3 - shard.leader() - saver]
        .map(|i| shard[i].tell("measure_gap=1")["gap_ms"].take());
    shard.say(&format!(
        "{event}; longest gap in delivery: {with} ms on the saver, {without} ms on the other follower"
    ));
}

/// Checks that the saver keeps replaying and keeps counting as a voter, until `is_over` holds.
fn watch_scan(shard: &Shard, saver: usize, is_over: impl Fn() -> bool) {
    let (leader, began, mut lag) = (shard.leader(), Instant::now(), Duration::ZERO);
    assert_ne!(saver, leader, "the leader saves although a follower could");
    shard.await_status();
    shard.wait("the scan", || {
        bank::await_transfers(shard, 1_000);
        let (executed, at) = (shard[leader].get("transfers"), Instant::now());
        shard.wait("the saver to replay", || shard[saver].get("transfers") >= executed);
        lag = lag.max(at.elapsed());
        assert_eq!(shard[saver].report().database_state, DatabaseState::Clean);
        let status = shard.status();
        assert!(status.is_ok() && status.failure_tolerance() == 1, "{}", status.verdict());
        is_over()
    });
    let (name, seconds, lag) = (shard[saver].name(), began.elapsed().as_secs(), lag.as_millis());
    shard.say(&format!("{name} has scanned for {seconds} s, at most {lag} ms behind the leader"));
}

fn elect_during_scan(shard: &mut Shard, delay: Duration) {
    let (saver, began) = (shard.await_any("saving"), Instant::now());
    let scans = |shard: &Shard| ["saves", "finished_saves"].map(|field| shard[saver].get(field));
    let before = scans(shard);
    watch_scan(shard, saver, || began.elapsed() >= delay);
    let saved = shard[saver].part(|it| it.snapshot).counters.saves;

    // The other follower misses some entries, so only the saver can win the election.
    let leader = shard.leader();
    let third = 3 - leader - saver;
    shard.set_knobs("save_ms=100");
    shard[third].kill();
    bank::await_transfers(shard, 100);
    assert_eq!((shard[saver].get("saving"), scans(shard)), (1, before), "the scan has ended early");
    let loads = shard[saver].get("loads");
    shard[leader].kill();
    let acknowledged = Acknowledged::read(shard);
    // A new scan of this replica must not be mistaken for the old one.
    shard[saver].tell("save_ms=60000");
    shard.start(third);

    shard.await_role(saver, Role::Leader);
    let elected = Instant::now();
    assert_eq!(shard.leader(), saver);
    let delay = elected.elapsed().as_millis();
    shard.say(&format!("the saver executes {delay} ms after its status showed the election"));
    assert_eq!(scans(shard)[1], before[1], "the scan was finished");
    assert_eq!(shard[saver].part(|it| it.snapshot).counters.saves, saved, "the scan was stored");
    assert_eq!(shard[saver].get("loads"), loads);
    assert!(acknowledged.transfers() > 0);
    assert_eq!(acknowledged.missing_on(&shard[saver]), 0);
    shard.start(leader);
    bank::await_transfers(shard, 100);
    bank::audit(shard);
    shard.say(&format!("all {} acknowledged transfers have survived", acknowledged.transfers()));
}
