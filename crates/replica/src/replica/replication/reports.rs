//! When a replica tells its peers about its progress: a report with each heartbeat between the
//! leader and its followers, and the standing to all.

use std::sync::Arc;

use crate::ids::{Level, LogIndex, ProcessId, Time};
use crate::replica::config::STANDING_MS;
use crate::replica::logs::dispatcher::Dispatcher;
use crate::replica::membership::peers::Peer;
use crate::replica::membership::View;
use crate::replica::message::{Credit, PeerMessage, Report};
use crate::replica::node::Node;
use crate::types::assessment::{Health, Shortfall};
use crate::types::snapshot::SnapshotMessage;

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
        let health = (level_with_leader(node, view) >= Some(Level::HEALTH)).then_some(own.health);
        // An earlier release knows only one reason not to transfer leadership to a member.
        let is_sick = own.health.has_stuck_callbacks || own.health.has_faulty_link;
        // It would also choose a drained follower like any other.
        let is_observed = level_with_leader(node, view) >= Some(Level::OBSERVATIONS);
        let is_unwanted = is_sick && health.is_none() || own.is_drained && !is_observed;
        let report = Report {
            delivered,
            lost_accepted: own.is_unfit_to_lead || is_unwanted && !node.is_leader(),
            droppable: if node.is_leader() { own.droppable } else { LogIndex(0) },
            start: node.log().start(),
            is_witness: !view.has_database,
            credit,
            health,
            accepts_no_logs: node.is_leader() && !own.accepts_logs,
            is_drained: own.is_drained,
            judgement: is_observed.then(|| own.shortfall.map_or(Ok(()), Err)),
            held_entries: if is_observed {
                delivered.0 - dispatcher.delivered_index().0
            } else {
                0
            },
        };
        if node.is_leader() {
            view.peers.connected().map(|(process, _)| (process, report)).collect()
        } else {
            view.peers.leader_of(node).map(|leader| (leader, report)).into_iter().collect()
        }
    }
}

/// The highest level that both a follower and its leader support.
fn level_with_leader(node: &Node, view: &View) -> Option<Level> {
    let leader = view.peers.get(view.peers.leader_of(node)?)?;
    Some(leader.levels?.max.min(view.config.levels.max))
}

/// Whether the leader stops sending entries when this follower grants no credit.
pub fn leader_takes_credit(node: &Node, view: &View) -> bool {
    level_with_leader(node, view) >= Some(Level::SNAPSHOTS)
}

/// What a follower grants its leader, if that understands it.
fn credit(node: &Node, dispatcher: &Dispatcher, own: Own, view: &View) -> Option<Credit> {
    // Half, because the leader learns of it late, and what it has sent by then still arrives.
    let held = dispatcher.streams().held_bytes();
    let free = view.config.limits.log_memory_bytes.saturating_sub(held) / 2;
    let bytes = if own.refuses_appends { 0 } else { free.max(1) as u64 };
    let bytes = bytes.min(own.writable_bytes.unwrap_or(u64::MAX));
    leader_takes_credit(node, view).then_some(Credit { bytes, received: node.last_index() })
}

/// Removes what the peer's release cannot decode.
pub fn downgrade(message: &mut PeerMessage, to: Option<&Peer>) {
    let levels = to.and_then(|peer| peer.levels);
    if let PeerMessage::Snapshot(_, message) = message {
        if let (SnapshotMessage::Advert(advert), false) =
            (&mut **message, levels.is_some_and(|it| it.know(Level::EPOCHS)))
        {
            (advert.candidate, advert.is_snapshot_speculative) = (None, false);
        }
        if let (SnapshotMessage::Advert(advert), false) =
            (&mut **message, levels.is_some_and(|it| it.know(Level::LIGHT_CHECKPOINTS)))
        {
            *advert = advert.below_level_11();
        }
    }
    match message {
        _ if levels.is_some_and(|it| it.know(Level::ORIGINS)) => {}
        PeerMessage::Snapshot(_, message) => {
            if let SnapshotMessage::Advert(advert) = &mut **message {
                *advert = advert.below_level_8();
            }
        }
        PeerMessage::Check(_, message) => message.remove_origins(),
        PeerMessage::Report(report) => (report.accepts_no_logs, report.is_drained) = (false, false),
        _ => {}
    }
    if let PeerMessage::Standing(standing) = message {
        standing.details.take_if(|_| !levels.is_some_and(|it| it.know(Level::DETAILS)));
        standing.has_watermark &= levels.is_some_and(|it| it.know(Level::HOSTS));
        if !levels.is_some_and(|it| it.know(Level::HOST_FORMATS)) {
            standing.host_format = 0;
        }
        standing.observations.take_if(|_| !levels.is_some_and(|it| it.know(Level::OBSERVATIONS)));
        let is_earlier = !levels.is_some_and(|it| it.know(Level::SKIPPED_TERMS));
        let observations = standing.observations.as_mut();
        if let Some(it) = observations.filter(|it| is_earlier && it.history.has_skipped_terms()) {
            Arc::make_mut(it).history.forget_skipped_terms();
        }
    }
    if let PeerMessage::Report(report) = message {
        report.judgement.take_if(|_| !levels.is_some_and(|it| it.know(Level::OBSERVATIONS)));
        let concerns_disk = matches!(report.judgement, Some(Err(it)) if it.concerns_disk());
        if concerns_disk && !to.is_some_and(|peer| peer.reads_disk_reports) {
            report.judgement = Some(Err(Shortfall::NoProgress));
        }
    }
    // A reload makes a witness even at level 0.
    if levels.is_none_or(|levels| levels.know(Level::LOG_STARTS)) {
        return;
    }
    match message {
        PeerMessage::Standing(standing) => standing.is_witness = false,
        PeerMessage::Report(report) if report.is_witness => {
            (report.is_witness, report.lost_accepted) = (false, true);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{GroupId, Levels, Term};
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::types::introduction::Details;
    use crate::types::lineage::history::{TermStart, TermTable};
    use crate::types::message::{Observations, Standing};
    use crate::types::wire;

    #[test]
    fn only_a_peer_of_level_11_is_told_about_skipped_terms() {
        let with = |skipped| {
            let terms = vec![TermStart { term: Term(5), first: LogIndex(9), leader: 7, skipped }];
            let history = TermTable { terms, commit: (Term(5), LogIndex(9)) };
            PeerMessage::Standing(Standing {
                details: Some(Details::default()),
                observations: Some(Arc::new(Observations { history, ..Observations::default() })),
                has_watermark: true,
                timestamp_limit: Some(99),
                ..Standing::default()
            })
        };
        let mut world = World::new(1);
        world.connect(0, standing(None));
        let peer = world.peers.connected_mut(ProcessId(0)).unwrap();
        for (max, skipped) in [(Level::OBSERVATIONS, 0), (Level::SKIPPED_TERMS, 3)] {
            peer.levels = Some(Levels { min: Level(0), max });
            let mut message = with(3);
            downgrade(&mut message, Some(peer));
            let frame = wire::encode(GroupId(0), &message).joined();
            assert_eq!(wire::decode(frame.into()), Ok((GroupId(0), with(skipped))));
        }
    }

    #[test]
    fn a_follower_reports_with_each_heartbeat_and_at_once_if_its_credit_ends_or_returns() {
        let mut world = World::new(1);
        let levels = Levels { min: Level(0), max: Level::SNAPSHOTS };
        world.connect(0, standing(Some((lineage(7, 3), member(0)))));
        world.config.levels = levels;
        world.peers.connected_mut(ProcessId(0)).unwrap().levels = Some(levels);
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

    #[test]
    fn only_a_peer_at_level_10_is_told_the_format_of_the_host() {
        for (max, expected) in [(Level::COMPRESSION, 0), (Level::HOST_FORMATS, 2)] {
            let peer = Peer { levels: Some(Levels { min: Level(0), max }), ..Peer::default() };
            let mut standing = standing(None);
            standing.host_format = 2;
            let mut message = PeerMessage::Standing(standing);
            downgrade(&mut message, Some(&peer));
            assert!(matches!(message, PeerMessage::Standing(it) if it.host_format == expected));
        }
    }

    #[test]
    fn a_shortfall_of_the_disk_is_named_only_to_a_peer_that_has_asked_for_it() {
        for (reads_disk_reports, expected) in
            [(false, Shortfall::NoProgress), (true, Shortfall::HungDisk)]
        {
            let peer = Peer { levels: Some(Levels::OURS), reads_disk_reports, ..Peer::default() };
            let judged =
                |it| PeerMessage::Report(Report { judgement: Some(Err(it)), ..Report::default() });
            let mut message = judged(Shortfall::HungDisk);
            downgrade(&mut message, Some(&peer));
            assert_eq!(message, judged(expected));
        }
    }

    #[test]
    fn a_peer_at_level_0_is_told_that_a_witness_has_lost_logs() {
        for (max, expected) in [(Level(0), (false, true)), (Level::LOG_STARTS, (true, false))] {
            let peer = Peer { levels: Some(Levels { min: Level(0), max }), ..Peer::default() };
            let mut message = PeerMessage::Report(Report { is_witness: true, ..Report::default() });
            downgrade(&mut message, Some(&peer));
            let PeerMessage::Report(report) = message else { unreachable!() };
            assert_eq!((report.is_witness, report.lost_accepted), expected);
        }
    }
}
