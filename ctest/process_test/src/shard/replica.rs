//! One host process, its status port and its files.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use mako_raft::shard::report::{Lineage, Report};
use serde_json::Value;

use crate::harness::{status_port, Launcher};
use crate::network::Host;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Replica {
    name: String,
    /// Its files are this path with different extensions.
    stem: PathBuf,
    status_address: SocketAddr,
    /// Its place in the emulated network. `None` on loopback.
    host: Option<Host>,
    process: Launcher,
}

impl Replica {
    pub fn new(
        name: String,
        directory: &Path,
        status_address: SocketAddr,
        host: Option<Host>,
    ) -> Self {
        let process = Launcher::new(&name, directory);
        Self { stem: directory.join(&name), name, status_address, host, process }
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
        format!("{}:{}", self.status_address.ip(), self.status_address.port() - status_port::OFFSET)
    }

    /// A stopped replica on the same loopback address, with this name and port and no files.
    pub fn on_new_machine(&self, name: &str, port: u16) -> Self {
        let status_address = SocketAddr::new(self.status_address.ip(), port + status_port::OFFSET);
        let new = Self::new(name.to_owned(), self.stem.parent().unwrap(), status_address, None);
        for directory in [new.data_dir(), new.state_dir()] {
            let _ = fs::remove_dir_all(directory);
        }
        new
    }

    /// A stopped replica with this name and address, and files of its own.
    pub fn set_aside(&self) -> Self {
        let (alias, directory) = (format!("old-{}", self.name), self.stem.parent().unwrap());
        Self { name: self.name.clone(), ..Self::new(alias, directory, self.status_address, None) }
    }

    /// A command that runs in the same network as the replica.
    pub fn command(&self, program: &Path) -> Command {
        self.host.as_ref().map_or_else(|| Command::new(program), |host| host.command(program))
    }

    pub fn start(&mut self, command: Command, knobs: &str) {
        self.process.start(&command);
        self.tell(knobs);
    }

    pub fn kill(&mut self) {
        // A host that has ended with a violation must not pass for one that was killed.
        self.tell("");
        self.process.kill();
    }

    pub fn shut_down(&mut self) {
        self.process.shut_down(ANSWER_TIMEOUT);
    }

    /// Kills the process and removes its data directory.
    pub fn wipe(&mut self) {
        self.kill();
        self.remove_data_dir();
    }

    /// Copies the data directory of this stopped or frozen replica.
    pub fn copy_data_dir(&self) {
        let paths = [self.data_dir(), self.stem.with_extension("copy")];
        assert!(Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    }

    /// Kills the process, and puts that copy back.
    pub fn roll_back(&mut self) {
        self.wipe();
        fs::rename(self.stem.with_extension("copy"), self.data_dir()).unwrap();
    }

    pub fn remove_data_dir(&self) {
        assert!(!self.process.is_running(), "{} is running", self.name);
        if self.data_dir().exists() {
            fs::remove_dir_all(self.data_dir()).unwrap();
        }
    }

    pub fn set_frozen(&mut self, is_frozen: bool) {
        self.process.set_frozen(is_frozen);
    }

    pub fn is_up(&self) -> bool {
        self.process.is_up()
    }

    /// Sends knobs and commands to the host, and returns its state.
    #[track_caller]
    pub fn tell(&self, words: &str) -> Value {
        let Some(state) = self.try_tell(words) else { panic!("{} has ended or hangs", self.name) };
        state
    }

    fn try_tell(&self, words: &str) -> Option<Value> {
        if !self.process.send(words) {
            return None;
        }
        serde_json::from_str(&self.process.read_line(ANSWER_TIMEOUT).ok()?).ok()
    }

    /// A number from the host's state.
    #[track_caller]
    pub fn get(&self, field: &str) -> u64 {
        self.tell("")[field].as_u64().expect(field)
    }

    /// `/status`, or an empty report if there is no complete answer.
    pub fn report(&self) -> Report {
        status_port::report(self.connect(), ANSWER_TIMEOUT).unwrap_or_default()
    }

    /// `None` if it belongs to no shard.
    #[track_caller]
    pub fn lineage(&self) -> Option<Lineage> {
        self.part(|it| it.replica).lineage
    }

    /// The body of a page on the status port.
    pub fn page(&self, path: &str) -> Option<String> {
        status_port::page(self.connect(), path, ANSWER_TIMEOUT)
    }

    fn connect(&self) -> io::Result<TcpStream> {
        match &self.host {
            Some(host) => host.connect(self.status_address),
            None => TcpStream::connect(self.status_address),
        }
    }

    /// A part of `/status`. Asks again if the event loop was too busy to answer.
    #[track_caller]
    pub fn part<T>(&self, select: impl Fn(Report) -> Option<T>) -> T {
        (0..20).find_map(|_| select(self.report())).expect("this part of the status")
    }

    /// The standard error of all its incarnations.
    pub fn log(&self) -> String {
        self.process.log()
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

    /// The size of the removed files that it holds open for backups, which alone open them read-only.
    pub fn backup_bytes(&self) -> u64 {
        let is_read_only =
            |link: &PathBuf| link.symlink_metadata().is_ok_and(|it| it.mode() & 0o200 == 0);
        let links = self.unlinked_files().into_iter().map(|(link, _)| link).filter(is_read_only);
        links.filter_map(|link| link.metadata().ok()).map(|file| file.len()).sum()
    }

    /// The disk space of its data directory and of the removed files that it holds open.
    pub fn disk_bytes(&self) -> u64 {
        let unlinked = self.unlinked_files().into_iter().map(|(link, _)| link);
        let files = self.files("").into_iter().chain(unlinked);
        files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
    }

    /// The peak of its resident memory.
    pub fn peak_memory_bytes(&self) -> u64 {
        self.process.memory_bytes("VmHWM")
    }

    /// The CPU time of those of its threads whose names begin with `prefix`.
    pub fn cpu_time(&self, prefix: &str) -> Duration {
        let nanoseconds = |thread: PathBuf| {
            let read = |file| fs::read_to_string(thread.join(file)).ok();
            read("comm").filter(|name| name.starts_with(prefix))?;
            read("schedstat")?.split(' ').next()?.parse::<u64>().ok()
        };
        Duration::from_nanos(list(&self.proc("task")).into_iter().filter_map(nanoseconds).sum())
    }

    fn proc(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.process.pid()).into()
    }

    /// Prints its state after a failure.
    pub fn print_diagnosis(&self) {
        if self.is_up() {
            eprintln!("\n== {}", self.name);
            eprintln!("host: {}", self.try_tell("").unwrap_or_default());
            let Report { database_state, replica, snapshot, stalls, .. } = self.report();
            eprintln!("database: {database_state}\n{replica:?}\n{snapshot:?}\nstalls: {stalls:?}");
        }
    }
}

fn list(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}
