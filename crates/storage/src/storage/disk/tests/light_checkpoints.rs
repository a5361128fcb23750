//! Checkpoints that leave their tails in place.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use super::checkpoints::{checkpoint, cut, entries, keep, remove, segments};
use super::model::{entries_write, entry, first_write, open, open_with, options};
use super::model::{Model, Writer, DIRECTORY};
use crate::ids::Level;
use crate::storage::disk::directory::Directory;
use crate::storage::disk::integrity::Scrubber;
use crate::storage::disk::segment::{self, Scanner, Segment, RECORDS_START};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::survey::Survey;
use crate::storage::disk::{DiskError, DiskLog, DiskOptions, Durability, RealFiles};
use crate::types::durable::Write;
use crate::types::log_start::LogStart;
use crate::types::samples::sample;

pub(super) fn light(index: u64) -> Write {
    let start = LogStart { level: Level::CURRENT, ..sample(index, 1) };
    Write { checkpoint: Some(Box::new(start)), must_sync: false, ..checkpoint(index) }
}

fn log_through(last: u64) -> (SimulatedFiles, DiskLog) {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    log.append(&[first_write()]).unwrap();
    log.append(&entries(1, last)).unwrap();
    (files, log)
}

/// A closed log with the entries 15 to 32. The tail of its checkpoint spans several segments.
fn compacted() -> SimulatedFiles {
    let (files, mut log) = log_through(30);
    log.append(&[light(14)]).unwrap();
    log.append(&entries(31, 32)).unwrap();
    log.append(&[cut(14)]).unwrap();
    log.close().unwrap();
    files
}

fn recover(files: &SimulatedFiles) -> Model {
    Model::of(open(files).unwrap().0.as_ref())
}

fn start_index(model: &Model) -> u64 {
    model.start.as_ref().map_or(0, |start| start.index.0)
}

fn numbers(files: &SimulatedFiles) -> Vec<u32> {
    segments(files).iter().filter_map(|it| segment::parse_name(it.file_name()?.to_str()?)).collect()
}

#[test]
fn a_checkpoint_takes_one_small_write_and_no_sync() {
    let (files, mut log) = log_through(29);
    // The first one raises the format.
    log.append(&[light(1)]).unwrap();
    let (operations, room, before) = (files.operations(), log.room_bytes(), segments(&files));
    log.append(&[light(2)]).unwrap();
    assert_eq!((files.operations() - operations, segments(&files)), (1, before));
    assert!(room - log.room_bytes() < 600);
    assert_eq!(log.bytes_since_checkpoint(), RECORDS_START + room - log.room_bytes());
}

#[test]
fn a_compaction_syncs_its_checkpoint_and_removes_segments_without_a_further_write() {
    for durability in [Durability::Fsync, Durability::Os] {
        let files = SimulatedFiles::new();
        let (_, mut log) = open_with(&files, DiskOptions { durability, ..options() }).unwrap();
        log.append(&[first_write()]).unwrap();
        log.append(&entries(1, 29)).unwrap();
        log.append(&[light(14), cut(14)]).unwrap();
        assert!(numbers(&files)[0] > 2);
        for seed in 0..16 {
            let copy = files.fork();
            copy.crash(seed);
            assert_eq!(start_index(&recover(&copy)), 14);
        }
    }
}

#[test]
fn a_compaction_that_removes_no_segment_outlasts_a_restart() {
    let (files, mut log) = log_through(3);
    log.append(&[light(1), light(2), light(3), cut(2), cut(1), cut(9)]).unwrap();
    log.close().unwrap();
    assert_eq!((start_index(&recover(&files)), numbers(&files)[0]), (2, 1));
}

#[test]
fn a_later_leader_may_replace_any_part_of_the_tail_before_or_after_the_checkpoint() {
    for (first, place) in (15..=31).flat_map(|first| (0..3).map(move |place| (first, place))) {
        let (files, mut log) = log_through(30);
        let mut writes = vec![light(14), cut(14)];
        writes.insert(place, entries_write(1, vec![entry(first, 2, vec![2; 900])]));
        log.append(&writes).unwrap();
        let expected = Model::after(entries(1, 30).iter().chain(&writes)).entries.split_off(14);
        assert_eq!(log.reader().read(15, first + 1, u64::MAX).unwrap(), expected);
        log.close().unwrap();
        assert!(numbers(&files)[0] > 2);
        assert_eq!(recover(&files).entries, expected, "from entry {first}, as write {place}");
    }
}

#[test]
fn a_power_cut_may_undo_any_removals_and_the_record_of_the_compaction() {
    let (files, mut log) = log_through(7);
    log.append(&[checkpoint(6)]).unwrap();
    log.append(&entries(8, 24)).unwrap();
    log.append(&[light(12), light(20)]).unwrap();
    log.append(&entries(25, 26)).unwrap();
    keep(&log, 20).unwrap();
    let before = files.copy();
    log.append(&[cut(20)]).unwrap();
    let mut removed = segments(&before);
    removed.retain(|path| files.contents(path).is_none());
    let (all, mut starts) = (Model::after(&entries(1, 26)).entries, Vec::new());
    for gone in 0..1 << removed.len() {
        let left = before.copy();
        for (_, path) in removed.iter().enumerate().filter(|(nth, _)| gone & (1 << nth) != 0) {
            remove(&left, path);
        }
        let found = recover(&left);
        assert_eq!(found.entries, all[start_index(&found) as usize..], "{gone:b}");
        assert_eq!(recover(&left), found, "{gone:b}");
        starts.push(start_index(&found));
    }
    starts.dedup();
    assert_eq!(starts, [0, 6, 12, 20]);
}

#[test]
fn the_log_opens_without_its_state_file_but_not_without_any_segment() {
    let files = compacted();
    for path in segments(&files) {
        let incomplete = files.copy();
        remove(&incomplete, &path);
        let error = open(&incomplete).map(drop).unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()) && error.contains("missing"), "{error}");
        assert_eq!(segments(&incomplete).len(), segments(&files).len() - 1);
    }
    remove(&files, &Path::new(DIRECTORY).join("STATE"));
    assert_eq!(recover(&files).entries.len(), 18);
}

#[test]
fn a_log_that_was_never_compacted_does_not_open_without_its_first_segment() {
    let (files, mut log) = log_through(30);
    log.append(&[light(14)]).unwrap();
    log.close().unwrap();
    remove(&files, &segments(&files)[0]);
    assert!(matches!(open(&files), Err(DiskError::Corrupt { .. })));
}

#[test]
fn a_start_and_the_scrubber_find_damage_in_any_record() {
    let files = compacted();
    let directory = |files: &SimulatedFiles| Directory::open(files, Path::new(DIRECTORY)).unwrap();
    let (first, last) = (numbers(&files)[0], numbers(&files).pop().unwrap());
    for number in first..=last {
        let segment = Segment::open(&directory(&files), number).unwrap();
        let mut offset = RECORDS_START;
        while let Some(header) = Scanner::new(&segment).header(offset).unwrap() {
            let damaged = files.copy();
            damaged.flip_bit(&segment.path, 8 * (offset + header.record_bytes() - 8));
            let error = open(&damaged).map(drop).unwrap_err().to_string();
            assert!(error.contains(&segment::name(number)), "{error}");
            assert!(error.contains(&offset.to_string()), "byte {offset}: {error}");
            let mut scrubber = Scrubber::new(Instant::now());
            scrubber.set_first(first);
            scrubber.set_open(last);
            let finds_damage =
                (first..last).any(|_| scrubber.poll(&directory(&damaged), scrubber.due()).is_err());
            assert_eq!(finds_damage, number < last);
            offset += header.record_bytes();
        }
    }
}

#[test]
fn a_checkpoint_outside_the_log_or_with_entries_is_refused_before_it_is_written() {
    let with_entries = Write { entries: entries(32, 32).remove(0).entries, ..light(31) };
    for write in [light(13), light(33), with_entries] {
        let files = compacted();
        let (_, mut log) = open(&files).unwrap();
        let before = files.operations();
        let error = log.append(&[write]).unwrap_err().to_string();
        assert!(error.contains("expected none, and an index in 14..=32"), "{error}");
        assert_eq!(files.operations(), before);
    }
}

#[test]
fn a_survey_begins_at_the_compaction_but_a_pinned_one_keeps_what_its_snapshot_may_need() {
    let directory = tempfile::tempdir().unwrap();
    let (_, mut log) = DiskLog::open(directory.path(), options(), Arc::new(RealFiles)).unwrap();
    log.append(&[first_write()]).unwrap();
    log.append(&entries(1, 30)).unwrap();
    log.append(&[light(13), light(14)]).unwrap();
    log.append(&entries(31, 31)).unwrap();
    log.append(&[cut(14)]).unwrap();
    let all = Model::after(&entries(1, 31)).entries;
    let surveys = [Survey::of, Survey::pinned].map(|survey| survey(directory.path()).unwrap());
    for (survey, first) in surveys.iter().zip([15, 14]) {
        assert!(survey.damage.is_none() && survey.segments[0].number > 2);
        assert_eq!(survey.first_index, first);
        assert_eq!(survey.read(first, 32, u64::MAX).unwrap(), all[first as usize - 1..]);
    }
    let first = segment::path(directory.path(), surveys[0].segments[0].number);
    std::fs::remove_file(first).unwrap();
    assert!(matches!(Survey::of(directory.path()), Err(DiskError::Corrupt { .. })));
}

/// Random writes with checkpoints and compactions among them. The model is never compacted.
struct Run {
    files: SimulatedFiles,
    writer: Writer,
    durability: Durability,
    /// What a crash may leave: the model at the last sync, and after each later write.
    states: Vec<Model>,
    checkpoints: Vec<u64>,
    compacted_to: u64,
}

impl Run {
    fn new(script: u64) -> Self {
        Self {
            files: SimulatedFiles::new(),
            writer: [Writer::new, Writer::new, Writer::with_log_starts][script as usize % 3](
                script,
            ),
            durability: [Durability::Fsync, Durability::Os][script as usize % 2],
            states: vec![Model::default()],
            checkpoints: Vec::new(),
            compacted_to: 0,
        }
    }

    fn next_checkpoint(&mut self) -> Option<Write> {
        let Writer { model, random, .. } = &mut self.writer;
        let after = self.checkpoints.last().copied().unwrap_or(0).max(start_index(model));
        let index = after + 1 + random.below(model.hard_state.commit.checked_sub(after + 1)? + 1);
        let entry = model.entries.get((index - start_index(model) - 1) as usize)?;
        (entry.term > 0).then(|| {
            self.checkpoints.push(index);
            Write {
                checkpoint: Some(Box::new(LogStart {
                    level: Level::CURRENT,
                    ..sample(index, entry.term)
                })),
                hard_state: Some(model.hard_state.clone()),
                ..Write::default()
            }
        })
    }

    fn next_write(&mut self) -> Write {
        let write = match self.writer.random.below(5) {
            0 => self.next_checkpoint(),
            1 => {
                let age = self.writer.random.below(3) as usize;
                self.checkpoints.iter().nth_back(age).copied().map(cut)
            }
            _ => None,
        };
        let write = write.unwrap_or_else(|| self.writer.next_write());
        self.compacted_to = self.compacted_to.max(write.cut.unwrap_or_default().0);
        self.states.push(self.writer.model.clone());
        write
    }

    fn append(&mut self, batches: u64) -> Result<(), DiskError> {
        let options = DiskOptions { durability: self.durability, ..options() };
        let (_, mut log) = open_with(&self.files, options)?;
        for _ in 0..batches {
            let count = 1 + self.writer.random.below(3);
            let writes: Vec<Write> = (0..count).map(|_| self.next_write()).collect();
            log.append(&writes)?;
            if self.durability == Durability::Fsync && writes.iter().any(|it| it.must_sync) {
                self.states.drain(..self.states.len() - 1);
            }
        }
        Ok(())
    }

    /// Returns whether the log now begins at a light checkpoint, without its first segment.
    fn crash(&mut self, tear: u64, story: &str) -> bool {
        self.files.crash(tear);
        let (recovered, _) = open(&self.files).unwrap_or_else(|error| panic!("{story}: {error}"));
        let found = Model::of(recovered.as_ref());
        let start = start_index(&found);
        let matches = |state: &&Model| {
            (state.start == found.start
                || (start_index(state)..=self.compacted_to).contains(&start))
                && (&state.membership, &state.hard_state) == (&found.membership, &found.hard_state)
                && state.entries.get((start - start_index(state)) as usize..)
                    == Some(&found.entries[..])
        };
        let state = self.states.iter().find(matches);
        self.writer.model = state.unwrap_or_else(|| panic!("{story}: found {found:?}")).clone();
        self.states = vec![self.writer.model.clone()];
        self.checkpoints = recovered.iter().flat_map(|it| &it.checkpoints).map(|it| it.0).collect();
        found.start.is_some_and(|it| it.level == Level::CURRENT) && numbers(&self.files)[0] > 1
    }
}

#[test]
fn a_crash_at_any_operation_leaves_everything_that_was_synced_and_not_compacted() {
    let mut compacted = 0;
    for script in 0..4 {
        for stop in 1.. {
            let mut run = Run::new(script);
            run.files.stop_at(stop);
            let is_finished = run.append(24).is_ok();
            compacted += u32::from(run.crash(stop, &format!("script {script}, stop {stop}")));
            if is_finished {
                break;
            }
        }
    }
    assert!(compacted > 50, "{compacted}");
}

#[test]
fn a_log_matches_the_model_through_many_compactions_and_crashes_in_reused_segments() {
    let (mut compacted, mut with_spares) = (0, 0);
    for script in 0..40 {
        let mut run = Run::new(script);
        for life in 0..12 {
            // Every third crash strikes early, during the recovery.
            run.files.stop_at(1 + run.writer.random.below([150, 150, 12][life % 3]));
            let result = run.append(20);
            assert!(
                !matches!(result, Err(DiskError::Invalid(_) | DiskError::Corrupt { .. })),
                "{result:?}"
            );
            with_spares += u32::from(
                run.files.paths().iter().any(|it| it.to_string_lossy().contains("spare-")),
            );
            let tear = run.writer.random.next_u64();
            compacted += u32::from(run.crash(tear, &format!("script {script}, life {life}")));
        }
    }
    assert!(compacted > 100 && with_spares > 10, "{compacted}, {with_spares}");
}
