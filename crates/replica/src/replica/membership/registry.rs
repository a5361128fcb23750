//! The member table as replicated state: which version is current, and which one the leader
//! proposes next.
//!
//! Within a lineage the highest version wins, whether it comes from the log, a peer or a file. A replica that missed
//! changes therefore finds the present members as long as it reaches one of them. The leader keeps nothing about a change in progress. It derives the next
//! step from the table and the Raft configuration, so any leader can complete what another began.

use std::collections::VecDeque;
use std::sync::Arc;

use super::safety::{self, MemberHealth};
use crate::ids::{LogIndex, MemberId, ProcessId, Term};
use crate::types::members::{MemberChange, MemberTable, Placement, Verdict};

/// A follower keeps the leader's answers to this many concurrent requests.
const ANSWERS_MAX: usize = 256;

/// Why a running process takes no part in the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    Removed,
    /// Another machine has joined under its name.
    Replaced,
    /// A later generation of its lineage has taken over.
    Superseded,
    /// Its lineage was bootstrapped by accident.
    Halted,
    /// Its committed history differs from that of a leader.
    Contradicted,
}

/// What a leader knows about its shard.
pub struct LeaderView {
    pub me: ProcessId,
    pub term: Term,
    pub applied: LogIndex,
    /// It has applied an entry of its own term, and no Raft configuration change is in progress.
    pub is_settled: bool,
    /// It has led for long enough to have heard from every live member.
    pub knows_health: bool,
    pub lineage: u64,
    /// The lineage was restored or forced.
    pub is_successor: bool,
    /// The log is in memory, and only a follower can save a clean snapshot.
    pub needs_follower: bool,
    /// The last entry that the lineage has inherited.
    pub inherited: LogIndex,
    /// One for each member of the table, this process included.
    pub members: Vec<MemberHealth>,
}

/// A leader's answer to a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    Answer(Verdict),
    Propose(MemberTable),
}

/// The member tables that one replica knows.
#[derive(Debug, Default)]
pub struct Registry {
    /// `None` if the shard has several Raft groups.
    current: Option<Arc<MemberTable>>,
    /// The owner of `current`. Every tick asks for it, and the table would have to hash a key.
    owner: Option<u32>,
    /// The table with which this process was started.
    first: Option<Arc<MemberTable>>,
    /// The last table in the applied part of the log, and an index at or after its entry.
    logged: Option<(Arc<MemberTable>, LogIndex)>,
    /// The entry of the last table that this replica proposed.
    proposed: Option<(Term, LogIndex)>,
    /// The leader's last answer to each request that this replica passed on, the oldest first.
    answers: VecDeque<(u64, Verdict)>,
}

impl Registry {
    /// The newest table, unless the files are still the authority.
    pub fn table(&self) -> Option<&Arc<MemberTable>> {
        self.current.as_ref().filter(|table| !table.is_seed())
    }

    /// See [`MemberTable::owner`].
    pub fn owner(&self) -> Option<u32> {
        self.owner
    }

    /// The table in effect, even if it is a seed.
    pub fn current(&self) -> Option<&Arc<MemberTable>> {
        self.current.as_ref()
    }

    /// The table with which this process was started.
    pub fn first(&self) -> Option<&Arc<MemberTable>> {
        self.first.as_ref()
    }

    /// The members have been changed at some time, so the shard has existed.
    pub fn has_seen_table(&self) -> bool {
        self.first.iter().chain(&self.current).any(|table| !table.is_seed())
    }

    /// Whether `table` excludes this process, which is `me` and has this seat.
    pub fn exclusion_by(
        &self,
        table: &MemberTable,
        me: ProcessId,
        seat: Option<(u64, MemberId)>,
    ) -> Option<Exclusion> {
        let own = self.first.as_ref().and_then(|first| first.get(me));
        // Two lineages may have given one id to different processes.
        if table.get(me).is_none_or(|listed| own.is_some_and(|own| own.name != listed.name)) {
            return Some(Exclusion::Removed);
        }
        table
            .has_replaced(me, own.map(|own| own.address.digest()), seat)
            .then_some(Exclusion::Replaced)
    }

    /// The table that belongs in a log start.
    pub fn logged(&self) -> Option<Arc<MemberTable>> {
        self.logged.as_ref().map(|(table, _)| table.clone())
    }

    /// A member that has acknowledged `matched` has the last committed table in its log.
    pub fn is_covered_by(&self, matched: LogIndex) -> bool {
        self.logged.as_ref().is_none_or(|(_, index)| matched >= *index)
    }

    pub fn is_leaving(&self, process: ProcessId) -> bool {
        self.table().and_then(|table| table.get(process)).is_some_and(|member| member.is_leaving)
    }

    pub fn is_removed(&self, process: ProcessId) -> bool {
        self.table().is_some_and(|table| table.get(process).is_none())
    }

    /// `process` has been given another address since this process was started.
    pub fn has_moved(&self, process: ProcessId) -> bool {
        let [first, current] =
            [&self.first, &self.current].map(|table| Some(&table.as_ref()?.get(process)?.address));
        first != current
    }

    /// Whether `table` continues the current one. One that was derived from stale files does not.
    pub fn is_ancestor_of(&self, table: &MemberTable) -> bool {
        self.current.as_ref().is_none_or(|current| table.has_had(current.layout()))
    }

    /// The leader may have something to do. This is cheap enough for every tick.
    pub fn has_work(&self, inherited: LogIndex) -> bool {
        self.table().is_some_and(|table| {
            table.members.iter().any(|it| it.is_leaving || table.unfinished_move(it.id))
                || !self.is_logged(inherited)
        })
    }

    /// Takes a table from the files or from a peer. Returns whether the members may have changed.
    pub fn learn(&mut self, table: &Arc<MemberTable>) -> bool {
        let is_newer = self.current.as_ref().is_none_or(|current| table.supersedes(current));
        self.first.get_or_insert_with(|| table.clone());
        if is_newer {
            self.replace(table.clone());
        }
        is_newer && !table.is_seed()
    }

    /// Takes a table whatever its version is. A member of a lineage may only take a newer one.
    pub fn replace(&mut self, table: Arc<MemberTable>) {
        self.owner = table.owner();
        self.current = Some(table);
    }

    /// As [`Registry::learn`], for a table in the entry or the log start at `index`.
    pub fn learn_from_log(&mut self, table: &Arc<MemberTable>, index: LogIndex) -> bool {
        self.logged = Some((table.clone(), index));
        // Of two tables with one version, the committed one is right.
        self.current.take_if(|current| current.version == table.version && current != table);
        self.learn(table)
    }

    pub fn proposed(&mut self, term: Term, index: LogIndex) {
        self.proposed = Some((term, index));
    }

    pub fn leader_answered(&mut self, request: u64, verdict: Verdict) {
        self.answers.retain(|(id, _)| *id != request);
        if self.answers.len() == ANSWERS_MAX {
            self.answers.pop_front();
        }
        self.answers.push_back((request, verdict));
    }

    /// A follower's verdict. It reports success only once its own table shows the change.
    pub fn relayed_verdict(&self, request: u64, change: &MemberChange) -> Verdict {
        let is_known = self.current.as_ref().is_some_and(|table| change.is_done(table));
        match self.answers.iter().find(|(id, _)| *id == request) {
            Some((_, Verdict::Done)) if !is_known => pending("this replica to learn of the change"),
            Some((_, verdict)) => verdict.clone(),
            None => pending("the leader's answer"),
        }
    }

    /// Judges a request on the leader.
    pub fn decide(&self, change: &MemberChange, view: &LeaderView) -> Decision {
        let Some(table) = &self.current else {
            let reason = "the partitions have different voters, so the shard has no member table";
            return Decision::Answer(Verdict::Refused(reason.to_owned()));
        };
        let is_removal = matches!(change, MemberChange::Remove(_));
        let leaving = table.named(change.name()).filter(|member| is_removal && member.is_leaving);
        Decision::Answer(if !self.is_idle(view) {
            pending("a membership change to be committed")
        } else if change.is_done(table) {
            Verdict::Done
        } else if let Some(leaving) = leaving {
            Verdict::Pending(match safety::check_removal(table, leaving.id, &view.members) {
                Err(reason) => format!("the other members: {reason}"),
                Ok(()) if leaving.id == view.me => "the leadership transfer".to_owned(),
                Ok(()) => "the Raft configuration change".to_owned(),
            })
        } else if !view.knows_health {
            pending("the new leader to hear from the members")
        } else {
            match change.apply(table) {
                Ok(next) => {
                    return propose_if_safe(change, annotated(change, table, next, view), view)
                }
                Err(reason) => Verdict::Refused(reason),
            }
        })
    }

    /// A table that the leader should propose without a request.
    pub fn due_table(&self, view: &LeaderView) -> Option<MemberTable> {
        let table = self.table().filter(|_| self.is_idle(view))?;
        if !self.is_logged(view.inherited) {
            return Some(taken_over(table, view));
        }
        let has_left = |it: &&MemberHealth| self.is_leaving(it.process) && !it.is_configured;
        let departure = view.members.iter().find(has_left).map(|it| table.without(it.process));
        departure.or_else(|| with_completed_move(table, view))
    }

    /// A leaving process that can now be taken out of the Raft configuration. The leader first
    /// transfers leadership if it is leaving itself.
    pub fn due_removal(&self, view: &LeaderView) -> Option<ProcessId> {
        let table =
            self.table().filter(|_| self.is_idle(view) && self.is_logged(view.inherited))?;
        let configured = view.members.iter().filter(|it| it.is_configured).map(|it| it.process);
        configured
            .filter(|&process| self.is_leaving(process) && process != view.me)
            .find(|&process| safety::check_removal(table, process, &view.members).is_ok())
    }

    /// The present lineage has committed the current table.
    fn is_logged(&self, inherited: LogIndex) -> bool {
        let logged = self.logged.as_ref().filter(|(_, index)| *index > inherited);
        logged.map(|(table, _)| table) == self.table()
    }

    fn is_idle(&self, view: &LeaderView) -> bool {
        let is_open = |(term, index)| term == view.term && index > view.applied;
        view.is_settled && !self.proposed.is_some_and(is_open)
    }
}

/// `next` with its owner, and with the addition or move that `change` begins.
fn annotated(
    change: &MemberChange,
    table: &MemberTable,
    mut next: MemberTable,
    view: &LeaderView,
) -> MemberTable {
    if let Some(id) = next.named(change.name()).map(|member| member.id) {
        // A learner counts too: it may be promoted before this table commits, and must not be fenced.
        let seated = view.members.iter().find(|it| it.process == id && it.is_configured);
        let is_joining = table.placement(id) == Some(Placement::Added) && seated.is_none();
        match change {
            MemberChange::Remove(_) => {}
            MemberChange::Update(..) if !is_joining => {
                // The linked process may be the replacement from an earlier move, which is still
                // catching up beside the unreachable voter.
                let running_at = seated.and_then(|it| it.address);
                let [running_at, listed_at] =
                    [running_at, table.address_digest(id)].map(|it| it.map(|digest| digest as u32));
                next.set_moving(id, running_at.or(table.move_source(id)).or(listed_at));
                // It stops voting during the move, and would then look like a missing voter.
                if view.is_successor && seated.is_some() {
                    next.set_seated(id, view.lineage);
                }
            }
            _ => next.set_placement(id, Some(Placement::Added)),
        }
    }
    next.owned_by(view.lineage)
}

/// The table as a new lineage commits it.
fn taken_over(table: &MemberTable, view: &LeaderView) -> MemberTable {
    let mut next = table.next_epoch();
    // The former lineage has added these, so they are now like any other voter that is missing.
    for member in table.members.iter().filter(|it| table.placement(it.id) == Some(Placement::Added))
    {
        next.set_placement(member.id, None);
    }
    next.owned_by(view.lineage)
}

/// The next version, if a process has joined from its new address.
fn with_completed_move(table: &MemberTable, view: &LeaderView) -> Option<MemberTable> {
    let moved = view
        .members
        .iter()
        .find(|it| table.unfinished_move(it.process) && it.has_arrived(table))?;
    let mut next = table.next_version();
    match moved.address.and(moved.seat) {
        Some(seat) => next.set_arrived(moved.process, view.lineage, seat),
        // With an earlier release this may still be the old machine, so nothing can be fenced.
        None => next.set_placement(moved.process, None),
    }
    Some(next)
}

/// A change that is unsafe only while members catch up waits for them.
fn propose_if_safe(change: &MemberChange, next: MemberTable, view: &LeaderView) -> Decision {
    let members = &view.members;
    if let Err(reason) = safety::check_one_at_a_time(change, &next, members, view.is_successor) {
        return Decision::Answer(Verdict::Refused(reason));
    }
    let Err(reason) = safety::check(change, &next, members) else {
        return match safety::check_follower_remains(change, &next, members) {
            Err(reason) if view.needs_follower => Decision::Answer(Verdict::Refused(reason)),
            _ => Decision::Propose(next),
        };
    };
    let later: Vec<_> = members.iter().map(|it| it.after_catching_up()).collect();
    Decision::Answer(match safety::check(change, &next, &later) {
        Ok(()) => Verdict::Pending(format!("the other members: {reason}")),
        Err(_) => Verdict::Refused(reason),
    })
}

pub fn pending(what: &str) -> Verdict {
    Verdict::Pending(what.to_owned())
}

#[cfg(test)]
mod tests;
