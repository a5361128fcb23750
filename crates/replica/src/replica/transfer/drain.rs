//! A drain announces that the operator will stop this process, which then avoids leadership.
//!
//! The leader grants each drain, so that two operators cannot both rely on the other's replica. The
//! replica holds its grant and reports it, so a new leader needs no record of its own.

use crate::ids::{ProcessId, RunId, Time};
use crate::types::assessment::Assessment;

/// The command repeats its request. One that has been interrupted must not drain the replica later.
const LAPSE_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub struct Drain {
    state: State,
    requests: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Serving,
    /// With the number of the request, and the time at which it lapses.
    Requested(u64, Time),
    Drained,
}

impl Drain {
    pub fn is_drained(&self) -> bool {
        self.state == State::Drained
    }

    /// The number of the request that waits for the leader. No other request has the same one.
    pub fn request(&self) -> Option<u64> {
        let State::Requested(number, _) = self.state else { return None };
        Some(number)
    }

    /// Makes or repeats a request. Returns whether it is new.
    pub fn ask(&mut self, run: RunId, now: Time) -> bool {
        let is_new = self.state == State::Serving;
        self.requests += u64::from(is_new);
        if !self.is_drained() {
            let number = run.0.wrapping_add(self.requests << 32);
            self.state = State::Requested(number, now.plus_millis(LAPSE_MS));
        }
        is_new
    }

    pub fn tick(&mut self, now: Time) {
        if matches!(self.state, State::Requested(_, until) if now >= until) {
            self.state = State::Serving;
        }
    }

    /// Also ends a request.
    pub fn set_drained(&mut self, is_drained: bool) {
        self.state = if is_drained { State::Drained } else { State::Serving };
    }
}

/// A follower, and the number of its request.
pub type Request = (ProcessId, u64);

/// The requests that a leader has granted, until the follower reports that it is drained.
#[derive(Debug, Default)]
pub struct Grants(Vec<Request>);

impl Grants {
    pub fn numbers(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.iter().map(|&(_, number)| number)
    }

    pub fn covers(&self, process: ProcessId) -> bool {
        self.0.iter().any(|&(granted, _)| granted == process)
    }

    /// Forgets the grants whose requests have ended.
    pub fn keep(&mut self, requests: &[Request]) {
        self.0.retain(|grant| requests.contains(grant));
    }

    /// The next request that can be granted. The assessment must treat the earlier grants as drained.
    pub fn due(
        &self,
        requests: &[Request],
        assess: impl FnOnce() -> Assessment,
    ) -> Option<Request> {
        let mut open = requests.iter().filter(|request| !self.0.contains(request)).peekable();
        open.peek()?;
        let assessment = assess();
        open.find(|(process, _)| assessment.can_stop(&[*process]).is_ok()).copied()
    }

    pub fn add(&mut self, request: Request) {
        self.0.push(request);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::assessment::Voter;

    /// Grants what a healthy shard of this size allows, and returns the numbers of all grants.
    fn grant(grants: &mut Grants, voters: u16, requests: &[Request]) -> Vec<u64> {
        let assess = |grants: &Grants| {
            let voter = |process| Voter {
                process,
                is_configured: true,
                shortfall: None,
                is_drained: grants.covers(process),
            };
            let (all, quorum) = ((0..voters).map(ProcessId), usize::from(voters / 2 + 1));
            Assessment { voters: all.map(voter).collect(), ..Assessment::new([], quorum) }
        };
        grants.keep(requests);
        while let Some(request) = grants.due(requests, || assess(grants)) {
            grants.add(request);
        }
        grants.numbers().collect()
    }

    #[test]
    fn a_leader_grants_as_many_drains_as_the_shard_can_spare() {
        let requests = [(ProcessId(1), 11), (ProcessId(2), 22), (ProcessId(3), 33)];
        assert_eq!(grant(&mut Grants::default(), 2, &requests[..1]), [0; 0]);
        assert_eq!(grant(&mut Grants::default(), 3, &requests[..2]), [11]);
        assert_eq!(grant(&mut Grants::default(), 5, &requests), [11, 22]);
    }

    #[test]
    fn a_grant_ends_with_its_request() {
        let (mut grants, requests) = (Grants::default(), [(ProcessId(1), 11), (ProcessId(2), 22)]);
        assert_eq!(grant(&mut grants, 3, &requests[1..]), [22]);
        assert_eq!(grant(&mut grants, 3, &requests), [22]);
        assert_eq!(grant(&mut grants, 3, &requests[..1]), [11]);
    }
}
