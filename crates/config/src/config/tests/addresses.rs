//! Hosts that can be written in several ways.

use super::{Files, SHARD};
use crate::config::members::parse_address;
use crate::config::topology::Topology;
use crate::types::members::MemberChange;

fn with_unusual_hosts() -> Topology {
    let text = SHARD.replace("10.0.0.1", "\"[fd09:2::2]\"").replace("10.0.0.2", "FD09:2:0::3");
    Files::with(&text).load(&[]).unwrap().topology
}

/// Peers and data directories are refused if it differs. The number is from `config check` of 0.2.0.
#[test]
fn the_fingerprint_is_that_of_earlier_releases() {
    assert_eq!(with_unusual_hosts().greeted_fingerprint(), 0x4bdc_9f66_d8df_4eef);
}

#[test]
fn a_membership_change_recognises_an_address_in_another_spelling() {
    let table = with_unusual_hosts().member_table();
    let address = parse_address("[fd09:2::2]:7101").unwrap();
    assert!(MemberChange::Update("p1".into(), address.clone()).is_done(&table));
    let error = MemberChange::Add("p3".into(), address).apply(&table).unwrap_err();
    assert_eq!(error, "[fd09:2::2]:7101 is the address of p1");
}

#[test]
fn two_processes_cannot_share_an_address_by_spelling_it_differently() {
    let load = |first: &str, second: &str| {
        let sites = "site: {server: [[a:1, b:1]]}\nprocess: {a: localhost, b: p1}";
        Files::with(&format!("{sites}\nhost: {{localhost: {first:?}, p1: {second:?}}}")).load(&[])
    };
    for (first, second) in [("[fd09::2]", "FD09:0::2"), ("10.7", "::ffff:10.0.0.7")] {
        assert!(load(first, second).unwrap_err().contains("the address of another site"));
    }
    assert!(load("fd09::2", "fd09::2").unwrap_err().contains("[fd09::2]:1 is the address"));
    load("127.0.0.1", "[::1]").unwrap();
}
