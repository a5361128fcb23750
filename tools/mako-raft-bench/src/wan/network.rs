//! Three hosts joined by an emulator. Their network namespaces have no route out and no names, so they
//! disappear with their last process.

use std::ffi::OsStr;
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, io, thread};

use rustix::thread::{move_into_link_name_space, LinkNameSpaceType};

use super::host_setup;
use super::process::{self, Coprocess, Tool};

/// Hosts are numbered from 0. Host 0 leads at the start.
pub const HOSTS: usize = 3;
pub const LAST_HOST: usize = HOSTS - 1;
/// The namespace in which `delay_emulator` holds the packets between the hosts.
const ROUTER: usize = HOSTS;

pub const TOOLS: [Tool; 4] = [
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("ip", "iproute2"),
];

/// The emulated links.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Links {
    /// Between hosts 0 and 1.
    pub round_trip_ms: f64,
    /// Between the last host and the others.
    pub far_round_trip_ms: f64,
    /// 0 is unlimited.
    pub mbit_per_s: f64,
    pub loss_percent: f64,
    /// Whether the programs on the hosts run at a lower priority than the emulator.
    pub favours_emulator: bool,
}

impl Links {
    /// Such links use `delay_emulator`, which takes much less CPU time than `link_emulator`.
    pub fn only_delay(&self) -> bool {
        self.mbit_per_s == 0.0 && self.loss_percent == 0.0
    }
}

pub fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, host as u8 + 1)
}

/// Checks that a network can be created. Without root, this restarts the program in a user namespace.
pub fn acquire_privileges() -> Result<(), String> {
    let is_root = rustix::process::geteuid().is_root();
    let mut probe = process::command("unshare");
    probe.args((!is_root).then_some("--map-root-user"));
    process::execute(probe.args("--net ip tuntap add mode tun".split(' '))).map_err(|error| {
        format!("the emulated network needs /dev/net/tun and the right to create namespaces; run it as root ({error})")
    })?;
    if is_root {
        return Ok(());
    }
    let error = Command::new("unshare").arg("--map-root-user").args(env::args_os()).exec();
    Err(format!("cannot enter a user namespace: {error}"))
}

pub struct Network {
    emulator: Coprocess,
    namespaces: Vec<String>,
    favours_emulator: bool,
}

impl Network {
    pub fn start(programs: &Path, links: Links) -> Result<Self, String> {
        let program = if links.only_delay() { "delay_emulator" } else { "link_emulator" };
        let mut command = process::command(programs.join(program));
        command.arg(HOSTS.to_string());
        let mut emulator = Coprocess::spawn(program, command)?;
        let namespaces = emulator.read_line()?.split_whitespace().map(String::from).collect();
        let mut network = Self { emulator, namespaces, favours_emulator: links.favours_emulator };
        let Links { mbit_per_s, loss_percent, .. } = links;
        let mut route = String::new();
        if links.only_delay() {
            network.configure(ROUTER, &network.router_script())?;
            route = format!(
                "ip route replace 10.77.0.0/29 dev wan via {} onlink congctl cubic",
                address(ROUTER)
            );
        }
        for from in 0..HOSTS {
            network.configure(from, &format!("{}\n{route}", host_setup::script(address(from))))?;
            for to in (0..HOSTS).filter(|&to| to != from) {
                let is_far = from == LAST_HOST || to == LAST_HOST;
                let delay = if is_far { links.far_round_trip_ms } else { links.round_trip_ms };
                let line = format!("{} {} {delay} {mbit_per_s} {loss_percent}", from + 1, to + 1);
                network.emulator.ask(&line)?;
            }
        }
        Ok(network)
    }

    /// Gives each host its device, and passes all packets between them to the emulator's queue.
    fn router_script(&self) -> String {
        let link = |host: usize| {
            let (namespace, own, peer) = (&self.namespaces[host], address(ROUTER), address(host));
            format!(
                "ip link add to{host} up type veth peer name wan netns {namespace}
                 ip address add {own} peer {peer} dev to{host}"
            )
        };
        let mut lines: Vec<_> = (0..HOSTS).map(link).collect();
        lines.push("echo 1 >/proc/sys/net/ipv4/ip_forward".into());
        // Some kernels have this target, but not the `queue` statement of nft.
        lines.push("iptables -A FORWARD -j NFQUEUE".into());
        lines.join("\n")
    }

    fn configure(&self, host: usize, script: &str) -> Result<(), String> {
        process::execute(self.command(host, "sh").args(["-ec", script]))
            .map_err(|error| format!("cannot configure the emulated network: {error}"))
    }

    pub fn emulator_id(&self) -> u32 {
        self.emulator.id()
    }

    /// A command that runs on `host`.
    pub fn command(&self, host: usize, program: impl AsRef<OsStr>) -> Command {
        let mut command = process::command("nsenter");
        command.arg(format!("--net={}", self.namespaces[host]));
        if self.favours_emulator {
            command.args(["nice", "-n", "10"]);
        }
        command.arg(program);
        command
    }

    /// Calls `action` on a thread in the namespace of `host`, which is much cheaper than starting a program there.
    pub fn on_host<T: Send>(
        &self,
        host: usize,
        action: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        let namespace = File::open(&self.namespaces[host])?;
        let enter = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            action()
        };
        thread::scope(|scope| scope.spawn(enter).join().expect("the action does not panic"))
    }
}
