//! Works out all changes to a tree before any is made.

use std::io::ErrorKind;

use super::build_file::Source;
use super::cmake::OPTION;
use super::edits::{Sources, DBTEST_FILE};
use super::place::Place;
use super::record::{self, Record, Versions};
use super::tokens::tokenize;
use super::tree::{Change, Tree};
use super::{build_file, requirements, startup, text, undo, Mode};

pub struct Plan {
    changes: Vec<Change>,
    old_record: Record,
    new_record: Record,
    keeps_hand_edits: bool,
}

impl Plan {
    /// The error names everything that does not fit.
    pub fn new(tree: &Tree, sources: Sources, mode: Mode) -> Result<Self, Vec<String>> {
        let old_record = read_record(tree).map_err(|it| vec![format!("{}: {it}", record::PATH)])?;
        let mut files = vec![(build_file::PATH, &[][..]), (startup::PATH, &[])];
        files.extend(sources);
        // Another release may have edited files that this one does not know.
        for path in old_record.keys() {
            if !files.iter().any(|(known, _)| known == path) {
                files.push((path, &[]));
            }
        }
        let mut plan = Self {
            changes: Vec::new(),
            old_record: old_record.clone(),
            new_record: Record::new(),
            keeps_hand_edits: false,
        };
        let mut misfits = Vec::new();
        for (path, places) in files {
            if let Err(problems) = plan.add_file(tree, path, places, mode) {
                misfits.extend(problems.iter().map(|problem| format!("{path}: {problem}")));
            }
        }
        // An edited file that cannot be read has been named already.
        for misfit in requirements::misfits(tree, mode) {
            if !misfits.contains(&misfit) {
                misfits.push(misfit);
            }
        }
        if misfits.is_empty() {
            Ok(plan)
        } else {
            Err(misfits)
        }
    }

    fn add_file(
        &mut self,
        tree: &Tree,
        path: &str,
        places: &[Place],
        mode: Mode,
    ) -> Result<(), Vec<String>> {
        let mut entries = self.old_record.get(path).cloned().unwrap_or_default();
        let is_edited = match mode {
            Mode::Failover => true,
            Mode::ReplicationOnly => path == startup::PATH,
            Mode::Undo => false,
        };
        let is_needed = is_edited || path == build_file::PATH || !entries.is_empty();
        let current = match tree.read(path) {
            Ok(current) => current,
            Err(_) if !is_needed => return Ok(()),
            Err(error) => return Err(vec![format!("cannot read it: {error}")]),
        };
        let applied = undo::find_applied(&entries, &current).map(|index| entries.remove(index));
        let recorded = applied.as_ref();
        // The other entries stay, because their edits can return, for example from a stash.
        entries.dedup();
        // Failover only adds edits, so it works even if the earlier ones cannot be taken back.
        let start = match mode {
            Mode::Failover => current.clone(),
            Mode::ReplicationOnly | Mode::Undo => revert(recorded, &current).map_err(|line| {
                vec![format!(
                    "line {line}: a later change overlaps an edit, and would be lost with it. Take \
                     that change back, move it to lines of its own, or restore the file from \
                     version control"
                )]
            })?,
        };
        let source_at = |path: &str| match tree.read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Source::Missing,
            Ok(source) if path != DBTEST_FILE && needs_library(&source) => Source::NeedsLibrary,
            _ => Source::Other,
        };
        let new = match mode {
            Mode::Undo => {
                self.check_no_marks(&start, &current).map_err(|misfit| vec![misfit])?;
                start
            }
            _ if path == build_file::PATH => build_file::prepare(&start, mode, &source_at)?,
            _ if path == startup::PATH => {
                let places = startup::places(&start);
                prepare_source(start, &places)?
            }
            Mode::Failover => prepare_source(start, places)?,
            // These edits by hand need their guards in either mode.
            Mode::ReplicationOnly
                if path == DBTEST_FILE && has_directive(&start, "#include", "mako_raft/") =>
            {
                self.keeps_hand_edits = true;
                prepare_source(start, places)?
            }
            Mode::ReplicationOnly if path == DBTEST_FILE => {
                prepare_source(start, &[startup::SHUTDOWN])?
            }
            Mode::ReplicationOnly => start,
        };
        let versions = next_versions(recorded, &current, &new);
        if mode != Mode::Undo && versions.original != versions.prepared {
            entries.push(versions);
        }
        if !entries.is_empty() {
            self.new_record.insert(path.to_owned(), entries);
        }
        if new != current {
            self.changes.push(Change { path: path.to_owned(), old: Some(current), new: Some(new) });
        }
        Ok(())
    }

    fn check_no_marks(&self, undone: &str, current: &str) -> Result<(), String> {
        if !undone.contains(build_file::MARK) {
            return Ok(());
        }
        let line = text::line_number(current, current.find(build_file::MARK).unwrap_or_default());
        let problem = if self.had_record() { "does not cover them all" } else { "is missing" };
        Err(format!(
            "it has edits of this command from line {line} on, but {} {problem}. Restore that \
             file, or restore the edited files from version control",
            record::PATH
        ))
    }

    pub fn had_record(&self) -> bool {
        !self.old_record.is_empty()
    }

    /// The files that the record covers after this run.
    pub fn recorded_paths(&self) -> Vec<&str> {
        self.new_record.keys().map(String::as_str).collect()
    }

    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Whether `dbtest` still runs on a `Database`, although only replication was asked for.
    pub fn keeps_hand_edits(&self) -> bool {
        self.keeps_hand_edits
    }

    /// The record covers every edited file at every moment, in case the command is killed.
    pub fn write(self, tree: &Tree) -> Result<(), String> {
        let mut both = self.old_record.clone();
        for (path, new) in &self.new_record {
            let entries = both.entry(path.clone()).or_default();
            entries.retain(|it| !new.contains(it));
            entries.extend_from_slice(new);
        }
        let update = |old, new| Change {
            path: record::PATH.to_owned(),
            old: record::format(old),
            new: record::format(new),
        };
        let mut changes = vec![update(&self.old_record, &both)];
        changes.extend(self.changes);
        changes.push(update(&both, &self.new_record));
        changes.retain(|change| change.old != change.new);
        tree.write(&changes)
    }
}

fn revert(recorded: Option<&Versions>, text: &str) -> Result<String, usize> {
    recorded.map_or_else(|| Ok(text.to_owned()), |it| undo::revert(it, text))
}

/// What to record for a file that goes from `current` to `new`.
fn next_versions(recorded: Option<&Versions>, current: &str, new: &str) -> Versions {
    let from = |original| Versions { original, prepared: new.to_owned() };
    let Some(old) = recorded else { return from(current.to_owned()) };
    // If the user has changed an edit, the old record lets an undo name that line.
    revert(recorded, current).or_else(|_| revert(recorded, new)).map_or_else(|_| old.clone(), from)
}

fn read_record(tree: &Tree) -> Result<Record, String> {
    let damaged = "it is damaged, or from a later release. If you remove it, the edits that were \
                   made so far cannot be undone";
    match tree.read(record::PATH) {
        Ok(text) => record::parse(&text).ok_or_else(|| damaged.to_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Record::new()),
        Err(error) => Err(format!("cannot read it: {error}")),
    }
}

/// A file that tests the option itself is taken to build without the library too.
fn needs_library(source: &str) -> bool {
    has_directive(source, "#include", "mako_raft/") && !has_directive(source, "#if", OPTION)
}

fn has_directive(source: &str, name: &str, word: &str) -> bool {
    source.contains(word)
        && tokenize(source)
            .iter()
            .any(|it| it.spelling.starts_with(name) && it.spelling.contains(word))
}

fn prepare_source(file: String, places: &[Place]) -> Result<String, Vec<String>> {
    // Each place is checked on the file as the user sees it, so that the line numbers are right.
    let misfits: Vec<String> = places.iter().filter_map(|it| it.prepare(&file).err()).collect();
    if !misfits.is_empty() {
        return Err(misfits);
    }
    places.iter().try_fold(file, |file, place| place.prepare(&file)).map_err(|misfit| vec![misfit])
}
