//! The data directories that `README.md` describes. `tools/mako-raft/tests/released_backup.rs`
//! restores the backup and the archive beside them.

mod history;

use std::fs;
use std::path::Path;

use mako_raft::Shard;
use tempfile::TempDir;

use super::address::own_address;
use super::support::{reserve_host, unpack, TIMEOUT};

/// The address in the directories. `own_address` never returns it.
const HOST: &str = "127.254.0.7";

fn unpack_directories(folder: &str, format: u32) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    unpack(&Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(folder), root.path());
    let meta = fs::read_to_string(root.path().join("a/group-0/META")).unwrap();
    assert!(meta.contains(&format!("\nformat {format}\n")), "{meta}");
    root
}

fn check_single(root: &TempDir, last: u64, missing: &[u64], inspect: impl Fn(&Shard)) {
    // The directory records the shard's address, so only the listening address can be chosen.
    let builder = history::builder("a", &["a"], HOST, root.path()).set("listen", &own_address());
    history::check_and_continue(&[builder], last, missing, |shards| inspect(&shards[0]));
}

fn check_three(root: &TempDir, inspect: impl Fn(&[Shard])) {
    let (_turn, voters) = (reserve_host(HOST), ["a", "b", "c"]);
    let builders = voters.map(|me| history::builder(me, &voters, HOST, root.path()));
    history::check_and_continue(&builders, 104, &[], inspect);
}

fn level(shard: &Shard) -> u16 {
    shard.report().replica.unwrap().level.unwrap()
}

fn generation(shard: &Shard) -> u32 {
    shard.report().lineage().unwrap().generation
}

#[test]
fn a_directory_at_level_0_opens_whole_and_takes_more() {
    let root = unpack_directories("data_ccefb104/level_0", 1);
    check_single(&root, 104, &[], |shard| assert_eq!(generation(shard), 1));
}

#[test]
fn a_directory_of_format_2_opens_whole_and_takes_more() {
    let root = unpack_directories("data_ccefb104/format_2", 2);
    check_single(&root, 108, &[], |shard| assert_eq!(generation(shard), 2));
}

#[test]
fn a_compacted_directory_of_format_3_opens_whole_and_takes_more() {
    let root = unpack_directories("data_ccefb104/format_3", 3);
    check_single(&root, 104, &[], |shard| assert_eq!(generation(shard), 1));
}

#[test]
fn a_compacted_directory_at_level_10_opens_whole_and_takes_more() {
    let root = unpack_directories("data_ccefb104/level_10", 6);
    // This host declares no format, so the level comes from the directory.
    check_single(&root, 104, &[], |shard| assert!(level(shard) >= 10));
}

#[test]
fn a_torn_checkpoint_loses_none_of_the_entries_that_it_repeats() {
    let root = unpack_directories("data_ccefb104/torn_checkpoint", 6);
    check_single(&root, 85, &[], |shard| assert!(level(shard) >= 10));
}

#[test]
fn an_adoption_without_a_snapshot_id_still_supersedes_the_earlier_entries() {
    let root = unpack_directories("data_d6cc33e/adopted", 1);
    check_single(&root, 104, &[7], |shard| assert!(level(shard) >= 4));
}

#[test]
fn a_finding_after_a_restore_without_a_level_entry_outvotes_only_its_replica() {
    let root = unpack_directories("data_ccefb104/restored", 6);
    check_three(&root, |shards| {
        assert!(shards.iter().all(|shard| level(shard) >= 9 && generation(shard) == 2));
        let comparison = shards[0].check(TIMEOUT).unwrap();
        assert!(comparison.is_equal() && !comparison.in_doubt, "{comparison:?}");
    });
}

#[test]
fn a_finding_at_level_7_keeps_the_outvoted_snapshot_out_of_use() {
    let root = unpack_directories("data_ee264b32/outvoted", 4);
    check_three(&root, |shards| {
        assert!(shards.iter().all(|shard| level(shard) >= 7));
        let comparison = shards[0].check(TIMEOUT).unwrap();
        assert!(comparison.is_equal(), "{comparison:?}");
    });
}
