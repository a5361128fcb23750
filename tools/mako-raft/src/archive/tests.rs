//! Restores, reports and the upkeep, on archives in which second N has confirmed entry 10 N.

use std::assert_matches;
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use mako_raft::backup::archive::{
    BackupName, Chain, ChainName, ConfirmedCommit, IncrementHeader, IncrementName, IncrementWriter,
    Listing, Reason,
};
use mako_raft::backup::copy;
use mako_raft::ids::{LogIndex, PartitionId};
use mako_raft::types::backup::Holdings;
use mako_raft::types::snapshot::{Manifest, Provenance};

use super::directory::Subject;
use super::error::Error;
use super::records::Retention;
use super::run::tests::emulated;
use super::run::{retention, upkeep};
use super::time::{self, Moment};
use super::{choose, report, Archive, ChainChoice, Point};
use crate::backup::directory_tests::{entry, snapshot};
use crate::backup::restored_lineage;

const HOUR_MS: u64 = 3_600_000;

fn commit(second: u64) -> ConfirmedCommit {
    ConfirmedCommit {
        began: second * 1_000 - 5,
        ended: second * 1_000,
        index: LogIndex(10 * second),
    }
}

struct Files {
    _place: tempfile::TempDir,
    archive: Archive,
}

impl Files {
    fn new() -> Self {
        let (place, subject) =
            (tempfile::tempdir().unwrap(), Subject { name: "a".into(), shards: None });
        Self { archive: Archive::lock(place.path(), subject).unwrap().0, _place: place }
    }

    /// A chain with an increment for each second, and backups at some. Returns their paths.
    fn add_chain(
        &self,
        number: u64,
        seconds: RangeInclusive<u64>,
        backups: &[u64],
    ) -> [Vec<PathBuf>; 2] {
        let name = ChainName { number, reason: Reason::Gap, lineage: 7, id: number as u32 };
        self.add_named_chain(name, seconds, backups)
    }

    fn add_named_chain(
        &self,
        name: ChainName,
        seconds: RangeInclusive<u64>,
        backups: &[u64],
    ) -> [Vec<PathBuf>; 2] {
        let (chain, start) = (Chain::new(&self.archive.path, name), *seconds.start());
        fs::create_dir(chain.path()).unwrap();
        let (mut increments, mut stored, mut backup) = (Vec::new(), Vec::new(), String::new());
        for (number, second) in (1..).zip(seconds) {
            let commits: Vec<_> = (start.max(second - 1)..=second).map(commit).collect();
            let (after, last) = (commits[0].index, commit(second).index);
            let numbers = (number, number);
            let header = IncrementHeader {
                chain: name.id,
                lineage: name.lineage,
                numbers,
                after,
                commits,
                backup: backup.clone(),
            };
            increments.push(chain.file(&IncrementName::of(&header)));
            let file = File::create(increments.last().unwrap()).unwrap();
            let mut writer = IncrementWriter::new(file, &header).unwrap();
            writer.entries(&Vec::from_iter((after.0 + 1..=last.0).map(entry))).unwrap();
            writer.finish(second).unwrap();
            if backups.contains(&second) {
                let (first, number) = (LogIndex(last.0 - 5), stored.len() as u64 + 1);
                backup = BackupName { number, first, last, time: second * 1_000, chain: name.id }
                    .to_string();
                stored.push(chain.file(&backup));
                let snapshot = Some(Manifest {
                    lineage: name.lineage,
                    ..snapshot(first.0, Provenance::Clean)
                });
                let partitions = vec![PartitionId(0)];
                let holdings = Holdings {
                    lineage: name.lineage,
                    partitions,
                    entries_after: first,
                    commit: last,
                    snapshot,
                };
                let file = File::create(stored.last().unwrap()).unwrap();
                let log = (first.0 + 1..=last.0).map(entry).collect();
                let mut files =
                    emulated::Files { holdings, log, database: Some("database".into()) };
                copy(&mut files, last, file).unwrap();
            }
        }
        [increments, stored]
    }

    /// The last entry of the restored shard.
    fn restore(&self, point: &Point) -> Result<u64, String> {
        let (mut replay, _) =
            choose(&self.archive, point, None).map_err(|it| it.text().to_owned())?;
        while replay.next_item()?.is_some() {}
        Ok(replay.summary().last.0)
    }

    fn at(&self, time: u64) -> Result<u64, String> {
        self.restore(&Point { time: Some(Moment { time, is_relative: false }), ..Point::default() })
    }

    fn verify(&self) -> Result<String, String> {
        report::verify(&self.archive).map_err(|it| it.text().to_owned())
    }

    fn expire(&self, now: u64, keep_ms: u64) -> Result<(), Error> {
        let retention = Retention::Period(Duration::from_millis(keep_ms));
        retention::expire(&self.archive.path, now, retention, &|_| ())
    }

    fn merge(&self, delay_ms: u64) -> Result<(), Error> {
        upkeep::merge_increments(&self.archive.path, time::now() + delay_ms)
    }

    fn listings(&self) -> Vec<Listing> {
        self.archive.list().unwrap().remove(0)
    }
}

#[track_caller]
fn assert_nearest(refusal: Result<u64, String>, earlier: Option<u64>, later: Option<u64>) {
    let text = refusal.unwrap_err();
    for (word, second) in [("earlier", earlier), ("later", later)] {
        let found = text
            .lines()
            .find_map(|it| it.strip_prefix(&format!("The nearest {word} time is --time ")));
        assert_eq!(
            found.map(|it| Moment::parse(it).unwrap().time),
            second.map(|it| it * 1_000),
            "{text}"
        );
    }
}

#[test]
fn a_restore_stops_at_the_last_confirmation_and_never_in_a_gap() {
    let files = Files::new();
    files.add_chain(1, 10..=20, &[12]);
    files.add_chain(2, 40..=50, &[40]);
    assert_eq!(
        [12_000, 14_999, 15_000, 20_000].map(|it| files.at(it).unwrap()),
        [120, 140, 150, 200]
    );
    assert_nearest(files.at(11_999), None, Some(12));
    assert_nearest(files.at(20_001), Some(20), Some(40));
    assert_nearest(files.at(50_001), Some(50), None);
    for (time, words) in [(11_999, "begins after"), (20_001, "has a gap"), (50_001, "ends before")]
    {
        let refusal = files.at(time).unwrap_err();
        assert!(refusal.contains(&format!("The archive {words} ")), "{refusal}");
    }
    assert_eq!(files.restore(&Point::default()), Ok(500));

    let through = |entry| files.restore(&Point { entry: Some(entry), ..Point::default() });
    assert_eq!([115, 117, 143].map(|it| through(it).unwrap()), [115, 117, 143]);
    assert!(through(114).unwrap_err().contains("Chain 1 has the entries 115 to 200"));
}

#[test]
fn a_time_that_the_clock_has_shown_twice_needs_a_chain() {
    let files = Files::new();
    files.add_chain(1, 10..=30, &[10]);
    files.add_chain(2, 15..=20, &[15]);
    assert!(files.at(17_000).unwrap_err().contains("--chain"));
    let time = Some(Moment { time: 17_000, is_relative: false });
    assert_eq!(
        files.restore(&Point { time, chain: vec![ChainChoice::Number(1)], entry: None }),
        Ok(170)
    );
    assert_eq!(files.at(25_000), Ok(250));
    // The older chain has later entries.
    assert!(files.restore(&Point::default()).unwrap_err().contains("several histories"));
}

#[test]
fn a_restore_does_not_choose_between_histories() {
    use Reason::{Adoption, Contradiction, Damage, Gap, Lineage, Start};
    /// With its number and lineage.
    type Later = (u64, Reason, u64);
    let restored = restored_lineage();
    // The chains after one of lineage 7, and the last chains of the histories.
    let cases: [(&[Later], &[u32]); 10] = [
        (&[(2, Gap, 7), (3, Adoption, 7), (4, Damage, 7)], &[]),
        (&[(2, Lineage, restored), (3, Gap, restored)], &[]),
        (&[(2, Lineage, 8), (3, Lineage, restored)], &[]),
        (&[(2, Lineage, 8)], &[1, 2]),
        (&[(2, Damage, 8)], &[1, 2]),
        (&[(2, Contradiction, 7)], &[1, 2]),
        (&[(2, Gap, 7), (3, Lineage, 8), (4, Gap, 8)], &[2, 4]),
        (&[(2, Lineage, restored), (3, Contradiction, restored)], &[2, 3]),
        (&[(1, Start, 7)], &[1, 2]),
        (&[(1, Start, restored)], &[1, 2]),
    ];
    for (later, candidates) in cases {
        let (files, mut names) = (Files::new(), Vec::new());
        for (id, &(number, reason, lineage)) in (1..).zip([(1, Start, 7)].iter().chain(later)) {
            let (name, start) = (ChainName { number, reason, lineage, id }, 10 * u64::from(id));
            files.add_named_chain(name, start..=start + 2, &[start]);
            names.push(name);
        }
        let (outcome, newest) = (files.restore(&Point::default()), names.len() as u64 * 100 + 20);
        let refusal = outcome.clone().err().unwrap_or_default();
        let listed = names.iter().filter(|name| refusal.contains(&name.to_string()));
        assert_eq!(listed.map(|name| name.id).collect::<Vec<_>>(), candidates, "{later:?}");
        assert_eq!(outcome.ok(), candidates.is_empty().then_some(newest));

        // A time that only one chain has needs no choice.
        assert_eq!(files.at(11_000), Ok(110));
        let chain = vec![format!("/archive/{}/", names[names.len() - 1]).parse().unwrap()];
        let (_, note) = choose(&files.archive, &Point { chain, ..Point::default() }, None).unwrap();
        assert_eq!(note.contains("It may lack logs"), !candidates.is_empty(), "{note}");
    }
}

#[test]
fn a_number_that_two_archivers_have_used_chooses_no_chain() {
    let files = Files::new();
    for id in [1, 2] {
        let name = ChainName { number: 1, reason: Reason::Start, lineage: 7, id };
        files.add_named_chain(name, 10..=12, &[10]);
    }
    let refusal = files.restore(&Point { chain: vec![ChainChoice::Number(1)], ..Point::default() });
    assert!(refusal.unwrap_err().contains("Several chains have that number"));
}

#[test]
fn a_bad_file_is_named_and_spoils_only_the_times_that_need_it() {
    let other = Files::new();
    let [foreign, _] = other.add_chain(2, 10..=20, &[]);
    type Spoil<'a> = &'a dyn Fn(Vec<u8>) -> Option<Vec<u8>>;
    let ways: [(Spoil, &str); 4] = [
        (&|_| None, "increment 6 is missing"),
        (&|bytes| Some(bytes[..bytes.len() - 30].to_vec()), "truncated"),
        (&|bytes| Some([&bytes[..200], &[0xff], &bytes[201..]].concat()), "checksum"),
        (&|_| fs::read(&foreign[5]).ok(), "another archive"),
    ];
    for (spoil, cause) in ways {
        let files = Files::new();
        let [increments, _] = files.add_chain(1, 10..=20, &[10, 18]);
        files.verify().unwrap();
        match spoil(fs::read(&increments[5]).unwrap()) {
            Some(bytes) => fs::write(&increments[5], bytes).unwrap(),
            None => fs::remove_file(&increments[5]).unwrap(),
        }
        let problems = files.verify().unwrap_err();
        let is_named =
            problems.contains(increments[5].to_str().unwrap()) || !increments[5].exists();
        assert!(
            problems.contains(cause) && is_named && problems.lines().count() == 1,
            "{problems}"
        );
        assert_eq!((files.at(14_000), files.at(19_000)), (Ok(140), Ok(190)), "{cause}");
        assert_nearest(files.at(16_000), Some(14), Some(18));
    }
}

#[test]
fn a_lost_backup_is_named_and_an_older_one_takes_its_place() {
    for (lost, is_damaged) in [(0, false), (1, false), (2, false), (2, true)] {
        let files = Files::new();
        let [_, backups] = files.add_chain(1, 10..=20, &[10, 14, 18]);
        fs::remove_file(&backups[lost]).unwrap();
        if is_damaged {
            fs::write(&backups[lost], "mako-raft backup 1\n").unwrap();
        }
        let problems = files.verify().unwrap_err();
        assert!(
            problems.contains(&format!("/00000{}_", lost + 1)) || problems.contains("backup 2 is")
        );
        assert_eq!((files.at(15_000), files.at(19_000)), (Ok(150), Ok(190)));
    }
}

#[test]
fn other_files_are_named_and_a_lost_marker_prevents_no_restore() {
    let mut files = Files::new();
    let [increments, _] = files.add_chain(1, 10..=12, &[10]);
    fs::write(increments[0].with_file_name("notes\x1b.txt"), "").unwrap();
    let text = files.verify().unwrap();
    assert!(text.contains(".txt does not belong") && !text.contains('\x1b'), "{text}");
    let stray = increments[1].to_str().unwrap().replace("00000001.increment", "00000002.increment");
    fs::write(&stray, "").unwrap();
    assert!(files.verify().unwrap_err().contains(&stray));

    let marker = files.archive.path.join("archive.json");
    fs::write(&marker, r#"{"format": 2}"#).unwrap();
    assert_matches!(Archive::open(&files.archive.path).err(), Some(Error::LaterFormat(_, 2)));
    fs::remove_file(marker).unwrap();
    files.archive = Archive::open(&files.archive.path).unwrap();
    assert_eq!(files.at(12_000), Ok(120));
}

#[test]
fn small_increments_are_merged_and_deleted_an_hour_later() {
    let files = Files::new();
    files.add_chain(1, 10..=629, &[10]);
    let count_after_upkeep = |delay| {
        files.merge(delay).unwrap();
        files.verify().unwrap();
        assert_eq!(
            [10_000, 309_500, 310_000, 629_000].map(|it| files.at(it).unwrap()),
            [100, 3_090, 3_100, 6_290]
        );
        files.listings()[0].increments().len()
    };
    assert_eq!([0, HOUR_MS - 60_000, HOUR_MS + 1_000].map(count_after_upkeep), [622, 622, 22]);
}

#[test]
fn a_damaged_merge_does_not_replace_its_increments() {
    let files = Files::new();
    files.add_chain(1, 10..=320, &[10]);
    let tidy = |delay| files.merge(delay);
    tidy(0).unwrap();
    let listing = files.listings().remove(0);
    fs::write(listing.chain().file(&listing.increments()[0]), "").unwrap();
    assert_eq!(files.at(200_000), Ok(2_000));
    assert!(tidy(2 * HOUR_MS).is_err() && tidy(0).is_ok() && files.verify().is_ok());
}

#[test]
fn the_retention_keeps_every_time_in_its_period_and_the_last_backup() {
    let files = Files::new();
    files.add_chain(1, 10..=15, &[10]);
    files.add_chain(2, 20..=28, &[20, 23, 26]);
    for (keep, oldest) in [(19, 10), (9, 10), (6, 20), (3, 23), (1, 26)] {
        files.expire(28_000, keep * 1_000).unwrap();
        files.verify().unwrap();
        assert_nearest(files.at(1), None, Some(oldest));
        assert_eq!(files.at(28_000), Ok(280));
    }
    assert_eq!(files.listings()[0].increments().len(), 3);
}

#[test]
fn the_retention_deletes_nothing_in_favour_of_a_damaged_backup() {
    let files = Files::new();
    let [_, backups] = files.add_chain(1, 10..=18, &[10, 15]);
    fs::write(&backups[1], "").unwrap();
    assert!(files.expire(18_000, 1_000).is_err());
    assert_eq!((files.at(11_000), files.at(18_000)), (Ok(110), Ok(180)));
}

#[test]
fn a_clock_that_jumps_neither_empties_the_archive_nor_stops_its_retention() {
    const DAY: u64 = 86_400;
    let files = Files::new();
    let chains_at = |second: u64, days: u64| {
        files.expire(second * 1_000, days * DAY * 1_000).unwrap();
        files.listings().iter().map(|it| it.chain().name().number).collect::<Vec<_>>()
    };
    let add = |number, day| files.add_chain(number, day * DAY..=day * DAY + 1, &[day * DAY]);
    for (number, day) in [(1, 10), (2, 11), (3, 12), (4, 400)] {
        add(number, day);
    }
    assert_eq!(chains_at(400 * DAY + 1, 3), [1, 2, 3, 4]);
    for (number, day) in [(5, 13), (6, 14), (7, 15), (8, 16)] {
        add(number, day);
    }
    assert_eq!(chains_at(16 * DAY + 1, 3), [5, 6, 7, 8]);
    add(9, 2);
    assert_eq!(chains_at(16 * DAY + 2, 1), [8, 9]);
}

#[test]
fn a_copy_without_its_last_increments_or_a_whole_chain_is_not_called_intact() {
    let files = Files::new();
    files.add_chain(1, 10..=12, &[10]);
    let [increments, _] = files.add_chain(3, 20..=22, &[22]);
    increments.iter().for_each(|it| fs::remove_file(it).unwrap());
    let problems = files.verify().unwrap_err();
    assert!(problems.contains("the chain before") && problems.contains("from 1 on"), "{problems}");
    assert_nearest(files.restore(&Point::default()), Some(12), None);
}

#[test]
fn an_interrupted_deletion_raises_no_alarm_and_loses_nothing() {
    let files = Files::new();
    let [increments, backups] = files.add_chain(1, 10..=320, &[10, 15]);
    fs::write(backups[0].with_file_name(Listing::EXPIRING), "").unwrap();
    [&backups[0], &increments[2]].into_iter().for_each(|it| fs::remove_file(it).unwrap());
    files.verify().unwrap();
    files.expire(320_000, 1_000).unwrap();
    files.merge(0).unwrap();
    assert!(!increments[0].exists() && files.verify().is_ok());

    // The merged file cannot be read for a while, after some of its increments have been deleted.
    let listing = files.listings().remove(0);
    let merged = listing.chain().file(&listing.increments()[0]);
    let bytes = fs::read(&merged).unwrap();
    fs::remove_file(&increments[100]).and_then(|()| fs::write(&merged, "")).unwrap();
    assert!(files.merge(2 * HOUR_MS).is_err());
    assert!(merged.exists() && fs::write(&merged, bytes).is_ok() && files.verify().is_ok());
}

#[test]
fn the_status_and_the_metrics_follow_what_can_be_restored() {
    let (files, now) = (Files::new(), time::now() / 1_000);
    let status = || report::status(&files.archive, Duration::from_mins(3), time::now());
    assert_eq!(status().unwrap_err().status(), 3);
    files.add_chain(1, now - 600..=now - 599, &[now - 600]);
    files.add_chain(2, now - 9..=now - 8, &[]);
    assert!(status().unwrap_err().text().contains("fallen behind"));
    files.add_chain(3, now - 2..=now - 1, &[now - 2]);
    assert!(status().unwrap().contains("Gaps in the last day: 1"));
    let metrics = report::metrics(&files.archive, time::now()).unwrap();
    assert!(
        metrics.contains(&format!("_seconds{{archive=\"a\",shard_number=\"0\"}} {}\n", now - 1))
    );
    let alerts = include_str!("../../../prometheus/alerts.yml");
    let words = alerts.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let names: Vec<_> = words.filter(|it| it.starts_with("mako_raft_archive_")).collect();
    assert!(!names.is_empty() && names.iter().all(|it| metrics.contains(&format!("\n{it}{{"))));
}
