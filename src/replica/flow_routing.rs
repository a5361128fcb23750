//! Connects the peers' flow controllers (`flow/`) to raft-rs and to the snapshot sender.
//!
//! raft-rs counts messages, not bytes. So it gets a window of one append for each follower, and
//! that window is opened again for as long as the follower's flow controller allows.

use raft::eraftpb::{Message, MessageType};

use super::group::{Phase, Replica};
use super::message::{Credit, PeerMessage, Report, StateMessage};
use crate::ids::{Level, LogIndex, ProcessId};
use crate::storage::memory::cost;
use crate::types::link::LinkStatus;

impl Replica {
    /// Sets only [`LinkStatus::has_backlog`].
    #[deprecated(note = "use `set_link`")]
    pub fn set_backlog(&mut self, peer: ProcessId, backlog: bool) {
        if let Some(peer) = self.peers.connected_mut(peer) {
            peer.link.has_backlog = backlog;
        }
    }

    /// Takes what the transport has measured on the link to `peer`. Call it regularly, and before
    /// each heartbeat response, which is handled differently while the link has a backlog.
    pub fn set_link(&mut self, peer: ProcessId, link: LinkStatus) {
        if let Some(peer) = self.peers.connected_mut(peer) {
            peer.link = link;
        }
    }

    /// Passes the round trips on to everything that follows them.
    pub(super) fn tick_flows(&mut self) {
        let (bounds, now) = (self.config.limits.window_bounds(), self.clock.now);
        let (leads, voters) = (self.leads(), &self.config.voters);
        let mut windows = Vec::new();
        for (process, peer) in self.peers.all_connected_mut() {
            peer.flow.tick(peer.link.min_round_trip_us, now);
            // Earlier releases end a transfer that exceeds their fixed window.
            if peer.levels.is_some_and(|levels| levels.know(Level::SNAPSHOTS)) {
                self.snapshots.set_send_window(process, peer.flow.snapshot_window(bounds));
            }
            if !leads {
                peer.flow.forget_from(LogIndex(0));
            } else if voters.contains(&process) {
                windows.push(peer.flow.window(bounds));
            }
        }
        if let Some(leading) = &mut self.leading {
            // Enough to keep the followers busy that a majority needs.
            windows.sort_unstable_by(|a, b| b.cmp(a));
            leading.window = windows.get((voters.len() / 2).max(1) - 1).copied().unwrap_or(0);
        }
        let of_voters = self.peers.all().filter(|(process, _)| voters.contains(process));
        let slowest_us = of_voters.map(|(_, peer)| peer.link.round_trip_us).max();
        self.clock.election.follow(slowest_us.unwrap_or(0) / 1_000);
        self.election.set_timeout_ms(self.clock.election.ms());
    }

    /// The bytes that may be proposed and not committed. A larger amount would only let a long log
    /// stand in front of the short ones of other partitions.
    pub(super) fn proposal_window(&self) -> usize {
        let window = self.leading.as_ref().map_or(0, |leading| leading.window);
        window.max(self.config.limits.window_min_bytes)
    }

    /// Lets raft-rs send the next append to each follower whose window has space.
    pub(super) fn open_windows(&mut self) {
        let (bounds, now) = (self.config.limits.window_bounds(), self.moment());
        let Phase::Member(node) = &mut self.phase else { return };
        if !node.is_leader() {
            return;
        }
        for (_, peer) in self.peers.all_connected_mut() {
            let Some(member) = peer.member_in(node.lineage().id) else { continue };
            let Some(progress) = node.progress(member) else { continue };
            peer.flow.forget_from(LogIndex(progress.next_idx));
            peer.flow.acknowledged(LogIndex(progress.matched), now);
            if progress.ins.full() && peer.flow.may_send(bounds) {
                node.open_window(member, peer.commit_sent);
            }
        }
    }

    /// Counts a Raft message that is about to leave.
    pub(super) fn note_append(&mut self, to: ProcessId, message: &Message) {
        let (bounds, now) = (self.config.limits.window_bounds(), self.moment());
        let is_append = message.get_msg_type() == MessageType::MsgAppend;
        let Some(peer) = self.peers.connected_mut(to).filter(|_| is_append) else { return };
        peer.commit_sent = LogIndex(message.commit);
        if let Some((first, last)) = message.entries.first().zip(message.entries.last()) {
            let bytes = message.entries.iter().map(cost).sum();
            peer.flow.sent((LogIndex(first.index), LogIndex(last.index)), bytes, bounds, now);
        }
    }

    /// Counts a step of a snapshot transfer that is sent to `peer`, or has come from it.
    pub(super) fn note_transfer_step(
        &mut self,
        peer: ProcessId,
        step: &PeerMessage,
        is_sent: bool,
    ) {
        let (bounds, now) = (self.config.limits.window_bounds(), self.moment());
        let PeerMessage::State(number, step) = step else { return };
        let Some(flow) = self.peers.connected_mut(peer).map(|peer| &mut peer.flow) else { return };
        match (step, is_sent) {
            (StateMessage::Piece(part, at, bytes), true) => {
                let end = (*part, at + bytes.len() as u64);
                flow.sent_piece((*number, end), bytes.len(), bounds, now);
            }
            (StateMessage::Taken(part, offset), false) => {
                flow.acknowledged_piece(*number, *part, *offset, now);
            }
            (StateMessage::Refused(_), true) | (StateMessage::Over(_), false) => {
                flow.end_transfer()
            }
            _ => {}
        }
    }

    /// What this follower grants its leader, if that understands it.
    pub(super) fn credit(&self) -> Option<Credit> {
        let (node, leader) = (self.node()?, self.peers.get(self.leader_process()?)?);
        let level = leader.levels?.max.min(self.config.levels.max);
        // Half, because the leader learns of it late, and what it has sent by then still arrives.
        let free =
            self.config.limits.log_memory_bytes.saturating_sub(self.streams.held_bytes()) / 2;
        let bytes = if self.refuses_payload() { 0 } else { free.max(1) as u64 };
        (level >= Level::SNAPSHOTS).then_some(Credit { bytes, received: node.last_index() })
    }

    /// Takes the credit in a follower's report.
    pub(super) fn note_credit(&mut self, from: ProcessId, report: &Report) {
        let (bounds, now) = (self.config.limits.window_bounds(), self.clock.now);
        let Some(node) = self.node().filter(|node| node.is_leader()) else { return };
        let member = self.peers.get(from).and_then(|peer| peer.member_in(node.lineage().id));
        let matched = member.and_then(|id| node.progress(id)).map_or(0, |it| it.matched);
        let holds_log = self.memory().bytes() >= self.config.limits.log_memory_bytes
            && self.retention.holding().is_some_and(|holding| Some(holding.member) == member)
            && matched.saturating_sub(report.delivered.0) > node.last_index().0 - matched;
        if let Some(peer) = self.peers.connected_mut(from) {
            peer.flow.reported(report.credit, holds_log, bounds, now);
        }
    }
}
