//! Decides when a process without a lineage proposes one, and when it helps another to.
//!
//! A shard is created only while every voter is present and empty, because an absent voter may hold
//! its data. A process also waits for the operator if `raft.bootstrap` says so, or if a lineage may
//! exist on processes that its files do not list.

use std::collections::BTreeSet;

use rand::Rng;

use crate::ids::{ProcessId, Time};
use crate::replica::membership::View;
use crate::replica::message::{PeerMessage, Standing};
use crate::types::lineage::introduction::{BootstrapMode, Mandate};

use super::evidence;
use super::forming::{Forming, Progress, Unformed};

/// A Paxos round without a result is repeated after one to two times this.
const ROUND_MS: u64 = 150;
/// A round needs two round trips. On a slow network it gets this many instead of [`ROUND_MS`].
const ROUND_TRIPS: u64 = 3;
/// `mako-raft init` lapses if it is not repeated within this time.
const INIT_MS: u64 = 2_000;
/// After `mako-raft init`, the others wait this long for the designated process.
const INIT_PATIENCE_MS: u64 = 1_500;

/// A process that has dialled this one, and is not in its files, introduces itself within this time.
const STRANGER_MS: u64 = 5_000;

/// When a `mako-raft init` that is given now lapses.
pub fn init_end(now: Time) -> Time {
    now.plus_millis(INIT_MS)
}

/// The connected voters that have no lineage, including this process if it may take part.
pub fn unformed(view: &View) -> Unformed {
    let founders = &view.config.voters;
    let peers = view
        .peers
        .connected()
        .filter(|(process, peer)| peer.is_unformed() && founders.contains(process));
    let mut unformed: Unformed =
        peers.filter_map(|(process, peer)| Some((process, peer.run?))).collect();
    // Machines that were replaced must not form a shard of their own when they come back.
    if view.may_vote()
        && !view.is_leaving
        && view.exclusion.is_none()
        && !view.registry.has_moved(view.config.me)
    {
        unformed.insert(view.config.me, view.config.run);
    }
    unformed
}

/// Why a process has no lineage yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It has met members of a lineage, whose leader must admit it.
    Admission,
    /// `raft.bootstrap` is `manual`.
    Init,
    /// A member table proves that the shard has existed.
    Table,
    /// A process that the files lack has just dialled this one, and may have a lineage.
    Stranger,
    /// At the address of this peer runs a member of a shard with other files or another name.
    OtherShard(ProcessId),
    /// This voter has connected from another machine, and its listed address has not answered.
    Unanswered(ProcessId),
    /// Not all voters are connected, or they have not agreed yet.
    Voters,
}

/// The state of a process that belongs to no lineage. It is dropped when the process joins one.
pub struct Bootstrap {
    paxos: Forming,
    /// Members of a lineage that this process has met, and that have not announced a shutdown.
    members_met: BTreeSet<ProcessId>,
    /// Since when all voters have been connected and without a lineage.
    complete_since: Option<Time>,
    round_began: Time,
    /// How long the round may take on a fast network.
    round_ms: u64,
    /// As this process has last announced it.
    reaches_voter: bool,
    /// When the operator gave `mako-raft init` to this process, and when that lapses.
    init: Option<(Time, Time)>,
    /// When the same command to another process lapses.
    peers_init_end: Option<Time>,
    /// When a process that the files lack last dialled this one.
    stranger_seen: Option<Time>,
    last_write: u64,
}

impl Bootstrap {
    /// `last_write` is the number of the last write in a lineage that this process has left, or 0.
    pub fn new(view: &View, last_write: u64) -> Self {
        let config = view.config;
        let has_lineage = |standing: &Standing| standing.member.is_some();
        let members =
            view.peers.connected().filter(|(_, it)| it.standing.as_ref().is_some_and(has_lineage));
        Self {
            paxos: Forming::new(config.me, config.voters.clone()),
            members_met: members.map(|(process, _)| process).collect(),
            complete_since: None,
            round_began: view.now,
            round_ms: 0,
            reaches_voter: false,
            init: None,
            peers_init_end: None,
            stranger_seen: None,
            last_write,
        }
    }

    /// For a process that has just taken the member table of a lineage.
    pub fn of_existing_shard(view: &View, last_write: u64) -> Self {
        let members_met = view.peers.all().map(|(process, _)| process).collect();
        Self { members_met, ..Self::new(view, last_write) }
    }

    pub fn last_write(&self) -> u64 {
        self.last_write
    }

    pub fn highest_round(&self) -> u64 {
        self.paxos.highest_round()
    }

    pub fn members_met(&self) -> impl Iterator<Item = ProcessId> + '_ {
        self.members_met.iter().copied()
    }

    pub fn reaches_voter(&self) -> bool {
        self.reaches_voter
    }

    /// Returns whether the peers must be told that a voter has come into reach, or has gone.
    pub fn look_for_voter(&mut self, view: &View) -> bool {
        let reaches =
            evidence::reachable_voter(view).or(evidence::peer_in_other_shard(view)).is_some();
        std::mem::replace(&mut self.reaches_voter, reaches) != reaches
    }

    /// Every voter is connected and has no lineage.
    pub fn has_all_voters(&self, view: &View) -> bool {
        self.paxos.all_unformed(&unformed(view))
    }

    pub fn obstacle(&self, view: &View) -> Obstacle {
        self.objection(&unformed(view), view).unwrap_or(Obstacle::Voters)
    }

    /// The operator asks for a new shard. Returns false for a repetition.
    pub fn init(&mut self, now: Time) -> bool {
        let since = self.init.filter(|_| self.has_init(now)).map(|(since, _)| since);
        self.init = Some((since.unwrap_or(now), init_end(now)));
        since.is_none()
    }

    pub fn has_init(&self, now: Time) -> bool {
        self.init.is_some_and(|(_, end)| now < end)
    }

    /// The mandate of the lineage that this process has decided. A command that has lapsed during
    /// the round still counts.
    pub fn decided_mandate(&self) -> Mandate {
        if self.is_commanded(self.round_began) {
            Mandate::Commanded
        } else {
            Mandate::Automatic
        }
    }

    fn is_commanded(&self, now: Time) -> bool {
        self.has_init(now) || self.peers_init_end.is_some_and(|end| now < end)
    }

    /// A process that the files lack has dialled this one, and may have a lineage of this shard.
    pub fn stranger_dialled(&mut self, now: Time) {
        self.stranger_seen = Some(now);
    }

    /// The connection to `peer` has come up or gone down.
    pub fn link_changed(&mut self, peer: ProcessId) {
        self.paxos.forget(peer);
    }

    /// A new member table is in effect.
    pub fn members_changed(&mut self, view: &View) {
        self.paxos.set_voters(view.config.voters.clone());
        self.members_met.retain(|&process| view.peers.get(process).is_some());
    }

    pub fn on_standing(&mut self, from: ProcessId, standing: &Standing, now: Time) {
        if standing.details.is_some_and(|details| details.has_init) {
            self.peers_init_end = Some(init_end(now));
        }
        if standing.leaving {
            self.members_met.remove(&from);
        } else if standing.member.is_some() {
            self.members_met.insert(from);
        }
    }

    /// Starts a round if one is due.
    pub fn tick(&mut self, view: &View, rng: &mut impl Rng) -> Progress {
        let unformed = unformed(view);
        let is_complete = self.paxos.all_unformed(&unformed);
        self.complete_since = is_complete.then(|| self.complete_since.unwrap_or(view.now));
        let round_ms = self.round_ms * view.at_least_round_trips(ROUND_TRIPS, ROUND_MS) / ROUND_MS;
        let is_due =
            view.ms_since(self.round_began) >= round_ms && self.may_propose(&unformed, view);
        if !is_due || !unformed.contains_key(&view.config.me) {
            return Progress::default();
        }
        let lineage_id = rng.r#gen();
        (self.round_began, self.round_ms) = (view.now, ROUND_MS + rng.r#gen::<u64>() % ROUND_MS);
        self.paxos.propose(&unformed, lineage_id)
    }

    /// A Paxos message.
    pub fn on_message(&mut self, from: ProcessId, message: PeerMessage, view: &View) -> Progress {
        let unformed = unformed(view);
        // A proposer that has met nobody must not succeed while a member may be alive.
        let is_request = matches!(message, PeerMessage::Prepare(_) | PeerMessage::Accept(..));
        let refuses = is_request && self.objection(&unformed, view).is_some();
        if refuses || !unformed.contains_key(&view.config.me) {
            return Progress::default();
        }
        let reply = |message| Progress { messages: vec![(from, message)], ..Progress::default() };
        match message {
            PeerMessage::Prepare(ballot) => reply(self.paxos.on_prepare(ballot)),
            // Release 0.7.0 proposes with a majority, and other files may list fewer voters.
            PeerMessage::Accept(ballot, lineage) if self.paxos.names_all_voters(&lineage) => {
                reply(self.paxos.on_accept(ballot, lineage))
            }
            PeerMessage::Promise(ballot, accepted) => {
                self.paxos.on_promise(from, ballot, accepted, &unformed)
            }
            PeerMessage::Accepted(ballot) => self.paxos.on_accepted(from, ballot),
            PeerMessage::Refused(ballot) => {
                self.paxos.on_refused(ballot);
                Progress::default()
            }
            _ => Progress::default(),
        }
    }

    /// Why this process neither proposes nor helps a bootstrap.
    fn objection(&self, unformed: &Unformed, view: &View) -> Option<Obstacle> {
        let other_shard = evidence::peer_in_other_shard(view);
        // A peer does not say what it has found, so a finding of this process gives better advice.
        let warning = evidence::peer_beside_voter(view).filter(|_| other_shard.is_none());
        if evidence::reachable_voter(view).or(warning).is_some() {
            return Some(Obstacle::Admission);
        }
        if self.knows_of_a_lineage(unformed) {
            return Some(Obstacle::Admission);
        }
        if let Some(peer) = other_shard {
            return Some(Obstacle::OtherShard(peer));
        }
        if !self.is_commanded(view.now) {
            if view.config.start.bootstrap == BootstrapMode::Manual {
                return Some(Obstacle::Init);
            }
            // A shard in memory begins empty whenever all of its processes have stopped.
            if view.registry.has_seen_table() && view.config.durable {
                return Some(Obstacle::Table);
            }
            if self.stranger_seen.is_some_and(|at| view.ms_since(at) < STRANGER_MS) {
                return Some(Obstacle::Stranger);
            }
        }
        if !self.paxos.all_unformed(unformed) {
            return None;
        }
        evidence::unanswered_voter(view, &[]).map(Obstacle::Unanswered)
    }

    /// A lineage has been met, and not every voter has denied having it.
    fn knows_of_a_lineage(&self, unformed: &Unformed) -> bool {
        !self.members_met.is_empty() && !self.paxos.all_unformed(unformed)
    }

    fn may_propose(&self, unformed: &Unformed, view: &View) -> bool {
        let Some(since) = self.complete_since else { return false };
        if self.objection(unformed, view).is_some() {
            return false;
        }
        let config = view.config;
        let is_designated = config.designated == Some(config.me);
        if is_designated && config.campaign_at_start {
            return true;
        }
        // The designated process hears of the command, and should be the first leader.
        if let Some((given, _)) = self.init
            && self.has_init(view.now)
        {
            let wait_ms = config.designated.map_or(0, |_| INIT_PATIENCE_MS);
            return view.ms_since(given.max(since)) >= wait_ms;
        }
        // A process that stands back is the last to propose, because all may have been told to.
        let waits = if config.campaign_at_start { 1 } else { 2 };
        !self.is_commanded(view.now) && view.ms_since(since) >= waits * config.timing.form_wait_ms
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::mock::StepRng;

    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::replica::message::Ballot;
    use crate::types::lineage::introduction::Details;

    const BALLOT: Ballot = Ballot { round: 1, process: 1 };

    fn proposes(bootstrap: &mut Bootstrap, world: &World) -> bool {
        !bootstrap.tick(&world.view(), &mut StepRng::new(7, 1)).messages.is_empty()
    }

    fn answers(bootstrap: &mut Bootstrap, world: &World, message: PeerMessage) -> bool {
        !bootstrap.on_message(ProcessId(1), message, &world.view()).messages.is_empty()
    }

    /// Process `me` is connected to these empty processes.
    fn beside(me: u16, peers: &[u16], mode: BootstrapMode) -> (World, Bootstrap) {
        let mut world = World::new(me);
        world.config.start.bootstrap = mode;
        let bootstrap = Bootstrap::new(&world.view(), 0);
        peers.iter().for_each(|&peer| world.connect(peer, standing(None)));
        (world, bootstrap)
    }

    #[test]
    fn neither_time_nor_init_makes_up_for_a_missing_voter() {
        for mode in [BootstrapMode::Auto, BootstrapMode::Manual] {
            let (mut world, mut bootstrap) = beside(0, &[1], mode);
            for _ in 0..100 {
                world.pass_ms(INIT_MS / 2);
                bootstrap.init(world.view().now);
                assert!(!proposes(&mut bootstrap, &world));
            }
            world.connect(2, standing(None));
            assert!(proposes(&mut bootstrap, &world));
            assert!(!proposes(&mut bootstrap, &world), "a round is running");
        }
    }

    #[test]
    fn the_wait_for_the_designated_process_begins_when_the_last_voter_arrives() {
        let (mut world, mut bootstrap) = beside(1, &[0], BootstrapMode::Auto);
        assert!(!proposes(&mut bootstrap, &world));
        world.pass_ms(60_000);
        world.connect(2, standing(None));
        assert!(!proposes(&mut bootstrap, &world));
        world.pass_ms(world.config.timing.form_wait_ms - 1);
        assert!(!proposes(&mut bootstrap, &world));
        world.pass_ms(1);
        assert!(proposes(&mut bootstrap, &world));
    }

    #[test]
    fn a_lineage_that_lacks_a_voter_is_not_accepted() {
        let (world, mut bootstrap) = beside(0, &[1], BootstrapMode::Auto);
        let accept = |members| PeerMessage::Accept(BALLOT, lineage(7, members));
        assert!(!answers(&mut bootstrap, &world, accept(2)));
        assert!(answers(&mut bootstrap, &world, accept(3)));
    }

    #[test]
    fn a_peer_that_reaches_a_voter_is_not_outvoted() {
        let (mut world, mut bootstrap) = beside(0, &[1], BootstrapMode::Auto);
        for reaches_voter in [true, false] {
            let details = Details { reaches_voter, ..Details::default() };
            world.connect(2, Standing { details: Some(details), ..standing(None) });
            assert_eq!(proposes(&mut bootstrap, &world), !reaches_voter);
        }
    }

    #[test]
    fn a_manual_bootstrap_needs_a_command_that_has_not_lapsed() {
        let (mut world, mut bootstrap) = beside(0, &[1, 2], BootstrapMode::Manual);
        bootstrap.init(Time(0));
        world.pass_ms(INIT_MS);
        assert!(!answers(&mut bootstrap, &world, PeerMessage::Prepare(BALLOT)));
        assert!(!proposes(&mut bootstrap, &world));
        assert!(bootstrap.init(world.view().now) && proposes(&mut bootstrap, &world));
    }

    #[test]
    fn with_a_member_table_only_a_shard_in_memory_starts_again() {
        for durable in [false, true] {
            let (mut world, mut bootstrap) = beside(0, &[1, 2], BootstrapMode::Auto);
            _ = world.registry.learn(&crate::types::samples::seed(3).next_version().into());
            world.config.durable = durable;
            assert_eq!(proposes(&mut bootstrap, &world), !durable);
        }
    }

    #[test]
    fn a_process_that_has_met_a_member_stays_out_until_all_voters_are_empty() {
        let (mut world, mut bootstrap) = beside(0, &[1], BootstrapMode::Auto);
        bootstrap.on_standing(ProcessId(2), &standing(Some((lineage(9, 3), member(2)))), Time(0));
        assert!(!answers(&mut bootstrap, &world, PeerMessage::Prepare(BALLOT)));
        assert_eq!(bootstrap.obstacle(&world.view()), Obstacle::Admission);
        world.connect(2, standing(None));
        assert!(proposes(&mut bootstrap, &world));
    }
}
