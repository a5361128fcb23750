//! The library as a host uses it: a configuration file, registrations, `setup`, `setup2`. A process
//! has one library, so each test that calls it has a process to itself.

use std::assert_matches;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, Sender};

use mako_raft::helper::{self, CallbackRole, HelperError};
use mako_raft::shard::report::Report;

use super::address::own_address;
use super::child::in_a_process;
use super::SOON;

/// Of the first partition's site, which is where the process listens. The next partition's site has
/// the next.
pub const PORT: u16 = 21_001;
/// Where a shard with [`SHOWS_STATUS`] answers.
pub const STATUS_PORT: u16 = 31_001;
/// A setting for [`Shard::new`].
pub const SHOWS_STATUS: &str = "control_port: 31001";

/// Runs a test of the global functions in a process of its own, and then shuts the library down.
pub fn with_library(body: impl Fn()) {
    in_a_process(|_| {
        body();
        let result = helper::shutdown();
        assert_matches!(
            result,
            Ok(()) | Err(HelperError::Lost(_)),
            "the test left something running: {result:?}"
        );
    });
}

/// A shard of one process, as a file. Partition 0 has site s101, partition 1 site s201, and so on.
pub struct Shard {
    _directory: tempfile::TempDir,
    pub file: PathBuf,
    pub host: String,
    partitions: u32,
}

impl Shard {
    /// `raft` is the content of that section.
    pub fn new(partitions: u32, raft: &str) -> Self {
        Self::at(own_address(), partitions, raft)
    }

    /// On an address that another process has chosen.
    pub fn at(host: String, partitions: u32, raft: &str) -> Self {
        let sites = || (0..partitions).map(|partition| format!("s{}01", partition + 1));
        let rows = sites().zip(PORT..).map(|(site, port)| format!("    - [\"{site}:{port}\"]\n"));
        let processes = sites().map(|site| format!("  {site}: localhost\n"));
        let (rows, processes): (String, String) = (rows.collect(), processes.collect());
        // These tests have no command with which to create a shard on disk.
        let auto = if raft.contains("data_dir") { "bootstrap: auto, " } else { "" };
        let text = format!(
            "site:\n  server:\n{rows}process:\n{processes}host:\n  localhost: {host}\nmode: {{ab: raft}}\nraft: {{{auto}{raft}}}\n"
        );
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shard.yml");
        std::fs::write(&file, text).unwrap();
        Self { _directory: directory, file, host, partitions }
    }

    /// The operator edits the file.
    pub fn replace(&self, from: &str, to: &str) {
        let text = std::fs::read_to_string(&self.file).unwrap();
        assert!(text.contains(from), "no {from:?} in {text}");
        std::fs::write(&self.file, text.replace(from, to)).unwrap();
    }

    /// Mako's line, for the process `name`.
    pub fn arguments_of(&self, name: &str) -> Vec<String> {
        let file = self.file.display().to_string();
        let line = ["", "-d", "60", "-f", &file, "-t", "30", "-T", "2000", "-n", "32", "-P", name];
        line.map(String::from).to_vec()
    }

    pub fn arguments(&self) -> Vec<String> {
        self.arguments_of("localhost")
    }

    pub fn try_set_up(&self) -> Result<Vec<String>, HelperError> {
        helper::setup(&self.arguments())
    }

    pub fn set_up(&self) -> Vec<String> {
        self.try_set_up().expect("a right configuration")
    }

    /// Sets up, registers callbacks everywhere, and leads.
    pub fn lead(&self) -> Receiver<Call> {
        self.set_up();
        let calls = listen_to_all(self.partitions);
        start_and_lead();
        calls
    }

    /// A leader whose callback panics at the first log; when this returns, the replica has stopped
    /// itself.
    pub fn lead_and_fail(&self) {
        self.set_up();
        let fail = |_: helper::LogCall<'_>| panic!("a callback that fails");
        helper::register_log(CallbackRole::Leader, 0, Box::new(fail)).unwrap();
        start_and_lead();
        assert_eq!((helper::leader_site(0), helper::leader_site(1)), (Some(0), Some(1)));
        assert_eq!(helper::submit(b"log", 0), Ok(1));
        let result = helper::wait_for_submit(0);
        assert_matches!(result, Err(HelperError::Lost(_) | HelperError::Unfinished(_)));
    }

    /// What the status endpoint says, where the shard [`SHOWS_STATUS`].
    pub fn status(&self) -> Report {
        status_at(&self.host)
    }
}

/// What the status endpoint at this address says.
pub fn status_at(host: &str) -> Report {
    let mut client = TcpStream::connect((host, STATUS_PORT)).expect("it listens");
    client.write_all(b"GET /status HTTP/1.0\r\n\r\n").expect("it is connected");
    let text = io::read_to_string(client).expect("text");
    serde_json::from_str(text.split_once("\r\n\r\n").expect("HTTP").1).expect("a status")
}

/// Who was called, for which partition and slot, with which log.
pub type Call = (CallbackRole, u32, u64, Vec<u8>);

pub fn listen(role: CallbackRole, partition: u32, calls: &Sender<Call>) {
    let calls = calls.clone();
    let record = move |call: helper::LogCall<'_>| {
        // A test that has seen enough may have ended.
        let _ = calls.send((role, call.partition, call.slot, call.log.bytes().to_vec()));
        0
    };
    helper::register_log(role, partition, Box::new(record)).unwrap();
}

pub fn listen_to_all(partitions: u32) -> Receiver<Call> {
    let (sender, calls) = mpsc::channel();
    for partition in 0..partitions {
        listen(CallbackRole::Leader, partition, &sender);
        listen(CallbackRole::Follower, partition, &sender);
    }
    calls
}

pub fn listen_to_elections() -> Receiver<i32> {
    let (sender, codes) = mpsc::channel();
    let tell = move |code| {
        // A test that has seen enough may have ended.
        let _ = sender.send(code);
    };
    helper::register_election(Some(Box::new(tell))).unwrap();
    codes
}

/// `setup2`, until the host is told that it leads.
pub fn start_and_lead() {
    let codes = listen_to_elections();
    helper::setup2(0, 0).unwrap();
    assert_eq!(codes.recv_timeout(SOON), Ok(1), "leadership");
}

/// The shutdown must complete, and must not report success.
#[track_caller]
pub fn shut_down_after_a_loss() {
    let result = helper::shutdown();
    assert_matches!(result, Err(HelperError::Lost(_)));
}

pub fn stopped_itself<T: std::fmt::Debug>(result: Result<T, HelperError>) {
    let says_so = |error: &HelperError| matches!(error, HelperError::Internal(text) if text.contains("stopped itself"));
    assert!(result.as_ref().is_err_and(says_so), "{result:?}");
}
