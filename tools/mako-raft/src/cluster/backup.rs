//! A backup of a cluster: one file for each shard, and all of them end where one epoch opens.
//!
//! Each shard's leader writes its part and retains it. This command begins that, and fetches the
//! parts that are on this machine.

use std::io::Write as _;
use std::path::Path;
use std::time::Instant;

use bytes::Buf as _;
use mako_raft::backup::Output as _;

use super::{worst, Cluster, POLL_INTERVAL};
use crate::arguments::Backup;
use crate::ask::{self, Socket};
use crate::backup::{is_standard, verify, Output};
use crate::replicas::Replicas;
use crate::Unfinished;

pub fn run(cluster: &Cluster, arguments: &Backup) -> Result<String, Unfinished> {
    let directory = &arguments.output;
    if is_standard(directory) || arguments.process.is_some() {
        let rule =
            "the leaders write the backup of a cluster: give a directory after -o, and no -P";
        return Err(Unfinished::Arguments(rule.to_owned()));
    }
    std::fs::create_dir_all(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let epoch = match arguments.epoch {
        Some(epoch) => epoch,
        None => begin(cluster)?,
    };
    let command =
        format!("mako-raft backup -f {} --epoch {epoch} -o {}", cluster.file, directory.display());
    let deadline = Instant::now() + arguments.timeout;
    let written = cluster.each(|number, shard| {
        let path = directory.join(format!("epoch{epoch}-shard{number}.backup"));
        let sockets = local_sockets(cluster, number, shard)?;
        match find_part(&sockets, epoch, deadline, &command)? {
            Some((socket, bytes)) => fetch_part(socket, epoch, bytes, &path).map(Some),
            // An earlier run of the command may have fetched it.
            None if path.exists() && arguments.epoch.is_some() => Ok(Some(verify(&path)?)),
            None => Ok(None),
        }
    });
    let texts: Vec<&str> = written.iter().flatten().flatten().map(String::as_str).collect();
    crate::print(&texts.concat());
    let missing = written.iter().enumerate().filter(|(_, it)| matches!(it, Ok(None)));
    let missing = missing.map(|(number, _)| number.to_string()).collect::<Vec<_>>();
    if missing.len() == written.len() {
        return Err(Unfinished::Failed(format!(
            "No replica on this machine has a backup of epoch {epoch}. Each shard's leader keeps its \
             part for an hour, or until it is fetched."
        )));
    }
    let advice = format!(
        "The backup is not complete. The parts of these shards are not on this machine: {}.\n\
         Within an hour, run this on the machines of their leaders, and gather all files in one \
         directory:\n  {command}\nA part that is on none of them is lost; begin a new backup then.",
        missing.join(", ")
    );
    match worst(&written) {
        Ok(()) if missing.is_empty() => {
            Ok(format!("The backup of the cluster at epoch {epoch} is complete.\n"))
        }
        Ok(()) => Err(Unfinished::NotYet(advice)),
        Err(problem) if missing.is_empty() => Err(problem),
        Err(problem) => Err(problem.saying(format!("{}\n{advice}", problem.text()))),
    }
}

/// Returns the epoch of the backup.
fn begin(cluster: &Cluster) -> Result<u64, Unfinished> {
    let (socket, _) = cluster.local_leader()?;
    let mut answer = ask::fetch(&socket, "/cluster/backup")
        .map_err(|why| format!("No backup was begun: {why}. See mako-raft status."))?;
    Ok(answer.try_get_u64_le().map_err(|error| error.to_string())?)
}

fn local_sockets(
    cluster: &Cluster,
    number: usize,
    shard: &Replicas,
) -> Result<Vec<Socket>, Unfinished> {
    let Ok((_, status)) = shard.any_control_socket() else { return Ok(Vec::new()) };
    cluster.difference(number, &status).map_or(Ok(()), Err)?;
    let shard = shard.updated_by(&status);
    Ok(shard.processes().iter().filter_map(|it| Some(shard.control_socket(it).ok()?.0)).collect())
}

/// Waits until one of these replicas has written the part, and returns it with the length.
fn find_part<'a>(
    sockets: &'a [Socket],
    epoch: u64,
    deadline: Instant,
    command: &str,
) -> Result<Option<(&'a Socket, u64)>, Unfinished> {
    loop {
        let mut is_pending = false;
        for socket in sockets {
            // The request may not have reached a leader that is still in the epoch before.
            let status = ask::status_over(socket)?;
            let may_begin = status.is_leader()
                && status.cluster.as_ref().is_some_and(|it| it.epoch + 1 == epoch);
            match ask::fetch(socket, &format!("/cluster/backup/{epoch}"))?.try_get_u64_le() {
                Ok(bytes @ 1..) => return Ok(Some((socket, bytes))),
                answer => is_pending |= answer.is_ok() || may_begin,
            }
        }
        if !is_pending {
            return Ok(None);
        }
        if Instant::now() >= deadline {
            return Err(Unfinished::NotYet(format!(
                "Its part is not written yet. Continue with: {command}"
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The replica drops the part only once the file is stored and has been read again.
fn fetch_part(socket: &Socket, epoch: u64, bytes: u64, path: &Path) -> Result<String, Unfinished> {
    let (mut output, mut offset) = (Output::create(path)?, 0);
    let unwritable = |error| format!("cannot write {}: {error}", path.display());
    while offset < bytes {
        let piece = ask::fetch(socket, &format!("/cluster/backup/{epoch}/{offset}"))?;
        if piece.is_empty() {
            return Err("Its part has expired, or a newer backup has replaced it."
                .to_owned()
                .into());
        }
        output.write_all(&piece).map_err(unwritable)?;
        offset += piece.len() as u64;
    }
    output.commit().map_err(unwritable)?;
    let description = verify(path)?;
    // If this fails, the part expires.
    let _ = ask::fetch(socket, &format!("/cluster/backup/{epoch}/end"));
    Ok(description)
}
