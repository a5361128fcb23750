//! Whether a replica keeps its Raft log on disk or in memory.
//!
//! There is no default directory. A relative one would be lost with the working directory, and any
//! other would replay the logs of one test into the next.

use std::path::Path;

use super::{Durability, Given, Settings};
use crate::config::{ConfigError, Configuration, Place};

/// What a host does if it has neither a data directory nor `durability: memory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithoutChoice {
    /// It does not start.
    Refuse,
    /// It runs in memory, as Mako's own helpers do.
    UseMemory,
}

/// Chooses between a directory and `memory`. `-r` beats a variable, and a variable beats the files.
///
/// # Errors
/// The files, or the variables, have both.
pub(super) fn settle(
    settings: &mut Settings,
    given: &Given,
    from_arguments: Option<&Path>,
) -> Result<(), ConfigError> {
    let (directory, durability) = (given.get("data_dir"), given.get("durability"));
    if let Some((place, key)) = durability
        && let Some((its_place, its_key)) = directory
        && settings.durability == Durability::Memory
        && settings.data_dir.is_some()
    {
        match (*place == Place::Environment, *its_place == Place::Environment) {
            (true, false) => settings.data_dir = None,
            (false, true) => {}
            _ => {
                let found = format!("memory, although {its_key} is set");
                return Err(ConfigError::new(place.clone(), key, found, "only one of the two"));
            }
        }
    }
    if let Some(path) = from_arguments {
        settings.data_dir = Some(path.to_owned());
    }
    if settings.data_dir.is_some() && settings.durability == Durability::Memory {
        settings.durability = Durability::Fsync;
    }
    // A `data_dir` without a value is what a template leaves of an undefined variable.
    settings.asks_for_disk =
        settings.durability != Durability::Memory && directory.or(durability).is_some();
    Ok(())
}

impl Configuration {
    /// The data directory, from `-r` or else from the settings.
    #[doc(hidden)]
    pub fn data_dir(&self) -> Option<&Path> {
        self.arguments.data_dir.as_deref().or(self.settings.data_dir.as_deref())
    }

    /// Whether the replica would run in memory only because nothing else was said.
    #[doc(hidden)]
    pub fn lacks_storage_choice(&self) -> bool {
        self.data_dir().is_none() && self.settings.durability != Durability::Memory
    }

    /// Only a starting replica applies this, because its unit may supply the directory.
    ///
    /// # Errors
    /// The replica has no directory, and may not run in memory.
    #[doc(hidden)]
    pub fn check_storage(&self, without_choice: WithoutChoice) -> Result<(), ConfigError> {
        let asks_for_disk = self.settings.asks_for_disk;
        if !self.lacks_storage_choice()
            || without_choice == WithoutChoice::UseMemory && !asks_for_disk
        {
            return Ok(());
        }
        let found = if asks_for_disk {
            "no directory, although the settings ask for a disk"
        } else {
            "not set"
        };
        Err(ConfigError::new(
            Place::whole(&self.arguments.files.join(", ")),
            "raft.data_dir",
            found,
            "a directory for this replica's data, there or in MAKO_RAFT_DATA_DIR. To run in memory \
             and lose all data when the shard stops, set raft.durability: memory or \
             MAKO_RAFT_DURABILITY=memory",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::{Files, SHARD};

    const DIRECTORY: &str = "MAKO_RAFT_DATA_DIR";
    const DURABILITY: &str = "MAKO_RAFT_DURABILITY";

    fn with(raft: &str) -> Files {
        Files::with(&format!("{SHARD}raft: {{{raft}}}\n"))
    }

    fn storage(files: Files, arguments: &[&str]) -> (Option<String>, Durability) {
        let loaded = files.load(arguments).unwrap();
        loaded.check_storage(WithoutChoice::Refuse).unwrap();
        (loaded.data_dir().map(|path| path.display().to_string()), loaded.settings.durability)
    }

    #[test]
    fn the_command_line_beats_a_variable_and_a_variable_beats_the_file() {
        let (memory, disk) = ((None, Durability::Memory), (Some("/d".into()), Durability::Fsync));
        assert_eq!(storage(with("durability: memory"), &[]), memory);
        assert_eq!(storage(with("durability: memory"), &["-r", "/d"]), disk);
        assert_eq!(storage(with("durability: memory").variable(DIRECTORY, "/d"), &[]), disk);
        assert_eq!(storage(with("data_dir: /e").variable(DURABILITY, "memory"), &[]), memory);
        assert_eq!(storage(with("").variable(DURABILITY, "memory"), &["-r", "/d"]), disk);
        let os = with("durability: os").variable(DIRECTORY, "/d");
        assert_eq!(storage(os, &[]), (disk.0, Durability::Os));
    }

    #[test]
    fn memory_and_a_directory_conflict_within_one_source() {
        assert_eq!(
            with("durability: memory, data_dir: /d").load(&["-r", "/e"]).unwrap_err(),
            "a.yml:7: raft.durability: memory, although raft.data_dir is set; expected only one \
             of the two"
        );
        let variables = with("").variable(DURABILITY, "memory").variable(DIRECTORY, "/d");
        assert!(variables.load(&[]).unwrap_err().contains("although MAKO_RAFT_DATA_DIR is set"));
    }

    #[test]
    fn only_a_host_that_defaults_to_memory_starts_without_a_choice() {
        let loaded = with("").load(&[]).unwrap();
        loaded.check_storage(WithoutChoice::UseMemory).unwrap();
        let error = loaded.check_storage(WithoutChoice::Refuse).unwrap_err().to_string();
        assert!(error.contains("raft.data_dir: not set") && error.contains(DURABILITY), "{error}");
    }

    #[test]
    fn no_host_starts_in_memory_if_a_setting_asks_for_a_disk() {
        for files in [
            with("durability: fsync"),
            with("durability: os"),
            with("data_dir: "),
            with("durability: memory").variable(DURABILITY, "fsync"),
        ] {
            let error = files.load(&[]).unwrap().check_storage(WithoutChoice::UseMemory);
            assert!(error.unwrap_err().to_string().contains("the settings ask for a disk"));
        }
    }
}
