//! Which texts can be the host that peers dial. What can't is refused, since a peer that is never found looks like one that is
//! down.

use std::net::IpAddr;

use super::error::quoted;
use crate::types::members::HostAddress;

/// Stands for all interfaces in `raft.listen`.
pub const ALL_INTERFACES: &str = "*";

/// What is wrong with `text` as a host, and what would be right.
pub(super) fn check(text: &str) -> Result<(), (String, String)> {
    if is_host(text) {
        return Ok(());
    }
    let bare = bare(text);
    if bare != text && is_host(bare) {
        let found = format!("{}, which is not a plain host name or address", quoted(text));
        return Err((found, format!("only the host, here {bare}; ports belong in site.server")));
    }
    Err((
        format!("{}, which is not a valid host", quoted(text)),
        "an IPv4 or IPv6 address, or a name".to_owned(),
    ))
}

/// `text` without scheme, path, port and brackets.
fn bare(text: &str) -> &str {
    let text = text.split_once("://").map_or(text, |(_, rest)| rest);
    let text = text.split('/').next().unwrap_or_default();
    if let Some((address, _)) = text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        return address;
    }
    text.split_once(':').map_or(text, |(host, _)| host)
}

fn is_host(text: &str) -> bool {
    match HostAddress::parse(text) {
        HostAddress::Ip(address) => can_be_dialled(address),
        HostAddress::Scoped(..) => true,
        HostAddress::Name(name) => {
            let is_allowed =
                |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c) || !c.is_ascii();
            let is_numeric = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
            !is_numeric && name.chars().all(is_allowed)
        }
    }
}

fn can_be_dialled(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            let is_of_this_network = address.octets()[0] == 0 && !address.is_unspecified();
            !is_of_this_network && !address.is_multicast() && !address.is_broadcast()
        }
        IpAddr::V6(address) => !address.is_multicast(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_names_are_hosts_in_every_form_that_the_resolver_takes() {
        for host in [
            "10.0.0.7",
            "127.0.0.001",
            "127.1",
            "2130706433",
            "0.0.0.0",
            "::1",
            "[::1]",
            "2001:db8::7",
            "::ffff:10.0.0.7",
            "fe80::1%eth0",
            "localhost",
            "node-7.example.com",
            "node_7",
            "node.7",
            "7node",
            "rack7.",
            "münchen",
            "p1",
        ] {
            assert_eq!(check(host), Ok(()), "{host}");
        }
    }

    #[test]
    fn what_is_more_than_a_host_is_refused_with_the_host_in_it() {
        for (text, host) in [
            ("10.0.0.7:5000", "10.0.0.7"),
            ("node7:5000", "node7"),
            ("[::1]:5000", "::1"),
            ("http://10.0.0.7", "10.0.0.7"),
            ("tcp://node7:5000/path", "node7"),
            ("10.0.0.7/24", "10.0.0.7"),
            ("[fe80::1%eth0]", "fe80::1%eth0"),
        ] {
            let (found, expected) = check(text).expect_err(text);
            assert_eq!(found, format!("\"{text}\", which is not a plain host name or address"));
            assert_eq!(
                expected,
                format!("only the host, here {host}; ports belong in site.server")
            );
        }
    }

    #[test]
    fn an_impossible_address_is_refused() {
        for text in [
            "127.0.0.300",
            "10.0.0.0.7",
            "10..0.7",
            "1.2.3.",
            "010.0.0.1",
            "12",
            "0.0.0.7",
            "224.0.0.1",
            "255.255.255.255",
            "99999999999",
            "ff02::1",
            "fe80::zz",
            "1:2:3:4:5:6:7:8:9",
            "10.0.0.7,",
            "a b",
            "node7!",
            "http://",
            "%eth0",
        ] {
            assert!(check(text).is_err(), "{text}");
        }
    }
}
