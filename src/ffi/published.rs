//! The published texts of the default shard, and of the other shards of a cluster.

use std::collections::BTreeMap;
use std::ffi::c_char;
use std::ptr::null_mut;

use super::boundary::{checked, infallible};
use super::failover::cluster::{self, mako_raft_cluster};
use super::{c_text, mako_raft_status};
use crate::helper;

/// The members of one shard whose published texts are known. Free it with mako_raft_published_free.
#[repr(C)]
pub struct mako_raft_published {
    /// The length of both arrays.
    pub count: usize,
    /// The names of those members, in ascending order.
    pub members: *const *const c_char,
    /// The text of each.
    pub texts: *const *const c_char,
}

impl mako_raft_published {
    fn handle(published: &BTreeMap<String, String>) -> *mut Self {
        Box::into_raw(Box::new(Self {
            count: published.len(),
            members: c_text::leak_array(published.keys().map(Some)),
            texts: c_text::leak_array(published.values().map(Some)),
        }))
    }
}

/// As mako_raft_shard_publish, for the default shard. It can be called at any time, and holds until
/// the shutdown.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_publish(text: *const c_char) -> mako_raft_status {
    // SAFETY: null or a C string.
    checked(|| helper::publish(&unsafe { c_text::read(text, "text") }?))
}

/// Returns what this process and the connected members of the default shard have published. A new text
/// takes a moment to appear. The list is empty before mako_raft_setup2. The call does not block.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_get_published() -> *mut mako_raft_published {
    infallible(null_mut(), || mako_raft_published::handle(&helper::published()))
}

/// The same for the connected voters of another shard. The list is empty on a learner, and for this
/// shard or an unknown one. The result is null for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_get_published(
    cluster: *const mako_raft_cluster,
    shard: u32,
) -> *mut mako_raft_published {
    // SAFETY: null or a live handle.
    unsafe { cluster::with(cluster, |it| mako_raft_published::handle(&it.published(shard))) }
}

/// Frees a list and its texts. Null is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_published_free(published: *mut mako_raft_published) {
    if !published.is_null() {
        // SAFETY: made by `handle`, and given back once and unchanged.
        unsafe {
            let mako_raft_published { count, members, texts } = *Box::from_raw(published);
            c_text::free_array(members, count);
            c_text::free_array(texts, count);
        }
    }
}
