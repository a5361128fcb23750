//! Pods as Kubernetes runs them, with the file of `examples/kubernetes` and `examples/service.cc`.
//!
//! Each pod has network and mount namespaces of its own, a new address at every start, and nowhere
//! to write but its volume. The driver is their router.
//!
//! - `dns.rs`: their DNS server
//! - `client.rs`: probes, and a load that remembers what was acknowledged

pub mod client;
mod dns;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mako_raft::shard::report::Report;
use rustix::process::Signal;

use crate::harness::sandbox::{run_tool, Sandbox};
use crate::harness::{programs, skip, wait, Launcher, Scratch};
use client::Load;
use dns::Dns;

pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const HTTP_PORT: u16 = 8080;
const PASSWORD: &str = "open sesame";
const STATUS_PORT: u16 = 7001;
const ROUTER: Ipv4Addr = Ipv4Addr::new(10, 88, 0, 1);
const MANIFESTS: &str = include_str!("../../../../examples/kubernetes/shard.yaml");
const PODS: &str = include_str!("../../../../examples/kubernetes/pods.yml");

/// Runs in a new pod. The arguments are its directory, its volume, its address and its command.
const SETUP: &str = r#"echo unshared; read -r _
ip link set lo up; ip address add "$3/32" dev eth0; ip link set eth0 up
ip route add default via 10.88.0.1 dev eth0 onlink
resolver=$(readlink -m /etc/resolv.conf)
mount -t tmpfs none /run
mkdir -p /run/data /run/config
case $resolver in /run/*) mkdir -p "${resolver%/*}"; touch "$resolver" ;; esac
mount --bind "$2" /run/data
mount --bind "$1" /run/config
mount --bind "$1/resolv.conf" "$resolver"
mount --bind "$1/nsswitch.conf" /etc/nsswitch.conf
mount --rbind /tmp /tmp
mount -o remount,bind,ro /tmp
mount --rbind /var/tmp /var/tmp
mount -o remount,bind,ro /var/tmp
mount -o remount,bind,ro /run
shift 3; echo started; exec "$@""#;

/// The router, the DNS server and the addresses of one test.
pub struct Node {
    dns: Dns,
    last_address: Cell<u8>,
    directory: Scratch,
}

impl Node {
    /// Enters the [`Sandbox`]. If this machine does not allow that, the driver ends as skipped.
    pub fn start() -> Self {
        let probe = || ip("link add probe type veth peer name probe-peer");
        if let Err(reason) = Sandbox::enter().and_then(|_| probe()) {
            skip(&format!("no pods: {reason}"));
        }
        ip(&format!("address add {ROUTER}/32 dev lo")).unwrap();
        fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
        Self { dns: Dns::start(ROUTER), last_address: Cell::new(1), directory: Scratch::create() }
    }

    /// A StatefulSet with the file of the example, and no pod yet.
    pub fn stateful_set(&self, namespace: &str) -> StatefulSet<'_> {
        let set = StatefulSet {
            node: self,
            namespace: namespace.to_owned(),
            settings: BTreeMap::from([("SHARD_NAME", format!("{namespace}.db"))]),
            dns_lag: Duration::from_millis(500),
            pods: BTreeMap::new(),
            addresses: Arc::default(),
        };
        fs::create_dir(set.directory()).unwrap();
        let resolver = format!("nameserver {ROUTER}\nsearch {namespace}.svc\noptions ndots:5\n");
        fs::write(set.directory().join("resolv.conf"), resolver).unwrap();
        fs::write(set.directory().join("nsswitch.conf"), "hosts: dns\n").unwrap();
        fs::write(set.directory().join("password"), format!("{PASSWORD}\n")).unwrap();
        set.install_certificates();
        set.render(3);
        set
    }
}

fn ip(arguments: &str) -> Result<String, String> {
    run_tool(Command::new("ip").args(arguments.split(' ')))
}

struct Pod {
    launcher: Launcher,
    address: Ipv4Addr,
}

pub struct StatefulSet<'a> {
    node: &'a Node,
    namespace: String,
    /// The variables `MAKO_RAFT_*`.
    pub settings: BTreeMap<&'static str, String>,
    pub dns_lag: Duration,
    pods: BTreeMap<usize, Pod>,
    /// Those of the running pods, for the load.
    addresses: Arc<Mutex<Vec<Ipv4Addr>>>,
}

impl StatefulSet<'_> {
    fn directory(&self) -> PathBuf {
        self.node.directory.join(&self.namespace)
    }

    fn volume(&self, i: usize) -> PathBuf {
        self.node.directory.join(format!("{}-volume-{i}", self.namespace))
    }

    /// Writes the example's file for this many pods. Like a ConfigMap, it changes in running pods too.
    pub fn render(&self, size: usize) {
        let (_, settings) = MANIFESTS.split_once("\n    raft:\n").unwrap();
        let settings = settings.lines().take_while(|line| line.starts_with(' '));
        let sites: Vec<_> = (0..size).map(|i| format!("\"db-{i}:7000\"")).collect();
        let mut text = format!("site:\n  server:\n    - [{}]\nhost:\n", sites.join(", "));
        text.extend((0..size).map(|i| format!("  db-{i}: db-{i}.db\n")));
        text += "raft:\n";
        for line in settings {
            text +=
                &line.replace(" /data/", " /run/data/").replace(" /certs/", " /run/config/certs/");
            text += "\n";
        }
        fs::write(self.directory().join("shard.yml"), text).unwrap();
    }

    /// Keeps the Raft log in memory, and uses the volume only as scratch space.
    pub fn use_memory(&mut self) {
        let file = self.directory().join("shard.yml");
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace("data_dir: /run/data/raft", "spill_dir: /run/data")).unwrap();
        self.settings.insert("DURABILITY", "memory".to_owned());
        self.settings.insert("CONTROL_SOCKET", "/run/data/control.sock".to_owned());
        self.settings.insert("STATE_DIR", "/run/data".to_owned());
    }

    /// Adds the operator `ops`.
    pub fn add_operator(&mut self) {
        self.settings.insert("TLS_OPERATORS", "ops".to_owned());
        self.install_certificates();
    }

    /// All sets of a node share one CA, so that only their names keep them apart.
    fn install_certificates(&self) {
        self.node.directory.write("pods.yml", PODS);
        let mut command = Command::new(programs::path("mako-raft"));
        command.args(self.settings.get("TLS_OPERATORS").map(|name| format!("--operator={name}")));
        run_tool(command.args(["certs", "-f", "pods.yml"]).current_dir(&*self.node.directory))
            .unwrap();
        let certificates = self.node.directory.join("certs");
        run_tool(Command::new("cp").arg("-r").args([certificates, self.directory()])).unwrap();
    }

    fn with_settings(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        for variable in ["XDG_RUNTIME_DIR", "RUNTIME_DIRECTORY", "XDG_STATE_HOME", "HOME"] {
            command.env_remove(variable);
        }
        command.env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin");
        command.envs(self.settings.iter().map(|(key, value)| (format!("MAKO_RAFT_{key}"), value)));
        command
    }

    pub fn start(&mut self, i: usize) {
        let last = &self.node.last_address;
        last.set(last.get() + 1);
        self.start_at(i, Ipv4Addr::new(10, 88, 0, last.get()));
    }

    pub fn start_at(&mut self, i: usize, address: Ipv4Addr) {
        fs::create_dir_all(self.volume(i)).unwrap();
        let mut command = self.with_settings("unshare");
        command.args(["--net", "--mount", "sh", "-ec", SETUP, "pod"]);
        command.args([self.directory(), self.volume(i)]).arg(address.to_string());
        command.arg(programs::path("example_service")).arg("/run/config/shard.yml");
        command.args([format!("db-{i}"), format!("0.0.0.0:{HTTP_PORT}")]);
        command.args(["--password-file", "/run/config/password"]);
        let mut launcher =
            Launcher::new(&format!("{}-db-{i}", self.namespace), &self.node.directory);
        launcher.start(&command);
        launcher.read_line(TIMEOUT).expect("the namespaces are created");
        let (device, pid) = (device(address), launcher.pid());
        ip(&format!("link add {device} up type veth peer name eth0 netns {pid}")).unwrap();
        ip(&format!("route add {address}/32 dev {device} src {ROUTER}")).unwrap();
        assert!(launcher.send(""));
        launcher.read_line(TIMEOUT).expect("the pod is set up");
        let name = format!("db-{i}.db.{}.svc", self.namespace);
        self.node.dns.publish(name, address, Instant::now() + self.dns_lag);
        self.addresses.lock().unwrap().push(address);
        assert!(self.pods.insert(i, Pod { launcher, address }).is_none());
    }

    /// Starts three pods, and creates the shard.
    pub fn install(&mut self) {
        (0..3).for_each(|i| self.start(i));
        self.await_probe(0, "/live");
        assert!(!client::passes(self.address(0), "/ready"));
        self.tool(0, "init", 0);
        self.await_status(0);
    }

    /// Sends SIGTERM, after which the service must exit with 0. Returns the address that is now free.
    #[track_caller]
    pub fn terminate(&mut self, i: usize) -> Ipv4Addr {
        // The device must outlive the process, so that it is not removed behind the driver's back.
        let launcher = &mut self.pods.get_mut(&i).expect("the pod runs").launcher;
        let _network = fs::File::open(format!("/proc/{}/ns/net", launcher.pid())).unwrap();
        launcher.signal(Signal::TERM);
        let status = launcher.await_exit(TIMEOUT);
        assert!(status.success(), "db-{i} has ended with {status}");
        self.kill(i)
    }

    /// Ends a pod as the loss of its node would.
    pub fn kill(&mut self, i: usize) -> Ipv4Addr {
        let pod = self.pods.remove(&i).expect("the pod runs");
        self.addresses.lock().unwrap().retain(|it| *it != pod.address);
        ip(&format!("link delete {}", device(pod.address))).unwrap();
        pod.address
    }

    pub fn delete_volume(&self, i: usize) {
        fs::remove_dir_all(self.volume(i)).unwrap();
    }

    pub fn address(&self, i: usize) -> Ipv4Addr {
        self.pods[&i].address
    }

    pub fn log(&self, i: usize) -> String {
        self.pods[&i].launcher.log()
    }

    pub fn load(&self) -> Load {
        Load::start(self.addresses.clone())
    }

    /// Runs `mako-raft` inside a pod, checks its exit status, and returns its text.
    #[track_caller]
    pub fn tool(&self, i: usize, arguments: &str, expected: i32) -> String {
        let mut command = self.with_settings("nsenter");
        command.args(["--net", "--mount", "--target", &self.pods[&i].launcher.pid().to_string()]);
        command.arg(programs::path("mako-raft")).args(arguments.split(' '));
        let output = command.args(["-f", "/run/config/shard.yml"]).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(expected), "mako-raft {arguments}: {text}");
        text
    }

    #[track_caller]
    pub fn await_status(&self, i: usize) -> String {
        self.tool(i, &format!("status --wait {}", TIMEOUT.as_secs()), 0)
    }

    #[track_caller]
    pub fn await_probe(&self, i: usize, probe: &str) {
        wait::until(&format!("{probe} of db-{i}"), TIMEOUT, || {
            client::passes(self.address(i), probe)
        });
    }

    /// Waits until `/ready` is refused with this text.
    #[track_caller]
    pub fn await_advice(&self, i: usize, text: &str) {
        let has_text = |(status, body): (u16, String)| status == 503 && body.contains(text);
        wait::until(&format!("db-{i} to say {text:?}"), TIMEOUT, || {
            self.page(i, "/ready").is_some_and(has_text)
        });
    }

    pub fn page(&self, i: usize, path: &str) -> Option<(u16, String)> {
        client::request((self.address(i), STATUS_PORT), &format!("GET {path}"), "")
    }

    #[track_caller]
    pub fn report(&self, i: usize) -> Report {
        let (_, json) = wait::for_value("a status", TIMEOUT, || self.page(i, "/status"));
        serde_json::from_str(&json).unwrap()
    }
}

fn device(address: Ipv4Addr) -> String {
    format!("pod{}", address.octets()[3])
}
