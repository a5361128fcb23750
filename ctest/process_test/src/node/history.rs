//! The record that `ctest/node/recorder.cc` writes for one incarnation of a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::str::{FromStr, SplitAsciiWhitespace};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule {
    Syntax,
    /// A new leader delivers the logs of earlier leaders before its election is announced.
    AnnouncementOrder,
    ConsecutiveSlots,
    NulTerminator,
    IntactBytes,
    NoOverlap,
    OneThreadPerPartition,
    SubmissionOrder,
    RightCallback,
    Agreement,
    Survival,
    NoHole,
}

/// The rule that a record breaks, and where.
pub struct Violation {
    pub rule: Rule,
    pub detail: String,
}

impl std::fmt::Debug for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        write!(f, "{} ({:?})", self.detail, self.rule)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Callback {
    Leader,
    Follower,
}

/// One delivery of a log.
#[derive(Clone, Copy)]
pub struct Call {
    pub callback: Callback,
    /// 0 if the callback's signature has no slot.
    pub slot: u64,
    pub length: i32,
    pub hash: u64,
    pub ends_with_nul: bool,
    pub has_overlapped: bool,
    pub is_intact: bool,
    pub thread: u64,
    /// Identifies the incarnation that submitted the log. 0 if the log has no test header.
    pub run: u64,
    pub submitter: u64,
    pub sequence: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Submission {
    pub run: u64,
    pub submitter: u64,
    pub sequence: u64,
    pub is_accepted: bool,
    /// The start of the call on the monotonic clock.
    pub micros: u64,
}

/// One call of the election callback.
#[derive(Clone, Copy)]
pub struct Election {
    pub code: i32,
    /// On the monotonic clock.
    pub micros: u64,
}

#[derive(Clone, Default)]
pub struct History {
    pub replica: String,
    /// By partition, in the order of delivery.
    pub calls: BTreeMap<usize, Vec<Call>>,
    pub own_runs: BTreeSet<u64>,
    pub elections: Vec<Election>,
    pub submissions: Vec<Submission>,
}

impl History {
    /// Also checks [`Rule::AnnouncementOrder`], since only the order of the lines shows it.
    pub fn parse(replica: &str, record: &str) -> Result<Self, Violation> {
        let mut history = Self { replica: replica.to_owned(), ..Self::default() };
        // By partition, the slot of another process's log that arrived after the announcement. It
        // is a later leader's, and so allowed, unless one of this leader's own logs follows it.
        let mut foreign_slots = BTreeMap::new();
        for line in record.lines() {
            match Event::parse(line) {
                Some(Event::Run(run)) => _ = history.own_runs.insert(run),
                Some(Event::Submission(submission)) => history.submissions.push(submission),
                Some(Event::Election(election)) => {
                    history.elections.push(election);
                    foreign_slots.clear();
                }
                Some(Event::Call(partition, call)) => {
                    if history.is_own(&call) {
                        if let Some(slot) = foreign_slots.get(&partition) {
                            let detail = format!(
                                "{replica} was told that it leads before it had delivered slot \
                                 {slot} of partition {partition}, a log of another process"
                            );
                            return Err(Violation { rule: Rule::AnnouncementOrder, detail });
                        }
                    } else if call.run != 0 && history.leads() {
                        foreign_slots.insert(partition, call.slot);
                    }
                    history.calls.entry(partition).or_default().push(call);
                }
                None => {
                    let detail = format!("the record of {replica} has the line {line:?}");
                    return Err(Violation { rule: Rule::Syntax, detail });
                }
            }
        }
        Ok(history)
    }

    fn leads(&self) -> bool {
        self.elections.last().is_some_and(|it| it.code == 1)
    }

    /// Whether this incarnation submitted the log.
    pub fn is_own(&self, call: &Call) -> bool {
        self.own_runs.contains(&call.run)
    }

    pub fn partition(&self, partition: usize) -> &[Call] {
        self.calls.get(&partition).map_or(&[], Vec::as_slice)
    }

    /// The number of delivered logs.
    pub fn total(&self) -> usize {
        self.calls.values().map(Vec::len).sum()
    }
}

enum Event {
    Run(u64),
    Election(Election),
    Submission(Submission),
    Call(usize, Call),
}

impl Event {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = Fields(line.split_ascii_whitespace());
        Some(match fields.value()? {
            'R' => Self::Run(fields.hex()?),
            'E' => Self::Election(Election { code: fields.value()?, micros: fields.value()? }),
            'S' => Self::Submission(Submission {
                run: fields.hex()?,
                submitter: fields.value()?,
                sequence: fields.value()?,
                is_accepted: fields.flag()?,
                micros: fields.value()?,
            }),
            'C' => Self::Call(
                fields.value()?,
                Call {
                    callback: match fields.value()? {
                        'L' => Callback::Leader,
                        'F' => Callback::Follower,
                        _ => return None,
                    },
                    slot: fields.value()?,
                    length: fields.value()?,
                    hash: fields.hex()?,
                    ends_with_nul: fields.flag()?,
                    has_overlapped: fields.flag()?,
                    is_intact: fields.flag()?,
                    thread: fields.value()?,
                    run: fields.hex()?,
                    submitter: fields.value()?,
                    sequence: fields.value()?,
                },
            ),
            _ => return None,
        })
    }
}

struct Fields<'a>(SplitAsciiWhitespace<'a>);

impl Fields<'_> {
    fn value<T: FromStr>(&mut self) -> Option<T> {
        self.0.next()?.parse().ok()
    }

    fn hex(&mut self) -> Option<u64> {
        u64::from_str_radix(self.0.next()?, 16).ok()
    }

    fn flag(&mut self) -> Option<bool> {
        Some(self.value::<u8>()? != 0)
    }
}
