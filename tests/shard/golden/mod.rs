//! Compares the status pages and the answers of the control socket with the files in this folder.
//!
//! Programs parse these outputs, so a file may only gain fields. To update the files, run
//! `MAKO_RAFT_ACCEPT=1 cargo test --workspace --test library golden`.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use harness::repository;
use harness::shard::{wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::settings::BootstrapMode;
use mako_raft::Execution;

use super::fixture::{shut_down_all, Replica};

/// In the JSON, the values of these keys depend on the timing or on the machine.
const VARYING_KEYS: &[&str] = &[
    "age_seconds",
    "bytes_per_second",
    "connections",
    "disk.reserve_bytes",
    "disk.sync_seconds",
    "disk_left.bytes",
    "disk_left.seconds",
    "last_save_seconds",
    "log_memory_bytes",
    "received_bytes",
    "round_trip_seconds",
    "sent_bytes",
    "window_bytes",
];
/// The same for the numbers after these words.
const VARYING_NUMBERS: &[&str] = &["\"median_answer_seconds\": "];
/// The same for the metrics whose names contain these words.
const VARYING_METRICS: &[&str] = &[
    "age_seconds",
    "bytes_per_second",
    "connections",
    "disk_left",
    "disk_probe",
    "disk_reserve",
    "duration_seconds",
    "log_disk_bytes",
    "log_memory_bytes",
    "received_bytes",
    "round_trip",
    "sent_bytes",
    "window_bytes",
];

/// Sends one request to a control socket, and returns the head and the body of the response.
pub fn exchange(socket: &Path, request: &str, headers: &str) -> (String, Vec<u8>) {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.write_all(format!("{request} HTTP/1.1\r\n{headers}\r\n").as_bytes()).unwrap();
    let mut head = Vec::new();
    stream.read_to_end(&mut head).unwrap();
    let body = head.split_off(head.windows(4).position(|it| it == b"\r\n\r\n").unwrap() + 4);
    (String::from_utf8(head).unwrap(), body)
}

fn is_accepting() -> bool {
    std::env::var_os("MAKO_RAFT_ACCEPT").is_some()
}

/// Waits for at most `timeout` until `output` equals the file.
fn assert_golden(file: &str, timeout: Duration, output: impl Fn() -> String) {
    let path = repository().join("tests/shard/golden").join(file);
    if is_accepting() {
        return fs::write(path, output()).unwrap();
    }
    let (expected, began) = (fs::read_to_string(path).unwrap(), Instant::now());
    let mut actual = output();
    while actual != expected && began.elapsed() < timeout {
        thread::sleep(Duration::from_millis(20));
        actual = output();
    }
    for (line, (actual, expected)) in (1..).zip(actual.lines().zip(expected.lines())) {
        assert_eq!(actual, expected, "{file}, line {line}");
    }
    assert_eq!(actual, expected, "{file}");
}

/// Replaces the run of `is_value` characters after each `prefix`.
fn mask(text: &str, prefix: &str, is_value: fn(char) -> bool) -> String {
    let mut pieces = text.split(prefix);
    let mut masked = pieces.next().unwrap().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(is_value);
        masked.extend([prefix, if rest.len() < piece.len() { "*" } else { "" }, rest]);
    }
    masked
}

fn mask_page(page: &str) -> String {
    let (mut masked, mut object) = (String::new(), "");
    // This metric exists only while the replica has an estimate of the write rate.
    for line in page.split_inclusive('\n').filter(|line| !line.contains("disk_left_seconds")) {
        let key = line.split('"').nth(1).unwrap_or_default();
        if line.ends_with("{\n") {
            object = key;
        }
        let varies = match line.strip_prefix("mako_raft_") {
            Some(metric) => VARYING_METRICS.iter().any(|word| metric.contains(word)),
            None => VARYING_KEYS.iter().any(|&it| it == key || it == format!("{object}.{key}")),
        };
        match line.rsplit_once(' ').filter(|_| varies) {
            Some((name, value)) if value.ends_with(",\n") => masked.extend([name, " *,\n"]),
            Some((name, _)) => masked.extend([name, " *\n"]),
            None => masked.push_str(line),
        }
    }
    for prefix in VARYING_NUMBERS {
        masked = mask(&masked, prefix, |it| it.is_ascii_digit() || ".e-".contains(it));
    }
    mask(&masked, "disk left ", |it| it.is_ascii_digit() || " B for s".contains(it))
}

/// A shard on disk, and a transcript of the commands that it has been given.
struct Operator {
    layout: Layout,
    transcript: String,
}

impl Operator {
    fn new() -> Self {
        Self { layout: Layout::new(), transcript: String::new() }
    }

    fn start(&self, name: &str) -> Replica {
        let builder = self.layout.builder(name).bootstrap(BootstrapMode::Manual);
        let builder = builder.set("control_socket", self.layout.socket(name).to_str().unwrap());
        Replica::start(&builder, Execution::AfterCommit)
    }

    /// The response, with placeholders for what differs from one shard to the next.
    fn ask(&self, name: &str, request: &str, headers: &str) -> String {
        let (head, body) = exchange(&self.layout.socket(name), request, headers);
        let head = head.replace(&format!("Length: {}\r", body.len()), "Length: LENGTH\r");
        let body = String::from_utf8(body).ok().filter(|text| !text.contains('\0'));
        let mut text = head.replace("\r\n", "\n") + body.as_deref().unwrap_or("(binary)");
        let (_, status) = exchange(&self.layout.socket(name), "GET /status", "");
        let status: serde_json::Value = serde_json::from_slice(&status).unwrap();
        if let Some(lineage) = status["replica"]["lineage"]["id"].as_str() {
            text = text.replace(lineage, "LINEAGE");
        }
        let fingerprint = self.layout.builder(name).build().unwrap().topology.fingerprint;
        text.replace(&format!("{fingerprint:016x}"), "SHARD")
            .replace(&self.layout.host, "HOST")
            .replace(self.layout.directory.path().to_str().unwrap(), "DIRECTORY")
            .replace(concat!('"', env!("CARGO_PKG_VERSION"), '"'), "\"VERSION\"")
    }

    /// Records the response without the headers that the files of the pages already show.
    fn record(&mut self, name: &str, request: &str, response: &str) {
        let usual = ["Mako-Raft-", "Content-Length: LENGTH", "Content-Type: text/plain"];
        let usual = [usual, ["Cache-Control", "X-Content-Type", "Connection: close"]].concat();
        let is_shown = |line: &&str| *line != "\n" && !usual.iter().any(|it| line.starts_with(it));
        let shown: String = response.split_inclusive('\n').filter(is_shown).collect();
        let request = request.replace(&self.layout.host, "HOST");
        self.transcript += &format!("{name}> {request}\n{shown}\n");
    }

    fn send_once(&mut self, name: &str, request: &str) {
        self.record(name, request, &self.ask(name, request, ""));
    }

    /// Repeats the request until its response has this status.
    fn send_until(&mut self, name: &str, request: &str, status: u16) {
        let response = eventually(|| match self.ask(name, request, "") {
            response if response.starts_with(&format!("HTTP/1.1 {status}")) => Ok(response),
            response => Err((request, response)),
        });
        self.record(name, request, &response);
    }

    fn assert_pages(&self, name: &str, role: &str, pages: &[&str]) {
        if is_accepting() {
            // Without an expected output, nothing tells when the last report has arrived.
            thread::sleep(Duration::from_secs(3));
        }
        for page in pages {
            let output = || mask_page(&self.ask(name, &format!("GET /{page}"), ""));
            assert_golden(&format!("{role}_{page}.txt"), SOON, output);
        }
    }

    fn wait_until_healthy(&self, leader: &str) {
        eventually(|| {
            let status = self.ask(leader, "GET /status", "");
            status.contains("\"health\": \"healthy\"").then_some(()).ok_or(status)
        });
    }
}

#[test]
fn the_pages_of_a_leader_and_a_follower() {
    let operator = Operator::new();
    let replicas = NAMES.map(|name| operator.start(name));
    replicas[0].shard.init(SOON).unwrap();
    operator.wait_until_healthy("a");
    for (partition, log) in [(0, "one"), (0, "two"), (1, "three")] {
        replicas[0].write(partition, log).unwrap();
    }
    replicas[1].read(0);
    replicas[1].write(1, "refused").unwrap_err();
    replicas[1].shard.snapshot(SOON).unwrap();
    replicas[0].write(0, "four").unwrap();
    operator.assert_pages("a", "leader", &["status", "metrics"]);
    operator.assert_pages("b", "follower", &["status", "metrics"]);
    shut_down_all(&replicas);
}

#[test]
fn the_answers_of_the_control_socket() {
    let mut operator = Operator::new();
    let a = operator.start("a");
    operator.assert_pages("a", "unformed", &["status"]);
    for request in [
        "GET /live",
        "GET /health",
        "HEAD /live",
        "GET /nothing",
        "GET /snapshot",
        "PUT /status",
        "POST /nothing",
        "POST /snapshot",
        "POST /force-new-cluster",
        "POST /backup/holdings",
        "POST /init",
    ] {
        operator.send_once("a", request);
    }
    let misdirected = operator.ask("a", "POST /resume", "Mako-Raft-Process: b\r\n");
    operator.record("a", "POST /resume, addressed to b", &misdirected);

    let [b, c] = ["b", "c"].map(|name| operator.start(name));
    operator.send_until("a", "POST /init", 200);
    a.wait_until_leading();
    wait_for_voters(&b.shard, &NAMES);
    operator.wait_until_healthy("a");
    a.write(0, "one").unwrap();
    b.read(0);
    for request in [
        "GET /health",
        "POST /init",
        "POST /resume",
        "POST /force-new-cluster",
        "POST /snapshot/adopt",
        "POST /snapshot",
        "POST /preferred-leader/b",
        "POST /preferred-leader/99",
        "POST /preferred-leader/none",
        "POST /preferred-leader/0",
        "POST /members/1/rename/c",
        "POST /members/1/add/d/nowhere",
        "POST /backup/holdings",
        "POST /backup/directory",
        "POST /backup/begin",
        "POST /backup/1/entries/0",
        "POST /backup/1/part/0",
        "POST /backup/1/end",
        "POST /backup/nothing",
    ] {
        operator.send_once("b", request);
    }
    let [taken, first, second] = [1, 3, 4].map(|number| operator.layout.address(number));
    operator.send_until("a", &format!("POST /members/2/add/d/{taken}"), 409);
    operator.send_until("a", &format!("POST /members/3/update/d/{first}"), 409);
    operator.send_until("a", &format!("POST /members/4/add/learner/{first}"), 200);
    operator.send_until("a", &format!("POST /members/5/update/learner/{second}"), 200);
    operator.send_until("a", "POST /members/6/remove/learner", 200);
    assert_golden("commands.txt", Duration::ZERO, || operator.transcript.clone());
    shut_down_all(&[a, b, c]);
}
