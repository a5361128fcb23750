//! Where the new directory is made, and how it takes the former one's place: in one step, so that a
//! replica never starts on an incomplete directory, or on none.

use std::fs;
use std::io;
use std::os::unix::fs::{chown, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{renameat_with, RenameFlags, CWD};
use rustix::io::Errno;

/// Behind the data directory's name while the new one is made.
const MAKING: &str = ".converting";
/// Behind the former directory's name in the end.
const KEPT: &str = ".before-conversion";

/// A data directory and where its successor goes.
pub enum Place {
    /// Beside it, and then in its place.
    Beside { data_dir: PathBuf, making: PathBuf, kept: PathBuf },
    /// Where the operator wants it, to stay there.
    Apart { data_dir: PathBuf, into: PathBuf },
}

/// An error with what was attempted, and on what.
fn failed<'a>(what: &'a str, path: &'a Path) -> impl Fn(io::Error) -> String + 'a {
    move |error| format!("{what} {}: {error}", path.display())
}

fn sync(directory: &Path) -> Result<(), String> {
    let synced = fs::File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(failed("sync", directory))
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(ending);
    path.into()
}

impl Place {
    /// Changes nothing yet.
    pub fn new(data_dir: &Path, into: Option<PathBuf>) -> Result<Self, String> {
        // A link stays, and the directory that it names is replaced.
        let data_dir = data_dir.canonicalize().map_err(failed("open", data_dir))?;
        if let Some(into) = into {
            return Ok(Self::Apart { data_dir, into });
        }
        let [making, kept] = [MAKING, KEPT].map(|ending| with_ending(&data_dir, ending));
        Ok(Self::Beside { data_dir, making, kept })
    }

    /// Lets `write` fill the new directory, and puts it in its place. Where `write` fails nothing
    /// is left of it.
    pub fn make<T>(&self, write: impl FnOnce(&Path) -> Result<T, String>) -> Result<T, String> {
        let (making, data_dir) = match self {
            Self::Beside { data_dir, making, kept } => {
                check_replaceable(data_dir)?;
                if kept.exists() {
                    return Err(format!("{} already exists; move it away", kept.display()));
                }
                // Of a run that was interrupted.
                remove(making)?;
                (making, data_dir)
            }
            Self::Apart { data_dir, into } => {
                if fs::read_dir(into).is_ok_and(|mut files| files.next().is_some()) {
                    return Err(format!("--into {}: the directory is not empty", into.display()));
                }
                (into, data_dir)
            }
        };
        create(making, data_dir)?;
        let written = write(making).inspect_err(|_| drop(remove(making)))?;
        if let Self::Beside { .. } = self {
            exchange(making, data_dir)?;
            self.keep_former()?;
        }
        Ok(written)
    }

    /// Once the new directory is in its place: gives the former one its last name. `None` where it
    /// has that already.
    pub fn keep_former(&self) -> Result<Option<&Path>, String> {
        let Self::Beside { making, kept, .. } = self else { return Ok(None) };
        if !making.exists() {
            return Ok(None);
        }
        fs::rename(making, kept).map_err(failed("rename", making))?;
        sync(kept.parent().unwrap_or(kept))?;
        Ok(Some(kept))
    }

    /// Which directory is which now.
    pub fn described(&self) -> String {
        match self {
            Self::Beside { data_dir, kept, .. } => format!(
                "New directory:     {}\nFormer directory:  {}\n\
                 Delete the former one when all replicas vote.",
                data_dir.display(),
                kept.display()
            ),
            Self::Apart { data_dir, into } => format!(
                "New directory:     {}  (set raft.data_dir or -r to it)\nFormer directory:  {}\n\
                 Delete the former one's logs when all replicas vote.",
                into.display(),
                data_dir.display()
            ),
        }
    }
}

/// Refuses a mount point, which has its name from its administrator.
fn check_replaceable(data_dir: &Path) -> Result<(), String> {
    let device =
        |path: &Path| fs::metadata(path).map(|found| found.dev()).map_err(failed("open", path));
    if data_dir.parent().map(device).transpose()? == Some(device(data_dir)?) {
        return Ok(());
    }
    Err(format!(
        "{} is a mount point and cannot be replaced; use --into DIR, with a new directory in it \
         or elsewhere",
        data_dir.display()
    ))
}

fn remove(making: &Path) -> Result<(), String> {
    match fs::remove_dir_all(making) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(failed("remove", making)(error))
        }
        _ => Ok(()),
    }
}

/// A directory of the same owner. What the log creates in it gets that owner too.
fn create(making: &Path, data_dir: &Path) -> Result<(), String> {
    fs::create_dir_all(making).map_err(failed("create", making))?;
    let owner = fs::metadata(data_dir).map_err(failed("open", data_dir))?;
    if fs::metadata(making).map_err(failed("open", making))?.uid() != owner.uid() {
        let changed = chown(making, Some(owner.uid()), Some(owner.gid()));
        changed.map_err(failed("change the owner of", making))?;
    }
    Ok(())
}

/// The two names change their meaning in one step, which a power cut can't divide.
fn exchange(making: &Path, data_dir: &Path) -> Result<(), String> {
    match renameat_with(CWD, making, CWD, data_dir, RenameFlags::EXCHANGE) {
        Ok(()) => sync(data_dir.parent().unwrap_or(data_dir)),
        Err(error @ (Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP)) => {
            let (making, data_dir) = (making.display(), data_dir.display());
            Err(format!(
                "the new directory is complete, but this file system cannot exchange two \
                 directories ({error}). Do it by hand: mv {data_dir} {data_dir}{KEPT} && mv \
                 {making} {data_dir}"
            ))
        }
        Err(error) => Err(failed("exchange", making)(error.into())),
    }
}
