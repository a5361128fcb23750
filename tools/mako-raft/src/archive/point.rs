//! Chooses the files that a restore reads, and the entry at which it stops.
//!
//! All those files are read once first. If one is damaged, the choice is repeated without it.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use mako_raft::backup::archive::{
    BackupName, ChainName, ClusterCut, ConfirmedCommit, Damage, Listing, NoCut, Prefix,
};
use mako_raft::backup::{Item, Replay};
use mako_raft::ids::LogIndex;
use mako_raft::types::cluster::Place;
use raft::eraftpb::Entry;

use super::histories::{ask_for_chain, caveat, last_chains, ChainChoice};
use super::report::{common_spans, newest_span};
use super::{time, Archive, Point};
use crate::backup::Progress;
use crate::Unfinished;

const SAME_TIME: &str = "all shards of a cluster must be restored to the same time";

#[derive(Clone, Copy)]
enum Goal {
    Time(u64),
    /// The last time of this chain.
    End(ChainName, u64),
    Entry(LogIndex),
}

/// Why one attempt has failed.
enum Obstacle {
    Damaged(Damage),
    /// The cluster's cut precedes what this backup needs.
    TooNew(PathBuf),
    /// Some shard has no files for the goal.
    Unavailable,
    Refused(Unfinished),
}

impl From<Damage> for Obstacle {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

/// A prefix of one shard's Raft log.
struct Route<'a> {
    listing: &'a Listing,
    backup: BackupName,
    end: LogIndex,
    commit: Option<ConfirmedCommit>,
}

/// Returns what to restore for the shard at `place`, and a line that says what that contains.
pub fn choose(
    archive: &Archive,
    point: &Point,
    place: Option<&Place>,
) -> Result<(Replay<'static>, String), Unfinished> {
    let all = archive.list()?;
    check_place(archive, point, place)?;
    let mut shards = select_chains(&all, point)?;
    check_cluster_time(archive, &shards, point)?;
    let goal = match (point.time, point.entry) {
        (Some(moment), _) => Goal::Time(moment.time),
        (None, Some(entry)) => Goal::Entry(LogIndex(entry)),
        (None, None) => {
            let newest = listing_for(&shards[0], None, None)?;
            Goal::End(newest.chain().name(), newest.end().unwrap_or(0))
        }
    };
    let (own, mut is_too_early) = (place.map_or(0, |it| it.shard.into()), false);
    loop {
        let path = match attempt(&shards, goal, place.is_some(), own) {
            Ok((replay, note, _)) if note.is_empty() => return Ok((replay, note)),
            Ok((replay, note, chosen)) => return Ok((replay, note + &caveat(&all[own], chosen))),
            Err(Obstacle::Damaged(damage)) => {
                crate::complain(&format!("warning: {damage}"));
                damage.path
            }
            Err(Obstacle::TooNew(path)) => {
                is_too_early = true;
                path
            }
            Err(Obstacle::Unavailable) if is_too_early => {
                let text =
                    "That time is too soon after the first backup of a shard, which already \
                            depends on later entries of another. Choose a time a few seconds later";
                return Err(format!("{text}. Nothing was changed.").into());
            }
            Err(Obstacle::Unavailable) => return Err(refusal(&all, &shards, goal).into()),
            Err(Obstacle::Refused(refusal)) => return Err(refusal),
        };
        exclude(shards.iter_mut().flatten(), &path);
    }
}

/// The newest time to which one shard can be restored. It reads the files for that, and drops the
/// damaged ones from the listings.
pub fn verify_newest(chains: &mut [Listing], damaged: &mut Vec<Damage>) -> Option<u64> {
    loop {
        let (listing, span) = newest_span(chains)?;
        let route = locate(std::slice::from_ref(listing), Goal::Time(span.to));
        match route.and_then(|route| Ok(route.verify()?)) {
            Ok(()) => return Some(span.to),
            Err(Obstacle::Damaged(damage)) => {
                exclude(chains.iter_mut(), &damage.path);
                damaged.push(damage);
            }
            Err(_) => return None,
        }
    }
}

fn exclude<'a>(chains: impl Iterator<Item = &'a mut Listing>, path: &Path) {
    for listing in chains {
        listing.exclude(path);
    }
}

/// The chosen chain, or else the one that has `time`, or else the newest that has been written.
pub fn listing_for(
    chains: &[Listing],
    time: Option<u64>,
    choice: Option<ChainChoice>,
) -> Result<&Listing, Unfinished> {
    if let Some(choice) = choice {
        return choice.select(chains);
    }
    let has_time = |it: &&Listing| time.is_some_and(|time| it.sequence().any(|it| it.from <= time));
    let newest = || chains.iter().rfind(|listing| listing.end().is_some());
    Ok(chains.iter().rfind(has_time).or_else(newest).ok_or("the archive is empty".to_owned())?)
}

fn check_place(archive: &Archive, point: &Point, place: Option<&Place>) -> Result<(), Unfinished> {
    let count = archive.shards().len();
    let objection = match (archive.subject.shards, place.map(|it| it.shards)) {
        (Some(_), None) => "the archive of a cluster needs files with raft.cluster".to_owned(),
        (None, Some(_)) => format!("{SAME_TIME}, so give the archive of the whole cluster"),
        (Some(theirs), Some(ours)) if theirs != ours => {
            format!("the archive has {theirs} shards, but the files describe {ours}")
        }
        _ if ![0, count].contains(&point.chain.len()) => {
            format!("--chain needs {count} number(s), one for each shard")
        }
        _ => return Ok(()),
    };
    Err(Unfinished::Arguments(objection))
}

/// For each shard, the chains that the restore may use.
fn select_chains(all: &[Vec<Listing>], point: &Point) -> Result<Vec<Vec<Listing>>, Unfinished> {
    if !point.chain.is_empty() {
        let chosen = all.iter().zip(&point.chain);
        return chosen.map(|(chains, choice)| Ok(vec![choice.select(chains)?.clone()])).collect();
    }
    let candidates: Vec<_> = all.iter().map(|chains| last_chains(chains)).collect();
    if point.time.is_some() || point.entry.is_some() || candidates.iter().all(|it| it.len() <= 1) {
        return Ok(all.to_vec());
    }
    let cause = "The archive has several histories, and each may have acknowledged logs that the \
                 others lack";
    Err(ask_for_chain(cause, &candidates.concat()))
}

/// Each shard of a cluster is restored by a command of its own, and all must find the same cut.
fn check_cluster_time(
    archive: &Archive,
    shards: &[Vec<Listing>],
    point: &Point,
) -> Result<(), Unfinished> {
    let objection = match point.time {
        _ if !archive.is_cluster() => return Ok(()),
        Some(moment) if !moment.is_relative => return Ok(()),
        Some(moment) => {
            format!("{SAME_TIME}, so use --time {} for each", time::format(moment.time))
        }
        None => match common_spans(shards).last() {
            Some(span) => {
                format!("{SAME_TIME}; the latest is --time {}", time::format(*span.end()))
            }
            None => format!("{SAME_TIME}, and the archive has none yet"),
        },
    };
    Err(Unfinished::Arguments(objection))
}

fn attempt(
    shards: &[Vec<Listing>],
    goal: Goal,
    is_cluster: bool,
    own: usize,
) -> Result<(Replay<'static>, String, &Listing), Obstacle> {
    let routes = shards.iter().map(|chains| locate(chains, goal)).collect::<Result<Vec<_>, _>>()?;
    let route = &routes[own];
    let end = if is_cluster {
        end_in_cluster(&routes, own)?
    } else {
        route.verify().map(|()| route.end)?
    };
    let began = routes.iter().filter_map(|it| Some(it.commit?.began)).min();
    let note = match (goal, began) {
        (Goal::Time(time) | Goal::End(_, time), Some(began)) => format!(
            "It has everything that was acknowledged before {}, and nothing that was committed \
             after {}.\n",
            time::format(began),
            time::format(time)
        ),
        _ => String::new(),
    };
    Ok((route.listing.replay(&route.backup, end)?, note, route.listing))
}

fn locate(chains: &[Listing], goal: Goal) -> Result<Route<'_>, Obstacle> {
    let mut found = Vec::new();
    for listing in chains {
        match goal {
            Goal::End(name, _) if name != listing.chain().name() => {}
            Goal::Time(time) | Goal::End(_, time) => {
                found.extend(listing.commit_at(time)?.map(|it| (listing, it.index, Some(it))));
            }
            Goal::Entry(end) => found.extend(listing.backup_for(end).map(|_| (listing, end, None))),
        }
    }
    match found[..] {
        [] => Err(Obstacle::Unavailable),
        [(listing, end, commit)] => {
            let backup = listing.backup_for(end).ok_or(Obstacle::Unavailable)?;
            Ok(Route { listing, backup, end, commit })
        }
        _ => {
            let cause = match goal {
                Goal::Time(_) | Goal::End(..) => {
                    "Several chains have that time, because a clock was set back or they are from \
                     two archivers"
                }
                Goal::Entry(_) => "Several chains have such an entry",
            };
            let candidates: Vec<_> = found.iter().map(|(listing, ..)| *listing).collect();
            Err(Obstacle::Refused(ask_for_chain(cause, &candidates)))
        }
    }
}

impl Route<'_> {
    fn replay(&self) -> Result<Replay<'static>, Damage> {
        self.listing.replay(&self.backup, self.end)
    }

    fn verify(&self) -> Result<(), Damage> {
        read(self.replay()?, &mut |_| ControlFlow::Continue(()))
    }

    fn too_new(&self) -> Obstacle {
        Obstacle::TooNew(self.listing.chain().file(&self.backup))
    }

    /// The last entry within the cut, or `limit` if that is earlier.
    fn end_within(&self, cut: ClusterCut, limit: LogIndex) -> Result<LogIndex, Obstacle> {
        let replay = self.replay()?;
        let (mut position, mut end) = (replay.start(), replay.summary().last);
        let is_admitted = cut.admits(&position);
        read(replay, &mut |entry| {
            position.advance(entry);
            if end >= limit || !cut.admits(&position) {
                return ControlFlow::Break(());
            }
            end = LogIndex(entry.index);
            ControlFlow::Continue(())
        })?;
        if is_admitted && end >= self.backup.first {
            return Ok(end);
        }
        Err(self.too_new())
    }
}

fn end_in_cluster(routes: &[Route], own: usize) -> Result<LogIndex, Obstacle> {
    let mut prefixes = Vec::new();
    for route in routes {
        let replay = route.replay()?;
        let mut prefix = Prefix::new(route.listing.chain().name().lineage, replay.start());
        read(replay, &mut |entry| {
            prefix.add(entry);
            ControlFlow::Continue(())
        })?;
        prefixes.push(prefix);
    }
    let cut = ClusterCut::of(&prefixes).map_err(|cause| match cause {
        NoCut::BeginsLate(shard) => routes[shard].too_new(),
        NoCut::Unrelated => Obstacle::Refused(Unfinished::Failed(
            "The shards did not run together at that time, for example because one had lost its \
             data. Choose an earlier time. Nothing was changed."
                .to_owned(),
        )),
    })?;
    // The restore of every shard must be refused if that of one is.
    for route in routes {
        route.end_within(cut, route.backup.first)?;
    }
    routes[own].end_within(cut, routes[own].end)
}

fn read(
    mut replay: Replay,
    visit: &mut dyn FnMut(&Entry) -> ControlFlow<()>,
) -> Result<(), Damage> {
    let mut progress = Progress::new("verifying", None);
    while let Some(item) = replay.next_item()? {
        progress.add_item(&item);
        match item {
            Item::Entries(entries) if entries.iter().try_for_each(&mut *visit).is_break() => break,
            Item::Entries(_) | Item::Piece(..) => {}
        }
    }
    Ok(())
}

/// `usable` lacks the damaged files, which have been named already.
fn refusal(all: &[Vec<Listing>], usable: &[Vec<Listing>], goal: Goal) -> String {
    let mut lines: Vec<String> = all.iter().flatten().flat_map(Listing::missing).collect();
    match goal {
        Goal::Time(time) | Goal::End(_, time) => {
            let spans = common_spans(usable);
            let before = spans.iter().map(|it| *it.end()).filter(|&it| it < time).max();
            let after = spans.iter().map(|it| *it.start()).filter(|&it| it > time).min();
            let relation = match (before, after) {
                (Some(_), None) => "ends before",
                (None, Some(_)) => "begins after",
                _ => "has a gap at",
            };
            lines.push(format!("The archive {relation} {}.", time::format(time)));
            for (word, nearest) in [("earlier", before), ("later", after)] {
                let line = |it| format!("The nearest {word} time is --time {}", time::format(it));
                lines.extend(nearest.map(line));
            }
        }
        Goal::Entry(end) => {
            lines.push(format!("The archive cannot restore the state at entry {end}."));
            for listing in &usable[0] {
                let number = listing.chain().name().number;
                let range = |it: &BackupName| (it.first, listing.continuation(it).1);
                let mut ranges: Vec<_> = listing.backups().iter().map(range).collect();
                ranges.dedup_by_key(|(_, last)| *last);
                let line =
                    |(first, last)| format!("Chain {number} has the entries {first} to {last}.");
                lines.extend(ranges.into_iter().map(line));
            }
        }
    }
    lines.join("\n") + "\nNothing was changed."
}
