//! A cluster is a fixed set of shards whose transactions span them. `docs/cluster.md` describes it.
//!
//! - `epoch.rs`: the state of a shard in its cluster, and the entries that change it. Read this first
//! - `report.rs`: what the leaders tell each other
//! - `heartbeat.rs`: what all voters tell each other
//! - `message.rs`: the messages on a link between two shards
//! - `directory.rs`: which processes are believed to belong to the other shards
//! - `exchange.rs`: what the host's calls show about a link
//! - `status.rs`: what the host and the operator are told

mod directory;
mod epoch;
mod exchange;
mod heartbeat;
mod message;
mod report;
mod status;
#[cfg(test)]
mod tests;

use bytes::BufMut;

use super::reader::{Malformed, Reader};

pub use directory::{Contact, Directory, Listing};
pub use epoch::{ClusterEntry, ClusterEpoch, Opening, Participant, Place, Seal};
pub use exchange::{Exchange, Traffic};
pub use heartbeat::{Heartbeat, HEARTBEAT_MS};
pub use message::{ChannelRequest, ClusterMessage, Hello, ShardIdentity};
pub use report::{BackupStage, Incarnations, ShardMember, ShardReport};
pub use status::{ClusterState, ClusterStatus, RunningEpoch};

/// The most shards that a cluster can have.
pub const SHARDS_MAX: usize = 256;
/// No shard of a cluster has more voters, even during a change of members.
const NAMES_MAX: usize = 64;

/// Names and hosts are checked when they are configured, so they fit.
pub(super) fn put_text(out: &mut impl BufMut, text: &str) {
    out.put_u16_le(text.len() as u16);
    out.put_slice(text.as_bytes());
}

impl Reader {
    fn cluster_text(&mut self) -> Result<String, Malformed> {
        let length = self.u16()?;
        let text = String::from_utf8(self.bytes(length.into())?.into());
        text.ok().filter(|it| !it.contains(char::is_control)).ok_or("a name that is not text")
    }

    /// The names of some voters of one shard.
    pub(super) fn names(&mut self) -> Result<Vec<String>, Malformed> {
        let names = self.list(2, Self::cluster_text)?;
        (names.len() <= NAMES_MAX).then_some(names).ok_or("too many voters")
    }

    /// At most one item for each shard.
    pub(super) fn cluster_shards<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let items = self.list(4, item)?;
        (items.len() <= SHARDS_MAX).then_some(items).ok_or("too many shards")
    }

    pub(super) fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        self.flag()?.then(|| read(self)).transpose()
    }

    fn ending_with<T>(&self, value: T) -> Result<T, Malformed> {
        self.rest().is_empty().then_some(value).ok_or("bytes after the end")
    }
}
