//! What the transport does with the connections of a shard: it dials, and reports their events.

use mako_raft::ids::ProcessId;
use mako_raft::transport::handshake::{stranger, Established, Purpose};

use super::handshake::{identity, shake};
use super::network::{ConnId, Ends, Side};
use super::schedule::Event;
use super::{LifeId, World};
use crate::sim::process::Input;

pub(super) fn handle(world: &mut World, event: Event) {
    match event {
        Event::Dial(a, b) => dial(world, a, b),
        Event::Up(conn, side) => up(world, conn, side),
        Event::Down(conn, side) => down(world, conn, side),
        Event::Arrive(conn, side) => {
            let (Ends { lives, ids, .. }, now) = (world.network.ends(conn), world.now());
            while world.lives[lives[side]].is_running() {
                let Some(frame) = world.network.receive(conn, side, now) else { break };
                world.give(lives[side], Input::Frame(ids[1 - side], frame));
            }
        }
        Event::Step(..) | Event::Task(_) => unreachable!("{event:?} is not the network's"),
    }
}

fn dial(world: &mut World, a: LifeId, b: LifeId) {
    let (one, other) = (&world.lives[a], &world.lives[b]);
    if !world.network.begin_dial(a, b) || !one.is_alive() || !other.is_alive() {
        return;
    }
    let is_cut = world.network.is_cut(one.machine, other.machine);
    let is_reachable = one.is_running() && other.is_running() && !is_cut;
    if !is_reachable || !(connect(world, [b, a]) || connect(world, [a, b])) {
        let waits_long = is_cut && world.network.has_timeouts && world.cx.random.chance(100);
        let delay_us = world.cx.random.within(20_000, if waits_long { 2_000_000 } else { 200_000 });
        world.network.dial_later(a, b, delay_us, &mut world.cx.schedule);
    }
}

/// The process with the higher id dials the address in its table. Returns whether they connect.
fn connect(world: &mut World, lives: [LifeId; 2]) -> bool {
    let [dialler, listener] = lives.map(|id| &world.lives[id]);
    let mut lower = (0..dialler.me.0).map(ProcessId);
    let Some(peer) = lower.find(|&it| dialler.peer_machine(it) == Some(listener.machine)) else {
        return false;
    };
    match shake(world, [dialler, listener], peer, Purpose::Link) {
        [Ok(Established::Link(_)), Ok(Established::Link(_))] => {
            let (machines, ids) = ([dialler.machine, listener.machine], [dialler.me, listener.me]);
            world.network.connect(Ends { lives, machines, ids }, &mut world.cx.schedule);
            true
        }
        [_, Err(failure)] if listener.inquires => {
            if let Some(process) = stranger(&failure, identity(listener)) {
                world.give(lives[1], Input::Stranger(process));
            }
            false
        }
        _ => false,
    }
}

fn up(world: &mut World, conn: ConnId, side: Side) {
    let Ends { lives, ids, .. } = world.network.ends(conn);
    if world.lives[lives[side]].is_alive()
        && world.network.on_up(conn, side, &mut world.cx.schedule)
    {
        let other = &world.lives[lives[1 - side]];
        let input = Input::Up(ids[1 - side], other.run, other.software);
        world.give(lives[side], input);
    }
}

fn down(world: &mut World, conn: ConnId, side: Side) {
    let Ends { lives, machines, ids, .. } = world.network.ends(conn);
    if world.network.on_down(conn, side) {
        world.give(lives[side], Input::Down(ids[1 - side]));
        let there = &world.machines[machines[1 - side]];
        let is_refused = there.process.or(there.twin).is_none() && !there.drops_packets;
        if is_refused && !world.network.is_cut(machines[0], machines[1]) {
            world.give(lives[side], Input::Gone(ids[1 - side]));
        }
    }
}

/// The transport of `id` closes its connections to the peers that `is_unwanted`.
pub(super) fn hang_up(
    world: &mut World,
    id: LifeId,
    is_unwanted: impl Fn(&World, ProcessId, LifeId) -> bool,
) {
    for conn in world.network.open_conns(|it| it.lives.contains(&id)) {
        let Ends { lives, ids, .. } = world.network.ends(conn);
        let side = usize::from(lives[1] == id);
        if is_unwanted(world, ids[1 - side], lives[1 - side])
            && world.network.hang_up(conn, side, &mut world.cx.schedule)
        {
            world.give(id, Input::Down(ids[1 - side]));
        }
    }
}

pub(super) fn time_out(world: &mut World) {
    for conn in world.network.timed_out(world.now()) {
        // The fault that swallowed its frames has lasted until now for this connection.
        world.cx.disturbed_us = world.now();
        let Ends { lives, ids, .. } = world.network.ends(conn);
        for side in 0..2 {
            if world.network.has_stalled(conn, side, world.now()) {
                world.give(lives[side], Input::Stalled(ids[1 - side]));
            }
        }
        world.network.forget(conn, &mut world.cx.schedule);
    }
}

/// Breaks the connections that `is_hit`. Returns whether there were any.
pub fn reset(world: &mut World, is_hit: impl Fn(&Ends) -> bool) -> bool {
    let conns = world.network.open_conns(is_hit);
    for &conn in &conns {
        world.network.close(conn, &mut world.cx.schedule);
    }
    !conns.is_empty()
}
