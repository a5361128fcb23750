//! Where a backup is read from and written to, with a progress line on a terminal.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

use mako_raft::helper::status::human_size;

use super::temporary::Destination;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// One large sync at the end would hold up the syncs of a replica on the same file system.
const SYNC_BYTES: u64 = 16 << 20;

/// `-` stands for standard input or output.
pub fn is_standard(path: &Path) -> bool {
    path == Path::new("-")
}

pub fn input_name(path: &Path) -> String {
    if is_standard(path) {
        return "standard input".to_owned();
    }
    path.display().to_string()
}

/// A line on standard error that is rewritten, and erased at the end.
struct Progress {
    activity: &'static str,
    bytes: u64,
    total_bytes: Option<u64>,
    /// `None` without a terminal.
    next_at: Option<Instant>,
}

impl Progress {
    fn new(activity: &'static str, total_bytes: Option<u64>) -> Self {
        Self {
            activity,
            bytes: 0,
            total_bytes,
            next_at: io::stderr().is_terminal().then(Instant::now),
        }
    }

    fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if let Some(next_at) = self.next_at.as_mut().filter(|at| **at <= Instant::now()) {
            *next_at = Instant::now() + PROGRESS_INTERVAL;
            let total = self.total_bytes.map(|total| format!(" of {}", human_size(total)));
            let (bytes, total) = (human_size(self.bytes), total.unwrap_or_default());
            // A terminal that has gone away is no reason to stop.
            let _ = write!(io::stderr(), "\r{}: {bytes}{total}\x1b[K", self.activity);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.next_at.is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

pub struct Input {
    file: File,
    progress: Progress,
}

pub fn open(path: &Path, activity: &'static str) -> Result<Input, String> {
    let standard = || io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let file = if is_standard(path) { standard() } else { File::open(path) };
    let file = file.map_err(|error| format!("cannot read {}: {error}", input_name(path)))?;
    let total_bytes = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
    Ok(Input { file, progress: Progress::new(activity, total_bytes) })
}

impl Read for Input {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read(bytes).inspect(|count| self.progress.add(*count))
    }
}

/// A file gets its name only when it is complete, and never replaces another.
pub struct Output {
    file: File,
    /// `None` for standard output.
    destination: Option<Destination>,
    progress: Progress,
    synced_bytes: u64,
}

impl Output {
    pub fn create(path: &Path) -> Result<Self, String> {
        let failed = |error| format!("cannot create {}: {error}", path.display());
        let (file, destination) = if is_standard(path) {
            if io::stdout().is_terminal() {
                return Err("standard output is a terminal; redirect it, or use -o FILE".to_owned());
            }
            (io::stdout().as_fd().try_clone_to_owned().map_err(failed)?.into(), None)
        } else if path.symlink_metadata().is_ok() {
            return Err(format!("{} exists, and a backup replaces nothing", path.display()));
        } else {
            let (file, destination) = Destination::create(path).map_err(failed)?;
            (file, Some(destination))
        };
        Ok(Self { file, destination, progress: Progress::new("backing up", None), synced_bytes: 0 })
    }

    /// Standard output cannot take back what was written.
    pub fn can_restart(&self) -> bool {
        self.destination.is_some()
    }

    /// Empties the file.
    pub fn restart(&mut self) -> io::Result<()> {
        (self.progress.bytes, self.synced_bytes) = (0, 0);
        self.file.set_len(0).and_then(|()| self.file.rewind())
    }

    pub fn commit(self) -> io::Result<()> {
        let Some(destination) = &self.destination else { return Ok(()) };
        self.file.sync_all()?;
        destination.link(&self.file)?;
        sync_parent(destination.path())
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.progress.add(count);
        if self.destination.is_some() && self.progress.bytes >= self.synced_bytes + SYNC_BYTES {
            self.file.sync_data()?;
            self.synced_bytes = self.progress.bytes;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Makes the name of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(std::path::absolute(path)?.parent().unwrap_or(path))?.sync_all()
}
