//! Keeps the replica, its queues and its slabs within their share of the process's memory.

use std::sync::Arc;

use super::groups::Groups;
use crate::memory::budget::{Allowance, Share};
use crate::memory::Prefaulter;

pub struct Memory {
    prefaulter: Arc<Prefaulter>,
    share: Option<Arc<Share>>,
    applied: Option<Allowance>,
}

impl Memory {
    pub fn new(prefaulter: Arc<Prefaulter>, share: Option<Arc<Share>>) -> Self {
        Self { prefaulter, share, applied: None }
    }

    /// Applies the share if another shard has started or stopped.
    pub(super) fn follow_share(&mut self, groups: &mut Groups) {
        let Some(allowance) = self.share.as_deref().map(Share::allowance) else { return };
        if self.applied.replace(allowance) != Some(allowance) {
            self.prefaulter.set_idle_bytes_max(allowance.idle_slab_bytes());
            groups.set_memory_limits(allowance.log_bytes as usize, allowance.queue_bytes as usize);
        }
    }

    /// Freeing a slab takes milliseconds, so another thread does it.
    pub(super) fn trim(&self) {
        self.prefaulter.request_trim();
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        if let Some(share) = &self.share {
            share.release();
        }
    }
}
