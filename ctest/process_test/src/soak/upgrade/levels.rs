//! The manual's upgrade and rollback of a 0.7.0 shard, at each level at which such a shard can rest.
//!
//! No `level_max` holds the shard there. It has five processes, so that it keeps serving while one is
//! away and another restarts.

use std::path::Path;

use crate::shard::{Plan, Shard, Storage};

const PRESENT: [usize; 4] = [0, 1, 2, 3];
const AWAY: usize = 4;

#[derive(Clone, Copy)]
enum Version<'a> {
    Old(&'a Path),
    New(&'a Path),
}

/// `None` if a shard does not rest at `level`.
pub fn run(plan: Plan, level: u16, old: &Path, new: &Path) -> Option<()> {
    let plan = plan.replicas(5).host(old).rate(20).knobs("pause=1");
    let uncompacted =
        plan.clone().unset(&["log_memory_bytes", "log_disk_bytes"]).knobs("log_bytes=1000");
    let plan = match level {
        0 | 1 => uncompacted,
        10 => uncompacted.knobs("format=1"),
        11 => plan,
        _ => return None,
    };
    let (old, new) = (Version::Old(old), Version::New(new));
    let mut shard = start_with_one_away(plan, level);

    replace_present(&mut shard, new, "upgraded");
    replace_present(&mut shard, old, "rolled back");
    assert_eq!(level_of(&shard), 11, "a new leader has raised the level");
    replace_present(&mut shard, new, "upgraded again");

    install(&mut shard, old);
    shard.start(AWAY);
    shard.await_status();
    check_databases(&mut shard, "the fifth process has returned with the old release");
    install(&mut shard, new);
    restart(&mut shard, AWAY);
    shard.await_status();
    check_databases(&mut shard, "all five are upgraded");
    println!(
        "passed: from level {level}, no log was refused or lost, and the databases were equal"
    );
    Some(())
}

/// A shard stays at level 0 while one of its processes has never started.
fn start_with_one_away(plan: Plan, level: u16) -> Shard {
    // The old release creates the shard by itself. The new one must continue it without `init`.
    let mut shard = plan.create();
    PRESENT.into_iter().for_each(|i| shard.start(i));
    if level == 11 {
        // Only a leader on disk raises that level. A shard in memory has one after a restore.
        shard.start_on_disk(AWAY);
        shard.await_voters();
        shard.transfer(AWAY);
    } else if level > 0 {
        shard.start(AWAY);
        shard.await_voters();
    }
    shard.leader();
    shard.start_load();
    await_logs(&shard);
    shard.wait(&format!("level {level}"), || level_of(&shard) == level);
    if level == 11 {
        shard.await_compaction();
    }
    if level > 0 {
        stop(&mut shard, AWAY);
    }
    shard.say(&format!("four old replicas run at level {level}"));
    shard
}

fn level_of(shard: &Shard) -> u16 {
    shard[shard.leader()].part(|it| it.replica).level.unwrap()
}

/// Chooses the program and the settings for later starts. Release 0.7.0 does not know
/// `durability: memory`, so that is set and removed together with the library.
fn install(shard: &mut Shard, version: Version) {
    let (Version::Old(host) | Version::New(host)) = version;
    shard.use_version(host);
    match (version, shard.storage()) {
        (Version::New(_), Storage::Memory) => shard.set("durability", "memory"),
        _ => shard.unset("durability"),
    }
}

/// Halfway through, each version leads replicas of both.
fn replace_present(shard: &mut Shard, version: Version, event: &str) {
    install(shard, version);
    for i in PRESENT {
        if i == 2 {
            for leader in [3, 0] {
                shard.transfer(leader);
                await_logs(shard);
            }
        }
        restart(shard, i);
    }
    check_databases(shard, &format!("four replicas were {event} while the fifth was away"));
}

fn restart(shard: &mut Shard, i: usize) {
    stop(shard, i);
    shard.start(i);
    let logs = shard[shard.leader()].get("logs");
    shard.wait(&format!("{} to catch up", shard[i].name()), || {
        shard[i].get("complete") == 1 && shard[i].get("logs") > logs
    });
}

fn stop(shard: &mut Shard, i: usize) {
    shard.tool(i, &format!("drain -f shard.yml -P {} --timeout 60", shard[i].name()), 0);
    // The counters end with the process.
    assert_nothing_lost(shard);
    shard[i].shut_down();
}

fn await_logs(shard: &Shard) {
    shard.await_commits(20_000);
}

fn assert_nothing_lost(shard: &Shard) {
    assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
}

fn check_databases(shard: &mut Shard, event: &str) {
    let committed = shard.up().map(|replica| replica.get("logs")).max().unwrap();
    let logs = shard.converge();
    assert!(logs >= committed, "{logs} of {committed} committed logs have survived");
    assert_nothing_lost(shard);
    shard.say(&format!("{event}; {logs} logs"));
    shard.start_load();
}
