//! A backup that the replica writes to a temporary file, and keeps until `mako-raft backup` has
//! fetched it, because compaction would soon remove its sources. It is this shard's part of the backup
//! of a cluster, or the backup of a single shard for an operator on another machine.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::job::Job;
use crate::shard::{run_id, Instance};

const RETENTION: Duration = Duration::from_secs(3_600);
const PIECE_BYTES: u64 = 1 << 20;

pub(in crate::shard) enum Answer {
    Data(Vec<u8>),
    /// Many bytes, with their number.
    Stream(u64, Box<dyn Read + Send>),
}

/// The last such backup.
#[derive(Default)]
pub(in crate::shard) struct Retained {
    /// In a cluster, it is the epoch.
    number: u64,
    job: Option<(Arc<Job>, JoinHandle<()>)>,
}

impl Retained {
    /// Begins the backup that the cluster has asked for, and drops an expired one. Call it regularly.
    pub fn poll(&mut self, instance: &Arc<Instance>) {
        let ended_at = self.job.as_ref().and_then(|(job, _)| job.ended_at());
        if ended_at.is_some_and(|at| at.elapsed() >= RETENTION) {
            self.discard();
        }
        if self.job.as_ref().is_some_and(|(job, _)| job.is_displaced()) {
            log::warn!(
                "dropping a backup that was not fetched, because the backlog needs its space; \
                 raise raft.spill_bytes"
            );
            self.discard();
        }
        self.follow_cluster(instance);
    }

    fn follow_cluster(&mut self, instance: &Arc<Instance>) {
        let Some(cluster) = &instance.cluster else { return };
        if cluster.take_completed_backup() {
            instance.last_backup.record();
        }
        let epoch = cluster.backup_epoch();
        if epoch != 0 && epoch != self.number {
            if let Err(cause) = self.begin(epoch, Job::new(instance.clone(), Some(epoch))) {
                log::warn!("backup: {cause}; trying again");
            }
        }
    }

    /// Begins the backup of a single shard, and answers with its number.
    pub fn begin_alone(&mut self, instance: &Arc<Instance>) -> Result<Answer, String> {
        if instance.cluster.is_some() {
            return Err("it belongs to a cluster; give the cluster file".to_owned());
        }
        self.begin(run_id::random(), Job::new(instance.clone(), None))?;
        Ok(Answer::Data(self.number.to_le_bytes().into()))
    }

    fn begin(&mut self, number: u64, job: Job) -> Result<(), String> {
        self.discard();
        let job = Arc::new(job);
        let own = job.clone();
        let thread = thread::Builder::new().name("mako-raft-keep".into()).spawn(move || own.run());
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        (self.number, self.job) = (number, Some((job, thread)));
        Ok(())
    }

    /// Answers the request with this path below `/cluster/backup/` or `/backup/retained/`. The answer
    /// is empty if it has no such backup.
    ///
    /// | path | answer |
    /// |---|---|
    /// | `NUMBER` | its length (u64), which is 0 until it is written |
    /// | `NUMBER/OFFSET` | a piece of it |
    /// | `NUMBER/all` | all of it |
    /// | `NUMBER/end`, `NUMBER/cancel` | nothing, and it is dropped. Release 0.4.0 takes `end` for a success |
    /// | `NUMBER/done` | nothing, and every shard notes that the whole backup is stored |
    pub fn answer(&mut self, path: &str, instance: &Arc<Instance>) -> Result<Answer, String> {
        self.follow_cluster(instance);
        let parse = |text: &str| text.parse::<u64>().map_err(|_| "unknown backup request");
        let (number, request) = path.split_once('/').unwrap_or((path, ""));
        let is_known = parse(number)? == self.number;
        match (request, self.job.as_ref().filter(|_| is_known)) {
            // In a cluster, the command may reach only replicas that have written no part.
            ("done", _) if is_known || instance.cluster.is_some() => {
                instance.last_backup.record();
                if let Some(cluster) = &instance.cluster {
                    cluster.announce_backup();
                }
            }
            (_, None) => {}
            ("end" | "cancel", _) => self.discard(),
            ("", Some((job, _))) => {
                let length = job.result()?.map_or(0, |(_, length)| length);
                return Ok(Answer::Data(length.to_le_bytes().into()));
            }
            (_, Some((job, _))) => {
                let (file, length) = job.result()?.ok_or("it is not written yet")?;
                if request == "all" {
                    return Ok(Answer::Stream(length, Box::new(Cursor { file, offset: 0 })));
                }
                let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
                let read = Cursor { file, offset: parse(request)? }
                    .take(PIECE_BYTES)
                    .read_to_end(&mut piece);
                read.map_err(|error| format!("cannot read a temporary file: {error}"))?;
                return Ok(Answer::Data(piece));
            }
        }
        Ok(Answer::Data(Vec::new()))
    }

    fn discard(&mut self) {
        if let Some((job, thread)) = self.job.take() {
            job.cancel();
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

/// Several clients may read the file at once.
struct Cursor {
    file: Arc<File>,
    offset: u64,
}

impl Read for Cursor {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(bytes, self.offset).inspect(|&count| self.offset += count as u64)
    }
}
