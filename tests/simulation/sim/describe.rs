//! A message in a few words, for the transcript.

use mako_raft::replica::message::{Ballot, PeerMessage, StateMessage};
use raft::eraftpb::Message;

/// The message in a few words.
pub fn describe(message: &PeerMessage) -> String {
    match message {
        PeerMessage::Read(_, message) => format!("{message:?}"),
        PeerMessage::Members(message) => format!("{:.120}", format!("{message:?}")),
        PeerMessage::Standing(standing) => {
            let member = standing.member.as_ref().map_or("unformed".to_string(), |(lineage, id)| {
                format!("{id} of lineage {:016x}", lineage.id)
            });
            format!("standing: {member}{}", if standing.leaving { ", leaving" } else { "" })
        }
        PeerMessage::Prepare(at) => format!("prepare {}", ballot(at)),
        PeerMessage::Promise(at, None) => format!("promise {}", ballot(at)),
        PeerMessage::Promise(at, Some((before, lineage))) => {
            format!("promise {}, accepted {:016x} at {}", ballot(at), lineage.id, ballot(before))
        }
        PeerMessage::Accept(at, lineage) => format!("accept {:016x} at {}", lineage.id, ballot(at)),
        PeerMessage::Accepted(at) => format!("accepted {}", ballot(at)),
        PeerMessage::Refused(at) => format!("refused, promised {}", ballot(at)),
        PeerMessage::Welcome(lineage, id) => format!("welcome as {id} of lineage {:016x}", lineage.id),
        PeerMessage::CutOff { term, reason, .. } => format!("cut off by the leader of {term}: {reason}"),
        PeerMessage::Restore(lineage) => format!("may continue lineage {lineage:016x} alone"),
        PeerMessage::AskFitness(fitness) => format!("would campaign with {fitness:?}"),
        PeerMessage::Fitness(fitness) => format!("has {fitness:?}"),
        PeerMessage::Raft(lineage, message) => raft_message(*lineage, message),
        PeerMessage::Report(report) => format!("{report:?}"),
        PeerMessage::Prefer(wish) => format!("{wish:?}"),
        PeerMessage::State(number, StateMessage::Piece(partition, at, bytes)) => {
            format!("transfer {number}: partition {partition} from byte {at} on, {} bytes", bytes.len())
        }
        PeerMessage::Snapshot(_, message) => format!("{message:?}"),
        PeerMessage::Entries(_, entries) => {
            format!("{} committed entries from {:?}", entries.len(), entries.first().map(|entry| entry.index))
        }
        PeerMessage::State(number, step) => format!("transfer {number}: {step:?}"),
        PeerMessage::Check(_, message) => format!("check: {message:?}"),
    }
}

fn ballot(ballot: &Ballot) -> String {
    format!("ballot {}.{}", ballot.round, ballot.process)
}

fn raft_message(_lineage: u64, m: &Message) -> String {
    let mut text = format!("{:?} {}->{} term {}", m.get_msg_type(), m.from, m.to, m.term);
    if m.index != 0 || m.log_term != 0 {
        text += &format!(" at {}/{}", m.index, m.log_term);
    }
    if let (Some(first), Some(last)) = (m.entries.first(), m.entries.last()) {
        let bytes: usize = m.entries.iter().map(|entry| entry.data.len()).sum();
        text += &format!(" entries {}..={} ({bytes} bytes)", first.index, last.index);
    }
    if m.commit != 0 {
        text += &format!(" commit {}", m.commit);
    }
    if m.reject {
        text += &format!(" REJECTED hint {}/{}", m.reject_hint, m.log_term);
    }
    text
}
