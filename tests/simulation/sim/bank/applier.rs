//! The side of a process that applies: the apply workers, the saves, loads and digests at which
//! they all stop, and the thread of the real snapshot store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mako_raft::ids::{LogIndex, PartitionId, Slot};
use mako_raft::replica::notifier::HostReport;
use mako_raft::replica::output::{Delivery, DeliveryBody, WorkItem};
use mako_raft::replica::payload::Body;
use mako_raft::storage::snapshot::{ReadError, SnapshotStore};
use mako_raft::types::digest::Digest;
use mako_raft::types::snapshot::{Job, SaveMode, SnapshotEvent, SnapshotId, StoreTask};

use super::context::{Context, Defect};
use super::coverage::Situation;
use super::database::{decode_log, Database};
use super::floor::{Floor, Use};
use super::host::Host;
use super::plan::{partition_id, position};
use crate::sim::invariants::checks::{Checked, Violation};

const NO_OVERLAP: &str = "no replay, scan, digest or load overlaps execution";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Save(SaveMode),
    Load(SnapshotId),
    Hash,
}

/// A result for the replica.
#[derive(Debug)]
pub enum Report {
    Delivered(PartitionId, Slot),
    Snapshot(SnapshotEvent),
    Host(HostReport),
    Digests(Job, Result<Vec<(PartitionId, Digest)>, String>),
}

struct HostJob {
    operation: Operation,
    /// `None` until the host has been called.
    finished_tables: Option<usize>,
    captured: Option<Database>,
    /// The database when a live scan began.
    before_scan: Option<Database>,
    holds_workers: bool,
    has_ended: bool,
}

impl HostJob {
    fn uses_database(&self) -> bool {
        self.finished_tables.is_some() && self.captured.is_none()
    }
}

pub struct Applier {
    process: u16,
    has_watermark: bool,
    /// A host without a watermark applies nothing after a cut. The real runtime stops its replica.
    has_met_cut: bool,
    /// Each item has the commit index at which it was released.
    queues: Vec<VecDeque<(WorkItem, LogIndex)>>,
    slots: Vec<Slot>,
    jobs: BTreeMap<Job, HostJob>,
    /// The scans that have read writes from after their start.
    blurred_scans: BTreeSet<Job>,
    store: SnapshotStore,
    tasks: VecDeque<StoreTask>,
    pub reports: Vec<Report>,
    pub floor: Floor,
}

/// Digests are numbered independently of saves and loads. This mapping is its own inverse.
pub fn digest_key(job: Job) -> Job {
    Job(!job.0)
}

fn barrier(item: &WorkItem) -> Option<Job> {
    match *item {
        WorkItem::Save { number, .. } | WorkItem::Load { number, .. } => Some(Job(number)),
        WorkItem::Digest { number, .. } => Some(digest_key(Job(number))),
        _ => None,
    }
}

pub fn read_part(
    store: &SnapshotStore,
    id: SnapshotId,
    partition: PartitionId,
) -> Result<Vec<u8>, ReadError> {
    let mut reader = store.reader(id, partition)?.expect("every partition has a part");
    let mut part = Vec::new();
    while let Some(piece) = reader.next_piece()? {
        part.extend_from_slice(&piece);
    }
    Ok(part)
}

impl Applier {
    pub fn new(process: u16, has_watermark: bool, partitions: usize, store: SnapshotStore) -> Self {
        Self {
            process,
            has_watermark,
            has_met_cut: false,
            queues: vec![VecDeque::new(); partitions],
            slots: vec![Slot(0); partitions],
            jobs: BTreeMap::new(),
            blurred_scans: BTreeSet::new(),
            store,
            tasks: VecDeque::new(),
            reports: Vec::new(),
            floor: Floor::new(process, partitions),
        }
    }

    pub fn check_overlap(&self, host: &Host) -> Checked {
        let users = || self.jobs.values().filter(|it| it.uses_database()).map(|it| it.operation);
        let describe = || format!("p{}: {:?}", self.process, users().collect::<Vec<_>>());
        if host.is_executing() && users().count() > 0 {
            return Violation::new(NO_OVERLAP, describe());
        }
        if users().count() > 1 && users().any(|it| matches!(it, Operation::Load(_))) {
            return Violation::new("nothing reads a database during a load", describe());
        }
        Ok(())
    }

    pub fn is_using_database(&self) -> bool {
        let is_outcome = |it: &_| matches!(it, WorkItem::Lost { .. } | WorkItem::Unknown { .. });
        self.queues.iter().flatten().any(|(item, _)| !is_outcome(item))
            || self.jobs.values().any(HostJob::uses_database)
    }

    // The apply workers.

    pub fn push(&mut self, item: WorkItem, commit: LogIndex) {
        self.floor.queued(&item);
        self.queues[position(item.partition())].push_back((item, commit));
    }

    pub fn continue_after(&mut self, slots: &[(PartitionId, Slot)]) {
        for &(partition, slot) in slots {
            self.slots[position(partition)] = slot;
        }
    }

    pub fn has_met_cut(&self) -> bool {
        self.has_met_cut
    }

    /// The entries that wait for the slowest apply worker.
    pub fn longest_queue(&self) -> usize {
        self.queues.iter().map(VecDeque::len).max().unwrap_or(0)
    }

    pub fn can_apply(&self, partition: usize) -> bool {
        let holds = |job| self.jobs.get(&job).is_some_and(|it| it.holds_workers);
        !self.has_met_cut
            && self.queues[partition]
                .front()
                .is_some_and(|(item, _)| !barrier(item).is_some_and(holds))
    }

    pub fn run_worker(&mut self, partition: usize, host: &mut Host, cx: &mut Context) -> Checked {
        let is_cut = |(item, _): &(_, _)| matches!(item, WorkItem::Deliver(it) if it.cut.is_some());
        self.has_met_cut |=
            !self.has_watermark && self.queues[partition].front().is_some_and(is_cut);
        if self.has_met_cut {
            return Ok(());
        }
        let Some((WorkItem::Deliver(delivery), commit)) = self.queues[partition].pop_front() else {
            return Ok(());
        };
        let Delivery { first_slot, executed_here, cut, .. } = delivery;
        let place = || format!("p{}, partition {partition}, slot {first_slot}", self.process);
        if first_slot.0 != self.slots[partition].0 + 1 {
            return Violation::new("slots have no gaps", place());
        }
        // Only a host with a watermark is stopped before it gets the logs of the next leader.
        if !executed_here && host.is_executing() && self.has_watermark {
            return Violation::new(NO_OVERLAP, place());
        }
        let logs: Vec<(Vec<_>, u64)> = match &delivery.body {
            DeliveryBody::Logs(logs) => {
                let logs = logs.decompressed().expect("a valid entry");
                let logs = logs.iter().map(|log| log.expect("a valid log"));
                logs.map(|log| (decode_log(log.bytes()), log.timestamp())).collect()
            }
            DeliveryBody::Joined { fragments, timestamp, .. } => {
                cx.coverage.count_if(cut.is_some(), Situation::CutFragments);
                vec![(decode_log(&Body::concat(fragments).expect("valid fragments")), *timestamp)]
            }
        };
        let given: Vec<_> = logs.iter().flat_map(|(batch, _)| batch).copied().collect();
        self.floor.applied(partition, &given, cut)?;
        for (batch, timestamp) in logs {
            assert_eq!(batch.last().map(|it| it.timestamp), Some(timestamp), "{}", place());
            let verb = if executed_here { "gets the receipt of" } else { "replays" };
            cx.minor(self.process, || format!("{verb} {batch:?} on {partition}, cut {cut:?}"));
            let kept = batch.partition_point(|it| cut.is_none_or(|cut| it.timestamp <= cut));
            for transaction in &batch[..kept] {
                cx.audit.deliver(transaction, commit);
            }
            if !executed_here {
                host.replay(&batch, cut);
                cx.coverage.count_if(kept == 0, Situation::DroppedLog);
                cx.coverage.count_if((1..batch.len()).contains(&kept), Situation::SplitLog);
                let is_scanning = self.jobs.values().any(HostJob::uses_database);
                cx.coverage.count_if(is_scanning, Situation::ReplayDuringScan);
            }
        }
        self.slots[partition].0 += u64::from(delivery.body.logs());
        self.reports.push(Report::Delivered(delivery.partition, self.slots[partition]));
        Ok(())
    }

    // The store.

    pub fn store(&self) -> &SnapshotStore {
        &self.store
    }

    pub fn push_task(&mut self, task: StoreTask) {
        if let StoreTask::End(job, _) = task {
            self.end_job(job);
        }
        self.tasks.push_back(task);
    }

    pub fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    pub fn run_store(&mut self, cx: &mut Context) -> Checked {
        let Some(event) = self.tasks.pop_front().and_then(|it| self.store.run(it)) else {
            return Ok(());
        };
        match &event {
            SnapshotEvent::Failed(job, _) => self.end_job(*job),
            SnapshotEvent::Stored(_, it) if it.start.complete_at > it.start.index => {
                cx.coverage.count(Situation::DependentSnapshot);
            }
            SnapshotEvent::Stored(job, it) if self.blurred_scans.contains(job) => {
                let text = format!("p{}, entry {}", self.process, it.start.index);
                return Violation::new(
                    "a snapshot with later writes names the entries it needs",
                    text,
                );
            }
            _ => {}
        }
        self.reports.push(Report::Snapshot(event));
        Ok(())
    }

    // Saves, loads and digests.

    pub fn start_job(&mut self, job: Job, operation: Operation) {
        let new = HostJob {
            operation,
            finished_tables: None,
            captured: None,
            before_scan: None,
            holds_workers: true,
            has_ended: false,
        };
        assert!(self.jobs.insert(job, new).is_none(), "{job:?} is used twice");
    }

    pub fn end_job(&mut self, job: Job) {
        self.jobs.entry(job).and_modify(|it| it.has_ended = true);
    }

    pub fn is_saving(&self) -> bool {
        self.jobs.values().any(|it| matches!(it.operation, Operation::Save(_)))
    }

    /// A job counts from the turn that has started it, and not only from its first callback.
    pub fn database_use(&self) -> Use {
        if self.jobs.values().any(|it| matches!(it.operation, Operation::Load(_))) {
            Use::Load
        } else if self.is_saving() {
            Use::Save
        } else {
            Use::Replay
        }
    }

    /// The jobs that can take a step, and whether that step works on a table.
    pub fn ready_jobs(&self) -> impl Iterator<Item = (Job, bool)> + '_ {
        let is_ready = |job: Job, it: &HostJob| {
            let creates = |task: &_| matches!(task, StoreTask::Create(its, _) if *its == job);
            let mut fronts = self.queues.iter().map(|queue| barrier(&queue.front()?.0));
            it.has_ended
                || it.finished_tables.is_some()
                || fronts.all(|front| front == Some(job)) && !self.tasks.iter().any(creates)
        };
        let ready = self.jobs.iter().filter(move |(&job, it)| is_ready(job, it));
        ready.map(|(&job, it)| (job, it.finished_tables.is_some()))
    }

    pub fn run_job(&mut self, job: Job, host: &mut Host, cx: &mut Context) {
        let mut it = self.jobs.remove(&job).expect("the job is running");
        let is_save = matches!(it.operation, Operation::Save(_));
        match it.finished_tables {
            _ if it.has_ended => {}
            Some(_) if is_save && cx.has(self.process, Defect::SavesHang) => {}
            None => self.begin(job, &mut it, host, cx),
            Some(table) => {
                it.finished_tables = Some(table + 1);
                if it
                    .before_scan
                    .as_ref()
                    .is_some_and(|it| it.save(table) != host.database().save(table))
                {
                    self.blurred_scans.insert(job);
                }
                let event = self.work_on_table(job, &it, table, host, cx).unwrap_or_else(|why| {
                    it.has_ended = true;
                    self.store.run(StoreTask::End(job, why.clone()));
                    Some(SnapshotEvent::Failed(job, why))
                });
                self.reports.extend(event.map(Report::Snapshot));
            }
        }
        if it.has_ended || it.finished_tables == Some(self.queues.len()) {
            self.finish(job, &it, host, cx);
        } else {
            self.jobs.insert(job, it);
        }
    }

    fn begin(&mut self, job: Job, it: &mut HostJob, host: &Host, cx: &mut Context) {
        it.finished_tables = Some(0);
        cx.coverage.count(match it.operation {
            Operation::Save(_) => Situation::Save,
            Operation::Load(_) => Situation::Load,
            Operation::Hash => Situation::Hash,
        });
        if let Operation::Save(mode @ (SaveMode::Captured | SaveMode::LiveScan)) = it.operation {
            assert!(!host.is_executing(), "{NO_OVERLAP}");
            it.captured = (mode == SaveMode::Captured).then(|| host.database().clone());
            it.before_scan = (mode == SaveMode::LiveScan).then(|| host.database().clone());
            it.holds_workers = false;
            self.reports.push(Report::Snapshot(SnapshotEvent::Returned(job)));
        }
    }

    fn work_on_table(
        &self,
        job: Job,
        it: &HostJob,
        table: usize,
        host: &mut Host,
        cx: &mut Context,
    ) -> Result<Option<SnapshotEvent>, String> {
        match it.operation {
            Operation::Hash => return Ok(None),
            _ if cx.host_fails(15) => return Err("the callback failed".into()),
            Operation::Save(_) if cx.has(self.process, Defect::SavesFail) => {
                return Err("the save callback always fails".into());
            }
            Operation::Save(_) => {
                let database = it.captured.as_ref().unwrap_or(host.database());
                self.store.append(job, partition_id(table), &database.save(table))?;
            }
            Operation::Load(id) => {
                let part = read_part(&self.store, id, partition_id(table));
                host.load(table, &part.map_err(|error| error.to_string())?);
            }
        }
        Ok(Some(SnapshotEvent::Progress(job, table as u64 + 1)))
    }

    fn finish(&mut self, job: Job, it: &HostJob, host: &Host, cx: &mut Context) {
        if it.operation == Operation::Hash {
            let hash = |at| Digest { value: host.database().digest(at), version: 1 };
            let digests = (0..self.queues.len()).map(|at| (partition_id(at), hash(at)));
            let result = if it.has_ended { Err("cancelled".into()) } else { Ok(digests.collect()) };
            return self.reports.push(Report::Digests(digest_key(job), result));
        }
        if it.holds_workers {
            self.reports.push(Report::Snapshot(SnapshotEvent::Returned(job)));
        }
        if let Operation::Save(SaveMode::Captured | SaveMode::LiveScan) = it.operation {
            cx.coverage.count_if(it.has_ended && it.uses_database(), Situation::CancelledScan);
            self.reports.push(Report::Snapshot(SnapshotEvent::Finished(job)));
        }
    }
}
