//! What a data directory can rebuild a database from: a usable snapshot, and the entries after it.
//!
//! Those entries are in the Raft log, or in the gap file if the log starts later.

use std::path::Path;

use raft::eraftpb::{Entry, EntryType};

use super::error::SourceError;
use crate::ids::LogIndex;
use crate::storage::disk::survey::Survey;
use crate::storage::snapshot::GapFile;
use crate::types::backup::BATCH_BYTES;
use crate::types::control::Control;
use crate::types::payload::{needs_watermark_level, Payload};
use crate::types::snapshot::{Epoch, GapSpan, Manifest, Provenance};

const REMEDY: &str = "Start the replica with this version while the rest of the shard runs, which \
                      repairs this, or use another replica";
const REPLACEMENT: &str = "A running replica replaces that snapshot by itself; wait for that with \
                           `mako-raft snapshot`, and try again";

/// The committed entries of a data directory.
pub struct History {
    survey: Survey,
    gap_file: Option<GapFile>,
}

/// The result of comparing a directory's snapshot with its entries.
pub struct Finding {
    /// Why the stored snapshot must not be loaded.
    pub unusable: Option<String>,
    /// Why the directory cannot rebuild the database, and what to do.
    pub problem: Option<String>,
}

impl History {
    /// Opens the gap file as well, if it belongs to this log.
    pub fn new(survey: Survey) -> Result<Self, SourceError> {
        let gap_file = survey.open_gap_file().map_err(SourceError::file)?;
        let mut history = Self { survey, gap_file };
        let belongs = |span: GapSpan| history.survey.includes(span.lineage, span.through);
        if !history.gap_span().is_some_and(belongs) {
            history.gap_file = None;
        }
        Ok(history)
    }

    /// The Raft log.
    pub fn survey(&self) -> &Survey {
        &self.survey
    }

    /// The intact entries of the gap file.
    pub fn gap_span(&self) -> Option<GapSpan> {
        self.gap_file.as_ref()?.span()
    }

    /// The entries after this one can be read without interruption.
    pub fn entries_after(&self) -> LogIndex {
        let joined = self.gap_span().filter(|span| span.through >= self.log_start());
        joined.map_or(self.log_start(), |span| span.after.min(self.log_start()))
    }

    /// The last entry that is known to be committed.
    pub fn commit(&self) -> LogIndex {
        LogIndex(self.survey.commit_index().min(self.survey.last_index))
    }

    /// At least one of the committed entries that follow `after`.
    pub fn read(&self, after: LogIndex) -> Result<Vec<Entry>, SourceError> {
        let Some(gap_file) = self.gap_file.as_ref().filter(|_| after < self.log_start()) else {
            let entries = self.survey.read(after.0 + 1, self.commit().0 + 1, BATCH_BYTES);
            return entries.map_err(SourceError::file);
        };
        let mut entries = gap_file.read(after).map_err(SourceError::file)?;
        entries.retain(|entry| entry.index <= self.log_start().0);
        Ok(entries)
    }

    /// Closes the files that only the entries through `last` need. Open the snapshot first.
    pub fn release_through(&mut self, last: LogIndex) {
        self.survey.release_through(last.0);
        if last >= self.log_start() {
            self.gap_file = None;
        }
    }

    /// Checks that the entries continue the stored `snapshot`, or else begin with the first.
    pub fn examine(&self, snapshot: Option<&Manifest>) -> Result<Finding, SourceError> {
        let unusable = snapshot.map(|it| self.objection(it)).transpose()?.flatten();
        if let Some(entry) = snapshot.map(|it| self.discredited_by(it)).transpose()?.flatten() {
            let reason = format!(
                "the check at entry {entry} found a wrong database, from which the stored \
                 snapshot may stem"
            );
            let problem = self.examine(None)?.problem.map(|_| format!("{reason}. {REPLACEMENT}"));
            return Ok(Finding { unusable: Some(reason), problem });
        }
        let usable = snapshot.filter(|_| unusable.is_none()).map(|it| it.start.index);
        let first = self.survey.first_index;
        let problem = match usable {
            Some(index) if index >= self.entries_after() => None,
            Some(index) => {
                let reach = self.gap_span().map_or(index, |span| span.reach(index));
                let stored = format!(", the gap file continues it to entry {reach}");
                let stored = if reach > index { stored.as_str() } else { "" };
                Some(format!(
                    "the snapshot ends at entry {index}{stored}, and the Raft log begins at entry \
                     {first}"
                ))
            }
            None if first > 1 => Some(format!(
                "there is no usable snapshot, and the Raft log begins at entry {first}"
            )),
            None => Some(self.final_epoch(None)?).filter(|it| *it != Epoch::default()).map(|it| {
                format!(
                    "there is no snapshot of the database that was adopted at entry {}",
                    it.entry
                )
            }),
        };
        Ok(Finding { unusable, problem: problem.map(|problem| format!("{problem}. {REMEDY}")) })
    }

    /// Whether a committed entry after this one has data of level 7.
    pub fn has_timed_entries(&self, after: LogIndex) -> Result<bool, SourceError> {
        let found = self.find_at_level_7(after, |it| needs_watermark_level(&it.data).then_some(()));
        Ok(found?.is_some())
    }

    /// The entry of a check that has confirmed other databases than the one in `snapshot`.
    fn discredited_by(&self, snapshot: &Manifest) -> Result<Option<LogIndex>, SourceError> {
        let mut history = snapshot.start.checks;
        self.find_at_level_7(snapshot.start.index, |entry| {
            match control(entry).ok()?? {
                Control::Finding(finding) => history.apply(finding),
                Control::Adopt(_) | Control::AdoptSnapshot(_) => {
                    history.adopted(LogIndex(entry.index))
                }
                _ => {}
            }
            None::<()>
        })?;
        let confirmed = snapshot.start.database_origin().confirmed;
        Ok(history.discredits(confirmed).then(|| history.differed()))
    }

    fn find_at_level_7<T>(
        &self,
        after: LogIndex,
        mut pick: impl FnMut(&Entry) -> Option<T>,
    ) -> Result<Option<T>, SourceError> {
        let mut after = self.entries_after().max(after);
        while self.survey.is_at_watermark_level && after < self.commit() {
            for entry in self.read(after)? {
                after = LogIndex(entry.index);
                if let (EntryType::EntryNormal, Some(found)) = (entry.entry_type, pick(&entry)) {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    fn objection(&self, snapshot: &Manifest) -> Result<Option<String>, SourceError> {
        if !self.survey.includes(snapshot.lineage, snapshot.start.last_needed()) {
            return Ok(Some("it belongs to another lineage".to_owned()));
        }
        let (complete_at, commit) = (snapshot.start.complete_at, self.commit());
        if complete_at > commit {
            return Ok(Some(format!(
                "it needs the entries through {complete_at}, and only those through {commit} are \
                 known to be committed"
            )));
        }
        let epoch = self.final_epoch(Some(snapshot))?;
        let is_candidate = snapshot.start.provenance == Provenance::Candidate;
        Ok(if snapshot.is_valid_in(epoch) {
            None
        } else if is_candidate && snapshot.start.index >= epoch.entry {
            Some("it was saved for an adoption that is not known to be committed".to_owned())
        } else {
            Some(format!("the database that was adopted at entry {} supersedes it", epoch.entry))
        })
    }

    /// The database epoch after the last committed entry.
    fn final_epoch(&self, snapshot: Option<&Manifest>) -> Result<Epoch, SourceError> {
        let (base, mut epoch) =
            snapshot.map_or_else(Default::default, |it| (it.start.index, it.start.epoch));
        epoch = epoch.max(self.survey.start.as_ref().map_or(epoch, |start| start.epoch));
        let mut after = self.entries_after().max(base);
        while after < self.commit() {
            for entry in self.read(after)? {
                after = LogIndex(entry.index);
                epoch = control(&entry)?.map_or(epoch, |it| it.epoch_after(after, epoch));
            }
        }
        Ok(epoch)
    }

    fn log_start(&self) -> LogIndex {
        LogIndex(self.survey.first_index - 1)
    }
}

/// Whether the host's own files stand in for a snapshot, which the directory cannot confirm. Only a
/// log that is compacted without a snapshot has a file `STATE` that names none.
pub fn is_compacted_without_snapshot(group_directory: &Path, has_snapshot: bool) -> bool {
    !has_snapshot && group_directory.join("STATE").exists()
}

/// The contents of a control entry, or `None` for any other entry.
pub fn control(entry: &Entry) -> Result<Option<Control>, SourceError> {
    if entry.entry_type != EntryType::EntryNormal || entry.data.is_empty() {
        return Ok(None);
    }
    let malformed =
        |error| SourceError::File(format!("entry {} is malformed: {error}", entry.index));
    match Payload::parse(&entry.data).map_err(malformed)? {
        Payload::Control(body) => Control::decode(&body).map(Some).map_err(malformed),
        Payload::Logs { .. } | Payload::Fragment { .. } | Payload::Promise { .. } => Ok(None),
    }
}
