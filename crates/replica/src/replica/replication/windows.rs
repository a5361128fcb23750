//! Applies each peer's flow controller (`flow/`) to raft-rs and to the snapshot sender.
//!
//! raft-rs counts messages, not bytes. So it gets a window of one append for each follower, and
//! that window is opened again for as long as the follower's flow controller allows.

use raft::eraftpb::{Message, MessageType};

use crate::ids::{LogIndex, MemberId, ProcessId, Time};
use crate::replica::config::ReplicaConfig;
use crate::replica::disk::is_control;
use crate::replica::flow::WindowBounds;
use crate::replica::membership::peers::{Peer, Peers};
use crate::replica::message::{Report, StateMessage};
use crate::replica::node::Node;
use crate::storage::memory::cost;
use crate::types::disk::DiskState;

#[derive(Clone, Copy)]
pub enum Direction {
    Sent,
    Received,
}

/// Passes the round trips to the flow controllers. Returns the window that keeps the fastest
/// majority busy.
pub fn tick(
    peers: &mut Peers,
    config: &ReplicaConfig,
    leads: bool,
    now: Time,
    mut set_snapshot_window: impl FnMut(ProcessId, usize),
) -> usize {
    let (bounds, mut windows) = (config.limits.window_bounds(), Vec::new());
    for (process, peer) in peers.all_connected_mut() {
        // With much jitter, the shortest round trip gives a window far below what the path carries.
        // A follower that keeps up is served anyway, but one that starts far behind would stay there.
        let answered_us = peer
            .round_trips
            .ms()
            .filter(|_| leads && peer.progress.is_catching_up())
            .map_or(0, |ms| ms * 1_000);
        peer.flow.tick(peer.link.min_round_trip_us.max(answered_us), now);
        set_snapshot_window(process, peer.flow.snapshot_window(bounds));
        if !leads {
            peer.flow.forget_from(LogIndex(0));
        } else if config.voters.contains(&process) {
            windows.push(peer.flow.window(bounds));
        }
    }
    share_bottleneck(peers, config, now);
    windows.sort_unstable_by(|a, b| b.cmp(a));
    windows.get((config.voters.len() / 2).max(1) - 1).copied().unwrap_or(0)
}

/// TCP divides a shared bottleneck by connections. Under overload, the follower with the smaller
/// share would fall behind until the log is full, and a failover would wait for it to catch up.
fn share_bottleneck(peers: &mut Peers, config: &ReplicaConfig, now: Time) {
    let bounds = config.limits.window_bounds();
    let yields = |peer: &Peer| {
        let mut voters = peers.connected().filter(|(process, _)| config.voters.contains(process));
        voters.any(|(_, other)| peer.flow.should_yield_to(&other.flow, bounds, now))
    };
    let yielding: Vec<ProcessId> =
        peers.connected().filter(|(_, peer)| yields(peer)).map(|(process, _)| process).collect();
    for (process, peer) in peers.all_connected_mut() {
        peer.flow.set_yielding(yielding.contains(&process));
    }
}

/// The longest round trip that the transport has measured to a voter.
pub fn longest_round_trip_ms(peers: &Peers, config: &ReplicaConfig) -> u64 {
    let voters = peers.all().filter(|(process, _)| config.voters.contains(process));
    voters.map(|(_, peer)| peer.link.round_trip_us).max().unwrap_or(0) / 1_000
}

/// Lets a leader send the next append to each follower whose window has space.
pub fn open(node: &mut Node, peers: &mut Peers, bounds: WindowBounds, now: Time) {
    for (_, peer) in peers.all_connected_mut() {
        let Some(member) = peer.member_in(node.lineage().id) else { continue };
        let Some(progress) = node.progress(member) else { continue };
        peer.flow.forget_from(LogIndex(progress.next_idx));
        peer.flow.acknowledged(LogIndex(progress.matched), now);
        if progress.ins.full() && peer.flow.may_send(bounds) {
            node.open_window(member, peer.commit_sent);
        }
    }
}

/// Removes the entries from an append to a follower that grants no credit. What is left still tells
/// the leader where that follower's log ends. A full disk still takes control entries.
pub fn withhold_entries(node: &mut Node, peer: &Peer, message: &mut Message) {
    if peer.flow.is_paused() && message.get_msg_type() == MessageType::MsgAppend {
        let is_full = peer.disk.is_some_and(|it| it.state == DiskState::ShortOfSpace);
        let kept = message.entries.iter().take_while(|it| is_full && is_control(it)).count();
        if let Some((first, member)) = message.entries.get(kept).zip(MemberId::new(message.to)) {
            node.not_sent(member, LogIndex(first.index));
        }
        message.entries.truncate(kept);
    }
}

/// Counts a Raft message that is about to leave.
pub fn sent(peer: &mut Peer, message: &Message, bounds: WindowBounds, now: Time) {
    if message.get_msg_type() != MessageType::MsgAppend {
        return;
    }
    peer.commit_sent = LogIndex(message.commit);
    if let Some((first, last)) = message.entries.first().zip(message.entries.last()) {
        let bytes = message.entries.iter().map(cost).sum();
        peer.flow.sent((LogIndex(first.index), LogIndex(last.index)), bytes, bounds, now);
    }
}

/// The transport has dropped a Raft message. raft-rs is told at once, because it would otherwise
/// send a whole window after the gap.
pub fn dropped(node: &mut Node, peer: &mut Peer, lineage: u64, message: &Message) {
    let first =
        message.entries.first().filter(|_| message.get_msg_type() == MessageType::MsgAppend);
    if let Some((first, member)) = first.zip(peer.member_in(lineage)) {
        node.not_sent(member, LogIndex(first.index));
        peer.flow.dropped(LogIndex(first.index));
    }
}

/// Whether `message` is a heartbeat response from a follower whose entries are merely queued.
/// raft-rs would take it as a sign that they were lost.
pub fn proves_no_loss(node: &Node, peer: &mut Peer, message: &Message, now: Time) -> bool {
    let matched = || MemberId::new(message.from).map_or(LogIndex(0), |it| node.matched(it));
    message.get_msg_type() == MessageType::MsgHeartbeatResponse
        && node.is_leader()
        && message.term == node.term().0
        && peer.takes_what_is_sent(matched(), now)
}

/// Counts a step of the snapshot transfer with this number.
pub fn snapshot_step(
    peer: &mut Peer,
    (number, step): (u64, &StateMessage),
    direction: Direction,
    bounds: WindowBounds,
    now: Time,
) {
    match (step, direction) {
        (StateMessage::Piece(part, at, bytes), Direction::Sent) => {
            let end = (*part, at + bytes.len() as u64);
            peer.flow.sent_piece((number, end), bytes.len(), bounds, now);
        }
        (StateMessage::Taken(part, offset), Direction::Received) => {
            peer.flow.acknowledged_piece(number, *part, *offset, now);
        }
        (StateMessage::Refused(_), Direction::Sent)
        | (StateMessage::Over(_), Direction::Received) => peer.flow.end_transfer(),
        _ => {}
    }
}

/// Takes the credit in a follower's report. `holder` keeps the leader's log at its memory limit.
pub fn credit_granted(
    node: &Node,
    peer: &mut Peer,
    report: &Report,
    holder: Option<MemberId>,
    bounds: WindowBounds,
    now: Time,
) {
    let member = peer.member_in(node.lineage().id);
    let matched = member.map_or(0, |member| node.matched(member).0);
    // It is further behind in delivering than in receiving.
    let holds_log = holder.is_some()
        && holder == member
        && matched.saturating_sub(report.delivered.0) > node.last_index().0 - matched;
    peer.flow.reported(report.credit, holds_log, bounds, now);
}
