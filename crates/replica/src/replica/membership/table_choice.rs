//! Which member table a process without a lineage uses.
//!
//! It needs a table only to find a leader that will admit it. Versions of different lineages cannot
//! be compared, so the table of such a leader wins even if its version is lower.

use std::sync::Arc;

use super::registry::Exclusion;
use super::view::{Acquaintance, View};
use crate::types::members::MemberTable;

/// A table to use instead of the current one.
pub fn better_table(view: &View) -> Option<Arc<MemberTable>> {
    let (current, me) = (view.registry.current()?, view.config.me);
    // With a name, `listing.rs` deals with other ids, and a process waits until it has been added.
    let fits = |table: &Arc<MemberTable>| {
        !view.config.start.is_named
            || table.shard == current.shard
                && view.registry.exclusion_by(table, me, None) != Some(Exclusion::Removed)
    };
    let acquaintances = || view.acquaintances().filter(|it| it.table.is_none_or(fits));
    let leaders = acquaintances().filter(Acquaintance::leads);
    let inviting = leaders
        .filter_map(|leader| table_of_member(leader.table, view))
        .filter(|table| view.registry.exclusion_by(table, me, None).is_none());
    // The table of a leftover learner would block a new shard, or become the table of that shard.
    let is_leftover = |it: &Acquaintance| {
        it.standing.member.is_some()
            && it.standing.details.is_some_and(|its| !its.is_active_voter && !its.is_live)
    };
    let tables = acquaintances().filter(|it| !is_leftover(it)).filter_map(|it| it.table);
    // A table from before the addition of this process does not show that it was removed.
    let newer = tables.filter(|table| {
        table.version >= current.version && table.supersedes(current) && me.0 < table.next_process
    });
    let best =
        inviting.max_by_key(|it| it.version).or_else(|| newer.max_by_key(|it| it.version))?;
    (best != current).then(|| best.clone())
}

/// The table to use for the lineage of a member that has sent `sent`.
pub fn table_of_member<'a>(
    sent: Option<&'a Arc<MemberTable>>,
    view: &View<'a>,
) -> Option<&'a Arc<MemberTable>> {
    let own = view.registry.first()?;
    let is_own_change =
        |theirs: &MemberTable| view.config.start.proposes_table && own.directly_follows(theirs);
    match sent.filter(|theirs| !theirs.is_seed()) {
        Some(theirs) if is_own_change(theirs) => Some(own),
        None if own.is_seed() => Some(own),
        _ => sent,
    }
}
