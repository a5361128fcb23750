//! The `raft` section: what its keys mean, and from which place a value is taken. The keys themselves are
//! one table, in `keys.rs`.

mod keys;
mod storage;
#[cfg(test)]
mod tests;
mod tls;
mod values;

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

#[doc(hidden)]
pub use keys::{markdown_table, Key, KEYS};
pub(super) use keys::VARIABLE_PREFIX;
#[doc(hidden)]
pub use storage::WithoutChoice;
pub use tls::TlsSettings;
pub(super) use values::NO_TILDE;

use super::error::quoted;
use super::nearest::nearest;
use super::sections::Table;
use super::topology::Topology;
use super::yaml;
use super::{Arguments, ConfigError, Place};
use crate::ids::{Level, SiteId};
#[doc(inline)]
pub use crate::types::introduction::BootstrapMode;
#[doc(inline)]
pub use crate::types::link::Compression;
use crate::types::snapshot::OnStepDown;
#[doc(inline)]
pub use crate::types::tls::{StatusTls, TlsFiles, TlsMode};
use keys::Kind;

/// The default of `log_memory_bytes`, and of `queue_bytes`, where the process may use enough memory.
pub const LOG_MEMORY_BYTES: u64 = 1 << 30;
/// See [`LOG_MEMORY_BYTES`].
pub const QUEUE_BYTES: u64 = 64 << 20;

/// Where each key that was given was given last, and its name there.
type Given = HashMap<&'static str, (Place, String)>;

/// Hosts to listen at, each with a port where one is given.
pub type Places = Vec<(String, Option<u16>)>;

/// The checked settings. Times in milliseconds where nothing else is said, sizes in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How often a replica's clock ticks.
    pub tick_ms: u64,
    /// How often a leader says that it is alive.
    pub heartbeat_ms: u64,
    /// Shortest time without a leader before a replica campaigns; randomised up to twice that.
    pub election_ms: u64,
    /// `election_ms` was not given, so it grows to ten round trips, and not only to three.
    pub adapts_election: bool,
    /// A refused connection to the leader's port starts an election at once.
    pub fast_failover: bool,
    /// How entries and snapshots are compressed for peers.
    pub compression: Compression,
    /// What creates the shard, if the key is given; see [`Self::bootstrap_mode`].
    pub bootstrap: Option<BootstrapMode>,
    /// How long others leave the designated process the first move.
    pub form_wait_ms: u64,
    /// A member not heard for so long is said to be missing, and the log in memory is not kept for it.
    pub absent_ms: u64,
    /// How long submitters wait for a silent or slow member while the log in memory is at its bound.
    pub slow_member_ms: u64,
    /// How long `pre_shutdown_step` waits for accepted logs.
    pub drain_ms: u64,
    /// How long a submission waits at a full queue.
    pub submit_wait_ms: u64,
    /// A leader accepts as many logs as the shard can apply in this time; 0 turns that limit off.
    pub apply_backlog_ms: u64,
    /// The longest that a replica's event loop looks for work before it sleeps, in microseconds.
    pub busy_poll_us: u64,
    /// Who should lead.
    pub preferred_leader: PreferredLeader,
    /// What the election callback is called with.
    pub election_codes: ElectionCodes,
    /// `election_codes` was given, so a default that the host has declared does not apply.
    #[doc(hidden)]
    pub has_election_codes: bool,
    /// Accepted and not yet committed, per partition; `None`: by what the process may use.
    pub queue_bytes: Option<u64>,
    /// The Raft log in memory, per process; `None`: by what the process may use.
    pub log_memory_bytes: Option<u64>,
    /// The longest log that is accepted.
    pub max_log_bytes: u64,
    /// A longer log travels in pieces of this size.
    pub fragment_bytes: u64,
    /// So much of the host's database travels to another process in a second, at most.
    pub state_bytes_per_s: u64,
    /// The highest rate of entries and snapshots to one peer. 1 TiB means no limit.
    pub link_bytes_per_s: u64,
    /// Once the log on disk has grown by so much the host's database is saved there, and the log is cut.
    pub log_disk_bytes: u64,
    /// The shortest replay that justifies a snapshot. 0 means that none does.
    pub long_replay_ms: u64,
    /// What the host does with executed transactions when it steps down.
    pub on_step_down: OnStepDown,
    /// How long the host's pause callback may take.
    pub pause_timeout_ms: u64,
    /// The time between two checks of the followers' databases, or 0 for none.
    pub check_interval_ms: u64,
    /// The directory for temporary files without a data directory; `None` chooses one.
    pub spill_dir: Option<PathBuf>,
    /// The name of the shard, if it has one.
    pub shard_name: Option<crate::types::members::ShardName>,
    /// The cluster file, if the shard belongs to a cluster.
    pub cluster: Option<PathBuf>,
    /// `raft.tls.cluster_ca`.
    pub cluster_ca: Option<PathBuf>,
    /// `raft.tls.operators`.
    pub operators: Vec<String>,
    /// `raft.tls.backup_operators`.
    pub backup_operators: Vec<String>,
    /// The directory for the member table without a data directory; `None` chooses one.
    pub state_dir: Option<PathBuf>,
    /// The limit for spilled entries; 0 turns spilling off.
    pub spill_bytes: u64,
    /// The directory for the Raft log and the snapshots.
    pub data_dir: Option<PathBuf>,
    /// What a durable log waits for before it is acknowledged.
    pub durability: Durability,
    /// `data_dir`, or a `durability` other than `memory`, was given.
    #[doc(hidden)]
    pub asks_for_disk: bool,
    /// Where the process listens, with a port where one is given; empty: at its own host's addresses.
    pub listen: Places,
    /// Where the status endpoint listens; empty: nowhere; `None`: where the process does.
    pub status_listen: Option<Places>,
    /// The status endpoint's port, where the key is given; see [`super::Configuration::status_port`].
    pub control_port: Option<u16>,
    /// Where the process takes orders; `None`: in the user's run directory.
    pub control_socket: Option<ControlPlace>,
    /// The certificates, and what uses them.
    pub tls: TlsSettings,
    /// The operator's order: what the shard was before hosts, ports or processes changed.
    pub moved_from: Option<MovedFrom>,
    /// The highest level that this process says it speaks.
    pub level_max: Level,
}

/// `raft.moved_from`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MovedFrom {
    /// A data directory that bears this fingerprint of hosts and ports is this shard's.
    Fingerprint(u64),
    /// The shard's former files, which some of its processes may still have.
    Files(Vec<PathBuf>),
}

impl MovedFrom {
    /// A file is named as seen from the one that names it.
    fn seen_from(&mut self, file: &str) {
        let Self::Files(files) = self else { return };
        let folder = Path::new(file).parent().unwrap_or(Path::new(""));
        files.iter_mut().for_each(|file| *file = folder.join(&*file));
    }
}

/// `raft.control_socket`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlPlace {
    /// There is none.
    Off,
    /// The socket's path.
    At(PathBuf),
}

impl ControlPlace {
    /// The socket's path, where there is one.
    pub fn path(&self) -> Option<&std::path::Path> {
        match self {
            Self::Off => None,
            Self::At(path) => Some(path),
        }
    }

    /// The same with the name of a process in place of `{process}`.
    pub fn path_for(&self, process: &str) -> Option<PathBuf> {
        self.path().map(|path| crate::types::tls::path_for_process(path, process))
    }

    /// Whether each process gets a path of its own.
    pub fn is_per_process(&self) -> bool {
        self.path().is_some_and(|path| path.to_string_lossy().contains(crate::types::tls::PROCESS_PLACEHOLDER))
    }
}

/// `raft.preferred_leader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreferredLeader {
    /// The group's designated process.
    Designated,
    /// Nobody: whoever leads goes on leading.
    Nobody,
    /// The process that runs this site. It votes in each partition that it holds.
    Site(SiteId),
}

/// `raft.election_codes`: what the election callback is called with; `None` keeps it silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionCodes {
    /// First leadership after a fresh lineage.
    pub first: Option<i32>,
    /// Any later leadership.
    pub gained: Option<i32>,
    /// Leadership lost to another run.
    pub lost: Option<i32>,
}

impl ElectionCodes {
    /// Reads the YAML text of the setting.
    ///
    /// # Errors
    /// What the text has, and what was expected.
    #[doc(hidden)]
    pub fn parse(text: &str) -> Result<Self, String> {
        let key = KEYS.iter().find(|key| matches!(key.kind, Kind::ElectionCodes)).expect("it is a setting");
        let node = yaml::parse(text).map_err(|fault| format!("{}; expected {}", fault.found, key.allowed()))?;
        let mut settings = Settings::default();
        values::set(&mut settings, key, &node, None)
            .map_err(|refusal| format!("{}; expected {}", refusal.found, refusal.expected))?;
        Ok(settings.election_codes)
    }
}

/// `raft.durability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Acknowledged once it is on disk: survives a power cut.
    Fsync,
    /// Acknowledged once the operating system has it: survives the death of the process only.
    Os,
    /// Acknowledged once it is in memory. The shard loses its data when all its replicas have stopped.
    Memory,
}

impl Default for Settings {
    fn default() -> Self {
        // Every field is overwritten by its default in `KEYS`.
        let mut settings = Self {
            tick_ms: 0,
            heartbeat_ms: 0,
            election_ms: 0,
            adapts_election: true,
            fast_failover: true,
            compression: Compression::Off,
            form_wait_ms: 0,
            absent_ms: 0,
            slow_member_ms: 0,
            drain_ms: 0,
            submit_wait_ms: 0,
            apply_backlog_ms: 0,
            busy_poll_us: 0,
            preferred_leader: PreferredLeader::Designated,
            election_codes: ElectionCodes { first: None, gained: None, lost: None },
            has_election_codes: false,
            queue_bytes: None,
            log_memory_bytes: None,
            max_log_bytes: 0,
            fragment_bytes: 0,
            state_bytes_per_s: 0,
            link_bytes_per_s: 0,
            log_disk_bytes: 0,
            long_replay_ms: 0,
            on_step_down: OnStepDown::Unknown,
            pause_timeout_ms: 0,
            check_interval_ms: 0,
            spill_dir: None,
            shard_name: None,
            cluster: None,
            cluster_ca: None,
            operators: Vec::new(),
            backup_operators: Vec::new(),
            state_dir: None,
            spill_bytes: 0,
            data_dir: None,
            bootstrap: None,
            durability: Durability::Fsync,
            asks_for_disk: false,
            listen: Vec::new(),
            status_listen: None,
            control_port: None,
            control_socket: None,
            tls: TlsSettings::default(),
            moved_from: None,
            level_max: Level(0),
        };
        for key in KEYS {
            let node = yaml::parse(key.default).expect("the table's defaults are YAML");
            values::set(&mut settings, key, &node, None)
                .unwrap_or_else(|_| unreachable!("the table's default of {} is in its range", key.name));
        }
        settings
    }
}

impl Settings {
    /// The operators who may give at least some commands.
    pub fn all_operators(&self) -> impl Iterator<Item = &String> {
        self.backup_operators.iter().chain(&self.operators)
    }

    /// `bootstrap` or its default. A process with a data directory waits for a command, because a
    /// wrong path or a missing volume makes every voter look empty.
    pub fn bootstrap_mode(&self) -> BootstrapMode {
        let default = if self.data_dir.is_some() { BootstrapMode::Manual } else { BootstrapMode::Auto };
        self.bootstrap.unwrap_or(default)
    }

    /// `link_bytes_per_s`, unless it has its highest value, which means no limit.
    #[doc(hidden)]
    pub fn link_rate_limit(&self) -> Option<u64> {
        Some(self.link_bytes_per_s).filter(|&rate| rate < keys::TIB)
    }

    /// From the files' `raft` section, then the environment, then the command line; the later wins. Also
    /// what is odd and allowed.
    ///
    /// # Errors
    /// The first value that is refused, or the first two that don't go together, with the place and key.
    pub(super) fn read(
        section: &Table,
        environment: &dyn Fn(&str) -> Option<OsString>,
        arguments: &Arguments,
        topology: &Topology,
    ) -> Result<(Self, Vec<String>), ConfigError> {
        let mut settings = Self::default();
        let mut given = Given::default();
        settings.read_section(&tls::flatten(section)?, topology, &mut given)?;
        settings.read_environment(environment, topology, &mut given)?;
        let mut warnings = Vec::new();
        storage::settle(&mut settings, &given, arguments.data_dir.as_deref())?;
        if let Some(groups) = &arguments.raft_groups {
            match groups.to_ascii_lowercase().as_str() {
                "single" | "shard" => {}
                "multi" | "partition" => warnings.push(format!(
                    "command line: --raft-groups: {groups} has no effect: partitions with the same voters share one Raft group"
                )),
                _ => warnings.push(format!(
                    "command line: --raft-groups: {} is ignored; expected single, shard, multi or partition",
                    quoted(groups)
                )),
            }
        }
        settings.adapts_election = !given.contains_key("election_ms");
        settings.has_election_codes = given.contains_key("election_codes");
        settings.check_together(&given)?;
        settings.tls.check(&given)?;
        settings.tls.check_operators("tls.operators", &settings.operators, &given)?;
        settings.tls.check_operators("tls.backup_operators", &settings.backup_operators, &given)?;
        if settings.election_ms < 3 * settings.heartbeat_ms {
            warnings.push(format!(
                "raft.election_ms: {} is less than three times heartbeat_ms {}: one late heartbeat can depose the leader",
                settings.election_ms, settings.heartbeat_ms
            ));
        }
        Ok((settings, warnings))
    }

    fn read_section(&mut self, section: &Table, topology: &Topology, given: &mut Given) -> Result<(), ConfigError> {
        for (name, value) in section {
            let path = format!("raft.{name}");
            let Some(key) = KEYS.iter().find(|key| key.name == name) else {
                let near = nearest(name, KEYS.iter().map(|key| key.name)).unwrap_or_default();
                let expected = format!("a key of the raft section; the closest match is {near}");
                return Err(ConfigError::new(value.place(), path, "unknown key", expected));
            };
            values::set(self, key, &value.node, Some(topology)).map_err(|refusal| {
                let (path, line) = match refusal.within {
                    Some((within, line)) => (format!("{path}.{within}"), line),
                    None => (path.clone(), value.line),
                };
                ConfigError::new(Place::line(&value.file, line), path, refusal.found, refusal.expected)
            })?;
            if matches!(key.kind, Kind::MovedFrom) {
                self.moved_from.iter_mut().for_each(|order| order.seen_from(&value.file));
            }
            if let Kind::File { field } = key.kind {
                tls::resolve(field(self), &value.file);
            }
            given.insert(key.name, (value.place(), path));
        }
        Ok(())
    }

    fn read_environment(
        &mut self,
        environment: &dyn Fn(&str) -> Option<OsString>,
        topology: &Topology,
        given: &mut Given,
    ) -> Result<(), ConfigError> {
        for key in KEYS {
            let variable = key.variable();
            let Some(value) = environment(&variable) else { continue };
            let refused = |within: Option<(String, usize)>, found: String, expected: String| {
                let path = match within {
                    Some((within, _)) => format!("{variable}.{within}"),
                    None => variable.clone(),
                };
                ConfigError::new(Place::Environment, path, found, expected)
            };
            let text = value.into_string().map_err(|odd| {
                refused(None, format!("{}, which is not UTF-8", quoted(&odd.to_string_lossy())), key.allowed())
            })?;
            // It would cancel the file's value, and is what a script leaves of an undefined variable.
            if text.trim().is_empty() {
                return Err(refused(None, "empty".to_owned(), format!("{}; or unset the variable", key.allowed())));
            }
            // The one key with a structure; the others take their text as it is, so that a path needs no quotes.
            let node = match key.kind {
                Kind::ElectionCodes => {
                    yaml::parse(&text).map_err(|fault| refused(None, fault.found, key.allowed()))?
                }
                _ => yaml::text(&text),
            };
            values::set(self, key, &node, Some(topology))
                .map_err(|refusal| refused(refusal.within, refusal.found, refusal.expected))?;
            given.insert(key.name, (Place::Environment, variable));
        }
        Ok(())
    }

    /// The rules between keys. An error is placed at the first of the rule's keys that was given.
    fn check_together(&self, given: &Given) -> Result<(), ConfigError> {
        let Self { tick_ms, heartbeat_ms, election_ms, absent_ms, fragment_bytes, log_memory_bytes, .. } = self;
        // The default makes room for a fragment.
        let log_memory_bytes = log_memory_bytes.unwrap_or(u64::MAX);
        // Two ticks, since each of the two times may be rounded by one.
        let election_min_ms = heartbeat_ms + 2 * tick_ms;
        let rules: [(&[&str], bool, String, String); 4] = [
            (
                &["heartbeat_ms", "tick_ms"],
                heartbeat_ms >= tick_ms,
                format!("heartbeat_ms {heartbeat_ms} is less than tick_ms {tick_ms}"),
                "heartbeat_ms of at least tick_ms".to_owned(),
            ),
            (
                &["election_ms", "heartbeat_ms", "tick_ms"],
                *election_ms >= election_min_ms,
                format!("election_ms {election_ms} is too short for heartbeat_ms {heartbeat_ms} and tick_ms {tick_ms}"),
                format!("election_ms of at least heartbeat_ms + 2 * tick_ms = {election_min_ms}"),
            ),
            (
                &["absent_ms", "election_ms"],
                *absent_ms >= 2 * election_ms,
                format!("absent_ms {absent_ms} is less than twice election_ms {election_ms}"),
                format!("absent_ms of at least {}", 2 * election_ms),
            ),
            (
                &["fragment_bytes", "log_memory_bytes"],
                *fragment_bytes <= log_memory_bytes,
                format!("fragment_bytes {fragment_bytes} is more than log_memory_bytes {log_memory_bytes}"),
                "fragment_bytes of at most log_memory_bytes".to_owned(),
            ),
        ];
        for (keys, holds, found, expected) in rules {
            if !holds {
                let (place, path) = keys
                    .iter()
                    .find_map(|key| given.get(key))
                    .expect("the defaults keep every rule, so one of its keys was given");
                return Err(ConfigError::new(place.clone(), path.clone(), found, expected));
            }
        }
        Ok(())
    }
}
