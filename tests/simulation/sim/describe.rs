//! Messages and events in a few words, for the transcript.

use mako_raft::replica::message::{Ballot, PeerMessage, StateMessage};
use mako_raft::replica::output::{Event, Gate, Leadership, Severity};
use mako_raft::types::snapshot::{SnapshotTask, StoreTask};
use raft::eraftpb::Message;

/// The message in a few words.
pub fn describe(message: &PeerMessage) -> String {
    match message {
        PeerMessage::Read(_, message) => format!("{message:?}"),
        PeerMessage::Members(message) => format!("{:.120}", format!("{message:?}")),
        PeerMessage::Standing(standing) => {
            let member =
                standing.member.as_ref().map_or("unformed".to_string(), |(lineage, id)| {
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
        PeerMessage::Welcome(lineage, id) => {
            format!("welcome as {id} of lineage {:016x}", lineage.id)
        }
        PeerMessage::Restore(lineage) => format!("may continue lineage {lineage:016x} alone"),
        PeerMessage::AskFitness(fitness) => format!("would campaign with {fitness:?}"),
        PeerMessage::Fitness(fitness) => format!("has {fitness:?}"),
        PeerMessage::Raft(lineage, message) => raft_message(*lineage, message),
        PeerMessage::Report(report) => format!("{report:?}"),
        PeerMessage::Prefer(wish) => format!("{wish:?}"),
        PeerMessage::State(number, StateMessage::Piece(partition, at, bytes)) => {
            format!(
                "transfer {number}: partition {partition} from byte {at} on, {} bytes",
                bytes.len()
            )
        }
        PeerMessage::Snapshot(_, message) => format!("{message:?}"),
        PeerMessage::Entries(_, entries) => {
            format!(
                "{} committed entries from {:?}",
                entries.len(),
                entries.first().map(|entry| entry.index)
            )
        }
        PeerMessage::State(number, step) => format!("transfer {number}: {step:?}"),
        PeerMessage::Disk(report) => format!("{report:?}"),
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

/// An event as a line of the transcript, and whether it belongs to the story or is a detail.
pub fn describe_event(event: &Event) -> (bool, impl FnOnce() -> String + '_) {
    let is_detail = matches!(
        event,
        Event::Snapshot(SnapshotTask::Store(_))
            | Event::Direct(_)
            | Event::Milestone(_)
            | Event::SaveHistory(_)
    );
    (!is_detail, || line(event))
}

fn line(event: &Event) -> String {
    match event {
        Event::Epoch(epoch) => format!("executes in {epoch:?}"),
        Event::Read(read, result) => format!("ends read {read}: {result:?}"),
        Event::SaveMembers(table) => format!("stores table {}", table.version),
        Event::Renumbered(_, me) => format!("becomes {me}"),
        Event::SaveLineage(record) => format!("stores {record:?}"),
        Event::SaveHistory(record) => format!("stores {record:?}"),
        Event::Disconnect(peer) => format!("disconnects the replaced p{}", peer.0),
        Event::Members(table) => {
            let members = table.members.iter().map(|it| {
                format!(
                    "p{}:{}{}",
                    it.id.0,
                    it.address.port,
                    if it.is_leaving { " leaving" } else { "" }
                )
            });
            format!("adopts table {}: {}", table.version, members.collect::<Vec<_>>().join(", "))
        }
        Event::Gate(Gate::Open) => "gate open".into(),
        Event::Gate(Gate::Queue | Gate::Suspended) => "gate queues".into(),
        Event::Gate(Gate::NoOps { .. }) => "gate queues no-ops only".into(),
        Event::Gate(Gate::Hold { .. }) => "gate holds".into(),
        Event::Gate(Gate::Closed { leader: None }) => "gate closed, leader unknown".into(),
        Event::Gate(Gate::Closed { leader: Some(leader) }) => {
            format!("gate closed, p{} leads", leader.0)
        }
        Event::Leadership(Leadership::Gained { first: true }) => {
            "ANNOUNCES: leads, first after forming".into()
        }
        Event::Leadership(Leadership::Gained { first: false }) => "ANNOUNCES: leads".into(),
        Event::Leadership(Leadership::Lost) => "ANNOUNCES: lost leadership".into(),
        Event::Leader { term, leader: Some(leader) } => {
            format!("sees p{} lead in term {term}", leader.0)
        }
        Event::Leader { term, leader: None } => format!("sees nobody lead in term {term}"),
        Event::Released { partition, bytes } => {
            format!("releases {bytes} bytes of partition {partition}")
        }
        Event::Allowance(partition, allowance) => {
            format!("limits partition {partition} to {} logs", allowance.limit.logs)
        }
        Event::Joined { lineage, member } => format!("is {member} of lineage {lineage:016x}"),
        Event::Notice(Severity::Info, text) => format!("says: {text}"),
        Event::Notice(Severity::Warning, text) => format!("warns: {text}"),
        Event::Notice(Severity::Error, text) => format!("reports an error: {text}"),
        Event::Level(level) => format!("goes on at {level}"),
        Event::Snapshot(SnapshotTask::Save(_, draft)) => {
            format!("tells its host to save at entry {}", draft.start.index)
        }
        Event::Snapshot(SnapshotTask::Load(_, id)) => {
            format!("tells its host to load the snapshot at entry {}", id.index)
        }
        Event::Snapshot(SnapshotTask::Loaded(slots)) => {
            format!(
                "continues delivery after {:?}",
                slots.iter().map(|(_, slot)| slot).collect::<Vec<_>>()
            )
        }
        Event::Milestone(milestone) => format!("reaches {milestone:?}"),
        Event::Direct(directive) => format!("directs its host: {directive:?}"),
        Event::Snapshot(SnapshotTask::Store(StoreTask::Write(job, partition, bytes))) => {
            format!(
                "tells its store: {job:?} has {} more bytes of partition {partition}",
                bytes.len()
            )
        }
        Event::Snapshot(SnapshotTask::Store(task)) => {
            format!("tells its store: {:.160}", format!("{task:?}"))
        }
        Event::Snapshot(task) => format!("tells its apply workers: {task:?}"),
        Event::Digest(task) => format!("digest: {task:?}"),
        Event::Fatal(text) => format!("STOPS ITSELF: {text}"),
    }
}
