//! Carries requests for a read index to the leader, which may be this replica, and its answers back.

use crate::ids::{ProcessId, Time};
use crate::replica::membership::peers::Peers;
use crate::replica::membership::View;
use crate::replica::message::PeerMessage;
use crate::replica::node::Node;
use crate::replica::payload::Origin;
use crate::types::read::{ReadError, ReadMessage};
use crate::types::snapshot::DatabaseState;

use super::barriers::{Barriers, Obstacle};
use super::confirmation::{take_round, Confirmation, Reader};

/// Both sides of the read barrier on one member.
pub struct Exchange<'a> {
    pub barriers: &'a mut Barriers,
    /// `None` unless it leads.
    pub confirmation: Option<&'a mut Confirmation>,
    pub node: &'a mut Node,
    pub peers: &'a Peers,
    pub me: Origin,
    pub messages: &'a mut Vec<(ProcessId, PeerMessage)>,
}

impl Exchange<'_> {
    /// Asks the leader about the reads that have no index yet.
    pub fn request(&mut self, now: Time) {
        let Some((leader, process)) = self.node.leader().zip(self.peers.leader_of(self.node))
        else {
            return;
        };
        if !self.node.is_leader() && self.peers.get(process).is_none_or(|it| it.run.is_none()) {
            return;
        }
        let Some(read) = self.barriers.due_request((self.node.term(), leader), now) else { return };
        if process == self.me.process {
            self.confirm(Reader { process, run: self.me.run, read });
        } else {
            self.send(process, ReadMessage::Request(read));
        }
    }

    pub fn receive(&mut self, from: ProcessId, lineage: u64, message: &ReadMessage) {
        let run = self.peers.get(from).and_then(|peer| peer.run);
        let Some(run) = run.filter(|_| lineage == self.node.lineage().id) else { return };
        match *message {
            ReadMessage::Request(read) => self.confirm(Reader { process: from, run, read }),
            ReadMessage::Index(read, index) => self.barriers.set_index(read, index),
        }
    }

    /// Sends the heartbeats that a leader needs for new requests.
    pub fn begin_round(&mut self) {
        if self.confirmation.as_mut().is_some_and(|it| it.begin_round()) {
            self.node.send_heartbeats();
        }
    }

    /// Takes the round out of a heartbeat response, before anything else sees the message.
    pub fn take_round(&mut self, from: ProcessId, message: &mut PeerMessage) {
        let PeerMessage::Raft(lineage, response) = message else { return };
        let Some((round, confirmation)) = take_round(response).zip(self.confirmation.as_mut())
        else {
            return;
        };
        let sender = self.peers.get(from).and_then(|peer| peer.member_in(*lineage));
        let is_current = *lineage == self.node.lineage().id && response.term == self.node.term().0;
        if let Some(sender) = sender.filter(|id| is_current && id.get() == response.from) {
            confirmation.echoed(sender, round);
        }
    }

    /// Answers the requests that a quorum has confirmed.
    pub fn answer(&mut self) {
        while let Some(confirmation) = &mut self.confirmation {
            let confirmed = confirmation.confirmed(self.node.id(), self.node.log().conf_state());
            let Some((Reader { process, run, read }, index)) = confirmed else { break };
            if process == self.me.process {
                self.barriers.set_index(read, index);
            } else if self.peers.get(process).is_some_and(|peer| peer.run == Some(run)) {
                self.send(process, ReadMessage::Index(read, index));
            }
        }
    }

    fn confirm(&mut self, reader: Reader) {
        if let Some(confirmation) = &mut self.confirmation {
            confirmation.request(reader, self.node.commit_index());
        }
    }

    fn send(&mut self, to: ProcessId, message: ReadMessage) {
        self.messages.push((to, PeerMessage::Read(self.node.lineage().id, message)));
    }
}

/// Why no read can succeed on this replica now. `expects_load`: a snapshot will replace the
/// database without help from the operator.
pub fn obstacle(database: DatabaseState, expects_load: bool, view: &View) -> Option<Obstacle> {
    if let Some(error) = index_obstacle(view) {
        return Some(Obstacle::Lasting(error));
    }
    let error = match database {
        DatabaseState::Clean | DatabaseState::Speculative if view.has_database => return None,
        DatabaseState::Clean | DatabaseState::Speculative => {
            ReadError::Database(DatabaseState::Missing)
        }
        state => ReadError::Database(state),
    };
    Some(if expects_load { Obstacle::Temporary(error) } else { Obstacle::Lasting(error) })
}

/// Why this replica cannot even obtain a read index.
pub fn index_obstacle(view: &View) -> Option<ReadError> {
    match () {
        () if view.is_leaving => Some(ReadError::ShuttingDown),
        () if view.exclusion.is_some() => Some(ReadError::Excluded),
        () => None,
    }
}
