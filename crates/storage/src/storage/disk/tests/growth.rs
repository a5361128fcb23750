//! The space of a log grows with its use.

use super::model::{entries_write, entry, first_write, log_start_write, open_with, options};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::{DiskOptions, Prepare};
use crate::types::disk::SpaceDemand;

const MIB: u64 = 1 << 20;

fn segment_mib(files: &SimulatedFiles) -> Vec<u64> {
    let mut paths = files.paths();
    paths.retain(|path| path.to_string_lossy().contains("segment-"));
    paths.sort();
    paths.iter().map(|path| files.contents(path).unwrap().len() as u64 / MIB).collect()
}

#[test]
fn segments_double_up_to_their_full_length_and_the_size_of_the_log_stays_true() {
    for prepare in [Prepare::OnDemand, Prepare::InBackground] {
        let files = SimulatedFiles::new();
        let options = DiskOptions { segment_bytes: 5 * MIB, prepare, ..options() };
        let (_, mut log) = open_with(&files, options.clone()).unwrap();
        log.append(&[first_write()]).unwrap();
        for index in 1..=52 {
            log.append(&[entries_write(index + 1, vec![entry(index, 1, vec![7; 255 << 10])])])
                .unwrap();
            if index % 20 == 6 {
                drop(log);
                let recovered;
                (recovered, log) = open_with(&files, options.clone()).unwrap();
                assert_eq!(recovered.unwrap().last_index, index);
            }
            for size in [log.room_left().log_bytes(), log.bytes_since_checkpoint()] {
                assert!(size.abs_diff(index * (255 << 10)) < MIB / 2, "{size} at entry {index}");
            }
        }
        drop(log);
        assert_eq!(segment_mib(&files), [1, 2, 4, 5, 5]);
    }
}

#[test]
fn segments_that_end_nearly_empty_do_not_grow() {
    let files = SimulatedFiles::new();
    let (_, mut log) =
        open_with(&files, DiskOptions { segment_bytes: 32 * MIB, ..options() }).unwrap();
    log.append(&[first_write()]).unwrap();
    for id in 2..8 {
        log.append(&[log_start_write(id, 10 * id, 1, Vec::new())]).unwrap();
    }
    assert_eq!(segment_mib(&files), [2]);
}

/// A quota does not show in the free space.
#[test]
fn a_segment_that_cannot_be_allocated_gets_shorter_once_the_writers_have_waited() {
    let files = SimulatedFiles::new();
    let options =
        DiskOptions { segment_bytes: 8 * MIB, prepare: Prepare::InBackground, ..options() };
    let (_, mut log) = open_with(&files, options.clone()).unwrap();
    let await_segment = |name: &str| {
        while !files.paths().iter().any(|path| path.ends_with(name)) {
            std::thread::yield_now();
        }
    };
    await_segment("segment-0000000002.log");
    log.room_left().set_demand(SpaceDemand { is_overdue: true, ..SpaceDemand::default() });
    files.fail_allocation(1);
    log.append(&[first_write()]).unwrap();
    for index in 1..=24 {
        log.append(&[entries_write(index + 1, vec![entry(index, 1, vec![7; 255 << 10])])]).unwrap();
        if index == 6 {
            await_segment("segment-0000000003.log");
        }
    }
    drop(log);
    assert_eq!(segment_mib(&files), [1, 2, 2, 4]);
    assert_eq!(open_with(&files, options).unwrap().0.unwrap().last_index, 24);
}
