//! What the transport tells its owner. Log messages are rate-limited, so that a broken or hostile
//! client cannot fill the log.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use crate::ids::{ProcessId, RunId, Time};
use crate::types::cluster::{Heartbeat, ShardReport};
use crate::types::rate_limiter::RateLimiter;

const SHORTEST_INTERVAL_MS: u64 = 1_000;
const REMINDER_INTERVAL_MS: u64 = 30_000;
/// Further causes of one topic share a rate limit, because a client can influence their text.
const CAUSES_MAX: usize = 16;
/// A cause that has not occurred for this long no longer counts towards [`CAUSES_MAX`].
const CAUSE_EXPIRY_MS: u64 = 20 * 60_000;

/// What the transport tells the event loop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransportEvent {
    /// A link is up. This precedes all of its frames.
    Up {
        /// The process.
        peer: ProcessId,
        /// Its incarnation.
        run: RunId,
    },
    /// The link has ended, and its queued frames are lost. Exactly one follows each `Up`.
    Down {
        /// The process.
        peer: ProcessId,
        /// The cause, for the operator.
        reason: String,
    },
    /// Follows `Down` if the link was closed because its bulk connections delivered nothing.
    Stalled {
        /// The process that received nothing.
        peer: ProcessId,
    },
    /// Follows `Down` if the process seems to be dead: it has closed the link, and its port, which
    /// used to accept connections, refuses them.
    Gone {
        /// The process.
        peer: ProcessId,
    },
    /// One complete frame.
    Frame {
        /// The sender.
        from: ProcessId,
        /// The concatenated parts of the frame that was sent.
        body: Bytes,
    },
    /// The leader of another shard of the cluster has sent a report.
    ClusterReport {
        /// Its shard.
        shard: u16,
        /// What it has sent.
        report: Box<ShardReport>,
    },
    /// A voter of another shard has sent a heartbeat.
    ClusterHeartbeat {
        /// Its shard.
        shard: u16,
        /// Its name.
        from: String,
        /// What it has sent.
        heartbeat: Box<Heartbeat>,
    },
    /// A log message. Repeated messages are rate-limited.
    Notice(NoticeLevel, String),
}

/// The log level of a notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeLevel {
    /// Expected in normal operation.
    Info,
    /// An operator may have to act.
    Warning,
}

/// The result of [`super::Transport::send`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendOutcome {
    /// The next flushes send the frame, unless the link is lost.
    Queued,
    /// The link is down, or the process is unknown.
    NoConnection,
    /// The queue is full, or the frame exceeds `frame_bytes_max`. The frame is counted as dropped.
    Dropped,
}

/// The subject of a notice. Each has its own rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Topic {
    /// The handshake of an unidentified client has failed.
    Stranger,
    /// A connection from or to this peer was refused.
    Refused(ProcessId),
    Unreachable(ProcessId),
    Unresolved(ProcessId),
    TooManyHandshakes,
    AcceptFailed,
    BulkConnectionFailed(ProcessId),
    FramesDropped(ProcessId),
    ShardRefused,
    ShardUnreachable(u16),
}

impl Topic {
    fn limiter(self) -> RateLimiter {
        match self {
            Self::Stranger | Self::Refused(_) | Self::TooManyHandshakes | Self::ShardRefused => {
                RateLimiter::with_backoff()
            }
            Self::Unreachable(_)
            | Self::Unresolved(_)
            | Self::ShardUnreachable(_)
            | Self::BulkConnectionFailed(_)
            | Self::AcceptFailed => RateLimiter::every(REMINDER_INTERVAL_MS),
            Self::FramesDropped(_) => RateLimiter::every(SHORTEST_INTERVAL_MS),
        }
    }
}

/// The events that the owner has not taken yet.
#[derive(Default)]
pub struct EventQueue {
    events: Vec<TransportEvent>,
    /// For each cause, its rate limit and its last occurrence.
    limiters: HashMap<Topic, BTreeMap<String, (RateLimiter, Time)>>,
}

impl EventQueue {
    pub fn push(&mut self, event: TransportEvent) {
        self.events.push(event);
    }

    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub fn move_to(&mut self, events: &mut Vec<TransportEvent>) {
        events.append(&mut self.events);
    }

    /// Queues a notice, or only counts it if its topic is over the limit.
    pub fn log(
        &mut self,
        topic: Topic,
        level: NoticeLevel,
        now: Time,
        text: impl FnOnce() -> String,
    ) {
        self.log_cause(topic, "", level, now, text);
    }

    /// The same with a separate limit for each cause, so that the health checks of a load balancer
    /// do not hide a peer's expired certificate.
    pub fn log_cause(
        &mut self,
        topic: Topic,
        cause: &str,
        level: NoticeLevel,
        now: Time,
        text: impl FnOnce() -> String,
    ) {
        let causes = self.limiters.entry(topic).or_default();
        if causes.len() >= CAUSES_MAX {
            causes.retain(|_, (_, last)| now.millis_since(*last) < CAUSE_EXPIRY_MS);
        }
        let key = if causes.len() < CAUSES_MAX || causes.contains_key(cause) { cause } else { "" };
        let (limiter, last) =
            causes.entry(key.to_owned()).or_insert_with(|| (topic.limiter(), now));
        *last = now;
        if let Some(suppressed) = limiter.admit(now) {
            self.events.push(TransportEvent::Notice(level, format!("{}{suppressed}", text())));
        }
    }

    /// The condition has ended. If it returns it is logged again, but at most once a second.
    pub fn reset(&mut self, topic: Topic) {
        let Some(causes) = self.limiters.get_mut(&topic) else { return };
        for (limiter, _) in causes.values_mut() {
            limiter.reset(SHORTEST_INTERVAL_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::NoticeLevel::{Info, Warning};
    use super::*;

    const PEER: ProcessId = ProcessId(1);

    fn at(millis: u64) -> Time {
        Time(0).plus_millis(millis)
    }

    fn lines(queue: &EventQueue) -> Vec<&str> {
        let lines = queue.events.iter().map(|event| match event {
            TransportEvent::Notice(_, line) => line.as_str(),
            other => panic!("{other:?}"),
        });
        lines.collect()
    }

    #[test]
    fn dropped_frames_are_logged_once_a_second_with_a_count_of_the_others() {
        let mut queue = EventQueue::default();
        for millis in 0..1_500 {
            queue.log(Topic::FramesDropped(PEER), Warning, at(millis), || format!("at {millis}"));
        }
        queue.log(Topic::Refused(PEER), Info, at(0), || "other".into());
        assert_eq!(lines(&queue), ["at 0", "at 1000 (999 similar messages suppressed)", "other"]);
    }

    #[test]
    fn a_lack_of_descriptors_is_logged_twice_a_minute() {
        let mut queue = EventQueue::default();
        for second in 0..60 {
            queue
                .log(Topic::AcceptFailed, Warning, at(1_000 * second), || format!("at {second} s"));
        }
        assert_eq!(lines(&queue), ["at 0 s", "at 30 s (29 similar messages suppressed)"]);
    }

    #[test]
    fn a_condition_that_returns_is_logged_again_but_at_most_once_a_second() {
        for topic in [Topic::Unreachable(PEER), Topic::Refused(PEER)] {
            let mut queue = EventQueue::default();
            for millis in [0, 300, 600, 2_600, 5_000] {
                queue.log(topic, Info, at(millis), || format!("at {millis}"));
                if millis < 2_600 {
                    queue.reset(topic);
                }
            }
            assert_eq!(lines(&queue), ["at 0", "at 2600"]);
        }
    }

    #[test]
    fn the_number_of_causes_is_bounded_and_old_ones_expire() {
        let mut queue = EventQueue::default();
        for (round, now) in [(1, at(0)), (2, at(CAUSE_EXPIRY_MS))] {
            for cause in 0..1_000 {
                let cause = format!("{round} {cause}");
                queue.log_cause(Topic::Stranger, &cause, Warning, now, String::new);
            }
            assert_eq!(lines(&queue).len(), round * (CAUSES_MAX + 1));
        }
    }
}
