//! An apply worker with Mako's callbacks as its host.

use std::num::NonZeroUsize;
use std::sync::mpsc::{self, Receiver};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::helper::host::{CallbackRole, Callbacks, Outcome, PartitionCallbacks};
use crate::ids::{GroupId, PartitionId, ProcessId, RunId};
use crate::replica::output::{Gate, Leadership};
use crate::replica::payload::{Body, ChunkWriter, Origin, Payload};
use crate::runtime::partition::{Attempt, Buffers, GroupState, IntakeLimits, Refusal};
use crate::runtime::threads::{failure::Failure, sync::locked, wakeup::Wakeup};
use crate::runtime::{Applier, ProfileContext, Resume, StateReader, StateWriter};
use crate::types::snapshot::HostProfile;

const SOON: Duration = Duration::from_secs(20);
const PARTITION: PartitionId = PartitionId(3);
const LIMITS: IntakeLimits = IntakeLimits {
    queue_bytes: 1,
    submit_wait: SOON,
    max_log_bytes: 1,
    fragment_bytes: 4096,
    receipt_bytes: 0,
};

struct Running {
    partition: Arc<Partition>,
    callbacks: Arc<PartitionCallbacks>,
    outcomes: Receiver<(u64, u64, Outcome)>,
    thread: Option<std::thread::JoinHandle<()>>,
    _poll: mio::Poll,
}

impl Running {
    fn new() -> Self {
        Self::in_chain(&Arc::default())
    }

    fn in_chain(chain: &Arc<WakeChain>) -> Self {
        Self::with_host(chain, |callbacks| Arc::new(callbacks))
    }

    fn with_host(
        chain: &Arc<WakeChain>,
        wrap: impl FnOnce(Callbacks) -> Arc<dyn RuntimeHost>,
    ) -> Self {
        let poll = mio::Poll::new().unwrap();
        let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
        let group = GroupState::new(GroupId(0), wakeup.clone(), Failure::new(wakeup).into()).into();
        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        let buffers = Buffers::new(LIMITS.fragment_bytes, &Arc::default()).into();
        let partition =
            Arc::new(Partition::new(PARTITION, origin, LIMITS, buffers, Slot(0), group));
        let (mut host, (sender, outcomes)) = (Callbacks::default(), mpsc::channel());
        let callbacks = host.partitions.entry(PARTITION).or_default().clone();
        host.outcome.register(Some(Box::new(move |partition, first, count, outcome| {
            assert_eq!(partition, PARTITION.0);
            // The test may have ended.
            let _ = sender.send((first, count, outcome));
        })));
        let thread = ApplyWorker::new(partition.clone(), wrap(host), chain.clone());
        let thread = Some(std::thread::spawn(move || thread.run()));
        Self { partition, callbacks, outcomes, thread, _poll: poll }
    }

    /// Registers a callback that reports each call as (role's name, log, slot).
    fn listen(&self, role: CallbackRole, name: &'static str, calls: &mpsc::Sender<Call>) {
        let calls = calls.clone();
        self.callbacks.register(
            role,
            Box::new(move |mut call| {
                assert_eq!(call.log.with_nul_mut().last(), Some(&0));
                let seen =
                    (name, call.log.bytes().to_vec(), call.slot, std::thread::current().id());
                calls.send(seen).expect("the test listens");
                0
            }),
        );
    }

    fn push(&self, mut items: Vec<WorkItem>) {
        if self.partition.apply_queue().push(&mut items) {
            self.partition.apply_queue().wake();
        }
        assert!(items.is_empty());
    }

    fn stop(&mut self) {
        self.partition.apply_queue().stop();
        self.thread.take().expect("stopped once").join().expect("a worker catches its panics");
    }
}

type Call = (&'static str, Vec<u8>, u64, std::thread::ThreadId);

fn delivery(first_slot: u64, executed_here: bool, body: DeliveryBody) -> WorkItem {
    let first_slot = Slot(first_slot);
    WorkItem::Deliver(Delivery { partition: PARTITION, cut: None, first_slot, executed_here, body })
}

fn logs(first_slot: u64, executed_here: bool, logs: &[&[u8]]) -> WorkItem {
    let origin = Origin { process: ProcessId(0), run: RunId(1) };
    let mut writer = ChunkWriter::new(origin, PARTITION, 64);
    logs.iter().for_each(|log| writer.push(log));
    let Payload::Logs { logs, .. } = Payload::parse(&writer.seal().bytes).unwrap() else {
        panic!("logs")
    };
    delivery(first_slot, executed_here, DeliveryBody::Logs(logs))
}

#[test]
fn each_log_goes_to_the_callback_of_who_executed_it_in_slot_order_on_one_thread() {
    let mut running = Running::new();
    let (sender, calls) = mpsc::channel();
    running.listen(CallbackRole::Leader, "leader", &sender);
    running.listen(CallbackRole::Follower, "follower", &sender);
    (0..3).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    running.push(vec![logs(1, false, &[b"a", b""]), logs(3, true, &[b"c", b"d"])]);
    let joined = DeliveryBody::Joined {
        fragments: ["lo", "ng"].map(|it| Bytes::from(it).into()).to_vec(),
        length: 4,
        timestamp: 0,
    };
    running.push(vec![delivery(5, true, joined)]);
    let seen: Vec<Call> = (0..5).map(|_| calls.recv_timeout(SOON).unwrap()).collect();
    let expected: [(&str, &[u8], u64); 5] = [
        ("follower", b"a", 1),
        ("follower", b"", 2),
        ("leader", b"c", 3),
        ("leader", b"d", 4),
        ("leader", b"long", 5),
    ];
    assert_eq!(
        seen.iter().map(|(who, log, slot, _)| (*who, &log[..], *slot)).collect::<Vec<_>>(),
        expected
    );
    assert!(seen.iter().all(|call| call.3 == seen[0].3));
    (1..=3).for_each(|ticket| {
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((ticket, 1, Outcome::Delivered)))
    });
    running.stop();
    assert_eq!((running.partition.delivered(), running.partition.committed()), (Slot(5), Slot(5)));
    let counters = running.partition.ledger().counters(0);
    assert_eq!(
        (counters.delivered_own, counters.delivered_replayed, counters.outstanding),
        (3, 2, 0)
    );
}

#[test]
fn a_callback_may_wait_for_what_hangs_on_the_outcome_of_the_log_before() {
    let mut running = Running::new();
    (0..2).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    let (go_on, may_go_on) = mpsc::channel();
    let may_go_on = Mutex::new(may_go_on);
    running.callbacks.register(
        CallbackRole::Leader,
        Box::new(move |call| {
            if call.slot == 2 {
                locked(&may_go_on).recv_timeout(SOON).expect("the first log's outcome is known");
            }
            0
        }),
    );
    running.push(vec![logs(1, true, &[b"a", b"b"])]);
    assert_eq!(running.outcomes.recv_timeout(SOON / 2), Ok((1, 1, Outcome::Delivered)));
    go_on.send(()).unwrap();
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((2, 1, Outcome::Delivered)));
    running.stop();
}

#[test]
fn delivery_waits_for_a_callback_and_goes_on_when_one_is_registered() {
    let mut running = Running::new();
    running.push(vec![logs(1, true, &[b"a"])]);
    let (sender, calls) = mpsc::channel();
    running.partition.ledger().accept();
    running.listen(CallbackRole::Follower, "only", &sender);
    assert_eq!(calls.recv_timeout(SOON).unwrap().0, "only");
    running.stop();
}

/// One apply worker is woken by the loop, the others each by the one before, although the first one's callback does not return.
#[test]
fn workers_wake_each_other_before_they_call_the_host() {
    const LANES: usize = 20;
    let chain = Arc::new(WakeChain::default());
    let mut workers: Vec<Running> = (0..LANES).map(|_| Running::in_chain(&chain)).collect();
    let (sender, calls) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let mut blocks = Some(released);
    for (number, running) in workers.iter().enumerate() {
        let (sender, blocks) = (sender.clone(), blocks.take());
        running.callbacks.register(
            CallbackRole::Follower,
            Box::new(move |call| {
                sender.send((number, call.slot)).expect("the test listens");
                if let Some(released) = &blocks {
                    // Ends when the test lets go of the sender.
                    let _ = released.recv_timeout(SOON);
                }
                0
            }),
        );
    }
    for slot in 1..=50 {
        let mut asleep = Vec::new();
        for running in &workers {
            if running.partition.apply_queue().push(&mut vec![logs(slot, false, &[b"a"])]) {
                asleep.push(running.partition.clone());
            }
        }
        chain.wake(&mut asleep, NonZeroUsize::MIN);
        assert!(asleep.is_empty());
        // All but the first, which still has its first log.
        let expected = if slot == 1 { LANES } else { LANES - 1 };
        let mut called: Vec<_> = (0..expected)
            .map(|_| calls.recv_timeout(SOON).expect("every worker is woken"))
            .collect();
        called.sort_unstable();
        let numbers = (LANES - expected)..LANES;
        assert_eq!(called, numbers.map(|number| (number, slot)).collect::<Vec<_>>());
    }
    drop(release);
    workers.iter_mut().for_each(Running::stop);
}

#[test]
fn a_worker_without_a_callback_can_be_stopped_and_reports_its_logs_as_lost() {
    let mut running = Running::new();
    (0..2).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    running.push(vec![logs(1, true, &[b"a", b"b"])]);
    running.stop();
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 2, Outcome::Lost)));
    assert_eq!(
        (running.partition.delivered(), running.partition.ledger().outstanding()),
        (Slot(0), 0)
    );
}

#[test]
fn a_callback_may_register_its_successor_for_its_own_partition() {
    let mut running = Running::new();
    let (sender, calls) = mpsc::channel();
    let callbacks = running.callbacks.clone();
    running.callbacks.register(
        CallbackRole::Follower,
        Box::new(move |call| {
            let (sender, first) = (sender.clone(), call.slot);
            callbacks.register(
                CallbackRole::Follower,
                Box::new(move |call| {
                    sender.send((first, call.slot)).expect("the test listens");
                    0
                }),
            );
            0
        }),
    );
    running.push(vec![logs(1, false, &[b"a", b"b", b"c"])]);
    assert_eq!(calls.recv_timeout(SOON), Ok((1, 2)));
    assert_eq!(calls.recv_timeout(SOON), Ok((1, 3)));
    running.stop();
}

#[test]
fn lost_logs_are_reported_in_ticket_order_among_the_delivered() {
    let mut running = Running::new();
    let (sender, _calls) = mpsc::channel();
    running.listen(CallbackRole::Leader, "leader", &sender);
    (0..6).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    let lost = WorkItem::Lost { partition: PARTITION, logs: 3 };
    running.push(vec![logs(1, true, &[b"a", b"b"]), lost, logs(3, true, &[b"c"])]);
    let outcomes: Vec<_> = (0..4).map(|_| running.outcomes.recv_timeout(SOON).unwrap()).collect();
    let delivered = |ticket| (ticket, 1, Outcome::Delivered);
    assert_eq!(outcomes, [delivered(1), delivered(2), (3, 3, Outcome::Lost), delivered(6)]);
    running.stop();
}

/// Also records the kind of each loss, which the outcome callback does not show.
struct Losses(Arc<Callbacks>, mpsc::Sender<Loss>);

impl RuntimeHost for Losses {
    fn lost(&self, partition: PartitionId, tickets: std::ops::Range<u64>, loss: Loss) {
        self.1.send(loss).unwrap();
        self.0.lost(partition, tickets, loss);
    }
    fn applier(self: Arc<Self>, partition: PartitionId) -> Box<dyn Applier> {
        self.0.clone().applier(partition)
    }
    fn profile(&self, _: &ProfileContext) -> HostProfile {
        unreachable!()
    }
    fn persisted(&self, _: PartitionId) -> Slot {
        unreachable!()
    }
    fn save(&self, _: PartitionId, _: Slot, _: StateWriter) {}
    fn load(&self, _: PartitionId, _: Slot, _: &mut StateReader) -> Result<(), String> {
        unreachable!()
    }
    fn leadership_changed(&self, _: Leadership) {}
    fn pause(&self) -> Option<Resume> {
        None
    }
}

#[test]
fn every_loss_is_counted_and_only_a_decided_one_is_certain() {
    let (sender, kinds) = mpsc::channel();
    let mut running = Running::with_host(&Arc::default(), |it| Arc::new(Losses(it.into(), sender)));
    (0..5).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    let lost = |logs, is_certain| {
        if is_certain {
            WorkItem::Lost { partition: PARTITION, logs }
        } else {
            WorkItem::Unknown { partition: PARTITION, logs }
        }
    };
    running.push(vec![lost(1, false), lost(2, true)]);
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 1, Outcome::Lost)));
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((2, 2, Outcome::Lost)));
    running.stop();
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((4, 2, Outcome::Lost)));
    assert_eq!(running.partition.ledger().counters(0).lost, 5);
    assert_eq!(Vec::from_iter(kinds.try_iter()), [Loss::Unknown, Loss::Certain, Loss::Unknown]);
}

#[test]
fn stopping_waits_for_the_running_callback_only_and_the_rest_is_lost() {
    let mut running = Running::new();
    let (entered, enters) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    running.callbacks.register(
        CallbackRole::Leader,
        Box::new(move |call| {
            entered.send(call.slot).expect("the test listens");
            released.recv_timeout(SOON).expect("the test releases");
            0
        }),
    );
    (0..3).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    running.push(vec![logs(1, true, &[b"a", b"b", b"c"])]);
    assert_eq!(enters.recv_timeout(SOON), Ok(1));
    assert_eq!(running.partition.calling(), Some(Slot(1)));
    running.partition.apply_queue().stop();
    release.send(()).unwrap();
    running.stop();
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 1, Outcome::Delivered)));
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((2, 2, Outcome::Lost)));
    assert!(enters.try_recv().is_err(), "no further call");
}

/// Its counters are read until the next setup, its logs by nobody.
#[test]
fn a_worker_that_has_ended_keeps_no_log_that_it_did_not_deliver() {
    let mut running = Running::new();
    let (entered, enters) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    running.callbacks.register(
        CallbackRole::Follower,
        Box::new(move |call| {
            entered.send(call.slot).expect("the test listens");
            released.recv_timeout(SOON).expect("the test releases");
            0
        }),
    );
    let kept: [Bytes; 3] = [1, 2, 3].map(|byte| vec![byte; 100].into());
    let joined = |slot: usize| {
        let body = DeliveryBody::Joined {
            fragments: vec![kept[slot - 1].clone().into()],
            length: 100,
            timestamp: 0,
        };
        delivery(slot as u64, false, body)
    };
    running.push(vec![joined(1), joined(2)]);
    assert_eq!(enters.recv_timeout(SOON), Ok(1));
    running.push(vec![joined(3)]);
    running.partition.apply_queue().stop();
    release.send(()).unwrap();
    running.stop();
    assert_eq!(kept.each_ref().map(|log| log.is_unique()), [true; 3]);
    assert_eq!((running.partition.delivered(), running.partition.committed()), (Slot(1), Slot(3)));
}

/// Mako's replay writes into its buffer; the same entry is later sent to a replica that is rebuilt.
#[test]
fn what_a_callback_writes_into_its_log_changes_nothing_that_is_kept() {
    let mut running = Running::new();
    let (sender, calls) = mpsc::channel();
    for role in [CallbackRole::Leader, CallbackRole::Follower] {
        let sender = sender.clone();
        running.callbacks.register(
            role,
            Box::new(move |mut call| {
                sender.send(call.log.bytes().to_vec()).expect("the test listens");
                call.log.with_nul_mut().fill(0xee);
                0
            }),
        );
    }
    running.partition.ledger().accept();
    let fragments = [&b"long"[..], b"er"].map(|it| Bytes::from(it).into()).to_vec();
    let body = DeliveryBody::Joined { fragments, length: 6, timestamp: 0 };
    let items = vec![logs(1, true, &[b"a"]), logs(2, false, &[b"b"]), delivery(3, false, body)];
    // As the log holds them: the same memory.
    let kept = items.clone();
    running.push(items);
    let seen: Vec<Vec<u8>> = (0..3).map(|_| calls.recv_timeout(SOON).unwrap()).collect();
    running.stop();
    assert_eq!(seen, [&b"a"[..], b"b", b"longer"]);
    let bytes = |item: &WorkItem| match item {
        WorkItem::Deliver(Delivery { body: DeliveryBody::Logs(run), .. }) => {
            run.iter().flat_map(|log| log.unwrap().bytes().to_vec()).collect()
        }
        WorkItem::Deliver(Delivery { body: DeliveryBody::Joined { fragments, .. }, .. }) => {
            Body::concat(fragments).unwrap()
        }
        WorkItem::Lost { .. }
        | WorkItem::Unknown { .. }
        | WorkItem::Digest { .. }
        | WorkItem::Save { .. }
        | WorkItem::Load { .. } => Vec::new(),
    };
    assert_eq!(kept.iter().map(bytes).collect::<Vec<Vec<u8>>>(), seen);
}

/// A frame's checksum is the sender's: an entry of a version with a fault comes through.
#[test]
fn an_entry_of_which_a_log_does_not_end_stops_the_replica_there() {
    let mut running = Running::new();
    let (sender, calls) = mpsc::channel();
    running.listen(CallbackRole::Follower, "follower", &sender);
    let origin = Origin { process: ProcessId(0), run: RunId(1) };
    let mut writer = ChunkWriter::new(origin, PARTITION, 64);
    [&b"a"[..], b"b"].iter().for_each(|log| writer.push(log));
    let mut bytes = writer.seal().bytes.to_vec();
    *bytes.last_mut().unwrap() = 7;
    let Payload::Logs { logs: broken, .. } = Payload::parse(&bytes.into()).unwrap() else {
        panic!("logs")
    };
    let broken = delivery(2, false, DeliveryBody::Logs(broken));
    running.push(vec![logs(1, false, &[b"x"]), broken, logs(4, false, &[b"y"])]);
    let seen: Vec<u64> = (0..2).map(|_| calls.recv_timeout(SOON).unwrap().2).collect();
    assert_eq!(seen, [1, 2]);
    running.stop();
    let reason = running.partition.failure().expect("the replica stopped");
    assert_eq!(
        reason,
        "the apply worker of partition 3: slot 3: entry payload: a log does not end in NUL"
    );
    assert!(calls.try_recv().is_err());
    assert_eq!(running.partition.delivered(), Slot(2));
}

#[test]
fn compressed_logs_are_delivered_and_a_damaged_entry_stops_the_replica() {
    use crate::replica::payload::{codec::Encoder, compress};
    let running = Running::new();
    let (sender, calls) = mpsc::channel();
    running.listen(CallbackRole::Follower, "follower", &sender);
    let item = |first_slot, length: usize, lost_bytes| {
        let mut writer =
            ChunkWriter::new(Origin { process: ProcessId(0), run: RunId(1) }, PARTITION, 0);
        writer.push(&vec![7; length]);
        writer.push(b"");
        let mut encoder = Encoder::new(Compression::Zstd);
        let entry =
            compress(&writer.seal(), &mut encoder, bytes::BytesMut::with_capacity).unwrap().bytes;
        let Ok(Payload::Logs { logs, .. }) =
            Payload::parse(&entry.slice(..entry.len() - lost_bytes))
        else {
            panic!()
        };
        delivery(first_slot, false, DeliveryBody::Logs(logs))
    };
    running.push(vec![item(1, 900, 0), item(3, 500, 0), item(5, 500, 1)]);
    let seen: Vec<Vec<u8>> = (0..4).map(|_| calls.recv_timeout(SOON).unwrap().1).collect();
    assert_eq!(seen, [vec![7; 900], vec![], vec![7; 500], vec![]]);
    let began = std::time::Instant::now();
    while running.partition.failure().is_none() {
        assert!(began.elapsed() < SOON, "the replica continues");
        std::thread::yield_now();
    }
    assert!(running
        .partition
        .failure()
        .unwrap()
        .ends_with("slot 5: entry payload: its compressed bytes are damaged"));
    assert!(calls.try_recv().is_err());
}

#[test]
fn a_panicking_callback_stops_the_replica_and_nothing_is_delivered_after_it() {
    let mut running = Running::new();
    let (sender, calls) = mpsc::channel();
    running.callbacks.register(
        CallbackRole::Leader,
        Box::new(move |call| {
            sender.send(call.slot).expect("the test listens");
            panic!("a callback that fails")
        }),
    );
    (0..2).for_each(|_| assert!(running.partition.ledger().accept() > 0));
    running.push(vec![logs(1, true, &[b"a", b"b"])]);
    assert_eq!(calls.recv_timeout(SOON), Ok(1));
    running.stop();
    let reason = running.partition.failure().expect("the replica stopped");
    assert!(reason.contains("partition 3") && reason.contains("slot 1"), "{reason}");
    assert!(calls.try_recv().is_err());
    assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 2, Outcome::Lost)));
    assert_eq!(running.partition.ledger().outstanding(), 0);
}

#[test]
fn no_log_is_accepted_between_a_failure_and_the_end_of_the_event_loop() {
    let running = Running::new();
    let partition = &running.partition;
    partition.intake().set_gate(Gate::Open);
    partition.group_state().failure().report("the disk is gone".to_owned());
    assert_eq!(partition.submit(b"a"), Err(Refusal::Stopped));
    assert_eq!(partition.try_submit(b"b"), Err(Refusal::Stopped));
    assert_eq!(partition.submit_step(b"c", &mut Attempt::in_steps()), Some(Err(Refusal::Stopped)));
}

#[test]
fn a_suspended_worker_rests_between_two_logs_and_then_delivers_or_discards_the_rest() {
    for (discards, expected) in [(false, &[2, 3, 4][..]), (true, &[4])] {
        let mut running = Running::new();
        let (partition, (sender, slots)) = (running.partition.clone(), mpsc::channel());
        running.callbacks.register(
            CallbackRole::Follower,
            Box::new(move |call| {
                if call.slot == 1 {
                    partition.apply_queue().set_suspended(true);
                }
                sender.send((call.slot, partition.apply_queue().is_at_rest())).unwrap();
                0
            }),
        );
        running.push(vec![logs(1, false, &[b"a", b"b"]), logs(3, false, &[b"c"])]);
        assert_eq!(slots.recv_timeout(SOON), Ok((1, false)));
        let queue = running.partition.apply_queue();
        while !queue.is_at_rest() {
            std::thread::yield_now();
        }
        assert_eq!(running.partition.delivered(), Slot(1));
        if discards {
            queue.discard_logs();
            queue.continue_after(Slot(3));
        }
        running.push(vec![logs(4, false, &[b"d"])]);
        queue.set_suspended(false);
        for &slot in expected {
            assert_eq!(slots.recv_timeout(SOON), Ok((slot, false)));
        }
        running.stop();
    }
}
