//! `mako-raft restore`: writes the data directory of a new shard's first replica.

use std::path::{Path, PathBuf};

use mako_raft::backup::archive::Damage;
use mako_raft::backup::{
    joined_place, rename_cluster, BackupError, DirectorySource, DirectoryStream, Item, Reader,
    Replay, Summary,
};
use mako_raft::ids::{LogIndex, PartitionId};
use mako_raft::storage::disk::{self, DiskOptions, RealFiles};
use mako_raft::types::cluster::Place;

use super::first_replica::FirstReplica;
use super::seed::Seed;
use super::{streams, BackupSet, Progress};
use crate::archive::{self, Archive, Point};
use crate::arguments::Restore;
use crate::Unfinished;

pub fn run(arguments: &Restore) -> Result<String, Unfinished> {
    let first = FirstReplica::new(&arguments.shard)?;
    let (settings, ours, options) = (first.settings(), first.place().cloned(), first.options());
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
    let staging = first.stage()?;
    let cluster_name = ours.as_ref().map(|it| it.name.as_str());
    let Written { summary, place } =
        write_log(replay, &staging.path(), options, cluster_name, progress.as_mut())?;
    drop(progress);
    if let Some(place) = place.as_ref()
        && is_cut_alone
    {
        return Err(in_backup(format!(
            "it is from {place}, and all shards of a cluster must stop together; restore the \
             cluster's archive with --time. Nothing was changed"
        ))
        .into());
    }
    if let Some((theirs, ours)) = place.zip(ours) {
        check_place(&theirs, &ours, arguments.rename).map_err(in_backup)?;
    }
    staging.commit()?;

    // An archive or a directory has no single age.
    let summary = if is_one_file {
        format!("a {}", super::describe(&summary))
    } else {
        super::describe_state(&summary, "")
    };
    Ok(format!("Restored {summary}.\n{note}{}", first.next_steps("")))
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
    if !is_file && has_log() && BackupSet::all_in(path)?.is_empty() {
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
    let stream = DirectorySource::open_through(path, end.unwrap_or(LogIndex(u64::MAX)), warn)
        .map_err(BackupError::from)
        .and_then(|source| DirectoryStream::new(source, None))
        .map_err(|cause| format!("{}: {cause}", path.display()))?;
    let reader = Reader::new(stream).map_err(|cause| Damage { path: path.to_owned(), cause })?;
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

/// What has been restored.
pub(super) struct Written {
    summary: Summary,
    /// The place in a cluster that the backup records.
    place: Option<Place>,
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
            Item::Piece(partition, bytes) => seed.append_piece(partition, &bytes)?,
        }
    }
    seed.finish(replay.summary().holdings.snapshot.is_some())?;
    Ok(Written { summary: replay.summary().clone(), place })
}
