//! Followers whose line takes less than the leader has for them.

use std::collections::VecDeque;

use harness::replicas::{Cluster, Host, P0};
use mako_raft::ids::{GroupId, ProcessId};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::{wire, Limits};
use mako_raft::types::link::LinkStatus;

/// The line from the leader to a follower: so slow that what is sent waits in a queue with a bound,
/// as in the transport.
#[derive(Default)]
struct SlowLine {
    queue: VecDeque<(usize, PeerMessage)>,
    queued_bytes: usize,
    budget: usize,
    dropped: usize,
    carried: usize,
}

impl SlowLine {
    const BYTES_PER_TICK: usize = 48 << 10;
    const BOUND: usize = 64 << 20;

    fn send(&mut self, host: &mut Host, to: ProcessId, message: PeerMessage) {
        let length = wire::encode(GroupId(0), &message).joined().len();
        if self.queued_bytes + length > Self::BOUND {
            self.dropped += 1;
            return host.replica.not_sent(to, &message);
        }
        self.queued_bytes += length;
        self.queue.push_back((length, message));
    }

    /// What arrives within a tick.
    fn tick(&mut self) -> Vec<PeerMessage> {
        self.budget += Self::BYTES_PER_TICK;
        let mut arrived = Vec::new();
        while self.queue.front().is_some_and(|(length, _)| *length <= self.budget) {
            let (length, message) = self.queue.pop_front().unwrap();
            self.budget -= length;
            self.queued_bytes -= length;
            self.carried += length;
            arrived.push(message);
        }
        if self.queue.is_empty() {
            self.budget = 0;
        }
        arrived
    }
}

#[test]
fn a_follower_behind_a_slow_line_catches_up_at_the_pace_of_the_line() {
    const LOGS: usize = 90;
    let mut cluster = Cluster::formed();
    cluster.kill(2);
    let log = vec![7; 1_000_000];
    for _ in 0..LOGS {
        let host = cluster.host(0);
        host.submit_long(P0, &log);
        cluster.run_ms(10);
    }
    cluster.start(2);
    let (mut line, mut ticks) = (SlowLine::default(), 0);
    let is_payload =
        |message: &PeerMessage| matches!(message, PeerMessage::Raft(_, m) if !m.entries.is_empty());
    while cluster.hosts[&2].count() < LOGS {
        ticks += 1;
        assert!(
            ticks < 20_000,
            "{} logs, {} messages dropped",
            cluster.hosts[&2].count(),
            line.dropped
        );
        cluster.tick_all();
        for message in line.tick() {
            cluster.host(2).replica.receive(ProcessId(0), message);
        }
        while let Some((from, to, message)) = cluster.next_message() {
            if (from, to) == (0, 2) && is_payload(&message) {
                line.send(cluster.host(0), ProcessId(2), message);
                continue;
            }
            let host = cluster.host(to);
            if message.answers_a_heartbeat() {
                host.replica.set_link(
                    ProcessId(from),
                    LinkStatus {
                        has_backlog: from == 2 && !line.queue.is_empty(),
                        ..LinkStatus::default()
                    },
                );
            }
            host.replica.receive(ProcessId(from), message);
        }
    }
    let needed = LOGS * log.len();
    assert!(
        line.carried < needed + needed / 4,
        "{} bytes for {needed}, {} messages dropped",
        line.carried,
        line.dropped
    );
}

/// The other groups of a process may have filled the line: a whole window is then dropped, and
/// nothing is on the way that an acknowledgement could come for.
#[test]
fn a_window_that_was_dropped_whole_is_not_waited_for() {
    let mut cluster = Cluster::formed_within(Limits {
        window_min_bytes: 4_000,
        message_bytes: 1_000,
        ..Limits::default()
    });
    let delivered = |cluster: &Cluster| cluster.hosts[&2].count();
    let (mut line_is_full, mut dropped) = (true, 0);
    for round in 0..40 {
        if round == 20 {
            assert!(dropped >= 4, "the window was sent");
            line_is_full = false;
        }
        cluster.submit(0, P0, &[&[7; 900]]);
        cluster.tick_all();
        while let Some((from, to, message)) = cluster.next_message() {
            let is_payload = matches!(&message, PeerMessage::Raft(_, m) if !m.entries.is_empty());
            if (from, to) == (0, 2) && is_payload && line_is_full {
                dropped += 1;
                cluster.host(0).replica.not_sent(ProcessId(2), &message);
                continue;
            }
            let host = cluster.host(to);
            if message.answers_a_heartbeat() {
                // The other groups go on using the line.
                host.replica.set_link(
                    ProcessId(from),
                    LinkStatus { has_backlog: from == 2, ..LinkStatus::default() },
                );
            }
            host.replica.receive(ProcessId(from), message);
        }
    }
    // The last commit index may be on its way.
    assert!(delivered(&cluster) >= 39, "{} of 40, {dropped} messages dropped", delivered(&cluster));
}
