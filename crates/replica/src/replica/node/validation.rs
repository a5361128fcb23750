//! Validates incoming messages before anything else sees them.
//!
//! A frame that decodes may still be impossible. raft-rs panics on an append beyond the log, or on
//! the rejection of an entry that never existed, and the largest ballot would overflow a counter.
//!
//! This keeps a replica alive among faulty peers. It does not protect against plausible lies, such
//! as a second vote or the acknowledgement of an entry that was not written.

use std::collections::BTreeSet;

use raft::eraftpb::{Message, MessageType};
use raft::{Raft, StateRole};

use crate::ids::{MemberId, ProcessId, RunId, MEMBER_ID_MAX};
use crate::storage::memory::MemoryLog;

use crate::replica::lineage::Lineage;
use crate::replica::message::{Ballot, PeerMessage, StateMessage};

/// No real term or round is so far ahead; a message that claims it would exhaust them.
const JUMP_MAX: u64 = 1 << 32;
/// Our own reasons have some hundred bytes. They go to the operator's log.
const REASON_BYTES_MAX: usize = 4096;

type Validity = Result<(), &'static str>;

/// What the receiver knows when a message arrives.
#[derive(Clone, Copy, Debug)]
pub(in crate::replica) struct View {
    pub me: ProcessId,
    pub from: ProcessId,
    /// The incarnation of the sender that is connected.
    pub run: Option<RunId>,
    /// The highest round of the bootstrap so far. `None` once ballots are ignored.
    pub highest_round: Option<u64>,
}

impl View {
    /// Refuses a message that no correct peer sends. [`raft_message`] checks Raft messages.
    pub(in crate::replica) fn validate(&self, message: &PeerMessage) -> Validity {
        let from = self.from;
        match message {
            PeerMessage::Standing(standing) => match &standing.member {
                Some((theirs, id)) => lineage(theirs).and_then(|()| holds(theirs, *id, from)),
                None => Ok(()),
            },
            PeerMessage::Welcome(theirs, id) => {
                lineage(theirs).and_then(|()| holds(theirs, *id, self.me))
            }
            PeerMessage::Prepare(ballot) => self.validate_ballot(*ballot, Some(from)),
            PeerMessage::Accept(ballot, theirs) => {
                self.validate_ballot(*ballot, Some(from)).and_then(|()| lineage(theirs))
            }
            PeerMessage::Promise(_, Some((accepted, theirs))) => {
                self.validate_ballot(*accepted, None).and_then(|()| lineage(theirs))
            }
            PeerMessage::Refused(promised) => self.validate_ballot(*promised, None),
            PeerMessage::Promise(_, None) | PeerMessage::Accepted(_) | PeerMessage::Raft(..) => {
                Ok(())
            }
            PeerMessage::Restore(_) => Ok(()),
            PeerMessage::Snapshot(..)
            | PeerMessage::Entries(..)
            | PeerMessage::Members(_)
            | PeerMessage::Check(..)
            | PeerMessage::Disk(_)
            | PeerMessage::Read(..) => Ok(()),
            PeerMessage::State(_, StateMessage::Over(Some(why)) | StateMessage::Refused(why))
                if why.len() > REASON_BYTES_MAX =>
            {
                Err("a reason that is too long")
            }
            PeerMessage::State(..) => Ok(()),
            PeerMessage::Report(_) | PeerMessage::AskFitness(_) | PeerMessage::Fitness(_) => Ok(()),
            // Otherwise a peer could use up the request numbers of another incarnation.
            PeerMessage::Prefer(request) => {
                let is_its_own =
                    request.origin.process == from && self.run == Some(request.origin.run);
                is_its_own
                    .then_some(())
                    .ok_or("a transfer request in the name of another incarnation")
            }
        }
    }

    /// `proposer`: whose ballot it must be.
    fn validate_ballot(&self, ballot: Ballot, proposer: Option<ProcessId>) -> Validity {
        let Some(highest_round) = self.highest_round else { return Ok(()) };
        if proposer.is_some_and(|process| process.0 != ballot.process) {
            return Err("a ballot of another process");
        }
        if ballot.round > highest_round.saturating_add(JUMP_MAX) {
            return Err("an invalid ballot");
        }
        Ok(())
    }
}

/// Refuses a lineage that forming can't decide on and an operator's act can't begin.
pub(in crate::replica) fn lineage(lineage: &Lineage) -> Validity {
    let members = &lineage.members;
    let ids: BTreeSet<MemberId> = members.iter().map(|member| member.id).collect();
    let processes: BTreeSet<ProcessId> = members.iter().map(|member| member.process).collect();
    if members.is_empty() {
        Err("a lineage without members")
    } else if ids.len() < members.len() {
        Err("a lineage with a duplicate member id")
    } else if processes.len() < members.len() {
        Err("a lineage with a duplicate process")
    } else if ids.iter().any(|id| id.get() > MEMBER_ID_MAX) {
        Err("a lineage with an invalid member id")
    } else if lineage.generation == 0 || lineage.generation == u32::MAX {
        Err("a lineage with an invalid generation")
    } else if lineage.ancestors.is_empty() && lineage.inherited != 0 {
        Err("a lineage that inherits from no parent")
    } else if lineage.ancestors.len() >= lineage.generation as usize {
        Err("a lineage with more ancestors than generations before it")
    } else if lineage.ancestors.contains(&lineage.id) {
        Err("a lineage that is its own ancestor")
    } else {
        Ok(())
    }
}

/// Who was admitted later has an id that the lineage does not name; a named one belongs to one process.
fn holds(lineage: &Lineage, id: MemberId, process: ProcessId) -> Validity {
    let other = lineage.members.iter().any(|member| member.id == id && member.process != process);
    if other {
        Err("a member id that belongs to another process")
    } else if id.get() > MEMBER_ID_MAX {
        Err("an invalid member id")
    } else {
        Ok(())
    }
}

/// Refuses a message that raft-rs would panic on, or that its checks take for granted.
pub(in crate::replica) fn raft_message(raft: &Raft<MemoryLog>, message: &Message) -> Validity {
    use MessageType::*;
    let last = raft.raft_log.last_index();
    if message.to != raft.id {
        return Err("addressed to another member");
    }
    if message.from == raft.id {
        return Err("sent with this member's own id");
    }
    if message.term > raft.term.saturating_add(JUMP_MAX) {
        return Err("an invalid term");
    }
    if message.term == 0 {
        return Err("without a term");
    }
    let kind = message.get_msg_type();
    let is_known = matches!(
        kind,
        MsgAppend
            | MsgSnapshot
            | MsgAppendResponse
            | MsgHeartbeat
            | MsgHeartbeatResponse
            | MsgRequestVote
            | MsgRequestVoteResponse
            | MsgRequestPreVote
            | MsgRequestPreVoteResponse
            | MsgTimeoutNow
    );
    if !is_known {
        return Err("of a type that members do not send");
    }
    // A leader that stood still, or a line that did: its log was the true one then. raft-rs looks at nothing in such a
    // message, and tells the sender of the present term where that helps.
    if message.term < raft.term {
        return Ok(());
    }
    match kind {
        MsgAppend => append(raft, message),
        MsgSnapshot => log_start(raft, message),
        // A leader commits here no more than this member has acknowledged, in this life or an earlier one.
        MsgHeartbeat if message.commit > last => {
            Err("a heartbeat commits entries that this member has acknowledged and does not \
                 have; if raft.data_dir is an older copy, move it away and restart to rebuild \
                 this replica from the others")
        }
        MsgAppendResponse | MsgHeartbeatResponse if message.request_snapshot != 0 => {
            Err("asks for a snapshot")
        }
        MsgAppendResponse | MsgHeartbeatResponse
            if raft.state == StateRole::Leader && message.term == raft.term =>
        {
            response(last, message)
        }
        // A candidate's log must be on disk. An orderly hand-over waits for that; raft-rs does not look again.
        MsgTimeoutNow if raft.raft_log.persisted != last => {
            Err("asks this member to campaign before its log is on disk")
        }
        _ => Ok(()),
    }
}

/// An answer to this leader, in its term.
fn response(last: u64, message: &Message) -> Validity {
    if message.reject && (message.index > last || message.reject_hint > last) {
        Err("rejects entries that do not exist")
    } else if message.index > last {
        Err("acknowledges entries that do not exist")
    } else {
        Ok(())
    }
}

/// What [`crate::replica::log_start::LogStart::decode`] took may still not be meant for this member.
fn log_start(raft: &Raft<MemoryLog>, message: &Message) -> Validity {
    let metadata = message.get_snapshot().get_metadata();
    let conf = metadata.get_conf_state();
    let is_member = [&conf.voters, &conf.learners, &conf.voters_outgoing]
        .iter()
        .any(|ids| ids.contains(&raft.id));
    if message.term == raft.term && raft.state == StateRole::Leader {
        Err("a log start from a second leader of the same term")
    } else if !is_member {
        Err("a log start without this member")
    } else if metadata.term > message.term {
        Err("a log start from a future term")
    } else {
        Ok(())
    }
}

/// The first committed entry for which an append from a current leader has another term. raft-rs
/// would panic on it, or acknowledge it without a comparison.
pub(super) fn contradiction(raft: &Raft<MemoryLog>, message: &Message) -> Option<u64> {
    let log = &raft.raft_log;
    if message.get_msg_type() != MessageType::MsgAppend || message.term < raft.term {
        return None;
    }
    let previous = (message.index, message.log_term);
    let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
    // Compacted entries cannot be compared, and an unreadable term proves nothing.
    let differs = |&(index, term): &(u64, u64)| {
        index >= log.first_index() && term > 0 && log.term(index).is_ok_and(|own| own != term)
    };
    let mut committed =
        [previous].into_iter().chain(entries).take_while(|it| it.0 <= log.committed);
    committed.find(differs).map(|(index, _)| index)
}

fn append(raft: &Raft<MemoryLog>, message: &Message) -> Validity {
    if message.term == raft.term && raft.state == StateRole::Leader {
        return Err("an append from a second leader of the same term");
    }
    let entries = &message.entries;
    if message.index.checked_add(entries.len() as u64 + 1).is_none() {
        return Err("an append beyond the highest possible index");
    }
    // raft-rs says "term 0" of every index outside its log, and would take such an append for one that fits.
    if message.log_term == 0 && message.index != 0 {
        return Err("an append after an entry without a term");
    }
    let mut term = message.log_term.max(1);
    for (entry, index) in entries.iter().zip(message.index + 1..) {
        if entry.index != index || entry.term < term || entry.term > message.term {
            return Err("an append whose entries are out of order");
        }
        term = entry.term;
    }
    if contradiction(raft, message).is_some() {
        return Err("an append that contradicts committed entries");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LogIndex, RunId};
    use crate::replica::config::{Limits, Timing};
    use crate::replica::lineage::{Kinship, Member, ANCESTORS_MAX};
    use crate::replica::node::members::initial_conf_state;
    use crate::replica::node::{Applying, Node};
    use raft::eraftpb::Entry;

    /// Member 1 in term 3, with entry 2 of that term committed and entry 3 on its way to the disk.
    fn follower_of_term_3() -> Node {
        let member = |n: u16| Member {
            process: ProcessId(n),
            run: RunId(1),
            id: MemberId::new(1 + u64::from(n)).unwrap(),
        };
        let members = (0..3).map(member).collect();
        let lineage =
            Lineage { generation: 1, id: 7, ancestors: Vec::new(), inherited: 0, members };
        let log = MemoryLog::new(initial_conf_state(&lineage), None);
        let mut node =
            Node::new(lineage, member(0).id, log, 0, &Timing::default(), &Limits::default(), true)
                .unwrap();
        for (index, log_term, terms) in [(0, 0, vec![1, 3]), (2, 3, vec![3])] {
            let entries: Vec<Entry> = terms
                .into_iter()
                .zip(index + 1..)
                .map(|(term, index)| Entry { index, term, ..Entry::default() })
                .collect();
            let mut append = Message {
                from: 2,
                to: 1,
                term: 3,
                index,
                log_term,
                commit: 2,
                ..Message::default()
            };
            append.set_msg_type(MessageType::MsgAppend);
            append.set_entries(entries.into());
            node.step(append).unwrap();
            let write = node.pass(Applying::Goes).write.unwrap().id;
            if index == 0 {
                node.persisted(write);
            }
        }
        node
    }

    #[test]
    fn what_a_deposed_leader_says_is_no_contradiction_and_tells_it_of_the_term() {
        let contradiction = Entry { index: 2, term: 1, ..Entry::default() };
        for (kind, entries, is_answered) in [
            (MessageType::MsgAppend, vec![contradiction], true),
            (MessageType::MsgHeartbeat, vec![], true),
            (MessageType::MsgTimeoutNow, vec![], false),
        ] {
            let mut node = follower_of_term_3();
            let mut late = Message {
                from: 3,
                to: 1,
                term: 1,
                index: 1,
                log_term: 1,
                commit: 9,
                ..Message::default()
            };
            late.set_msg_type(kind);
            late.set_entries(entries.into());
            assert_eq!(node.step(late), Ok(()), "{kind:?}");
            let mut pass = node.pass(Applying::Goes);
            node.persisted(node.last_write());
            pass.messages.append(&mut node.pass(Applying::Goes).messages);
            let answers =
                pass.messages.iter().filter(|answer| answer.to == 3 && answer.term == 3).count();
            assert_eq!(
                (answers, node.log_end()),
                (usize::from(is_answered), (crate::ids::Term(3), crate::ids::LogIndex(3))),
                "{kind:?}"
            );
        }
    }

    #[test]
    fn an_append_that_begins_before_what_is_left_in_memory_is_answered() {
        let member = |n: u16| Member {
            process: ProcessId(n),
            run: RunId(1),
            id: MemberId::new(1 + u64::from(n)).unwrap(),
        };
        let lineage = Lineage {
            generation: 1,
            id: 7,
            ancestors: Vec::new(),
            inherited: 0,
            members: vec![member(0), member(1)],
        };
        let log = MemoryLog::new(initial_conf_state(&lineage), None);
        let mut node =
            Node::new(lineage, member(0).id, log, 0, &Timing::default(), &Limits::default(), false)
                .unwrap();
        let entries: Vec<Entry> =
            (1..=4).map(|index| Entry { index, term: 1, ..Entry::default() }).collect();
        let mut append = Message { from: 2, to: 1, term: 1, commit: 4, ..Message::default() };
        append.set_msg_type(MessageType::MsgAppend);
        append.set_entries(entries.into());
        node.step(append.clone()).unwrap();
        while node.has_ready(Applying::Goes) {
            let pass = node.pass(Applying::Goes);
            if let Some(last) = pass.committed.last() {
                node.applied(crate::ids::LogIndex(last.index));
            }
        }
        node.drop_through(crate::ids::LogIndex(3));
        // A leader that has heard nothing of this member yet begins at the start.
        assert_eq!(node.step(append), Ok(()));
        assert!(node.pass(Applying::Goes).messages.iter().any(|m| !m.reject && m.index == 4));
    }

    #[test]
    fn a_lineage_forgets_its_oldest_ancestors_and_stays_valid() {
        let survivor =
            Member { process: ProcessId(0), run: RunId(1), id: MemberId::new(1).unwrap() };
        let mut lineages = vec![Lineage {
            generation: 1,
            id: 1,
            ancestors: Vec::new(),
            inherited: 0,
            members: vec![survivor],
        }];
        for id in 2..=ANCESTORS_MAX as u64 + 2 {
            lineages.push(lineages.last().unwrap().continued_by(survivor, id, LogIndex(id)));
        }
        assert!(lineages.iter().all(|lineage| super::lineage(lineage).is_ok()));
        let last = lineages.last().unwrap();
        assert_eq!(last.ancestors.len(), ANCESTORS_MAX);
        assert_eq!(lineages[0].kinship_of(last), Kinship::Unrelated);
        assert_eq!(lineages[1].kinship_of(last), Kinship::Descendant);
        assert_eq!(last.kinship_of(&lineages[1]), Kinship::Ancestor);
    }
}
