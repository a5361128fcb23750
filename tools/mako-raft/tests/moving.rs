//! The steps of `docs/early-releases.md` with real replica processes under load: one moves, the shard grows to
//! five, and shrinks again. No log is lost.

#[path = "../../../tests/harness/address.rs"]
mod address;
#[path = "../../../tests/harness/process.rs"]
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mako_raft::helper::{self, CallbackRole};
use mako_raft::shard::report::{Health, Report, Role};

use process::Process;

const SOON: Duration = Duration::from_secs(60);
/// Where a replica writes what it is given and what it accepts.
const RECORDS: &str = "MAKO_RAFT_TEST_RECORDS";
/// In the order of the files.
const PROCESSES: [&str; 5] = ["localhost", "p1", "p2", "p3", "p4"];
const PARTITIONS: u32 = 2;

struct Shard {
    place: tempfile::TempDir,
    hosts: [String; 5],
}

impl Shard {
    fn new() -> Self {
        let host = address::own_address();
        Self { place: tempfile::tempdir().unwrap(), hosts: PROCESSES.map(|_| host.clone()) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// The operator writes new files, which name the former ones.
    fn write(&self, file: &str, processes: usize, former: Option<&str>) {
        let site = |row: usize, at: usize| format!("s{}0{row}", at + 1);
        let port = |row: usize, at: usize| 22_000 + 100 * at + row;
        let row = |row: usize| {
            let sites = (0..processes).map(|at| format!("\"{}:{}\"", site(row, at), port(row, at)));
            format!("    - [{}]\n", sites.collect::<Vec<_>>().join(", "))
        };
        let mut text = format!("site:\n  server:\n{}{}process:\n", row(1), row(2));
        for row in 1..=2 {
            let line = |at| format!("  {}: {}\n", site(row, at), PROCESSES[at]);
            text += &(0..processes).map(line).collect::<String>();
        }
        text += "host:\n";
        (0..processes).for_each(|at| text += &format!("  {}: {}\n", PROCESSES[at], self.hosts[at]));
        text += "mode: {ab: raft}\n";
        text +=
            &former.map_or_else(String::new, |former| format!("raft: {{moved_from: {former}}}\n"));
        std::fs::write(self.path(file), text).unwrap();
    }

    fn start(&self, process: usize, file: &str) -> Replica {
        let name = PROCESSES[process];
        let (file, data) = (self.path(file), self.path(&format!("data-{name}")));
        let [file, data] = [file, data].map(|path| path.display().to_string());
        Replica(Process::spawn(
            process::replica(&["-b", "-f", &file, "-P", name, "-r", &data])
                .env(RECORDS, self.path(name))
                .env("XDG_RUNTIME_DIR", self.place.path())
                .stdin(Stdio::piped())
                .stdout(Stdio::null()),
        ))
    }

    /// What the operator types between two steps, until all processes of the file are well, and the
    /// leader has so many voters.
    fn wait_until_whole(&self, file: &str, voters: usize) {
        let has_voters =
            |leader: &Report| leader.replica.as_ref().is_some_and(|it| it.voters.len() == voters);
        self.wait_for_leader(file, &format!("{voters} voters"), has_voters);
    }

    fn wait_for_leader(&self, file: &str, what: &str, condition: impl Fn(&Report) -> bool) {
        let deadline = Instant::now() + SOON;
        loop {
            let file = self.path(file).display().to_string();
            let mut command = Command::new(env!("CARGO_BIN_EXE_mako-raft"));
            let output = command.args(["status", "--json", "-f", &file]).output().unwrap();
            let answers: Vec<Report> = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let leader = answers.iter().find(|answer| answer.role() == Some(Role::Leader));
            if output.status.success() && leader.is_some_and(&condition) {
                return;
            }
            assert!(Instant::now() < deadline, "{file}: not {what}: {answers:#?}");
            std::thread::yield_now();
        }
    }

    /// New files for these, one at a time: the next one when all of the file in `shown` are there again,
    /// with so many voters.
    fn give_to_each(&self, running: &mut [Replica], file: &str, shown: (&str, usize)) {
        for (process, replica) in running.iter_mut().enumerate().rev() {
            replica.end();
            *replica = self.start(process, file);
            self.wait_until_whole(shown.0, shown.1);
        }
    }

    /// The logs that the present life of a process was given, by partition and slot.
    fn streams(&self, process: usize) -> BTreeMap<(u32, u64), String> {
        let text = std::fs::read_to_string(self.path(PROCESSES[process]).with_extension("given"));
        let text = text.unwrap_or_default();
        let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let fields = whole.map(|line| line.trim_end().splitn(3, ' ').collect::<Vec<_>>());
        let log =
            |at: Vec<&str>| ((at[0].parse().unwrap(), at[1].parse().unwrap()), at[2].to_owned());
        fields.map(log).collect()
    }

    fn accepted(&self) -> BTreeSet<String> {
        let read = |name: &str| std::fs::read_to_string(self.path(name).with_extension("accepted"));
        let texts = PROCESSES.iter().filter_map(|name| read(name).ok()).collect::<String>();
        texts.lines().map(str::to_owned).collect()
    }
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
fn a_process_moves_and_the_shard_grows_and_shrinks_under_load_without_a_lost_log() {
    be_one_if_told();
    let mut shard = Shard::new();
    shard.write("first.yml", 3, None);
    let mut running: Vec<Replica> = (0..3).map(|at| shard.start(at, "first.yml")).collect();
    shard.wait_until_whole("first.yml", 3);

    shard.hosts[1] = address::own_address();
    shard.write("moved.yml", 3, Some("first.yml"));
    shard.give_to_each(&mut running, "moved.yml", ("moved.yml", 3));

    shard.write("grown.yml", 5, Some("moved.yml"));
    shard.give_to_each(&mut running, "grown.yml", ("moved.yml", 3));
    running.extend((3..5).map(|process| shard.start(process, "grown.yml")));
    shard.wait_until_whole("grown.yml", 5);

    shard.write("shrunk.yml", 3, Some("grown.yml"));
    // Who goes stays a member until the last one that stays has the files.
    let (last, others) = running[..3].split_first_mut().unwrap();
    for (replica, process) in others.iter_mut().zip(1..) {
        replica.end();
        *replica = shard.start(process, "shrunk.yml");
        shard.wait_until_whole("shrunk.yml", 5);
    }
    last.end();
    *last = shard.start(0, "shrunk.yml");
    shard.wait_until_whole("shrunk.yml", 3);
    running.drain(3..).for_each(|mut replica| replica.end());
    shard.wait_until_whole("shrunk.yml", 3);
    shard.wait_for_leader("shrunk.yml", "healthy", |leader| leader.health == Health::Healthy);

    File::create(shard.path("quiet")).unwrap();
    let accepted = shard.accepted();
    let deadline = Instant::now() + SOON;
    loop {
        let streams = [0, 1, 2].map(|process| shard.streams(process));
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
