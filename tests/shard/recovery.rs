//! Backups and `force_new_cluster`. The command's tests restore such backups.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use harness::shard::Layout;
use harness::wait::eventually;
use harness::SOON;
use mako_raft::backup::{Reader, Summary};
use mako_raft::shard::MemberChange;
use mako_raft::{Error, Execution};

use super::fixture::{shut_down_all, Replica};
use super::golden::exchange;

fn verify(bytes: &[u8]) -> Summary {
    let mut reader = Reader::new(bytes).unwrap();
    while reader.next_item().unwrap().is_some() {}
    reader.summary().clone()
}

fn alone(layout: &Layout, (key, value): (&str, &str)) -> Replica {
    let builder =
        layout.alone().set(key, value).set("control_socket", layout.socket("a").to_str().unwrap());
    let replica = Replica::start(&builder, Execution::AfterCommit);
    replica.wait_until_leading();
    replica
}

#[test]
fn a_retained_backup_has_the_same_bytes_on_every_route_until_it_is_taken() {
    for key in ["data_dir", "spill_dir"] {
        let layout = Layout::new();
        let replica = alone(&layout, (key, layout.directory.path().to_str().unwrap()));
        let log = "0123456789".repeat(150_000);
        replica.write(0, &log).unwrap();
        replica.shard.snapshot(SOON).unwrap();
        replica.write(0, &log).unwrap();
        let post =
            |path: &str| exchange(&layout.socket("a"), &format!("POST /backup/{path}"), "").1;
        let number = |path: &str| u64::from_le_bytes(post(path).try_into().unwrap());
        let backup = format!("retained/{}", number("prepare"));
        let length = eventually(|| Some(number(&backup)).filter(|&it| it > 0).ok_or("unprepared"));
        let get = |request: &str| post(&format!("{backup}/{request}"));
        let all = get("all");
        assert_eq!(all.len() as u64, length);
        assert!(verify(&all).entry_bytes() > 1 << 20);
        assert!(get("all") == all && get("take") == all);
        assert!(post(&backup).is_empty());
    }
}

#[test]
fn a_backup_has_the_snapshot_and_the_later_logs_on_disk_and_in_memory() {
    for key in ["data_dir", "spill_dir"] {
        let layout = Layout::new();
        let replica = alone(&layout, (key, layout.directory.path().to_str().unwrap()));
        replica.write(0, "saved").unwrap();
        let snapshot = replica.shard.snapshot(SOON).unwrap();
        replica.write(0, "later").unwrap();

        let (path, mut streamed) = (layout.path("backup"), Vec::new());
        let to_file = replica.shard.backup(&path, SOON).unwrap();
        let to_stream = replica.shard.backup_to(&mut streamed, SOON).unwrap();
        for (last, bytes) in [(to_file, fs::read(&path).unwrap()), (to_stream, streamed)] {
            let (summary, text) = (verify(&bytes), String::from_utf8_lossy(&bytes));
            assert_eq!((summary.holdings.snapshot_index().0, summary.last.0), (snapshot, last));
            assert!(text.contains("saved") && text.contains("later"), "{key}");
        }
        assert_matches!(replica.shard.backup(&path, SOON), Err(Error::Io(_)));
        assert_matches!(replica.shard.backup_to(&mut [0; 40][..], SOON), Err(Error::Io(_)));
        replica.shard.shutdown().unwrap();
        assert_eq!(replica.shard.backup_to(Vec::new(), SOON), Err(Error::ShutDown));
    }
}

#[test]
fn a_replica_in_memory_takes_a_snapshot_if_it_cannot_set_its_entries_aside() {
    let layout = Layout::new();
    let (replica, mut bytes) = (alone(&layout, ("spill_bytes", "0")), Vec::new());
    replica.write(0, "log").unwrap();
    replica.shard.backup_to(&mut bytes, SOON).unwrap();
    assert_eq!(verify(&bytes).holdings.snapshot.unwrap().bytes(), 3);
}

#[test]
fn a_backup_that_no_leader_confirms_is_kept_but_is_an_error() {
    let layout = Layout::new();
    let [a, b, c] = Replica::start_all(&layout, Execution::AfterCommit);
    a.write(0, "log").unwrap();
    c.read(0);
    shut_down_all([&a, &b]);
    let path = layout.path("backup");
    let result = c.shard.backup(&path, SOON);
    assert_matches!(&result, Err(Error::Unavailable(why)) if why.contains("cannot confirm"));
    assert!(verify(&fs::read(path).unwrap()).last.0 > 0);
    assert_eq!(c.shard.report().last_backup_age_seconds, None);
}

#[test]
fn a_removed_replica_is_not_backed_up() {
    let layout = Layout::new();
    let replicas = Replica::start_all(&layout, Execution::AfterCommit);
    eventually(|| replicas[0].shard.change_members(MemberChange::Remove("c".into()), SOON));
    let (removed, path) = (&replicas[2].shard, layout.path("backup"));
    eventually(|| (removed.status().unwrap().role == "removed").then_some(()).ok_or("a member"));
    let result = removed.backup(&path, SOON);
    assert_matches!(&result, Err(Error::Refused(why)) if why.starts_with("c was removed"));
    assert!(!path.exists());
    shut_down_all(&replicas);
}

#[test]
fn a_survivor_leads_when_force_new_cluster_returns_and_rebuilds_the_others() {
    let layout = Layout::new();
    let replicas = Replica::start_all(&layout, Execution::AfterCommit);
    replicas[0].write(0, "before").unwrap();
    assert_eq!(replicas[2].read(0), ["before"]);
    assert_matches!(replicas[2].shard.force_new_cluster(SOON), Err(Error::Refused(_)));
    shut_down_all(&replicas);

    let builder = layout.builder("c").election_timeout(Duration::from_secs(1));
    let survivor = Replica::start(&builder, Execution::AfterCommit);
    eventually(|| survivor.shard.force_new_cluster(SOON));
    survivor.write(0, "after").unwrap();
    fs::remove_dir_all(layout.path("b")).unwrap();
    let rebuilt = Replica::start(&layout.builder("b"), Execution::AfterCommit);
    assert_eq!(rebuilt.read(0), ["before", "after"]);
    shut_down_all(&[survivor, rebuilt]);
}

#[test]
fn a_spill_directory_that_was_removed_is_created_again() {
    let layout = Layout::new();
    let spill = layout.path("spill");
    fs::create_dir(&spill).unwrap();
    let replica = alone(&layout, ("spill_dir", spill.to_str().unwrap()));
    replica.write(0, "log").unwrap();
    fs::remove_dir(&spill).unwrap();
    replica.shard.snapshot(SOON).unwrap();
    assert!(spill.is_dir());
}

#[test]
fn a_replica_whose_committed_entries_contradict_the_leader_says_so() {
    let layout = Layout::new();
    let builder = |name| layout.builder(name).election_timeout(Duration::from_secs(1));
    let start = |name| Replica::start(&builder(name), Execution::AfterCommit);
    let data = |name| layout.path(name);
    let first = Replica::start_all(&layout, Execution::AfterCommit);
    shut_down_all(&first);
    assert!(std::process::Command::new("cp")
        .arg("-a")
        .args([data("b"), data("old")])
        .status()
        .unwrap()
        .success());
    let holders = ["a", "b"].map(start);
    for _ in 0..10 {
        eventually(|| holders[0].write(0, "acknowledged"));
    }
    shut_down_all(&holders);
    fs::remove_dir_all(data("b")).unwrap();
    fs::rename(data("old"), data("b")).unwrap();
    let stale = ["b", "c"].map(start);
    // A later term keeps the replica that has the logs from winning an election.
    for name in ["b", "c", "b", "c"] {
        eventually(|| stale[0].shard.transfer_leadership(name, SOON));
    }
    let witness = start("a");
    let conflict = || witness.shard.report().snapshot.and_then(|it| it.conflict_index);
    eventually(|| conflict().ok_or("no conflict"));
    assert_eq!(witness.shard.report().database_state, mako_raft::shard::DatabaseState::Diverged);
    shut_down_all(stale.iter().chain([&witness]));
}
