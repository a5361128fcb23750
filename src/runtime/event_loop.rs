//! The event loop: the one thread that touches sockets and replicas.
//!
//! A turn: poll; read; step what came in; take what the replicas want from the intakes; one pass per
//! group; send; hand on. The next turn takes all that arrived during this one, so batches form by
//! themselves and nothing on this path waits for a timer. Sending comes before handing on, since the
//! callbacks that this wakes want the processor on which an acknowledgement would still have to leave.
//! Replicas learn first what time it is, and campaign in their pass: a turn that comes late has by then
//! read what a leader, or another campaign, has said meanwhile.

use std::io;
use std::num::NonZeroUsize;
use std::sync::{mpsc, Arc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::eraftpb::Entry;

use crate::ids::{GroupId, PartitionId, ProcessId, Time};
use crate::replica::message::PeerMessage;
use crate::replica::output::{Event, Gate, WorkItem, Outputs, Severity, Write};
use crate::replica::wire;
use crate::transport::frame::SMALL_BODY_MAX;
use crate::transport::{InquiryEvent, NoticeLevel, SendOutcome, Transport, TransportEvent};

use super::threads::busy_poll::BusyPoll;
use super::connection_lines::ConnectionLines;
use super::group_run::GroupRun;
use super::host::apply_worker::ApplyWorker;
use super::host::election::Announcement;
use super::members::{self, MemberObserver};
use super::shared::{mark_loop_thread, Command, Shared, Sought};
use super::threads::throttle::Throttle;
use super::threads::ticks::Ticks;
use super::watch::{Line, Watch};

/// Readiness events taken from one poll; what does not fit comes with the next.
const EVENTS_PER_POLL: usize = 256;
/// Between two looks at what stands still, and at buffers that came free and were not used again.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The token of the wake-up; the transport's begin behind it.
pub(super) const WAKE_TOKEN: mio::Token = mio::Token(0);
/// The transport's first token.
pub(super) const FIRST_TRANSPORT_TOKEN: usize = 1;

/// How the loop goes on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Course {
    Serving,
    /// Goodbye was said; `drained` opens when nothing is left to wait for.
    Draining,
    /// The same, and what is not decided yet is not waited for any more.
    Abandoning,
    Stopped,
}

/// The times that a loop goes by.
pub(super) struct Clock {
    /// What [`Time`] counts from.
    pub origin: Instant,
    /// Between two ticks.
    pub tick: Duration,
    /// The longest look for work before the loop sleeps.
    pub busy_poll: Duration,
}

/// Everything that the loop's thread owns.
pub(super) struct EventLoop {
    poll: mio::Poll,
    transport: Transport,
    me: ProcessId,
    groups: Vec<GroupRun>,
    shared: Arc<Shared>,
    origin: Instant,
    ticks: Ticks,
    next_look: Instant,
    busy_poll: BusyPoll,
    course: Course,
    outputs: Outputs,
    encoder: wire::Encoder,
    arrivals: Vec<TransportEvent>,
    /// Deliveries sorted by port, handed over once per turn; indexed as `shared.ports`.
    staged: Vec<Vec<WorkItem>>,
    /// Apply workers that have to be woken, while they are collected.
    asleep: Vec<Arc<ApplyWorker>>,
    /// How many threads of this process run at once.
    cores: NonZeroUsize,
    bad_frames: Throttle,
    connection_lines: ConnectionLines,
    watch: Watch,
    /// Changes of leadership, pauses and resumes of the pass that is acted on.
    announcements: Vec<Announcement>,
    /// Who asked for leadership and waits for the gates to follow, and the answer.
    after_turn: Vec<(mpsc::SyncSender<Sought>, Sought)>,
    member_observer: Option<Arc<dyn MemberObserver>>,
}

impl EventLoop {
    pub(super) fn new(
        poll: mio::Poll,
        transport: Transport,
        me: ProcessId,
        groups: Vec<GroupRun>,
        shared: Arc<Shared>,
        clock: Clock,
        member_observer: Option<Arc<dyn MemberObserver>>,
    ) -> Self {
        Self {
            poll,
            transport,
            me,
            groups,
            staged: shared.ports.iter().map(|_| Vec::new()).collect(),
            asleep: Vec::new(),
            cores: std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN),
            shared,
            origin: clock.origin,
            ticks: Ticks::every(clock.tick),
            next_look: Instant::now(),
            busy_poll: BusyPoll::at_most(clock.busy_poll),
            course: Course::Serving,
            outputs: Outputs::default(),
            encoder: wire::Encoder::default(),
            arrivals: Vec::new(),
            bad_frames: Throttle::every(Duration::from_secs(1)),
            connection_lines: ConnectionLines::default(),
            watch: Watch::default(),
            announcements: Vec::new(),
            after_turn: Vec::new(),
            member_observer,
        }
    }

    /// The thread's body, until stopped or failed. Connections and port are closed when it returns.
    pub(super) fn run(mut self) {
        mark_loop_thread();
        let mut events = mio::Events::with_capacity(EVENTS_PER_POLL);
        let mut may_sleep = self.turn();
        self.shared.turning.open();
        while self.course != Course::Stopped && !self.shared.failure.is_set() {
            if let Err(error) = self.poll(&mut events, may_sleep) {
                self.shared.failure.report(format!("polling the sockets: {error}"));
                break;
            }
            for event in &events {
                if self.transport.owns(event.token()) {
                    self.transport.handle(event);
                }
            }
            may_sleep = self.turn();
        }
        if self.shared.failure.is_set() {
            // Dropping it closes the sockets without sending what is queued.
            drop(self.transport);
        } else {
            self.transport.close();
        }
    }

    /// One turn after the poll. True when nothing is left that can be done now.
    fn turn(&mut self) -> bool {
        let now = Instant::now();
        let time = self.time(now);
        self.groups.iter_mut().for_each(|group| group.replica.begin_turn(time));
        self.groups.iter_mut().for_each(GroupRun::report_refusals);
        let ticks = self.ticks.passed(now);
        if self.ticks.take_look(now, ticks) {
            self.transport.tick(time);
            for (peer, link) in self.transport.links() {
                self.groups.iter_mut().for_each(|group| group.replica.set_link(peer, link));
            }
        }
        if ticks > 0 {
            self.groups.iter_mut().for_each(|group| group.replica.pass_ticks(time, ticks));
            if now >= self.next_look {
                self.next_look = now + LOOK_EVERY;
                self.shared.offload.prefaulter().pools().iter().for_each(|slabs| slabs.trim());
                self.connection_lines.look().for_each(|line| log::info!("{line}"));
                self.look_for_stands(time);
            }
        }
        let more_to_read = self.transport.poll_io(time, &mut self.arrivals);
        self.take_arrivals();
        self.poll_inquiries();
        if self.shared.is_commanded() {
            let commands = self.shared.take_commands();
            // A command sees everything that its caller did before it.
            for group in &mut self.groups {
                group.publish_host_profile();
                group.report_refusals();
            }
            commands.into_iter().for_each(|command| self.obey(command));
        }
        for index in 0..self.groups.len() {
            if self.shared.failure.is_set() {
                return false;
            }
            self.groups[index].feed_replica();
            self.advance(index);
            let group = &self.groups[index];
            // The first callback may ask.
            if ticks > 0 || group.view.has_complete_database().is_none() {
                group.publish_database();
            }
            if ticks > 0 {
                self.groups[index].publish_host_profile();
            }
        }
        let more_to_send = self.transport.flush();
        self.hand_to_workers();
        for (answer, sought) in self.after_turn.drain(..) {
            // An asker that has given up needs no answer.
            let _ = answer.try_send(sought);
        }
        if self.is_draining() {
            self.drain();
        }
        let wrote = self.write_held(more_to_read || more_to_send);
        !more_to_read && !more_to_send && !wrote && !self.groups.iter().any(|group| group.replica.has_work())
    }

    fn time(&self, now: Instant) -> Time {
        Time(now.duration_since(self.origin).as_micros() as u64)
    }

    /// Says what stands still.
    fn look_for_stands(&mut self, now: Time) {
        if self.is_draining() {
            return;
        }
        let (mut index, mut lines) = (0, Vec::new());
        for (number, group) in self.groups.iter().enumerate() {
            let waits_for = group.replica.waits_for();
            for port in &group.ports {
                self.watch.port(index, port, waits_for, now, &mut lines);
                index += 1;
            }
            if let Some(writer) = &group.writer {
                self.watch.writer(number, writer, now, &mut lines);
            }
        }
        lines.iter().for_each(Line::log);
    }

    /// Polls: until the next tick, the transport's or ours, a socket or a wake-up when nothing is left to do, else without waiting.
    fn poll(&mut self, events: &mut mio::Events, may_sleep: bool) -> io::Result<()> {
        if !may_sleep {
            return self.poll_for(events, Duration::ZERO);
        }
        let begun = Instant::now();
        let wants_progress = self.is_draining() || self.groups.iter().any(|group| group.waits_for_workers(self.me));
        if self.look_on(events, begun, wants_progress)? {
            self.busy_poll.found(begun.elapsed());
        } else if self.sleep(events, wants_progress)? {
            self.busy_poll.woken(begun.elapsed());
        } else {
            self.busy_poll.nothing_came();
        }
        Ok(())
    }

    /// False when nothing came until it was time to look at the clock.
    fn sleep(&mut self, events: &mut mio::Events, wants_progress: bool) -> io::Result<bool> {
        let mut timeout = Duration::ZERO;
        self.shared.wakeup.announce_sleep(wants_progress);
        let found = self.finds_work(wants_progress);
        if !found {
            self.ticks.sleep_through(self.ticks_until_due());
            timeout = self.time_left(Instant::now());
        }
        let polled = self.poll_for(events, timeout);
        self.shared.wakeup.awake();
        polled.map(|()| found || !events.is_empty())
    }

    fn poll_for(&mut self, events: &mut mio::Events, timeout: Duration) -> io::Result<()> {
        match self.poll.poll(events, Some(timeout)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            polled => polled,
        }
    }

    /// Looks for work for as long as that is better than to sleep; true when there is some.
    fn look_on(&mut self, events: &mut mio::Events, begun: Instant, wants_progress: bool) -> io::Result<bool> {
        let window = self.busy_poll.window(begun);
        if window.is_zero() {
            return Ok(false);
        }
        let end = begun + window.min(self.time_left(begun));
        loop {
            self.poll_for(events, Duration::ZERO)?;
            if !events.is_empty() || self.finds_work(wants_progress) {
                return Ok(true);
            }
            if !self.busy_poll.give_way(end) {
                return Ok(false);
            }
        }
    }

    /// Until the next look at the clock, or until a commit index that waits for entries or the transport is due.
    fn time_left(&self, now: Instant) -> Duration {
        let left = self.ticks.left(now);
        let commits = self.groups.iter().filter_map(|group| group.replica.commit_due());
        let due = commits.chain(self.transport.due()).min();
        let until = |due: Time| Duration::from_micros(due.0.saturating_sub(self.time(now).0));
        due.map_or(left, |due| until(due).min(left))
    }

    fn ticks_until_due(&self) -> u32 {
        let due = self.groups.iter().map(|group| group.replica.ticks_until_due()).min();
        due.filter(|_| !self.is_draining()).unwrap_or(1)
    }

    /// The look before sleeping, and again between announcing sleep and sleeping: at what other threads write that would
    /// wake a sleeping loop.
    fn finds_work(&self, wants_progress: bool) -> bool {
        self.shared.is_commanded()
            || self.shared.failure.is_set()
            // An apply worker has finished what it delivered before.
            || (self.is_draining() && self.is_drained() && !self.shared.drained.is_open())
            || self.groups.iter().any(|group| {
                group.has_arrivals()
                    || (wants_progress && group.has_unreported_progress())
                    // An intake filled up meanwhile that waits for an apply worker: announce that first.
                    || (!wants_progress && group.waits_for_workers(self.me))
            })
    }

    /// Small bodies that came together share memory. Of several groups each keeps its part for as long as its own log does.
    fn apart(&self, body: Bytes) -> Bytes {
        let is_shared = self.groups.len() > 1 && body.len() <= SMALL_BODY_MAX;
        if is_shared { Bytes::copy_from_slice(&body) } else { body }
    }

    fn take_arrivals(&mut self) {
        let mut arrivals = std::mem::take(&mut self.arrivals);
        for event in arrivals.drain(..) {
            match event {
                TransportEvent::Frame { from, body } => match wire::decode(self.apart(body)) {
                    Ok((group, message)) => self.receive(from, group, message),
                    Err(error) => self.reject(from, &error.to_string()),
                },
                TransportEvent::Up { peer, run, levels } => {
                    self.say_connection(peer, format!("is connected (incarnation {run})"));
                    for group in self.groups.iter_mut().filter(|group| group.peers.contains(&peer)) {
                        group.replica.peer_up(peer, run, levels);
                    }
                }
                TransportEvent::OtherFiles { peer, files } => {
                    for group in self.groups.iter_mut().filter(|group| group.peers.contains(&peer)) {
                        group.replica.peer_has_files(peer, files);
                    }
                }
                TransportEvent::Down { peer, reason } => {
                    self.say_connection(peer, format!("is disconnected: {reason}"));
                    for group in self.groups.iter_mut().filter(|group| group.peers.contains(&peer)) {
                        group.replica.peer_down(peer);
                    }
                }
                TransportEvent::Gone { peer } => {
                    for group in self.groups.iter_mut().filter(|group| group.peers.contains(&peer)) {
                        group.replica.peer_gone(peer);
                    }
                }
                TransportEvent::Notice(NoticeLevel::Info, text) => log::info!("{text}"),
                TransportEvent::Notice(NoticeLevel::Warning, text) => log::warn!("{text}"),
            }
        }
        self.arrivals = arrivals;
    }

    fn poll_inquiries(&mut self) {
        let own = &self.groups[self.own_index()];
        for event in self.transport.poll_inquiries(&|| wire::encode_introduction(own.id, &own.replica.introduction())) {
            match event {
                InquiryEvent::Introduced(from, body) => match wire::decode_introduction(body) {
                    Ok((id, introduction)) => {
                        if let Some(group) = self.groups.iter_mut().find(|group| group.id == id) {
                            group.replica.introduced(from, introduction);
                        }
                    }
                    Err(error) => {
                        if self.bad_frames.pass().is_some() {
                            log::warn!("cannot read the introduction of {from}: {error}");
                        }
                        // The inquiry must not count as answered. It is repeated.
                        return;
                    }
                },
                InquiryEvent::Ended(peer, presence) => {
                    self.groups.iter_mut().for_each(|group| group.replica.inquiry_ended(peer, presence));
                }
            }
        }
    }

    fn say_connection(&mut self, peer: ProcessId, news: String) {
        if let Some(line) = self.connection_lines.changed(peer, news) {
            log::info!("{line}");
        }
    }

    fn receive(&mut self, from: ProcessId, id: GroupId, message: PeerMessage) {
        match self.groups.iter_mut().find(|group| group.id == id && group.peers.contains(&from)) {
            Some(group) => {
                if message.answers_a_heartbeat() {
                    self.transport.link_status(from).into_iter().for_each(|link| group.replica.set_link(from, link));
                }
                group.replica.receive(from, message);
            }
            None => self.reject(from, &format!("a message for {id}, which we do not share")),
        }
    }

    /// A peer whose bytes make no sense is no peer: what else it said can't be trusted to be what it meant.
    fn reject(&mut self, from: ProcessId, what: &str) {
        if let Some(held_back) = self.bad_frames.pass() {
            log::warn!("{from} sent what can't be understood: {what} ({held_back} more like it before)");
        }
        self.transport.disconnect(from, format!("it sent what can't be understood: {what}"));
    }

    /// The group that this process votes in; where it is a learner of several, the first.
    fn own_index(&self) -> usize {
        self.groups.iter().position(|group| group.votes).unwrap_or(0)
    }

    fn own_group(&mut self) -> &mut GroupRun {
        let voting = self.own_index();
        &mut self.groups[voting]
    }

    fn obey(&mut self, command: Command) {
        match command {
            Command::SetPreferred(process) => {
                self.groups.iter_mut().for_each(|group| group.replica.set_preferred(process));
            }
            Command::SeekLeadership(question) => {
                let Some(answer) = question.take() else { return };
                let sought = self.own_group().replica.seek_leadership();
                self.after_turn.push((answer, sought));
            }
            Command::RestoreAlone(question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().restore_alone());
            }
            Command::Snapshot { adopt, question } => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.request_snapshot(adopt));
            }
            Command::ChangeMembers(request, question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.change_members(request));
            }
            Command::Initialize(question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.initialize());
            }
            Command::LiftHalt(question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.lift_halt());
            }
            Command::Read { timeout_ms, end } => {
                let group = self.own_group();
                group.reads.insert(group.replica.start_read(timeout_ms), end);
            }
            Command::Holdings(question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.holdings());
            }
            Command::Entries { lineage, after, question } => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.committed_entries(lineage, after));
            }
            Command::Status(question) => {
                let Some(answer) = question.take() else { return };
                let status = self.groups.iter().map(|group| (group.id, group.replica.status())).collect();
                let _ = answer.try_send(status);
            }
            Command::Peers(question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.own_group().replica.peer_views());
            }
            Command::Traffic(question) => {
                let Some(answer) = question.take() else { return };
                let _ = answer.try_send(self.transport.counters());
            }
            Command::Drain => {
                self.groups.iter_mut().for_each(|group| group.replica.say_goodbye());
                self.course = Course::Draining;
            }
            Command::Abandon => {
                self.groups.iter_mut().for_each(|group| {
                    group.surrender_intakes();
                    group.replica.abandon_undecided();
                });
                self.course = Course::Abandoning;
            }
            Command::Stop => self.course = Course::Stopped,
        }
    }

    fn is_draining(&self) -> bool {
        matches!(self.course, Course::Draining | Course::Abandoning)
    }

    fn drain(&mut self) {
        for group in self.groups.iter_mut().filter(|group| group.replica.drain_is_hopeless()) {
            group.surrender_intakes();
            group.replica.abandon_undecided();
        }
        if self.is_drained() {
            self.shared.drained.open();
        }
    }

    fn is_drained(&self) -> bool {
        self.groups.iter().all(|group| group.is_drained(self.course == Course::Abandoning))
    }

    /// One pass of a group, and what it asks for.
    fn advance(&mut self, index: usize) {
        let mut outputs = std::mem::take(&mut self.outputs);
        self.groups[index].replica.advance(&mut outputs);
        if let Some(at) = outputs.events.iter().position(|event| matches!(event, Event::Fatal(_))) {
            // Nothing else of this pass may leave.
            return self.act_on(index, outputs.events.swap_remove(at));
        }
        self.take_writes(index, &mut outputs.writes);
        let group = &mut self.groups[index];
        for (to, message) in outputs.messages.drain(..) {
            let checksum_of = |entry: &Entry| group.replica.checksum_of(entry);
            let sent = self.transport.send(to, self.encoder.encode(group.id, &message, &checksum_of));
            if sent == SendOutcome::Dropped {
                group.replica.not_sent(to, &message);
            }
        }
        self.encoder.clear();
        for item in outputs.deliveries.drain(..) {
            self.stage(item);
        }
        for event in outputs.events.drain(..) {
            self.act_on(index, event);
        }
        outputs.inquiries.drain(..).for_each(|peer| self.transport.inquire(peer));
        // The host may submit as soon as it is told that it leads, so the gate of this pass is set first.
        self.announcements.drain(..).for_each(|change| self.shared.election.push(change));
        self.outputs = outputs;
    }

    /// Gives `writes` to the group's log writer, or keeps them for the end of the turn, when they are best made
    /// by the loop itself.
    fn take_writes(&mut self, index: usize, writes: &mut Vec<Write>) {
        let Some(writer) = &self.groups[index].writer else {
            debug_assert!(writes.is_empty(), "only a durable replica writes");
            return;
        };
        // One at a time: several groups' writes go on at the same time in their threads.
        let alone = || self.groups.iter().all(GroupRun::writes_nothing);
        if !self.groups[index].held_writes.is_empty() {
            // A second pass in this turn: behind what the first one kept.
            self.groups[index].held_writes.append(writes);
        } else if !writes.is_empty() && writer.suits_here(writes) && !self.groups[index].has_filled_intake() && alone() {
            self.groups[index].held_writes.append(writes);
        } else {
            writer.push(writes);
        }
    }

    /// Makes the writes that were kept, when nothing else is left to do, after all that could be sent is
    /// sent; else the log writer gets them. True when something was written.
    fn write_held(&mut self, busy: bool) -> bool {
        let Some(group) = self.groups.iter_mut().find(|group| !group.held_writes.is_empty()) else { return false };
        let Some(writer) = &group.writer else { return false };
        if busy || !writer.suits_here(&group.held_writes) || group.ports.iter().any(|port| port.intake.is_filled()) {
            writer.push(&mut group.held_writes);
            return false;
        }
        match writer.write_here(&mut group.held_writes) {
            Ok(took) => Watch::own_write(took).iter().for_each(Line::log),
            Err(reason) => self.shared.failure.report(reason),
        }
        true
    }

    fn stage(&mut self, item: WorkItem) {
        let partition = item.partition();
        match self.port_index(partition) {
            Some(port) => self.staged[port].push(item),
            None => self.shared.failure.report(format!("a delivery for unknown partition {partition}")),
        }
    }

    fn port_index(&self, partition: PartitionId) -> Option<usize> {
        self.shared.ports.binary_search_by_key(&partition, |port| port.partition).ok()
    }

    fn hand_to_workers(&mut self) {
        for (port, items) in self.shared.ports.iter().zip(&mut self.staged) {
            if !items.is_empty() && port.worker.push(items) {
                self.asleep.push(port.worker.clone());
            }
        }
        self.shared.chain.wake(&mut self.asleep, self.cores);
    }

    fn act_on(&mut self, index: usize, event: Event) {
        // Only a learner of partitions with different voters takes part in several groups.
        let prefix = if self.groups.len() > 1 { format!("{}: ", self.groups[index].id) } else { String::new() };
        let group = &mut self.groups[index];
        match event {
            Event::Gate(gate) => {
                group.set_gate(gate);
                if matches!(gate, Gate::Closed { .. }) {
                    group.surrender_intakes();
                }
            }
            Event::Leadership(change) => self.announcements.push(change.into()),
            Event::Leader { term, leader } => {
                group.view.set_leader(leader);
                match leader {
                    Some(leader) => log::info!("{prefix}leader in term {term}: {leader}"),
                    None => log::info!("{prefix}no leader in term {term}"),
                }
            }
            Event::Released { partition, bytes } => {
                if let Some(port) = self.port_index(partition) {
                    self.shared.ports[port].intake.release(bytes);
                }
            }
            Event::Joined { lineage, member } => {
                log::info!("{prefix}joined lineage {lineage:016x} as {member}");
            }
            Event::Snapshot(task) => group.start_snapshot_task(task, &mut self.announcements),
            Event::Members(table) => {
                group.set_members(&table);
                self.member_observer.iter().for_each(|observer| observer.members_changed(&table));
                self.transport.set_peers(if group.replica.is_fenced() { Vec::new() } else { members::peers(&table, self.me) });
            }
            Event::SaveMembers(table) => self.member_observer.iter().for_each(|observer| observer.save_members(&table)),
            Event::SaveLineage(record) => self.member_observer.iter().for_each(|observer| observer.save_lineage(record)),
            Event::Disconnect(peer) => {
                // The queued member table tells it why. The end of the turn flushes again.
                let _ = self.transport.flush();
                self.transport.disconnect(peer, "another machine has replaced this one; stop it".to_owned());
            }
            Event::Read(id, result) => group.reads.remove(&id).into_iter().for_each(|end| end(result)),
            Event::Level(level) => self.transport.require_level(level),
            Event::Notice(Severity::Info, text) => log::info!("{prefix}{text}"),
            Event::Notice(Severity::Warning, text) => log::warn!("{prefix}{text}"),
            Event::Notice(Severity::Error, text) => log::error!("{prefix}{text}"),
            Event::Fatal(reason) => self.shared.failure.report(format!("{prefix}{reason}")),
        }
    }
}
