//! Reads everything that the replicas print. Each sum must equal every other sum that was ever
//! printed for its slot, so the logs that a restart replays are compared too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::harness::wait;
use crate::terminals::{Terminals, ALL, LEADS};

const REQUEST_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Sums {
    by_slot: BTreeMap<u64, String>,
    /// Identifies the latest request.
    label: u64,
    /// The replicas that have answered that request, by slot.
    answers: BTreeMap<u64, BTreeSet<usize>>,
    last_slot: u64,
    /// The replicas that consider themselves the leader, with the newest last.
    leaders: Vec<usize>,
}

impl Sums {
    pub fn read(&mut self, shard: &Terminals) {
        for i in ALL {
            for line in shard.take_lines(i) {
                if line == LEADS {
                    self.leaders.push(i);
                } else if line == "Another replica leads." {
                    self.forget_leader(i);
                } else if let Some((slot, sum)) = parse(&line) {
                    let known = self.by_slot.entry(slot).or_insert_with(|| sum.to_owned());
                    assert_eq!(sum, known, "{} differs at slot {slot}", shard[i].name());
                    if sum.starts_with(&format!("{} ", self.label)) {
                        self.answers.entry(slot).or_default().insert(i);
                    }
                }
            }
        }
    }

    pub fn forget_leader(&mut self, i: usize) {
        self.leaders.retain(|&leader| leader != i);
    }

    #[track_caller]
    pub fn await_leader(&mut self, shard: &Terminals) -> usize {
        wait::for_value("a leader", shard.timeout(), || {
            self.read(shard);
            self.leaders.last().copied()
        })
    }

    /// Waits until this many replicas have printed a new sum for the same slot. The request is
    /// repeated, because a deposed leader refuses it and a replica that loads a snapshot skips it.
    #[track_caller]
    pub fn await_new(&mut self, shard: &Terminals, replicas: usize) {
        self.label += 1;
        self.answers.clear();
        let request = format!("sum {}", self.label);
        let mut next_request = Instant::now();
        let what = format!("{replicas} replicas to print {request}");
        let slot = wait::for_value(&what, shard.timeout(), || {
            let leader = self.await_leader(shard);
            if Instant::now() >= next_request {
                shard.send(leader, &request);
                next_request = Instant::now() + REQUEST_INTERVAL;
            }
            self.answers.iter().find(|(_, from)| from.len() >= replicas).map(|(&slot, _)| slot)
        });
        let last = std::mem::replace(&mut self.last_slot, slot);
        assert!(slot > last, "slot {last} was delivered, but a later log has slot {slot}");
    }

    /// The number of delivered logs that have changed the table.
    pub fn changes(&self) -> u64 {
        self.last_slot - self.by_slot.range(..=self.last_slot).count() as u64
    }
}

/// Splits `slot SLOT: sum LABEL is VALUE` into the slot and the text from the label on.
fn parse(line: &str) -> Option<(u64, &str)> {
    let (slot, sum) = line.strip_prefix("slot ")?.split_once(": sum ")?;
    Some((slot.parse().expect(line), sum))
}
