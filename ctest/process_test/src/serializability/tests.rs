//! A small history for each anomaly, and similar ones that are correct.

use crate::AnomalyKind::{self, *};
use crate::Operation::{Append, Delete, Get, Scan};
use crate::{check, Key, Operation, Outcome, Purpose, Seen, Transaction, TransactionId};

const X: Key = Key { shard: 0, group: 0, slot: 0 };
const Y: Key = Key { shard: 1, group: 0, slot: 0 };
const JOURNAL: Key = Key { shard: 0, group: 0, slot: 21 };
const DIGEST: u16 = 7;
const NONE: Seen = absent(0);

const fn absent(phase: u32) -> Seen {
    Seen::Absent { phase }
}

fn id(attempt: u32) -> TransactionId {
    TransactionId { recorder: 0, attempt }
}

fn list(writer: u32) -> Seen {
    Seen::List { writer: id(writer), digest: DIGEST }
}

fn get(key: Key, seen: Seen) -> Vec<Operation> {
    vec![Get(key, seen)]
}

fn scan(key: Key, seen: Seen) -> Vec<Operation> {
    vec![Scan(key, seen)]
}

fn append(key: Key, seen: Seen) -> Vec<Operation> {
    vec![Get(key, seen), Append(key, DIGEST)]
}

fn delete(key: Key, seen: Seen) -> Vec<Operation> {
    vec![Get(key, seen), Delete(key)]
}

/// Its transactions are numbered from 1. They are durable and concurrent unless it says otherwise.
#[derive(Default)]
struct Story(Vec<Transaction>);

impl Story {
    fn and(mut self, steps: &[Vec<Operation>]) -> Self {
        self.0.push(Transaction {
            id: id(self.0.len() as u32 + 1),
            invoked_ns: 0,
            outcome: Outcome::Durable { completed_ns: u64::MAX - 1 },
            purpose: Purpose::Ordinary,
            operations: steps.concat().into(),
        });
        self
    }

    fn change_last(mut self, change: impl FnOnce(&mut Transaction)) -> Self {
        change(self.0.last_mut().unwrap());
        self
    }

    fn during(self, invoked_ns: u64, completed_ns: u64) -> Self {
        self.ends(Outcome::Durable { completed_ns }).change_last(|it| it.invoked_ns = invoked_ns)
    }

    fn ends(self, outcome: Outcome) -> Self {
        self.change_last(|it| it.outcome = outcome)
    }

    fn throws(self) -> Self {
        self.change_last(|it| it.purpose = Purpose::Throws)
    }

    fn finally(self, rows: &[(Key, Seen)]) -> Self {
        let steps: Vec<_> = rows.iter().map(|&(key, seen)| scan(key, seen)).collect();
        let story = self.and(&steps).during(u64::MAX, u64::MAX);
        story.change_last(|it| it.purpose = Purpose::FinalRead)
    }

    #[track_caller]
    fn passes(self) -> crate::Coverage {
        check(self.0).unwrap_or_else(|anomaly| panic!("{anomaly}"))
    }

    /// Returns the witness.
    #[track_caller]
    fn has(self, kind: AnomalyKind) -> String {
        let anomaly = check(self.0).expect_err("the history has an anomaly");
        assert_eq!(anomaly.kind, kind, "{anomaly}");
        anomaly.to_string()
    }

    /// The kinds of its edges are sorted.
    #[track_caller]
    fn has_cycle(self, expected: &[&str]) {
        let witness = self.has(Cycle);
        let edges = witness.lines().filter(|line| line.contains(" -> "));
        let mut kinds: Vec<_> =
            edges.map(|it| it.split([':', ',']).nth(1).unwrap().trim()).collect();
        kinds.sort_unstable();
        assert_eq!(kinds, expected, "{witness}");
    }
}

fn story(steps: &[Vec<Operation>]) -> Story {
    Story::default().and(steps)
}

/// T1 creates X in phase 0, T2 deletes it in phase 1, and T3 creates it again in phase 2.
fn two_lives() -> Story {
    let story = story(&[append(X, NONE)]).during(10, 11);
    story.and(&[delete(X, list(1))]).during(20, 21).and(&[append(X, absent(2))]).during(30, 31)
}

#[test]
fn each_version_of_a_recreated_row_can_be_read_in_its_time() {
    let reads = [(5, NONE), (15, list(1)), (25, absent(1)), (25, absent(2)), (35, list(3))];
    let mut story = two_lives();
    for (time, seen) in reads {
        story = story.and(&[scan(X, seen)]).during(time, time + 1);
    }
    assert_eq!(story.finally(&[(X, list(3))]).passes().recreations, 1);
}

#[test]
fn a_scan_misses_a_recreated_row() {
    let story = two_lives().and(&[scan(X, absent(2))]).during(40, 41);
    story.finally(&[(X, list(3))]).has_cycle(&["predicate rw", "real time"]);
}

#[test]
fn a_scan_sees_a_later_deletion() {
    let story = two_lives().and(&[scan(X, absent(1))]).during(15, 16);
    story.finally(&[(X, list(3))]).has_cycle(&["predicate wr", "real time"]);
}

#[test]
fn a_deleted_row_is_resurrected() {
    let story = two_lives().and(&[scan(X, list(1))]).during(25, 26);
    story.finally(&[(X, list(3))]).has_cycle(&["real time", "rw"]);
    two_lives().finally(&[(X, list(1))]).has(LostWrite);
    two_lives().and(&[append(X, list(1))]).finally(&[(X, list(4))]).has(LostUpdate);
}

#[test]
fn two_scans_miss_each_others_insert() {
    let story = story(&[scan(X, NONE), append(Y, NONE)]).and(&[scan(Y, NONE), append(X, NONE)]);
    story.finally(&[(X, list(2)), (Y, list(1))]).has_cycle(&["predicate rw", "predicate rw"]);
}

#[test]
fn write_skew() {
    story(&[append(X, NONE), append(Y, NONE)])
        .and(&[get(X, list(1)), append(Y, list(1))])
        .and(&[get(Y, list(1)), append(X, list(1))])
        .finally(&[(X, list(3)), (Y, list(2))])
        .has_cycle(&["rw", "rw"]);
}

#[test]
fn two_shards_order_two_writers_differently() {
    story(&[append(X, NONE), append(Y, list(2))])
        .and(&[append(X, list(1)), append(Y, NONE)])
        .finally(&[(X, list(2)), (Y, list(1))])
        .has_cycle(&["ww", "ww"]);
}

#[test]
fn a_reader_sees_half_of_a_transaction() {
    story(&[append(X, NONE), append(Y, NONE)])
        .and(&[get(X, list(1)), get(Y, NONE)])
        .finally(&[(X, list(1)), (Y, list(1))])
        .has_cycle(&["rw", "wr"]);
}

#[test]
fn a_read_may_be_stale_only_until_the_write_has_completed() {
    let read_at = |time| {
        let story = story(&[append(X, NONE)]).during(10, 20).and(&[get(Y, NONE)]).during(0, 21);
        story.and(&[get(X, NONE)]).during(time, 30).finally(&[(X, list(1))])
    };
    read_at(20).passes();
    read_at(21).has_cycle(&["real time", "rw"]);
    read_at(22).has_cycle(&["real time", "rw"]);
}

#[test]
fn two_transactions_replace_one_version() {
    story(&[append(X, NONE)]).and(&[append(X, NONE)]).has(LostUpdate);
    story(&[append(X, NONE)]).and(&[append(X, list(1))]).and(&[delete(X, list(1))]).has(LostUpdate);
}

#[test]
fn a_durable_write_is_lost() {
    story(&[append(X, NONE)]).finally(&[(X, NONE)]).has(LostWrite);
    story(&[append(X, NONE)]).and(&[append(X, list(1))]).finally(&[(X, list(1))]).has(LostWrite);
}

#[test]
fn a_row_vanishes() {
    story(&[append(X, NONE)]).finally(&[(X, absent(1))]).has(MissingRow);
    story(&[append(X, NONE)]).and(&[append(X, absent(2))]).finally(&[(X, list(2))]).has(MissingRow);
}

#[test]
fn an_unknown_transaction_survives_whole_or_not_at_all() {
    let ends_with = |x, y| {
        let story = story(&[append(X, NONE), append(Y, NONE)]).ends(Outcome::Unknown);
        story.finally(&[(X, x), (Y, y)])
    };
    assert_eq!(ends_with(list(1), list(1)).passes().unknown_committed, 1);
    assert_eq!(ends_with(NONE, NONE).passes().unknown_committed, 0);
    ends_with(list(1), NONE).has(LostWrite);
}

#[test]
fn an_unknown_deletion_is_found_through_the_journal() {
    let ends_with = |x, journal| {
        story(&[append(X, NONE)])
            .and(&[delete(X, list(1)), append(JOURNAL, NONE)])
            .ends(Outcome::Unknown)
            .and(&[append(JOURNAL, list(2))])
            .ends(Outcome::Unknown)
            .finally(&[(X, x), (JOURNAL, journal)])
    };
    assert_eq!(ends_with(absent(1), list(3)).passes().unknown_committed, 2);
    ends_with(list(1), NONE).passes();
    ends_with(absent(1), NONE).has(MissingRow);
    ends_with(list(1), list(3)).has(LostWrite);
}

#[test]
fn a_dropped_transaction_may_be_visible_only_to_others_that_do_not_commit() {
    let dropped = || story(&[append(X, NONE)]).ends(Outcome::Dropped);
    let read_by = |outcome| dropped().and(&[get(X, list(1)), append(Y, NONE)]).ends(outcome);
    read_by(Outcome::Dropped).finally(&[(X, NONE), (Y, NONE)]).passes();
    read_by(Outcome::Unknown).finally(&[(X, NONE), (Y, NONE)]).passes();
    read_by(Outcome::Unknown).finally(&[(X, NONE), (Y, list(2))]).has(DroppedRead);
    dropped().and(&[get(X, list(1))]).has(DroppedRead);
}

#[test]
fn a_dropped_deletion_is_not_undone() {
    let story = story(&[append(X, NONE)]).and(&[delete(X, list(1))]).ends(Outcome::Dropped);
    story.finally(&[(X, absent(1))]).has(MissingRow);
}

#[test]
fn a_transaction_that_throws_has_reads_but_no_writes() {
    story(&[append(X, NONE), get(X, list(1))]).throws().finally(&[(X, NONE)]).passes();
    story(&[append(X, NONE)]).throws().finally(&[(X, list(1))]).has(AbortedRead);
    let story = two_lives().and(&[append(X, list(1))]).throws().during(40, 41);
    story.finally(&[(X, list(3))]).has_cycle(&["real time", "rw"]);
}

#[test]
fn a_value_has_no_committed_source() {
    story(&[get(X, list(9))]).has(AbortedRead);
    story(&[append(Y, NONE)]).and(&[get(X, list(1))]).has(WrongValue);
    let overwritten = [append(X, NONE), vec![Append(X, DIGEST + 1)]];
    story(&overwritten).and(&[get(X, list(1))]).has(WrongValue);
}

#[test]
fn a_transaction_contradicts_itself() {
    story(&[append(X, NONE), scan(X, NONE)]).has(Internal);
    story(&[append(X, list(1))]).has(Internal);
    story(&[append(X, NONE)]).and(&[delete(X, list(1)), scan(X, list(1))]).has(Internal);
    story(&[append(X, NONE)]).and(&[scan(X, NONE), get(X, list(1))]).has(Internal);
    story(&[vec![Operation::MalformedScan(X)]]).has(MalformedScan);
}

#[test]
fn the_final_read_must_cover_every_written_key() {
    story(&[append(X, NONE), append(Y, NONE)]).finally(&[(X, list(1))]).has(UnreadKey);
}

#[test]
fn a_trivial_history_falls_short() {
    assert_eq!(Story::default().passes().shortfalls(1).len(), 7);
    let shortfalls = two_lives().finally(&[(X, list(3))]).passes().shortfalls(1);
    assert_eq!(shortfalls, ["writing across shards", "scanning", "read-only", "throwing"]);
}

#[test]
fn a_long_history_has_a_short_witness() {
    const LENGTH: u32 = 100_000;
    let mut story = story(&[append(X, NONE)]).during(2, 3);
    for number in 2..=LENGTH {
        let time = u64::from(number) * 2;
        story = story.and(&[append(X, list(number - 1))]).during(time, time + 1);
    }
    let story = story.and(&[get(X, list(1))]).during(1_000_000, 1_000_001);
    story.finally(&[(X, list(LENGTH))]).has_cycle(&["real time", "rw"]);
}
