//! Saving beside delivery: captured points and live scans.

mod host;

use std::assert_matches;
use std::time::Duration;

use harness::shard::{wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::backup::{Reader, Summary};
use mako_raft::config::Builder;
use mako_raft::{Error, Execution, SaveMode};
use serde_json::Value;

use super::fixture::{shut_down_all, Running};
use host::Words;

const PAUSES: Execution = Execution::BeforeSubmitWithPause;

type Replica = Running<Words>;

impl Replica {
    fn start(builder: Builder, mode: SaveMode, execution: Execution) -> Self {
        let host = Words { mode, execution, ..Words::default() };
        Self::new(&builder, host)
    }

    /// Returns an index at or after that of the log.
    fn write(&self, word: &str) -> u64 {
        self.shard.submit(0, word.as_bytes()).unwrap().wait_timeout(SOON).unwrap();
        self.shard.status().unwrap().commit_index
    }

    fn read(&self) -> Vec<String> {
        self.catch_up();
        self.host.words.lock().clone()
    }

    fn request_snapshot(&self) {
        assert_matches!(self.shard.snapshot(Duration::ZERO), Err(Error::Unfinished(_)));
    }

    fn wait_for_status(&self, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(|| {
            let status: Value = serde_json::from_str(&self.shard.status_json()).unwrap();
            holds(&status).then(|| status.clone()).ok_or(status)
        })
    }

    /// A backup with the requested snapshot.
    fn backup(&self) -> Summary {
        self.wait_for_status(|it| it["snapshot"]["request"]["state"] == "done");
        let mut bytes = Vec::new();
        self.shard.backup_to(&mut bytes, SOON).unwrap();
        summary(&bytes)
    }
}

fn summary(backup: &[u8]) -> Summary {
    let mut reader = Reader::new(backup).unwrap();
    while reader.next_item().unwrap().is_some() {}
    reader.summary().clone()
}

/// `a` leads, and all have the word "before".
fn start(builder: impl Fn(&str) -> Builder, mode: SaveMode) -> [Replica; 3] {
    let replicas = NAMES.map(|name| Replica::start(builder(name), mode, PAUSES));
    replicas[0].host.wait_for("leader");
    wait_for_voters(&replicas[0].shard, &NAMES);
    replicas[0].wait_for_status(|it| it["snapshot"]["sources"] == 3);
    replicas[0].write("before");
    replicas
}

/// The position of the follower that the leader has chosen.
fn saver(replicas: &[Replica; 3]) -> usize {
    eventually(|| (1..3).find(|&at| replicas[at].host.has("save")).ok_or("no follower saves"))
}

#[test]
fn a_follower_delivers_while_it_saves_and_another_replica_loads_the_result() {
    for mode in [SaveMode::Captured, SaveMode::LiveScan] {
        let layout = Layout::new();
        let replicas = start(|name| layout.builder(name), mode);
        replicas[0].request_snapshot();
        let at = saver(&replicas);
        let during = replicas[0].write("during");
        assert_eq!(replicas[at].read(), ["before", "during"]);
        replicas[0].wait_for_status(|it| it["assessment"]["failure_tolerance"] == 1);
        replicas[at].host.finish_saves();
        let holdings = replicas[0].backup().holdings;
        assert!(holdings.snapshot_index().0 < during);
        assert_eq!(holdings.complete_at().0, if mode == SaveMode::LiveScan { during } else { 0 });

        // A refused log makes the other follower reload.
        let other = &replicas[3 - at];
        assert!(other.shard.submit(0, b"refused").is_err());
        other.host.wait_for("load");
        assert_eq!(other.read(), ["before", "during"]);
        shut_down_all(&replicas);
    }
}

#[test]
fn a_new_leader_is_announced_only_after_its_cancelled_scan_has_returned() {
    let layout = Layout::new();
    let replicas = start(|name| layout.in_memory(name), SaveMode::LiveScan);
    replicas[0].request_snapshot();
    let at = saver(&replicas);
    let (scanner, exit) = (&replicas[at], replicas[at].host.exit.lock());
    replicas[0].write("during");
    std::thread::scope(|scope| {
        scope.spawn(|| replicas[0].shard.transfer_leadership(NAMES[at], SOON).unwrap());
        scanner.host.wait_for("cancelled");
        scanner.wait_for_status(|it| it["stalls"].to_string().contains("while it is saving"));
        drop(exit);
    });
    scanner.host.wait_for("leader");
    assert_eq!(*scanner.host.events.lock(), ["save", "cancelled", "returned", "leader"]);
    assert_eq!(scanner.read(), ["before", "during"]);
    assert_eq!(scanner.wait_for_status(|_| true)["snapshot"]["counters"]["saves"], 0);
    shut_down_all(&replicas);
}

#[test]
fn a_captured_point_is_still_written_while_its_host_leads() {
    let layout = Layout::new();
    let replicas = start(|name| layout.in_memory(name), SaveMode::Captured);
    replicas[0].request_snapshot();
    let at = saver(&replicas);
    replicas[0].shard.transfer_leadership(NAMES[at], SOON).unwrap();
    replicas[at].host.wait_for("leader");
    replicas[at].write("later");
    replicas[at].host.finish_saves();
    assert_eq!(replicas[0].backup().holdings.snapshot.unwrap().bytes(), "before".len() as u64);
    assert_eq!(*replicas[at].host.events.lock(), ["save", "leader", "returned"]);
    shut_down_all(&replicas);
}

#[test]
fn a_load_waits_for_the_cancelled_scan() {
    let layout = Layout::new();
    let replicas = start(|name| layout.in_memory(name), SaveMode::LiveScan);
    replicas[0].request_snapshot();
    let at = saver(&replicas);
    let (scanner, exit) = (&replicas[at], replicas[at].host.exit.lock());
    replicas[3 - at].host.finish_saves();
    assert!(scanner.shard.submit(0, b"refused").is_err());
    let status = scanner.wait_for_status(|it| it["snapshot"]["counters"]["fetches"] == 1);
    assert_eq!(status["database_state"], "diverged");
    drop(exit);
    scanner.host.wait_for("load");
    assert_eq!(*scanner.host.events.lock(), ["save", "cancelled", "returned", "load"]);
    shut_down_all(&replicas);
}

#[test]
fn a_leader_stays_paused_until_its_scan_has_ended_even_in_a_shutdown() {
    let layout = Layout::new();
    let builder = layout.alone();
    let leader = Replica::start(builder, SaveMode::LiveScan, PAUSES);
    leader.host.wait_for("leader");
    leader.write("before");
    leader.request_snapshot();
    leader.host.wait_for("save");
    let exit = leader.host.exit.lock();
    std::thread::scope(|scope| {
        scope.spawn(|| leader.shard.shutdown().unwrap());
        assert_eq!(leader.shard.wait_until(SOON, |_| false).unwrap_err(), Error::ShutDown);
        drop(exit);
    });
    let events = ["leader", "pause", "save", "cancelled", "returned", "resume"];
    assert_eq!(*leader.host.events.lock(), events);
}

#[test]
fn the_level_is_raised_before_the_first_tick() {
    let builder = Layout::new().alone();
    let builder =
        builder.set("tick_ms", "100").set("heartbeat_ms", "100").set("election_ms", "1000");
    let leader = Replica::start(builder, SaveMode::LiveScan, PAUSES);
    leader.shard.wait_until(SOON, |state| state.is_leader).unwrap();
    assert_eq!(leader.write("first"), 3, "it follows the term's empty entry and the level");
}

#[test]
fn a_replica_in_memory_keeps_the_entries_of_a_peers_scan_for_its_backup() {
    let layout = Layout::new();
    let builder = |name: &str| layout.in_memory(name).set("log_memory_bytes", "8MiB");
    let replicas = start(builder, SaveMode::LiveScan);
    let (leader, word, mut bytes) = (&replicas[0], "x".repeat(256 << 10), Vec::new());
    let overflow_memory = || (0..48).map(|_| leader.write(&word)).max().unwrap();
    overflow_memory();
    // The shard has begun a save by itself, to show that it can. The log must move past it.
    let first = &replicas[saver(&replicas)];
    first.host.finish_saves();
    let status = first.wait_for_status(|it| it["snapshot"]["stored"].is_object());
    let index = status["snapshot"]["stored"]["index"].as_u64().unwrap();
    eventually(|| {
        leader.write(&word);
        let oldest = leader.shard.report().replica.unwrap().first_in_memory;
        (oldest > index + 1).then_some(()).ok_or(oldest)
    });
    first.host.hold_saves();
    let during = std::thread::scope(|scope| {
        scope.spawn(|| leader.shard.backup_to(&mut bytes, SOON).unwrap());
        let scanner = &replicas[saver(&replicas)];
        let during = overflow_memory();
        scanner.read();
        scanner.host.finish_saves();
        during
    });
    let summary = summary(&bytes);
    assert_eq!((summary.holdings.complete_at().0, summary.last.0), (during, during));
    shut_down_all(&replicas);
}
