//! Running replicas, with openssl and curl as their clients.

use std::process::{Command, Stdio};

use super::openssl::{authority, issue, run, P256};
use super::{path, shard};
use crate::replicas::{self, said, Shard, PROCESSES};

/// Whether it succeeded, and its output.
pub fn client(shard: &Shard, line: &str) -> (bool, String) {
    let mut command = Command::new("sh");
    command.args(["-c", line]).current_dir(path(shard, "")).stdin(Stdio::null());
    let output = command.output().unwrap();
    (output.status.success(), said(&output))
}

fn curl(shard: &Shard, options: &str, scheme: &str) -> (bool, String) {
    let url = shard.page("p1").replace("http", scheme);
    client(shard, &format!("curl --silent --show-error --noproxy '*' {options} {url}metrics"))
}

#[test]
fn replicas_and_s_client_work_with_the_certificates_of_openssl() {
    replicas::be_one_if_told();
    let shard = shard("    status: on\n");
    let page = shard.page("p1");
    let host = page.trim_start_matches("http://").split(':').next().unwrap();
    authority(&shard, "ca");
    let p384 = P256.replace("256", "384");
    let keys =
        ["genrsa -traditional -out $key 2048", &p384, "genpkey -algorithm ED25519 -out $key"];
    for (name, key) in PROCESSES.into_iter().zip(keys) {
        issue(&shard, (name, "ca"), key, &format!("subjectAltName=DNS:{name},IP:{host}"));
    }
    let _running = shard.create();
    shard.until(0, &["status", "--json"], &["\"encrypted\":true", "\"mode\":\"required\""]);

    // With -ign_eof it waits for the replica's verdict on its certificate.
    let connect =
        format!("echo hello | openssl s_client -ign_eof -connect {host}:22101 -CAfile ca.pem");
    let (_, text) = client(&shard, &format!("{connect} -cert p2.pem -key p2.key"));
    let is_verified = text.contains("Verify return code: 0 (ok)") && text.contains("TLSv1.3");
    assert!(is_verified && text.contains("mkraft") && !text.contains("alert"), "{text}");
    assert!(client(&shard, &connect).1.contains("certificate required"));
    assert!(client(&shard, &format!("{connect} -tls1_2")).1.contains("alert protocol version"));

    let (succeeds, text) = curl(&shard, "--cacert ca.pem", "https");
    assert!(succeeds && text.contains("mako_raft_peer_encrypted{to=\"p2\"} 1"), "{text}");
    assert!(text.contains("tls_certificate_expiry_timestamp_seconds{certificate=\"ca\"} "));
    for certificate in ["own", "ca"] {
        let [expiry, warning] = ["expiry", "warning"].map(|kind| {
            let name = format!("{kind}_timestamp_seconds{{certificate=\"{certificate}\"}} ");
            text.lines().find_map(|line| line.split_once(&name)?.1.parse::<u64>().ok()).unwrap()
        });
        assert_eq!(expiry - warning, 30 * 24 * 60 * 60);
    }
    assert_eq!(curl(&shard, "", "http").1, "this port requires HTTPS (raft.tls.status)\n");
}

#[test]
fn a_mutual_status_port_answers_only_clients_with_a_certificate() {
    replicas::be_one_if_told();
    let shard = shard("    status: mutual\n");
    shard.until(0, &["certs"], &[]);
    let _running = shard.create();
    // Without the control sockets, which the command would use if HTTPS failed.
    shard.until(0, &["status"], &[]);
    std::fs::remove_dir_all(shard.place.path().join("mako-raft")).unwrap();
    shard.until(0, &["status"], &["p2         follower"]);

    let (succeeds, text) =
        curl(&shard, "--cacert ca.pem --cert client.pem --key client.key", "https");
    assert!(succeeds && text.contains("mako_raft_tls_reloads_total 0"), "{text}");
    authority(&shard, "stranger");
    for options in ["--cacert ca.pem", "--cacert ca.pem --cert stranger.pem --key stranger.key"] {
        let (succeeds, text) = curl(&shard, options, "https");
        assert!(!succeeds && !text.contains("mako_raft"), "{options}: {text}");
    }
}

/// The addresses are IPv4, because a machine may have no IPv6, and has only one such loopback address.
#[test]
fn replicas_certificates_and_the_command_agree_on_an_address_in_any_spelling() {
    replicas::be_one_if_told();
    let shard = shard("    status: on\n  control_socket: off\n  bootstrap: auto\n");
    let page = shard.page("p1");
    let host = page.trim_start_matches("http://").split(':').next().unwrap();
    let number = host.parse::<std::net::Ipv4Addr>().unwrap().to_bits();
    let settings = std::fs::read_to_string(shard.file()).unwrap();
    let settings = settings.replace(&format!("p1: {host}"), &format!("p1: '[{host}]'"));
    let settings = settings.replace(&format!("p2: {host}"), &format!("p2: '{number}'"));
    std::fs::write(shard.file(), settings).unwrap();
    shard.once(0, &["certs"], &[]);
    run(&shard, &format!("openssl verify -CAfile ca.pem -verify_ip {host} p1.pem p2.pem"));

    for name in ["p1", "p2"] {
        issue(&shard, (name, "ca"), P256, &format!("subjectAltName=IP:{host}"));
    }
    let _running = crate::replicas::PROCESSES.map(|process| shard.start(process));
    shard.until(0, &["status"], &["p1         follower", "p2         follower"]);
}
