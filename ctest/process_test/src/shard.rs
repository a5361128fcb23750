//! The processes of one shard, and the waits and checks that the tests share.

use std::collections::BTreeMap;
use std::fs;
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use mako_raft::shard::report::{DatabaseState, Role};
use serde_json::Value;

use crate::harness::topology::{self, Member};
use crate::harness::{programs, status_port, wait, Scratch};
use crate::network::Network;
use crate::replica::Replica;
use crate::status::Status;

pub const MIB: u64 = 1 << 20;

const FIRST_PORT: u16 = 19_000;
/// Longer than the processes of a [`Plan::light`] shard take to bootstrap and elect a leader.
const OBSERVATION: Duration = Duration::from_millis(1_500);

#[derive(Clone, Copy, PartialEq)]
pub enum Storage {
    Disk,
    Memory,
}

/// Describes a shard. The default has three replicas on disk with small logs, a host that declares
/// `reload`, and a load of 10 MB/s on three partitions.
#[derive(Clone)]
pub struct Plan {
    /// `None` for `snapshot_host`, which need not be built if another host is chosen.
    host: Option<PathBuf>,
    replicas: u16,
    partitions: u16,
    storage: Storage,
    has_host_names: bool,
    has_learner: bool,
    first_port: u16,
    settings: BTreeMap<&'static str, &'static str>,
    knobs: String,
    rate: u64,
    patience: Duration,
}

impl Default for Plan {
    fn default() -> Self {
        let settings = BTreeMap::from([
            ("on_step_down", "reload"),
            ("log_memory_bytes", "4MiB"),
            ("log_disk_bytes", "2MiB"),
            ("queue_bytes", "2MiB"),
            ("preferred_leader", "none"),
            // A busy machine must not cause elections.
            ("election_ms", "2000"),
            ("form_wait_ms", "1000"),
            ("busy_poll_us", "0"),
        ]);
        Self {
            host: None,
            replicas: 3,
            partitions: 3,
            storage: Storage::Disk,
            has_host_names: false,
            has_learner: false,
            first_port: FIRST_PORT,
            settings,
            knobs: String::new(),
            rate: 200,
            patience: Duration::from_secs(60),
        }
    }
}

impl Plan {
    pub fn host(self, host: &Path) -> Self {
        Self { host: Some(host.into()), ..self }
    }

    fn program(&self) -> PathBuf {
        self.host.clone().unwrap_or_else(|| programs::path("snapshot_host"))
    }

    pub fn replicas(self, replicas: u16) -> Self {
        Self { replicas, ..self }
    }

    /// Makes the last replica a learner.
    pub fn with_learner(self) -> Self {
        Self { has_learner: true, ..self }
    }

    /// Little load, and a bootstrap as early as the library allows.
    pub fn light(self) -> Self {
        self.rate(20).knobs("log_bytes=100").set("form_wait_ms", "0")
    }

    /// Only `mako-raft init` creates the shard. [`Self::start`] runs it.
    pub fn manual(self) -> Self {
        self.set("bootstrap", "manual")
    }

    pub fn partitions(self, partitions: u16) -> Self {
        Self { partitions, ..self }
    }

    pub fn storage(self, storage: Storage) -> Self {
        Self { storage, ..self }
    }

    pub fn is_on_disk(&self) -> bool {
        self.storage == Storage::Disk
    }

    /// Writes the names of the emulated hosts into the shard's file, instead of their addresses.
    pub fn host_names(self) -> Self {
        Self { has_host_names: true, ..self }
    }

    /// Uses other ports, so that it can run beside the first shard.
    pub fn elsewhere(self) -> Self {
        Self { first_port: self.first_port + 1_000, ..self }
    }

    /// Logs per second and partition.
    pub fn rate(self, rate: u64) -> Self {
        Self { rate, ..self }
    }

    /// The time after which a wait fails.
    pub fn patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Uses TLS with the files in the shard's directory `tls`, which begins as a link to `certs`.
    pub fn tls(self) -> Self {
        let plan = self.set("tls_ca", "tls/ca.pem").set("tls_cert", "tls/{process}.pem");
        plan.set("tls_key", "tls/{process}.key")
    }

    /// Sets a key of the `raft` section.
    pub fn set(mut self, key: &'static str, value: &'static str) -> Self {
        self.settings.insert(key, value);
        self
    }

    /// Leaves these keys at the library's defaults.
    pub fn unset(mut self, keys: &[&str]) -> Self {
        self.settings.retain(|key, _| !keys.contains(key));
        self
    }

    /// Adds knobs of `host/knobs.h` for every start.
    pub fn knobs(self, knobs: &str) -> Self {
        Self { knobs: format!("{} {knobs}", self.knobs), ..self }
    }

    /// Writes the shard's file, and starts nothing.
    pub fn create(self) -> Shard {
        Shard::create(self)
    }

    /// Starts every replica, and starts the load when all are voters.
    pub fn start(self) -> Shard {
        let mut shard = Shard::create(self);
        if shard.plan.settings.contains_key("tls_ca") {
            shard.tool(0, "certs -f shard.yml", 0);
            std::os::unix::fs::symlink("certs", shard.path("tls")).unwrap();
        }
        shard.all().for_each(|i| shard.start(i));
        if shard.plan.settings.get("bootstrap") == Some(&"manual") {
            shard.tool(0, "init -f shard.yml", 0);
        }
        shard.await_voters();
        shard.start_load();
        shard
    }

    /// Like `start`, and waits until every replica has compacted its Raft log.
    pub fn start_compacted(self) -> Shard {
        let shard = self.start();
        shard.await_compaction();
        shard
    }
}

pub struct Shard {
    plan: Plan,
    replicas: Vec<Replica>,
    directory: Scratch,
    rate: u64,
    began: Instant,
    /// The number of machines that were added after the start.
    new_machines: u16,
}

impl Shard {
    fn create(plan: Plan) -> Self {
        let directory = Scratch::create();
        let network = Network::from_environment();
        let (mut members, mut replicas) = (Vec::new(), Vec::new());
        for number in 0..plan.replicas {
            let (i, port) = (usize::from(number), plan.first_port + 100 * number);
            let is_learner = plan.has_learner && number + 1 == plan.replicas;
            let name = if is_learner { "learner".to_owned() } else { topology::process_name(i) };
            let host = network.as_ref().map(|network| network.host(i).clone());
            let address =
                if host.is_some() { Network::address(i, 0) } else { topology::loopback(1) };
            let status_address = (address, port + status_port::OFFSET).into();
            replicas.push(Replica::new(name.clone(), &directory, status_address, host));
            let host = if plan.has_host_names { Network::name(i) } else { address.to_string() };
            members.push(Member { name, host, port });
        }
        let sections = topology::yaml(&members, plan.partitions.into());
        directory.write("shard.yml", &format!("mode: {{cc: none, ab: raft}}\n{sections}"));
        Self { plan, directory, replicas, rate: 0, began: Instant::now(), new_machines: 0 }
    }

    pub fn storage(&self) -> Storage {
        self.plan.storage
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.replicas.len()
    }

    /// The replicas that run and are not frozen.
    pub fn up(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.is_up())
    }

    /// Prints a line with the time since the start.
    pub fn say(&self, text: &str) {
        println!("{:8.2} s  {text}", self.began.elapsed().as_secs_f64());
    }

    /// Chooses the program and `raft.level_max` for later starts.
    pub fn use_version(&mut self, host: &Path, level_max: Option<&'static str>) {
        self.plan.host = Some(host.into());
        self.plan.settings.remove("level_max");
        self.plan.settings.extend(level_max.map(|level| ("level_max", level)));
    }

    /// Sets a key of the `raft` section for later starts.
    pub fn set(&mut self, key: &'static str, value: &'static str) {
        self.plan.settings.insert(key, value);
    }

    /// Sets knobs on the replicas that are up, and for later starts.
    pub fn set_knobs(&mut self, knobs: &str) {
        self.plan.knobs = format!("{} {knobs}", self.plan.knobs);
        self.tell_all(knobs);
    }

    /// A file in the directory in which the replicas and the commands run.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn start(&mut self, i: usize) {
        self.start_with(i, "");
    }

    pub fn start_with(&mut self, i: usize, knobs: &str) {
        self.launch(i, knobs, self.plan.storage);
    }

    /// Uses its data directory even in a shard that is otherwise in memory.
    pub fn start_on_disk(&mut self, i: usize) {
        self.launch(i, "", Storage::Disk);
    }

    /// Starts a replica on disk that must refuse to start, and returns its messages.
    pub fn failed_start(&self, i: usize) -> String {
        let mut command = self.command(&self.plan.program(), i);
        command.args(["-f", "shard.yml", "-P", self[i].name(), "-r"]).arg(self[i].data_dir());
        // The host reads one line before it sets the library up.
        let input = fs::File::open(self.path("shard.yml")).unwrap();
        let output = command.stdin(input).output().unwrap();
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    fn launch(&mut self, i: usize, knobs: &str, storage: Storage) {
        let mut command = self.command(&self.plan.program(), i);
        command.args(["-f", "shard.yml", "-b", "-P", self[i].name()]);
        if storage == Storage::Disk {
            command.arg("-r").arg(self[i].data_dir());
        }
        // Variables, because earlier versions refuse a file with keys that they do not know.
        for (key, value) in &self.plan.settings {
            command.env(format!("MAKO_RAFT_{}", key.to_uppercase()), value);
        }
        if self.plan.settings.contains_key("tls_ca") {
            // As in a host that links OpenSSL, whose symbols must not replace any of ours.
            command.env("LD_PRELOAD", "libssl.so.3");
        }
        let knobs = format!("{} rate={} {knobs}", self.plan.knobs, self.rate);
        self[i].start(command, &knobs);
    }

    fn command(&self, program: &Path, i: usize) -> Command {
        let mut command = self[i].command(&std::path::absolute(program).unwrap());
        command.current_dir(&*self.directory);
        command.env("MAKO_RAFT_CONTROL_SOCKET", self[i].control_socket());
        command.env("STATE_DIRECTORY", self[i].state_dir());
        command
    }

    fn new_machine(&mut self, name: &str) -> Replica {
        self.new_machines += 1;
        self[0].on_new_machine(name, self.plan.first_port + 900 + self.new_machines)
    }

    /// An address of this test at which nothing listens.
    pub fn unused_address(&mut self) -> String {
        self.new_machine("unused").address()
    }

    /// Gives the stopped replica `i` an empty machine, and returns its address.
    pub fn relocate(&mut self, i: usize) -> String {
        let name = self[i].name().to_owned();
        self[i] = self.new_machine(&name);
        self[i].address()
    }

    /// Returns the index and the address of a new, stopped replica.
    pub fn add_replica(&mut self, name: &str) -> (usize, String) {
        let replica = self.new_machine(name);
        let address = replica.address();
        (self.push_replica(replica), address)
    }

    /// Returns its index.
    pub fn push_replica(&mut self, replica: Replica) -> usize {
        self.replicas.push(replica);
        self.replicas.len() - 1
    }

    /// Stops replica `i` and forgets it. The later ones move down by one index.
    pub fn drop_replica(&mut self, i: usize) {
        if self[i].is_up() {
            self[i].shut_down();
        }
        assert!(!self.replicas.remove(i).log().contains("panicked"));
    }

    pub fn restart(&mut self, i: usize) {
        self[i].kill();
        self.start(i);
    }

    pub fn restart_all(&mut self) {
        self.restart_all_without_disks(&[]);
    }

    /// Kills all replicas, removes the data directories of some, and starts all again.
    pub fn restart_all_without_disks(&mut self, lost: &[usize]) {
        self.all().for_each(|i| self[i].kill());
        lost.iter().for_each(|&i| self[i].remove_data_dir());
        self.all().for_each(|i| self.start(i));
    }

    /// `mako-raft` as on the machine of replica `i`.
    pub fn tool_command(&self, i: usize, arguments: &str) -> Command {
        let mut command = self.command(&programs::path("mako-raft"), i);
        command.envs(self.plan.settings.get("bootstrap").map(|it| ("MAKO_RAFT_BOOTSTRAP", it)));
        command.args(arguments.split(' '));
        command
    }

    /// Runs [`Self::tool_command`].
    pub fn try_tool(&self, i: usize, arguments: &str) -> Output {
        self.tool_command(i, arguments).output().unwrap()
    }

    /// Like `try_tool`, but checks the exit status and returns the text.
    #[track_caller]
    pub fn tool(&self, i: usize, arguments: &str, expected: i32) -> String {
        let output = self.try_tool(i, arguments);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(expected), "mako-raft {arguments}: {text}");
        text
    }

    /// Runs `mako-raft status` on the machine of the first replica.
    pub fn status(&self) -> Status {
        Status::from_output(self.try_tool(0, "status -f shard.yml"))
    }

    /// Waits until `mako-raft status` exits with 0, which is the gate of every procedure.
    #[track_caller]
    pub fn await_status(&self) -> Status {
        let mut reported = Instant::now();
        self.wait_for("mako-raft status to exit with 0", || {
            let status = self.status();
            if reported.elapsed() >= Duration::from_secs(10) {
                self.say(&format!("waiting for the status: {}", status.verdict().trim_end()));
                reported = Instant::now();
            }
            status.is_ok().then_some(status)
        })
    }

    #[track_caller]
    pub fn transfer(&self, to: usize) {
        let (name, seconds) = (self[to].name(), self.plan.patience.as_secs());
        let arguments = format!("transfer -f shard.yml --to {name} --timeout {seconds}");
        self.tool(self.leader(), &arguments, 0);
        self.wait("the transfer", || self[to].get("leads") == 1);
    }

    pub fn tell_all(&self, words: &str) {
        self.up().for_each(|replica| drop(replica.tell(words)));
    }

    /// The sum of a number from the hosts' states.
    pub fn total(&self, field: &str) -> u64 {
        self.up().map(|replica| replica.get(field)).sum()
    }

    pub fn start_load(&mut self) {
        self.rate = self.plan.rate;
        self.tell_all(&format!("rate={}", self.rate));
    }

    pub fn stop_load(&mut self) {
        self.rate = 0;
        self.tell_all("rate=0");
    }

    /// Polls until `probe` has a result. Fails at once if a host ends.
    #[track_caller]
    pub fn wait_for<T>(&self, what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
        wait::for_value(what, self.plan.patience, || {
            self.tell_all("");
            probe()
        })
    }

    #[track_caller]
    pub fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) {
        self.wait_for(what, || holds().then_some(()));
    }

    /// Waits for a host whose state has a number above zero in `field`.
    #[track_caller]
    pub fn await_any(&self, field: &str) -> usize {
        let find = || self.all().find(|&i| self[i].is_up() && self[i].get(field) > 0);
        self.wait_for(&format!("a host with {field:?} above 0"), find)
    }

    #[track_caller]
    pub fn leader(&self) -> usize {
        self.await_any("leads")
    }

    /// The leader and two followers.
    #[track_caller]
    pub fn roles(&self) -> [usize; 3] {
        let leader = self.leader();
        [0, 1, 2].map(|offset| (leader + offset) % self.replicas.len())
    }

    #[track_caller]
    pub fn await_state(&self, i: usize, state: DatabaseState) {
        let what = format!("the database of {} to be {state}", self[i].name());
        self.wait(&what, || self[i].report().database_state == state);
    }

    #[track_caller]
    pub fn await_log(&self, i: usize, text: &str) {
        self.wait(&format!("{} to log {text:?}", self[i].name()), || self[i].log().contains(text));
    }

    #[track_caller]
    pub fn await_role(&self, i: usize, role: Role) {
        let what = format!("{} to have the role {role}", self[i].name());
        self.wait(&what, || self[i].report().role() == Some(role));
    }

    #[track_caller]
    pub fn await_advice(&self, i: usize, text: &str) {
        self.wait(&format!("advice from {} with {text:?}", self[i].name()), || {
            self[i].report().replica.and_then(|it| it.advice).is_some_and(|it| it.contains(text))
        });
    }

    /// Checks for a while that something does not happen. A busy machine cannot make this fail.
    #[track_caller]
    pub fn assert_stays(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let began = Instant::now();
        let has_held = self.wait_for(what, || match holds() {
            true => (began.elapsed() >= OBSERVATION).then_some(true),
            false => Some(false),
        });
        assert!(has_held, "no longer true: {what}");
    }

    /// Checks that these replicas neither bootstrap a shard nor join one.
    #[track_caller]
    pub fn assert_stay_empty(&self, replicas: &[usize]) {
        let is_empty = |&i: &usize| self[i].lineage().is_none() && self[i].get("logs") == 0;
        self.assert_stays("the empty processes wait", || replicas.iter().all(is_empty));
    }

    /// Waits until every replica votes, so that the shard tolerates failures again.
    #[track_caller]
    pub fn await_voters(&self) {
        let tolerated = (self.replicas.len() - 1) / 2;
        let votes = |replica: &Replica| {
            let Some(status) = replica.report().replica else { return false };
            (status.voters.len(), status.learners.len()) == (self.replicas.len(), 0)
                && (status.role != Role::Leader
                    || status.survives.is_some_and(|it| it.log == tolerated))
        };
        self.wait("all replicas to vote", || self.total("leads") == 1 && self.up().all(votes));
    }

    /// Waits until this many more bytes of logs are committed.
    #[track_caller]
    pub fn await_commits(&self, bytes: u64) {
        let committed = || self.up().map(|replica| replica.get("log_bytes")).max().unwrap();
        let target = committed() + bytes;
        self.wait(&format!("{bytes} bytes to commit"), || committed() >= target);
    }

    /// Waits until every replica that is up has dropped all entries that it has now.
    #[track_caller]
    pub fn await_compaction(&self) {
        let end = |it: &Replica| (it.part(|it| it.replica).last_index, it.files("segment-").pop());
        let ends: Vec<_> = self.up().map(end).collect();
        for (replica, (index, segment)) in self.up().zip(ends) {
            self.wait(&format!("{} to compact", replica.name()), || {
                replica.part(|it| it.replica).first_in_memory > index + 1
                    && (self.plan.storage == Storage::Memory
                        || replica.files("segment-").first() > segment.as_ref())
            });
        }
    }

    /// Stops the load, and waits until every database that is up is complete, equals the others,
    /// and equals a replay of the committed log. Returns the number of logs.
    #[track_caller]
    pub fn converge(&mut self) -> u64 {
        self.stop_load();
        let state = self.wait_for("equal databases that match the log", || {
            let states: Vec<Value> = self.up().map(|replica| replica.tell("")).collect();
            let leader = states.iter().find(|state| state["leads"] == 1)?;
            let agrees = |state: &Value| {
                state["complete"] == 1
                    && state["tables"] == leader["tables"]
                    && ["running", "differing", "loading"].iter().all(|field| state[field] == 0)
            };
            states.iter().all(agrees).then(|| leader.clone())
        });
        assert_eq!(state["stale_logs"], 0, "a leader executed logs on a diverged database");
        for replica in &self.replicas {
            assert!(!replica.log().contains("panicked"), "{} has panicked", replica.name());
        }
        state["logs"].as_u64().unwrap()
    }
}

impl Index<usize> for Shard {
    type Output = Replica;

    fn index(&self, i: usize) -> &Replica {
        &self.replicas[i]
    }
}

impl IndexMut<usize> for Shard {
    fn index_mut(&mut self, i: usize) -> &mut Replica {
        &mut self.replicas[i]
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.replicas.iter().for_each(Replica::print_diagnosis);
            if let Ok(status) = self.tool_command(0, "status -f shard.yml").output() {
                let text = [status.stdout, status.stderr].concat();
                eprintln!("\n== mako-raft status\n{}", String::from_utf8_lossy(&text));
            }
        }
    }
}
