//! The bank as a timeline: two shards replicate, lose a leader and a region, and are compared.

use std::time::Instant;

use crate::bank::Acknowledged;
use crate::shard::Plan;
use crate::shards::{self, Shards};

pub fn run(plan: Plan) {
    println!(
        "2. Failover for transactions\n\n\
         Six processes on this machine replicate a bank of two shards, with logs on disk.\n\
         Like Mako, it executes transfers before it submits them in batches, and many span the shards.\n\
         Each shard has a replica in the regions localhost, p1 and p2.\n"
    );
    let mut shards = Shards::start(&shards::plan(plan).knobs("log_bytes=8192"), 2);
    let region = shards.await_region();
    let name = shards[0][region].name().to_owned();
    shards.say(&format!("both shards are led from {name}, and acknowledge transfers"));

    fail(&mut shards, "the leader of shard 1 is killed", |it| it[1][region].kill());
    let region = shards.await_region();
    let name = shards[0][region].name().to_owned();
    shards.say(&format!("the leaders have gathered in {name}"));
    shards[1].await_compaction();
    shards
        .say("shard 1 has stored a snapshot and compacted the entries that the dead replica lacks");
    shards.start_all();
    shards.say("that replica has been started again, and has loaded the snapshot");

    let event = format!("the region {name} is killed, with both leaders");
    fail(&mut shards, &event, |it| it.iter_mut().for_each(|shard| shard[region].kill()));
    shards.start_all();
    shards.say("the region has been started again");

    let verdict = shards.audit();
    let money = shards.money();
    shards.say(&format!("the audit has passed: the shards hold {money} together, as at the start"));
    println!("\n  shard  replica    transfers      money   saves   loads");
    for (number, shard) in shards.iter().enumerate() {
        for replica in shard.up() {
            let state = replica.tell("");
            let [transfers, money, saves, loads] =
                ["transfers", "money", "finished_saves", "loads"].map(|it| state[it].to_string());
            let name = replica.name();
            println!("  {number:5}  {name:9} {transfers:>10} {money:>10} {saves:>7} {loads:>7}");
        }
    }
    print!("\n$ mako-raft status -f cluster.yml\n{}", shards.await_status());
    print!("\n$ mako-raft check -f cluster.yml\n{verdict}");
}

/// Kills processes with `kill`, and waits until the cluster serves without them.
fn fail(shards: &mut Shards, event: &str, kill: impl FnOnce(&mut Shards)) {
    let epoch = shards.epoch();
    kill(shards);
    let (killed, acknowledged): (_, Vec<_>) =
        (Instant::now(), shards.iter().map(Acknowledged::read).collect());
    let count: u64 = acknowledged.iter().map(Acknowledged::transfers).sum();
    shards.say(&format!("{event} (kill -9), after {count} acknowledged transfers"));
    shards.await_service(epoch);
    shards.say(&format!("both shards serve again, {} ms later", killed.elapsed().as_millis()));
    for (shard, acknowledged) in shards.iter().zip(&acknowledged) {
        let missing = acknowledged.missing_on(&shard[shard.leader()]);
        assert_eq!(missing, 0, "acknowledged transfers were lost");
    }
    shards.say(&format!("they have all {count}, and have dropped those above the watermark"));
}
