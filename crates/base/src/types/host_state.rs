//! Host state on its way, and on disk: what the member whose host needs a database and the one whose host saves it say to each
//! other, and what a data directory says of the one that it has.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::ids::{LogIndex, PartitionId};
use super::log_start::LogStart;
use super::reader::{Malformed, Reader};

/// One step of a transfer. The receiver numbers its transfers, and each step names one.
#[derive(Clone, Debug, PartialEq)]
pub enum StateMessage {
    /// The bytes of a partition's state from this one on.
    Piece(PartitionId, u64, Bytes),
    /// The partition's state is whole, and has so many bytes.
    Ends(PartitionId, u64),
    /// From the receiver: its host has taken so many bytes of the partition's state.
    Taken(PartitionId, u64),
    /// From the receiver: it needs no more, since its host has loaded all, or for this reason.
    Over(Option<String>),
    /// From who was asked: nothing comes, or nothing more, for this reason.
    Refused(String),
}

impl StateMessage {
    /// It must stay behind the pieces that were sent before it.
    pub(super) fn keeps_its_place(&self) -> bool {
        matches!(self, Self::Piece(..) | Self::Ends(..))
    }
}

/// A host's database on the disk of a member. The log before it can go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptState {
    /// Of this lineage.
    pub lineage: u64,
    /// It was saved behind this entry.
    pub index: LogIndex,
    /// Its size.
    pub bytes: u64,
    /// The partitions whose callbacks have saved it.
    pub partitions: Vec<PartitionId>,
    /// What [`LogStart::encode`] said there.
    pub start: Bytes,
}

impl KeptState {
    /// See [`LogStart::last_needed`].
    pub fn last_needed(&self) -> LogIndex {
        LogStart::decode(self.start.clone()).map_or(self.index, |start| start.last_needed())
    }

    /// `lineage u64 | index u64 | bytes u64 | count u32 | count x partition u32 | log start`, little-endian.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(64 + 4 * self.partitions.len() + self.start.len());
        out.put_u64_le(self.lineage);
        out.put_u64_le(self.index.0);
        out.put_u64_le(self.bytes);
        out.put_u32_le(self.partitions.len() as u32);
        self.partitions.iter().for_each(|partition| out.put_u32_le(partition.0));
        out.put_slice(&self.start);
        out.freeze()
    }

    /// The reverse of [`KeptState::encode`].
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut rest = Reader::new(bytes);
        let (lineage, index, bytes) = (rest.u64()?, LogIndex(rest.u64()?), rest.u64()?);
        let count = rest.u32()? as usize;
        if count.saturating_mul(4) > rest.rest().len() {
            return Err("fewer partitions than declared");
        }
        let partitions =
            (0..count).map(|_| rest.u32().map(PartitionId)).collect::<Result<_, _>>()?;
        let start = rest.bytes(rest.rest().len())?;
        let its = LogStart::decode(start.clone())?;
        if its.index != index {
            return Err("an entry that does not match its log start");
        }
        Ok(Self { lineage, index, bytes, partitions, start })
    }
}
