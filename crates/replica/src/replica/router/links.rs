//! Observes this replica's links, reports them, and moves leadership to where they work.

use super::Replica;
use crate::ids::ProcessId;
use crate::replica::cluster::{Move, OtherShard, Reach, Successor};
use crate::replica::membership::peers::{Peer, Peers};
use crate::replica::output::Severity;
use crate::replica::timing::link_monitor::PROGRESS_BYTES;
use crate::types::cluster::{Heartbeat, ShardReport};
use crate::types::message::LinkReport;

impl Replica {
    /// After [`Replica::peer_down`]: the link carried heartbeats, but no entries or snapshots to `peer`.
    pub fn link_stalled(&mut self, peer: ProcessId) {
        let now = self.now();
        if let Some(peer) = self.peers.get_mut(peer) {
            peer.stalled_at = Some(now);
        }
    }

    /// Takes a heartbeat of the voter `from` of another shard.
    pub fn cluster_heartbeat(&mut self, shard: u16, from: String, heartbeat: Heartbeat) {
        self.shard_links.receive(shard, from, heartbeat, self.clock.moment());
    }

    /// Called on each tick of a member.
    pub(super) fn tick_link_report(&mut self) {
        let silence_ms = self.view().link_silence_ms();
        let (now, report) = (self.now(), &mut self.link_report);
        let is_heard = |(_, it): &(ProcessId, &Peer)| {
            it.heard.is_some_and(|at| now.millis_since(at) < silence_ms)
        };
        let heard = || self.peers.connected().filter(is_heard).map(|(process, _)| process);
        let mut has_changed = !heard().eq(report.heard.iter().copied());
        if has_changed {
            report.heard = heard().collect();
        }
        let is_stalled = |(_, it): &(ProcessId, &Peer)| {
            it.has_stalled(now) && it.link.arrived_bytes < PROGRESS_BYTES
        };
        let stalled = || self.peers.all().filter(is_stalled).map(|(process, _)| process);
        if !stalled().eq(report.stalled.iter().copied()) {
            (report.stalled, has_changed) = (stalled().collect(), true);
        }
        if !self.shard_links.is_empty() && self.view().may_vote() && !self.is_excluded() {
            if self.shard_links.tick(silence_ms, now) {
                let shards = self.shard_links.reach(&self.shard_member(self.config.me).name);
                has_changed |= shards != self.link_report.shards;
                self.link_report.shards = shards;
            }
            self.send_heartbeats();
            self.tick_relocation();
        }
        if has_changed {
            self.announce_observations();
        }
    }

    fn send_heartbeats(&mut self) {
        let name = |process| self.shard_member(process).name;
        let own = Heartbeat {
            term: self.node().map_or(0, |it| it.term().0),
            leader: self.leader_process().map(name),
            voters: self.config.voters.iter().copied().map(name).collect(),
            hears: Vec::new(),
        };
        let due = self.shard_links.take_due(own, self.now());
        self.out.cluster_heartbeats.extend(due);
    }

    fn tick_relocation(&mut self) {
        let now = self.now();
        let others = voters_heard(&self.link_report, &self.peers, &self.config.voters);
        self.relocation.observe(&self.link_report, &others, now);
        let due = self.relocation.is_cut_off(now).then(|| self.due_move(&others)).flatten();
        if let (true, Some(Move { to, shard })) = (self.relocation.set_pending(due), due) {
            let text = format!(
                "this leader has no link to the leader of shard {shard}, so it passes leadership \
                 to {to}; check the network between them"
            );
            self.warn("relocation", text);
        }
    }

    fn due_move<'a>(&self, others: &[Reach<'a>]) -> Option<Move> {
        let (followers, cluster, now) = (self.followers()?, self.cluster.as_deref()?, self.now());
        let (assessment, lineage) = (followers.assessment(), self.lineage_id()?);
        let can_take_over = |&(process, links): &Reach| {
            let is_able = |peer: &Peer| {
                peer.report.is_some_and(|it| !it.lost_accepted)
                    && peer.member_in(lineage).is_some_and(|it| !self.transfer.must_wait(it, now))
            };
            assessment.counts(process)
                && self.reaches_quorum(links, assessment.quorum)
                && self.peers.get(process).is_some_and(is_able)
        };
        let successor = |reach: &Reach<'a>| Successor {
            reach: *reach,
            is_able: can_take_over(reach),
            is_leaving: self.is_drained(reach.0) || self.registry.is_leaving(reach.0),
        };
        let other = |shard| {
            let is_broken =
                |it: &ShardReport| self.shard_links.calls().is_broken(shard, &it.leader.name);
            let calls_fail = cluster.fresh_report(shard, now).is_some_and(is_broken);
            OtherShard { is_running: cluster.runs_with(shard, now), calls_fail }
        };
        let (own, led_ms) =
            ((cluster.place().shard, &self.link_report), followers.leading.led_ms(now));
        self.relocation.due_move(own, others.iter().map(successor).collect(), other, (led_ms, now))
    }

    fn reaches_quorum(&self, links: &LinkReport, quorum: usize) -> bool {
        1 + self.config.voters.iter().filter(|&&it| links.reaches(it)).count() >= quorum
    }

    /// Whether `voter` could lead together with the voters of its name in the other shards.
    pub(super) fn reaches_own_region(&self, voter: ProcessId, name: &str, quorum: usize) -> bool {
        let links = match self.peers.get(voter) {
            Some(peer) => peer.observations().map(|it| &it.links),
            None => Some(&self.link_report),
        };
        links.is_none_or(|links| {
            let is_linked = |shard| links.is_linked_to(shard, Some(name));
            self.reaches_quorum(links, quorum) && links.shards.iter().all(|it| is_linked(it.shard))
        })
    }

    /// Called on each tick of a member.
    pub(super) fn tick_setbacks(&mut self) {
        let is_leaving = |it: ProcessId| {
            let is_stopping = self.peers.get(it).map_or(self.view().is_leaving, Peer::is_leaving);
            is_stopping || self.is_drained(it) || self.registry.is_leaving(it)
        };
        if self.setbacks.on_trial().is_some_and(is_leaving) {
            self.setbacks.end_trial();
        }
        let (Some(leader), now) = (self.leader_process(), self.now()) else { return };
        if leader == self.config.me && self.transfer.is_active() {
            self.setbacks.move_seen(now);
        }
        let is_preferred =
            self.cluster_epoch().is_none() && self.transfer_requests.preferred() == Some(leader);
        if let Some((failed, ms)) = self.setbacks.observe_leader(leader, is_preferred, now) {
            let text = format!(
                "{failed} has again lost leadership soon after it was given it, so leadership \
                 does not return there for {} s; check its machine and its network, or override \
                 this with mako-raft transfer",
                ms / 1_000
            );
            self.log(Severity::Warning, text);
        }
    }
}

/// The other voters that this one hears, and that report their links.
fn voters_heard<'a>(own: &LinkReport, peers: &'a Peers, voters: &[ProcessId]) -> Vec<Reach<'a>> {
    let heard = own.heard.iter().filter(|it| voters.contains(it));
    heard.filter_map(|&it| Some((it, &peers.get(it)?.observations()?.links))).collect()
}
