//! Where a member's log begins: what Raft and the streams need there instead of the entries before it.
//!
//! A log start is a Raft snapshot of a few hundred bytes without host data. The member that gets it votes and keeps the log
//! from the next entry on; its database misses what the entries before held.
//!
//! ```text
//! version u8 | index u64 | term u64 | level u16 | highest member u64 | auto leave u8
//! 4 x ids:    count u32 | count x u64              voters, learners, outgoing voters, learners to be
//! members:    count u32 | count x (id u64, process u16, incarnation u64)
//! streams:    count u32 | count x (partition u32, last slot u64, open u8, if open: origin, total u64, length u64)
//! preference: process u16 | count u32 | count x (origin, number u64)
//! version 3:  provenance u8 | adopted u8, if adopted: entry u64, index u64, digest u64 | table u8
//! version 4:  as version 3, then complete at u64 | timed u8, if timed: highest u64, a timestamp u64 for each stream
//! version 5:  as version 4, then the findings (26 bytes) | origin u8, if it has one: 24 bytes
//! version 6:  as version 5, then the shard's place, opening, release and seal in its cluster
//! version 2, and later versions with a table: the member table, to the end
//! ```
//!
//! Numbers are little-endian; an origin is a process u16 and its incarnation u64.

mod timestamps;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use raft::eraftpb::{ConfState, Snapshot};

use super::cluster::ClusterEpoch;
use super::digest::{CheckHistory, DatabaseOrigin};
use super::ids::{
    Level, LogIndex, MemberId, PartitionId, ProcessId, RunId, Slot, Term, MEMBER_ID_MAX,
};

use super::lineage::Member;
use super::members::MemberTable;
use super::payload::Origin;
use super::reader::{Malformed, Reader};
use super::snapshot::{Epoch, Provenance, SnapshotId};

pub use timestamps::Timestamps;

const VERSION: u8 = 1;
const VERSION_WITH_TABLE: u8 = 2;
const VERSION_WITH_EPOCH: u8 = 3;
const VERSION_WITH_WATERMARK: u8 = 4;
const VERSION_WITH_ORIGIN: u8 = 5;
const VERSION_WITH_CLUSTER: u8 = 6;
const NOBODY: u16 = u16::MAX;
/// No log reaches so far; a receiver must be able to count on from here.
const INDEX_MAX: u64 = u64::MAX / 2;

/// The state of a shard's log right behind one entry.
#[derive(Clone, Debug, PartialEq)]
pub struct LogStart {
    /// The last entry that the log does not have.
    pub index: LogIndex,
    /// Its term, which is also the last term that the streams have seen.
    pub term: Term,
    /// The shard's level there.
    pub level: Level,
    /// The configuration of exactly that index.
    pub configuration: ConfState,
    /// Everybody whom the configuration names.
    pub members: Vec<Member>,
    /// The highest id that was ever given.
    pub highest_member: MemberId,
    /// One per partition of the group, ascending.
    pub streams: Vec<StreamStart>,
    /// Whom the log prefers as its leader.
    pub preferred: Option<ProcessId>,
    /// The last wish of each incarnation that the log has seen.
    pub wishes: Vec<(Origin, u64)>,
    /// The last member table in the log, if the members were ever changed.
    pub table: Option<Arc<MemberTable>>,
    /// The database epoch. Only an adoption that names its snapshot is recorded here.
    pub epoch: Epoch,
    /// In a snapshot's manifest: the kind of database that was saved.
    pub provenance: Provenance,
    /// The state of the watermark.
    pub timestamps: Timestamps,
    /// In a snapshot's manifest: the snapshot is usable only with the entries up to here. 0 if it needs none.
    pub complete_at: LogIndex,
    /// What the checks have found. It is recorded from level 8 on.
    pub checks: CheckHistory,
    /// In a snapshot's manifest, from level 8 on: the origin of the database that was saved.
    pub origin: Option<DatabaseOrigin>,
}

/// Where one partition's stream goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamStart {
    /// The partition.
    pub partition: PartitionId,
    /// The slot of its last log.
    pub last_slot: Slot,
    /// A long log that has begun and not ended.
    pub open: Option<OpenLogStart>,
}

impl StreamStart {
    /// A database needs the logs through this slot to continue from here. That includes an open
    /// log, whose first fragments are gone.
    pub fn required_slot(&self) -> Slot {
        Slot(self.last_slot.0.saturating_add(self.open.is_some().into()))
    }
}

/// A long log of which the first fragments lie before the log start. It is counted and not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenLogStart {
    /// Who accepted it.
    pub origin: Origin,
    /// Its whole length.
    pub total: u64,
    /// The length of its fragments so far.
    pub length: u64,
}

impl LogStart {
    /// Whether releases before level 7 cannot read it.
    pub fn needs_watermark_level(&self) -> bool {
        !self.timestamps.is_empty() || self.complete_at > LogIndex(0)
    }

    /// A snapshot with this log start is usable only if the Raft log reaches this entry.
    pub fn last_needed(&self) -> LogIndex {
        self.index.max(self.complete_at)
    }

    /// The origin of the database in the snapshot with this log start.
    pub fn database_origin(&self) -> DatabaseOrigin {
        self.origin.unwrap_or(DatabaseOrigin::unrecorded(self.index))
    }

    /// The layout above.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(256);
        let has_epoch = self.epoch.adopted.is_some() || self.provenance != Provenance::Clean;
        let cluster = self.timestamps.cluster();
        let has_origin =
            self.origin.is_some() || self.checks != CheckHistory::default() || cluster.is_some();
        let has_watermark = self.needs_watermark_level() || has_origin;
        out.put_u8(match self.table {
            _ if cluster.is_some() => VERSION_WITH_CLUSTER,
            _ if has_origin => VERSION_WITH_ORIGIN,
            _ if has_watermark => VERSION_WITH_WATERMARK,
            _ if has_epoch => VERSION_WITH_EPOCH,
            Some(_) => VERSION_WITH_TABLE,
            None => VERSION,
        });
        out.put_u64_le(self.index.0);
        out.put_u64_le(self.term.0);
        out.put_u16_le(self.level.0);
        out.put_u64_le(self.highest_member.get());
        out.put_u8(u8::from(self.configuration.auto_leave));
        let conf = &self.configuration;
        for ids in [&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next] {
            out.put_u32_le(ids.len() as u32);
            ids.iter().for_each(|&id| out.put_u64_le(id));
        }
        out.put_u32_le(self.members.len() as u32);
        for member in &self.members {
            out.put_u64_le(member.id.get());
            put_origin(&mut out, Origin { process: member.process, run: member.run });
        }
        out.put_u32_le(self.streams.len() as u32);
        for stream in &self.streams {
            out.put_u32_le(stream.partition.0);
            out.put_u64_le(stream.last_slot.0);
            out.put_u8(u8::from(stream.open.is_some()));
            if let Some(open) = &stream.open {
                put_origin(&mut out, open.origin);
                out.put_u64_le(open.total);
                out.put_u64_le(open.length);
            }
        }
        out.put_u16_le(self.preferred.map_or(NOBODY, |process| process.0));
        out.put_u32_le(self.wishes.len() as u32);
        for &(origin, number) in &self.wishes {
            put_origin(&mut out, origin);
            out.put_u64_le(number);
        }
        if has_epoch || has_watermark {
            out.put_u8(self.provenance as u8);
            out.put_u8(self.epoch.adopted.is_some().into());
            if let Some(SnapshotId { index, digest }) = self.epoch.adopted {
                for number in [self.epoch.entry.0, index.0, digest] {
                    out.put_u64_le(number);
                }
            }
            out.put_u8(self.table.is_some().into());
        }
        if has_watermark {
            out.put_u64_le(self.complete_at.0);
            out.put_u8((!self.timestamps.is_empty()).into());
        }
        if !self.timestamps.is_empty() {
            out.put_u64_le(self.timestamps.highest());
            for stream in &self.streams {
                out.put_u64_le(self.timestamps.of(stream.partition));
            }
        }
        if has_origin {
            self.checks.encode(&mut out);
            out.put_u8(self.origin.is_some().into());
        }
        if let Some(origin) = self.origin {
            origin.encode(&mut out);
        }
        if let Some(cluster) = cluster {
            out.put_slice(&cluster.encode());
        }
        self.table.iter().for_each(|table| out.put_slice(&table.encode()));
        out.freeze()
    }

    /// As raft-rs wants it.
    pub fn into_snapshot(self) -> Snapshot {
        let mut snapshot = Snapshot { data: self.encode(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (self.index.0, self.term.0);
        metadata.set_conf_state(self.configuration);
        snapshot
    }

    /// The reverse of [`LogStart::encode`]. Refuses what no leader builds: raft-rs would panic on some of it.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut rest = Reader::new(bytes);
        let version = rest.u8()?;
        if !(VERSION..=VERSION_WITH_CLUSTER).contains(&version) {
            return Err("a log start of another version");
        }
        let (index, term, level) = (rest.u64()?, rest.u64()?, Level(rest.u16()?));
        let highest_member = rest.member_id()?;
        let auto_leave = rest.flag()?;
        let configuration = ConfState {
            voters: rest.list(8, Reader::u64)?,
            learners: rest.list(8, Reader::u64)?,
            voters_outgoing: rest.list(8, Reader::u64)?,
            learners_next: rest.list(8, Reader::u64)?,
            auto_leave,
            ..ConfState::default()
        };
        let members = rest.list(18, |rest| {
            let (id, Origin { process, run }) = (rest.member_id()?, rest.origin()?);
            Ok(Member { process, run, id })
        })?;
        let streams = rest.list(13, |rest| {
            let (partition, last_slot) = (PartitionId(rest.u32()?), Slot(rest.u64()?));
            let open = if rest.flag()? { Some(rest.open_log()?) } else { None };
            Ok(StreamStart { partition, last_slot, open })
        })?;
        let preferred = Some(rest.u16()?).filter(|&raw| raw != NOBODY).map(ProcessId);
        let wishes = rest.list(18, |rest| Ok((rest.origin()?, rest.u64()?)))?;
        let (provenance, epoch, has_table) = match version {
            VERSION_WITH_EPOCH.. => (rest.provenance()?, rest.epoch()?, rest.flag()?),
            _ => (Provenance::Clean, Epoch::default(), version == VERSION_WITH_TABLE),
        };
        if version == VERSION_WITH_EPOCH && (provenance, epoch) == Default::default() {
            return Err("a log start with an empty epoch");
        }
        let (complete_at, mut timestamps) = match version {
            VERSION_WITH_WATERMARK.. => (LogIndex(rest.u64()?), rest.timestamps(&streams)?),
            _ => Default::default(),
        };
        if version == VERSION_WITH_WATERMARK && complete_at == LogIndex(0) && timestamps.is_empty()
        {
            return Err("a log start with an empty watermark");
        }
        let (checks, origin) = match version {
            VERSION_WITH_ORIGIN.. => rest.checks_and_origin()?,
            _ => Default::default(),
        };
        if version == VERSION_WITH_ORIGIN && (checks, origin) == Default::default() {
            return Err("a log start with an empty origin");
        }
        if version == VERSION_WITH_CLUSTER {
            timestamps.set_cluster(ClusterEpoch::decode(&mut rest)?)?;
        }
        let table = if has_table {
            Some(Arc::new(MemberTable::decode(rest.bytes(rest.rest().len())?)?))
        } else {
            None
        };
        if !rest.rest().is_empty() {
            return Err("bytes after a log start");
        }
        let (index, term) = (LogIndex(index), Term(term));
        let start = Self {
            index,
            term,
            level,
            configuration,
            members,
            highest_member,
            streams,
            preferred,
            wishes,
            table,
            epoch,
            provenance,
            timestamps,
            complete_at,
            checks,
            origin,
        };
        start.check().map(|()| start)
    }

    fn check(&self) -> Result<(), Malformed> {
        let conf = &self.configuration;
        let known: BTreeSet<u64> = self.members.iter().map(|member| member.id.get()).collect();
        let unique = |ids: &[u64]| ids.iter().collect::<BTreeSet<_>>().len() == ids.len();
        let is_voter = |id: &u64| conf.voters.contains(id) || conf.voters_outgoing.contains(id);
        let all = [&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next];
        let is_wrong =
            if self.index == LogIndex(0) || self.index.0 > INDEX_MAX || self.term == Term(0) {
                "a log start with an invalid index or term"
            } else if self.epoch.entry > self.index || self.epoch.first_index() > self.epoch.entry {
                "a log start with an adoption that lies ahead"
            } else if conf.voters.is_empty() {
                "a log start without voters"
            } else if !all.iter().all(|ids| unique(ids)) || conf.learners.iter().any(is_voter) {
                "a log start that names a member twice"
            } else if !conf.learners_next.iter().all(|id| conf.voters_outgoing.contains(id)) {
                "a log start with a pending learner that is not a voter"
            } else if conf.voters_outgoing.is_empty() && conf.auto_leave {
                "a log start that leaves a joint configuration which it is not in"
            } else if !all.iter().all(|ids| ids.iter().all(|id| known.contains(id))) {
                "a log start with a member that has no process"
            } else if self.highest_member.get() > MEMBER_ID_MAX
                || known.iter().any(|&id| id > self.highest_member.get())
            {
                "a log start with an invalid member id"
            } else if !self.streams.is_sorted_by(|a, b| a.partition < b.partition) {
                "a log start whose partitions are out of order"
            } else if self.streams.iter().flat_map(|s| s.open).any(|open| open.length >= open.total)
            {
                "a log start with an open log that has ended"
            } else {
                return Ok(());
            };
        Err(is_wrong)
    }
}

fn put_origin(out: &mut BytesMut, origin: Origin) {
    out.put_u16_le(origin.process.0);
    out.put_u64_le(origin.run.0);
}

impl Reader {
    fn origin(&mut self) -> Result<Origin, Malformed> {
        Ok(Origin { process: ProcessId(self.u16()?), run: RunId(self.u64()?) })
    }

    fn provenance(&mut self) -> Result<Provenance, Malformed> {
        Provenance::ALL.get(usize::from(self.u8()?)).copied().ok_or("an unknown kind of snapshot")
    }

    fn epoch(&mut self) -> Result<Epoch, Malformed> {
        if !self.flag()? {
            return Ok(Epoch::default());
        }
        let (entry, index, digest) = (LogIndex(self.u64()?), LogIndex(self.u64()?), self.u64()?);
        Ok(Epoch { entry, adopted: Some(SnapshotId { index, digest }) })
    }

    fn timestamps(&mut self, streams: &[StreamStart]) -> Result<Timestamps, Malformed> {
        if !self.flag()? {
            return Ok(Timestamps::default());
        }
        let highest = self.u64()?;
        let newest = streams.iter().map(|stream| Ok((stream.partition, self.u64()?)));
        let timestamps = Timestamps::new(newest.collect::<Result<Vec<_>, Malformed>>()?, highest);
        let is_valid = !timestamps.is_empty() && timestamps.highest() == highest;
        is_valid.then_some(timestamps).ok_or("a log start with impossible timestamps")
    }

    fn checks_and_origin(&mut self) -> Result<(CheckHistory, Option<DatabaseOrigin>), Malformed> {
        let checks = CheckHistory::decode(self)?;
        let origin = self.flag()?.then(|| DatabaseOrigin::decode(self)).transpose()?;
        Ok((checks, origin))
    }

    fn open_log(&mut self) -> Result<OpenLogStart, Malformed> {
        Ok(OpenLogStart { origin: self.origin()?, total: self.u64()?, length: self.u64()? })
    }

    /// `least_bytes`: of one item. A count that can't be true takes no memory.
    pub(super) fn list<T>(
        &mut self,
        least_bytes: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let count = self.u32()? as usize;
        if count.saturating_mul(least_bytes) > self.rest().len() {
            return Err("a list with more items than bytes");
        }
        (0..count).map(|_| item(self)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::samples::sample;

    #[test]
    fn a_log_start_survives_its_bytes_and_no_other_length_does() {
        let start = sample(20, 3);
        let bytes = start.encode();
        assert_eq!(LogStart::decode(bytes.clone()).unwrap(), start);
        assert!((0..bytes.len()).all(|end| LogStart::decode(bytes.slice(..end)).is_err()));
        assert!(LogStart::decode([&bytes[..], &[0]].concat().into()).is_err());
    }

    #[test]
    fn an_epoch_and_a_mark_use_a_version_that_earlier_releases_refuse() {
        let adopted = Some(SnapshotId { index: LogIndex(7), digest: 99 });
        let in_epoch = LogStart { epoch: Epoch { entry: LogIndex(9), adopted }, ..sample(20, 3) };
        let newest = in_epoch
            .streams
            .iter()
            .map(|stream| (stream.partition, 5 + u64::from(stream.partition.0)));
        let timed = LogStart {
            timestamps: Timestamps::new(newest, 99),
            complete_at: LogIndex(25),
            ..in_epoch.clone()
        };
        assert_eq!(LogStart::decode(timed.encode()), Ok(timed));
        let marked = LogStart { provenance: Provenance::Speculative, ..sample(20, 3) };
        assert_eq!(sample(20, 3).encode()[0], VERSION);
        for start in [in_epoch, marked] {
            let bytes = start.encode();
            assert_eq!(
                (bytes[0], LogStart::decode(bytes.clone())),
                (VERSION_WITH_EPOCH, Ok(start))
            );
            assert!((0..bytes.len()).all(|end| LogStart::decode(bytes.slice(..end)).is_err()));
        }
    }

    #[test]
    fn findings_and_an_origin_use_a_version_that_earlier_releases_refuse() {
        let mut checked = sample(20, 3);
        checked.checks.apply(crate::types::digest::Finding::Different(LogIndex(9), None));
        let origin = Some(DatabaseOrigin { replay: 1, parent: 2, confirmed: LogIndex(3) });
        for start in [LogStart { origin, ..sample(20, 3) }, checked] {
            let bytes = start.encode();
            assert_eq!(
                (bytes[0], LogStart::decode(bytes.clone())),
                (VERSION_WITH_ORIGIN, Ok(start))
            );
            assert!((0..bytes.len()).all(|end| LogStart::decode(bytes.slice(..end)).is_err()));
        }
    }

    #[test]
    fn the_epoch_of_a_cluster_uses_a_version_that_earlier_releases_refuse() {
        use crate::types::cluster::{ClusterEntry, Place};
        let mut start = sample(20, 3);
        start.timestamps = Timestamps::new(start.streams.iter().map(|it| (it.partition, 4)), 0);
        start.timestamps.apply(&ClusterEntry::Join(Place {
            name: "c".into(),
            shard: 0,
            shards: 2,
        }));
        let bytes = start.encode();
        assert_eq!((bytes[0], LogStart::decode(bytes.clone())), (VERSION_WITH_CLUSTER, Ok(start)));
        assert!((0..bytes.len()).all(|end| LogStart::decode(bytes.slice(..end)).is_err()));
    }

    #[test]
    fn what_no_leader_builds_is_refused_and_says_why() {
        let refusal = |change: fn(&mut LogStart)| {
            let mut start = sample(20, 3);
            change(&mut start);
            LogStart::decode(start.encode()).unwrap_err()
        };
        type Change = fn(&mut LogStart);
        let cases: [(&str, Change); 9] = [
            ("invalid index or term", |start| start.index = LogIndex(0)),
            ("invalid index or term", |start| start.index = LogIndex(u64::MAX)),
            ("without voters", |start| start.configuration.voters.clear()),
            ("names a member twice", |start| start.configuration.voters.push(1)),
            ("names a member twice", |start| start.configuration.learners.push(2)),
            ("is not a voter", |start| start.configuration.learners_next.push(4)),
            ("member that has no process", |start| start.members.truncate(4)),
            ("invalid member id", |start| start.highest_member = MemberId::new(4).unwrap()),
            ("out of order", |start| start.streams.reverse()),
        ];
        for (why, change) in cases {
            assert!(refusal(change).contains(why), "{why}: {}", refusal(change));
        }
    }
}
