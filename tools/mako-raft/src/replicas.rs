//! The replicas of a shard, found by the files that its processes get.

use std::path::PathBuf;
use std::sync::OnceLock;

use mako_raft::config::topology::{Process, Role};
use mako_raft::config::{self, Configuration};
use mako_raft::helper::certificates;
use mako_raft::helper::status::control_socket;
use mako_raft::tls::StatusClient;
use mako_raft::types::tls::StatusTls;
use serde_json::Value;

use crate::arguments::Shard;
use crate::{ask, Unfinished};

/// In the paths of `raft.tls`, this name selects the certificate for clients of the status port.
pub const CLIENT_CERTIFICATE: &str = "client";

/// A shard as its files have it.
pub struct Replicas {
    pub configuration: Configuration,
    https: OnceLock<Result<Option<StatusClient>, String>>,
}

impl Replicas {
    /// Reads the files and the environment as the library does.
    pub fn of(shard: &Shard) -> Result<Self, Unfinished> {
        let loaded = config::load_shard(&shard.files, &|name| std::env::var_os(name));
        let configuration = loaded.map_err(|error| Unfinished::Arguments(error.to_string()))?;
        Ok(Self::new(configuration))
    }

    pub fn new(configuration: Configuration) -> Self {
        Self { configuration, https: OnceLock::new() }
    }

    /// `None` if the status ports speak HTTP. Any certificate on this machine serves as the client's.
    fn load_https(&self) -> Result<Option<StatusClient>, String> {
        let mode = self.configuration.settings.tls.status;
        let processes = self.processes().iter().map(|process| process.name.as_str());
        let names = [CLIENT_CERTIFICATE].into_iter().chain(processes);
        let files = names.filter_map(|name| certificates::files(&self.configuration, name));
        let files = files.filter(|_| mode != StatusTls::Off);
        let clients = files.map(|files| StatusClient::load(&files, mode == StatusTls::Mutual));
        clients
            .reduce(|first, next| first.or_else(|error| next.or(Err(error))))
            .transpose()
            .map_err(|error| error.to_string())
    }

    fn status_at(&self, process: &Process, host: &str, port: u16) -> Result<Value, String> {
        let client =
            self.https.get_or_init(|| self.load_https()).as_ref().map_err(String::clone)?;
        let subject = certificates::subject(&self.configuration, process);
        ask::status_at(host, port, client.as_ref().map(|client| (client, &subject)))
    }

    pub fn processes(&self) -> &[Process] {
        &self.configuration.topology.processes
    }

    /// The voter or learner with this name.
    pub fn process(&self, name: &str) -> Result<&Process, Unfinished> {
        let processes = || self.processes().iter();
        processes().find(|process| process.name == name).ok_or_else(|| {
            let names: Vec<&str> = processes().map(|process| process.name.as_str()).collect();
            let known = names.join(", ");
            Unfinished::Arguments(format!("no process is called {name:?}; there are {known}"))
        })
    }

    /// The voting process of this name.
    pub fn voter(&self, name: &str) -> Result<&Process, Unfinished> {
        let voters = || self.processes().iter().filter(|process| process.role == Role::Voter);
        voters().find(|process| process.name == name).ok_or_else(|| {
            let names: Vec<&str> = voters().map(|process| process.name.as_str()).collect();
            let known = names.join(", ");
            Unfinished::Arguments(format!(
                "no voting process is called {name:?}; there are {known}"
            ))
        })
    }

    /// Where `process` takes orders, if it runs on this machine.
    pub fn control_socket(&self, process: &Process) -> Option<PathBuf> {
        control_socket::path(&self.configuration, process.id)
    }

    /// What `process` says of itself, or why that is not known.
    pub fn status(&self, process: &Process) -> Result<Value, String> {
        let asked = match self.status_port(process) {
            Some(port) => self.status_at(process, &process.host, port),
            None => Err("it has no status port".to_owned()),
        };
        let asked = asked.or_else(|why| self.status_before_its_move(process).ok_or(why));
        asked.or_else(|why| {
            // It may run here, with its port closed to others.
            let socket = self.control_socket(process).filter(|socket| socket.exists());
            socket.and_then(|socket| ask::status_over(&socket).ok()).ok_or(why)
        })
    }

    /// Where the former files have `process`, if that is elsewhere. It may have been started there with the present ones.
    fn status_before_its_move(&self, process: &Process) -> Option<Value> {
        let former = self.configuration.former.as_ref()?;
        let former = former.processes.iter().find(|former| former.id == process.id)?;
        let has_moved = (&former.host, former.listen_port) != (&process.host, process.listen_port);
        let ports = [self.status_port(former), self.status_port(process)].into_iter().flatten();
        let mut ports = ports.filter(|_| has_moved);
        ports.find_map(|port| self.status_at(process, &former.host, port).ok())
    }

    fn status_port(&self, process: &Process) -> Option<u16> {
        let usual = self.configuration.status_port_of(process);
        match &self.configuration.settings.status_listen {
            None => usual,
            Some(places) => places.first().and_then(|(_, port)| port.or(usual)),
        }
    }

    /// What each process says, all asked at the same time.
    pub fn statuses(&self) -> Vec<(&Process, Result<Value, String>)> {
        std::thread::scope(|scope| {
            let ask = |process| (process, scope.spawn(move || self.status(process)));
            let asked: Vec<_> = self.processes().iter().map(ask).collect();
            let gone = |_| Err("asking it failed".to_owned());
            asked
                .into_iter()
                .map(|(process, it)| (process, it.join().unwrap_or_else(gone)))
                .collect()
        })
    }
}
