//! The requests that network clients have sent and the host has not taken yet.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use super::locked;
use super::wire::RequestKind;

/// For each kind of request, since a host may take some kinds only. A minute of Mako's own client at full speed.
const BYTES_MAX: usize = 256 << 20;
/// Of a request beside its values: clients may send empty ones.
const REQUEST_BYTES: usize = 64;

/// The requests of one partition.
#[derive(Default)]
pub struct Waiting {
    kinds: [Mutex<Queue>; RequestKind::ALL.len()],
}

/// The result of offering a request to its queue.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    Queued,
    /// Queued, and for the first time this queue dropped older requests to make room.
    BeganDropping,
    /// The queue is full.
    Refused,
}

#[derive(Default)]
struct Queue {
    requests: VecDeque<Vec<i64>>,
    bytes: usize,
    was_taken: bool,
    dropped: u64,
}

impl Waiting {
    /// Queues a request. If the queue is full, the request is refused or the oldest ones are dropped.
    pub fn put(&self, kind: RequestKind, values: Vec<i64>) -> Admission {
        let bytes = charged_bytes(&values);
        let mut queue = self.queue(kind);
        // Mako's own server acknowledges these two kinds and discards them, so Mako never takes them.
        // A host that does take them gets backpressure instead of losing requests.
        let may_drop = matches!(kind, RequestKind::Read | RequestKind::Rmw) && !queue.was_taken;
        let had_dropped = queue.dropped > 0;
        while queue.bytes + bytes > BYTES_MAX {
            if !(may_drop && queue.drop_oldest()) {
                return Admission::Refused;
            }
        }
        queue.bytes += bytes;
        queue.requests.push_back(values);
        if queue.dropped > 0 && !had_dropped {
            Admission::BeganDropping
        } else {
            Admission::Queued
        }
    }

    /// All of this kind, the oldest first. From now on no request of this kind is dropped.
    pub fn take(&self, kind: RequestKind) -> Vec<Vec<i64>> {
        let mut queue = self.queue(kind);
        queue.was_taken = true;
        queue.bytes = 0;
        std::mem::take(&mut queue.requests).into()
    }

    /// The number of requests of this kind that were acknowledged and later dropped.
    pub fn dropped(&self, kind: RequestKind) -> u64 {
        self.queue(kind).dropped
    }

    fn queue(&self, kind: RequestKind) -> MutexGuard<'_, Queue> {
        locked(&self.kinds[kind as usize])
    }
}

impl Queue {
    /// Returns false if the queue is empty.
    fn drop_oldest(&mut self) -> bool {
        let Some(oldest) = self.requests.pop_front() else { return false };
        self.bytes -= charged_bytes(&oldest);
        self.dropped += 1;
        true
    }
}

fn charged_bytes(values: &[i64]) -> usize {
    REQUEST_BYTES + size_of_val(values)
}

#[cfg(test)]
mod tests {
    use super::Admission::{BeganDropping, Queued, Refused};
    use super::*;

    /// A request that fills a queue exactly. It is never written to, so it takes no memory.
    fn filling() -> Vec<i64> {
        vec![0; (BYTES_MAX - REQUEST_BYTES) / size_of::<i64>()]
    }

    #[test]
    fn a_full_tpcc_queue_refuses_requests_and_leaves_room_for_other_kinds() {
        let waiting = Waiting::default();
        for &kind in &RequestKind::ALL[RequestKind::NewOrder as usize..] {
            assert_eq!(waiting.put(kind, filling()), Queued, "{kind:?}");
            assert_eq!(waiting.put(kind, vec![]), Refused, "{kind:?}");
            assert_eq!(waiting.dropped(kind), 0, "{kind:?}");
        }
        assert_eq!(waiting.take(RequestKind::Payment).len(), 1);
        assert_eq!(waiting.put(RequestKind::Payment, vec![3]), Queued);
        assert_eq!(waiting.take(RequestKind::Payment), [[3]]);
    }

    #[test]
    fn read_and_rmw_requests_are_dropped_only_until_the_host_takes_that_kind() {
        let waiting = Waiting::default();
        for kind in [RequestKind::Read, RequestKind::Rmw] {
            assert_eq!(waiting.put(kind, vec![1]), Queued);
            assert_eq!(waiting.put(kind, vec![2]), Queued);
            assert_eq!(waiting.put(kind, filling()), BeganDropping);
            assert_eq!(waiting.dropped(kind), 2);
            assert_eq!(waiting.put(kind, vec![3]), Queued);
            assert_eq!(waiting.put(kind, vec![4]), Queued);
            assert_eq!(waiting.take(kind), [[3], [4]]);

            assert_eq!(waiting.put(kind, filling()), Queued);
            assert_eq!(waiting.put(kind, vec![5]), Refused);
            assert_eq!(waiting.dropped(kind), 3);
        }
    }
}
