//! Three replicas of `ctest/bursts/host.c`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::harness::wait;
use crate::shard::Storage;
use crate::terminals::{Terminals, ALL};

/// The host's answer to a command.
pub struct Answer(String);

impl Answer {
    #[track_caller]
    pub fn get(&self, name: &str) -> u64 {
        let value = self.0.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        let Some(value) = value else { panic!("the answer {:?} lacks {name}", self.0) };
        value.parse().unwrap()
    }

    pub fn is_ok(&self) -> bool {
        self.get("status") == 0
    }
}

/// The logs that a replica has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Database {
    pub logs: u64,
    pub hash: u64,
}

pub struct BurstShard {
    replicas: Terminals,
    host: PathBuf,
    storage: Storage,
    partitions: usize,
}

/// The release of the host's library.
pub fn version(host: &Path) -> String {
    let mut shard = BurstShard::create(host, Storage::Memory, 1);
    shard.start(0);
    shard.status(0)["version"].as_str().expect("the status has a version").to_owned()
}

impl BurstShard {
    /// Longer than any wait of the host.
    pub const TIMEOUT: Duration = Duration::from_secs(90);

    /// Starts nothing.
    pub fn create(host: &Path, storage: Storage, partitions: usize) -> Self {
        let mut replicas = Terminals::create();
        replicas.configure(ALL.len(), partitions);
        replicas.set_timeout(Self::TIMEOUT);
        Self { replicas, host: host.to_owned(), storage, partitions }
    }

    pub fn start(&mut self, i: usize) {
        let mut command = self.replicas.replica_command(i, &self.host);
        if matches!(self.storage, Storage::Disk) {
            command.env("MAKO_RAFT_DATA_DIR", self.replicas.data_dir(i));
        }
        self.replicas[i].start(&command);
    }

    pub fn kill(&mut self, i: usize) {
        self.replicas[i].kill();
    }

    /// Sets an environment variable for later starts.
    pub fn set(&mut self, name: &'static str, value: impl ToString) {
        self.replicas.set(name, value);
    }

    pub fn pid(&self, i: usize) -> u32 {
        self.replicas[i].pid()
    }

    pub fn data_dir(&self, i: usize) -> PathBuf {
        self.replicas.data_dir(i)
    }

    pub fn name(&self, i: usize) -> &str {
        self.replicas[i].name()
    }

    pub fn running(&self) -> impl Iterator<Item = usize> + '_ {
        ALL.into_iter().filter(|&i| self.replicas[i].is_running())
    }

    pub fn send(&self, i: usize, command: &str) {
        self.replicas.send(i, command);
    }

    /// The answer to the oldest command that is still unanswered.
    #[track_caller]
    pub fn answer(&self, i: usize) -> Answer {
        Answer(self.replicas.await_prefix(i, ""))
    }

    #[track_caller]
    pub fn ask(&self, i: usize, command: &str) -> Answer {
        self.send(i, command);
        self.answer(i)
    }

    /// Gives every running replica a command, which must succeed.
    #[track_caller]
    pub fn tell_all(&self, command: &str) {
        for i in self.running() {
            assert!(self.ask(i, command).is_ok(), "{command} failed on {}", self.name(i));
        }
    }

    /// The replica shuts down once it has answered the commands that it has been sent.
    pub fn begin_shutdown(&mut self, i: usize) {
        self.replicas[i].close_input();
    }

    #[track_caller]
    pub fn await_shutdown(&mut self, i: usize) {
        self.replicas.shut_down(i);
    }

    /// Waits until this field of the answer to `state` is not 0 on a replica, and returns that one.
    #[track_caller]
    pub fn await_any(&self, field: &str) -> usize {
        wait::for_value(&format!("a replica with {field}"), Self::TIMEOUT, || {
            self.running().find(|&i| self.ask(i, "state").get(field) > 0)
        })
    }

    #[track_caller]
    pub fn await_no_quorum(&self, i: usize) {
        wait::until("the loss of the quorum", Self::TIMEOUT, || {
            self.ask(i, "state").get("has_quorum") == 0
        });
    }

    /// Waits until the replica leads three voters.
    #[track_caller]
    pub fn await_leader(&self, i: usize) {
        wait::until(&format!("{} to lead three voters", self.name(i)), Self::TIMEOUT, || {
            let voters = self.status(i)["replica"]["voters"].as_array().map_or(0, Vec::len);
            voters == ALL.len() && self.ask(i, "state").get("leads") == 1
        });
    }

    /// Commits a log in each partition, after which every earlier log is committed or lost.
    /// Requires equal databases on all running replicas, and returns one.
    #[track_caller]
    pub fn settle(&self) -> Database {
        let flush = format!("flush {}", self.partitions);
        wait::until("a log in each partition", Self::TIMEOUT, || {
            self.ask(self.await_any("leads"), &flush).is_ok()
        });
        let databases: Vec<_> = self.running().map(|i| self.database(i)).collect();
        let are_equal = databases.iter().all(|database| *database == databases[0]);
        assert!(are_equal, "the replicas differ: {databases:?}");
        databases[0]
    }

    fn database(&self, i: usize) -> Database {
        wait::for_value(&format!("a read barrier on {}", self.name(i)), Self::TIMEOUT, || {
            let answer = self.ask(i, "database");
            answer.is_ok().then(|| Database { logs: answer.get("logs"), hash: answer.get("hash") })
        })
    }

    fn status(&self, i: usize) -> Value {
        let json = self.replicas.ask(i, "status");
        self.answer(i);
        serde_json::from_str(&json).unwrap_or_default()
    }
}
