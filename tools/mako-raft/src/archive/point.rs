//! Chooses the files that a restore reads, and the entry at which it stops.
//!
//! All those files are read once first. If one is damaged, the choice is repeated without it.

use std::ops::ControlFlow;
use std::path::PathBuf;

use mako_raft::backup::archive::{
    BackupName, ClusterCut, ConfirmedCommit, Damage, Listing, NoCut, Prefix,
};
use mako_raft::backup::{Item, Replay};
use mako_raft::ids::LogIndex;
use mako_raft::types::cluster::Place;
use raft::eraftpb::Entry;

use super::report::{common_spans, newest_chain};
use super::{time, Archive, Point};
use crate::backup::Progress;
use crate::Unfinished;

#[derive(Clone, Copy)]
enum Goal {
    Time(u64),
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
    let mut shards = archive.list()?;
    check_request(archive, &shards, point, place)?;
    let mut chains = point.chain.clone();
    let goal = match (point.time, point.entry) {
        (Some(moment), _) => Goal::Time(moment.time),
        (None, Some(entry)) => Goal::Entry(LogIndex(entry)),
        (None, None) => {
            let listing = listing_for(&shards[0], None, chains.first().copied())?;
            chains = vec![listing.chain().name().number];
            Goal::Time(listing.end().unwrap_or(0))
        }
    };
    let (own, mut is_too_early) = (place.map_or(0, |it| it.shard.into()), false);
    loop {
        let path = match attempt(&shards, &chains, goal, place.is_some(), own) {
            Ok(chosen) => return Ok(chosen),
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
            Err(Obstacle::Unavailable) => {
                return Err(refusal(&archive.list()?, &shards, goal).into())
            }
            Err(Obstacle::Refused(refusal)) => return Err(refusal),
        };
        shards.iter_mut().flatten().for_each(|listing| listing.exclude(&path));
    }
}

/// The chain with this number, or else the one that has `time`, or else the newest.
pub fn listing_for(
    chains: &[Listing],
    time: Option<u64>,
    number: Option<u64>,
) -> Result<&Listing, Unfinished> {
    let has_time = |it: &&Listing| time.is_some_and(|time| it.sequence().any(|it| it.from <= time));
    Ok(match number {
        Some(number) => {
            (chains.iter().find(|it| it.chain().name().number == number)).ok_or_else(|| {
                format!("the archive has no chain {number}; see mako-raft archive list")
            })
        }
        None => (chains.iter().rfind(has_time).or_else(|| newest_chain(chains)))
            .ok_or_else(|| "the archive is empty".to_owned()),
    }?)
}

/// Each shard of a cluster is restored by a command of its own, and all must find the same cut.
fn check_request(
    archive: &Archive,
    shards: &[Vec<Listing>],
    point: &Point,
    place: Option<&Place>,
) -> Result<(), Unfinished> {
    let rule = "all shards of a cluster must be restored to the same time";
    let objection = match (archive.subject.shards, place.map(|it| it.shards), point.time) {
        (Some(_), None, _) => "the archive of a cluster needs files with raft.cluster".to_owned(),
        (None, Some(_), _) => format!("{rule}, so give the archive of the whole cluster"),
        (Some(theirs), Some(ours), _) if theirs != ours => {
            format!("the archive has {theirs} shards, but the files describe {ours}")
        }
        (Some(_), _, Some(moment)) if moment.is_relative => {
            format!("{rule}, so use --time {} for each", time::format(moment.time))
        }
        (Some(_), _, None) => match common_spans(shards).last() {
            Some(span) => format!("{rule}; the latest is --time {}", time::format(*span.end())),
            None => format!("{rule}, and the archive has none yet"),
        },
        _ if ![0, shards.len()].contains(&point.chain.len()) => {
            format!("--chain needs {} number(s), one for each shard", shards.len())
        }
        _ => {
            let mut chosen = shards.iter().zip(&point.chain);
            return chosen.try_for_each(|(all, &it)| listing_for(all, None, Some(it)).map(drop));
        }
    };
    Err(Unfinished::Arguments(objection))
}

fn attempt(
    shards: &[Vec<Listing>],
    chains: &[u64],
    goal: Goal,
    is_cluster: bool,
    own: usize,
) -> Result<(Replay<'static>, String), Obstacle> {
    let routes = shards.iter().enumerate().map(|(at, it)| locate(it, chains.get(at), goal));
    let routes = routes.collect::<Result<Vec<_>, _>>()?;
    let route = &routes[own];
    let end = if is_cluster {
        end_in_cluster(&routes, own)?
    } else {
        read(route.replay()?, &mut |_| ControlFlow::Continue(())).map(|()| route.end)?
    };
    let began = routes.iter().filter_map(|it| Some(it.commit?.began)).min();
    let note = match (goal, began) {
        (Goal::Time(time), Some(began)) => format!(
            "It has everything that was acknowledged before {}, and nothing that was committed \
             after {}.\n",
            time::format(began),
            time::format(time)
        ),
        _ => String::new(),
    };
    Ok((route.listing.replay(&route.backup, end)?, note))
}

fn locate<'a>(
    chains: &'a [Listing],
    number: Option<&u64>,
    goal: Goal,
) -> Result<Route<'a>, Obstacle> {
    let mut found = Vec::new();
    for listing in chains.iter().filter(|it| number.is_none_or(|&n| it.chain().name().number == n))
    {
        match goal {
            Goal::Time(time) => {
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
            let names: Vec<String> =
                found.iter().map(|it| it.0.chain().path().display().to_string()).collect();
            let cause = match goal {
                Goal::Time(_) => {
                    "that time is ambiguous, because the archiver's clock was set back"
                }
                Goal::Entry(_) => "that entry is ambiguous, because several chains have one",
            };
            let text = format!("{cause}: {}. Choose a number with --chain", names.join(", "));
            Err(Obstacle::Refused(Unfinished::Arguments(text)))
        }
    }
}

impl Route<'_> {
    fn replay(&self) -> Result<Replay<'static>, Damage> {
        self.listing.replay(&self.backup, self.end)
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
        Goal::Time(time) => {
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
