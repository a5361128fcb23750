//! Certificates as people have them, and the messages for those that cannot work.

use std::fs;

use harness::library::with_library;

use super::openssl::{authority, issue, run, P256};
use super::{check, path, shard};
use crate::replicas::Shard;

const P1: (&str, &str) = ("p1", "ca");
const SAN: &str = "subjectAltName=DNS:p1";

fn shard_with_p1() -> Shard {
    let shard = shard("");
    authority(&shard, "ca");
    issue(&shard, P1, P256, SAN);
    run(&shard, "mkdir good; cp ca.pem p1.pem p1.key good");
    shard
}

#[track_caller]
fn assert_valid(shard: &Shard, case: &str) {
    let text = check(shard, &["-P", "p1"]).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert!(text.contains("p1: its certificate is valid for another"), "{case}: {text}");
}

#[track_caller]
fn assert_refused(shard: &Shard, file: &str, cause: &str) {
    let error = check(shard, &["-P", "p1"]).expect_err(cause);
    let file = format!("{}: ", path(shard, file).display());
    assert!(error.contains(&file) && error.contains(cause), "{cause}: {error}");
    run(shard, "rm -rf ca.pem p1.pem p1.key; cp good/* .");
}

#[test]
fn keys_of_every_common_type_and_format_work() {
    let shard = shard_with_p1();
    for key in [
        "genrsa -traditional -out $key 2048",
        "genpkey -algorithm RSA -out $key",
        "ecparam -genkey -name prime256v1 -out $key",
        "ecparam -genkey -name secp384r1 -noout -out $key",
        "genpkey -algorithm ED25519 -out $key",
    ] {
        issue(&shard, P1, key, SAN);
        assert_valid(&shard, key);
    }
}

#[test]
fn an_ec_key_needs_no_public_part_but_must_match() {
    let shard = shard_with_p1();
    for curve in ["secp384r1", "prime256v1"] {
        issue(&shard, P1, &format!("ecparam -genkey -name {curve} -out $key"), SAN);
        run(&shard, "mv p1.key whole; cat ca.pem p1.pem > chain; mv chain p1.pem");
        for form in [
            "-no_public",
            "-no_public | openssl pkcs8 -topk8 -nocrypt",
            "-conv_form compressed",
            "-param_enc explicit",
        ] {
            run(&shard, &format!("openssl ec -in whole {form} > p1.key"));
            assert_valid(&shard, form);
        }
    }
    run(&shard, "openssl ec -in good/p1.key -no_public -out p1.key");
    assert_refused(&shard, "p1.key", "does not match the certificate in");
    issue(&shard, P1, "ec -in good/p1.key -conv_form compressed -out $key", SAN);
    assert_refused(&shard, "p1.pem", "ECDSA with a compressed point");
}

#[test]
fn a_certificate_for_a_host_is_refused_with_the_real_cause() {
    let shard = shard_with_p1();
    for (host, extensions, cause) in [
        ("kv-1.raft", "*.raft", "a wildcard is valid only before at least two labels"),
        ("kv-1.raft.ns.svc", "*.ns.svc", "exactly one whole label"),
        ("kv-1.raft.svc", "kv-*.raft.svc", "exactly one whole label"),
        ("kv", "kv certificatePolicies=critical,1.2.3.4", "extension, certificatePolicies"),
        ("kv", "kv 1.2.3.4=critical,ASN1:NULL", "critical extension, OID 1.2.3.4"),
    ] {
        run(&shard, &format!("sed -i 's/^  p1: .*/  p1: {host}/' ../shard.yml"));
        issue(&shard, P1, P256, &format!("subjectAltName=DNS:{extensions}"));
        assert_refused(&shard, "p1.pem", cause);
    }
}

#[test]
fn a_fault_of_the_issuer_is_named() {
    let shard = shard_with_p1();
    for (key, extensions, cause) in [
        (P256, "TRUE nameConstraints=permitted;URI:example.com", "has a URI name constraint"),
        (P256, "TRUE nameConstraints=permitted;dirName:n [n] CN=p1", "a dirName name constraint"),
        (P256, "TRUE nameConstraints=permitted;DNS:p2", "do not allow; its names are DNS:p1"),
        (P256, "TRUE inhibitAnyPolicy=critical,0", "with an unsupported critical extension, inh"),
        (P256, "FALSE", "lacks basicConstraints CA:TRUE"),
        ("genrsa -out $key 1024", "TRUE", "whose key is not supported: RSA with 1024 bits"),
        ("ecparam -genkey -name secp521r1 -out $key", "TRUE", "a curve other than P-256"),
    ] {
        issue(&shard, ("middle", "ca"), key, &format!("basicConstraints=CA:{extensions}"));
        issue(&shard, ("p1", "middle"), P256, &format!("{SAN},URI:spiffe://example.com/p1"));
        run(&shard, "cat middle.pem >> p1.pem");
        assert_refused(&shard, "p1.pem", cause);
    }
}

#[test]
fn chains_bundles_and_edited_files_work() {
    let shard = shard_with_p1();
    authority(&shard, "unrelated");
    issue(&shard, ("middle", "ca"), P256, "basicConstraints=critical,CA:TRUE keyUsage=keyCertSign");
    let usage = "keyUsage=digitalSignature,keyEncipherment extendedKeyUsage=serverAuth,clientAuth";
    issue(&shard, ("p1", "middle"), P256, &format!("{SAN} {usage}"));
    run(&shard, "cp p1.pem leaf; cat unrelated.pem good/ca.pem > ca.pem");
    for script in [
        "cat leaf middle.pem > p1.pem",
        "cat good/ca.pem middle.pem leaf > p1.pem",
        "cat p1.key leaf middle.pem > p1.pem; cp p1.pem p1.key",
        "printf %s \"$(cat leaf)\" | cat - middle.pem > p1.pem",
        "openssl x509 -text -in leaf | cat - middle.pem > p1.pem",
    ] {
        run(&shard, script);
        assert_valid(&shard, script);
    }
    let files = ["ca.pem", "p1.pem", "p1.key"].map(|name| path(&shard, name));
    let texts = files.each_ref().map(|file| fs::read_to_string(file).unwrap());
    let edits: [fn(&str) -> Vec<u8>; 5] = [
        |text| text.replace('\n', "\r\n").into(),
        |text| format!("\u{feff}{}", text.trim_end()).into(),
        |text| text.replace('\n', " \n    ").into(),
        |text| [b"Gr\xfc\xdfe\n", text.as_bytes()].concat(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    for (number, edit) in edits.iter().enumerate() {
        files.iter().zip(&texts).for_each(|(file, text)| fs::write(file, edit(text)).unwrap());
        assert_valid(&shard, &format!("edit {number}"));
    }
}

#[test]
fn a_certificate_that_peers_would_refuse_is_refused_with_its_file_and_the_cause() {
    let shard = shard_with_p1();
    for (extensions, cause) in [
        (String::new(), "no subject alternative name"),
        ("basicConstraints=CA:FALSE".into(), "no subject alternative name"),
        (
            "subjectAltName=DNS:elsewhere".into(),
            "it has DNS:elsewhere, and needs DNS:p1 or IP:127.",
        ),
        ("subjectAltName=DNS:p2".into(), "for a process other than p1"),
        (format!("{SAN} extendedKeyUsage=serverAuth"), "both serverAuth and clientAuth"),
        (format!("{SAN} extendedKeyUsage=clientAuth"), "both serverAuth and clientAuth"),
        (format!("{SAN} keyUsage=keyEncipherment"), "lacks digitalSignature"),
        (format!("{SAN} basicConstraints=CA:TRUE"), "is a CA certificate"),
    ] {
        issue(&shard, P1, P256, &extensions);
        assert_refused(&shard, "p1.pem", cause);
    }
    authority(&shard, "unrelated");
    issue(&shard, ("p1", "unrelated"), P256, SAN);
    assert_refused(&shard, "p1.pem", "not issued by a CA in raft.tls.ca");
    for bits in [1, 512] {
        issue(&shard, P1, P256, SAN);
        let sign = "openssl x509 -req -in p1.csr -CA ca.pem -CAkey ca.key -extfile extensions";
        run(&shard, &format!("{sign} -sha{bits} -out p1.pem"));
        assert_refused(&shard, "p1.pem", &format!("unsupported algorithm, ECDSA with SHA-{bits};"));
    }
}

#[test]
fn an_unusable_file_is_refused_with_its_name_and_the_cause() {
    let shard = shard_with_p1();
    let encrypt = "-in good/p1.key -aes128 -passout pass:secret -out p1.key";
    for (script, file, cause) in [
        (&*format!("openssl pkey {encrypt}"), "p1.key", "the key is encrypted"),
        (&format!("openssl ec {encrypt}"), "p1.key", "the key is encrypted"),
        ("cp ca.key p1.key", "p1.key", "does not match the certificate in"),
        ("openssl genrsa -out p1.key 1024", "p1.key", "RSA with 2048, 3072 or 4096 bits"),
        ("openssl ecparam -genkey -name secp521r1 -out p1.key", "p1.key", "P-256 or P-384"),
        ("cp p1.pem p1.key", "p1.key", "contains no private key"),
        ("cp p1.csr p1.pem", "p1.pem", "\"CERTIFICATE REQUEST\""),
        ("openssl x509 -in good/p1.pem -outform DER -out p1.pem", "p1.pem", "looks like DER"),
        ("head -n 3 good/p1.pem > p1.pem", "p1.pem", "damaged or cut off"),
        (": > ca.pem", "ca.pem", "is empty"),
        ("rm ca.pem", "ca.pem", "No such file"),
        ("rm ca.pem; mkfifo ca.pem", "ca.pem", "not a regular file"),
        ("truncate -s 10G ca.pem", "ca.pem", "larger than 4 MiB"),
    ] {
        run(&shard, script);
        assert_refused(&shard, file, cause);
    }
}

#[test]
fn the_check_covers_the_files_that_are_on_this_machine() {
    let shard = shard_with_p1();
    let text = check(&shard, &[]).unwrap();
    assert!(text.contains("p1: its certificate is valid"), "{text}");
    assert!(text.contains("p2: its TLS files are not here"), "{text}");
    assert!(check(&shard, &["-P", "p2"]).unwrap_err().contains("p2.pem: cannot be read"));

    // With one path for all processes, the certificate has to suit one of them.
    let settings = fs::read_to_string(shard.file()).unwrap();
    fs::write(shard.file(), settings.replace("{process}", "p1")).unwrap();
    assert!(check(&shard, &[]).unwrap().contains("p1: its certificate is valid"));
    run(&shard, "rm p1.key");
    assert!(check(&shard, &[]).unwrap_err().contains("p1.key: cannot be read"));
}

#[test]
fn setup_fails_with_the_same_message() {
    with_library(|| {
        let shard = shard_with_p1();
        run(&shard, "cp ca.key p1.key");
        let error =
            mako_raft::helper::setup(&["", "-f", &shard.file(), "-P", "p1"].map(String::from));
        assert_eq!(format!("{}\n", error.unwrap_err()), check(&shard, &[]).unwrap_err());
    });
}

#[test]
fn a_shard_beyond_loopback_without_tls_gets_a_warning() {
    let shard = Shard::new();
    shard.set("durability: memory");
    assert!(!check(&shard, &[]).unwrap().contains("warning"));
    let settings = fs::read_to_string(shard.file()).unwrap();
    fs::write(shard.file(), settings.replace("p2: 127.", "p2: 10.")).unwrap();
    let text = check(&shard, &[]).unwrap();
    assert!(text.contains("warning: a replica would refuse to start: p2 is at 10."), "{text}");
    let settings = fs::read_to_string(shard.file()).unwrap();
    fs::write(shard.file(), settings.replace("raft: {", "raft: {tls: {mode: off}, ")).unwrap();
    let text = check(&shard, &[]).unwrap();
    assert!(text.contains("neither authenticated") && !text.contains("refuse"), "{text}");
}
