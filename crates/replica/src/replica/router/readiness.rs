//! What a replica can tell about itself for the probes `/ready` and `/health`.

use super::Replica;
use crate::replica::config::majority_of;
use crate::replica::membership::peers::Peer;
use crate::replica::node::Node;
use crate::replica::status::{self, Evidence};
use crate::replica::timing::own_progress::Position;
use crate::types::assessment::{Assessment, Replication, Shortfall, VoterFacts};

/// A new leader counts no follower until it has observed them, which must not make them all unready.
const OBSERVED_MS: u64 = 2_000;

impl Replica {
    pub(super) fn leader_peer(&self) -> Option<&Peer> {
        self.peers.get(self.leader_process()?).filter(|peer| peer.run.is_some())
    }

    /// Called on each tick of a member.
    pub(super) fn observe_own_progress(&mut self) {
        let Some(seen) = self.node().and_then(|node| self.own_position(node)) else { return };
        let (policy, view) = (self.policy(), self.view());
        let advert = (policy.is_busy() || self.dispatcher.backlog().is_active())
            .then(|| policy.advert(&self.snapshot_view()));
        let moment_ms = view.at_least_round_trips(2, view.election_ms / 2);
        self.own_progress.observe(seen, advert.as_ref(), moment_ms, self.clock.last_tick());
    }

    /// Called on each tick of a member.
    pub(super) fn observe_applies(&mut self, elapsed_ms: u64) {
        let (Some(node), Some(leading)) = (self.phase.node(), &mut self.leading) else { return };
        let (processed, streams) = (self.dispatcher.processed_index(), self.dispatcher.streams());
        let delivered =
            self.config.own_partitions.iter().map(|&it| streams.progress(it).0 .0).sum();
        let logs_wait = self.outbox.undecided_logs() > 0 || processed < node.commit_index();
        // A paused host executes nothing, although its promises are still applied.
        let is_paused = self.host.pause().is_paused();
        leading.applies.observe(
            if is_paused { Default::default() } else { (processed, delivered) },
            (logs_wait || is_paused) && self.host.is_announced(),
            elapsed_ms,
        );
    }

    /// See [`Status::standstill_ms`](crate::replica::output::Status::standstill_ms).
    pub(super) fn standstill_ms(&self) -> Option<u64> {
        self.leading.as_ref()?.applies.standstill_ms()
    }

    /// `None` until the leader has said where it is.
    pub(super) fn own_position(&self, node: &Node) -> Option<Position> {
        let ((term, own_last), own_commit) = (node.log_end(), node.commit_index());
        let (last, commit) = match self.leader_peer() {
            _ if node.is_leader() => (own_last, own_commit),
            leader => {
                let (report, standing) = (leader?.report?, leader?.standing.as_ref()?);
                // A leader that is still replaying has committed more than it has delivered.
                let commit = match &standing.observations {
                    Some(its) => own_commit.max(its.history.commit.1),
                    None if term == node.term() && own_last >= standing.log_end.1 => own_commit,
                    None => own_commit.max(standing.log_end.1),
                };
                (standing.log_end.1, commit.max(report.delivered))
            }
        };
        let matched = if term == node.term() { own_last } else { own_commit };
        let (delivered, applied) =
            (self.dispatcher.processed_index(), self.dispatcher.delivered_index());
        Some(Position {
            last,
            commit,
            matched,
            delivered,
            applied,
            is_witness: !self.has_database(),
        })
    }

    /// What this follower tells its leader about why it could not take over.
    pub(super) fn reported_shortfall(&self) -> Option<Shortfall> {
        let lags = self.host.uses_watermark() && self.own_progress.lags(self.now());
        self.impediments().shortfall().or(lags.then_some(Shortfall::Replaying))
    }

    /// The assessment from which a leader tells each voter whether it counts.
    pub(super) fn shared_assessment(&self) -> Option<Assessment> {
        let has_observed = self.leading.as_ref()?.led_ms(self.now()) >= OBSERVED_MS;
        self.followers().filter(|_| has_observed).map(|it| it.assessment())
    }

    /// Why this replica does not count.
    pub(super) fn own_shortfall(&self) -> Option<Shortfall> {
        status::own_shortfall(self.config.me, self.evidence())
    }

    fn evidence(&self) -> Evidence {
        let (me, view) = (self.config.me, self.view());
        let Some(node) = self.node().filter(|_| !self.is_excluded()) else {
            return Evidence::NoSeat;
        };
        if let Some(followers) = self.followers() {
            let is_replaying = !self.host.is_announced()
                && self.dispatcher.processed_index() < followers.leading.first_index();
            return Evidence::Leader { assessment: followers.assessment(), is_replaying };
        }
        let (heard, impediment) =
            (self.leader_peer().and_then(|it| it.heard), self.impediments().shortfall());
        let is_connected = heard.is_some_and(|at| view.ms_since(at) < view.election_ms);
        if let Some(judgement) = self.leader_peer().and_then(|it| it.report?.judgement) {
            return Evidence::Judged { judgement, is_connected, impediment };
        }
        let (progress, health) = (self.own_progress.progress(), self.health());
        Evidence::Observed(VoterFacts {
            process: me,
            is_configured: true,
            is_connected,
            is_shutting_down: view.is_leaving,
            votes: node.is_voter() || !view.may_vote(),
            replication: match progress.replication(view.election_ms, view.now) {
                _ if self.has_stalled_disk() => Replication::Stopped,
                _ if health.stored_voters != node.voters_checksum() => Replication::Behind,
                replication => replication,
            },
            is_replaying: !progress.has_replayed() || self.own_progress.lags(view.now),
            awaits_reload: false,
            impediment,
            is_drained: false,
            lacks_watermark: !self.host.uses_watermark()
                && self.leader_process().and_then(|it| view.has_watermark(it)) == Some(true),
            cannot_save: self.is_failing_to_save() && self.has_too_few_sources(),
            health,
        })
    }

    fn is_failing_to_save(&self) -> bool {
        let policy = self.policy();
        policy.saver.has_failed()
            && policy.failing_savers(&self.snapshot_view()).contains(&self.config.me)
    }

    fn has_too_few_sources(&self) -> bool {
        let voters = self.config.voters.len();
        let (tolerated, sources) = (
            voters.saturating_sub(majority_of(voters)),
            self.policy().sources_for_rebuild(&self.snapshot_view()),
        );
        tolerated > 0 && sources.is_some_and(|sources| sources <= tolerated)
    }

    pub(super) fn leader_accepts_logs(&self) -> bool {
        if self.leads() {
            return self.host.is_announced()
                && !self.waits.is_waiting()
                && self.standstill_ms().is_none();
        }
        let report = self.leader_peer().and_then(|leader| leader.report);
        !report.is_some_and(|it| it.accepts_no_logs || it.is_witness)
    }
}
