//! What a leader does for its members: admit runs, bring them a log start where they need one, promote learners, ask anew who
//! restarted.
//!
//! One membership change at a time; raft-rs turns a refused one into an empty entry without a word, so
//! nothing is remembered: each tick looks at what *is* and asks again.

use std::collections::BTreeSet;

use raft::eraftpb::Message;

use crate::ids::{Level, Levels, LogIndex, MemberId, ProcessId, RunId};

use crate::replica::control::Control;
use crate::replica::lineage::Member;
use crate::replica::group::{Phase, Replica};
use crate::replica::log_start::LogStart;
use super::members;
use crate::replica::message::PeerMessage;
use crate::replica::node::Node;
use crate::replica::output::Severity;
use crate::replica::payload::encode_control;
use super::peers::Peer;

/// A member so many entries behind the leader's last one keeps up: what is missing then is on its way. See
/// [`crate::replica::leading::Marks`] for a log that grows fast.
const NEAR_ENTRIES: u64 = 64;

/// One membership change that is due.
enum Change {
    Admit(Member),
    Promote(MemberId, ProcessId),
    Remove(MemberId, ProcessId),
    Depart(MemberId, ProcessId),
    LeaveJoint,
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Change::Admit(m) => write!(f, "admitting incarnation {} of {} as {} (learner first)", m.run, m.process, m.id),
            Change::Promote(id, process) => write!(f, "making {id} of {process} a voter"),
            Change::Remove(id, process) => write!(f, "taking {id} of {process} out, which is not in the files any more"),
            Change::Depart(id, process) => write!(f, "removing {id} of {process} from the Raft configuration"),
            Change::LeaveJoint => f.write_str("leaving the joint configuration that an earlier leader entered"),
        }
    }
}

impl Replica {
    /// Called on each tick of a leader.
    pub(in crate::replica) fn tend_members(&mut self) {
        self.welcome_admitted();
        self.raise_the_level();
        self.explain_the_level();
        self.offer_log_starts();
        self.propose_due_table();
        let Some(change) = self.due_change() else { return };
        let Some(node) = self.node_mut() else { return };
        propose(node, &change);
        self.observe();
        self.note_change(&change);
    }

    fn note_change(&mut self, change: &Change) {
        // One change follows another within milliseconds; only a repeated one is no news.
        let text = change.to_string();
        self.remind("membership", text.clone(), Severity::Info, text);
    }

    /// Processes whose connected run is a member and does not know it: tell them (again).
    fn welcome_admitted(&mut self) {
        let Some(node) = self.node() else { return };
        let welcomes: Vec<(ProcessId, PeerMessage)> = self
            .peers
            .connected()
            .filter(|(_, peer)| needs_a_word(node, peer))
            .filter_map(|(process, peer)| {
                let member = seat_of(node, process, peer.run?)?;
                Some((process, PeerMessage::Welcome(node.lineage().clone(), member)))
            })
            .collect();
        for (process, welcome) in welcomes {
            if self.may_repeat(process, 200) {
                self.send(process, welcome);
            }
        }
    }

    /// Before the log is cut for the first time. An earlier version may join until then.
    fn raise_the_level(&mut self) {
        let is_half_full = |node: &Node| node.log().bytes() >= self.config.limits.log_memory_bytes / 2;
        let is_needed = |node: &Node| {
            let is_cut_soon = if node.log().has_older() { self.will_compact() } else { is_half_full(node) };
            !node.log().reaches_back_to_the_start() || is_cut_soon
        };
        let is_due = self.node().is_some_and(|node| is_needed(node) && self.can_raise_the_level(node));
        if !is_due || self.leading.as_ref().is_none_or(|leading| leading.has_raised_level) {
            return;
        }
        let entry = encode_control(self.origin(), &Control::encode_level(Level::LOG_STARTS));
        let is_raised = self.node_mut().is_some_and(|node| node.propose(std::iter::once(entry)).is_some());
        self.leading.iter_mut().for_each(|leading| leading.has_raised_level = is_raised);
    }

    /// Nobody can be given a log start yet, and every member could go on from one.
    pub(in crate::replica) fn can_raise_the_level(&self, node: &Node) -> bool {
        node.level() < Level::LOG_STARTS && self.all_speak(node, Level::LOG_STARTS)
    }

    /// Every member supports `level`.
    pub(in crate::replica) fn all_speak(&self, node: &Node, level: Level) -> bool {
        let speaks = |levels: Levels| levels.contains(level);
        // A process that is away counts as what it was: the run that takes its place is no older.
        let knows = |process: &ProcessId| match self.peers.get(*process) {
            Some(peer) => peer.levels.is_some_and(speaks),
            None => speaks(self.config.levels),
        };
        let conf = node.log().conf_state();
        let ids: Vec<u64> = conf.voters.iter().chain(&conf.voters_outgoing).chain(&conf.learners).copied().collect();
        node.members().processes(&ids).iter().all(knows)
    }

    /// A newcomer waits for the level, and its own lines can't say why.
    fn explain_the_level(&mut self) {
        let Some(node) = self.node() else { return };
        let is_on_its_way = self.leading.as_ref().is_some_and(|leading| leading.has_raised_level);
        let is_held = admits_nobody(node) && !is_on_its_way;
        let waits = |peer: &Peer| peer.may_be_admitted_to(node.lineage().id);
        let newcomer = self.peers.connected().find(|(_, peer)| is_held && waits(peer)).map(|(process, _)| process);
        if let Some(process) = newcomer {
            let text = format!(
                "{process} can't be admitted yet: the log no longer reaches back to its start, and a member does not know log \
                 starts, or raft.level_max holds it back; upgrade all replicas"
            );
            self.remind("level", "", Severity::Warning, text);
        }
    }

    /// Members that need entries from before this log get a log start. Where this leader's own database has a gap, only those
    /// that have nothing to lose by it: the others may have what is missing here. A learner's promotion was judged by where its
    /// log begins, so while a change is under way that stays.
    fn offer_log_starts(&mut self) {
        let Some(node) = self.node().filter(|node| node.level() >= Level::LOG_STARTS) else { return };
        let (lineage, is_complete) = (node.lineage().id, self.has_database());
        let has_nothing_to_lose = |peer: &Peer| {
            let standing = peer.standing.as_ref();
            standing.is_some_and(|its| its.is_witness || its.log_end == Default::default())
        };
        let may_begin_anew = |member: MemberId| {
            node.may_change_members() || !node.log().conf_state().learners.contains(&member.get())
        };
        let outrun = self.peers.connected().filter_map(|(_, peer)| {
            let member = peer.member_in(lineage).filter(|&member| node.has_outrun(member) && may_begin_anew(member))?;
            (is_complete || has_nothing_to_lose(peer)).then_some(member)
        });
        let outrun: BTreeSet<MemberId> = outrun.collect();
        let start = if outrun.is_empty() { None } else { self.log_start() };
        let (Some(start), Phase::Member(node), Some(leading)) = (start, &mut self.phase, &mut self.leading) else { return };
        leading.given.extend(outrun.iter().map(|&member| (member, start.index)));
        node.offer_start(start, outrun);
    }

    /// The state right behind the last applied entry; `None` before the first.
    pub(in crate::replica) fn log_start(&self) -> Option<LogStart> {
        let node = self.node()?;
        let configuration = node.log().conf_state().clone();
        let ids = [&configuration.voters, &configuration.learners, &configuration.voters_outgoing];
        let ids: BTreeSet<u64> = ids.into_iter().flatten().copied().collect();
        let (index, term) = self.head().last_applied();
        (index > LogIndex(0)).then(|| LogStart {
            index,
            term,
            level: node.level(),
            members: ids.iter().filter_map(|&id| node.members().get(id)).copied().collect(),
            highest_member: node.members().highest(),
            streams: self.head().starts(),
            preferred: self.transfer_requests.preferred(),
            wishes: self.transfer_requests.seen(),
            table: self.registry.logged(),
            configuration,
        })
    }

    /// What a former run of `peer` acknowledged may be gone with an older copy of its data directory.
    pub(in crate::replica) fn ask_anew(&mut self, peer: ProcessId) {
        let Some(node) = self.node_mut() else { return };
        let conf = node.log().conf_state();
        let ids: Vec<u64> = conf.voters.iter().chain(&conf.voters_outgoing).chain(&conf.learners).copied().collect();
        let members: Vec<MemberId> = node.members().of_process(&ids, peer, None).collect();
        members.into_iter().for_each(|member| node.ask_anew(member));
    }

    pub(in crate::replica) fn note_forgotten(&mut self, from: ProcessId, lineage: u64, answer: &Message) {
        let Some(node) = self.node_mut() else { return };
        let Some(acknowledged) = node.has_forgotten(answer) else { return };
        let reproach = node.reproach(answer.from);
        self.send(from, PeerMessage::Raft(lineage, Box::new(reproach)));
        let text = format!(
            "{from} acknowledged entries through {} and came back with those through {}: its data directory is an older copy, or \
             it lost what was not synced. What it forgot doesn't count and is sent to it again; until now it could have voted \
             for a leader without it",
            acknowledged.0, answer.reject_hint
        );
        self.remind("forgotten", "", Severity::Warning, text);
    }

    fn due_change(&self) -> Option<Change> {
        let node = self.node()?;
        if !node.may_change_members() {
            return None;
        }
        if node.is_stuck_in_joint() {
            return Some(Change::LeaveJoint);
        }
        let due_removal = || self.due_removal(node).map(|(id, process)| Change::Remove(id, process));
        let due_departure = || self.due_departure(node).map(|(id, process)| Change::Depart(id, process));
        self.due_promotion(node).or_else(|| self.due_admission(node)).or_else(due_departure).or_else(due_removal)
    }

    /// A learner votes as soon as that makes nothing worse: commits wait for nobody, and no log is left without a voter that
    /// has it.
    fn due_promotion(&self, node: &Node) -> Option<Change> {
        node.log().conf_state().learners.iter().find_map(|&raw| {
            let member = node.members().get(raw)?;
            let peer = self.peers.get(member.process)?;
            let is_here = peer.member_in(node.lineage().id) == Some(member.id);
            // raft-rs believes of a newcomer that it has everything until it has answered.
            let has_answered = node.progress(member.id)?.matched > 0 && !node.has_outrun(member.id);
            let is_voter = self.config.voters.contains(&member.process) && !self.registry.is_leaving(member.process);
            let may_vote = is_voter && is_here && has_answered;
            // The report may be older than the log start that this leader gave it.
            let given = self.leading.as_ref().and_then(|leading| leading.given.get(&member.id));
            let start = peer.report?.start.max(given.copied().unwrap_or_default());
            let is_due = may_vote && self.commits_go_on_with(node, member) && self.others_hold(node, member, start);
            is_due.then_some(Change::Promote(member.id, member.process))
        })
    }

    /// With `newcomer` as a voter a majority keeps up with the log's end.
    fn commits_go_on_with(&self, node: &Node, newcomer: &Member) -> bool {
        let keeps_up = |&&id: &&u64| {
            let matched = MemberId::new(id).and_then(|id| node.progress(id)).map_or(0, |progress| progress.matched);
            id == node.id().get() || self.has_the_end(node, matched)
        };
        let stay = remaining_voters(node, newcomer);
        let keep_up = stay.iter().chain([&newcomer.id.get()]).filter(keeps_up).count();
        2 * keep_up > stay.len() + 1
    }

    /// What is missing behind `matched` is on its way.
    pub(in crate::replica) fn has_the_end(&self, node: &Node, matched: u64) -> bool {
        matched + NEAR_ENTRIES >= node.last_index().0 || self.keeps_up(matched)
    }

    /// The voters that stay have the log through `start`, behind which the newcomer's begins. Else an entry could end up
    /// nowhere while voters are replaced one by one. Who needs a log start itself, or is away for long, has nothing to keep.
    fn others_hold(&self, node: &Node, newcomer: &Member, start: LogIndex) -> bool {
        let absent_ms = self.config.timing.absent_ms;
        let others = remaining_voters(node, newcomer).into_iter().filter_map(|id| node.members().get(id));
        let mut others = others.filter(|member| member.id != node.id());
        others.all(|member| {
            let peer = self.peers.get(member.process);
            let is_away = peer.is_none_or(|peer| !peer.was_heard_as(member, self.clock.now, absent_ms));
            let matched = node.progress(member.id).map_or(0, |progress| progress.matched);
            is_away || node.has_outrun(member.id) || matched >= start.0
        })
    }

    fn due_admission(&self, node: &Node) -> Option<Change> {
        if admits_nobody(node) {
            return None;
        }
        let may_come = |(process, _): &(ProcessId, &Peer)| self.may_be_admitted(*process) && !self.registry.is_leaving(*process);
        self.peers.connected().filter(may_come).find_map(|(process, peer)| {
            let run: RunId = peer.run.filter(|_| needs_a_word(node, peer))?;
            let quiet = peer
                .former_heard
                .is_none_or(|at| self.clock.now.millis_since(at) >= self.clock.election.ms());
            let new = seat_of(node, process, run).is_none();
            (quiet && new).then_some(Change::Admit(Member { process, run, id: node.members().next_id() }))
        })
    }
}

/// A newcomer would need entries that are gone, and can't be given a log start.
fn admits_nobody(node: &Node) -> bool {
    node.level() < Level::LOG_STARTS && !node.log().reaches_back_to_the_start()
}

/// The voters without the former members of `newcomer`'s process.
fn remaining_voters(node: &Node, newcomer: &Member) -> Vec<u64> {
    let is_former = |id: u64| node.members().get(id).is_some_and(|member| member.process == newcomer.process);
    node.log().conf_state().voters.iter().copied().filter(|&id| !is_former(id)).collect()
}

/// The connected run is no member, for all that it knows, or was removed without a word: another run had taken its place.
fn needs_a_word(node: &Node, peer: &Peer) -> bool {
    let lineage = node.lineage().id;
    let is_removed = |id: MemberId| {
        let is_known = node.members().get(id.get()).is_some();
        is_known && node.may_change_members() && node.progress(id).is_none()
    };
    peer.may_be_admitted_to(lineage) || peer.member_in(lineage).is_some_and(is_removed)
}

/// The member that `run` is *now*. A run that was admitted, never heard of it, and was removed since has said
/// nothing under its former id: it has no seat, and may be given another.
fn seat_of(node: &Node, process: ProcessId, run: RunId) -> Option<MemberId> {
    let conf = node.log().conf_state();
    let current = |id: &MemberId| conf.voters.contains(&id.get()) || conf.learners.contains(&id.get());
    node.members().of_run(process, run).find(current)
}

fn propose(node: &mut Node, change: &Change) {
    let conf = node.log().conf_state().clone();
    match *change {
        Change::Admit(member) => {
            let former: Vec<MemberId> =
                node.members().of_process(&conf.learners, member.process, None).collect();
            let entry = members::admit_learner(member.id, former.into_iter());
            node.propose_change(&entry, &members::encode_member(&member));
        }
        Change::Promote(id, process) => {
            let ids: Vec<u64> = conf.voters.iter().chain(&conf.learners).copied().collect();
            let former: Vec<MemberId> = node.members().of_process(&ids, process, Some(id)).collect();
            node.propose_change(&members::promote(id, former.into_iter()), &[]);
        }
        Change::Remove(id, _) | Change::Depart(id, _) => {
            node.propose_change(&members::remove(id), &[]);
        }
        Change::LeaveJoint => {
            node.propose_change(&Default::default(), &[]);
        }
    }
}
