//! Hosts that behave as daemons do: they give up their privileges, or have a limit for the length
//! of files.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use harness::child::in_a_process;
use harness::cluster::{Node, Shard};
use harness::lines::LINES;
use harness::SOON;
use mako_raft::ids::GroupId;
use mako_raft::runtime::Storage;
use mako_raft::storage::disk::{group_directory, FileSystem, RealFiles};
use rustix::process::{setrlimit, Resource, Rlimit};

const SEGMENT_BYTES: u64 = 256 << 10;
const LOG_BYTES: usize = 32 << 10;
/// Some segments.
const LOGS: usize = 40;
/// Of user and group "nobody", who have no rights anywhere.
const NOBODY: u32 = 65_534;

fn shard(data: &Path) -> Shard {
    Shard { disk: Some(data.into()), ..Shard::new(1, 1) }
}

/// A shard of one process with short segments.
fn start(data: &Path) -> Node {
    Node::start_on(RealFiles, SEGMENT_BYTES, shard(data).config(0))
}

fn submit_much(replica: &Node) {
    for _ in 0..LOGS {
        replica.submit(0, &[7; LOG_BYTES]);
    }
}

#[test]
fn a_host_that_has_lost_its_right_to_the_data_directory_is_told_at_once() {
    in_a_process(|data| {
        LINES.begin();
        let replica = start(data);
        replica.wait_gained();
        let user = give_up_rights(&group_directory(&data.join("0"), GroupId(0)));
        let line = LINES.wait(log::Level::Error, "durable log: create files in", 1).remove(0);
        let parts = [
            &format!("runs as user {user}"),
            &format!("chown -R {user}"),
            "before `setup`",
            "this replica stops",
        ];
        assert!(parts.iter().all(|part| line.contains(part)), "{line}");
        assert_eq!(replica.runtime.failure(), None, "it goes on as long as it can");
    });
}

/// Root becomes somebody else; who is not root has a directory that it may not write to.
fn give_up_rights(directory: &Path) -> u32 {
    let user = rustix::process::geteuid();
    if !user.is_root() {
        std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o500)).unwrap();
        return user.as_raw();
    }
    become_nobody();
    NOBODY
}

/// Of all threads, as a C program does it.
fn become_nobody() {
    // SAFETY: takes numbers only.
    assert_eq!(unsafe { libc::setresuid(NOBODY, NOBODY, NOBODY) }, 0);
}

/// `scripts/test.sh` runs this test if it is started by root.
#[test]
#[ignore = "needs root"]
fn a_data_directory_of_the_later_user_serves_before_and_after_root_becomes_that_user() {
    assert!(rustix::process::geteuid().is_root(), "only root can change its user");
    in_a_process(|data| {
        std::fs::create_dir(data).unwrap();
        std::os::unix::fs::chown(data, Some(NOBODY), Some(NOBODY)).unwrap();
        let replica = start(data);
        replica.wait_gained();
        become_nobody();
        submit_much(&replica);
        replica.witness.wait_delivered(0, LOGS);
        assert_eq!(replica.runtime.failure(), None, "after changes of segments");
        replica.kill();
    });
}

#[test]
fn a_limit_for_the_length_of_files_is_an_error_and_not_the_hosts_end() {
    in_a_process(|data| {
        let limit = |bytes| {
            let limit = Rlimit { current: Some(bytes), maximum: None };
            setrlimit(Resource::Fsize, limit).unwrap();
        };
        let files = Arc::new(RealFiles) as Arc<dyn FileSystem>;
        limit(SEGMENT_BYTES - 1);
        let refused = Storage::open_on(&shard(data).config(0), SEGMENT_BYTES, &files)
            .err()
            .unwrap()
            .to_string();
        let parts = [
            &format!("limit is {} bytes (ulimit -f)", SEGMENT_BYTES - 1),
            "unlimited",
            "LimitFSIZE",
        ];
        assert!(parts.iter().all(|part| refused.contains(part)), "{refused}");
        assert!(!data.exists(), "nothing was written");

        limit(SEGMENT_BYTES);
        let replica = start(data);
        replica.wait_gained();
        // Alone it is longer than a segment.
        let port = replica.port(0);
        let ticket = port.submit(&vec![7; SEGMENT_BYTES as usize]).unwrap();
        port.wait_settled(ticket, Instant::now() + SOON);
        let failure = replica.runtime.failure().expect("it could not be written");
        assert!(failure.contains("ulimit -f"), "{failure}");
    });
}
