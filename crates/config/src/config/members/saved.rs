//! The files in which a process keeps the member table and the record of its lineage.
//!
//! Without the table, replicas that restart with stale files could bootstrap a second shard.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::{embedded, quote, render};
use crate::config::sections::Sections;
use crate::config::yaml::Value;
use crate::config::{ConfigError, Configuration, Settings};
use crate::sys::descriptors;
use crate::types::introduction::LineageRecord;
use crate::types::lineage::history::HistoryRecord;
use crate::types::members::{MemberTable, ShardName};

const SUFFIX: &str = ".members.yml";
/// The key beside the table that holds the name of its shard. Earlier releases ignore it.
const NAME_KEY: &str = "shard_name";

/// A table that a member has saved.
pub(super) struct Saved {
    pub path: PathBuf,
    pub table: MemberTable,
    pub shard_name: Option<ShardName>,
}

/// Where the tables of this machine are.
pub(super) enum Location {
    DataDir(PathBuf),
    /// Several processes and shards may share it.
    StateDir(PathBuf),
}

impl Location {
    pub fn of(settings: &Settings, environment: &dyn Fn(&str) -> Option<OsString>) -> Option<Self> {
        // systemd sets STATE_DIRECTORY, a list, for a service with `StateDirectory=`.
        let defaults = [
            ("STATE_DIRECTORY", ""),
            ("XDG_STATE_HOME", "mako-raft"),
            ("HOME", ".local/state/mako-raft"),
        ];
        let default = defaults.into_iter().find_map(|(variable, below)| {
            let directory = std::env::split_paths(&environment(variable)?).next()?;
            directory.is_absolute().then(|| directory.join(below))
        });
        // The host may change its working directory later.
        let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
        match settings.data_dir.clone() {
            Some(directory) => Some(Self::DataDir(absolute(directory))),
            None => settings.state_dir.clone().or(default).map(absolute).map(Self::StateDir),
        }
    }

    /// The file of one process.
    pub fn file(&self, configuration: &Configuration) -> PathBuf {
        let Configuration { topology, settings, arguments, .. } = configuration;
        let stem = match &settings.shard_name {
            Some(name) => name.file_stem(&arguments.process),
            None => format!("{:016x}-{}", topology.fingerprint, topology.me.0),
        };
        match self {
            Self::DataDir(directory) => directory.join(MemberTable::FILE_NAME),
            Self::StateDir(directory) => directory.join(stem + SUFFIX),
        }
    }

    /// Every table that is saved here, of any shard. A file that cannot be read is an error only
    /// if it may belong to the shard with this fingerprint.
    pub fn tables(&self, fingerprint: u64) -> Result<Vec<Saved>, ConfigError> {
        let (directory, suffix, own) = match self {
            Self::DataDir(directory) => {
                (directory, MemberTable::FILE_NAME, MemberTable::FILE_NAME.into())
            }
            Self::StateDir(directory) => (directory, SUFFIX, format!("{fingerprint:016x}-")),
        };
        let mut tables = Vec::new();
        for entry in descriptors::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            match name.ends_with(suffix).then(|| read(&entry.path())) {
                Some(Ok(saved)) => tables.push(saved),
                Some(Err(error)) if name.starts_with(&own) => return Err(error),
                Some(Err(_)) | None => {}
            }
        }
        Ok(tables)
    }
}

fn read(path: &Path) -> Result<Saved, ConfigError> {
    let name = path.display().to_string();
    let parse = |sections: Sections| {
        let shard_name = match sections.membership.get(NAME_KEY).map(|it| &it.node.value) {
            Some(Value::Scalar(name)) => name.parse().ok(),
            _ => None,
        };
        Ok(embedded(&sections)?.map(|table| Saved { path: path.to_owned(), table, shard_name }))
    };
    let saved = Sections::read(std::slice::from_ref(&name)).and_then(parse);
    let found =
        saved.as_ref().map_or_else(|error| error.found.clone(), |_| "no member table".into());
    saved.ok().flatten().ok_or_else(|| {
        let remedy = "the member table that a replica saved; replace this file with the output of \
                      mako-raft member list --yaml";
        ConfigError::new(crate::config::Place::whole(&name), "", found, remedy)
    })
}

/// Replaces the file at `path` durably.
///
/// # Errors
/// The system's.
#[doc(hidden)]
pub fn save(path: &Path, table: &MemberTable) -> io::Result<()> {
    save_named(path, table, None)
}

/// The same with the name of the shard, if it has one.
#[doc(hidden)]
pub fn save_named(path: &Path, table: &MemberTable, name: Option<&ShardName>) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    DirBuilder::new().mode(0o700).recursive(true).create(directory)?;
    let name = name.map(|name| format!("  {NAME_KEY}: {}\n", quote(name.as_str())));
    replace_file(path, &(render(table) + &name.unwrap_or_default()))
}

/// The name of the shard that a data directory belongs to, if it has one.
#[doc(hidden)]
pub fn shard_name_in(data_dir: &Path) -> Option<ShardName> {
    read(&data_dir.join(MemberTable::FILE_NAME)).ok()?.shard_name
}

/// Removes the tables beside `path` that an earlier lineage of the shard has left in a state
/// directory, and that would outrank `table` at the next start.
#[doc(hidden)]
pub fn remove_others(path: &Path, table: &MemberTable, name: Option<&ShardName>) -> io::Result<()> {
    let directory = Location::StateDir(path.parent().ok_or(io::ErrorKind::InvalidInput)?.into());
    for saved in directory.tables(table.shard.fingerprint).unwrap_or_default() {
        let Saved { path: other_path, table: other, shard_name } = saved;
        let is_same_shard = shard_name.map_or(other.shard == table.shard, |it| Some(&it) == name);
        let is_ours = other.owner().is_some() && other.owner() == table.owner();
        if is_same_shard && other.supersedes(table) && !is_ours {
            // Another process on this machine may be doing the same.
            match fs::remove_file(other_path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
    Ok(())
}

/// The history in a data directory. A damaged file only costs what the peers and the Raft log do not
/// restore, so it is ignored.
#[doc(hidden)]
pub fn read_history(data_dir: &Path) -> Option<HistoryRecord> {
    let path = data_dir.join(HistoryRecord::FILE_NAME);
    let record = match descriptors::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        text => text.map_err(|error| error.to_string()).and_then(|text| text.parse()),
    };
    record.inspect_err(|cause| log::warn!("ignoring {}: {cause}", path.display())).ok()
}

/// The record in a data directory. Earlier releases have written none.
#[doc(hidden)]
pub fn read_lineage(data_dir: &Path) -> Result<Option<LineageRecord>, String> {
    let path = data_dir.join(LineageRecord::FILE_NAME);
    let record = match descriptors::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| error.to_string()).and_then(|text| text.parse()),
    };
    record.map(Some).map_err(|cause| {
        format!(
            "cannot read {}: {cause}; delete this file, and the other members restore it",
            path.display()
        )
    })
}

/// Reads the member table and the record of the lineage in `data_dir`, as a start does.
///
/// # Errors
/// Why a start would fail.
#[doc(hidden)]
pub fn verify_directory(data_dir: &Path) -> Result<(), String> {
    Location::DataDir(data_dir.to_owned()).tables(0).map_err(|error| error.to_string())?;
    read_lineage(data_dir).map(drop)
}

/// Replaces the file atomically.
#[doc(hidden)]
pub fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let temporary = path.with_extension("new");
    let _ = fs::remove_file(&temporary);
    let mut file = descriptors::open(|| {
        File::options().write(true).create_new(true).mode(0o600).open(&temporary)
    })?;
    // A host that starts as root and drops its privileges must still be able to read it.
    let owner = fs::metadata(directory)?;
    let _ = std::os::unix::fs::fchown(&file, Some(owner.uid()), None);
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    descriptors::open_file(directory)?.sync_all()
}
