//! One process of `ctest/node`. Commands and answers are numbered lines, so commands can overlap.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use crate::harness::{programs, Launcher};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Node {
    launcher: Launcher,
    directory: PathBuf,
    environment: Vec<(String, String)>,
    last_id: Cell<u64>,
    /// Answers that arrived while another one was awaited.
    answers: RefCell<BTreeMap<u64, String>>,
}

/// A command whose answer has not been read.
pub struct Pending {
    id: u64,
    command: String,
}

impl Node {
    pub(super) fn new(name: &str, directory: &Path) -> Self {
        Self {
            launcher: Launcher::new(name, directory),
            directory: directory.into(),
            environment: Vec::new(),
            last_id: Cell::new(0),
            answers: RefCell::default(),
        }
    }

    /// Sets the additional variables of later starts.
    pub fn set_environment(&mut self, variables: Vec<(String, String)>) {
        self.environment = variables;
    }

    /// Starts the process, which does not call the library yet.
    #[track_caller]
    pub fn spawn(&mut self) {
        self.launcher.start(Command::new(programs::path("node")).envs(self.environment.clone()));
    }

    pub fn record_file(&self, incarnation: usize) -> PathBuf {
        self.directory.join(format!("{}.{incarnation}.record", self.name()))
    }

    #[track_caller]
    pub fn begin(&self, command: &str) -> Pending {
        let id = self.last_id.get() + 1;
        self.last_id.set(id);
        assert!(self.send(&format!("{id} {command}")), "{} ended before {command:?}", self.name());
        Pending { id, command: command.to_owned() }
    }

    #[track_caller]
    pub fn finish(&self, Pending { id, command }: Pending, timeout: Duration) -> String {
        let (name, began) = (self.name(), Instant::now());
        let mut answers = self.answers.borrow_mut();
        loop {
            if let Some(answer) = answers.remove(&id) {
                return answer;
            }
            let line = match self.read_line(timeout.saturating_sub(began.elapsed())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => panic!("{name} ended during {command:?}"),
                Err(_) => panic!("{name} did not answer {command:?} within {timeout:?}"),
            };
            let (number, answer) = line.split_once(' ').unwrap_or((&line, ""));
            answers.insert(number.parse().expect(&line), answer.to_owned());
        }
    }

    #[track_caller]
    pub fn ask(&self, command: &str) -> String {
        self.ask_within(command, ANSWER_TIMEOUT)
    }

    #[track_caller]
    pub fn ask_within(&self, command: &str, timeout: Duration) -> String {
        self.finish(self.begin(command), timeout)
    }

    #[track_caller]
    pub fn number(&self, command: &str) -> u64 {
        let answer = self.ask(command);
        answer.parse().expect(&answer)
    }

    #[track_caller]
    pub fn expect(&self, command: &str, answer: &str) {
        assert_eq!(self.ask(command), answer, "{}: {command}", self.name());
    }

    /// Requires the answer `ok`.
    #[track_caller]
    pub fn run(&self, command: &str) {
        self.expect(command, "ok");
    }

    #[track_caller]
    pub fn run_within(&self, command: &str, timeout: Duration) {
        assert_eq!(self.ask_within(command, timeout), "ok", "{}: {command}", self.name());
    }

    /// Runs one of the host's `await` commands, whose last argument is a timeout.
    #[track_caller]
    pub fn run_await(&self, command: &str, timeout: Duration) {
        self.run_within(&format!("{command} {}", timeout.as_millis()), timeout + ANSWER_TIMEOUT);
    }

    /// Waits until the callbacks of the partition have been called this often.
    #[track_caller]
    pub fn await_calls(&self, partition: usize, calls: u64, timeout: Duration) {
        self.run_await(&format!("await {partition} {calls}"), timeout);
    }
}

impl Deref for Node {
    type Target = Launcher;

    fn deref(&self) -> &Launcher {
        &self.launcher
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Launcher {
        &mut self.launcher
    }
}
