//! The role of the leader.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::replica::control::Control;
use crate::replica::logs::refused::RefusedMembers;
use crate::replica::membership::admission::Admission;
use crate::replica::membership::peers::Peers;
use crate::replica::membership::View;
use crate::replica::node::Node;
use crate::replica::reads::Confirmation;
use crate::replica::snapshot::Sources;
use crate::replica::timing::delivery_lag::Sample;
use crate::replica::timing::follower_progress::Observation;
use crate::replica::timing::marks::Marks;
use crate::replica::transfer::{Grants, Resignation};

use super::absence::AbsentMembers;
use super::pacing::Pacing;
use super::progress::{ApplyWatch, CommitWatch};

/// One term of leadership. The public fields are components with private state of their own.
pub struct Leading {
    term: Term,
    first_index: LogIndex,
    elected_at: Time,
    processed_at_election: LogIndex,
    /// The ticks of this term, in millionths of the election timeout that applied to each.
    ticked: u64,
    /// The window that a majority needs, in bytes.
    window: usize,
    /// The levels and adoptions that it has proposed. Several may wait for their commit at once.
    proposed: Vec<Control>,
    /// The followers whose latest advert was sent in this term.
    advertisers: BTreeSet<ProcessId>,
    /// What each member had acknowledged when it last held a backlog.
    backlogged: BTreeMap<MemberId, LogIndex>,
    marks: Marks,
    commits: CommitWatch,
    pub applies: ApplyWatch,
    pub absent: AbsentMembers,
    pub refused: RefusedMembers,
    pub admission: Admission,
    pub pacing: Pacing,
    pub resignation: Resignation,
    pub confirmation: Confirmation,
    pub drain_grants: Grants,
}

impl Leading {
    pub fn new(node: &Node, processed: LogIndex, elected_at: Time) -> Self {
        // Nothing has been proposed yet, so the last entry is the first of the term.
        let first_index = node.last_index();
        Self {
            term: node.term(),
            first_index,
            elected_at,
            processed_at_election: processed,
            ticked: 0,
            window: 0,
            proposed: Vec::new(),
            advertisers: BTreeSet::new(),
            backlogged: BTreeMap::new(),
            marks: Marks::default(),
            commits: CommitWatch::default(),
            applies: ApplyWatch::default(),
            absent: AbsentMembers::default(),
            refused: RefusedMembers::default(),
            admission: Admission::default(),
            pacing: Pacing::default(),
            resignation: Resignation::default(),
            confirmation: Confirmation::new(first_index),
            drain_grants: Grants::default(),
        }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    /// The index of the term's first entry.
    pub fn first_index(&self) -> LogIndex {
        self.first_index
    }

    /// The last entry that the apply workers had processed when the term began.
    pub fn processed_at_election(&self) -> LogIndex {
        self.processed_at_election
    }

    pub fn led_ms(&self, now: Time) -> u64 {
        now.millis_since(self.elected_at)
    }

    pub fn count_ticks(&mut self, elapsed_ms: u64, election_ms: u64) {
        self.ticked += 1_000_000 * elapsed_ms / election_ms.max(1);
    }

    /// How often raft-rs has found that a majority responds. It counts ticks and not time, so a
    /// leader that was frozen has confirmed nothing.
    pub fn quorum_checks(&self) -> u64 {
        self.ticked / 1_000_000
    }

    /// `logs_wait`: the host is waiting for a commit.
    pub fn tick(&mut self, node: &Node, logs_wait: bool, view: &View) {
        // A report is half a round trip old, and so is the commit index that its sender knew.
        let every_ms = view.at_least_round_trips(2, view.election_ms / 2);
        self.marks.note(view.now, every_ms, node.last_index(), node.commit_index());
        self.commits.observe(node.commit_index(), logs_wait, view.now);
    }

    /// Records how each follower has progressed. Called on each tick.
    pub fn observe_followers(&self, node: &Node, peers: &mut Peers, sources: &Sources, now: Time) {
        let (lineage, last, commit) = (node.lineage().id, node.last_index(), node.commit_index());
        for member in node.configured_members() {
            let Some(peer) = peers.get_mut(member.process) else { continue };
            // During a replacement, a process has two members. A newcomer names its member only
            // once that is on its disk.
            if peer.member_in(lineage) == Some(member.id) || peer.run == Some(member.run) {
                let matched = node.matched(member.id);
                let keeps_up = matched >= self.first_index && self.keeps_up(matched);
                let delivered = peer.report.map(|report| report.delivered);
                peer.progress
                    .observe(Observation { matched, last, commit, keeps_up, delivered }, now);
                if peer.report.is_some_and(|it| !it.wants_entries(peer.last_entry(matched))) {
                    peer.progress.observe_refusal(now);
                }
                if let Some(report) = peer.report {
                    let keeps_up = self.keeps_up(report.delivered);
                    let applied = LogIndex(report.delivered.0.saturating_sub(report.held_entries));
                    // A takeover may commit the whole log, even what is only on its way.
                    let sample = Sample::new(last, applied, keeps_up, sources.get(member.process));
                    peer.progress.observe_delivery(sample, now);
                }
            }
        }
    }

    /// Where the log ended a moment ago.
    pub fn recent_end(&self) -> Option<LogIndex> {
        self.marks.recent_end()
    }

    /// A member that has reached `index` has what was committed a moment ago.
    pub fn keeps_up(&self, index: LogIndex) -> bool {
        self.marks.keeps_delivering(index)
    }

    /// How long logs have been waiting without any commit.
    pub fn stalled_ms(&self, now: Time) -> u64 {
        self.commits.stalled_ms(now)
    }

    pub fn window(&self) -> usize {
        self.window
    }

    pub fn set_window(&mut self, bytes: usize) {
        self.window = bytes;
    }

    pub fn has_proposed(&self, control: &Control) -> bool {
        self.proposed.contains(control)
    }

    pub fn proposed(&mut self, control: Control) {
        self.proposed.push(control);
    }

    /// An advert has arrived. It is of this term if it follows an acknowledgement on the same link.
    pub fn advert_received(&mut self, from: ProcessId, matched: LogIndex) {
        if matched >= self.first_index {
            self.advertisers.insert(from);
        }
    }

    /// An older advert may name a candidate that its sender has since withdrawn from another leader.
    pub fn has_current_advert(&self, process: ProcessId) -> bool {
        self.advertisers.contains(&process)
    }

    /// Without this, a member whose backlog has just ended would seem to be behind the start of
    /// the log, and would no longer be waited for.
    pub fn note_backlogs(&mut self, node: &Node, peers: &Peers, sources: &Sources) {
        for (process, advert) in sources.all() {
            let peer = peers.get(process);
            let is_witness = peer.and_then(|peer| peer.report).is_some_and(|it| it.is_witness);
            let member = peer.and_then(|peer| peer.member_in(node.lineage().id));
            if let Some(member) = member
                && (is_witness || advert.holds_backlog())
            {
                self.backlogged.insert(member, node.matched(member));
            }
        }
    }

    pub(super) fn last_backlogged(&self, member: MemberId) -> LogIndex {
        self.backlogged.get(&member).copied().unwrap_or_default()
    }
}
