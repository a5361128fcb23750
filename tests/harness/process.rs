//! Child processes of the Rust tests, which may be the running test again. Some unit tests and the
//! driver `process-test` include this file by path, so it must not use the rest of the harness.

#![allow(dead_code, reason = "no test program uses all of it")]

use std::ops::{Deref, DerefMut};
use std::process::{Child, Command};

use rustix::process::{kill_process, waitid, Pid, Signal, WaitId, WaitIdOptions};

/// Carries a replica's command line to the child, one argument per line.
const REPLICA_ARGUMENTS: &str = "MAKO_RAFT_TEST_REPLICA";

/// A command that runs only the calling test. Call it on the test's own thread, which the test
/// runner names after the test.
pub fn this_test() -> Command {
    let thread = std::thread::current();
    let mut command = Command::new(std::env::current_exe().unwrap());
    let test = thread.name().expect("called on a test's own thread");
    command.args(["--exact", test, "--include-ignored", "--nocapture"]);
    command
}

/// Like [`this_test`], for a test that starts by checking [`replica_arguments`].
pub fn replica(arguments: &[impl AsRef<str>]) -> Command {
    let arguments: Vec<&str> = arguments.iter().map(AsRef::as_ref).collect();
    let mut command = this_test();
    command.env(REPLICA_ARGUMENTS, arguments.join("\n"));
    command
}

/// The arguments for `setup`, if this process was started by [`replica`].
pub fn replica_arguments() -> Option<Vec<String>> {
    let arguments = std::env::var(REPLICA_ARGUMENTS).ok()?;
    let program_name = std::iter::once("");
    Some(program_name.chain(arguments.split('\n')).map(String::from).collect())
}

/// A child process that is killed when it is dropped, so that a failed test leaves none running.
pub struct Process(Child);

impl Process {
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}")))
    }

    /// Sends SIGSTOP, and returns when all threads have stopped, or the process has exited.
    pub fn freeze(&self) {
        let pid = Pid::from_child(&self.0);
        kill_process(pid, Signal::STOP).unwrap();
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options).unwrap();
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
