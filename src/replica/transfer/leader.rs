//! Transfers as a leader drives them: to the preferred process, and by a leader that said goodbye, or has no database, to whoever
//! serves.

use std::cmp::Reverse;

use crate::ids::{LogIndex, MemberId, ProcessId};

use super::Step;
use crate::replica::group::{Phase, Replica};
use crate::replica::membership::peers::Peer;
use crate::replica::message::Report;
use crate::replica::output::Severity;
use crate::types::snapshot::DatabaseState;

/// A preferred process gets leadership once it has delivered within so many entries of the leader, or what
/// was committed a moment ago: its reports are up to a heartbeat interval old.
const NEARLY_DELIVERED_ENTRIES: u64 = 16;
/// A leader that said goodbye leads on for so long, for others that are about to: who is given leadership at its end acts on it.
const LET_GO_MS: u64 = 2_000;

/// A voter that could lead in this leader's place.
struct Heir {
    process: ProcessId,
    member: MemberId,
    /// It has delivered nearly everything, so it could accept logs soon.
    is_near: bool,
    matched: LogIndex,
    /// Its log begins behind this entry.
    start: LogIndex,
    lost_accepted: bool,
    is_witness: bool,
}

impl Replica {
    pub(in crate::replica) fn advance_hand_over(&mut self) {
        if self.transfer.target().is_some_and(|(to, member)| !self.is_to_lead(to, member)) {
            self.transfer.call_off(self.clock.now);
        }
        if self.incarnation.leaving || !self.has_database() {
            self.let_go();
        } else {
            self.start_hand_over();
        }
        let Some(node) = self.node() else { return };
        let term = node.term();
        if let Some(target) = self.transfer.target().and_then(|(_, id)| node.progress(id)) {
            let index = node.commit_index().min(LogIndex(target.matched));
            self.transfer.drained_through(index, self.clock.now);
        }
        let step = self.transfer.advance(
            self.clock.now,
            term,
            self.is_settled(),
            self.clock.election.ms(),
        );
        let Phase::Member(node) = &mut self.phase else { return };
        let late = match step {
            Step::Nothing => None,
            Step::Transfer(member) => {
                node.transfer_to(member);
                None
            }
            Step::GiveUp(to) => Some((to, "")),
            // Who said goodbye does not campaign, nor need it: it accepts nothing that a late campaign could cost.
            Step::TakeBack(to) if self.incarnation.leaving => {
                node.abort_transfer();
                self.transfer.end(None, self.clock.now);
                Some((to, ""))
            }
            Step::TakeBack(to) => {
                node.lead_anew();
                Some((to, ", in a new term"))
            }
        };
        if let Some((to, how)) = late {
            let text = format!("handing leadership to {to} took too long: going on as leader{how}");
            self.say(Severity::Warning, text);
        }
        self.observe();
    }

    /// Nothing is undecided here, and the target of the hand-over has it all. A witness has taken nothing that could be, and what
    /// others began may not commit before another one leads.
    fn is_settled(&self) -> bool {
        let Some(node) = self.node() else { return false };
        let last = node.last_index();
        let target = self.transfer.target();
        let matched =
            target.and_then(|(_, id)| node.progress(id)).is_some_and(|p| p.matched == last.0);
        let is_decided = || {
            node.commit_index() == last && self.outbox.is_queue_empty() && self.outbox.is_settled()
        };
        matched && (!self.has_database() || is_decided())
    }

    fn start_hand_over(&mut self) {
        let target = self.substitute().or_else(|| self.preferred_successor());
        let now = self.clock.now;
        let target = target.filter(|&(_, member)| !self.transfer.must_wait(member, now));
        let to = target.map(|(to, _)| to).filter(|_| !self.transfer.is_active());
        if to.is_some() {
            self.snapshots.set_outrun_peers(self.outrun_peers());
        }
        let is_prepared =
            self.with_snapshots(|snapshots, view| snapshots.prepare_transfer(to, view));
        let Some((to, member)) = target.filter(|_| is_prepared) else { return };
        if self.transfer.start(to, member, now) {
            let text = if self.registry.is_leaving(self.config.me) {
                format!("transferring leadership to {to}: this process is being removed")
            } else if self.needs_substitute() {
                format!("transferring leadership to {to}: this database is not clean, or is being saved")
            } else {
                format!("handing leadership to {to}, the preferred leader")
            };
            self.say(Severity::Info, text);
        }
    }

    /// The connected peers that have not acknowledged the entries before the start of this log.
    fn outrun_peers(&self) -> Vec<ProcessId> {
        let Some(node) = self.node() else { return Vec::new() };
        let is_outrun = |peer: &Peer| {
            let progress = peer.member_in(node.lineage().id).and_then(|id| node.progress(id));
            progress.map_or(0, |progress| progress.matched) + 1 < node.log().first_kept()
        };
        self.peers.connected().filter(|(_, peer)| is_outrun(peer)).map(|(id, _)| id).collect()
    }

    /// This replica is being removed, or it was elected for its log but its database awaits a
    /// reload or is far behind.
    fn needs_substitute(&self) -> bool {
        let is_held_up =
            self.backlog.is_active() && self.unannounced_ms() >= Some(self.clock.election.ms());
        let is_leaving = self.registry.is_leaving(self.config.me) && self.leadership.is_announced();
        self.snapshots.database().needs_reload() || is_held_up || is_leaving
    }

    /// The host is not told that it leads while a replica with a clean database may take over.
    pub(in crate::replica) fn waits_for_substitute(&self) -> bool {
        let policy = self.snapshots.policy();
        let is_clean = |voter: &ProcessId| {
            policy.sources.get(*voter).is_some_and(|its| its.database == DatabaseState::Clean)
        };
        self.unannounced_ms().is_some_and(|ms| ms < self.config.timing.slow_member_ms)
            && policy.database.needs_reload()
            && self.config.voters.iter().any(is_clean)
    }

    /// How long this replica has been the Raft leader without its host being told.
    fn unannounced_ms(&self) -> Option<u64> {
        let leading = self.leading.as_ref().filter(|_| !self.leadership.is_announced())?;
        Some(self.clock.now.millis_since(leading.elected_at))
    }

    fn substitute(&self) -> Option<(ProcessId, MemberId)> {
        let is_fit = |heir: &Heir| {
            let advert = self.snapshots.policy().sources.get(heir.process);
            heir.is_near
                && !heir.is_witness
                && !heir.lost_accepted
                && !advert.is_some_and(|its| its.holds_backlog())
                && !self.transfer.must_wait(heir.member, self.clock.now)
        };
        let heirs = self.needs_substitute().then(|| self.heirs().filter(is_fit))?;
        let is_leaving = |process| self.registry.is_leaving(process);
        let heirs = heirs.filter(|heir| !(is_leaving(heir.process) && is_leaving(self.config.me)));
        let heir = heirs.min_by_key(|heir| {
            (self.preferred() != Some(heir.process), !self.snapshots.is_pausing_for(heir.process))
        })?;
        Some((heir.process, heir.member))
    }

    fn preferred_successor(&mut self) -> Option<(ProcessId, MemberId)> {
        let (to, member) = self.hand_over_target()?;
        if !self.peers.get(to)?.report?.lost_accepted {
            self.transfer.note_returned(member, self.clock.now);
            return Some((to, member));
        }
        let text = if self.snapshots.database().has_snapshots() {
            format!("{to} is the preferred leader, but its database is not clean: it leads once it has reloaded or restarted")
        } else {
            format!(
                "{to} is the preferred leader, but its run lost logs that it had accepted: it is not given leadership \
                 until it is restarted"
        )
        };
        self.remind("lost accepted", "", Severity::Warning, text);
        None
    }

    fn hand_over_target(&self) -> Option<(ProcessId, MemberId)> {
        let to = self
            .preferred()
            .filter(|&to| to != self.config.me && self.leadership.is_announced())?;
        let heir =
            self.heirs().find(|heir| heir.process == to && heir.is_near && !heir.is_witness)?;
        Some((to, heir.member))
    }

    /// The voters that could lead in this one's place, of those that have reported.
    fn heirs(&self) -> impl Iterator<Item = Heir> + '_ {
        self.voters_in_reach().filter_map(move |(process, peer, member)| {
            let (node, report) = (self.node()?, peer.report?);
            // A pausing host submits its batches, which the last report cannot cover yet.
            let is_near = self.snapshots.is_pausing_for(process)
                || report.delivered.0.saturating_add(NEARLY_DELIVERED_ENTRIES)
                    >= node.commit_index().0
                || self.keeps_delivering(report.delivered);
            let matched =
                node.progress(member).map_or(LogIndex(0), |progress| LogIndex(progress.matched));
            let Report { lost_accepted, is_witness, start, .. } = report;
            Some(Heir { process, member, is_near, matched, start, lost_accepted, is_witness })
        })
    }

    /// Heard within an election timeout, and not about to end.
    fn voters_in_reach(&self) -> impl Iterator<Item = (ProcessId, &Peer, MemberId)> + '_ {
        let election_ms = self.clock.election.ms();
        self.peers.connected().filter_map(move |(process, peer)| {
            let node = self.node()?;
            let member = peer.member_in(node.lineage().id)?;
            let is_voter = node.log().conf_state().voters.contains(&member.get());
            let in_reach =
                peer.heard.is_some_and(|at| self.clock.now.millis_since(at) < election_ms);
            (is_voter && in_reach && !peer.is_leaving()).then_some((process, peer, member))
        })
    }

    /// Whether the target of a hand-over is the one to lead, still, and there.
    fn is_to_lead(&self, to: ProcessId, member: MemberId) -> bool {
        let Some(node) = self.node() else { return false };
        let is_there = self.peers.process_of(node.lineage().id, member) == Some(to);
        let stays = is_there && self.peers.get(to).is_some_and(|peer| !peer.is_leaving());
        let must_go = self.incarnation.leaving || !self.has_database() || self.needs_substitute();
        stays && (must_go || self.preferred() == Some(to))
    }

    /// A leader that said goodbye keeps nobody waiting until its process ends: once nothing is undecided it hands over. Not
    /// at once: others may end with it, as a whole shard does, each when its callbacks have seen the last log. One whose database
    /// misses logs hands over as soon as it can: its host is not told that it leads.
    fn let_go(&mut self) {
        let is_through = self.outbox.is_queue_empty() && self.outbox.is_settled();
        let now = self.clock.now;
        let Some(leading) = &mut self.leading else { return };
        leading.through_since = is_through.then(|| leading.through_since.unwrap_or(now));
        let wait_ms = if self.incarnation.leaving { LET_GO_MS } else { 0 };
        let waited = leading.through_since.is_some_and(|since| now.millis_since(since) >= wait_ms);
        if !waited || self.transfer.is_active() {
            return;
        }
        let preferred = self.preferred();
        let may_be_given_it = |heir: &Heir| {
            let is_fit = !heir.lost_accepted
                && !heir.is_witness
                && (heir.is_near || self.incarnation.leaving);
            let can_follow = self.node().is_some_and(|node| !node.has_outrun(heir.member));
            is_fit && can_follow && !self.transfer.must_wait(heir.member, self.clock.now)
        };
        let best = self.heirs().filter(may_be_given_it).max_by_key(|heir| {
            (heir.is_near, preferred == Some(heir.process), heir.matched, Reverse(heir.process))
        });
        let best = best.or_else(|| self.witness_with_more_of_the_log());
        if let Some(Heir { process: to, member, .. }) = best {
            self.transfer.start(to, member, self.clock.now);
            if !self.has_database() {
                // Its intakes are closed.
                self.transfer.intakes_drained();
            }
            let why = if self.incarnation.leaving {
                "said goodbye"
            } else {
                "misses logs in its database"
            };
            let text = format!("handing leadership to {to}, since this process {why}");
            self.say(Severity::Info, text);
        } else if self.only_an_election_helps() {
            let text = "stepping down, since this process is not to lead: the others lost logs that they had accepted, and have \
                        to elect one of them";
            self.say(Severity::Warning, text);
            self.node_mut().expect("it leads").step_down();
        }
    }

    /// The complete databases in reach need entries from before this log. Of the witnesses, one whose log begins earlier may have
    /// them. Leadership goes to earlier beginnings only, so that it comes to rest.
    fn witness_with_more_of_the_log(&self) -> Option<Heir> {
        let node = self.node().filter(|_| !self.has_database())?;
        let (with_database, witnesses): (Vec<Heir>, Vec<Heir>) =
            self.heirs().partition(|heir| !heir.is_witness);
        let is_of_use = !with_database.is_empty()
            && with_database.iter().all(|heir| node.has_outrun(heir.member));
        let has_more = |heir: &Heir| {
            let may_lead =
                !heir.lost_accepted && !self.transfer.must_wait(heir.member, self.clock.now);
            is_of_use && may_lead && heir.start < node.log().start()
        };
        witnesses.into_iter().filter(has_more).min_by_key(|heir| (heir.start, heir.process))
    }

    /// Who lost logs that it had accepted does not answer a call to campaign. It may be elected, if it has the whole log.
    fn only_an_election_helps(&self) -> bool {
        let Some(node) = self.node() else { return false };
        let last = node.last_index();
        // Who needs entries from before this log can't get the whole of it.
        let can_be_level = |heir: &Heir| !heir.is_witness && !node.has_outrun(heir.member);
        let heirs: Vec<Heir> = self.heirs().filter(can_be_level).collect();
        let is_level = heirs.iter().any(|heir| heir.matched == last);
        is_level && node.commit_index() == last && heirs.iter().all(|heir| heir.lost_accepted)
    }
}
