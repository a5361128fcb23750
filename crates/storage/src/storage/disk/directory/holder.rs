//! Which process holds a lock of flock(2).
//!
//! Not always the one that took it, whose number the lock file has: a host that forks after `setup`, as daemons do, and
//! ends leaves it with its child.

use std::fs;
use std::path::Path;

use crate::storage::disk::files::FileIdentity;
use crate::sys::descriptors;

/// The holder of a lock on one of `files`. Where /proc shows none (it may run in another container, or for another user),
/// it is who `noted` its number.
pub(in crate::storage::disk) fn find(files: &[FileIdentity], noted: Option<u32>) -> Option<u32> {
    let all = descriptors::read_dir("/proc").into_iter().flatten().flatten();
    let all = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    noted.into_iter().chain(all).find(|&pid| holds(pid, files)).or(noted)
}

fn holds(pid: u32, files: &[FileIdentity]) -> bool {
    let open = descriptors::read_dir(format!("/proc/{pid}/fdinfo")).into_iter().flatten().flatten();
    open.filter_map(|entry| entry.file_name().into_string().ok()).any(|descriptor| {
        let lines = descriptors::read_to_string(format!("/proc/{pid}/fdinfo/{descriptor}"))
            .unwrap_or_default();
        // Only then the file itself is looked at: one on a network that is down would not answer.
        lines.lines().any(|line| line.starts_with("lock:") && line.contains("FLOCK"))
            && identity(Path::new(&format!("/proc/{pid}/fd/{descriptor}")))
                .is_some_and(|found| files.contains(&found))
    })
}

/// Which file `path` names now.
pub(in crate::storage::disk) fn identity(path: &Path) -> Option<FileIdentity> {
    fs::metadata(path).ok().map(|metadata| crate::storage::disk::files::identity_of(&metadata))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use rustix::fs::{flock, FlockOperation};

    use super::*;

    #[test]
    fn the_holder_is_the_child_that_was_left_with_the_lock_and_not_who_took_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let files = [identity(file.path()).unwrap()];
        let me = Some(std::process::id());
        flock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();
        assert_eq!(find(&files, me), me);
        // As after a fork: both have the same open file, and this process closes its own.
        let mut child = Command::new("cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::from(file.reopen().unwrap()))
            .spawn()
            .unwrap();
        assert_eq!(find(&files, Some(child.id())), me, "who only opened it does not hold it");
        child.kill().unwrap();
        child.wait().unwrap();
        let path = file.into_temp_path();
        let locked = fs::File::open(&path).unwrap();
        flock(&locked, FlockOperation::NonBlockingLockExclusive).unwrap();
        let mut child =
            Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::from(locked)).spawn().unwrap();
        let found = find(&files, me);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(found, Some(child.id()));
        assert_eq!(find(&files, None), None, "nobody holds it any more");
    }
}
