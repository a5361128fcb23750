//! Moves leadership away from a voter that has no link to the leader of another shard.
//!
//! Each shard decides by itself, from the links that its own voters report, because the other one
//! cannot be asked. Followers keep the same clock, so one that is elected hands over at once.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Time};
use crate::types::message::{LeaderLink, LinkReport};

/// Voters learn of another shard's new leader at slightly different times.
const FIRST_MS: u64 = 1_000;
/// The shard with the lower number waits this long, or both would keep moving.
const SECOND_MS: u64 = 4_000;
/// Then a successor that is no better linked will do, because the other leaders can move towards it.
const LAST_RESORT_MS: u64 = 10_000;
/// That wait differs between the shards by this much.
const STAGGER_MS: u64 = 1_300;
const STAGGER_STEPS: u16 = 8;

/// A voter, with its links.
pub type Reach<'a> = (ProcessId, &'a LinkReport);

/// A leadership transfer that should restore a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub to: ProcessId,
    /// The shard whose leader cannot be reached.
    pub shard: u16,
}

/// Another voter, as its leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct Successor<'a> {
    pub reach: Reach<'a>,
    /// It counts, reaches a quorum, and could be given leadership now.
    pub is_able: bool,
    /// It is drained, or is being removed.
    pub is_leaving: bool,
}

/// How this leader fares with another shard.
#[derive(Clone, Copy, Debug)]
pub struct OtherShard {
    /// Its reports show that it runs the same epoch.
    pub is_running: bool,
    /// The host's calls to its leader keep failing.
    pub calls_fail: bool,
}

#[derive(Debug, Default)]
pub struct Relocation {
    /// The shards that have a leader to which this voter has no link, and since when.
    cut_off: BTreeMap<u16, Time>,
    pending: Option<Move>,
}

impl Relocation {
    /// Called on each tick. A shard that is electing has no leader for any of the `others` either.
    pub fn observe(&mut self, own: &LinkReport, others: &[Reach], now: Time) {
        let unreached = own.shards.iter().filter(|it| it.leader != LeaderLink::Working);
        let led = unreached.map(|it| it.shard).filter(|&it| has_leader(it, own, others));
        self.cut_off = led.map(|it| (it, self.cut_off.get(&it).copied().unwrap_or(now))).collect();
    }

    /// Another voter would probably be a better leader.
    pub fn is_cut_off(&self, now: Time) -> bool {
        self.cut_off.values().any(|&since| now.millis_since(since) >= FIRST_MS)
    }

    /// The transfer that a leader with this shard and these links should make.
    pub fn due_move(
        &self,
        own: (u16, &LinkReport),
        mut successors: Vec<Successor>,
        other: impl Fn(u16) -> OtherShard,
        (led_ms, now): (u64, Time),
    ) -> Option<Move> {
        successors.retain(|it| it.is_able);
        successors.sort_by_key(|it| it.is_leaving);
        let candidates: Vec<Reach> = successors.iter().map(|it| it.reach).collect();
        // If only calls fail, the shards still serve, so a move that is no better is not tried.
        let mut shards = own.1.shards.iter();
        let serves =
            shards.all(|it| it.leader == LeaderLink::Working || other(it.shard).calls_fail);
        let works = |shard| other(shard).is_running && !other(shard).calls_fail;
        self.choose(own, &candidates, works, (if serves { 0 } else { led_ms }, now))
    }

    /// `still_reports` tells whether a shard serves together with this leader nevertheless.
    fn choose(
        &self,
        (own_shard, own): (u16, &LinkReport),
        candidates: &[Reach],
        still_reports: impl Fn(u16) -> bool,
        (led_ms, now): (u64, Time),
    ) -> Option<Move> {
        let waited = self.cut_off.iter().map(|(&shard, &since)| (shard, now.millis_since(since)));
        let (shard, waited_ms) =
            waited.filter(|&(shard, _)| !still_reports(shard)).find(|&(shard, ms)| {
                let moves_first = own_shard > shard || !own.is_linked_to(shard, None);
                ms >= if moves_first { FIRST_MS } else { SECOND_MS }
            })?;
        let rank = |links: &LinkReport| {
            let led = links.shards.iter().filter(|it| has_leader(it.shard, own, candidates));
            let leaders = led.clone().filter(|it| it.leader != LeaderLink::Working).count();
            let shards = led.clone().filter(|it| it.unlinked.is_none()).count();
            (leaders, shards, led.flat_map(|it| &it.unlinked).map(Vec::len).sum::<usize>())
        };
        let &(to, links) = candidates.iter().min_by_key(|(_, links)| rank(links))?;
        let last_resort_ms = LAST_RESORT_MS + STAGGER_MS * u64::from(own_shard % STAGGER_STEPS);
        (rank(links) < rank(own) || waited_ms.min(led_ms) >= last_resort_ms)
            .then_some(Move { to, shard })
    }

    pub fn pending(&self) -> Option<Move> {
        self.pending
    }

    /// Returns whether that is news.
    pub fn set_pending(&mut self, pending: Option<Move>) -> bool {
        std::mem::replace(&mut self.pending, pending) != pending
    }
}

fn has_leader(shard: u16, own: &LinkReport, others: &[Reach]) -> bool {
    let mut all = others.iter().map(|&(_, links)| links).chain([own]);
    all.any(|it| it.leader(shard) != LeaderLink::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::message::ShardReach;

    /// What a voter reaches of shard 1.
    fn links(leader: LeaderLink, unlinked: Option<usize>) -> LinkReport {
        let unlinked = unlinked.map(|count| vec![String::new(); count]);
        LinkReport {
            shards: vec![ShardReach { shard: 1, unlinked, leader }],
            ..LinkReport::default()
        }
    }

    fn seconds_until_move(own_shard: u16, own: &LinkReport, follower: &LinkReport) -> Option<u64> {
        let (mut relocation, others) = (Relocation::default(), [(ProcessId(1), follower)]);
        (0..60).find(|second| {
            let now = Time(0).plus_millis(1_000 * second);
            relocation.observe(own, &others, now);
            relocation.choose((own_shard, own), &others, |_| false, (u64::MAX, now)).is_some()
        })
    }

    /// The move of a leader that has been cut off from shard 1 for a minute.
    fn due_move(successors: &[(u16, &LinkReport, bool, bool)], other: OtherShard) -> Option<u16> {
        let (mut relocation, own) = (Relocation::default(), links(LeaderLink::Missing, Some(1)));
        relocation.observe(&own, &[], Time(0));
        let successor = |&(id, links, is_able, is_leaving)| Successor {
            reach: (ProcessId(id), links),
            is_able,
            is_leaving,
        };
        let (successors, now) =
            (successors.iter().map(successor).collect(), Time(0).plus_millis(60_000));
        relocation.due_move((0, &own), successors, |_| other, (60_000, now)).map(|it| it.to.0)
    }

    #[test]
    fn a_successor_must_be_able_and_should_stay() {
        let (whole, down) =
            (&LinkReport::default(), OtherShard { is_running: false, calls_fail: false });
        assert_eq!(due_move(&[(1, whole, false, false)], down), None);
        assert_eq!(due_move(&[(1, whole, false, false), (2, whole, true, true)], down), Some(2));
        assert_eq!(due_move(&[(1, whole, true, true), (2, whole, true, false)], down), Some(2));
    }

    #[test]
    fn shards_that_serve_move_only_for_failing_calls_and_a_better_link() {
        let (whole, cut) = (&LinkReport::default(), &links(LeaderLink::Missing, Some(1)));
        let running = |calls_fail| OtherShard { is_running: true, calls_fail };
        assert_eq!(due_move(&[(1, whole, true, false)], running(false)), None);
        assert_eq!(due_move(&[(1, whole, true, false)], running(true)), Some(1));
        assert_eq!(due_move(&[(1, cut, true, false)], running(true)), None);
    }

    #[test]
    fn the_higher_shard_moves_first_and_an_election_causes_no_move() {
        let (whole, cut) = (LinkReport::default(), links(LeaderLink::Missing, Some(1)));
        let (isolated, electing) =
            (links(LeaderLink::Unknown, None), links(LeaderLink::Unknown, Some(1)));
        assert_eq!(seconds_until_move(2, &cut, &whole), Some(1));
        assert_eq!(seconds_until_move(0, &cut, &whole), Some(4));
        assert_eq!(seconds_until_move(0, &isolated, &whole), Some(1));
        assert_eq!(seconds_until_move(0, &cut, &cut), Some(10));
        assert_eq!(seconds_until_move(2, &electing, &electing), None);
        assert_eq!(seconds_until_move(2, &isolated, &isolated), None);
    }
}
