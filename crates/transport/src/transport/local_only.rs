//! The rule for a process that has no certificates and has not chosen plaintext: it talks only over
//! loopback, and only to processes of its own user or root.
//!
//! Every connection is checked before the first byte is sent or interpreted, because a name can
//! resolve late, and another user can take a peer's port while that peer restarts.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use mio::net::TcpStream;

use super::resolve::{Resolved, Resolver};
use crate::sys::socket_owner;

/// Ends every refusal of an address.
pub const LOOPBACK_ONLY: &str = "a replica without certificates talks only over loopback. Run \
    `mako-raft certs` and set raft.tls, or set raft.tls.mode: off (MAKO_RAFT_TLS_MODE=off) if the \
    network is trusted; see docs/security.md";

/// A name that takes longer is left to the check of each connection.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn is_loopback(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// The position and the address of a host that is known to have no loopback address.
pub fn find_remote(hosts: &[&str]) -> Option<(usize, IpAddr)> {
    let remote = |position: usize, found: Resolved| match found {
        Ok(found) if !found.iter().any(is_loopback) => Some((position, found.first()?.ip())),
        _ => None,
    };
    let (resolver, mut unanswered) = (Resolver::new(), 0);
    for (position, host) in hosts.iter().enumerate() {
        if hosts[..position].contains(host) {
            continue;
        }
        match resolver.ask(position, host, 0).map(|found| remote(position, found)) {
            Some(None) => {}
            Some(found) => return found,
            None => unanswered += 1,
        }
    }
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    (0..unanswered)
        .map_while(|_| resolver.wait(deadline.saturating_duration_since(Instant::now())))
        .find_map(|(position, found)| remote(position, found))
}

pub(super) fn check_address(address: SocketAddr) -> io::Result<()> {
    if is_loopback(&address) {
        return Ok(());
    }
    let text = format!("its address is {}, and {LOOPBACK_ONLY}", address.ip().to_canonical());
    Err(io::Error::new(ErrorKind::PermissionDenied, text))
}

/// Why the other end of this connection is refused, if it is.
pub(super) fn refusal(socket: &TcpStream, remote: SocketAddr) -> io::Result<Option<String>> {
    if let Err(error) = check_address(remote) {
        return Ok(Some(error.to_string()));
    }
    let own = rustix::process::geteuid().as_raw();
    Ok(match socket_owner::of_peer(socket.local_addr()?, remote)? {
        Some(user) if user != own && user != 0 => Some(format!(
            "it runs as user {user}, and a replica without certificates talks only to its own \
             user ({own}) and root. Run all replicas as one user, or set raft.tls, or set \
             raft.tls.mode: off if all users are trusted"
        )),
        _ => None,
    })
}

/// A warning if the kernel does not even show the owner of this process's own listening socket.
pub(super) fn owner_warning(listening: SocketAddr) -> Option<String> {
    matches!(socket_owner::of_listener(listening), Ok(None)).then(|| {
        "this system does not show who owns a socket (sock_diag), so any user of this machine can \
         act as a replica; set raft.tls to prevent that"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_with_addresses_and_without_a_loopback_one_is_remote() {
        let local = ["127.0.0.9", "::1", "::ffff:127.0.0.1", "localhost", "no-such-host.invalid"];
        assert_eq!(find_remote(&local), None);
        for remote in ["192.0.2.1", "2001:db8::1", "::ffff:192.0.2.1", "0.0.0.0"] {
            let found = find_remote(&["localhost", "localhost", remote]);
            assert_eq!(found, Some((2, remote.parse().unwrap())));
        }
    }
}
