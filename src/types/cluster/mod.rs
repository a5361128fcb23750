//! A cluster is a fixed set of shards whose transactions span them. `docs/cluster.md` describes it.
//!
//! - `epoch.rs`: the state of a shard in its cluster, and the entries that change it. Read this first
//! - `report.rs`: what the leaders tell each other
//! - `message.rs`: the messages on a link between two shards
//! - `status.rs`: what the host and the operator are told

mod epoch;
mod message;
mod report;
mod status;
#[cfg(test)]
mod tests;

use bytes::BufMut as _;

use super::reader::{Malformed, Reader};

pub use epoch::{ClusterEntry, ClusterEpoch, Opening, Participant, Place, Seal};
pub use message::{ClusterMessage, Hello};
pub use report::{BackupStage, ShardMember, ShardReport};
pub use status::{ClusterState, ClusterStatus, RunningEpoch};

/// The most shards that a cluster can have.
pub const SHARDS_MAX: usize = 256;

/// Names and hosts are checked when they are configured, so they fit.
fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u16_le(text.len() as u16);
    out.put_slice(text.as_bytes());
}

impl Reader {
    fn cluster_text(&mut self) -> Result<String, Malformed> {
        let length = self.u16()?;
        let text = String::from_utf8(self.bytes(length.into())?.into());
        text.ok().filter(|it| !it.contains(char::is_control)).ok_or("a name that is not text")
    }

    fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        self.flag()?.then(|| read(self)).transpose()
    }

    fn ending_with<T>(&self, value: T) -> Result<T, Malformed> {
        self.rest().is_empty().then_some(value).ok_or("bytes after the end")
    }
}
