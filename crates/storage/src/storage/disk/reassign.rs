//! Gives a log that was never written to another process id.
//!
//! A process that starts empty with stale files creates its log under the id in those files. If its
//! name has been removed and added again, it has another id at its next start. In a named shard, its
//! files may also have been rendered for another size.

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
/// from `table`, or if the shard `is_named`. Any other log is left to be judged when it is opened.
pub fn reassign_unused(
    path: &Path,
    table: &MemberTable,
    me: ProcessId,
    is_named: bool,
) -> Result<(), DiskError> {
    let is_outdated = |meta: &Meta| {
        let id = u16::try_from(meta.process).map(ProcessId);
        let is_removed = meta.fingerprint == table.shard.fingerprint
            && id.is_ok_and(|id| id < me && table.get(id).is_none());
        is_removed || is_named && *meta != meta.clone().owned_by(table.shard, me)
    };
    let Ok(directory) = Directory::open(&RealFiles, path) else { return Ok(()) };
    let read = || Meta::read(&directory).ok().flatten().filter(is_outdated);
    if read().is_none() {
        return Ok(());
    }
    let _lock = take_lock(&RealFiles, path)?;
    let is_unused = Survey::of_log(path)
        .is_ok_and(|log| log.membership.is_none() && log.last_index == 0 && log.damage.is_none());
    match read().filter(|_| is_unused) {
        Some(meta) => meta.owned_by(table.shard, me).write(&directory),
        None => Ok(()),
    }
}
