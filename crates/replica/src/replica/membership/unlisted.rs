//! Raft members that the member table no longer lists.
//!
//! A table can be newer than the Raft log, for example if a replica runs from an old copy.

use crate::ids::{MemberId, ProcessId};

use super::peers::Peer;
use super::Leader;

/// Such a member is removed once all remaining voters are connected and keep up, so that
/// the removal costs no extra fault tolerance.
pub(super) fn due_removal(leader: &Leader) -> Option<(MemberId, ProcessId)> {
    let member = who_was_taken_out(leader)?;
    (what_keeps(leader, member).is_none()).then_some(member)
}

fn who_was_taken_out(leader: &Leader) -> Option<(MemberId, ProcessId)> {
    let (node, view) = (leader.node, &leader.view);
    let conf = node.log().conf_state();
    let members = conf.voters.iter().chain(&conf.learners).filter_map(|&id| node.members().get(id));
    let gone =
        members.filter(|member| !view.config.belongs(member.process) && member.id != node.id());
    let gone = gone.map(|member| (member.id, member.process));
    // A dead member goes first, because it costs the most to keep. One that is only silent may
    // return, unlike one whose process has started again without its data.
    let is_lost = |process: ProcessId| view.peers.get(process).is_some_and(Peer::is_unformed);
    gone.min_by_key(|&gone| (is_there(leader, gone), !is_lost(gone.1), gone))
}

/// This member is connected, and not just a later incarnation of its process.
fn is_there(leader: &Leader, (id, process): (MemberId, ProcessId)) -> bool {
    leader.view.member_of(process, leader.node.lineage().id) == Some(id)
}

/// Why `gone` stays a member for now.
fn what_keeps(leader: &Leader, gone: (MemberId, ProcessId)) -> Option<String> {
    let (node, view) = (leader.node, &leader.view);
    let lineage = node.lineage().id;
    let votes = |process: ProcessId| {
        let id = view.peers.get(process).and_then(|peer| peer.member_in(lineage));
        id.is_some_and(|id| node.has_voter(id) && leader.has_the_end(node.matched(id).0))
    };
    let others = || view.config.voters.iter().copied().filter(|&process| process != view.config.me);
    if let Some(process) = others().find(|&process| !votes(process)) {
        return Some(format!("{process} votes and keeps up"));
    }
    let has_database = |process: ProcessId| {
        let report = view.peers.get(process).and_then(|peer| peer.report);
        report.is_some_and(|report| !report.is_witness)
    };
    let goes_with_one = is_there(leader, gone) && has_database(gone.1);
    let is_last = goes_with_one && others().next().is_some() && !others().any(has_database);
    (is_last || !view.has_database)
        .then(|| "a remaining process has a complete database".to_owned())
}

/// What the leader waits for. Returns a key that tells the notice from others, and its text.
pub fn notice(leader: &Leader) -> Option<(String, String)> {
    let gone = who_was_taken_out(leader)?;
    let why = what_keeps(leader, gone)?;
    let text = format!("{} is no longer listed, and remains a member until {why}", gone.1);
    Some((why, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, World};

    #[test]
    fn an_unlisted_member_is_removed_only_while_the_remaining_voters_keep_up() {
        let mut world = World::new(0);
        let node = world.node(lineage(7, 3));
        let due = |world: &World| {
            let leader = Leader { view: world.view(), node: &node, recent_end: None };
            due_removal(&leader).map(|(_, process)| process.0)
        };
        assert_eq!(due(&world), None);
        world.config.voters.pop();
        assert_eq!(due(&world), None, "process 1 is away");
        world.config.voters = vec![ProcessId(0)];
        assert_eq!(due(&world), Some(1));
    }
}
