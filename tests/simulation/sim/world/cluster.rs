//! The calls, reports and heartbeats between shards. They need both directions of their path.

use mako_raft::types::cluster::{ClusterMessage, Exchange, Heartbeat, Seal, ShardReport};

use super::network::{Loss, SMALL_FRAME_BYTES};
use super::{LifeId, MachineId, World};
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::host::bank::teller::{Body, Message};
use crate::sim::plan::Feature;
use crate::sim::process::Input;

/// The longest way within a region, and that of a late message.
const NEAR_US: u64 = 200;
const LATE_US: u64 = 3_000_000;
/// A channel fails this long after a message that the network has dropped.
const CHANNEL_FAILURE_US: u64 = 800_000;

fn is_unlucky(world: &mut World, permille: u64) -> bool {
    world.cx.is_noisy && world.cx.plan.has(Feature::LateCalls) && world.cx.random.chance(permille)
}

fn longest_us(world: &World, from: MachineId, to: MachineId) -> u64 {
    let is_near = world.machines[from].name == world.machines[to].name;
    if is_near {
        NEAR_US
    } else {
        world.network.line([from, to]).high_us
    }
}

fn delay_us(world: &mut World, from: MachineId, to: MachineId) -> u64 {
    let longest_us = longest_us(world, from, to);
    let is_late = is_unlucky(world, 10);
    world.cx.random.within(longest_us / 2, if is_late { LATE_US } else { longest_us })
}

/// Takes what the last step of the host on `from` has produced.
pub(super) fn collect(world: &mut World, from: MachineId) -> Checked {
    let (shard, shards) = (world.machines[from].shard as u16, world.cx.shards.len());
    for part in std::mem::take(&mut world.cx.parts) {
        world.cx.transfers.record(shard, shards, part)?;
    }
    for call in std::mem::take(&mut world.cx.calls) {
        let (exchange, loses) = (call.exchange(), |loss| world.network.loses(from, call.to, loss));
        if loses(Loss::Calls) || exchange.bytes > SMALL_FRAME_BYTES && loses(Loss::LargeCalls) {
            for end in [from, call.to] {
                world.machines[end].lost_call_us = Some(world.now());
            }
            world.after(CHANNEL_FAILURE_US, move |world| fail_channel(world, from, exchange));
            continue;
        }
        // A call belongs to a connection, so it never reaches a later incarnation.
        let receiver =
            world.machines[call.to].process.filter(|_| !world.network.is_cut(from, call.to));
        if let Some(receiver) = receiver
            && !is_unlucky(world, 4)
        {
            if matches!(call.body, Body::Install { .. }) && is_unlucky(world, 10) {
                world.late_calls.push((receiver, call));
                continue;
            }
            let delay_us = delay_us(world, from, call.to);
            world.after(delay_us, move |world| deliver_call(world, receiver, call));
        }
    }
    Ok(())
}

fn fail_channel(world: &mut World, machine: MachineId, exchange: Exchange) {
    let bank = world.process(machine).and_then(|it| it.host.bank());
    if bank.is_some_and(|it| it.teller.has_channels_to(exchange.shard)) {
        world.ask(machine, |it| it.cluster_exchange(exchange, Err("it was lost".to_owned())));
    }
}

fn deliver_call(world: &mut World, id: LifeId, call: Message) {
    let life = &world.lives[id];
    if life.is_running() {
        world.with(life.machine, |threads, cx| threads.receive_call(call, cx));
        // A write of an earlier epoch arrives while its caller holds another lock.
        let is_due = |&(to, late): &(LifeId, Message)| {
            matches!(call.body, Body::Lock { .. })
                && (to, late.caller) == (id, call.caller)
                && late.epoch < call.epoch
        };
        if let Some(at) = world.late_calls.iter().position(is_due) {
            let (_, late) = world.late_calls.remove(at);
            deliver_call(world, id, late);
        }
    } else if life.is_alive() {
        world.after(100_000, move |world| deliver_call(world, id, call));
    }
}

pub(super) fn send_report(world: &mut World, id: LifeId, report: ShardReport) -> Checked {
    let life = &mut world.lives[id];
    let (from, shard) = (life.machine, life.shard);
    if std::mem::replace(&mut life.seen.seal, report.seal) != report.seal {
        world.cx.count_if(report.seal.is_some(), Count::Seal);
        let is_planned = report.seal.is_some_and(Seal::is_planned) && report.opening.epoch > 0;
        world.cx.count_if(is_planned, Count::PlannedSeal);
    }
    let bytes = ClusterMessage::Report(Box::new(report)).encode();
    world.cx.trace.message(world.cx.schedule.now, [id, shard], &bytes);
    let Ok(ClusterMessage::Report(report)) = ClusterMessage::decode(bytes.into()) else {
        return Violation::new("every report decodes", format!("p{from}"));
    };
    let others = world.shards().filter(|&it| it != shard).flat_map(|it| world.running(it));
    let subscribers = others
        .filter(|it| it.replica.wants_cluster_reports() && !world.network.is_cut(from, it.machine));
    for (to, machine) in subscribers.map(|it| (it.id, it.machine)).collect::<Vec<_>>() {
        let copies = if is_unlucky(world, 10) { world.cx.random.pick(&[0, 2]) } else { 1 };
        for _ in 0..copies {
            let input = Input::Report(shard as u16, report.clone());
            let delay_us = delay_us(world, from, machine);
            world.after(delay_us, move |world| world.give(to, input));
        }
    }
    Ok(())
}

/// Heartbeats keep their order.
pub(super) fn send_heartbeat(
    world: &mut World,
    id: LifeId,
    shard: usize,
    heartbeat: Heartbeat,
) -> Checked {
    let (from, own_shard) = (world.lives[id].machine, world.lives[id].shard as u16);
    let bytes = ClusterMessage::Heartbeat(heartbeat).encode();
    world.cx.trace.message(world.cx.schedule.now, [id, shard], &bytes);
    let Ok(ClusterMessage::Heartbeat(heartbeat)) = ClusterMessage::decode(bytes.into()) else {
        return Violation::new("every heartbeat decodes", format!("p{from}"));
    };
    let receivers = world.running(shard).filter(|it| !world.network.is_cut(from, it.machine));
    for (to, machine) in receivers.map(|it| (it.id, it.machine)).collect::<Vec<_>>() {
        let name = world.machines[from].name.clone();
        let input = Input::Heartbeat(own_shard, name, Box::new(heartbeat.clone()));
        world.after(longest_us(world, from, machine), move |world| world.give(to, input));
    }
    Ok(())
}
