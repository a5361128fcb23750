//! The data directories of a cluster at level 10 that release 9b1a0a26 (0.5.0) has written. They must
//! never be regenerated. `tools/mako-raft/tests/released_backup.rs` restores `backup`, which has a
//! manifest.
//!
//! The settings and the transactions are those of the cluster in `data_3ac14c7c/history.rs`, with
//! these differences:
//!
//! - Each shard ran in its own process, whose host declared format 1 and accepted channels.
//! - Both processes were killed and restarted after transaction 25. From then on, the files of
//!   `shard0` had a wrong port for `shard1`, so it stored the right one in `members.cluster`.

use std::fs;
use std::path::Path;

use mako_raft::config::Builder;
use tempfile::TempDir;

use super::address::own_address;
use super::data_3ac14c7c::history::{self, End, Recorded, CLUSTER};
use super::data_3ac14c7c::{lineage, unpack_directory, HOST};
use super::support::reserve_host;

fn unpack_cluster() -> (TempDir, [Builder; 2]) {
    let root = tempfile::tempdir().unwrap();
    for shard in &CLUSTER {
        unpack_directory("9b1a0a26", shard, root.path(), 6);
    }
    let builders = history::cluster_builders(root.path(), HOST);
    (root, builders)
}

fn check_and_continue(builders: [Builder; 2]) {
    let _turn = reserve_host(HOST);
    let end = End { last: 405, highest: 406, slots: [203, 10], next_epoch: 5 };
    history::check_and_continue(CLUSTER, builders, end, |shards| {
        assert_eq!(shards.each_ref().map(lineage), ["c83a05dd8e8e6449", "e216ea6782f5bbab"]);
        for shard in shards {
            let report = shard.report();
            assert_eq!(report.replica.unwrap().level, Some(11));
            assert!(report.last_backup_age_seconds.is_some());
        }
    });
}

/// The ordinal in each record header of a segment, including those from an earlier use of the file.
fn record_ordinals(segment: &Path) -> Vec<u64> {
    let bytes = fs::read(segment).unwrap();
    let headers = bytes.windows(32).step_by(8).filter(|header| header.starts_with(b"MKRL"));
    headers.map(|header| u64::from_le_bytes(*header.last_chunk().unwrap())).collect()
}

/// The committed terms in the `HISTORY` file.
fn terms(directory: &Path) -> Vec<String> {
    let text = fs::read_to_string(directory.join("HISTORY")).unwrap();
    text.lines().filter(|line| line.starts_with("term ")).map(String::from).collect()
}

#[test]
fn a_cluster_at_level_10_with_reused_segments_opens_with_its_whole_history_and_takes_more() {
    let (root, builders) = unpack_cluster();
    let directory = root.path().join("shard0");
    // The Raft log ends in a reused segment, where much older records follow it.
    let ordinals = record_ordinals(&directory.join("group-0/segment-0000000007.log"));
    assert_eq!((ordinals.first(), ordinals.last()), (Some(&1446), Some(&486)));
    assert!(!record_ordinals(&directory.join("group-0/spare-0000000003.log")).is_empty());
    let recorded = terms(&directory);
    assert_eq!(recorded, ["term 1 first 1 leader 26656fb7", "term 2 first 110 leader 90b3985b"]);

    check_and_continue(builders);

    // The first entries of those terms are compacted, so only the file has preserved them.
    let extended = terms(&directory);
    assert!(extended.len() > recorded.len() && extended.starts_with(&recorded), "{extended:?}");
}

#[test]
fn shards_with_stale_files_find_each_other_at_the_stored_address() {
    let (root, [zero, one]) = unpack_cluster();
    let with_stale_file = |builder: Builder, other: &Recorded| {
        let files = root.path().join(format!("stale-{}", other.name));
        fs::create_dir(&files).unwrap();
        // Only the files are needed.
        let _ = history::cluster_builders(&files, HOST);
        other.write_file(&files, &own_address());
        builder.set("cluster", files.join("cluster.yml").to_str().unwrap())
    };
    check_and_continue([with_stale_file(zero, &CLUSTER[1]), with_stale_file(one, &CLUSTER[0])]);
}
