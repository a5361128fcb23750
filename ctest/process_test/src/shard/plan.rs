//! The description of a shard: its host, layout, settings and load.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::replica::Replica;
use crate::harness::topology::{self, Member};
use crate::harness::{programs, status_port, Scratch};
use crate::network::Network;

const FIRST_PORT: u16 = 19_000;
/// Ten shards fit below the first of their status ports.
const FIRST_CLUSTER_PORT: u16 = 10_000;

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
    /// Its number in a cluster.
    shard: u16,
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
            shard: 0,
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

    pub(super) fn program(&self) -> PathBuf {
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

    /// Only `mako-raft init` creates the shard, even in memory. [`Self::start`] runs it.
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

    pub fn with_first_port(self, first_port: u16) -> Self {
        Self { first_port, ..self }
    }

    /// Uses the ports and the hosts of this shard of a cluster.
    pub fn in_cluster(self, number: u16) -> Self {
        Self { shard: number, ..self }.with_first_port(FIRST_CLUSTER_PORT + 1_000 * number)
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

    pub(super) fn setting(&self, key: &str) -> Option<&'static str> {
        self.settings.get(key).copied()
    }

    pub(super) fn host_knobs(&self) -> &str {
        &self.knobs
    }

    pub(super) fn load_rate(&self) -> u64 {
        self.rate
    }

    pub fn wait_timeout(&self) -> Duration {
        self.patience
    }

    /// A port that none of the initial replicas uses.
    pub(super) fn spare_port(&self, number: u16) -> u16 {
        self.first_port + 900 + number
    }

    /// Passes the settings to a host.
    pub fn configure(&self, command: &mut Command) {
        // Variables, because earlier versions refuse a file with keys that they do not know.
        for (key, value) in &self.settings {
            command.env(format!("MAKO_RAFT_{}", key.to_uppercase()), value);
        }
        if self.settings.contains_key("tls_ca") {
            // As in a host that links OpenSSL, whose symbols must not replace any of ours.
            command.env("LD_PRELOAD", "libssl.so.3");
        }
    }

    /// Writes `shard.yml`, and returns its replicas, which are not running yet.
    pub(super) fn lay_out(&self, directory: &Scratch) -> Vec<Replica> {
        let network = Network::current();
        let (mut members, mut replicas) = (Vec::new(), Vec::new());
        for number in 0..self.replicas {
            let (i, port) = (usize::from(number), self.first_port + 100 * number);
            let is_learner = self.has_learner && number + 1 == self.replicas;
            let name = if is_learner { "learner".to_owned() } else { topology::process_name(i) };
            let place = network.as_ref().map(|it| (it, it.place(self.shard.into(), i)));
            let host = place.map(|(network, at)| network.host(at).clone());
            let address =
                place.map_or_else(|| topology::loopback(1), |(_, at)| Network::address(at, 0));
            let status_address = (address, port + status_port::OFFSET).into();
            replicas.push(Replica::new(name.clone(), directory, status_address, host));
            let host = if self.has_host_names { Network::name(i) } else { address.to_string() };
            members.push(Member { name, host, port });
        }
        let sections = topology::yaml(&members, self.partitions.into());
        directory.write("shard.yml", &format!("mode: {{cc: none, ab: raft}}\n{sections}"));
        replicas
    }
}
