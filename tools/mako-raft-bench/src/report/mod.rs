//! `performance.md` and the pictures beside it, written from files: what the standard set measured
//! ([`record`]), the long run ([`endurance`]), what others measured ([`peers`]), and people's notes. So a
//! part can be taken anew, and the report follows without measuring the rest again.

pub mod endurance;
mod goals;
mod kept;
pub mod machine;
mod peers;
mod plot;
mod plots;
mod record;
mod results;
mod tables;

use std::fmt::Write;
use std::fs;
use std::path::Path;

use serde::de::DeserializeOwned;

use endurance::Endurance;
use kept::Kept as _;
use peers::Peers;
use plots::Picture;

pub use record::{Record, Setting};
pub use results::{Failure, Results, Series, Spread};

/// The report's name.
pub const FILE: &str = "performance.md";
/// Pictures, and the files of the other parts, lie in this folder beside the report.
const FOLDER: &str = "performance";
/// Written by people, in that folder.
const NOTES: &str = "notes.md";

/// Writes the report from what lies in `out`.
///
/// # Errors
/// A file can't be read or written.
pub fn write(out: &Path) -> Result<(), String> {
    let record = Record::load(out)?;
    let endurance = Endurance::load(&out.join(FOLDER))?;
    let peers = Peers::load(&out.join(FOLDER))?;
    let mut text = String::from(
        "# Performance\n\nWritten by `scripts/bench.sh`, from `performance.json` and the files in `performance/`.\n\n",
    );
    if let Some(record) = &record {
        text += &measured(out, record, &peers)?;
    }
    if let Some(endurance) = &endurance {
        text += &endurance.section();
        text += &pictures(out, &endurance.pictures())?;
    }
    if let Some(record) = &record {
        text += &tables::figures(&record.results);
        text += &tables::failures(&record.results);
    }
    save(&out.join(FILE), &text)
}

/// Whether the files that [`write`] will read can be read: better known before a long run than behind it.
///
/// # Errors
/// One can't be.
pub fn check(out: &Path) -> Result<(), String> {
    let folder = out.join(FOLDER);
    Record::load(out)?;
    Endurance::load(&folder)?;
    Peers::load(&folder).map(drop)
}

/// Whether [`write`] will be able to write: also better known before.
///
/// # Errors
/// A file can't be made in `out`, or in the folder of its parts.
pub fn probe(out: &Path) -> Result<(), String> {
    for folder in [out.to_owned(), out.join(FOLDER)] {
        let file = folder.join(format!(".probe-{}", std::process::id()));
        save(&file, "")?;
        fs::remove_file(&file).map_err(|error| format!("{}: {error}", file.display()))?;
    }
    // Files that are there may be someone else's.
    for name in [FILE, "performance.json"] {
        match fs::OpenOptions::new().append(true).open(out.join(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(format!("{}: {error}", out.join(name).display()))
            }
            _ => {}
        }
    }
    Ok(())
}

/// What the standard set measured: all but the long table.
fn measured(out: &Path, record: &Record, peers: &Peers) -> Result<String, String> {
    let Record { setting, results } = record;
    let mut text = head(setting);
    text += &tables::goals(&goals::judge(results));
    text += &pictures(out, &plots::draw(results))?;
    text += &tables::troubles(results);
    text += &peers.table(results);
    if let Ok(notes) = fs::read_to_string(out.join(FOLDER).join(NOTES)) {
        let _ = writeln!(text, "{notes}");
    }
    Ok(text)
}

fn head(setting: &Setting) -> String {
    let Setting { machine, date, load_average, seconds, warmup, repeats, took_seconds, .. } =
        setting;
    format!(
        "**Machine.** {machine}. Three replicas and the load generator shared it on {date}. Each cell ran {repeats} times for \
         {seconds} s, after {warmup} s of warm-up. The run took {took_seconds} s, and ended with a load average of {load_average}. \
         `performance.json` names the commit.\n\n\
         **Method.** A log is done when the leader's callback has returned for it. Every log is checked on all replicas for \
         order, gaps and duplicates, and a run that fails this check has no figure. The tables show the median of the repeats, \
         with the range in brackets. Both numbers of a ratio come from the same repeat. A cell either keeps a fixed number of \
         logs outstanding, or submits at a fixed rate. With a rate, latency counts from the time at which a log was due.\n\n\
         **Floor.** The floor is a baseline program without Raft, measured next to its cell. Machines differ by a factor of \
         two, so compare only ratios.\n\n\
         **Memory.** The Raft log in memory is limited to 256 MiB here (32 MiB at 191/s) instead of 1 GiB, so that it is full \
         before the measurement begins. The cells called \"growing\" use the default, so every log needs fresh memory.\n\n"
    )
}

/// Saves pictures; the lines that show them.
fn pictures(out: &Path, pictures: &[Picture]) -> Result<String, String> {
    let mut text = String::new();
    for Picture { file, caption, svg } in pictures {
        save(&out.join(FOLDER).join(file), svg)?;
        let _ = writeln!(text, "![{caption}]({FOLDER}/{file})\n");
    }
    Ok(text)
}

/// Writes a file, and its folder where that is missing.
fn save(path: &Path, text: &str) -> Result<(), String> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, text))
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads a JSON file; `None` where there is none.
fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, String> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("{}: {error}", path.display())),
    };
    serde_json::from_str(&text).map(Some).map_err(|error| format!("{}: {error}", path.display()))
}

/// Saves the long run's figures where [`write`] finds them.
///
/// # Errors
/// The file can't be written.
pub fn save_endurance(out: &Path, endurance: &Endurance) -> Result<(), String> {
    endurance.save(&out.join(FOLDER))
}

/// Saves the standard set's figures where [`write`] finds them.
///
/// # Errors
/// The file can't be written.
pub fn save_record(out: &Path, record: &Record) -> Result<(), String> {
    record.save(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scratch::Scratch;

    #[test]
    fn where_no_report_can_be_written_is_known_before_anything_is_measured() {
        let scratch = Scratch::new(None).unwrap();
        let out = scratch.path().join("new");
        assert_eq!(probe(&out), Ok(()));
        assert_eq!(fs::read_dir(&out).unwrap().count(), 1, "only the folder of the parts");
        fs::write(out.join("file"), "").unwrap();
        assert!(probe(&out.join("file")).unwrap_err().contains("file"));
        fs::create_dir(out.join(FILE)).unwrap();
        assert!(probe(&out).unwrap_err().contains(FILE));
    }
}
