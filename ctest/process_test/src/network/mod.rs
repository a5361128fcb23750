//! The hosts that `ctest/wan/link_emulator.cc` joins. Replica `i` runs on host `i`, unless each
//! shard of a cluster has three hosts of its own.
//!
//! - `host.rs`: one network namespace
//! - `firewall.rs`: packet filters that drop or reset connections
//! - `capture.rs`: looks for texts in their packets

mod capture;
mod firewall;
mod host;
#[path = "../../../../tools/mako-raft-bench/src/wan/host_setup.rs"]
mod host_setup;

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::harness::sandbox::{run_tool, Sandbox};
use crate::harness::{programs, skip, Launcher, Scratch};

pub use capture::Capture;
pub use firewall::{Firewall, Verdict};
pub use host::{Connection, Host};

const HOSTS: usize = 3;
const EMULATOR_TIMEOUT: Duration = Duration::from_secs(60);

static NETWORK: OnceLock<Network> = OnceLock::new();

#[derive(Clone)]
pub struct Network {
    hosts: Vec<Host>,
    emulator: Arc<Launcher>,
    /// The replicas see this file as `/etc/hosts`.
    hosts_file: Arc<File>,
}

impl Network {
    /// The first call enters the [`Sandbox`] and creates the network, without delay or loss. If this
    /// machine does not allow that, the driver ends as skipped.
    pub fn start() -> Self {
        Self::with_hosts(HOSTS)
    }

    /// The same with up to six hosts.
    pub fn with_hosts(count: usize) -> Self {
        let create = || {
            Self::create(count)
                .unwrap_or_else(|reason| skip(&format!("no emulated network: {reason}")))
        };
        NETWORK.get_or_init(create).clone()
    }

    /// `None` before [`Self::start`].
    pub fn current() -> Option<Self> {
        NETWORK.get().cloned()
    }

    fn create(count: usize) -> Result<Self, String> {
        Sandbox::enter()?;
        run_tool(Command::new("nsenter").arg("--version"))?;
        run_tool(Command::new("ip").args(["tuntap", "add", "mode", "tun"]))
            .map_err(|error| format!("cannot use /dev/net/tun: {error}"))?;

        // The mount and the open file outlive the directory.
        let directory = Scratch::create();
        let path = directory.join("hosts");
        let hosts_file = Arc::new(File::create(&path).unwrap());
        run_tool(Command::new("mount").arg("--bind").arg(path).arg("/etc/hosts"))?;
        // nscd would answer from the machine's /etc/hosts.
        if Path::new("/run/nscd").is_dir() {
            run_tool(Command::new("mount").args(["-t", "tmpfs", "none", "/run/nscd"])).unwrap();
        }

        let mut emulator = Launcher::new("link_emulator", &directory);
        emulator.start(Command::new(programs::path("link_emulator")).arg(count.to_string()));
        let namespaces = emulator.read_line(EMULATOR_TIMEOUT).expect("the link emulator starts");
        let hosts: Vec<_> = namespaces.split_whitespace().map(Host::new).collect();
        for (i, host) in hosts.iter().enumerate() {
            let script = host_setup::script(Self::address(i, 0));
            run_tool(host.command("sh").args(["-ec", &script])).unwrap();
        }
        Ok(Self { hosts, emulator: Arc::new(emulator), hosts_file })
    }

    /// Lets a replica on an emulated host use plaintext, unless its variables or `file` set up TLS.
    pub fn allow_plaintext(command: &mut Command, file: &Path) {
        let has_tls = command.get_envs().any(|(name, _)| name == "MAKO_RAFT_TLS_CA")
            || std::fs::read_to_string(file).is_ok_and(|text| text.contains("tls:"));
        if Self::current().is_some() && !has_tls {
            command.env("MAKO_RAFT_TLS_MODE", "off");
        }
    }

    pub fn host(&self, i: usize) -> &Host {
        &self.hosts[i]
    }

    /// The number of the host on which replica `i` of a shard runs. A fourth and a fifth host stay free.
    pub fn place(&self, shard: usize, i: usize) -> usize {
        (HOSTS * shard + i) % (self.hosts.len() / HOSTS * HOSTS)
    }

    /// The address of host `i` in a subnet. All hosts start in subnet 0.
    pub fn address(i: usize, subnet: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, subnet, u8::try_from(i + 1).unwrap())
    }

    /// The name of host `i`, which resolves after `publish_names`.
    pub fn name(i: usize) -> String {
        format!("host{}.test", i + 1)
    }

    /// Changes all links, also while they are in use.
    pub fn set_links(&self, round_trip_ms: u32, loss_percent: u32) {
        for from in 1..=self.hosts.len() {
            for to in (1..=self.hosts.len()).filter(|&to| to != from) {
                let command = format!("{from} {to} {round_trip_ms} 0 {loss_percent}");
                assert!(self.emulator.send(&command), "the link emulator has ended");
                self.emulator.read_line(EMULATOR_TIMEOUT).expect("the link emulator answers");
            }
        }
    }

    /// Makes the name of each host resolve to its address in the given subnet.
    pub fn publish_names(&self, subnets: [u8; HOSTS]) {
        let line = |i| format!("{:15} {}\n", Self::address(i, subnets[i]), Self::name(i));
        // Overwritten with text of the same length, so that no lookup finds the file empty.
        let text: String = (0..HOSTS).map(line).collect();
        self.hosts_file.write_all_at(text.as_bytes(), 0).unwrap();
    }

    /// Moves host `i` to another subnet. Packets for its former address vanish without an answer.
    pub fn move_host(&self, i: usize, from_subnet: u8, to_subnet: u8) {
        let (old, new) = (Self::address(i, from_subnet), Self::address(i, to_subnet));
        // In this order, because a device that loses its last address also loses its routes.
        self.hosts[i].run("ip", &format!("address add {new}/32 dev wan"));
        self.hosts[i].run("ip", &format!("address delete {old}/32 dev wan"));
        for host in &self.hosts {
            host.run("ip", &format!("route replace {new}/32 dev wan"));
        }
    }
}
