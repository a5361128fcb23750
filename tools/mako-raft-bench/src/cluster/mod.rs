//! Three replica processes on loopback, started for one measurement.

mod replica;
pub mod shard_file;
mod stopped;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Pid;

use crate::cell::Cell;
use crate::scratch::Scratch;

pub use replica::ReplicaProcess;
use shard_file::PROCESSES;
pub use stopped::{run_watcher, Stopped, WatcherOptions};

/// Starting three processes and electing a leader takes a fraction of a second; machines can be busy.
pub const START_WITHIN: Duration = Duration::from_secs(30);
/// A state is answered from memory.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// Between two looks at a state that is waited for.
pub const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The replica processes: killed when dropped, whatever happened.
pub struct Cluster {
    /// In the order of the configuration; the first leads.
    pub replicas: Vec<ReplicaProcess>,
    scratch: Scratch,
    _ports: shard_file::Ports,
}

impl Cluster {
    /// Writes `shard.yml` into `scratch`, and runs `command` for that file and each process's name.
    ///
    /// # Errors
    /// A process does not start.
    pub fn launch(
        scratch: Scratch,
        partitions: u32,
        settings: &[(&str, String)],
        command: impl Fn(&Path, &str) -> Command,
    ) -> Result<Self, String> {
        let ports = shard_file::Ports::claim(partitions)?;
        let (file, text) = (scratch.path().join("shard.yml"), shard_file::text(&ports, settings));
        std::fs::write(&file, text).map_err(|error| format!("{}: {error}", file.display()))?;
        let start = |name| {
            let mut command = command(&file, name);
            // The directories are always new, and the replicas may have no control socket for `init`.
            command.env("MAKO_RAFT_BOOTSTRAP", "auto");
            ReplicaProcess::start(command, name, scratch.path())
        };
        let replicas = PROCESSES.into_iter().map(start).collect::<Result<_, _>>()?;
        Ok(Self { replicas, scratch, _ports: ports })
    }

    /// Starts them with the program `node`, and waits until the designated one leads.
    ///
    /// # Errors
    /// Something does not start; the end of each log is in the text.
    pub fn start(node: &Path, cell: &Cell) -> Result<Self, String> {
        let command = |file: &Path, name: &str| {
            let mut command = Command::new(node);
            command.args(["node", "--process", name, "--file"]).arg(file);
            command.args(["--partitions", &cell.partitions.to_string()]);
            if cell.durable.is_some() {
                command.arg("--data").arg(file.with_file_name(name));
            }
            command.envs(cell.preload.iter().map(|library| ("LD_PRELOAD", library)));
            command
        };
        let settings = [("log_memory_bytes", cell.log_memory_bytes.to_string())];
        let scratch = Scratch::new(cell.durable.as_deref())?;
        let mut cluster = Self::launch(scratch, cell.partitions, &settings, command)?;
        cluster.wait_leading().map_err(|what| cluster.explain(what))?;
        Ok(cluster)
    }

    /// It has the shard's file, the logs, and any data directories.
    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    fn wait_leading(&mut self) -> Result<(), String> {
        for replica in &self.replicas {
            replica.expect("ready", START_WITHIN)?;
        }
        let deadline = Instant::now() + START_WITHIN;
        while self.replicas[0].ask("state", ANSWER_WITHIN)?.get::<u8>("leading")? == 0 {
            if Instant::now() > deadline {
                return Err(format!(
                    "{} did not become the leader within {} s",
                    PROCESSES[0],
                    START_WITHIN.as_secs()
                ));
            }
            thread::sleep(LOOK_EVERY);
        }
        Ok(())
    }

    /// Waits until every one of `replicas` has delivered `logs` in all.
    ///
    /// # Errors
    /// One does not, or found a log out of order.
    pub fn wait_delivered(
        &mut self,
        replicas: &[usize],
        logs: u64,
        within: Duration,
    ) -> Result<(), String> {
        let deadline = Instant::now() + within;
        for &index in replicas {
            self.wait_for_replica(index, logs, deadline)?;
        }
        Ok(())
    }

    fn wait_for_replica(
        &mut self,
        index: usize,
        logs: u64,
        deadline: Instant,
    ) -> Result<(), String> {
        let replica = &mut self.replicas[index];
        loop {
            let state = replica.ask("state", ANSWER_WITHIN)?;
            let delivered: u64 = state.get("delivered")?;
            if state.get::<u8>("failed")? == 1 {
                return Err(format!("{}: a log was out of order", replica.name));
            }
            if delivered == logs {
                return Ok(());
            }
            // A build of another commit may not say it.
            if state.find::<u8>("witness")? == Some(1) {
                return Err(format!(
                    "{} has become a witness and no longer delivers logs",
                    replica.name
                ));
            }
            if delivered > logs || Instant::now() > deadline {
                return Err(format!(
                    "{}: {delivered} logs were delivered of {logs} submitted",
                    replica.name
                ));
            }
            thread::sleep(LOOK_EVERY);
        }
    }

    /// Stops a replica until the result is dropped.
    ///
    /// # Errors
    /// It is gone, or nothing can be started that would let it go on if this process died.
    pub fn stop(&self, index: usize) -> Result<Stopped, String> {
        let replica = &self.replicas[index];
        let id = Pid::from_raw(replica.id() as i32).ok_or("the replica has no process id")?;
        Stopped::new(id).map_err(|error| format!("stopping {}: {error}", replica.name))
    }

    /// Shuts all of them down, the way Mako does: at about the same time.
    ///
    /// # Errors
    /// One does not end cleanly.
    pub fn quit(mut self) -> Result<(), String> {
        let result = self.quit_all();
        result.map_err(|what| self.explain(what))
    }

    fn quit_all(&mut self) -> Result<(), String> {
        for replica in &mut self.replicas {
            replica.order("quit")?;
        }
        self.replicas.iter_mut().try_for_each(ReplicaProcess::ended)
    }

    /// What went wrong, with the end of each replica's log.
    pub fn explain(&self, what: String) -> String {
        let tails: String = self.replicas.iter().map(ReplicaProcess::log_tail).collect();
        format!("{what}\n{tails}")
    }
}

/// This program, which is a replica process as well.
///
/// # Errors
/// The system does not say where it is.
pub fn own_program() -> Result<PathBuf, String> {
    std::env::current_exe()
        .map_err(|error| format!("cannot find the path of this program: {error}"))
}
