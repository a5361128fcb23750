//! Finds settings that are outside the `raft` section, usually through wrong indentation.
//!
//! Such a key is valid YAML, and ignoring `data_dir` would silently keep the log in memory only.

use super::sections::Sections;
use super::settings::{BootstrapMode, KEYS};
use super::topology::Topology;
use super::yaml::Value;
use super::{ConfigError, Place};

/// Whether `key` is the `raft` section or one of its keys.
fn is_setting(key: &str) -> bool {
    let is_named = |name: &str| name == key || name.split('.').next() == Some(key);
    key == "raft" || KEYS.iter().any(|known| is_named(known.name))
}

fn remedy(key: &str) -> &'static str {
    match key {
        "raft" => "at the top level, without indentation",
        _ => "in the raft section",
    }
}

/// The warning for a setting in a place that the host may use for keys of its own. `prefix` is the
/// path of that place, with its final dot.
pub(super) fn warning(place: &Place, prefix: &str, key: &str) -> Option<String> {
    is_setting(key)
        .then(|| format!("{place}: {prefix}{key} is ignored; it belongs {}", remedy(key)))
}

/// Ignoring this would let empty replicas bootstrap a second shard, which the operator has forbidden.
pub(super) fn is_manual_bootstrap(key: &str, value: &Value) -> bool {
    matches!(value, Value::Scalar(mode) if key == "bootstrap" && mode.eq_ignore_ascii_case("manual"))
}

/// Refuses `bootstrap: manual` outside the `raft` section, unless that mode is in effect anyway.
pub(super) fn check_bootstrap(sections: &Sections, mode: BootstrapMode) -> Result<(), ConfigError> {
    let in_mode =
        sections.mode.iter().find(|(key, given)| is_manual_bootstrap(key, &given.node.value));
    match sections.misplaced_bootstrap.clone().or(in_mode.map(|(_, given)| given.place())) {
        Some(place) if mode != BootstrapMode::Manual => Err(ConfigError::new(
            place,
            "bootstrap",
            "outside the raft section",
            "it indented below raft",
        )),
        _ => Ok(()),
    }
}

/// Refuses a setting under `host` or `process`, unless a site or a process has that name.
pub(super) fn check(sections: &Sections, topology: &Topology) -> Result<(), ConfigError> {
    let is_name = |key: &str| {
        let mut processes = sections.process.values().map(|given| &given.node.value);
        topology.site_named(key).is_some()
            || processes.any(|process| matches!(process, Value::Scalar(name) if name == key))
    };
    for (section, table) in [("host", &sections.host), ("process", &sections.process)] {
        if let Some((key, given)) = table.iter().find(|(key, _)| is_setting(key) && !is_name(key)) {
            let (found, expected) = (format!("misplaced under {section}"), remedy(key));
            let path = format!("{section}.{key}");
            return Err(ConfigError::new(given.place(), path, found, format!("it {expected}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::config::tests::{Files, SHARD};

    fn with(text: &str) -> Files {
        Files::with(SHARD).and("b.yml", text.as_bytes())
    }

    #[test]
    fn a_setting_among_hosts_or_processes_is_refused() {
        assert_eq!(
            with("host:\n  data_dir: /data\n").load(&[]).unwrap_err(),
            "b.yml:2: host.data_dir: misplaced under host; expected it in the raft section"
        );
        for (text, path) in [
            ("process: {tls: {ca: a}}", "process.tls"),
            ("host: {raft: {tick_ms: 5}}", "host.raft"),
        ] {
            assert!(with(text).load(&[]).unwrap_err().contains(path), "{text}");
        }
        Files::with(&SHARD.replace("p2", "restore")).load(&[]).expect("the name of a process");
    }

    #[test]
    fn a_setting_in_any_other_place_is_named_in_a_warning() {
        for section in ["", "site", "mode", "bench"] {
            let (text, path) = match section {
                "" => ("data_dir: /data".to_owned(), String::new()),
                _ => (format!("{section}: {{data_dir: /data}}"), format!("{section}.")),
            };
            let warning =
                format!("b.yml:1: {path}data_dir is ignored; it belongs in the raft section");
            assert_eq!(with(&text).load(&[]).unwrap().warnings, [warning]);
        }
    }
}
