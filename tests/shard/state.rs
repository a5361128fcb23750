//! Waits for changes of the leader and of the quorum.

use std::assert_matches;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use harness::shard::Layout;
use harness::SOON;
use mako_raft::shard::{DatabaseState, Role};
use mako_raft::{Error, Execution};

use super::fixture::{shut_down_all, Replica};
use super::outcomes::start;
use super::submission::block_on;

#[test]
fn a_leader_that_is_cut_off_reports_the_loss_of_its_quorum_and_then_its_successor() {
    for keeps_links in [false, true] {
        let (network, replicas) = start();
        let [a, b, _] = replicas.each_ref().map(|replica| &replica.shard);
        let cut = |who| if keeps_links { network.deafen(who) } else { network.isolate(who) };
        let leading = a.wait_until(SOON, |state| state.is_leader && state.has_quorum).unwrap();
        assert_eq!((leading.role, leading.leader.as_deref()), (Role::Leader, Some("a")));
        let change = a.state_changed(leading.version);

        cut(Some(0));
        assert!(block_on(change).unwrap().version > leading.version);
        let alone = a.wait_until(SOON, |state| state.leader.is_none()).unwrap();
        assert!(!alone.has_quorum && !alone.is_leader, "{alone:?}");
        b.wait_until(SOON, |state| state.leader.as_ref().is_some_and(|name| name != "a")).unwrap();
        b.transfer_leadership("b", SOON).unwrap();

        cut(None);
        let back = a.wait_until(SOON, |state| state.leader.is_some()).unwrap();
        assert!(back.has_quorum && back.database == DatabaseState::Clean, "{back:?}");
        shut_down_all(&replicas);
    }
}

#[test]
fn a_wait_ends_at_its_timeout_and_with_the_replica() {
    let Replica { shard, .. } =
        Replica::start(&Layout::new().in_memory("a"), Execution::AfterCommit);
    let state = shard.state_changed(0).wait_timeout(Duration::ZERO).unwrap();
    assert_eq!((state.role, state.has_quorum, state.leader), (Role::Unformed, false, None));
    let timed_out = shard.wait_until(Duration::from_millis(20), |state| state.has_quorum);
    assert_matches!(timed_out, Err(Error::Unfinished(text)) if text.contains("Unformed"));
    let change = shard.state_changed(state.version);
    shard.shutdown().unwrap();
    assert_eq!(change.wait_timeout(Duration::ZERO), Err(Error::ShutDown));
    assert_eq!(shard.state(), Err(Error::ShutDown));
}

#[test]
fn abandoned_waits_are_released_although_the_state_does_not_change() {
    struct Task;
    #[expect(clippy::manual_noop_waker, reason = "the test counts the references to the task")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }
    let Replica { shard, .. } =
        Replica::start(&Layout::new().in_memory("a"), Execution::AfterCommit);
    let (version, task) = (shard.state().unwrap().version, Arc::new(Task));
    let (kept, waker) = (shard.state_changed(version), Waker::from(task.clone()));
    for _ in 0..1_000 {
        let wait = pin!(shard.state_changed(version));
        assert!(wait.poll(&mut Context::from_waker(&waker)).is_pending());
    }
    // Each wait that the shard still holds has a reference to the task.
    assert!(Arc::strong_count(&task) < 20);
    shard.publish("a change").unwrap();
    assert_eq!(kept.wait_timeout(Duration::ZERO).unwrap().version, version + 1);
}
