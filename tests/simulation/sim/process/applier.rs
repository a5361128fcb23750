//! The apply workers, the saves, loads and digests at which they all stop, and the thread of the
//! real snapshot store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use mako_raft::ids::{LogIndex, PartitionId, Slot, Time};
use mako_raft::replica::driver::Results;
use mako_raft::replica::output::WorkItem;
use mako_raft::replica::Replica;
use mako_raft::storage::snapshot::{ReadError, SnapshotStore};
use mako_raft::types::digest::Digest;
use mako_raft::types::snapshot::{
    Job, Pace, SaveMode, SnapshotEvent, SnapshotId, StoreTask, Throttle,
};

use crate::sim::checks::account::Account;
use crate::sim::checks::floor::{Floor, Use};
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::growth;
use crate::sim::host::bank::database::logged_rows;
use crate::sim::host::{Contents, Host};
use crate::sim::plan::{partition_id, position, Feature};
use crate::sim::world::machine::Defects;
use crate::sim::world::Context;

const NO_OVERLAP: &str = "no replay, scan, digest or load overlaps execution";
/// The real pieces of a save would be larger than a whole simulated database.
const PIECES_PER_S: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// An excused save may differ from a replay of the log.
    Save {
        mode: SaveMode,
        is_excused: bool,
    },
    Load(SnapshotId),
    Hash,
}

struct HostJob {
    operation: Operation,
    /// `None` until the host has been called.
    finished_tables: Option<usize>,
    bytes: u64,
    /// The rest of the last table of a paced save. The host waits until the throttle has passed it.
    queued_bytes: u64,
    throttle: Throttle,
    /// The parts as they were when a capture or a live scan began.
    at_start: Vec<Vec<u8>>,
    /// What a save adds to each part.
    ballast_bytes: usize,
    holds_workers: bool,
    has_ended: bool,
}

impl HostJob {
    fn mode(&self) -> Option<SaveMode> {
        match self.operation {
            Operation::Save { mode, .. } => Some(mode),
            _ => None,
        }
    }

    /// Passes on what the throttle allows, and returns whether that was anything.
    fn drain_queue(&mut self, cx: &mut Context) -> bool {
        let (now, before) = (Time(cx.now()), self.bytes);
        while self.queued_bytes > 0 && self.throttle.wait_us(now) == 0 {
            let pace = self.throttle.pace();
            let piece = pace.map_or(u64::MAX, |it| it.bytes_per_s.div_ceil(PIECES_PER_S));
            let piece = piece.min(self.queued_bytes);
            self.throttle.record_write(piece, now);
            (self.bytes, self.queued_bytes) = (self.bytes + piece, self.queued_bytes - piece);
            cx.count_if(pace.is_some(), Count::PacedWrite);
        }
        self.bytes > before
    }

    fn uses_database(&self) -> bool {
        self.finished_tables.is_some() && self.mode() != Some(SaveMode::Captured)
    }
}

#[derive(Default)]
struct Worker {
    /// Each item has the commit index at which it was released.
    queue: VecDeque<(WorkItem, Contents, LogIndex)>,
    /// The callbacks have returned through this slot, and the replica knows that through `told`.
    done: Slot,
    told: Slot,
    /// During an overload, the logs after `done` whose time has passed. The host's data changes
    /// with the last log of their entry.
    finished_logs: u64,
    /// When the first and the latest of such logs were finished.
    busy_us: Option<Range<u64>>,
    /// Its callback does not return.
    is_blocked: bool,
    /// During a suspension: no callback begins after that for this slot.
    suspended_after: Option<Slot>,
    batch: Batch,
}

/// The replica learns of the logs in a host's batch only once that has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Batch {
    #[default]
    None,
    Open,
    Full,
}

impl Worker {
    /// The last slot that the host has seen.
    fn last_slot(&self) -> Slot {
        Slot(self.done.0 + self.finished_logs)
    }

    fn is_at_log(&self) -> bool {
        matches!(self.queue.front(), Some((WorkItem::Deliver(_), ..)))
    }

    fn ends_batch(&self) -> bool {
        self.batch == Batch::Full || self.batch == Batch::Open && !self.is_calling()
    }

    fn is_calling(&self) -> bool {
        // An entry whose logs have all had their time is completed in the same step.
        let is_ending = || self.finished_logs == self.queue[0].1.prints.len() as u64;
        self.is_at_log()
            && self.suspended_after.is_none_or(|slot| self.last_slot() < slot || is_ending())
    }
}

pub struct Applier {
    workers: Vec<Worker>,
    /// A host without a watermark applies nothing after a cut. The real runtime stops its replica.
    has_met_cut: bool,
    /// The suspension that has not been answered yet.
    suspension: Option<Job>,
    jobs: BTreeMap<Job, HostJob>,
    /// The scans that have read writes from after their start.
    blurred_scans: BTreeSet<Job>,
    store: SnapshotStore,
    tasks: VecDeque<StoreTask>,
    /// The partitions whose files the host has written in this step.
    committed: Vec<usize>,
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

impl Applier {
    pub fn new(partitions: usize, store: SnapshotStore) -> Self {
        Self {
            workers: (0..partitions).map(|_| Worker::default()).collect(),
            has_met_cut: false,
            suspension: None,
            jobs: BTreeMap::new(),
            blurred_scans: BTreeSet::new(),
            store,
            tasks: VecDeque::new(),
            committed: Vec::new(),
            floor: Floor::new(partitions),
        }
    }

    pub fn check_overlap(&self, host: &Host) -> Checked {
        let users = || self.jobs.values().filter(|it| it.uses_database()).map(|it| it.operation);
        let describe = || format!("{:?}", users().collect::<Vec<_>>());
        ensure(
            self.jobs.is_empty() || !host.is_bank_executing() || users().count() == 0,
            NO_OVERLAP,
            describe,
        )?;
        let is_shared = self.jobs.len() > 1 && users().count() > 1;
        let is_loading = || users().any(|it| matches!(it, Operation::Load(_)));
        ensure(!(is_shared && is_loading()), "nothing reads a database during a load", describe)
    }

    /// Names a queued item or a job that uses the database.
    pub fn database_user(&self) -> Option<String> {
        // A late worker may still have to leave the barrier of a job that has ended.
        let is_open = |job: Job| self.jobs.get(&job).is_some_and(|it| !it.has_ended);
        let item = self
            .workers
            .iter()
            .flat_map(|it| &it.queue)
            .find(|it| barrier(&it.0).is_none_or(is_open));
        let job = || self.jobs.iter().find(|(_, job)| job.uses_database());
        item.map(|it| format!("{:.200}", format!("{:?}", it.0)))
            .or_else(|| job().map(|it| format!("{:?}", it.0)))
    }

    // The apply workers.

    pub fn push(&mut self, item: WorkItem, contents: Contents, commit: LogIndex) {
        self.floor.queued(&item);
        self.workers[position(item.partition())].queue.push_back((item, contents, commit));
    }

    pub fn continue_after(&mut self, partition: usize, slot: Slot) {
        let worker = &mut self.workers[partition];
        (worker.done, worker.told) = (slot, slot);
    }

    /// The host's own files have the logs through `slot`, which include all that are queued.
    pub fn skip_through(&mut self, partition: usize, slot: Slot) {
        let worker = &mut self.workers[partition];
        worker.queue.retain(|(item, ..)| !matches!(item, WorkItem::Deliver(_)));
        (worker.done, worker.finished_logs) = (slot, 0);
    }

    /// The last slot of each partition whose callback has returned.
    pub fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        self.workers.iter().map(|worker| worker.done)
    }

    /// The same, as far as the replica knows.
    pub fn told(&self, partition: usize) -> Slot {
        self.workers[partition].told
    }

    pub fn has_progress(&self) -> bool {
        self.workers.iter().any(|worker| worker.done > worker.told && worker.batch == Batch::None)
    }

    pub fn report_progress(&mut self, replica: &mut Replica) {
        for (partition, worker) in self.workers.iter_mut().enumerate() {
            if worker.batch != Batch::None {
                continue;
            }
            if std::mem::replace(&mut worker.told, worker.done) < worker.done {
                replica.delivered(partition_id(partition), worker.done);
            }
            if worker.finished_logs > 0 {
                replica
                    .delivered(partition_id(partition), Slot(worker.done.0 + worker.finished_logs));
            }
        }
    }

    /// The slot whose callback is running in each partition.
    pub fn calls(&self) -> impl Iterator<Item = (PartitionId, Option<Slot>)> + '_ {
        let call = |it: &Worker| match it.ends_batch() {
            true => Some(it.done),
            false => it.is_calling().then(|| Slot(it.last_slot().0 + 1)),
        };
        self.workers.iter().enumerate().map(move |(at, it)| (partition_id(at), call(it)))
    }

    /// Suspends the workers for this job, or resumes them.
    pub fn set_suspension(&mut self, job: Option<Job>) {
        self.suspension = job;
        for worker in &mut self.workers {
            let last = Slot(worker.last_slot().0 + u64::from(worker.is_calling()));
            worker.suspended_after = job.map(|_| last);
        }
    }

    pub fn take_suspension(&mut self) -> Option<SnapshotEvent> {
        let is_at_rest = |it: &Worker| !it.is_calling() && it.batch == Batch::None;
        let job = self.suspension.take_if(|_| self.workers.iter().all(is_at_rest));
        job.map(SnapshotEvent::Suspended)
    }

    /// Takes the queued logs back, also in the `account`.
    pub fn discard_logs(&mut self, account: &mut Account) -> Checked {
        self.floor.discarded();
        for (partition, worker) in self.workers.iter_mut().enumerate() {
            let is_own = |item: &_| matches!(item, WorkItem::Deliver(it) if it.executed_here);
            ensure(
                !worker.is_calling() && !worker.queue.iter().any(|it| is_own(&it.0)),
                "only waiting logs of other incarnations are discarded",
                || format!("partition {partition}, after slot {}", worker.done),
            )?;
            account.continue_after(partition, worker.last_slot().0);
            worker.queue.retain(|(item, ..)| !matches!(item, WorkItem::Deliver(_)));
            worker.finished_logs = 0;
        }
        Ok(())
    }

    pub fn set_blocked(&mut self, partition: usize, is_blocked: bool) {
        self.workers[partition].is_blocked = is_blocked;
    }

    pub fn is_blocked(&self) -> bool {
        self.workers.iter().any(|worker| worker.is_blocked)
    }

    pub fn has_met_cut(&self) -> bool {
        self.has_met_cut
    }

    /// The entries that wait for the slowest apply worker.
    pub fn longest_queue(&self) -> usize {
        self.workers.iter().map(|worker| worker.queue.len()).max().unwrap_or(0)
    }

    pub fn can_apply(&self, partition: usize) -> bool {
        let worker @ Worker { queue, is_blocked, .. } = &self.workers[partition];
        let holds = |job| self.jobs.get(&job).is_some_and(|it| it.holds_workers);
        let has_item = queue.front().is_some_and(|(item, ..)| !barrier(item).is_some_and(holds))
            && (worker.is_calling() || !worker.is_at_log());
        (has_item || worker.ends_batch()) && !is_blocked && !self.has_met_cut
    }

    /// Returns whether that was the worker's next step.
    pub fn end_batch(&mut self, partition: usize, cx: &mut Context) -> bool {
        let is_due = self.workers[partition].ends_batch() && self.can_apply(partition);
        if is_due {
            self.workers[partition].batch = Batch::None;
            self.committed.push(partition);
            cx.count(Count::BatchEnded);
        }
        is_due
    }

    pub fn take_committed(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.committed)
    }

    pub fn queued_logs(&self, partition: usize) -> u64 {
        let Worker { queue, finished_logs, .. } = &self.workers[partition];
        queue.iter().map(|it| it.1.prints.len() as u64).sum::<u64>() - finished_logs
    }

    pub fn busy_us(&self, partition: usize) -> Option<&Range<u64>> {
        self.workers[partition].busy_us.as_ref()
    }

    /// The time for one log has passed. Returns whether that completes the worker's first item.
    pub fn finish_log(&mut self, partition: usize, now_us: u64) -> bool {
        if !self.can_apply(partition) {
            return false;
        }
        let Worker { queue, finished_logs, busy_us, .. } = &mut self.workers[partition];
        let logs = queue[0].1.prints.len() as u64;
        if logs > 0 {
            *finished_logs += 1;
            busy_us.get_or_insert(now_us..now_us).end = now_us;
        }
        *finished_logs == logs
    }

    pub fn run_worker(&mut self, partition: usize, host: &mut Host, cx: &mut Context) -> Checked {
        let front = self.workers[partition].queue.front().map(|(item, ..)| item);
        self.has_met_cut |= !host.has_watermark()
            && matches!(front, Some(WorkItem::Deliver(delivery)) if delivery.cut.is_some());
        let can_apply = self.can_apply(partition);
        let worker = &mut self.workers[partition];
        let next = can_apply.then(|| worker.queue.pop_front()).flatten();
        let Some((WorkItem::Deliver(delivery), contents, commit)) = next else { return Ok(()) };
        let place =
            || format!("p{}, partition {partition}, slot {}", cx.here.machine, delivery.first_slot);
        ensure(delivery.first_slot.0 == worker.done.0 + 1, "slots have no gaps", place)?;
        // Only a host with a watermark is stopped before it gets the logs of the next leader.
        let overlaps = !delivery.executed_here && host.has_watermark() && host.is_bank_executing();
        ensure(!overlaps, NO_OVERLAP, place)?;
        worker.finished_logs = 0;
        worker.done.0 += u64::from(delivery.body.logs());
        if cx.plan.has(Feature::Batches) {
            // The slow logs of an overload fill a batch with one entry.
            let is_full = cx.plan.log_us > 0 || cx.random.chance(200);
            worker.batch = if is_full { Batch::Full } else { Batch::Open };
        }
        self.floor.applied(partition, &contents.batches.concat(), delivery.cut)?;
        let is_scanning = self.jobs.values().any(HostJob::uses_database);
        cx.count_if(is_scanning && !delivery.executed_here, Count::ReplayDuringScan);
        host.deliver(&delivery, &contents, commit, cx);
        Ok(())
    }

    // The store.

    pub fn read_part(&self, id: SnapshotId, partition: PartitionId) -> Result<Vec<u8>, ReadError> {
        let mut reader = self.store.reader(id, partition)?.expect("every partition has a part");
        let mut part = Vec::new();
        while let Some(piece) = reader.next_piece()? {
            part.extend_from_slice(&piece);
        }
        Ok(part)
    }

    pub fn push_task(&mut self, task: StoreTask) {
        if let StoreTask::End(job, _) = task {
            self.end_job(job);
        }
        self.tasks.push_back(task);
    }

    pub fn next_task(&self) -> Option<&StoreTask> {
        self.tasks.front()
    }

    pub fn run_store(&mut self, cx: &mut Context) -> Result<Option<SnapshotEvent>, Violation> {
        let event = self.tasks.pop_front().and_then(|task| self.store.run(task));
        match &event {
            Some(SnapshotEvent::Failed(job, _)) => self.end_job(*job),
            Some(SnapshotEvent::Stored(_, it)) if it.start.complete_at > it.start.index => {
                cx.count(Count::DependentSnapshot);
            }
            Some(SnapshotEvent::Stored(job, it)) if self.blurred_scans.contains(job) => {
                let text = format!("p{}, entry {}", cx.here.machine, it.start.index);
                return Violation::new(
                    "a snapshot with later writes names the entries it needs",
                    text,
                );
            }
            _ => {}
        }
        Ok(event)
    }

    // Saves, loads and digests.

    pub fn start_job(&mut self, job: Job, operation: Operation) {
        let new = HostJob {
            operation,
            finished_tables: None,
            bytes: 0,
            queued_bytes: 0,
            throttle: Throttle::default(),
            at_start: Vec::new(),
            ballast_bytes: 0,
            holds_workers: true,
            has_ended: false,
        };
        assert!(self.jobs.insert(job, new).is_none(), "{job:?} is used twice");
    }

    pub fn set_pace(&mut self, job: Job, pace: Option<Pace>, now: Time) -> Checked {
        self.tasks.push_back(StoreTask::Pace(job, pace));
        let Some(it) = self.jobs.get_mut(&job) else { return Ok(()) };
        it.throttle.set_pace(pace);
        if it.bytes == 0 {
            // The store thread asks at once, so the work on the first table counts.
            it.throttle.wait_us(now);
        }
        let is_right =
            pace.is_none_or(|pace| !it.holds_workers && pace.is_scan == it.uses_database());
        ensure(is_right, "pacing never stops delivery, and knows a live scan", || {
            format!("{job:?}: {pace:?}")
        })
    }

    pub fn has_paced_save(&self) -> bool {
        self.jobs.values().any(|it| it.throttle.pace().is_some())
    }

    pub fn has_queued_bytes(&self, job: Job) -> bool {
        self.jobs[&job].queued_bytes > 0
    }

    pub fn end_job(&mut self, job: Job) {
        self.jobs.entry(job).and_modify(|it| it.has_ended = true);
    }

    pub fn is_saving(&self) -> bool {
        self.jobs.values().any(|it| it.mode().is_some())
    }

    /// A job counts from the turn that has started it, and not only from its first callback.
    pub fn database_use(&self) -> Use {
        match () {
            _ if self.jobs.values().any(|it| matches!(it.operation, Operation::Load(_))) => {
                Use::Load
            }
            _ if self.is_saving() => Use::Save,
            _ => Use::Replay,
        }
    }

    /// The jobs that can take a step.
    pub fn ready_jobs(&self) -> Vec<Job> {
        let is_ready = |&(&job, it): &(&Job, &HostJob)| {
            let creates = |task: &_| matches!(task, StoreTask::Create(its, _) if *its == job);
            let has_arrived = |it: &Worker| {
                !it.is_blocked
                    && it.batch == Batch::None
                    && it.queue.front().is_some_and(|(item, ..)| barrier(item) == Some(job))
            };
            it.has_ended
                || it.finished_tables.is_some()
                || self.workers.iter().all(has_arrived) && !self.tasks.iter().any(creates)
        };
        self.jobs.iter().filter(is_ready).map(|(&job, _)| job).collect()
    }

    /// Whether the job's next step works on a table.
    pub fn is_at_table(&self, job: Job) -> bool {
        self.jobs[&job].finished_tables.is_some()
    }

    pub fn run_job(
        &mut self,
        job: Job,
        host: &mut Host,
        defects: &Defects,
        results: &mut Results,
        cx: &mut Context,
    ) -> Checked {
        let mut it = self.jobs.remove(&job).expect("the job is running");
        match it.finished_tables {
            _ if it.has_ended => {}
            Some(_) if it.mode().is_some() && defects.saves_hang => {}
            Some(_) if it.queued_bytes > 0 => {
                if it.drain_queue(cx) {
                    results.snapshots.push(SnapshotEvent::Progress(job, it.bytes));
                }
            }
            None => {
                self.begin(&mut it, host, cx)?;
                results
                    .snapshots
                    .extend((!it.holds_workers).then_some(SnapshotEvent::Returned(job)));
            }
            Some(table) => {
                it.finished_tables = Some(table + 1);
                if it.operation != Operation::Hash {
                    let result = self.work_on_table(job, &it, table, host, defects, cx);
                    results.snapshots.push(self.progress(job, &mut it, result, cx));
                }
            }
        }
        if it.has_ended || it.finished_tables == Some(self.workers.len()) && it.queued_bytes == 0 {
            self.finish(job, &it, host, results, cx);
        } else {
            self.jobs.insert(job, it);
        }
        Ok(())
    }

    fn begin(&mut self, it: &mut HostJob, host: &mut Host, cx: &mut Context) -> Checked {
        it.finished_tables = Some(0);
        match it.operation {
            Operation::Load(_) => cx.count(Count::Load),
            Operation::Hash => cx.count(Count::Hash),
            Operation::Save { mode, is_excused } => {
                cx.count(Count::Save);
                it.ballast_bytes = cx.shard().ballast_bytes as usize / self.workers.len();
                ensure(!host.is_bank_executing(), NO_OVERLAP, || {
                    format!("p{} saves", cx.here.machine)
                })?;
                if let Some(bank) = host.bank() {
                    let place = cx.here;
                    cx.shard().audit.check_save(place, bank.accounts.database(), is_excused)?;
                }
                if mode != SaveMode::Blocking {
                    let save = |table| host.save(table, is_excused, cx);
                    (it.at_start, it.holds_workers) =
                        ((0..self.workers.len()).map(save).collect(), false);
                }
            }
        }
        Ok(())
    }

    /// Returns the bytes that the callback has written or read.
    fn work_on_table(
        &mut self,
        job: Job,
        it: &HostJob,
        table: usize,
        host: &mut Host,
        defects: &Defects,
        cx: &mut Context,
    ) -> Result<usize, ReadError> {
        if let Operation::Load(_) = it.operation {
            host.clear(table);
        }
        let is_rejected = matches!(it.operation, Operation::Load(_)) && defects.loads_fail;
        if cx.host_fails(30) || it.mode().is_some() && defects.saves_fail || is_rejected {
            return Err(ReadError::Failed("the callback failed".into()));
        }
        let part = match it.operation {
            Operation::Save { mode: SaveMode::Captured, .. } => it.at_start[table].clone(),
            Operation::Save { is_excused, .. } => host.save(table, is_excused, cx),
            Operation::Load(id) => {
                let part = self.read_part(id, partition_id(table))?;
                host.load(table, growth::without_ballast(&part));
                self.committed.extend(cx.plan.has(Feature::HostFiles).then_some(table));
                return Ok(part.len());
            }
            Operation::Hash => unreachable!("a digest has no part"),
        };
        if it.at_start.get(table).is_some_and(|before| logged_rows(before) != logged_rows(&part)) {
            self.blurred_scans.insert(job);
        }
        let part = growth::with_ballast(part, it.ballast_bytes);
        let append = |piece| self.store.append(job, partition_id(table), piece);
        part.chunks(10_000).try_for_each(append).map_err(ReadError::Failed)?;
        Ok(part.len())
    }

    fn progress(
        &mut self,
        job: Job,
        it: &mut HostJob,
        result: Result<usize, ReadError>,
        cx: &mut Context,
    ) -> SnapshotEvent {
        it.has_ended = result.is_err();
        if it.has_ended {
            cx.count(Count::FailedCallback);
            self.store.run(StoreTask::End(job, "a callback failed".into()));
        }
        match result {
            Ok(bytes) => {
                it.queued_bytes = bytes as u64;
                it.drain_queue(cx);
                SnapshotEvent::Progress(job, it.bytes)
            }
            Err(ReadError::Damaged(why)) => SnapshotEvent::Damaged(job, why),
            Err(ReadError::Failed(why)) => SnapshotEvent::Failed(job, why),
        }
    }

    fn finish(&self, job: Job, it: &HostJob, host: &Host, results: &mut Results, cx: &mut Context) {
        if it.operation == Operation::Hash {
            let digest = |at| (partition_id(at), Digest { value: host.digest(at), version: 1 });
            let digests = (0..self.workers.len()).map(digest).collect();
            let result = if it.has_ended { Err("cancelled".into()) } else { Ok(digests) };
            results.digests = Some((digest_key(job), result));
            return;
        }
        if let ms @ 1.. = it.throttle.waited_ms() {
            results.snapshots.push(SnapshotEvent::Delayed(job, ms));
        }
        if it.holds_workers {
            results.snapshots.push(SnapshotEvent::Returned(job));
        }
        if it.mode().is_some_and(|mode| mode != SaveMode::Blocking) {
            cx.count_if(it.has_ended && it.uses_database(), Count::CancelledScan);
            results.snapshots.push(SnapshotEvent::Finished(job));
        }
    }
}
