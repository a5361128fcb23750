use rcgen::SanType;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;

use super::*;
use crate::tls::identity::check_name;

const SHARD: [(&str, &str); 4] =
    [("localhost", "10.0.0.1"), ("p1", "db.example.com"), ("p2", "db.example.com"), ("p 3", "::1")];

/// The processes for which a certificate with these names is valid.
fn valid_for(names: &[&str], uri_of: Option<&str>) -> Vec<&'static str> {
    let uri = uri_of.map(|process| SanType::URI(Subject::uri(process).try_into().unwrap()));
    let issued = Authority::new("ca").issue_with(names, |it| it.subject_alt_names.extend(uri));
    let certificate = CertificateDer::from_pem_slice(issued.cert.as_bytes()).unwrap();
    let is_valid = |&(process, host): &(&str, &str)| {
        let others = SHARD.iter().filter(|it| it.0 != process).map(|it| it.0.to_owned()).collect();
        let subject = Subject { hosts: vec![host.to_owned()], others, ..subject(process) };
        check_name(&certificate, &subject).is_ok()
    };
    SHARD.into_iter().filter(is_valid).map(|(process, _)| process).collect()
}

#[test]
fn a_certificate_is_valid_for_the_processes_or_else_the_hosts_that_it_names() {
    let cases: [(&[&str], &[&str]); 10] = [
        (&["p1"], &["p1"]),
        (&["P1", "p2"], &["p1", "p2"]),
        (&["10.0.0.1"], &["localhost"]),
        (&["::1"], &["p 3"]),
        (&["db.example.com"], &["p1", "p2"]),
        (&["*.example.com"], &["p1", "p2"]),
        (&["p1", "db.example.com"], &["p1"]),
        (&["localhost", "db.example.com"], &["localhost", "p1", "p2"]),
        (&["p11", "p1.example.com", "10.0.0.2"], &[]),
        (&[], &[]),
    ];
    for (names, processes) in cases {
        assert_eq!(valid_for(names, None), processes, "{names:?}");
    }
}

#[test]
fn a_process_uri_overrides_all_other_names() {
    assert_eq!(valid_for(&["localhost", "p1", "db.example.com"], Some("p 3")), ["p 3"]);
    assert_eq!(valid_for(&["db.example.com"], Some("p4")), [""; 0]);
}

#[test]
fn a_certificate_that_also_passes_for_the_process_localhost_gets_a_warning() {
    let (ca, directory) = (Authority::new("ca"), tempfile::tempdir().unwrap());
    write(directory.path(), &ca.pem(), &ca.issue(&["p1", "localhost"]));
    let warnings = |other: &str| {
        let subject = Subject { others: vec![other.to_owned()], ..subject("p1") };
        Tls::load(files(directory.path()), subject).unwrap().status().warnings
    };
    assert!(warnings("localhost")[0].contains("DNS:localhost"));
    assert!(warnings("p0").is_empty());
}

#[test]
fn a_host_matches_however_it_is_written() {
    let issued = Authority::new("ca").issue(&["fd09:2::2", "10.0.0.7", "db.example"]);
    let certificate = CertificateDer::from_pem_slice(issued.cert.as_bytes()).unwrap();
    let check = |host: &str| {
        check_name(&certificate, &Subject { hosts: vec![host.to_owned()], ..subject("p1") })
    };
    for host in ["[fd09:2::2]", "FD09:2:0::2%eth0", "10.7", "[::ffff:10.0.0.7]", "DB.example."] {
        assert_eq!(check(host), Ok(()), "{host}");
    }
    assert!(check("[fd09:2::3]").unwrap_err().ends_with("needs DNS:p1 or IP:fd09:2::3"));
}

/// These certificates allow every usage and have a replica's DNS name, so only the URIs decide.
#[test]
fn no_certificate_is_valid_for_both_an_operator_and_a_replica() {
    let authority = super::Authority::new("ca");
    let trust = authority.trust();
    let (operator, process) = ("urn:mako-raft:operator:p1", "urn:mako-raft:process:p1");
    for (uris, is_operator, is_replica) in [
        (&[][..], false, true),
        (&[process], false, true),
        (&[operator], true, false),
        (&[operator, process], false, false),
    ] {
        let names = uris.iter().map(|&it| rcgen::SanType::URI(it.try_into().unwrap()));
        let issued = authority.issue_with(&["p1"], |it| it.subject_alt_names.extend(names));
        let peer = trust.judge(&[issued.der()], UnixTime::now()).unwrap();
        assert_eq!(peer.operator(&["p1".to_owned()]).is_some(), is_operator, "{uris:?}");
        let checks = [
            peer.check_trust(),
            peer.check_cluster_trust(),
            peer.check_name(&super::subject("p1")),
        ];
        assert_eq!(checks.map(|it| it.is_ok()), [is_replica; 3], "{uris:?}");
    }
}
