//! Three replicas of a shard, each in a process of its own: this test program, started again.

#[path = "../../../../tests/harness/address.rs"]
pub mod address;
pub mod database;
#[path = "../../../../tests/harness/process.rs"]
pub mod process;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mako_raft::helper::{self, CallbackRole};

pub use process::Process as Replica;

pub const SOON: Duration = Duration::from_secs(30);
/// The shard's directory, if the replica is to register snapshot callbacks.
const DATABASE: &str = "MAKO_RAFT_TEST_DATABASE";
/// A file. While it exists, the replica's log callbacks do not return.
const HANG: &str = "MAKO_RAFT_TEST_HANG";
/// See [`Shard::set_digest`].
const DIGEST: &str = "MAKO_RAFT_TEST_DIGEST";
/// In the order of the files.
pub const PROCESSES: [&str; 3] = ["localhost", "p1", "p2"];

/// The files of a shard with two partitions, and a place for its data and its control sockets.
pub struct Shard {
    pub place: tempfile::TempDir,
    host: String,
    has_snapshots: bool,
}

impl Shard {
    pub fn new() -> Self {
        let place = tempfile::tempdir().unwrap();
        let host = address::own_address();
        let row = |first: u16| {
            let site = |at: u16| format!("\"s{}{first}:{}\"", at + 1, 22_000 + 100 * at + first);
            format!("    - [{}]\n", [0, 1, 2].map(site).join(", "))
        };
        let process = |at: usize| {
            let name = PROCESSES[at];
            format!("  s{}1: {name}\n  s{}2: {name}\n", at + 1, at + 1)
        };
        let hosts = PROCESSES.map(|name| format!("  {name}: {host}\n")).concat();
        let text = format!(
            "site:\n  server:\n{}{}process:\n{}host:\n{hosts}mode: {{ab: raft}}\n",
            row(1),
            row(2),
            [0, 1, 2].map(process).concat()
        );
        std::fs::write(place.path().join("shard.yml"), text).unwrap();
        Self { place, host, has_snapshots: false }
    }

    /// Its hosts register snapshot callbacks and declare nothing about stepping down.
    pub fn with_snapshots() -> Self {
        Self { has_snapshots: true, ..Self::new() }
    }

    pub fn file(&self) -> String {
        self.place.path().join("shard.yml").display().to_string()
    }

    /// Appends a `raft` section with these settings to the shard's file.
    pub fn set(&self, settings: &str) {
        let text = std::fs::read_to_string(self.file()).unwrap();
        std::fs::write(self.file(), format!("{text}raft: {{{settings}}}\n")).unwrap();
    }

    /// Of a process's page.
    pub fn page(&self, process: &str) -> String {
        let at = PROCESSES.iter().position(|name| *name == process).expect("a process");
        format!("http://{}:{}/", self.host, 32_001 + 100 * at)
    }

    pub fn data(&self, process: &str) -> PathBuf {
        self.place.path().join(process)
    }

    /// While this file exists, the log callbacks of `process` do not return.
    pub fn hang_file(&self, process: &str) -> PathBuf {
        self.place.path().join(format!("{process}.hang"))
    }

    /// Sets the digest that `process` reports. If it has one at its start, it submits no logs.
    pub fn set_digest(&self, process: &str, digest: u64) {
        std::fs::write(self.data(process).with_extension("digest"), digest.to_string()).unwrap();
    }

    /// Its log is on disk.
    pub fn start(&self, process: &str) -> Replica {
        let data = self.data(process).display().to_string();
        Replica::spawn(
            process::replica(&["-b", "-f", &self.file(), "-P", process, "-r", &data])
                .envs(self.has_snapshots.then_some((DATABASE, self.place.path())))
                .env(HANG, self.hang_file(process))
                .env(DIGEST, self.data(process).with_extension("digest"))
                .env("XDG_RUNTIME_DIR", self.place.path())
                .stdout(Stdio::null()),
        )
    }

    /// The command, as the operator gives it.
    pub fn command(&self, words: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mako-raft"));
        command.args(words).env("XDG_RUNTIME_DIR", self.place.path()).output().unwrap()
    }

    /// Runs it once with the shard's file. It must end with `status` and say all `parts`.
    #[track_caller]
    pub fn once(&self, status: i32, words: &[&str], parts: &[&str]) {
        let output = self.command(&[words, &["-f", &self.file()]].concat());
        let says_all = parts.iter().all(|part| said(&output).contains(part));
        assert!(output.status.code() == Some(status) && says_all, "{words:?}: {output:?}");
    }

    /// The same with the shard's file, until it ends with `status` and says all `parts`.
    pub fn until(&self, status: i32, words: &[&str], parts: &[&str]) {
        let deadline = Instant::now() + SOON;
        loop {
            let output = self.command(&[words, &["-f", &self.file()]].concat());
            let text = said(&output);
            if output.status.code() == Some(status) && parts.iter().all(|part| text.contains(part))
            {
                return;
            }
            assert!(Instant::now() < deadline, "{words:?}: {output:?}");
        }
    }
}

/// All that it said.
pub fn said(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes)).concat()
}

/// First in each test: a replica that it starts is this program, with this test.
pub fn be_one_if_told() {
    let Some(arguments) = process::replica_arguments() else { return };
    // With RUST_LOG=info they tell what they do.
    env_logger::init();
    helper::setup(&arguments).unwrap();
    for partition in 0..2 {
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let hang_file = std::env::var_os(HANG).map(PathBuf::from);
            let on_log = move || {
                while hang_file.as_ref().is_some_and(|file| file.exists()) {
                    std::thread::sleep(Duration::from_millis(5));
                }
                0
            };
            helper::register_log(role, partition, Box::new(move |_| on_log())).unwrap();
        }
    }
    let directory = std::env::var_os(DATABASE);
    if let Some(directory) = &directory {
        helper::register_database(0, Arc::new(database::Database::new(directory.into()))).unwrap();
    }
    if let Some(file) = std::env::var_os(DIGEST).filter(|file| Path::new(file).exists()) {
        database::register_digest(file.into());
        // The loop below could not be paused.
        helper::setup2(0, 0).unwrap();
        loop {
            std::thread::park();
        }
    }
    helper::setup2(0, 0).unwrap();
    let mut was_leader = false;
    loop {
        // A host with a database submits only while it leads, plus one late batch.
        let has_batch = std::mem::replace(&mut was_leader, helper::is_leader(0));
        for partition in (0..2).filter(|_| has_batch || directory.is_none()) {
            // Refused where another process leads.
            let _ = helper::submit(b"a log", partition);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Some segment of a log.
pub fn first_segment(data: &Path) -> PathBuf {
    data.join("group-0/segment-0000000001.log")
}
