//! The archive of a cluster, which an operator keeps through failovers.

use jiff::Timestamp;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::archive::{times_in, Archive};
use crate::backup::{self, Bank};
use crate::harness::programs;
use crate::shard::Plan;

cases! {
    twenty_restores_of_a_cluster_to_a_time_conserve_money,
}

fn twenty_restores_of_a_cluster_to_a_time_conserve_money(plan: Plan) {
    let mut bank = Bank::start(&backup::plan(plan), 2);
    let (mut archive, program) = (Archive::new(&bank), programs::path("mako-raft"));
    archive.start(&bank, &program);
    archive.catch_up(&bank);
    let first = archive.catch_up(&bank);
    for shard in [0, 1] {
        let leader = bank.shards[shard].leader();
        bank.shards[shard].restart(leader);
        archive.catch_up(&bank);
        let follower = (bank.shards[shard].leader() + 1) % 3;
        bank.shards[shard][follower].wipe();
        bank.shards[shard].start(follower);
        archive.catch_up(&bank);
        let name = bank.shards[shard][follower].name();
        bank.shards.tool(&format!("transfer -f cluster.yml --to {name}"), 0);
        archive.kill();
        archive.start(&bank, &program);
    }
    let last = archive.catch_up(&bank);
    archive.kill();
    bank.shards.iter_mut().for_each(|shard| shard.all().for_each(|i| shard[i].kill()));
    let listed = bank.shards.tool("archive verify archive", 0);
    bank.shards.say(&listed);

    let restore = "restore -f shard.yml -P localhost -r unused archive";
    assert!(bank.shards.tool(restore, 2).contains("the latest is --time"));
    assert!(bank.shards.tool(&format!("{restore} --time 1sago"), 2).contains("use --time"));
    let periods = times_in(listed.split_once("The cluster can be restored").unwrap().1);
    let (mut random, mut restored) = (SmallRng::seed_from_u64(1), 0);
    while restored < 20 {
        let time = random.gen_range(first.as_millisecond()..=last.as_millisecond());
        let time = Timestamp::from_millisecond(time).unwrap();
        if !periods.chunks(2).any(|it| (it[0]..=it[1]).contains(&time)) {
            assert!(bank.shards.tool(&format!("{restore} --time {time}"), 1).contains("has a gap"));
            continue;
        }
        archive.audit(&bank, time);
        restored += 1;
    }
}
