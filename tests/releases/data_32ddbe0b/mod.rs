//! A data directory at level 11 that release 32ddbe0b (0.6.0) has written. It must never be
//! regenerated. `tools/mako-raft/tests/released_backup.rs` restores the backup beside it.
//!
//! The settings and the transactions are those of `single` in `data_3ac14c7c/history.rs`, but with
//! `compression: lz4`, and with a host in C++ that declared format 1. The Raft log is compacted up
//! to a light checkpoint within its first segment.

use super::address::own_address;
use super::data_3ac14c7c::history::{self, End, SINGLE};
use super::data_3ac14c7c::{lineage, unpack_directory, HOST};
use super::support::TIMEOUT;

#[test]
fn a_compressed_data_directory_of_format_7_opens_with_its_whole_history_and_takes_more() {
    let root = tempfile::tempdir().unwrap();
    unpack_directory("32ddbe0b", &SINGLE, root.path(), 7);
    let builder = SINGLE.builder(root.path(), HOST).set("listen", &own_address());
    let end = End { last: 405, highest: 406, slots: [203], next_epoch: 0 };
    history::check_and_continue([SINGLE], [builder], end, |[shard]| {
        assert_eq!(lineage(shard), "177ac65a3603084d");
        let report = shard.report();
        assert!(report.replica.unwrap().level >= Some(11));
        assert!(report.last_backup_age_seconds.is_some());
        assert!(shard.check(TIMEOUT).unwrap().is_equal());
    });
}
