//! What replicas tell each other about the member table.

use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};

use super::change::MemberChange;
use super::encoding::{address, name, put_address, put_name};
use super::table::MemberTable;
use crate::types::reader::{Malformed, Reader};

const TABLE: u8 = 1;
const ADD: u8 = 2;
const UPDATE: u8 = 3;
const REMOVE: u8 = 4;
const DONE: u8 = 5;
const PENDING: u8 = 6;
const REFUSED: u8 = 7;

const REASON_BYTES_MAX: usize = 4096;

/// A change that the operator repeats until its verdict is no longer [`Verdict::Pending`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRequest {
    /// Random, and the same in every repetition.
    pub id: u64,
    /// What the operator wants.
    pub change: MemberChange,
}

/// The state of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The change is committed.
    Done,
    /// The change waits for this.
    Pending(String),
    /// The change was not made, for this reason.
    Refused(String),
}

/// A message about the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberMessage {
    /// The sender's lineage, if it has one, and the newest table that it knows.
    Table(Option<u64>, Arc<MemberTable>),
    /// A request that a follower passes on to its leader.
    Request(MemberRequest),
    /// The leader's answer to the request with this id.
    Answer(u64, Verdict),
}

impl MemberMessage {
    pub(in crate::types) fn encode(&self, out: &mut BytesMut) {
        let mut begin = |kind: u8, number: u64| {
            out.put_u8(kind);
            out.put_u64_le(number);
        };
        match self {
            Self::Table(lineage, table) => {
                begin(TABLE, lineage.unwrap_or(0));
                out.put_slice(&table.encode());
            }
            Self::Request(MemberRequest { id, change }) => {
                let (kind, address) = match change {
                    MemberChange::Add(_, address) => (ADD, Some(address)),
                    MemberChange::Update(_, address) => (UPDATE, Some(address)),
                    MemberChange::Remove(_) => (REMOVE, None),
                };
                begin(kind, *id);
                put_name(out, change.name());
                address.into_iter().for_each(|address| put_address(out, address));
            }
            Self::Answer(id, verdict) => {
                let (kind, reason) = match verdict {
                    Verdict::Done => (DONE, ""),
                    Verdict::Pending(reason) => (PENDING, reason.as_str()),
                    Verdict::Refused(reason) => (REFUSED, reason.as_str()),
                };
                begin(kind, *id);
                out.put_slice(&reason.as_bytes()[..reason.len().min(REASON_BYTES_MAX)]);
            }
        }
    }

    pub(in crate::types) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let (kind, number) = (rest.u8()?, rest.u64()?);
        let request = |change| Self::Request(MemberRequest { id: number, change });
        Ok(match kind {
            TABLE => {
                let table = MemberTable::decode(rest.bytes(rest.rest().len())?)?;
                Self::Table(Some(number).filter(|&lineage| lineage != 0), Arc::new(table))
            }
            ADD => request(MemberChange::Add(name(rest)?, address(rest)?)),
            UPDATE => request(MemberChange::Update(name(rest)?, address(rest)?)),
            REMOVE => request(MemberChange::Remove(name(rest)?)),
            DONE => Self::Answer(number, Verdict::Done),
            PENDING => Self::Answer(number, Verdict::Pending(reason(rest)?)),
            REFUSED => Self::Answer(number, Verdict::Refused(reason(rest)?)),
            _ => return Err("an unknown message about members"),
        })
    }
}

fn reason(rest: &mut Reader) -> Result<String, Malformed> {
    let bytes = rest.bytes(rest.rest().len().min(REASON_BYTES_MAX))?;
    String::from_utf8(bytes.to_vec()).map_err(|_| "a reason that is not UTF-8")
}
