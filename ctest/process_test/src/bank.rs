//! The waits and invariants for shards of the bank in `ctest/snapshots/bank`.

use std::collections::BTreeMap;
use std::fs;

use crate::harness::programs;
use crate::shard::{Plan, Replica, Shard};

/// The sum of all balances.
pub const MONEY: u64 = 1_024_000;

/// Six partitions, of which two are idle, and 3 MB/s of logs.
pub fn plan(plan: Plan) -> Plan {
    plan.host(&programs::path("bank_host")).partitions(6).rate(100).unset(&["on_step_down"])
}

/// For each session, the number of transfers that a leader has acknowledged to its clients.
pub struct Acknowledged(BTreeMap<String, u64>);

impl Acknowledged {
    pub fn read(shard: &Shard) -> Self {
        let text = fs::read_to_string(shard.path("acknowledged")).unwrap();
        let mut sessions = BTreeMap::new();
        for line in text.lines() {
            let (session, count) = line.trim_end().split_once(' ').expect(line);
            sessions.insert(session.to_owned(), count.parse().expect(line));
        }
        Self(sessions)
    }

    pub fn transfers(&self) -> u64 {
        self.0.values().sum()
    }

    /// How many of these transfers the replica's database lacks.
    pub fn missing_on(&self, replica: &Replica) -> u64 {
        let state = replica.tell("list_sessions=1");
        let present = |session: &str| state[session].as_u64().unwrap_or(0);
        self.0.iter().map(|(session, count)| count.saturating_sub(present(session))).sum()
    }
}

/// Waits until a leader may acknowledge this many transfers that it has not executed yet.
#[track_caller]
pub fn await_transfers(shard: &Shard, count: u64) {
    shard.leader();
    let highest = |field| shard.up().map(|replica| replica.get(field)).max().unwrap();
    let target = highest("clock") + count;
    shard.wait("the watermark to advance", || highest("watermark") >= target);
}

/// Stops the load, and waits until every replica that is up has replayed all of the leader's
/// transfers. Returns the state of the leader at that time.
#[track_caller]
pub fn settle(shard: &mut Shard) -> serde_json::Value {
    shard.stop_load();
    shard.wait_for("all replicas to have the leader's transfers", || {
        let states: Vec<_> = shard.up().map(|replica| replica.tell("")).collect();
        let leader = states.iter().find(|state| state["leads"] == 1)?;
        let agree =
            states.iter().all(|it| it["complete"] == 1 && it["transfers"] == leader["transfers"]);
        agree.then(|| leader.clone())
    })
}

/// Stops the load and checks the invariants: money is conserved, no acknowledged transfer is lost,
/// and the databases are equal. Returns the output of `mako-raft check`.
#[track_caller]
pub fn audit(shard: &mut Shard) -> String {
    shard.await_status();
    let leader = settle(shard);
    let acknowledged = Acknowledged::read(shard);
    for replica in shard.up() {
        let name = replica.name();
        assert_eq!(replica.get("money"), MONEY, "money is not conserved on {name}");
        assert_eq!(acknowledged.missing_on(replica), 0, "{name} lacks acknowledged transfers");
        assert_eq!(leader["digest"], replica.get("digest"), "{name} differs from the leader");
        assert!(!replica.log().contains("panicked"), "{name} has panicked");
    }
    check(shard, 0)
}

/// Runs `mako-raft check`, which must exit with `expected`.
#[track_caller]
pub fn check(shard: &Shard, expected: i32) -> String {
    shard.tool(shard.leader(), "check -f shard.yml", expected)
}

/// Takes a backup of replica `i` under load, and audits a new shard that is restored from it.
pub fn audit_backup(plan: &Plan, shard: &Shard, i: usize) {
    let acknowledged = Acknowledged::read(shard);
    shard.tool(i, &format!("backup -f shard.yml -P {} -o backup", shard[i].name()), 0);

    let mut restored = plan.clone().elsewhere().create();
    fs::rename(shard.path("backup"), restored.path("backup")).unwrap();
    restored.tool(0, "restore -f shard.yml -P localhost -r localhost.data backup", 0);
    restored.start_restored(0);
    restored.leader();
    assert_eq!(acknowledged.missing_on(&restored[0]), 0, "the backup lacks acknowledged transfers");
    restored.all().skip(1).for_each(|i| restored.start(i));
    restored.start_load();
    await_transfers(&restored, 100);
    audit(&mut restored);
}
