//! The replica from which a restore or an import creates a new shard, and its data directory.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use mako_raft::backup::sync_parent;
use mako_raft::config::cluster::ClusterFile;
use mako_raft::config::settings::BootstrapMode;
use mako_raft::config::{self, topology::Role, Configuration, Settings};
use mako_raft::ids::GroupId;
use mako_raft::storage::disk::{self, DiskOptions, Prepare};
use mako_raft::types::cluster::Place;

use crate::arguments::NewShard;
use crate::replicas::Replicas;
use crate::Unfinished;

/// A voter whose data directory is empty.
pub struct FirstReplica {
    replicas: Replicas,
    name: String,
    data_dir: PathBuf,
    options: DiskOptions,
    cluster: Option<(ClusterFile, Place)>,
}

impl FirstReplica {
    pub fn new(arguments: &NewShard) -> Result<Self, Unfinished> {
        let replicas = load(arguments)?;
        let (topology, settings) =
            (&replicas.configuration.topology, &replicas.configuration.settings);
        let process = replicas.voter(&arguments.process)?;
        let data_dir = arguments.data_dir.as_ref().or(settings.data_dir.as_ref());
        let missing = "no data directory: give -r DIRECTORY, or set raft.data_dir";
        let data_dir = data_dir.ok_or_else(|| Unfinished::Arguments(missing.to_owned()))?;
        let group = topology.groups().into_iter().find(|group| group.voters.contains(&process.id));
        let group =
            group.ok_or_else(|| format!("{} is not a voter of any partition", process.name))?;
        let options = DiskOptions {
            segment_bytes: disk::segment_bytes(settings.log_disk_bytes),
            prepare: Prepare::OnDemand,
            memory_tail_bytes: 0,
            addressed_fingerprint: topology.fingerprint,
            partitions: group.partitions.clone(),
            ..DiskOptions::new(topology.names_fingerprint, process.id, group.id)
        };
        let cluster = ClusterFile::of(&replicas.configuration)
            .map_err(|error| Unfinished::Arguments(error.to_string()))?;
        check_empty(data_dir)?;
        let (name, data_dir) = (process.name.clone(), data_dir.clone());
        Ok(Self { replicas, name, data_dir, options, cluster })
    }

    pub fn settings(&self) -> &Settings {
        &self.replicas.configuration.settings
    }

    /// Its shard's place in a cluster.
    pub fn place(&self) -> Option<&Place> {
        self.cluster.as_ref().map(|(_, place)| place)
    }

    /// Each worker of Mako calls the helper with its own number in the other shards.
    pub fn check_equal_partitions(&self) -> Result<(), Unfinished> {
        let here = self.options.partitions.len();
        let shards = self.cluster.iter().flat_map(|(file, _)| &file.shards);
        match shards.enumerate().find(|(_, shard)| shard.partitions() != here) {
            None => Ok(()),
            Some((number, other)) => Err(Unfinished::Arguments(format!(
                "this shard has {here} partitions, but shard {number} has {} in {}; all shards of \
                 a cluster must grow to the same number. Nothing was changed",
                other.partitions(),
                other.files.join(", ")
            ))),
        }
    }

    pub fn options(&self) -> DiskOptions {
        self.options.clone()
    }

    pub fn stage(&self) -> Result<Staging, String> {
        Staging::create(&self.data_dir, self.options.group)
    }

    /// Files that a host has kept from the old shard would hide the restored data.
    pub fn refuse_old_files(&self) -> Result<(), String> {
        mako_raft::shard::files_id::renew(&self.data_dir)
            .map_err(|error| format!("cannot write to {}: {error}", self.data_dir.display()))
    }

    /// Tells the operator how to start the shard. `files` names anything else that replicas keep.
    pub fn next_steps(&self, files: &str) -> String {
        let (name, place) = (&self.name, self.data_dir.display());
        let mut text = format!("Start {name} with the data directory {place}.\n");
        let others = self.replicas.processes().iter().filter(|other| other.name != *name);
        if others.clone().any(|other| other.role == Role::Voter) {
            text += &format!(
                "Start {} with empty data directories{files}.\n{}",
                others.map(|other| other.name.as_str()).collect::<Vec<_>>().join(", "),
                crate::bootstrap::START_ORDER
            );
        }
        text
    }
}

/// The shard as the restored replica will see it, which ignores the tables of replicas in memory.
fn load(arguments: &NewShard) -> Result<Replicas, Unfinished> {
    let environment = |name: &str| match (name, &arguments.data_dir) {
        ("MAKO_RAFT_DATA_DIR", Some(directory)) => Some(Path::new(".").join(directory).into()),
        // The directory takes precedence over `memory`.
        ("MAKO_RAFT_DURABILITY", Some(_)) => None,
        _ => std::env::var_os(name),
    };
    let files = &arguments.files;
    let invalid = |error: config::ConfigError| Unfinished::Arguments(error.to_string());
    if let (Some(data_dir), []) = (&arguments.data_dir, files.as_slice()) {
        let mut builder = config::Builder::new(&arguments.process).partitions(arguments.partitions);
        for (name, address) in &arguments.members {
            builder = builder.member(name, address);
        }
        return builder.data_dir(data_dir).build().map(Replicas::new).map_err(invalid);
    }
    if files.iter().any(|file| crate::shard_source::is_replica(file)) {
        let text = "this command creates a new shard; give each of its members with --member";
        return Err(Unfinished::Arguments(text.to_owned()));
    }
    if let ([file], true) = (&files[..], files.iter().all(|it| ClusterFile::is_one(it))) {
        return Err(crate::shard_source::refuse_cluster_file(file));
    }
    let configuration = config::load_shard(files, &environment).map_err(invalid)?;
    let layout = config::members::written_in(files).map_err(invalid)?.layout();
    if layout != configuration.topology.member_table().layout() {
        let text =
            "the member table of the old shard would override the addresses in these files; \
                    delete their membership section, and use an empty data directory";
        return Err(Unfinished::Arguments(text.to_owned()));
    }
    check_saved_table(files, &configuration, &arguments.process)?;
    Ok(Replicas::new(configuration))
}

/// A process that keeps its log in memory starts with the table that the old shard has saved on its
/// machine. It can join the restored replica `first` only if that table gives it the same identity.
fn check_saved_table(
    files: &[String],
    restored: &Configuration,
    first: &str,
) -> Result<(), Unfinished> {
    let Ok(others) = config::load_shard(files, &|name| std::env::var_os(name)) else {
        return Ok(());
    };
    let (saved, new) = (others.topology.member_table(), restored.topology.member_table());
    let conflict = new.staying().filter(|member| member.name != first).find_map(|member| {
        let name = &member.name;
        match saved.named(name) {
            None if others.settings.bootstrap_mode() == BootstrapMode::Manual => None,
            None => Some(format!("keep {name} from starting without raft.bootstrap: manual")),
            Some(_) if saved.shard != new.shard => Some(format!("give {name} another shard id")),
            Some(old) if old.id != member.id => Some(format!("give {name} another process id")),
            Some(old) if !old.address.is_same(&member.address) => {
                Some(format!("start {name} at {}", old.address))
            }
            Some(_) => None,
        }
    });
    let directory = others.members_file.as_deref().and_then(Path::parent);
    match conflict.zip(directory).filter(|_| others.settings.data_dir.is_none()) {
        None => Ok(()),
        Some((conflict, directory)) => Err(Unfinished::Arguments(format!(
            "the old shard has saved a member table for these files, which would {conflict}; use \
             the old shard's latest file, or delete {}/{:016x}-*.members.yml, on every machine. \
             Nothing was changed",
            directory.display(),
            saved.shard.fingerprint
        ))),
    }
}

fn check_empty(data_dir: &Path) -> Result<(), String> {
    let mut names = match fs::read_dir(data_dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        names => names.map_err(|error| format!("cannot use {}: {error}", data_dir.display()))?,
    };
    // A file system of its own has this directory.
    let found = names.find_map(|name| Some(name.ok()?.file_name()).filter(|it| it != "lost+found"));
    found.map_or(Ok(()), |name| {
        Err(format!(
            "{} is not empty: it contains {name:?}. Nothing was changed",
            data_dir.display()
        ))
    })
}

/// Removes what it has created unless it is committed.
pub struct Staging {
    data_dir: PathBuf,
    group: GroupId,
    has_created_data_dir: bool,
}

impl Staging {
    fn create(data_dir: &Path, group: GroupId) -> Result<Self, String> {
        let failed = |error| format!("cannot create files in {}: {error}", data_dir.display());
        let has_created_data_dir = !data_dir.exists();
        // Root often restores for another user, who must be able to pass through the parents.
        data_dir.parent().map_or(Ok(()), fs::create_dir_all).map_err(failed)?;
        fs::DirBuilder::new().mode(0o700).recursive(true).create(data_dir).map_err(failed)?;
        // This fails if another restore has just begun.
        fs::DirBuilder::new()
            .mode(0o700)
            .create(data_dir.join(disk::RESTORE_DIRECTORY))
            .map_err(failed)?;
        Ok(Self { data_dir: data_dir.to_owned(), group, has_created_data_dir })
    }

    pub fn path(&self) -> PathBuf {
        self.data_dir.join(disk::RESTORE_DIRECTORY)
    }

    pub fn commit(self) -> Result<(), String> {
        let path = &disk::group_directory(&self.data_dir, self.group);
        let renamed = fs::rename(self.path(), path).and_then(|()| sync_parent(path));
        renamed.map_err(|error| format!("cannot create {}: {error}", path.display()))
    }
}

impl Drop for Staging {
    /// After a commit, the first is gone and the second is not empty.
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.path());
        if self.has_created_data_dir {
            let _ = fs::remove_dir(&self.data_dir);
        }
    }
}
