//! What the host's threads share with the event loop: the running epoch, and its channels.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;
use std::{fmt, io};

use parking_lot::{Condvar, Mutex};
use rustix::event::{eventfd, EventfdFlags};

use super::monitor::Results;
use super::stream::{Channel, ChannelError, Label, Registry, Socket};
use crate::sys::descriptors;
use crate::types::cluster::{Exchange, Traffic};

/// No epoch has this number.
const NONE: u64 = u64::MAX;
/// The channels that wait for the host to accept them.
const BACKLOG_MAX: usize = 1_024;

/// A thread of the host waits for a channel.
pub struct Request {
    id: u64,
    pub label: Label,
    /// The name of the other shard's leader.
    pub leader: String,
}

/// What the replica must learn about the channels.
pub enum Incident {
    /// It has succeeded, or has failed with this cause.
    Exchange(Exchange, Result<(), String>),
    /// A channel of this epoch was authenticated by a CA that is no longer trusted.
    Untrusted(u64),
}

/// The channels of one replica.
pub struct Channels {
    running: AtomicU64,
    is_accepting: AtomicBool,
    /// These two save the event loop a lock in each turn.
    has_requests: AtomicBool,
    has_incidents: AtomicBool,
    failures: AtomicU64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_shut_down: bool,
    /// By epoch, until it has ended.
    end_signals: BTreeMap<u64, Arc<OwnedFd>>,
    sockets: Vec<Weak<Socket>>,
    requests: Vec<Request>,
    last_request: u64,
    /// There is an entry for as long as the thread waits.
    answers: BTreeMap<u64, Option<Result<Channel, ChannelError>>>,
    backlog: VecDeque<Channel>,
    incidents: Vec<Incident>,
    /// When the last failure was reported: by shard, by traffic, and by whether it had a length.
    failed_at: BTreeMap<(u16, Traffic, bool), Instant>,
}

impl fmt::Debug for Channels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channels").field("running", &self.running).finish_non_exhaustive()
    }
}

impl Default for Channels {
    fn default() -> Self {
        let (is_accepting, has_requests, has_incidents, failures, state, changed) =
            Default::default();
        Self {
            running: NONE.into(),
            is_accepting,
            has_requests,
            has_incidents,
            failures,
            state,
            changed,
        }
    }
}

/// The epoch.
impl Channels {
    pub fn running(&self) -> Option<u64> {
        Some(self.running.load(Ordering::Acquire)).filter(|&it| it != NONE)
    }

    pub fn is_running(&self, epoch: u64) -> bool {
        self.running() == Some(epoch)
    }

    pub fn set_running(&self, epoch: Option<u64>) {
        let before = self.running.swap(epoch.unwrap_or(NONE), Ordering::AcqRel);
        if Some(before) != epoch {
            self.wake_waiters(before);
        }
    }

    /// Does nothing unless `epoch` runs.
    pub fn end(&self, epoch: u64) {
        if self.running.compare_exchange(epoch, NONE, Ordering::AcqRel, Ordering::Relaxed).is_ok() {
            self.wake_waiters(epoch);
        }
    }

    fn wake_waiters(&self, epoch: u64) {
        if let Some(signal) = self.state.lock().end_signals.remove(&epoch) {
            // The counter is 0, so it cannot overflow.
            let _ = rustix::io::write(signal, &1_u64.to_ne_bytes());
        }
        self.changed.notify_all();
    }

    /// Closes the channels of all other epochs. An opening shows that every shard has left those.
    pub(super) fn keep_only(&self, epoch: u64) {
        let mut state = self.state.lock();
        state.end_signals.retain(|&it, _| it == epoch);
        state.backlog.retain(|it| it.epoch() == epoch);
        for socket in state.sockets.iter().filter_map(Weak::upgrade) {
            if socket.label.epoch != epoch {
                socket.close();
            }
        }
    }

    /// The event loop has ended.
    pub fn shut_down(&self) {
        self.state.lock().is_shut_down = true;
        self.set_running(None);
        self.keep_only(NONE);
    }
}

/// The host's side.
impl Channels {
    pub fn set_accepting(&self, is_accepting: bool) {
        let mut state = self.state.lock();
        self.is_accepting.store(is_accepting, Ordering::Release);
        state.backlog.retain(|_| is_accepting);
        self.changed.notify_all();
    }

    pub fn is_accepting(&self) -> bool {
        self.is_accepting.load(Ordering::Acquire)
    }

    pub fn accept(&self) -> Option<Channel> {
        let mut state = self.state.lock();
        let is_idle =
            |it: &mut State| it.backlog.is_empty() && !it.is_shut_down && self.is_accepting();
        self.changed.wait_while(&mut state, is_idle);
        state.backlog.pop_front()
    }

    /// The event loop answers within the timeout of a handshake.
    pub fn open(
        &self,
        (shard, leader): (u16, &str),
        (epoch, tag): (u64, u32),
        wake_event_loop: impl FnOnce(),
    ) -> Result<Channel, ChannelError> {
        let mut state = self.state.lock();
        state.last_request += 1;
        let (id, label) = (state.last_request, Label { shard, epoch, tag });
        state.answers.insert(id, None);
        state.requests.push(Request { id, label, leader: leader.to_owned() });
        self.has_requests.store(true, Ordering::Release);
        wake_event_loop();
        self.changed
            .wait_while(&mut state, |it| it.answers[&id].is_none() && self.is_running(epoch));
        state.answers.remove(&id).flatten().unwrap_or(Err(ChannelError::EpochEnded))
    }
}

impl Results for Channels {
    /// One fault breaks all channels that exist, and the host notices that one channel at a time. A
    /// failure therefore counts only if its attempt `began` after the last one of its kind.
    fn note_failure(&self, exchange: Exchange, began: Instant, cause: &str) {
        let mut state = self.state.lock();
        let kind = (exchange.shard, exchange.traffic, exchange.bytes > 0);
        if state.failed_at.get(&kind).is_none_or(|&at| at <= began) {
            state.failed_at.insert(kind, Instant::now());
            state.incidents.push(Incident::Exchange(exchange, Err(cause.to_owned())));
            self.failures.fetch_add(1, Ordering::Relaxed);
            self.has_incidents.store(true, Ordering::Release);
        }
    }

    fn note_success(&self, exchange: Exchange) {
        self.state.lock().incidents.push(Incident::Exchange(exchange, Ok(())));
        self.has_incidents.store(true, Ordering::Release);
    }

    fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }
}

impl Registry for Channels {
    fn is_running(&self, epoch: u64) -> bool {
        Self::is_running(self, epoch)
    }

    fn register(&self, socket: &Arc<Socket>) -> io::Result<Arc<OwnedFd>> {
        let (mut state, epoch) = (self.state.lock(), socket.label.epoch);
        state.sockets.retain(|it| it.strong_count() > 0);
        state.sockets.push(Arc::downgrade(socket));
        if let Some(signal) = state.end_signals.get(&epoch) {
            return Ok(signal.clone());
        }
        let signal = Arc::new(descriptors::open(|| Ok(eventfd(0, EventfdFlags::CLOEXEC)?))?);
        state.end_signals.insert(epoch, signal.clone());
        Ok(signal)
    }
}

/// The event loop's side.
impl Channels {
    pub(super) fn take_requests(&self) -> Vec<Request> {
        self.take(&self.has_requests, |it| &mut it.requests)
    }

    pub fn take_incidents(&self) -> Vec<Incident> {
        self.take(&self.has_incidents, |it| &mut it.incidents)
    }

    fn take<T>(&self, is_filled: &AtomicBool, list: fn(&mut State) -> &mut Vec<T>) -> Vec<T> {
        if !is_filled.load(Ordering::Acquire) {
            return Vec::new();
        }
        let mut state = self.state.lock();
        is_filled.store(false, Ordering::Relaxed);
        std::mem::take(list(&mut state))
    }

    pub(super) fn answer(&self, request: &Request, result: Result<Channel, String>) {
        if let Some(answer) = self.state.lock().answers.get_mut(&request.id) {
            *answer = Some(result.map_err(ChannelError::Failed));
        }
        self.changed.notify_all();
    }

    pub(super) fn has_room(&self) -> bool {
        self.is_accepting() && self.state.lock().backlog.len() < BACKLOG_MAX
    }

    pub(super) fn offer(&self, channel: Channel) {
        let mut state = self.state.lock();
        state.backlog.extend(self.is_accepting().then_some(channel));
        self.changed.notify_all();
    }

    /// Closing a channel would drop transactions, so the replica ends its epoch instead.
    pub(super) fn check_trust(&self) {
        let mut state = self.state.lock();
        let is_untrusted = |socket: &Arc<Socket>| {
            self.is_running(socket.label.epoch)
                && socket.certificate.as_ref().is_some_and(|it| it.check_cluster_trust().is_err())
        };
        if let Some(socket) = state.sockets.iter().filter_map(Weak::upgrade).find(is_untrusted) {
            state.incidents.push(Incident::Untrusted(socket.label.epoch));
            self.has_incidents.store(true, Ordering::Release);
        }
    }
}
