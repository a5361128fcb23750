//! The C ABI of [`Cluster`].

use std::ffi::c_char;
use std::ptr::null_mut;

use crate::ffi::boundary::{infallible, reading};
use crate::shard::ShardMember;
use crate::{helper, Cluster};

/// The cluster of shards that a replica belongs to (docs/cluster.md). Any thread may use it, also
/// after the shutdown. Its functions return 0 or false for null. Only opening and accepting a channel
/// wait for the replica.
pub struct mako_raft_cluster(Cluster);

impl mako_raft_cluster {
    pub(in crate::ffi) fn handle(cluster: Option<Cluster>) -> *mut Self {
        cluster.map_or(null_mut(), |it| Box::into_raw(Box::new(Self(it))))
    }
}

/// The process that leads a shard.
#[repr(C)]
pub struct mako_raft_cluster_leader {
    /// Its name, followed by a NUL.
    pub name: [c_char; 256],
    /// Its host name or address, followed by a NUL.
    pub host: [c_char; 256],
    /// The port on which it replicates.
    pub port: u16,
}

fn terminated(text: &str) -> [c_char; 256] {
    let mut bytes = text.bytes().take(255);
    [(); 256].map(|()| bytes.next().unwrap_or(0) as c_char)
}

/// Returns whether there was a leader and a place to write it.
///
/// # Safety
/// `leader` is null or writable.
unsafe fn write_leader(found: Option<ShardMember>, leader: *mut mako_raft_cluster_leader) -> bool {
    let Some(found) = found.filter(|_| !leader.is_null()) else { return false };
    let (name, host) = (terminated(&found.name), terminated(&found.host));
    // SAFETY: not null, so the caller's structure.
    unsafe { leader.write(mako_raft_cluster_leader { name, host, port: found.port }) };
    true
}

/// Writes the Raft leader of the default shard as far as this replica knows it, with its address in
/// the member table. The shard need not be in a cluster, and the leader's host may not execute yet.
/// Returns false if no leader is known, before mako_raft_setup2 and after the shutdown. Any thread may
/// call it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_get_leader(leader: *mut mako_raft_cluster_leader) -> bool {
    // SAFETY: null or the caller's structure.
    infallible(false, || unsafe { write_leader(helper::leader(), leader) })
}

/// # Safety
/// `cluster` is null or a live handle.
pub(in crate::ffi) unsafe fn with<T: Default>(
    cluster: *const mako_raft_cluster,
    act: impl FnOnce(&Cluster) -> T,
) -> T {
    // SAFETY: the caller's.
    reading(T::default(), || unsafe { cluster.as_ref() }.map(|it| act(&it.0)).unwrap_or_default())
}

/// Returns a new handle for the cluster of the default shard. It is null before mako_raft_setup, and
/// unless raft.cluster is set. Such a shard needs a host with a watermark and an undo callback.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_get_cluster() -> *mut mako_raft_cluster {
    infallible(null_mut(), || mako_raft_cluster::handle(helper::cluster()))
}

/// Frees a handle. It does not affect the replica.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_free(cluster: *mut mako_raft_cluster) {
    if !cluster.is_null() {
        // SAFETY: a live handle, which `handle` has leaked.
        drop(unsafe { Box::from_raw(cluster) });
    }
}

/// The number of this shard: its position in the cluster file, from 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_shard(cluster: *const mako_raft_cluster) -> u32 {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, Cluster::shard) }
}

/// The number of shards.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_shards(cluster: *const mako_raft_cluster) -> u32 {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, Cluster::shards) }
}

/// The cluster epoch of the host's last start, which every call to another shard must carry. Read
/// it in `start_executing`. Epoch 0 is the initial load, and has no such calls.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_epoch(cluster: *const mako_raft_cluster) -> u64 {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, |it| it.epoch().number) }
}

/// Writes the leader of `shard` in that epoch. Returns false in epoch 0, and for an unknown shard.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_get_leader(
    cluster: *const mako_raft_cluster,
    shard: u32,
    leader: *mut mako_raft_cluster_leader,
) -> bool {
    // SAFETY: null or a live handle.
    let found = unsafe { with(cluster, |it| it.epoch().leaders.get(shard as usize).cloned()) };
    // SAFETY: null or the caller's structure.
    unsafe { write_leader(found, leader) }
}

/// Whether transactions of `epoch` can still be completed. Once it is false, `stop_executing` must not
/// wait for other shards any more: it wakes the workers that do, and frees the locks that other
/// shards hold here.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_is_running(
    cluster: *const mako_raft_cluster,
    epoch: u64,
) -> bool {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, |it| it.is_running(epoch)) }
}

/// The highest timestamp that any shard is known to have used. Raise the host's clock to it before
/// each promise, or an idle shard holds back the others.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_clock(cluster: *const mako_raft_cluster) -> u64 {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, Cluster::clock) }
}

/// Reports that a call to another shard has failed, so its effect is unknown. This ends `epoch` in
/// all shards, and is ignored if the epoch has already ended. Call it before the worker parks or
/// promises.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_call_failed(
    cluster: *const mako_raft_cluster,
    epoch: u64,
) {
    // SAFETY: null or a live handle.
    infallible((), || unsafe { with(cluster, |it| it.call_failed(epoch)) });
}

/// Reports that the initial load has been submitted, or that there is none. Call it after every
/// start in epoch 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_finish_load(cluster: *const mako_raft_cluster) {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, Cluster::finish_load) }
}

/// Reports that the database has more than an initial load. Call it while applying such a log, and
/// while loading such a snapshot. If the shard has not joined the cluster, its data is that of a
/// single shard. This replica then does not lead, so the shard still works without the cluster file.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_note_transactions(cluster: *const mako_raft_cluster) {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, Cluster::note_transactions) }
}

/// Declares that this host finds its data even after `mako-raft restore --grow` has added shards,
/// because no key's shard follows from their number. Call it before the replica starts. Any other host
/// does not lead such a cluster.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_allow_growth(cluster: *const mako_raft_cluster) {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, Cluster::allow_growth) }
}
