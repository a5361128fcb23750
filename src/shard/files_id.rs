//! Ties a host's own files to the data directory, with an id that both of them store.
//!
//! A directory without an id accepts any files, because it comes from an import or from an earlier
//! release. The host stores the id first, so a crash in between leaves such a directory.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::{run_id, Error, Host};
use crate::config::members::replace_file;
use crate::sys::descriptors;

const FILE_NAME: &str = "FILES_ID";

/// Gives a data directory a new id, so that it refuses all existing files.
///
/// # Errors
/// The id cannot be written.
pub fn renew(data_dir: &Path) -> io::Result<()> {
    write(data_dir, new_id())
}

/// Refuses the files of another directory, and gives empty or imported files the id of this one.
pub(super) fn tie(host: &dyn Host, has_data: bool, data_dir: &Path) -> Result<(), Error> {
    let Some(of_files) = host.files_id() else { return Ok(()) };
    let path = data_dir.join(FILE_NAME);
    let unusable = |error| Error::Io(format!("cannot use {}: {error}", path.display()));
    let of_directory = read(&path).map_err(unusable)?;
    if of_directory == Some(of_files) {
        return Ok(());
    }
    if let Some(id) = of_directory
        && has_data
    {
        return Err(Error::Invalid(format!(
            "the host's own files do not belong to the data directory {}: their id is \
             {of_files:016x}, and its id is {id:016x}. Start the replica with the files that belong \
             to it, or without any, so that it gets the shard's data. To create a new shard from \
             these files, use mako-raft import",
            data_dir.display()
        )));
    }
    let id = of_directory.unwrap_or_else(new_id);
    let failed = |error| Error::Io(format!("the host cannot store the id of its files: {error}"));
    host.set_files_id(id).map_err(failed)?;
    if of_directory.is_none() {
        write(data_dir, id).map_err(unusable)?;
    }
    Ok(())
}

/// Hosts may store it as a signed number.
pub(super) fn new_id() -> u64 {
    (run_id::random() >> 1).max(1)
}

fn read(path: &Path) -> io::Result<Option<u64>> {
    match descriptors::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => u64::from_str_radix(text?.trim(), 16).map(Some).map_err(|_| {
            io::Error::other(
                "it is damaged; delete it if the host's files belong to this directory",
            )
        }),
    }
}

fn write(data_dir: &Path, id: u64) -> io::Result<()> {
    replace_file(&data_dir.join(FILE_NAME), &format!("{id:016x}\n"))
}
