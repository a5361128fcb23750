//! The archiver's workers against an emulated shard and clock, with real files.

pub mod emulated;

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use mako_raft::backup::archive::{Listing, Reason};
use mako_raft::backup::Item;
use raft::eraftpb::Entry;

use super::*;
use crate::archive::time::Moment;
use crate::archive::{choose, report, Point};
use crate::backup::restored_lineage;
use emulated::{World, LOG_BYTES};

const HOUR: Duration = Duration::from_hours(1);
const DAY_MS: u64 = 86_400_000;
/// In an emulated day.
const WRITES: u64 = 24;

struct Site {
    world: World,
    archive: Archive,
    _place: tempfile::TempDir,
}

/// One run of the command.
struct Workers<'a> {
    world: &'a World,
    increments: Increments<'a>,
    backups: Backups<'a>,
    upkeep: Upkeep<'a>,
}

impl Site {
    fn new() -> Self {
        // Thousands of files are synced.
        let place = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let subject = Subject { name: String::new(), shards: None };
        let (archive, _) = Archive::lock(place.path(), subject).unwrap();
        Self { world: World::new(), archive, _place: place }
    }

    fn context(&self, keep: Option<&str>) -> Context {
        Context {
            root: self.archive.path.clone(),
            directory: self.archive.path.clone(),
            retention: keep.map_or(self.archive.retention().unwrap(), |it| it.parse().unwrap()),
            is_named: false,
            moved_to: Vec::new(),
            shard: Arc::new(self.world.clone()),
            clock: Arc::new(self.world.clone()),
            tip: SharedTip::default(),
            journal: Journal::new(None),
        }
    }

    fn workers<'a>(&'a self, context: &'a Context) -> Workers<'a> {
        Workers {
            world: &self.world,
            increments: Increments::resume(context).unwrap(),
            backups: Backups::new(context, false),
            upkeep: Upkeep::new(context),
        }
    }

    /// From a start to SIGTERM.
    fn run(&self, keep: Option<&str>, script: impl FnOnce(&mut Workers)) {
        let context = self.context(keep);
        let mut workers = self.workers(&context);
        workers.catch_up();
        script(&mut workers);
        workers.increments.finish().unwrap();
    }

    fn listings(&self) -> Vec<Listing> {
        self.archive.list().unwrap().remove(0)
    }

    fn reasons(&self) -> Vec<Reason> {
        self.listings().iter().map(|listing| listing.chain().name().reason).collect()
    }

    fn status(&self) -> Result<String, u8> {
        let status = report::status(&self.archive, Duration::from_mins(3), self.world.now());
        status.map_err(|failure| failure.status())
    }

    /// The index of the restored shard's last entry, and that entry unless the snapshot covers it.
    fn restore(&self, point: &Point) -> Result<(u64, Option<Entry>), String> {
        let chosen = choose(&self.archive, point, None);
        let (mut replay, _) = chosen.map_err(|refusal| refusal.text().to_owned())?;
        let mut last = None;
        while let Some(item) = replay.next_item().unwrap() {
            if let Item::Entries(mut entries) = item {
                last = entries.pop();
            }
        }
        Ok((replay.summary().last.0, last))
    }

    /// The restored shard must be as it was at that time, or at most ten seconds before.
    fn check_restore(&self, time: u64) -> Result<(), String> {
        let point = Point { time: Some(Moment { time, is_relative: false }), ..Point::default() };
        let (index, last) = self.restore(&point)?;
        let history = &self.world.state().history;
        let count_at = |time| history.partition_point(|(at, _)| *at <= time);
        let mut states = history[count_at(time - 10_000).saturating_sub(1)..count_at(time)].iter();
        let is_restored = |entry: &Entry| last.as_ref().is_none_or(|last| last == entry);
        assert!(states.any(|(_, entry)| entry.index == index && is_restored(entry)), "at {time}");
        Ok(())
    }
}

impl Workers<'_> {
    /// Takes about 15 seconds, in which the shard's entries and any due backup are stored.
    fn catch_up(&mut self) {
        for _ in 0..16 {
            self.world.pass(self.increments.step().unwrap());
            self.backups.step().unwrap();
        }
    }

    fn write(&mut self) {
        self.world.state().write();
        self.catch_up();
    }

    fn idle(&mut self, duration: Duration) {
        self.world.pass(duration);
        self.catch_up();
        self.upkeep.step();
    }

    /// Half of the writes come together, so that their increments are merged.
    fn pass_day(&mut self) {
        for _ in 0..WRITES / 2 {
            self.write();
        }
        for _ in 0..WRITES / 2 {
            self.idle(2 * HOUR);
            self.write();
        }
    }
}

fn bytes_in(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(files) => files.map(|file| bytes_in(&file.unwrap().path())).sum(),
        Err(_) => path.metadata().unwrap().len(),
    }
}

#[test]
fn sixty_days_stay_within_the_formula_and_every_time_of_the_period_restores() {
    const KEEP_DAYS: u64 = 7;
    let (site, mut outages, mut refused) = (Site::new(), Vec::new(), 0);
    let (world, start) = (&site.world, site.world.now());
    for day in 0..60 {
        // Only the first start has the option.
        site.run((day == 0).then_some("7d"), |workers| {
            workers.pass_day();
            let (began, length) = (world.now(), world.state().log.len());
            match day {
                20 => world.state().begin_lineage(restored_lineage(), length - 5),
                40 => world.state().begin_lineage(8, length - 1),
                _ if day % 3 == 0 => world.state().token += 1,
                _ => return,
            }
            workers.catch_up();
            outages.extend([20, 40].contains(&day).then(|| began - 2_000..=world.now()));
        });
        if day == 30 {
            let began = world.now();
            world.pass(3 * HOUR);
            let mut state = world.state();
            state.write();
            state.write();
            let last = state.log.len() as u64;
            (state.snapshot, state.compacted) = (last, last);
            outages.push(began..=state.now + 10_000);
            continue;
        }

        // The formula of docs/archive.md. A new chain's first backup has at most a day of entries here.
        let written = WRITES * LOG_BYTES;
        let backups = (KEEP_DAYS + 2) * (64 << 10) + site.listings().len() as u64 * written;
        let (bytes, limit) =
            (bytes_in(&site.archive.path), (KEEP_DAYS + 1) * written * 9 / 8 + backups);
        assert!(bytes <= limit, "day {day}: {bytes} bytes, and {limit} are allowed");
        site.status().unwrap();

        let now = world.now() - 2_000;
        let oldest = (now - KEEP_DAYS * DAY_MS).max(start + 2_000);
        let changes: Vec<u64> = world.state().history.iter().map(|(time, _)| *time).collect();
        let near_changes = changes.iter().flat_map(|time| [time - 1, time + 1_500]);
        let times = near_changes.filter(|time| (oldest..now).contains(time));
        let in_outages = outages.iter().map(|outage| outage.start().midpoint(*outage.end()));
        let times = times.skip(day).step_by(40).chain(in_outages.filter(|&time| time > oldest));
        for time in times.chain([oldest, now]) {
            if let Err(refusal) = site.check_restore(time) {
                let is_in_outage = outages.iter().any(|outage| outage.contains(&time));
                assert!(is_in_outage && refusal.contains("has a gap"), "day {day}: {refusal}");
                refused += 1;
            }
        }
        // The forced cluster lacks a log, so the choice is the operator's until that chain expires.
        match site.restore(&Point::default()) {
            Ok((last, _)) => {
                assert!(!(40..47).contains(&day) && last == world.state().log.len() as u64);
            }
            Err(refusal) => assert!((40..49).contains(&day) && refusal.contains("--chain")),
        }
    }
    assert!(refused > 0 && site.reasons() == [Reason::Lineage]);
    report::verify(&site.archive).unwrap();
}

#[test]
fn nothing_expires_without_a_retention() {
    let site = Site::new();
    let start = site.world.now();
    site.run(None, |workers| (0..10).for_each(|_| workers.idle(24 * HOUR)));
    site.check_restore(start + 2_000).unwrap();
    assert!(site.status().unwrap().contains("Nothing in the archive expires"));
}

#[test]
fn an_idle_shard_gets_daily_backups_and_its_old_increments_expire() {
    let site = Site::new();
    site.run(Some("2d"), |workers| (0..20 * 4).for_each(|_| workers.idle(6 * HOUR)));
    let listing = site.listings().remove(0);
    let age = |time: u64| site.world.now() - time;
    assert!(age(listing.backups().last().unwrap().time) <= DAY_MS);
    assert!((2 * DAY_MS..=4 * DAY_MS).contains(&age(listing.increments()[0].from)));
    report::verify(&site.archive).unwrap();
}

#[test]
fn a_bad_file_fails_the_status_until_a_new_backup_has_replaced_it() {
    let truncate = |path: &Path| {
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    };
    let delete = |path: &Path| fs::remove_file(path).unwrap();
    for spoil in [&truncate as &dyn Fn(&Path), &delete] {
        for is_backup in [true, false] {
            let site = Site::new();
            site.run(None, |workers| {
                workers.write();
                workers.idle(HOUR);
                workers.write();
                site.status().unwrap();
                let listing = site.listings().remove(0);
                let backup = listing.backups()[0];
                let increment = listing.continuation(&backup).0[0];
                spoil(&listing.chain().file(if is_backup { &backup } else { &increment }));
                assert_eq!(site.status(), Err(3));
                workers.idle(Duration::from_mins(1));
                site.status().unwrap();
                workers.idle(HOUR);
                assert_eq!(site.listings()[0].backups().last().unwrap().number, 2);
            });
        }
    }
}

#[test]
fn every_file_is_read_again_once_a_week() {
    let site = Site::new();
    site.run(None, |workers| workers.write());
    let listing = site.listings().remove(0);
    let (backup, directory) = (listing.backups()[0], &site.archive.path);
    fs::write(listing.chain().file(&backup), "").unwrap();
    let is_found_on = |&day: &u64| {
        let now = backup.time + day * DAY_MS;
        !scrub::check_weekly(directory, now - DAY_MS, now).unwrap().is_empty()
    };
    assert_eq!((0..20).filter(is_found_on).collect::<Vec<_>>(), [7, 14]);
}

#[test]
fn a_quick_restart_of_the_archiver_leaves_no_gap() {
    let site = Site::new();
    // These confirmations of an idle shard are only in memory.
    site.run(None, |workers| workers.catch_up());
    site.world.state().write();
    site.run(None, |_| ());
    assert_eq!(site.listings()[0].spans().len(), 1);
}

#[test]
fn a_failed_request_for_the_first_hash_costs_no_chain() {
    let site = Site::new();
    site.world.state().failing_reads = 1;
    site.run(None, |_| ());
    site.run(None, |workers| workers.write());
    assert_eq!(site.reasons(), [Reason::Start]);
}

#[test]
fn another_shard_is_refused_unless_it_is_said_to_have_moved() {
    let site = Site::new();
    site.run(None, |_| ());
    // A shard that is given a name keeps its lineage.
    site.world.state().fingerprint = Fingerprint(2);
    site.run(None, |_| ());
    site.world.state().begin_lineage(8, 1);
    site.run(None, |_| ());

    site.world.state().fingerprint = Fingerprint(3);
    site.world.state().begin_lineage(9, 1);
    for moved_to in [vec![], vec![Fingerprint(4)]] {
        let context = Context { moved_to, ..site.context(None) };
        let refusal = site.workers(&context).increments.step();
        assert_matches!(refusal, Err(Error::OtherShard(_, Fingerprint(3))));
    }
    assert_eq!(site.reasons().len(), 2);
    let context = Context { moved_to: vec![Fingerprint(3)], ..site.context(None) };
    site.workers(&context).catch_up();
    site.world.state().begin_lineage(10, 1);
    site.run(None, |_| ());
    assert_eq!(site.reasons().len(), 4);
}

#[test]
fn the_retention_of_a_refused_archiver_deletes_nothing() {
    let site = Site::new();
    let start = site.world.now();
    site.run(Some("30d"), |workers| (0..5).for_each(|_| workers.idle(24 * HOUR)));
    site.world.state().fingerprint = Fingerprint(2);
    site.world.state().begin_lineage(8, 1);
    let context = site.context(Some("1h"));
    let mut workers = site.workers(&context);
    workers.upkeep.step();
    assert_matches!(workers.increments.step(), Err(Error::OtherShard(..)));
    site.check_restore(start + 2_000).unwrap();
    assert_eq!(site.archive.retention().unwrap().to_string(), "30d");
}
