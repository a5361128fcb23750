//! Where a replica creates its control socket, and where the command looks for it.
//!
//! Without `raft.control_socket` the directory depends on the replica's user and environment, which
//! the command does not know. The file name depends only on the shard and the process, so the
//! command also looks for that name in the kernel's list of sockets.

use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::process::geteuid;

use crate::config::Configuration;
use crate::ids::ProcessId;
use crate::shard::status::identity::Identity;
use crate::sys::descriptors;

/// The default directories for this user and environment, the preferred one first.
pub(crate) fn directories() -> Vec<PathBuf> {
    let user = geteuid();
    let usual = match user.is_root() {
        true => PathBuf::from("/run"),
        false => PathBuf::from(format!("/run/user/{}", user.as_raw())),
    };
    // systemd sets RUNTIME_DIRECTORY, a list, for a service with `RuntimeDirectory=`.
    let given = ["XDG_RUNTIME_DIR", "RUNTIME_DIRECTORY"].into_iter().filter_map(env::var_os);
    let given = given.filter_map(|list| env::split_paths(&list).next());
    let parents = given.chain([usual]).filter(|path| path.is_absolute() && path.is_dir());
    // Not $TMPDIR, which differs between users and sessions.
    let fallback = PathBuf::from(format!("/tmp/mako-raft-{}", user.as_raw()));
    parents.map(|parent| parent.join("mako-raft")).chain([fallback]).collect()
}

/// The default file names of a process's socket. A replica uses the first. It has another while it
/// still runs without the shard's name.
pub(crate) fn names(configuration: &Configuration, process: ProcessId) -> Vec<String> {
    let identity = Identity::of(configuration, process);
    let name = configuration.settings.shard_name.iter().map(|it| it.file_stem(identity.process()));
    let numbered = identity.shard().map(|shard| format!("{shard}-{}", process.0));
    name.chain(numbered).map(|stem| stem + ".sock").collect()
}

/// Creates a default directory, or checks that no other user can replace a socket in it.
pub(super) fn claim(directory: &Path) -> io::Result<()> {
    match fs::DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created,
    }
    let found = fs::symlink_metadata(directory)?;
    if found.is_dir() && found.uid() == geteuid().as_raw() && found.mode() & 0o022 == 0 {
        return Ok(());
    }
    Err(io::Error::other("its directory is a link, or another user can write to it"))
}

/// The paths at which `process` may accept commands on this machine, the most likely first.
///
/// # Errors
/// The socket is turned off, or sockets of several other users claim to be this process.
pub fn candidates(
    configuration: &Configuration,
    process: ProcessId,
) -> Result<Vec<PathBuf>, String> {
    let Some(place) = &configuration.settings.control_socket else {
        return default_candidates(configuration, process);
    };
    let path = place.path_for(configuration.topology.name_of(process));
    let path = path.ok_or("raft.control_socket is off")?;
    // A replica uses a default path if the configured one is taken.
    let defaults = default_candidates(configuration, process).unwrap_or_default();
    Ok([path].into_iter().chain(defaults).collect())
}

fn default_candidates(
    configuration: &Configuration,
    process: ProcessId,
) -> Result<Vec<PathBuf>, String> {
    let names = names(configuration, process);
    let mut paths = Vec::new();
    for directory in directories().iter().chain(&configuration.settings.data_dir) {
        paths.extend(names.iter().map(|name| directory.join(name)));
    }
    let table = descriptors::with_standard_taken(|| fs::read("/proc/net/unix")).ok();
    let mut bound =
        bound_paths(&String::from_utf8_lossy(table.as_deref().unwrap_or_default()), &names);
    // The table covers only this network namespace. A live socket that it lacks belongs to another
    // shard with the same addresses.
    paths.retain(|path| path.exists() && (table.is_none() || bound.contains(path)));
    bound.retain(|path| !paths.contains(path));
    let with_owner = |path: PathBuf| (fs::symlink_metadata(&path).ok().map(|it| it.uid()), path);
    trusted(paths.into_iter().chain(bound).map(with_owner).collect(), geteuid().as_raw())
}

/// The paths in the text of `/proc/net/unix` that have one of these file names.
fn bound_paths(table: &str, names: &[String]) -> Vec<PathBuf> {
    let paths = table.lines().filter_map(|line| Some(Path::new(&line[line.find(" /")? + 1..])));
    let paths = paths.filter(|path| names.iter().any(|name| path.ends_with(name)));
    let mut paths: Vec<PathBuf> = paths.map(Path::to_owned).collect();
    // Each accepted connection repeats the path of its listener.
    paths.sort();
    paths.dedup();
    paths
}

/// Any user can create a socket with the expected name. So a user gets only their own sockets, and
/// root also gets those of one other user. A path without a known owner is kept, because the failure
/// to open it tells the operator what is wrong.
fn trusted(mut found: Vec<(Option<u32>, PathBuf)>, user: u32) -> Result<Vec<PathBuf>, String> {
    let is_foreign = |owner: &Option<u32>| owner.is_some_and(|owner| owner != user);
    found.retain(|(owner, _)| user == 0 || !is_foreign(owner));
    found.sort_by_key(|(owner, _)| *owner != Some(user));
    let mut foreign = found.iter().filter(|(owner, _)| is_foreign(owner));
    if let Some((owner, first)) = foreign.next()
        && let Some((_, second)) = foreign.find(|(other, _)| other != owner)
    {
        let (first, second) = (first.display(), second.display());
        return Err(format!("{first} and {second} belong to different users"));
    }
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{symlink, PermissionsExt};

    use super::*;

    #[test]
    fn a_directory_that_others_control_is_not_used() {
        let place = tempfile::tempdir().unwrap();
        let (directory, link) = (place.path().join("sockets"), place.path().join("link"));
        claim(&directory).unwrap();
        claim(&directory).expect("after a restart");
        symlink(&directory, &link).unwrap();
        claim(&link).unwrap_err();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
        claim(&directory).unwrap_err();
    }

    #[test]
    fn only_root_uses_the_socket_of_another_user_and_only_if_it_is_unambiguous() {
        let of =
            |owners: &[u32]| owners.iter().map(|it| (Some(*it), it.to_string().into())).collect();
        assert_eq!(trusted(of(&[7, 8]), 8).unwrap(), [Path::new("8")]);
        assert_eq!(trusted(of(&[7, 0]), 0).unwrap(), [Path::new("0"), Path::new("7")]);
        assert_eq!(trusted(of(&[7, 8]), 0).unwrap_err(), "7 and 8 belong to different users");
    }
}
