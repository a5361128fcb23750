//! The [`Configuration`] of a replica. Make one in code with [`Builder`], or read it with [`from_files`].

// This module decides what a configuration means and which mistakes are refused. Read `topology.rs` first, then `shard.rs`.

pub mod arguments;
mod builder;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod description;
mod error;
mod fingerprint;
mod former;
mod host;
#[doc(hidden)]
pub mod joining;
pub mod members;
mod misplaced;
mod mode;
mod nearest;
mod sections;
pub mod settings;
mod shard;
#[cfg(test)]
mod tests;
pub mod topology;
mod yaml;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

pub use arguments::Arguments;
pub use builder::Builder;
pub use error::{ConfigError, Place};
#[doc(hidden)]
pub use misplaced::check_variables;
pub use settings::Settings;
pub use topology::Topology;

use sections::Sections;
use settings::MovedFrom;

/// Everything that `setup` was told, checked.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// Who replicates what.
    pub topology: Topology,
    /// The shard according to the files that `raft.moved_from` names.
    pub former: Option<Topology>,
    /// The `raft` section and its environment variables.
    pub settings: Settings,
    /// The command line.
    pub arguments: Arguments,
    /// What is odd and yet allowed, one line each, for the caller to log.
    pub warnings: Vec<String>,
    /// Where this process stores the member table; `None` if it has no directory for that.
    pub members_file: Option<PathBuf>,
}

impl Configuration {
    /// The port of the status endpoint: `raft.control_port` where it is given; else, with `-b`, the
    /// process's port + 10000 as in Mako's world; `None` without either, or where that is no port.
    pub fn status_port(&self) -> Option<u16> {
        self.status_port_of(self.topology.process(self.topology.me))
    }

    /// In a named shard: neither the files nor a saved table list this process, so `topology.me` is another one. A start then
    /// waits for a member table that lists it.
    pub fn is_unlisted(&self) -> bool {
        self.settings.shard_name.is_some() && self.topology.processes.iter().all(|it| it.name != self.arguments.process)
    }

    /// That of `process`, if it was started with the same arguments.
    pub fn status_port_of(&self, process: &topology::Process) -> Option<u16> {
        let mako = || process.listen_port.checked_add(10_000).filter(|_| self.arguments.control);
        self.settings.control_port.or_else(mako)
    }

    /// That of the shard before its hosts or ports changed, according to `raft.moved_from`.
    pub fn former_fingerprint(&self) -> Option<u64> {
        match self.settings.moved_from {
            Some(MovedFrom::Fingerprint(fingerprint)) => Some(fingerprint),
            _ => self.former.as_ref().map(|former| former.fingerprint),
        }
    }

    /// A warning where `-b` asks for a status endpoint and the process's port leaves none for it.
    fn no_status_port(&self) -> Option<String> {
        let port = self.topology.process(self.topology.me).listen_port;
        let is_missed = self.arguments.control && self.status_port().is_none();
        is_missed.then(|| {
            format!(
                "command line: -b: no status endpoint: its port would be {port} + 10000, which is out of range; set \
                 raft.control_port, or use a process port below 55536"
            )
        })
    }

    /// A warning where a process on this host listens on the status endpoint's port.
    fn taken_status_port(&self) -> Option<String> {
        let port = self.status_port()?;
        let host = self.topology.process(self.topology.me).host_address();
        let taken = |process: &&topology::Process| process.listen_port == port && process.host_address() == host;
        let by = self.topology.processes.iter().find(taken)?;
        let name = error::quoted(&by.name);
        Some(format!("raft.control_port: the status endpoint's port {port} is the one that process {name} listens on"))
    }
}

/// Reads what `setup` is given. `arguments` begins with the program's name, as `argv` does;
/// `environment` looks a variable up.
///
/// # Errors
/// The first mistake found, with its file, line and key.
pub fn load(
    arguments: &[String],
    environment: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Configuration, ConfigError> {
    let arguments = Arguments::parse(arguments)?;
    let me = arguments.process.clone();
    let sections = Sections::read(&arguments.files)?;
    configure(arguments, sections, Some(&me), environment)
}

/// Reads the files of a shard, and the variables `MAKO_RAFT_*`, for the process with this name.
///
/// # Errors
/// As [`load`].
pub fn from_files(files: &[impl AsRef<str>], process: &str) -> Result<Configuration, ConfigError> {
    let files = files.iter().flat_map(|file| ["-f", file.as_ref()]);
    let arguments: Vec<String> = ["", "-P", process].into_iter().chain(files).map(str::to_owned).collect();
    load(&arguments, &|name| std::env::var_os(name))
}

/// The same for who looks at the shard from outside and is none of its processes: as the first one sees it.
///
/// # Errors
/// As [`load`].
#[doc(hidden)]
pub fn load_shard(
    files: &[String],
    environment: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Configuration, ConfigError> {
    let options = files.iter().flat_map(|file| ["-f".to_owned(), file.clone()]);
    // Mako starts its processes with a status port.
    let arguments: Vec<String> = ["".to_owned(), "-b".to_owned()].into_iter().chain(options).collect();
    let loaded = Arguments::parse(&arguments).and_then(|arguments| {
        let sections = Sections::read(&arguments.files)?;
        configure(arguments, sections, None, environment)
    });
    if let (Err(_), [file]) = (&loaded, files) {
        cluster::ClusterFile::check_sections(file)?;
    }
    loaded
}

fn configure(
    arguments: Arguments,
    mut sections: Sections,
    me: Option<&str>,
    environment: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Configuration, ConfigError> {
    joining::inherit(&mut sections, environment);
    let mut warnings = std::mem::take(&mut sections.warnings);
    // The files of a named shard need not list the process. It then finds itself in the member table.
    let is_named = sections.raft.contains_key("shard_name") || environment("MAKO_RAFT_SHARD_NAME").is_some();
    let (topology, unlisted) = match shard::topology(&sections, me) {
        Err(error) if is_named => (shard::topology(&sections, None)?, Some(error)),
        topology => (topology?, None),
    };
    let (topology, odd) = topology;
    misplaced::check_names(&sections, &topology)?;
    warnings.extend(odd);
    warnings.extend(mode::warnings(&sections.mode));
    let embedded = members::embedded(&sections)?;
    if embedded.is_some() {
        warnings.extend(members::drop_removed_preference(&mut sections, &topology));
    }
    let (settings, odd) = Settings::read(&sections.raft, environment, &arguments, &topology)?;
    warnings.extend(odd);
    match (&settings.shard_name, unlisted) {
        (None, Some(error)) => return Err(error),
        (Some(_), _) if topology.groups().len() > 1 => {
            let place = Place::whole(&arguments.files.join(", "));
            let expected = "no name, because only a shard with one set of voters has a member table";
            return Err(ConfigError::new(place, "raft.shard_name", "a name for partitions with different voters", expected));
        }
        _ => {}
    }
    if let Some(replication) = arguments.replication.as_deref().filter(|name| !name.eq_ignore_ascii_case("raft")) {
        let replication = error::quoted(replication);
        warnings.push(format!("command line: --replication: {replication} is ignored; this library replicates over raft"));
    }
    let former = match &settings.moved_from {
        Some(MovedFrom::Files(files)) => Some(former::read(files, &topology, &sections, environment)?),
        _ => None,
    };
    let files = Configuration { topology, former, settings, arguments, warnings, members_file: None };
    let mut configuration = members::resolve(files, embedded, me.is_some(), environment)?;
    if configuration.former.is_some() && me.is_some() && configuration.settings.data_dir.is_none() {
        return Err(former::needs_data_directory(&configuration.arguments.files));
    }
    configuration.warnings.extend(configuration.no_status_port().or_else(|| configuration.taken_status_port()));
    Ok(configuration)
}

/// The `host` section of one file: process name to address. Needs nothing else of the file to be
/// right.
///
/// # Errors
/// The file can't be read, is no YAML, or has no such section.
pub fn hosts(file: &str) -> Result<BTreeMap<String, String>, ConfigError> {
    sections::hosts(file)
}
