//! Submits one burst to a new shard.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use super::results::Outcome;
use super::shard::{Answer, BurstShard};
use super::{Call, Shape, Situation};

/// The first member, which is the preferred leader.
const LEADER: usize = 0;
const FOLLOWERS: [usize; 2] = [1, 2];
/// The default of `raft.apply_backlog_ms`. A shorter burst cannot meet a standing queue.
const APPLY_BACKLOG_MS: u64 = 1_000;

pub struct Trial {
    pub outcome: Outcome,
    /// An event that was not planned, and may have cost logs.
    pub disturbance: Option<&'static str>,
}

pub fn run(host: &Path, shape: Shape) -> Trial {
    let mut shard = BurstShard::create(host, shape.storage, shape.partitions);
    shard.start(LEADER);
    if shape.situation != Situation::BeforePeers {
        start_followers(&mut shard);
        shard.await_leader(LEADER);
        shard.settle();
    }
    prepare(&mut shard, shape.situation);

    let Shape { logs, log_bytes, partitions, .. } = shape;
    shard.send(LEADER, &format!("burst {} {logs} {log_bytes} {partitions}", shape.call.name()));
    shard.send(LEADER, "state");
    begin_sequel(&mut shard, shape.situation);
    let burst = shard.answer(LEADER);
    let mut state = shard.answer(LEADER);
    finish_sequel(&mut shard, shape.situation);

    let database = shard.settle();
    let outcome = Outcome { accepted: burst.get("accepted"), applied: database.logs };
    assert!(outcome.applied <= outcome.accepted, "{shape}: {outcome:?}");
    if outcome.applied == outcome.accepted {
        assert_eq!(database.hash, burst.get("hash"), "{shape}: other logs were applied");
    }
    if !matches!(shape.situation, Situation::BeforeShutdown | Situation::BeforeTransfer) {
        state = shard.ask(LEADER, "state");
    }
    Trial { outcome, disturbance: disturbance(shape, &burst, &state) }
}

fn start_followers(shard: &mut BurstShard) {
    for i in FOLLOWERS {
        shard.start(i);
    }
}

/// The pauses here are part of the situation. They do not wait for anything to happen.
fn prepare(shard: &mut BurstShard, situation: Situation) {
    match situation {
        Situation::BeforePeers => {}
        Situation::Idle => sleep(Duration::from_secs(1)),
        Situation::NoQuorum => {
            for i in FOLLOWERS {
                shard.kill(i);
            }
            shard.await_no_quorum(LEADER);
        }
        Situation::Locked => assert!(shard.ask(LEADER, "lock").is_ok()),
        Situation::DuringSave => {
            shard.tell_all("hold_saves 1");
            assert!(shard.ask(LEADER, "begin_snapshot").is_ok());
            shard.await_any("saves_begun");
        }
        Situation::AfterSlowLog => {
            shard.tell_all("apply_us 200000");
            shard.ask(LEADER, "flush 1");
            shard.tell_all("database");
            shard.tell_all("apply_us 0");
            sleep(Duration::from_secs(2));
        }
        Situation::LockedAfterSlowLog => {
            prepare(shard, Situation::AfterSlowLog);
            prepare(shard, Situation::Locked);
        }
        Situation::BeforeShutdown | Situation::BeforeTransfer => shard.tell_all("apply_us 10000"),
    }
}

/// Queues the leader's next step, so that it follows the burst without waiting for the driver.
fn begin_sequel(shard: &mut BurstShard, situation: Situation) {
    match situation {
        Situation::Locked | Situation::LockedAfterSlowLog => shard.send(LEADER, "unlock"),
        Situation::BeforeShutdown => shard.begin_shutdown(LEADER),
        Situation::BeforeTransfer => {
            shard.send(LEADER, &format!("transfer {}", shard.name(FOLLOWERS[0])));
        }
        _ => {}
    }
}

/// Ends the situation, so that the shard can apply the logs quickly.
fn finish_sequel(shard: &mut BurstShard, situation: Situation) {
    match situation {
        Situation::Idle | Situation::AfterSlowLog => {}
        Situation::BeforePeers | Situation::NoQuorum => start_followers(shard),
        Situation::Locked | Situation::LockedAfterSlowLog => assert!(shard.answer(LEADER).is_ok()),
        Situation::DuringSave => shard.tell_all("hold_saves 0"),
        Situation::BeforeShutdown => {
            shard.await_shutdown(LEADER);
            shard.tell_all("apply_us 0");
        }
        Situation::BeforeTransfer => {
            assert!(shard.answer(LEADER).is_ok(), "the transfer failed");
            shard.tell_all("apply_us 0");
        }
    }
}

fn disturbance(shape: Shape, burst: &Answer, state: &Answer) -> Option<&'static str> {
    if state.get("leaderships_lost") > 0 {
        Some("another replica took over")
    } else if shape.call == Call::TrySubmit && burst.get("ms") >= APPLY_BACKLOG_MS {
        Some("the burst lasted long enough for a standing queue")
    } else {
        None
    }
}
