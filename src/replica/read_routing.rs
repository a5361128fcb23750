//! Connects the read barrier (`reads/`) to the Raft node and the peers.

use crate::ids::{Level, ProcessId};
use crate::types::read::{ReadError, ReadMessage};
use crate::types::snapshot::DatabaseState;

use super::group::{Phase, Replica};
use super::message::PeerMessage;
use super::output::Event;
use super::reads::{self, Reader};

impl Replica {
    /// Starts a read barrier, and returns the number with which [`Event::Read`] reports its end. It
    /// succeeds once everything that was committed before this call has been delivered here.
    pub fn start_read(&mut self, timeout_ms: u64) -> u64 {
        self.stir();
        self.barriers.start(self.moment().plus_millis(timeout_ms))
    }

    /// An apply worker's progress may end a read barrier.
    pub fn read_awaits_delivery(&self) -> bool {
        self.barriers.awaits_delivery()
    }

    pub(super) fn on_read_message(&mut self, from: ProcessId, lineage: u64, message: ReadMessage) {
        let is_ours = self.node().is_some_and(|node| node.lineage().id == lineage);
        let Some(run) = self.peers.get(from).and_then(|peer| peer.run).filter(|_| is_ours) else {
            return;
        };
        match message {
            ReadMessage::Request(read) => {
                self.request_read_index(Reader { process: from, run, read })
            }
            ReadMessage::Index(read, index) => self.barriers.set_index(read, index),
        }
    }

    /// Takes the round out of a heartbeat response, before anything else sees the message.
    pub(super) fn note_read_round(&mut self, from: ProcessId, message: &mut PeerMessage) {
        let PeerMessage::Raft(lineage, response) = message else { return };
        let Some(round) = reads::take_round(response) else { return };
        let (Phase::Member(node), Some(leading)) = (&self.phase, &mut self.leading) else { return };
        let sender = self.peers.get(from).and_then(|peer| peer.member_in(*lineage));
        let is_current = *lineage == node.lineage().id && response.term == leading.term.0;
        if let Some(sender) = sender.filter(|id| is_current && id.get() == response.from) {
            leading.confirmation.echoed(sender, round);
        }
    }

    /// Before a pass: asks for a read index, and sends the heartbeats that a leader needs for it.
    pub(super) fn request_reads(&mut self) {
        if let Some((leader, read)) = self.due_read_request() {
            let (process, run) = (self.config.me, self.config.run);
            match self.node().map(|node| node.lineage().id) {
                Some(lineage) if leader != process => {
                    self.send(leader, PeerMessage::Read(lineage, ReadMessage::Request(read)));
                }
                _ => self.request_read_index(Reader { process, run, read }),
            }
        }
        let begins = self.leading.as_mut().is_some_and(|it| it.confirmation.begin_round());
        self.node_mut().filter(|_| begins).into_iter().for_each(|node| node.send_heartbeats());
    }

    /// After a pass: answers the confirmed requests, and ends the reads that are complete.
    pub(super) fn finish_reads(&mut self) {
        while let (Phase::Member(node), Some(leading)) = (&self.phase, &mut self.leading) {
            let confirmed = leading.confirmation.confirmed(node.id(), node.log().conf_state());
            let Some((Reader { process, run, read }, index)) = confirmed else { break };
            if process == self.config.me {
                self.barriers.set_index(read, index);
            } else if self.peers.get(process).is_some_and(|peer| peer.run == Some(run)) {
                let answer = PeerMessage::Read(node.lineage().id, ReadMessage::Index(read, index));
                self.send(process, answer);
            }
        }
        if !self.barriers.is_empty() {
            let (delivered, obstacle) = (self.streams.delivered_index(), self.read_obstacle());
            let (now, events) = (self.moment(), &mut self.out.events);
            self.barriers
                .poll(delivered, obstacle, now, |id, end| events.push(Event::Read(id, end)));
            self.stir();
        }
    }

    /// Marks the outgoing heartbeats with the open round.
    pub(super) fn append_read_round(&mut self) {
        let Some(round) = self.leading.as_ref().and_then(|it| it.confirmation.open_round()) else {
            return;
        };
        for (_, message) in &mut self.out.messages {
            if let PeerMessage::Raft(_, message) = message {
                reads::append_round(message, round);
            }
        }
    }

    fn due_read_request(&mut self) -> Option<(ProcessId, u64)> {
        if self.barriers.is_empty() || self.read_obstacle().is_some() {
            return None;
        }
        let (node, process) = (self.node()?, self.leader_process()?);
        let leader = (node.term(), node.leader()?);
        let is_reachable = node.is_leader() || self.peers.get(process)?.run.is_some();
        let now = self.moment();
        let read = is_reachable.then(|| self.barriers.due_request(leader, now))??;
        Some((process, read))
    }

    /// The first entry of this term commits everything that earlier leaders have committed.
    fn request_read_index(&mut self, reader: Reader) {
        if let (Phase::Member(node), Some(leading)) = (&self.phase, &mut self.leading) {
            leading.confirmation.request(reader, node.commit_index().max(leading.since));
        }
    }

    fn read_obstacle(&self) -> Option<ReadError> {
        let leader = self.leader_process().and_then(|leader| self.peers.get(leader));
        let levels = leader.filter(|leader| leader.run.is_some()).and_then(|leader| leader.levels);
        match self.snapshots.policy().database_state(&self.snapshot_view()) {
            _ if self.incarnation.leaving => Some(ReadError::ShuttingDown),
            _ if self.is_excluded() => Some(ReadError::Excluded),
            _ if levels.is_some_and(|it| !it.know(Level::READS)) => Some(ReadError::OldLeader),
            DatabaseState::Clean | DatabaseState::Speculative if self.has_database() => None,
            DatabaseState::Clean | DatabaseState::Speculative => {
                Some(ReadError::Database(DatabaseState::Missing))
            }
            state => Some(ReadError::Database(state)),
        }
    }
}
