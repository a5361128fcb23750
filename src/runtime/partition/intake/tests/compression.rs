//! An intake whose chunks pass through the compression threads.

use super::super::compression::{CHUNK_BYTES_MIN, SKIPPED_MAX};
use super::*;
use crate::transport::CompressionWorkers;
use crate::types::link::Compression;

/// Nothing is compressed until [`with_workers`] is called.
fn compressing() -> (Intake, Arc<CompressionWorkers>, mio::Poll) {
    let (poll, workers) =
        (mio::Poll::new().unwrap(), Arc::new(CompressionWorkers::new(Compression::Lz4)));
    let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
    let buffers = Buffers::new(LIMITS.fragment_bytes, &Arc::default())
        .compressing(workers.clone(), &Arc::default());
    let origin = Origin { process: ProcessId(1), run: RunId(2) };
    let limits = IntakeLimits { queue_bytes: 64 << 20, ..LIMITS };
    let intake = Intake::new(PartitionId(3), origin, limits, Arc::new(buffers), wakeup);
    intake.set_gate(Gate::Open);
    (intake, workers, poll)
}

/// `test` gets a function that waits for the next chunk. Returns the number of finished jobs.
fn with_workers(
    intake: &Intake,
    workers: &CompressionWorkers,
    test: impl FnOnce(&dyn Fn() -> Chunk),
) -> usize {
    let ((done, finished), jobs) = (mpsc::channel(), AtomicUsize::new(0));
    let next = || loop {
        match intake.take() {
            Some(chunk) => break chunk,
            None => finished.recv_timeout(SOON).unwrap(),
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            workers.run(|| {
                jobs.fetch_add(1, Ordering::SeqCst);
                done.send(()).unwrap();
            });
        });
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| test(&next)));
        workers.stop();
        result.unwrap();
    });
    jobs.load(Ordering::SeqCst)
}

#[test]
fn a_chunk_that_is_being_compressed_counts_as_queued_and_is_not_overtaken() {
    let (intake, workers, _poll) = compressing();
    intake.submit(&[1; 100_000]).unwrap();
    intake.promise(7).unwrap();
    intake.submit(b"short").unwrap();
    intake.promise(8).unwrap();
    for _ in 0..100 {
        intake.submit(&[2; 300]).unwrap();
    }
    assert!(intake.take().is_none() && !intake.can_take() && intake.is_filled());
    with_workers(&intake, &workers, |next| {
        let chunks = [(); 5].map(|()| next());
        let seen = chunks
            .each_ref()
            .map(|it| (it.logs, it.timestamp(), payload::is_compressed(&it.bytes)));
        let expected = [
            (1, None, true),
            (0, Some(7), false),
            (1, None, false),
            (0, Some(8), false),
            (100, None, true),
        ];
        assert_eq!(seen, expected);
        assert_eq!(chunks.iter().map(|it| it.queued_bytes).sum::<usize>(), intake.queued_bytes());
    });
    assert!(!intake.is_filled());
}

#[test]
fn lost_logs_do_not_wait_for_their_compression() {
    let (intake, _workers, _poll) = compressing();
    intake.submit(&vec![1; 2 * LIMITS.fragment_bytes]).unwrap();
    intake.submit(&[2; CHUNK_BYTES_MIN]).unwrap();
    assert_eq!(
        std::iter::from_fn(|| intake.take_now()).map(|it| it.logs).collect::<Vec<_>>(),
        [0, 1, 1]
    );
    assert!(!intake.is_filled());
}

#[test]
fn short_logs_are_never_compressed() {
    let (intake, _workers, _poll) = compressing();
    for _ in 0..CHUNK_BYTES_MIN {
        intake.submit(b"no-ops:0").unwrap();
    }
    assert!(intake.take().unwrap().has_only_no_ops());
    for _ in 0..100 {
        intake.submit(&[2; 100]).unwrap();
    }
    assert!(!payload::is_compressed(&intake.take().unwrap().bytes));
}

#[test]
fn incompressible_logs_are_only_sampled_until_one_shrinks_again() {
    let (intake, workers, _poll) = compressing();
    let word = |it: u64| crate::types::checksum::xxh3(&it.to_le_bytes()).to_le_bytes();
    let noise: Vec<u8> = (0..3_000).flat_map(word).collect();
    let mut compressed = 0;
    let jobs = with_workers(&intake, &workers, |next| {
        let pass = |log: &[u8]| {
            intake.submit(log).unwrap();
            payload::is_compressed(&next().bytes)
        };
        assert!(!(0..640).any(|_| pass(&noise)));
        compressed = (0..SKIPPED_MAX + 10).filter(|_| pass(&[0; 24_000])).count();
    });
    assert!(
        compressed >= 10 && (10..=16).contains(&(jobs - compressed)),
        "{jobs} jobs, {compressed} compressed"
    );
}
