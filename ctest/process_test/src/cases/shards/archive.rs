//! The archive of a cluster, which an operator keeps through failovers.

use std::cell::RefCell;

use jiff::Timestamp;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::backup::{self, Bank};
use crate::bank::Acknowledged;
use crate::harness::launcher::Launcher;
use crate::shard::{Plan, MIB};

cases! {
    twenty_restores_of_a_cluster_to_a_time_conserve_money,
}

fn times_in(text: &str) -> Vec<Timestamp> {
    text.split([' ', ',', '\n']).filter_map(|word| word.parse().ok()).collect()
}

fn twenty_restores_of_a_cluster_to_a_time_conserve_money(plan: Plan) {
    let mut bank = Bank::start(&backup::plan(plan), 2);
    let path = bank.shards[0].path("archive").display().to_string();
    let command = bank.shards[0]
        .tool_command(0, &format!("archive run -f cluster.yml --operator ops {path}"));
    let mut archiver = Launcher::new("archiver", &bank.shards[0].path(""));
    archiver.start(&command);

    // What the clients had been told by each of these times.
    let record: RefCell<Vec<(Vec<Acknowledged>, Timestamp)>> = RefCell::default();
    let await_archive = |bank: &Bank| {
        bank.await_health();
        bank.shards[0].await_commits(MIB / 4);
        let now = Timestamp::now();
        bank.shards.wait_for("the archive to catch up", || {
            record.borrow_mut().push((bank.acknowledged(), Timestamp::now()));
            let status = bank.shards.try_tool("archive status archive").stdout;
            times_in(&String::from_utf8_lossy(&status)).into_iter().find(|&newest| newest > now)
        })
    };
    await_archive(&bank);
    let first = await_archive(&bank);
    for shard in [0, 1] {
        let leader = bank.shards[shard].leader();
        bank.shards[shard].restart(leader);
        await_archive(&bank);
        let follower = (bank.shards[shard].leader() + 1) % 3;
        bank.shards[shard][follower].wipe();
        bank.shards[shard].start(follower);
        await_archive(&bank);
        let name = bank.shards[shard][follower].name();
        bank.shards.tool(&format!("transfer -f cluster.yml --to {name}"), 0);
        archiver.kill();
        archiver.start(&command);
    }
    let last = await_archive(&bank);
    archiver.kill();
    bank.shards.iter_mut().for_each(|shard| shard.all().for_each(|i| shard[i].kill()));
    let listed = bank.shards.tool("archive verify archive", 0);
    bank.shards.say(&listed);

    let restore = "restore -f shard.yml -P localhost -r unused archive";
    assert!(bank.shards.tool(restore, 2).contains("the latest is --time"));
    assert!(bank.shards.tool(&format!("{restore} --time 1sago"), 2).contains("use --time"));
    let periods = times_in(listed.split_once("The cluster can be restored").unwrap().1);
    let (record, mut random, mut restored) = (record.take(), SmallRng::seed_from_u64(1), 0);
    while restored < 20 {
        let time = random.gen_range(first.as_millisecond()..=last.as_millisecond());
        let time = Timestamp::from_millisecond(time).unwrap();
        if !periods.chunks(2).any(|it| (it[0]..=it[1]).contains(&time)) {
            assert!(bank.shards.tool(&format!("{restore} --time {time}"), 1).contains("has a gap"));
            continue;
        }
        bank.audit_restore(&format!("{path} --time {time}"), |output| {
            let began = times_in(output)[0];
            &record.iter().rfind(|(_, at)| *at < began).unwrap().0
        });
        restored += 1;
    }
}
