//! The space that a data directory takes.

use harness::library::Shard;

#[test]
fn an_empty_shard_takes_a_few_megabytes() {
    super::alone(|data| {
        let shard = Shard::new(1, &format!("data_dir: {}", data.display()));
        shard.set_up();
        mako_raft::helper::setup2(0, 0).unwrap();
        mako_raft::helper::shutdown().unwrap();
        let files = std::fs::read_dir(data.join("group-0")).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes < 7 << 20, "{bytes} bytes");
    });
}
