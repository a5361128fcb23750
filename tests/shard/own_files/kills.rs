//! Three processes that are killed with SIGKILL at random moments, under load.
//!
//! `MAKO_RAFT_KILL_ROUNDS` and `MAKO_RAFT_KILL_SEED` choose a longer or another run. The seed fixes
//! the choices of the test, but not the timing of the processes.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use harness::process::{self, Process};
use harness::shard::{shut_down, Layout, NAMES};
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::storage::disk::survey::Survey;
use mako_raft::Shard;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::host::{log, Journal, Options};
use super::{database_file, first_segment, Replica};

const PARTITIONS: u32 = 3;
/// Half of the logs are longer than this.
const FRAGMENT_BYTES: usize = 32 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

fn start_replica(host: &str, root: &Path, name: &str, options: Options) -> Replica {
    let mut builder = Builder::new(name)
        .partitions(PARTITIONS)
        .data_dir(root.join(name))
        .set("log_disk_bytes", "1MiB")
        .set("fragment_bytes", &FRAGMENT_BYTES.to_string());
    for (name, port) in NAMES.iter().zip(7001..) {
        builder = builder.member(name, &format!("{host}:{port}"));
    }
    Replica::start(&builder, &database_file(root, name), options).unwrap()
}

// A child process.

fn run_child(arguments: &[String]) -> ! {
    let [_, host, root, name, incarnation] = arguments else { panic!("{arguments:?}") };
    let incarnation: u64 = incarnation.parse().unwrap();
    let before_load = |partition| {
        // The delay lets a kill fall between the loads of two partitions.
        thread::sleep(2 * POLL_INTERVAL * partition);
        println!("\nloading");
    };
    let options = Options { sync_interval: 1 + incarnation % 4, before_load, has_snapshots: true };
    let shard = &start_replica(host, Path::new(root), name, options).shard;
    thread::scope(|scope| {
        for writer in 0..2 * PARTITIONS {
            let first_id = incarnation << 40 | u64::from(writer) << 32;
            scope.spawn(move || write_while_leading(shard, writer % PARTITIONS, first_id));
        }
        // The input ends if the test itself is killed.
        let _ = io::read_to_string(io::stdin());
        std::process::exit(0)
    })
}

fn write_while_leading(shard: &Shard, partition: u32, first_id: u64) {
    let mut random = SmallRng::seed_from_u64(first_id);
    for id in first_id.. {
        while !shard.is_leader() {
            thread::sleep(POLL_INTERVAL);
        }
        let log = log(id, random.gen_range(8..2 * FRAGMENT_BYTES));
        if let Ok(applied) = shard.submit(partition, &log).and_then(|pending| pending.wait()) {
            println!("\nacknowledged {partition} {} {id}", applied.slot);
        }
    }
}

// The test.

fn survey(root: &Path, name: &str) -> Survey {
    Survey::of_log(&root.join(name).join("group-0")).unwrap()
}

struct Cluster {
    processes: [Option<Process>; 3],
    layout: Layout,
    starts: u64,
    lines: (Sender<String>, Receiver<String>),
    /// The partition, the slot and the id of each.
    acknowledged: Vec<[u64; 3]>,
    loads: usize,
}

impl Cluster {
    fn new() -> Self {
        let layout = Layout::new();
        // redb does not open a file whose creation was interrupted.
        for name in NAMES {
            Journal::open(&database_file(layout.directory.path(), name), Options::default());
        }
        let (processes, lines) = (Default::default(), mpsc::channel());
        Self { processes, layout, starts: 0, lines, acknowledged: Vec::new(), loads: 0 }
    }

    fn start_missing(&mut self) {
        let root = self.layout.directory.path().to_str().unwrap();
        for (place, name) in self.processes.iter_mut().zip(NAMES).filter(|(it, _)| it.is_none()) {
            self.starts += 1;
            let mut command =
                process::replica(&[&self.layout.host, root, name, &self.starts.to_string()]);
            let mut child = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
            let (output, sender) = (child.stdout.take().unwrap(), self.lines.0.clone());
            let mut lines = BufReader::new(output).lines().map_while(Result::ok);
            thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
            *place = Some(child);
        }
    }

    fn kill(&mut self, victims: &[usize]) {
        for &victim in victims {
            let child = self.processes[victim].as_mut().unwrap();
            assert_eq!(child.try_wait().unwrap(), None, "{} has ended", NAMES[victim]);
            child.kill().unwrap();
        }
        for &victim in victims {
            self.processes[victim] = None;
        }
    }

    fn record(&mut self, line: &str) {
        assert!(!line.starts_with("failed"), "a replica has {line}");
        self.loads += usize::from(line == "loading");
        if let Some(numbers) = line.strip_prefix("acknowledged ") {
            let numbers: Vec<u64> = numbers.split(' ').map(|it| it.parse().unwrap()).collect();
            self.acknowledged.push(numbers.try_into().unwrap());
        }
    }

    #[track_caller]
    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !is_done(self) {
            assert!(began.elapsed() < SOON, "no progress after {} starts", self.starts);
            if let Ok(line) = self.lines.1.recv_timeout(POLL_INTERVAL) {
                self.record(&line);
            }
        }
    }

    #[track_caller]
    fn commit(&mut self, logs: usize) {
        let target = self.acknowledged.len() + logs;
        self.run_until(|cluster| cluster.acknowledged.len() >= target);
    }

    fn run_for_ms(&mut self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        self.run_until(|_| Instant::now() >= end);
    }

    /// Returns when the Raft log of `name` no longer has the entry at `index`. The number of a
    /// segment does not show that, because a checkpoint can lie anywhere in it.
    #[track_caller]
    fn await_compaction_of(&mut self, root: &Path, name: &str, index: u64) {
        loop {
            let segment = first_segment(root, name);
            if survey(root, name).first_index > index {
                return;
            }
            self.run_until(|_| first_segment(root, name) > segment);
        }
    }

    /// Keeps `victim` away until it needs a snapshot, and returns when a load begins.
    fn provoke_load(&mut self, victim: usize) {
        self.kill(&[victim]);
        let root = self.layout.directory.path().to_owned();
        // Its host may have applied entries that were on disk only at the others.
        let last = NAMES.map(|name| survey(&root, name).last_index).into_iter().max().unwrap();
        for name in [1, 2].map(|step| NAMES[(victim + step) % 3]) {
            self.await_compaction_of(&root, name, last + 1);
        }
        let loads = self.loads;
        self.start_missing();
        self.run_until(|cluster| cluster.loads > loads);
    }

    /// Restarts the replicas without load, and compares their databases with the acknowledgements.
    fn verify(mut self) {
        self.kill(&[0, 1, 2]);
        // The channel closes once the output of every child has been read.
        let (_, lines) = std::mem::replace(&mut self.lines, mpsc::channel());
        for line in lines {
            self.record(&line);
        }
        let root = self.layout.directory.path();
        let replicas =
            NAMES.map(|name| start_replica(&self.layout.host, root, name, Options::default()));
        let [a, b, c] =
            replicas.each_ref().map(|it| Vec::from_iter((0..PARTITIONS).map(|p| it.read(p))));
        assert!(a == b && b == c, "the databases differ");
        let ids = a.concat();
        assert_eq!(BTreeSet::from_iter(&ids).len(), ids.len(), "a log was applied twice");
        for &[partition, slot, id] in &self.acknowledged {
            let stored = a[partition as usize].get(slot as usize - 1);
            assert_eq!(stored, Some(&id), "slot {slot} of partition {partition}");
        }
        assert!(NAMES.iter().all(|name| first_segment(root, name) > 1), "a log is not compacted");
        println!("{} kills, {} logs, {} loads of a partition", self.starts, ids.len(), self.loads);
        shut_down(replicas.iter().map(|replica| &replica.shard));
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect(name))
}

#[test]
fn every_log_is_applied_exactly_once_although_processes_are_killed() {
    if let Some(arguments) = process::replica_arguments() {
        run_child(&arguments);
    }
    let mut random = SmallRng::seed_from_u64(setting("MAKO_RAFT_KILL_SEED", 1));
    let mut cluster = Cluster::new();
    cluster.start_missing();
    // A shard whose third voter has not joined yet would not survive the first kill.
    let root = cluster.layout.directory.path().to_owned();
    cluster.run_until(|_| NAMES.iter().all(|name| first_segment(&root, name) > 1));
    for round in 0..setting("MAKO_RAFT_KILL_ROUNDS", 8) {
        let victim = random.gen_range(0..3);
        let delay_ms = match round % 4 {
            1 => {
                cluster.provoke_load(victim);
                random.gen_range(0..40)
            }
            // The last victims are still starting or replaying.
            3 => random.gen_range(0..300),
            _ => {
                cluster.commit(random.gen_range(1..100));
                random.gen_range(0..20)
            }
        };
        cluster.run_for_ms(delay_ms);
        let kills_all = round % 4 == 2 || random.gen_ratio(1, 4);
        cluster.kill(&if kills_all { vec![0, 1, 2] } else { vec![victim] });
        cluster.start_missing();
    }
    cluster.commit(10);
    cluster.verify();
}
