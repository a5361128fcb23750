//! Prepares a retained backup, on a thread of its own.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::local::Local;
use super::spilled;
use super::transfer::{Contents, Transfer};
use crate::backup::{self, DirectoryStream, Source as _};
use crate::replica::Replica;
use crate::shard::{Error, Instance};
use crate::types::snapshot::{Manifest, RequestState};

/// The limit for the snapshots of all shards together.
const PREPARATION_MAX: Duration = Duration::from_hours(1);
/// Fewer bytes of entries are not worth a save.
const SHRINK_BYTES_MIN: u64 = 64 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How far a backup must reach.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::shard) enum Goal {
    /// To what the replica has now. The command has waited for it to catch up.
    Present,
    /// The same for an archive, which can also back up one shard of a cluster.
    Archive,
    /// The same, after a new snapshot if that makes the backup much smaller and disturbs nobody.
    SmallArchive,
    /// To the opening of this cluster epoch.
    Opening(u64),
}

pub(super) struct Job {
    instance: Arc<Instance>,
    goal: Goal,
    deadline: Instant,
    transfer: Transfer,
}

impl Job {
    pub fn new(instance: Arc<Instance>, goal: Goal) -> Self {
        let deadline = Instant::now() + PREPARATION_MAX;
        Self { instance, goal, deadline, transfer: Transfer::new() }
    }

    /// Ending it cancels the job.
    pub fn transfer(&self) -> &Transfer {
        &self.transfer
    }

    /// Drops a copy whose space has been needed since it was written. Call it regularly.
    pub fn check_space(&self) {
        let Some(copy) = self.transfer.copy() else { return };
        copy.keep_reserve();
        let limit = self.instance.live.get().settings.spill_bytes;
        if self.spilled_bytes().is_ok_and(|spilled| copy.length() + spilled > limit) {
            let cause = "the backup was dropped because the backlog needs its space; raise \
                         raft.spill_bytes";
            log::warn!("{cause}");
            self.transfer.fail(cause);
        }
    }

    fn spilled_bytes(&self) -> Result<u64, String> {
        self.check_cancellation()?;
        self.ask(|it| it.status().snapshot.spilled_bytes)
    }

    /// The cluster epoch at whose opening it ends.
    pub fn epoch(&self) -> Option<u64> {
        let Goal::Opening(epoch) = self.goal else { return None };
        Some(epoch)
    }

    pub fn run(&self) {
        let cause = match self.prepare() {
            Ok((contents, length)) => return self.transfer.offer(contents, length),
            Err(cause) => cause,
        };
        if let Some(epoch) = self.epoch() {
            log::warn!("backup of cluster epoch {epoch}: {cause}");
            // The other shards must not keep waiting for this one.
            let _ = self.ask(move |replica| replica.cancel_cluster_backup(epoch));
        } else {
            log::warn!("backup: {cause}");
        }
        self.transfer.fail(&cause);
    }

    fn prepare(&self) -> Result<(Contents, u64), String> {
        let snapshot = || self.take_snapshot().map_err(Error::Refused);
        let (replica, runtime) = (Local::new(&self.instance, &snapshot), &self.instance.runtime);
        let Some(data_dir) = &runtime.data_dir else {
            let settings = &self.instance.live.get().settings;
            let (has_opened, spilled) = (|| self.has_opened(), || self.spilled_bytes());
            let file = spilled::write(&replica, settings, self.epoch(), &has_opened, &spilled)?;
            let length = file.length();
            return Ok((Contents::Copy(Arc::new(file)), length));
        };
        if self.epoch().is_some() {
            backup::ensure_snapshot(&replica)?;
        }
        while !self.has_opened()? {}
        let open = || {
            let source = backup::open_complete(&replica, data_dir)?;
            let snapshot_bytes = source.holdings().snapshot.as_ref().map_or(0, Manifest::bytes);
            let stream = DirectoryStream::new(source, self.epoch())?;
            let length = stream.measure(|| self.check_cancellation())?;
            Ok::<_, String>((Contents::Directory(Box::new(stream)), length, snapshot_bytes))
        };
        let (contents, length, snapshot_bytes) = open()?;
        let is_mostly_entries = length > 2 * snapshot_bytes + SHRINK_BYTES_MIN;
        if self.goal != Goal::SmallArchive
            || !is_mostly_entries
            || !self.ask(|replica| replica.can_save_unnoticed())?
        {
            return Ok((contents, length));
        }
        // Its files would keep their space during the save.
        drop(contents);
        if let Err(cause) = self.take_snapshot() {
            log::warn!("backup: continuing without a new snapshot: {cause}");
        }
        open().map(|(contents, length, _)| (contents, length))
    }

    /// The first call allows the opening. A single shard needs none.
    fn has_opened(&self) -> Result<bool, String> {
        let Some(epoch) = self.epoch() else { return Ok(true) };
        self.pause()?;
        self.ask(move |replica| replica.cluster_backup_ready(epoch))
    }

    fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Replica) -> T + Send + 'static,
    ) -> Result<T, String> {
        super::ask(&self.instance.runtime, question)
    }

    fn check_cancellation(&self) -> Result<(), String> {
        if self.transfer.has_ended() {
            return Err("it was cancelled".to_owned());
        }
        Ok(())
    }

    fn pause(&self) -> Result<(), String> {
        thread::sleep(POLL_INTERVAL);
        self.check_cancellation()?;
        if self.epoch().is_some() && self.ask(|it| it.cancelled_cluster_backup())? == self.epoch() {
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
