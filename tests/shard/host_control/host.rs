//! A host of any kind that records its callbacks, and whose callbacks the test can hold.

use std::assert_matches;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::time::Duration;

use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::{Cancellation, Digest, Error, Execution, ExecutionStart, Host, HostError, Log};
use parking_lot::{Condvar, Mutex};

use crate::shard::fixture::Running;

#[derive(Default)]
struct Calls {
    made: Vec<&'static str>,
    held: Option<&'static str>,
}

/// A transaction is its timestamp, and has a log of its own.
pub struct Recorder {
    execution: Execution,
    pub numbers: Mutex<BTreeSet<u64>>,
    calls: Mutex<Calls>,
    changed: Condvar,
}

impl Recorder {
    fn call(&self, name: &'static str) {
        let mut calls = self.calls.lock();
        calls.made.push(name);
        self.changed.notify_all();
        self.changed.wait_while_for(&mut calls, |it| it.held == Some(name), SOON);
    }

    /// From now on this callback does not return, or with `None` all do.
    pub fn hold(&self, name: Option<&'static str>) {
        self.calls.lock().held = name;
        self.changed.notify_all();
    }

    /// The calls up to the next one with this name, which are then forgotten.
    pub fn calls_within(&self, name: &str, timeout: Duration) -> Option<Vec<&'static str>> {
        let mut calls = self.calls.lock();
        self.changed.wait_while_for(&mut calls, |it| !it.made.contains(&name), timeout);
        let position = calls.made.iter().position(|&it| it == name)?;
        Some(calls.made.drain(..=position).collect())
    }

    #[track_caller]
    pub fn calls_until(&self, name: &str) -> Vec<&'static str> {
        let calls = self.calls_within(name, SOON);
        calls.unwrap_or_else(|| panic!("no {name} after {:?}", self.calls.lock().made))
    }

    pub fn has_called(&self, name: &str) -> bool {
        self.calls.lock().made.contains(&name)
    }
}

fn parse(text: &[u8]) -> impl Iterator<Item = u64> + '_ {
    std::str::from_utf8(text).unwrap().split_ascii_whitespace().map(|it| it.parse().unwrap())
}

impl Host for Recorder {
    fn execution(&self) -> Execution {
        self.execution
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        parse(log).last()
    }

    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        if log.cut.is_none() {
            self.numbers.lock().extend(parse(log.bytes));
        }
        Vec::new()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        self.call("save");
        self.numbers.lock().iter().try_for_each(|it| write!(output, "{it} "))
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        *self.numbers.lock() = parse(io::read_to_string(input)?.as_bytes()).collect();
        self.call("load");
        Ok(())
    }

    fn has_digest(&self) -> bool {
        true
    }

    /// It is too slow to notice a cancellation.
    fn digest(&self, _: u32, _: &Cancellation) -> Result<Digest, HostError> {
        self.call("digest");
        Ok(Digest { value: self.numbers.lock().iter().sum(), version: 1 })
    }

    fn leadership_changed(&self, is_leader: bool) {
        self.call(if is_leader { "leader" } else { "follower" });
    }

    fn start_executing(&self, _: ExecutionStart) {
        self.call("start");
    }

    fn stop_executing(&self) {
        self.call("stop");
    }

    fn pause(&self) {
        self.call("pause");
    }

    fn resume(&self) {
        self.call("resume");
    }
}

pub type Replica = Running<Recorder>;

impl Replica {
    pub fn start(builder: Builder, execution: Execution) -> Self {
        let (numbers, calls, changed) = Default::default();
        let host = Recorder { execution, numbers, calls, changed };
        Self::new(&builder.set("max_log_bytes", "1MiB"), host)
    }

    /// Executes a transaction on partition 0, and waits until it is durable.
    pub fn commit(&self, number: u64) {
        self.host.numbers.lock().insert(number);
        let receipt = self.shard.submit(0, number.to_string().as_bytes()).unwrap();
        if self.host.execution == Execution::WithWatermark {
            self.shard.promise(1, number).unwrap();
        }
        receipt.wait_timeout(SOON).unwrap();
    }

    /// Executes a transaction whose log is too long.
    pub fn lose(&self, number: u64) {
        self.host.numbers.lock().insert(number);
        let log = number.to_string() + &" ".repeat(1 << 20);
        assert_matches!(self.shard.submit(0, log.as_bytes()), Err(Error::Invalid(_)));
    }
}
