//! A shard in this process, started through the `Shard` API with a host of the test's choice.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mako_raft::config::{Builder, Configuration};
use mako_raft::{Host, Log, Shard};
use tempfile::TempDir;

use super::address::own_address;
use super::wait::eventually;

pub const NAMES: [&str; 3] = ["a", "b", "c"];
pub const PARTITIONS: u32 = 2;

/// The addresses and directories of one shard.
pub struct Layout {
    pub host: String,
    pub directory: TempDir,
}

impl Layout {
    #[allow(clippy::new_without_default, reason = "no two layouts are alike")]
    pub fn new() -> Self {
        Self { host: own_address(), directory: tempfile::tempdir().unwrap() }
    }

    pub fn address(&self, number: usize) -> String {
        format!("{}:{}", self.host, 7001 + number)
    }

    /// A file of the test, or the data directory of the replica with this name.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn socket(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.sock"))
    }

    /// One of `members`. It needs no `init` even on disk, and has the default settings otherwise.
    pub fn one_of(&self, name: &str, members: &[&str]) -> Builder {
        let mut builder = Builder::new(name).set("bootstrap", "auto");
        for (number, member) in members.iter().enumerate() {
            builder = builder.member(member, &self.address(number));
        }
        builder
    }

    /// The only member, `a`.
    pub fn alone(&self) -> Builder {
        self.one_of("a", &["a"])
    }

    /// One of [`NAMES`]. The election timeout is so long that a busy machine causes no election.
    pub fn in_memory(&self, name: &str) -> Builder {
        self.one_of(name, &NAMES).partitions(PARTITIONS).election_timeout(Duration::from_secs(5))
    }

    /// The same with a data directory, whose Raft log is compacted early.
    pub fn builder(&self, name: &str) -> Builder {
        self.in_memory(name).data_dir(self.path(name)).set("log_disk_bytes", "1MiB")
    }
}

/// Builds the configuration, and chooses memory if it has no data directory.
#[track_caller]
pub fn configure(builder: &Builder) -> Configuration {
    match builder.build().unwrap() {
        built if built.lacks_storage_choice() => builder.clone().in_memory().build().unwrap(),
        built => built,
    }
}

#[track_caller]
pub fn start_shard(builder: &Builder, host: Arc<dyn Host>) -> Shard {
    Shard::start(configure(builder), host).unwrap()
}

#[track_caller]
pub fn wait_for_voters(shard: &Shard, names: &[&str]) {
    eventually(|| {
        let status = shard.status().unwrap();
        (status.voters == names).then_some(()).ok_or(status)
    });
}

/// Shuts the replicas down at the same time, so that none waits to transfer its leadership.
pub fn shut_down<'a>(shards: impl IntoIterator<Item = &'a Shard>) {
    std::thread::scope(|scope| {
        for shard in shards {
            scope.spawn(|| shard.shutdown().unwrap());
        }
    });
}

/// A host whose database is always empty.
pub struct IgnoresLogs;

impl Host for IgnoresLogs {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}
