//! TLS as an operator meets it: with the files of openssl and of `mako-raft certs`, and with curl.
#![cfg(feature = "tls")]

mod certs;
mod files;
mod openssl;
mod operators;
mod running;

use std::fs;
use std::path::PathBuf;

use crate::replicas::{said, Shard};

const SETTINGS: &str = "raft:\n  tls:\n    ca: certs/ca.pem\n    cert: certs/{process}.pem\n    \
                        key: certs/{process}.key\n";

/// A shard whose file names TLS files that do not exist yet. `more` continues the map `tls`.
fn shard(more: &str) -> Shard {
    let shard = Shard::new();
    fs::write(shard.file(), fs::read_to_string(shard.file()).unwrap() + SETTINGS + more).unwrap();
    fs::create_dir(path(&shard, "")).unwrap();
    shard
}

fn path(shard: &Shard, name: &str) -> PathBuf {
    shard.place.path().join("certs").join(name)
}

/// The output of `config check`, as an error if it fails.
fn check(shard: &Shard, options: &[&str]) -> Result<String, String> {
    let output = shard.command(&[&["config", "check", &shard.file()], options].concat());
    if output.status.success() {
        Ok(said(&output))
    } else {
        Err(said(&output))
    }
}
