//! `mako-raft archive list`, `status` and `verify`. They need only the archive, and change nothing.

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::time::Duration;

use mako_raft::backup::archive::{Listing, Span};
use mako_raft::helper::status::human_age;

use super::error::Error;
use super::histories::last_chains;
use super::point::verify_newest;
use super::{time, Archive};
use crate::backup::Progress;
use crate::status::printable;
use crate::{table, Unfinished};

const DAY_MS: u64 = 86_400_000;

pub fn list(archive: &Archive) -> Result<String, Unfinished> {
    let shards = archive.list()?;
    conclude(describe(archive, &shards), problems_of_names(&shards))
}

pub fn verify(archive: &Archive) -> Result<String, Unfinished> {
    let mut shards = archive.list()?;
    let (mut problems, mut count) = (problems_of_names(&shards), 0);
    let mut progress = Progress::new("verifying", None);
    for listing in shards.iter_mut().flatten() {
        let (chain, mut damaged) = (listing.chain(), Vec::new());
        let backups = listing.backups().iter().map(|it| (chain.file(it), chain.verify_backup(it)));
        let increments = (listing.increments().iter())
            .map(|it| (chain.file(it), chain.verify_increment(it).map(drop)));
        for (path, result) in backups.chain(increments) {
            // The archiver may have deleted it since the listing.
            if let Ok(metadata) = path.symlink_metadata() {
                progress.add(metadata.len() as usize);
                damaged.extend(result.err());
                count += 1;
            }
        }
        for damage in damaged {
            listing.exclude(&damage.path);
            problems.push(damage.to_string());
        }
    }
    drop(progress);
    let text = describe(archive, &shards);
    if !problems.is_empty() {
        return conclude(text, problems);
    }
    let text = format!("{text}All {count} files are intact.\n");
    if common_spans(&shards).is_empty() {
        crate::print(&text);
        return Err(Unfinished::NotYet("The archive cannot restore any time yet.".to_owned()));
    }
    Ok(text)
}

pub fn status(archive: &Archive, max_age: Duration, now: u64) -> Result<String, Unfinished> {
    let (mut shards, mut damaged) = (archive.list()?, Vec::new());
    let newest = shards.iter_mut().map(|chains| verify_newest(chains, &mut damaged)).min();
    let mut text: String = damaged.iter().map(|damage| format!("{damage}\n")).collect();
    let Some(newest) = newest.flatten() else {
        text += "The archive cannot restore any time yet.";
        return Err(Unfinished::NotYet(text));
    };
    let (age, side) = (now.abs_diff(newest), if newest <= now { "ago" } else { "in the future" });
    let _ = writeln!(
        text,
        "The newest time that can be restored is {}, {} {side}.\n{}",
        time::format(newest),
        human_age(age / 1_000),
        archive.retention()?.describe()
    );
    if shards.iter().any(|chains| last_chains(chains).len() > 1) {
        text += "It has several histories, so a restore needs --time or --chain.\n";
    }
    if let gaps @ 1.. = shards.iter().map(|it| recent_gaps(it, now)).sum::<usize>() {
        let _ = writeln!(text, "Gaps in the last day: {gaps}; see mako-raft archive list.");
    }
    if age > time::milliseconds(max_age) {
        text +=
            "The archive has fallen behind. See the archiver's log, and mako-raft archive list.";
        return Err(Unfinished::NotYet(text));
    }
    Ok(text)
}

/// A time and not an age, so that the alert also fires if nothing refreshes these.
pub fn metrics(archive: &Archive, now: u64) -> Result<String, Error> {
    let (shards, mut text) = (archive.list()?, String::new());
    let name = match archive.subject.name.as_str() {
        "" => archive.path.to_string_lossy(),
        name => name.into(),
    };
    let name = printable(&name).replace('\\', r"\\").replace('"', "\\\"");
    let mut gauge = |metric: &str, help: &str, value: &dyn Fn(&[Listing]) -> u64| {
        let _ = writeln!(text, "# HELP {metric} {help}\n# TYPE {metric} gauge");
        for (number, chains) in shards.iter().enumerate() {
            let labels = format!("archive=\"{name}\",shard_number=\"{number}\"");
            let _ = writeln!(text, "{metric}{{{labels}}} {}", value(chains));
        }
    };
    gauge(
        "mako_raft_archive_newest_timestamp_seconds",
        "The newest time that can be restored, or 0.",
        &|chains| newest_span(chains).map_or(0, |(_, span)| span.to / 1_000),
    );
    gauge("mako_raft_archive_gaps", "The gaps that have ended in the last day.", &|chains| {
        recent_gaps(chains, now) as u64
    });
    Ok(text)
}

/// The periods that every shard has, ordered by their ends.
pub fn common_spans(shards: &[Vec<Listing>]) -> Vec<RangeInclusive<u64>> {
    let all_times = 0..=u64::MAX;
    let mut common = vec![all_times];
    for spans in shards.iter().map(|it| spans_of(it)) {
        let pairs = common.iter().flat_map(|ours| spans.iter().map(move |its| (ours, its)));
        let overlaps =
            pairs.map(|(ours, its)| its.from.max(*ours.start())..=its.to.min(*ours.end()));
        common = overlaps.filter(|it| !it.is_empty()).collect();
    }
    common.sort_by_key(|it| *it.end());
    common
}

fn spans_of(chains: &[Listing]) -> Vec<Span> {
    chains.iter().flat_map(Listing::spans).collect()
}

/// By the order of the chains, because the clock may have been set back.
pub fn newest_span(chains: &[Listing]) -> Option<(&Listing, Span)> {
    chains.iter().rev().find_map(|listing| Some((listing, listing.spans().pop()?)))
}

fn recent_gaps(chains: &[Listing], now: u64) -> usize {
    spans_of(chains).iter().skip(1).filter(|it| it.from + DAY_MS > now).count()
}

fn problems_of_names(shards: &[Vec<Listing>]) -> Vec<String> {
    let mut problems = Vec::new();
    for pair in shards.iter().flat_map(|chains| chains.windows(2)) {
        let [earlier, later] = [0, 1].map(|at| pair[at].chain());
        if later.name().number > earlier.name().number + 1 {
            problems.push(format!("the chain before {} is missing", later.path().display()));
        }
    }
    for listing in shards.iter().flatten() {
        problems.extend(listing.missing());
        for path in listing.foreign() {
            problems.push(format!("{}: it is from another archive or chain", path.display()));
        }
    }
    problems
}

fn conclude(text: String, problems: Vec<String>) -> Result<String, Unfinished> {
    if problems.is_empty() {
        return Ok(text);
    }
    crate::print(&text);
    Err(problems.join("\n").into())
}

fn describe(archive: &Archive, shards: &[Vec<Listing>]) -> String {
    let mut text = String::new();
    for (number, chains) in shards.iter().enumerate() {
        if archive.is_cluster() {
            let _ = writeln!(text, "Shard {number}:");
        }
        let heading = ["CHAIN", "REASON", "BACKUPS", "FROM", "TO", "LAST ENTRY"].map(String::from);
        let rows: Vec<_> = [heading].into_iter().chain(chains.iter().flat_map(rows)).collect();
        text += &table::format(&rows, 5);
    }
    for span in common_spans(shards).iter().filter(|_| archive.is_cluster()) {
        let (from, to) = (time::format(*span.start()), time::format(*span.end()));
        let _ = writeln!(text, "The cluster can be restored from {from} to {to}");
    }
    for path in shards.iter().flatten().flat_map(Listing::unknown) {
        let path = printable(&path.to_string_lossy());
        let _ = writeln!(text, "{path} does not belong to the archive, and is ignored.");
    }
    text
}

fn rows(listing: &Listing) -> Vec<[String; 6]> {
    let (name, backups) = (listing.chain().name(), listing.backups().len());
    let row = |[from, to, last]: [String; 3]| {
        [name.number.to_string(), name.reason.word().into(), backups.to_string(), from, to, last]
    };
    let cells = |it: &Span| [time::format(it.from), time::format(it.to), it.through.to_string()];
    match &listing.spans()[..] {
        [] => vec![row(["-"; 3].map(String::from))],
        spans => spans.iter().map(cells).map(row).collect(),
    }
}
