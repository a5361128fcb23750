//! Membership changes by `raft.moved_from`, in a shard that has no member table yet.
//!
//! The operator replaces the files of one process after another, so for a while some have the former
//! ones. No process is admitted or removed until all have the new files. Otherwise each leader would
//! undo what the last one did.

use crate::ids::{Files, MemberId, ProcessId};

use super::peers::Peer;
use super::{Leader, View};

/// A leader may admit `process`: it is in the files of every running process that stays.
pub(super) fn may_be_admitted(view: &View, process: ProcessId) -> bool {
    view.config.belongs(process)
        && !(view.config.is_new(process) && who_may_have_former_files(view).is_some())
}

/// Such a process could not reach a new one, even if its own link is only down for a moment.
fn who_may_have_former_files(view: &View) -> Option<ProcessId> {
    let config = view.config;
    let may_have = |&(process, peer): &(ProcessId, &Peer)| {
        let silent_ms = view.ms_since(peer.heard.unwrap_or(config.now));
        let may_run = peer.run.is_some() || !peer.has_ended && silent_ms < config.timing.absent_ms;
        let is_unknown = peer.last_run.is_none() && !config.is_new(process);
        config.belongs(process) && may_run && (peer.files == Files::Former || is_unknown)
    };
    view.peers.all().find(may_have).map(|(process, _)| process)
}

/// A connected process that stays and has other files than this one.
fn who_has_other_files(view: &View) -> Option<ProcessId> {
    let mut stay = view.peers.connected().filter(|(process, _)| view.config.belongs(*process));
    stay.find(|(_, peer)| peer.files != Files::Same).map(|(process, _)| process)
}

/// A member whose process is no longer in the files. It is removed once all remaining voters are
/// connected, have the new files and keep up, so that the removal costs no extra fault tolerance.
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
    // A later leader with other files would admit it again if it is connected.
    if let Some(process) = who_has_other_files(view).filter(|_| is_there(leader, gone)) {
        return Some(format!("{process} has the new files"));
    }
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

/// What a follower of `leader` tells the operator.
pub fn follower_notice(leader: ProcessId, view: &View) -> Option<String> {
    (!view.config.belongs(leader) && leader != view.config.me).then(|| {
        format!(
        "{leader} leads but is no longer in the files; once all others have the new files, run \
         mako-raft transfer"
    )
    })
}

/// Which process the operator can stop, or which one the leader waits for. Returns a key that tells
/// the notice from others, and its text.
pub fn leader_notice(leader: &Leader) -> Option<(String, String)> {
    let (node, view) = (leader.node, &leader.view);
    if let Some(gone) = who_was_taken_out(leader) {
        let why = what_keeps(leader, gone)?;
        let text =
            format!("{} is no longer in the files, and remains a member until {why}", gone.1);
        return Some((why, text));
    }
    let connected = || view.peers.connected().map(|(process, _)| process);
    if let Some(process) = connected().find(|&process| !view.config.belongs(process)) {
        let text = format!(
            "{process} has been removed because it is no longer in the files; stop \
             it"
        );
        return Some((text.clone(), text));
    }
    let lineage = node.lineage().id;
    let waits = |process: &ProcessId| {
        let peer = view.peers.get(*process);
        view.config.is_new(*process) && peer.is_some_and(|peer| peer.may_be_admitted_to(lineage))
    };
    let (newcomer, former) = connected().find(waits).zip(who_may_have_former_files(view))?;
    let text = format!(
        "{newcomer} cannot be admitted yet: {former} may still have the former files; restart it \
             with the new ones"
    );
    Some((text.clone(), text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::config::FormerMembers;
    use crate::replica::membership::fixture::{standing, World};

    #[test]
    fn a_new_process_waits_for_one_with_the_former_files_although_its_link_is_down() {
        let (mut world, old, new) = (World::new(0), ProcessId(1), ProcessId(2));
        let voters = vec![ProcessId(0), old];
        world.config.former = Some(FormerMembers { voters, learners: Vec::new() });
        assert!(!may_be_admitted(&world.view(), new), "its files are not known yet");
        world.connect(1, standing(None));
        assert!(may_be_admitted(&world.view(), new));
        world.peers.connected_mut(old).unwrap().files = Files::Former;
        world.peers.down(old);
        assert!(!may_be_admitted(&world.view(), new));
        world.pass_ms(world.config.timing.absent_ms);
        assert!(may_be_admitted(&world.view(), new));
    }
}
