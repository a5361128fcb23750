//! Routes the requests for a drain to the leader, and its grants back.

use super::Replica;
use crate::ids::ProcessId;
use crate::replica::leader::Followers;
use crate::replica::membership::peers::Peer;
use crate::replica::output::Severity;
use crate::types::members::Verdict;

impl Replica {
    /// Asks the leader whether the shard can do without this process, and drains it if so. Call it
    /// again while it is pending, because the request lapses otherwise.
    pub fn request_drain(&mut self) -> Verdict {
        self.clock.mark_active();
        if self.drain.ask(self.config.run, self.now()) {
            self.announce_observations();
        }
        self.tick_drain();
        match self.drain.is_drained() {
            true => Verdict::Done,
            false => Verdict::Pending("the leader to grant the drain".to_owned()),
        }
    }

    /// Drains this process without asking, or cancels a drain. A drained replica leads only if no
    /// other can. This lasts until its process ends.
    pub fn set_drained(&mut self, is_drained: bool) {
        self.clock.mark_active();
        let before = (self.drain.is_drained(), self.drain.request());
        self.drain.set_drained(is_drained);
        if before.0 != is_drained {
            let text = match is_drained {
                true => "drained: this process avoids leadership until it is restarted",
                false => "the drain has been cancelled",
            };
            self.log(Severity::Info, text);
            self.reporter.expedite();
        }
        if before != (is_drained, None) {
            self.announce_observations();
        }
    }

    /// Whether the operator is about to stop `process`, as far as this replica knows.
    pub(super) fn is_drained(&self, process: ProcessId) -> bool {
        self.peers.get(process).map_or(self.drain.is_drained(), |peer| peer.is_drained())
    }

    /// Called on each tick, and after a request.
    pub(super) fn tick_drain(&mut self) {
        self.drain.tick(self.now());
        if self.leads() {
            self.grant_drains();
        }
        if self.drain.request().is_some_and(|number| self.is_granted(number)) {
            self.set_drained(true);
        }
    }

    fn is_granted(&self, number: u64) -> bool {
        // A process without a seat is no voter.
        let Some(node) = self.node().filter(|_| !self.is_excluded()) else {
            return true;
        };
        if let Some(followers) = self.followers() {
            return followers.assessment().can_stop(&[self.config.me]).is_ok();
        }
        self.leader_peer().filter(|it| it.standing.is_some()).is_some_and(|leader| {
            let its = leader.observations();
            its.is_none_or(|its| its.term == node.term() && its.drain_grants.contains(&number))
        })
    }

    /// A voter that has not reported to this leader does not count, so no earlier grant is missed.
    fn grant_drains(&mut self) {
        let request = |(process, peer): (ProcessId, &Peer)| {
            Some((process, peer.observations()?.drain_request?))
        };
        let requests: Vec<(ProcessId, u64)> = self.peers.connected().filter_map(request).collect();
        let Some(leading) = &mut self.leading else { return };
        leading.drain_grants.keep(&requests);
        if requests.is_empty() {
            return;
        }
        let due = |it: Followers| it.leading.drain_grants.due(&requests, || it.assessment());
        while let Some((request, leading)) =
            self.followers().and_then(due).zip(self.leading.as_mut())
        {
            leading.drain_grants.add(request);
            self.announce_observations();
        }
    }
}
