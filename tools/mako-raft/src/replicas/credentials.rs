//! The certificate with which the command connects to status ports.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use mako_raft::config::Configuration;
use mako_raft::shard::certificates;
use mako_raft::tls::StatusClient;
use mako_raft::types::tls::{StatusTls, TlsFiles};

use crate::operator;

/// In the paths of `raft.tls`, this name selects the certificate for clients of the status port.
pub const CLIENT_CERTIFICATE: &str = "client";
/// This does not shrink for a short-lived certificate, because weeks may pass between two commands.
const WARNING_SECONDS: u64 = 30 * 24 * 60 * 60;

/// The expiry times about which this process has warned.
static WARNED: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

/// `None` if the status ports are asked in plaintext.
type Credentials = Result<Option<Arc<StatusClient>>, String>;

/// Without `--operator`, any of the shard's certificates on this machine will do. `directory`
/// replaces the paths in `raft.tls`.
pub fn load(configuration: &Configuration, directory: Option<&Path>) -> Credentials {
    let files = |stem: &str| match directory {
        Some(directory) => Some(TlsFiles {
            ca: directory.join("ca.pem"),
            cert: directory.join(format!("{stem}.pem")),
            key: directory.join(format!("{stem}.key")),
        }),
        None => certificates::files(configuration, stem),
    };
    if let Some(name) = operator::name() {
        let files = files(&operator::file_stem(name));
        return client(&files.ok_or("--operator needs --certs or the raft.tls settings")?, true);
    }
    let mode = configuration.settings.tls.status;
    let Some(own) = files(CLIENT_CERTIFICATE).filter(|_| mode != StatusTls::Off) else {
        return Ok(None);
    };
    let load = |files: TlsFiles| client(&files, mode == StatusTls::Mutual);
    let mut others = configuration.topology.processes.iter().filter_map(|it| files(&it.name));
    load(own).or_else(|error| others.find_map(|it| load(it).ok()).ok_or(error))
}

fn client(files: &TlsFiles, presents_certificate: bool) -> Credentials {
    let client = StatusClient::load(files, presents_certificate)
        .map_err(|error| format!("{error} (--certs names the directory with your TLS files)"))?;
    if let Some((expires_at, date)) = client.expiry() {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let describe = |verb| {
            let file = files.cert.display();
            format!("your certificate in {file} {verb} on {date}; renew it (see docs/security.md)")
        };
        if now > expires_at {
            return Err(describe("expired"));
        }
        let is_new = || WARNED.lock().expect("nothing panics under this lock").insert(expires_at);
        if now + WARNING_SECONDS >= expires_at && is_new() {
            crate::complain(&format!("warning: {}", describe("expires")));
        }
    }
    Ok(Some(Arc::new(client)))
}
