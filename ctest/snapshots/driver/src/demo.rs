//! The main job as a timeline: replicate, fail over, compact, and rebuild the former leader.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use crate::shard::{Plan, MIB};

/// Returns how long the former leader took from its start to a complete database.
pub fn run(plan: Plan) -> Duration {
    println!(
        "Three processes on this machine replicate a shard with 6 partitions, with logs on disk.\n\
         Like Mako, the host executes transactions before it submits them, and cannot undo them.\n"
    );
    let plan = plan.partitions(6).unset(&["preferred_leader"]).knobs("pause=1 ballast=2000000");
    let mut shard = plan.start();
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    shard.say("localhost leads, and submits logs of 16 KiB on all partitions");
    shard.await_commits(8 * MIB);

    let committed = shard[0].get("logs");
    shard[0].kill();
    let killed = Instant::now();
    shard.say(&format!("localhost is killed (kill -9) after {committed} committed logs"));
    let stand_in = shard.leader();
    let name = shard[stand_in].name().to_owned();
    shard.say(&format!("{name} leads, {} ms after the kill", killed.elapsed().as_millis()));
    assert!(shard[stand_in].get("logs") >= committed, "committed logs were lost");
    shard.await_commits(MIB);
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
    let bytes = shard[0].part(|it| it.snapshot?.stored).bytes;
    shard.say(&format!("localhost has fetched and loaded a snapshot of {bytes} bytes"));
    shard.say(&format!("its recovery took {} ms", recovery.as_millis()));
    shard.wait("the transfer back", || shard[0].get("leads") == 1);
    let refused = shard[stand_in].get("refused");
    shard
        .say(&format!("{name} has paused and transferred leadership back; {refused} logs refused"));
    shard.await_commits(4 * MIB);
    shard.converge();
    shard.say("the load has stopped");
    assert_eq!(shard[stand_in].get("loads"), 0, "a paused leader needs no reload");

    println!("\n  replica       logs   saves   loads   database checksum");
    for replica in shard.up() {
        let [logs, saves, loads] = ["logs", "saves", "loads"].map(|field| replica.get(field));
        let mut checksum = DefaultHasher::new();
        replica.tell("")["tables"].as_str().hash(&mut checksum);
        let (name, checksum) = (replica.name(), checksum.finish());
        println!("  {name:9} {logs:8} {saves:7} {loads:7}   {checksum:016x}");
    }
    shard.all().rev().for_each(|i| shard[i].shut_down());
    println!("\nAll three databases are equal, and each equals a replay of the committed log.");
    recovery
}
