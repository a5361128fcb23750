//! Takes a real backup file from a running replica, and restores it to a simulated disk.

use std::collections::BTreeSet;

use bytes::Bytes;
use mako_raft::backup::{self, Item, Reader, Source};
use mako_raft::ids::{LogIndex, MemberId, PartitionId, ProcessId, RunId};
use mako_raft::replica::control::Control;
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::output::Write;
use mako_raft::replica::payload::Payload;
use mako_raft::types::backup::Holdings;
use mako_raft::types::snapshot::{Draft, Job, SnapshotEvent, StoreTask};
use raft::eraftpb::{Entry, HardState};

use super::applier::read_part;
use super::audit::Settled;
use super::context::Context;
use super::coverage::Situation;
use super::process::Process;
use crate::sim::disk::Disk;

const JOB: Job = Job(1);

struct ProcessSource<'a> {
    process: &'a mut Process,
    holdings: Holdings,
    finished_parts: BTreeSet<PartitionId>,
}

impl Source for ProcessSource<'_> {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, String> {
        self.process.replica.committed_entries(self.holdings.lineage, after)
    }

    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, String> {
        if !self.finished_parts.insert(partition) {
            return Ok(None);
        }
        let id = self.holdings.snapshot.as_ref().expect("only a snapshot has parts").id();
        let part = read_part(self.process.applier.store(), id, partition);
        Ok(Some(part.map_err(|error| error.to_string())?.into()))
    }
}

pub struct Backup {
    file: Vec<u8>,
    /// What a shard that is restored from it must contain.
    settled: Settled,
}

impl Backup {
    /// `None` if the library finds that this replica cannot supply a complete backup.
    pub fn take(process: &mut Process, cx: &Context) -> Option<Self> {
        Self::take_through(process, cx, None)
    }

    /// The same for a backup of a cluster, which ends at the opening of `epoch`.
    pub fn take_through(process: &mut Process, cx: &Context, epoch: Option<u64>) -> Option<Self> {
        let (holdings, mut file) = (process.replica.holdings()?, Vec::new());
        let required = holdings.commit;
        let mut source = ProcessSource { process, holdings, finished_parts: BTreeSet::new() };
        let summary = backup::copy_through(&mut source, required, epoch, &mut file).ok()?;
        Some(Self { file, settled: cx.audit.settled().through(summary.last) })
    }

    /// Writes the data directory of `process`, as `mako-raft restore` does.
    pub fn restore(&self, process: u16, cx: &mut Context) -> Result<Disk, String> {
        let mut reader = Reader::new(&self.file[..])?;
        let (mut entries, mut pieces) = (Vec::new(), Vec::new());
        while let Some(item) = reader.next_item()? {
            match item {
                Item::Entries(batch) => entries.extend(batch),
                Item::Piece(partition, bytes) => pieces.push((partition, bytes)),
            }
        }
        let (partitions, random) = (cx.plan.partition_ids(), &mut cx.random);
        entries.iter().try_for_each(|entry| backup::check_restored_entry(entry, &partitions))?;
        cx.coverage.count_if(has_takeover_after_logs(&entries), Situation::RestoredTakeover);
        cx.audit.rewind(self.settled.clone());

        let id = MemberId::new(1).expect("1 is a member id");
        let me = Member { process: ProcessId(process), run: RunId(random.next()), id };
        let (lineage, commit) = (random.next(), reader.summary().last.0);
        let (ancestors, members) = (vec![random.next()], vec![me]);
        let first = Lineage { generation: 2, id: lineage, ancestors, inherited: commit, members };
        let snapshot = reader.summary().holdings.snapshot.as_ref();
        let start = snapshot.map(|it| backup::restored_log_start(&it.start, me));
        let term = entries.last().map(|it| it.term).or(start.as_ref().map(|it| it.term.0));
        let term = 1 + term.ok_or("the backup is empty")?;

        let mut disk = Disk::default();
        disk.open(process, |_| 0, random).map_err(|error| error.to_string())?;
        disk.write(Write { id: 1, membership: Some((first, id)), ..Write::default() });
        disk.write(Write {
            id: 2,
            start: start.clone().map(Box::new),
            entries,
            hard_state: Some(HardState { term, commit, ..HardState::default() }),
            must_sync: true,
            ..Write::default()
        });
        disk.append(2, false, random)?;
        if let Some((start, store)) = start.zip(disk.snapshot_store()) {
            let draft = Draft { lineage, start, partitions, expected_bytes: 0, expected_id: None };
            store.run(StoreTask::Create(JOB, Box::new(draft)));
            pieces
                .iter()
                .try_for_each(|(partition, bytes)| store.append(JOB, *partition, bytes))?;
            if let Some(SnapshotEvent::Failed(_, why)) = store.run(StoreTask::Commit(JOB)) {
                return Err(why);
            }
            cx.coverage.count(Situation::RestoredSnapshot);
        }
        disk.close();
        Ok(disk)
    }
}

fn has_takeover_after_logs(entries: &[Entry]) -> bool {
    let payloads = entries.iter().filter_map(|entry| Payload::parse(&entry.data).ok());
    payloads
        .skip_while(|it| matches!(it, Payload::Control(_)))
        .any(|it| matches!(it, Payload::Control(body) if body == Control::TAKEOVER))
}
