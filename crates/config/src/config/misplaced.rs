//! Refuses our settings, sections and variables if they are in the wrong place or misspelt.
//!
//! Such a key is valid YAML, and ignoring `data_dir` or `tls` would lose or expose data. All other
//! keys and variables may belong to Mako, the host or Kubernetes, and are allowed.

use super::nearest::{is_within, nearest};
use super::sections::{Sections, READ};
use super::settings::{Key, KEYS, VARIABLE_PREFIX};
use super::topology::Topology;
use super::yaml::{Entry, Value};
use super::{ConfigError, Place};

const RAFT: &str = "raft";
const IN_RAFT: &str = "indented below raft";
const AT_THE_TOP: &str = "at the top level, without indentation";

/// Whether the two differ only in letter case and in the separators between their words.
fn is_same(typed: &str, name: &str) -> bool {
    letters(typed).eq(letters(name))
}

fn letters(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase())
}

/// The key of the `raft` section that is meant.
fn setting(typed: &str) -> Option<&'static str> {
    let mut names = KEYS.iter().map(|key| key.name).chain(["tls"]);
    names.find(|name| is_same(typed, name))
}

/// The name that is meant, and where it belongs.
fn meant(typed: &str, sections: &[&'static str]) -> Option<(&'static str, &'static str)> {
    let section = sections.iter().find(|name| is_same(typed, name));
    section.map(|&name| (name, AT_THE_TOP)).or(setting(typed).map(|name| (name, IN_RAFT)))
}

fn refusal(place: Place, section: &str, key: &str, (name, home): (&str, &str)) -> ConfigError {
    let (path, found) = match section {
        "" if home == AT_THE_TOP => (key.to_owned(), "a misspelt section".to_owned()),
        "" => (key.to_owned(), "a setting outside the raft section".to_owned()),
        _ => (format!("{section}.{key}"), format!("misplaced under {section}")),
    };
    ConfigError::new(place, path, found, format!("{name} {home}"))
}

fn keys_of(entry: &Entry) -> &[Entry] {
    match &entry.value.value {
        Value::Mapping(entries) => entries,
        _ => &[],
    }
}

/// Checks a top-level entry that is not one of our sections.
pub(super) fn check_top_level(file: &str, entry: &Entry) -> Result<(), ConfigError> {
    let (key, inner) = (entry.key.as_str(), keys_of(entry));
    let has_setting = inner.iter().any(|inner| setting(&inner.key).is_some());
    let meant = match key {
        // A cluster file, or the host, has a section with the name of that setting.
        "cluster" if !inner.is_empty() => None,
        _ if has_setting && is_within(2, &key.to_ascii_lowercase(), RAFT) => {
            Some((RAFT, AT_THE_TOP))
        }
        _ => meant(key, &READ),
    };
    meant.map_or(Ok(()), |meant| Err(refusal(Place::line(file, entry.line), "", key, meant)))
}

/// Checks the keys of one of Mako's sections, whose own keys are never named as ours are.
pub(super) fn check_section(file: &str, section: &Entry) -> Result<(), ConfigError> {
    for entry in keys_of(section) {
        if let Some(meant) = meant(&entry.key, &READ) {
            return Err(refusal(Place::line(file, entry.line), &section.key, &entry.key, meant));
        }
    }
    Ok(())
}

/// Checks the keys of `host` and `process`, unless a site or a process has that name.
pub(super) fn check_names(sections: &Sections, topology: &Topology) -> Result<(), ConfigError> {
    let is_name = |key: &str| {
        let mut processes = sections.process.values().map(|given| &given.node.value);
        topology.site_named(key).is_some()
            || processes.any(|process| matches!(process, Value::Scalar(name) if name == key))
    };
    for (section, table) in [("host", &sections.host), ("process", &sections.process)] {
        for (key, given) in table {
            if let Some(meant) = meant(key, &[RAFT])
                && !is_name(key)
            {
                return Err(refusal(given.place(), section, key, meant));
            }
        }
    }
    Ok(())
}

/// Checks the variables of this process. Only a starting replica and `config check` do so.
///
/// # Errors
/// A variable that was most likely meant as a setting.
#[doc(hidden)]
pub fn check_variables() -> Result<(), ConfigError> {
    std::env::vars_os().try_for_each(|(name, _)| check_variable(&name.to_string_lossy()))
}

fn check_variable(name: &str) -> Result<(), ConfigError> {
    let upper = name.to_ascii_uppercase();
    let Some(typed) = upper.strip_prefix(VARIABLE_PREFIX) else { return Ok(()) };
    let known: Vec<String> = KEYS.iter().map(Key::variable).collect();
    let near = nearest(name, known.iter().map(String::as_str)).unwrap_or_default();
    let setting = &near[VARIABLE_PREFIX.len()..];
    // A short name allows fewer edits, or USER would count as CLUSTER.
    if name == near || !is_within((setting.len() / 3).min(3), typed, setting) {
        return Ok(());
    }
    let expected = format!("{near}, or a name that does not resemble a setting");
    Err(ConfigError::new(Place::Environment, name, "not a setting", expected))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::{Files, SHARD};

    fn with(text: &str) -> Files {
        Files::with(SHARD).and("b.yml", text.as_bytes())
    }

    #[test]
    fn a_setting_or_section_in_the_wrong_place_or_letter_case_is_refused() {
        assert_eq!(
            with("host:\n  data_dir: /data\n").load(&[]).unwrap_err(),
            "b.yml:2: host.data_dir: misplaced under host; expected data_dir indented below raft"
        );
        for (text, path, expected) in [
            ("data_dir: /data", "data_dir", "data_dir indented"),
            ("Data-Dir: /data", "Data-Dir", "data_dir indented"),
            ("bootstrap: manual", "bootstrap", "bootstrap indented"),
            ("cluster: cluster.yml", "cluster", "cluster indented"),
            ("tls.ca: ca.pem", "tls.ca", "tls.ca indented"),
            ("TLS: {ca: a}", "TLS", "tls indented"),
            ("Raft: {data_dir: /data}", "Raft", "raft at the top level"),
            ("rfat: {data_dir: /data}", "rfat", "raft at the top level"),
            ("HOST: {p1: a}", "HOST", "host at the top level"),
            ("mode: {data_dir: /data}", "mode.data_dir", "data_dir indented"),
            ("mode: {raft: {data_dir: /data}}", "mode.raft", "raft at the top level"),
            ("site: {host: {p1: a}}", "site.host", "host at the top level"),
            ("bench: {durability: fsync}", "bench.durability", "durability indented"),
            ("process: {tls: {ca: a}}", "process.tls", "tls indented"),
            ("host: {raft: {tick_ms: 5}}", "host.raft", "raft at the top level"),
            ("raft: {TLS: {ca: a}}", "raft.TLS", "a key of the raft section"),
            ("raft: {Data_Dir: /data}", "raft.Data_Dir", "a key of the raft section"),
        ] {
            let error = with(text).load(&[]).unwrap_err();
            assert!(error.starts_with(&format!("b.yml:1: {path}: ")), "{error}");
            assert!(error.contains(&format!("; expected {expected}")), "{error}");
        }
    }

    #[test]
    fn the_keys_of_others_are_allowed() {
        Files::with(&SHARD.replace("p2", "restore")).load(&[]).expect("the name of a process");
        for text in ["cluster: {name: a}", "app: {listen: 80, data_dir: /a}", "rate: {burst: 2}"] {
            with(text).load(&[]).expect(text);
        }
    }

    #[test]
    fn a_near_miss_of_a_variable_is_refused() {
        for (typed, meant) in [
            ("MAKO_RAFT_DATADIR", "MAKO_RAFT_DATA_DIR"),
            ("MAKO_RAFT_DURABILTY", "MAKO_RAFT_DURABILITY"),
            ("MAKO_RAFT_CLUTSER", "MAKO_RAFT_CLUSTER"),
            ("mako_raft_listen", "MAKO_RAFT_LISTEN"),
        ] {
            let error = check_variable(typed).unwrap_err().to_string();
            let start = format!("environment: {typed}: not a setting; expected {meant},");
            assert!(error.starts_with(&start), "{error}");
        }
    }

    #[test]
    fn the_variables_of_kubernetes_and_of_the_host_are_allowed() {
        let others = "PORT PORT_7000_TCP SERVICE_HOST CLUSTER_PORT USER HOST HOME CARGO TESTS";
        let others = others.split(' ').map(|name| format!("{VARIABLE_PREFIX}{name}"));
        for name in others.chain(KEYS.iter().map(Key::variable)).chain(["HOME".to_owned()]) {
            check_variable(&name).unwrap();
        }
    }
}
