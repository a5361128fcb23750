//! The executor against the task contract, without a replica.

use std::assert_matches;
use std::collections::VecDeque;
use std::sync::{mpsc, Arc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::eraftpb::ConfState;

use crate::ids::{Level, LogIndex, MemberId, PartitionId, ProcessId, RunId, Term};
use crate::runtime::threads::{failure::Failure, wakeup::Wakeup};
use crate::storage::snapshot::SnapshotStore;
use crate::types::lineage::Member;
use crate::types::log_start::LogStart;
use crate::types::snapshot::SnapshotEvent::{self, *};
use crate::types::snapshot::{Draft, Job, Manifest, Pace, SaveMode, StoreTask};

use super::*;

const SOON: Duration = Duration::from_secs(30);
const PART: PartitionId = PartitionId(0);

/// Two apply workers, of which the first has a part.
struct Fixture {
    executor: Executor,
    thread: Arc<StoreThread>,
    jobs: Arc<ActiveJobs>,
    sender: mpsc::Sender<StateWriter>,
    writers: mpsc::Receiver<StateWriter>,
    events: VecDeque<SnapshotEvent>,
    _poll: mio::Poll,
}

impl Fixture {
    fn new(store: SnapshotStore) -> Self {
        let _poll = mio::Poll::new().unwrap();
        let wakeup = Arc::new(Wakeup::new(_poll.registry(), mio::Token(0)).unwrap());
        let inbox = Arc::new(Inbox::new(wakeup.clone()));
        let thread = Arc::new(StoreThread::new(store, inbox.clone(), Failure::new(wakeup).into()));
        let jobs = Arc::new(ActiveJobs::default());
        let (sender, writers) = mpsc::channel();
        let executor = Executor::new(thread.clone(), jobs.clone(), inbox, 2);
        Self { executor, thread, jobs, sender, writers, events: VecDeque::new(), _poll }
    }

    fn in_memory() -> Self {
        Self::new(SnapshotStore::temporary(None))
    }

    /// Both workers reach the job's work item. A save passes its writer on, and a load reads one byte.
    fn run_workers(&self, job: Job) {
        let (jobs, sender) = (&self.jobs, &self.sender);
        std::thread::scope(|scope| {
            for partition in [PART, PartitionId(1)] {
                scope.spawn(move || {
                    jobs.run_save(job, partition, |writer| sender.send(writer).unwrap());
                    jobs.run_load(job, partition, |reader| reader.read(&mut [0]).map(drop));
                });
            }
        });
    }

    /// The next event other than progress.
    fn event(&mut self) -> SnapshotEvent {
        let deadline = Instant::now() + SOON;
        loop {
            self.events.extend(self.executor.take_events());
            match self.events.pop_front() {
                None | Some(Progress(..) | Delayed(..)) => std::thread::yield_now(),
                Some(event) => return event,
            }
            assert!(Instant::now() < deadline, "no event");
        }
    }

    /// A save whose callbacks have returned and whose commit has been requested.
    fn begin_save(&mut self, job: Job) -> StateWriter {
        self.executor.save(job, draft(job), SaveMode::Blocking);
        self.run_workers(job);
        assert_eq!(self.event(), Returned(job));
        self.executor.run(StoreTask::Commit(job));
        self.writers.try_recv().unwrap()
    }

    fn store(&mut self, job: Job, bytes: &[u8]) -> Manifest {
        let mut writer = self.begin_save(job);
        writer.write(bytes).unwrap();
        writer.finish(None).unwrap();
        let Stored(_, manifest) = self.event() else { panic!("not stored") };
        *manifest
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.thread.stop();
    }
}

fn draft(job: Job) -> Box<Draft> {
    let id = MemberId(std::num::NonZeroU64::MIN);
    let start = LogStart {
        index: LogIndex(job.0),
        term: Term(1),
        level: Level(2),
        configuration: ConfState { voters: vec![id.get()], ..ConfState::default() },
        members: vec![Member { process: ProcessId(0), run: RunId(1), id }],
        highest_member: id,
        streams: Vec::new(),
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Default::default(),
        provenance: Default::default(),
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
    };
    Box::new(Draft {
        lineage: 1,
        start,
        partitions: vec![PART],
        expected_bytes: 0,
        expected_id: None,
    })
}

/// A given buffer whose destructor reports that it runs, and then blocks the store thread.
struct Blocker(mpsc::Sender<()>, mpsc::Receiver<()>);

impl AsRef<[u8]> for Blocker {
    fn as_ref(&self) -> &[u8] {
        b"x"
    }
}

impl Drop for Blocker {
    fn drop(&mut self) {
        self.0.send(()).unwrap();
        let _ = self.1.recv_timeout(SOON);
    }
}

/// The store thread continues when the result is dropped.
fn block_store_thread(writer: &mut StateWriter) -> mpsc::Sender<()> {
    let ((enter, entered), (release, released)) = (mpsc::channel(), mpsc::channel());
    writer.give(Bytes::from_owner(Blocker(enter, released))).unwrap();
    entered.recv_timeout(SOON).unwrap();
    release
}

#[test]
fn give_does_not_wait_and_reads_overtake_a_large_given_buffer() {
    let mut fixture = Fixture::in_memory();
    let old = fixture.store(Job(1), b"old");
    let mut writer = fixture.begin_save(Job(2));
    let blocked = block_store_thread(&mut writer);
    (0..2).for_each(|_| writer.give(vec![1; 5 << 20].into()).unwrap());
    writer.finish(None).unwrap();
    fixture.executor.run(StoreTask::Open(Job(3), old.id()));
    fixture.executor.run(StoreTask::Read { job: Job(3), partition: PART, offset: 0, length: 3 });
    drop(blocked);
    assert_eq!(fixture.event(), Data(Job(3), PART, 0, "old".into()));
    assert_matches!(fixture.event(), Stored(Job(2), new) if new.bytes() == 1 + (10 << 20));
}

#[test]
fn a_write_larger_than_the_queue_completes() {
    assert_eq!(Fixture::in_memory().store(Job(1), &vec![1; 9 << 20]).bytes(), 9 << 20);
}

#[test]
fn ending_a_save_releases_a_waiting_writer_while_the_store_is_busy() {
    let mut fixture = Fixture::in_memory();
    let mut writer = fixture.begin_save(Job(1));
    let _blocked = block_store_thread(&mut writer);
    let writing = std::thread::spawn(move || writer.write(&vec![1; 9 << 20]));
    while fixture.jobs.save(Job(1)).unwrap().job().bytes() <= 1 + (4 << 20) {
        std::thread::yield_now();
    }
    fixture.executor.run(StoreTask::End(Job(1), "invalidated".into()));
    assert_eq!(writing.join().unwrap(), Err("invalidated".into()));
}

#[test]
fn urgency_or_a_cancellation_wakes_a_paced_write() {
    let cancellation = (StoreTask::End(Job(2), "elected".into()), Err("elected".into()));
    for (task, result) in [(StoreTask::Pace(Job(2), None), Ok(())), cancellation] {
        let mut fixture = Fixture::in_memory();
        fixture.store(Job(1), b"old");
        let mut writer = fixture.begin_save(Job(2));
        // An unpaced save would advance by one piece with each of these tasks.
        let run_other_tasks = |fixture: &mut Fixture| {
            for job in (3..20).map(Job) {
                fixture.executor.run(StoreTask::Verify(job));
                assert_matches!(fixture.event(), Verified(..));
            }
        };
        fixture
            .executor
            .run(StoreTask::Pace(Job(2), Some(Pace { bytes_per_s: 1, is_scan: false })));
        run_other_tasks(&mut fixture);
        writer.give(vec![1; 5 << 20].into()).unwrap();
        run_other_tasks(&mut fixture);
        assert_eq!(fixture.jobs.save(Job(2)).unwrap().job().bytes(), 256 << 10);

        let (sender, results) = mpsc::channel();
        std::thread::spawn(move || sender.send(writer.write(&vec![1; 1 << 20])));
        fixture.executor.run(task);
        assert_eq!(results.recv_timeout(SOON), Ok(result));
    }
}

#[test]
fn a_dropped_writer_fails_the_save_and_the_next_one_works() {
    let mut fixture = Fixture::in_memory();
    drop(fixture.begin_save(Job(1)));
    assert_matches!(fixture.event(), Failed(Job(1), _));
    assert_eq!(fixture.store(Job(2), b"").bytes(), 0);
}

#[test]
fn the_host_is_not_called_without_a_draft_or_after_the_end() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut fixture = Fixture::new(SnapshotStore::temporary(Some(file.path().into())));
    fixture.executor.save(Job(1), draft(Job(1)), SaveMode::Blocking);
    fixture.run_workers(Job(1));
    assert_matches!([fixture.event(), fixture.event()], [Failed(Job(1), _), Returned(Job(1))]);
    assert!(fixture.writers.try_recv().is_err());

    let mut fixture = Fixture::in_memory();
    fixture.executor.save(Job(1), draft(Job(1)), SaveMode::Blocking);
    fixture.executor.run(StoreTask::End(Job(1), "not needed".into()));
    fixture.run_workers(Job(1));
    assert_eq!(fixture.executor.take_events(), [Returned(Job(1))]);
    assert!(fixture.writers.try_recv().is_err());
}

#[test]
fn a_cancelled_scan_is_finished_only_when_the_host_has_no_writer() {
    let mut fixture = Fixture::in_memory();
    fixture.executor.save(Job(1), draft(Job(1)), SaveMode::LiveScan);
    fixture.run_workers(Job(1));
    fixture.executor.run(StoreTask::End(Job(1), "elected".into()));
    assert_eq!(fixture.executor.take_events(), [Returned(Job(1))]);
    assert_eq!(fixture.writers.try_recv().unwrap().check(), Err("elected".into()));
    assert_eq!(fixture.executor.take_events(), [Finished(Job(1))]);

    fixture.executor.save(Job(2), draft(Job(2)), SaveMode::LiveScan);
    fixture.executor.run(StoreTask::End(Job(2), "elected".into()));
    assert_eq!(fixture.executor.take_events(), [Returned(Job(2)), Finished(Job(2))]);
}

#[test]
fn a_load_succeeds_only_if_the_host_has_read_every_byte() {
    let mut fixture = Fixture::in_memory();
    let mut load = |job: Job, bytes: &[u8]| {
        let id = fixture.store(Job(job.0 - 1), bytes).id();
        fixture.executor.load(job, id, vec![PART]);
        fixture.run_workers(job);
        fixture.executor.take_events()
    };
    assert_eq!(load(Job(2), b"a"), [Progress(Job(2), 1), Returned(Job(2))]);
    assert_matches!(load(Job(4), b"ab")[..], [Progress(..), Failed(Job(4), _), Returned(Job(4))]);
}
