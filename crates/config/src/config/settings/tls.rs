//! The settings under `raft.tls`.

use std::path::{Path, PathBuf};

use super::Given;
use crate::config::sections::{self, Table};
use crate::config::yaml::{Node, Value};
use crate::config::{ConfigError, Place};
use crate::types::tls::{is_operator_name, StatusTls, TlsFiles, TlsMode};

const SECTION: &str = "tls";

/// `raft.tls`. The paths may contain [`crate::types::tls::PROCESS_PLACEHOLDER`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSettings {
    /// The trusted CAs.
    pub ca: Option<PathBuf>,
    /// The certificate of the process.
    pub cert: Option<PathBuf>,
    /// Its key.
    pub key: Option<PathBuf>,
    /// Without the files, any mode but `Off` means [`Self::is_local_only`].
    pub mode: TlsMode,
    /// Whether the status port speaks HTTPS.
    pub status: StatusTls,
    /// How long the previous CA stays in use after all three files have changed together.
    pub ca_overlap_ms: u64,
}

impl TlsSettings {
    /// The three paths, if anything uses them.
    pub fn files(&self) -> Option<TlsFiles> {
        let is_used = self.mode != TlsMode::Off || self.status != StatusTls::Off;
        let (ca, cert, key) = (self.ca.clone()?, self.cert.clone()?, self.key.clone()?);
        is_used.then_some(TlsFiles { ca, cert, key })
    }

    /// What applies to the links between replicas.
    pub fn peer_mode(&self) -> TlsMode {
        self.files().map_or(TlsMode::Off, |_| self.mode)
    }

    /// Whether the replica talks only over loopback, and only to processes of its own user or root.
    pub fn is_local_only(&self) -> bool {
        self.mode != TlsMode::Off && self.files().is_none()
    }

    pub(super) fn check_operators(
        &self,
        setting: &str,
        names: &[String],
        given: &Given,
    ) -> Result<(), ConfigError> {
        match given.get(setting).filter(|_| !names.is_empty() && self.files().is_none()) {
            Some((place, key)) => Err(ConfigError::new(
                place.clone(),
                key,
                "operators without TLS",
                "raft.tls.ca, cert and key, and raft.tls.mode or raft.tls.status other than off",
            )),
            None => Ok(()),
        }
    }

    /// A setting that asks for TLS must never be ignored for lack of a file.
    pub(super) fn check(&self, given: &Given) -> Result<(), ConfigError> {
        let files = [("tls.ca", &self.ca), ("tls.cert", &self.cert), ("tls.key", &self.key)];
        let missing = files.iter().filter(|(_, path)| path.is_none()).map(|(name, _)| *name);
        let missing: Vec<&str> = missing.collect();
        let for_peers = files.iter().map(|(name, _)| *name).chain(["tls.mode", "tls.cluster_ca"]);
        let for_peers = for_peers.filter(|_| self.mode != TlsMode::Off);
        let mut askers = for_peers.chain((self.status != StatusTls::Off).then_some("tls.status"));
        match askers.find_map(|name| given.get(name)).filter(|_| !missing.is_empty()) {
            Some((place, key)) => Err(ConfigError::new(
                place.clone(),
                key,
                format!("TLS without raft.{}", missing.join(", raft.")),
                "all of ca, cert and key; `mako-raft certs` creates such files",
            )),
            None => Ok(()),
        }
    }
}

/// A list of names, or names with commas between them.
pub(super) fn operators(node: &Node) -> Option<Vec<String>> {
    let name = |text: &str| is_operator_name(text.trim()).then(|| text.trim().to_owned());
    match &node.value {
        Value::Null => Some(Vec::new()),
        Value::Scalar(text) => text.split(',').map(name).collect(),
        Value::Sequence(items) => {
            let scalar =
                |it: &Node| if let Value::Scalar(text) = &it.value { name(text) } else { None };
            items.iter().map(|it| scalar(it)).collect()
        }
        Value::Mapping(_) => None,
    }
}

/// A relative path in a file starts at that file's directory.
pub(super) fn resolve(path: &mut Option<PathBuf>, file: &str) {
    let directory = Path::new(file).parent().unwrap_or(Path::new(""));
    path.iter_mut().for_each(|path| *path = directory.join(&*path));
}

/// The `raft` section with the keys of the map `tls` as `tls.ca` and so on.
pub(super) fn flatten(section: &Table) -> Result<Table, ConfigError> {
    let mut flat = section.clone();
    let Some(tls) = flat.remove(SECTION) else { return Ok(flat) };
    // An empty `tls:` is what remains if its keys are indented too little.
    let entries = match &tls.node.value {
        Value::Mapping(entries) if !entries.is_empty() => entries,
        _ => {
            let expected = "a map with ca, cert and key, indented below it";
            return Err(ConfigError::new(tls.place(), "raft.tls", tls.node.described(), expected));
        }
    };
    for entry in entries {
        let name = format!("{SECTION}.{}", entry.key);
        let value = sections::Given { line: entry.line, node: entry.value.clone(), ..tls.clone() };
        if flat.insert(name.clone(), value).is_some() {
            let place = Place::line(&tls.file, entry.line);
            return Err(ConfigError::new(place, format!("raft.{name}"), "a second value", "one"));
        }
    }
    Ok(flat)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;
    use crate::config::tests::SHARD;

    const FILES: &str = "  tls:\n    ca: ca.pem\n    cert: /{process}.pem\n    key: k/{process}\n";

    fn read(raft: &str, variable: (&str, &str)) -> Result<(TlsSettings, PathBuf), String> {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shard.yml");
        std::fs::write(&file, format!("{SHARD}raft:\n{raft}")).unwrap();
        let environment = |name: &str| (name == variable.0).then(|| OsString::from(variable.1));
        let loaded = crate::config::load_shard(&[file.display().to_string()], &environment);
        loaded.map(|it| (it.settings.tls, directory.path().into())).map_err(|it| it.to_string())
    }

    #[test]
    fn paths_start_at_the_file_and_variables_override_single_keys() {
        let (settings, directory) = read(FILES, ("MAKO_RAFT_TLS_CA", "other.pem")).unwrap();
        let (ca, cert, key) = ("other.pem".into(), "/p1.pem".into(), directory.join("k/p1"));
        assert_eq!(settings.files().unwrap().for_process("p1"), TlsFiles { ca, cert, key });
        assert_eq!(settings.peer_mode(), TlsMode::Required);
        let (settings, _) = read(FILES, ("MAKO_RAFT_TLS_MODE", "off")).unwrap();
        assert_eq!((settings.files(), settings.peer_mode()), (None, TlsMode::Off));
    }

    #[test]
    fn an_incomplete_request_for_tls_is_an_error_and_not_plaintext() {
        for (raft, cause) in [
            ("  tls: {ca: a, cert: b}", "raft.tls.ca: TLS without raft.tls.key"),
            ("  tls: {mode: required}", "raft.tls.mode: TLS without raft.tls.ca, raft.tls.cert"),
            ("  tls: {status: on}", "raft.tls.status: TLS without"),
            ("  tls: {cluster_ca: a}", "raft.tls.cluster_ca: TLS without"),
            ("  tls: {operators: ops}", "raft.tls.operators: operators without TLS"),
            ("  tls: {backup_operators: a}", "raft.tls.backup_operators: operators without TLS"),
            ("  tls: {operators: [../ops]}", "a list of names"),
            ("  tls: true", "a map with ca, cert and key"),
            ("  tls:\n  ca: a", "indented below it"),
            ("  tick_ms: 10\ntls: {ca: a}", "indented below raft"),
            ("  tls: {}", "a map with ca, cert and key"),
            ("  tls: {ca: , cert: , key: }", "TLS without"),
            ("  tls:\n    crt: a", ":9: raft.tls.crt: unknown key"),
            ("  tls: {mode: maybe}", "required, optional or off"),
        ] {
            let error = read(raft, ("", "")).unwrap_err();
            assert!(error.contains(cause), "{raft}: {error}");
        }
        let error = read("  tick_ms: 10", ("MAKO_RAFT_TLS_KEY", "key")).unwrap_err();
        assert!(error.starts_with("environment: MAKO_RAFT_TLS_KEY: TLS without"), "{error}");
    }
}
