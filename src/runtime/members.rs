//! The member table at the edge of the runtime.

use std::fmt;
use std::sync::Arc;

use crate::ids::ProcessId;
use crate::transport::PeerAddress;
use crate::types::cluster::{Place, ShardMember};
use crate::types::introduction::LineageRecord;
use crate::types::lineage::history::HistoryRecord;
use crate::types::members::{MemberRecord, MemberTable};

/// Learns of each new version of the member table. Its methods run on the event loop, and must not block.
pub trait MemberObserver: Send + Sync {
    /// This table is in effect.
    fn members_changed(&self, table: &Arc<MemberTable>);
    /// This empty process has become `me` of this table. [`Self::members_changed`] follows.
    fn renumbered(&self, _table: &Arc<MemberTable>, _me: ProcessId) {}
    /// A process of a named shard is about to write its first seat. This one method blocks until
    /// the table in effect is stored, and returns it.
    ///
    /// # Errors
    /// Why the table cannot be stored.
    fn store_members(&self) -> Result<Arc<MemberTable>, String>;
    /// The next start should use this table.
    fn save_members(&self, _table: &Arc<MemberTable>) {}
    /// The next start should find this record.
    fn save_lineage(&self, _record: LineageRecord) {}
    /// And this one.
    fn save_history(&self, _record: &HistoryRecord) {}
    /// The next start should look for the other shards of the cluster at these voters too.
    fn save_other_shards(&self, _place: &Place, _voters: &[Vec<ShardMember>]) {}
}

/// What a process needs for membership changes.
#[derive(Clone)]
pub struct MembersConfig {
    /// The table at the start. It must agree with the peers and the group in the configuration.
    pub table: Arc<MemberTable>,
    /// Stores later versions.
    pub observer: Arc<dyn MemberObserver>,
}

impl fmt::Debug for MembersConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.table.fmt(f)
    }
}

/// The peers of `me`.
pub(super) fn peers(table: &MemberTable, me: ProcessId) -> Vec<PeerAddress> {
    let peer = |member: &MemberRecord| PeerAddress {
        id: member.id,
        host: member.address.host.clone(),
        port: member.address.port,
        name: member.name.clone(),
    };
    let others = table.members.iter().filter(|member| member.id != me);
    others.map(peer).collect()
}
