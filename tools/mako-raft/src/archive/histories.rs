//! Which chains continue each other, and how the operator chooses among those that do not.

use std::path::Path;
use std::str::FromStr;

use mako_raft::backup::archive::{ChainName, Listing, Reason};
use mako_raft::ids::LogIndex;

use super::time;
use crate::backup::is_restored;
use crate::Unfinished;

/// The value of `--chain`.
#[derive(Clone, Copy)]
pub enum ChainChoice {
    Number(u64),
    /// Two archivers use the same numbers.
    Name(ChainName),
}

impl FromStr for ChainChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = || ChainName::parse(Path::new(text).file_name()?.to_str()?);
        let choice = text.parse().ok().map(Self::Number).or_else(|| name().map(Self::Name));
        choice.ok_or("expected the number of a chain, or the name of its directory")
    }
}

impl ChainChoice {
    pub fn select(self, chains: &[Listing]) -> Result<&Listing, Unfinished> {
        let is_chosen = |listing: &&Listing| match self {
            Self::Number(number) => listing.chain().name().number == number,
            Self::Name(name) => listing.chain().name() == name,
        };
        match chains.iter().filter(is_chosen).collect::<Vec<_>>()[..] {
            [] => {
                Err("the archive has no such chain; see mako-raft archive list".to_owned().into())
            }
            [only] => Ok(only),
            ref several => Err(ask_for_chain("Several chains have that number", several)),
        }
    }
}

/// The last chain of each history that may have logs which the later ones lack, the oldest first.
/// A restore replaces the histories before it, because the operator has chosen what it contains.
pub fn last_chains(chains: &[Listing]) -> Vec<&Listing> {
    let written: Vec<&Listing> = chains.iter().filter(|listing| listing.end().is_some()).collect();
    let mut last = Vec::from_iter(written.last().copied());
    for &[earlier, later] in written.array_windows().rev() {
        let [old, new] = [earlier, later].map(|listing| listing.chain().name());
        let has_one_archiver = old.number < new.number && new.reason != Reason::Start;
        let is_same_lineage = old.lineage == new.lineage;
        let is_restore = !is_same_lineage && is_restored(new.lineage);
        if has_one_archiver && is_restore && earlier.end() <= later.end() {
            break;
        }
        let is_continued = has_one_archiver
            && is_same_lineage
            && new.reason != Reason::Contradiction
            && last_entry(earlier) <= last_entry(later);
        if !is_continued {
            last.insert(0, earlier);
        }
    }
    last
}

/// What a restore from `chosen` leaves out, although it was acknowledged earlier.
pub fn caveat(chains: &[Listing], chosen: &Listing) -> String {
    let name = chosen.chain().name();
    let count = chains.iter().take_while(|listing| listing.chain().name() != name).count();
    let mut others = last_chains(&chains[..=count]);
    others.pop();
    if others.is_empty() {
        return String::new();
    }
    format!(
        "That is true only of the history in chain {}. It may lack logs of these chains:\n{}",
        name.number,
        describe(&others)
    )
}

pub fn ask_for_chain(cause: &str, candidates: &[&Listing]) -> Unfinished {
    Unfinished::Arguments(format!(
        "{cause}:\n{}Choose one with --chain, by its number or by the name of its directory",
        describe(candidates)
    ))
}

fn describe(chains: &[&Listing]) -> String {
    let line = |listing: &&Listing| {
        format!(
            "  chain {}, which ends with entry {} at {}: {}\n",
            listing.chain().name().number,
            last_entry(listing),
            time::format(listing.end().unwrap_or(0)),
            listing.chain().path().display()
        )
    };
    chains.iter().map(line).collect()
}

fn last_entry(listing: &Listing) -> LogIndex {
    let in_backup = listing.backups().last().map(|backup| backup.last);
    listing.sequence().last().map(|increment| increment.through).max(in_backup).unwrap_or_default()
}
