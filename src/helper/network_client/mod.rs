//! The server for Mako's network clients: it accepts their transactions' parameters ("requests") and keeps them for the host.
//!
//! It has nothing to do with replication and needs no `setup`. Port 10010 + i belongs to partition i. `server.rs` has the
//! thread and its connections, [`wire`] the format, `waiting.rs` what the host has not taken yet.

mod server;
mod waiting;
pub mod wire;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::HelperError;
use server::Server;
use waiting::Waiting;
pub use wire::RequestKind;

/// Where Mako's clients look for partition 0.
const FIRST_PORT: u16 = 10_010;
/// Far above Mako's worker threads, and below the usual limit of open files.
const PORTS_MAX: i32 = 512;

static SERVER: Mutex<Option<Server>> = Mutex::new(None);
/// As [`SERVER`], for those who may not wait.
static IS_OPEN: AtomicBool = AtomicBool::new(false);
/// By partition. They outlive the server: a client was told that its request has arrived.
static WAITING: Mutex<Vec<Arc<Waiting>>> = Mutex::new(Vec::new());

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Listens on ports 10010, 10011, ... of `host`, one for each partition.
///
/// # Errors
/// `Invalid` for a number of ports that can't be, `Order` where it listens already, `Io` where it can't listen on one of the
/// ports. Nothing is left open then.
pub fn open(ports: i32, host: &str) -> Result<(), HelperError> {
    if !(1..=PORTS_MAX).contains(&ports) {
        let text = format!("nthreads is {ports}; expected 1 to {PORTS_MAX}, a port for each");
        return Err(HelperError::Invalid(text));
    }
    // Before the lock: a resolver may take its time, and no shutdown is to wait for it.
    let addresses = server::addresses(host, FIRST_PORT)?;
    let mut server = locked(&SERVER);
    if server.is_some() {
        let text = "the server for network clients is running; shut down first".to_owned();
        return Err(HelperError::Order(text));
    }
    let ports = ports as usize;
    let mut waiting = locked(&WAITING).clone();
    waiting.resize_with(waiting.len().max(ports), Arc::default);
    *server = Some(Server::open(&addresses, &waiting[..ports])?);
    *locked(&WAITING) = waiting;
    IS_OPEN.store(true, Ordering::SeqCst);
    log::info!("network clients: listening on {host}, {ports} ports starting at {FIRST_PORT}");
    Ok(())
}

/// Ends the server: its thread is joined and its ports are free. What it received can still be taken.
pub(super) fn close() {
    let mut server = locked(&SERVER);
    drop(server.take());
    IS_OPEN.store(false, Ordering::SeqCst);
}

/// Reads one atomic and nothing else.
pub(super) fn is_open() -> bool {
    IS_OPEN.load(Ordering::SeqCst)
}

/// What arrived for a partition since the last call, in order.
///
/// # Errors
/// `Invalid` for a partition that has had no port.
pub fn take_requests(kind: RequestKind, partition: i32) -> Result<Vec<Vec<i64>>, HelperError> {
    Ok(waiting_of(partition)?.take(kind))
}

/// The number of a partition's requests that were dropped because the host had never taken their kind.
///
/// # Errors
/// `Invalid` for a partition that has had no port.
pub fn dropped_requests(kind: RequestKind, partition: i32) -> Result<u64, HelperError> {
    Ok(waiting_of(partition)?.dropped(kind))
}

fn waiting_of(partition: i32) -> Result<Arc<Waiting>, HelperError> {
    let waiting = locked(&WAITING);
    let ports = waiting.len();
    let found = usize::try_from(partition).ok().and_then(|place| waiting.get(place).cloned());
    drop(waiting);
    found.ok_or_else(|| {
        HelperError::Invalid(format!(
            "partition {partition} has no port for network clients; nc_setup_server has opened {ports}"
        ))
    })
}
