//! The backup that a host takes of its own replica.
//!
//! It makes the same requests as `mako-raft backup`, without the control socket in between.

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::process::{getrlimit, Resource};

use super::{ask, Backups};
use crate::backup::{
    self, BackupError, DirectorySource, Freshness, Output, RunningReplica, SourceError,
};
use crate::ids::LogIndex;
use crate::shard::{Error, Instance};
use crate::storage::disk::DiskError;
use crate::sys::descriptors;

/// Writes and commits a backup of the replica. Returns its last entry.
pub(in crate::shard) fn write(
    instance: &Instance,
    timeout: Duration,
    snapshot: &dyn Fn() -> Result<u64, Error>,
    output: &mut dyn Output,
) -> Result<u64, Error> {
    if instance.cluster.is_some() {
        return Err(Error::Refused(
            "this shard belongs to a cluster, and a backup of one shard would not match the others; \
             run mako-raft backup with the cluster file"
                .to_owned(),
        ));
    }
    let replica = Local::new(instance, snapshot);
    let freshness =
        Freshness::wait(&|it| replica.fetch(it), timeout).map_err(|it| error(it.into()))?;
    if let Freshness::Behind(reason) = freshness {
        return Err(Error::Refused(reason));
    }
    let summary =
        backup::from_replica(&replica, &instance.live.get().settings, output).map_err(error)?;
    freshness.check(&summary).map_err(|it| error(it.into()))?;
    output.commit().map_err(|cause| error(cause.into()))?;
    if let Some(doubt) = freshness.doubt() {
        return Err(Error::Unavailable(format!(
            "{doubt}. It is complete and can be restored; take another once the shard has a leader"
        )));
    }
    instance.last_backup.record();
    Ok(summary.last.0)
}

fn error(cause: BackupError) -> Error {
    match cause {
        BackupError::Source(_) => Error::Refused(cause.into()),
        BackupError::Output(_) => Error::Io(cause.into()),
    }
}

pub(super) struct Local<'a> {
    instance: &'a Instance,
    sessions: RefCell<Backups>,
    snapshot: &'a dyn Fn() -> Result<u64, Error>,
}

impl<'a> Local<'a> {
    pub fn new(instance: &'a Instance, snapshot: &'a dyn Fn() -> Result<u64, Error>) -> Self {
        Self { instance, sessions: RefCell::default(), snapshot }
    }
}

impl RunningReplica for Local<'_> {
    fn fetch(&self, request: &str) -> Result<Bytes, SourceError> {
        self.sessions
            .borrow_mut()
            .answer(request, self.instance)
            .map(Bytes::from)
            .map_err(SourceError::Replica)
    }

    fn take_snapshot(&self) -> Result<(), SourceError> {
        (self.snapshot)().map(drop).map_err(SourceError::replica)
    }

    fn open_directory(
        &self,
        path: &Path,
        required: LogIndex,
    ) -> Result<DirectorySource, SourceError> {
        check_descriptors(path).map_err(SourceError::Replica)?;
        let reach = ask(&self.instance.runtime, |it| it.backup_reach());
        let required = required.max(reach.map_err(SourceError::Replica)?.unwrap_or_default());
        let room_left = self.instance.runtime.room_left();
        let report =
            |error: &DiskError| room_left.iter().for_each(|it| it.report_read_error(error));
        let warn = |text: &str| log::warn!("backup: {text}");
        DirectorySource::open_reporting(path, Some(required), warn, &report)
    }
}

/// A backup keeps every segment open, and a replica that cannot open its next one stops.
pub(super) fn check_descriptors(data_dir: &Path) -> Result<(), String> {
    check_limit(data_dir, getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
}

fn check_limit(data_dir: &Path, limit: u64) -> Result<(), String> {
    let entries = |path: &Path| descriptors::read_dir(path).into_iter().flatten().flatten();
    let needed = entries(data_dir).flat_map(|group| entries(&group.path())).count() as u64;
    let free = limit.saturating_sub(entries(Path::new("/proc/self/fd")).count() as u64);
    if needed > free / 2 {
        return Err(format!(
            "the backup would take {needed} of the {free} file descriptors that this process has \
             left; raise ulimit -n, or run mako-raft backup on this machine"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_leaves_half_of_the_descriptors_to_the_replica() {
        let data_dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(data_dir.path().join("group-0")).unwrap();
        for number in 0..100 {
            std::fs::write(data_dir.path().join(format!("group-0/{number}")), "").unwrap();
        }
        assert!(check_limit(data_dir.path(), 199).unwrap_err().contains("ulimit -n"));
        assert_eq!(check_limit(data_dir.path(), 1 << 20), Ok(()));
    }
}
