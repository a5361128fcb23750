//! The replicated member table, the operator's changes to it, and the messages about both.

mod annotations;
mod change;
mod encoding;
mod host_address;
mod message;
mod shard_name;
mod table;
#[cfg(test)]
mod tests;

pub use annotations::Placement;
pub use change::{Address, MemberChange};
pub use host_address::HostAddress;
pub use message::{MemberMessage, MemberRequest, Verdict};
pub use shard_name::ShardName;
pub use table::{is_learner, MemberRecord, MemberTable, ShardId, SiteRecord, Version};
