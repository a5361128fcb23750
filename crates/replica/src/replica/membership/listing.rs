//! Where the member table of a named shard puts an empty process.
//!
//! The files of such a process only help it to find the shard. They may have been rendered for
//! another size, and then give it a wrong id and the shard a wrong fingerprint.

use std::sync::Arc;

use super::view::{Acquaintance, View};
use crate::ids::ProcessId;
use crate::types::members::{Address, MemberRecord, MemberTable};

/// What a table says about this process.
#[derive(Debug, PartialEq, Eq)]
pub enum Listing {
    /// The process has the right id and fingerprint.
    Current,
    /// It must continue under this id, with this table.
    Renumbered(Arc<MemberTable>, ProcessId),
    /// The table lacks its name.
    Missing,
    /// The table has its name at this other address.
    Elsewhere(Address),
    /// The shard has this many partitions, or gives the process others than its files do.
    OtherPartitions(usize),
}

/// This process according to its files.
pub fn own_record<'a>(view: &View<'a>) -> Option<&'a MemberRecord> {
    view.registry.first()?.get(view.config.me)
}

/// `None` unless the shard has a name, and one of its members has sent a table.
pub fn find(view: &View) -> Option<Listing> {
    let current = view.registry.current().filter(|_| view.config.start.is_named)?;
    let own = own_record(view)?;
    let judge = |it: Acquaintance| {
        let table = it.table.filter(|_| it.lineage().is_some())?;
        let is_stale = table.shard == current.shard && table.version < current.version;
        if !it.leads() && (is_stale || !it.is_live() && !it.details().is_active_voter) {
            return None;
        }
        let listing = listing_in(table, current, own, view);
        // If two lineages are in reach, the process must not move back and forth between them.
        let fit = (listing == Listing::Current, matches!(listing, Listing::Renumbered(..)));
        let newest = (table.shard == current.shard).then_some(table.version);
        Some((
            (it.leads(), it.is_live(), newest.filter(|_| !it.leads()), fit, table.version),
            listing,
        ))
    };
    view.acquaintances().filter_map(judge).max_by_key(|(rank, _)| *rank).map(|(_, it)| it)
}

fn listing_in(
    table: &Arc<MemberTable>,
    current: &MemberTable,
    own: &MemberRecord,
    view: &View,
) -> Listing {
    let count = table.members.iter().map(|it| it.sites.len()).max().unwrap_or(0);
    if count != view.config.partitions.len() {
        return Listing::OtherPartitions(count);
    }
    let Some(listed) = table.named(&own.name) else { return Listing::Missing };
    let partitions = |it: &MemberRecord| Vec::from_iter(it.sites.iter().map(|site| site.partition));
    let is_unlisted = view.config.start.is_unlisted;
    if table.shard == current.shard && listed.id == own.id {
        Listing::Current
    } else if listed.is_leaving {
        Listing::Missing
    } else if !is_unlisted && !listed.address.is_same(&own.address) {
        Listing::Elsewhere(listed.address.clone())
    } else if !is_unlisted && partitions(listed) != partitions(own) {
        Listing::OtherPartitions(count)
    } else {
        Listing::Renumbered(table.clone(), listed.id)
    }
}
