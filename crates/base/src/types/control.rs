//! What the replica room says to itself through the log: the preferred leader of the shard, and its level.

use std::sync::Arc;

use bytes::Bytes;

use super::cluster::ClusterEntry;
use super::digest::Finding;
use super::members::MemberTable;
use super::ids::{Level, LogIndex, ProcessId, RunId};

use super::payload::{Origin, PayloadError};
use super::snapshot::{Epoch, SnapshotId};

/// A wish for a preferred leader. Repeated until it is seen in the log, hence numbered: each takes
/// effect once, in the order in which its run made them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preference {
    /// Who asks.
    pub origin: Origin,
    /// 1, 2, 3, ... per run.
    pub number: u64,
    /// The process to prefer; `None` for nobody.
    pub preferred: Option<ProcessId>,
}

const NOBODY: u16 = u16::MAX;

/// A control entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// A wish.
    Prefer(Preference),
    /// Nothing: a wish with the number 0, which is never one. Earlier versions with several groups wrote it.
    Void,
    /// From here on members send and write what this level knows. Two bytes.
    Level(Level),
    /// As releases before level 6 wrote it: the snapshot at this index supersedes all earlier snapshots, entries and databases.
    /// Eight bytes.
    Adopt(LogIndex),
    /// This snapshot supersedes all others, and every database. Sixteen bytes.
    AdoptSnapshot(SnapshotId),
    /// A new version of the member table. It is longer than any other control entry.
    Members(Arc<MemberTable>),
    /// A new leader drops the transactions above the watermark. In a cluster, it seals the epoch instead. One byte.
    Takeover,
    /// Everything that the leader has executed precedes this entry. In a cluster, it is a planned seal. One byte.
    CleanStop,
    /// The replicas that were invited to the round with this number hash their databases here. Four bytes.
    Check(u32),
    /// The result of a check. Eleven bytes.
    Finding(Finding),
    /// It concerns the cluster of this shard. Its first byte tells it from a member table.
    Cluster(ClusterEntry),
}

impl Control {
    /// The body of [`Control::Takeover`].
    pub const TAKEOVER: &'static [u8] = &[1];
    /// The body of [`Control::CleanStop`].
    pub const CLEAN_STOP: &'static [u8] = &[2];

    /// The body of a control entry that raises the level.
    pub fn encode_level(level: Level) -> [u8; 2] {
        level.0.to_le_bytes()
    }

    /// The body of the control entry of a check.
    pub fn encode_check(number: u32) -> [u8; 4] {
        number.to_le_bytes()
    }

    /// The body of a control entry that records an adoption.
    pub fn encode_adoption(index: LogIndex) -> [u8; 8] {
        index.0.to_le_bytes()
    }

    /// The body of a control entry that adopts this snapshot.
    pub fn encode_adopted_snapshot(id: SnapshotId) -> [u8; 16] {
        (u128::from(id.index.0) | u128::from(id.digest) << 64).to_le_bytes()
    }

    /// The body of the entry.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Control::Prefer(request) => request.encode().into(),
            Control::Void => vec![0; Preference::BYTES],
            Control::Level(level) => Self::encode_level(*level).into(),
            Control::Adopt(index) => Self::encode_adoption(*index).into(),
            Control::AdoptSnapshot(id) => Self::encode_adopted_snapshot(*id).into(),
            Control::Members(table) => table.encode().to_vec(),
            Control::Takeover => Self::TAKEOVER.into(),
            Control::CleanStop => Self::CLEAN_STOP.into(),
            Control::Check(number) => Self::encode_check(*number).into(),
            Control::Finding(finding) => finding.encode().into(),
            Control::Cluster(entry) => entry.encode(),
        }
    }

    /// The database epoch after this entry, which has the index `entry`. Of two adoptions that race, the first one counts.
    pub fn epoch_after(&self, entry: LogIndex, before: Epoch) -> Epoch {
        match *self {
            Control::Adopt(index) if (before.entry..entry).contains(&index) => before.max(Epoch { entry: index, adopted: None }),
            Control::AdoptSnapshot(id) if (before.entry..entry).contains(&id.index) => Epoch { entry, adopted: Some(id) },
            _ => before,
        }
    }

    /// The reverse of [`Control::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        match bytes {
            Self::TAKEOVER => return Ok(Control::Takeover),
            Self::CLEAN_STOP => return Ok(Control::CleanStop),
            _ => {}
        }
        if let Ok(level) = <[u8; 2]>::try_from(bytes) {
            return Ok(Control::Level(Level(u16::from_le_bytes(level))));
        }
        if let Ok(number) = <[u8; 4]>::try_from(bytes) {
            return Ok(Control::Check(u32::from_le_bytes(number)));
        }
        if let Ok(finding) = <[u8; Finding::BYTES]>::try_from(bytes) {
            return Finding::decode(finding).map(Control::Finding).ok_or(PayloadError("an unknown finding"));
        }
        if let Ok(index) = <[u8; 8]>::try_from(bytes) {
            return Ok(Control::Adopt(LogIndex(u64::from_le_bytes(index))));
        }
        if let Ok(id) = <[u8; 16]>::try_from(bytes).map(u128::from_le_bytes) {
            return Ok(Control::AdoptSnapshot(SnapshotId { index: LogIndex(id as u64), digest: (id >> 64) as u64 }));
        }
        if ClusterEntry::is_encoded_in(bytes) {
            return ClusterEntry::decode(bytes).map(Control::Cluster).map_err(PayloadError);
        }
        if bytes.len() > Preference::BYTES {
            let table = MemberTable::decode(Bytes::copy_from_slice(bytes)).map_err(PayloadError)?;
            return Ok(Control::Members(Arc::new(table)));
        }
        let wish = Preference::decode(bytes)?;
        Ok(if wish.number == 0 { Control::Void } else { Control::Prefer(wish) })
    }
}

impl Preference {
    /// Length of the encoding.
    pub const BYTES: usize = 20;

    /// Fixed layout: process u16, run u64, number u64, preferred u16 (65535 for nobody).
    pub fn encode(&self) -> [u8; Self::BYTES] {
        let mut out = [0; Self::BYTES];
        out[..2].copy_from_slice(&self.origin.process.0.to_le_bytes());
        out[2..10].copy_from_slice(&self.origin.run.0.to_le_bytes());
        out[10..18].copy_from_slice(&self.number.to_le_bytes());
        out[18..].copy_from_slice(&self.preferred.map_or(NOBODY, |p| p.0).to_le_bytes());
        out
    }

    /// The reverse of [`Preference::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let bytes: &[u8; Self::BYTES] =
            bytes.try_into().map_err(|_| PayloadError("a preference is 20 bytes"))?;
        let u16_at = |at: usize| u16::from_le_bytes([bytes[at], bytes[at + 1]]);
        let u64_at = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        let preferred = u16_at(18);
        Ok(Self {
            origin: Origin { process: ProcessId(u16_at(0)), run: RunId(u64_at(2)) },
            number: u64_at(10),
            preferred: (preferred != NOBODY).then_some(ProcessId(preferred)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preference_survives_encoding_and_any_other_length_is_refused() {
        for preferred in [None, Some(ProcessId(3))] {
            let origin = Origin { process: ProcessId(1), run: RunId(u64::MAX) };
            let wish = Preference { origin, number: 9, preferred };
            assert_eq!(Preference::decode(&wish.encode()).unwrap(), wish);
            assert_eq!(Control::decode(&wish.encode()).unwrap(), Control::Prefer(wish));
            let void = Preference { number: 0, ..wish };
            assert_eq!(Control::decode(&void.encode()).unwrap(), Control::Void);
        }
        assert!(Preference::decode(&[0; 19]).is_err());
        assert_eq!(Control::decode(&Control::encode_level(Level(7))).unwrap(), Control::Level(Level(7)));
    }

    #[test]
    fn control_entries_are_told_apart_by_their_encoding() {
        let (index, id) = (LogIndex(5), SnapshotId { index: LogIndex(5), digest: 9 });
        let finding = Control::Finding(Finding::Outvoted(index, ProcessId(2)));
        let adoptions = [Control::Adopt(index), Control::AdoptSnapshot(id)];
        let others = [Control::Void, Control::Takeover, Control::CleanStop, Control::Check(3), finding];
        for control in adoptions.into_iter().chain(others) {
            assert_eq!(Control::decode(&control.encode()).unwrap(), control);
        }
    }
}
