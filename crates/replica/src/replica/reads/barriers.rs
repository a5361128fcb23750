//! The reads that were started on this replica and have not ended.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{LogIndex, MemberId, Term, Time};
use crate::types::read::ReadError;

/// A request or its answer may be lost with a connection.
const REPEAT_MS: u64 = 200;

#[derive(Debug)]
struct Read {
    deadline: Time,
    /// `None` until the leader has answered.
    index: Option<LogIndex>,
}

/// The last request for a read index.
#[derive(Clone, Copy, Debug)]
struct Request {
    read: u64,
    leader: (Term, MemberId),
    at: Time,
}

/// Why no read can succeed on this replica now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The replica recovers by itself, so reads wait until their deadlines.
    Temporary(ReadError),
    /// Reads fail at once.
    Lasting(ReadError),
}

/// Reads are numbered in order, so one request covers all that began before it.
#[derive(Debug, Default)]
pub struct Barriers {
    /// Those with an index come first, and their indexes never fall.
    reads: BTreeMap<u64, Read>,
    /// The same reads by deadline. A turn thus looks only at those that end.
    deadlines: BTreeSet<(Time, u64)>,
    last: u64,
    request: Option<Request>,
    /// The last read that needs only its index, and its deadline, until it has that index.
    probe: Option<(u64, Time)>,
    /// The last such read that was answered, and its index.
    probed: Option<(u64, LogIndex)>,
}

impl Barriers {
    /// Returns the number of the new read.
    pub fn start(&mut self, deadline: Time) -> u64 {
        self.last += 1;
        self.reads.insert(self.last, Read { deadline, index: None });
        self.deadlines.insert((deadline, self.last));
        self.last
    }

    /// Starts a read that waits for no delivery, and returns its number.
    pub fn start_probe(&mut self, deadline: Time) -> u64 {
        self.last += 1;
        self.probe = Some((self.last, deadline));
        self.last
    }

    pub fn has_probe(&self) -> bool {
        self.probe.is_some()
    }

    /// A commit index that a quorum has confirmed since `probe` was started.
    pub fn probed_index(&self, probe: u64) -> Option<LogIndex> {
        self.probed.filter(|&(answered, _)| answered >= probe).map(|(_, index)| index)
    }

    pub fn is_empty(&self) -> bool {
        self.reads.is_empty() && !self.has_probe()
    }

    /// A read has its index, and waits for the apply workers.
    pub fn awaits_delivery(&self) -> bool {
        self.reads.first_key_value().is_some_and(|(_, read)| read.index.is_some())
    }

    /// The read to ask `leader` about now, if any. The request then counts as sent.
    pub fn due_request(&mut self, leader: (Term, MemberId), now: Time) -> Option<u64> {
        let unanswered = self.reads.last_key_value().filter(|(_, it)| it.index.is_none());
        let read = unanswered.map(|(&read, _)| read).max(self.probe.map(|(read, _)| read))?;
        let is_open = |it: Request| {
            it.read >= read && it.leader == leader && now.millis_since(it.at) < REPEAT_MS
        };
        if self.request.is_some_and(is_open) {
            return None;
        }
        self.request = Some(Request { read, leader, at: now });
        Some(read)
    }

    /// The answer to the request for `read`.
    pub fn set_index(&mut self, read: u64, index: LogIndex) {
        if let Some((probe, _)) = self.probe.take_if(|(probe, _)| *probe <= read) {
            self.probed = Some((probe, index));
        }
        // The answer is valid for earlier reads too. They may have a higher index, from a leader
        // that was deposed before it had committed anything.
        let covered = self.reads.range_mut(..=read).rev().map(|(_, it)| &mut it.index);
        for known in covered.take_while(|known| known.is_none_or(|known| known > index)) {
            *known = Some(index);
        }
    }

    /// Ends the reads that are complete or late. `delivered` means nothing during an `obstacle`.
    pub fn poll(
        &mut self,
        delivered: LogIndex,
        obstacle: Option<Obstacle>,
        now: Time,
        mut end: impl FnMut(u64, Result<(), ReadError>),
    ) {
        self.probe.take_if(|(_, deadline)| *deadline <= now);
        while let Some(first) = self.reads.first_entry() {
            let result = match (obstacle, first.get().index) {
                (Some(Obstacle::Lasting(error)), _) => Err(error),
                (None, Some(index)) if index <= delivered => Ok(()),
                _ => break,
            };
            let (id, read) = first.remove_entry();
            self.deadlines.remove(&(read.deadline, id));
            end(id, result);
        }
        while let Some(&(_, id)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now) {
            self.deadlines.pop_first();
            let error = match (obstacle, self.reads.remove(&id).and_then(|read| read.index)) {
                (Some(Obstacle::Temporary(error) | Obstacle::Lasting(error)), _) => error,
                (None, Some(_)) => ReadError::Behind,
                (None, None) => ReadError::NoLeader,
            };
            end(id, Err(error));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::snapshot::DatabaseState;

    const LATE: Time = Time(1_000_000);

    fn leader(term: u64) -> (Term, MemberId) {
        (Term(term), MemberId::new(1).unwrap())
    }

    fn poll(
        barriers: &mut Barriers,
        delivered: u64,
        now: Time,
    ) -> Vec<(u64, Result<(), ReadError>)> {
        let mut ended = Vec::new();
        barriers.poll(LogIndex(delivered), None, now, |id, result| ended.push((id, result)));
        ended
    }

    #[test]
    fn a_probe_needs_no_delivery_and_takes_no_answer_to_an_earlier_request() {
        let mut barriers = Barriers::default();
        let first = barriers.start_probe(LATE);
        assert_eq!(barriers.due_request(leader(1), Time(0)), Some(first));
        barriers.set_index(first, LogIndex(7));
        let second = barriers.start_probe(LATE);
        barriers.set_index(first, LogIndex(7));
        assert_eq!([first, second].map(|it| barriers.probed_index(it)), [Some(LogIndex(7)), None]);
        assert_eq!(poll(&mut barriers, 0, LATE), []);
        assert!(barriers.is_empty());
    }

    #[test]
    fn an_answer_does_not_cover_a_read_that_began_after_its_request() {
        let mut barriers = Barriers::default();
        let [_, second] = [LATE; 2].map(|deadline| barriers.start(deadline));
        assert_eq!(barriers.due_request(leader(1), Time(0)), Some(second));
        let third = barriers.start(LATE);
        barriers.set_index(second, LogIndex(7));
        assert_eq!(poll(&mut barriers, 6, Time(0)), []);
        assert_eq!(poll(&mut barriers, 9, Time(0)), [(1, Ok(())), (2, Ok(()))]);
        assert_eq!(poll(&mut barriers, 9, LATE), [(third, Err(ReadError::NoLeader))]);
    }

    #[test]
    fn the_index_of_a_deposed_leader_holds_up_no_read_once_its_successor_has_answered() {
        let mut barriers = Barriers::default();
        let [first, second] = [LATE; 2].map(|deadline| barriers.start(deadline));
        barriers.set_index(first, LogIndex(90));
        barriers.set_index(second, LogIndex(7));
        assert_eq!(poll(&mut barriers, 7, Time(0)), [(first, Ok(())), (second, Ok(()))]);
    }

    #[test]
    fn many_reads_share_one_request_and_each_ends_once() {
        let mut barriers = Barriers::default();
        for deadline in (1..=1_000).rev() {
            barriers.start(Time(deadline));
        }
        let requests = [(); 2].map(|()| barriers.due_request(leader(1), Time(0)));
        assert_eq!(requests, [Some(1_000), None]);
        assert_eq!(poll(&mut barriers, 7, Time(1)), [(1_000, Err(ReadError::NoLeader))]);
        barriers.set_index(1_000, LogIndex(7));
        let rest = Vec::from_iter((1..1_000).map(|read| (read, Ok(()))));
        assert_eq!(poll(&mut barriers, 7, LATE), rest);
        assert!(barriers.is_empty() && barriers.deadlines.is_empty());
    }

    #[test]
    fn a_read_does_not_succeed_during_a_load_even_if_it_has_its_index() {
        let (mut barriers, mut ended) = (Barriers::default(), Vec::new());
        let [short, long] = [Time(5), LATE].map(|deadline| barriers.start(deadline));
        barriers.set_index(long, LogIndex(7));
        let loading = ReadError::Database(DatabaseState::Loading);
        let obstacle = Some(Obstacle::Temporary(loading));
        barriers.poll(LogIndex(9), obstacle, Time(5), |id, result| ended.push((id, result)));
        assert_eq!(ended, [(short, Err(loading))]);
        assert_eq!(poll(&mut barriers, 9, Time(6)), [(long, Ok(()))]);
    }

    #[test]
    fn a_request_is_repeated_to_a_new_leader_or_after_a_while() {
        let mut barriers = Barriers::default();
        barriers.start(LATE);
        let mut due = |term, ms| barriers.due_request(leader(term), Time(0).plus_millis(ms));
        assert_eq!(
            [due(1, 0), due(1, 1), due(2, 1), due(2, 200), due(2, 201)],
            [Some(1), None, Some(1), None, Some(1)]
        );
        barriers.set_index(1, LogIndex(5));
        assert_eq!(barriers.due_request(leader(3), LATE), None);
        assert_eq!(poll(&mut barriers, 4, LATE), [(1, Err(ReadError::Behind))]);
    }
}
