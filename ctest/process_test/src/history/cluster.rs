//! Two shards of three replicas of `ctest/mako_history/lists.cc`, which describes its input and
//! output. Every wait fails at once if a process has ended by itself.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use mako_raft::shard::report::Report;
use rustix::time::{clock_gettime, ClockId};

use super::proxy::Proxy;
use crate::harness::{programs, status_port, topology, wait, Launcher, Scratch};
use crate::terminals::{Terminals, ALL};

pub const SHARDS: [usize; 2] = [0, 1];
pub const ON_DISK: usize = 0;
pub const IN_MEMORY: usize = 1;

const WORKERS: usize = 2;
const TIMEOUT: Duration = Duration::from_mins(2);
/// A shard serves once it has printed this many lines, of which each stands for 16 transactions.
const REPORTS_OF_SERVICE: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    pub shard: usize,
    pub replica: usize,
}

impl Display for Process {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        write!(f, "{} of shard {}", topology::process_name(self.replica), self.shard)
    }
}

pub struct Cluster {
    shards: [Terminals; 2],
    /// It holds the history.
    directory: Scratch,
    program: PathBuf,
    proxy: Proxy,
    ports: BTreeMap<Process, u16>,
    origin_ns: u64,
    incarnations: u32,
    /// The process of each shard that has served last.
    leaders: [usize; 2],
}

fn processes() -> impl Iterator<Item = Process> {
    SHARDS.into_iter().flat_map(|shard| ALL.map(|replica| Process { shard, replica }))
}

fn now_ns() -> u64 {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap().as_nanos() as u64
}

/// The proxy has the addresses in the shards' files, and the processes listen on the same ports here.
fn hidden_address() -> Ipv4Addr {
    topology::loopback(10)
}

impl Cluster {
    /// `mako_config` is the text of Mako's file, with two shards.
    pub fn start(
        program: &Path,
        mako_config: &str,
        variables: &[(&'static str, &str)],
        has_tls: bool,
    ) -> Self {
        let mut shards = SHARDS.map(|_| Terminals::create());
        let files = shards.each_ref().map(|it| it.path("shard.yml"));
        for (number, shard) in shards.iter_mut().enumerate() {
            shard.configure_shard(number as u16, ALL.len(), WORKERS);
            let cluster = format!("cluster: {{name: lists, shards: {files:?}}}");
            fs::write(shard.path("cluster.yml"), cluster).unwrap();
            fs::write(shard.path("mako.yml"), mako_config).unwrap();
            shard.set("MAKO_RAFT_LISTEN", hidden_address());
            shard.set("MAKO_RAFT_STATUS_LISTEN", topology::loopback(1));
            shard.set_timeout(TIMEOUT);
            shard.set("MAKO_RAFT_CLUSTER", "cluster.yml");
            shard.set("MAKO_RAFT_ELECTION_MS", 1000);
            shard.set("MAKO_RAFT_BUSY_POLL_US", 0);
            for (name, value) in variables {
                shard.set(name, value);
            }
        }
        // The followers save often, and one that was away soon needs a snapshot.
        shards[ON_DISK].set("MAKO_RAFT_LOG_DISK_BYTES", "2MiB");
        shards[IN_MEMORY].set("MAKO_RAFT_DURABILITY", "memory");
        shards[IN_MEMORY].set("MAKO_RAFT_LOG_MEMORY_BYTES", "2MiB");
        shards[IN_MEMORY].set("MAKO_RAFT_ABSENT_MS", 2000);

        let mut cluster = Self {
            shards,
            directory: Scratch::create(),
            program: program.to_owned(),
            proxy: Proxy::default(),
            ports: BTreeMap::new(),
            origin_ns: now_ns(),
            incarnations: 0,
            leaders: [0; 2],
        };
        if has_tls {
            cluster.set_up_tls();
        }
        for process in processes() {
            cluster.launch(process);
            cluster.route(process, (17_101 + 100 * process.replica + 1_000 * process.shard) as u16);
        }
        cluster
    }

    fn set_up_tls(&mut self) {
        self.tool("certs");
        let certs = self.shards[0].path("certs").display().to_string();
        for (number, shard) in self.shards.iter_mut().enumerate() {
            shard.set("MAKO_RAFT_TLS_CLUSTER_CA", format!("{certs}/cluster-ca.pem"));
            shard.set("MAKO_RAFT_TLS_CA", format!("{certs}/shard{number}/ca.pem"));
            shard.set("MAKO_RAFT_TLS_CERT", format!("{certs}/shard{number}/{{process}}.pem"));
            shard.set("MAKO_RAFT_TLS_KEY", format!("{certs}/shard{number}/{{process}}.key"));
        }
    }

    fn route(&mut self, process: Process, port: u16) -> SocketAddr {
        let [public, hidden] =
            [topology::loopback(1), hidden_address()].map(|it| (it, port).into());
        self.proxy.add_route(public, hidden);
        self.ports.insert(process, port);
        public
    }

    /// Gives a stopped process on disk an empty machine, and returns its address.
    pub fn relocate(&mut self, process: Process) -> SocketAddr {
        fs::remove_dir_all(self.shards[process.shard].data_dir(process.replica)).unwrap();
        self.route(process, self.ports.values().max().unwrap() + WORKERS as u16)
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn origin_ns(&self) -> u64 {
        self.origin_ns
    }

    pub fn proxy(&self) -> Proxy {
        self.proxy.clone()
    }

    /// With the time that a witness of the checker uses.
    pub fn say(&self, text: &str) {
        println!("{:8.3} s  {text}", (now_ns() - self.origin_ns) as f64 / 1e9);
    }

    /// As of the last wait for service.
    pub fn leader(&self, shard: usize) -> Process {
        Process { shard, replica: self.leaders[shard] }
    }

    pub fn launcher(&mut self, process: Process) -> &mut Launcher {
        &mut self.shards[process.shard][process.replica]
    }

    pub fn launch(&mut self, Process { shard: number, replica }: Process) {
        let shard = &mut self.shards[number];
        let mut command = shard.command(replica, &self.program);
        command.args([shard[replica].name(), "shard.yml", "mako.yml", &WORKERS.to_string()]);
        command.arg(&*self.directory);
        command.args([self.incarnations.to_string(), self.origin_ns.to_string()]);
        if number == ON_DISK {
            command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(replica));
        }
        shard[replica].start(&command);
        self.incarnations += 1;
    }

    /// `None` if it does not answer.
    pub fn report(&self, process: Process) -> Option<Report> {
        let port = self.ports[&process] + status_port::OFFSET;
        status_port::report(TcpStream::connect((topology::loopback(1), port)), TIMEOUT)
    }

    /// The name of the oldest file of its Raft log.
    pub fn first_segment(&self, Process { shard, replica }: Process) -> Option<String> {
        let entries = fs::read_dir(self.shards[shard].data_dir(replica).join("group-0")).unwrap();
        let names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
        names.filter(|it| it.starts_with("segment-")).min()
    }

    /// Makes the shard's Raft log grow until it is compacted, however slow the transactions are.
    #[track_caller]
    pub fn await_compaction(&mut self, shard: usize, is_compacted: impl Fn(&Self) -> bool) {
        self.wait_for("the Raft log to be compacted", |cluster| {
            let shard = &cluster.shards[shard];
            for replica in ALL.into_iter().filter(|&it| shard[it].is_up()) {
                shard.send(replica, "ballast");
            }
            is_compacted(cluster).then_some(())
        });
    }

    #[track_caller]
    pub fn wait_for<T>(&mut self, what: &str, mut probe: impl FnMut(&mut Self) -> Option<T>) -> T {
        wait::for_value(what, TIMEOUT, || {
            for process in processes() {
                if let Some(status) = self.launcher(process).try_reap() {
                    panic!("{process} has ended with {status}, while waiting for {what}");
                }
            }
            probe(self)
        })
    }

    /// Waits until transactions across the shards that are invoked from now on are durable in both.
    #[track_caller]
    pub fn await_service(&mut self) {
        let since = now_ns();
        let mut reports = BTreeMap::new();
        self.wait_for("both shards to serve", |cluster| {
            for (process, line) in cluster.take_lines() {
                let invoked = line.strip_prefix("durable ").and_then(|it| it.parse().ok());
                if invoked > Some(since) {
                    *reports.entry(process.shard).or_insert(0) += 1;
                    cluster.leaders[process.shard] = process.replica;
                }
            }
            SHARDS.iter().all(|it| reports.get(it) >= Some(&REPORTS_OF_SERVICE)).then_some(())
        });
    }

    /// Waits until any replica may fail, and the shards serve.
    #[track_caller]
    pub fn await_health(&mut self) {
        self.tool(&format!("status --wait {}", TIMEOUT.as_secs() - 10));
        self.await_service();
    }

    /// After a failure the leaders move to one region, which would cancel a check.
    #[track_caller]
    pub fn await_gathering(&mut self) {
        self.wait_for("the leaders to gather", |cluster| {
            cluster.await_service();
            (cluster.leaders[0] == cluster.leaders[1]).then_some(())
        });
    }

    /// Runs `mako-raft` for the cluster. It must succeed.
    #[track_caller]
    pub fn tool(&mut self, arguments: &str) {
        self.shard_tool(0, &format!("{arguments} -f cluster.yml"));
    }

    /// The same in the directory of this shard, with no further arguments.
    #[track_caller]
    pub fn shard_tool(&mut self, shard: usize, arguments: &str) {
        let mut command = self.shards[shard].command(0, programs::path("mako-raft"));
        let mut tool = Launcher::new("mako-raft", &self.directory);
        tool.start(command.args(arguments.split(' ')));
        let mut output = String::new();
        self.wait_for(&format!("mako-raft {arguments}"), |_| loop {
            match tool.read_line(Duration::ZERO) {
                Ok(line) => output += &format!("\n{line}"),
                Err(RecvTimeoutError::Timeout) => return None,
                Err(RecvTimeoutError::Disconnected) => return Some(()),
            }
        });
        let status = tool.await_exit(TIMEOUT);
        assert!(status.success(), "mako-raft {arguments} has ended with {status}:{output}");
    }

    /// Ends the random transactions, and has each leader read its shard.
    pub fn read_everything(&mut self) {
        self.ask_all("stop", "stopped", ALL.len() * WORKERS);
        self.ask_all("read", "has read", 1);
    }

    /// Each process must exit with status 0.
    pub fn shut_down(&mut self) {
        for process in processes() {
            self.launcher(process).close_input();
        }
        for shard in &mut self.shards {
            shard.shut_down_all();
        }
    }

    /// Waits for this many answers from each shard.
    fn ask_all(&mut self, command: &str, answer: &str, count: usize) {
        for Process { shard, replica } in processes() {
            self.shards[shard].send(replica, command);
        }
        let mut answers = [0; 2];
        self.wait_for(&format!("the answers to {command:?}"), |cluster| {
            for (process, line) in cluster.take_lines() {
                answers[process.shard] += usize::from(line == answer);
            }
            answers.iter().all(|&it| it >= count).then_some(())
        });
    }

    fn take_lines(&self) -> Vec<(Process, String)> {
        let lines_of = |process: Process| {
            self.shards[process.shard].take_lines(process.replica).map(move |it| (process, it))
        };
        processes().flat_map(lines_of).collect()
    }
}
