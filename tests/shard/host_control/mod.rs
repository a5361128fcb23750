//! When a host is started, stopped and resumed, if its callbacks are slow or the hosts differ.

mod host;

use std::time::Duration;

use harness::shard::{wait_for_voters, Layout, NAMES, PARTITIONS};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::shard::report::{Health, VoterProblem};
use mako_raft::Execution::{self, BeforeSubmitWithPause, WithWatermark};

use super::fixture::{shut_down_all, start_voters};
use host::Replica;

/// `a` executes.
fn start(builder: impl Fn(&str) -> Builder) -> [Replica; 3] {
    let replicas = start_voters(|name| Replica::start(builder(name), WithWatermark));
    replicas[0].host.calls_until("start");
    replicas
}

#[test]
fn a_promise_before_the_start_callback_does_not_acknowledge_a_lost_transaction() {
    let layout = Layout::new();
    let replicas @ [a, b, _] = &start(|name| layout.in_memory(name));
    a.commit(1);
    eventually(|| (a.shard.watermark() == 1).then_some(()).ok_or("it has not started"));
    a.host.hold(Some("leader"));
    a.lose(2);
    a.host.calls_until("load");
    eventually(|| b.shard.transfer_leadership("a", SOON));
    a.host.calls_until("leader");

    (0..PARTITIONS).for_each(|partition| a.shard.promise(partition, 9).unwrap());
    eventually(|| {
        let watermark = a.shard.report().watermark.unwrap();
        (watermark.timestamp == 9).then_some(()).ok_or(watermark)
    });
    // A later turn of the event loop answers this, so the earlier one has published all that it will.
    a.shard.status().unwrap();
    assert_eq!(a.shard.watermark(), 1, "the host still waits for transaction 2");
    a.host.hold(None);
    eventually(|| (a.shard.watermark() == 9).then_some(()).ok_or("it is not 9 yet"));
    shut_down_all(replicas);
}

#[test]
fn a_host_whose_last_batch_is_refused_after_its_pause_has_timed_out_stays_stopped() {
    let layout = Layout::new();
    let replicas @ [a, ..] = &start(|name| layout.in_memory(name).set("pause_timeout_ms", "200"));
    a.host.hold(Some("stop"));
    let check = format!("{:?}", a.shard.check(SOON));
    assert!(check.contains("raft.pause_timeout_ms"), "{check}");
    a.lose(1);
    a.host.hold(None);
    assert_eq!(a.host.calls_until("follower"), ["stop", "follower"]);
    assert!(!a.host.calls_until("load").contains(&"start"));
    shut_down_all(replicas);
}

fn wait_until_healthy(replicas: &[Replica]) -> usize {
    eventually(|| {
        let leader = replicas.iter().position(|it| it.shard.is_leader()).ok_or_else(Vec::new)?;
        let report = replicas[leader].shard.report();
        (report.health == Health::Healthy).then_some(leader).ok_or(report.problems)
    })
}

#[test]
fn a_host_with_a_watermark_executes_only_once_every_voter_has_one() {
    let layout = Layout::new();
    let launch = |at: usize, execution: Execution| {
        let builder = layout.in_memory(NAMES[at]).election_timeout(Duration::from_secs(2));
        Replica::start(builder, execution)
    };
    let mut replicas = [(0, WithWatermark), (1, BeforeSubmitWithPause), (2, BeforeSubmitWithPause)]
        .map(|(at, execution)| launch(at, execution));
    let restart = |replicas: &mut [Replica; 3], at: usize, execution| {
        replicas[at].shard.shutdown().unwrap();
        replicas[at] = launch(at, execution);
        wait_for_voters(&replicas[at].shard, &NAMES);
    };

    let leader = wait_until_healthy(&replicas);
    replicas[leader].commit(1);
    let problem = replicas[0].shard.report().watermark.unwrap().problem.unwrap();
    assert!(problem.contains("has no watermark"), "{problem}");
    restart(&mut replicas, 3 - leader, WithWatermark);
    assert_eq!(wait_until_healthy(&replicas), leader);
    replicas[leader].commit(2);
    assert!(!replicas.iter().any(|it| it.host.has_called("start")));

    restart(&mut replicas, leader, WithWatermark);
    replicas[1].shard.transfer_leadership("a", SOON).unwrap();
    replicas[0].host.calls_until("start");
    assert_eq!(wait_until_healthy(&replicas), 0);
    replicas[0].commit(3);
    assert_eq!(*replicas[0].host.numbers.lock(), [1, 2, 3].into());

    restart(&mut replicas, 2, BeforeSubmitWithPause);
    eventually(|| {
        let voter = replicas[0].shard.report().assessment.unwrap().voters.remove(2);
        (voter.reason.known() == Some(VoterProblem::NoWatermark)).then_some(()).ok_or(voter)
    });
    replicas[0].commit(4);
    shut_down_all(&replicas);
}

#[test]
fn a_shutdown_resumes_a_paused_host_only_after_its_save_or_digest_has_returned() {
    for callback in ["digest", "save"] {
        let builder = Layout::new().alone().set("drain_ms", "100");
        let Replica { shard, host } = &Replica::start(builder, BeforeSubmitWithPause);
        host.calls_until("leader");
        host.hold(Some(callback));
        std::thread::scope(|scope| {
            scope.spawn(|| match callback {
                "digest" => drop(shard.check(SOON)),
                _ => drop(shard.snapshot(SOON)),
            });
            assert_eq!(host.calls_until(callback), ["pause", callback]);
            scope.spawn(|| shard.shutdown().unwrap());
            eventually(|| shard.status().err().ok_or("the event loop is running"));
            // Nothing shows that the notifier has decided to wait, so it is given time to be wrong.
            let early = host.calls_within("resume", Duration::from_millis(300));
            host.hold(None);
            assert_eq!(early, None, "during the {callback}");
        });
        assert_eq!(host.calls_until("resume"), ["resume"]);
    }
}

#[test]
fn a_sole_voter_reloads_although_its_learner_is_clean() {
    let layout = Layout::new();
    let replicas @ [a, learner] = &["a", "learner"].map(|name| {
        let builder = Builder::new(name).partitions(PARTITIONS).member("a", &layout.address(0));
        Replica::start(builder.member("learner", &layout.address(1)), WithWatermark)
    });
    a.host.calls_until("start");
    a.commit(1);
    eventually(|| learner.host.numbers.lock().contains(&1).then_some(()).ok_or("it is behind"));
    a.lose(2);
    assert!(a.host.calls_until("start").contains(&"load"));
    assert_eq!(*a.host.numbers.lock(), [1].into());
    shut_down_all(replicas);
}
