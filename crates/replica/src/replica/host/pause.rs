//! Pauses a leader's host for a leadership transfer, a save or a digest.

use super::notifier::PauseId;
use crate::ids::Time;
use crate::replica::timing::backoff::{Backoff, Cost};
use crate::replica::timing::DRAIN_MS_MAX;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Running,
    /// The callback is due, or its report waits for queued logs. The timeout counts from this time.
    Requested(Time),
    /// The stop callback has returned, and the clean stop is not committed yet.
    Committing(Time),
    Paused,
    /// The host submitted a log after its pause callback had returned.
    Violated,
    /// The pause is no longer wanted, but the host continues only after its callback has returned.
    /// The replica then knows whether the last batches were accepted.
    Cancelled(Time),
}

/// How much the replica needs a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    None,
    /// The shard serves without it, so a pause that has failed is repeated only after a delay.
    Wanted,
    /// The shard commits nothing until the host has paused, so a delay would protect nothing.
    Required,
}

/// One pause at a time.
#[derive(Debug, Default)]
pub struct Pause {
    timeout_ms: u64,
    id: PauseId,
    requested_at: Time,
    stage: Stage,
    backoff: Backoff,
    /// In the pause that failed last, the host stopped in time and only the commit was late.
    was_commit_late: bool,
    /// The last pause whose callback returned while the host's logs were still queued.
    draining: Option<PauseId>,
}

impl Pause {
    pub fn new(timeout_ms: u64) -> Self {
        Self { timeout_ms, ..Self::default() }
    }

    /// The host has submitted everything that it executed, and executes nothing more.
    pub fn is_paused(&self) -> bool {
        self.stage == Stage::Paused
    }

    /// The pause is complete, whether or not the host has kept its promise since.
    pub fn has_returned(&self) -> bool {
        matches!(self.stage, Stage::Paused | Stage::Violated)
    }

    /// The callback of the pause `id` is due, and that pause has not been cancelled.
    pub fn awaits(&self, id: PauseId) -> bool {
        id == self.id && matches!(self.stage, Stage::Requested(_))
    }

    pub fn is_active(&self) -> bool {
        self.stage != Stage::Running
    }

    /// A pause timed out, and no other is attempted yet.
    pub fn is_backing_off(&self, now: Time) -> bool {
        self.has_timed_out(now) || matches!(self.stage, Stage::Cancelled(_))
    }

    /// Unlike [`Pause::is_backing_off`], this ignores a pause that was merely no longer wanted,
    /// unless its callback is overdue. No other pause can begin until that has returned.
    pub fn has_timed_out(&self, now: Time) -> bool {
        !self.backoff.is_ready(now)
            || matches!(self.stage, Stage::Cancelled(at) if now.millis_since(at) >= self.timeout_ms)
    }

    /// The host has not stopped in time, or has not stayed stopped.
    pub fn has_failed(&self, now: Time) -> bool {
        self.stage == Stage::Violated || self.has_timed_out(now)
    }

    /// The pause that keeps the host from executing.
    pub(super) fn current(&self) -> Option<PauseId> {
        self.is_active().then_some(self.id)
    }

    pub fn awaits_clean_stop(&self) -> bool {
        matches!(self.stage, Stage::Committing(_))
    }

    /// Begins or ends the pause. Returns a warning if it has timed out.
    pub(super) fn poll(&mut self, demand: Demand, now: Time) -> Option<String> {
        let is_due = match demand {
            Demand::None => false,
            Demand::Wanted => self.backoff.is_ready(now),
            Demand::Required => true,
        };
        match self.stage {
            Stage::Running if is_due => {
                (self.id, self.stage) = (PauseId(self.id.0 + 1), Stage::Requested(now));
                self.requested_at = now;
            }
            Stage::Requested(since) | Stage::Committing(since)
                if now.millis_since(since) >= self.timeout_ms =>
            {
                self.was_commit_late = self.awaits_clean_stop();
                self.end();
                // These attempts follow each other at once, so their number says nothing.
                if demand == Demand::Required {
                    self.backoff.reset();
                }
                let delay_ms = self.backoff.fail(now, Cost::Pause(self.timeout_ms));
                let cause = if self.was_commit_late {
                    "the host paused, but its last transactions were not acknowledged"
                } else if self.draining == Some(self.id) {
                    "the host paused, but the shard was too slow to take its queued logs"
                } else {
                    "the pause callback did not return"
                };
                let next = if demand == Demand::Required {
                    "retrying, because the logs that wait for the watermark fill the memory".into()
                } else {
                    format!("cancelled the leadership transfer or save, retrying in {delay_ms} ms")
                };
                let timeout_ms = self.timeout_ms;
                return Some(format!(
                    "{cause} within {timeout_ms} ms (raft.pause_timeout_ms); {next}"
                ));
            }
            _ if demand == Demand::None => self.end(),
            _ => {}
        }
        None
    }

    /// Allows one pause at once, unless the host was the cause of the last failure.
    pub(super) fn retry(&mut self) {
        if self.was_commit_late {
            self.skip_delay();
        }
    }

    pub(super) fn skip_delay(&mut self) {
        self.backoff.skip_delay();
    }

    pub(super) fn end(&mut self) {
        self.stage = match self.stage {
            Stage::Requested(since) | Stage::Cancelled(since) => Stage::Cancelled(since),
            Stage::Running | Stage::Committing(_) | Stage::Paused | Stage::Violated => {
                Stage::Running
            }
        };
    }

    /// The callback has returned, but that is reported only after the host's queued logs.
    pub(super) fn awaits_queued_logs(&mut self) {
        self.draining = Some(self.id);
    }

    /// A log has left the queues. A saturated shard needs longer than the timeout to take them all,
    /// and the host would have to wait for that without a pause, too. The total is limited, since a
    /// host may keep submitting although its callback has returned.
    pub(super) fn log_taken(&mut self, now: Time) {
        let is_draining = self.draining.is_some_and(|id| self.awaits(id));
        if is_draining && now.millis_since(self.requested_at) < DRAIN_MS_MAX {
            self.stage = Stage::Requested(now);
        }
    }

    /// The leader proposes nothing while it waits for a slow member, and that wait has its own limit.
    pub(super) fn held_up_by_member(&mut self, now: Time) {
        self.log_taken(now);
        if self.awaits_clean_stop() && now.millis_since(self.requested_at) < DRAIN_MS_MAX {
            self.stage = Stage::Committing(now);
        }
    }

    /// When a queued log or a slow member last restarted the timeout of the pause that is under way.
    pub fn restarted_at(&self) -> Option<Time> {
        match self.stage {
            Stage::Requested(at) | Stage::Committing(at) if at > self.requested_at => Some(at),
            _ => None,
        }
    }

    /// The callback has returned. With a watermark, the pause also `needs_clean_stop`.
    pub(super) fn returned(&mut self, id: PauseId, needs_clean_stop: bool) {
        match self.stage {
            _ if id != self.id => {}
            Stage::Requested(since) if needs_clean_stop => {
                self.stage = Stage::Committing(since);
                // The host stops in time again, and this pause may be ended before its commit.
                self.backoff.skip_delay();
            }
            Stage::Requested(_) => self.complete(),
            Stage::Cancelled(_) => self.stage = Stage::Running,
            _ => {}
        }
    }

    pub(super) fn complete(&mut self) {
        self.stage = Stage::Paused;
        self.backoff.reset();
    }

    /// The callback was not called.
    pub(super) fn failed(&mut self, id: PauseId, now: Time) {
        match self.stage {
            _ if id != self.id => {}
            Stage::Requested(_) => {
                (self.stage, self.was_commit_late) = (Stage::Running, false);
                self.backoff.fail(now, Cost::None);
            }
            Stage::Cancelled(_) => self.stage = Stage::Running,
            _ => {}
        }
    }

    /// Returns a warning if the host has broken the pause.
    pub(super) fn log_submitted(&mut self) -> Option<String> {
        self.is_paused().then(|| {
            self.stage = Stage::Violated;
            "the host submitted a log while it was paused; its pause callback must stop every \
             thread that submits"
                .to_owned()
        })
    }
}
