//! Decides when a process without a lineage proposes one, and when it helps another to.
//!
//! A process that knows of an existing lineage does neither, until every voter has said that it
//! has none. Otherwise a minority that restarts behind a partition could bootstrap a second shard.
//! It also waits for the operator if `raft.bootstrap` says so, or if a lineage may exist unseen.

use std::collections::BTreeSet;

use rand::Rng;

use crate::ids::{ProcessId, Time};
use crate::replica::membership::View;
use crate::replica::message::{PeerMessage, Standing};
use crate::types::lineage::introduction::{BootstrapMode, Mandate, Presence};

use super::evidence;
use super::forming::{Forming, Progress, Unformed};

/// With a majority connected, the designated process waits this long for the rest. At a normal
/// start all voters then are members from the first entry on.
const GATHER_MS: u64 = 150;
/// A Paxos round without a majority is repeated after one to two times this.
const ROUND_MS: u64 = 150;
/// A round needs two round trips. On a slow network it gets this many instead of [`ROUND_MS`].
const ROUND_TRIPS: u64 = 3;
/// After this many times `form_wait_ms`, the others no longer wait for a connected designated process.
const PATIENCE_WAITS: u64 = 3;
/// `mako-raft init` lapses if it is not repeated within this time.
const INIT_MS: u64 = 2_000;
/// After `mako-raft init`, the others wait this long for a connected designated process.
const INIT_PATIENCE_MS: u64 = 1_500;

/// A process that has dialled this one, and is not in its files, introduces itself within this time.
const STRANGER_MS: u64 = 5_000;

/// When a `mako-raft init` that is given now lapses.
pub fn init_end(now: Time) -> Time {
    now.plus_millis(INIT_MS)
}

/// The connected voters that have no lineage, including this process if it may take part.
pub fn unformed(view: &View) -> Unformed {
    let founders = view.config.founders();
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
    /// `raft.restore` names this survivor.
    Survivor(ProcessId),
    /// `raft.bootstrap` is `manual`.
    Init,
    /// A member table proves that the shard has existed.
    Table,
    /// A process that the files lack has just dialled this one, and may have a lineage.
    Stranger,
    /// At the address of this peer runs a member of a shard with other files or another name.
    OtherShard(ProcessId),
    /// This voter may be running, and has not reported its lineage.
    Unanswered(ProcessId),
    /// A majority is not enough this time.
    AllVoters,
    /// Too few voters are connected, or they have not agreed yet.
    Majority,
}

/// The state of a process that belongs to no lineage. It is dropped when the process joins one.
pub struct Bootstrap {
    paxos: Forming,
    /// Members of a lineage that this process has met, and that have not announced a shutdown.
    members_met: BTreeSet<ProcessId>,
    /// The survivor that `raft.restore` names.
    survivor: Option<ProcessId>,
    /// Since when a majority of the voters has been connected and without a lineage.
    majority_since: Option<Time>,
    round_began: Time,
    /// How long the round may take on a fast network.
    round_ms: u64,
    needs_all: bool,
    /// As this process has last announced it.
    reaches_voter: bool,
    /// When the designated process was last connected.
    designated_seen: Option<Time>,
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
            paxos: Forming::new(config.me, config.founders(), config.founding_quorum()),
            members_met: members.map(|(process, _)| process).collect(),
            survivor: config.restore.as_ref().map(|command| command.survivor),
            majority_since: None,
            round_began: view.now,
            round_ms: 0,
            needs_all: config.forms_with_all(),
            reaches_voter: false,
            designated_seen: None,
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

    pub fn has_majority(&self, view: &View) -> bool {
        self.paxos.has_majority(&unformed(view))
    }

    pub fn obstacle(&self, view: &View) -> Obstacle {
        let quorum = if self.needs_all { Obstacle::AllVoters } else { Obstacle::Majority };
        match self.objection(&unformed(view), view) {
            // Until its inquiry has ended, the voter is merely missing.
            Some(Obstacle::Unanswered(voter))
                if view.contacts.presence(voter).is_none() && !self.has_majority(view) =>
            {
                quorum
            }
            objection => objection.unwrap_or(quorum),
        }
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

    /// The mandate of a lineage that another process has just decided.
    pub fn present_mandate(&self, view: &View) -> Mandate {
        if self.is_commanded(view.now) || view.config.start.bootstrap == BootstrapMode::Manual {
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
        self.paxos.set_voters(view.config.founders(), view.config.founding_quorum());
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
        let designated = view.config.designated.and_then(|process| view.peers.get(process));
        if designated.is_some_and(|peer| peer.run.is_some()) {
            self.designated_seen = Some(view.now);
        }
        let has_majority = self.paxos.has_majority(&unformed);
        self.majority_since = has_majority.then(|| self.majority_since.unwrap_or(view.now));
        let round_ms = self.round_ms * view.at_least_round_trips(ROUND_TRIPS, ROUND_MS) / ROUND_MS;
        let is_due =
            view.ms_since(self.round_began) >= round_ms && self.may_propose(&unformed, view);
        if !is_due || !unformed.contains_key(&view.config.me) {
            return Progress::default();
        }
        let lineage_id = rng.r#gen();
        (self.round_began, self.round_ms) = (view.now, ROUND_MS + rng.r#gen::<u64>() % ROUND_MS);
        let progress = self.paxos.propose(&unformed, lineage_id);
        self.needs_all |= progress.waits_for_all;
        progress
    }

    /// A Paxos message.
    pub fn on_message(&mut self, from: ProcessId, message: PeerMessage, view: &View) -> Progress {
        let unformed = unformed(view);
        // A proposer that has met nobody must not get its majority while a member may be alive.
        let is_request = matches!(message, PeerMessage::Prepare(_) | PeerMessage::Accept(..));
        let refuses = is_request && self.objection(&unformed, view).is_some();
        let lacks_voters = view.config.forms_with_all() && !self.paxos.all_unformed(&unformed);
        if refuses || lacks_voters || !unformed.contains_key(&view.config.me) {
            return Progress::default();
        }
        let reply = |message| Progress { messages: vec![(from, message)], ..Progress::default() };
        let progress = match message {
            PeerMessage::Prepare(ballot) => reply(self.paxos.on_prepare(ballot)),
            PeerMessage::Accept(ballot, lineage) => reply(self.paxos.on_accept(ballot, lineage)),
            PeerMessage::Promise(ballot, accepted) => {
                self.paxos.on_promise(from, ballot, accepted, &unformed)
            }
            PeerMessage::Accepted(ballot) => self.paxos.on_accepted(from, ballot),
            PeerMessage::Refused(ballot) => {
                self.paxos.on_refused(ballot);
                Progress::default()
            }
            _ => Progress::default(),
        };
        self.needs_all |= progress.waits_for_all;
        progress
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
            let survivor = self.survivor.filter(|_| self.members_met.is_empty());
            return Some(survivor.map_or(Obstacle::Admission, Obstacle::Survivor));
        }
        if let Some(peer) = other_shard {
            return Some(Obstacle::OtherShard(peer));
        }
        let begins_empty = !view.config.durable && self.paxos.all_unformed(unformed);
        let overridden: &[Presence] = match view.config.start.bootstrap {
            _ if self.is_commanded(view.now) => &[Presence::Silent, Presence::OtherFiles],
            BootstrapMode::Manual => return Some(Obstacle::Init),
            _ if view.registry.has_seen_table() && !begins_empty => return Some(Obstacle::Table),
            _ if self.stranger_seen.is_some_and(|at| view.ms_since(at) < STRANGER_MS) => {
                return Some(Obstacle::Stranger)
            }
            BootstrapMode::Auto => &[],
        };
        evidence::unanswered_voter(view, overridden).map(Obstacle::Unanswered)
    }

    /// `raft.restore` names a lineage, or one has been met and not every voter has denied having it.
    fn knows_of_a_lineage(&self, unformed: &Unformed) -> bool {
        let is_named = self.survivor.is_some();
        is_named || !self.members_met.is_empty() && !self.paxos.all_unformed(unformed)
    }

    fn may_propose(&self, unformed: &Unformed, view: &View) -> bool {
        let Some(since) = self.majority_since.filter(|_| self.objection(unformed, view).is_none())
        else {
            return false;
        };
        let (config, wait_ms) = (view.config, view.config.timing.form_wait_ms);
        // The designated process hears of the command, and should be the first leader if it runs.
        if let Some((given, _)) = self.init.filter(|_| self.has_init(view.now)) {
            let has_designated = config.designated.is_some_and(|it| unformed.contains_key(&it));
            let wait_ms = if has_designated { INIT_PATIENCE_MS } else { GATHER_MS };
            if view.ms_since(given.max(since)) >= wait_ms {
                return true;
            }
        }
        if self.is_commanded(view.now) && config.designated != Some(config.me) {
            return false;
        }
        if !config.campaign_at_start {
            // Later than all others, but not never: every process may have been told to stand back.
            return view.ms_since(config.now) >= (PATIENCE_WAITS + 1) * wait_ms;
        }
        if config.designated == Some(config.me) {
            return self.paxos.all_unformed(unformed)
                || view.ms_since(since) >= view.at_least_round_trips(1, GATHER_MS);
        }
        let alone_since = self.designated_seen.unwrap_or(config.now).max(config.now);
        view.ms_since(alone_since) >= wait_ms
            || view.ms_since(config.now) >= PATIENCE_WAITS * wait_ms
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::mock::StepRng;

    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::replica::message::Ballot;

    fn proposes(bootstrap: &mut Bootstrap, world: &World) -> bool {
        !bootstrap.tick(&world.view(), &mut StepRng::new(7, 1)).messages.is_empty()
    }

    #[test]
    fn the_designated_process_waits_briefly_for_the_last_voter() {
        let mut world = World::new(0);
        let mut bootstrap = Bootstrap::new(&world.view(), 0);
        world.connect(1, standing(None));
        assert!(!proposes(&mut bootstrap, &world));
        world.pass_ms(GATHER_MS);
        assert!(proposes(&mut bootstrap, &world));
        assert!(!proposes(&mut bootstrap, &world), "a round is running");
    }

    #[test]
    fn the_others_wait_longer_for_a_designated_process_that_is_connected() {
        for (peer, waits) in [(2, 1), (0, PATIENCE_WAITS)] {
            let mut world = World::new(1);
            let mut bootstrap = Bootstrap::new(&world.view(), 0);
            world.connect(peer, standing(None));
            world.pass_ms(waits * world.config.timing.form_wait_ms - 1);
            assert!(!proposes(&mut bootstrap, &world));
            world.pass_ms(1);
            assert!(proposes(&mut bootstrap, &world));
        }
    }

    /// Process 0 has been connected to the empty process 1 for long enough to propose.
    fn two_of_three(prepare: impl FnOnce(&mut World)) -> (World, Bootstrap) {
        let mut world = World::new(0);
        prepare(&mut world);
        let mut bootstrap = Bootstrap::new(&world.view(), 0);
        world.connect(1, standing(None));
        proposes(&mut bootstrap, &world);
        world.pass_ms(GATHER_MS);
        (world, bootstrap)
    }

    #[test]
    fn the_third_voter_must_be_found_absent_and_init_overrides_only_its_silence() {
        for (presence, expected) in [
            (None, [false, false]),
            (Some(Presence::EarlierRelease), [false, false]),
            (Some(Presence::Silent), [false, true]),
            (Some(Presence::Absent), [true, true]),
        ] {
            let outcome = [false, true].map(|has_init| {
                let (mut world, mut bootstrap) = two_of_three(|it| it.config.start.inquires = true);
                world.contacts.tick(&[ProcessId(2)], true, Time(0));
                if let Some(presence) = presence {
                    world.contacts.inquiry_ended(ProcessId(2), presence, Time(0));
                }
                if has_init {
                    bootstrap.init(Time(0));
                }
                proposes(&mut bootstrap, &world)
            });
            assert_eq!(outcome, expected, "{presence:?}");
        }
    }

    #[test]
    fn a_peer_that_reaches_a_voter_is_not_outvoted() {
        let (mut world, mut bootstrap) = two_of_three(|_| {});
        for reaches_voter in [true, false] {
            let details = crate::types::lineage::introduction::Details {
                reaches_voter,
                ..Default::default()
            };
            world.connect(2, Standing { details: Some(details), ..standing(None) });
            assert_eq!(proposes(&mut bootstrap, &world), !reaches_voter);
        }
    }

    #[test]
    fn a_manual_bootstrap_needs_a_command_that_has_not_lapsed() {
        let (mut world, mut bootstrap) =
            two_of_three(|it| it.config.start.bootstrap = BootstrapMode::Manual);
        bootstrap.init(Time(0));
        world.pass_ms(INIT_MS);
        let prepare = PeerMessage::Prepare(Ballot { round: 1, process: 1 });
        assert!(bootstrap.on_message(ProcessId(1), prepare, &world.view()).messages.is_empty());
        assert!(!proposes(&mut bootstrap, &world));
        assert!(bootstrap.init(world.view().now) && proposes(&mut bootstrap, &world));
    }

    #[test]
    fn with_a_member_table_only_a_complete_shard_in_memory_starts_again() {
        for durable in [false, true] {
            let table = crate::types::samples::seed(3).next_version().into();
            let (mut world, mut bootstrap) = two_of_three(|it| _ = it.registry.learn(&table));
            world.config.durable = durable;
            assert_eq!(bootstrap.obstacle(&world.view()), Obstacle::Table);
            world.connect(2, standing(None));
            assert_eq!(proposes(&mut bootstrap, &world), !durable);
        }
    }

    #[test]
    fn a_process_that_has_met_a_member_stays_out_until_all_voters_are_empty() {
        let mut world = World::new(0);
        let mut bootstrap = Bootstrap::new(&world.view(), 0);
        bootstrap.on_standing(ProcessId(2), &standing(Some((lineage(9, 3), member(2)))), Time(0));
        world.connect(1, standing(None));
        proposes(&mut bootstrap, &world);
        world.pass_ms(60_000);
        let prepare = PeerMessage::Prepare(Ballot { round: 1, process: 1 });
        assert!(bootstrap.on_message(ProcessId(1), prepare, &world.view()).messages.is_empty());
        assert!(!proposes(&mut bootstrap, &world));
        assert_eq!(bootstrap.obstacle(&world.view()), Obstacle::Admission);
        world.connect(2, standing(None));
        assert!(proposes(&mut bootstrap, &world));
    }
}
