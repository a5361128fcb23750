//! The files that `raft.moved_from` names: those of a stopped shard before its hosts or ports changed.

use std::ffi::OsString;
use std::path::PathBuf;

use super::sections::Sections;
use super::shard;
use super::topology::Topology;
use super::{ConfigError, Place};

const KEY: &str = "raft.moved_from";
const VARIABLE: &str = "MAKO_RAFT_MOVED_FROM";

/// Reads the former `files`, which may differ from the present ones only in their addresses.
pub(super) fn read(
    files: &[PathBuf],
    present: &Topology,
    sections: &Sections,
    environment: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Topology, ConfigError> {
    let given = sections.raft.get("moved_from").filter(|_| environment(VARIABLE).is_none());
    let refused = |found: String, expected: &str| match given {
        Some(given) => ConfigError::new(given.place(), KEY, found, expected),
        None => ConfigError::new(Place::Environment, VARIABLE, found, expected),
    };
    if let Some(missing) = files.iter().find(|file| !file.exists()) {
        let found = format!("{} does not exist", missing.display());
        return Err(refused(found, "the shard's former files, stored next to the current ones"));
    }
    let names: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
    let (former, _) = shard::topology(&Sections::read(&names)?, None)?;
    let names = names.join(", ");
    if former.fingerprint == present.fingerprint {
        let found = format!("{names} has the same processes, hosts and ports as these files");
        Err(refused(found, "the shard's former files; remove the setting if nothing has moved"))
    } else if former.names_fingerprint != present.names_fingerprint {
        let found = format!("{names} has other processes or partitions than these files");
        let expected = "only other hosts and ports. Use mako-raft member to add or remove a \
                        process; if that change is complete, remove the setting";
        Err(refused(found, expected))
    } else {
        Ok(former)
    }
}

/// A shard in memory would lose its data if its replicas were restarted with the new files.
pub(super) fn needs_data_directory(files: &[String]) -> ConfigError {
    let expected = "a data directory. Move a running process with mako-raft member update, or \
                    remove the setting if the move is complete";
    ConfigError::new(Place::whole(&files.join(", ")), KEY, "a shard in memory", expected)
}
