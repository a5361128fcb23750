//! The addresses, names and configuration file of a shard.

use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;

/// The number of /24 subnets in 127.64.0.0/10.
const SUBNETS: u32 = 1 << 14;

/// An address in a loopback subnet that no other driver uses, so that concurrent tests can have
/// the same ports.
pub fn loopback(last_byte: u8) -> Ipv4Addr {
    // The name of an abstract socket is a lock that ends with the process and leaves no file.
    static RESERVED: OnceLock<(u32, UnixDatagram)> = OnceLock::new();
    let reserve = |attempt| {
        let subnet = (std::process::id() + attempt) % SUBNETS;
        let name = SocketAddr::from_abstract_name(format!("mako-raft-test-{subnet}")).unwrap();
        Some((subnet, UnixDatagram::bind_addr(&name).ok()?))
    };
    let (subnet, _) =
        RESERVED.get_or_init(|| (0..SUBNETS).find_map(reserve).expect("a free loopback subnet"));
    Ipv4Addr::from(0x7f40_0000 | subnet << 8 | u32::from(last_byte))
}

/// Mako's name for voter `i`.
pub fn process_name(i: usize) -> String {
    match i {
        0 => "localhost".to_owned(),
        _ => format!("p{i}"),
    }
}

pub fn site_name(process: usize, partition: usize) -> String {
    format!("s{}{partition:02}", process + 1)
}

pub struct Member {
    pub name: String,
    /// An address or a host name.
    pub host: String,
    /// The port of its first site, on which it listens.
    pub port: u16,
}

/// The `site`, `process` and `host` sections of a configuration file.
pub fn yaml(members: &[Member], partitions: usize) -> String {
    let (mut rows, mut processes, mut hosts) = (String::new(), String::new(), String::new());
    for partition in 0..partitions {
        let mut row = Vec::new();
        for (i, member) in members.iter().enumerate() {
            let site = site_name(i, partition);
            row.push(format!("{site}:{}", usize::from(member.port) + partition));
            processes += &format!("  {site}: {}\n", member.name);
        }
        rows += &format!("    - {row:?}\n");
    }
    for member in members {
        hosts += &format!("  {}: {}\n", member.name, member.host);
    }
    format!("site:\n  server:\n{rows}process:\n{processes}host:\n{hosts}")
}
