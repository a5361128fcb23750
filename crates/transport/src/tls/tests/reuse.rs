//! A verification is reused only for the same CAs and role, and never past a reload or an expiry.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::server::danger::ClientCertVerifier as _;

use super::*;
use crate::tls::verifier::ChainVerifier;

const CLUSTER_CA: &str = "cluster.crt";

fn in_cluster(own: &Authority, other: &Authority) -> (Tls, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let (files, bundle) = (files(directory.path()), directory.path().join(CLUSTER_CA));
    write(directory.path(), &own.pem(), &own.issue(&["p1"]));
    fs::write(&bundle, other.pem()).unwrap();
    (Tls::load_for_cluster(files, Some(bundle), subject("p1"), Duration::ZERO).unwrap(), directory)
}

/// In the shard, and in the cluster.
fn is_trusted(peer: &PeerCertificate) -> [bool; 2] {
    let before = verifications();
    let checks = [peer.check_trust(), peer.check_cluster_trust()];
    assert_eq!(verifications(), before, "the event loop would verify a chain");
    checks.map(|it| it.is_ok())
}

#[test]
fn a_process_of_another_shard_is_verified_once_and_never_trusted_in_this_one() {
    let [east, west] = ["east", "west"].map(Authority::new);
    let [(ours, _our_files), (theirs, _files)] =
        [in_cluster(&east, &west), in_cluster(&west, &east)];
    for is_first in [true, false] {
        let before = verifications();
        for (client, is_in_shard) in [(&theirs, false), (&ours, true)] {
            let peers = handshake(client, &ours).unwrap();
            assert_eq!(peers.each_ref().map(is_trusted), [[is_in_shard, true]; 2]);
        }
        assert_eq!(verifications() > before, is_first);
    }
    let on_status_port = [theirs.connect("host"), ours.accept_status(true)];
    assert!(complete(on_status_port.map(Result::unwrap)).is_err());
}

#[test]
fn a_reload_applies_to_earlier_later_and_unfinished_handshakes() {
    let [east, west] = ["east", "west"].map(Authority::new);
    let [(ours, directory), (theirs, _files)] =
        [in_cluster(&east, &west), in_cluster(&west, &east)];
    let [_, earlier] = handshake(&theirs, &ours).unwrap();
    handshake(&ours, &theirs).unwrap();
    let unfinished = [theirs.connect("host"), ours.accept(true)].map(Result::unwrap);
    fs::write(directory.path().join(CLUSTER_CA), east.pem()).unwrap();
    ours.refresh();
    assert_eq!(is_trusted(&earlier), [false; 2]);
    assert_eq!(is_trusted(&complete(unfinished).unwrap()[1]), [false; 2]);
    assert!(handshake(&theirs, &ours).is_err() && handshake(&ours, &theirs).is_err());
}

#[test]
fn a_verification_holds_only_for_its_role() {
    let (ca, now) = (Authority::new("ca"), UnixTime::now());
    let (verifier, trust) = (ChainVerifier::new(ca.authorities(), None), ca.trust());
    for (usage, is_server) in [(ClientAuth, false), (ServerAuth, true)] {
        let chain = [ca.issue_with(&["p1"], |it| it.extended_key_usages = vec![usage]).der()];
        for _ in 0..2 {
            let (leaf, name) = (&chain[0], "p1".try_into().unwrap());
            assert_eq!(verifier.verify_client_cert(leaf, &[], now).is_ok(), !is_server);
            assert_eq!(verifier.verify_server_cert(leaf, &[], &name, &[], now).is_ok(), is_server);
            assert_eq!(is_trusted(&trust.judge(&chain, now).unwrap()), [is_server; 2]);
        }
    }
}

#[test]
fn a_verification_ends_with_the_validity_of_any_certificate_in_its_path() {
    for limited in 0..3 {
        let years = |level| if level == limited { (2099, 2100) } else { (1975, 4096) };
        let root = Authority::with_key("root", key(), years(0));
        let parameters = Authority::parameters("middle", years(1));
        let middle = Authority(CertifiedIssuer::signed_by(parameters, key(), &root.0).unwrap());
        let leaf = middle.issue_with(&["p1"], |it| set_validity(it, years(2)));
        let chain = [leaf.der(), middle.0.der().clone()];
        let (verifier, trust) = (ChainVerifier::new(root.authorities(), None), root.trust());
        let (first, last) = (YEAR_2100 - 365 * DAY_S, YEAR_2100);
        // The clock is also set back.
        for now in [first - 1, first, last, last + 1, last, first - 1] {
            let (is_valid, now) = ((first..=last).contains(&now), time(now));
            let verified = verifier.verify_client_cert(&chain[0], &chain[1..], now);
            assert_eq!(verified.is_ok(), is_valid, "{limited} at {now:?}");
            assert_eq!(is_trusted(&trust.judge(&chain, now).unwrap()), [is_valid; 2]);
            assert!(verifier.verify_client_cert(&chain[0], &[], now).is_err());
        }
    }
}
