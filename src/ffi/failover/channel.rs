//! The C ABI of [`Channel`].

use std::ffi::c_char;
use std::ptr::null_mut;
use std::time::Duration;

use parking_lot::Mutex;

use super::cluster::{mako_raft_cluster, with};
use crate::ffi::boundary::{checked_with, infallible, reading};
use crate::ffi::status::mako_raft_status;
use crate::{Channel, ChannelError};

/// A connection for the host's calls, between the leaders of two shards in one cluster epoch
/// (docs/cluster.md). Messages arrive whole and in order. One thread at a time sends or receives.
///
/// Its functions return `MAKO_RAFT_UNAVAILABLE` if the epoch has ended, `MAKO_RAFT_UNFINISHED` after
/// the timeout, `MAKO_RAFT_SHUT_DOWN` if the channel is closed, and `MAKO_RAFT_IO` if it has failed.
pub struct mako_raft_channel {
    channel: Channel,
    last_message: Mutex<Vec<u8>>,
}

fn handle(channel: Channel) -> *mut mako_raft_channel {
    Box::into_raw(Box::new(mako_raft_channel { channel, last_message: Mutex::default() }))
}

fn run(body: impl FnOnce() -> Result<(), ChannelError>) -> mako_raft_status {
    let status = |error: &ChannelError| match error {
        ChannelError::Invalid(_) => mako_raft_status::MAKO_RAFT_INVALID,
        ChannelError::EpochEnded => mako_raft_status::MAKO_RAFT_UNAVAILABLE,
        ChannelError::TimedOut => mako_raft_status::MAKO_RAFT_UNFINISHED,
        ChannelError::Closed => mako_raft_status::MAKO_RAFT_SHUT_DOWN,
        _ => mako_raft_status::MAKO_RAFT_IO,
    };
    checked_with(|| body().map_err(|error| (status(&error), error.to_string())))
}

fn required<T>(argument: Option<T>, name: &str) -> Result<T, ChannelError> {
    argument.ok_or_else(|| ChannelError::Invalid(format!("{name} is null")))
}

/// Declares whether this host accepts channels. Call it with true before the host's first start.
/// With false, it also makes mako_raft_cluster_accept_channel return.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_set_accepts_channels(
    cluster: *const mako_raft_cluster,
    accepts: bool,
) {
    // SAFETY: null or a live handle.
    infallible((), || unsafe { with(cluster, |it| it.set_accepts_channels(accepts)) });
}

/// Whether the leader of `shard` accepts channels from this host in the epoch of its last start.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_accepts_channels(
    cluster: *const mako_raft_cluster,
    shard: u32,
) -> bool {
    // SAFETY: null or a live handle.
    unsafe { with(cluster, |it| it.epoch().accepts_channels(shard)) }
}

/// Waits for the next channel from another shard. Returns null if this host accepts none, or the
/// replica has shut down.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_accept_channel(
    cluster: *const mako_raft_cluster,
) -> *mut mako_raft_channel {
    // SAFETY: null or a live handle.
    let accept = || unsafe { with(cluster, |it| it.accept_channel()) };
    infallible(None, accept).map_or(null_mut(), handle)
}

/// Opens a channel to the leader of `shard` in `epoch`, and writes it to `channel`. The other host
/// learns `tag`, which may be the number of the worker. A failure has no effect in that shard.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_cluster_open_channel(
    cluster: *const mako_raft_cluster,
    shard: u32,
    epoch: u64,
    tag: u32,
    channel: *mut *mut mako_raft_channel,
) -> mako_raft_status {
    run(|| {
        // SAFETY: null or the caller's variable.
        let result = required(unsafe { channel.as_mut() }, "channel")?;
        *result = null_mut();
        // SAFETY: null or a live handle.
        let opened = unsafe { with(cluster, |it| Some(it.open_channel(shard, epoch, tag))) };
        *result = handle(required(opened, "cluster")??);
        Ok(())
    })
}

/// The shard at the other end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_shard(channel: *const mako_raft_channel) -> u32 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { channel.as_ref() }.map_or(0, |it| it.channel.shard()))
}

/// The cluster epoch that the channel belongs to.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_epoch(channel: *const mako_raft_channel) -> u64 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { channel.as_ref() }.map_or(0, |it| it.channel.epoch()))
}

/// The number that the caller has given the channel.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_tag(channel: *const mako_raft_channel) -> u32 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { channel.as_ref() }.map_or(0, |it| it.channel.tag()))
}

/// Sends a message of at most 16 MiB. It waits only if the connection is full, and only while the
/// epoch runs. After an error, the other side does not get the message, and unless the error is
/// `MAKO_RAFT_INVALID`, the channel is closed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_send(
    channel: *const mako_raft_channel,
    data: *const c_char,
    size: usize,
    timeout_ms: u64,
) -> mako_raft_status {
    run(|| {
        // SAFETY: null or a live handle.
        let handle = required(unsafe { channel.as_ref() }, "channel")?;
        let message = match size {
            0 => Some(&[][..]),
            // SAFETY: not null, so `size` readable bytes.
            _ => {
                (!data.is_null()).then(|| unsafe { std::slice::from_raw_parts(data.cast(), size) })
            }
        };
        handle.channel.send(required(message, "data")?, Duration::from_millis(timeout_ms))
    })
}

/// # Safety
/// Each pointer is null or valid.
unsafe fn deliver(
    channel: *const mako_raft_channel,
    (data, size): (*mut *const c_char, *mut usize),
    receive: impl FnOnce(&Channel) -> Result<Vec<u8>, ChannelError>,
) -> mako_raft_status {
    // SAFETY: the caller's.
    let (handle, data, size) = unsafe { (channel.as_ref(), data.as_mut(), size.as_mut()) };
    run(|| {
        let (data, size) = (required(data, "data")?, required(size, "size")?);
        let handle = required(handle, "channel")?;
        let mut message = handle.last_message.lock();
        *message = receive(&handle.channel)?;
        (*data, *size) = (message.as_ptr().cast(), message.len());
        Ok(())
    })
}

/// Waits for a message while the epoch runs. Use it for a reply, and while locks are held. The bytes
/// are valid until the next message is received, or the channel is freed. After the timeout and the
/// end of the epoch, the channel is still open.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_receive(
    channel: *const mako_raft_channel,
    timeout_ms: u64,
    data: *mut *const c_char,
    size: *mut usize,
) -> mako_raft_status {
    // SAFETY: null, or a live handle and the caller's variables.
    unsafe { deliver(channel, (data, size), |it| it.receive(Duration::from_millis(timeout_ms))) }
}

/// The same, but it waits until the channel is closed. The caller may start its epoch earlier and end
/// it later than this host, and needs a refusal meanwhile.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_next_call(
    channel: *const mako_raft_channel,
    data: *mut *const c_char,
    size: *mut usize,
) -> mako_raft_status {
    // SAFETY: null, or a live handle and the caller's variables.
    unsafe { deliver(channel, (data, size), Channel::next_call) }
}

/// Ends the channel for both sides, and wakes the thread that waits on it. Any thread may call it.
/// The library closes a channel once every shard has left its epoch.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_close(channel: *const mako_raft_channel) {
    // SAFETY: null or a live handle.
    if let Some(handle) = unsafe { channel.as_ref() } {
        infallible((), || handle.channel.close());
    }
}

/// Closes and frees a channel that no other thread uses.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_channel_free(channel: *mut mako_raft_channel) {
    if !channel.is_null() {
        // SAFETY: a live handle, which `handle` has leaked.
        infallible((), || drop(unsafe { Box::from_raw(channel) }));
    }
}
