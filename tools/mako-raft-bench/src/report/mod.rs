//! Generates `performance.md` and its plots from files: the results of the standard suite ([`record`]) and of the
//! endurance run ([`endurance`]), the figures of other systems ([`peers`]), and `notes.md`. Each part can
//! therefore be measured again without the others.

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
/// A file in that folder whose text is copied into the report.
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
        "# Performance\n\nThis page gives the latency, throughput and failover time of three replicas on one machine, \
         connected over loopback. `scripts/bench.sh` generates it from `performance.json` and the files in `performance/`.\n\n",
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
    let plots = plots::draw(results);
    if !plots.is_empty() {
        text += plots::INTRODUCTION;
        text += &pictures(out, &plots)?;
    }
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
        "## Method\n\n\
         **Machine.** {machine}. The three replicas and the load generator shared this machine on {date}. The run took \
         {took_seconds} s and ended with a load average of {load_average}. `performance.json` records the commit that was measured.\n\n\
         **Logs.** A *log* is one byte string that the application submits to a *partition*, an ordered stream of logs. All \
         partitions share one *Raft log*. A replica *delivers* a committed log by passing it to the application's callback. \
         Latency is the time from submission until the leader's callback returns; p50 is its median and p99 its 99th percentile. \
         Throughput is given in logs per second (k/s for thousands, M/s for millions) or in MB/s of payload. 286,208 B is the \
         size of a log that Mako writes under TPC-C.\n\n\
         **Cells.** A *cell* is one benchmark case. Each cell ran {repeats} times for {seconds} s, after {warmup} s of warm-up. \
         The tables show the median of these repeats, with the minimum and maximum in parentheses. Every replica checks its logs \
         for order, gaps and duplicates, and a repeat that fails this check is reported as failed.\n\n\
         **Load.** With \"N outstanding\", the load is a closed loop: a partition's submitter waits when N of its logs are not yet \
         delivered, and resumes when half of them are. With \"N logs/s offered\", it is an open loop: logs are submitted on a \
         fixed schedule (N for all partitions together), and latency counts from the scheduled time.\n\n\
         **Baselines.** A *baseline* is a program that does comparable network, disk or thread work without Raft. It runs in the \
         same repeat as the cell that is compared with it. Absolute figures differ by a factor of two between machines, so \
         compare the ratios. Baselines are called `floor` in `performance.json` and on the command line.\n\n\
         **Raft log limit.** The Raft log is kept only in memory, except in *durable* cells, which also sync it to disk. Most \
         cells limit it to 256 MiB (`raft.log_memory_bytes`), or to 32 MiB at 191 logs/s, so that a heavy load makes it *full* \
         during the warm-up. Its memory is then reused, as in a long-running process. The *growing* cells use the default of \
         1 GiB, so new logs need newly allocated memory.\n\n"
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
pub fn save(path: &Path, text: &str) -> Result<(), String> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, text))
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads a JSON file; `None` where there is none.
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, String> {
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
