//! The level that a recovered log has committed.

use raft::eraftpb::HardState;

use super::model::{entries_write, entry, first_write, log_start_write, open};
use crate::ids::{Level, ProcessId, RunId};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::types::control::Control;
use crate::types::durable::Write;
use crate::types::payload::{encode_control, Origin};

#[test]
fn only_the_log_start_and_committed_entries_count() {
    let files = SimulatedFiles::new();
    let level_after = |write: Write| {
        let (_, mut log) = open(&files).unwrap();
        log.append(&[write]).unwrap();
        log.close().unwrap();
        open(&files).unwrap().1.recovered_level().0
    };
    let raise = |index, term, level| {
        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        let data = encode_control(origin, &Control::encode_level(Level(level)));
        entries_write(1, vec![entry(index, term, data.to_vec())])
    };
    let commit = |commit| Write {
        hard_state: Some(HardState { term: 2, commit, ..HardState::default() }),
        ..Write::default()
    };
    assert_eq!(level_after(first_write()), 0);
    assert_eq!(level_after(log_start_write(1, 10, 1, Vec::new())), 1);
    assert_eq!(level_after(raise(11, 1, 5)), 1);
    assert_eq!(level_after(raise(12, 1, 11)), 1);
    assert_eq!(level_after(commit(11)), 5);
    // A later leader replaces the entry that raised the level to 11.
    assert_eq!(level_after(raise(12, 2, 10)), 5);
    assert_eq!(level_after(commit(12)), 10);
}
