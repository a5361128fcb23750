//! `mako-raft certs`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::openssl::{authority, issue, run, P256};
use super::{check, path, shard};
use crate::replicas::{said, Shard};

#[test]
fn one_command_and_the_lines_that_it_prints_secure_a_shard() {
    let shard = Shard::new();
    let output = said(&shard.command(&["certs", "-f", &shard.file()]));
    let lines = output.split("\n\n").find(|block| block.starts_with("raft:")).expect(&output);
    let settings = fs::read_to_string(shard.file()).unwrap() + lines;
    fs::write(shard.file(), settings + "\n  durability: memory\n").unwrap();
    let text = check(&shard, &[]).unwrap();
    assert_eq!(text.matches("is valid for another 182").count(), 3, "{text}");
    assert!(text.contains("TLS between replicas: required") && !text.contains("warning"), "{text}");
    for name in ["ca", "localhost", "p1", "p2", "client"] {
        let mode = path(&shard, &format!("{name}.key")).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    run(&shard, "openssl verify -x509_strict -CAfile ca.pem localhost.pem p1.pem client.pem");

    // The processes share a host, and still none can pass for another.
    for other in ["localhost", "p2", "client"] {
        run(&shard, &format!("cp {other}.pem p1.pem; cp {other}.key p1.key"));
        assert!(check(&shard, &["-P", "p1"]).unwrap_err().contains("the certificate"), "{other}");
    }
}

#[test]
fn a_shard_that_has_tls_settings_is_not_told_to_change_them() {
    let shard = shard("");
    let out = path(&shard, "new").display().to_string();
    let output = said(&shard.command(&["certs", "-f", &shard.file(), "--out", &out]));
    assert!(output.contains("Give each machine") && !output.contains("raft:"), "{output}");
}

#[test]
fn a_second_run_changes_nothing_and_issues_only_what_is_missing() {
    let shard = shard("");
    shard.until(0, &["certs"], &["created"]);
    run(&shard, "rm p2.pem p2.key localhost.key; sha256sum *.pem *.key > sums");
    shard.until(0, &["certs"], &["kept", "created", "p2.key"]);
    run(&shard, "sha256sum -c sums; rm p1.pem");
    check(&shard, &["-P", "p2"]).unwrap();
    shard.until(1, &["certs"], &["p1.key exists without"]);
    run(&shard, "rm p1.key ca.key");
    shard.until(1, &["certs"], &["cannot read", "ca.key"]);
    authority(&shard, "ca");
    shard.until(1, &["certs"], &["not a CA made by this command"]);
    assert!(!path(&shard, "p1.key").exists());
}

#[test]
fn an_existing_certificate_that_a_replica_would_refuse_is_an_error() {
    let shard = shard("");
    shard.once(0, &["certs"], &[]);
    shard.once(0, &["certs", "--out", path(&shard, "other").to_str().unwrap()], &[]);
    run(&shard, "cp other/p1.pem .; : > client.pem; rm p1.key p2.*; sha256sum *.pem > sums");
    let problems = ["p1.pem: the certificate was not issued by", "client.pem: ", "created"];
    shard.once(1, &["certs"], &problems);
    run(&shard, "sha256sum -c sums; rm p1.pem client.*");
    shard.once(0, &["certs"], &[]);
    check(&shard, &[]).unwrap();
}

#[test]
fn an_existing_certificate_for_another_process_or_the_client_is_an_error() {
    let shard = shard("");
    shard.once(0, &["certs"], &[]);
    run(&shard, "cp p2.pem p1.pem; cp client.pem p2.pem");
    let other = "p1.pem: the certificate is for a process other than p1";
    shard.once(1, &["certs"], &[other, "p2.pem: the certificate has no subject alternative name"]);
}

#[test]
fn a_process_name_cannot_place_a_file_outside_the_directory() {
    let shard = shard("");
    let settings = fs::read_to_string(shard.file()).unwrap();
    fs::write(shard.file(), settings.replace(" p2", " ../p2")).unwrap();
    shard.until(1, &["certs"], &["\"../p2\" cannot be the name"]);
    assert_eq!(fs::read_dir(path(&shard, "")).unwrap().count(), 0);
}

/// Runs the shell blocks of a section of the manual. After each, the files must be valid, and work
/// together with those of a replica that is still one step behind.
fn follow_the_manual(shard: &Shard, heading: &str) {
    let manual = include_str!("../../../../docs/security.md");
    let section = manual.split("\n### ").find(|it| it.starts_with(heading)).unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_mako-raft")).parent().unwrap();
    for block in section.split("```sh\n").skip(1) {
        let step = block.split_once("```").unwrap().0;
        run(
            shard,
            &format!("cd ..; rm -rf behind; cp -r certs behind; PATH={programs:?}:$PATH; {step}"),
        );
        assert_eq!(check(shard, &[]).unwrap().matches("is valid for").count(), 3, "{step}");
        run(shard, "openssl verify -CAfile ../behind/ca.pem p1.pem client.pem");
        run(shard, "openssl verify -CAfile ca.pem ../behind/p1.pem ../behind/client.pem");
    }
}

#[test]
fn a_certificate_can_be_renewed_after_each_replacement_of_the_ca() {
    let shard = shard("");
    shard.once(0, &["certs"], &[]);
    for _ in 0..2 {
        run(&shard, "cp p1.pem ../revoked.pem; cp ca.key ../revoked.key");
        follow_the_manual(&shard, "Replace the CA");
        run(&shard, "! openssl verify -CAfile ca.pem ../revoked.pem");
        let before = fs::read(path(&shard, "p1.pem")).unwrap();
        follow_the_manual(&shard, "Renew a certificate");
        assert_ne!(fs::read(path(&shard, "p1.pem")).unwrap(), before);
    }
    run(&shard, "cp ../revoked.key ca.key; rm p1.pem p1.key");
    shard.once(1, &["certs"], &["ca.key is not the key of a CA in"]);
}

/// Writes the files of two shards of a cluster into one directory, and returns their paths.
fn two_shards(shard: &Shard) -> [String; 2] {
    let (text, place) = (fs::read_to_string(shard.file()).unwrap(), shard.place.path());
    fs::write(place.join("cluster.yml"), "cluster: {name: bank, shards: [a.yml, b.yml]}").unwrap();
    [("a.yml", ":22"), ("b.yml", ":23")].map(|(name, port)| {
        let text = text.replace(":22", port) + "raft: {cluster: cluster.yml}\n";
        fs::write(place.join(name), text).unwrap();
        place.join(name).display().to_string()
    })
}

#[test]
fn two_shards_with_their_files_in_one_directory_never_share_a_ca() {
    let shard = Shard::new();
    let [a, b] = two_shards(&shard);
    for _ in 0..2 {
        for file in [&a, &b] {
            let output = shard.command(&["certs", "-f", file]);
            assert!(output.status.success(), "{output:?}");
        }
    }
    run(&shard, "openssl verify -CAfile ../certs-b/ca.pem ../certs-b/p1.pem");
    run(&shard, "! openssl verify -CAfile ca.pem ../certs-b/p1.pem");
    let output = shard.command(&["certs", "-f", &b, "--out", path(&shard, "").to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    assert!(said(&output).contains("has the certificates of another shard"), "{output:?}");
}

/// Creates the certificates of two shards, and adds the printed settings. Returns the files of the
/// shards and of the cluster.
fn secure_cluster(shard: &Shard, options: &[&str]) -> ([String; 2], String) {
    let files = two_shards(shard);
    let cluster = shard.place.path().join("cluster.yml").display().to_string();
    let output = said(&shard.command(&[&["certs", "-f", &cluster], options].concat()));
    let blocks: Vec<_> = output.split("\n\n").filter(|it| it.starts_with("raft:")).collect();
    assert_eq!(blocks.len(), 2, "{output}");
    for (file, block) in files.iter().zip(blocks) {
        let text = fs::read_to_string(file).unwrap();
        let settings = format!("{block}\n  cluster: cluster.yml");
        fs::write(file, text.replace("raft: {cluster: cluster.yml}", &settings)).unwrap();
    }
    (files, cluster)
}

#[test]
fn the_cluster_file_gives_each_shard_a_ca_and_settings_that_work() {
    let shard = Shard::new();
    let (files, cluster) = secure_cluster(&shard, &[]);
    for file in files.iter().chain([&cluster]) {
        let checked = shard.command(&["config", "check", file]);
        assert!(checked.status.success(), "{checked:?}");
    }
    run(&shard, "openssl verify -CAfile cluster-ca.pem shard0/p1.pem shard1/p1.pem");
    run(&shard, "! openssl verify -CAfile shard0/ca.pem shard1/p1.pem");
    let again = shard.command(&["certs", "-f", &cluster]);
    assert!(again.status.success() && !said(&again).contains("created"), "{again:?}");
}

#[test]
fn the_file_of_one_shard_renews_a_certificate_that_was_made_for_its_cluster() {
    for (place, has_paths_of_replicas) in [("", true), ("", false), ("elsewhere", true)] {
        let shard = Shard::new();
        let ([_, file], cluster) =
            secure_cluster(&shard, &["--out", path(&shard, place).to_str().unwrap()]);
        if !has_paths_of_replicas {
            run(&shard, "sed -i s,/certs/,/absent/, ../b.yml");
        }
        let renew = || shard.command(&["certs", "-f", &file]);
        assert!(said(&renew()).contains("Nothing was renewed in"));
        run(&shard, &format!("rm ./{place}/shard1/p1.*"));
        let output = renew();
        assert!(
            output.status.success() && said(&output).matches("created").count() == 1,
            "{output:?}"
        );
        run(&shard, &format!("cd ./{place}; openssl verify -CAfile cluster-ca.pem shard1/p1.pem"));
        assert_eq!(shard.command(&["certs", "-f", &cluster]).status.success(), place.is_empty());
        run(&shard, "test $(find .. -name ca.key | wc -l) = 2");
    }
}

#[test]
fn a_shard_whose_ca_is_not_found_gets_no_second_one() {
    let shard = shard("");
    authority(&shard, "company");
    run(&shard, "sed -i s,/ca.pem,/company.pem, ../shard.yml");
    shard.once(1, &["certs"], &["company.pem, which is not in", "--out"]);
    assert!(!path(&shard, "ca.key").exists());
}

#[test]
fn the_p384_keys_of_earlier_releases_work_and_are_replaced_by_p256_keys() {
    let shard = shard("");
    let has_curve = |name: &str, curve: &str| {
        run(&shard, &format!("openssl x509 -in {name}.pem -noout -text | grep 'CURVE: {curve}'"));
    };
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    fs::write(path(&shard, "ca.key"), key.serialize_pem()).unwrap();
    let name = u64::from_le_bytes(*key.public_key_raw().last_chunk().unwrap());
    run(&shard, &format!("openssl req -x509 -sha384 -key ca.key -subj '/CN=mako-raft CA {name:016x}' -out ca.pem \
             -addext subjectKeyIdentifier=none -addext authorityKeyIdentifier=none"));
    issue(&shard, ("p1", "ca"), &P256.replace("256", "384"), "subjectAltName=DNS:p1");
    shard.once(0, &["certs"], &["kept", "created"]);
    check(&shard, &[]).unwrap();
    has_curve("p1", "P-384");
    follow_the_manual(&shard, "Renew a certificate");
    has_curve("p1", "P-256");
    follow_the_manual(&shard, "Replace the CA");
    has_curve("ca", "P-256");
}
