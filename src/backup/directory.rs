//! A data directory as the source of a backup. Its replica may be running.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::Entry;

use super::error::SourceError;
use super::format::PIECE_OVERHEAD_BYTES;
use super::history::{is_compacted_without_snapshot, Finding, History};
use super::{membership, Source};
use crate::config::members::{shard_name_in, ShardName};
use crate::ids::{LogIndex, PartitionId};
use crate::storage::disk::survey::Survey;
use crate::storage::disk::{self, DiskError, RealFiles};
use crate::storage::lease::Lease;
use crate::storage::snapshot::{OpenSnapshot, PartReader};
use crate::types::backup::Holdings;

/// A running replica writes its commit index within milliseconds, unless its disk hangs.
const ATTEMPTS_MAX: usize = 50;
const PAUSE: Duration = Duration::from_millis(100);

/// Keeps each file open until it has been copied, so that compaction cannot take it away. A replica
/// in this process closes them all if it needs their space.
pub struct DirectorySource {
    history: Arc<History>,
    lease: Lease,
    holdings: Holdings,
    parts: BTreeMap<PartitionId, PartReader>,
    idle_time: Option<Duration>,
    has_timed_entries: bool,
    shard_name: Option<ShardName>,
}

impl DirectorySource {
    /// `required` is the commit index of the running replica, if that is known. Without it, damage
    /// that the snapshot covers only causes a warning.
    pub fn open(
        data_dir: &Path,
        required: Option<LogIndex>,
        warn: fn(&str),
    ) -> Result<Self, SourceError> {
        Self::open_reporting(data_dir, required, warn, &|_| ())
    }

    /// The same for the replica's own process, which learns of damage in its Raft log through `report`.
    pub fn open_reporting(
        data_dir: &Path,
        required: Option<LogIndex>,
        warn: fn(&str),
        report: &dyn Fn(&DiskError),
    ) -> Result<Self, SourceError> {
        let mut source = Self::open_whole(data_dir, required, warn, report)?;
        source.release_through(source.holdings.snapshot_index());
        Ok(source)
    }

    /// For a restore that stops at the entry `last`. If the snapshot is too new for that, and the
    /// Raft log was never compacted, the source has no snapshot.
    pub fn open_through(
        data_dir: &Path,
        last: LogIndex,
        warn: fn(&str),
    ) -> Result<Self, SourceError> {
        let mut source = Self::open_whole(data_dir, None, warn, &|_| ())?;
        let holdings = &mut source.holdings;
        let is_too_new = last < holdings.snapshot_index().max(holdings.complete_at());
        if is_too_new && holdings.entries_after == LogIndex(0) {
            (holdings.snapshot, holdings.commit) = (None, last.min(holdings.commit));
        }
        Ok(source)
    }

    fn open_whole(
        data_dir: &Path,
        required: Option<LogIndex>,
        warn: fn(&str),
        report: &dyn Fn(&DiskError),
    ) -> Result<Self, SourceError> {
        let lease = Lease::default();
        Self::open_with(data_dir, required, warn, report, &lease)
            .map_err(|error| cause(&lease, error))
    }

    fn open_with(
        data_dir: &Path,
        required: Option<LogIndex>,
        warn: fn(&str),
        report: &dyn Fn(&DiskError),
        lease: &Lease,
    ) -> Result<Self, SourceError> {
        let groups = disk::logged_groups(&RealFiles, data_dir)?;
        let (group, partitions) = match <[_; 1]>::try_from(groups) {
            Ok([only]) => only,
            Err(groups) if groups.is_empty() => {
                return Err(SourceError::Unsuitable(format!(
                    "{} is not a data directory",
                    data_dir.display()
                )));
            }
            Err(_) => {
                return Err(SourceError::Unsuitable(
                    "it has several Raft groups; use mako-raft convert first".into(),
                ))
            }
        };
        let directory = disk::group_directory(data_dir, group);
        let (history, snapshot) = contents(&directory, required, warn, report, lease)?;
        let survey = history.survey();
        membership::check_directory(data_dir, survey.process, warn)?;
        if required.is_none() && survey.torn_records > 0 {
            warn(&format!(
                "the Raft log has an incomplete record after entry {}, and the backup ends before \
                 it. That is normal after a crash, but with raft.durability: os it can be damage \
                 that hides committed entries",
                survey.last_index
            ));
        }
        let idle_time = idle_time(&directory, survey);
        let (snapshot, parts) = snapshot.unzip();
        let holdings = Holdings {
            lineage: survey.lineage_id().ok_or_else(|| {
                SourceError::Unsuitable("its replica never joined a shard".into())
            })?,
            partitions,
            entries_after: history.entries_after(),
            commit: history.commit(),
            snapshot,
        };
        let has_timed_entries = history.has_timed_entries(holdings.snapshot_index())?;
        Ok(Self {
            history: Arc::new(history),
            lease: lease.clone(),
            holdings,
            parts: parts.unwrap_or_default(),
            idle_time,
            has_timed_entries,
            shard_name: shard_name_in(data_dir),
        })
    }

    /// Another source with the same files, which stay open while either needs them. Call it before
    /// anything has been copied.
    pub(super) fn share(&self) -> Self {
        let parts = self.parts.iter().map(|(&partition, reader)| (partition, reader.rewound()));
        Self { parts: parts.collect(), ..self.share_entries() }
    }

    /// The same, but every part of its snapshot is empty.
    pub(super) fn share_entries(&self) -> Self {
        Self {
            history: self.history.clone(),
            lease: self.lease.clone(),
            holdings: self.holdings.clone(),
            parts: BTreeMap::new(),
            shard_name: self.shard_name.clone(),
            ..*self
        }
    }

    /// The size of the snapshot's records in a backup.
    pub(super) fn snapshot_bytes(&self) -> Result<u64, SourceError> {
        let bytes = |part: &PartReader| {
            let pieces =
                part.piece_count().map_err(|error| cause(&self.lease, SourceError::file(error)))?;
            Ok(part.length() + pieces * PIECE_OVERHEAD_BYTES)
        };
        self.parts.values().map(bytes).sum()
    }

    /// How long the Raft log had not been modified when it was opened.
    pub fn idle_time(&self) -> Option<Duration> {
        self.idle_time
    }

    /// The entries at the end of the log that this replica did not know to be committed.
    pub fn undecided_entries(&self) -> u64 {
        self.history.survey().last_index - self.holdings.commit.0
    }
}

/// A file that was closed to free its space must not look like a fault of the disk.
fn cause(lease: &Lease, error: SourceError) -> SourceError {
    lease.check().err().map_or(error, SourceError::File)
}

fn idle_time(directory: &Path, survey: &Survey) -> Option<Duration> {
    let segment = directory.join(format!("segment-{:010}.log", survey.segments.last()?.number));
    segment.metadata().ok()?.modified().ok()?.elapsed().ok()
}

/// The committed entries, and the usable snapshot that they continue.
type Contents = (History, Option<OpenSnapshot>);

fn contents(
    directory: &Path,
    required: Option<LogIndex>,
    warn: fn(&str),
    report: &dyn Fn(&DiskError),
    lease: &Lease,
) -> Result<Contents, SourceError> {
    let salvaged = |finding: &str| -> Result<Contents, SourceError> {
        let survey = Survey::salvaged(directory, lease)
            .map_err(|error| SourceError::File(error.finding()))?
            .map_err(SourceError::File)?;
        let (history, snapshot, finding_of_rest) = examine(survey)?;
        if let Some(reason) = finding_of_rest.unusable {
            return Err(SourceError::File(format!("the snapshot is unusable: {reason}")));
        }
        warn(&format!(
            "{finding}. The backup needs only the snapshot and the entries after it, so this does \
             not affect it; check the disk"
        ));
        Ok((history, snapshot))
    };
    let survey = match survey(directory, required, lease)? {
        Ok(survey) => survey,
        Err(error) if !error.is_in_segment() => return Err(error.into()),
        Err(damage) if required.is_some() => {
            lease.check().map_err(SourceError::File)?;
            report(&damage);
            let advice = "; back up another replica, or rescue this one's data directory with -r";
            return Err(SourceError::Noted(Box::new(damage.into()), advice.to_owned()));
        }
        Err(damage) => {
            let finding = damage.finding();
            return salvaged(&finding).map_err(|reason| {
                let reason = reason.to_string();
                let reason =
                    if reason == finding { reason } else { format!("{finding}; {reason}") };
                SourceError::Incomplete(format!("{reason}. Back up another replica"))
            });
        }
    };
    let (history, snapshot, finding) = examine(survey)?;
    // Starting such a replica repairs nothing. The copy refuses it with the right advice.
    let has_own_files = is_compacted_without_snapshot(directory, snapshot.is_some());
    let Some(problem) = finding.problem.filter(|_| !has_own_files) else {
        return Ok((history, snapshot.filter(|_| finding.unusable.is_none())));
    };
    // The loss of an old segment can look like a compaction at a checkpoint after the snapshot.
    let is_gap = required.is_none() && snapshot.is_some() && finding.unusable.is_none();
    let rescued = is_gap.then(|| salvaged("an old segment of the Raft log is missing").ok());
    rescued.flatten().ok_or(SourceError::Incomplete(problem))
}

fn examine(survey: Survey) -> Result<(History, Option<OpenSnapshot>, Finding), SourceError> {
    let snapshot = survey.open_snapshot().map_err(SourceError::file)?;
    let history = History::new(survey)?;
    let finding = history.examine(snapshot.as_ref().map(|(manifest, _)| manifest))?;
    Ok((history, snapshot, finding))
}

/// The inner error is a fault of the log, and the outer one a disk that lags.
///
/// A record that is being written looks like damage at the end of the log. That is harmless if the
/// log before it has what is required, or if a later look finds the log intact beyond that place.
fn survey(
    directory: &Path,
    mut required: Option<LogIndex>,
    lease: &Lease,
) -> Result<Result<Survey, DiskError>, SourceError> {
    let mut previous_damage = None;
    for _ in 0..ATTEMPTS_MAX {
        let survey = match Survey::leased(directory, lease) {
            Ok(survey) => survey,
            Err(error) => return Ok(Err(error)),
        };
        let (damage, commit) =
            (survey.damage.as_ref(), survey.commit_index().min(survey.last_index));
        if required.map_or(damage.is_none(), |required| commit >= required.0) {
            return Ok(Ok(survey));
        }
        let damage = damage.map(ToString::to_string);
        if let (Some(error), true) = (survey.damage, damage == previous_damage) {
            return Ok(Err(error));
        }
        previous_damage = damage;
        required.get_or_insert(LogIndex(commit + 1));
        std::thread::sleep(PAUSE);
    }
    Err(SourceError::Behind(
        "the replica's disk lags behind its commits; back up another replica".to_owned(),
    ))
}

impl Source for DirectorySource {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn shard_name(&self) -> Option<ShardName> {
        self.shard_name.clone()
    }

    fn has_timed_entries(&self) -> bool {
        self.has_timed_entries
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, SourceError> {
        let mut entries = self.history.read(after).map_err(|error| cause(&self.lease, error))?;
        entries.retain(|entry| entry.index <= self.holdings.commit.0);
        Ok(entries)
    }

    fn release_through(&mut self, last: LogIndex) {
        if let Some(history) = Arc::get_mut(&mut self.history) {
            history.release_through(last);
        }
    }

    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, SourceError> {
        let Some(reader) = self.parts.get_mut(&partition) else { return Ok(None) };
        let piece =
            reader.next_piece().map_err(|error| cause(&self.lease, SourceError::file(error)))?;
        if piece.is_none() {
            self.parts.remove(&partition);
        }
        Ok(piece)
    }
}
