//! The targets by which `RUST_LOG` selects messages.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Mutex;

use harness::library::{with_library, Shard};
use mako_raft::helper;

struct Targets(Mutex<Vec<String>>);

impl log::Log for Targets {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        self.0.lock().unwrap().push(record.target().to_owned());
    }

    fn flush(&self) {}
}

#[test]
fn messages_of_internal_crates_have_their_released_targets() {
    static TARGETS: Targets = Targets(Mutex::new(Vec::new()));
    with_library(|| {
        log::set_logger(&TARGETS).unwrap();
        log::set_max_level(log::LevelFilter::Info);
        let data = tempfile::tempdir().unwrap();
        let shard = Shard::new(1, &format!("data_dir: {}", data.path().display()));
        let run = || {
            shard.lead();
            helper::shutdown().unwrap();
        };
        run();
        let own = data.path();
        fs::set_permissions(own.join("group-0"), fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(own.join("HISTORY"), "damaged").unwrap();
        run();

        let targets = TARGETS.0.lock().unwrap();
        for target in ["mako_raft::storage::disk::directory", "mako_raft::config::members::saved"] {
            assert!(targets.iter().any(|it| it == target), "no {target} in {targets:?}");
        }
        assert!(targets.iter().all(|it| it.starts_with("mako_raft::")), "{targets:?}");
    });
}
