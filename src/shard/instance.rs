//! What a running replica consists of, and the steps by which it starts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::config::cluster::{voters_of, ClusterFile, ListedShard};
use crate::config::members::{other_shards, read_history, read_lineage, MemberTable};
use crate::config::settings::WithoutChoice;
use crate::config::{self, description, Configuration};
use crate::ids::{GroupId, Level, Levels};
use crate::runtime::{
    Bound, Cluster, MembersConfig, Runtime, RuntimeConfig, RuntimeHost, StartError, Storage,
    Threads,
};
use crate::storage::disk::files::LockError;
use crate::storage::disk::{self, DiskError, FileSystem, RealFiles};
use crate::storage::snapshot::spill_directory;
use crate::transport::{listen, own_addresses, ClusterPeers};
use crate::types::cluster::Listing;
use crate::types::read::ReadError;

use super::last_backup::LastBackup;
use super::live_configuration::LiveConfiguration;
use super::pending::pending;
use super::{certificates, plaintext, run_id, runtime_config, Error, Pending};

/// The part of a replica that its handle shares with its status endpoint.
pub(crate) struct Instance {
    pub live: Arc<LiveConfiguration>,
    pub runtime: Runtime,
    pub cluster: Option<Cluster>,
    pub last_backup: LastBackup,
    /// Why it has no control socket, although that is not turned off.
    pub control_problem: OnceLock<String>,
}

impl Instance {
    /// See [`super::Shard::read_barrier`].
    pub fn read_barrier(&self, timeout: Duration) -> Pending<()> {
        let (completer, result) = pending();
        if self.live.has_one_group() {
            let failure = self.runtime.failure_cell().clone();
            let end = move |end| {
                completer.complete(match end {
                    Err(ReadError::ShuttingDown) => Err(Error::ended(failure.reason())),
                    end => end.map_err(Error::from),
                });
            };
            self.runtime.start_read(timeout, Box::new(end));
        } else {
            let reason = "a read barrier needs a shard whose partitions all have the same voters";
            completer.complete(Err(Error::Invalid(reason.to_owned())));
        }
        result
    }

    /// What the members have published, by name.
    pub fn published(&self) -> BTreeMap<String, String> {
        self.live.name_texts(&self.runtime.texts())
    }

    /// Creates the files that only describe the replica again if they are missing. Call it regularly.
    pub(super) fn restore_optional_files(&self) {
        let Some(data_dir) = &self.runtime.data_dir else { return };
        // A directory that has been emptied must stay empty.
        if self.runtime.failure_cell().is_set()
            || !disk::group_directory(data_dir, GroupId(0)).exists()
        {
            return;
        }
        self.last_backup.refresh();
        if !data_dir.join(MemberTable::DESCRIPTION_FILE_NAME).exists() {
            // The next call tries again.
            let _ = description::store(&self.live.get(), data_dir);
        }
    }
}

/// Logs the warnings of a configuration, and applies the rules that only a starting replica can.
pub(crate) fn check_start(
    configuration: &Configuration,
    without_choice: WithoutChoice,
) -> Result<(), Error> {
    for warning in &configuration.warnings {
        log::warn!("{warning}");
    }
    config::check_variables()?;
    config::joining::check(configuration)?;
    plaintext::check_start(configuration).map_err(Error::Invalid)?;
    Ok(configuration.check_storage(without_choice)?)
}

/// A replica whose certificates are loaded and whose storage is open. It has no port or thread yet.
pub(crate) struct Prepared {
    pub live: Arc<LiveConfiguration>,
    config: RuntimeConfig,
    /// `None` after a failed start has used it up.
    storage: Option<Storage>,
}

impl Prepared {
    /// For the stand-in of `search.rs`.
    pub(super) fn of_unlisted(stand_in: Configuration) -> Result<Self, Error> {
        let mut prepared = Self::load(Arc::new(LiveConfiguration::new(stand_in)))?;
        prepared.config.start.is_unlisted = true;
        Ok(prepared)
    }

    pub(super) fn of_listed(configuration: Configuration) -> Result<Self, Error> {
        Self::of_member(Arc::new(LiveConfiguration::new(configuration)))
    }

    fn of_member(live: Arc<LiveConfiguration>) -> Result<Self, Error> {
        let prepared = Self::load(live)?;
        let _scope = prepared.live.names().enter();
        if let Some(warning) = plaintext::warning(&prepared.live.get()) {
            log::warn!("{warning}");
        }
        describe(&prepared.live.get(), &prepared.config);
        Ok(prepared)
    }

    fn load(live: Arc<LiveConfiguration>) -> Result<Self, Error> {
        let (_scope, configuration) = (live.names().enter(), live.get());
        let tls =
            certificates::load(&configuration).map_err(|it| Error::Invalid(it.to_string()))?;
        let members = MembersConfig { table: live.table(), observer: live.clone() };
        let mut config = RuntimeConfig {
            tls,
            cluster: cluster_of(&configuration)?,
            members: live.has_one_group().then_some(members),
            ..runtime_config::runtime_config(&configuration, run_id::new_run())
        };
        if let Some(((directory, _), group)) = config.disk.as_ref().zip(config.groups.first()) {
            let log = disk::group_directory(directory, group.id);
            disk::reassign_unused(&log, &live.table(), config.me, config.shard_name.is_some())
                .map_err(StartError::Disk)?;
        }
        let storage = Storage::open(&config)?;
        if let Some((directory, _)) = &config.disk {
            check_level(directory, storage.level(), configuration.settings.level_max)?;
            config.start.record = read_lineage(directory).map_err(Error::Invalid)?;
            config.start.history = read_history(directory);
            live.save_description(directory);
        }
        Ok(Self { live, config, storage: Some(storage) })
    }

    /// With `false`, the replica leaves the bootstrap and the first campaign to the others.
    pub fn set_campaign_at_start(&mut self, campaigns: bool) {
        self.config.campaign_at_start = campaigns;
    }

    /// `None` for a single shard.
    pub fn cluster(&self) -> Option<Cluster> {
        self.config.cluster.as_ref().map(|(cluster, _)| cluster.clone())
    }

    /// Listens on the replica's port. After an error it may be called again.
    pub(super) fn bind(
        &mut self,
        host: Arc<dyn RuntimeHost>,
    ) -> Result<(Instance, Threads), Error> {
        let _scope = self.live.names().enter();
        let storage = self.storage.take().map_or_else(|| Storage::open(&self.config), Ok)?;
        let (runtime, threads) = Bound::new(self.config.clone(), storage, host)?.split();
        let instance = Instance {
            live: self.live.clone(),
            last_backup: LastBackup::open(runtime.data_dir.as_deref()),
            runtime,
            cluster: self.cluster(),
            control_problem: OnceLock::new(),
        };
        Ok((instance, threads))
    }
}

/// The parts of a replica that its handle needs before the process has been found in the member table.
pub(super) struct Reserved {
    live: Arc<LiveConfiguration>,
    cluster: Option<(Cluster, ClusterPeers)>,
}

impl Reserved {
    /// Also finds the errors of the start that do not depend on the member table.
    pub fn new(unlisted: &Configuration, stand_in: &Configuration) -> Result<Self, Error> {
        let settings = &unlisted.settings;
        if let Some(directory) = unlisted.data_dir() {
            check_lock(&disk::group_directory(directory, GroupId(0)))?;
        } else if settings.spill_bytes > 0 && settings.spill_dir.is_some() {
            spill_directory(settings.spill_dir.as_deref()).map_err(StartError::Spill)?;
        }
        let with_port = |(host, port): &(String, Option<u16>)| Some((host.clone(), (*port)?));
        let places: Vec<_> = settings.listen.iter().filter_map(with_port).collect();
        if !places.is_empty() {
            own_addresses(&places).and_then(|it| listen(&it)).map_err(StartError::Transport)?;
        }
        let live = Arc::new(LiveConfiguration::new(stand_in.clone()));
        Ok(Self { live, cluster: cluster_of(unlisted)? })
    }

    pub fn live(&self) -> &Arc<LiveConfiguration> {
        &self.live
    }

    pub fn cluster(&self) -> Option<Cluster> {
        self.cluster.as_ref().map(|(cluster, _)| cluster.clone())
    }

    pub fn prepare(self, listed: Configuration) -> Result<Prepared, Error> {
        self.live.replace(listed);
        let mut prepared = Prepared::of_member(self.live)?;
        if let Some(((cluster, peers), (known, early))) =
            prepared.config.cluster.as_mut().zip(self.cluster)
        {
            if peers.place != early.place {
                return Err(Error::Invalid(format!(
                    "the process was started as {}, but the cluster file now makes it {}; restart it",
                    early.place, peers.place
                )));
            }
            (*cluster, peers.channels) = (known, early.channels);
        }
        Ok(prepared)
    }
}

/// A replica that withholds the level of its own shard would be refused by every other member.
fn check_level(directory: &Path, committed: Level, level_max: Level) -> Result<(), Error> {
    // The setting is not the cause if only a later release has that level.
    if committed <= level_max || committed > Levels::OURS.max {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "raft.level_max is {}, but the shard in {} has already moved to {committed}, which cannot \
         be undone; remove that setting (or MAKO_RAFT_LEVEL_MAX), or raise it to {}",
        level_max.0,
        directory.display(),
        committed.0
    )))
}

/// Fails unless the directory of a Raft log can be created and locked.
fn check_lock(directory: &Path) -> Result<(), Error> {
    let created = RealFiles.create_directory(directory).map_err(LockError::Io);
    match created.and_then(|()| RealFiles.lock(&directory.join("LOCK"))) {
        Ok(_released) => Ok(()),
        Err(LockError::Held { pid }) => {
            Err(StartError::Disk(DiskError::Locked { directory: directory.into(), pid }).into())
        }
        Err(LockError::Io(error)) => Err(Error::Io(format!(
            "cannot use {}: {error}; check raft.data_dir",
            directory.display()
        ))),
    }
}

fn cluster_of(configuration: &Configuration) -> Result<Option<(Cluster, ClusterPeers)>, Error> {
    let found = ClusterFile::of(configuration).map_err(|it| Error::Invalid(it.to_string()))?;
    let Some((file, place)) = found else { return Ok(None) };
    log::info!("this is {place}");
    if let Err(error) = file.check_names() {
        log::warn!("{error}");
    }
    let listing =
        |it: &ListedShard| Listing { name: it.name().map(Into::into), voters: it.voters() };
    let mut shards: Vec<_> = file.shards.iter().map(listing).collect();
    // The listed file may be older than the member table.
    let name = configuration.settings.shard_name.as_ref().map(ToString::to_string);
    shards[usize::from(place.shard)] = Listing { name, voters: voters_of(&configuration.topology) };
    let stored = configuration.members_file.as_deref().map(other_shards::path).and_then(|path| {
        let warn = |error: &_| log::warn!("ignoring {}: {error}", path.display());
        other_shards::read(&path, &place).inspect_err(warn).ok()
    });
    let learned = stored.unwrap_or_default();
    let (channels, partitions) = (Arc::default(), configuration.topology.partitions.len());
    let cluster = Cluster::new(place.clone(), Arc::clone(&channels));
    Ok(Some((cluster, ClusterPeers { place, shards, learned, channels, partitions })))
}

fn describe(configuration: &Configuration, config: &RuntimeConfig) {
    let topology = &configuration.topology;
    let me = topology.process(topology.me);
    let processes = topology.processes.iter();
    let processes = processes.map(|it| format!("{} at {}", it.name, it.peer_address()));
    if let Some(name) = &config.shard_name {
        log::info!("the shard's name: {name}");
    }
    log::info!("the shard's processes: {}", processes.collect::<Vec<_>>().join(", "));
    let place = config.disk.as_ref().map(|(directory, _)| format!("in {}", directory.display()));
    log::info!(
        "starting {}, incarnation {}: {} partitions, {} processes, groups {:?}; peers \
         connect to {}, the port of its first site ({}); the log is {}",
        me.id,
        config.run,
        topology.partitions.len(),
        topology.processes.len(),
        config.groups.iter().map(|group| group.id.0).collect::<Vec<_>>(),
        me.peer_address(),
        topology.site(me.sites[0]).name,
        place.as_deref().unwrap_or("in memory only"),
    );
}
