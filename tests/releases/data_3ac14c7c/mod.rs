//! Data directories of formats 5 and 6 that release 3ac14c7c (0.4.0) has written. `history.rs`
//! describes their contents. `tools/mako-raft/tests/released_backup.rs` restores the backups beside
//! them.

pub mod history;

use std::assert_matches;
use std::path::Path;

use mako_raft::{Error, Shard};

use self::history::{End, Recorded, CLUSTER, SINGLE};
use super::address::own_address;
use super::support::{reserve_host, unpack, TIMEOUT};

/// The address in the directories. `own_address` never returns it.
pub const HOST: &str = "127.254.0.4";

pub fn unpack_directory(release: &str, shard: &Recorded, root: &Path, format: u32) {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("releases/data_{release}"));
    let directory = root.join(shard.name);
    std::fs::create_dir(&directory).unwrap();
    unpack(&recorded.join(shard.name), &directory);
    let meta = std::fs::read_to_string(directory.join("group-0/META")).unwrap();
    assert!(meta.contains(&format!("\nformat {format}\n")), "{meta}");
}

pub fn lineage(shard: &Shard) -> String {
    shard.report().lineage().unwrap().id.clone()
}

#[test]
fn a_data_directory_of_format_5_opens_with_its_whole_history_and_takes_more() {
    let root = tempfile::tempdir().unwrap();
    unpack_directory("3ac14c7c", &SINGLE, root.path(), 5);
    // The directory records the shard's address, so only the listening address can be chosen.
    let builder = SINGLE.builder(root.path(), HOST).set("listen", &own_address());
    let end = End { last: 405, highest: 406, slots: [203], next_epoch: 0 };
    history::check_and_continue([SINGLE], [builder], end, |[shard]| {
        assert_eq!(lineage(shard), "f980172e8864fccd");
        assert!(shard.report().last_backup_age_seconds.is_some());
        assert!(shard.check(TIMEOUT).unwrap().is_equal());
    });
}

#[test]
fn a_compressed_cluster_of_format_6_opens_with_its_whole_history_and_takes_more() {
    let (_turn, root) = (reserve_host(HOST), tempfile::tempdir().unwrap());
    for shard in &CLUSTER {
        unpack_directory("3ac14c7c", shard, root.path(), 6);
    }
    let builders = history::cluster_builders(root.path(), HOST);
    let end = End { last: 405, highest: 406, slots: [203, 10], next_epoch: 4 };
    history::check_and_continue(CLUSTER, builders, end, |shards| {
        assert_eq!(shards.each_ref().map(lineage), ["729380b248b71a2d", "3dbf08175ab7e112"]);
        let alone = shards[0].backup_to(Vec::new(), TIMEOUT);
        assert_matches!(alone, Err(Error::Refused(why)) if why.contains("the cluster file"));
    });
}
