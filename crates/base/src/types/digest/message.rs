//! The messages of a check. Each states a fact and may be repeated, so any of them may be lost.

use bytes::{BufMut as _, BytesMut};

use crate::types::ids::{LogIndex, ProcessId, Term};
use crate::types::reader::{Malformed, Reader};

use super::comparison::{Compared, Comparison, DatabaseDigest};
use super::origin::DatabaseOrigin;

/// A host's error message is cut to this length.
const TEXT_CHARS_MAX: usize = 500;
/// A process, two flags and an empty text.
const COMPARED_BYTES_MIN: usize = 6;

/// Identifies one attempt at a check. Its entry has this term, and contains the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoundId {
    /// The leader's term.
    pub term: Term,
    /// Counts that leader's rounds.
    pub number: u32,
}

/// Asks a replica to hash its database at the entry of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The round.
    pub round: RoundId,
    /// The replica is ready once it has delivered this entry.
    pub after: LogIndex,
    /// The entry has been proposed, so it is too late to join.
    pub is_closed: bool,
}

/// How far a replica has come in a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It will be ready later, and this is why.
    Busy(String),
    /// It waits for the entry.
    Ready,
    /// It has applied the entry.
    Hashing,
    /// It was not ready at the entry, but may be at another.
    Missed,
    /// The reason why it will have no digest. Below level 8, also its digest.
    Done(Result<DatabaseDigest, String>),
    /// Its digest, and the origin of the database.
    Hashed(DatabaseDigest, DatabaseOrigin),
}

/// How far a requested check has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckProgress {
    /// It waits for this.
    Pending(String),
    /// It was refused or cancelled for this reason.
    Failed(String),
    /// It has ended, and its findings are committed.
    Done(Comparison),
}

/// Sent to processes of level 7 and later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckMessage {
    /// To the leader: the request with this id is still wanted.
    Request(u64),
    /// The reply to a request.
    Progress(u64, CheckProgress),
    /// From the leader, for as long as it waits for the receiver.
    Invite(Invitation),
    /// The reply to an invitation, and any change of it.
    Answer(RoundId, Answer),
    /// From the leader: the round is over.
    End(RoundId),
}

impl CheckMessage {
    pub(in crate::types) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Request(id) => {
                out.put_u8(0);
                out.put_u64_le(*id);
            }
            Self::Progress(id, progress) => {
                out.put_u8(1);
                out.put_u64_le(*id);
                put_progress(out, progress);
            }
            Self::Invite(invitation) => {
                put_round(out, 2, invitation.round);
                out.put_u64_le(invitation.after.0);
                out.put_u8(invitation.is_closed.into());
            }
            Self::Answer(round, answer) => {
                put_round(out, 3, *round);
                put_answer(out, answer);
            }
            Self::End(round) => put_round(out, 4, *round),
        }
    }

    pub(in crate::types) fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            0 => Self::Request(input.u64()?),
            1 => Self::Progress(input.u64()?, progress(input)?),
            2 => Self::Invite(Invitation {
                round: round(input)?,
                after: LogIndex(input.u64()?),
                is_closed: input.flag()?,
            }),
            3 => Self::Answer(round(input)?, answer(input)?),
            4 => Self::End(round(input)?),
            _ => return Err("an unknown message about a check"),
        })
    }
}

fn put_round(out: &mut BytesMut, tag: u8, round: RoundId) {
    out.put_u8(tag);
    out.put_u64_le(round.term.0);
    out.put_u32_le(round.number);
}

fn round(input: &mut Reader) -> Result<RoundId, Malformed> {
    Ok(RoundId { term: Term(input.u64()?), number: input.u32()? })
}

fn put_text(out: &mut BytesMut, tag: u8, text: &str) {
    let text: String = text.chars().take(TEXT_CHARS_MAX).collect();
    out.put_u8(tag);
    out.put_u16_le(text.len() as u16);
    out.put_slice(text.as_bytes());
}

fn text(input: &mut Reader) -> Result<String, Malformed> {
    let length = input.u16()?.into();
    let text = String::from_utf8(input.bytes(length)?.into()).ok();
    text.filter(|it| it.chars().count() <= TEXT_CHARS_MAX).ok_or("a malformed reason")
}

fn put_digest(out: &mut BytesMut, digest: &Result<DatabaseDigest, String>) {
    match digest {
        Err(reason) => put_text(out, 0, reason),
        Ok(digest) => {
            out.put_u8(1);
            out.put_u64_le(digest.value);
            out.put_u32_le(digest.version);
            out.put_u64_le(digest.scheme);
        }
    }
}

fn digest(input: &mut Reader) -> Result<Result<DatabaseDigest, String>, Malformed> {
    if !input.flag()? {
        return text(input).map(Err);
    }
    Ok(Ok(DatabaseDigest { value: input.u64()?, version: input.u32()?, scheme: input.u64()? }))
}

fn put_answer(out: &mut BytesMut, answer: &Answer) {
    match answer {
        Answer::Busy(reason) => put_text(out, 0, reason),
        Answer::Ready => out.put_u8(1),
        Answer::Hashing => out.put_u8(2),
        Answer::Missed => out.put_u8(3),
        Answer::Done(digest) => {
            out.put_u8(4);
            put_digest(out, digest);
        }
        Answer::Hashed(digest, origin) => {
            out.put_u8(5);
            put_digest(out, &Ok(*digest));
            origin.encode(out);
        }
    }
}

fn answer(input: &mut Reader) -> Result<Answer, Malformed> {
    Ok(match input.u8()? {
        0 => Answer::Busy(text(input)?),
        1 => Answer::Ready,
        2 => Answer::Hashing,
        3 => Answer::Missed,
        4 => Answer::Done(digest(input)?),
        5 => {
            let digest = digest(input)?.map_err(|_| "an origin without a digest")?;
            Answer::Hashed(digest, DatabaseOrigin::decode(input)?)
        }
        _ => return Err("an unknown answer to a check"),
    })
}

fn put_progress(out: &mut BytesMut, progress: &CheckProgress) {
    match progress {
        CheckProgress::Pending(what) => put_text(out, 0, what),
        CheckProgress::Failed(reason) => put_text(out, 1, reason),
        CheckProgress::Done(comparison) => {
            out.put_u8(2 + u8::from(comparison.is_in_doubt));
            out.put_u64_le(comparison.index.0);
            out.put_u16_le(comparison.leader.0);
            out.put_u32_le(comparison.replicas.len() as u32);
            for replica in &comparison.replicas {
                out.put_u16_le(replica.process.0);
                out.put_u8(replica.is_voter.into());
                put_digest(out, &replica.digest);
            }
        }
    }
}

fn progress(input: &mut Reader) -> Result<CheckProgress, Malformed> {
    Ok(match input.u8()? {
        0 => CheckProgress::Pending(text(input)?),
        1 => CheckProgress::Failed(text(input)?),
        tag @ (2 | 3) => CheckProgress::Done(Comparison {
            is_in_doubt: tag == 3,
            index: LogIndex(input.u64()?),
            leader: ProcessId(input.u16()?),
            replicas: input.list(COMPARED_BYTES_MIN, |input| {
                let (process, is_voter) = (ProcessId(input.u16()?), input.flag()?);
                Ok(Compared { process, is_voter, digest: digest(input)? })
            })?,
        }),
        _ => return Err("an unknown state of a check"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_survives_encoding_and_a_truncated_one_is_refused() {
        let round = RoundId { term: Term(3), number: 4 };
        let digests = [Ok(DatabaseDigest { value: 5, version: 6, scheme: 7 }), Err("é".into())];
        let compared = |digest| Compared { process: ProcessId(2), is_voter: true, digest };
        let comparison = |is_in_doubt| {
            let replicas = digests.clone().map(compared).into();
            Comparison { index: LogIndex(8), leader: ProcessId(1), replicas, is_in_doubt }
        };
        let progress = [
            CheckProgress::Pending("a".into()),
            CheckProgress::Failed("b".into()),
            CheckProgress::Done(comparison(false)),
            CheckProgress::Done(comparison(true)),
        ];
        let answers = [Answer::Busy("c".into()), Answer::Ready, Answer::Hashing, Answer::Missed];
        let origin = DatabaseOrigin { replay: 1, parent: 2, confirmed: LogIndex(3) };
        let mut messages = vec![
            CheckMessage::Request(9),
            CheckMessage::Invite(Invitation { round, after: LogIndex(2), is_closed: true }),
            CheckMessage::End(round),
            CheckMessage::Answer(round, Answer::Hashed(digests[0].clone().unwrap(), origin)),
        ];
        messages.extend(progress.map(|it| CheckMessage::Progress(9, it)));
        messages.extend(answers.map(|it| CheckMessage::Answer(round, it)));
        messages.extend(digests.map(|it| CheckMessage::Answer(round, Answer::Done(it))));
        for message in messages {
            let mut bytes = BytesMut::new();
            message.encode(&mut bytes);
            let bytes = bytes.freeze();
            let decode = |length| CheckMessage::decode(&mut Reader::new(bytes.slice(..length)));
            assert_eq!(decode(bytes.len()), Ok(message));
            assert!((0..bytes.len()).all(|length| decode(length).is_err()));
        }
    }
}
