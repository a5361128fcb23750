//! The steps of a process's threads, and what becomes of the outputs of its turn.

use bytes::Bytes;
use mako_raft::ids::{GroupId, ProcessId, Slot};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Event, Outputs, WorkItem};
use mako_raft::replica::{wire, Replica};
use mako_raft::types::snapshot::{SnapshotTask, StoreTask};

use super::context::Place;
use super::files::{machine_of, machines_in};
use super::machine::{Machine, SAVE_US};
use super::{cluster, inquiries, links, Context, LifeId, MachineId, World};
use crate::sim::checks::{self, messages, outputs, snapshots, tolerance, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::describe::{describe, describe_event};
use crate::sim::plan::{partition_id, Feature};
use crate::sim::process::{Input, Thread, Threads};

impl World {
    /// The next turn of `id` will see this input.
    pub fn give(&mut self, id: LifeId, input: Input) {
        if self.lives[id].is_alive() {
            self.lives[id].inbox.push_back(input);
            self.wake(id);
        }
    }

    /// Schedules a turn, and every thread that has work.
    pub fn wake(&mut self, id: LifeId) {
        self.lives[id].threads.needs_turn = true;
        self.schedule_threads(id);
    }

    fn schedule_threads(&mut self, id: LifeId) {
        let life = &mut self.lives[id];
        life.schedule_threads(&self.machines[life.machine].defects, &mut self.cx);
    }

    fn enter(&mut self, id: LifeId) {
        let life = &self.lives[id];
        self.cx.here = Place { machine: life.machine, shard: life.shard, lineage: life.lineage };
    }

    /// Makes a turn with this request in it, unless the process is down or frozen.
    pub fn ask<T>(
        &mut self,
        machine: MachineId,
        request: impl FnOnce(&mut Replica) -> T,
    ) -> Option<T> {
        let (id, mut answer) = (self.awake(machine)?.id, None);
        self.enter(id);
        self.verify(|world| turn(world, id, Some(|it: &mut Replica| answer = Some(request(it)))));
        self.schedule_threads(id);
        answer
    }

    /// Acts as a thread of the host, unless the process is down or frozen.
    pub fn with<T>(
        &mut self,
        machine: MachineId,
        act: impl FnOnce(&mut Threads, &mut Context) -> T,
    ) -> Option<T> {
        let id = self.awake(machine)?.id;
        self.enter(id);
        let result = act(&mut self.lives[id].threads, &mut self.cx);
        self.verify(|world| cluster::collect(world, machine));
        self.wake(id);
        Some(result)
    }
}

pub(super) fn step(world: &mut World, id: LifeId, thread: Thread) -> Checked {
    if !world.lives[id].begin_step(thread, world.cx.schedule.now) {
        return Ok(());
    }
    world.enter(id);
    let life = &mut world.lives[id];
    let machine = life.machine;
    match thread {
        Thread::Timer if life.is_early(world.cx.schedule.now) => {}
        Thread::Timer | Thread::EventLoop => turn(world, id, None::<fn(&mut Replica)>)?,
        Thread::LogWriter => write_log(world, id)?,
        Thread::Store => run_store(world, id)?,
        _ => {
            life.threads.step(thread, &world.machines[machine].defects, &mut world.cx)?;
            for partition in life.threads.applier.take_committed() {
                write_host_file(world, id, partition);
            }
            cluster::collect(world, machine)?;
        }
    }
    world.schedule_threads(id);
    world.lives[id].check_overlap()
}

fn write_log(world: &mut World, id: LifeId) -> Checked {
    let at = world.lives[id].machine;
    if world.machines[at].defects.is_disk_hung {
        return Ok(());
    }
    let fails = std::mem::take(&mut world.machines[at].defects.fails_next_write)
        && tolerance::may_crash(world, id);
    let (life, disk) = (&mut world.lives[id].threads, &mut world.machines[at].storage.disk);
    match disk.append(life.writing, fails, &mut world.cx.random) {
        Ok(compactions) => world.cx.coverage.count_many(Count::Compaction, compactions),
        Err(_) if disk.is_armed() => {
            world.kill(at, "a write to its log has failed");
            let delay_us = world.cx.random.within(10_000, 2_000_000);
            world.start_after(delay_us, at);
            return Ok(());
        }
        Err(error) => {
            return Violation::new("the disk takes what it is given", format!("p{at}: {error}"))
        }
    }
    (life.persisted, life.log_bytes, life.needs_turn) =
        (life.writing, Some(disk.log_bytes()), true);
    if world.cx.plan.has(Feature::HostFiles) && world.cx.random.chance(100) {
        (0..world.cx.plan.partitions).for_each(|partition| write_host_file(world, id, partition));
    }
    Ok(())
}

/// The host makes a table durable, and reports that. A load that is incomplete leaves the file alone.
fn write_host_file(world: &mut World, id: LifeId, partition: usize) {
    let life = &mut world.lives[id];
    let table = life.host.ledger().expect("only a ledger has files").delivered_table(partition);
    if table.slot > 0 {
        world.machines[life.machine].storage.disk.host_files.write(partition, table);
        life.threads.host_files.push((partition_id(partition), Slot(table.slot)));
    }
}

fn run_store(world: &mut World, id: LifeId) -> Checked {
    let life = &mut world.lives[id];
    let machine = &mut world.machines[life.machine];
    if machine.defects.is_disk_hung {
        return Ok(());
    }
    if life.applier.next_task() == Some(&StoreTask::Discard) {
        machine.storage.disk.set_snapshot(None);
    }
    let Some(event) = life.threads.applier.run_store(&mut world.cx)? else { return Ok(()) };
    snapshots::check_store_result(world, id, &event)?;
    world.lives[id].threads.report(event);
    Ok(())
}

fn turn(world: &mut World, id: LifeId, request: Option<impl FnOnce(&mut Replica)>) -> Checked {
    let mut buffers = std::mem::take(&mut world.outputs);
    let life = &mut world.lives[id];
    let machine = life.machine;
    let Machine { defects, storage, has_disk, .. } = &world.machines[machine];
    if *has_disk {
        life.threads.measure_disk(storage.disk.readings(), defects, &mut world.cx);
    }
    life.turn(&world.network, request, &mut buffers, &mut world.cx)?;
    storage.disk.set_demand(life.replica.space_demand());
    act(world, id, &mut buffers[1])?;
    world.outputs = buffers;
    let life = &mut world.lives[id];
    life.plan_next_turn(&mut world.cx);
    // The host's threads may have run in the middle of the turn.
    cluster::collect(world, machine)
}

fn act(world: &mut World, id: LifeId, out: &mut Outputs) -> Checked {
    let is_eventful =
        out.events.iter().any(|it| !matches!(it, Event::Released { .. } | Event::Allowance(..)));
    let is_observed = world.lives[id].refresh_status(is_eventful, world.cx.schedule.now);
    outputs::look_ahead(world, id, out);
    world.enter(id);
    for event in &out.events {
        // The apply workers get their items after these have taken effect.
        if let Event::Snapshot(SnapshotTask::Loaded(slots)) = event {
            snapshots::check_loaded(world, id, slots)?;
        }
    }
    deliver(world, id, out)?;
    for event in out.events.drain(..) {
        match describe_event(&event) {
            (true, line) => world.cx.story(line),
            (false, line) => world.cx.minor(line),
        }
        outputs::check_event(world, id, &event)?;
        handle(world, id, event)?;
    }
    write(world, id, out);
    for (to, message) in out.messages.drain(..) {
        send(world, id, to, message)?;
    }
    for peer in out.inquiries.drain(..) {
        inquiries::begin(world, id, peer);
    }
    if let Some(report) = out.cluster_report.take() {
        cluster::send_report(world, id, report)?;
    }
    for (shard, heartbeat) in out.cluster_heartbeats.drain(..) {
        cluster::send_heartbeat(world, id, shard.into(), heartbeat)?;
    }
    checks::after_turn(world, id, is_observed)
}

fn deliver(world: &mut World, id: LifeId, out: &mut Outputs) -> Checked {
    let life = &world.lives[id];
    let watermark = life.replica.acknowledged();
    if out.deliveries.is_empty() && watermark == life.seen.watermark {
        return Ok(());
    }
    // Only the bank's audit needs to know at which entry a transaction was settled.
    let commit = if life.host.bank().is_some() { life.applied_index() } else { Default::default() };
    let is_deposed = outputs::loses_leadership(&out.events);
    for item in out.deliveries.drain(..) {
        let contents = outputs::check_item(world, id, &item, is_deposed)?;
        let threads = &mut world.lives[id].threads;
        threads.host.expect(&item, &contents);
        if !matches!(item, WorkItem::Lost { .. } | WorkItem::Unknown { .. }) {
            threads.applier.push(item, contents, commit);
        }
    }
    let life = &mut world.lives[id];
    life.seen.watermark = watermark;
    life.threads.host.acknowledge(watermark, commit, &mut world.cx);
    Ok(())
}

/// Does what the runtime does with an event.
fn handle(world: &mut World, id: LifeId, event: Event) -> Checked {
    let (now, life) = (world.now(), &mut world.lives[id]);
    let (machine, shard) = (&mut world.machines[life.machine], &mut world.cx.shards[life.shard]);
    match event {
        Event::Members(table) => {
            if shard.is_tolerated && table.version > shard.table.version {
                (shard.members, shard.table) = (machines_in(&table).collect(), table.clone());
            }
            life.table = table;
            links::hang_up(world, id, |world, peer, _| {
                world.lives[id].peer_machine(peer).is_none()
            });
        }
        Event::Renumbered(table, me) => {
            (life.me, life.first_table, life.table) = (me, table.clone(), table);
            life.needs_owner = true;
            life.inbox.retain(|input| matches!(input, Input::Down(_)));
            links::hang_up(world, id, |_, _, _| true);
        }
        Event::SaveMembers(table) => {
            // A table that puts the process on another host than its first is not saved.
            let [first, next] = [&life.first_table, &table].map(|it| machine_of(it, life.me));
            if next.is_none() || next == first {
                machine.storage.save_table(&table, Some(now));
                machine.storage.name = life.name;
            }
        }
        Event::SaveLineage(record) if machine.has_disk => machine.storage.record = Some(record),
        // It is written in the background, so a crash may lose it.
        Event::SaveHistory(record) => world.after(SAVE_US, move |world| {
            let life = &world.lives[id];
            if life.is_alive() {
                world.machines[life.machine].storage.disk.history = Some(record);
            }
        }),
        // The queued messages are sent first.
        Event::Disconnect(peer) => {
            world.after(0, move |world| links::hang_up(world, id, |_, it, _| it == peer))
        }
        event => return life.threads.handle(event, &mut world.cx),
    }
    Ok(())
}

fn write(world: &mut World, id: LifeId, out: &mut Outputs) {
    let life = &mut world.lives[id];
    let storage = &mut world.machines[life.machine].storage;
    for write in out.writes.drain(..) {
        if std::mem::take(&mut life.needs_owner) {
            storage.save_table(&life.table, None);
            (storage.name, storage.owner) = (life.name, Some((life.table.shard, life.me)));
        }
        life.threads.last_write = write.id;
        storage.disk.write(write);
    }
}

fn send(world: &mut World, id: LifeId, to: ProcessId, message: PeerMessage) -> Checked {
    world.cx.minor(|| format!("-> p{} {}", to.0, describe(&message)));
    let frame = wire::encode(GroupId(0), &message);
    let bytes = Bytes::from(frame.joined());
    world.cx.trace.message(world.cx.schedule.now, [id, to.0.into()], &bytes);
    messages::check(world, id, to, &message, &bytes)?;
    if !world.network.send(id, to, (bytes, frame.lane), &mut world.cx.schedule) {
        world.lives[id].replica.not_sent(to, &message);
    }
    Ok(())
}
