//! Packet filters on the hosts, made with nftables.

use std::time::Duration;

use super::{Connection, Network};

/// The exit status that ctest reports as "skipped".
const SKIPPED: i32 = 77;

/// What the firewall does with a packet that it blocks.
#[derive(Clone, Copy, Debug)]
pub enum Verdict {
    Drop,
    Reset,
}

impl Verdict {
    fn statement(self) -> &'static str {
        match self {
            Self::Drop => "drop",
            Self::Reset => "meta l4proto tcp reject with tcp reset",
        }
    }
}

pub struct Firewall {
    network: Network,
}

impl Firewall {
    /// Ends the driver as skipped if nftables is missing, so call it before starting a shard.
    pub fn install(network: &Network) -> Self {
        let chain =
            |hook| format!("add chain ip test {hook} {{ type filter hook {hook} priority 0; }}");
        let script = [
            "add table ip test",
            &chain("input"),
            &chain("output"),
            &format!("add rule ip test input ip saddr 0.0.0.0 {}", Verdict::Reset.statement()),
            "flush table ip test",
        ];
        for host in &network.hosts {
            if let Err(error) = host.try_run("nft", &script.join("; ")) {
                eprintln!("Skipped: this test needs nft and a kernel with nf_tables: {error}");
                std::process::exit(SKIPPED);
            }
        }
        Self { network: network.clone() }
    }

    /// Drops all packets of these connections from now on, at both ends.
    pub fn drop_connections(&self, connections: &[Connection]) {
        let rules =
            connections.iter().flat_map(|it| [(it.local, it.remote), (it.remote, it.local)]);
        let rules = rules.map(|(from, to)| {
            let source = format!("ip saddr {} tcp sport {}", from.ip(), from.port());
            let destination = format!("ip daddr {} tcp dport {}", to.ip(), to.port());
            format!("add rule ip test input {source} {destination} drop")
        });
        let script = rules.collect::<Vec<_>>().join("; ");
        // In parallel, so that all connections fail at about the same moment.
        std::thread::scope(|scope| {
            for host in &self.network.hosts {
                scope.spawn(|| host.run("nft", &script));
            }
        });
    }

    /// Drops the packets above 1400 bytes that host `to` receives from host `from`, as a path with a
    /// small MTU does if ICMP is blocked. The status port stays reachable.
    pub fn drop_large_packets(&self, from: usize, to: usize, status_port: u16) {
        let source = format!("ip saddr {} tcp sport != {status_port}", Network::address(from, 0));
        let rule = format!("add rule ip test input {source} meta length > 1400 drop");
        self.network.host(to).run("nft", &rule);
    }

    /// Removes the rules from all hosts.
    pub fn clear(&self) {
        for host in &self.network.hosts {
            host.run("nft", "flush table ip test");
        }
    }

    /// Blocks all traffic between host `i` and the others for a while.
    pub fn isolate(&self, i: usize, verdict: Verdict, duration: Duration) {
        self.cut_off(i, verdict);
        std::thread::sleep(duration);
        self.network.host(i).run("nft", "flush table ip test");
    }

    /// Lets host `i` accept connections from the others, but not open any.
    pub fn drop_connection_attempts(&self, i: usize) {
        let rule = "add rule ip test output oifname wan tcp flags & (syn|ack) == syn drop";
        self.network.host(i).run("nft", rule);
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
        self.network.host(i).run("nft", &script.join("; "));
    }
}
