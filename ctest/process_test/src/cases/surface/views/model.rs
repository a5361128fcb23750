//! Compares the recorded views with the durable writes. `ctest/mako_history/views.cc` has the format.

use std::collections::{BTreeMap, HashMap};

struct Commit<'a> {
    id: &'a str,
    previous: &'a str,
    timestamp: u64,
    /// Each is `SHARD/KEY=LENGTH`.
    writes: Vec<&'a str>,
}

struct View<'a> {
    shard: &'a str,
    /// It is 0 for a stale view.
    opened_at: u64,
    timestamp: u64,
    rows: BTreeMap<&'a str, String>,
}

#[derive(Default)]
struct Records<'a> {
    commits: HashMap<&'a str, Commit<'a>>,
    acknowledged_at: HashMap<&'a str, u64>,
    views: Vec<View<'a>>,
    last_ids: Vec<&'a str>,
}

impl<'a> Records<'a> {
    fn parse(text: &'a str) -> Self {
        let number = |word: &str| word.parse().unwrap();
        let mut records = Self::default();
        for line in text.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["commit", id, previous, timestamp, ref writes @ ..] => {
                    let (timestamp, writes) = (number(timestamp), writes.to_vec());
                    records.commits.insert(id, Commit { id, previous, timestamp, writes });
                }
                ["durable", id, time] => _ = records.acknowledged_at.insert(id, number(time)),
                ["view", shard, time, timestamp, ref rows @ ..] => {
                    let rows = rows.iter().map(|row| row.split_once('=').unwrap());
                    let rows = rows.map(|(key, value)| (key, value.to_owned())).collect();
                    let (opened_at, timestamp) = (number(time), number(timestamp));
                    records.views.push(View { shard, opened_at, timestamp, rows });
                }
                ["last", id] => records.last_ids.push(id),
                _ => panic!("the record {line:?} is malformed"),
            }
        }
        records
    }

    /// The transactions that have survived, in the order of their timestamps.
    fn durable(&self) -> Vec<&Commit<'a>> {
        let chain = |last: &&'a str| {
            std::iter::successors(self.commits.get(last), |it| self.commits.get(it.previous))
        };
        let mut durable: Vec<_> = self.last_ids.iter().flat_map(chain).collect();
        durable.sort_by_key(|commit| commit.timestamp);
        durable
    }
}

/// Panics at the first wrong view. Returns the numbers of views and of durable transactions.
pub fn check(text: &str, shards: usize) -> (usize, usize) {
    let records = Records::parse(text);
    let durable = records.durable();
    let kept = durable.iter().filter(|commit| records.acknowledged_at.contains_key(commit.id));
    assert_eq!(kept.count(), records.acknowledged_at.len(), "an acknowledged transaction is lost");
    for shard in 0..shards {
        check_shard(&records, &durable, &shard.to_string());
    }
    (records.views.len(), durable.len())
}

fn check_shard(records: &Records, durable: &[&Commit], shard: &str) {
    let prefix = format!("{shard}/");
    let is_here = |commit: &&&Commit| commit.writes.iter().any(|it| it.starts_with(&prefix));
    let commits: Vec<_> = durable.iter().filter(is_here).collect();
    // For each commit, the first acknowledgement of that one or of any later one.
    let mut first_acknowledged = vec![u64::MAX; commits.len() + 1];
    for (i, commit) in commits.iter().enumerate().rev() {
        let time = records.acknowledged_at.get(commit.id).copied().unwrap_or(u64::MAX);
        first_acknowledged[i] = time.min(first_acknowledged[i + 1]);
    }

    let mut views: Vec<_> = records.views.iter().filter(|view| view.shard == shard).collect();
    views.sort_by_key(|view| view.timestamp);
    let (mut model, mut applied) = (BTreeMap::new(), 0);
    for view in views {
        while let Some(commit) = commits.get(applied).filter(|it| it.timestamp <= view.timestamp) {
            for write in commit.writes.iter().filter_map(|write| write.strip_prefix(&prefix)) {
                match write.split_once('=').unwrap() {
                    (key, "0") => model.remove(key),
                    (key, length) => model.insert(key, format!("{}:{length}", commit.id)),
                };
            }
            applied += 1;
        }
        let timestamp = view.timestamp;
        for key in view.rows.keys().chain(model.keys()) {
            assert_eq!(view.rows.get(key), model.get(key), "{shard}/{key} at {timestamp}");
        }
        assert!(
            first_acknowledged[applied] > view.opened_at,
            "the view at {timestamp} lacks a transaction that was acknowledged before it opened"
        );
    }
}
