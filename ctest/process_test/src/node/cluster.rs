//! The processes of one shard, with the files and arguments that Mako would give them.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::ops::{Index, IndexMut};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use super::checker::check_complete;
use super::history::History;
use super::Node;
use crate::harness::topology::{self, Member};
use crate::harness::{programs, status_port, wait, Scratch};

const FIRST_PORT: u16 = 21_000;
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Shape {
    pub voters: usize,
    pub partitions: usize,
    /// Adds a process after the voters.
    pub has_learner: bool,
    /// Clusters that run at the same time need different numbers.
    pub shard: u8,
    /// The lines of the `raft` section.
    pub settings: String,
    /// The value of `mode.ab`.
    pub mode: &'static str,
    /// The parent of the data directories, absolute or within the cluster's directory. Without it
    /// the Raft logs are in memory.
    pub data: Option<PathBuf>,
    /// The kind that the host registers: `simple`, `par_id`, `return` or `model`.
    pub callbacks: &'static str,
    /// Writes names instead of addresses. The replicas' environment must resolve them.
    pub has_host_names: bool,
    /// Each process declares that the program uses Mako's own startup.
    pub has_sole_executor: bool,
}

impl Default for Shape {
    fn default() -> Self {
        Self {
            voters: 3,
            partitions: 3,
            has_learner: false,
            shard: 0,
            settings: String::new(),
            mode: "raft",
            data: None,
            callbacks: "return",
            has_host_names: false,
            has_sole_executor: false,
        }
    }
}

pub struct Cluster {
    shape: Shape,
    nodes: Vec<Node>,
    incarnations: Vec<usize>,
    directory: Scratch,
}

impl Cluster {
    /// Writes the files, and starts nothing.
    pub fn new(shape: Shape) -> Self {
        let incarnations = vec![0; shape.voters + usize::from(shape.has_learner)];
        let mut cluster =
            Self { shape, nodes: Vec::new(), incarnations, directory: Scratch::create() };
        for i in cluster.everyone() {
            cluster.nodes.push(Node::new(&cluster.process_name(i), &cluster.directory));
        }
        cluster.write_files();
        cluster
    }

    /// Launches all processes, and waits until the first one leads.
    #[track_caller]
    pub fn start(shape: Shape) -> Self {
        let mut cluster = Self::new(shape);
        cluster.launch_all();
        cluster.await_elections(0, &[1]);
        cluster
    }

    fn write_files(&self) {
        let Shape { mode, settings, partitions, .. } = &self.shape;
        let other_keys = "  read_only: occ\n  batch: false\n  retry: 20\n  ongoing: 1\n";
        self.directory.write("mode.yml", &format!("mode:\n  cc: occ\n  ab: {mode}\n{other_keys}"));

        let member =
            |i| Member { name: self.process_name(i), host: self.host(i), port: self.port(i) };
        let members: Vec<_> = (0..self.size()).map(member).collect();
        let mut text = topology::yaml(&members, *partitions);
        // These hosts have no command with which to create a shard on disk.
        let auto = if self.shape.data.is_some() { "bootstrap: auto\n" } else { "" };
        let settings = format!("{auto}{settings}");
        if !settings.is_empty() {
            text += "raft:\n";
            text.extend(settings.lines().map(|line| format!("  {line}\n")));
        }
        fs::write(self.topology_file(), text).unwrap();
    }

    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    pub fn directory(&self) -> &Scratch {
        &self.directory
    }

    pub fn size(&self) -> usize {
        self.incarnations.len()
    }

    pub fn everyone(&self) -> Vec<usize> {
        (0..self.size()).collect()
    }

    pub fn process_name(&self, i: usize) -> String {
        if i == self.shape.voters {
            "learner".to_owned()
        } else {
            topology::process_name(i)
        }
    }

    pub fn address(&self, i: usize) -> Ipv4Addr {
        topology::loopback(10 + 20 * self.shape.shard + u8::try_from(i).unwrap())
    }

    /// Its entry in the `host` section.
    pub fn host(&self, i: usize) -> String {
        if self.shape.has_host_names {
            format!("{}.test", self.process_name(i))
        } else {
            self.address(i).to_string()
        }
    }

    pub fn port(&self, i: usize) -> u16 {
        FIRST_PORT + 100 * u16::try_from(i).unwrap()
    }

    pub fn site_id(&self, i: usize, partition: usize) -> usize {
        partition * self.size() + i
    }

    pub fn topology_file(&self) -> PathBuf {
        self.directory.join("topology.yml")
    }

    pub fn data_dir(&self, i: usize) -> PathBuf {
        let parent = self.shape.data.as_ref().expect("a cluster on disk");
        self.directory.join(parent).join(self.process_name(i))
    }

    pub fn setup_command(&self, i: usize) -> String {
        let mut command = format!(
            "setup -b -d 60 -f {} -f {} -t 30 -T 100000 -n 32 -P {} -A 50000",
            self.directory.join("mode.yml").display(),
            self.topology_file().display(),
            self.process_name(i),
        );
        if self.shape.data.is_some() {
            command += &format!(" -r {}", self.data_dir(i).display());
        }
        command
    }

    #[track_caller]
    pub fn launch(&mut self, i: usize) {
        self.launch_with_action(i, 0);
    }

    /// `action` is the first argument of `setup2`.
    #[track_caller]
    pub fn launch_with_action(&mut self, i: usize, action: i32) {
        self[i].spawn();
        self[i].run("elections_on");
        if self.shape.has_sole_executor {
            self[i].expect("sole_executor", "0");
        }
        self.begin_incarnation(i, action);
    }

    #[track_caller]
    pub fn launch_all(&mut self) {
        for i in self.everyone() {
            self.launch(i);
        }
    }

    /// Takes a running process through `setup`, registration and `setup2`, with a new record.
    #[track_caller]
    pub fn begin_incarnation(&mut self, i: usize, action: i32) {
        self.incarnations[i] += 1;
        let (node, Shape { callbacks, partitions, shard, .. }) = (&self[i], &self.shape);
        node.run(&format!("record {}", node.record_file(self.incarnation(i)).display()));
        let sites: Vec<_> = (0..*partitions).rev().map(|it| topology::site_name(i, it)).collect();
        node.expect(&self.setup_command(i), &format!("sites {}", sites.join(" ")));
        node.run(&format!("register {callbacks} both {partitions}"));
        node.expect(&format!("setup2 {action} {shard}"), "0");
    }

    /// The number of its latest incarnation. The first is 1.
    pub fn incarnation(&self, i: usize) -> usize {
        self.incarnations[i]
    }

    /// Waits until its election callback has received exactly these codes.
    #[track_caller]
    pub fn await_elections(&self, i: usize, codes: &[i32]) {
        self.await_elections_within(i, codes, ELECTION_TIMEOUT);
    }

    #[track_caller]
    pub fn await_elections_within(&self, i: usize, codes: &[i32], timeout: Duration) {
        self[i].run_await(&format!("await_elections {}", codes.len()), timeout);
        self[i].expect("elections", &format!("{codes:?}").replace(',', ""));
    }

    #[track_caller]
    pub fn await_new_leader(&self, candidates: &[usize]) -> usize {
        wait::for_value("a new leader", ELECTION_TIMEOUT, || {
            let mut leaders = candidates.to_vec();
            leaders.retain(|&i| self[i].ask("elections").ends_with("1]"));
            assert!(leaders.len() <= 1, "the processes {leaders:?} lead at the same time");
            leaders.pop()
        })
    }

    /// A process that starts late joins as a learner, and no voter can be lost until it is promoted.
    #[track_caller]
    pub fn await_voters(&self) {
        for i in 0..self.shape.voters {
            let address = (self.address(i), self.port(i) + status_port::OFFSET);
            wait::for_value("all voters", DELIVERY_TIMEOUT, || {
                let report = status_port::report(TcpStream::connect(address), DELIVERY_TIMEOUT)?;
                (report.replica?.voters.len() == self.shape.voters).then_some(())
            });
        }
    }

    /// The exit status and the output of `mako-raft status` with these further arguments.
    pub fn status(&self, arguments: &[&str]) -> (i32, String) {
        self.tool("status", arguments)
    }

    /// The same for any command.
    pub fn tool(&self, name: &str, arguments: &[&str]) -> (i32, String) {
        let mut command = Command::new(programs::path("mako-raft"));
        command.arg(name).arg("-f").arg(self.topology_file()).args(arguments);
        let output = command.output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.code().unwrap(), String::from_utf8_lossy(&text).into_owned())
    }

    /// Waits until `mako-raft status` exits with `code` and prints `text`.
    #[track_caller]
    pub fn await_status(&self, code: i32, text: &str) {
        let mut last = Default::default();
        let is_shown = wait::poll(DELIVERY_TIMEOUT, || {
            last = self.status(&[]);
            (last.0 == code && last.1.contains(text)).then_some(())
        });
        assert!(
            is_shown.is_some(),
            "expected status {code} and {text:?}, not {}: {}",
            last.0,
            last.1
        );
    }

    /// Submits `count` logs to each partition, to all partitions at the same time.
    #[track_caller]
    pub fn submit_all(&self, i: usize, count: u64, bytes: usize) {
        self.submit_on_threads(i, count, bytes, 1);
    }

    /// Each of the threads of a partition submits `count` logs.
    #[track_caller]
    pub fn submit_on_threads(&self, i: usize, count: u64, bytes: usize, threads: u64) {
        let begin =
            |partition| self[i].begin(&format!("submit {partition} {count} {bytes} {threads}"));
        let commands: Vec<_> = (0..self.shape.partitions).map(begin).collect();
        for pending in commands {
            assert_eq!(self[i].finish(pending, Duration::from_secs(60)), "ok");
        }
    }

    /// Waits until these processes have delivered this many logs in each partition.
    #[track_caller]
    pub fn await_calls(&self, processes: &[usize], calls: u64) {
        for &i in processes {
            for partition in 0..self.shape.partitions {
                self[i].await_calls(partition, calls, DELIVERY_TIMEOUT);
            }
        }
    }

    /// Waits until these processes have delivered equally many logs in each partition.
    #[track_caller]
    pub fn await_equal(&self, processes: &[usize]) {
        for partition in 0..self.shape.partitions {
            let (command, mut counts) = (format!("calls {partition}"), Vec::new());
            let equal = wait::poll(DELIVERY_TIMEOUT, || {
                counts = processes.iter().map(|&i| self[i].number(&command)).collect();
                counts.iter().all(|&count| count == counts[0]).then_some(())
            });
            assert!(equal.is_some(), "partition {partition} does not become equal: {counts:?}");
        }
    }

    /// Calls `pre_shutdown_step` and then `shutdown_paxos`. The processes keep running.
    #[track_caller]
    pub fn shut_down(&self, processes: &[usize]) {
        self.shut_down_within(processes, Duration::from_secs(12));
    }

    #[track_caller]
    pub fn shut_down_within(&self, processes: &[usize], timeout: Duration) {
        self.shutdown_step("pre_shutdown", processes, timeout);
        self.shutdown_step("shutdown", processes, timeout);
    }

    /// Runs the step on these processes at the same time. It must complete, with or without lost logs.
    #[track_caller]
    pub fn shutdown_step(&self, step: &str, processes: &[usize], timeout: Duration) {
        let commands: Vec<_> = processes.iter().map(|&i| (i, self[i].begin(step))).collect();
        for (i, pending) in commands {
            let answer = self[i].finish(pending, timeout);
            let is_complete = answer.starts_with("0 ") || answer.starts_with("2 ");
            assert!(is_complete, "{}: {step} answered {answer}", self[i].name());
        }
    }

    /// Shuts these processes down, and returns their histories, which must be valid and equal.
    #[track_caller]
    pub fn shut_down_and_check(&self, processes: &[usize]) -> Vec<History> {
        self.shut_down(processes);
        let histories = self.histories(processes);
        check_complete(&histories).unwrap();
        histories
    }

    /// The history of its latest incarnation.
    pub fn history(&self, i: usize) -> History {
        self.history_of(i, self.incarnation(i))
    }

    pub fn history_of(&self, i: usize, incarnation: usize) -> History {
        let record = fs::read_to_string(self[i].record_file(incarnation)).expect("a record");
        // SIGKILL can leave the last line incomplete.
        let end = record.rfind('\n').map_or(0, |at| at + 1);
        History::parse(self[i].name(), &record[..end]).unwrap()
    }

    pub fn histories(&self, processes: &[usize]) -> Vec<History> {
        processes.iter().map(|&i| self.history(i)).collect()
    }
}

impl Index<usize> for Cluster {
    type Output = Node;

    fn index(&self, i: usize) -> &Node {
        &self.nodes[i]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, i: usize) -> &mut Node {
        &mut self.nodes[i]
    }
}
