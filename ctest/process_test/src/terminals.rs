//! Three replicas of a host that reads commands and prints events as lines, like the examples.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, TcpStream};
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::harness::topology::{self, Member};
use crate::harness::{programs, status_port, wait, Launcher, Scratch};
use crate::network::Network;

pub const ALL: [usize; 3] = [0, 1, 2];
/// The examples print this when they are elected.
pub const LEADS: &str = "This replica leads: type here.";

const EXAMPLE_FILE: &str = include_str!("../../../examples/shard.yml");
const EXAMPLE_PORTS: [u16; 3] = [17_001, 17_002, 17_003];

pub fn others(i: usize) -> [usize; 2] {
    [[1, 2], [0, 2], [0, 1]][i]
}

/// The replicas run on the emulated network if there is one.
fn address(i: usize) -> Ipv4Addr {
    Network::current().map_or_else(|| topology::loopback(1), |_| Network::address(i, 0))
}

pub struct Terminals {
    replicas: [Launcher; 3],
    directory: Scratch,
    variables: Vec<(&'static str, String)>,
    timeout: Duration,
}

impl Terminals {
    /// Uses `examples/shard.yml` with this driver's addresses, and starts nothing.
    pub fn create() -> Self {
        let directory = Scratch::create();
        let mut file = EXAMPLE_FILE.to_owned();
        for i in ALL {
            file = file.replacen("127.0.0.1", &address(i).to_string(), 1);
        }
        directory.write("shard.yml", &file);
        let replicas = ALL.map(|i| Launcher::new(&topology::process_name(i), &directory));
        // Tests of other things start and replace hosts freely, and give no `mako-raft init`.
        let variables = vec![("MAKO_RAFT_BOOTSTRAP", "auto".to_owned())];
        Self { replicas, directory, variables, timeout: Duration::from_secs(30) }
    }

    /// Replaces the configuration file.
    pub fn configure(&self, replicas: usize, partitions: usize) {
        self.configure_shard(0, replicas, partitions);
    }

    /// The same with the ports of this shard of a cluster.
    pub fn configure_shard(&self, shard: u16, replicas: usize, partitions: usize) {
        let member = |(i, port): (usize, u16)| Member {
            name: topology::process_name(i),
            host: address(i).to_string(),
            port: port + 1_000 * shard,
        };
        let members: Vec<_> = (0..replicas).zip([17_101, 17_201, 17_301]).map(member).collect();
        let sections = topology::yaml(&members, partitions);
        self.directory.write("shard.yml", &format!("mode: {{cc: occ, ab: raft}}\n{sections}"));
    }

    /// Sets an environment variable for later commands.
    pub fn set(&mut self, name: &'static str, value: impl ToString) {
        self.variables.push((name, value.to_string()));
    }

    pub fn unset(&mut self, name: &str) {
        self.variables.retain(|(key, _)| *key != name);
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn data_dir(&self, i: usize) -> PathBuf {
        self.path(&format!("{}.data", self[i].name()))
    }

    /// A command with the variables, which runs on the host of replica `i` beside `shard.yml`.
    pub fn command(&self, i: usize, program: impl AsRef<OsStr>) -> Command {
        let mut command = match Network::current() {
            Some(network) => network.host(i).command(program),
            None => Command::new(program),
        };
        command.current_dir(&*self.directory).envs(self.variables.iter().cloned());
        Network::allow_plaintext(&mut command, &self.path("shard.yml"));
        command
    }

    /// Like `command`, with Mako's arguments for replica `i`.
    pub fn replica_command(&self, i: usize, program: &Path) -> Command {
        let mut command = self.command(i, program);
        command.args(["-f", "shard.yml", "-P", self[i].name()]);
        command
    }

    pub fn start(&mut self, i: usize, program: &Path, arguments: &[&str]) {
        let mut command = self.replica_command(i, program);
        self[i].start(command.args(arguments));
    }

    /// Closes all inputs at once, and requires each replica to exit with status 0.
    #[track_caller]
    pub fn shut_down_all(&mut self) {
        self.replicas.iter_mut().for_each(Launcher::close_input);
        for i in ALL {
            self.shut_down(i);
        }
    }

    #[track_caller]
    pub fn shut_down(&mut self, i: usize) {
        self.replicas[i].shut_down(self.timeout);
    }

    /// Runs `mako-raft`, which must succeed.
    #[track_caller]
    pub fn tool(&self, arguments: &str) {
        let mut command = self.command(0, programs::path("mako-raft"));
        let status = command.args(arguments.split(' ')).args(["-f", "shard.yml"]).status().unwrap();
        assert!(status.success(), "mako-raft {arguments} ended with {status}");
    }

    /// The exit status and the standard output of `mako-raft status`.
    pub fn status(&self) -> (Option<i32>, String) {
        let mut command = self.command(0, programs::path("mako-raft"));
        let output = command.args(["status", "-f", "shard.yml"]).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    #[track_caller]
    pub fn send(&self, i: usize, line: &str) {
        assert!(self[i].send(line), "{} has ended", self[i].name());
    }

    /// Sends a line, and returns the next line that the replica prints.
    #[track_caller]
    pub fn ask(&self, i: usize, line: &str) -> String {
        self.send(i, line);
        self.await_prefix(i, "")
    }

    /// Takes the lines that the replica has printed so far.
    pub fn take_lines(&self, i: usize) -> impl Iterator<Item = String> + '_ {
        std::iter::from_fn(move || self[i].read_line(Duration::ZERO).ok())
    }

    /// Skips the replica's output up to a line that begins with `prefix`, and returns that line.
    #[track_caller]
    pub fn await_prefix(&self, i: usize, prefix: &str) -> String {
        let deadline = Instant::now() + self.timeout;
        let mut skipped = Vec::new();
        loop {
            match self[i].read_line(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) if line.starts_with(prefix) => return line,
                Ok(line) => skipped.push(line),
                Err(error) => panic!(
                    "{} printed no line that begins with {prefix:?} ({error:?}), but {skipped:#?}",
                    self[i].name()
                ),
            }
        }
    }

    #[track_caller]
    pub fn await_line(&self, i: usize, line: &str) {
        assert_eq!(self.await_prefix(i, line), line);
    }

    /// Returns the first of these replicas to print the line.
    #[track_caller]
    pub fn await_any(&self, replicas: &[usize], line: &str) -> usize {
        let what = format!("one of the replicas {replicas:?} to print {line:?}");
        let has_printed = |&i: &usize| self.take_lines(i).any(|it| it == line);
        wait::for_value(&what, self.timeout, || replicas.iter().copied().find(has_printed))
    }

    #[track_caller]
    pub fn await_log(&self, i: usize, text: &str) {
        self[i].await_log(text, self.timeout);
    }

    /// Sends a command to the leader, for which all replicas must print the same line
    /// `PREFIX SLOT: ...`. Returns that line.
    #[track_caller]
    pub fn agree(&self, leader: usize, command: &str, prefix: &str) -> String {
        self.send(leader, command);
        let line = self.await_prefix(leader, prefix);
        // A restarted replica also prints the earlier slots that it replays.
        let slot = &line[..=line.find(':').expect(&line)];
        for i in others(leader) {
            assert_eq!(self.await_prefix(i, slot), line, "{} differs", self[i].name());
        }
        line
    }

    /// Whether the leader lists three voters and no learner. It must run with `-b` and the
    /// examples' file.
    pub fn all_vote(&self, leader: usize) -> bool {
        let address = (address(leader), EXAMPLE_PORTS[leader] + status_port::OFFSET);
        let stream = match Network::current() {
            Some(network) => network.host(leader).connect(address.into()),
            None => TcpStream::connect(address),
        };
        let replica = status_port::report(stream, self.timeout).and_then(|it| it.replica);
        replica.is_some_and(|it| it.voters.len() == ALL.len() && it.learners.is_empty())
    }
}

impl Index<usize> for Terminals {
    type Output = Launcher;

    fn index(&self, i: usize) -> &Launcher {
        &self.replicas[i]
    }
}

impl IndexMut<usize> for Terminals {
    fn index_mut(&mut self, i: usize) -> &mut Launcher {
        &mut self.replicas[i]
    }
}
