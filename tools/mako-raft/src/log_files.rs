//! `mako-raft log`: what a data directory has. Nothing in it is changed, and its replica may run.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use mako_raft::backup::{
    copy, is_compacted_without_snapshot, BackupError, DirectorySource, Finding, History,
    Source as _,
};
use mako_raft::config::members::verify_directory;
use mako_raft::helper::status::human_size;
use mako_raft::storage::disk::survey::Survey;
use mako_raft::storage::disk::{logged_groups, DiskError, RealFiles, RESTORE_DIRECTORY};
use mako_raft::storage::snapshot::SnapshotSurvey;
use mako_raft::types::snapshot::{GapSpan, Provenance};

use crate::archive::Archive;
use crate::arguments::Log;
use crate::backup::BackupSet;
use crate::{log_show, Unfinished};

pub fn run(wish: &Log) -> Result<String, Unfinished> {
    match wish {
        Log::List { directory } => each_log(directory, Survey::of_log, &|_, survey, text| {
            *text += &described(&survey);
            survey.segments.iter().for_each(|segment| {
                let _ = writeln!(
                    text,
                    "  segment-{:010}.log  {:>11} bytes, through entry {}",
                    segment.number, segment.bytes, segment.last_index
                );
            });
            Ok(None)
        }),
        Log::Show(arguments) => match log_show::of_other_than_directory(arguments) {
            Some(shown) => shown,
            None => each_log(&arguments.directory, Survey::of_log, &|log, survey, text| {
                *text += &log_show::of_survey(log, &survey, arguments)?;
                Ok(None)
            }),
        },
        Log::Verify { directory } if Archive::is_one(directory) => {
            crate::archive::verify(&Archive::open(directory)?)
        }
        Log::Verify { directory } if !directory.is_dir() => Ok(crate::backup::verify(directory)?),
        Log::Verify { directory } if has_only_backups(directory) => {
            crate::backup::verify_sets(directory)
        }
        Log::Verify { directory } if is_unfinished_restore(directory) => Err(format!(
            "{}: a restore is running or was interrupted, so the log is incomplete. Wait for it, \
             or remove the directory {RESTORE_DIRECTORY} and restore again.",
            directory.display()
        )
        .into()),
        Log::Verify { directory } => {
            each_log(directory, Survey::of, &verify).map_err(|error| match rescue(directory) {
                Some(advice) => Unfinished::Failed(format!("{}\n{advice}", error.text())),
                None => error,
            })
        }
    }
}

fn verify(log: &Path, survey: Survey, text: &mut String) -> Result<Option<String>, Unfinished> {
    *text += &described(&survey);
    *text += &snapshot_line(survey.snapshot.as_ref());
    if !damage(&survey).is_empty() {
        return Ok(None);
    }
    if let Err(problem) = verify_directory(&log.join("..")) {
        return Ok(Some(format!("Damaged: {problem}.")));
    }
    // A running replica may have changed its files meanwhile. A real problem is found twice.
    let again = || examine(log, Survey::pinned(log).map_err(|error| error.to_string())?);
    let (notes, problem) = match examine(log, survey) {
        Ok((notes, None)) => (notes, None),
        _ => again()?,
    };
    *text += &notes;
    Ok(problem)
}

/// Whether a directory that has failed its verification still yields a backup. This tries one.
fn rescue(directory: &Path) -> Option<String> {
    let directory = directory.canonicalize().ok()?;
    let data_dir = if directory.ends_with("group-0") { directory.parent()? } else { &directory };
    if !logged_groups(&RealFiles, data_dir).is_ok_and(|groups| groups.len() == 1) {
        return None;
    }
    crate::backup::raise_file_limit();
    let trial = DirectorySource::open(data_dir, None, |_| ()).map_err(BackupError::from).and_then(
        |mut source| {
            let commit = source.holdings().commit;
            copy(&mut source, commit, std::io::sink())
        },
    );
    Some(match trial {
        Ok(summary) => format!(
            "The data through entry {} can be rescued. If no other replica has it, run `mako-raft \
             backup -r {} -o FILE`, and restore that backup.",
            summary.last,
            data_dir.display()
        ),
        Err(_) => {
            "`mako-raft backup -r` cannot rescue this directory, and gives the reason.".into()
        }
    })
}

/// A backup inside a data directory must not be verified in its place.
fn has_only_backups(directory: &Path) -> bool {
    let has_no_log = || logged_groups(&RealFiles, directory).is_ok_and(|groups| groups.is_empty());
    BackupSet::all_in(directory).is_ok_and(|sets| !sets.is_empty()) && has_no_log()
}

/// The part of a log that a restore has written so far looks intact. Only its place gives it away.
fn is_unfinished_restore(directory: &Path) -> bool {
    directory.join(RESTORE_DIRECTORY).exists()
        || directory.canonicalize().is_ok_and(|path| path.ends_with(RESTORE_DIRECTORY))
}

/// Describes one log, given its directory. It may return a problem other than damage.
type Describe<'a> = &'a dyn Fn(&Path, Survey, &mut String) -> Result<Option<String>, Unfinished>;

/// Looks at each log in turn. Damage and other problems make the command fail at the end.
fn each_log(
    directory: &Path,
    read: fn(&Path) -> Result<Survey, DiskError>,
    describe: Describe<'_>,
) -> Result<String, Unfinished> {
    let (mut text, mut problems) = (String::new(), Vec::new());
    for log in logs_in(directory)? {
        let survey = read(&log).map_err(|error| error.to_string())?;
        let _ = writeln!(text, "{}:", log.display());
        problems.extend(damage(&survey));
        problems.extend(describe(&log, survey, &mut text)?);
    }
    if problems.is_empty() {
        return Ok(text);
    }
    crate::print(&text);
    Err(Unfinished::Failed(problems.join("\n")))
}

fn damage(survey: &Survey) -> Vec<String> {
    let (first, last) = (survey.first_index, survey.last_index);
    let in_log = survey.damage.as_ref();
    let in_log = in_log.map(|damage| {
        format!("Damaged: {damage}. Entries {first} to {last} before it are intact.")
    });
    let in_snapshot = survey.snapshot.as_ref().and_then(|snapshot| snapshot.damage.as_ref());
    in_log
        .into_iter()
        .chain(in_snapshot.map(|damage| format!("Damaged snapshot: {damage}.")))
        .collect()
}

/// Notes on how the snapshot and the Raft log join, and the problem if they do not.
fn examine(log: &Path, survey: Survey) -> Result<(String, Option<String>), String> {
    let snapshot = survey.open_snapshot().map_err(|error| error.to_string())?.map(|(it, _)| it);
    let history = History::new(survey)?;
    let Finding { unusable, mut problem } = history.examine(snapshot.as_ref())?;
    let mut notes = String::new();
    if snapshot.as_ref().is_some_and(|it| it.start.provenance == Provenance::Speculative) {
        notes += "  the snapshot is marked as not clean: it may hold uncommitted transactions\n";
    }
    if let Some(index) = snapshot.as_ref().map(|it| it.start.complete_at).filter(|it| it.0 > 0) {
        let _ = writeln!(notes, "  the snapshot is complete only with the entries through {index}");
    }
    notes.extend(unusable.map(|reason| format!("  the snapshot is unusable: {reason}\n")));
    if let Some(GapSpan { after, through, .. }) = history.gap_span() {
        let _ = writeln!(notes, "  gap file with entries {} to {through}", after.0 + 1);
    }
    if problem.is_some() && is_compacted_without_snapshot(log, snapshot.is_some()) {
        let first = history.survey().first_index;
        let _ = writeln!(notes, "  the host's own files must hold the logs before entry {first}");
        problem = None;
    }
    Ok((notes, problem.map(|problem| format!("Not recoverable: {problem}."))))
}

/// The folder of a group itself, or those that a data directory has.
fn logs_in(directory: &Path) -> Result<Vec<PathBuf>, Unfinished> {
    if directory.join("META").exists() {
        return Ok(vec![directory.to_path_buf()]);
    }
    let refused = |error: std::io::Error| format!("{}: {error}", directory.display());
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(refused)? {
        let path = entry.map_err(refused)?.path();
        if path.join("META").exists() {
            found.push(path);
        }
    }
    found.sort();
    if found.is_empty() {
        let place = directory.display();
        return Err(Unfinished::Failed(format!(
            "{place} has no log: there is no group-N/META in it"
        )));
    }
    Ok(found)
}

fn described(survey: &Survey) -> String {
    let state = &survey.hard_state;
    let end = match survey.damage {
        Some(_) => "damaged",
        None if survey.is_closed => "closed cleanly",
        None => "its replica is running or was killed",
    };
    let lineage = survey.membership.as_ref().map_or_else(String::new, |(lineage, member)| {
        format!(
            "; member {} of lineage {:016x}, generation {}",
            member.get(),
            lineage.id,
            lineage.generation
        )
    });
    let begins = if survey.first_index > 1 { " (earlier entries are compacted)" } else { "" };
    format!(
        "  entries {} to {}{begins}; committed through {}, term {}; {end}{lineage}\n",
        survey.first_index, survey.last_index, state.commit, state.term
    )
}

fn snapshot_line(snapshot: Option<&SnapshotSurvey>) -> String {
    let Some(snapshot) = snapshot else { return "  no snapshot\n".to_owned() };
    let Some(summary) = &snapshot.summary else { return "  snapshot damaged\n".to_owned() };
    let verdict = match snapshot.damage {
        Some(_) => "damaged",
        None if summary.has_manifest => "intact",
        None => "no damage found, but it is from an earlier version and has no manifest",
    };
    format!(
        "  snapshot through entry {}: {} in {} part(s); {verdict}\n",
        summary.index.0,
        human_size(summary.bytes),
        summary.parts
    )
}
