//! A data directory of format 4 that release ee264b32 (0.3.0) has written. `history.rs` describes
//! its contents. `tools/mako-raft/tests/released_backup.rs` restores the backup beside it.

mod history;

use std::path::Path;

use mako_raft::ids::ProcessId;

use super::address::own_address;
use super::support::unpack;

#[test]
fn a_data_directory_of_format_4_opens_with_its_whole_history_and_takes_more() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let data = tempfile::tempdir().unwrap();
    unpack(&root.join("releases/data_ee264b32/directory"), data.path());
    // The directory records the shard's address, so only the listening address can be chosen.
    let builder = history::builder("127.0.0.1:7001", data.path()).set("listen", &own_address());
    history::check_and_continue(&builder, None, |shard| {
        let table = shard.members();
        let members: Vec<_> = table.members.iter().map(|it| (it.id, it.name.as_str())).collect();
        assert_eq!(members, [(ProcessId(0), "a")]);
        assert_eq!((table.version.number, table.next_process), (3, 2));
        assert_eq!(shard.report().lineage().unwrap().id, "bc36749cb4f03045");
    });
}
