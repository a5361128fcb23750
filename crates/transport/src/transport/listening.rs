//! At which addresses a process listens.
//!
//! The host in the configuration is where the *others* find this process. Here it may be several addresses, a loopback
//! address (Debian's `/etc/hosts` gives a machine's own name 127.0.1.1), or none, as in a container or behind NAT.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use mio::net::TcpListener;
use rustix::io::Errno;
use rustix::net::sockopt::ipv6_v6only;

use super::local_only::is_loopback;
use super::resolve::{literal, look_up, Resolved, Resolver};
use super::settings::{PeerAddress, TransportError};
use super::NoticeLevel;
use crate::sys::descriptors;
use crate::types::members::HostAddress;

/// For so long the system is asked whether a peer is on another machine, and only where that decides.
const LOOK_UP_PATIENCE: Duration = Duration::from_secs(2);

/// All interfaces, in IPv4 and IPv6.
const EVERYWHERE: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

/// Stands for [`EVERYWHERE`] in [`super::TransportConfig::listen_on`].
const ALL_INTERFACES: &str = "*";

/// A line for the operator about the addresses.
pub type Line = (NoticeLevel, String);

/// Where to listen.
#[derive(Debug, PartialEq, Eq)]
pub struct Choice {
    /// All of them.
    pub addresses: Vec<SocketAddr>,
    /// What the operator should know of the choice.
    pub line: Option<Line>,
}

/// What is asked of this machine.
struct Machine<'a> {
    look_up: &'a dyn Fn(&str, u16) -> Resolved,
    has: &'a dyn Fn(&SocketAddr) -> bool,
    /// One of the peers that is not on this machine, in words.
    peer_elsewhere: &'a dyn Fn() -> Option<String>,
}

/// The addresses that the configuration names to listen on; where it names none, those of this process's own host. Also for
/// how long peers' names were waited for.
pub fn choose(
    host: &str,
    port: u16,
    listen_on: &[(String, u16)],
    peers: &[&PeerAddress],
) -> Result<(Choice, Duration), TransportError> {
    let begun = Instant::now();
    let peer_elsewhere = || find_elsewhere(host, peers);
    let machine = Machine { look_up: &look_up, has: &is_own, peer_elsewhere: &peer_elsewhere };
    let choice = if listen_on.is_empty() {
        of_own_host(host, port, &machine)
    } else {
        as_told(listen_on, &machine)
    };
    Ok((choice?, begun.elapsed()))
}

/// The same for a process that may listen only on loopback. It ignores any other addresses of a name.
pub fn choose_loopback(host: &str, port: u16, listen_on: &[(String, u16)]) -> Result<Choice, TransportError> {
    let (Choice { mut addresses, line }, _) = choose(host, port, listen_on, &[])?;
    if addresses.iter().all(is_loopback) {
        return Ok(Choice { addresses, line });
    }
    let refused = TransportError::NotLoopback(listed(&addresses));
    addresses.retain(is_loopback);
    if addresses.is_empty() {
        return Err(refused);
    }
    let line = Some((NoticeLevel::Info, format!("listening only on {}", listed(&addresses))));
    Ok(Choice { addresses, line })
}

/// The addresses of this machine that are meant by these hosts and ports.
pub fn own_addresses(places: &[(String, u16)]) -> Result<Vec<SocketAddr>, TransportError> {
    let nobody = || None;
    let machine = Machine { look_up: &look_up, has: &is_own, peer_elsewhere: &nobody };
    as_told(places, &machine).map(|choice| choice.addresses)
}

fn as_told(listen_on: &[(String, u16)], machine: &Machine<'_>) -> Result<Choice, TransportError> {
    let mut addresses = Vec::new();
    for (host, port) in listen_on {
        if host == ALL_INTERFACES {
            addresses.push(SocketAddr::new(EVERYWHERE, *port));
            continue;
        }
        let found = (machine.look_up)(host, *port).map_err(|cause| unresolved(host, cause))?;
        let own: Vec<SocketAddr> = found.into_iter().filter(machine.has).collect();
        if own.is_empty() {
            let address = HostAddress::parse(host).with_port(*port);
            return Err(TransportError::Listen {
                address,
                cause: ErrorKind::AddrNotAvailable.into(),
            });
        }
        addresses.extend(own);
    }
    let addresses = without_covered(&addresses);
    let line = Some((
        NoticeLevel::Info,
        format!("listening on {} (raft.listen)", listed(&addresses)),
    ));
    Ok(Choice { addresses, line })
}

fn of_own_host(host: &str, port: u16, machine: &Machine<'_>) -> Result<Choice, TransportError> {
    let everywhere = |level: NoticeLevel, why: String| {
        let text = format!(
            "{why}: listening on all interfaces, port {port}; set raft.listen to choose an address"
        );
        Ok(Choice { addresses: vec![SocketAddr::new(EVERYWHERE, port)], line: Some((level, text)) })
    };
    let found = match (machine.look_up)(host, port) {
        Ok(found) => found,
        // With all peers on this machine, they don't find it either.
        Err(cause) => match (machine.peer_elsewhere)() {
            Some(_) => {
                return everywhere(
                    NoticeLevel::Warning,
                    format!("this process's host \"{host}\" cannot be resolved ({cause})"),
                )
            }
            None => return Err(unresolved(host, cause)),
        },
    };
    let own: Vec<SocketAddr> = found.iter().copied().filter(machine.has).collect();
    let own = without_covered(&own);
    if own.is_empty() {
        let why = format!(
            "this process's host \"{host}\" ({}) is not an address of this machine, as in a container or behind NAT",
            listed(&found)
        );
        return everywhere(NoticeLevel::Warning, why);
    }
    let is_name = literal(host).is_none();
    if own.iter().all(is_loopback)
        && let Some(peer) = (machine.peer_elsewhere)()
    {
        if is_name && !is_localhost(host) {
            let why = format!(
                "\"{host}\" is {} on this machine, which {peer} cannot reach",
                listed(&own)
            );
            return everywhere(NoticeLevel::Info, why);
        }
        let text = format!(
            "this process's host is \"{host}\", which is reachable only from this machine, but {peer} is not on this \
             machine; configure a reachable address or name in the files of all processes"
        );
        return Ok(Choice { addresses: own, line: Some((NoticeLevel::Warning, text)) });
    }
    let what = if own.len() == 1 { "an address" } else { "addresses" };
    let line = is_name.then(|| {
        (NoticeLevel::Info, format!("listening on {}, {what} of \"{host}\"", listed(&own)))
    });
    Ok(Choice { addresses: own, line })
}

/// Listens on each, once. Where IPv6 is switched off, or doesn't bring IPv4 with it, [`EVERYWHERE`] is IPv4's own address for that. mio
/// sets SO_REUSEADDR, so connections that linger from an earlier start don't matter.
///
/// # Errors
/// The first address that isn't free, or the system's other reason. Nothing is left open then.
pub fn listen(addresses: &[SocketAddr]) -> Result<Vec<TcpListener>, TransportError> {
    let bind = |address: SocketAddr| {
        descriptors::open(|| TcpListener::bind(address))
            .map_err(|cause| TransportError::Listen { address: address.to_string(), cause })
    };
    let mut listeners = Vec::with_capacity(addresses.len());
    for address in &without_covered(addresses) {
        let has_ipv4 = match bind(*address) {
            Ok(listener) => {
                let has_ipv4 =
                    address.ip() != EVERYWHERE || !ipv6_v6only(&listener).unwrap_or(false);
                listeners.push(listener);
                has_ipv4
            }
            Err(TransportError::Listen { cause, .. })
                if address.ip() == EVERYWHERE && is_not_here(&cause) =>
            {
                false
            }
            Err(error) => return Err(error),
        };
        if !has_ipv4 {
            listeners.push(bind(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port()))?);
        }
    }
    Ok(listeners)
}

/// What the system says of an address, a family or a zone (`fe80::1%eth0`) that this machine doesn't have.
fn is_not_here(cause: &io::Error) -> bool {
    let errno = Errno::from_io_error(cause);
    matches!(errno, Some(Errno::ADDRNOTAVAIL | Errno::AFNOSUPPORT | Errno::INVAL | Errno::NODEV))
}

/// Without what comes twice, and without addresses that all interfaces include: each would find the port taken by another.
fn without_covered(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let covers = |one: &SocketAddr, other: &SocketAddr| {
        let includes = one.ip() == EVERYWHERE
            || (one.ip() == Ipv4Addr::UNSPECIFIED && other.ip().to_canonical().is_ipv4());
        one.port() == other.port() && includes
    };
    let mut kept: Vec<SocketAddr> = Vec::new();
    for address in addresses {
        let is_covered =
            addresses.iter().any(|other| other.ip() != address.ip() && covers(other, address));
        if !is_covered && !kept.contains(address) {
            kept.push(*address);
        }
    }
    kept
}

/// An address can be bound where this machine has it, whatever listens there. Another reason why it can't (no descriptor is
/// left, say) comes again, and is told, when it is listened at.
fn is_own(address: &SocketAddr) -> bool {
    let mut any_port = *address;
    any_port.set_port(0);
    descriptors::open(|| UdpSocket::bind(any_port)).map_or_else(|cause| !is_not_here(&cause), |_| true)
}

fn is_localhost(host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    let host = host.trim_end_matches('.');
    host == "localhost"
        || host.ends_with(".localhost")
        || host == "localhost.localdomain"
        || host == "ip6-localhost"
}

/// A peer that is not on this machine, in words. Who has the same name as we is on it; whose name has no address here isn't.
fn find_elsewhere(own_host: &str, peers: &[&PeerAddress]) -> Option<String> {
    let resolver = Resolver::new();
    let judge = |who: usize, answer: Resolved| {
        let PeerAddress { host, name, .. } = peers[who];
        let is_here = answer.is_ok_and(|addresses| addresses.iter().any(is_own));
        (!is_here).then(|| format!("process {name} ({host})"))
    };
    let mut asked = Vec::new();
    for (who, peer) in peers.iter().enumerate().filter(|(_, peer)| peer.host != own_host) {
        match resolver.ask(who, &peer.host, peer.port) {
            Some(answer) => match judge(who, answer) {
                None => {}
                found => return found,
            },
            None => asked.push(who),
        }
    }
    let deadline = Instant::now() + LOOK_UP_PATIENCE;
    while !asked.is_empty() {
        let left = deadline.saturating_duration_since(Instant::now());
        let Some((who, answer)) = resolver.wait(left) else {
            return judge(asked[0], Err(String::new()));
        };
        asked.retain(|other| *other != who);
        match judge(who, answer) {
            None => {}
            found => return found,
        }
    }
    None
}

fn unresolved(host: &str, cause: String) -> TransportError {
    TransportError::Resolve { host: host.into(), cause: io::Error::other(cause) }
}

fn listed(addresses: &[SocketAddr]) -> String {
    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    addresses.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ProcessId;

    fn at(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| SocketAddr::new(text.parse().unwrap(), 5)).collect()
    }

    /// What a process does whose host is at `found`, on a machine with loopback and the addresses `own`.
    fn choice(
        host: &str,
        found: &[&str],
        own: &[&str],
        peer_elsewhere: bool,
    ) -> Result<Choice, String> {
        let (found, own) = (at(found), at(own));
        let missing = || Err("no such name".to_owned());
        let machine = Machine {
            look_up: &|_, _| if found.is_empty() { missing() } else { Ok(found.clone()) },
            has: &|address| {
                is_loopback(address) || address.ip().is_unspecified() || own.contains(address)
            },
            peer_elsewhere: &|| peer_elsewhere.then(|| "process two (them)".to_owned()),
        };
        of_own_host(host, 5, &machine).map_err(|error| error.to_string())
    }

    fn said(choice: &Choice, level: NoticeLevel, words: &[&str]) -> bool {
        matches!(&choice.line, Some((said, text)) if *said == level && words.iter().all(|word| text.contains(word)))
    }

    #[test]
    fn a_name_is_listened_for_at_all_addresses_of_this_machine_that_it_has() {
        let own = ["fd00::7", "10.0.0.7"];
        let found = ["fd00::7", "10.0.0.7", "127.0.1.1", "10.0.0.7", "192.0.2.1"];
        let choice = choice("us", &found, &own, true).unwrap();
        assert_eq!(choice.addresses, at(&["fd00::7", "10.0.0.7", "127.0.1.1"]));
        assert!(
            said(&choice, NoticeLevel::Info, &["[fd00::7]:5, 10.0.0.7:5, 127.0.1.1:5", "\"us\""]),
            "{choice:?}"
        );
    }

    #[test]
    fn a_host_that_is_no_address_of_this_machine_is_listened_for_on_all_interfaces() {
        for host in ["us", "192.0.2.1"] {
            for peer_elsewhere in [true, false] {
                let choice = choice(host, &["192.0.2.1"], &["10.0.0.7"], peer_elsewhere).unwrap();
                assert_eq!(choice.addresses, at(&["::"]), "{host}");
                assert!(
                    said(
                        &choice,
                        NoticeLevel::Warning,
                        &["all interfaces, port 5", host, "raft.listen"]
                    ),
                    "{choice:?}"
                );
            }
        }
    }

    #[test]
    fn a_name_that_is_only_loopback_here_is_widened_for_a_peer_on_another_machine_and_never_else() {
        let debian = choice("us", &["127.0.1.1"], &["10.0.0.7"], true).unwrap();
        assert_eq!(debian.addresses, at(&["::"]));
        assert!(
            said(
                &debian,
                NoticeLevel::Info,
                &["127.0.1.1", "process two (them)", "all interfaces"]
            ),
            "{debian:?}"
        );
        let alone = choice("us", &["127.0.1.1"], &["10.0.0.7"], false).unwrap();
        assert_eq!(alone.addresses, at(&["127.0.1.1"]));
    }

    #[test]
    fn localhost_and_a_loopback_address_stay_there_with_a_warning_where_a_peer_is_on_another_machine(
    ) {
        for (host, found) in
            [("localhost", &["::1", "127.0.0.1"][..]), ("127.0.0.9", &["127.0.0.9"])]
        {
            let warned = choice(host, found, &["10.0.0.7"], true).unwrap();
            assert_eq!(warned.addresses, at(found));
            assert!(
                said(
                    &warned,
                    NoticeLevel::Warning,
                    &[host, "reachable only from this machine", "process two"]
                ),
                "{warned:?}"
            );
            let plain = choice(host, found, &["10.0.0.7"], false).unwrap();
            assert_eq!(plain.addresses, at(found));
            assert!(!said(&plain, NoticeLevel::Warning, &[]), "{plain:?}");
        }
    }

    #[test]
    fn an_address_of_this_machine_is_listened_at_alone_and_without_a_word() {
        for host in ["10.0.0.7", "0.0.0.0"] {
            assert_eq!(
                choice(host, &[host], &["10.0.0.7"], true),
                Ok(Choice { addresses: at(&[host]), line: None })
            );
        }
    }

    #[test]
    fn a_name_without_an_address_is_an_error_only_where_all_peers_are_on_this_machine() {
        let error = choice("us", &[], &["10.0.0.7"], false).unwrap_err();
        assert_eq!(error, "cannot listen: the host \"us\" has no address: no such name");
        let choice = choice("us", &[], &["10.0.0.7"], true).unwrap();
        assert_eq!(choice.addresses, at(&["::"]));
        assert!(
            said(&choice, NoticeLevel::Warning, &["\"us\" cannot be resolved", "all interfaces"]),
            "{choice:?}"
        );
    }

    #[test]
    fn who_is_told_where_to_listen_does_so_and_nowhere_else() {
        let told = |listen_on: &[(&str, u16)]| {
            let listen_on: Vec<_> =
                listen_on.iter().map(|(host, port)| (host.to_string(), *port)).collect();
            let choice = choose("us", 5, &listen_on, &[]).map_err(|error| error.to_string())?;
            Ok::<_, String>(
                choice.0.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
            )
        };
        assert_eq!(
            told(&[("127.0.0.1", 5), ("127.0.0.2", 6), ("127.0.0.1", 5)]).unwrap(),
            "127.0.0.1:5 127.0.0.2:6"
        );
        assert_eq!(told(&[("*", 5)]).unwrap(), "[::]:5");
        assert_eq!(
            told(&[("0.0.0.0", 5), ("127.0.0.1", 5), ("127.0.0.1", 6)]).unwrap(),
            "0.0.0.0:5 127.0.0.1:6"
        );
        assert_eq!(told(&[("0.0.0.0", 5), ("*", 5), ("127.0.0.1", 5)]).unwrap(), "[::]:5");
        // 192.0.2.0/24 is reserved for documentation: nobody has it.
        let foreign = told(&[("127.0.0.1", 5), ("192.0.2.1", 5)]).unwrap_err();
        assert!(
            foreign.contains("192.0.2.1:5: the address does not belong to this machine"),
            "{foreign}"
        );
        let nameless = told(&[("no-such-host.invalid", 5)]).unwrap_err();
        assert!(nameless.contains("\"no-such-host.invalid\" has no address"), "{nameless}");
    }

    #[test]
    fn an_ipv6_address_may_be_given_in_brackets() {
        assert_eq!(look_up("[::1]", 5), Ok(at(&["::1"])));
    }

    #[test]
    fn a_peer_is_on_another_machine_when_none_of_its_addresses_is_this_machines() {
        let peer = |host: &str| PeerAddress {
            id: ProcessId(2),
            host: host.into(),
            port: 5,
            name: "two".into(),
        };
        for (elsewhere, host) in [
            (true, "192.0.2.8"),
            (true, "[2001:db8::8]"),
            (true, "no-such-host.invalid"),
            (false, "127.0.0.9"),
            (false, "::ffff:127.0.0.9"),
            (false, "0.0.0.0"),
            (false, "localhost"),
            (false, "us"),
        ] {
            assert_eq!(find_elsewhere("us", &[&peer(host)]).is_some(), elsewhere, "{host}");
        }
        let found = find_elsewhere("us", &[&peer("localhost"), &peer("192.0.2.8")]);
        assert_eq!(found.as_deref(), Some("process two (192.0.2.8)"));
    }
}
