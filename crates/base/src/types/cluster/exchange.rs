//! What a channel has shown about the path to the leader of another shard.

/// A use of a channel. Each can fail while the others work, so they are judged separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    /// Opening one.
    Opening,
    /// A message on a channel that this host has opened.
    Call,
    /// A message on a channel that it has accepted.
    Reply,
}

/// Something that this process has sent. The other leader judges the opposite direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The shard at the other end.
    pub shard: u16,
    /// What was sent.
    pub traffic: Traffic,
    /// The length of the message, or 0 if the result says nothing about lengths, as with a late reply.
    pub bytes: usize,
}

impl Exchange {
    /// Whether the result of this exchange also applies to `other`.
    pub fn covers(self, other: Self) -> bool {
        (self.shard, self.traffic) == (other.shard, other.traffic) && self.bytes >= other.bytes
    }
}
