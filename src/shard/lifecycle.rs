//! Starts the threads and the status endpoint of a replica, and ends them exactly once.

use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::error::Error;
use super::instance::{Instance, Prepared};
use super::status::{self, endpoint::StatusEndpoint};
use crate::runtime::{RuntimeHost, Threads, SHUTDOWN_PATIENCE};
use crate::sys::signals;

/// If the drain has used up the timeout of a shutdown, the threads still get this long to end.
const JOIN_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// A replica with any kind of host. `Shard` and Mako's global functions each own one.
pub(crate) struct Lifecycle {
    instance: Arc<Instance>,
    /// Kept until the threads have ended, so that the host is dropped by the shutdown's caller.
    host: Mutex<Option<Arc<dyn RuntimeHost>>>,
    /// It answers until the threads have ended.
    endpoint: Mutex<Option<StatusEndpoint>>,
    drained: Once,
    /// The result of the first shutdown.
    ended: Mutex<Option<Result<(), Error>>>,
}

impl Lifecycle {
    /// Listens. The owner can publish its handle before it starts the threads.
    pub fn bind(
        prepared: &mut Prepared,
        host: Arc<dyn RuntimeHost>,
    ) -> Result<(Arc<Self>, Threads), Error> {
        let (instance, threads) = prepared.bind(host.clone())?;
        let lifecycle = Self {
            instance: Arc::new(instance),
            host: Mutex::new(Some(host)),
            endpoint: Mutex::default(),
            drained: Once::new(),
            ended: Mutex::default(),
        };
        Ok((Arc::new(lifecycle), threads))
    }

    pub fn instance(&self) -> &Arc<Instance> {
        &self.instance
    }

    pub fn start(&self, threads: Threads) -> Result<(), Error> {
        let _scope = self.instance.live.names().enter();
        // Once the threads run, a peer's member table may give this process another port.
        let configuration = self.instance.live.get();
        // The first callback may ask for a shutdown, which has to find the endpoint.
        let mut ended = self.ended.lock();
        // A failed start has already ended its threads.
        self.instance.runtime.start(threads).inspect_err(|_| *ended = Some(Ok(())))?;
        *self.endpoint.lock() = status::open(self.instance.clone(), &configuration);
        Ok(())
    }

    /// The first part of a shutdown, after which logs are still delivered.
    pub fn drain(&self) {
        self.drained.call_once_force(|_| self.instance.runtime.drain());
    }

    /// Drains, joins the threads and releases the host. It fails only if a thread is stuck in the
    /// host. A callback must not call this.
    pub fn end(&self) -> Result<(), Error> {
        let result = self.ended.lock().get_or_insert_with(|| self.stop()).clone();
        let host = self.host.lock().take();
        drop(host);
        result
    }

    /// For a callback, which cannot wait for its own thread: runs `end` on a new one.
    pub fn end_in_background(&self, end: impl FnOnce() + Send + 'static) {
        let thread = std::thread::Builder::new().name("mako-raft-stop".into());
        if let Err(error) = signals::blocked(|| thread.spawn(end)) {
            log::warn!("stopping without a drain, because no thread can be started: {error}");
            self.instance.runtime.stop();
            self.leave_endpoint();
        }
    }

    fn stop(&self) -> Result<(), Error> {
        let began = Instant::now();
        self.drain();
        let timeout = SHUTDOWN_PATIENCE.saturating_sub(began.elapsed()).max(JOIN_TIMEOUT_MIN);
        let stopped = self.instance.runtime.shutdown_within(timeout);
        self.instance.live.wait_until_saved();
        if let Err(unfinished) = stopped {
            self.leave_endpoint();
            return Err(Error::Unfinished(unfinished.threads.join("; ")));
        }
        self.close_endpoint();
        Ok(())
    }

    /// Releases the status port and the control socket.
    pub(super) fn close_endpoint(&self) {
        let endpoint = self.endpoint.lock().take();
        drop(endpoint);
    }

    /// Does not wait for the endpoint's thread, which may be waiting for a stuck event loop.
    fn leave_endpoint(&self) {
        if let Some(endpoint) = self.endpoint.lock().take() {
            endpoint.leave();
        }
    }
}
