//! A data directory that its operator moves, deletes, copies, or gives to a shard with other
//! settings.

use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use harness::cluster::{self, assert_same_streams, numbered, wait_for_a_leader, Node};
use harness::library::{listen_to_all, start_and_lead, Shard, SHOWS_STATUS};
use harness::lines::{assert_shows, with_lines, LINES};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};
use mako_raft::ids::ProcessId;
use mako_raft::runtime::Storage;

/// A durable shard in a directory of its own, which leads and has delivered one log.
fn lead_durably(directory: &Path) -> Shard {
    let shard = Shard::new(2, &format!("{SHOWS_STATUS}, data_dir: {}", directory.display()));
    restart_durably(&shard);
    helper::submit(b"log", 0).unwrap();
    helper::wait_for_submit(0).unwrap();
    shard
}

/// From a directory with a log in it too. Returns the slots that the follower callback of partition
/// 0 sees.
fn restart_durably(shard: &Shard) -> mpsc::Receiver<u64> {
    shard.set_up();
    drop(listen_to_all(2));
    let (replayed, slots) = mpsc::channel();
    let replay = move |call: helper::LogCall<'_>| {
        replayed.send(call.slot).expect("the test listens");
        0
    };
    helper::register_log(CallbackRole::Follower, 0, Box::new(replay)).unwrap();
    start_and_lead();
    slots
}

/// It has stopped itself for its directory's sake, says so once, shows it, and takes nothing any
/// more.
fn assert_stopped_for_its_directory(shard: &Shard, what: &str) {
    let line = LINES
        .wait(
            log::Level::Error,
            "this replica stops and acknowledges nothing until it is restarted",
            1,
        )
        .remove(0);
    assert_shows(
        &line,
        &[
            "was moved or deleted while in use",
            what,
            "move it back",
            "rebuilds this replica from the others",
        ],
    );
    let reason = line.split_once("until it is restarted: ").expect("a reason").1;
    assert_eq!(shard.status().reason, Some(format!("stopped itself: {reason}")));
    assert!(helper::submit(b"late", 0).is_err());
    assert_eq!(helper::shutdown(), Ok(()));
    assert_eq!(LINES.now(log::Level::Error, "").len(), 1, "nothing else went wrong");
}

#[test]
fn a_data_directory_that_is_moved_away_stops_the_replica_and_moved_back_it_has_everything() {
    with_lines(|| {
        let place = tempfile::tempdir().unwrap();
        let (directory, elsewhere) = (place.path().join("data"), place.path().join("elsewhere"));
        let shard = lead_durably(&directory);
        std::fs::rename(&directory, &elsewhere).unwrap();
        assert_stopped_for_its_directory(&shard, "META is gone");
        assert!(!directory.exists(), "nothing is put in its place");
        std::fs::rename(&elsewhere, &directory).unwrap();
        let replayed = restart_durably(&shard);
        assert_eq!(replayed.recv_timeout(SOON), Ok(1), "what was acknowledged before");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn a_data_directory_that_is_deleted_or_replaced_stops_the_replica() {
    with_lines(|| {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().join("data");
        let shard = lead_durably(&directory);
        // A replica that has just started creates its spare segment and its lineage file meanwhile.
        while let Err(error) = std::fs::remove_dir_all(&directory) {
            assert_eq!(error.kind(), std::io::ErrorKind::DirectoryNotEmpty);
        }
        assert_stopped_for_its_directory(&shard, "META is gone");
        LINES.begin();
        // A copy in its place has everything of now and nothing of what comes: from then on it is
        // an old backup.
        let shard = lead_durably(&directory);
        // The files beside the Raft log are renamed into place meanwhile, which makes `cp` fail.
        let copy = || {
            Command::new("cp").arg("-rT").arg(&directory).arg(place.path().join("copy")).status()
        };
        assert!((0..10).any(|_| copy().unwrap().success()));
        std::fs::rename(&directory, place.path().join("original")).unwrap();
        std::fs::rename(place.path().join("copy"), &directory).unwrap();
        assert_stopped_for_its_directory(&shard, "META is");
    });
}

#[test]
fn a_shard_that_moved_to_other_ports_has_everything_when_the_operator_says_so() {
    with_lines(|| {
        let place = tempfile::tempdir().unwrap();
        let shard = Shard::new(2, &format!("data_dir: {}", place.path().display()));
        restart_durably(&shard);
        helper::submit(b"log", 0).unwrap();
        helper::wait_for_submit(0).unwrap();
        assert_eq!(helper::shutdown(), Ok(()));
        assert_shows(
            &LINES.now(log::Level::Info, "starting an empty log in ")[0],
            &[&place.path().display().to_string(), "check raft.data_dir"],
        );
        LINES.begin();
        shard.replace("s101:21001", "s101:21011");
        // It might as well be another shard: they have the same names.
        let Err(HelperError::Io(line)) = shard.try_set_up() else {
            panic!("a site has another port")
        };
        let (_, former) = line.rsplit_once("set raft.moved_from: ").expect(&line);
        shard.replace("raft: {", &format!("raft: {{moved_from: {former}, "));
        assert_eq!(restart_durably(&shard).recv_timeout(SOON), Ok(1));
        assert_eq!(
            LINES.now(log::Level::Warn, "because of raft.moved_from; remove that setting").len(),
            1
        );
        assert_eq!(helper::counters(0).map(|counters| counters.delivered_replayed).ok(), Some(1));
        assert_eq!(helper::shutdown(), Ok(()));
        // An order that was carried out has no effect any more.
        assert_eq!(restart_durably(&shard).recv_timeout(SOON), Ok(1));
        assert_eq!(
            LINES.now(log::Level::Warn, "because of raft.moved_from; remove that setting").len(),
            1
        );
        assert_eq!(helper::shutdown(), Ok(()));
        assert!(
            LINES.now(log::Level::Info, "starting an empty log in ").is_empty(),
            "it has been there since the first start"
        );
        // Another name is another shard, and it is said what may differ.
        shard.replace("s201", "s202");
        let Err(HelperError::Io(line)) = shard.try_set_up() else {
            panic!("a site has another name")
        };
        assert_shows(&line, &["group-0/META", "the names of sites or processes"]);
    });
}

#[test]
fn a_leader_whose_data_directory_is_deleted_stops_and_returns_as_a_new_member() {
    with_lines(|| {
        let mut shard = cluster::Shard::new(3, 1);
        let place = tempfile::tempdir().unwrap();
        shard.disk = Some(place.path().into());
        let mut nodes = shard.start_all();
        nodes[0].wait_gained_with(3);
        (0..100).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
        assert_same_streams(&nodes, 1, 100);
        let member = |node: &Node| node.runtime.status().unwrap()[0].1.member;
        let former = member(&nodes[0]);
        std::fs::remove_dir_all(place.path().join("0")).unwrap();
        let stopped = nodes.remove(0);
        let successor = wait_for_a_leader(&nodes);
        let reason = stopped.runtime.failure().expect("it stopped itself");
        assert!(reason.contains("durable log: ") && reason.contains("META is gone"), "{reason}");
        stopped.runtime.shutdown().unwrap();
        (100..200).for_each(|n| assert!(nodes[successor].submit(0, &numbered(0, n)) > 0));
        nodes.push(shard.start(0));
        assert_same_streams(&nodes, 1, 200);
        assert!(
            former.is_some() && member(&nodes[2]) > former,
            "what its former run acknowledged counts no more"
        );
        nodes.into_iter().for_each(|node| drop(node.runtime.shutdown()));
    });
}

#[test]
fn a_data_directory_of_another_process_is_refused_at_the_start() {
    with_lines(|| {
        let mut shard = cluster::Shard::new(2, 1);
        let place = tempfile::tempdir().unwrap();
        shard.disk = Some(place.path().into());
        let mut config = shard.config(0);
        drop(Storage::open(&config).unwrap());
        config.me = ProcessId(1);
        let refused = Storage::open(&config).err().expect("written by process 0").to_string();
        assert!(refused.contains("process"), "{refused}");
    });
}
