//! How a leader admits, promotes and removes Raft members, and gives them log starts.
//!
//! One change runs at a time. raft-rs silently turns a refused change into an empty entry, so none
//! is remembered: each tick derives the next one from the present state.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{LogIndex, MemberId, ProcessId, RunId};
use crate::replica::config::majority_of;
use crate::replica::lineage::Member;
use crate::replica::message::{PeerMessage, Standing};
use crate::replica::node::{members, Node};

use super::peers::Peer;
use super::{unlisted, Leader};

/// A change of the Raft configuration.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    Admit(Member),
    Promote(MemberId, ProcessId),
    Remove(MemberId, ProcessId),
    Depart(MemberId, ProcessId),
    LeaveJoint,
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Change::Admit(m) => write!(
                f,
                "admitting incarnation {} of {} as {} (learner first)",
                m.run, m.process, m.id
            ),
            Change::Promote(id, process) => write!(f, "promoting {id} of {process} to voter"),
            Change::Remove(id, process) => {
                write!(f, "removing {id} of {process}, which is no longer in the files")
            }
            Change::Depart(id, process) => {
                write!(f, "removing {id} of {process} from the Raft configuration")
            }
            Change::LeaveJoint => {
                f.write_str("leaving the joint configuration that an earlier leader entered")
            }
        }
    }
}

impl Change {
    pub fn propose(&self, node: &mut Node) {
        let conf = node.log().conf_state().clone();
        match *self {
            Change::Admit(member) => {
                let former: Vec<MemberId> =
                    node.members().of_process(&conf.learners, member.process, None).collect();
                let entry = members::admit_learner(member.id, former.into_iter());
                node.propose_change(&entry, &members::encode_member(&member));
            }
            Change::Promote(id, process) => {
                let ids: Vec<u64> = conf.voters.iter().chain(&conf.learners).copied().collect();
                let former: Vec<MemberId> =
                    node.members().of_process(&ids, process, Some(id)).collect();
                node.propose_change(&members::promote(id, former.into_iter()), &[]);
            }
            Change::Remove(id, _) | Change::Depart(id, _) => {
                node.propose_change(&members::remove(id), &[]);
            }
            Change::LeaveJoint => {
                node.propose_change(&Default::default(), &[]);
            }
        }
    }
}

/// What a leader remembers about admissions. It is dropped with the leadership.
#[derive(Debug, Default)]
pub struct Admission {
    /// The log start that each member has been given.
    starts: BTreeMap<MemberId, LogIndex>,
}

impl Admission {
    pub fn starts_offered(&mut self, members: &BTreeSet<MemberId>, start: LogIndex) {
        self.starts.extend(members.iter().map(|&member| (member, start)));
    }

    /// The next change. `departure` gives a member that the member table no longer needs.
    pub fn due_change(
        &self,
        leader: &Leader,
        departure: impl FnOnce() -> Option<(MemberId, ProcessId)>,
    ) -> Option<Change> {
        if !leader.node.may_change_members() {
            return None;
        }
        if leader.node.is_stuck_in_joint() {
            return Some(Change::LeaveJoint);
        }
        self.due_promotion(leader)
            .or_else(|| due_admission(leader))
            .or_else(|| departure().map(|(id, process)| Change::Depart(id, process)))
            .or_else(|| {
                unlisted::due_removal(leader).map(|(id, process)| Change::Remove(id, process))
            })
    }

    /// A learner is promoted as soon as that neither delays commits nor leaves an entry without a voter.
    fn due_promotion(&self, leader: &Leader) -> Option<Change> {
        let mut ready = self.eligible_learners(leader);
        let member = ready.find(|member| missing_for_majority(leader, member) == 0)?;
        Some(Change::Promote(member.id, member.process))
    }

    /// The most advanced learner whose promotion waits only for it to reach the end of the log.
    pub fn awaited_learner(&self, leader: &Leader) -> Option<Member> {
        let is_awaited = |member: &Member| {
            missing_for_majority(leader, member) == 1
                && !leader.has_the_end(leader.node.matched(member.id).0)
        };
        self.eligible_learners(leader)
            .filter(is_awaited)
            .max_by_key(|it| leader.node.matched(it.id))
    }

    /// The learners that can be promoted without leaving an entry without a voter.
    fn eligible_learners<'a>(&'a self, leader: &'a Leader) -> impl Iterator<Item = Member> + 'a {
        let Leader { node, view, .. } = leader;
        node.log().conf_state().learners.iter().filter_map(move |&raw| {
            let member = node.members().get(raw)?;
            let peer = view.peers.get(member.process)?;
            // One that is shutting down would take its vote with it.
            let is_connected =
                peer.member_in(node.lineage().id) == Some(member.id) && !peer.is_leaving();
            // Until a new member has answered, raft-rs assumes that it has everything.
            let has_answered = node.progress(member.id)?.matched > 0 && !node.has_outrun(member.id);
            let is_voter = view.config.voters.contains(&member.process)
                && !view.registry.is_leaving(member.process);
            // The report may be older than the log start that this leader has given it.
            let start =
                peer.report?.start.max(self.starts.get(&member.id).copied().unwrap_or_default());
            let is_eligible =
                is_voter && is_connected && has_answered && !is_left_behind(leader, member, peer);
            (is_eligible && others_hold(leader, member, start)).then_some(*member)
        })
    }
}

/// A newcomer runs on the machine from which it is being moved, and every majority would need it. It
/// loses its links once the new machine starts, and nobody could then admit that one.
fn is_left_behind(Leader { node, view, .. }: &Leader, member: &Member, peer: &Peer) -> bool {
    let Some(table) = view.registry.table().filter(|it| it.unfinished_move(member.process)) else {
        return false;
    };
    let address = peer.standing.as_ref().and_then(Standing::address);
    let others = remaining_voters(node, member).len();
    others < majority_of(others + 1)
        && address.is_some()
        && address != table.address_digest(member.process)
}

/// The messages that tell admitted processes their member ids.
pub fn due_welcomes(leader: &Leader) -> Vec<(ProcessId, PeerMessage)> {
    let welcome =
        |(process, id)| (process, PeerMessage::Welcome(leader.node.lineage().clone(), id));
    unaware_members(leader).into_iter().map(welcome).collect()
}

/// The processes whose connected incarnation is a member and does not know it.
fn unaware_members(Leader { node, view, .. }: &Leader) -> Vec<(ProcessId, MemberId)> {
    let unaware = view.peers.connected().filter(|(_, peer)| needs_a_seat(node, peer));
    unaware
        .filter_map(|(process, peer)| Some((process, seat_of(node, process, peer.run?)?)))
        .collect()
}

/// The members that need entries from before this log, and may be given a log start.
///
/// A leader without a database gives one only to members that have nothing to lose, because the
/// others may have what it lacks. A learner keeps its log during a change, because its promotion
/// was judged by where that log begins. `can_recover`: the process has a snapshot that its log
/// continues, so it is about to have a database even if it is a witness. `rebuilt` gets one although
/// this log has its entries.
pub fn due_log_starts(
    Leader { node, view, .. }: &Leader,
    can_recover: impl Fn(ProcessId) -> bool,
    rebuilt: Option<ProcessId>,
) -> BTreeSet<MemberId> {
    let has_nothing_to_lose = |process: ProcessId, peer: &Peer| {
        let is_witness = |its: &Standing| its.is_witness && !can_recover(process);
        peer.standing
            .as_ref()
            .is_some_and(|its| is_witness(its) || its.log_end == Default::default())
    };
    let may_restart = |member: MemberId| {
        node.may_change_members() || !node.log().conf_state().learners.contains(&member.get())
    };
    let peers = view.peers.connected();
    let peers = peers.filter(|&(it, peer)| view.has_database || has_nothing_to_lose(it, peer));
    let due = peers.filter_map(|(process, peer)| {
        let member = peer.member_in(node.lineage().id)?;
        (node.has_outrun(member) || rebuilt == Some(process)).then_some(member)
    });
    due.filter(|&member| may_restart(member)).collect()
}

/// With `newcomer` as a voter, how many more voters would have to keep up for commits to continue.
fn missing_for_majority(leader: &Leader, newcomer: &Member) -> usize {
    let node = leader.node;
    let keeps_up = |&&id: &&u64| {
        let has_the_end = |id| leader.has_the_end(node.matched(id).0);
        id == node.id().get() || MemberId::new(id).is_some_and(has_the_end)
    };
    let remaining = remaining_voters(node, newcomer);
    let keeping_up = remaining.iter().chain([&newcomer.id.get()]).filter(keeps_up).count();
    majority_of(remaining.len() + 1).saturating_sub(keeping_up)
}

/// The remaining voters have the log up to `start`, where the newcomer's begins. Otherwise an entry
/// could be lost while voters are replaced one by one. A voter that needs a log start itself, or has
/// long been absent or without progress, has nothing to keep.
fn others_hold(Leader { node, view, .. }: &Leader, newcomer: &Member, start: LogIndex) -> bool {
    let others =
        remaining_voters(node, newcomer).into_iter().filter_map(|id| node.members().get(id));
    others.filter(|member| member.id != node.id()).all(|member| {
        let peer = view.peers.get(member.process);
        let absent_ms = view.config.timing.absent_ms;
        let is_away = peer.is_none_or(|peer| {
            !peer.was_heard_as(member, view.now, absent_ms)
                || peer.progress.stopped_ms(view.now) >= absent_ms
        });
        let matched = node.matched(member.id);
        is_away || node.has_outrun(member.id) || matched >= start
    })
}

fn due_admission(Leader { node, view, .. }: &Leader) -> Option<Change> {
    let may_join = |&(process, _): &(ProcessId, &Peer)| {
        view.config.belongs(process) && !view.registry.is_leaving(process)
    };
    view.peers.connected().filter(may_join).find_map(|(process, peer)| {
        let run = peer.run.filter(|_| needs_a_seat(node, peer))?;
        // Until then the process may be running twice.
        let is_quiet = peer.former_heard.is_none_or(|at| view.ms_since(at) >= view.election_ms);
        let is_new = seat_of(node, process, run).is_none();
        let id = node.members().next_id();
        (is_quiet && is_new).then_some(Change::Admit(Member { process, run, id }))
    })
}

/// The voters without the former members of `newcomer`'s process.
fn remaining_voters(node: &Node, newcomer: &Member) -> Vec<u64> {
    let is_former =
        |id: u64| node.members().get(id).is_some_and(|member| member.process == newcomer.process);
    node.log().conf_state().voters.iter().copied().filter(|&id| !is_former(id)).collect()
}

/// The connected incarnation believes that it is no member, or has been replaced without its knowledge.
fn needs_a_seat(node: &Node, peer: &Peer) -> bool {
    let lineage = node.lineage().id;
    let is_removed = |id: MemberId| {
        node.members().has_admitted(id) && node.may_change_members() && node.progress(id).is_none()
    };
    peer.may_be_admitted_to(lineage) || peer.member_in(lineage).is_some_and(is_removed)
}

/// The present member id of an incarnation. One that was admitted and removed without ever learning
/// of it has sent nothing under that id, and may be given another.
fn seat_of(node: &Node, process: ProcessId, run: RunId) -> Option<MemberId> {
    let conf = node.log().conf_state();
    let current =
        |id: &MemberId| conf.voters.contains(&id.get()) || conf.learners.contains(&id.get());
    node.members().of_run(process, run).find(current)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};

    fn leader<'a>(world: &'a World, node: &'a Node) -> Leader<'a> {
        Leader { view: world.view(), node, recent_end: None }
    }

    #[test]
    fn an_empty_process_is_told_its_seat_or_admitted_to_a_new_one() {
        let mut world = World::new(0);
        let node = world.node(lineage(7, 2));
        world.connect(1, standing(None));
        assert_eq!(unaware_members(&leader(&world, &node)), [(ProcessId(1), member(1))]);
        assert_eq!(due_admission(&leader(&world, &node)), None);
        world.connect(2, standing(None));
        let admitted = Member { process: ProcessId(2), run: RunId(1), id: member(2) };
        assert_eq!(due_admission(&leader(&world, &node)), Some(Change::Admit(admitted)));
    }

    #[test]
    fn a_process_that_may_be_running_twice_waits_for_an_election_timeout() {
        let mut world = World::new(0);
        let node = world.node(lineage(7, 2));
        world.connect(2, standing(None));
        world.peers.connected_mut(ProcessId(2)).unwrap().former_heard = Some(Default::default());
        assert_eq!(due_admission(&leader(&world, &node)), None);
        world.pass_ms(world.config.timing.election_ms);
        assert!(due_admission(&leader(&world, &node)).is_some());
    }

    #[test]
    fn a_restarted_member_is_not_absent_as_soon_as_its_connection_ends() {
        let mut world = World::new(0);
        let restarted = Member { process: ProcessId(1), run: RunId(99), id: member(1) };
        world.connect(1, standing(Some((lineage(7, 2), member(1)))));
        world.peers.down(ProcessId(1));
        let is_heard = |world: &World| {
            world.peers.get(ProcessId(1)).unwrap().was_heard_as(&restarted, world.view().now, 1_000)
        };
        assert!(is_heard(&world));
        world.pass_ms(1_000);
        assert!(!is_heard(&world));
    }
}
