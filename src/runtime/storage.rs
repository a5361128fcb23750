//! Opens the data directory, or finds a spill directory, before anything else starts.

use std::path::PathBuf;
use std::sync::Arc;

use super::config::{GroupConfig, RuntimeConfig};
use super::error::StartError;
use crate::ids::Level;
use crate::replica::Recovered;
use crate::storage::disk::{self, DiskLog, DiskOptions, FileSystem, Prepare, RealFiles};
use crate::storage::snapshot::spill_directory;

/// A start keeps this much of the Raft log in memory. Filling fresh pages with more would take longer
/// than the scan of the log, and the replay reads the rest when it needs it.
const TAIL_BYTES_MAX: u64 = 16 << 20;

/// The open storage of each group, in the order of the configuration.
pub struct Storage(Vec<GroupStorage>);

/// A group may have a Raft log on disk and a spill directory.
#[derive(Default)]
pub(super) struct GroupStorage {
    pub log: Option<DiskLog>,
    /// `None` if the Raft log is new.
    pub recovered: Option<Recovered>,
    pub spill_dir: Option<PathBuf>,
    /// Why no default spill directory is usable.
    pub spill_problem: Option<String>,
}

impl GroupStorage {
    /// A replica with a Raft log on disk spills nothing else, and uses its data directory.
    pub fn add_spill_for_held_logs(&mut self, config: &RuntimeConfig) {
        if let Some((directory, _)) = &config.disk {
            self.spill_dir = (config.snapshots.spill_bytes > 0).then(|| directory.clone());
        }
    }
}

impl Storage {
    /// Opens what `config` asks for.
    ///
    /// # Errors
    /// A directory cannot be used.
    pub fn open(config: &RuntimeConfig) -> Result<Self, StartError> {
        let files: Arc<dyn FileSystem> = Arc::new(RealFiles);
        Self::open_on(config, disk::segment_bytes(config.limits.log_disk_bytes), &files)
    }

    /// The same with another file system and segment size.
    ///
    /// # Errors
    /// A directory cannot be used.
    pub fn open_on(
        config: &RuntimeConfig,
        segment_bytes: u64,
        files: &Arc<dyn FileSystem>,
    ) -> Result<Self, StartError> {
        let Some((directory, durability)) = &config.disk else { return Self::in_memory(config) };
        let options = |group: &GroupConfig| DiskOptions {
            segment_bytes,
            durability: *durability,
            prepare: Prepare::InBackground,
            // The other half is for the entries that a replay reads.
            memory_tail_bytes: (config.log_memory_bytes() as u64 / 2).min(TAIL_BYTES_MAX),
            outline_bytes: config.log_memory_bytes() as u64 / 8,
            shard_fingerprint: config.shard_fingerprint,
            addressed_fingerprint: config.addressed_fingerprint,
            moved_from: config.moved_from,
            process: config.me,
            group: group.id,
            partitions: group.partitions.clone(),
        };
        let options: Vec<DiskOptions> = config.groups.iter().map(options).collect();
        disk::check_layout(&**files, directory, &options).map_err(StartError::Disk)?;
        let mut groups = Vec::new();
        for options in options {
            let path = disk::group_directory(directory, options.group);
            let (recovered, log) =
                DiskLog::open(&path, options, files.clone()).map_err(StartError::Disk)?;
            groups.push(GroupStorage { log: Some(log), recovered, ..GroupStorage::default() });
        }
        disk::make_private(&**files, directory);
        if groups.iter().any(|group| group.recovered.is_none()) {
            // Only the operator can tell a first start from a wrong path.
            log::info!(
                "durable log: starting an empty log in {}; if this process should have data, \
                 stop it and check raft.data_dir",
                directory.display()
            );
        }
        Ok(Self(groups))
    }

    fn in_memory(config: &RuntimeConfig) -> Result<Self, StartError> {
        let configured = config.snapshots.spill_dir.as_deref();
        let found = (config.snapshots.spill_bytes > 0).then(|| spill_directory(configured));
        let (spill_dir, mut problem) = match found.transpose() {
            Ok(directory) => (directory, None),
            Err(reason) if configured.is_some() => return Err(StartError::Spill(reason)),
            Err(reason) => (None, Some(reason)),
        };
        let group = |_| GroupStorage {
            spill_dir: spill_dir.clone(),
            spill_problem: problem.take(),
            ..GroupStorage::default()
        };
        Ok(Self(config.groups.iter().map(group).collect()))
    }

    /// The highest level that a Raft log on disk has committed.
    pub(crate) fn level(&self) -> Level {
        let logs = self.0.iter().filter_map(|group| group.log.as_ref());
        logs.map(DiskLog::recovered_level).max().unwrap_or_default()
    }

    pub(super) fn into_groups(self) -> Vec<GroupStorage> {
        self.0
    }
}
