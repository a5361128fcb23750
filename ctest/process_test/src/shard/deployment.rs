//! The machines of one shard. Starts their hosts, controls the load, and runs `mako-raft`.

use std::fs;
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use super::plan::{Plan, Storage};
use super::replica::Replica;
use super::status::Status;
use crate::harness::{programs, Scratch};
use crate::network::Network;

pub struct Deployment {
    plan: Plan,
    replicas: Vec<Replica>,
    directory: Scratch,
    rate: u64,
    /// The number of machines that were added after the start.
    new_machines: u16,
    has_default_sockets: bool,
}

impl Deployment {
    pub(super) fn new(plan: Plan) -> Self {
        let directory = Scratch::create();
        Self {
            replicas: plan.lay_out(&directory),
            plan,
            directory,
            rate: 0,
            new_machines: 0,
            has_default_sockets: false,
        }
    }

    pub fn storage(&self) -> Storage {
        if self.plan.is_on_disk() {
            Storage::Disk
        } else {
            Storage::Memory
        }
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.replicas.len()
    }

    /// The replicas that run and are not frozen.
    pub fn up(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.is_up())
    }

    /// Chooses the program for later starts.
    pub fn use_version(&mut self, host: &Path) {
        self.plan = self.plan.clone().host(host).unset(&["level_max"]);
    }

    /// Sets a key of the `raft` section for later starts.
    pub fn set(&mut self, key: &'static str, value: &'static str) {
        self.plan = self.plan.clone().set(key, value);
    }

    /// Leaves a key at the library's default for later starts.
    pub fn unset(&mut self, key: &str) {
        self.plan = self.plan.clone().unset(&[key]);
    }

    /// Sets knobs on the replicas that are up, and for later starts.
    pub fn set_knobs(&mut self, knobs: &str) {
        self.plan = self.plan.clone().knobs(knobs);
        self.tell_all(knobs);
    }

    /// From now on, the replicas and commands share one default directory for control sockets.
    pub fn use_default_sockets(&mut self) {
        self.has_default_sockets = true;
    }

    /// A file in the directory in which the replicas and the commands run.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn start(&mut self, i: usize) {
        self.start_with(i, "");
    }

    /// No replica runs or has a Raft log.
    pub fn is_new(&self) -> bool {
        self.replicas.iter().all(|it| !it.is_up() && !it.data_dir().join("group-0").exists())
    }

    /// Starts every replica, and creates the shard.
    #[track_caller]
    pub fn start_new(&mut self) {
        self.all().for_each(|i| self.start(i));
        self.init();
    }

    /// Runs `mako-raft init`, unless the replicas create the shard by themselves.
    #[track_caller]
    pub fn init(&self) {
        if self.plan.setting("bootstrap").map_or(self.plan.is_on_disk(), |it| it == "manual") {
            self.tool(0, "init -f shard.yml", 0);
        }
    }

    pub fn start_with(&mut self, i: usize, knobs: &str) {
        self.launch(i, knobs, self.storage());
    }

    /// Uses its data directory even in a shard that is otherwise in memory.
    pub fn start_on_disk(&mut self, i: usize) {
        self.launch(i, "", Storage::Disk);
    }

    /// Starts the replica that a backup was restored for. As in the manual, the other replicas of a
    /// shard in memory must then choose memory.
    pub fn start_restored(&mut self, i: usize) {
        self.start_on_disk(i);
        if !self.plan.is_on_disk() {
            self.set("durability", "memory");
        }
    }

    /// Starts a replica on disk that must refuse to start, and returns its messages.
    pub fn failed_start(&self, i: usize) -> String {
        let mut command = self.command(&self.plan.program(), i);
        command.args(["-f", "shard.yml", "-P", self[i].name(), "-r"]).arg(self[i].data_dir());
        Network::allow_plaintext(&mut command, &self.path("shard.yml"));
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
        self.plan.configure(&mut command);
        Network::allow_plaintext(&mut command, &self.path("shard.yml"));
        let knobs = format!("{} rate={} {knobs}", self.plan.host_knobs(), self.rate);
        self[i].start(command, &knobs);
    }

    fn command(&self, program: &Path, i: usize) -> Command {
        let mut command = self[i].command(&std::path::absolute(program).unwrap());
        command.current_dir(&*self.directory);
        match self.has_default_sockets {
            true => command.env("XDG_RUNTIME_DIR", &*self.directory),
            false => command.env("MAKO_RAFT_CONTROL_SOCKET", self[i].control_socket()),
        };
        command.env("STATE_DIRECTORY", self[i].state_dir());
        command
    }

    fn new_machine(&mut self, name: &str) -> Replica {
        self.new_machines += 1;
        self[0].on_new_machine(name, self.plan.spare_port(self.new_machines))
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
        command.envs(self.plan.setting("bootstrap").map(|it| ("MAKO_RAFT_BOOTSTRAP", it)));
        command.envs(self.plan.setting("shard_name").map(|it| ("MAKO_RAFT_SHARD_NAME", it)));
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

    pub fn tell_all(&self, words: &str) {
        self.up().for_each(|replica| drop(replica.tell(words)));
    }

    /// The sum of a number from the hosts' states.
    pub fn total(&self, field: &str) -> u64 {
        self.up().map(|replica| replica.get(field)).sum()
    }

    pub fn start_load(&mut self) {
        self.rate = self.plan.load_rate();
        self.tell_all(&format!("rate={}", self.rate));
    }

    pub fn stop_load(&mut self) {
        self.rate = 0;
        self.tell_all("rate=0");
    }
}

impl Index<usize> for Deployment {
    type Output = Replica;

    fn index(&self, i: usize) -> &Replica {
        &self.replicas[i]
    }
}

impl IndexMut<usize> for Deployment {
    fn index_mut(&mut self, i: usize) -> &mut Replica {
        &mut self.replicas[i]
    }
}

impl Drop for Deployment {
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
