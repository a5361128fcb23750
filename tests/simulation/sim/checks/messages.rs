//! The messages that a replica sends and receives.

use bytes::Bytes;
use mako_raft::ids::ProcessId;
use mako_raft::replica::message::{PeerMessage, Standing};
use mako_raft::replica::wire;
use mako_raft::storage::memory::cost;
use raft::eraftpb::{Message, MessageType};

use super::{ensure, Checked};
use crate::sim::host::logs::digest;
use crate::sim::process::Process;
use crate::sim::world::disk::Disk;
use crate::sim::world::{Context, LifeId, Software, World};

fn descends_from(standing: &Standing, lineage: Option<u64>) -> bool {
    standing.member.iter().flat_map(|(it, _)| &it.ancestors).any(|&it| lineage == Some(it))
}

/// The leader of another history sends no Raft messages, so only its standing reveals it.
fn may_lead_other_history(standing: &Standing, life: &Process, cx: &Context) -> bool {
    !cx.shards[life.shard].log.must_agree()
        && standing.seat().map(|it| it.0) == life.lineage
        && standing.details.is_some_and(|it| it.quorum_checks.is_some())
}

/// An inquiry may reveal a later generation or another history before any link does.
pub fn note_introduction(life: &mut Process, standing: &Standing, cx: &Context) {
    let is_other =
        descends_from(standing, life.lineage) || may_lead_other_history(standing, life, cx);
    life.threads.intakes.account.knew_other_leader |= is_other;
}

/// A leadership may come and go within one turn, so the replica's events do not show all of them.
pub fn note_arrival(life: &mut Process, from: ProcessId, message: &PeerMessage, cx: &Context) {
    life.holdings.hears(from, message, cx.now());
    let is_rival =
        matches!(message, PeerMessage::Standing(it) if may_lead_other_history(it, life, cx));
    let account = &mut life.threads.intakes.account;
    match message {
        PeerMessage::Raft(_, message) => {
            let leads = matches!(
                message.get_msg_type(),
                MessageType::MsgAppend | MessageType::MsgHeartbeat
            );
            account.knew_other_leader |= leads && message.term >= account.term;
            let bytes = message.entries.iter().map(cost).sum();
            life.seen.largest_append_bytes = life.seen.largest_append_bytes.max(bytes);
        }
        PeerMessage::Standing(standing) => {
            // Two lineages may have given one id to different machines, and a stranger has no say.
            let is_stranger = life.table.has_replaced(from, standing.address(), None);
            life.seen.met_descendant |= !is_stranger && descends_from(standing, life.lineage);
            account.knew_other_leader |= life.seen.met_descendant || is_rival;
            life.seen.old_hosts.remove(&from);
            let votes = life.table.get(from).is_some_and(|it| it.is_voter()) && !standing.leaving;
            if votes && life.seen.peers.get(&from) == Some(&Software::OLD_HOST) {
                life.seen.old_hosts.insert(from);
            }
        }
        _ => {}
    }
}

/// `id` sends `message`, which is encoded as `frame`.
pub fn check(
    world: &mut World,
    id: LifeId,
    to: ProcessId,
    message: &PeerMessage,
    frame: &Bytes,
) -> Checked {
    let (now_us, life) = (world.now(), &mut world.lives[id]);
    note_departure(life, message, now_us);
    let decoded = wire::decode(frame.clone());
    let is_same = decoded.as_ref().is_ok_and(|(_, it)| it == message);
    ensure(is_same, "every frame decodes to its message", || format!("{message:?}, {decoded:?}"))?;
    let machine = &mut world.machines[life.machine];
    if machine.has_disk {
        check_is_on_disk(&mut machine.storage.disk, message)?;
    }
    let (life, receiver) =
        (&world.lives[id], world.network.peer(id, to).map(|it| &world.lives[it]));
    if let PeerMessage::Raft(lineage, message) = message {
        world.cx.shards[life.shard].log.sent(*lineage, message)?;
        check_raft_message(life, receiver, message)?;
    }
    Ok(())
}

fn note_departure(life: &mut Process, message: &PeerMessage, now_us: u64) {
    use PeerMessage::{Accept, Accepted, Promise};
    let seen = &mut life.seen;
    seen.took_part |= matches!(message, Promise(..) | Accept(..) | Accepted(_));
    seen.has_accepted_lineage |= matches!(message, Accepted(_));
    if let PeerMessage::Raft(lineage, it) = message
        && it.get_msg_type() == MessageType::MsgTimeoutNow
    {
        seen.last_transfer = Some((*lineage, it.term));
    }
    life.holdings.says(message, now_us);
}

fn check_raft_message(life: &Process, receiver: Option<&Process>, message: &Message) -> Checked {
    for entry in message.entries.iter() {
        let is_right = life.replica.checksum_of(entry).is_none_or(|it| it == digest(&entry.data));
        ensure(is_right, "a checksum that is known is the payload's", || {
            format!("entry {}", entry.index)
        })?;
    }
    let Some(receiver) = receiver.filter(|_| message.get_msg_type() == MessageType::MsgSnapshot)
    else {
        return Ok(());
    };
    let has_database = receiver.account().logs() > 0 && !receiver.replica.status().is_witness;
    // A member ignores the log start of a leader that was deposed.
    let is_obeyed = receiver.account().term <= message.term;
    ensure(
        !(has_database && is_obeyed && life.replica.status().is_witness),
        "a witness that leads throws no database away",
        || format!("p{}, a witness, to p{}", life.machine, receiver.machine),
    )
}

fn check_is_on_disk(disk: &mut Disk, message: &PeerMessage) -> Checked {
    use MessageType::*;
    if let PeerMessage::Standing(Standing { member: Some((lineage, member)), .. }) = message {
        return ensure(
            disk.tells(lineage.id, *member),
            "a membership is on disk before it is told",
            || format!("{member} of lineage {:016x}", lineage.id),
        );
    }
    let PeerMessage::Raft(_, it) = message else { return Ok(()) };
    let (holds, check) = match it.get_msg_type() {
        MsgAppendResponse if !it.reject => {
            (disk.has_synced(it.term, it.index), "only what is on disk is acknowledged")
        }
        MsgRequestVoteResponse if !it.reject => {
            (disk.remembers_vote(it.term, it.to), "a vote is on disk before it is given")
        }
        MsgAppend | MsgHeartbeat | MsgHeartbeatResponse | MsgRequestVote => {
            (disk.remembers_term(it.term), "a term is on disk before anything is said in it")
        }
        _ => return Ok(()),
    };
    ensure(holds, check, || {
        format!("{:?} in term {} at entry {}", it.get_msg_type(), it.term, it.index)
    })
}
