//! The threads that a process with certificates has in addition.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::threads::failure::Failure;
use super::threads::roster::Roster;
use super::threads::wakeup::Wakeup;
use crate::sys::descriptors;
use crate::tls::Tls;
use crate::transport::{Encryption, Transport};
use crate::types::tls::TlsMode;

/// One thread cannot encrypt Mako's highest rate for two followers, and four have time to spare.
const IO_THREADS: (usize, usize) = (2, 4);
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// The certificates of a process, and how its links use them.
#[derive(Debug, Clone)]
pub struct TlsConfig {
    /// The status port uses them too.
    pub certificates: Arc<Tls>,
    /// With [`TlsMode::Off`], only the status port does.
    pub mode: TlsMode,
    /// The name of this process.
    pub process: String,
}

/// The I/O threads, the handshake thread, and the thread that watches the files.
pub(super) struct TlsThreads {
    certificates: Arc<Tls>,
    encryption: Option<Arc<Encryption>>,
    is_stopped: Mutex<bool>,
    stopped: Condvar,
}

impl TlsThreads {
    /// Makes `transport` use TLS as configured. Starts no thread.
    pub fn new(
        config: &TlsConfig,
        transport: &mut Transport,
        wakeup: &Arc<Wakeup>,
    ) -> io::Result<Self> {
        let mut encryption = None;
        if config.mode != TlsMode::Off {
            let cores = descriptors::cores().get();
            let threads = (cores / 2).clamp(IO_THREADS.0, IO_THREADS.1);
            let (tls, wakeup) = (config.certificates.clone(), wakeup.clone());
            let (is_required, wake) = (config.mode == TlsMode::Required, move || wakeup.wake());
            let shared = Arc::new(Encryption::new(tls, is_required, threads, Arc::new(wake))?);
            transport.set_encryption(shared.clone(), &config.process);
            encryption = Some(shared);
        }
        let (certificates, is_stopped) = (config.certificates.clone(), Mutex::new(false));
        Ok(Self { certificates, encryption, is_stopped, stopped: Condvar::new() })
    }

    pub fn start(self: &Arc<Self>, roster: &Roster, failure: &Arc<Failure>) -> io::Result<()> {
        for (name, thread) in self.encryption.iter().flat_map(|it| it.threads()) {
            let (thread, failure) = (thread.clone(), failure.clone());
            roster.spawn(format!("mako-raft-{name}"), move || {
                if let Err(error) = thread.run() {
                    failure.report(format!("polling the encrypted connections: {error}"));
                }
            })?;
        }
        // A thread of its own, because a file on a network share can block for long.
        let this = self.clone();
        roster.spawn("mako-raft-certs".into(), move || this.watch_files())
    }

    fn watch_files(&self) {
        loop {
            self.certificates.refresh();
            let mut is_stopped = self.is_stopped.lock();
            self.stopped.wait_while_for(&mut is_stopped, |it| !*it, REFRESH_INTERVAL);
            if *is_stopped {
                return;
            }
        }
    }

    pub fn stop(&self) {
        self.encryption.iter().flat_map(|it| it.threads()).for_each(|(_, thread)| thread.stop());
        *self.is_stopped.lock() = true;
        self.stopped.notify_one();
    }
}
