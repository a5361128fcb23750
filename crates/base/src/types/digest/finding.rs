//! The control entry that records the result of a check.

use crate::types::ids::{LogIndex, ProcessId};

const NOBODY: u16 = u16::MAX;

/// Each variant begins with the entry at which the databases were hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// All voters agreed, apart from this leader if it was not compared.
    Equal(LogIndex, Option<ProcessId>),
    /// Two databases differed. The process is a leader that was not compared.
    Different(LogIndex, Option<ProcessId>),
    /// The leader and a majority agreed against this follower.
    Outvoted(LogIndex, ProcessId),
    /// This replica's database was right. It needs level 8.
    Confirmed(LogIndex, ProcessId),
}

impl Finding {
    /// The length of the encoding, which no other control entry has.
    pub const BYTES: usize = 11;

    /// The entry at which the databases were hashed.
    pub fn index(self) -> LogIndex {
        match self {
            Self::Equal(index, _) | Self::Different(index, _) => index,
            Self::Outvoted(index, _) | Self::Confirmed(index, _) => index,
        }
    }

    /// `kind u8 | process u16 | index u64`, little-endian.
    pub fn encode(self) -> [u8; Self::BYTES] {
        let (kind, index, process) = match self {
            Self::Equal(index, process) => (0, index, process),
            Self::Different(index, process) => (1, index, process),
            Self::Outvoted(index, process) => (2, index, Some(process)),
            Self::Confirmed(index, process) => (3, index, Some(process)),
        };
        let mut out = [kind; Self::BYTES];
        out[1..3].copy_from_slice(&process.map_or(NOBODY, |it| it.0).to_le_bytes());
        out[3..].copy_from_slice(&index.0.to_le_bytes());
        out
    }

    /// The reverse of [`Finding::encode`].
    pub fn decode([kind, low, high, index @ ..]: [u8; Self::BYTES]) -> Option<Self> {
        let index = LogIndex(u64::from_le_bytes(index));
        let process = Some(ProcessId(u16::from_le_bytes([low, high]))).filter(|it| it.0 != NOBODY);
        match kind {
            0 => Some(Self::Equal(index, process)),
            1 => Some(Self::Different(index, process)),
            2 => Some(Self::Outvoted(index, process?)),
            3 => Some(Self::Confirmed(index, process?)),
            _ => None,
        }
    }
}
