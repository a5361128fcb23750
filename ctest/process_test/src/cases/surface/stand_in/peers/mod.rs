//! What the tests talk to: replicas that take commands, and the calls between shards.

pub mod replica;
