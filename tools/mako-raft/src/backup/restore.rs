//! `mako-raft restore`: writes the data directory of a new shard's first replica.

use std::path::{Path, PathBuf};

use mako_raft::backup::archive::Damage;
use mako_raft::backup::{
    joined_place, set_place, BackupError, DirectorySource, DirectoryStream, Item, Reader, Replay,
    Summary,
};
use mako_raft::ids::{LogIndex, PartitionId};
use mako_raft::storage::disk::{self, DiskOptions, RealFiles};
use mako_raft::types::cluster::Place;

use super::first_replica::FirstReplica;
use super::growth::Growth;
use super::seed::Seed;
use super::{streams, BackupSet, Progress};
use crate::archive::{self, Archive, Point};
use crate::arguments::Restore;
use crate::Unfinished;

pub fn run(arguments: &Restore) -> Result<String, Unfinished> {
    let first = FirstReplica::new(&arguments.shard)?;
    let (settings, ours, options) = (first.settings(), first.place(), first.options());
    if arguments.grow {
        first.check_equal_partitions()?;
    }
    let Input { replay, note, mut progress, is_cut_alone, is_added } = open_input(arguments, ours)?;
    let (name, is_one_file) = (replay.file().display().to_string(), progress.is_none());
    let in_backup = |cause| format!("{name}: {cause}");
    let growth = if arguments.grow {
        Some(Growth::new(&replay.summary().holdings, &options.partitions).map_err(in_backup)?)
    } else {
        check_partitions(&replay.summary().holdings.partitions, &options).map_err(in_backup)?;
        None
    };
    let names = replay.summary().shard_name.as_ref().zip(settings.shard_name.as_ref());
    if let Some((theirs, ours)) = names
        && theirs != ours
        && !arguments.rename
        && !is_added
    {
        return Err(in_backup(format!(
            "it is a backup of the shard {theirs}, but the files describe {ours}; if that is \
             intended, add --rename. Nothing was changed"
        ))
        .into());
    }
    let staging = first.stage()?;
    let Written { summary, place } = match (growth, ours) {
        (Some(growth), Some(ours)) if is_added => {
            write_added_shard(replay, &staging.path(), options, ours, growth)?
        }
        (growth, _) => {
            write_log(replay, &staging.path(), options, ours, growth, progress.as_mut())?
        }
    };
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
    if let Some((theirs, ours)) = place.as_ref().zip(ours) {
        check_place(theirs, ours, arguments, is_added).map_err(in_backup)?;
    }
    staging.commit()?;
    first.refuse_old_files()?;

    // An archive or a directory has no single age.
    let summary = if is_one_file {
        format!("a {}", super::describe(&summary))
    } else {
        super::describe_state(&summary, "")
    };
    let verb = if is_added { "Created an empty shard for the cluster in" } else { "Restored" };
    Ok(format!("{verb} {summary}.\n{note}{}", first.next_steps("")))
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
    /// It is the backup of another shard, because the cluster has gained this one.
    is_added: bool,
}

fn open_input(arguments: &Restore, place: Option<&Place>) -> Result<Input, Unfinished> {
    let (path, Point { time, entry, chain }) = (&arguments.backup, &arguments.point);
    let (is_file, end) = (streams::is_standard(path) || !path.is_dir(), entry.map(LogIndex));
    let progress = || Some(Progress::new("restoring", None));
    let needs_archive = time.is_some() || !chain.is_empty();
    if needs_archive || !is_file && Archive::is_one(path) && arguments.epoch.is_none() {
        let (replay, note) = archive::choose(&Archive::open(path)?, &arguments.point, place)?;
        let is_cut_alone = place.is_none();
        return Ok(Input { replay, note, progress: progress(), is_cut_alone, is_added: false });
    }
    let has_log = || disk::logged_groups(&RealFiles, path).is_ok_and(|groups| !groups.is_empty());
    let (mut note, is_cut_alone) = (String::new(), end.is_some());
    let is_added = arguments.grow && place.is_some_and(|place| place.shard > 0);
    if !is_file && has_log() && BackupSet::all_in(path)?.is_empty() {
        if end.is_none() {
            note +=
                "It has what that replica knew to be committed, and others may have had more.\n";
        }
        let replay = open_directory(path, end)?;
        return Ok(Input { replay, note, progress: progress(), is_cut_alone, is_added });
    }
    let (file, is_added) = if is_file {
        (verified_file(arguments)?, is_added)
    } else {
        verified_part(arguments, place)?
    };
    let replay = streams::open_backup(&file, "restoring", end)?;
    Ok(Input { replay, note, progress: None, is_cut_alone, is_added })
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

/// The part of a cluster's backup that this shard needs, and whether the cluster has gained the shard.
fn verified_part(
    arguments: &Restore,
    place: Option<&Place>,
) -> Result<(PathBuf, bool), Unfinished> {
    let set = BackupSet::choose(&arguments.backup, arguments.epoch)?;
    let wrong = |text: &str| Unfinished::Arguments(text.to_owned());
    let place =
        place.ok_or_else(|| wrong("the backup of a cluster needs files with raft.cluster"))?;
    let is_added = usize::from(place.shard) >= set.shards()?;
    if is_added && !arguments.grow {
        return Err(wrong(&format!("the backup has no {place}; to add shards, add --grow")));
    }
    Ok((set.verified_part(if is_added { 0 } else { place.shard.into() })?, is_added))
}

/// A pipe can be read only once, so it is verified while it is restored.
fn verified_file(arguments: &Restore) -> Result<PathBuf, Unfinished> {
    let path = &arguments.backup;
    if arguments.epoch.is_some() {
        let text = "--epoch needs the directory with the backups of a cluster";
        return Err(Unfinished::Arguments(text.to_owned()));
    }
    if !streams::is_standard(path) && path.is_file() {
        super::verify(path)?;
    }
    Ok(path.clone())
}

fn check_place(
    theirs: &Place,
    ours: &Place,
    arguments: &Restore,
    is_added: bool,
) -> Result<(), String> {
    let difference = format!("it is a backup of {theirs}, but the files describe {ours}");
    if theirs.shard != ours.shard && !is_added || theirs.shards > ours.shards {
        Err(difference)
    } else if theirs.shards < ours.shards && !arguments.grow {
        Err(format!("{difference}; to add shards, add --grow. Nothing was changed"))
    } else if theirs.name != ours.name && !arguments.rename {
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
    let advice = if found < here { "; to add partitions, add --grow" } else { "" };
    Err(format!(
        "it has {found} partitions, which do not match the {here} in the shard's files or \
         in --partitions{advice}"
    ))
}

/// What has been restored.
pub(super) struct Written {
    summary: Summary,
    /// The place in a cluster that the backup records.
    place: Option<Place>,
}

/// If the shard belongs to a cluster, it gets the place `ours`.
pub(super) fn write_log(
    mut replay: Replay,
    directory: &Path,
    options: DiskOptions,
    ours: Option<&Place>,
    mut growth: Option<Growth>,
    mut progress: Option<&mut Progress>,
) -> Result<Written, String> {
    let in_file = |replay: &Replay, cause| format!("{}: {cause}", replay.file().display());
    let (mut seed, mut place) = (Seed::create(directory, options)?, None);
    let mut snapshot = replay.summary().holdings.snapshot.clone();
    if let Some(manifest) = &mut snapshot {
        place = manifest.start.timestamps.cluster().map(|it| it.place.clone());
        if let Some(ours) = ours {
            manifest.start.timestamps.set_place(ours);
        }
        if let Some(growth) = &growth {
            growth.add_partitions(&mut manifest.start);
        }
        seed.begin_snapshot(manifest).map_err(|cause| in_file(&replay, cause))?;
    }
    while let Some(item) = replay.next_item()? {
        if let Some(progress) = &mut progress {
            progress.add_item(&item);
        }
        match item {
            Item::Entries(mut entries) => {
                place = place.or_else(|| entries.iter().find_map(joined_place));
                if let Some(growth) = &mut growth {
                    entries = growth.pass(entries);
                }
                if let Some(ours) = ours {
                    entries.iter_mut().for_each(|entry| set_place(entry, ours));
                }
                seed.append(entries).map_err(|cause| in_file(&replay, cause))?;
            }
            Item::Piece(partition, bytes) => seed.append_piece(partition, &bytes)?,
        }
    }
    if let Some(growth) = growth {
        if let Some(manifest) = &mut snapshot {
            manifest.start.complete_at = growth.complete_at();
        }
        seed.append(growth.finish(ours).map_err(|cause| in_file(&replay, cause))?)?;
    }
    seed.finish(snapshot.as_ref())?;
    Ok(Written { summary: replay.summary().clone(), place })
}

/// A shard that a cluster gains needs the backup only for the epoch in which it begins.
fn write_added_shard(
    mut replay: Replay,
    directory: &Path,
    options: DiskOptions,
    ours: &Place,
    mut growth: Growth,
) -> Result<Written, String> {
    while let Some(item) = replay.next_item()? {
        if let Item::Entries(entries) = item {
            growth.pass(entries);
        }
    }
    let (mut seed, place) = (Seed::create(directory, options)?, growth.former_place().cloned());
    let entries = growth.log_of_added_shard(ours);
    seed.append(entries.map_err(|cause| format!("{}: {cause}", replay.file().display()))?)?;
    seed.finish(None)?;
    Ok(Written { summary: replay.summary().clone(), place })
}
