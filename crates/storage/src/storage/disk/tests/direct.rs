//! Direct I/O, and the page cache.

use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use super::model::{entries_write, entry, first_write, open_with, options, DIRECTORY};
use crate::storage::disk::appender::Appender;
use crate::storage::disk::files::OpenMode;
use crate::storage::disk::simulated::{Seeded, SimulatedFiles};
use crate::storage::disk::{Directory, DiskLog, DiskOptions, Durability, Prepare, RealFiles};

fn append(log: &mut DiskLog, index: u64, bytes: usize) {
    let entry = entry(index, 1, vec![index as u8; bytes]);
    log.append(&[entries_write(index + 1, vec![entry])]).unwrap();
}

#[test]
fn a_file_has_the_same_bytes_however_they_were_written_and_ends_at_its_limit() {
    for seed in 0..100 {
        let (files, mut random) = (SimulatedFiles::new(), Seeded::new(seed));
        files.limit_direct_writes(Some(seed % 25));
        let directory = Directory::open(&files, Path::new(DIRECTORY)).unwrap();
        let file = directory.file("file", OpenMode::CreateIfMissing).unwrap();
        let (mut appender, mut expected, mut limit) = (Appender::new(8 << 10), Vec::new(), 0);
        for _ in 0..20 {
            let offset = expected.len();
            let pieces = [(); 3].map(|()| {
                let lengths = [0, 1, 100, 4096 - offset % 4096, 4096, 9000];
                vec![1 + random.below(255) as u8; lengths[random.below(6) as usize]]
            });
            expected.extend(pieces.concat());
            limit = limit.max(expected.len() as u64 + 5000 * random.below(2));
            if random.below(8) == 0 {
                appender.seek(&*file, offset as u64).unwrap();
            }
            let append = [Appender::append, Appender::append_direct][random.below(2) as usize];
            let pieces = pieces.each_ref().map(|it| IoSlice::new(it));
            append(&mut appender, &*file, &pieces, offset as u64, limit).unwrap();
            let found = files.contents(&directory.path_of("file")).unwrap();
            assert!(found.starts_with(&expected) && found.len() as u64 <= limit, "seed {seed}");
            assert!(found[expected.len()..].iter().all(|&byte| byte == 0), "seed {seed}");
        }
    }
}

#[test]
fn only_large_batches_of_a_log_that_syncs_are_written_directly() {
    for (durability, bytes, expected) in [
        (Durability::Fsync, 100_000, 1),
        (Durability::Fsync, 16_000, 0),
        (Durability::Os, 100_000, 0),
    ] {
        let files = SimulatedFiles::new();
        let options = DiskOptions { durability, segment_bytes: 2 << 20, ..options() };
        let (_, mut log) = open_with(&files, options).unwrap();
        log.append(&[first_write()]).unwrap();
        append(&mut log, 1, bytes);
        assert_eq!(files.direct_writes(), expected, "{durability:?}, {bytes}");
    }
}

/// An unaligned write fails like an aligned one on a device with larger blocks.
#[test]
fn a_real_file_stays_usable_after_a_direct_write_is_refused() {
    let place = tempfile::tempdir().unwrap();
    let directory = Directory::open(&RealFiles, place.path()).unwrap();
    let file = directory.file("file", OpenMode::CreateIfMissing).unwrap();
    // Some file systems use the page cache instead.
    if let Err(error) = file.write_direct(b"abc", 1) {
        assert_eq!(error.kind(), ErrorKind::Unsupported);
    }
    file.write_at(&[IoSlice::new(b"def")], 1).unwrap();
    assert_eq!(std::fs::read(directory.path_of("file")).unwrap(), b"\0def");
}

/// The reader keeps caching the blocks that are about to be written.
#[test]
fn a_reader_at_the_end_of_the_log_sees_every_direct_write() {
    let place = tempfile::tempdir().unwrap();
    let options = DiskOptions { segment_bytes: 4 << 20, ..options() };
    let (_, mut log) = DiskLog::open(place.path(), options, Arc::new(RealFiles)).unwrap();
    let bytes = |index: u64| [50_001, 100, 33_000][index as usize % 3];
    log.append(&[first_write()]).unwrap();
    append(&mut log, 1, bytes(1));
    let (reader, last) = (log.reader(), AtomicU64::new(1));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for index in 2..100 {
                append(&mut log, index, bytes(index));
                last.store(index, Ordering::Release);
            }
        });
        let mut is_done = false;
        while !is_done {
            is_done = writer.is_finished();
            let index = last.load(Ordering::Acquire);
            let found = reader.read(index, index + 1, u64::MAX).unwrap();
            assert!(found[0].data == vec![index as u8; bytes(index)], "entry {index}");
        }
    });
}

/// What the kernel counts for each small write in a new log, in its second segment, and after a restart.
fn counted_bytes() -> [u64; 3] {
    let total = || -> u64 {
        let text = crate::sys::descriptors::read_to_string("/proc/thread-self/io").unwrap();
        text.lines().find_map(|it| it.strip_prefix("write_bytes: ")).unwrap().parse().unwrap()
    };
    let count = |log: &mut DiskLog, first: u64| {
        let before = total();
        (first..first + 10).for_each(|index| append(log, index, 100));
        (total() - before) / 10
    };
    let place = tempfile::tempdir().unwrap();
    let options =
        DiskOptions { segment_bytes: 4 << 20, prepare: Prepare::InBackground, ..options() };
    let open = || DiskLog::open(place.path(), options.clone(), Arc::new(RealFiles)).unwrap().1;
    let mut log = open();
    log.append(&[first_write()]).unwrap();
    let new = count(&mut log, 1);
    (11..66).for_each(|index| append(&mut log, index, 30_000));
    let rolled = count(&mut log, 66);
    log.close().unwrap();
    [new, rolled, count(&mut open(), 76)]
}

#[test]
fn a_small_write_is_counted_as_a_few_pages() {
    let limit = 8 * rustix::param::page_size() as u64;
    // The kernel does not drop a page that it is using at that moment.
    let mut attempts = (0..3).map(|_| counted_bytes()).inspect(|bytes| println!("{bytes:?}"));
    assert!(attempts.any(|bytes| bytes.iter().all(|&it| it <= limit)));
}
