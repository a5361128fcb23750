//! Log messages about connections that come and go. The rate limit only delays a peer's latest
//! change, so that the log ends with its true state.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Time};
use crate::types::rate_limiter::{RateLimiter, Suppressed};

/// Enough for a few restarts of a peer, with two messages each.
const BURST: u64 = 10;
const INTERVAL_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct ConnectionLog {
    peers: BTreeMap<ProcessId, Peer>,
}

struct Peer {
    limiter: RateLimiter,
    /// The change that has not been logged yet, and the number of earlier ones that it replaced.
    delayed: Option<(String, u64)>,
}

impl ConnectionLog {
    /// Returns the message, if it should be written now.
    pub(super) fn changed(&mut self, id: ProcessId, change: String, now: Time) -> Option<String> {
        let new = || Peer { limiter: RateLimiter::with_burst(BURST, INTERVAL_MS), delayed: None };
        let peer = self.peers.entry(id).or_insert_with(new);
        let replaced = peer.delayed.take().map_or(0, |(_, replaced)| replaced + 1);
        peer.delayed = Some((change, replaced));
        peer.take_due(id, now)
    }

    /// The delayed messages that should be written now.
    pub(super) fn take_due(&mut self, now: Time) -> impl Iterator<Item = String> + '_ {
        self.peers.iter_mut().filter_map(move |(&id, peer)| peer.take_due(id, now))
    }
}

impl Peer {
    fn take_due(&mut self, id: ProcessId, now: Time) -> Option<String> {
        let (change, replaced) = self.delayed.take_if(|_| self.limiter.admit(now).is_some())?;
        Some(format!("{id} {change}{}", Suppressed(replaced)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peer_has_a_burst_and_its_last_change_is_logged_later() {
        let mut log = ConnectionLog::default();
        let mut change = |peer, n| log.changed(ProcessId(peer), format!("change {n}"), Time(0));
        let logged: Vec<_> = (0..20).filter_map(|n| change(1, n)).collect();
        assert_eq!(logged, Vec::from_iter((0..10).map(|n| format!("process 1 change {n}"))));
        assert_eq!(change(2, 0).as_deref(), Some("process 2 change 0"));

        let mut due = |ms| Vec::from_iter(log.take_due(Time(0).plus_millis(ms)));
        assert!(due(9_999).is_empty());
        assert_eq!(due(10_000), ["process 1 change 19 (9 similar messages suppressed)"]);
        assert!(due(60_000).is_empty());
    }
}
