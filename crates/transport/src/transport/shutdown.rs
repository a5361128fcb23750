//! Closes links in an orderly way: queued frames are sent first, within a time limit.

use std::io::{ErrorKind, Read};
use std::time::{Duration, Instant};

use rustix::event::{poll, PollFd, PollFlags, Timespec};

use super::link::Link;
use super::progress::Progress;
use super::settings::TransportCounters;
use crate::ids::Time;

/// The size of a read from a peer that has not noticed the shutdown yet.
const DISCARD_BYTES: usize = 64 << 10;

/// Blocks until the peers have closed their ends too, or for `limit`.
pub fn close_links(
    links: impl Iterator<Item = Link>,
    limit: Duration,
    now: Time,
    counters: &mut TransportCounters,
) {
    let mut links: Vec<_> = links.map(|link| ClosingLink { link, is_shut_down: false }).collect();
    let (started, mut buffer) = (Instant::now(), vec![0; DISCARD_BYTES]);
    loop {
        let now = Time(now.0 + started.elapsed().as_micros() as u64);
        links.retain_mut(|link| link.write(now, counters) && link.discard_input(&mut buffer));
        let left = limit.saturating_sub(started.elapsed());
        if links.is_empty() || left.is_zero() {
            return;
        }
        let mut sockets: Vec<_> = links.iter().map(ClosingLink::interest).collect();
        let timeout =
            Timespec { tv_sec: left.as_secs() as i64, tv_nsec: left.subsec_nanos().into() };
        // After an interruption the loop continues with the same deadline.
        let _ = poll(&mut sockets, Some(&timeout));
    }
}

/// It stays open until the peer has closed its end. Closing a socket with unread input would reset
/// the connection, and discard the frames that are still in flight.
struct ClosingLink {
    link: Link,
    is_shut_down: bool,
}

impl ClosingLink {
    /// Returns false if the link has failed.
    fn write(&mut self, now: Time, counters: &mut TransportCounters) -> bool {
        if self.is_shut_down {
            return true;
        }
        self.link.control_mut().writable = true;
        match self.link.write(now, counters) {
            Ok(Progress::Waiting) if self.link.is_flushed() => {
                self.is_shut_down = true;
                self.link.control_mut().channel.shut_down().is_ok()
            }
            result => result.is_ok(),
        }
    }

    /// Reads only once, since the peer may never stop sending. Returns false at the end.
    fn discard_input(&mut self, buffer: &mut [u8]) -> bool {
        match self.link.control_mut().channel.socket_mut().read(buffer) {
            Ok(count) => count > 0,
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        }
    }

    fn interest(&self) -> PollFd<'_> {
        let flags = if self.is_shut_down { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
        PollFd::new(self.link.control().channel.socket(), flags)
    }
}
