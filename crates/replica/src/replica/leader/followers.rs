//! What a leader can tell about the other members.

use crate::ids::{LogIndex, MemberId, ProcessId};
use crate::replica::config::majority_of;
use crate::replica::flow::FlowController;
use crate::replica::host::{Database, Impediment, Impediments};
use crate::replica::lineage::Member;
use crate::replica::logs::retention::Standpoint;
use crate::replica::membership::peers::Peer;
use crate::replica::membership::View;
use crate::replica::node::Node;

use crate::replica::snapshot::{Laggard, Sources};
use crate::replica::timing::disk_monitor::Voter;
use crate::replica::timing::link_monitor;
use crate::types::assessment::{Assessment, Health, Replication, Shortfall, VoterFacts};
use crate::types::disk::DiskState;
use crate::types::message::LinkReport;
use crate::types::snapshot::{Advert, DatabaseState, OnStepDown, SaveAbility};

use super::links;
use super::role::Leading;

/// The other members, as a leader sees them.
pub struct Followers<'a> {
    pub view: View<'a>,
    pub node: &'a Node,
    pub leading: &'a Leading,
    /// What they have advertised about their snapshots.
    pub sources: &'a Sources,
    /// The replicas, including the leader, whose last save has failed and will be repeated.
    pub failing_savers: Vec<ProcessId>,
    /// The replicas that could provide a snapshot, if a lost replica would need one.
    pub snapshot_sources: Option<usize>,
    /// See [`crate::replica::logs::retention::Retention::droppable`].
    pub droppable: LogIndex,
    /// The leader's own.
    pub health: Health,
    pub has_stalled_disk: bool,
    /// The leader's own. The replicas of a shard run the same host.
    pub database: &'a Database,
    pub preferred_leader: Option<ProcessId>,
    /// The last leader other than this replica.
    pub predecessor: Option<ProcessId>,
    /// The leader's own.
    pub impediments: Impediments<'a>,
    /// The leader's own.
    pub links: &'a LinkReport,
}

/// Whether a follower whose report says "speculative" keeps its database, as it does after a pause
/// or if the database descends from a speculative snapshot. Adverts are more recent than reports.
fn keeps_database(advert: &Advert) -> bool {
    advert.database == DatabaseState::Clean
        || advert.database == DatabaseState::Speculative && advert.ability != SaveAbility::Unable
}

impl Followers<'_> {
    /// What each other member needs of the log.
    pub fn standpoints(&self) -> Vec<Standpoint> {
        let flows = self.view.peers.connected().map(|(_, peer)| &peer.flow);
        let fastest = flows.max_by_key(|flow| flow.capacity());
        self.members().filter_map(|member| self.standpoint(member, fastest)).collect()
    }

    /// The other voters and learners.
    fn members(&self) -> impl Iterator<Item = &Member> {
        let node = self.node;
        let conf = node.log().conf_state();
        let only_outgoing = conf.voters_outgoing.iter().filter(|id| !conf.voters.contains(id));
        let ids = conf.voters.iter().chain(only_outgoing).chain(&conf.learners);
        ids.filter_map(|&id| node.members().get(id)).filter(|member| member.id != node.id())
    }

    fn standpoint(&self, member: &Member, fastest: Option<&FlowController>) -> Option<Standpoint> {
        let node = self.node;
        let peer = self.view.peers.get(member.process)?;
        let is_here = peer.member_in(node.lineage().id) == Some(member.id);
        // A report may overtake an acknowledgement, but raft-rs continues from the latter.
        let matched = node.matched(member.id);
        let report = peer.report.filter(|_| is_here || peer.run.is_none());
        let is_witness = report.is_some_and(|report| report.is_witness);
        let in_reach = is_here && peer.was_heard_as(member, self.view.now, self.view.election_ms);
        let votes = node.has_voter(member.id);
        let advert = self.sources.get(member.process);
        let backlogged = self.leading.last_backlogged(member.id);
        let has = match report {
            // It needs a log start, whatever is kept.
            _ if node.has_outrun(member.id) => LogIndex(0),
            // It has not answered yet, and may need all that is left.
            _ if matched == LogIndex(0) => self.droppable,
            None if is_here => self.droppable,
            // A disconnected member continues from what it has acknowledged.
            None => matched,
            Some(_) if is_witness || advert.is_some_and(|its| its.holds_backlog()) => matched,
            Some(report) => report.delivered.max(backlogged).min(matched),
        };
        let has_stopped = peer.progress.stopped_ms(self.view.now) >= self.view.election_ms;
        let is_learner = !self.view.config.voters.contains(&member.process);
        // The pending change may be its removal, which nothing can withdraw.
        let may_be_removed = !node.may_change_members()
            && (is_learner || self.view.registry.is_leaving(member.process));
        // It answers heartbeats, but its disk has hung since before the election.
        let was_hung = (is_learner || is_witness)
            && matched == LogIndex(0)
            && peer.disk.is_some_and(|it| it.state == DiskState::Hung);
        Some(Standpoint {
            member: member.id,
            has,
            matched,
            // A machine that is switched off after a shutdown refuses no connection.
            is_awaited: !peer.departed
                && peer.was_heard_as(member, self.view.now, self.silence_limit_ms()),
            is_starved: self.is_starved(peer),
            is_unreliable: self.is_unreliable(peer, advert),
            is_dispensable: is_learner || is_witness && has_stopped || self.can_replace_hung(peer),
            has_stopped,
            was_gone_before: was_hung || self.was_gone(member, peer),
            // Its log is unknown until it has acknowledged anything to this leader.
            could_lead: in_reach
                && votes
                && !may_be_removed
                && report.is_some_and(|it| it.delivered >= peer.progress.log_start())
                && !is_witness
                // An advert arrives at once, and the next report only with a heartbeat.
                && advert.is_none_or(|its| its.database != DatabaseState::Loading)
                && matched > LogIndex(0),
            is_close_behind: fastest.is_some_and(|it| peer.flow.is_close_behind(it, self.view.now)),
        })
    }

    /// How long the log is kept for a member that makes no progress. A leader that shuts down, or
    /// whose own callback may hang, gains nothing from compacting and may need that member to succeed it.
    fn silence_limit_ms(&self) -> u64 {
        match self.view.is_leaving || self.impediments.has(Impediment::SlowCallback) {
            true => u64::MAX,
            false => self.view.config.timing.absent_ms,
        }
    }

    /// A leader whose callback may hang, or whose host has diverged and stopped, may need that member
    /// to succeed it.
    pub fn may_give_up_slow_member(&self) -> bool {
        let own = &self.impediments;
        let has_stopped = own.has(Impediment::Diverged) && own.unannounced_ms().is_some();
        !has_stopped && !own.has(Impediment::SlowCallback)
    }

    /// The fault may be this leader's, so a stalled link is first reopened.
    fn is_starved(&self, peer: &Peer) -> bool {
        let limit_ms = self.silence_limit_ms().max(link_monitor::PATIENCE_MS);
        peer.progress.starved_ms(self.view.now) >= limit_ms
            && !self.health.has_stuck_callbacks
            && !self.has_stalled_links()
    }

    fn is_unreliable(&self, peer: &Peer, advert: Option<&Advert>) -> bool {
        peer.progress.starved_ms(self.view.now) >= self.view.election_ms
            || peer.report.and_then(|it| it.health).is_some_and(|it| it.has_stuck_callbacks)
            || self.database.has_snapshots()
                && advert.is_some_and(|its| its.database == DatabaseState::Diverged)
    }

    /// This leader's links have stalled to so many voters that the fault is probably its own. Small
    /// entries may still commit. It steps down instead of giving up a member.
    pub fn has_stalled_links(&self) -> bool {
        self.links.stalls_without(None, &self.view.config.voters)
    }

    /// Its callbacks have hung for as long as a silent member is waited for, and this leader could
    /// save the snapshot that rebuilds it. That save needs a commit, which a full log would prevent.
    /// A failed save is therefore no reason to wait: its retry could never succeed.
    fn can_replace_hung(&self, peer: &Peer) -> bool {
        peer.report.and_then(|it| it.health).is_some_and(|it| it.has_stuck_callbacks)
            && peer.progress.delivery().stalled_ms(self.view.now)
                >= self.view.config.timing.absent_ms
            && !self.health.has_stuck_callbacks
            && self.database.has_snapshots()
            && (self.database.can_save_as_leader() || self.has_equal_substitute(peer))
    }

    /// Its database has diverged, so another voter's diverged one is as good.
    fn has_equal_substitute(&self, peer: &Peer) -> bool {
        let is_diverged = |it: &Health| it.database == DatabaseState::Diverged;
        let is_substitute = |voter: &Voter| {
            let facts = self.facts(voter.process);
            facts.shortfall() == Some(Shortfall::Database(DatabaseState::Diverged))
        };
        peer.report.and_then(|it| it.health).as_ref().is_some_and(is_diverged)
            && self.voters().iter().any(is_substitute)
    }

    /// Whether the member was already silent at the election, and waiting for it would only lengthen
    /// the failover.
    fn was_gone(&self, member: &Member, peer: &Peer) -> bool {
        let (view, led_ms) = (&self.view, self.leading.led_ms(self.view.now));
        let is_silent_for = |ms| !peer.was_heard_as(member, view.now, ms);
        // The database of a vanished leader that has declared how it steps down needs an undo or a
        // reload anyway, and a snapshot can replace any other.
        let is_declared =
            self.database.executes_first() && self.database.policy() != OnStepDown::Unknown;
        let is_predecessor = self.predecessor == Some(member.process);
        let has_vanished = is_predecessor
            && (is_declared || self.database.has_snapshots())
            && is_silent_for(led_ms + view.election_ms / 2);
        // A failover is outage enough, and the former leader may have given the member up already.
        let limit_ms = || match !is_predecessor && self.is_predecessor_silent() {
            true => view.election_ms,
            false => view.config.timing.slow_member_ms,
        };
        // A frozen member keeps its links open, and followers send each other little but standings.
        let least_ms = if peer.run.is_some() { view.link_silence_ms() } else { 0 };
        has_vanished || is_silent_for(led_ms + limit_ms().max(least_ms))
    }

    fn is_predecessor_silent(&self) -> bool {
        let peer = self.predecessor.and_then(|it| self.view.peers.get(it));
        let ms = self.leading.led_ms(self.view.now).max(self.view.election_ms / 2);
        peer.is_some_and(|it| it.heard.is_none_or(|at| self.view.ms_since(at) >= ms))
    }

    /// The followers that have been heard recently and lack entries up to `index`.
    pub fn lacking(&self, index: LogIndex) -> Vec<Laggard> {
        let (timing, now) = (&self.view.config.timing, self.view.now);
        let laggard = |member: &Member| {
            let (process, matched) = (member.process, self.node.matched(member.id));
            let peer = self.view.peers.get(process)?;
            let has_stopped = peer.progress.stopped_ms(now) >= timing.slow_member_ms;
            let lacks = peer.was_heard_as(member, now, timing.absent_ms) && matched < index;
            lacks.then_some(Laggard { process, matched, has_stopped })
        };
        self.members().filter_map(laggard).collect()
    }

    /// What the link monitor needs, or `None` if this leader waits for no link.
    pub fn replication(&self) -> Option<link_monitor::Observation> {
        let (node, commit) = (self.node, self.node.commit_index());
        let hidden_successor = self.hidden_successor();
        let is_deprived =
            |it: &Member| self.links.stalled.contains(&it.process) && node.matched(it.id) < commit;
        let withholds_entries = || self.has_stalled_links() && self.members().any(is_deprived);
        if commit == node.last_index() && hidden_successor.is_none() && !withholds_entries() {
            return None;
        }
        let mut ready =
            Vec::from_iter((!node.next_commit_awaits_disk()).then_some(self.view.config.me));
        let mut arrived_bytes = Vec::new();
        for Voter { process, matched, .. } in self.voters() {
            let Some(peer) = self.view.peers.get(process) else { continue };
            let is_heard =
                peer.heard.is_some_and(|at| self.view.ms_since(at) < self.view.election_ms);
            let can_take = peer.report.is_some_and(|report| {
                let waits_for_disk = report.health.is_some_and(|it| it.waits_for_disk);
                report.has_space(peer.last_entry(matched)) && !waits_for_disk
            });
            ready.extend((matched > commit || is_heard && can_take).then_some(process));
            arrived_bytes.extend((matched <= commit).then_some((process, peer.link.arrived_bytes)));
        }
        let lacking = majority_of(node.log().conf_state().voters.len()).saturating_sub(ready.len());
        Some(link_monitor::Observation {
            commit,
            is_majority_ready: lacking == 0,
            arrived_bytes,
            hidden_successor: hidden_successor.or_else(|| self.hidden_majority(&ready, lacking)),
        })
    }

    /// A voter that this leader does not hear, if a `ready` follower reaches enough of those to
    /// replace the voters that are `lacking`. A blocked follower still answers heartbeats, so
    /// Raft would keep this leader for ever.
    fn hidden_majority(&self, ready: &[ProcessId], lacking: usize) -> Option<ProcessId> {
        let (config, own) = (self.view.config, (lacking > 0).then_some(self.links)?);
        ready.iter().filter(|&&it| it != config.me).find_map(|&follower| {
            let links = self.links_of(follower)?;
            let is_hidden =
                |it: &ProcessId| *it != config.me && !own.heard.contains(it) && links.reaches(*it);
            let mut hidden = config.voters.iter().copied().filter(is_hidden);
            let has_database =
                hidden.clone().chain([follower]).any(|it| self.may_have_database(it));
            hidden.nth(lacking - 1).filter(|_| has_database)
        })
    }

    fn may_have_database(&self, voter: ProcessId) -> bool {
        self.view.peers.get(voter).is_some_and(|it| !it.report.is_some_and(|it| it.is_witness))
    }

    /// If this leader cannot serve: a voter that may have a database, and that only other voters hear.
    fn hidden_successor(&self) -> Option<ProcessId> {
        use Impediment::{AheadOfLog, HungDisk, NoDatabase, ShortOfSpace, StuckCallback};
        let (voters, own) = (&self.view.config.voters, self.links);
        let is_hidden = |voter: &ProcessId| {
            !own.heard.contains(voter)
                && self.may_have_database(*voter)
                && voters
                    .iter()
                    .filter_map(|&it| self.links_of(it))
                    .any(|it| it.heard.contains(voter))
        };
        let hidden = voters.iter().copied().find(is_hidden)?;
        [StuckCallback, NoDatabase, AheadOfLog, HungDisk, ShortOfSpace]
            .into_iter()
            .any(|it| self.impediments.has(it))
            .then_some(hidden)
    }

    /// The number of voters that report a faulty link, and the number of all voters.
    pub fn faulty_links(&self) -> (usize, usize) {
        let voters = &self.node.log().conf_state().voters;
        let members = voters.iter().filter_map(|&id| self.node.members().get(id));
        let health = members.filter_map(|it| self.view.peers.get(it.process)?.report?.health);
        (health.filter(|it| it.has_faulty_link).count(), voters.len())
    }

    /// The other voters that are connected.
    pub fn voters(&self) -> Vec<Voter> {
        let (node, peers) = (self.node, self.view.peers);
        let voter = |&id: &u64| {
            let member = MemberId::new(id).filter(|&member| member != node.id())?;
            let process = peers.process_of(node.lineage().id, member)?;
            let (peer, matched) = (peers.get(process)?, node.progress(member)?.matched);
            let may_lead = !peer.is_leaving() && !peer.report.is_some_and(|it| it.lost_accepted);
            Some(Voter { process, matched: LogIndex(matched), may_lead })
        };
        node.log().conf_state().voters.iter().filter_map(voter).collect()
    }

    /// The judgement of the shard.
    pub fn assessment(&self) -> Assessment {
        let (conf, view) = (self.node.log().conf_state(), &self.view);
        let mut processes =
            self.node.members().processes(&[&conf.voters[..], &conf.voters_outgoing].concat());
        processes.extend(view.config.voters.iter().filter(|&&it| !view.registry.is_leaving(it)));
        processes.sort_unstable();
        processes.dedup();
        let quorum = majority_of(conf.voters.len().max(conf.voters_outgoing.len()));
        let mut facts: Vec<_> = processes.into_iter().map(|process| self.facts(process)).collect();
        let tolerated = facts.len().saturating_sub(quorum);
        if tolerated > 0 {
            self.judge_promptness(&mut facts, tolerated);
            self.judge_sources(&mut facts, tolerated);
        }
        let staying = facts.iter().filter(|it| !it.is_shutting_down);
        let reports: Vec<_> = staying.map(|it| (it.process, self.links_of(it.process))).collect();
        let (missing_links, leader) = (links::missing(&reports), Some(view.config.me));
        let sole_executor = self.impediments.sole_executor();
        Assessment { missing_links, leader, sole_executor, ..Assessment::new(facts, quorum) }
    }

    fn links_of(&self, process: ProcessId) -> Option<&LinkReport> {
        let Some(peer) = self.view.peers.get(process) else {
            return (process == self.view.config.me).then_some(self.links);
        };
        let is_heard = self.links.heard.contains(&process);
        peer.observations().filter(|_| is_heard).map(|it| &it.links)
    }

    /// A follower that lags does not count. One that is saving, as each must in turn, counts while a
    /// prompt follower would remain after the `tolerated` losses.
    fn judge_promptness(&self, facts: &mut [VoterFacts], tolerated: usize) {
        let lag = |it: &VoterFacts| Some(self.view.peers.get(it.process)?.progress.delivery());
        let is_prompt = |it: &&VoterFacts| {
            it.shortfall().is_none() && lag(it).is_some_and(|lag| !lag.is_lagging())
        };
        let has_enough = facts.iter().filter(is_prompt).count() >= tolerated;
        for voter in facts {
            voter.is_replaying |= lag(voter).is_some_and(|lag| {
                lag.is_lagging() && !(has_enough && lag.is_excused(self.view.now))
            });
        }
    }

    /// A snapshot source must remain after the `tolerated` losses.
    fn judge_sources(&self, facts: &mut [VoterFacts], tolerated: usize) {
        if self.snapshot_sources.is_some_and(|sources| sources <= tolerated) {
            for voter in facts {
                voter.cannot_save = self.failing_savers.contains(&voter.process);
            }
        }
    }

    /// A transfer starts by itself once the preferred leader counts, which is just when an operator
    /// who waits for the status stops the next replica.
    fn loses_database_to_transfer(&self) -> bool {
        let other = self.preferred_leader.filter(|&process| process != self.view.config.me);
        self.database.reloads_after_step_down()
            && !self.database.stays_clean_after_transfer()
            && other.is_some_and(|process| self.facts(process).shortfall().is_none())
    }

    /// A burst changes nothing for other followers. A slow disk takes only one window for each sync,
    /// so the committed entries that have not even arrived would delay a failover.
    fn has_outrun_slow_disk(&self, peer: &Peer) -> bool {
        let credit = peer.report.and_then(|it| it.credit);
        peer.disk.is_some_and(|it| it.state == DiskState::Slow)
            && credit.is_some_and(|it| !self.leading.keeps_up(it.received))
    }

    fn facts(&self, process: ProcessId) -> VoterFacts {
        let (node, view) = (self.node, &self.view);
        // A joint configuration needs both majorities.
        let votes = |member: MemberId| {
            let outgoing = &node.log().conf_state().voters_outgoing;
            node.has_voter(member) && (outgoing.is_empty() || outgoing.contains(&member.get()))
        };
        // With earlier voters, it could wait for the vote of a replica that is lost.
        let lacks_voters = |health: Health| health.stored_voters != node.voters_checksum();
        let own = VoterFacts {
            process,
            is_configured: view.config.voters.contains(&process)
                && !view.registry.is_leaving(process),
            is_connected: true,
            is_shutting_down: view.is_leaving,
            votes: votes(node.id()),
            replication: if self.has_stalled_disk {
                Replication::Stopped
            } else if lacks_voters(self.health) {
                Replication::Behind
            } else {
                Replication::Current
            },
            is_replaying: false,
            cannot_save: false,
            awaits_reload: false,
            lacks_watermark: self.database.uses_watermark()
                && view.has_watermark(process) == Some(false),
            impediment: None,
            is_drained: false,
            health: self.health,
        };
        if process == view.config.me {
            return VoterFacts {
                awaits_reload: self.loses_database_to_transfer(),
                impediment: self.impediments.shortfall(),
                is_drained: self.impediments.has(Impediment::Drained),
                ..own
            };
        }
        let Some(peer) = view.peers.get(process).filter(|peer| peer.run.is_some()) else {
            return VoterFacts { is_connected: false, ..own };
        };
        let (member, advert) = (peer.member_in(node.lineage().id), self.sources.get(process));
        let report = peer.report.unwrap_or_default();
        // A voter has no health until its first report as a follower.
        let has_replayed = report
            .health
            .map_or(self.leading.keeps_up(report.delivered), |_| peer.progress.has_replayed());
        let database = match advert {
            _ if report.is_witness => DatabaseState::Missing,
            Some(advert) => advert.database,
            // A host without snapshots sends no advert.
            None if report.lost_accepted => DatabaseState::Speculative,
            None => DatabaseState::Clean,
        };
        // A load causes a backlog too, and its advert can arrive before the report that shows it.
        let is_delayed_by_save =
            advert.is_some_and(|its| its.holds_backlog() && its.database != DatabaseState::Loading);
        let health = report.health.unwrap_or(Health { database, ..Health::default() });
        VoterFacts {
            is_connected: peer.heard.is_some_and(|at| view.ms_since(at) < view.election_ms),
            is_shutting_down: peer.is_leaving(),
            votes: member.is_some_and(votes),
            replication: match peer.report {
                Some(_) if !member.is_some_and(|it| node.has_outrun(it)) => {
                    match peer.progress.replication(view.election_ms, view.now) {
                        Replication::Current
                            if report.health.is_some_and(lacks_voters)
                                || self.has_outrun_slow_disk(peer) =>
                        {
                            Replication::Behind
                        }
                        replication => replication,
                    }
                }
                _ => Replication::Behind,
            },
            is_replaying: !has_replayed && !is_delayed_by_save
                || report.delivered < self.sources.adopted_at().max(peer.progress.log_start()),
            awaits_reload: self.database.reloads_after_step_down()
                && health.database == DatabaseState::Speculative
                && !advert.is_some_and(keeps_database),
            // A contradicted member follows no leader, and so sends no reports.
            impediment: match peer.has_other_history
                || peer.observations().is_some_and(|it| it.is_contradicted)
            {
                true => Some(Shortfall::Contradicted),
                false => report.judgement.and_then(Result::err),
            },
            is_drained: peer.is_drained()
                || report.is_drained
                || self.leading.drain_grants.covers(process),
            health,
            ..own
        }
    }
}
