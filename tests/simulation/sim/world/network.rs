//! Connections between incarnations, and the directed paths between machines that carry them.
//!
//! In each direction, the frames of one lane keep their order, and control frames may overtake the
//! others. A blocked path holds its frames until it is free again. A broken connection loses what
//! is in flight, and its two sides learn of that at different times.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mako_raft::ids::ProcessId;
use mako_raft::types::link::{Lane, LinkStatus};

use super::schedule::{Event, Schedule};
use super::{LifeId, MachineId};
use crate::sim::plan::Datagram;
use crate::sim::random::Random;

pub type ConnId = usize;
/// An end of a connection: 0 or 1.
pub type Side = usize;

/// The transport drops bulk frames for a peer that has this many bytes waiting.
const BACKLOG_BYTES_MAX: usize = 8 << 20;
/// A path that loses large frames carries those up to this size.
pub const SMALL_FRAME_BYTES: usize = 1_400;
/// The transport closes a connection that is silent, or whose bulk frames stall, for this long.
const SILENCE_US: u64 = 5_000_000;
pub const STALL_US: u64 = 3_000_000;
/// A replica suspects its link for this long, and must then assume that it has been repaired.
const SUSPICION_US: u64 = 6_000_000;

/// The two ends of a connection. The arrays are indexed by [`Side`].
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    pub lives: [LifeId; 2],
    pub machines: [MachineId; 2],
    /// The id under which each side is known to the other.
    pub ids: [ProcessId; 2],
}

struct Conn {
    ends: Ends,
    is_open: bool,
    is_up: [bool; 2],
    /// This side has closed it, and so needs no notice.
    is_dropped: [bool; 2],
    /// The frames on their way to each side.
    inbound: [Direction; 2],
}

#[derive(Default)]
struct Direction {
    /// By the time of arrival, and a number that keeps equal times apart.
    frames: BTreeMap<(u64, u64), Bytes>,
    bytes: usize,
    /// When the last frame of each lane arrives.
    last_us: [u64; 3],
    /// When the line has carried all bulk frames.
    free_at_ns: u64,
    /// Since when a large frame has held up all later bulk frames.
    stalled_since: Option<u64>,
}

/// The latency and the capacity of a machine's line.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    pub low_us: u64,
    pub high_us: u64,
    pub nanos_per_byte: u64,
}

/// How a path can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    AllFrames,
    LargeFrames,
    /// Only the host's calls to other shards.
    Calls,
    /// Only the large ones among those calls and their replies.
    LargeCalls,
}

/// The way from one machine to another.
#[derive(Clone, Copy, Default)]
struct Path {
    /// The number of faults, by [`Loss`].
    faults: [u32; 4],
    /// When it was last blocked or freed.
    since_us: u64,
    /// When it last lost a large frame.
    lost_large_us: Option<u64>,
    /// When it last did so while nobody had a reason to suspect it.
    revealed_us: Option<u64>,
}

pub struct Network {
    conns: Vec<Conn>,
    open: Vec<ConnId>,
    /// For each incarnation, the connection that it believes to have to each peer.
    known: Vec<BTreeMap<ProcessId, ConnId>>,
    paths: Vec<Vec<Path>>,
    dialling: BTreeSet<(LifeId, LifeId)>,
    order: u64,
    random: Random,
    pub usual_line: Line,
    /// By machine.
    pub lines: Vec<Line>,
    /// By machine: the bytes that were sent to it.
    pub sent_bytes: Vec<u64>,
    pub datagram: Datagram,
    /// It may take long until a side learns that its connection is gone.
    pub tells_late: bool,
    /// Otherwise a blocked connection waits for ever, as a script may need.
    pub has_timeouts: bool,
    /// The bulk bytes that a control frame may have to wait for: a router's queue if it has its own
    /// connection, and also the socket's buffer if it has not.
    pub shared_queue_bytes: u64,
}

impl Network {
    pub fn new(usual_line: Line, datagram: Datagram, random: Random) -> Self {
        Self {
            conns: Vec::new(),
            open: Vec::new(),
            known: Vec::new(),
            paths: Vec::new(),
            dialling: BTreeSet::new(),
            order: 0,
            random,
            usual_line,
            lines: Vec::new(),
            sent_bytes: Vec::new(),
            datagram,
            tells_late: true,
            has_timeouts: true,
            shared_queue_bytes: 0,
        }
    }

    /// Whether lost large frames have revealed a fault of this path only after `us`.
    pub fn is_revealed_after(&self, from: MachineId, to: MachineId, us: u64) -> bool {
        self.paths[from][to].revealed_us > Some(us)
    }

    pub fn add_machine(&mut self) {
        self.lines.push(self.usual_line);
        self.sent_bytes.push(0);
        self.paths.push(Vec::new());
        for row in &mut self.paths {
            row.resize(self.lines.len(), Path::default());
        }
    }

    pub fn add_life(&mut self) {
        self.known.push(BTreeMap::new());
    }

    // Paths.

    /// Adds a fault to the path, or removes one.
    pub fn set_loss(
        &mut self,
        (from, to): (MachineId, MachineId),
        loss: Loss,
        is_on: bool,
        schedule: &mut Schedule,
    ) {
        let path = &mut self.paths[from][to];
        let count = &mut path.faults[loss as usize];
        *count = if is_on { *count + 1 } else { *count - 1 };
        if loss == Loss::AllFrames && *count == u32::from(is_on) {
            path.since_us = schedule.now;
        }
        if !is_on {
            self.wake(to, schedule);
        }
    }

    pub fn loses(&self, from: MachineId, to: MachineId, loss: Loss) -> bool {
        self.paths[from][to].faults[loss as usize] > 0
    }

    /// No connection between the two can be opened.
    pub fn is_cut(&self, a: MachineId, b: MachineId) -> bool {
        self.loses(a, b, Loss::AllFrames) || self.loses(b, a, Loss::AllFrames)
    }

    /// Since when both directions have been free.
    pub fn free_since(&self, a: MachineId, b: MachineId) -> Option<u64> {
        (!self.is_cut(a, b)).then(|| self.paths[a][b].since_us.max(self.paths[b][a].since_us))
    }

    /// The slower of two lines.
    pub fn line(&self, machines: [MachineId; 2]) -> Line {
        let [a, b] = machines.map(|it| self.lines[it]);
        Line {
            low_us: a.low_us.max(b.low_us),
            high_us: a.high_us.max(b.high_us),
            nanos_per_byte: a.nanos_per_byte.max(b.nanos_per_byte),
        }
    }

    /// The line of `machine` is fast again, and what was creeping along it arrives soon.
    pub fn restore_line(&mut self, machine: MachineId, schedule: &mut Schedule) {
        self.lines[machine] = self.usual_line;
        let soon = schedule.now + self.usual_line.high_us;
        for id in self.open_conns(|it| it.machines.contains(&machine)) {
            for (side, direction) in self.conns[id].inbound.iter_mut().enumerate() {
                let hasten = |((at, order), frame): ((u64, u64), _)| ((at.min(soon), order), frame);
                direction.frames =
                    std::mem::take(&mut direction.frames).into_iter().map(hasten).collect();
                direction.last_us = direction.last_us.map(|last| last.min(soon));
                direction.free_at_ns = 0;
                schedule.after(self.usual_line.high_us, Event::Arrive(id, side));
            }
        }
    }

    // Connections.

    pub fn dial_later(&mut self, a: LifeId, b: LifeId, delay_us: u64, schedule: &mut Schedule) {
        let pair = (a.min(b), a.max(b));
        if self.dialling.insert(pair) {
            schedule.after(delay_us, Event::Dial(pair.0, pair.1));
        }
    }

    /// The time to dial has come. Returns whether the two need a connection.
    pub fn begin_dial(&mut self, a: LifeId, b: LifeId) -> bool {
        self.dialling.remove(&(a, b));
        self.open_conns(|it| it.lives.contains(&a) && it.lives.contains(&b)).is_empty()
    }

    pub fn connect(&mut self, ends: Ends, schedule: &mut Schedule) {
        let (id, inbound) = (self.conns.len(), Default::default());
        self.conns.push(Conn {
            ends,
            is_open: true,
            is_up: [false; 2],
            is_dropped: [false; 2],
            inbound,
        });
        self.open.push(id);
        for side in 0..2 {
            schedule.after(self.random.within(50, 5_000), Event::Up(id, side));
        }
    }

    pub fn ends(&self, conn: ConnId) -> Ends {
        self.conns[conn].ends
    }

    pub fn open_conns(&self, is_wanted: impl Fn(&Ends) -> bool) -> Vec<ConnId> {
        self.open.iter().copied().filter(|&id| is_wanted(&self.conns[id].ends)).collect()
    }

    /// The incarnation to which `life` has an open connection under the id `peer`.
    pub fn peer(&self, life: LifeId, peer: ProcessId) -> Option<LifeId> {
        let conn = &self.conns[*self.known[life].get(&peer)?];
        conn.is_open.then(|| conn.ends.lives[usize::from(conn.ends.lives[0] == life)])
    }

    /// Returns whether `side` learns that `conn` is up. It replaces an earlier connection.
    pub fn on_up(&mut self, id: ConnId, side: Side, schedule: &mut Schedule) -> bool {
        let conn = &mut self.conns[id];
        if conn.is_dropped[side] || !conn.is_open && self.random.chance(500) {
            return false;
        }
        conn.is_up[side] = true;
        if !conn.is_open {
            schedule.after(self.random.within(100, 20_000), Event::Down(id, side));
        }
        schedule.after(0, Event::Arrive(id, side));
        if let Some(former) = self.known[conn.ends.lives[side]].insert(conn.ends.ids[1 - side], id)
        {
            self.close(former, schedule);
        }
        true
    }

    /// Returns whether `side` learns that `conn` is gone. It may have replaced it already.
    pub fn on_down(&mut self, id: ConnId, side: Side) -> bool {
        let conn = &mut self.conns[id];
        conn.inbound[side] = Direction::default();
        let (known, peer) = (&mut self.known[conn.ends.lives[side]], conn.ends.ids[1 - side]);
        known.get(&peer) == Some(&id) && known.remove(&peer).is_some()
    }

    /// Breaks the connection. What is on its way is mostly lost.
    pub fn close(&mut self, conn: ConnId, schedule: &mut Schedule) {
        let loses_all = self.random.chance(600);
        self.shut(conn, loses_all, schedule);
    }

    /// `side` closes it after sending what it has queued. Returns whether it knew the connection.
    pub fn hang_up(&mut self, conn: ConnId, side: Side, schedule: &mut Schedule) -> bool {
        self.conns[conn].is_dropped[side] = true;
        self.shut(conn, false, schedule);
        self.on_down(conn, side)
    }

    /// Loses what is in flight, like a NAT that has forgotten it. The ends dial again at once.
    pub fn forget(&mut self, conn: ConnId, schedule: &mut Schedule) {
        let [a, b] = self.conns[conn].ends.lives;
        self.dial_later(a, b, 2_000, schedule);
        self.shut(conn, true, schedule);
    }

    fn shut(&mut self, id: ConnId, loses_all: bool, schedule: &mut Schedule) {
        let conn = &mut self.conns[id];
        if !std::mem::replace(&mut conn.is_open, false) {
            return;
        }
        self.open.retain(|&it| it != id);
        for (side, inbound) in conn.inbound.iter_mut().enumerate() {
            let mut delay_us = match self.random.below(10) {
                0 if self.tells_late => self.random.within(10_000, 1_000_000),
                1..=3 if self.tells_late => self.random.within(1_000, 50_000),
                _ => self.random.within(0, 1_000),
            };
            if loses_all {
                *inbound = Direction::default();
            } else if let Some((&(last, _), _)) = inbound.frames.last_key_value() {
                delay_us = delay_us.max(last.saturating_sub(schedule.now) + 1);
            }
            schedule.after(delay_us, Event::Down(id, side));
        }
        let ([a, b], delay_us) = (conn.ends.lives, self.random.within(10_000, 250_000));
        self.dial_later(a, b, delay_us, schedule);
    }

    /// The connections that the transport would have given up by now.
    pub fn timed_out(&self, now: u64) -> Vec<ConnId> {
        let has_timed_out = |id: &ConnId| {
            let [a, b] = self.conns[*id].ends.machines;
            let is_silent = |from: MachineId, to: MachineId| {
                self.loses(from, to, Loss::AllFrames)
                    && now - self.paths[from][to].since_us > SILENCE_US
            };
            is_silent(a, b) || is_silent(b, a) || (0..2).any(|it| self.has_stalled(*id, it, now))
        };
        self.open.iter().copied().filter(|_| self.has_timeouts).filter(has_timed_out).collect()
    }

    /// What `side` sends has been held up for longer than the transport waits.
    pub fn has_stalled(&self, conn: ConnId, side: Side, now: u64) -> bool {
        self.conns[conn].inbound[1 - side].stalled_since.is_some_and(|at| now - at > STALL_US)
    }

    /// A connection has lost a frame, and delivers no later one until it times out.
    pub fn has_stalled_connection(&self) -> bool {
        self.open
            .iter()
            .flat_map(|&id| &self.conns[id].inbound)
            .any(|it| it.stalled_since.is_some())
    }

    // Frames.

    /// Returns false if the transport would report that it has dropped the frame.
    pub fn send(
        &mut self,
        from: LifeId,
        to: ProcessId,
        (frame, lane): (Bytes, Lane),
        schedule: &mut Schedule,
    ) -> bool {
        let Some(&id) = self.known[from].get(&to).filter(|&&id| self.conns[id].is_open) else {
            return true;
        };
        let ends = self.conns[id].ends;
        let (side, line) = (usize::from(ends.lives[0] == from), self.line(ends.machines));
        let is_too_large = frame.len() > SMALL_FRAME_BYTES
            && self.loses(ends.machines[1 - side], ends.machines[side], Loss::LargeFrames);
        self.sent_bytes[ends.machines[side]] += frame.len() as u64;
        let (direction, now) = (&mut self.conns[id].inbound[side], schedule.now);
        if lane != Lane::Control && (is_too_large || direction.stalled_since.is_some()) {
            direction.stalled_since.get_or_insert(now);
            let path = &mut self.paths[ends.machines[1 - side]][ends.machines[side]];
            if path.lost_large_us.replace(now).is_none_or(|at| now - at > SUSPICION_US) {
                path.revealed_us = Some(now);
            }
            return true;
        }
        if lane != Lane::Control && direction.bytes + frame.len() > BACKLOG_BYTES_MAX {
            return false;
        }
        let Datagram { loss, duplication, reordering } = self.datagram;
        if self.random.chance(loss) {
            return true;
        }
        for _ in 0..1 + usize::from(self.random.chance(duplication)) {
            let mut queued_ns = direction.free_at_ns.saturating_sub(now * 1_000);
            let sending_ns = frame.len() as u64 * line.nanos_per_byte;
            if lane == Lane::Control {
                queued_ns = queued_ns.min(self.shared_queue_bytes * line.nanos_per_byte);
            } else {
                direction.free_at_ns = now * 1_000 + queued_ns + sending_ns;
            }
            let due = now
                + self.random.within(line.low_us, line.high_us)
                + (queued_ns + sending_ns) / 1_000;
            let last = &mut direction.last_us[lane as usize];
            let at = match self.random.chance(reordering) {
                true => due + self.random.within(0, 3 * line.high_us),
                false => due.max(*last),
            };
            *last = at.min(due + line.high_us).max(*last);
            self.order += 1;
            direction.bytes += frame.len();
            direction.frames.insert((at, self.order), frame.clone());
            schedule.after(at - now, Event::Arrive(id, side));
        }
        true
    }

    /// The next frame that is due at `side`, unless its path is blocked or it does not know the
    /// connection.
    pub fn receive(&mut self, id: ConnId, side: Side, now: u64) -> Option<Bytes> {
        let Conn { ends, is_up, .. } = self.conns[id];
        let is_known =
            is_up[side] && self.known[ends.lives[side]].get(&ends.ids[1 - side]) == Some(&id);
        if !is_known || self.loses(ends.machines[1 - side], ends.machines[side], Loss::AllFrames) {
            return None;
        }
        let direction = &mut self.conns[id].inbound[side];
        let frame = direction.frames.first_entry().filter(|it| it.key().0 <= now)?.remove();
        direction.bytes -= frame.len();
        Some(frame)
    }

    /// Looks again at everything that is on its way to or from `machine`.
    pub fn wake(&self, machine: MachineId, schedule: &mut Schedule) {
        for id in self.open_conns(|it| it.machines.contains(&machine)) {
            schedule.after(0, Event::Arrive(id, 0));
            schedule.after(0, Event::Arrive(id, 1));
        }
    }

    /// What the transport of `life` would have measured on its links.
    pub fn links(
        &self,
        life: LifeId,
        now: u64,
    ) -> impl Iterator<Item = (ProcessId, LinkStatus)> + '_ {
        self.known[life].iter().map(move |(&peer, &id)| {
            let Conn { ends, inbound, .. } = &self.conns[id];
            let outbound = &inbound[usize::from(ends.lives[0] == life)];
            let round_trip_us = 2 * self.line(ends.machines).low_us;
            let status = LinkStatus {
                round_trip_us,
                min_round_trip_us: round_trip_us,
                connections: 1,
                has_backlog: outbound.free_at_ns / 1_000 > now || outbound.stalled_since.is_some(),
                ..LinkStatus::default()
            };
            (peer, status)
        })
    }
}
