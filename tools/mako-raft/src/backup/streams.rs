//! Where a backup is read from and written to, with a progress line on a terminal.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use mako_raft::backup::{self, BackupFile, Item, Reader, Replay, Stream};
use mako_raft::helper::status::human_size;
use mako_raft::ids::LogIndex;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
const BAR_WIDTH: usize = 30;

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
pub struct Progress {
    activity: &'static str,
    bytes: u64,
    total_bytes: Option<u64>,
    /// `None` without a terminal.
    next_at: Option<Instant>,
}

impl Progress {
    pub fn new(activity: &'static str, total_bytes: Option<u64>) -> Self {
        Self {
            activity,
            bytes: 0,
            total_bytes,
            next_at: io::stderr().is_terminal().then(Instant::now),
        }
    }

    /// For one or several outputs.
    pub fn shared(activity: &'static str, total_bytes: Option<u64>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self::new(activity, total_bytes)))
    }

    fn line(&self) -> String {
        let (activity, bytes) = (self.activity, human_size(self.bytes));
        let Some(total) = self.total_bytes else { return format!("{activity}: {bytes}") };
        let bar = "#".repeat((self.bytes.min(total) * BAR_WIDTH as u64 / total.max(1)) as usize);
        format!("{activity}: {bytes} of {} [{bar:BAR_WIDTH$}]", human_size(total))
    }

    pub fn add_item(&mut self, item: &Item) {
        self.add(match item {
            Item::Entries(entries) => entries.iter().map(|entry| entry.data.len()).sum(),
            Item::Piece(_, bytes) => bytes.len(),
        });
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if let Some(next_at) = self.next_at.as_mut().filter(|at| **at <= Instant::now()) {
            *next_at = Instant::now() + PROGRESS_INTERVAL;
            // A terminal that has gone away is no reason to stop.
            let _ = write!(io::stderr(), "\r{}\x1b[K", self.line());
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

/// A backup that is read through the entry `end`, or else to its own end.
pub fn open_backup(
    path: &Path,
    activity: &'static str,
    end: Option<LogIndex>,
) -> Result<Replay<'static>, String> {
    let name = input_name(path);
    let reader = Reader::new(open(path, activity)?).map_err(|cause| format!("{name}: {cause}"))?;
    Ok(Replay::new(reader, name.into(), end)?)
}

impl Read for Input {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read(bytes).inspect(|count| self.progress.add(*count))
    }
}

/// A file or standard output.
pub struct Output {
    inner: Box<dyn backup::Output>,
    progress: Arc<Mutex<Progress>>,
    has_failed: bool,
}

impl Output {
    pub fn create(path: &Path, progress: Arc<Mutex<Progress>>) -> Result<Self, String> {
        let inner: Box<dyn backup::Output> = if !is_standard(path) {
            Box::new(
                BackupFile::create(path, mako_raft::termination::remove_on_termination)
                    .map_err(|error| error.to_string())?,
            )
        } else if io::stdout().is_terminal() {
            return Err("standard output is a terminal; redirect it, or use -o FILE".to_owned());
        } else {
            let failed = |error| format!("cannot use standard output: {error}");
            Box::new(Stream(File::from(io::stdout().as_fd().try_clone_to_owned().map_err(failed)?)))
        };
        Ok(Self { inner, progress, has_failed: false })
    }

    /// Prepares it for another source. Returns false if it has failed, or bytes have reached a pipe.
    pub fn reset(&mut self) -> bool {
        let is_empty = self.progress().bytes == 0;
        !self.has_failed && (is_empty || backup::Output::restart(self).is_ok())
    }

    pub fn set_length(&self, bytes: u64) {
        self.progress().total_bytes = Some(bytes);
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("a panic ends the command")
    }
}

impl backup::Output for Output {
    fn can_restart(&self) -> bool {
        self.inner.can_restart()
    }

    fn restart(&mut self) -> io::Result<()> {
        self.progress().bytes = 0;
        self.inner.restart()
    }

    fn commit(&mut self) -> io::Result<()> {
        self.inner.commit()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes);
        self.has_failed = written.is_err();
        written.inspect(|count| self.progress().add(*count))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
