//! Writes a retained backup to a temporary file, within `raft.spill_bytes`.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Seek as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use super::local::Local;
use crate::backup::{self, scratch_file, BackupError};
use crate::replica::Replica;
use crate::shard::{Error, Instance};
use crate::storage::disk::{FileSystem, RealFiles};
use crate::storage::snapshot::spill_directory;
use crate::types::snapshot::RequestState;

/// The limit for the snapshots of all shards together.
const PREPARATION_MAX: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The size of the replica's own spill files is looked up again after this many bytes.
const LOOKUP_BYTES: u64 = 4 << 20;

/// A complete backup, and its length.
type Written = (Arc<File>, u64);

pub(super) struct Job {
    instance: Arc<Instance>,
    /// In a cluster: the epoch at whose opening the backup ends.
    epoch: Option<u64>,
    deadline: Instant,
    is_cancelled: AtomicBool,
    result: OnceLock<(Result<Written, String>, Instant)>,
}

impl Job {
    pub fn new(instance: Arc<Instance>, epoch: Option<u64>) -> Self {
        let deadline = Instant::now() + PREPARATION_MAX;
        Self { instance, epoch, deadline, is_cancelled: false.into(), result: OnceLock::new() }
    }

    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    /// `None` while it runs.
    pub fn result(&self) -> Result<Option<Written>, String> {
        self.result.get().map(|(result, _)| result.clone()).transpose()
    }

    pub fn ended_at(&self) -> Option<Instant> {
        self.result.get().map(|&(_, at)| at)
    }

    /// It is complete, and no longer fits beside what the replica has spilled since.
    pub fn is_displaced(&self) -> bool {
        let Ok(Some((_, bytes))) = self.result() else { return false };
        let limit = self.instance.live.get().settings.spill_bytes;
        self.spilled_bytes().is_ok_and(|spilled| bytes + spilled > limit)
    }

    fn spilled_bytes(&self) -> Result<u64, String> {
        self.ask(|it| it.status().snapshot.spilled_bytes)
    }

    pub fn run(&self) {
        let result = self.write();
        match (&result, self.epoch) {
            (Err(cause), Some(epoch)) => {
                log::warn!("backup of cluster epoch {epoch}: {cause}");
                // The other shards must not keep waiting for this one.
                let _ = self.ask(move |replica| replica.cancel_cluster_backup(epoch));
            }
            (Err(cause), None) => log::warn!("backup: {cause}"),
            (Ok(_), _) => {}
        }
        self.result.get_or_init(|| (result, Instant::now()));
    }

    fn write(&self) -> Result<Written, String> {
        let settings = &self.instance.live.get().settings;
        let directory = spill_directory(settings.spill_dir.as_deref())?;
        let unwritable =
            |error| format!("cannot write to {} (raft.spill_dir): {error}", directory.display());
        let budget =
            Budget { job: self, limit: settings.spill_bytes, used: 0.into(), spilled: 0.into() };
        let mut output = Output {
            file: scratch_file(&directory).map_err(unwritable)?,
            bytes: 0,
            budget: &budget,
        };
        let snapshot = || self.take_snapshot().map_err(Error::Refused);
        let replica = Local::new(&self.instance, &snapshot);
        let written = match self.epoch {
            Some(epoch) => {
                let has_opened = || {
                    self.pause()?;
                    self.ask(move |replica| replica.cluster_backup_ready(epoch))
                };
                let reserve = |bytes| budget.reserve(bytes);
                backup::from_replica_through(
                    &replica,
                    epoch,
                    &has_opened,
                    (&directory, &reserve),
                    &mut output,
                )
            }
            None => backup::from_replica(&replica, settings, &mut output),
        };
        match written {
            Ok(_) => Ok((Arc::new(output.file), output.bytes)),
            Err(BackupError::Output(error)) => Err(unwritable(error)),
            Err(BackupError::Source(cause)) => Err(cause),
        }
    }

    fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Replica) -> T + Send + 'static,
    ) -> Result<T, String> {
        self.instance.runtime.ask(question).map_err(|silence| silence.to_string())
    }

    fn check_cancellation(&self) -> Result<(), String> {
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err("it was cancelled".to_owned());
        }
        Ok(())
    }

    fn pause(&self) -> Result<(), String> {
        thread::sleep(POLL_INTERVAL);
        self.check_cancellation()?;
        if self.epoch.is_some() && self.ask(|it| it.cancelled_cluster_backup())? == self.epoch {
            return Err("it has failed or was cancelled in another shard".to_owned());
        }
        if Instant::now() >= self.deadline {
            return Err("not every shard has obtained a snapshot within an hour".to_owned());
        }
        Ok(())
    }

    fn take_snapshot(&self) -> Result<u64, String> {
        let before = self.ask(|replica| replica.status())?;
        self.ask(|replica| replica.request_snapshot(false))??;
        loop {
            self.pause()?;
            match self.ask(|it| it.status())?.snapshot.answer(&before.snapshot, before.commit) {
                RequestState::Done(index, _) => return Ok(index.0),
                RequestState::Failed(reason) => return Err(reason),
                RequestState::None | RequestState::Running => {}
            }
        }
    }
}

/// A backup gets the space that the replica's own spill files leave.
struct Budget<'a> {
    job: &'a Job,
    limit: u64,
    used: Cell<u64>,
    spilled: Cell<u64>,
}

impl Budget<'_> {
    fn reserve(&self, bytes: u64) -> io::Result<()> {
        self.job.check_cancellation().map_err(io::Error::other)?;
        let (before, after) = (self.used.get(), self.used.get() + bytes);
        if before.div_ceil(LOOKUP_BYTES) < after.div_ceil(LOOKUP_BYTES) {
            self.spilled.set(self.job.spilled_bytes().map_err(io::Error::other)?);
        }
        if after + self.spilled.get() > self.limit {
            let limit = self.limit;
            return Err(io::Error::other(format!(
                "the backup needs more than {limit} bytes; raise raft.spill_bytes"
            )));
        }
        self.used.set(after);
        Ok(())
    }
}

struct Output<'a> {
    file: File,
    bytes: u64,
    budget: &'a Budget<'a>,
}

impl backup::Output for Output<'_> {
    fn can_restart(&self) -> bool {
        true
    }

    fn restart(&mut self) -> io::Result<()> {
        self.budget.used.set(self.budget.used.get() - std::mem::take(&mut self.bytes));
        self.file.set_len(0).and_then(|()| self.file.rewind())
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.budget.reserve(bytes.len() as u64)?;
        self.bytes += bytes.len() as u64;
        // A write beyond `ulimit -f` would kill the host with SIGXFSZ.
        RealFiles.check_length(self.bytes)?;
        self.file.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
