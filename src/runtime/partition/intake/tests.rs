mod allowance;
mod compression;
mod watchers;

use std::assert_matches;

use super::chunks::CHUNK_BYTES;
use super::*;
use crate::ids::{ProcessId, RunId};
use crate::replica::payload::{Body, ChunkPart, Payload};
use crate::runtime::threads::context::inside_callback;
use std::sync::mpsc;

const SOON: Duration = Duration::from_secs(20);
const LIMITS: IntakeLimits = IntakeLimits {
    queue_bytes: 1 << 20,
    submit_wait: SOON,
    max_log_bytes: 4 << 20,
    fragment_bytes: 256 << 10,
    receipt_bytes: 0,
};

/// The poll keeps the wake-up's descriptor alive.
fn intake(limits: IntakeLimits, gate: Gate) -> (Arc<Intake>, mio::Poll) {
    let poll = mio::Poll::new().unwrap();
    let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
    let origin = Origin { process: ProcessId(1), run: RunId(2) };
    let intake = Intake::new(
        PartitionId(3),
        origin,
        limits,
        Arc::new(Buffers::new(limits.fragment_bytes, &Arc::default())),
        wakeup,
    );
    intake.set_gate(gate);
    (Arc::new(intake), poll)
}

/// Everything queued, as logs; fragments are joined.
fn taken(intake: &Intake) -> Vec<Vec<u8>> {
    let mut logs = Vec::new();
    let mut joined = Vec::new();
    while let Some(chunk) = intake.take() {
        match Payload::parse(&chunk.bytes).unwrap() {
            Payload::Logs { logs: run, .. } => {
                let run = run.decompressed().unwrap();
                logs.extend(run.iter().map(|log| log.unwrap().bytes().to_vec()))
            }
            Payload::Fragment { fragment, .. } => {
                joined.extend(Body::concat(&[fragment.bytes]).unwrap());
                if fragment.last {
                    logs.push(std::mem::take(&mut joined));
                }
            }
            other => panic!("no log: {other:?}"),
        }
    }
    logs
}

#[test]
fn logs_of_every_length_leave_in_the_order_in_which_they_came() {
    let (intake, _poll) = intake(LIMITS, Gate::Open);
    let lengths = [0, 5, OWN_CHUNK_BYTES, OWN_CHUNK_BYTES + 1, 3, 300 << 10, 0, 256 << 10, 1];
    let logs: Vec<Vec<u8>> =
        lengths.iter().zip(1u8..).map(|(&length, fill)| vec![fill; length]).collect();
    let tickets: Vec<u64> = logs.iter().map(|log| intake.submit(log).unwrap()).collect();
    assert_eq!(tickets, (1..=lengths.len() as u64).collect::<Vec<_>>());
    assert!(intake.is_filled());
    assert_eq!(taken(&intake), logs);
    assert!(!intake.is_filled());
}

#[test]
fn short_logs_share_a_chunk_up_to_its_bound() {
    let (intake, _poll) = intake(LIMITS, Gate::Open);
    (0..100).for_each(|_| assert!(intake.submit(&[7; 1024]).is_ok()));
    let mut chunks = Vec::new();
    while let Some(chunk) = intake.take() {
        assert!(chunk.bytes.len() <= CHUNK_BYTES && chunk.part == ChunkPart::Whole);
        chunks.push(chunk.logs);
    }
    assert_eq!(chunks, [63, 37]);
}

#[test]
fn the_bytes_of_a_chunk_are_released_as_they_were_counted() {
    let (intake, _poll) = intake(LIMITS, Gate::Open);
    [0, 100, 20_000, 600 << 10]
        .into_iter()
        .for_each(|length| assert!(intake.submit(&vec![1; length]).is_ok()));
    assert_eq!(intake.queued_bytes(), 100 + 20_000 + (600 << 10) + 4 * PER_LOG_BYTES);
    while let Some(chunk) = intake.take() {
        intake.release(chunk.queued_bytes);
    }
    assert_eq!(intake.queued_bytes(), 0);
}

#[test]
fn a_closed_gate_refuses_and_names_the_leader_and_what_was_queued_stays_for_the_replica() {
    let (intake, _poll) = intake(LIMITS, Gate::Queue);
    intake.submit(b"kept").unwrap();
    intake.set_gate(Gate::Closed { leader: Some(ProcessId(2)) });
    assert_eq!(intake.submit(b"late"), Err(Refusal::NotLeader(Some(ProcessId(2)))));
    assert_eq!(intake.submit(&vec![0; 20_000]), Err(Refusal::NotLeader(Some(ProcessId(2)))));
    assert_eq!(taken(&intake), [b"kept"]);
    let counters = intake.ledger.counters(0);
    assert_eq!((counters.submitted, counters.accepted, counters.refused), (3, 1, 2));
}

#[test]
fn once_stopped_no_gate_opens_it_again() {
    let (intake, _poll) = intake(LIMITS, Gate::Open);
    intake.stop();
    intake.set_gate(Gate::Open);
    assert_eq!(intake.submit(b"late"), Err(Refusal::Stopped));
}

#[test]
fn nothing_is_queued_once_nobody_will_take_it_or_say_how_it_ended() {
    let (intake, _poll) = intake(LIMITS, Gate::Open);
    (0..3).for_each(|_| assert!(intake.submit(b"log").is_ok()));
    assert!(intake.take().is_some() && intake.queued_bytes() > 0);
    let queued = intake.queued_bytes();
    intake.queued_bytes.fetch_add(20_000, Ordering::SeqCst);
    intake.stop();
    // Of a long log whose copy was in the making.
    intake.give_back(20_000);
    assert_eq!(intake.queued_bytes(), queued);
    intake.discard();
    intake.give_back(20_000);
    assert_eq!(intake.queued_bytes(), 0);
}

#[test]
fn a_log_past_the_longest_is_refused_and_leaves_no_trace_in_the_bound() {
    let (intake, _poll) = intake(IntakeLimits { max_log_bytes: 10, ..LIMITS }, Gate::Open);
    assert_eq!(intake.submit(&[0; 11]), Err(Refusal::TooLong { length: 11, max_log_bytes: 10 }));
    assert_eq!(intake.submit(&[0; 10]), Ok(1));
    assert_eq!(intake.queued_bytes(), 10 + PER_LOG_BYTES);
}

/// Submits on a thread of its own and waits until that thread waits for room, as all others do by then.
fn blocked_submit(intake: &Arc<Intake>, length: usize) -> mpsc::Receiver<Result<u64, Refusal>> {
    let before = intake.waiting.load(Ordering::SeqCst);
    let (sender, result) = mpsc::channel();
    let submitter = intake.clone();
    std::thread::spawn(move || sender.send(submitter.submit(&vec![9; length])));
    let deadline = Instant::now() + SOON;
    while intake.waiting.load(Ordering::SeqCst) == before {
        assert!(Instant::now() < deadline, "the submitter did not wait");
        std::thread::yield_now();
    }
    result
}

#[test]
fn a_full_queue_makes_the_submitter_wait_until_bytes_are_released() {
    for length in [1000, 30_000] {
        let (intake, _poll) = intake(IntakeLimits { queue_bytes: 40_000, ..LIMITS }, Gate::Open);
        intake.submit(&vec![1; 39_000]).unwrap();
        let blocked = blocked_submit(&intake, length);
        assert!(blocked.try_recv().is_err());
        intake.release(39_000 + PER_LOG_BYTES);
        assert_eq!(blocked.recv_timeout(SOON), Ok(Ok(2)));
    }
}

#[test]
fn a_wait_ends_when_leadership_is_lost_and_at_shutdown() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 10, ..LIMITS }, Gate::Open);
    intake.submit(b"first").unwrap();
    let blocked = blocked_submit(&intake, 6);
    intake.set_gate(Gate::Closed { leader: None });
    assert_eq!(blocked.recv_timeout(SOON), Ok(Err(Refusal::NotLeader(None))));
    intake.set_gate(Gate::Open);
    let blocked = blocked_submit(&intake, 6);
    intake.stop();
    assert_eq!(blocked.recv_timeout(SOON), Ok(Err(Refusal::Stopped)));
}

#[test]
fn a_leader_that_hands_over_before_it_is_announced_never_counts_as_leading() {
    for is_announced in [false, true] {
        let (intake, _poll) = intake(LIMITS, Gate::Hold { is_announced });
        assert_eq!(intake.is_open(), is_announced);
    }
}

#[test]
fn while_leadership_is_handed_over_submitters_wait_and_callbacks_do_not() {
    for length in [6, 20_000] {
        let (intake, _poll) = intake(LIMITS, Gate::Hold { is_announced: true });
        assert_eq!(inside_callback(|| intake.submit(b"from a callback")), Ok(1));
        let blocked = blocked_submit(&intake, length);
        assert_eq!(intake.ledger.accepted(), 1);
        intake.set_gate(Gate::Open);
        assert_eq!(blocked.recv_timeout(SOON), Ok(Ok(2)), "the transfer was aborted");
        intake.set_gate(Gate::Hold { is_announced: true });
        let blocked = blocked_submit(&intake, length);
        intake.set_gate(Gate::Closed { leader: Some(ProcessId(4)) });
        assert_eq!(blocked.recv_timeout(SOON), Ok(Err(Refusal::NotLeader(Some(ProcessId(4))))));
    }
}

#[test]
fn a_wait_ends_with_a_leadership_even_when_the_next_logs_are_kept_at_once() {
    for length in [6, 20_000] {
        let (intake, _poll) = intake(IntakeLimits { queue_bytes: 10, ..LIMITS }, Gate::Queue);
        intake.submit(b"first").unwrap();
        let blocked = blocked_submit(&intake, length);
        intake.set_gate(Gate::Closed { leader: Some(ProcessId(4)) });
        intake.set_gate(Gate::Queue);
        intake.release(5 + PER_LOG_BYTES);
        assert_matches!(blocked.recv_timeout(SOON), Ok(Err(Refusal::NotLeader(_))));
        assert!(intake.submit(b"of the next one").is_ok());
    }
}

#[test]
fn long_logs_get_their_turn_at_a_queue_that_short_ones_keep_full() {
    let (intake, _poll) = intake(LIMITS, Gate::Open);
    (0..1_000).for_each(|_| assert!(intake.submit(&[1; 1_024]).is_ok()));
    let release_one = || match intake.take() {
        Some(chunk) => intake.release(chunk.queued_bytes),
        None => std::thread::yield_now(),
    };
    let mut waiting = vec![blocked_submit(&intake, 900 << 10)];
    release_one();
    // There is room for a short one now; and one that is longer than the whole bound can wait for an empty queue.
    waiting.extend([1_024, 2 << 20, 1_024].map(|length| blocked_submit(&intake, length)));
    let deadline = Instant::now() + SOON;
    while intake.ledger.accepted() < 1_004 && Instant::now() < deadline {
        release_one();
    }
    let tickets: Vec<_> =
        waiting.iter().map(|submitter| submitter.recv_timeout(SOON).unwrap()).collect();
    // A short one may get its ticket while a long one that went in before it is copied.
    assert!(tickets.iter().all(Result::is_ok), "{tickets:?}");
}

#[test]
fn long_and_short_logs_from_many_threads_all_come_in() {
    let (intake, _poll) =
        intake(IntakeLimits { submit_wait: Duration::from_secs(5), ..LIMITS }, Gate::Open);
    let [done, ended] = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
    let busy = [(); 4].map(|()| {
        let (intake, done) = (intake.clone(), done.clone());
        std::thread::spawn(move || {
            while !done.load(Ordering::Relaxed) {
                intake.submit(&[1; 1_024]).unwrap();
            }
        })
    });
    // Room is made in small steps, and only where it is missed: the queue stays as good as full.
    let taker = {
        let (intake, ended) = (intake.clone(), ended.clone());
        std::thread::spawn(move || loop {
            let is_over = ended.load(Ordering::Relaxed);
            match (is_over || intake.waiting().0 > 0).then(|| intake.take()).flatten() {
                Some(chunk) => intake.release(chunk.queued_bytes),
                None if is_over => return,
                None => std::thread::yield_now(),
            }
        })
    };
    let long = [900 << 10, 2 << 20].map(|length| {
        let intake = intake.clone();
        std::thread::spawn(move || intake.submit(&vec![2; length]))
    });
    let accepted = long.map(|submitter| submitter.join().unwrap());
    done.store(true, Ordering::Relaxed);
    busy.into_iter().for_each(|thread| thread.join().unwrap());
    ended.store(true, Ordering::Relaxed);
    taker.join().unwrap();
    assert!(accepted.iter().all(Result::is_ok), "{accepted:?}");
    assert_eq!(intake.queued_bytes(), 0);
}

#[test]
fn a_submission_that_waits_in_steps_keeps_its_place_in_the_line() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 10, ..LIMITS }, Gate::Open);
    intake.submit(b"first").unwrap();
    let mut attempt = Attempt::in_steps();
    assert_eq!(intake.submit_step(b"second", &mut attempt), None);
    let later = blocked_submit(&intake, 6);
    let place = attempt.deadline;
    let going_on = intake.clone();
    let second = std::thread::spawn(move || loop {
        if let Some(result) = going_on.submit_step(b"second", &mut attempt) {
            return result;
        }
    });
    let deadline = Instant::now() + SOON;
    while locked(&intake.queue).waiters.first().map(|waiter| waiter.deadline) != place {
        assert!(Instant::now() < deadline, "it stands behind who came later");
        std::thread::yield_now();
    }
    intake.stop();
    assert_eq!(
        (second.join().unwrap(), later.recv_timeout(SOON)),
        (Err(Refusal::Stopped), Ok(Err(Refusal::Stopped)))
    );
}

#[test]
fn a_wait_that_takes_too_long_is_a_refusal_with_the_numbers() {
    let wait = Duration::from_millis(20);
    let limits = IntakeLimits { queue_bytes: 10, submit_wait: wait, ..LIMITS };
    let (intake, _poll) = intake(limits, Gate::Open);
    intake.submit(b"first").unwrap();
    let began = Instant::now();
    let refused = intake.submit(b"second");
    assert_eq!(
        refused,
        Err(Refusal::QueueFull { waited_ms: 20, queued_bytes: 10, queue_bytes: 10 })
    );
    assert!(began.elapsed() >= wait);
}

#[test]
fn a_long_log_that_waits_for_room_and_then_for_a_hand_over_waits_no_longer_for_it() {
    let limits = IntakeLimits { queue_bytes: 10, submit_wait: Duration::from_millis(20), ..LIMITS };
    let (intake, _poll) = intake(limits, Gate::Open);
    intake.submit(b"first").unwrap();
    let mut attempt = Attempt::default();
    assert!(matches!(
        intake.admit(b"", 6, &mut attempt, Wait::Block),
        Err(NotAdmitted::Refused(Refusal::QueueFull { .. }))
    ));
    let deadline = attempt.deadline;
    intake.set_gate(Gate::Hold { is_announced: true });
    assert!(matches!(
        intake.admit(b"", 0, &mut attempt, Wait::Block),
        Err(NotAdmitted::Refused(Refusal::QueueFull { .. }))
    ));
    assert_eq!(attempt.deadline, deadline, "one bound for both");
    assert!(locked(&intake.queue).waiters.first().is_none());
}

#[test]
fn who_comes_new_passes_those_who_wait_only_where_it_leaves_room_for_the_first() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 40_000, ..LIMITS }, Gate::Open);
    let log = |bytes: usize| vec![1; bytes - PER_LOG_BYTES];
    intake.submit(&log(30_000)).unwrap();
    let blocked = blocked_submit(&intake, 15_000 - PER_LOG_BYTES);
    let may_pass = |cost| intake.may_pass(&locked(&intake.queue), cost);
    assert!(!may_pass(1), "there is room, but it is needed");
    // Not yet enough for the first.
    intake.release(4_000);
    assert!(!may_pass(1));
    intake.release(1_000);
    assert_eq!(blocked.recv_timeout(SOON), Ok(Ok(2)));
    assert!(!may_pass(1));
    let blocked = blocked_submit(&intake, 1_000 - PER_LOG_BYTES);
    // As if the first had not woken yet.
    let queue = locked(&intake.queue);
    intake.queued_bytes.fetch_sub(10_000, Ordering::SeqCst);
    assert_eq!((intake.may_pass(&queue, 9_000), intake.may_pass(&queue, 9_001)), (true, false));
    drop(queue);
    intake.wake_waiting();
    assert_eq!(blocked.recv_timeout(SOON), Ok(Ok(3)));
}

#[test]
fn inside_a_callback_a_log_is_accepted_over_the_bound() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 10, ..LIMITS }, Gate::Open);
    intake.submit(b"first").unwrap();
    assert_eq!(inside_callback(|| intake.submit(b"second")), Ok(2));
    assert_eq!(inside_callback(|| intake.submit(&vec![0; 20_000])), Ok(3));
}

#[test]
fn a_log_longer_than_the_whole_bound_goes_into_an_empty_queue() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 10, ..LIMITS }, Gate::Open);
    assert_eq!(intake.submit(&[0; 11]), Ok(1));
    let blocked = blocked_submit(&intake, 11);
    intake.release(11 + PER_LOG_BYTES);
    assert_eq!(blocked.recv_timeout(SOON), Ok(Ok(2)));
}

#[test]
fn each_threads_logs_keep_their_order_and_none_is_lost_or_repeated() {
    const THREADS: u32 = 4;
    const LOGS: u32 = 2_000;
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 64 << 10, ..LIMITS }, Gate::Open);
    let submitters: Vec<_> = (0..THREADS)
        .map(|thread| {
            let intake = intake.clone();
            std::thread::spawn(move || {
                for number in 0..LOGS {
                    let mut log = [thread.to_le_bytes(), number.to_le_bytes()].concat();
                    log.resize(8 + (number as usize % 7) * 3_500, 0);
                    intake.submit(&log).unwrap();
                }
            })
        })
        .collect();
    let mut next = [0; THREADS as usize];
    let deadline = Instant::now() + SOON;
    while next != [LOGS; THREADS as usize] {
        assert!(Instant::now() < deadline, "stuck at {next:?}");
        let Some(chunk) = intake.take() else {
            std::thread::yield_now();
            continue;
        };
        let Payload::Logs { logs, .. } = Payload::parse(&chunk.bytes).unwrap() else {
            panic!("whole logs")
        };
        for log in logs.iter().map(|log| log.unwrap().bytes()) {
            let thread = u32::from_le_bytes(log[..4].try_into().unwrap()) as usize;
            let number = u32::from_le_bytes(log[4..8].try_into().unwrap());
            assert_eq!(number, next[thread], "thread {thread}");
            next[thread] += 1;
        }
        intake.release(chunk.queued_bytes);
    }
    submitters.into_iter().for_each(|submitter| submitter.join().unwrap());
    assert_eq!((intake.queued_bytes(), intake.is_filled()), (0, false));
    assert_eq!(intake.ledger.accepted(), u64::from(THREADS * LOGS));
}

/// Counts its wake-ups, and takes the intake's lock in each, as a task that is polled at once would.
struct Task(Arc<Intake>, AtomicUsize);

impl std::task::Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.is_open();
        self.1.fetch_add(1, Ordering::SeqCst);
    }
}

/// A full intake, and a task for each of two submissions.
fn full_with_tasks() -> (Arc<Intake>, [Arc<Task>; 2], [Waker; 2]) {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 100_000, ..LIMITS }, Gate::Open);
    intake.submit(&vec![0; 100_000 - PER_LOG_BYTES]).unwrap();
    let tasks = [(); 2].map(|()| Arc::new(Task(intake.clone(), 0.into())));
    let wakers = tasks.clone().map(Waker::from);
    (intake, tasks, wakers)
}

fn wakes(tasks: &[Arc<Task>; 2]) -> [usize; 2] {
    tasks.each_ref().map(|task| task.1.load(Ordering::SeqCst))
}

#[test]
fn a_submission_that_may_not_wait_is_refused_at_a_full_queue_and_during_a_transfer() {
    for log in [vec![1], vec![1; 20_000]] {
        let (intake, ..) = full_with_tasks();
        assert_matches!(
            intake.try_submit(&log, &mut Attempt::default()),
            Err(Refusal::QueueFull { waited_ms: 0, .. })
        );
        intake.release(100_000);
        intake.set_gate(Gate::Hold { is_announced: true });
        assert_matches!(
            intake.try_submit(&log, &mut Attempt::default()),
            Err(Refusal::QueueFull { queued_bytes: 0, .. })
        );
        intake.set_gate(Gate::Open);
        assert_eq!(
            (intake.try_submit(&log, &mut Attempt::default()), intake.ledger.counters(0).refused),
            (Ok(2), 2)
        );
    }
}

#[test]
fn a_task_keeps_its_place_and_passes_it_on_when_it_is_dropped() {
    let ((intake, tasks, wakers), log) = (full_with_tasks(), vec![1; 60_000]);
    let [mut first, mut second] = [(); 2].map(|()| intake.submission(&log));
    assert!(first.poll(&wakers[0]).is_pending() && second.poll(&wakers[1]).is_pending());
    intake.release(100_000);
    assert_eq!(wakes(&tasks), [1, 0]);
    assert!(
        second.poll(&wakers[1]).is_pending()
            && intake.try_submit(&log, &mut Attempt::default()).is_err()
    );
    drop(first);
    assert_eq!((wakes(&tasks), second.poll(&wakers[1])), ([1, 1], Poll::Ready(Ok(2))));
    drop(second);
    assert_eq!(intake.waiting().0, 0);
}

#[test]
fn a_thread_that_leaves_the_waiters_wakes_the_task_after_it() {
    let (intake, tasks, wakers) = full_with_tasks();
    let (thread, mut task) = (blocked_submit(&intake, 6), intake.submission(b"task"));
    assert!(task.poll(&wakers[0]).is_pending());
    intake.release(100_000);
    assert_eq!(thread.recv_timeout(SOON), Ok(Ok(2)));
    assert_eq!((wakes(&tasks), task.poll(&wakers[0])), ([1, 0], Poll::Ready(Ok(3))));
}

#[test]
fn the_end_of_a_leadership_reaches_the_waiters_after_a_task_that_is_not_polled() {
    let (intake, tasks, wakers) = full_with_tasks();
    let mut task = intake.submission(b"task");
    assert!(task.poll(&wakers[0]).is_pending());
    let thread = blocked_submit(&intake, 6);
    intake.set_gate(Gate::Closed { leader: None });
    intake.set_gate(Gate::Open);
    let refused = Err(Refusal::NotLeader(None));
    assert_eq!(thread.recv_timeout(SOON / 2), Ok(refused));
    assert_eq!((wakes(&tasks), task.poll(&wakers[0])), ([1, 0], Poll::Ready(refused)));
}

#[test]
fn a_task_that_is_not_polled_holds_up_no_waiter_that_fits_beside_it() {
    let (intake, tasks, wakers) = full_with_tasks();
    let [mut idle, mut task] = [(); 2].map(|()| intake.submission(b"task"));
    assert!(idle.poll(&wakers[0]).is_pending() && task.poll(&wakers[1]).is_pending());
    let thread = blocked_submit(&intake, 6);
    intake.release(100_000);
    assert_eq!(thread.recv_timeout(SOON / 2), Ok(Ok(2)));
    assert_eq!((wakes(&tasks)[1], task.poll(&wakers[1])), (1, Poll::Ready(Ok(3))));
}
