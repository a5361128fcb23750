//! "Move a stopped shard" in `docs/membership.md`, with real replica processes. No log is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use harness::address::own_address;
use harness::process::{self, Process};
use mako_raft::helper::{self, CallbackRole};
use mako_raft::shard::report::{Report, Role};

use crate::replicas::{tool, Shard, PROCESSES};

const SOON: Duration = Duration::from_secs(60);
/// Where a replica writes what it is given and what it accepts.
const RECORDS: &str = "MAKO_RAFT_TEST_RECORDS";
const PARTITIONS: u32 = 2;

fn start(shard: &Shard, process: usize, file: &str) -> Replica {
    let name = PROCESSES[process];
    let mut command = shard.replica(name, file);
    command.env("MAKO_RAFT_BOOTSTRAP", "auto");
    Replica(Process::spawn(command.env(RECORDS, shard.path(name)).stdin(Stdio::piped())))
}

fn wait_for_leader(shard: &Shard, file: &str, what: &str, condition: impl Fn(&Report) -> bool) {
    let deadline = Instant::now() + SOON;
    loop {
        let file = shard.argument(file);
        let mut command = tool();
        let output = command.args(["status", "--json", "-f", &file]).output().unwrap();
        let answers: Vec<Report> = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let leader = answers.iter().find(|answer| answer.role() == Some(Role::Leader));
        if output.status.success() && leader.is_some_and(&condition) {
            return;
        }
        assert!(Instant::now() < deadline, "{file}: not {what}: {answers:#?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The logs that the present life of a process was given, by partition and slot.
fn streams(shard: &Shard, process: usize) -> BTreeMap<(u32, u64), String> {
    let text = std::fs::read_to_string(shard.path(PROCESSES[process]).with_extension("given"));
    let text = text.unwrap_or_default();
    let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let fields = whole.map(|line| line.trim_end().splitn(3, ' ').collect::<Vec<_>>());
    let log = |at: Vec<&str>| ((at[0].parse().unwrap(), at[1].parse().unwrap()), at[2].to_owned());
    fields.map(log).collect()
}

fn accepted(shard: &Shard) -> BTreeSet<String> {
    let read = |name: &str| std::fs::read_to_string(shard.path(name).with_extension("accepted"));
    let texts = PROCESSES.iter().filter_map(|name| read(name).ok()).collect::<String>();
    texts.lines().map(str::to_owned).collect()
}

/// A running replica.
struct Replica(Process);

impl Replica {
    /// As a host ends in order.
    fn end(&mut self) {
        drop(self.0.stdin.take());
        assert!(self.0.wait().unwrap().success());
    }
}

/// A replica that is told to end by the end of its standard input.
fn be_one_if_told() {
    let Some(arguments) = process::replica_arguments() else { return };
    env_logger::init();
    let records = PathBuf::from(std::env::var_os(RECORDS).expect("given with the arguments"));
    let given = Arc::new(Mutex::new(File::create(records.with_extension("given")).unwrap()));
    let accepted =
        OpenOptions::new().create(true).append(true).open(records.with_extension("accepted"));
    let mut accepted = accepted.unwrap();
    helper::setup(&arguments).unwrap();
    for partition in 0..PARTITIONS {
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let given = given.clone();
            let record = move |call: helper::LogCall<'_>| {
                let log = std::str::from_utf8(call.log.bytes()).expect("a text");
                let line = format!("{} {} {log}\n", call.partition, call.slot);
                given.lock().unwrap().write_all(line.as_bytes()).unwrap();
                0
            };
            helper::register_log(role, partition, Box::new(record)).unwrap();
        }
    }
    helper::set_on_step_down(helper::OnStepDown::SavesAsLeader);
    helper::setup2(0, 0).unwrap();
    let ends = Arc::new(AtomicBool::new(false));
    let told = ends.clone();
    std::thread::spawn(move || {
        let _ = std::io::stdin().read(&mut [0]);
        told.store(true, Ordering::Relaxed);
    });
    let (quiet, pid) = (records.with_file_name("quiet"), std::process::id());
    for number in 0.. {
        if ends.load(Ordering::Relaxed) {
            break;
        }
        for partition in (0..PARTITIONS).filter(|&partition| helper::is_leader(partition)) {
            let log = format!("{number} of {pid} for {partition}");
            if !quiet.exists() && helper::submit(log.as_bytes(), partition).is_ok() {
                writeln!(accepted, "{log}").unwrap();
            }
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    helper::pre_shutdown_step().unwrap();
    helper::shutdown().unwrap();
    std::process::exit(0);
}

#[test]
fn a_stopped_shard_moves_to_other_addresses_without_a_lost_log() {
    be_one_if_told();
    let shard = Shard::new();
    let elsewhere = own_address();
    shard.write("first.yml", &[shard.host.as_str(); 3], "");
    shard.write("moved.yml", &[elsewhere.as_str(); 3], "raft: {moved_from: first.yml}");
    shard.write("plain.yml", &[elsewhere.as_str(); 3], "");
    let mut running = Vec::new();
    for file in ["first.yml", "moved.yml", "plain.yml"] {
        running.iter_mut().for_each(Replica::end);
        let before = accepted(&shard).len();
        running = (0..3).map(|at| start(&shard, at, file)).collect();
        wait_for_leader(&shard, file, "loaded", |_| accepted(&shard).len() > before + 400);
    }

    File::create(shard.path("quiet")).unwrap();
    let accepted = accepted(&shard);
    let deadline = Instant::now() + SOON;
    loop {
        let streams = [0, 1, 2].map(|process| streams(&shard, process));
        let delivered: BTreeSet<String> = streams[0].values().cloned().collect();
        let lost = accepted.difference(&delivered).count();
        if lost == 0 && streams.iter().all(|stream| *stream == streams[0]) {
            assert!(accepted.len() > 1_000, "there was load: {}", accepted.len());
            assert_eq!(delivered.len(), streams[0].len(), "each came once");
            return;
        }
        let lengths = streams.map(|stream| stream.len());
        assert!(
            Instant::now() < deadline,
            "{lost} of {} are missing in {lengths:?}",
            accepted.len()
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}
