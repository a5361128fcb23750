//! Commands over the status port, and who may give them.

use std::fs;

use harness::wait::eventually;

use super::openssl::{authority, issue, run, P256};
use super::running::client;
use super::{check, path, shard};
use crate::replicas::{self, Replica, Shard, PROCESSES};

/// The HTTP status of a harmless command to p1 with this certificate, or 000 if TLS has refused it.
fn post(shard: &Shard, scheme: &str, certificate: Option<&str>) -> String {
    let url = shard.page("p1").replace("http", scheme);
    let options =
        certificate.map(|it| format!("--cert {it}.pem --key {it}.key")).unwrap_or_default();
    let curl = "curl -s --noproxy '*' -X POST -o /dev/null -w '%{http_code}' --cacert ca.pem";
    client(shard, &format!("{curl} {options} {url}drain/cancel")).1
}

#[test]
fn only_a_listed_operator_gives_commands_whatever_the_status_port_speaks() {
    replicas::be_one_if_told();
    for (mode, anonymous, plaintext) in
        [("off", "000", "405"), ("on", "405", "400"), ("mutual", "000", "400")]
    {
        let shard = shard(&format!("    status: {mode}\n    operators: [ops, p2]\n"));
        shard.once(0, &["certs", "--operator", "former"], &["operator-ops.pem"]);
        let _running = shard.create();
        shard.until(0, &["status", "--operator", "ops"], &[]);
        assert_eq!(post(&shard, "https", Some("operator-ops")), "200", "{mode}");
        for other in ["operator-former", "p2", "client"] {
            assert_eq!(post(&shard, "https", Some(other)), "405", "{mode}: {other}");
        }
        assert_eq!(
            [post(&shard, "https", None), post(&shard, "http", None)],
            [anonymous, plaintext]
        );
        shard.once(1, &["transfer", "--to", "p1", "--operator", "former"], &["raft.tls.operators"]);
    }
}

#[test]
fn the_cause_of_a_refused_certificate_is_named_and_logged_once() {
    replicas::be_one_if_told();
    let shard = shard("    status: mutual\n    operators: ops\n");
    authority(&shard, "ca");
    authority(&shard, "other");
    for name in PROCESSES {
        issue(&shard, (name, "ca"), P256, &format!("subjectAltName=DNS:{name},IP:{}", shard.host));
    }
    let log = shard.path("log");
    let mut p1 = shard.replica("p1", &shard.file());
    let _p1 = Replica::spawn(p1.env("RUST_LOG", "warn").stderr(fs::File::create(&log).unwrap()));
    let logged = |part: &str| {
        let text = fs::read_to_string(&log).unwrap();
        let is_cause = |line: &&str| line.contains("status port") && line.contains(part);
        (text.lines().filter(is_cause).count() == 1).then_some(()).ok_or(text)
    };
    let (operator, name) = ("operator-ops", "subjectAltName=URI:urn:mako-raft:operator:ops");
    let status = ["status", "--operator", "ops"];

    issue(&shard, (operator, "ca"), P256, &format!("{name} extendedKeyUsage=serverAuth"));
    for _ in 0..3 {
        shard.until(
            1,
            &status,
            &["operator-ops.pem has the wrong extended key usage", "clientAuth"],
        );
    }
    logged("clientAuth").unwrap();

    issue(&shard, (operator, "other"), P256, name);
    shard.until(1, &status, &["does not trust the CA of our certificate"]);
    logged("was not issued by a CA").unwrap();

    let sign = "openssl x509 -req -CA ca.pem -CAkey ca.key -extfile extensions -days 0";
    run(&shard, &format!("{sign} -in {operator}.csr -out {operator}.pem"));
    shard.until(1, &status, &["operator-ops.pem expired on"]);
    eventually(|| {
        post(&shard, "https", Some(operator));
        logged("expired on")
    });
}

#[test]
fn without_the_setting_an_operators_certificate_opens_nothing() {
    replicas::be_one_if_told();
    let shard = shard("    status: mutual\n");
    shard.once(0, &["certs", "--operator", "ops"], &[]);
    let _running = shard.create();
    shard.until(0, &["status"], &[]);
    assert_eq!(post(&shard, "https", Some("operator-ops")), "405");
    for extension in ["pem", "key"] {
        let [from, to] =
            ["operator-ops", "p2"].map(|it| path(&shard, &format!("{it}.{extension}")));
        fs::copy(from, to).unwrap();
    }
    assert!(check(&shard, &["-P", "p2"]).is_err());
}

#[test]
fn a_single_shard_is_operated_and_backed_up_without_control_sockets() {
    replicas::be_one_if_told();
    let shard = shard("    operators: ops\n  control_socket: off\n");
    shard.once(0, &["certs"], &[]);
    let _running = PROCESSES.map(|process| shard.start(process));
    shard.until(0, &["--operator", "ops", "init"], &["Created the shard."]);
    shard.until(0, &["status"], &["Last backup: none"]);
    shard.once(0, &["--operator", "ops", "transfer", "--to", "p1"], &["p1 is now the leader"]);
    shard.once(2, &["--operator", "ops", "drain"], &["-P"]);
    shard.once(1, &["--operator", "nobody", "snapshot"], &["operator-nobody.pem"]);
    let file = path(&shard, "backup").display().to_string();
    shard.once(0, &["--operator", "ops", "backup", "-o", &file], &["Wrote a backup"]);
    assert!(shard.command(&["log", "verify", &file]).status.success());
    shard.until(0, &["status"], &[" ago."]);
}

#[test]
fn an_operator_for_backups_keeps_an_archive_and_gives_no_other_command() {
    replicas::be_one_if_told();
    let shard = shard("    operators: ops\n    backup_operators: vault\n  control_socket: off\n");
    shard.once(0, &["certs"], &["operator-vault.pem"]);
    assert!(check(&shard, &[]).unwrap().contains("operators for backups only: vault"));
    let _running = PROCESSES.map(|process| shard.start(process));
    shard.until(0, &["--operator", "ops", "init"], &["Created the shard."]);
    let _archiver = crate::archive::start_archiver(&shard, &["--operator", "vault"]);
    shard.until(0, &["--operator", "vault", "status"], &[" ago."]);
    shard.once(0, &["--operator", "vault", "backup", "-o", &shard.argument("backup")], &[]);
    for command in ["member remove p2", "transfer --to p1", "drain -P p1", "snapshot", "check"] {
        let words: Vec<_> = command.split(' ').chain(["--operator", "vault"]).collect();
        shard.once(1, &words, &["may only read the status and take backups"]);
    }
}

#[test]
fn an_archiver_continues_after_the_ca_has_been_replaced() {
    replicas::be_one_if_told();
    let shard = shard("    backup_operators: vault\n");
    shard.once(0, &["certs"], &["operator-vault.pem"]);
    let _running = shard.create();
    let _archiver = crate::archive::start_archiver(&shard, &["--operator", "vault"]);
    shard.once(0, &["certs", "--out", &shard.argument("new")], &[]);
    run(&shard, "mv ../new/* .");
    shard.until(0, &["--operator", "vault", "status"], &[]);
    crate::archive::await_present(&shard);
}
