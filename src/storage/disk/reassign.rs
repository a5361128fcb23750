//! Gives a log that was never written to another process id.
//!
//! A process that starts empty with stale files creates its log under the id in those files. If its
//! name has been removed and added again, it has another id at its next start.

use std::path::Path;

use super::append::take_lock;
use super::directory::meta::Meta;
use super::directory::Directory;
use super::error::DiskError;
use super::files::RealFiles;
use super::survey::Survey;
use crate::ids::ProcessId;
use crate::types::members::MemberTable;

/// Gives the log in `path` to `me` if it is empty, and was created under an id that has been removed
/// from `table`. Any other log is left as it is, to be judged when it is opened.
pub fn reassign_unused(path: &Path, table: &MemberTable, me: ProcessId) -> Result<(), DiskError> {
    let is_removed = |meta: &Meta| {
        let id = u16::try_from(meta.process).map(ProcessId);
        meta.fingerprint == table.shard.fingerprint
            && id.is_ok_and(|id| id < me && table.get(id).is_none())
    };
    let Ok(directory) = Directory::open(&RealFiles, path) else { return Ok(()) };
    let read = || Meta::read(&directory).ok().flatten().filter(is_removed);
    if read().is_none() {
        return Ok(());
    }
    let _lock = take_lock(&RealFiles, path)?;
    let is_unused = Survey::of_log(path)
        .is_ok_and(|log| log.membership.is_none() && log.last_index == 0 && log.damage.is_none());
    match read().filter(|_| is_unused) {
        Some(meta) => Meta { process: me.0.into(), ..meta }.write(&directory),
        None => Ok(()),
    }
}
