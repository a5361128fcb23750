//! What a start and a change of members may do without certificates.
//!
//! These checks only report a mistake early. The transport checks each connection.

use crate::config::cluster::ClusterFile;
use crate::config::Configuration;
use crate::transport::{find_remote, LOOPBACK_ONLY};
use crate::types::members::MemberChange;
use crate::types::tls::TlsMode;

/// Fails if a replica with this configuration may use only loopback, and is known to need more.
///
/// # Errors
/// The address, and the remedy.
pub fn check_start(configuration: &Configuration) -> Result<(), String> {
    let Configuration { settings, topology, .. } = configuration;
    if !settings.tls.is_local_only() {
        return Ok(());
    }
    let members = topology.processes.iter();
    let mut hosts: Vec<_> =
        members.map(|member| (format!("{} is at", member.name), member.host.clone())).collect();
    // The start reports a broken cluster file later.
    if let Ok(Some((file, place))) = ClusterFile::of(configuration) {
        let shards = file.shards.iter().enumerate();
        for (number, shard) in shards.filter(|(number, _)| *number != usize::from(place.shard)) {
            for voter in shard.voters() {
                hosts.push((format!("{} of shard {number} is at", voter.name), voter.host));
            }
        }
    }
    for (host, _) in &settings.listen {
        if host == "*" {
            return Err(format!("raft.listen names all interfaces, but {LOOPBACK_ONLY}"));
        }
        hosts.push(("raft.listen names".to_owned(), host.clone()));
    }
    check_hosts(&hosts)
}

/// Fails if this replica could not talk to the member after the change.
pub(super) fn check_change(
    configuration: &Configuration,
    change: &MemberChange,
) -> Result<(), String> {
    match change {
        MemberChange::Add(name, address) | MemberChange::Update(name, address)
            if configuration.settings.tls.is_local_only() =>
        {
            check_hosts(&[(format!("{name} would be at"), address.host.clone())])
        }
        _ => Ok(()),
    }
}

/// Each host comes with the words that introduce it in a refusal.
fn check_hosts(hosts: &[(String, String)]) -> Result<(), String> {
    let names: Vec<&str> = hosts.iter().map(|(_, host)| host.as_str()).collect();
    let Some((position, address)) = find_remote(&names) else { return Ok(()) };
    let ((subject, host), address) = (&hosts[position], address.to_string());
    let place = if *host == address { address } else { format!("{host} ({address})") };
    Err(format!("{subject} {place}, but {LOOPBACK_ONLY}"))
}

/// A warning if other machines can connect as a replica without a certificate.
pub fn warning(configuration: &Configuration) -> Option<&'static str> {
    let processes = &configuration.topology.processes;
    let is_exposed =
        processes.len() > 1 && !processes.iter().all(|member| member.host_address().is_loopback());
    match configuration.settings.tls.mode {
        TlsMode::Off if is_exposed => Some(
            "raft.tls.mode is off, so replication is neither authenticated nor encrypted: anyone \
             who can reach this port can act as a replica. See docs/security.md to set up TLS",
        ),
        TlsMode::Optional => Some(
            "raft.tls.mode is optional, so peers without a certificate are still accepted; set it \
             to required when all replicas have TLS",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::members::parse_address;
    use crate::config::Builder;

    fn local() -> Builder {
        Builder::new("a").member("a", "127.0.0.1:1").member("b", "localhost:2")
    }

    #[test]
    fn an_address_elsewhere_needs_certificates_or_an_explicit_choice() {
        let check = |builder: Builder| check_start(&builder.build().unwrap());
        assert_eq!(check(local().set("listen", "[::1]")), Ok(()));
        for (builder, cause) in [
            (local().member("c", "192.0.2.1:3"), "c is at 192.0.2.1, but"),
            (local().set("listen", "*"), "raft.listen names all interfaces, but"),
            (local().set("listen", "0.0.0.0"), "raft.listen names 0.0.0.0, but"),
        ] {
            let error = check(builder.clone()).unwrap_err();
            assert!(error.starts_with(cause) && error.contains("raft.tls.mode: off"), "{error}");
            assert_eq!(check(builder.clone().set("tls.mode", "off")), Ok(()));
            assert_eq!(check(builder.tls("/ca", "/cert", "/key")), Ok(()));
        }
    }

    #[test]
    fn a_member_is_added_or_moved_elsewhere_only_after_that_choice() {
        let (strict, off) = (local().build().unwrap(), local().set("tls.mode", "off").build());
        let off = off.unwrap();
        for change in [MemberChange::Add, MemberChange::Update] {
            let to = |address| change("b".into(), parse_address(address).unwrap());
            assert!(check_change(&strict, &to("192.0.2.1:3")).is_err());
            assert_eq!(check_change(&strict, &to("127.0.0.2:3")), Ok(()));
            assert_eq!(check_change(&off, &to("192.0.2.1:3")), Ok(()));
        }
    }
}
