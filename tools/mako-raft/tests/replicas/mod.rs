//! A shard of real processes, and the command. Each replica is this test program, started again.

pub mod database;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use harness::address::own_address;
use harness::process;
use harness::wait::eventually;
use mako_raft::helper::{self, CallbackRole};

pub use harness::process::Process as Replica;

const FILE: &str = "shard.yml";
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
    pub host: String,
    has_snapshots: bool,
}

impl Shard {
    pub fn new() -> Self {
        let place = tempfile::tempdir().unwrap();
        let shard = Self { place, host: own_address(), has_snapshots: false };
        shard.write(FILE, &[shard.host.as_str(); 3], "");
        shard
    }

    /// Writes a configuration file that has one process on each of `hosts` and ends with `more`.
    pub fn write(&self, file: &str, hosts: &[&str], more: &str) {
        let [mut rows, mut processes, mut addresses] = [const { String::new() }; 3];
        for row in 1..=2 {
            let site = |at: usize| format!("\"s{}{row}:{}\"", at + 1, 22_000 + 100 * at + row);
            rows += &format!("    - [{}]\n", Vec::from_iter((0..hosts.len()).map(site)).join(", "));
        }
        for ((name, host), number) in PROCESSES.iter().zip(hosts).zip(1..) {
            processes += &format!("  s{number}1: {name}\n  s{number}2: {name}\n");
            addresses += &format!("  {name}: {host}\n");
        }
        let text = format!("site:\n  server:\n{rows}process:\n{processes}host:\n{addresses}");
        std::fs::write(self.path(file), text + "mode: {ab: raft}\n" + more).unwrap();
    }

    /// Its hosts register snapshot callbacks and declare nothing about stepping down.
    pub fn with_snapshots() -> Self {
        Self { has_snapshots: true, ..Self::new() }
    }

    pub fn file(&self) -> String {
        self.argument(FILE)
    }

    /// [`Self::path`] for a command line.
    pub fn argument(&self, name: &str) -> String {
        self.path(name).display().to_string()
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

    /// A file of the test, or the data directory of the process with this name.
    pub fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// While this file exists, the log callbacks of `process` do not return.
    pub fn hang_file(&self, process: &str) -> PathBuf {
        self.place.path().join(format!("{process}.hang"))
    }

    /// Sets the digest that `process` reports. If it has one at its start, it submits no logs.
    pub fn set_digest(&self, process: &str, digest: u64) {
        std::fs::write(self.path(process).with_extension("digest"), digest.to_string()).unwrap();
    }

    /// The command that starts `process` from `file`, with its log on disk.
    pub fn replica(&self, process: &str, file: &str) -> Command {
        let [file, data] = [file, process].map(|name| self.argument(name));
        let mut command = process::replica(&["-b", "-f", &file, "-P", process, "-r", &data]);
        command.env("XDG_RUNTIME_DIR", self.place.path()).stdout(Stdio::null());
        command
    }

    /// Starts the host of [`be_one_if_told`].
    pub fn start(&self, process: &str) -> Replica {
        Replica::spawn(
            self.replica(process, FILE)
                .envs(self.has_snapshots.then_some((DATABASE, self.place.path())))
                .env(HANG, self.hang_file(process))
                .env(DIGEST, self.path(process).with_extension("digest")),
        )
    }

    /// Starts each of [`PROCESSES`], and creates the shard.
    #[track_caller]
    pub fn create(&self) -> [Replica; 3] {
        let replicas = PROCESSES.map(|process| self.start(process));
        self.init();
        replicas
    }

    #[track_caller]
    pub fn init(&self) {
        self.once(0, &["init"], &["Created the shard."]);
    }

    pub fn tool(&self, words: &[&str]) -> Command {
        let mut command = tool();
        command.args(words).env("XDG_RUNTIME_DIR", self.place.path());
        command
    }

    /// The command, as the operator gives it.
    pub fn command(&self, words: &[&str]) -> Output {
        self.tool(words).output().unwrap()
    }

    /// Runs it once. It must end with `status` and say `part`.
    #[track_caller]
    pub fn expect(&self, status: i32, words: &[&str], part: &str) {
        outcome(&mut self.tool(words), status, &[part]).unwrap();
    }

    /// Runs it once with the shard's file. It must end with `status` and say all `parts`.
    #[track_caller]
    pub fn once(&self, status: i32, words: &[&str], parts: &[&str]) {
        outcome(self.tool(words).args(["-f", &self.file()]), status, parts).unwrap();
    }

    /// Repeats it with the shard's file until it ends with `status` and says all `parts`.
    #[track_caller]
    pub fn until(&self, status: i32, words: &[&str], parts: &[&str]) {
        eventually(|| outcome(self.tool(words).args(["-f", &self.file()]), status, parts));
    }
}

/// The `mako-raft` command, without arguments.
pub fn tool() -> Command {
    Command::new(env!("CARGO_BIN_EXE_mako-raft"))
}

/// Runs `command`. Returns its line and output unless it ends with `status` and says all `parts`.
pub fn outcome(command: &mut Command, status: i32, parts: &[&str]) -> Result<(), (String, Output)> {
    let output = command.output().unwrap();
    let text = said(&output);
    if output.status.code() == Some(status) && parts.iter().all(|part| text.contains(part)) {
        Ok(())
    } else {
        Err((format!("{command:?}"), output))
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
    if directory.is_none() {
        helper::set_on_step_down(helper::OnStepDown::SavesAsLeader);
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
