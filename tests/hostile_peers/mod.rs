//! Peers that are not what they should be: what they send is refused, and the replica goes on.

mod bench;
mod lineages;
mod raft_messages;
mod reports;
mod strangers;
