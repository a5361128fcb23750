//! The TLS files of a shard's processes, as `setup` and the command line load them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::config::topology::Process;
use crate::config::Configuration;
use crate::runtime::TlsConfig;
use crate::tls::{Tls, TlsError};
use crate::types::tls::{Subject, TlsFiles};

/// The files for this name, or `None` if the shard uses no TLS. The paths are absolute, because
/// the host may change its working directory before they are read again.
pub fn files(configuration: &Configuration, name: &str) -> Option<TlsFiles> {
    let TlsFiles { ca, cert, key } = configuration.settings.tls.files()?.for_process(name);
    Some(TlsFiles { ca: absolute(&ca), cert: absolute(&cert), key: absolute(&key) })
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| PathBuf::from(path))
}

/// What the certificate of `process` must be valid for.
pub fn subject(configuration: &Configuration, process: &Process) -> Subject {
    let all = configuration.topology.processes.iter();
    Subject {
        process: process.name.clone(),
        hosts: vec![process.host.clone()],
        others: all.filter(|other| other.id != process.id).map(|it| it.name.clone()).collect(),
    }
}

/// Loads and checks the files of this process.
pub(super) fn load(configuration: &Configuration) -> Result<Option<TlsConfig>, TlsError> {
    let me = configuration.topology.process(configuration.topology.me);
    let Some(files) = files(configuration, &me.name) else { return Ok(None) };
    let overlap = Duration::from_millis(configuration.settings.tls.ca_overlap_ms);
    let cluster_ca = configuration.settings.cluster_ca.as_deref().map(absolute);
    let certificates =
        Arc::new(Tls::load_for_cluster(files, cluster_ca, subject(configuration, me), overlap)?);
    let (mode, process) = (configuration.settings.tls.peer_mode(), me.name.clone());
    Ok(Some(TlsConfig { certificates, mode, process }))
}
