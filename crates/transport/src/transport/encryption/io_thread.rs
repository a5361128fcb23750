//! A thread that runs jobs when their sockets are ready, or when the event loop asks for it.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::os::fd::RawFd;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use parking_lot::Mutex;

use crate::sys::descriptors;
use crate::transport::progress::Progress;

const WAKE: Token = Token(0);
const EVENTS_PER_POLL: usize = 64;

/// The work on one connection.
pub trait Job: Send + Sync {
    /// Does a bounded amount of it. `is_closing`: the socket has reported its end or an error.
    fn run(&self, is_closing: bool) -> Progress;
}

#[derive(Default)]
struct Jobs {
    by_token: HashMap<Token, Weak<dyn Job>>,
    last_token: usize,
    scheduled: Vec<Token>,
    is_stopped: bool,
}

/// The queue and the poll of one thread.
pub struct IoThread {
    poll: Mutex<Poll>,
    registry: Registry,
    waker: Waker,
    jobs: Mutex<Jobs>,
}

impl IoThread {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        descriptors::with_standard_taken(|| {
            let poll = Poll::new()?;
            let registry = poll.registry().try_clone()?;
            let waker = Waker::new(&registry, WAKE)?;
            Ok(Arc::new(Self { poll: Mutex::new(poll), registry, waker, jobs: Mutex::default() }))
        })
    }

    /// The body of the thread, until [`Self::stop`].
    pub fn run(&self) -> io::Result<()> {
        let (mut poll, mut events) = (self.poll.lock(), Events::with_capacity(EVENTS_PER_POLL));
        let mut ready: Vec<(Token, bool)> = Vec::new();
        loop {
            match poll.poll(&mut events, (!ready.is_empty()).then_some(Duration::ZERO)) {
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
            ready
                .extend(events.iter().map(|it| (it.token(), it.is_read_closed() || it.is_error())));
            let mut jobs = self.jobs.lock();
            if jobs.is_stopped {
                return Ok(());
            }
            ready.extend(jobs.scheduled.drain(..).map(|token| (token, false)));
            drop(jobs);
            // The oldest job comes first, and of two entries for it the one that reports the end.
            ready.sort_unstable_by_key(|&(token, is_closing)| (token, !is_closing));
            ready.dedup_by_key(|(token, _)| *token);
            ready.retain(|&(token, is_closing)| {
                let job = self.jobs.lock().by_token.get(&token).and_then(Weak::upgrade);
                job.is_some_and(|job| job.run(is_closing) == Progress::More)
            });
        }
    }

    /// Ends [`Self::run`].
    pub fn stop(&self) {
        self.jobs.lock().is_stopped = true;
        self.wake();
    }

    fn wake(&self) {
        if let Err(error) = self.waker.wake() {
            log::error!("waking an I/O thread failed: {error}");
        }
    }
}

/// The event loop's handle of a job. Dropping it ends the job, and closes what the job owns.
pub struct Assignment<J> {
    job: Arc<J>,
    thread: Arc<IoThread>,
    token: Token,
}

impl<J: Job + 'static> Assignment<J> {
    /// The job does not run until it is scheduled or its socket is ready.
    pub fn new(job: J, thread: &Arc<IoThread>) -> Self {
        let (job, mut jobs) = (Arc::new(job), thread.jobs.lock());
        jobs.last_token += 1;
        let token = Token(jobs.last_token);
        jobs.by_token.insert(token, Arc::<J>::downgrade(&job));
        Self { job, thread: thread.clone(), token }
    }

    /// Runs the job whenever this socket, which the job owns, becomes ready.
    pub fn watch(&self, socket: RawFd, interest: Interest) -> io::Result<()> {
        self.thread.registry.register(&mut SourceFd(&socket), self.token, interest)
    }

    /// Runs the job soon.
    pub fn schedule(&self) {
        let mut jobs = self.thread.jobs.lock();
        let is_first = jobs.scheduled.is_empty();
        jobs.scheduled.push(self.token);
        drop(jobs);
        if is_first {
            self.thread.wake();
        }
    }

    pub fn job(&self) -> &J {
        &self.job
    }
}

impl<J> Drop for Assignment<J> {
    fn drop(&mut self) {
        self.thread.jobs.lock().by_token.remove(&self.token);
    }
}
