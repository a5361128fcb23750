//! A backup of a cluster: one file for each shard, and all of them end where one epoch opens.
//!
//! Each shard's leader prepares its part and retains it. This command begins that, fetches the parts
//! that it can reach, and writes the manifest once the directory has them all.

use std::time::Instant;

use bytes::Buf as _;
use mako_raft::backup::{Freshness, Output as _};
use mako_raft::config::description::shell_word;
use mako_raft::helper::status::human_age;
use mako_raft::types::cluster::Place;

use super::{in_parallel, worst, Cluster};
use crate::arguments::Backup;
use crate::ask::{self, Socket};
use crate::backup::{
    dispute, is_standard, unconfirmed, BackupSet, Output, Part, Progress, Retained,
};
use crate::replicas::{Observed, Replicas, Timeout};
use crate::{operator, Unfinished};

/// Parts that are gathered later than this do not count as a fresh backup. Leaders keep them an hour.
const FRESH_SECONDS: u64 = 2 * 3_600;

/// A part on a replica, and its length.
type Found<'a> = Option<(Retained<'a>, u64)>;

pub fn run(cluster: &Cluster, arguments: &Backup) -> Result<String, Unfinished> {
    let directory = &arguments.output;
    if is_standard(directory) || arguments.process.is_some() {
        let rule =
            "the leaders write the backup of a cluster: give a directory after -o, and no -P";
        return Err(Unfinished::Arguments(rule.to_owned()));
    }
    std::fs::create_dir_all(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let sockets = all(cluster.each(|number, shard| reachable_sockets(cluster, number, shard)))?;
    let (epoch, is_new) = match arguments.epoch {
        Some(epoch) => (epoch, false),
        None => (begin(cluster)?, true),
    };
    let everywhere: Vec<_> =
        sockets.iter().flatten().map(|it| Retained::of_epoch(it, epoch)).collect();
    let cancel = |problem: Unfinished| {
        in_parallel(&everywhere, |_, it| it.cancel());
        problem.saying(format!("{}\nThe backup was cancelled.", problem.text()))
    };
    let (set, deadline) = (BackupSet::new(directory, epoch), Instant::now() + arguments.timeout);
    // With --epoch, the operator can repeat the command after anything but a timeout.
    let is_final = |problem: &Unfinished| is_new || matches!(problem, Unfinished::NotYet(_));
    let parts = all(cluster.each(|number, _| find_part(&sockets[number], epoch, deadline)))
        .and_then(|found| store_parts(&set, &found, is_new))
        .map_err(|problem| if is_final(&problem) { cancel(problem) } else { problem })?;

    let stored: Vec<&Part> = parts.iter().flatten().collect();
    let Some(first) = stored.first() else {
        return Err(Unfinished::Failed(format!(
            "No replica that accepts commands {} has a backup of epoch {epoch}. Each shard's leader \
             keeps its part for an hour, or until it is fetched.",
            operator::reach()
        )));
    };
    crate::print(&stored.iter().map(|it| it.contents.description.as_str()).collect::<String>());
    stored.iter().try_for_each(|it| it.check_match(&first.manifest, first.path()))?;
    let is_of_cluster =
        |it: &Place| (&it.name, usize::from(it.shards)) == (&cluster.name, parts.len());
    if let Some(place) = first.contents.place.as_ref().filter(|it| !is_of_cluster(it)) {
        return Err(format!("{} is a backup of {place}.", first.path().display()).into());
    }
    if stored.len() < parts.len() {
        return Err(incomplete(cluster, arguments, epoch, &parts));
    }
    let has_new_manifest = set.write_manifest(first)?;
    crate::print(&format!("The backup of the cluster at epoch {epoch} is complete.\n"));
    let age_seconds = first.contents.age_seconds;
    if !is_new && age_seconds >= FRESH_SECONDS {
        return Err(Unfinished::NotYet(format!(
            "It was begun {} ago, so it lacks later logs, and does not count as the last backup. \
             Take another, without --epoch.",
            human_age(age_seconds)
        )));
    }
    if let Some(doubt) = disputed_shard(cluster).and_then(|it| Freshness::Unconfirmed(it).doubt()) {
        return Err(unconfirmed(&doubt));
    }
    if has_new_manifest && age_seconds < FRESH_SECONDS {
        in_parallel(&everywhere, |_, it| it.confirm());
    }
    Ok(String::new())
}

/// The opening of an epoch confirms one history of each shard, but a shard may have a second.
fn disputed_shard(cluster: &Cluster) -> Option<String> {
    let disputes = cluster.each(|number, shard| {
        let dispute = Observed::new(shard).look(Timeout::POLL, |_, answers| dispute(answers))?;
        Some(format!("in shard {number}, {dispute}"))
    });
    disputes.into_iter().flatten().next()
}

fn all<T>(results: Vec<Result<T, Unfinished>>) -> Result<Vec<T>, Unfinished> {
    worst(&results)?;
    results.into_iter().collect()
}

/// Returns the epoch of the backup.
fn begin(cluster: &Cluster) -> Result<u64, Unfinished> {
    let (socket, _) = cluster.any_leader()?;
    let mut answer = ask::fetch(&socket, "/cluster/backup")
        .map_err(|why| format!("No backup was begun: {why}. See mako-raft status."))?;
    Ok(answer.try_get_u64_le().map_err(|error| error.to_string())?)
}

fn reachable_sockets(
    cluster: &Cluster,
    number: usize,
    shard: &Replicas,
) -> Result<Vec<Socket>, Unfinished> {
    let (_, status) = match shard.any_control_socket() {
        Err(_) if operator::name().is_none() => return Ok(Vec::new()),
        found => found?,
    };
    cluster.difference(number, &status).map_or(Ok(()), Err)?;
    let shard = shard.updated_by(&status);
    let found = in_parallel(shard.processes(), |_, it| shard.control_socket(it));
    Ok(found.into_iter().flatten().map(|(socket, _)| socket).collect())
}

/// Waits until one of these replicas has written the part.
fn find_part(sockets: &[Socket], epoch: u64, deadline: Instant) -> Result<Found<'_>, Unfinished> {
    let mut candidates: Vec<&Socket> = sockets.iter().collect();
    let polling = mako_raft::Polling::begin();
    loop {
        for socket in std::mem::take(&mut candidates) {
            // The request may not have reached a leader that is still in the epoch before.
            let status = ask::status_over(socket)?;
            let may_begin = status.is_leader()
                && status.cluster.as_ref().is_some_and(|it| it.epoch + 1 == epoch);
            let part = Retained::of_epoch(socket, epoch);
            match part.length()? {
                Some(length @ 1..) => return Ok(Some((part, length))),
                length => candidates.extend((length.is_some() || may_begin).then_some(socket)),
            }
        }
        if candidates.is_empty() {
            return Ok(None);
        }
        if Instant::now() >= deadline {
            let text =
                "Its part was not written in time. Begin a new backup with a longer --timeout.";
            return Err(Unfinished::NotYet(text.to_owned()));
        }
        polling.pause();
    }
}

/// Unless the backup `is_new`, an earlier run of the command may have stored other parts. This run can
/// then be repeated too, so a replica drops its part only once the file has been stored and read again.
fn store_parts(
    set: &BackupSet,
    found: &[Found],
    is_new: bool,
) -> Result<Vec<Option<Part>>, Unfinished> {
    let progress = Progress::shared("fetching", Some(found.iter().flatten().map(|it| it.1).sum()));
    let copied = in_parallel(found, |number, found| {
        let (Some((part, length)), path) = (found, set.part_path(number)) else { return Ok(()) };
        let mut output = Output::create(&path, progress.clone())?;
        let name = path.display().to_string();
        part.copy(*length, !is_new, &mut output, &name)?;
        output.commit().map_err(|error| format!("cannot write {name}: {error}"))
    });
    drop(progress);
    let read = |(number, found): (usize, &Found)| match found {
        Some((part, _)) => {
            copied[number].clone()?;
            Ok(Some(set.read_part(number).inspect(|_| part.release())?))
        }
        None if !is_new && set.part_path(number).exists() => Ok(Some(set.read_part(number)?)),
        None => Ok(None),
    };
    all(found.iter().enumerate().map(read).collect())
}

fn incomplete(
    cluster: &Cluster,
    arguments: &Backup,
    epoch: u64,
    parts: &[Option<Part>],
) -> Unfinished {
    let missing = parts.iter().enumerate().filter(|(_, it)| it.is_none());
    let missing: Vec<String> = missing.map(|(number, _)| number.to_string()).collect();
    Unfinished::NotYet(format!(
        "The backup is not complete. The parts of these shards are not on this machine: {}.\n\
         Within an hour, run this on the machines of their leaders:\n  mako-raft backup -f {} \
         --epoch {epoch} -o {}\nThen gather all files in one directory on a replica's machine, and \
         run it there once more. A part that is on none of the machines is lost; begin a new backup \
         then.",
        missing.join(", "),
        shell_word(&cluster.file),
        shell_word(&arguments.output.to_string_lossy())
    ))
}

#[cfg(test)]
mod tests {
    use super::shell_word;

    #[test]
    fn a_shell_reads_a_printed_path_as_one_word() {
        for path in ["plain/a.yml", "my backups", "it's $HOME; *", "~"] {
            let line = format!("printf '[%s]' {}", shell_word(path));
            let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), format!("[{path}]"));
        }
    }
}
