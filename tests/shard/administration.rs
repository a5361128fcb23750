//! Leadership transfers, snapshots and membership changes through the handle.

use std::assert_matches;
use std::sync::atomic::Ordering;

use harness::shard::{shut_down, wait_for_voters, Layout};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::members::parse_address;
use mako_raft::shard::{DatabaseState, MemberChange};
use mako_raft::{Error, Execution};

use super::fixture::{shut_down_all, Replica};

#[test]
fn a_host_that_executes_first_is_paused_for_a_transfer_and_stays_clean() {
    let layout = Layout::new();
    let replicas = Replica::start_all(&layout, Execution::BeforeSubmitWithPause);
    let execute = |replica: &Replica, log: &str| {
        replica.host.lists[0].lock().push(log.to_owned());
        replica.write(0, log).unwrap();
    };
    execute(&replicas[0], "one");
    assert_matches!(replicas[0].shard.transfer_leadership("z", SOON), Err(Error::Invalid(_)));
    replicas[1].shard.transfer_leadership("b", SOON).unwrap();
    execute(&replicas[1], "two");
    replicas.iter().for_each(|replica| assert_eq!(replica.read(0), ["one", "two"]));
    eventually(|| {
        let events = replicas[0].host.events.lock().clone();
        (events == ["leader", "pause", "follower", "resume"]).then_some(()).ok_or(events)
    });
    assert_eq!(replicas[0].shard.status().unwrap().database, DatabaseState::Clean);
    assert_eq!(replicas[0].host.loads.load(Ordering::SeqCst), 0);
    shut_down_all(&replicas);
}

#[test]
fn a_restarted_replica_loads_its_snapshot_and_applies_the_rest() {
    let layout = Layout::new();
    let [a, b, mut c] = Replica::start_all(&layout, Execution::AfterCommit);
    let mut written = Vec::new();
    // Until its log has been compacted, a replica replays the log instead.
    while c.host.loads.load(Ordering::SeqCst) == 0 {
        assert!(written.len() < 40, "the log is not compacted");
        written.extend(["x".repeat(1 << 20), "rest".to_owned()]);
        a.write(0, &written[0]).unwrap();
        c.read(0);
        let applied = c.shard.status().unwrap().applied_index;
        assert!(c.shard.snapshot(SOON).unwrap() >= applied);
        drop(c);
        a.write(0, "rest").unwrap();
        c = Replica::start(&layout.builder("c"), Execution::AfterCommit);
        // The first barrier waits for the load.
        c.shard.read_barrier(SOON).wait().unwrap();
        assert!(*c.host.lists[0].lock() == written);
    }
    shut_down([&a.shard, &b.shard, &c.shard]);
}

#[test]
fn a_member_is_added_and_the_leader_removed() {
    let layout = Layout::new();
    let [a, b, c] = Replica::start_all(&layout, Execution::AfterCommit);
    a.write(0, "before").unwrap();
    let address = parse_address(&layout.address(3)).unwrap();
    b.shard.change_members(MemberChange::Add("d".into(), address), SOON).unwrap();
    let d =
        Replica::start(&layout.builder("d").members(&b.shard.members()), Execution::AfterCommit);
    wait_for_voters(&a.shard, &["a", "b", "c", "d"]);
    assert_eq!(d.read(0), ["before"]);

    c.shard.change_members(MemberChange::Remove("a".into()), SOON).unwrap();
    wait_for_voters(&d.shard, &["b", "c", "d"]);
    let leader =
        eventually(|| [&b, &c, &d].into_iter().find(|it| it.shard.is_leader()).ok_or("no leader"));
    assert_eq!(leader.write(0, "after").unwrap().slot, 2);
    assert_eq!(d.read(0), ["before", "after"]);
    shut_down([&a.shard, &b.shard, &c.shard, &d.shard]);
}
