//! The emulated network that `ctest/network/with_network.sh` provides. Replica `i` runs on host `i`.
//!
//! - `host.rs`: one network namespace
//! - `firewall.rs`: packet filters that drop or reset connections

mod firewall;
mod host;

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;
use std::path::PathBuf;

pub use firewall::{Firewall, Verdict};
pub use host::{Connection, Host};

const HOSTS: usize = 3;

#[derive(Clone)]
pub struct Network {
    hosts: Vec<Host>,
    /// The standard input and output of the link emulator.
    link_commands: PathBuf,
    link_answers: PathBuf,
    /// The replicas see this file as `/etc/hosts`.
    hosts_file: PathBuf,
}

impl Network {
    /// `None` unless the driver runs under `with_network.sh`.
    pub fn from_environment() -> Option<Self> {
        let variable = |name| std::env::var(format!("MAKO_TEST_{name}")).ok();
        Some(Self {
            hosts: variable("NAMESPACES")?.split(' ').map(Host::new).collect(),
            link_commands: variable("LINK_COMMANDS")?.into(),
            link_answers: variable("LINK_ANSWERS")?.into(),
            hosts_file: variable("HOSTS_FILE")?.into(),
        })
    }

    pub fn host(&self, i: usize) -> &Host {
        &self.hosts[i]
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
        let mut commands = File::options().write(true).open(&self.link_commands).unwrap();
        let mut answers = File::open(&self.link_answers).unwrap();
        for from in 1..=HOSTS {
            for to in (1..=HOSTS).filter(|&to| to != from) {
                writeln!(commands, "{from} {to} {round_trip_ms} 0 {loss_percent}").unwrap();
                answers.read_exact(&mut [0; "ok\n".len()]).expect("the link emulator answers");
            }
        }
    }

    /// Makes the name of each host resolve to its address in the given subnet.
    pub fn publish_names(&self, subnets: [u8; HOSTS]) {
        let line = |i| format!("{:15} {}\n", Self::address(i, subnets[i]), Self::name(i));
        // Overwritten with text of the same length, so that no lookup finds the file empty.
        let mut file = File::options().write(true).open(&self.hosts_file).unwrap();
        file.write_all((0..HOSTS).map(line).collect::<String>().as_bytes()).unwrap();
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
