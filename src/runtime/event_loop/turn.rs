//! The event loop. The order within one replica's turn is that of [`crate::replica::driver`].
//!
//! A turn takes everything that has arrived since the last one, so batches form without a timer.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::group::Group;
use super::groups::Groups;
use super::memory::Memory;
use super::network::Network;
use super::poller::{Poller, Work};
use super::texts::Texts;
use crate::ids::Time;
use crate::replica::Replica;
use crate::runtime::report::{LoopReport, MemberTexts};
use crate::runtime::requests::{Reply, Requests};
use crate::runtime::threads::context::mark_event_loop;
use crate::runtime::threads::failure::Failure;
use crate::runtime::threads::sync::{locked, Latch};
use crate::runtime::threads::ticks::Ticks;
use crate::runtime::threads::wakeup::Wakeup;
use crate::transport::Transport;

/// How often stalls are logged and unused buffers are freed.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// What other threads hold of the event loop.
pub struct LoopHandle {
    requests: Requests<EventLoop>,
    failure: Arc<Failure>,
    first_turn: Latch,
    drained: Latch,
    /// When a drain last committed logs that pacing had held up.
    paced_logs_committed_at: Mutex<Option<Instant>>,
    texts: Mutex<MemberTexts>,
}

impl LoopHandle {
    pub fn new(wakeup: Arc<Wakeup>) -> Self {
        let (failure, requests) = (Arc::new(Failure::new(wakeup.clone())), Requests::new(wakeup));
        let (first_turn, drained, paced_logs_committed_at, texts) = Default::default();
        Self { requests, failure, first_turn, drained, paced_logs_committed_at, texts }
    }

    pub fn requests(&self) -> &Requests<EventLoop> {
        &self.requests
    }

    pub fn failure(&self) -> &Arc<Failure> {
        &self.failure
    }

    pub fn texts(&self) -> MemberTexts {
        locked(&self.texts).clone()
    }

    /// After the first turn, the gates are as the replica wants them.
    pub fn wait_for_first_turn(&self, deadline: Instant) -> bool {
        self.first_turn.wait(deadline)
    }

    /// Waits for the end of [`EventLoop::drain`].
    pub fn wait_until_drained(&self, deadline: Instant) -> bool {
        self.drained.wait(deadline)
    }

    /// Without pacing, those logs would have been committed before the drain began.
    pub fn paced_logs_committed_at(&self) -> Option<Instant> {
        *locked(&self.paced_logs_committed_at)
    }

    /// The loop has ended, or will never run: releases every thread that waits for it.
    pub fn close(&self) {
        self.first_turn.open();
        self.drained.open();
        self.requests.close();
        locked(&self.texts).peers.clear();
    }
}

/// A loop only moves forward through these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Serving,
    Draining,
    /// The drain no longer waits for undecided logs.
    Abandoning,
    Stopped,
}

pub struct EventLoop {
    handle: Arc<LoopHandle>,
    network: Network,
    groups: Groups,
    memory: Memory,
    texts: Texts,
    phase: Phase,
    /// [`Replica::paced_bytes`] in the last turn of a drain.
    paced_bytes: usize,
    /// The instant of `Time(0)`.
    origin: Instant,
    ticks: Ticks,
    next_housekeeping: Instant,
}

impl EventLoop {
    pub fn new(
        handle: Arc<LoopHandle>,
        transport: Transport,
        groups: Vec<Group>,
        mut memory: Memory,
        texts: Texts,
        origin: Instant,
        tick: Duration,
    ) -> Self {
        let mut groups = Groups::new(groups);
        memory.follow_share(&mut groups);
        Self {
            handle,
            network: Network::new(transport),
            groups,
            memory,
            texts,
            phase: Phase::Serving,
            paced_bytes: 0,
            origin,
            ticks: Ticks::every(tick),
            next_housekeeping: origin,
        }
    }

    /// The thread's body. A panic is recorded before the loop is dropped, so that whatever ends with
    /// the loop can report it.
    pub fn run(mut self, mut poller: Poller) {
        mark_event_loop();
        let failure = self.handle.failure.clone();
        failure.catch_panic(|| {
            let mut may_sleep = self.turn();
            self.handle.first_turn.open();
            while self.phase != Phase::Stopped && !failure.is_set() {
                let polled =
                    if may_sleep { poller.wait(&mut self) } else { poller.poll(Duration::ZERO) };
                if let Err(error) = polled {
                    return failure.report(format!("polling the sockets: {error}"));
                }
                self.network.handle(poller.events());
                may_sleep = self.turn();
            }
        });
        // After a failure, the sockets are dropped without sending what is queued.
        if !failure.is_set() {
            self.network.transport_mut().close();
        }
    }

    /// Returns whether nothing is left to do.
    fn turn(&mut self) -> bool {
        // The replica learns the time first, but campaigns only when it is advanced. A late turn
        // has by then read the heartbeats that were waiting.
        let now = Instant::now();
        let time = self.time(now);
        let has_ticked = self.pass_time(now, time);
        let has_more_to_read = self.groups.receive(&mut self.network, time);
        if let Some(texts) = self.texts.exchange(self.network.transport_mut(), has_ticked) {
            *locked(&self.handle.texts) = texts;
        }
        let replies = self.run_requests();
        self.groups.advance(&mut self.network, has_ticked, &self.handle.failure);
        if self.handle.failure.is_set() {
            return false;
        }
        // Sending comes first, because the apply workers would take the core that it needs.
        let has_more_to_send = self.network.transport_mut().flush();
        self.groups.each(Group::deliver);
        for reply in replies {
            reply();
        }
        if self.is_draining() {
            self.continue_drain();
        }
        let mut is_busy = has_more_to_read || has_more_to_send;
        self.groups.each(|group| is_busy |= group.write_held(is_busy));
        !is_busy && !self.groups.any(|group| group.replica().has_work())
    }

    fn time(&self, now: Instant) -> Time {
        Time(now.duration_since(self.origin).as_micros() as u64)
    }

    /// Returns whether a tick has passed.
    fn pass_time(&mut self, now: Instant, time: Time) -> bool {
        self.groups.each(|group| group.begin_turn(&mut self.network, time));
        let ticks = self.ticks.passed(now);
        if self.ticks.take_look(now, ticks) {
            self.network.transport_mut().tick(time);
            for (peer, link) in self.network.transport().links() {
                self.groups.each(|group| group.replica_mut().set_link(peer, link));
            }
        }
        if ticks > 0 {
            self.memory.follow_share(&mut self.groups);
            self.groups.each(|group| group.replica_mut().pass_ticks(time, ticks));
            if now >= self.next_housekeeping {
                self.next_housekeeping = now + HOUSEKEEPING_INTERVAL;
                self.keep_house(time);
            }
        }
        ticks > 0
    }

    #[cold]
    fn keep_house(&mut self, time: Time) {
        self.memory.trim();
        self.network.log_delayed();
        if !self.is_draining() {
            self.groups.each(|group| group.log_stalls(time));
        }
    }

    /// The host executes nothing more, so a clean stop can follow its queued logs.
    pub fn host_retired(&mut self) {
        self.groups.each(Group::host_retired);
    }

    fn run_requests(&mut self) -> Vec<Reply> {
        if !self.handle.requests.is_filled() {
            return Vec::new();
        }
        let requests = self.handle.requests.take();
        self.groups.each(|group| group.prepare_request(&mut self.network));
        requests.into_iter().filter_map(|request| request(self)).collect()
    }

    fn is_draining(&self) -> bool {
        matches!(self.phase, Phase::Draining | Phase::Abandoning)
    }

    fn is_drained(&self) -> bool {
        !self.groups.any(|group| !group.is_drained(self.phase == Phase::Abandoning))
    }

    fn continue_drain(&mut self) {
        let paced_bytes = self.replica().paced_bytes();
        if paced_bytes < std::mem::replace(&mut self.paced_bytes, paced_bytes) {
            *locked(&self.handle.paced_logs_committed_at) = Some(Instant::now());
        }
        self.groups.each(|group| {
            if group.replica().drain_is_hopeless() {
                group.abandon(&mut self.network);
            }
        });
        if self.is_drained() {
            self.handle.drained.open();
        }
    }
}

/// What requests can do.
impl EventLoop {
    pub fn groups(&mut self) -> &mut Groups {
        &mut self.groups
    }

    pub fn replica(&mut self) -> &mut Replica {
        self.groups.primary().replica_mut()
    }

    pub fn report(&mut self) -> LoopReport {
        let (groups, traffic) = (self.groups.status(), self.network.transport().counters());
        let link_errors = self.network.transport().link_errors();
        let refusals = self.network.transport().cluster_refusals();
        LoopReport { groups, peers: self.replica().peer_views(), traffic, link_errors, refusals }
    }

    /// Says goodbye to the peers, and works off the accepted logs.
    pub fn drain(&mut self) {
        self.groups.each(|group| group.replica_mut().say_goodbye());
        self.phase = self.phase.max(Phase::Draining);
    }

    /// Ends the logs that the drain has not decided.
    pub fn abandon(&mut self) {
        self.groups.each(|group| group.abandon(&mut self.network));
        self.phase = self.phase.max(Phase::Abandoning);
    }

    /// Ends the loop after this turn.
    pub fn stop(&mut self) {
        self.groups.each(|group| group.replica_mut().write_commit_index());
        self.phase = Phase::Stopped;
    }
}

impl Work for EventLoop {
    fn wants_progress(&self) -> bool {
        self.is_draining() || self.groups.any(Group::wants_progress)
    }

    fn has_arrived(&self, wants_progress: bool) -> bool {
        self.handle.requests.is_filled()
            || self.handle.failure.is_set()
            || (self.is_draining() && self.is_drained() && !self.handle.drained.is_open())
            || self.groups.any(|group| group.has_arrivals(wants_progress))
    }

    fn skip_idle_ticks(&mut self) {
        let due = self.groups.earliest(|replica| Some(replica.ticks_until_due()));
        self.ticks.sleep_through(due.filter(|_| !self.is_draining()).unwrap_or(1));
    }

    fn time_left(&self, now: Instant) -> Duration {
        let due = [
            self.groups.earliest(Replica::commit_due),
            self.groups.earliest(Replica::cluster_due),
            self.network.transport().due(),
        ];
        let until = |due: Time| Duration::from_micros(due.0.saturating_sub(self.time(now).0));
        due.into_iter().flatten().map(until).fold(self.ticks.left(now), Duration::min)
    }
}
