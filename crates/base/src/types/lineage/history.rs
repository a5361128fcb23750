//! What tells two histories of one lineage apart.
//!
//! A majority that returns from old copies of its directories reuses indexes, and even terms. Two
//! histories can differ only in where a term ends, or only in who led it, so replicas compare both.
//! A table has only committed terms, so any disagreement proves that committed entries were lost.
//! It may lack some, so it says explicitly which terms have no committed entry.

use std::fmt;
use std::str::FromStr;

use bytes::{BufMut as _, BytesMut};

use crate::types::checksum::crc32c;
use crate::types::ids::{LogIndex, Term};
use crate::types::reader::{Malformed, Reader};

/// A standing with this many terms still fits into one packet.
pub const TERMS_MAX: usize = 40;
const TERM_BYTES: usize = 8 + 8 + 4;

/// The beginning of a term in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermStart {
    /// The term.
    pub term: Term,
    /// Its first entry.
    pub first: LogIndex,
    /// The [tag](crate::ids::RunId::tag) of its leader's incarnation, or 0 if that is not known.
    pub leader: u32,
    /// At least this many terms directly before it have no committed entry.
    pub skipped: u8,
}

impl TermStart {
    /// A term of which it is not known yet whether it follows skipped ones.
    pub fn new(term: Term, first: LogIndex, leader: u32) -> Self {
        Self { term, first, leader, skipped: 0 }
    }

    /// The entry that differs if another history has an entry of `term` at `index`.
    pub fn contradiction(&self, (term, index): (Term, LogIndex)) -> Option<LogIndex> {
        let is_skipped = term < self.term && self.term.0 - term.0 <= self.skipped.into();
        let is_misplaced = (index < self.first) != (term < self.term);
        (is_skipped || is_misplaced).then(|| index.min(self.first))
    }
}

/// The latest terms of a committed log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermTable {
    /// In ascending order. Some may be missing, for example those that an earlier release has seen.
    pub terms: Vec<TermStart>,
    /// The last entry that is known to be committed.
    pub commit: (Term, LogIndex),
}

impl TermTable {
    /// The first entry at which the two histories are known to differ.
    pub fn contradiction(&self, other: &Self) -> Option<LogIndex> {
        [(self, other), (other, self)].into_iter().filter_map(|(a, b)| a.excludes(b)).min()
    }

    fn excludes(&self, other: &Self) -> Option<LogIndex> {
        let entries = other.terms.iter().map(|it| (it.term, it.first)).chain([other.commit]);
        let misplaced = entries.filter_map(|entry| self.excludes_entry(entry));
        let has_other_leader = |ours: &&TermStart| {
            let differs = |theirs: &TermStart| ![0, ours.leader].contains(&theirs.leader);
            ours.leader != 0 && other.terms.iter().any(|it| it.term == ours.term && differs(it))
        };
        misplaced.chain(self.terms.iter().find(has_other_leader).map(|it| it.first)).min()
    }

    /// The entry that differs if another history has an entry of `term` at `index`.
    pub fn excludes_entry(&self, (term, index): (Term, LogIndex)) -> Option<LogIndex> {
        let (last_term, last) = self.commit;
        let is_misplaced = index <= last && term > last_term || index >= last && term < last_term;
        let by_terms = self.terms.iter().filter_map(|it| it.contradiction((term, index)));
        by_terms.chain(is_misplaced.then(|| index.min(last))).min()
    }

    /// Whether any term is known to follow skipped ones.
    pub fn has_skipped_terms(&self) -> bool {
        self.terms.iter().any(|it| it.skipped > 0)
    }

    /// Release 0.5.0 cannot read these, so they are not part of [`Self::encode`].
    pub(in crate::types) fn encode_skipped(&self, out: &mut BytesMut) {
        out.extend(self.terms.iter().map(|it| it.skipped));
    }

    pub(in crate::types) fn decode_skipped(&mut self, rest: &mut Reader) -> Result<(), Malformed> {
        self.terms.iter_mut().try_for_each(|it| rest.u8().map(|skipped| it.skipped = skipped))
    }

    pub(in crate::types) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.commit.0 .0);
        out.put_u64_le(self.commit.1 .0);
        out.put_u32_le(self.terms.len() as u32);
        for start in &self.terms {
            out.put_u64_le(start.term.0);
            out.put_u64_le(start.first.0);
            out.put_u32_le(start.leader);
        }
    }

    pub(in crate::types) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let commit = (Term(rest.u64()?), LogIndex(rest.u64()?));
        let terms = rest.list(TERM_BYTES, |it| {
            Ok(TermStart::new(Term(it.u64()?), LogIndex(it.u64()?), it.u32()?))
        })?;
        is_table(&terms).then_some(Self { terms, commit }).ok_or("an impossible table of terms")
    }
}

fn is_table(terms: &[TermStart]) -> bool {
    terms.len() <= TERMS_MAX && terms.is_sorted_by(|a, b| a.term < b.term && a.first < b.first)
}

/// The last change of the Raft configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastChange {
    /// Its entry, or the log start that has revealed it.
    pub index: LogIndex,
    /// Identifies the resulting configuration.
    pub checksum: u32,
}

/// What a data directory holds about its history besides the Raft log. Earlier releases ignore it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryRecord {
    /// The record is void if the Raft log belongs to another lineage.
    pub lineage: u64,
    /// See [`TermTable::terms`].
    pub terms: Vec<TermStart>,
    /// The later terms in the Raft log, as far as their leaders are known.
    pub uncommitted: Vec<TermStart>,
    /// `None` if the lineage has its first members, or if an earlier release wrote the record.
    pub last_change: Option<LastChange>,
    /// A leader's committed history has differed from this one at this entry.
    pub contradicted_at: Option<LogIndex>,
    /// The host has rejected the last snapshot that it was given, so a restart prefers a replay.
    pub has_failed_load: bool,
}

impl HistoryRecord {
    /// The name of the record's file in a data directory.
    pub const FILE_NAME: &str = "HISTORY";
}

impl fmt::Display for HistoryRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = format!("lineage {:016x}\n", self.lineage);
        for (kind, terms) in [("term", &self.terms), ("uncommitted", &self.uncommitted)] {
            for TermStart { term, first, leader, .. } in terms {
                text += &format!("{kind} {term} first {first} leader {leader:08x}\n");
            }
        }
        for TermStart { term, skipped, .. } in self.terms.iter().filter(|it| it.skipped > 0) {
            text += &format!("skipped {skipped} before {term}\n");
        }
        if let Some(LastChange { index, checksum }) = self.last_change {
            text += &format!("members {checksum:08x} since {index}\n");
        }
        text.extend(self.contradicted_at.map(|index| format!("contradicted_at {index}\n")));
        text.extend(self.has_failed_load.then_some("failed_load\n"));
        writeln!(f, "{text}crc32c {:08x}", crc32c(text.as_bytes()))
    }
}

impl FromStr for HistoryRecord {
    type Err = String;

    /// Unknown lines are ignored, so that a later release can add some.
    fn from_str(text: &str) -> Result<Self, String> {
        let (body, checksum) = text.rsplit_once("crc32c ").ok_or("it has no checksum")?;
        if u32::from_str_radix(checksum.trim_end(), 16) != Ok(crc32c(body.as_bytes())) {
            return Err("its checksum is wrong".to_owned());
        }
        let number = |digits: &str, radix: u32| {
            u64::from_str_radix(digits, radix).map_err(|_| format!("{digits:?} is not a number"))
        };
        let mut record = Self::default();
        for line in body.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["lineage", id] => record.lineage = number(id, 16)?,
                [kind @ ("term" | "uncommitted"), term, "first", first, "leader", leader] => {
                    let terms =
                        if kind == "term" { &mut record.terms } else { &mut record.uncommitted };
                    let (term, first) = (Term(number(term, 10)?), LogIndex(number(first, 10)?));
                    terms.push(TermStart::new(term, first, number(leader, 16)? as u32));
                }
                ["skipped", count, "before", term] => {
                    let term = Term(number(term, 10)?);
                    if let Some(start) = record.terms.iter_mut().find(|it| it.term == term) {
                        start.skipped = number(count, 10)?.try_into().unwrap_or(u8::MAX);
                    }
                }
                ["members", checksum, "since", index] => {
                    record.last_change = Some(LastChange {
                        index: LogIndex(number(index, 10)?),
                        checksum: number(checksum, 16)? as u32,
                    });
                }
                ["contradicted_at", index] => {
                    record.contradicted_at = Some(LogIndex(number(index, 10)?));
                }
                ["failed_load"] => record.has_failed_load = true,
                _ => {}
            }
        }
        let is_ordered = is_table(&record.terms) && is_table(&record.uncommitted);
        is_ordered.then_some(record).ok_or_else(|| "its terms are out of order".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(terms: &[(u64, u64, u32)], commit: u64) -> TermTable {
        let start = |&(term, first, leader)| TermStart::new(Term(term), LogIndex(first), leader);
        let terms: Vec<TermStart> = terms.iter().map(start).collect();
        TermTable { commit: (terms.last().map_or(Term(0), |it| it.term), LogIndex(commit)), terms }
    }

    #[test]
    fn histories_differ_in_the_end_of_a_term_or_in_its_leader() {
        let restored = table(&[(1, 1, 7), (2, 401, 8)], 900);
        let cases = [
            (table(&[], 0), None),
            (table(&[(1, 1, 7)], 400), None),
            (table(&[(2, 401, 0)], 500), None),
            (table(&[(1, 1, 0), (5, 901, 9)], 950), None),
            (table(&[(1, 1, 7)], 800), Some(401)),
            (table(&[(1, 1, 7), (2, 600, 0)], 800), Some(401)),
            (table(&[(1, 1, 7), (2, 401, 9)], 800), Some(401)),
            (table(&[(1, 1, 7), (3, 700, 9)], 800), Some(700)),
        ];
        for (other, expected) in cases {
            let found = [restored.contradiction(&other), other.contradiction(&restored)];
            assert_eq!(found, [expected.map(LogIndex); 2], "{other:?}");
        }
    }

    #[test]
    fn a_missing_term_is_a_difference_only_if_it_is_known_to_be_skipped() {
        let restored = table(&[(1, 1, 7), (2, 401, 8)], 450);
        let mut current = table(&[(1, 1, 7), (4, 700, 9)], 800);
        for (skipped, expected) in [(0, None), (1, None), (2, Some(LogIndex(401)))] {
            current.terms[1].skipped = skipped;
            let found = [restored.contradiction(&current), current.contradiction(&restored)];
            assert_eq!(found, [expected; 2], "{skipped}");
            assert_eq!(current.contradiction(&table(&[(1, 1, 7)], 699)), None);
        }
    }

    #[test]
    fn a_record_is_read_back_unless_it_is_damaged() {
        let mut record = HistoryRecord {
            lineage: 0xab,
            terms: table(&[(1, 1, 0), (4, 20, u32::MAX)], 30).terms,
            uncommitted: table(&[(6, 31, 9)], 30).terms,
            last_change: Some(LastChange { index: LogIndex(12), checksum: u32::MAX }),
            contradicted_at: Some(LogIndex(25)),
            has_failed_load: true,
        };
        record.terms[1].skipped = 2;
        let text = record.to_string();
        assert_eq!(text.parse(), Ok(record));
        for damaged in [&text.replace("first 20", "first 21"), &text[..text.len() / 2], ""] {
            assert!(damaged.parse::<HistoryRecord>().is_err(), "{damaged}");
        }
    }
}
