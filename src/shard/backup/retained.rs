//! The backups that the replica keeps until `mako-raft backup` has fetched them. Each is this shard's
//! part of the backup of a cluster, or the backup of a single shard.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

pub(in crate::shard) use super::job::Goal;
use super::job::Job;
use super::UNKNOWN_REQUEST;
use super::{local, IDLE_MAX, SESSIONS_MAX};
use crate::shard::{run_id, Instance};

/// The operator may have to fetch the parts of a cluster from one machine after another.
const RETENTION: Duration = Duration::from_hours(1);

pub(in crate::shard) enum Answer {
    Data(Vec<u8>),
    /// Many bytes, with their number if that is known.
    Stream(Option<u64>, Box<dyn Read + Send>),
}

#[derive(Default)]
pub(in crate::shard) struct Retained {
    /// By number, which in a cluster is the epoch. One that has ended stays for a while, without its
    /// files, so that the command can ask why.
    jobs: BTreeMap<u64, (Arc<Job>, JoinHandle<()>)>,
    /// The last cluster epoch for which a job was started.
    epoch: u64,
}

impl Retained {
    /// Begins the backup that the cluster has asked for, and drops expired ones. Call it regularly.
    pub fn poll(&mut self, instance: &Arc<Instance>) {
        self.jobs.retain(|_, (job, thread)| {
            let limit = if job.epoch().is_some() { RETENTION } else { IDLE_MAX };
            job.check_space();
            let (transfer, minutes) = (job.transfer(), limit.as_secs() / 60);
            if transfer.idle_time() < limit {
                return true;
            }
            let is_forgotten = transfer.has_ended() && thread.is_finished();
            transfer
                .fail(&format!("the backup was dropped after {minutes} minutes without a read"));
            !is_forgotten
        });
        self.follow_cluster(instance);
    }

    fn follow_cluster(&mut self, instance: &Arc<Instance>) {
        let Some(cluster) = &instance.cluster else { return };
        if cluster.take_completed_backup() {
            instance.last_backup.record();
        }
        let epoch = cluster.backup_epoch();
        if epoch != 0 && epoch != self.epoch {
            match self.begin(epoch, instance, Goal::Opening(epoch)) {
                Ok(()) => self.epoch = epoch,
                Err(cause) => log::warn!("backup: {cause}; trying again"),
            }
        }
    }

    /// Begins the backup of a single shard, and answers with its number.
    pub fn begin_alone(&mut self, instance: &Arc<Instance>, goal: Goal) -> Result<Answer, String> {
        if instance.cluster.is_some() && !matches!(goal, Goal::Archive | Goal::SmallArchive) {
            return Err("it belongs to a cluster; give the cluster file".to_owned());
        }
        // After a refusal at this point, a local command opens the files itself.
        instance.runtime.data_dir.as_deref().map_or(Ok(()), local::check_descriptors)?;
        let number = run_id::random();
        self.begin(number, instance, goal)?;
        Ok(Answer::Data(number.to_le_bytes().into()))
    }

    fn begin(&mut self, number: u64, instance: &Arc<Instance>, goal: Goal) -> Result<(), String> {
        let job = Arc::new(Job::new(instance.clone(), goal));
        // One copy may take all of `raft.spill_bytes`.
        let is_in_memory = instance.runtime.data_dir.is_none();
        let is_exclusive = is_in_memory || job.epoch().is_some();
        // An archive and the backup of a cluster must not cancel each other.
        let competes = |other: &Job| is_in_memory || other.epoch().is_some() == is_exclusive;
        let rivals = self.jobs.values().filter(|(other, _)| competes(other));
        let transfers = rivals.map(|(other, _)| other.transfer());
        let mut active: Vec<_> = transfers.filter(|it| !it.has_ended()).collect();
        active.sort_by_cached_key(|it| it.idle_time());
        for transfer in active.iter().skip(if is_exclusive { 0 } else { SESSIONS_MAX - 1 }) {
            transfer.fail("a newer backup has replaced this one");
        }
        let own = job.clone();
        let thread = thread::Builder::new().name("mako-raft-keep".into()).spawn(move || own.run());
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        self.jobs.insert(number, (job, thread));
        Ok(())
    }

    /// Answers the request with this path below `/cluster/backup/` or `/backup/retained/`. The answer
    /// is empty if it has no such backup, and a refusal if that has failed.
    ///
    /// | path | answer |
    /// |---|---|
    /// | `NUMBER` | its length (u64), which is 0 until it is prepared |
    /// | `NUMBER/all` | all of it |
    /// | `NUMBER/take` | all of it, and each file is released once it has been sent |
    /// | `NUMBER/end`, `NUMBER/cancel` | nothing, and it is dropped |
    /// | `NUMBER/done` | nothing, and every shard notes that the whole backup is stored |
    pub fn answer(&mut self, path: &str, instance: &Arc<Instance>) -> Result<Answer, String> {
        self.follow_cluster(instance);
        let (number, request) = path.split_once('/').unwrap_or((path, ""));
        let job = self.jobs.get(&number.parse().map_err(|_| UNKNOWN_REQUEST)?);
        match (request, job.map(|(job, _)| job.transfer())) {
            // In a cluster, the command may reach only replicas that have no part.
            ("done", own) if own.is_some() || instance.cluster.is_some() => {
                instance.last_backup.record();
                if let Some(cluster) = &instance.cluster {
                    cluster.announce_backup();
                }
            }
            (_, None) => {}
            ("end" | "cancel", Some(transfer)) => transfer.end(),
            (_, Some(transfer)) => {
                if let Some(length) = transfer.length()? {
                    return Ok(match request {
                        "" => Answer::Data(length.to_le_bytes().into()),
                        "all" | "take" => Answer::Stream(
                            Some(length),
                            Box::new(transfer.body(request == "take")?),
                        ),
                        _ => return Err(UNKNOWN_REQUEST.to_owned()),
                    });
                }
            }
        }
        Ok(Answer::Data(Vec::new()))
    }
}

impl Drop for Retained {
    fn drop(&mut self) {
        for (job, thread) in std::mem::take(&mut self.jobs).into_values() {
            job.transfer().end();
            // A panic has been logged.
            let _ = thread.join();
        }
    }
}
