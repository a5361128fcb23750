//! The main job as a timeline: replicate, fail over, rebuild the former leader, undo, and compare.

use std::time::{Duration, Instant};

use crate::bank::{self, Acknowledged, MONEY};
use crate::shard::Plan;

/// Returns how long the former leader took from its start to a complete database.
pub fn run(plan: Plan) -> Duration {
    println!(
        "Three processes on this machine replicate a bank with 6 partitions, with logs on disk.\n\
         Like Mako, it executes transfers before it submits them in batches.\n\
         Transfers read across partitions, and the balances must always add up to {MONEY}.\n"
    );
    let mut shard = bank::plan(plan)
        .unset(&["preferred_leader"])
        .set("max_log_bytes", "1MiB")
        .knobs("log_bytes=16384 undo=1")
        .start();
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    shard.say("localhost leads, and acknowledges the transfers up to the watermark");
    bank::await_transfers(&shard, 2_000);

    shard[0].kill();
    let (killed, acknowledged) = (Instant::now(), Acknowledged::read(&shard));
    let count = acknowledged.transfers();
    shard.say(&format!("localhost is killed (kill -9) after {count} acknowledged transfers"));
    let successor = shard.leader();
    let name = shard[successor].name().to_owned();
    shard.say(&format!("{name} executes, {} ms after the kill", killed.elapsed().as_millis()));
    assert_eq!(acknowledged.missing_on(&shard[successor]), 0, "acknowledged transfers were lost");
    let dropped = shard[successor].get("dropped");
    shard.say(&format!("it has all {count}, and has dropped {dropped} above the watermark"));
    bank::await_transfers(&shard, 500);
    shard.await_compaction();
    shard.say("p1 and p2 have stored a snapshot and compacted the entries that localhost lacks");

    let restarted = Instant::now();
    shard.start(0);
    shard.say("localhost is started again");
    shard.wait("the recovery", || {
        shard[0].part(|it| it.snapshot).counters.fetches > 0 && shard[0].get("complete") == 1
    });
    let recovery = restarted.elapsed();
    assert!(shard[0].get("loads") > 0);
    shard.say(&format!("it has fetched and loaded a snapshot in {} ms", recovery.as_millis()));
    shard.wait("the transfer back", || shard[0].get("leads") == 1);
    shard.say(&format!("{name} has parked its workers and transferred leadership back"));
    bank::await_transfers(&shard, 1_000);

    shard[0].tell("scripted=1 transfer=0 submit_oversized=0 scripted=0");
    shard.say("localhost executes a transfer whose log is refused, because it is too long");
    shard.wait("the undo", || shard[0].get("undos") > 0);
    let undone = shard[0].get("undone");
    shard.say(&format!(
        "it has undone the {undone} transfers above the watermark, without a snapshot"
    ));
    bank::await_transfers(&shard, 1_000);
    let verdict = bank::audit(&mut shard);
    shard.say("the load has stopped; money is conserved, and no acknowledged transfer is lost");
    assert_eq!(shard[successor].get("loads"), 0, "a planned transfer needs no reload");

    println!("\n  replica    transfers      money   saves   loads");
    for replica in shard.up() {
        let [transfers, money, saves, loads] =
            ["transfers", "money", "finished_saves", "loads"].map(|field| replica.get(field));
        println!("  {:9} {transfers:10} {money:10} {saves:7} {loads:7}", replica.name());
    }
    print!("\n$ mako-raft check -f shard.yml\n{verdict}");
    shard.all().rev().for_each(|i| shard[i].shut_down());
    recovery
}
