//! Shards of the hosts in `ctest/snapshots`. This file has the waits and checks that tests share.
//!
//! - `plan.rs`: describes a shard. Start here
//! - `deployment.rs`: starts the hosts, and runs `mako-raft`
//! - `replica.rs`: one host process and its files
//! - `status.rs`: the result of `mako-raft status`

mod deployment;
mod plan;
mod replica;
mod status;

use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

use mako_raft::shard::report::{DatabaseState, Role};
use serde_json::Value;

use crate::harness::wait;
use deployment::Deployment;
pub use plan::{Plan, Storage};
pub use replica::Replica;
pub use status::Status;

pub const MIB: u64 = 1 << 20;

/// Longer than the processes of a [`Plan::light`] shard take to bootstrap and elect a leader.
const OBSERVATION: Duration = Duration::from_millis(1_500);

pub struct Shard {
    deployment: Deployment,
    timeout: Duration,
    began: Instant,
}

impl Plan {
    /// Writes the shard's file, and starts nothing.
    pub fn create(self) -> Shard {
        Shard {
            timeout: self.wait_timeout(),
            deployment: Deployment::new(self),
            began: Instant::now(),
        }
    }

    /// Starts every replica, and starts the load when all are voters.
    pub fn start(self) -> Shard {
        let mut shard = self.clone().create();
        if self.setting("tls_ca").is_some() {
            shard.tool(0, "certs -f shard.yml", 0);
            std::os::unix::fs::symlink("certs", shard.path("tls")).unwrap();
        }
        shard.start_new();
        shard.await_voters();
        shard.start_load();
        shard
    }

    /// Like `start`, and waits until every replica has compacted its Raft log.
    pub fn start_compacted(self) -> Shard {
        let shard = self.start();
        shard.await_compaction();
        if shard.storage() == Storage::Memory && shard.all().len() > 2 {
            shard.wait("the first snapshot to be outdated", || shard.is_past_its_snapshots());
        }
        shard
    }
}

impl Shard {
    /// Prints a line with the time since the start.
    pub fn say(&self, text: &str) {
        println!("{:8.2} s  {text}", self.began.elapsed().as_secs_f64());
    }

    /// Waits until `mako-raft status` exits with 0, which is the gate of every procedure.
    #[track_caller]
    pub fn await_status(&self) -> Status {
        let mut reported = Instant::now();
        self.wait_for("mako-raft status to exit with 0", || {
            let status = self.status();
            if reported.elapsed() >= Duration::from_secs(10) {
                self.say(&format!("waiting for the status: {}", status.verdict().trim_end()));
                reported = Instant::now();
            }
            status.is_ok().then_some(status)
        })
    }

    #[track_caller]
    pub fn transfer(&self, to: usize) {
        let (name, seconds) = (self[to].name(), self.timeout.as_secs());
        let arguments = format!("transfer -f shard.yml --to {name} --timeout {seconds}");
        self.tool(self.leader(), &arguments, 0);
        self.wait("the transfer", || self[to].get("leads") == 1);
    }

    /// Polls until `probe` has a result. Fails at once if a host ends.
    #[track_caller]
    pub fn wait_for<T>(&self, what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
        wait::for_value(what, self.timeout, || {
            self.tell_all("");
            probe()
        })
    }

    #[track_caller]
    pub fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) {
        self.wait_for(what, || holds().then_some(()));
    }

    /// Waits for a host whose state has a number above zero in `field`.
    #[track_caller]
    pub fn await_any(&self, field: &str) -> usize {
        let find = || self.all().find(|&i| self[i].is_up() && self[i].get(field) > 0);
        self.wait_for(&format!("a host with {field:?} above 0"), find)
    }

    #[track_caller]
    pub fn leader(&self) -> usize {
        self.await_any("leads")
    }

    /// The leader and two followers.
    #[track_caller]
    pub fn roles(&self) -> [usize; 3] {
        let leader = self.leader();
        [0, 1, 2].map(|offset| (leader + offset) % self.all().len())
    }

    #[track_caller]
    pub fn await_state(&self, i: usize, state: DatabaseState) {
        let what = format!("the database of {} to be {state}", self[i].name());
        self.wait(&what, || self[i].report().database_state == state);
    }

    #[track_caller]
    pub fn await_log(&self, i: usize, text: &str) {
        self.wait(&format!("{} to log {text:?}", self[i].name()), || self[i].log().contains(text));
    }

    #[track_caller]
    pub fn await_role(&self, i: usize, role: Role) {
        let what = format!("{} to have the role {role}", self[i].name());
        self.wait(&what, || self[i].report().role() == Some(role));
    }

    #[track_caller]
    pub fn await_advice(&self, i: usize, text: &str) {
        self.wait(&format!("advice from {} with {text:?}", self[i].name()), || {
            self[i].report().replica.and_then(|it| it.advice).is_some_and(|it| it.contains(text))
        });
    }

    /// Checks for a while that something does not happen. A busy machine cannot make this fail.
    #[track_caller]
    pub fn assert_stays(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let began = Instant::now();
        let has_held = self.wait_for(what, || match holds() {
            true => (began.elapsed() >= OBSERVATION).then_some(true),
            false => Some(false),
        });
        assert!(has_held, "no longer true: {what}");
    }

    /// Checks that these replicas neither bootstrap a shard nor join one.
    #[track_caller]
    pub fn assert_stay_empty(&self, replicas: &[usize]) {
        let is_empty = |&i: &usize| self[i].lineage().is_none() && self[i].get("logs") == 0;
        self.assert_stays("the empty processes wait", || replicas.iter().all(is_empty));
    }

    /// Waits until every replica votes, so that the shard tolerates failures again.
    #[track_caller]
    pub fn await_voters(&self) {
        let tolerated = (self.all().len() - 1) / 2;
        let votes = |replica: &Replica| {
            let Some(status) = replica.report().replica else { return false };
            (status.voters.len(), status.learners.len()) == (self.all().len(), 0)
                && (status.role != Role::Leader
                    || status.survives.is_some_and(|it| it.log == tolerated))
        };
        self.wait("all replicas to vote", || self.total("leads") == 1 && self.up().all(votes));
    }

    /// Waits until this many more bytes of logs are committed.
    #[track_caller]
    pub fn await_commits(&self, bytes: u64) {
        let committed = || self.up().map(|replica| replica.get("log_bytes")).max().unwrap();
        let target = committed() + bytes;
        self.wait(&format!("{bytes} bytes to commit"), || committed() >= target);
    }

    /// Waits until every replica that is up has dropped all entries that it has now.
    #[track_caller]
    pub fn await_compaction(&self) {
        let end = |it: &Replica| (it.part(|it| it.replica).last_index, it.files("segment-").pop());
        let ends: Vec<_> = self.up().map(end).collect();
        for (replica, (index, segment)) in self.up().zip(ends) {
            self.wait(&format!("{} to compact", replica.name()), || {
                replica.part(|it| it.replica).first_in_memory > index + 1
                    && (self.storage() == Storage::Memory
                        || replica.files("segment-").first() > segment.as_ref())
            });
        }
    }

    /// A shard in memory saves once before it compacts. A rebuild needs a new save after this.
    pub fn is_past_its_snapshots(&self) -> bool {
        let reports = || self.up().map(Replica::report);
        let oldest = reports().filter_map(|it| Some(it.replica?.first_in_memory)).min();
        reports().filter_map(|it| it.snapshot).all(|it| {
            let is_outdated = it.stored.is_none_or(|stored| Some(stored.index + 1) < oldest);
            is_outdated && it.progress.is_empty() && it.spilled_bytes == 0
        })
    }

    /// Stops the load, and waits until every database that is up is complete, equals the others,
    /// and equals a replay of the committed log. Returns the number of logs.
    #[track_caller]
    pub fn converge(&mut self) -> u64 {
        self.stop_load();
        let state = self.wait_for("equal databases that match the log", || {
            let states: Vec<Value> = self.up().map(|replica| replica.tell("")).collect();
            let leader = states.iter().find(|state| state["leads"] == 1)?;
            let agrees = |state: &Value| {
                state["complete"] == 1
                    && state["tables"] == leader["tables"]
                    && ["running", "differing", "loading"].iter().all(|field| state[field] == 0)
            };
            states.iter().all(agrees).then(|| leader.clone())
        });
        assert_eq!(state["stale_logs"], 0, "a leader executed logs on a diverged database");
        for replica in self.all().map(|i| &self[i]) {
            assert!(!replica.log().contains("panicked"), "{} has panicked", replica.name());
        }
        state["logs"].as_u64().unwrap()
    }
}

impl Deref for Shard {
    type Target = Deployment;

    fn deref(&self) -> &Deployment {
        &self.deployment
    }
}

impl DerefMut for Shard {
    fn deref_mut(&mut self) -> &mut Deployment {
        &mut self.deployment
    }
}
