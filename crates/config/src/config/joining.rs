//! The section `raft_defaults`, by which a member tells a new process how the shard is configured.
//!
//! It is not part of `raft`, because programs append a `raft` section of their own to the text, or
//! pass their own file before it. Paths differ between processes, so those are only required.

use std::ffi::OsString;
use std::fmt::Write as _;

use super::members::quote;
use super::sections::Sections;
use super::settings::{BootstrapMode, Compression, PreferredLeader, KEYS};
use super::topology::Topology;
use super::yaml::Value;
use super::{builder, ConfigError, Configuration, Settings};
use crate::types::snapshot::OnStepDown;
use crate::types::tls::TlsMode;

pub(super) const SECTION: &str = "raft_defaults";
const REQUIRES: &str = "requires";
/// Stands for `bootstrap`, which earlier releases refuse outside the `raft` section.
const BOOTSTRAP: &str = "bootstrap_mode";
/// Begins each line of the section in a description.
const COMMENT: &str = "#> ";
/// These restrict each other, so a process that sets one of them inherits none.
const TIMERS: [&str; 4] = ["tick_ms", "heartbeat_ms", "election_ms", "absent_ms"];

/// Something that a process must configure itself if the members have it.
struct Requirement {
    name: &'static str,
    is_met: fn(&Configuration) -> bool,
    remedy: &'static str,
}

const DATA_DIR: &str = "data_dir";
const REQUIREMENTS: [Requirement; 4] = [
    Requirement {
        name: DATA_DIR,
        is_met: |it| it.data_dir().is_some(),
        remedy: "raft.data_dir (a voter without one can lose acknowledged logs in a power cut)",
    },
    Requirement {
        name: "tls",
        is_met: |it| it.settings.tls.peer_mode() != TlsMode::Off,
        remedy: "raft.tls.ca, raft.tls.cert and raft.tls.key",
    },
    Requirement {
        name: "cluster",
        is_met: |it| it.settings.cluster.is_some(),
        remedy: "raft.cluster",
    },
    Requirement {
        name: "tls.cluster_ca",
        is_met: |it| it.settings.cluster_ca.is_some(),
        remedy: "raft.tls.cluster_ca",
    },
];

/// The settings that should be the same on all members. None of them weakens durability or security.
fn shared(settings: &Settings, topology: &Topology) -> Vec<(&'static str, String)> {
    let bootstrap = if settings.bootstrap == Some(BootstrapMode::Manual) { "manual" } else { "" };
    let preferred_leader = match settings.preferred_leader {
        PreferredLeader::Designated => "designated",
        PreferredLeader::Nobody => "none",
        PreferredLeader::Site(site) => topology.site(site).name.as_str(),
    };
    let compression = match settings.compression {
        Compression::Off => "off",
        Compression::Lz4 => "lz4",
        Compression::Zstd => "zstd",
    };
    let on_step_down = match settings.on_step_down {
        OnStepDown::Unknown => "unknown",
        OnStepDown::Undo => "undo",
        OnStepDown::Reload => "reload",
        OnStepDown::SavesAsLeader => "saves_as_leader",
    };
    let election_ms = (!settings.adapts_election).then(|| settings.election_ms.to_string());
    vec![
        ("shard_name", settings.shard_name.as_ref().map(ToString::to_string).unwrap_or_default()),
        (BOOTSTRAP, bootstrap.to_owned()),
        ("preferred_leader", preferred_leader.to_owned()),
        ("level_max", settings.level_max.0.to_string()),
        ("tick_ms", settings.tick_ms.to_string()),
        ("heartbeat_ms", settings.heartbeat_ms.to_string()),
        ("election_ms", election_ms.unwrap_or_default()),
        ("absent_ms", settings.absent_ms.to_string()),
        ("fast_failover", settings.fast_failover.to_string()),
        ("slow_member_ms", settings.slow_member_ms.to_string()),
        ("pause_timeout_ms", settings.pause_timeout_ms.to_string()),
        ("check_interval_ms", settings.check_interval_ms.to_string()),
        ("apply_backlog_ms", settings.apply_backlog_ms.to_string()),
        ("max_log_bytes", settings.max_log_bytes.to_string()),
        ("log_disk_bytes", settings.log_disk_bytes.to_string()),
        ("long_replay_ms", settings.long_replay_ms.to_string()),
        ("compression", compression.to_owned()),
        ("on_step_down", on_step_down.to_owned()),
    ]
}

/// The section of the member with this configuration. It is empty if there is nothing to pass on.
pub fn render(configuration: &Configuration) -> String {
    let Configuration { settings, topology, .. } = configuration;
    let (defaults, mut text) = (shared(&Settings::default(), topology), String::new());
    for (key, value) in shared(settings, topology).iter().filter(|it| !defaults.contains(it)) {
        let _ = writeln!(text, "  {key}: {}", quote(value));
    }
    let met = REQUIREMENTS.iter().filter(|it| (it.is_met)(configuration));
    let required: Vec<&str> = met.map(|it| it.name).collect();
    if !required.is_empty() {
        text += "  # Each process sets these itself, in a raft section or in the environment.\n";
        let _ = writeln!(text, "  {REQUIRES}: [{}]", required.join(", "));
    }
    if !text.is_empty() {
        text.insert_str(0, &format!("{SECTION}:\n"));
    }
    text
}

/// The section as a comment, because the command of an earlier release reads descriptions too.
pub(super) fn for_description(configuration: &Configuration) -> String {
    render(configuration).lines().flat_map(|line| [COMMENT, line, "\n"]).collect()
}

/// The section in a replica's description. An earlier release writes none.
pub fn in_description(description: &str) -> Option<String> {
    let lines = description.split_inclusive('\n').filter_map(|line| line.strip_prefix(COMMENT));
    Some(lines.collect::<String>()).filter(|section| !section.is_empty())
}

/// Adds the defaults to the `raft` section. A key that only a later release knows is ignored.
pub(super) fn inherit(sections: &mut Sections, environment: &dyn Fn(&str) -> Option<OsString>) {
    let mut timers = KEYS.iter().filter(|key| TIMERS.contains(&key.name));
    let has_own_timer = timers
        .any(|key| sections.raft.contains_key(key.name) || environment(&key.variable()).is_some());
    for (name, given) in sections.raft_defaults.iter().filter(|(name, _)| *name != REQUIRES) {
        let name = if name == BOOTSTRAP { "bootstrap" } else { name.as_str() };
        if KEYS.iter().all(|key| key.name != name) {
            let (place, name) = (given.place(), super::error::quoted(name));
            sections.warnings.push(format!("{place}: {SECTION}: unknown key {name} is ignored"));
        } else if !has_own_timer || !TIMERS.contains(&name) {
            sections.raft.entry(name.to_owned()).or_insert_with(|| given.clone());
        }
    }
}

/// Checks a starting process against the requirements in its files.
///
/// This is not part of reading the files, because a program may complete the configuration later.
///
/// # Errors
/// What the process lacks.
pub fn check(configuration: &Configuration) -> Result<(), ConfigError> {
    let files = &configuration.arguments.files;
    // The builder has checked its text, and a program may delete its files after it has read them.
    let sections = (*files != [builder::SOURCE]).then(|| Sections::read(files));
    let Some(Ok(sections)) = sections else { return Ok(()) };
    check_requirements(&sections, configuration)
}

pub(super) fn check_requirements(
    sections: &Sections,
    configuration: &Configuration,
) -> Result<(), ConfigError> {
    let Some(given) = sections.raft_defaults.get(REQUIRES) else { return Ok(()) };
    let refused = |found: String, expected: String| {
        Err(ConfigError::new(given.place(), format!("{SECTION}.{REQUIRES}"), found, expected))
    };
    let Value::Sequence(items) = &given.node.value else {
        return refused(given.node.described(), format!("a list such as [{DATA_DIR}]"));
    };
    let is_learner = crate::types::members::is_learner(&configuration.arguments.process);
    let is_lacking = |it: &&Requirement| {
        items.iter().any(|item| matches!(&item.value, Value::Scalar(name) if name == it.name))
            && !(it.is_met)(configuration)
            && (it.name != DATA_DIR || !is_learner)
    };
    let (names, remedies): (Vec<_>, Vec<_>) =
        REQUIREMENTS.iter().filter(is_lacking).map(|it| (it.name, it.remedy)).unzip();
    if names.is_empty() {
        return Ok(());
    }
    refused(
        format!("the shard's members have {}, which this process lacks", names.join(" and ")),
        format!("{}. To run without, remove the requirement", remedies.join("; ")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{from_files, members, Builder};

    fn text_of(member: Builder) -> String {
        let member = member.member("a", "127.0.0.1:1").member("b", "127.0.0.1:2");
        let member =
            member.member("c", "127.0.0.1:4").member("learner", "127.0.0.1:3").build().unwrap();
        members::render(&member.topology.member_table()) + &render(&member)
    }

    fn start(texts: &[&str]) -> (Settings, Result<(), ConfigError>) {
        let directory = tempfile::tempdir().unwrap();
        let mut files = Vec::new();
        for (number, text) in texts.iter().enumerate() {
            files.push(format!("{}/{number}.yml", directory.path().display()));
            std::fs::write(&files[number], text).unwrap();
        }
        let configuration = from_files(&files, "b").unwrap();
        assert_eq!(configuration.warnings, [""; 0]);
        (configuration.settings.clone(), check(&configuration))
    }

    #[test]
    fn the_shared_settings_are_inherited_unless_the_process_has_its_own() {
        let settings = "shard_name=x bootstrap=manual preferred_leader=b level_max=11 tick_ms=20 \
            heartbeat_ms=400 election_ms=2000 absent_ms=9000 fast_failover=false slow_member_ms=900 \
            pause_timeout_ms=8 check_interval_ms=7 max_log_bytes=1MiB log_disk_bytes=2MiB \
            apply_backlog_ms=6 long_replay_ms=0 compression=lz4 on_step_down=undo";
        let pairs = settings.split(' ').filter_map(|it| it.split_once('='));
        let member = pairs.fold(Builder::new("a"), |it, (key, value)| it.set(key, value));
        let text = text_of(member.clone());
        assert_eq!(start(&[&text]).0, member.members_yaml(&text).build().unwrap().settings);

        let own = "raft: {election_ms: 200, compression: zstd}\n";
        for texts in [&[own, &text][..], &[&text, own], &[&(text.clone() + own)]] {
            let Settings { heartbeat_ms, compression, bootstrap, .. } = start(texts).0;
            assert_eq!((heartbeat_ms, compression), (50, Compression::Zstd));
            assert_eq!(bootstrap, Some(BootstrapMode::Manual));
        }
        assert!(!text_of(Builder::new("a").set("durability", "os")).contains(SECTION));
    }

    #[test]
    fn the_requirements_also_hold_in_a_shard_without_a_name() {
        let text = text_of(Builder::new("a").data_dir("/a"));
        assert!(start(&[&text]).1.unwrap_err().to_string().contains("raft.data_dir"));
    }

    #[test]
    fn a_release_that_does_not_know_the_section_accepts_the_description() {
        let as_unknown =
            |text: &str| Sections::of_text("", &text.replace(SECTION, "other")).unwrap();
        let member = Builder::new("a").set("bootstrap", "manual").data_dir("/a");
        let member = member.member("a", "127.0.0.1:1").build().unwrap();
        let description = crate::config::description::render(&member);
        assert_eq!(as_unknown(&description).warnings, [""; 0]);
        assert_eq!(in_description(&description), Some(render(&member)));
    }

    #[test]
    fn a_process_is_told_everything_that_it_lacks() {
        let member = Builder::new("a").shard_name("x").data_dir("/a").tls("/ca", "/cert", "/key");
        let text = text_of(member);
        let error = start(&[&text]).1.unwrap_err().to_string();
        assert!(error.contains("raft.data_dir") && error.contains("raft.tls.cert"), "{error}");
        let tls = "raft: {tls: {ca: a, cert: b, key: c}}\n";
        assert!(start(&[&text, tls]).1.is_err());
        start(&[&text, tls, "raft: {data_dir: /b}\n"]).1.unwrap();
        start(&[&text, "raft_defaults: {requires: []}\n"]).1.unwrap();

        let build = |name| Builder::new(name).members_yaml(&text).tls("a", "b", "c").build();
        assert!(build("b").unwrap_err().to_string().contains("raft.data_dir"));
        build("learner").unwrap();
    }
}
