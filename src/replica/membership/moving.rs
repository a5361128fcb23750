//! Membership changes by `raft.moved_from`, in a shard that has no member table yet.
//!
//! The operator replaces the files of one process after another, so for a while some have the former
//! ones. No process is admitted or removed until all have the new files. Otherwise each leader would
//! undo what the last one did.

use crate::ids::{Files, MemberId, ProcessId};

use super::{Leader, View};

/// A leader may admit `process`: it is in the files of every connected process that stays.
pub(super) fn may_be_admitted(view: &View, process: ProcessId) -> bool {
    let is_known = || {
        !view.config.is_new(process)
            || who_has_files(view, |files| files == Files::Former).is_none()
    };
    view.config.belongs(process) && is_known()
}

/// A connected process that stays and has such files.
fn who_has_files(view: &View, such: fn(Files) -> bool) -> Option<ProcessId> {
    let mut stay = view.peers.connected().filter(|(process, _)| view.config.belongs(*process));
    stay.find(|(_, peer)| such(peer.files)).map(|(process, _)| process)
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
    // A dead member goes first, because it costs the most to keep.
    let gone =
        members.filter(|member| !view.config.belongs(member.process) && member.id != node.id());
    let gone = gone.map(|member| (member.id, member.process));
    gone.min_by_key(|&gone| (is_there(leader, gone), gone))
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
    let other =
        who_has_files(view, |files| files != Files::Same).filter(|_| is_there(leader, gone));
    if let Some(process) = other {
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
    let (newcomer, former) =
        connected().find(waits).zip(who_has_files(view, |files| files == Files::Former))?;
    let text = format!(
        "{newcomer} cannot be admitted yet: {former} still has the former files; restart it \
             with the new ones"
    );
    Some((text.clone(), text))
}
