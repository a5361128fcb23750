//! This shard's part of the backup of a cluster. The leader writes it to a temporary file, and keeps
//! that until `mako-raft backup` has fetched it, because compaction would soon remove its sources.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::local::Local;
use crate::backup::{self, scratch_file};
use crate::replica::Replica;
use crate::shard::{Error, Instance};
use crate::storage::disk::{FileSystem, RealFiles};
use crate::storage::snapshot::spill_directory;
use crate::types::snapshot::RequestState;

/// The limit for the snapshots of all shards together.
const PREPARATION_MAX: Duration = Duration::from_secs(3_600);
const RETENTION: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PIECE_BYTES: usize = 1 << 20;

/// The last backup of the cluster that this replica has led its shard through.
#[derive(Default)]
pub(in crate::shard) struct Retained {
    last_epoch: u64,
    job: Option<(Arc<Job>, JoinHandle<()>)>,
}

struct Job {
    instance: Arc<Instance>,
    epoch: u64,
    deadline: Instant,
    is_cancelled: AtomicBool,
    /// With the time at which it ended.
    result: OnceLock<(Result<File, String>, Instant)>,
}

impl Retained {
    /// Begins the backup that the cluster has asked for, and drops an expired one. Call it regularly.
    pub fn poll(&mut self, instance: &Arc<Instance>) {
        let ended_at = self.job.as_ref().and_then(|(job, _)| Some(job.result.get()?.1));
        if ended_at.is_some_and(|at| at.elapsed() >= RETENTION) {
            self.discard();
        }
        let wanted = instance.cluster.as_ref().map_or(0, |it| it.backup_epoch());
        if wanted == 0 || wanted == self.last_epoch {
            return;
        }
        self.discard();
        let job = Arc::new(Job {
            instance: instance.clone(),
            epoch: wanted,
            deadline: Instant::now() + PREPARATION_MAX,
            is_cancelled: AtomicBool::new(false),
            result: OnceLock::new(),
        });
        let own = job.clone();
        match thread::Builder::new().name("mako-raft-keep".into()).spawn(move || own.run()) {
            Ok(thread) => (self.last_epoch, self.job) = (wanted, Some((job, thread))),
            Err(error) => log::warn!("backup: cannot start a thread: {error}; trying again"),
        }
    }

    /// Answers the request with this path below `/cluster/backup/`.
    ///
    /// | path | answer |
    /// |---|---|
    /// | `EPOCH` | nothing if it has no such backup; otherwise its length (u64), which is 0 until it is written |
    /// | `EPOCH/OFFSET` | a piece of it |
    /// | `EPOCH/end` | nothing, and the backup is dropped |
    pub fn answer(&mut self, path: &str, instance: &Arc<Instance>) -> Result<Vec<u8>, String> {
        self.poll(instance);
        let number = |text: &str| text.parse::<u64>().map_err(|_| "unknown backup request");
        let (epoch, rest) = path.split_once('/').unwrap_or((path, ""));
        let epoch = number(epoch)?;
        let Some((job, _)) = self.job.as_ref().filter(|(job, _)| job.epoch == epoch) else {
            return Ok(Vec::new());
        };
        let file = job.result.get().map(|(result, _)| result.as_ref()).transpose()?;
        let unreadable = |error| format!("cannot read a temporary file: {error}");
        match (rest, file) {
            ("", None) => Ok(0_u64.to_le_bytes().into()),
            ("", Some(file)) => Ok(file.metadata().map_err(unreadable)?.len().to_le_bytes().into()),
            ("end", _) => {
                instance.last_backup.record();
                self.discard();
                Ok(Vec::new())
            }
            (offset, file) => {
                let (file, mut piece) =
                    (file.ok_or("it is not written yet")?, vec![0; PIECE_BYTES]);
                let count = file.read_at(&mut piece, number(offset)?).map_err(unreadable)?;
                piece.truncate(count);
                Ok(piece)
            }
        }
    }

    fn discard(&mut self) {
        if let Some((job, thread)) = self.job.take() {
            job.is_cancelled.store(true, Ordering::Relaxed);
            // A panic has been logged.
            let _ = thread.join();
        }
    }
}

impl Drop for Retained {
    fn drop(&mut self) {
        self.discard();
    }
}

impl Job {
    fn run(&self) {
        let (result, epoch) = (self.write(), self.epoch);
        if let Err(cause) = &result {
            log::warn!("backup of cluster epoch {epoch}: {cause}");
            // The other shards must not keep waiting for this one.
            let _ = self.ask(move |replica| replica.end_cluster_epoch(epoch - 1));
        }
        self.result.get_or_init(|| (result, Instant::now()));
    }

    fn write(&self) -> Result<File, String> {
        let directory = spill_directory(self.instance.live.get().settings.spill_dir.as_deref())?;
        let file = scratch_file(&directory)
            .map_err(|error| format!("cannot write to {}: {error}", directory.display()))?;
        let (epoch, snapshot) = (self.epoch, || self.take_snapshot().map_err(Error::Refused));
        let has_opened = || {
            self.pause()?;
            self.ask(move |replica| replica.cluster_backup_ready(epoch))
        };
        let mut output = Output { file, bytes: 0, job: self };
        let replica = Local::new(&self.instance, &snapshot);
        backup::from_replica_through(&replica, epoch, &has_opened, &directory, &mut output)?;
        Ok(output.file)
    }

    fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Replica) -> T + Send + 'static,
    ) -> Result<T, String> {
        self.instance.runtime.ask(question).map_err(|silence| silence.to_string())
    }

    fn pause(&self) -> Result<(), String> {
        thread::sleep(POLL_INTERVAL);
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err("it was cancelled".to_owned());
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

struct Output<'a> {
    file: File,
    bytes: u64,
    job: &'a Job,
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.job.is_cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other("it was cancelled"));
        }
        // A write beyond `ulimit -f` would kill the host with SIGXFSZ.
        RealFiles.check_length(self.bytes + bytes.len() as u64)?;
        self.file.write(bytes).inspect(|count| self.bytes += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
