//! One host process, its status port and its files.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use mako_raft::shard::report::{Lineage, Report};
use rustix::process::{kill_process, Pid, Signal};
use serde_json::Value;

use crate::network::Host;
use crate::process::Process;

pub const STATUS_PORT_OFFSET: u16 = 10_000;
const ANSWER_TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

pub struct Replica {
    name: String,
    /// Its files are this path with different extensions.
    stem: PathBuf,
    status_address: SocketAddr,
    /// Its place in the emulated network. `None` on loopback.
    host: Option<Host>,
    process: Option<Running>,
}

struct Running {
    child: Process,
    /// Its standard input and output.
    channel: UnixStream,
    is_frozen: bool,
}

impl Replica {
    pub fn new(
        name: String,
        directory: &Path,
        status_address: SocketAddr,
        host: Option<Host>,
    ) -> Self {
        Self { stem: directory.join(&name), name, status_address, host, process: None }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Follows its host to a new address.
    pub fn set_address(&mut self, address: Ipv4Addr) {
        self.status_address.set_ip(address.into());
    }

    pub fn status_port(&self) -> u16 {
        self.status_address.port()
    }

    /// Where its peers reach it.
    pub fn address(&self) -> String {
        format!("{}:{}", self.status_address.ip(), self.status_address.port() - STATUS_PORT_OFFSET)
    }

    /// A stopped replica on the same loopback address, with this name and port and no files.
    pub fn on_new_machine(&self, name: &str, port: u16) -> Self {
        let status_address = SocketAddr::new(self.status_address.ip(), port + STATUS_PORT_OFFSET);
        let new = Self::new(name.to_owned(), self.stem.parent().unwrap(), status_address, None);
        for directory in [new.data_dir(), new.state_dir()] {
            let _ = fs::remove_dir_all(directory);
        }
        new
    }

    /// A stopped replica with this name and address, and files of its own.
    pub fn set_aside(&self) -> Self {
        let stem = self.stem.with_file_name(format!("old-{}", self.name));
        Self {
            stem,
            name: self.name.clone(),
            status_address: self.status_address,
            host: None,
            process: None,
        }
    }

    /// A command that runs in the same network as the replica.
    pub fn command(&self, program: &Path) -> Command {
        self.host.as_ref().map_or_else(|| Command::new(program), |host| host.command(program))
    }

    pub fn start(&mut self, mut command: Command, knobs: &str) {
        assert!(self.process.is_none(), "{} is already running", self.name);
        let (channel, theirs) = UnixStream::pair().unwrap();
        channel.set_read_timeout(ANSWER_TIMEOUT).unwrap();
        let log = File::options().create(true).append(true).open(self.stem.with_extension("log"));
        command.stdin(OwnedFd::from(theirs.try_clone().unwrap())).stdout(OwnedFd::from(theirs));
        let child = Process::spawn(command.stderr(log.unwrap()));
        // The command holds the child's end of the channel, which would hide the child's death.
        drop(command);
        self.process = Some(Running { child, channel, is_frozen: false });
        self.tell(knobs);
    }

    pub fn kill(&mut self) {
        // A host that has ended with a violation must not pass for one that was killed.
        self.tell("");
        self.process = None;
    }

    pub fn shut_down(&mut self) {
        let mut process = self.process.take().expect("it runs");
        process.channel.shutdown(Shutdown::Write).unwrap();
        process.channel.read_to_end(&mut Vec::new()).expect("the shutdown ends in time");
        let status = process.child.wait().unwrap();
        assert!(status.success(), "{} shut down with {status}", self.name);
    }

    /// Kills the process and removes its data directory.
    pub fn wipe(&mut self) {
        self.kill();
        self.remove_data_dir();
    }

    pub fn remove_data_dir(&self) {
        assert!(self.process.is_none(), "{} is running", self.name);
        if self.data_dir().exists() {
            fs::remove_dir_all(self.data_dir()).unwrap();
        }
    }

    pub fn set_frozen(&mut self, is_frozen: bool) {
        let process = self.process.as_mut().expect("it runs");
        let signal = if is_frozen { Signal::STOP } else { Signal::CONT };
        kill_process(Pid::from_child(&process.child), signal).unwrap();
        process.is_frozen = is_frozen;
    }

    pub fn is_up(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.is_frozen)
    }

    /// Sends knobs and commands to the host, and returns its state.
    #[track_caller]
    pub fn tell(&self, words: &str) -> Value {
        let Some(state) = self.try_tell(words) else { panic!("{} has ended or hangs", self.name) };
        state
    }

    fn try_tell(&self, words: &str) -> Option<Value> {
        let mut channel = &self.process.as_ref()?.channel;
        channel.write_all(format!("{words}\n").as_bytes()).ok()?;
        let mut line = String::new();
        BufReader::new(channel).read_line(&mut line).ok()?;
        serde_json::from_str(&line).ok()
    }

    /// A number from the host's state.
    #[track_caller]
    pub fn get(&self, field: &str) -> u64 {
        self.tell("")[field].as_u64().expect(field)
    }

    /// `/status`, or an empty report if there is no complete answer.
    pub fn report(&self) -> Report {
        match serde_json::from_str(&self.page("/status").unwrap_or_default()) {
            Err(error) if error.is_data() => panic!("the status of {}: {error}", self.name),
            report => report.unwrap_or_default(),
        }
    }

    /// `None` if it belongs to no shard.
    #[track_caller]
    pub fn lineage(&self) -> Option<Lineage> {
        self.part(|it| it.replica).lineage
    }

    /// The body of a page on the status port.
    pub fn page(&self, path: &str) -> Option<String> {
        let stream = match &self.host {
            Some(host) => host.connect(self.status_address),
            None => TcpStream::connect(self.status_address),
        };
        let mut stream = stream.ok()?;
        stream.set_read_timeout(ANSWER_TIMEOUT).ok()?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
        let response = std::io::read_to_string(stream).ok()?;
        Some(response.split_once("\r\n\r\n")?.1.to_owned())
    }

    /// A part of `/status`. Asks again if the event loop was too busy to answer.
    #[track_caller]
    pub fn part<T>(&self, select: impl Fn(Report) -> Option<T>) -> T {
        (0..20).find_map(|_| select(self.report())).expect("this part of the status")
    }

    /// The standard error of all its incarnations.
    pub fn log(&self) -> String {
        fs::read_to_string(self.stem.with_extension("log")).unwrap_or_default()
    }

    pub fn control_socket(&self) -> PathBuf {
        self.stem.with_extension("socket")
    }

    pub fn state_dir(&self) -> PathBuf {
        self.stem.with_extension("state")
    }

    pub fn data_dir(&self) -> PathBuf {
        self.stem.with_extension("data")
    }

    /// The files in its data directory whose names begin with `prefix`, sorted.
    pub fn files(&self, prefix: &str) -> Vec<PathBuf> {
        let mut files = list(&self.data_dir().join("group-0"));
        files.retain(|file| file.file_name().unwrap().to_string_lossy().starts_with(prefix));
        files.sort();
        files
    }

    /// The removed files that it holds open, as a link in `/proc` and the former path.
    pub fn unlinked_files(&self) -> Vec<(PathBuf, String)> {
        let unlinked = |link: PathBuf| {
            let path = fs::read_link(&link).ok()?.to_str()?.strip_suffix(" (deleted)")?.to_owned();
            Some((link, path))
        };
        list(&self.proc("fd")).into_iter().filter_map(unlinked).collect()
    }

    /// The disk space of its data directory and of the removed files that it holds open.
    pub fn disk_bytes(&self) -> u64 {
        let unlinked = self.unlinked_files().into_iter().map(|(link, _)| link);
        let files = self.files("").into_iter().chain(unlinked);
        files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
    }

    /// The peak of its resident memory.
    pub fn peak_memory_bytes(&self) -> u64 {
        let status = fs::read_to_string(self.proc("status")).unwrap();
        let mut words = status.split_whitespace().skip_while(|word| *word != "VmHWM:");
        words.nth(1).expect("the host is alive").parse::<u64>().unwrap() * 1024
    }

    fn proc(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.process.as_ref().expect("it runs").child.id()).into()
    }

    /// Prints what is needed to understand a failure.
    pub fn print_diagnosis(&self) {
        eprintln!("\n== {}", self.name);
        let log = self.log();
        let skipped = log.lines().count().saturating_sub(25);
        log.lines().skip(skipped).for_each(|line| eprintln!("{line}"));
        if self.is_up() {
            eprintln!("host: {}", self.try_tell("").unwrap_or_default());
            let Report { database_state, replica, snapshot, stalls, .. } = self.report();
            eprintln!("database: {database_state}\n{replica:?}\n{snapshot:?}\nstalls: {stalls:?}");
        }
    }
}

fn list(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}
