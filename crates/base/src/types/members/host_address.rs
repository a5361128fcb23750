//! What the text of a host means.
//!
//! The topology and the member table keep a host as it was written, because fingerprints and address
//! digests are hashes of that text, and all releases must agree on them. Code that dials, compares
//! or certifies a host parses it here.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::{fmt, io};

/// An IP address or a name. Different spellings of one address or name are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostAddress {
    /// An address, which may have been written in brackets or in a short form such as `127.1`.
    Ip(IpAddr),
    /// An IPv6 address and its zone, such as `fe80::1%eth0`.
    Scoped(Ipv6Addr, String),
    /// Any other text, in lower case.
    Name(String),
}

impl HostAddress {
    /// Does not check that a name is well formed.
    pub fn parse(text: &str) -> Self {
        let bare = text.trim_start_matches('[').trim_end_matches(']');
        if let Some(address) = bare.parse().ok().or_else(|| short_ipv4(text).map(IpAddr::V4)) {
            return Self::Ip(address);
        }
        match text.split_once('%').map(|(address, zone)| (address.parse(), zone)) {
            Some((Ok(address), zone)) if !zone.is_empty() => Self::Scoped(address, zone.to_owned()),
            _ => Self::Name(text.to_ascii_lowercase()),
        }
    }

    /// The address without its zone, or `None` for a name.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Ip(address) => Some(*address),
            Self::Scoped(address, _) => Some((*address).into()),
            Self::Name(_) => None,
        }
    }

    /// Whether only this machine can reach it.
    pub fn is_loopback(&self) -> bool {
        match self.ip() {
            Some(address) => address.to_canonical().is_loopback(),
            None => self.certificate_name() == "localhost",
        }
    }

    /// The host in a certificate, which can contain neither a zone nor a final dot.
    pub fn certificate_name(&self) -> String {
        match self {
            Self::Ip(address) => address.to_string(),
            Self::Scoped(address, _) => address.to_string(),
            Self::Name(name) => name.trim_end_matches('.').to_owned(),
        }
    }

    /// `HOST:PORT`, with an IPv6 address in brackets.
    pub fn with_port(&self, port: u16) -> String {
        match self.ip() {
            Some(IpAddr::V6(_)) => format!("[{self}]:{port}"),
            _ => format!("{self}:{port}"),
        }
    }

    /// At least one socket address. For a name or a zone, this blocks on the system's resolver.
    ///
    /// # Errors
    /// The resolver's.
    pub fn look_up(&self, port: u16) -> io::Result<Vec<SocketAddr>> {
        let addresses: Vec<_> = (self.to_string(), port).to_socket_addrs()?.collect();
        if addresses.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        }
        Ok(addresses)
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Scoped(address, zone) => write!(f, "{address}%{zone}"),
            Self::Name(name) => name.fmt(f),
        }
    }
}

/// Reads digits and dots as `getaddrinfo` does, for which 127.1 is 127.0.0.1. It takes a leading zero
/// for octal, which is rarely intended, so the result is `None` if that would make a difference.
fn short_ipv4(text: &str) -> Option<Ipv4Addr> {
    let number = |part: &str| {
        let number = part.parse::<u32>().ok().filter(|_| !part.starts_with('+'));
        number.filter(|number| *number < 8 || !part.starts_with('0'))
    };
    let numbers: Vec<u32> = text.split('.').map(number).collect::<Option<_>>()?;
    let (last, first) = numbers.split_last()?;
    // The last number fills all bytes that are left.
    let free_bits =
        32_u32.checked_sub(8 * u32::try_from(first.len()).ok()?).filter(|bits| *bits > 0)?;
    if u64::from(*last) >= 1 << free_bits || first.iter().any(|n| *n > 255) {
        return None;
    }
    let high = first.iter().fold(0_u64, |high, n| (high << 8) | u64::from(*n));
    Some(Ipv4Addr::from_bits(u32::try_from(high << free_bits).ok()? | last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_one_meaning() {
        for (text, certified, with_port, is_loopback) in [
            ("[fd09:2::2]", "fd09:2::2", "[fd09:2::2]:7", false),
            ("FD09:2:0::02", "fd09:2::2", "[fd09:2::2]:7", false),
            ("[::1]", "::1", "[::1]:7", true),
            ("fe80::1%Eth0", "fe80::1", "[fe80::1%Eth0]:7", false),
            ("[10.0.0.7]", "10.0.0.7", "10.0.0.7:7", false),
            ("127.1", "127.0.0.1", "127.0.0.1:7", true),
            ("DB.example.", "db.example", "db.example.:7", false),
            ("LocalHost", "localhost", "localhost:7", true),
        ] {
            let host = HostAddress::parse(text);
            assert_eq!(
                (&*host.certificate_name(), &*host.with_port(7), host.is_loopback()),
                (certified, with_port, is_loopback)
            );
            if matches!(host, HostAddress::Ip(_)) {
                assert_eq!(host.look_up(7).unwrap(), [with_port.parse().unwrap()]);
            }
        }
    }
}
