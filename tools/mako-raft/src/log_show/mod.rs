//! `mako-raft log show`: selects entries, and adds the slots and the first bytes of their logs.
//!
//! Slots are not stored, so the entries are read from the beginning of the log or of a backup.

mod entry;

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::path::Path;

use mako_raft::backup::archive::Listing;
use mako_raft::backup::{Item, Position, Replay};
use mako_raft::ids::LogIndex;
use mako_raft::storage::disk::survey::Survey;
use mako_raft::types::payload::{Body, Payload};
use raft::eraftpb::{Entry, EntryType};

use crate::archive::{self, time, Archive};
use crate::arguments::Show;
use crate::{backup, Unfinished};

const READ_BYTES: u64 = 16 << 20;
const EXCERPT_BYTES: usize = 48;
/// An excerpt begins this far before the text that was found.
const CONTEXT_BYTES: usize = 16;

/// Collects the lines while the entries pass.
struct Selection<'a> {
    position: Position,
    arguments: &'a Show,
    from: Option<u64>,
    /// Without a first entry and a text to find, only the last ones are kept.
    shown: VecDeque<(Entry, u64)>,
    last: u64,
}

impl<'a> Selection<'a> {
    fn new(position: Position, arguments: &'a Show, from: Option<u64>) -> Self {
        let from = from.or(arguments.find.as_ref().map(|_| 0));
        Self { position, arguments, from, shown: VecDeque::new(), last: 0 }
    }

    fn is_full(&self) -> bool {
        self.from.is_some() && self.shown.len() as u64 >= self.arguments.count()
    }

    fn add(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            let slot = self.position.first_slot_in(&entry).map_or(0, |slot| slot.0);
            self.position.advance(&entry);
            self.last = entry.index;
            let find = self.arguments.find.as_deref();
            let is_wanted = !self.is_full()
                && self.from.is_none_or(|from| entry.index >= from)
                && (find.is_none() || excerpt(&entry, slot, find).is_some());
            if is_wanted {
                self.shown.push_back((entry, slot));
                if self.shown.len() as u64 > self.arguments.count() {
                    self.shown.pop_front();
                }
            }
        }
    }

    fn add_all(&mut self, mut replay: Replay) -> Result<(), String> {
        while !self.is_full() {
            match replay.next_item()? {
                Some(Item::Entries(entries)) => self.add(entries),
                Some(Item::Piece(..)) => {}
                None => break,
            }
        }
        Ok(())
    }

    /// `decorate` gets each entry with its description, and adds what only the caller knows.
    fn finish(
        self,
        mut decorate: impl FnMut(&Entry, String) -> String,
    ) -> Result<String, Unfinished> {
        let find = self.arguments.find.as_deref();
        if self.shown.is_empty() && self.arguments.count() > 0 {
            if let Some(text) = find {
                return Err(format!("no log contains {text:?}").into());
            } else if self.from.is_some() {
                return Err(format!("the log ends with entry {}", self.last).into());
            }
        }
        let line = |(entry, slot): &(Entry, u64)| {
            let content = entry::content(entry, &excerpt(entry, *slot, find).unwrap_or_default());
            decorate(entry, format!("  {} term {}: {content}", entry.index, entry.term)) + "\n"
        };
        let mut text: String = self.shown.iter().map(line).collect();
        if self.is_full() && self.arguments.count.is_none() {
            let count = self.arguments.count();
            text += &format!("Stopped after {count} entries; --count shows any later ones.\n");
        }
        Ok(text)
    }
}

pub fn of_survey(log: &Path, survey: &Survey, arguments: &Show) -> Result<String, Unfinished> {
    let select = |survey: &Survey| {
        let position = Position::new(survey.start.as_ref(), &[]);
        let mut selection = Selection::new(position, arguments, arguments.from);
        selection.last = survey.first_index - 1;
        while selection.last < survey.last_index && !selection.is_full() {
            let entries = survey.read(selection.last + 1, survey.last_index + 1, READ_BYTES);
            selection.add(entries.map_err(|error| error.to_string())?);
        }
        Ok::<_, String>((selection, survey.commit_index()))
    };
    // A running replica may have compacted the first entries meanwhile.
    let again = |_| select(&Survey::pinned(log).map_err(|error| error.to_string())?);
    let (selection, commit) = select(survey).or_else(again)?;
    selection.finish(|entry, line| match entry.index <= commit {
        true => line,
        false => line + ", not known to be committed",
    })
}

/// `None` for a data directory.
pub fn of_other_than_directory(arguments: &Show) -> Option<Result<String, Unfinished>> {
    let path = &arguments.directory;
    if arguments.time.is_some() || arguments.chain.is_some() || Archive::is_one(path) {
        Some(of_archive(arguments))
    } else {
        (backup::is_standard(path) || !path.is_dir()).then(|| of_backup(arguments))
    }
}

fn of_backup(arguments: &Show) -> Result<String, Unfinished> {
    let replay = backup::open_backup(&arguments.directory, "reading", None)?;
    let mut selection = Selection::new(replay.start(), arguments, arguments.from);
    selection.last = replay.summary().last.0;
    selection.add_all(replay)?;
    selection.finish(|_, line| line)
}

fn of_archive(arguments: &Show) -> Result<String, Unfinished> {
    let archive = Archive::open(&arguments.directory)?;
    if archive.is_cluster() {
        let first = archive.shards().swap_remove(0);
        let text = format!("give the directory of one shard, such as {}", first.display());
        return Err(Unfinished::Arguments(text));
    }
    let (chains, time) = (archive.list()?.swap_remove(0), arguments.time.map(|it| it.time));
    let first = archive::listing_for(&chains, time, arguments.chain)?;
    let mut unread = Vec::new();
    let shown = if arguments.find.is_none() || arguments.chain.is_some() || arguments.from.is_some()
    {
        of_chain(first, time, arguments, &mut unread)
    } else {
        // A flood of bad writes may itself have caused a gap.
        let first = time.map_or(0, |_| first.chain().name().number);
        let searched = chains.iter().filter(|it| it.chain().name().number >= first);
        let (found, failed): (Vec<_>, Vec<_>) =
            searched.map(|it| of_chain(it, time, arguments, &mut unread)).partition(Result::is_ok);
        if found.is_empty() { failed } else { found }.into_iter().collect()
    };
    if unread.is_empty() {
        return shown;
    }
    crate::print(&shown.unwrap_or_default());
    Err(format!(
        "Entries may be missing from this output: {}. See mako-raft archive verify.",
        unread.join("; ")
    )
    .into())
}

/// Adds a line to `unread` if a missing or damaged file hides entries that could have been shown.
fn of_chain(
    listing: &Listing,
    time: Option<u64>,
    arguments: &Show,
    unread: &mut Vec<String>,
) -> Result<String, Unfinished> {
    let from = time.map(|it| first_after(listing, it)).transpose()?.or(arguments.from);
    let start = from.or(arguments.find.as_ref().map(|_| 0)).unwrap_or_else(|| {
        listing.sequence().last().map_or(0, |it| it.through.0.saturating_sub(arguments.count()) + 1)
    });
    let backups = listing.backups();
    let backup = backups.iter().rfind(|it| it.first.0 < start).or(backups.first());
    let place = listing.chain().path().display();
    let backup = backup.ok_or_else(|| format!("{place} has no backup"))?;
    let end = listing.continuation(backup).1;
    let replay = listing.replay(backup, end).map_err(String::from);
    let replay = replay.inspect_err(|damage| unread.push(damage.clone()))?;
    let mut selection = Selection::new(replay.start(), arguments, from);
    selection.last = replay.summary().last.0;
    if let Err(damage) = selection.add_all(replay) {
        unread.push(damage);
    } else if !selection.is_full() && listing.sequence().last().is_some_and(|it| it.through > end) {
        unread.push(format!("{place}: the file after entry {end} is missing"));
    }
    let mut previous = None;
    let lines = selection.finish(|entry, line| {
        let commit = listing.commit_before(LogIndex(entry.index)).ok().flatten();
        match commit.filter(|_| std::mem::replace(&mut previous, commit) != commit) {
            Some(it) => format!("After --time {}:\n{line}", time::format(it.ended)),
            None => line,
        }
    })?;
    Ok(format!("{place}:\n{lines}"))
}

/// In a gap, that is the first entry after the last confirmation before it.
fn first_after(listing: &Listing, time: u64) -> Result<u64, String> {
    let before = listing.sequence().take_while(|it| it.from <= time).last();
    let commit = before.map(|it| listing.commit_at(time.min(it.to))).transpose()?.flatten();
    Ok(commit.map_or(0, |it| it.index.0 + 1))
}

/// The slots of the entry's logs, and some bytes of the first log that contains `find`.
fn excerpt(entry: &Entry, first_slot: u64, find: Option<&str>) -> Option<String> {
    let quote = |log: &[u8]| {
        let at = find.map_or(Some(0), |text| memchr::memmem::find(log, text.as_bytes()))?;
        let start = at.saturating_sub(CONTEXT_BYTES);
        let end = log.len().min(start + EXCERPT_BYTES);
        let dots = |is_cut| if is_cut { "..." } else { "" };
        let bytes = log[start..end].escape_ascii();
        Some(format!("{}\"{bytes}\"{}", dots(start > 0), dots(end < log.len())))
    };
    if entry.entry_type != EntryType::EntryNormal {
        return None;
    }
    match Payload::parse(&entry.data).ok()? {
        Payload::Logs { logs, .. } => {
            let (logs, mut text) = (logs.decompressed().ok()?, String::new());
            let (slot, quoted) = ((first_slot..).zip(logs.iter().flatten()))
                .find_map(|(slot, log)| Some((slot, quote(log.bytes())?)))?;
            if logs.count() > 1 {
                let last_slot = first_slot + u64::from(logs.count()) - 1;
                let _ = write!(text, ", slots {first_slot} to {last_slot}");
            }
            Some(format!("{text}, slot {slot} is {quoted}"))
        }
        Payload::Fragment { fragment, .. } => {
            let quoted = quote(&Body::concat(&[fragment.bytes]).ok()?)?;
            Some(format!(", slot {first_slot} has {quoted}"))
        }
        Payload::Promise { .. } | Payload::Control(_) => None,
    }
}
