//! Makes certificates with the openssl command, in the shard's directory `certs`.

use std::process::Command;

use super::path;
use crate::replicas::{said, Shard};

pub const P256: &str = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $key";

/// Runs a shell script.
#[track_caller]
pub fn run(shard: &Shard, script: &str) {
    let output = Command::new("sh").args(["-ec", script]).current_dir(path(shard, "")).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{script}: {}", said(&output));
}

/// Creates `NAME.pem` and `NAME.key`.
pub fn authority(shard: &Shard, name: &str) {
    let request = format!("req -x509 -key $key -subj /CN={name} -days 900 -out {name}.pem");
    run(shard, &format!("key={name}.key; openssl {P256}; openssl {request}"));
}

/// Creates `NAME.key` with the openssl arguments in `key`, and `NAME.pem` with these extensions.
pub fn issue(shard: &Shard, (name, issuer): (&str, &str), key: &str, extensions: &str) {
    std::fs::write(path(shard, "extensions"), extensions.replace(' ', "\n")).unwrap();
    let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
    let script = format!(
        "key={name}.key; openssl {key}; openssl req -new -key $key -subj /CN={name} -out {name}.csr
         openssl x509 -req -in {name}.csr -CA {issuer}.pem -CAkey {issuer}.key -CAcreateserial \
         -days 300 {extensions} -out {name}.pem"
    );
    run(shard, &script);
}
