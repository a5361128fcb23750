//! Links between processes, by the rules of `src/transport`.
//!
//! The process with the higher id dials the address in its table. A process that is not in the
//! listener's table is refused, and so is a second incarnation while the first is alive.

use std::collections::{BTreeMap, VecDeque};

use mako_raft::ids::ProcessId;
use mako_raft::replica::message::PeerMessage;
use mako_raft::types::link::LinkStatus;

use super::machine::{Machine, MachineId};
use super::templates::{compare, Match, ANYONE};
use crate::sim::random::Random;

/// An incarnation that was heard within this time keeps a second one out.
const CLAIM_MS: u64 = 300;
/// A link that is silent for this long is closed.
const SILENCE_MS: u64 = 5_000;
pub const CONNECT_TIMEOUT_MS: u64 = 2_000;

/// A machine, and the id by which its process knows a peer.
type Socket = (MachineId, ProcessId);

/// One end of a link.
struct End {
    serial: u64,
    remote: Socket,
    heard: u64,
    /// With the times of arrival. `None` is the end of the stream.
    inbox: VecDeque<(u64, Option<PeerMessage>)>,
}

pub struct Network {
    one_way_ms: u64,
    random: Random,
    ends: BTreeMap<Socket, End>,
    /// When each attempt to connect completes.
    dials: BTreeMap<Socket, u64>,
}

impl Network {
    pub fn new(one_way_ms: u64, random: Random) -> Self {
        Self { one_way_ms, random, ends: BTreeMap::new(), dials: BTreeMap::new() }
    }

    pub fn peers(&self, machine: MachineId) -> Vec<ProcessId> {
        self.ends.keys().filter(|socket| socket.0 == machine).map(|socket| socket.1).collect()
    }

    pub fn send(&mut self, socket: Socket, message: PeerMessage, now: u64) {
        self.transmit(socket, Some(message), now);
    }

    fn transmit(&mut self, socket: Socket, frame: Option<PeerMessage>, now: u64) {
        let Some(&End { serial, remote, .. }) = self.ends.get(&socket) else { return };
        if let Some(end) = self.ends.get_mut(&remote).filter(|end| end.serial == serial) {
            end.inbox.push_back((now + self.one_way_ms, frame));
        }
    }

    pub fn close(&mut self, socket: Socket, machines: &mut [Machine], now: u64) {
        let machine = &mut machines[socket.0];
        if machine.process.is_some() || !machine.drops_packets {
            self.transmit(socket, None, now);
        }
        if let (Some(_), Some(process)) = (self.ends.remove(&socket), &mut machine.process) {
            process.replica.peer_down(socket.1);
        }
    }

    /// The process on `machine` has ended.
    pub fn forget(&mut self, machine: MachineId, machines: &mut [Machine], now: u64) {
        for peer in self.peers(machine) {
            self.close((machine, peer), machines, now);
        }
        self.dials.retain(|socket, _| socket.0 != machine);
    }

    /// Delivers what has arrived, and returns the machines that received anything.
    pub fn deliver(&mut self, machines: &mut [Machine], now: u64) -> Vec<MachineId> {
        let mut receivers = Vec::new();
        self.ends.retain(|&(machine, peer), end| {
            let remote = &machines[end.remote.0];
            let is_reachable = remote.zone == machines[machine].zone;
            let is_refusing = remote.process.is_none() && !remote.drops_packets;
            let Some(process) = machines[machine].awake_mut() else { return true };
            while is_reachable && end.inbox.front().is_some_and(|(due, _)| *due <= now) {
                receivers.push(machine);
                let Some((_, Some(message))) = end.inbox.pop_front() else {
                    process.replica.peer_down(peer);
                    if is_refusing {
                        process.replica.peer_gone(peer);
                    }
                    return false;
                };
                process.replica.receive(peer, message);
            }
            true
        });
        receivers.dedup();
        receivers
    }

    /// Closes silent links, and dials.
    pub fn maintain(&mut self, machines: &mut [Machine], now: u64) {
        for socket in self.ends.keys().copied().collect::<Vec<_>>() {
            let End { serial, remote, heard, .. } = self.ends[&socket];
            let is_open = self.ends.get(&remote).is_some_and(|end| end.serial == serial);
            let (here, there) = (&machines[socket.0], &machines[remote.0]);
            if is_open && here.zone == there.zone && there.awake().is_some() {
                self.ends.entry(socket).and_modify(|end| end.heard = now);
            } else if now - heard > SILENCE_MS && here.awake().is_some() {
                self.close(socket, machines, now);
            }
        }
        for machine in 0..machines.len() {
            let Some(process) = machines[machine].awake() else { continue };
            for socket in (0..process.id.0).map(|peer| (machine, ProcessId(peer))) {
                if !self.ends.contains_key(&socket) {
                    self.dial(socket, machines, now);
                }
            }
        }
    }

    fn dial(&mut self, socket: Socket, machines: &mut [Machine], now: u64) {
        let Some(dialler) = machines[socket.0].awake() else { return };
        let Some(target) = dialler.peer_machine(socket.1) else { return };
        let handshake_ms = 4 * self.one_way_ms;
        if *self.dials.entry(socket).or_insert(now + handshake_ms) > now {
            return;
        }
        let (there, remote) = (&machines[target], (target, dialler.id));
        let is_reachable = there.zone == machines[socket.0].zone;
        let holder = self.ends.get(&remote).filter(|end| end.remote != socket);
        let is_claimed = holder.is_some_and(|end| now - end.heard <= CLAIM_MS);
        let relation = there.awake().filter(|_| is_reachable).map(|it| compare(dialler, it));
        let may_have_lineage = dialler.may_have_lineage();
        let listener = there.awake().filter(|it| {
            relation == Some(Match::SameFiles)
                && !is_claimed
                && it.id == socket.1
                && it.peer_machine(remote.1).is_some()
        });
        let Some(listener) = listener else {
            let is_dropped = !is_reachable || there.process.is_none() && there.drops_packets;
            let wait_ms = self.random.within(20, if is_dropped { CONNECT_TIMEOUT_MS } else { 250 });
            self.dials.insert(socket, now + wait_ms + handshake_ms);
            match relation.zip(machines[target].awake_mut()) {
                Some((Match::SameFiles, it)) if it.peer_machine(remote.1).is_none() => {
                    it.replica.stranger_dialled(remote.1);
                }
                Some((Match::SameName | Match::OtherFiles, it))
                    if may_have_lineage && !it.is_earlier_release() =>
                {
                    it.replica.stranger_dialled(ANYONE);
                }
                _ => {}
            }
            return;
        };
        let sides = [(socket, remote, listener), (remote, socket, dialler)];
        let sides = sides.map(|(local, remote, peer)| (local, remote, peer.run, peer.levels));
        let serial = self.random.next();
        self.dials.remove(&socket);
        self.close(remote, machines, now);
        for (local, remote, run, levels) in sides {
            self.ends.insert(local, End { serial, remote, heard: now, inbox: VecDeque::new() });
            let process = machines[local.0].awake_mut().expect("both sides are awake");
            process.replica.peer_up(local.1, run, levels);
            let round_trip_us = 2_000 * self.one_way_ms;
            let link = LinkStatus {
                round_trip_us,
                min_round_trip_us: round_trip_us,
                ..LinkStatus::default()
            };
            process.replica.set_link(local.1, link);
        }
    }
}
