//! Whether a replica is a member of a shard.

use super::bootstrap::Bootstrap;
use super::node::Node;

/// Each phase owns the state that exists only during it.
pub enum Phase {
    /// The replica belongs to no lineage yet.
    Bootstrapping(Box<Bootstrap>),
    Member(Box<Node>),
    /// The replica cannot keep its promises, and acknowledges nothing more.
    Stopped,
}

impl Phase {
    pub fn node(&self) -> Option<&Node> {
        match self {
            Self::Member(node) => Some(node),
            _ => None,
        }
    }

    pub fn node_mut(&mut self) -> Option<&mut Node> {
        match self {
            Self::Member(node) => Some(node),
            _ => None,
        }
    }

    pub fn bootstrap(&self) -> Option<&Bootstrap> {
        match self {
            Self::Bootstrapping(bootstrap) => Some(bootstrap),
            _ => None,
        }
    }

    pub fn bootstrap_mut(&mut self) -> Option<&mut Bootstrap> {
        match self {
            Self::Bootstrapping(bootstrap) => Some(bootstrap),
            _ => None,
        }
    }

    /// Takes the node out of a member, which is stopped until it gets another phase.
    pub fn take_node(&mut self) -> Option<Box<Node>> {
        match std::mem::replace(self, Self::Stopped) {
            Self::Member(node) => Some(node),
            other => {
                *self = other;
                None
            }
        }
    }
}
