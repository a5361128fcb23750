//! When a replica tells its peers about its progress: a report with each heartbeat between the
//! leader and its followers, and the standing to all.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::config::STANDING_MS;
use crate::replica::logs::dispatcher::Dispatcher;
use crate::replica::membership::View;
use crate::replica::message::{Credit, Report};
use crate::replica::node::Node;
use crate::types::assessment::{Health, Shortfall};

/// What other components contribute to a report.
#[derive(Clone, Copy, Default)]
pub struct Own {
    /// Up to where the members may drop entries.
    pub droppable: LogIndex,
    pub is_unfit_to_lead: bool,
    pub refuses_appends: bool,
    /// The bytes of logs for which the disk has space.
    pub writable_bytes: Option<u64>,
    pub health: Health,
    pub accepts_logs: bool,
    pub is_drained: bool,
    /// Why it could not take over, as far as it can tell by itself.
    pub shortfall: Option<Shortfall>,
}

/// What the peers were last told, and when.
pub struct Reporter {
    standing_at: Time,
    report_at: Option<Time>,
    delivered: LogIndex,
    credit: Option<u64>,
    /// The parts of its health that change whether the leader counts on this member.
    counted_by: (bool, u32, Option<Shortfall>),
}

impl Reporter {
    pub fn new(now: Time) -> Self {
        Self {
            standing_at: now,
            report_at: Some(now),
            delivered: LogIndex(0),
            credit: None,
            counted_by: (false, 0, None),
        }
    }

    pub fn is_standing_due(&self, now: Time) -> bool {
        now.millis_since(self.standing_at) >= STANDING_MS
    }

    pub fn standing_sent(&mut self, now: Time) {
        self.standing_at = now;
    }

    /// Makes the next report due at once.
    pub fn expedite(&mut self) {
        self.report_at = None;
    }

    pub fn has_granted_credit(&self) -> bool {
        self.credit > Some(0)
    }

    /// Returns the reports that are due. One that the leader may be waiting for is due at once.
    pub fn tick(
        &mut self,
        node: &Node,
        dispatcher: &Dispatcher,
        own: Own,
        view: &View,
    ) -> Vec<(ProcessId, Report)> {
        let delivered = dispatcher.processed_index();
        // A follower with a disk frees memory without the leader's permission.
        let frees_memory = (!node.log().has_older() || node.is_leader())
            && dispatcher.memory(Some(node)).is_nearly_full()
            && delivered > self.delivered;
        let credit = credit(node, dispatcher, own, view);
        let grants_no_credit = credit.is_some_and(|credit| credit.bytes == 0);
        let counted_by = (own.health.is_unrecoverable, own.health.stored_voters, own.shortfall);
        let is_urgent = frees_memory
            || grants_no_credit != (self.credit == Some(0))
            || counted_by != self.counted_by;
        let is_recent = |at: Time| view.ms_since(at) < view.config.timing.heartbeat_ms;
        if !is_urgent && self.report_at.is_some_and(is_recent) {
            return Vec::new();
        }
        (self.report_at, self.delivered) = (Some(view.now), delivered);
        (self.credit, self.counted_by) = (credit.map(|it| it.bytes), counted_by);
        // Only a follower reports these, and only to a leader that it knows.
        let has_leader = has_leader(node, view);
        let report = Report {
            delivered,
            lost_accepted: own.is_unfit_to_lead,
            droppable: if node.is_leader() { own.droppable } else { LogIndex(0) },
            start: node.log().start(),
            is_witness: !view.has_database,
            credit,
            health: has_leader.then_some(own.health),
            accepts_no_logs: node.is_leader() && !own.accepts_logs,
            is_drained: own.is_drained,
            judgement: has_leader.then(|| own.shortfall.map_or(Ok(()), Err)),
            held_entries: if has_leader { delivered.0 - dispatcher.delivered_index().0 } else { 0 },
        };
        if node.is_leader() {
            view.peers.connected().map(|(process, _)| (process, report)).collect()
        } else {
            view.peers.leader_of(node).map(|leader| (leader, report)).into_iter().collect()
        }
    }
}

/// This replica follows a process that it has met.
pub fn has_leader(node: &Node, view: &View) -> bool {
    view.peers.leader_of(node).and_then(|it| view.peers.get(it)?.last_run).is_some()
}

/// What a follower grants its leader.
fn credit(node: &Node, dispatcher: &Dispatcher, own: Own, view: &View) -> Option<Credit> {
    // Half, because the leader learns of it late, and what it has sent by then still arrives.
    let held = dispatcher.streams().held_bytes();
    let free = view.config.limits.log_memory_bytes.saturating_sub(held) / 2;
    let bytes = if own.refuses_appends { 0 } else { free.max(1) as u64 };
    let bytes = bytes.min(own.writable_bytes.unwrap_or(u64::MAX));
    has_leader(node, view).then_some(Credit { bytes, received: node.last_index() })
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::replica::membership::fixture::{lineage, member, standing, World};

    #[test]
    fn a_follower_reports_with_each_heartbeat_and_at_once_if_its_credit_ends_or_returns() {
        let mut world = World::new(1);
        world.connect(0, standing(Some((lineage(7, 3), member(0)))));
        let (node, dispatcher) = (world.follower_of(0), Dispatcher::new(&world.config));
        let mut reporter = Reporter::new(Time(0));
        let mut grants_credit = |ms, refuses_appends| {
            world.pass_ms(ms);
            let own = Own { refuses_appends, ..Own::default() };
            let (to, report) = reporter.tick(&node, &dispatcher, own, &world.view()).pop()?;
            assert_eq!(to, ProcessId(0));
            Some(report.credit?.bytes > 0)
        };
        assert_eq!([grants_credit(49, false), grants_credit(1, false)], [None, Some(true)]);
        assert_eq!([grants_credit(1, true), grants_credit(1, true)], [Some(false), None]);
        assert_eq!(grants_credit(1, false), Some(true));
    }
}
