//! Three replica processes on the emulated network.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{json, Map, Value};

use super::baseline::Flows;
use super::messages::Messages;
use super::network::{address, Links, Network, HOSTS, LAST_HOST};
use super::process::{self, wait_for, Coprocess};
use super::replica::{wrong_and_missing, ReplicaState};

/// The process on each host.
pub const PROCESSES: [&str; HOSTS] = ["localhost", "p1", "p2"];
const PARTITIONS: usize = 24;
const RESERVED_DISK_MB: f64 = 2_200.0;
const STATUS_PORT: u16 = 18_000;
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// A log is missing if no replica has delivered anything for this long.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// What runs on the hosts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Program {
    /// A host that compares every byte of every log.
    Checking,
    /// The same, but the last host offers read barriers.
    WithReader,
    /// A host that declares live scans and read-only logs, and spends almost no CPU time itself.
    Production,
    /// The baseline without the library. It always encrypts and syncs.
    Bare(Files),
}

impl Program {
    pub fn is_bare(self) -> bool {
        matches!(self, Self::Bare(_))
    }
}

/// How the baseline uses the disk.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Files {
    /// Like the library until its first compaction.
    New,
    /// Like the library when it reuses compacted segments.
    Overwritten,
}

/// How the replicas are started.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    pub program: Program,
    /// "random", "tpcc" or "small".
    pub logs: &'static str,
    /// With 0, the host has no snapshot callbacks.
    pub snapshot_mb: u32,
    pub tls: bool,
    pub durable: bool,
    pub environment: &'static [(&'static str, &'static str)],
}

pub struct Shard {
    replicas: [Option<Coprocess>; HOSTS],
    /// Reaped later, because a large process takes a while to exit.
    killed: Vec<Coprocess>,
    network: Network,
    setup: Setup,
    programs: PathBuf,
    directory: PathBuf,
}

impl Shard {
    /// Returns as soon as host 0 leads and all replicas have joined. Each writes `PROCESS.log` in `directory`.
    pub fn start(
        programs: &Path,
        directory: &Path,
        links: Links,
        setup: Setup,
    ) -> Result<Self, String> {
        if setup.program == Program::WithReader && !programs.join("wan_reader").exists() {
            return Err("this library has no read barrier".into());
        }
        fs::write(directory.join("shard.yml"), shard_file())
            .map_err(|error| format!("{}: {error}", directory.display()))?;
        if setup.tls {
            create_certificates(directory).map_err(|error| format!("openssl failed: {error}"))?;
        }
        let mut shard = Self {
            replicas: Default::default(),
            killed: Vec::new(),
            network: Network::start(programs, links)?,
            setup,
            programs: programs.to_owned(),
            directory: directory.to_owned(),
        };
        for host in (0..HOSTS).rev() {
            shard.start_replica(host)?;
        }
        wait_for("the shard to form", 30, || {
            let states = shard.ask_all("state")?;
            Ok(states[0].leads && states.iter().all(|state| state.has_database))
        })?;
        if setup.tls && !shard.links(0)?.iter().all(|link| link["encrypted"] == true) {
            return Err("this library does not encrypt its links".into());
        }
        Ok(shard)
    }

    pub fn start_replica(&mut self, host: usize) -> Result<(), String> {
        // The previous process must have released its ports.
        self.killed.clear();
        let path = self.file(host, "log");
        let log = File::options().create(true).append(true).open(&path);
        let mut command = match self.setup.program {
            Program::Bare(files) => self.bare_command(host, files),
            Program::WithReader if host == LAST_HOST => self.library_command(host, "wan_reader"),
            _ => self.library_command(host, "wan_replica"),
        };
        command.stderr(log.map_err(|error| format!("{}: {error}", path.display()))?);
        self.replicas[host] = Some(Coprocess::spawn(PROCESSES[host], command)?);
        Ok(())
    }

    fn file(&self, host: usize, extension: &str) -> PathBuf {
        self.directory.join(format!("{}.{extension}", PROCESSES[host]))
    }

    fn bare_command(&self, host: usize, files: Files) -> Command {
        let mode = match files {
            Files::New => "fill",
            Files::Overwritten => "overwrite",
        };
        let mut command = self.network.command(host, self.programs.join("bare_replica"));
        command.arg(mode).arg(self.file(host, "data"));
        if host == 0 {
            command.args((1..HOSTS).map(|follower| address(follower).to_string()));
        }
        command
    }

    fn library_command(&self, host: usize, program: &str) -> Command {
        let (name, setup) = (PROCESSES[host], self.setup);
        let file = |extension| self.file(host, extension);
        let mut command = self.network.command(host, self.programs.join(program));
        command
            .args([setup.logs, &setup.snapshot_mb.to_string(), "-f"])
            .arg(self.directory.join("shard.yml"))
            .args(["-P", name])
            .env("MAKO_RAFT_CONTROL_PORT", STATUS_PORT.to_string())
            .env("MAKO_RAFT_CONTROL_SOCKET", "off")
            .envs(setup.environment.iter().copied());
        if setup.durable {
            command.arg("-r").arg(file("data")).env("MAKO_RAFT_BOOTSTRAP", "auto");
        }
        if setup.program == Program::Production {
            command.env("WAN_PRODUCTION_HOST", "1");
        }
        if setup.tls {
            command.env("MAKO_RAFT_TLS_CA", self.directory.join("ca.pem"));
            command.env("MAKO_RAFT_TLS_CERT", file("pem")).env("MAKO_RAFT_TLS_KEY", file("key"));
        } else {
            command.env("MAKO_RAFT_TLS_MODE", "off");
        }
        command
    }

    /// Sends SIGKILL and returns at once.
    pub fn kill(&mut self, host: usize) {
        if let Some(mut replica) = self.replicas[host].take() {
            replica.kill();
            self.killed.push(replica);
        }
    }

    /// The host and the process id of each running replica.
    pub fn running(&self) -> Vec<(usize, u32)> {
        (0..HOSTS).filter_map(|host| Some((host, self.replicas[host].as_ref()?.id()))).collect()
    }

    /// Fails before the data directories fill the disk, or if they cannot grow by `needed_mb`.
    pub fn check_free_space(&self, needed_mb: f64) -> Result<(), String> {
        let disk = rustix::fs::statvfs(&self.directory)
            .map_err(|error| format!("{}: {error}", self.directory.display()))?;
        let missing_mb =
            needed_mb + RESERVED_DISK_MB - (disk.f_bavail * disk.f_frsize) as f64 / 1e6;
        if self.setup.durable && missing_mb > 0.0 {
            return Err(format!(
                "the disk lacks at least {missing_mb:.0} MB for this run; choose another with --data, \
                 or lower MAKO_RAFT_LOG_DISK_BYTES"
            ));
        }
        Ok(())
    }

    pub fn snapshot_mb(&self) -> f64 {
        self.setup.snapshot_mb.into()
    }

    /// The messages of each host, from its start.
    pub fn messages(&self) -> Result<Vec<Messages>, String> {
        (0..HOSTS).map(|host| Messages::open(&self.file(host, "log"))).collect()
    }

    /// Starts one TCP connection beside the link from host 0 to host 1.
    pub fn start_other_flow(&self, seconds: u32) -> Result<Flows, String> {
        Flows::start(&self.network, &self.directory, 1..2, 1, seconds)
    }

    pub fn emulator_id(&self) -> u32 {
        self.network.emulator_id()
    }

    pub fn ask(&mut self, host: usize, command: &str) -> Result<ReplicaState, String> {
        let replica = self.replicas[host].as_mut().expect("only running replicas are asked");
        ReplicaState::parse(&replica.ask(command)?)
    }

    pub fn ask_all(&mut self, command: &str) -> Result<Vec<ReplicaState>, String> {
        self.running().into_iter().map(|(host, _)| self.ask(host, command)).collect()
    }

    /// The replica's `/status`, or null if it has no such page.
    pub fn status(&self, host: usize) -> Result<Value, String> {
        if self.setup.program.is_bare() {
            return Ok(Value::Null);
        }
        let fetch = || -> io::Result<Value> {
            let mut stream = TcpStream::connect((address(host), STATUS_PORT))?;
            stream.set_read_timeout(Some(STATUS_TIMEOUT))?;
            stream.write_all(b"GET /status HTTP/1.0\r\n\r\n")?;
            let mut response = String::new();
            let read = stream.read_to_string(&mut response);
            // The first release answers in plain text, and may then reset the connection.
            if !response.is_empty() && !response.starts_with("HTTP/") {
                return Ok(Value::Null);
            }
            read?;
            let (_, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
            Ok(serde_json::from_str(body)?)
        };
        let status = self.network.on_host(host, fetch);
        status.map_err(|error| format!("cannot read the status of {}: {error}", PROCESSES[host]))
    }

    /// The status of the replica's link to each peer. It is null for a dead peer and in early releases.
    pub fn links(&self, host: usize) -> Result<Vec<Value>, String> {
        let status = self.status(host)?;
        Ok((0..HOSTS - 1).map(|peer| status["processes"][peer]["link"].clone()).collect())
    }

    pub fn highest_term(&self) -> Result<u64, String> {
        self.running().into_iter().try_fold(0, |highest, (host, _)| {
            Ok(self.status(host)?["replica"]["term"].as_u64().unwrap_or(0).max(highest))
        })
    }

    /// Stops the load, and fails unless every replica then gets exactly the submitted logs.
    pub fn drain(&mut self) -> Result<Vec<ReplicaState>, String> {
        let mut states = self.ask_all("stop")?;
        let (mut delivered, mut progress_at) = (0, Instant::now());
        wait_for("the last logs", 600, || {
            states = self.ask_all("state")?;
            let total: u64 = states.iter().map(|state| state.delivered).sum();
            if total != delivered {
                (delivered, progress_at) = (total, Instant::now());
            }
            Ok(wrong_and_missing(&states).1 == 0 || progress_at.elapsed() > DRAIN_TIMEOUT)
        })?;
        let has_stepped_down = states.iter().any(|state| state.step_downs > 0);
        let cause = if has_stepped_down { " after the leader stepped down" } else { "" };
        match wrong_and_missing(&states) {
            (0, 0) => Ok(states),
            (wrong, missing) => {
                Err(format!("{wrong} logs are wrong and {missing} are missing{cause}"))
            }
        }
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        // All at once, so that they exit in parallel and hold no election.
        for host in 0..HOSTS {
            self.kill(host);
        }
    }
}

/// JSON is valid YAML.
fn shard_file() -> String {
    let mut rows = vec![Vec::new(); PARTITIONS];
    let (mut sites, mut hosts) = (Map::new(), Map::new());
    for (host, name) in PROCESSES.into_iter().enumerate() {
        hosts.insert(name.into(), json!(address(host)));
        for (partition, row) in rows.iter_mut().enumerate() {
            let site = 100 * (host + 1) + partition + 1;
            row.push(format!("s{site}:{}", 17_000 + site));
            sites.insert(format!("s{site}"), json!(name));
        }
    }
    let mode = json!({"cc": "occ", "ab": "raft"});
    format!(
        "{:#}\n",
        json!({"mode": mode, "site": {"server": rows}, "process": sites, "host": hosts})
    )
}

/// Writes `ca.pem`, and `NAME.pem` and `NAME.key` for each process. The keys and signatures are of
/// the kind that `mako-raft certs` makes.
pub fn create_certificates(directory: &Path) -> Result<(), String> {
    let create = |name: &str, extra: &str| {
        let arguments = format!(
            "req -x509 -sha256 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 \
             -subj /CN={name} -keyout {name}.key -out {name}.pem {extra}"
        );
        let mut command = process::command("openssl");
        process::execute(command.current_dir(directory).args(arguments.split_whitespace()))
    };
    create("ca", "")?;
    let issued = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE";
    for name in PROCESSES {
        create(name, &format!("{issued} -addext subjectAltName=DNS:{name}"))?;
    }
    Ok(())
}
