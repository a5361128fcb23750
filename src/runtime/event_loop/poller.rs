//! How the event loop waits: it polls for a moment if it has been busy, and then sleeps.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::runtime::threads::busy_poll::BusyPoll;
use crate::runtime::threads::wakeup::Wakeup;
use crate::sys::descriptors;

/// Further events come with the next poll.
const EVENTS_PER_POLL: usize = 256;
const WAKE_TOKEN: mio::Token = mio::Token(0);
pub const FIRST_TRANSPORT_TOKEN: usize = 1;

/// What a wait needs to know about the loop.
pub trait Work {
    /// The progress of an apply worker would let the loop continue.
    fn wants_progress(&self) -> bool;
    /// Another thread has produced something for which it would wake a sleeping loop.
    fn has_arrived(&self, wants_progress: bool) -> bool;
    /// The loop is about to sleep, and may skip the ticks on which nothing is due.
    fn skip_idle_ticks(&mut self);
    /// The time until something is due.
    fn time_left(&self, now: Instant) -> Duration;
}

pub struct Poller {
    poll: mio::Poll,
    events: mio::Events,
    wakeup: Arc<Wakeup>,
    busy_poll: BusyPoll,
}

impl Poller {
    pub fn new(busy_poll_max: Duration) -> io::Result<Self> {
        let poll = descriptors::with_standard_taken(mio::Poll::new)?;
        let wakeup = Arc::new(Wakeup::new(poll.registry(), WAKE_TOKEN)?);
        let events = mio::Events::with_capacity(EVENTS_PER_POLL);
        Ok(Self { poll, events, wakeup, busy_poll: BusyPoll::at_most(busy_poll_max) })
    }

    pub fn registry(&self) -> io::Result<mio::Registry> {
        self.poll.registry().try_clone()
    }

    pub fn wakeup(&self) -> &Arc<Wakeup> {
        &self.wakeup
    }

    /// The result of the last poll.
    pub(super) fn events(&self) -> &mio::Events {
        &self.events
    }

    pub(super) fn poll(&mut self, timeout: Duration) -> io::Result<()> {
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            polled => polled,
        }
    }

    /// Waits for a socket, another thread or a timer.
    pub(super) fn wait(&mut self, work: &mut impl Work) -> io::Result<()> {
        let (began, wants_progress) = (Instant::now(), work.wants_progress());
        if self.spin(work, began, wants_progress)? {
            self.busy_poll.found(began.elapsed());
        } else if self.sleep(work, wants_progress)? {
            self.busy_poll.woken(began.elapsed());
        } else {
            self.busy_poll.nothing_came();
        }
        Ok(())
    }

    /// Returns whether it found work.
    fn spin(&mut self, work: &impl Work, began: Instant, wants_progress: bool) -> io::Result<bool> {
        let window = self.busy_poll.window(began);
        if window.is_zero() {
            return Ok(false);
        }
        let end = began + window.min(work.time_left(began));
        loop {
            self.poll(Duration::ZERO)?;
            if !self.events.is_empty() || work.has_arrived(wants_progress) {
                return Ok(true);
            }
            if !self.busy_poll.give_way(end) {
                return Ok(false);
            }
        }
    }

    /// Returns `false` if only a timer has ended the sleep.
    fn sleep(&mut self, work: &mut impl Work, wants_progress: bool) -> io::Result<bool> {
        self.wakeup.announce_sleep(wants_progress);
        let has_arrived = work.has_arrived(wants_progress);
        let mut timeout = Duration::ZERO;
        if !has_arrived {
            work.skip_idle_ticks();
            timeout = work.time_left(Instant::now());
        }
        let polled = self.poll(timeout);
        self.wakeup.awake();
        polled.map(|()| has_arrived || !self.events.is_empty())
    }
}
