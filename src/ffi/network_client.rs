//! The server for Mako's network clients.

use std::ffi::c_char;

use crate::helper::network_client::{self, wire, RequestKind};
use crate::helper::HelperError;
use crate::sys::signals;

use super::boundary::{checked, not_null};
use super::{c_text, forked, logging, mako_raft_status};

/// A kind of request: YCSB's read-modify-write.
pub const MAKO_RAFT_NC_RMW: i32 = 0;
/// YCSB's read.
pub const MAKO_RAFT_NC_READ: i32 = 1;
/// TPC-C's new-order.
pub const MAKO_RAFT_NC_NEW_ORDER: i32 = 2;
/// TPC-C's payment.
pub const MAKO_RAFT_NC_PAYMENT: i32 = 3;
/// TPC-C's delivery.
pub const MAKO_RAFT_NC_DELIVERY: i32 = 4;
/// TPC-C's order-status.
pub const MAKO_RAFT_NC_ORDER_STATUS: i32 = 5;
/// TPC-C's stock-level.
pub const MAKO_RAFT_NC_STOCK_LEVEL: i32 = 6;

/// A list of requests from network clients, oldest first. It is created by
/// mako_raft_nc_take_requests and freed with mako_raft_nc_requests_free.
pub struct mako_raft_nc_requests(Vec<Vec<i64>>);

/// Starts the server for Mako's network clients. It listens on ports 10010, 10011, ... of `host`,
/// one for each of the partitions 0 to `nthreads` - 1, and queues the clients' requests for
/// mako_raft_nc_take_requests. It does not need mako_raft_setup. mako_raft_shutdown stops it and
/// releases the ports.
///
/// `host` is a name or an address of this machine; "0.0.0.0" or "*" means all addresses. The server
/// keeps at most 128 connections; a further one replaces the connection that has been idle longest.
/// A request is limited to 4 MiB. Each partition queues at most 256 MiB of requests of each kind;
/// if the queue is full, the client gets the error code EAGAIN. Refusals are logged, with a rate
/// limit.
///
/// Read and rmw requests are an exception, because Mako never takes them. Until the host first
/// takes that kind for a partition, a full queue drops its oldest requests and the client gets no
/// error. The first drop is logged, and mako_raft_nc_get_dropped counts all of them.
///
/// Errors: MAKO_RAFT_INVALID for an `nthreads` outside 1..512; MAKO_RAFT_ORDER if the server is
/// already running; MAKO_RAFT_IO if a port cannot be opened. In that case mako_raft_last_error
/// names the port, and no port is left open.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_nc_setup_server(
    nthreads: i32,
    host: *const c_char,
) -> mako_raft_status {
    forked::watch();
    logging::settled(checked(|| {
        logging::install();
        // SAFETY: null or a C string.
        let host = unsafe { c_text::read(host, "host") }?;
        signals::blocked(|| network_client::open(nthreads, &host))
    }))
}

/// Sets the procedure id with which clients send requests of `kind` (MAKO_RAFT_NC_...). Mako picks
/// new ids whenever it generates its network.h. The library knows the ids of Mako versions from
/// August 2025 to 2026, so only a build that has generated other ids needs this call.
/// Errors: MAKO_RAFT_INVALID for an unknown kind.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_nc_name_procedure(kind: i32, id: i32) -> mako_raft_status {
    checked(|| {
        wire::name_procedure(read_kind(kind)?, id);
        Ok(())
    })
}

/// Takes the requests of `kind` (MAKO_RAFT_NC_...) that have arrived for partition `par_id` since
/// the last call. It does not block. After mako_raft_shutdown, it still returns the requests that
/// arrived before the shutdown.
///
/// On MAKO_RAFT_OK, `*requests` is a new list, which may be empty. Errors: MAKO_RAFT_INVALID for an
/// unknown kind, or a partition for which mako_raft_nc_setup_server has not opened a port.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_nc_take_requests(
    kind: i32,
    par_id: i32,
    requests: *mut *mut mako_raft_nc_requests,
) -> mako_raft_status {
    checked(|| {
        not_null(requests, "requests")?;
        let list = network_client::take_requests(read_kind(kind)?, par_id)?;
        // SAFETY: not null, so the caller's variable.
        unsafe { *requests = Box::into_raw(Box::new(mako_raft_nc_requests(list))) };
        Ok(())
    })
}

/// Stores in `*dropped` how many requests of `kind` (MAKO_RAFT_NC_...) for partition `par_id` were acknowledged and
/// then dropped, since the process started. Only read and rmw requests are ever dropped: see
/// mako_raft_nc_setup_server. This call does not count as taking requests, and also works after mako_raft_shutdown.
///
/// Errors: MAKO_RAFT_INVALID for a null `dropped`, an unknown kind, or a partition that has never had a port.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_nc_get_dropped(
    kind: i32,
    par_id: i32,
    dropped: *mut u64,
) -> mako_raft_status {
    checked(|| {
        not_null(dropped, "dropped")?;
        let count = network_client::dropped_requests(read_kind(kind)?, par_id)?;
        // SAFETY: not null, so the caller's variable.
        unsafe { *dropped = count };
        Ok(())
    })
}

fn read_kind(kind: i32) -> Result<RequestKind, HelperError> {
    let known = usize::try_from(kind).ok().and_then(|place| RequestKind::ALL.get(place).copied());
    let last = MAKO_RAFT_NC_STOCK_LEVEL;
    known.ok_or_else(|| {
        HelperError::Invalid(format!("the kind of request is {kind}; expected 0 to {last}"))
    })
}

/// How many requests the list holds; 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_nc_requests_count(
    requests: *const mako_raft_nc_requests,
) -> usize {
    // SAFETY: null or a live list.
    unsafe { requests.as_ref() }.map_or(0, |list| list.0.len())
}

/// Returns the values of the request at `index`, as the client sent them, and stores their number
/// in `*count`. They are valid as long as the list. If `index` is out of range or the list is null,
/// it returns null and stores 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_nc_requests_get(
    requests: *const mako_raft_nc_requests,
    index: usize,
    count: *mut usize,
) -> *const i64 {
    // SAFETY: null or a live list.
    let values = unsafe { requests.as_ref() }.and_then(|list| list.0.get(index));
    // SAFETY: null or the caller's variable.
    if let Some(count) = unsafe { count.as_mut() } {
        *count = values.map_or(0, Vec::len);
    }
    values.map_or(std::ptr::null(), |values| values.as_ptr())
}

/// Frees the list. Null is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_nc_requests_free(requests: *mut mako_raft_nc_requests) {
    if !requests.is_null() {
        // SAFETY: made by `Box::into_raw` in mako_raft_nc_take_requests, and given back once.
        drop(unsafe { Box::from_raw(requests) });
    }
}
