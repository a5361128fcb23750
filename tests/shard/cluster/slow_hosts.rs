//! A slow host is no fault of the link, for as long as it answers other calls.

use std::time::Duration;

use harness::shard::{shut_down, Layout};
use harness::wait::{eventually, wait_for};
use harness::SOON;
use mako_raft::{Channel, ChannelError, Cluster, Shard};

use super::running_pair;

fn failing_calls(shards: &[Shard]) -> Option<String> {
    shards.iter().find_map(|it| it.report().cluster?.failing_calls)
}

fn connect([near, far]: &[Cluster; 2]) -> (Channel, Channel) {
    (near.open_channel(1, 1, 0).unwrap(), far.accept_channel().unwrap())
}

fn call((caller, helper): &(Channel, Channel)) {
    caller.send(b"short", SOON).unwrap();
    helper.send(&helper.next_call().unwrap(), SOON).unwrap();
    caller.receive(SOON).unwrap();
}

/// The call and its reply are longer than those that succeed.
fn late_call(clusters: &[Cluster; 2]) {
    let (caller, helper) = connect(clusters);
    caller.send(&[0; 5_000], SOON).unwrap();
    let call = helper.next_call().unwrap();
    assert_eq!(caller.receive(Duration::from_millis(300)), Err(ChannelError::TimedOut));
    drop(caller);
    assert!(helper.send(&call, SOON).and_then(|()| helper.next_call()).is_err());
}

#[test]
fn late_calls_are_named_only_while_no_other_is_answered() {
    let layout = Layout::new();
    let (shards, clusters, _) = running_pair(&layout);
    let other = connect(&clusters);
    for _ in 0..10 {
        late_call(&clusters);
        assert_eq!(failing_calls(&shards), None);
        call(&other);
    }
    let problem = eventually(|| {
        late_call(&clusters);
        failing_calls(&shards).ok_or("the calls are not named")
    });
    assert!(problem.contains("has not answered in time"), "{problem}");
    call(&other);
    wait_for("the success to count", || failing_calls(&shards).is_none());
    assert!(clusters.iter().all(|it| it.is_running(1)));
    shut_down(&shards);
}

#[test]
fn a_message_waits_for_a_reader_that_is_busy_for_long() {
    let layout = Layout::new();
    let (shards, clusters, _) = running_pair(&layout);
    // The shorter message fits in the sender's buffer, and the longer one blocks the sender.
    std::thread::scope(|scope| {
        for length in [1 << 20, Channel::MESSAGE_BYTES_MAX] {
            let (call, (caller, helper)) = (connect(&clusters), connect(&clusters));
            for (sender, reader) in [call, (helper, caller)] {
                scope.spawn(move || {
                    sender.send(&vec![7; length], SOON).unwrap();
                    assert_eq!(sender.receive(SOON).unwrap(), b"done");
                });
                scope.spawn(move || {
                    std::thread::sleep(Duration::from_secs(8));
                    assert_eq!(reader.receive(SOON).unwrap().len(), length);
                    reader.send(b"done", SOON).unwrap();
                });
            }
        }
    });
    assert_eq!(failing_calls(&shards), None);
    shut_down(&shards);
}
