//! The time until status 0 after a follower is restarted or wiped, with the default settings.
//!
//! The database has a constant size, and the load continues throughout. The host's replay sleeps, so
//! the figures hardly depend on the machine.

use std::time::{Duration, Instant};

use crate::shard::{Plan, Storage};

/// The followers are about 60 % busy.
const LOGS_PER_S: u64 = 6;
const APPLY_MS: u64 = 100;
/// A snapshot is due after about 100 logs, and these fall at different points of that interval.
const HISTORIES: [u64; 8] = [45, 95, 185, 260, 2_000, 2_045, 2_120, 2_210];
/// Status 0 allows a backlog of three seconds.
const BACKLOG: u64 = 3_000 / APPLY_MS;
const GOAL: Duration = Duration::from_secs(15);

pub fn run(plan: Plan) {
    let mut shard = plan
        .partitions(1)
        .rate(LOGS_PER_S)
        .knobs(&format!("log_bytes=100 apply_ms={APPLY_MS}"))
        .unset(&["log_memory_bytes", "log_disk_bytes", "queue_bytes", "preferred_leader"])
        .unset(&["election_ms", "form_wait_ms", "busy_poll_us"])
        .patience(Duration::from_mins(10))
        .start();
    // In memory, every restart loses everything.
    let faults =
        if shard.storage() == Storage::Disk { &["restart", "wipe"][..] } else { &["wipe"] };
    let mut longest = Duration::ZERO;
    for history in HISTORIES {
        shard.wait("the history", || shard[shard.leader()].get("logs") >= history);
        for &fault in faults {
            shard.await_status();
            let [leader, _, follower] = shard.roles();
            let logs = shard[leader].get("logs");
            shard[follower].kill();
            if fault == "wipe" {
                shard[follower].remove_data_dir();
            }
            let began = Instant::now();
            shard.start(follower);
            shard.await_status();
            let (took, loads) = (began.elapsed(), shard[follower].get("loads"));
            assert!(shard[follower].get("logs") + BACKLOG >= logs, "the status was 0 too early");
            let replay_s = logs * APPLY_MS / 1_000;
            shard.say(&format!(
                "{fault} after {logs} logs ({replay_s} s of replay): status 0 after {took:.1?}, with \
                 {loads} load(s)"
            ));
            longest = longest.max(took);
        }
    }
    shard.converge();
    assert!(longest <= GOAL, "a recovery took {longest:.1?}");
}
