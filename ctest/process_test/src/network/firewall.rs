//! Packet filters on the emulated hosts or in the sandbox, made with nftables.

use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use super::{Connection, Host, Network};
use crate::harness::sandbox::{run_tool, Sandbox};
use crate::harness::skip;

const FLUSH: &str = "flush table ip test";

/// What the firewall does with a packet that it blocks.
#[derive(Clone, Copy, Debug)]
pub enum Verdict {
    Drop,
    /// Drops a random share of the packets.
    Lose {
        per_mille: u64,
    },
    Reset,
}

impl Verdict {
    fn statement(self) -> String {
        match self {
            Self::Drop => "drop".into(),
            Self::Lose { per_mille } => format!("numgen random mod 1000 < {per_mille} drop"),
            Self::Reset => "meta l4proto tcp reject with tcp reset".into(),
        }
    }
}

/// A network namespace that the test has made. Rules can go nowhere else.
#[derive(Clone)]
enum Namespace {
    Host(Host),
    Sandbox,
}

impl Namespace {
    /// Creates the table, and checks that the kernel supports these verdicts.
    fn install(&self, verdicts: &[Verdict]) -> Result<(), String> {
        let mut script = String::from("add table ip test; ");
        for hook in ["input", "output"] {
            script +=
                &format!("add chain ip test {hook} {{ type filter hook {hook} priority 0; }}; ");
        }
        for verdict in verdicts {
            script += &format!("add rule ip test input ip saddr 0.0.0.0 {}; ", verdict.statement());
        }
        self.try_run(&(script + FLUSH))
            .map_err(|error| format!("the firewall needs nft and a kernel with nf_tables: {error}"))
    }

    fn run(&self, script: &str) {
        self.try_run(script).unwrap_or_else(|error| panic!("nft {script}: {error}"));
    }

    fn try_run(&self, script: &str) -> Result<(), String> {
        let mut nft = match self {
            Self::Host(host) => host.command("nft"),
            Self::Sandbox => Command::new("nft"),
        };
        run_tool(nft.arg(script)).map(drop)
    }
}

#[derive(Clone)]
pub struct Firewall {
    hosts: Vec<Namespace>,
}

impl Firewall {
    /// Ends the driver as skipped if nftables is missing, so call it before starting a shard.
    pub fn install(network: &Network) -> Self {
        let hosts: Vec<_> = network.hosts.iter().cloned().map(Namespace::Host).collect();
        for host in &hosts {
            if let Err(error) = host.install(&[Verdict::Reset]) {
                skip(&error);
            }
        }
        Self { hosts }
    }

    /// For replicas on the loopback device of the sandbox, which is then the only host.
    pub fn install_in(_: Sandbox) -> Result<Self, String> {
        Namespace::Sandbox.install(&[Verdict::Reset, Verdict::Lose { per_mille: 1 }])?;
        Ok(Self { hosts: vec![Namespace::Sandbox] })
    }

    /// Blocks the packets that are sent to `destination`, and those that are sent from `source`.
    pub fn block(&self, destination: Ipv4Addr, source: Ipv4Addr, verdict: Verdict) {
        let rules = [format!("daddr {destination}"), format!("saddr {source}")]
            .map(|it| format!("add rule ip test output ip {it} {}", verdict.statement()));
        for host in &self.hosts {
            host.run(&rules.join("; "));
        }
    }

    /// Drops all packets of these connections from now on, at both ends.
    pub fn drop_connections(&self, connections: &[Connection]) {
        self.block_connections(connections, Verdict::Drop);
    }

    /// Resets each of these connections at its next packet.
    pub fn reset_connections(&self, connections: &[Connection]) {
        for host in &self.hosts {
            host.run("add rule ip test input tcp flags & rst == rst accept");
        }
        self.block_connections(connections, Verdict::Reset);
    }

    fn block_connections(&self, connections: &[Connection], verdict: Verdict) {
        let rules =
            connections.iter().flat_map(|it| [(it.local, it.remote), (it.remote, it.local)]);
        let rules = rules.map(|(from, to)| {
            let source = format!("ip saddr {} tcp sport {}", from.ip(), from.port());
            let destination = format!("ip daddr {} tcp dport {}", to.ip(), to.port());
            format!("add rule ip test input {source} {destination} {}", verdict.statement())
        });
        let script = rules.collect::<Vec<_>>().join("; ");
        // In parallel, so that all connections fail at about the same moment.
        std::thread::scope(|scope| {
            for host in &self.hosts {
                scope.spawn(|| host.run(&script));
            }
        });
    }

    /// Drops the packets above 1400 bytes that host `to` receives from host `from`, as a path with a
    /// small MTU does if ICMP is blocked. The status port stays reachable.
    pub fn drop_large_packets(&self, from: usize, to: usize, status_port: u16) {
        let source = format!("ip saddr {} tcp sport != {status_port}", Network::address(from, 0));
        let rule = format!("add rule ip test input {source} meta length > 1400 drop");
        self.hosts[to].run(&rule);
    }

    /// Drops the packets that host `to` receives from host `from`, except those of these ports.
    pub fn cut_link(&self, from: usize, to: usize, status_ports: [u16; 2]) {
        let ports = format!("{{ {}, {} }}", status_ports[0], status_ports[1]);
        let source = format!("ip saddr {}", Network::address(from, 0));
        let filter = format!("{source} tcp sport != {ports} tcp dport != {ports}");
        self.hosts[to].run(&format!("add rule ip test input {filter} drop"));
    }

    /// Drops the bank's calls that reach host `to`, by the mark in them. TCP's header has one of two lengths.
    pub fn drop_calls(&self, to: usize) {
        let mark = u64::from_be_bytes(*b"BANKCALL");
        for bits in [20, 32].map(|header| 8 * (header + 32)) {
            self.hosts[to].run(&format!(
                "add rule ip test input meta l4proto tcp @th,{bits},64 {mark:#x} drop"
            ));
        }
    }

    /// Removes the rules from all hosts.
    pub fn clear(&self) {
        for host in &self.hosts {
            host.run(FLUSH);
        }
    }

    /// Blocks all traffic between host `i` and the others for a while.
    pub fn isolate(&self, i: usize, verdict: Verdict, duration: Duration) {
        self.cut_off(i, verdict);
        std::thread::sleep(duration);
        self.hosts[i].run(FLUSH);
    }

    /// Lets host `i` accept connections from the others, but not open any.
    pub fn drop_connection_attempts(&self, i: usize) {
        let rule = "add rule ip test output oifname wan tcp flags & (syn|ack) == syn drop";
        self.hosts[i].run(rule);
    }

    /// Blocks all traffic between host `i` and the others until [`Self::clear`].
    pub fn cut_off(&self, i: usize, verdict: Verdict) {
        let statement = verdict.statement();
        let script = [
            // The firewall's own resets must get out.
            "add rule ip test output tcp flags & rst == rst accept",
            &format!("add rule ip test output oifname wan {statement}"),
            &format!("add rule ip test input iifname wan {statement}"),
        ];
        self.hosts[i].run(&script.join("; "));
    }
}
