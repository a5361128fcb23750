//! Runs the program of `docs/tutorial.md`, of which `counter.rs` is a copy.

use std::io::{self, BufRead, BufReader, Lines, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{ChildStdout, Stdio};

use harness::address::own_address;
use harness::process::{replica, replica_arguments, Process};
use harness::wait::eventually;

#[allow(dead_code, reason = "the test replaces its main function, which has fixed addresses")]
mod counter {
    include!("counter.rs");

    pub fn run(arguments: &[String]) {
        let [_, name, a, b, c] = arguments else { panic!("wrong arguments: {arguments:?}") };
        serve(name, [a, b, c]).unwrap();
    }

    #[test]
    fn a_snapshot_replaces_the_total() {
        let (source, target) = (Counter::default(), Counter(Mutex::new(100)));
        assert_eq!(source.apply(Log::new(0, 1, b"5")), b"5");
        assert_eq!(source.apply(Log::new(0, 2, b"five")), b"not a number");
        let mut snapshot = Vec::new();
        source.save(0, &mut snapshot).unwrap();
        target.load(0, &mut snapshot.as_slice()).unwrap();
        assert_eq!(target.apply(Log::new(0, 3, b"2")), b"7");
    }
}

/// One process of the program, which is killed when this is dropped.
struct Terminal {
    process: Process,
    output: Lines<BufReader<ChildStdout>>,
}

impl Terminal {
    fn start(name: &str, host: &str, directory: &Path) -> Self {
        let [a, b, c] = [7001, 7002, 7003].map(|port| format!("{host}:{port}"));
        let mut command = replica(&[name, &a, &b, &c]);
        // A killed process leaves its control socket behind.
        command.current_dir(directory).env("XDG_RUNTIME_DIR", directory);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
        assert!(output.any(|line| line.unwrap().ends_with("has started")), "{name} has exited");
        Self { process, output }
    }

    fn ask(&mut self, command: &str) -> Result<i64, String> {
        writeln!(self.process.stdin.as_ref().unwrap(), "{command}").unwrap();
        let answer = self.output.next().expect("the process has exited").unwrap();
        answer.parse().map_err(|_| answer)
    }
}

/// Returns the position of the leader and the new total. After a timeout, it may add twice.
fn add(terminals: &mut [Terminal], amount: i64) -> (usize, i64) {
    let mut positions = (0..terminals.len()).cycle();
    eventually(|| {
        let position = positions.next().unwrap();
        terminals[position].ask(&format!("add {amount}")).map(|total| (position, total))
    })
}

fn assert_all_read(terminals: &mut [Terminal], total: i64) {
    for terminal in terminals {
        assert_eq!(eventually(|| terminal.ask("get")), total);
    }
}

/// Asks the control sockets in `directory`, because a replica that joins late does not vote at once.
fn await_failure_tolerance(directory: &Path) {
    let metrics = |socket: &Path| {
        let mut stream = UnixStream::connect(socket)?;
        stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n")?;
        io::read_to_string(stream)
    };
    eventually(|| {
        let entries = directory.join("mako-raft").read_dir().unwrap();
        let mut pages = entries.filter_map(|entry| metrics(&entry.unwrap().path()).ok());
        let page = pages.find(|page| page.contains("\nmako_raft_failure_tolerance 1\n"));
        page.map(drop).ok_or("no replica reports a failure tolerance of 1")
    });
}

#[test]
fn the_page_shows_the_tested_program() {
    let page = std::fs::read_to_string(harness::repository().join("docs/tutorial.md")).unwrap();
    let blocks = page.split("```rust\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    assert_eq!(blocks.collect::<Vec<_>>().join("\n"), include_str!("counter.rs"));
}

#[test]
fn the_total_survives_a_kill_of_the_leader_and_of_all_replicas() {
    if let Some(arguments) = replica_arguments() {
        return counter::run(&arguments);
    }
    let (names, host, directory) = (["a", "b", "c"], own_address(), tempfile::tempdir().unwrap());
    let start = |name| Terminal::start(name, &host, directory.path());
    let mut terminals = Vec::from(names.map(start));
    eventually(|| match terminals[0].ask("init").unwrap_err() {
        answer if answer == "created the shard" || answer.contains("exists already") => Ok(()),
        answer => Err(answer),
    });
    let (leader, before) = add(&mut terminals, 500);
    assert_all_read(&mut terminals, before);

    await_failure_tolerance(directory.path());
    drop(terminals.remove(leader));
    let (_, after) = add(&mut terminals, 2);
    assert!(before >= 500 && after > before, "the total went from {before} to {after}");
    terminals.push(start(names[leader]));
    assert_all_read(&mut terminals, after);

    drop(terminals);
    assert_all_read(&mut names.map(start), after);
}
