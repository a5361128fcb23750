//! [`PeerMessage`] to bytes and back.
//!
//! Fixed little-endian layouts written by hand: protobuf spends most of its time copying payloads. A
//! frame is a group number, a kind, and the kind's fields. Entry payloads below [`SHARE_BYTES`] are
//! copied into the frame; larger ones are shared, so that one payload travels to all followers from
//! one buffer.

use bytes::{BufMut, Bytes, BytesMut};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::ids::{GroupId, LogIndex, PartitionId, ProcessId, RunId, Term};

use super::assessment::{Health, Shortfall};
use super::control::Preference;
use super::introduction::{Details, Introduction};
use super::lineage::{Lineage, Member, ANCESTORS_MAX};
use super::link::Lane;
use super::log_start::LogStart;
use super::members::{MemberMessage, MemberTable};
use super::lineage::history::TermTable;
use super::message::{Ballot, Credit, Fitness, Observations, PeerMessage, Report, Standing, StateMessage};
use super::digest::CheckMessage;
use super::disk::DiskReport;
use super::read::ReadMessage;
use super::reader::{Malformed, Reader};
use super::snapshot::{DatabaseState, SnapshotMessage};

/// Payloads up to this size are copied out of their message: a log of little ones would keep the heads of all messages in
/// memory, which nothing counts.
const OWN_BYTES: usize = 512;

/// Payloads from here on are shared instead of copied: below it a copy costs less than one more buffer in a write.
pub const SHARE_BYTES: usize = 2048;
/// Small fields are cut from allocations of this size, and a new one is asked for when less than a quarter is left: nearly every
/// message finds room then.
const TAIL_BYTES: usize = 16 << 10;
/// No lineage has more members; a decoder must not believe a larger number.
const MEMBERS_MAX: usize = 1024;
/// A membership change names a few members. protobuf 2 calls itself for each group that is nested in an unknown field, so a
/// longer one could end the process that reads it (RUSTSEC-2024-0437).
const CHANGE_BYTES_MAX: usize = 1024;
/// Bytes of an entry beside its payload: type, term, index, two lengths.
const ENTRY_HEADER_BYTES: usize = 1 + 8 + 8 + 4 + 4;

const STANDING: u8 = 1;
const PREPARE: u8 = 2;
const PROMISE: u8 = 3;
const ACCEPT: u8 = 4;
const ACCEPTED: u8 = 5;
const REFUSED: u8 = 6;
const WELCOME: u8 = 7;
const RAFT: u8 = 9;
const REPORT: u8 = 10;
const PREFER: u8 = 11;
const RESTORE: u8 = 12;
const ASK_FITNESS: u8 = 13;
const FITNESS: u8 = 14;
const STATE: u8 = 15;
const SNAPSHOT: u8 = 16;
const ENTRIES: u8 = 17;
const MEMBERS: u8 = 18;
const READ_REQUEST: u8 = 19;
const READ_INDEX: u8 = 20;
const CHECK: u8 = 21;
const DISK: u8 = 22;

const UNFORMED: u8 = 0;
const MEMBER: u8 = 1;
const BLANK_MEMBER: u8 = 2;
const WITNESS: u8 = 3;
/// Ends the standing of a process whose host has a watermark.
const WATERMARK_HOST: u8 = 1;
/// A flag in the same byte: the host's format follows.
const HOST_FORMAT: u8 = 2;
/// Another one: the observations follow.
const OBSERVATIONS: u8 = 4;
/// Another one: the skipped terms of their history follow the observations.
const SKIPPED_TERMS: u8 = 8;

const STATE_PIECE: u8 = 3;
const STATE_ENDS: u8 = 4;
const STATE_TAKEN: u8 = 5;
const STATE_LOADED: u8 = 6;
const STATE_NOT_LOADED: u8 = 7;
const STATE_REFUSED: u8 = 8;

/// The flags of a report.
const LOST_ACCEPTED: u8 = 1;
const HAS_A_START: u8 = 2;
const IS_WITNESS: u8 = 4;
const HAS_CREDIT: u8 = 8;
const HAS_HEALTH: u8 = 16;
const ACCEPTS_NO_LOGS: u8 = 32;
const IS_DRAINED: u8 = 64;
const HAS_JUDGEMENT: u8 = 128;

/// A message's bytes, ready for one gathering write. Large payloads are shared, not copied.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// In order.
    pub parts: Vec<Part>,
    /// Their total length.
    pub len: usize,
    /// The sequence in which it travels.
    pub lane: Lane,
}

impl Frame {
    /// All parts, one behind the other.
    pub fn joined(&self) -> Vec<u8> {
        self.parts.iter().flat_map(|part| part.bytes.iter().copied()).collect()
    }
}

/// Consecutive bytes of a frame.
#[derive(Debug, Clone)]
pub struct Part {
    /// The bytes.
    pub bytes: Bytes,
    /// Their XXH3, where it is known.
    pub checksum: Option<u64>,
}

impl From<Bytes> for Part {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, checksum: None }
    }
}

/// Bytes that are not a message. Names the first thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WireError(pub &'static str);

impl std::fmt::Display for WireError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "peer message: {}", self.0)
    }
}

impl std::error::Error for WireError {}

impl From<Malformed> for WireError {
    fn from(what: Malformed) -> Self {
        Self(what)
    }
}

/// Turns messages into frames, one after the other, in memory that it uses again.
#[derive(Default)]
pub struct Encoder {
    frame: Frame,
    /// Small fields gather here, until a shared payload or the end.
    tail: BytesMut,
}

/// One message on its way into a frame.
struct Writer<'a> {
    frame: &'a mut Frame,
    tail: &'a mut BytesMut,
    checksum_of: &'a dyn Fn(&Entry) -> Option<u64>,
}

impl Writer<'_> {
    fn payload(&mut self, entry: &Entry) {
        let payload = &entry.data;
        if payload.len() < SHARE_BYTES {
            self.tail.put_slice(payload);
            return;
        }
        self.flush();
        self.frame.len += payload.len();
        self.frame.parts.push(Part { bytes: payload.clone(), checksum: (self.checksum_of)(entry) });
    }

    fn fitness(&mut self, kind: u8, fitness: &Fitness) {
        self.tail.put_u8(kind);
        self.tail.put_u64_le(fitness.log_end.0 .0);
        self.tail.put_u64_le(fitness.log_end.1 .0);
        self.tail.put_u8(u8::from(fitness.is_fit));
        self.tail.put_u8(u8::from(fitness.has_accepted));
    }

    fn flush(&mut self) {
        if !self.tail.is_empty() {
            self.frame.len += self.tail.len();
            self.frame.parts.push(self.tail.split().freeze().into());
        }
    }

    fn ballot(&mut self, ballot: Ballot) {
        self.tail.put_u64_le(ballot.round);
        self.tail.put_u16_le(ballot.process);
    }

    fn lineage(&mut self, lineage: &Lineage) {
        self.tail.put_u32_le(lineage.generation);
        self.tail.put_u64_le(lineage.id);
        self.tail.put_u64_le(lineage.inherited);
        self.tail.put_u32_le(lineage.ancestors.len() as u32);
        for &id in &lineage.ancestors {
            self.tail.put_u64_le(id);
        }
        self.tail.put_u32_le(lineage.members.len() as u32);
        for member in &lineage.members {
            self.tail.put_u16_le(member.process.0);
            self.tail.put_u64_le(member.run.0);
            self.tail.put_u64_le(member.id.get());
        }
    }

    fn raft(&mut self, lineage: u64, message: &Message) {
        let tail = &mut *self.tail;
        tail.put_u64_le(lineage);
        tail.put_u8(message.get_msg_type() as u8);
        tail.put_u8(u8::from(message.reject));
        for field in [
            message.to,
            message.from,
            message.term,
            message.log_term,
            message.index,
            message.commit,
            message.commit_term,
            message.reject_hint,
        ] {
            tail.put_u64_le(field);
        }
        // Index, term and configuration of a log start are in its bytes too.
        let is_start = message.get_msg_type() == MessageType::MsgSnapshot;
        let context = if is_start { &message.get_snapshot().data } else { &message.context };
        tail.put_u32_le(context.len() as u32);
        tail.put_u32_le(message.entries.len() as u32);
        tail.put_slice(context);
        for entry in message.entries.iter() {
            self.entry(entry);
        }
    }

    fn state(&mut self, step: &StateMessage) {
        let tail = &mut *self.tail;
        match step {
            StateMessage::Piece(partition, at, bytes) => {
                self.of_state(STATE_PIECE, *partition, *at);
                self.tail.put_u32_le(bytes.len() as u32);
                self.flush();
                self.frame.len += bytes.len();
                self.frame.parts.push(bytes.clone().into());
            }
            StateMessage::Ends(partition, bytes) => self.of_state(STATE_ENDS, *partition, *bytes),
            StateMessage::Taken(partition, bytes) => self.of_state(STATE_TAKEN, *partition, *bytes),
            StateMessage::Over(None) => tail.put_u8(STATE_LOADED),
            StateMessage::Over(Some(why)) => {
                tail.put_u8(STATE_NOT_LOADED);
                tail.put_slice(why.as_bytes());
            }
            StateMessage::Refused(why) => {
                tail.put_u8(STATE_REFUSED);
                tail.put_slice(why.as_bytes());
            }
        }
    }

    fn of_state(&mut self, step: u8, partition: PartitionId, number: u64) {
        self.tail.put_u8(step);
        self.tail.put_u32_le(partition.0);
        self.tail.put_u64_le(number);
    }

    fn entry(&mut self, entry: &Entry) {
        self.tail.put_u8(entry.get_entry_type() as u8);
        self.tail.put_u64_le(entry.term);
        self.tail.put_u64_le(entry.index);
        self.tail.put_u32_le(entry.context.len() as u32);
        self.tail.put_u32_le(entry.data.len() as u32);
        self.tail.put_slice(&entry.context);
        self.payload(entry);
    }
}

/// Encodes `message` of `group`.
pub fn encode(group: GroupId, message: &PeerMessage) -> Frame {
    let mut encoder = Encoder::default();
    encoder.encode(group, message, &|_| None);
    encoder.frame
}

impl Encoder {
    /// Encodes `message` of `group`, with the checksums of payloads that `checksum_of` knows. The frame is good until the
    /// next call, and holds on to its payloads until then or [`Encoder::clear`].
    pub fn encode(&mut self, group: GroupId, message: &PeerMessage, checksum_of: &dyn Fn(&Entry) -> Option<u64>) -> &Frame {
        self.clear();
        if self.tail.capacity() < TAIL_BYTES / 4 {
            self.tail.reserve(TAIL_BYTES);
        }
        let mut w = Writer { frame: &mut self.frame, tail: &mut self.tail, checksum_of };
        w.tail.put_u16_le(group.0);
        match message {
            PeerMessage::Standing(standing) => {
                w.tail.put_u8(STANDING);
                w.tail.put_u8(u8::from(standing.leaving));
                w.tail.put_u8(match standing.member {
                    None => UNFORMED,
                    Some(_) if standing.blank => BLANK_MEMBER,
                    Some(_) if standing.is_witness => WITNESS,
                    Some(_) => MEMBER,
                });
                if let Some((lineage, id)) = &standing.member {
                    w.tail.put_u64_le(id.get());
                    w.lineage(lineage);
                    w.tail.put_u64_le(standing.log_end.0 .0);
                    w.tail.put_u64_le(standing.log_end.1 .0);
                }
                if let Some(details) = &standing.details {
                    details.encode(w.tail);
                    let has_format = standing.host_format > 0;
                    let host = (WATERMARK_HOST * u8::from(standing.has_watermark)) | (HOST_FORMAT * u8::from(has_format));
                    let host = host | (OBSERVATIONS * u8::from(standing.observations.is_some()));
                    let skipping = standing.observations.as_ref().map(|it| &it.history).filter(|it| it.has_skipped_terms());
                    let host = host | (SKIPPED_TERMS * u8::from(skipping.is_some()));
                    if host != 0 {
                        w.tail.put_u8(host);
                    }
                    if has_format {
                        w.tail.put_u32_le(standing.host_format);
                    }
                    if let Some(observations) = &standing.observations {
                        observations.encode(w.tail);
                    }
                    if let Some(history) = skipping {
                        history.encode_skipped(w.tail);
                    }
                    if standing.has_watermark {
                        standing.timestamp_limit.into_iter().for_each(|limit| w.tail.put_u64_le(limit));
                    }
                }
            }
            PeerMessage::Prepare(ballot) => {
                w.tail.put_u8(PREPARE);
                w.ballot(*ballot);
            }
            PeerMessage::Promise(ballot, accepted) => {
                w.tail.put_u8(PROMISE);
                w.ballot(*ballot);
                w.tail.put_u8(u8::from(accepted.is_some()));
                if let Some((ballot, lineage)) = accepted {
                    w.ballot(*ballot);
                    w.lineage(lineage);
                }
            }
            PeerMessage::Accept(ballot, lineage) => {
                w.tail.put_u8(ACCEPT);
                w.ballot(*ballot);
                w.lineage(lineage);
            }
            PeerMessage::Accepted(ballot) => {
                w.tail.put_u8(ACCEPTED);
                w.ballot(*ballot);
            }
            PeerMessage::Refused(ballot) => {
                w.tail.put_u8(REFUSED);
                w.ballot(*ballot);
            }
            PeerMessage::Welcome(lineage, id) => {
                w.tail.put_u8(WELCOME);
                w.tail.put_u64_le(id.get());
                w.lineage(lineage);
            }
            PeerMessage::Raft(lineage, message) => {
                w.tail.put_u8(RAFT);
                w.raft(*lineage, message);
            }
            PeerMessage::Report(report) => {
                w.tail.put_u8(REPORT);
                w.tail.put_u64_le(report.delivered.0);
                w.tail.put_u64_le(report.droppable.0);
                let has_a_start = report.start > LogIndex(0);
                let flags = [
                    (report.lost_accepted, LOST_ACCEPTED),
                    (has_a_start, HAS_A_START),
                    (report.is_witness, IS_WITNESS),
                    (report.credit.is_some(), HAS_CREDIT),
                    (report.health.is_some(), HAS_HEALTH),
                    (report.accepts_no_logs, ACCEPTS_NO_LOGS),
                    (report.is_drained, IS_DRAINED),
                    (report.judgement.is_some(), HAS_JUDGEMENT),
                ];
                w.tail.put_u8(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
                if has_a_start {
                    w.tail.put_u64_le(report.start.0);
                }
                if let Some(credit) = report.credit {
                    w.tail.put_u64_le(credit.bytes);
                    w.tail.put_u64_le(credit.received.0);
                }
                if let Some(health) = report.health {
                    let Health { database, is_unrecoverable, has_stuck_callbacks, waits_for_disk, has_faulty_link, .. } = health;
                    w.tail.put_u8(database as u8);
                    w.tail.put_slice(&[is_unrecoverable, has_stuck_callbacks, waits_for_disk, has_faulty_link].map(u8::from));
                    w.tail.put_u32_le(health.stored_voters);
                }
                if let Some(judgement) = report.judgement {
                    w.tail.put_u8(judgement.err().map_or(0, Shortfall::code));
                    w.tail.put_u64_le(report.held_entries);
                }
            }
            PeerMessage::Prefer(wish) => {
                w.tail.put_u8(PREFER);
                w.tail.put_slice(&wish.encode());
            }
            PeerMessage::AskFitness(fitness) => w.fitness(ASK_FITNESS, fitness),
            PeerMessage::Fitness(fitness) => w.fitness(FITNESS, fitness),
            PeerMessage::State(number, step) => {
                w.tail.put_u8(STATE);
                w.tail.put_u64_le(*number);
                w.state(step);
            }
            PeerMessage::Snapshot(lineage, message) => {
                w.tail.put_u8(SNAPSHOT);
                w.tail.put_u64_le(*lineage);
                message.encode(w.tail);
            }
            PeerMessage::Entries(lineage, entries) => {
                w.tail.put_u8(ENTRIES);
                w.tail.put_u64_le(*lineage);
                w.tail.put_u32_le(entries.len() as u32);
                entries.iter().for_each(|entry| w.entry(entry));
            }
            PeerMessage::Members(message) => {
                w.tail.put_u8(MEMBERS);
                message.encode(w.tail);
            }
            PeerMessage::Read(lineage, ReadMessage::Request(read)) => {
                w.tail.put_u8(READ_REQUEST);
                [*lineage, *read].into_iter().for_each(|field| w.tail.put_u64_le(field));
            }
            PeerMessage::Read(lineage, ReadMessage::Index(read, index)) => {
                w.tail.put_u8(READ_INDEX);
                [*lineage, *read, index.0].into_iter().for_each(|field| w.tail.put_u64_le(field));
            }
            PeerMessage::Check(lineage, message) => {
                w.tail.put_u8(CHECK);
                w.tail.put_u64_le(*lineage);
                message.encode(w.tail);
            }
            PeerMessage::Disk(report) => {
                w.tail.put_u8(DISK);
                report.encode(w.tail);
            }
            PeerMessage::Restore(lineage) => {
                w.tail.put_u8(RESTORE);
                w.tail.put_u64_le(*lineage);
            }
        }
        w.flush();
        self.frame.lane = message.lane();
        &self.frame
    }

    /// Lets go of the last frame.
    pub fn clear(&mut self) {
        self.frame.parts.clear();
        self.frame.len = 0;
    }
}

/// The parts of a frame.
impl Reader {
    fn fitness(&mut self) -> Result<Fitness, WireError> {
        let log_end = (Term(self.u64()?), LogIndex(self.u64()?));
        Ok(Fitness { log_end, is_fit: self.flag()?, has_accepted: self.flag()? })
    }

    fn health(&mut self) -> Result<Health, WireError> {
        Ok(Health {
            database: *DatabaseState::ALL.get(usize::from(self.u8()?)).ok_or(WireError("an unknown database state"))?,
            is_unrecoverable: self.flag()?,
            has_stuck_callbacks: self.flag()?,
            waits_for_disk: self.flag()?,
            has_faulty_link: self.flag()?,
            stored_voters: self.u32()?,
        })
    }

    fn ballot(&mut self) -> Result<Ballot, WireError> {
        Ok(Ballot { round: self.u64()?, process: self.u16()? })
    }

    fn lineage(&mut self) -> Result<Lineage, WireError> {
        let (generation, id, inherited) = (self.u32()?, self.u64()?, self.u64()?);
        let count = self.u32()? as usize;
        if count > ANCESTORS_MAX {
            return Err(WireError("a lineage with too many ancestors"));
        }
        let mut ancestors = Vec::with_capacity(count);
        for _ in 0..count {
            ancestors.push(self.u64()?);
        }
        let count = self.u32()? as usize;
        if count > MEMBERS_MAX {
            return Err(WireError("a lineage with too many members"));
        }
        let mut members = Vec::with_capacity(count);
        for _ in 0..count {
            members.push(Member {
                process: ProcessId(self.u16()?),
                run: RunId(self.u64()?),
                id: self.member_id()?,
            });
        }
        Ok(Lineage { generation, id, ancestors, inherited, members })
    }

    fn raft(&mut self) -> Result<PeerMessage, WireError> {
        let lineage = self.u64()?;
        let mut message = Message::default();
        message.set_msg_type(message_type(self.u8()?)?);
        message.reject = self.flag()?;
        for field in [
            &mut message.to,
            &mut message.from,
            &mut message.term,
            &mut message.log_term,
            &mut message.index,
            &mut message.commit,
            &mut message.commit_term,
            &mut message.reject_hint,
        ] {
            *field = self.u64()?;
        }
        let context = self.u32()? as usize;
        let count = self.u32()? as usize;
        let context = self.bytes(context)?;
        if message.get_msg_type() == MessageType::MsgSnapshot {
            let start = LogStart::decode(context)?;
            message.set_snapshot(start.into_snapshot());
        } else {
            message.context = context;
        }
        if count > self.rest().len() / ENTRY_HEADER_BYTES {
            return Err(WireError("more entries than bytes"));
        }
        let mut entries = Vec::with_capacity(count);
        for _ in 0..count {
            entries.push(self.entry()?);
        }
        message.set_entries(entries.into());
        Ok(PeerMessage::Raft(lineage, Box::new(message)))
    }

    fn state(&mut self) -> Result<StateMessage, WireError> {
        Ok(match self.u8()? {
            STATE_PIECE => {
                let (partition, at) = (PartitionId(self.u32()?), self.u64()?);
                let length = self.u32()? as usize;
                StateMessage::Piece(partition, at, self.bytes(length)?)
            }
            STATE_ENDS => StateMessage::Ends(PartitionId(self.u32()?), self.u64()?),
            STATE_TAKEN => StateMessage::Taken(PartitionId(self.u32()?), self.u64()?),
            STATE_LOADED => StateMessage::Over(None),
            STATE_NOT_LOADED => StateMessage::Over(Some(self.text()?)),
            STATE_REFUSED => StateMessage::Refused(self.text()?),
            _ => return Err(WireError("an unknown step of a transfer")),
        })
    }

    /// All that is left.
    fn text(&mut self) -> Result<String, WireError> {
        let text = self.bytes(self.rest().len())?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    fn entry(&mut self) -> Result<Entry, WireError> {
        let mut entry = Entry::default();
        entry.set_entry_type(match self.u8()? {
            0 => EntryType::EntryNormal,
            2 => EntryType::EntryConfChangeV2,
            _ => return Err(WireError("an unknown entry type")),
        });
        entry.term = self.u64()?;
        entry.index = self.u64()?;
        let (context, data) = (self.u32()? as usize, self.u32()? as usize);
        if entry.get_entry_type() != EntryType::EntryNormal && data > CHANGE_BYTES_MAX {
            return Err(WireError("a membership change of more than 1024 bytes"));
        }
        entry.context = self.bytes(context)?;
        entry.data = self.bytes(data)?;
        if entry.data.len() <= OWN_BYTES {
            entry.data = Bytes::copy_from_slice(&entry.data);
        }
        Ok(entry)
    }
}

fn message_type(raw: u8) -> Result<MessageType, WireError> {
    use MessageType::*;
    [
        MsgAppend,
        MsgSnapshot,
        MsgAppendResponse,
        MsgRequestVote,
        MsgRequestVoteResponse,
        MsgHeartbeat,
        MsgHeartbeatResponse,
        MsgTimeoutNow,
        MsgRequestPreVote,
        MsgRequestPreVoteResponse,
    ]
    .into_iter()
    .find(|t| *t as u8 == raw)
    .ok_or(WireError("a raft message type that members do not send"))
}

/// The standing and the table, each after its length, and then the history of a member. A later release may append more.
pub fn encode_introduction(group: GroupId, introduction: &Introduction) -> Bytes {
    let standing = encode(group, &PeerMessage::Standing(introduction.standing.clone())).joined();
    let table = introduction.table.as_ref().map(|table| table.encode()).unwrap_or_default();
    let length = |part: &[u8]| (part.len() as u32).to_le_bytes();
    let mut history = BytesMut::new();
    if let Some(terms) = &introduction.history {
        terms.encode(&mut history);
        terms.encode_skipped(&mut history);
    }
    [&length(&standing)[..], &standing, &length(&table), &table, &history].concat().into()
}

/// The reverse of [`encode_introduction`].
pub fn decode_introduction(body: Bytes) -> Result<(GroupId, Introduction), WireError> {
    let mut r = Reader::new(body);
    let mut part = || r.u32().and_then(|length| r.bytes(length as usize));
    let (group, PeerMessage::Standing(standing)) = decode(part()?)? else {
        return Err(WireError("an introduction without a bootstrap state"));
    };
    let table = Some(part()?).filter(|bytes| !bytes.is_empty()).map(MemberTable::decode).transpose()?;
    let mut history = if r.rest().is_empty() { None } else { Some(TermTable::decode(&mut r)?) };
    if let Some(terms) = &mut history {
        terms.decode_skipped(&mut r)?;
    }
    Ok((group, Introduction { standing, table: table.map(Into::into), history }))
}

/// Decodes one frame's body; entries share its buffer.
pub fn decode(body: Bytes) -> Result<(GroupId, PeerMessage), WireError> {
    let mut r = Reader::new(body);
    let group = GroupId(r.u16()?);
    let message = match r.u8()? {
        STANDING => {
            let leaving = r.flag()?;
            let kind = r.u8()?;
            let member = match kind {
                UNFORMED => None,
                MEMBER | BLANK_MEMBER | WITNESS => {
                    let id = r.member_id()?;
                    Some((r.lineage()?, id))
                }
                _ => return Err(WireError("an unknown bootstrap state")),
            };
            let log_end = if member.is_some() { (Term(r.u64()?), LogIndex(r.u64()?)) } else { Default::default() };
            let (blank, is_witness) = (kind == BLANK_MEMBER, kind == WITNESS);
            let details = if r.rest().is_empty() { None } else { Some(Details::decode(&mut r)?) };
            let host = if r.rest().is_empty() { None } else { Some(r.u8()?) };
            if host.is_some_and(|flags| flags == 0 || flags > (WATERMARK_HOST | HOST_FORMAT | OBSERVATIONS | SKIPPED_TERMS)) {
                return Err(WireError("an unknown kind of host"));
            }
            let [has_watermark, has_format, has_observations] = [WATERMARK_HOST, HOST_FORMAT, OBSERVATIONS].map(|flag| host.unwrap_or(0) & flag != 0);
            let host_format = if has_format { r.u32()? } else { 0 };
            if has_format && host_format == 0 {
                return Err(WireError("a host format of 0"));
            }
            let mut observations = if has_observations { Some(Observations::decode(&mut r)?) } else { None };
            if host.unwrap_or(0) & SKIPPED_TERMS != 0 {
                let history = &mut observations.as_mut().ok_or(WireError("skipped terms without a history"))?.history;
                history.decode_skipped(&mut r)?;
                if !history.has_skipped_terms() {
                    return Err(WireError("an empty list of skipped terms"));
                }
            }
            let observations = observations.map(Into::into);
            let timestamp_limit = if has_watermark && !r.rest().is_empty() { Some(r.u64()?) } else { None };
            PeerMessage::Standing(Standing { member, blank, leaving, is_witness, log_end, details, has_watermark, timestamp_limit, host_format, observations })
        }
        PREPARE => PeerMessage::Prepare(r.ballot()?),
        PROMISE => {
            let ballot = r.ballot()?;
            let accepted = if r.flag()? { Some((r.ballot()?, r.lineage()?)) } else { None };
            PeerMessage::Promise(ballot, accepted)
        }
        ACCEPT => PeerMessage::Accept(r.ballot()?, r.lineage()?),
        ACCEPTED => PeerMessage::Accepted(r.ballot()?),
        REFUSED => PeerMessage::Refused(r.ballot()?),
        WELCOME => {
            let id = r.member_id()?;
            PeerMessage::Welcome(r.lineage()?, id)
        }
        RAFT => r.raft()?,
        REPORT => {
            let (delivered, droppable, flags) = (LogIndex(r.u64()?), LogIndex(r.u64()?), r.u8()?);
            let start = LogIndex(if flags & HAS_A_START != 0 { r.u64()? } else { 0 });
            if flags & HAS_A_START != 0 && start == LogIndex(0) {
                return Err(WireError("a log start at entry 0"));
            }
            let (lost_accepted, is_witness) = (flags & LOST_ACCEPTED != 0, flags & IS_WITNESS != 0);
            let credit = if flags & HAS_CREDIT != 0 { Some(Credit { bytes: r.u64()?, received: LogIndex(r.u64()?) }) } else { None };
            let health = if flags & HAS_HEALTH != 0 { Some(r.health()?) } else { None };
            let (accepts_no_logs, is_drained) = (flags & ACCEPTS_NO_LOGS != 0, flags & IS_DRAINED != 0);
            let judgement = if flags & HAS_JUDGEMENT != 0 { Some(Shortfall::from_code(r.u8()?).ok_or(WireError("an unknown shortfall"))?) } else { None };
            let held_entries = if judgement.is_some() { r.u64()? } else { 0 };
            PeerMessage::Report(Report { delivered, lost_accepted, droppable, start, is_witness, credit, health, accepts_no_logs, is_drained, judgement, held_entries })
        }
        STATE => PeerMessage::State(r.u64()?, r.state()?),
        SNAPSHOT => PeerMessage::Snapshot(r.u64()?, Box::new(SnapshotMessage::decode(&mut r)?)),
        ENTRIES => PeerMessage::Entries(r.u64()?, r.list(ENTRY_HEADER_BYTES, |r| r.entry().map_err(|e| e.0))?),
        MEMBERS => PeerMessage::Members(Box::new(MemberMessage::decode(&mut r)?)),
        READ_REQUEST => PeerMessage::Read(r.u64()?, ReadMessage::Request(r.u64()?)),
        READ_INDEX => PeerMessage::Read(r.u64()?, ReadMessage::Index(r.u64()?, LogIndex(r.u64()?))),
        CHECK => PeerMessage::Check(r.u64()?, Box::new(CheckMessage::decode(&mut r)?)),
        DISK => PeerMessage::Disk(DiskReport::decode(&mut r)?),
        RESTORE => PeerMessage::Restore(r.u64()?),
        ASK_FITNESS => PeerMessage::AskFitness(r.fitness()?),
        FITNESS => PeerMessage::Fitness(r.fitness()?),
        PREFER => {
            let wish = r.bytes(Preference::BYTES)?;
            PeerMessage::Prefer(Preference::decode(&wish).map_err(|e| WireError(e.0))?)
        }
        _ => return Err(WireError("an unknown kind")),
    };
    if r.rest().is_empty() {
        Ok((group, message))
    } else {
        Err(WireError("bytes after the end"))
    }
}

#[cfg(test)]
mod tests {
    use protobuf::Message as _;

    use super::*;
    use crate::types::ids::MemberId;
    use crate::types::samples::sample;
    use crate::types::payload::Origin;

    fn joined(frame: &Frame) -> Bytes {
        let bytes: Vec<u8> = frame.joined();
        assert_eq!(bytes.len(), frame.len);
        bytes.into()
    }

    fn lineage() -> Lineage {
        let member = |p: u16| Member {
            process: ProcessId(p),
            run: RunId(100 + u64::from(p)),
            id: MemberId::new(1 + u64::from(p)).unwrap(),
        };
        Lineage { generation: 3, id: 77, ancestors: vec![66, 55], inherited: 5, members: vec![member(0), member(1)] }
    }

    fn append(payload: usize) -> PeerMessage {
        let mut message = Message { to: 1, from: 2, term: 3, index: 9, commit: 8, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        let entry = |i: u64, n: usize| Entry { index: i, term: 3, data: vec![7; n].into(), ..Entry::default() };
        message.set_entries(vec![entry(10, payload), entry(11, 0), entry(12, 3)].into());
        PeerMessage::Raft(77, Box::new(message))
    }

    fn log_start() -> PeerMessage {
        let mut message = Message { to: 1, from: 2, term: 3, ..Message::default() };
        message.set_msg_type(MessageType::MsgSnapshot);
        message.set_snapshot(sample(20, 3).into_snapshot());
        PeerMessage::Raft(77, Box::new(message))
    }

    fn samples() -> Vec<PeerMessage> {
        let ballot = Ballot { round: 4, process: 1 };
        let origin = Origin { process: ProcessId(1), run: RunId(5) };
        vec![
            PeerMessage::Standing(Standing::default()),
            PeerMessage::Standing(Standing { member: Some((lineage(), MemberId::new(9).unwrap())), blank: false, leaving: true, details: None, log_end: (Term(3), LogIndex(12)), ..Standing::default() }),
            PeerMessage::Standing(Standing { member: Some((lineage(), MemberId::new(9).unwrap())), blank: true, ..Standing::default() }),
            PeerMessage::Standing(Standing { member: Some((lineage(), MemberId::new(9).unwrap())), is_witness: true, ..Standing::default() }),
            PeerMessage::Prepare(ballot),
            PeerMessage::Promise(ballot, None),
            PeerMessage::Promise(ballot, Some((ballot, lineage()))),
            PeerMessage::Accept(ballot, lineage()),
            PeerMessage::Accepted(ballot),
            PeerMessage::Refused(ballot),
            PeerMessage::Welcome(lineage(), MemberId::new(9).unwrap()),
            PeerMessage::Restore(77),
            PeerMessage::AskFitness(Fitness { log_end: (Term(3), LogIndex(12)), is_fit: true, has_accepted: false }),
            PeerMessage::Fitness(Fitness { has_accepted: true, ..Fitness::default() }),
            PeerMessage::Report(Report { delivered: LogIndex(1), lost_accepted: true, droppable: LogIndex(2), ..Report::default() }),
            PeerMessage::Report(Report { start: LogIndex(7), is_witness: true, ..Report::default() }),
            PeerMessage::Report(Report { credit: Some(Credit { bytes: 9, received: LogIndex(8) }), ..Report::default() }),
            log_start(),
            PeerMessage::Prefer(Preference { origin, number: 1, preferred: None }),
            PeerMessage::State(7, StateMessage::Piece(PartitionId(4), 12, Bytes::from_static(b"state"))),
            PeerMessage::State(7, StateMessage::Ends(PartitionId(4), 17)),
            PeerMessage::State(7, StateMessage::Taken(PartitionId(4), 17)),
            PeerMessage::State(7, StateMessage::Over(None)),
            PeerMessage::State(7, StateMessage::Over(Some("no room".into()))),
            PeerMessage::State(7, StateMessage::Refused("it leads".into())),
            append(10),
            append(SHARE_BYTES),
        ]
    }

    #[test]
    fn every_message_survives_the_wire() {
        for message in samples() {
            let frame = encode(GroupId(3), &message);
            assert_eq!(decode(joined(&frame)).unwrap(), (GroupId(3), message));
        }
    }

    #[test]
    fn a_large_payload_is_shared_and_a_small_one_copied() {
        assert_eq!(encode(GroupId(0), &append(10)).parts.len(), 1);
        let PeerMessage::Raft(_, message) = append(SHARE_BYTES) else { unreachable!() };
        let payload = message.entries[0].data.clone();
        let frame = encode(GroupId(0), &PeerMessage::Raft(77, message));
        assert!(frame.parts.iter().any(|p| p.bytes.as_ptr() == payload.as_ptr()));
    }

    #[test]
    fn a_small_payload_that_arrived_keeps_nothing_but_itself() {
        let message = joined(&encode(GroupId(0), &append(OWN_BYTES)));
        let Ok((_, PeerMessage::Raft(_, mut arrived))) = decode(message) else { panic!("it is an append") };
        let payload = std::mem::take(&mut arrived.entries[0].data);
        let alone = payload.try_into_mut().expect("nobody else has it");
        assert_eq!((alone.len(), alone.capacity()), (OWN_BYTES, OWN_BYTES));
    }

    #[test]
    fn a_membership_change_can_not_nest_deeper_than_a_stack_holds() {
        let change = |bytes: usize| {
            let PeerMessage::Raft(lineage, mut message) = append(0) else { unreachable!() };
            message.entries[0].set_entry_type(EntryType::EntryConfChangeV2);
            message.entries[0].data = vec![0x0b; bytes].into();
            decode(joined(&encode(GroupId(0), &PeerMessage::Raft(lineage, message))))
        };
        assert_eq!(change(CHANGE_BYTES_MAX + 1), Err(WireError("a membership change of more than 1024 bytes")));
        let Ok((_, PeerMessage::Raft(_, deepest))) = change(CHANGE_BYTES_MAX) else { panic!("it is short enough") };
        let data = deepest.entries[0].data.clone();
        let parse = move || raft::eraftpb::ConfChangeV2::parse_from_bytes(&data).is_err();
        let small = std::thread::Builder::new().stack_size(512 << 10).spawn(parse).unwrap();
        assert!(small.join().unwrap(), "groups without an end");
    }

    #[test]
    fn every_truncation_and_every_extension_is_refused() {
        let ends_in_text = |message: &PeerMessage| {
            let is_reason = |step: &StateMessage| matches!(step, StateMessage::Over(_) | StateMessage::Refused(_));
            matches!(message, PeerMessage::State(_, step) if is_reason(step))
        };
        for message in samples().into_iter().filter(|message| !ends_in_text(message)) {
            let bytes = joined(&encode(GroupId(3), &message));
            for end in 0..bytes.len() {
                assert!(decode(bytes.slice(..end)).is_err(), "{message:?} cut at {end}");
            }
            let longer = [&bytes[..], &[0]].concat();
            assert!(decode(longer.into()).is_err());
        }
    }

    #[test]
    fn the_kind_of_host_follows_the_standing_of_an_earlier_release() {
        let standing = |has_watermark| PeerMessage::Standing(Standing { details: Some(Details::default()), has_watermark, ..Standing::default() });
        let [plain, marked] = [false, true].map(|it| joined(&encode(GroupId(3), &standing(it))));
        assert_eq!(marked, [&plain[..], &[WATERMARK_HOST]].concat());
        assert_eq!(decode(marked).unwrap().1, standing(true));
        assert!(decode([&plain[..], &[2]].concat().into()).is_err());

        let PeerMessage::Standing(marked) = standing(true) else { unreachable!() };
        let limited = PeerMessage::Standing(Standing { timestamp_limit: Some(1 << 40), ..marked });
        assert_eq!(decode(joined(&encode(GroupId(3), &limited))).unwrap().1, limited);
    }

    #[test]
    fn any_kind_of_host_can_report_a_format() {
        for (has_watermark, timestamp_limit) in [(false, None), (true, None), (true, Some(1 << 40))] {
            let details = Some(Details::default());
            let standing = PeerMessage::Standing(Standing { details, has_watermark, timestamp_limit, host_format: 3, ..Standing::default() });
            let bytes = joined(&encode(GroupId(3), &standing));
            assert_eq!(decode(bytes.clone()).unwrap().1, standing);
            assert!(decode([&bytes[..], &[0]].concat().into()).is_err());
        }
    }

    #[test]
    fn heartbeats_are_urgent_and_appends_are_not() {
        let mut heartbeat = Message::default();
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        assert_eq!(encode(GroupId(0), &PeerMessage::Raft(1, Box::new(heartbeat))).lane, Lane::Control);
        assert_eq!(encode(GroupId(0), &append(0)).lane, Lane::Entries);
    }
}
