//! `mako-raft restore`: writes the data directory of a new shard's first replica.
//!
//! That replica is the only member of a new lineage, as after `force-new-cluster`, and admits the
//! others when they start empty. The lineage names a random ancestor and not the old shard, so the
//! two are unrelated and never exchange logs or snapshots.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mako_raft::backup::{
    check_restored_entry, joined_place, rename_cluster, restored_log_start, sync_parent,
    DirectorySource, DirectoryStream, Item, Reader, Replay, Summary,
};
use mako_raft::config::cluster::ClusterFile;
use mako_raft::config::settings::BootstrapMode;
use mako_raft::config::{self, topology::Role, Configuration};
use mako_raft::ids::{Level, LogIndex, MemberId, PartitionId, RunId};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::output::Write;
use mako_raft::storage::disk::{self, DiskLog, DiskOptions, Prepare, RealFiles};
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::types::cluster::Place;
use mako_raft::types::payload::implied_level;
use mako_raft::types::snapshot::{Draft, Job, Manifest, SnapshotEvent, StoreTask};
use raft::eraftpb::{Entry, HardState};

use super::{streams, BackupSet, Progress};
use crate::archive::{self, Archive, Point};
use crate::arguments::Restore;
use crate::replicas::Replicas;
use crate::Unfinished;

const JOB: Job = Job(1);

pub fn run(arguments: &Restore) -> Result<String, Unfinished> {
    let replicas = load(arguments)?;
    let (topology, settings) = (&replicas.configuration.topology, &replicas.configuration.settings);
    let process = replicas.voter(&arguments.process)?;
    let data_dir = arguments.data_dir.as_ref().or(settings.data_dir.as_ref());
    let missing = "no data directory: give -r DIRECTORY, or set raft.data_dir";
    let data_dir = data_dir.ok_or_else(|| Unfinished::Arguments(missing.to_owned()))?;
    let group = topology.groups().into_iter().find(|group| group.voters.contains(&process.id));
    let group = group.ok_or_else(|| format!("{} is not a voter of any partition", process.name))?;
    let options = DiskOptions {
        segment_bytes: disk::segment_bytes(settings.log_disk_bytes),
        prepare: Prepare::OnDemand,
        memory_tail_bytes: 0,
        addressed_fingerprint: topology.fingerprint,
        partitions: group.partitions.clone(),
        ..DiskOptions::new(topology.names_fingerprint, process.id, group.id)
    };
    let cluster = ClusterFile::of(&replicas.configuration);
    let ours = cluster.map_err(|error| Unfinished::Arguments(error.to_string()))?.map(|it| it.1);
    check_empty(data_dir)?;
    let Input { replay, note, mut progress, is_cut_alone } = open_input(arguments, ours.as_ref())?;
    let (name, is_one_file) = (replay.file().display().to_string(), progress.is_none());
    let in_backup = |cause| format!("{name}: {cause}");
    check_partitions(&replay.summary().holdings.partitions, &options).map_err(in_backup)?;
    let names = replay.summary().shard_name.as_ref().zip(settings.shard_name.as_ref());
    if let Some((theirs, ours)) = names.filter(|(theirs, ours)| theirs != ours && !arguments.rename)
    {
        return Err(in_backup(format!(
            "it is a backup of the shard {theirs}, but the files describe {ours}; if that is \
             intended, add --rename. Nothing was changed"
        ))
        .into());
    }
    let staging = Staging::create(data_dir)?;
    let cluster_name = ours.as_ref().map(|it| it.name.as_str());
    let Written { summary, place, level } =
        write_log(replay, &staging.path(), options, cluster_name, progress.as_mut())?;
    drop(progress);
    if let Some(place) = place.as_ref().filter(|_| is_cut_alone) {
        return Err(in_backup(format!(
            "it is from {place}, and all shards of a cluster must stop together; restore the \
             cluster's archive with --time. Nothing was changed"
        ))
        .into());
    }
    if level > settings.level_max {
        return Err(in_backup(format!(
            "its data needs level {}, but raft.level_max is {}; raise or remove that setting on \
             every replica. Nothing was changed",
            level.0, settings.level_max.0
        ))
        .into());
    }
    if let Some((theirs, ours)) = place.zip(ours) {
        check_place(&theirs, &ours, arguments.rename).map_err(in_backup)?;
    }
    staging.commit(&disk::group_directory(data_dir, group.id))?;

    // An archive or a directory has no single age.
    let summary = if is_one_file {
        format!("a {}", super::describe(&summary))
    } else {
        super::describe_state(&summary, "")
    };
    let (name, place) = (&process.name, data_dir.display());
    let mut text =
        format!("Restored {summary}.\n{note}Start {name} with the data directory {place}.\n");
    let others = topology.processes.iter().filter(|other| other.id != process.id);
    if others.clone().any(|other| other.role == Role::Voter) {
        text += &format!(
            "Start {} with empty data directories.\n{}",
            others.map(|other| other.name.as_str()).collect::<Vec<_>>().join(", "),
            crate::bootstrap::start_order(settings.bootstrap, name)
        );
    }
    Ok(text)
}

/// What a restore reads.
struct Input {
    replay: Replay<'static>,
    /// Further lines on what the restored shard contains.
    note: String,
    /// A single file shows its own.
    progress: Option<Progress>,
    /// Its end was chosen without regard to other shards.
    is_cut_alone: bool,
}

fn open_input(arguments: &Restore, place: Option<&Place>) -> Result<Input, Unfinished> {
    let (path, Point { time, entry, chain }) = (&arguments.backup, &arguments.point);
    let (is_file, end) = (streams::is_standard(path) || !path.is_dir(), entry.map(LogIndex));
    let progress = || Some(Progress::new("restoring", None));
    let needs_archive = time.is_some() || !chain.is_empty();
    if needs_archive || !is_file && Archive::is_one(path) && arguments.epoch.is_none() {
        let (replay, note) = archive::choose(&Archive::open(path)?, &arguments.point, place)?;
        return Ok(Input { replay, note, progress: progress(), is_cut_alone: place.is_none() });
    }
    let has_log = || disk::logged_groups(&RealFiles, path).is_ok_and(|groups| !groups.is_empty());
    let (mut note, is_cut_alone) = (String::new(), end.is_some());
    if !is_file && has_log() && BackupSet::all_in(path).is_empty() {
        if end.is_none() {
            note +=
                "It has what that replica knew to be committed, and others may have had more.\n";
        }
        let replay = open_directory(path, end)?;
        return Ok(Input { replay, note, progress: progress(), is_cut_alone });
    }
    let replay = streams::open_backup(&verified_backup(arguments, place)?, "restoring", end)?;
    Ok(Input { replay, note, progress: None, is_cut_alone })
}

fn open_directory(path: &Path, end: Option<LogIndex>) -> Result<Replay<'static>, String> {
    super::raise_file_limit();
    let warn = |text: &str| crate::complain(&format!("warning: {text}"));
    let reader = DirectorySource::open_through(path, end.unwrap_or(LogIndex(u64::MAX)), warn)
        .and_then(|source| Reader::new(DirectoryStream::new(source, None)?))
        .map_err(|cause| format!("{}: {cause}", path.display()))?;
    Ok(Replay::new(reader, path.to_owned(), end)?)
}

/// The file to restore. A pipe can be read only once, so it is verified while it is restored.
fn verified_backup(arguments: &Restore, place: Option<&Place>) -> Result<PathBuf, Unfinished> {
    let (path, wrong) = (&arguments.backup, |text: &str| Unfinished::Arguments(text.to_owned()));
    if !streams::is_standard(path) && path.is_dir() {
        let set = BackupSet::choose(path, arguments.epoch)?;
        let place =
            place.ok_or_else(|| wrong("the backup of a cluster needs files with raft.cluster"))?;
        return Ok(set.verified_part(place.shard.into())?);
    }
    if arguments.epoch.is_some() {
        return Err(wrong("--epoch needs the directory with the backups of a cluster"));
    }
    if !streams::is_standard(path) && path.is_file() {
        super::verify(path)?;
    }
    Ok(path.clone())
}

fn check_place(theirs: &Place, ours: &Place, may_rename: bool) -> Result<(), String> {
    let difference = format!("it is a backup of {theirs}, but the files describe {ours}");
    if (theirs.shard, theirs.shards) != (ours.shard, ours.shards) {
        Err(difference)
    } else if theirs.name != ours.name && !may_rename {
        Err(format!("{difference}; if that is intended, add --rename. Nothing was changed"))
    } else {
        Ok(())
    }
}

/// The shard as the restored replica will see it, which ignores the tables of replicas in memory.
fn load(arguments: &Restore) -> Result<Replicas, Unfinished> {
    let environment = |name: &str| match (name, &arguments.data_dir) {
        ("MAKO_RAFT_DATA_DIR", Some(directory)) => Some(Path::new(".").join(directory).into()),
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
        let text = "a restore creates a new shard; give each of its members with --member";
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
            None if others.settings.bootstrap == BootstrapMode::Manual => None,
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

/// The first release did not record the partitions, so its backups are checked entry by entry.
fn check_partitions(found: &[PartitionId], options: &DiskOptions) -> Result<(), String> {
    if found.is_empty() || found == options.partitions {
        return Ok(());
    }
    let (found, here) = (found.len(), options.partitions.len());
    Err(format!(
        "it has {found} partitions, which do not match the {here} in the shard's files or \
         in --partitions"
    ))
}

/// Removes what it has created unless it is committed.
struct Staging {
    data_dir: PathBuf,
    has_created_data_dir: bool,
}

impl Staging {
    fn create(data_dir: &Path) -> Result<Self, String> {
        let failed = |error| format!("cannot create files in {}: {error}", data_dir.display());
        let has_created_data_dir = !data_dir.exists();
        fs::DirBuilder::new().mode(0o700).recursive(true).create(data_dir).map_err(failed)?;
        // This fails if another restore has just begun.
        fs::DirBuilder::new()
            .mode(0o700)
            .create(data_dir.join(disk::RESTORE_DIRECTORY))
            .map_err(failed)?;
        Ok(Self { data_dir: data_dir.to_owned(), has_created_data_dir })
    }

    fn path(&self) -> PathBuf {
        self.data_dir.join(disk::RESTORE_DIRECTORY)
    }

    fn commit(self, path: &Path) -> Result<(), String> {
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

/// What has been restored.
pub(super) struct Written {
    summary: Summary,
    /// The place in a cluster that the backup records.
    place: Option<Place>,
    /// The restored replica moves to this level.
    level: Level,
}

/// If the shard belongs to a cluster, that gets `cluster_name`.
pub(super) fn write_log(
    mut replay: Replay,
    directory: &Path,
    options: DiskOptions,
    cluster_name: Option<&str>,
    mut progress: Option<&mut Progress>,
) -> Result<Written, String> {
    let in_file = |replay: &Replay, cause| format!("{}: {cause}", replay.file().display());
    let (mut seed, mut place) = (Seed::create(directory, options)?, None);
    if let Some(mut manifest) = replay.summary().holdings.snapshot.clone() {
        place = manifest.start.timestamps.cluster().map(|it| it.place.clone());
        if let Some(name) = cluster_name {
            manifest.start.timestamps.rename_cluster(name);
        }
        seed.begin_snapshot(&manifest).map_err(|cause| in_file(&replay, cause))?;
    }
    while let Some(item) = replay.next_item()? {
        if let Some(progress) = &mut progress {
            progress.add_item(&item);
        }
        match item {
            Item::Entries(mut entries) => {
                place = place.or_else(|| entries.iter().find_map(joined_place));
                if let Some(name) = cluster_name {
                    entries.iter_mut().for_each(|it| rename_cluster(it, name));
                }
                seed.append(entries).map_err(|cause| in_file(&replay, cause))?;
            }
            Item::Piece(partition, bytes) => seed.store.append(JOB, partition, &bytes)?,
        }
    }
    let level = seed.level;
    seed.finish(replay.summary().holdings.snapshot.is_some())?;
    Ok(Written { summary: replay.summary().clone(), place, level })
}

fn random() -> u64 {
    RandomState::new().hash_one(()).max(1)
}

/// The log and the snapshot of the new shard's first member.
struct Seed {
    log: DiskLog,
    store: SnapshotStore,
    partitions: Vec<PartitionId>,
    /// Its `inherited` is the last entry so far.
    lineage: Lineage,
    term: u64,
    level: Level,
    writes: u64,
}

impl Seed {
    fn create(directory: &Path, options: DiskOptions) -> Result<Self, String> {
        let id = MemberId::new(1).expect("1 is a member id");
        let members = vec![Member { process: options.process, run: RunId(random()), id }];
        let ancestors = vec![random()];
        let lineage = Lineage { generation: 2, id: random(), ancestors, inherited: 0, members };
        let partitions = options.partitions.clone();
        let opened = DiskLog::open(directory, options, Arc::new(RealFiles));
        let (_, log) = opened.map_err(|error| error.to_string())?;
        let (store, level) = (log.snapshot_store(), Level(0));
        let mut seed = Self { store, log, partitions, lineage, term: 1, level, writes: 0 };
        seed.write(Write::default()).map(|()| seed)
    }

    /// The log begins after the snapshot, and both name only the new shard's member.
    fn begin_snapshot(&mut self, old: &Manifest) -> Result<(), String> {
        let start = restored_log_start(&old.start, self.lineage.members[0]);
        if !start.streams.iter().map(|stream| &stream.partition).eq(&self.partitions) {
            return Err("its snapshot has other partitions than the shard's files".to_owned());
        }
        (self.lineage.inherited, self.term) = (start.index.0, start.term.0);
        self.level = start.level;
        self.write(Write { start: Some(Box::new(start.clone())), ..Write::default() })?;
        let new = Manifest { lineage: self.lineage.id, start, parts: old.parts.clone() };
        let (partitions, expected_bytes) = (new.partitions(), new.bytes());
        let (expected_id, Manifest { lineage, start, .. }) = (Some(new.id()), new);
        let draft = Draft { lineage, start, partitions, expected_bytes, expected_id };
        self.run(StoreTask::Create(JOB, Box::new(draft)))
    }

    fn append(&mut self, entries: Vec<Entry>) -> Result<(), String> {
        for entry in &entries {
            check_restored_entry(entry, &self.partitions)
                .map_err(|cause| format!("entry {}: {cause}", LogIndex(entry.index)))?;
            (self.lineage.inherited, self.term) = (entry.index, entry.term);
            self.level = self.level.max(implied_level(&entry.data));
        }
        self.write(Write { entries, ..Write::default() })
    }

    fn finish(mut self, has_snapshot: bool) -> Result<(), String> {
        if has_snapshot {
            self.run(StoreTask::Commit(JOB))?;
        }
        self.term += 1;
        self.write(Write::default())?;
        self.log.close().map_err(|error| error.to_string())
    }

    /// Everything is committed, since the only member has it.
    fn write(&mut self, write: Write) -> Result<(), String> {
        self.writes += 1;
        let (term, commit) = (self.term, self.lineage.inherited);
        let write = Write {
            id: self.writes,
            membership: Some((self.lineage.clone(), self.lineage.members[0].id)),
            hard_state: Some(HardState { term, commit, ..HardState::default() }),
            must_sync: write.entries.is_empty(),
            ..write
        };
        self.log.append(&[write]).map_err(|error| error.to_string())
    }

    fn run(&self, task: StoreTask) -> Result<(), String> {
        match self.store.run(task) {
            Some(SnapshotEvent::Failed(_, cause)) => Err(cause),
            _ => Ok(()),
        }
    }
}
