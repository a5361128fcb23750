//! Backups are taken under load and compaction, and each is restored into a new shard.

use crate::shard::{Plan, Shard, MIB};

pub fn run(plan: Plan, count: usize) {
    // Every log is fragmented, so a backup may end in the middle of one.
    let plan = plan.knobs("history=1 parts=2 ballast=3000000").set("fragment_bytes", "12KiB");
    let mut shard = plan.clone().start_compacted();
    let leader = shard.leader();
    shard[leader].tell("reset_gap=1");
    let mut backups = Vec::new();
    for number in 0..count {
        let (i, file) = (number % 3, format!("backup-{number}"));
        let logs = shard[i].get("logs");
        let name = shard[i].name();
        let text = shard.tool(i, &format!("backup -f shard.yml -P {name} -o {file}"), 0);
        shard.say(&format!("{name}: {}", text.trim_end()));
        backups.push((file, logs));
        shard.await_commits(MIB);
    }
    shard.say(&format!("longest gap between commits: {} ms", shard[leader].get("longest_gap_ms")));
    shard.converge();
    for (number, (file, logs)) in backups.iter().enumerate() {
        check(&plan, &shard, (file, *logs), [1, 5, 1][number % 3]);
    }
    shard.say(&format!("all {count} backups equal a replay of the committed log"));
}

/// Restores the file at other addresses. Its database must have at least `logs` logs, and must be
/// what the original had at the same slots. Then the new shard has to work. Only its first replica
/// needs a data directory, so the others have the storage of `plan`.
pub fn check(plan: &Plan, original: &Shard, (file, logs): (&str, u64), replicas: u16) {
    let mut shard = plan.clone().replicas(replicas).elsewhere().create();
    let file = original.path(file);
    shard.tool(
        0,
        &format!("restore -f shard.yml -P localhost -r localhost.data {}", file.display()),
        0,
    );
    shard.start_restored(0);
    shard.leader();
    shard.all().skip(1).for_each(|i| shard.start(i));
    shard.await_voters();
    assert!(shard.converge() >= logs, "{}: committed logs are missing", file.display());

    let (state, source) = (shard[0].tell(""), &original[original.leader()]);
    for (partition, table) in state["tables"].as_str().unwrap().split_whitespace().enumerate() {
        let (slot, contents) = table.split_once(':').unwrap();
        let recalled = source.tell(&format!("recall_partition={partition} recall_slot={slot}"));
        let recalled = format!("{:x}", recalled["recalled"].as_u64().unwrap());
        assert_eq!(contents, recalled, "{}: partition {partition}", file.display());
    }
    shard.start_load();
    shard.await_commits(MIB / 16);
    shard.converge();
}
