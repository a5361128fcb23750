//! The links between the processes. Each process resolves its peers' names to addresses that no
//! other process uses (`ctest/node/own_names.c`), so an address identifies a link.

use std::net::Ipv4Addr;

use super::proxy::{Proxy, Route};
use crate::harness::topology;
use crate::network::{Firewall, Verdict};
use crate::node::Cluster;

/// All traffic from the first process to the second, whichever of them opened the connection.
pub type Link = [usize; 2];

pub fn all(processes: usize) -> impl Iterator<Item = Link> {
    let pairs = (0..processes).flat_map(move |from| (0..processes).map(move |to| [from, to]));
    pairs.filter(|[from, to]| from != to)
}

/// The address that process `from` dials to reach process `to`.
fn address(from: usize, to: usize) -> Ipv4Addr {
    topology::loopback(u8::try_from(100 + 10 * from + to).unwrap())
}

pub enum Links {
    Filtered(Firewall),
    Proxied(Proxy),
}

impl Links {
    pub fn proxied(cluster: &Cluster) -> Self {
        let route = |link @ [from, to]: Link| {
            let at = |address| (address, cluster.port(to)).into();
            Route::listen(link, at(address(from, to)), at(cluster.address(to)))
        };
        Self::Proxied(Proxy::start(all(cluster.size()).map(route).collect()))
    }

    /// The value of `MAKO_RAFT_TEST_NAMES` for process `i`.
    pub fn names(&self, cluster: &Cluster, i: usize) -> String {
        let resolve = |peer| match self {
            _ if peer != i => address(i, peer),
            // It listens on all addresses of the sandbox, so that its links lead to it directly.
            Self::Filtered(_) => Ipv4Addr::UNSPECIFIED,
            Self::Proxied(_) => cluster.address(i),
        };
        let entry = |peer| format!("{}={}", cluster.host(peer), resolve(peer));
        (0..cluster.size()).map(entry).collect::<Vec<_>>().join(" ")
    }

    pub fn cut(&self, links: &[Link]) {
        match self {
            Self::Filtered(_) => self.filter(links, Verdict::Drop),
            Self::Proxied(proxy) => links.iter().for_each(|&link| proxy.hold(link)),
        }
    }

    pub fn filter(&self, links: &[Link], verdict: Verdict) {
        let Self::Filtered(firewall) = self else { panic!("this shard has no firewall") };
        for &[from, to] in links {
            firewall.block(address(from, to), address(to, from), verdict);
        }
    }

    pub fn proxy(&self) -> &Proxy {
        let Self::Proxied(proxy) = self else { panic!("this shard has no proxy") };
        proxy
    }

    pub fn heal(&self) {
        match self {
            Self::Filtered(firewall) => firewall.clear(),
            Self::Proxied(proxy) => proxy.clear(),
        }
    }
}
