//! Generates the loopback sections of `performance.md` ([`page`]) and their plots from saved results: those of the
//! standard suite ([`record`]), the endurance run ([`endurance`]) and other systems ([`peers`]). Each part can
//! therefore be measured again without the others.

pub mod endurance;
mod goals;
mod kept;
pub mod machine;
mod page;
mod peers;
mod plot;
mod plots;
mod record;
mod results;
mod tables;

use std::fs;
use std::path::Path;

use serde::de::DeserializeOwned;

use endurance::Endurance;
use kept::Kept as _;
use peers::Peers;
use plots::Picture;

pub use page::{Page, Section, FILE};
pub use plot::{Line, Plot, Scale};
pub use record::{Record, Setting};
pub use results::{Failure, Results, Series, Spread};

/// Pictures, and the files of the other parts, lie in this folder beside the report.
pub const FOLDER: &str = "performance";

/// Writes the report from what lies in `out`.
///
/// # Errors
/// A file can't be read or written.
pub fn write(out: &Path) -> Result<(), String> {
    let record = Record::load(out)?;
    let endurance = Endurance::load(&out.join(FOLDER))?;
    let peers = Peers::load(&out.join(FOLDER))?;
    let mut page = Page::load(out)?;
    if let Some(record) = &record {
        page.update(Section::Loopback, &loopback(out, record)?)?;
        page.update(Section::Peers, &peers.table(&record.results))?;
    }
    if let Some(endurance) = &endurance {
        save_plots(out, &endurance.pictures())?;
    }
    Ok(())
}

/// Prints the goals of the standard suite, which the page leaves out.
///
/// # Errors
/// The results cannot be read.
pub fn print_goals(out: &Path) -> Result<(), String> {
    if let Some(record) = Record::load(out)? {
        say!("{}", tables::goals(&goals::judge(&record.results)));
    }
    Ok(())
}

/// Prints the saved endurance run.
///
/// # Errors
/// It cannot be read.
pub fn print_endurance(out: &Path) -> Result<(), String> {
    if let Some(endurance) = Endurance::load(&out.join(FOLDER))? {
        say!("{}", endurance.section());
    }
    Ok(())
}

/// The title and the commit of each saved table.
///
/// # Errors
/// A file cannot be read.
pub fn measured_commits(out: &Path) -> Result<Vec<(String, String)>, String> {
    let loopback = Record::load(out)?.map(|it| ("all rows on loopback".into(), it.setting.commit));
    let endurance = Endurance::load(&out.join(FOLDER))?.map(|it| ("endurance".into(), it.commit));
    Ok(loopback.into_iter().chain(endurance).collect())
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
/// A file can't be made in `out`, or in the folder of its parts, or the page lacks a marker.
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
    Page::load(out).map(drop)
}

/// The section for the standard suite.
fn loopback(out: &Path, Record { setting, results }: &Record) -> Result<String, String> {
    let Setting { machine, commit, date, seconds, warmup, repeats, .. } = setting;
    let parts = [
        format!(
            "Measured on {date}, at commit {commit}: {machine}.\n\
             Each cell ran {repeats} times for {seconds} s, after {warmup} s of warm-up.\n\n"
        ),
        tables::figures(results),
        tables::failures(results),
        save_plots(out, &plots::draw(results))?,
    ];
    Ok(parts.concat())
}

/// Saves the plots, and returns a list of links to them.
fn save_plots(out: &Path, pictures: &[Picture]) -> Result<String, String> {
    let mut links = Vec::new();
    for Picture { file, caption, svg } in pictures {
        save(&out.join(FOLDER).join(file), svg)?;
        links.push(format!("- Plot: [{caption}]({FOLDER}/{file})\n"));
    }
    Ok(links.concat())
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
