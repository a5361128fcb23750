//! Servers that only port forwards reach, and an operator's laptop.
//!
//! The replicas have no control sockets, and serve their status on a port that no file names. A
//! decoy listens at the port that the files do name. No path in the laptop's files exists.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use harness::address::own_address;
use mako_raft::{config, Shard};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, SanType};
use tempfile::TempDir;

use super::forward::Forward;
use super::host::Idle;
use crate::replicas::{outcome, tool};

pub const FOUNDERS: [&str; 3] = ["a", "b", "c"];
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const PEER_PORT: u16 = 7000;
const LISTED_PORT: u16 = 8000;
const HIDDEN_PORT: u16 = 9000;

/// How the operator tells the command about the forwards.
#[derive(Clone, Copy, PartialEq)]
pub enum Forwards {
    InOptions,
    InFiles,
}

struct Machine {
    host: String,
    forward_host: String,
    forward: Arc<Forward>,
    decoy: Arc<Forward>,
    replica: Option<Shard>,
}

impl Machine {
    fn new() -> Self {
        let (host, forward_host) = (own_address(), own_address());
        let forward =
            Forward::open((&forward_host, LISTED_PORT), Some((host.clone(), HIDDEN_PORT)));
        let decoy = Forward::open((&host, LISTED_PORT), None);
        Self { host, forward_host, forward, decoy, replica: None }
    }
}

pub struct Site {
    shards: Vec<BTreeMap<&'static str, Machine>>,
    forwards: Forwards,
    directory: TempDir,
}

impl Site {
    /// Starts the founders of each shard, which wait for `init`. Several shards form a cluster.
    pub fn new(shards: usize, forwards: Forwards) -> Self {
        let machines = (0..shards).map(|_| NAMES.map(|name| (name, Machine::new())).into());
        let mut site =
            Self { shards: machines.collect(), forwards, directory: tempfile::tempdir().unwrap() };
        site.write_files("servers", &NAMES);
        for shard in 0..shards {
            fs::create_dir_all(site.path(&format!("laptop/keys/{}", site.folder(shard)))).unwrap();
        }
        let mut certs = tool();
        certs.args(["certs", "--operator", "former", "-f", site.file()]);
        outcome(certs.current_dir(site.path("servers")), 0, &[]).unwrap();
        site.write_files("servers", &FOUNDERS);
        site.write_files("laptop", &FOUNDERS);
        for shard in 0..shards {
            site.hand_out(shard, "ops");
            for name in FOUNDERS {
                site.start(shard, name);
            }
        }
        site
    }

    /// A healthy shard or cluster.
    pub fn running(shards: usize, forwards: Forwards) -> Self {
        let site = Self::new(shards, forwards);
        site.expect("init -f ALL", 0, &[]);
        site.await_health();
        site
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn is_cluster(&self) -> bool {
        self.shards.len() > 1
    }

    fn file(&self) -> &'static str {
        if self.is_cluster() {
            "cluster.yml"
        } else {
            "0.yml"
        }
    }

    /// Where `certs` puts the files of this shard.
    fn folder(&self, shard: usize) -> String {
        if self.is_cluster() {
            format!("shard{shard}/")
        } else {
            String::new()
        }
    }

    /// Writes the files of the `servers` or of the `laptop`, with these members.
    pub fn write_files(&self, place: &str, names: &[&str]) {
        let (directory, is_laptop) = (self.path(place), place == "laptop");
        fs::create_dir_all(&directory).unwrap();
        let root = self.path(if is_laptop { "missing" } else { place }).display().to_string();
        let is_forwarded = is_laptop && self.forwards == Forwards::InFiles;
        let list = |item: &dyn Fn(&str) -> String| {
            Vec::from_iter(names.iter().map(|it| item(it))).join(", ")
        };
        for (number, machines) in self.shards.iter().enumerate() {
            let sites = list(&|name| format!("'s{name}:{PEER_PORT}'"));
            let processes = list(&|name| format!("s{name}: {name}"));
            let hosts = list(&|name| {
                let Machine { host, forward_host, .. } = &machines[name];
                format!("{name}: {}", if is_forwarded { forward_host } else { host })
            });
            let certs = format!("{root}/certs/{}", self.folder(number));
            let mut text = format!(
                "mode: {{ab: raft}}
site: {{server: [[{sites}]]}}
process: {{{processes}}}
host: {{{hosts}}}
raft:
  shard_name: shard{number}
  bootstrap: manual
  election_ms: 2000
  control_port: {LISTED_PORT}
  control_socket: off
  data_dir: {root}/data
  spill_dir: {root}
  tls:
    operators: [ops]
    ca: {certs}ca.pem
    cert: {certs}{{process}}.pem
    key: {certs}{{process}}.key
"
            );
            if self.is_cluster() {
                text += &format!("    cluster_ca: {root}/certs/cluster-ca.pem\n");
                text += &format!("  cluster: {root}/cluster.yml\n");
            }
            fs::write(directory.join(format!("{number}.yml")), text).unwrap();
        }
        let files = Vec::from_iter((0..self.shards.len()).map(|it| format!("{it}.yml")));
        let cluster = format!("cluster: {{name: orders, shards: {files:?}}}\n");
        fs::write(directory.join("cluster.yml"), cluster).unwrap();
    }

    /// Copies the CA's certificate and the files of this operator to the laptop.
    pub fn hand_out(&self, shard: usize, operator: &str) {
        for file in
            ["ca.pem", &format!("operator-{operator}.pem"), &format!("operator-{operator}.key")]
        {
            let path = |place| self.path(&format!("{place}/{}{file}", self.folder(shard)));
            fs::copy(path("servers/certs"), path("laptop/keys")).unwrap();
        }
    }

    /// Replaces a certificate on the servers with one that was issued `age_days` ago for 365 days.
    pub fn age_certificate(&self, shard: usize, stem: &str, age_days: u32) {
        let path = |file: &str| self.path(&format!("servers/certs/{}{file}", self.folder(shard)));
        let key =
            |stem| KeyPair::from_pem(&fs::read_to_string(path(&format!("{stem}.key"))).unwrap());
        let mut openssl = Command::new("openssl");
        openssl.args(["x509", "-noout", "-subject", "-in"]).arg(path("ca.pem"));
        let subject = String::from_utf8(openssl.output().unwrap().stdout).unwrap();
        let (mut authority, mut own) = (CertificateParams::default(), CertificateParams::default());
        authority
            .distinguished_name
            .push(DnType::CommonName, subject.rsplit('=').next().unwrap().trim());
        let uri = match stem.strip_prefix("operator-") {
            Some(name) => format!("urn:mako-raft:operator:{name}"),
            None => format!("urn:mako-raft:process:{stem}"),
        };
        own.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
        let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let day = Duration::from_hours(24);
        own.not_before = now - day * age_days;
        own.not_after = own.not_before + day * 365;
        let signed =
            own.signed_by(&key(stem).unwrap(), &Issuer::new(authority, key("ca").unwrap()));
        fs::write(path(&format!("{stem}.pem")), signed.unwrap().pem()).unwrap();
    }

    pub fn start(&mut self, shard: usize, name: &str) {
        self.start_with(shard, name, &[]);
    }

    /// The others refuse its plaintext connections, but operators reach it.
    pub fn start_isolated(&mut self, shard: usize, name: &str) {
        self.start_with(
            shard,
            name,
            &[("MAKO_RAFT_TLS_MODE", "off"), ("MAKO_RAFT_TLS_STATUS", "on")],
        );
    }

    fn start_with(&mut self, shard: usize, name: &str, variables: &[(&str, &str)]) {
        let file = self.path(&format!("servers/{shard}.yml")).display().to_string();
        let environment = |key: &str| match key {
            "MAKO_RAFT_CONTROL_PORT" => Some(HIDDEN_PORT.to_string().into()),
            "MAKO_RAFT_DATA_DIR" => Some(self.path(&self.shards[shard][name].host).into()),
            _ => variables.iter().find(|it| it.0 == key).map(|it| it.1.into()),
        };
        let configuration =
            config::load(&["", "-f", &file, "-P", name].map(String::from), &environment);
        let replica = Shard::start(configuration.unwrap(), Arc::new(Idle::new(self.is_cluster())));
        self.shards[shard].get_mut(name).unwrap().replica = Some(replica.unwrap());
    }

    pub fn stop(&mut self, shard: usize, name: &str) {
        self.shards[shard].get_mut(name).unwrap().replica = None;
    }

    pub fn peer_address(&self, shard: usize, name: &str) -> String {
        format!("{}:{PEER_PORT}", self.shards[shard][name].host)
    }

    pub fn forward(&self, shard: usize, name: &str) -> &Forward {
        &self.shards[shard][name].forward
    }

    /// The connections so far through the forwards, and to the replicas' own addresses.
    pub fn connections(&self) -> (u64, u64) {
        let all = || self.shards.iter().flat_map(BTreeMap::values);
        (
            all().map(|it| it.forward.connections()).sum(),
            all().map(|it| it.decoy.connections()).sum(),
        )
    }

    /// The command on the laptop, without credentials. `ALL` is the file of the shard or the cluster.
    pub fn command(&self, line: &str) -> Command {
        let mut command = tool();
        command.args(line.replace("ALL", self.file()).split(' '));
        command.current_dir(self.path("laptop")).env_clear();
        for (number, machines) in self.shards.iter().enumerate() {
            let prefix = if self.is_cluster() { format!("{number}/") } else { String::new() };
            for (name, it) in machines.iter().filter(|_| self.forwards == Forwards::InOptions) {
                command.arg(format!("--address={prefix}{name}={}:{LISTED_PORT}", it.forward_host));
            }
        }
        command
    }

    /// The same as the listed operator.
    pub fn operate(&self, line: &str) -> Command {
        self.command(&format!("--operator ops --certs keys {line}"))
    }

    #[track_caller]
    pub fn expect(&self, line: &str, status: i32, parts: &[&str]) {
        outcome(&mut self.operate(line), status, parts).unwrap();
    }

    #[track_caller]
    pub fn await_health(&self) {
        self.expect("status -f ALL --wait 60", 0, &[]);
    }
}

impl Drop for Site {
    /// Replicas that stop together do not wait to transfer their leadership.
    fn drop(&mut self) {
        std::thread::scope(|scope| {
            for machine in self.shards.iter_mut().flat_map(BTreeMap::values_mut) {
                scope.spawn(|| machine.replica = None);
            }
        });
    }
}
