//! Spaces out the syncs of the Raft log if a long round trip hides the wait. Fewer and larger writes
//! take less CPU time and leave the disk to snapshots. A write after a quiet interval never waits.
//!
//! # Design
//!
//! - Syncs are spaced out if the round trip is 10 ms or more. The leader leaves 40 % of the round
//!   trip to its nearest majority between two syncs, at most 20 ms, which the acknowledgements
//!   hide. A follower's wait adds to the latency, so it leaves 8 % of the round trip to its leader,
//!   at most 4 ms. A write after a quiet interval, a vote and a batch of 2 MiB never wait.

use raft::eraftpb::EntryType;

use crate::ids::Time;
use crate::replica::membership::peers::Peers;
use crate::replica::node::Node;
use crate::replica::output::Write;

/// On a shorter link, every write is synced at once.
const ROUND_TRIP_MIN_US: u64 = 10_000;
/// The intervals stop growing here, because longer ones would save little more.
const ROUND_TRIP_MAX_US: u64 = 50_000;
/// The leader's sync still ends before the acknowledgements arrive.
const LEADER_PERCENT: u64 = 40;
/// A follower's wait adds to the latency of a commit.
const FOLLOWER_PERCENT: u64 = 8;

/// The time that `node` may leave between two syncs.
pub fn interval_us(node: &Node, peers: &Peers) -> u64 {
    let conf = node.log().conf_state();
    let (round_trip_us, percent) = if node.is_leader() {
        let voters = || {
            peers.connected().filter_map(|(_, peer)| {
                let member = peer.member_in(node.lineage().id)?;
                node.has_voter(member).then_some(peer.link.min_round_trip_us)
            })
        };
        (quorum_round_trip_us(voters, conf.voters.len()), LEADER_PERCENT)
    } else {
        let leader = peers.leader_of(node).and_then(|process| peers.get(process));
        (leader.map_or(0, |peer| peer.link.min_round_trip_us), FOLLOWER_PERCENT)
    };
    let is_settled = || node.log_end().0 == node.term() && conf.voters_outgoing.is_empty();
    if round_trip_us < ROUND_TRIP_MIN_US || !is_settled() {
        return 0;
    }
    round_trip_us.min(ROUND_TRIP_MAX_US) * percent / 100
}

/// When the nearest majority of all `voters` has answered, given the round trips to the others.
fn quorum_round_trip_us<I: Iterator<Item = u64>>(others: impl Fn() -> I, voters: usize) -> u64 {
    let has_majority = |&us: &u64| others().filter(|&it| it <= us).count() >= voters / 2;
    others().filter(has_majority).min().unwrap_or(0)
}

/// Assigns writes to syncs.
#[derive(Debug, Default)]
pub struct SyncSchedule {
    /// The latest sync, which may be still to come, and the size of its entries.
    sync_at: Time,
    bytes: usize,
    /// The term and the vote that were written last.
    ballot: (u64, u64),
}

impl SyncSchedule {
    /// How long `writes` may wait for others. A batch of `bytes_max` gains nothing by waiting.
    pub fn delay_us(
        &mut self,
        writes: &[Write],
        interval_us: u64,
        bytes_max: usize,
        now: Time,
    ) -> u64 {
        let mut due = self.sync_at.0;
        if self.sync_at <= now {
            (due, self.bytes) = (due + interval_us, 0);
        }
        let mut delay_us = due.saturating_sub(now.0).min(interval_us);
        for write in writes {
            self.bytes += write.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
            let ballot = write.hard_state.as_ref().map_or(self.ballot, |it| (it.term, it.vote));
            let is_election = std::mem::replace(&mut self.ballot, ballot) != ballot;
            if is_election || !is_routine(write) || self.bytes >= bytes_max {
                delay_us = 0;
            }
        }
        if writes.iter().any(|write| write.must_sync) {
            self.sync_at = Time(now.0 + delay_us);
        }
        delay_us
    }
}

/// It has only ordinary entries, or needs no sync.
fn is_routine(write: &Write) -> bool {
    let has_only_entries = !write.entries.is_empty()
        && write.membership.is_none()
        && write.start.is_none()
        && write.checkpoint.is_none()
        && write.entries.iter().all(|entry| entry.entry_type == EntryType::EntryNormal);
    has_only_entries || !write.must_sync
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::{Entry, HardState};

    use super::*;

    fn entries(bytes: usize) -> Write {
        let entry = Entry { data: vec![0; bytes].into(), ..Entry::default() };
        Write { entries: vec![entry], must_sync: true, ..Write::default() }
    }

    /// The delay of each write at its time, with an interval of 20 and batches of 100 bytes.
    fn delays<const N: usize>(writes: [(u64, Write); N]) -> [u64; N] {
        let mut schedule = SyncSchedule::default();
        writes.map(|(at, write)| schedule.delay_us(&[write], 20, 100, Time(1_000 + at)))
    }

    #[test]
    fn writes_share_one_sync_in_each_interval_and_a_lone_one_does_not_wait() {
        assert_eq!(delays([0, 5, 19, 21, 60].map(|at| (at, entries(1)))), [0, 15, 1, 19, 0]);
        assert_eq!(delays([(0, Write::default()), (1, entries(1))]), [0, 0]);
    }

    #[test]
    fn a_full_batch_a_vote_and_a_synced_commit_index_do_not_wait() {
        let hard_state = Some(HardState { term: 2, vote: 1, ..HardState::default() });
        let commit = Write { must_sync: true, ..Write::default() };
        for urgent in [entries(50), Write { hard_state, ..entries(1) }, commit] {
            let writes = [(0, entries(50)), (1, entries(50)), (2, urgent), (3, entries(50))];
            assert_eq!(delays(writes), [0, 19, 0, 19]);
        }
    }

    #[test]
    fn the_nearest_majority_counts() {
        let quorum = |all: &[u64], voters| quorum_round_trip_us(|| all.iter().copied(), voters);
        assert_eq!([quorum(&[], 1), quorum(&[50, 1], 3), quorum(&[50], 3)], [0, 1, 50]);
        assert_eq!([quorum(&[90, 1, 50, 70], 5), quorum(&[50], 5)], [50, 0]);
    }
}
