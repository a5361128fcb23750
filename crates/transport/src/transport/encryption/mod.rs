//! TLS on peer links: what a process demands, and the threads that do the work.
//!
//! The event loop encrypts only the control connection, which carries little. Bulk connections are
//! served by I/O threads (`link/encrypter.rs`, `link/decrypter.rs`). The signatures of handshakes
//! have a thread of their own, so that strangers cannot take time from established peers.
//!
//! - `channel.rs`: a socket with or without TLS
//! - `tls_handshake.rs`: the TLS handshake of one connection
//! - `io_thread.rs`: a thread that serves sockets
//!
//! # Design
//!
//! - The checksums of bulk payloads are not verified under TLS, which authenticates every byte.
//!   They are still sent, because the third release verifies them.
//! - The peer's name is checked after the TLS handshake, because the accepting side learns which
//!   process the peer claims to be only from the library's own handshake. Nothing about the shard
//!   is sent before that check.

mod channel;
mod io_thread;
mod tls_handshake;

use std::io;
use std::sync::Arc;

pub(super) use channel::Channel;
pub use io_thread::IoThread;
pub(super) use io_thread::{Assignment, Job};
pub(super) use tls_handshake::{Outcome, TlsHandshake};

use crate::tls::Tls;

/// Wakes the event loop.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// The TLS of a transport. Its owner runs the threads.
pub struct Encryption {
    tls: Arc<Tls>,
    is_required: bool,
    handshake_thread: Arc<IoThread>,
    bulk_threads: Vec<Arc<IoThread>>,
    wake: Wake,
}

impl Encryption {
    /// Starts no thread. Unless TLS `is_required`, a peer without it gets a plaintext link.
    pub fn new(tls: Arc<Tls>, is_required: bool, threads: usize, wake: Wake) -> io::Result<Self> {
        let bulk_threads: io::Result<_> = (0..threads.max(1)).map(|_| IoThread::new()).collect();
        let (handshake_thread, bulk_threads) = (IoThread::new()?, bulk_threads?);
        Ok(Self { tls, is_required, handshake_thread, bulk_threads, wake })
    }

    /// All threads, each with the end of its name.
    pub fn threads(&self) -> impl Iterator<Item = (String, &Arc<IoThread>)> {
        let bulk = self.bulk_threads.iter().enumerate();
        let bulk = bulk.map(|(index, thread)| (format!("io{index}"), thread));
        bulk.chain([("tls".to_owned(), &self.handshake_thread)])
    }

    pub(super) fn tls(&self) -> &Tls {
        &self.tls
    }

    pub(super) fn is_required(&self) -> bool {
        self.is_required
    }

    pub(super) fn wake(&self) -> Wake {
        self.wake.clone()
    }

    /// Begins the handshake of a connection that was dialled to `host`, or else accepted.
    pub(super) fn begin_handshake(&self, host: Option<&str>) -> io::Result<TlsHandshake> {
        let session = host.map_or_else(|| self.tls.accept(true), |host| self.tls.connect(host))?;
        Ok(TlsHandshake::new(session, self.handshake_thread.clone(), self.wake()))
    }

    /// The thread for a link's connection with this number. A link fills its oldest connections
    /// first, so consecutive ones go to different threads, and each peer starts at another.
    pub(super) fn bulk_thread(&self, peer: usize, number: usize) -> &Arc<IoThread> {
        &self.bulk_threads[(peer + number) % self.bulk_threads.len()]
    }
}
