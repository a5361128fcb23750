//! A cluster of shards of the bank, and its invariants. Replica `i` of every shard is in region `i`.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::ops::{Deref, DerefMut, Range};
use std::process::Output;
use std::time::SystemTime;

use mako_raft::shard::report::ClusterReport;

use crate::bank::{self, Acknowledged, MONEY};
use crate::harness::wait;
use crate::shard::{Plan, Replica, Shard};

pub struct Shards {
    shards: Vec<Shard>,
    plan: Plan,
}

/// A bank that can undo, with a moderate load.
pub fn plan(plan: Plan) -> Plan {
    bank::plan(plan).partitions(3).rate(30).knobs("undo=1 markers=0 log_bytes=1024")
}

/// The clock of the hosts.
pub fn now_us() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros().try_into().unwrap()
}

impl Shards {
    /// Writes the files, and starts nothing.
    pub fn create(plan: &Plan, count: u16) -> Self {
        Self::create_beside(plan, 0..count, "bank")
    }

    /// The same for a further cluster, with the ports that shards of these numbers would have.
    pub fn create_beside(plan: &Plan, numbers: Range<u16>, name: &str) -> Self {
        let shards: Vec<_> = numbers.map(|it| plan.clone().in_cluster(it).create()).collect();
        let files = shards.iter().map(|it| format!("    - {}\n", it.path("shard.yml").display()));
        let text = format!("cluster:\n  name: {name}\n  shards:\n{}", files.collect::<String>());
        for shard in &shards {
            fs::write(shard.path("cluster.yml"), &text).unwrap();
            // One command reaches the replicas of all shards.
            let mut file = OpenOptions::new().append(true).open(shard.path("shard.yml")).unwrap();
            let sockets = shard.path("{process}.socket");
            writeln!(
                file,
                "raft:\n  cluster: cluster.yml\n  control_socket: \"{}\"",
                sockets.display()
            )
            .unwrap();
        }
        Self { shards, plan: plan.clone() }
    }

    /// One shard that belongs to no cluster. The methods for epochs and cluster files do not apply.
    pub fn create_alone(plan: &Plan) -> Self {
        let shards = Self { shards: vec![plan.clone().create()], plan: plan.clone() };
        shards.append_settings(|_| "raft:\n  control_socket: \"{process}.socket\"\n".to_owned());
        shards
    }

    /// Continues the `raft` section in the file of each shard.
    pub fn append_settings(&self, lines: impl Fn(usize) -> String) {
        for (number, shard) in self.iter().enumerate() {
            let mut file = OpenOptions::new().append(true).open(shard.path("shard.yml")).unwrap();
            file.write_all(lines(number).as_bytes()).unwrap();
        }
    }

    pub fn start(plan: &Plan, count: u16) -> Self {
        let mut shards = Self::create(plan, count);
        shards.start_all();
        shards
    }

    /// Starts the stopped replicas, and waits until the cluster serves a load from one region.
    pub fn start_all(&mut self) {
        for shard in &mut self.shards {
            if shard.is_new() {
                shard.start_new();
            }
            shard
                .all()
                .filter(|&i| !shard[i].is_up())
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|i| shard.start(i));
        }
        self.iter_mut().for_each(|shard| shard.start_load());
        self.await_status();
        self.await_region();
    }

    pub fn say(&self, text: &str) {
        self[0].say(text);
    }

    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.iter().flat_map(|shard| shard.up())
    }

    /// The sum of a number from the states of all hosts.
    pub fn total(&self, field: &str) -> u64 {
        self.iter().map(|shard| shard.total(field)).sum()
    }

    #[track_caller]
    pub fn wait_for<T>(&self, what: &str, probe: impl FnMut() -> Option<T>) -> T {
        wait::for_value(what, self.plan.wait_timeout(), probe)
    }

    /// `mako-raft` in the directory of the first shard.
    pub fn try_tool(&self, arguments: &str) -> Output {
        self[0].tool_command(0, arguments).env_remove("MAKO_RAFT_CONTROL_SOCKET").output().unwrap()
    }

    /// Like `try_tool`, but checks the exit status and returns the text.
    #[track_caller]
    pub fn tool(&self, arguments: &str, expected: i32) -> String {
        let output = self.try_tool(arguments);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(expected), "mako-raft {arguments}: {text}");
        text
    }

    #[track_caller]
    pub fn await_status(&self) -> String {
        let seconds = self.plan.wait_timeout().as_secs();
        self.tool(&format!("status -f cluster.yml --wait {seconds}"), 0)
    }

    /// What the replicas of a shard say of the cluster.
    pub fn reports(&self, shard: usize) -> impl Iterator<Item = ClusterReport> + '_ {
        self[shard].up().filter_map(|replica| replica.report().cluster)
    }

    /// The highest epoch that any shard has opened.
    pub fn epoch(&self) -> u64 {
        (0..self.len()).flat_map(|shard| self.reports(shard)).map(|it| it.epoch).max().unwrap()
    }

    /// Waits until every shard has acknowledged a transfer to another in an epoch after this one.
    /// Returns when the last of them first did so, in microseconds since 1970.
    #[track_caller]
    pub fn await_service(&self, epoch: u64) -> u64 {
        let first_served = |shard: &Shard| {
            let states = shard.up().map(|replica| replica.tell(""));
            let serving = states.filter(|it| it["served_epoch"].as_u64() > Some(epoch));
            serving.filter_map(|it| it["first_served_us"].as_u64()).min()
        };
        let times = || self.iter().map(first_served).collect::<Option<Vec<_>>>();
        self.wait_for("every shard to serve", times).into_iter().max().unwrap()
    }

    /// The longest time without an acknowledgement in any shard, after the leaders have moved between
    /// these regions. An old leader acknowledges its last transfers when the next epoch opens.
    pub fn longest_gap_us(&self, from: usize, to: usize) -> u64 {
        let gap = |it: &Shard| {
            let handover =
                it[to].get("first_served_us").saturating_sub(it[from].get("last_served_us"));
            handover.max(it[from].get("served_gap_us")).max(it[to].get("served_gap_us"))
        };
        self.iter().map(gap).max().unwrap()
    }

    /// Waits until all leaders serve from one region, and returns it.
    #[track_caller]
    pub fn await_region(&self) -> usize {
        self.wait_for("the leaders to gather", || {
            let epoch = self.epoch().max(1);
            let serves = |it: &Replica| {
                it.is_up() && it.get("leads") == 1 && it.get("served_epoch") == epoch
            };
            self[0].all().find(|&i| self.iter().all(|it| i < it.all().end && serves(&it[i])))
        })
    }

    /// Stops the load and checks the invariants: money is conserved across the shards, no
    /// acknowledged transfer is lost, and each shard's databases are equal. Returns the output of
    /// `mako-raft check`.
    #[track_caller]
    pub fn audit(&mut self) -> String {
        self.await_status();
        self.await_region();
        assert_eq!(self.settle(), self.money(), "money is not conserved");
        for shard in self.iter() {
            let acknowledged = Acknowledged::read(shard);
            for replica in shard.up() {
                let name = replica.name();
                assert_eq!(
                    acknowledged.missing_on(replica),
                    0,
                    "{name} lacks acknowledged transfers"
                );
                assert!(!replica.log().contains("panicked"), "{name} has panicked");
            }
        }
        self.tool("check -f cluster.yml", 0)
    }

    /// What all balances must add up to.
    pub fn money(&self) -> i64 {
        i64::try_from(MONEY * self.len() as u64).unwrap()
    }

    /// Stops the load, waits until each shard's databases are equal, and adds up their money.
    #[track_caller]
    pub fn settle(&mut self) -> i64 {
        self.iter_mut().for_each(|shard| shard.stop_load());
        let money = |shard: &Shard| {
            let states: Vec<_> = shard.up().map(|replica| replica.tell("")).collect();
            let leader = states.iter().find(|state| state["leads"] == 1)?;
            let agree =
                states.iter().all(|it| it["complete"] == 1 && it["digest"] == leader["digest"]);
            leader["money"].as_i64().filter(|_| agree)
        };
        self.wait_for("the databases of each shard to be equal", || self.iter().map(money).sum())
    }
}

impl Deref for Shards {
    type Target = [Shard];

    fn deref(&self) -> &[Shard] {
        &self.shards
    }
}

impl DerefMut for Shards {
    fn deref_mut(&mut self) -> &mut [Shard] {
        &mut self.shards
    }
}
