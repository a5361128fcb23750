//! Real backup files, their restore to a simulated disk, and the loss of a whole shard.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use mako_raft::backup::{self, Item, Position, Reader, Replay, Source, SourceError};
use mako_raft::ids::{LogIndex, MemberId, PartitionId, RunId};
use mako_raft::replica::control::Control;
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::log_start::LogStart;
use mako_raft::replica::output::Write;
use mako_raft::replica::payload::Payload;
use mako_raft::replica::Replica;
use mako_raft::types::backup::Holdings;
use mako_raft::types::cluster::ClusterState;
use mako_raft::types::snapshot::{Draft, Job, SnapshotEvent, StoreTask};
use raft::eraftpb::{Entry, HardState};

use crate::sim::checks::audit::Settled;
use crate::sim::checks::loss::LOSS_IS_NOT_HIDDEN;
use crate::sim::checks::recovery::bank::adopt_last_databases;
use crate::sim::checks::snapshots::has_adopted;
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::Struck;
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::random::Random;
use crate::sim::world::disk::Disk;
use crate::sim::world::files::render;
use crate::sim::world::{Context, MachineId, Software, World};

const JOB: Job = Job(1);

struct ProcessSource<'a> {
    process: &'a mut Process,
    holdings: Holdings,
    finished_parts: BTreeSet<PartitionId>,
}

impl Source for ProcessSource<'_> {
    fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, SourceError> {
        self.process
            .replica
            .committed_entries(self.holdings.lineage, after)
            .map_err(SourceError::Replica)
    }

    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, SourceError> {
        if !self.finished_parts.insert(partition) {
            return Ok(None);
        }
        let id = self.holdings.snapshot.as_ref().expect("only a snapshot has parts").id();
        Ok(Some(
            self.process.applier.read_part(id, partition).map_err(SourceError::replica)?.into(),
        ))
    }
}

#[derive(Clone)]
pub struct Backup {
    file: Vec<u8>,
    lineage: u64,
    /// The entry at which a restore stops.
    end: LogIndex,
    /// What a shard that is restored from it must contain.
    slots: Vec<u64>,
    settled: Settled,
}

impl Backup {
    /// `None` if this replica cannot supply a backup. That of a cluster ends at the opening of `epoch`.
    pub fn take(world: &mut World, machine: MachineId, epoch: Option<u64>) -> Option<Self> {
        // The simulator's record of the adoptions does not follow a restore.
        let id = world.awake(machine).filter(|it| !has_adopted(world, it.shard))?.id;
        let process = &mut world.lives[id];
        let slots = (0..world.cx.plan.partitions)
            .map(|it| if epoch.is_some() { 0 } else { process.account().slots(it) })
            .collect();
        let (holdings, mut file, shard) = (process.replica.holdings()?, Vec::new(), process.shard);
        let (lineage, required) = (holdings.lineage, holdings.commit);
        let mut source = ProcessSource { process, holdings, finished_parts: BTreeSet::new() };
        let last = backup::copy_through(&mut source, required, epoch, &mut file).ok()?.last;
        (last.0 > 0).then(|| Self {
            file,
            lineage,
            end: last,
            slots,
            settled: world.cx.shards[shard].audit.settled().through(last),
        })
    }

    pub fn lineage(&self) -> u64 {
        self.lineage
    }

    /// The entries at which a restore can stop.
    pub fn points(&self) -> RangeInclusive<u64> {
        self.replay().summary().first_point().0..=self.end.0
    }

    /// The position before its entries, and those.
    pub fn contents(&self) -> (Position, Vec<Entry>) {
        let (mut replay, mut entries) = (self.replay(), Vec::new());
        while let Some(item) = replay.next_item().expect("the backup is intact") {
            if let Item::Entries(batch) = item {
                entries.extend(batch);
            }
        }
        (replay.start(), entries)
    }

    /// The same backup for a restore that stops at `end`, and must contain `settled`.
    pub fn through(&self, end: LogIndex, settled: Settled) -> Self {
        let mut shorter = Self { end, settled, ..self.clone() };
        let (mut position, entries) = shorter.contents();
        entries.iter().for_each(|entry| position.advance(entry));
        // A restore drops the logs above the watermark, although the old shard has delivered them.
        let keeps_all = position.timestamps().is_empty();
        let partitions = self.replay().summary().holdings.partitions.clone();
        for (partition, slot) in partitions.into_iter().zip(&mut shorter.slots) {
            let last = position.next_slot(partition).0 - 1;
            *slot = if keeps_all { last.min(*slot) } else { 0 };
        }
        shorter
    }

    fn replay(&self) -> Replay<'_> {
        let reader = Reader::new(&self.file[..]).expect("the backup is intact");
        Replay::new(reader, "backup".into(), Some(self.end)).expect("it can stop there")
    }

    /// `mako-raft restore` on an empty machine, which gets a data directory if it had none.
    pub fn restore(&self, world: &mut World, id: MachineId) -> Checked {
        install(world, id, (self.lineage, &self.slots), |me, cx| self.write(id, me, cx))?;
        let shard = world.machines[id].shard;
        world.cx.shards[shard].audit.rewind(self.settled.clone(), None);
        Ok(())
    }

    fn write(&self, machine: MachineId, me: Member, cx: &mut Context) -> Result<Disk, String> {
        let mut reader = self.replay();
        let (mut entries, mut pieces) = (Vec::new(), Vec::new());
        while let Some(item) = reader.next_item().map_err(|it| it.to_string())? {
            match item {
                Item::Entries(batch) => entries.extend(batch),
                Item::Piece(partition, bytes) => pieces.push((partition, bytes)),
            }
        }
        let (partitions, random) = (cx.plan.partition_ids(), &mut cx.random);
        entries
            .iter()
            .try_for_each(|entry| backup::check_restored_entry(entry, &partitions))
            .map_err(|it| it.to_string())?;
        cx.coverage.count_if(has_takeover_after_logs(&entries), Count::RestoredTakeover);

        let snapshot = reader.summary().holdings.snapshot.as_ref();
        let start = snapshot.map(|it| backup::restored_log_start(&it.start, me));
        let mut disk = first_disk(machine, me, start.clone(), entries, random)?;
        let lineage = disk.lineage().expect("it has been written");
        if let Some((start, store)) = start.zip(disk.snapshot_store()) {
            let draft = Draft { lineage, start, partitions, expected_bytes: 0, expected_id: None };
            store.run(StoreTask::Create(JOB, Box::new(draft)));
            pieces
                .iter()
                .try_for_each(|(partition, bytes)| store.append(JOB, *partition, bytes))?;
            if let Some(SnapshotEvent::Failed(_, why)) = store.run(StoreTask::Commit(JOB)) {
                return Err(why);
            }
            cx.coverage.count(Count::RestoredSnapshot);
        }
        disk.close();
        Ok(disk)
    }
}

/// Gives the empty machine `id` the first directory of a lineage, which begins with these slots of
/// a parent.
pub(super) fn install(
    world: &mut World,
    id: MachineId,
    (parent, slots): (u64, &[u64]),
    write: impl FnOnce(Member, &mut Context) -> Result<Disk, String>,
) -> Checked {
    let machine = &mut world.machines[id];
    let file = machine.file.as_ref().expect("the command needs a file");
    let process = file.named(&machine.name).expect("the file lists it").id;
    let member = MemberId::new(1).expect("1 is a member id");
    let me = Member { process, run: RunId(world.cx.random.number()), id: member };
    let disk =
        write(me, &mut world.cx).or_else(|why| Violation::new("a backup can be restored", why))?;
    let (lineage, now) = (disk.lineage().expect("a restore creates a lineage"), world.cx.now());
    (machine.storage.owner, machine.storage.disk) = (Some((file.shard, process)), disk);
    (machine.has_disk, machine.software) = (true, Software::CURRENT);
    let shard = &mut world.cx.shards[machine.shard];
    shard.history.restored(lineage, slots.iter().sum(), now);
    shard.log.inherit(parent, lineage, slots.iter().copied());
    world.cx.tell(id, || format!("is restored as lineage {lineage:016x}"));
    Ok(())
}

/// The open Raft log of a lineage whose only member is `me`.
pub(super) fn first_disk(
    machine: MachineId,
    me: Member,
    start: Option<LogStart>,
    entries: Vec<Entry>,
    random: &mut Random,
) -> Result<Disk, String> {
    let last = entries.last().map(|it| (it.index, it.term));
    let last = last.or(start.as_ref().map(|it| (it.index.0, it.term.0)));
    let (commit, term) = last.ok_or("the backup is empty")?;
    let (id, ancestors) = (random.number(), vec![random.number()]);
    let first = Lineage { generation: 2, id, ancestors, inherited: commit, members: vec![me] };
    let hard_state = Some(HardState { term: term + 1, commit, ..HardState::default() });

    let mut disk = Disk::default();
    disk.open(machine, false, 0, random).map_err(|error| error.to_string())?;
    disk.write(Write { id: 1, membership: Some((first, me.id)), ..Write::default() });
    let start = start.map(Box::new);
    disk.write(Write { id: 2, start, entries, hard_state, must_sync: true, ..Write::default() });
    disk.append(2, false, random)?;
    Ok(disk)
}

fn has_takeover_after_logs(entries: &[Entry]) -> bool {
    let payloads = entries.iter().filter_map(|entry| Payload::parse(&entry.data).ok());
    payloads
        .skip_while(|it| matches!(it, Payload::Control(_)))
        .any(|it| matches!(it, Payload::Control(body) if body == Control::TAKEOVER))
}

/// Backs up every shard, lets it run for a moment, wipes it, and restores it.
pub fn back_up_and_restore(world: &mut World, source: MachineId) -> Struck {
    let lacks_snapshot = |world: &mut World| {
        world
            .awake(source)
            .and_then(|it| it.replica.holdings())
            .is_some_and(|it| it.lacks_snapshot())
    };
    if world.cx.plan.has(Feature::HostFiles) && lacks_snapshot(world) {
        world.ask(source, |replica| replica.request_snapshot(false));
        world.poll(3_000, |world| !lacks_snapshot(world))?;
    }
    let backups = match world.cx.plan.shards {
        _ if world.cx.plan.has(Feature::Archive) => super::archive::choose_point(world, source)?,
        1 => Backup::take(world, source, None).map(|it| vec![it]),
        _ => back_up_cluster(world)?,
    };
    world.run_up_to(1_000_000)?;
    let Some(backups) = backups.filter(|_| super::is_idle(world)) else { return Ok(false) };
    world.repair_all();
    world.shards().for_each(|shard| wipe(world, shard));
    world.cx.transfers.forget_starts();
    for (shard, backup) in backups.iter().enumerate() {
        let mut machines = world.members(shard);
        world.cx.random.shuffle(&mut machines);
        machines.sort_by_key(|&it| !world.machines[it].is_voter());
        backup.restore(world, machines[0])?;
        start_in_turn(world, shard, machines)?;
    }
    world.cx.count_if(backups.len() > 1, Count::ClusterRestored);
    Ok(true)
}

/// Starts the restored process, and then the empty ones one at a time.
pub(super) fn start_in_turn(world: &mut World, shard: usize, machines: Vec<MachineId>) -> Checked {
    for machine in machines {
        world.machines[machine].is_held = false;
        world.start(machine);
        world.expect("a new lineage admits the empty processes", |world| {
            world.running(shard).all(|it| it.has_seat() && !it.status.changing_members)
        })?;
    }
    world.cx.shards[shard].is_recovering = false;
    Ok(())
}

/// Ends an epoch by plan, and backs up every shard through the next opening.
fn back_up_cluster(world: &mut World) -> Result<Option<Vec<Backup>>, Violation> {
    let leaders: Vec<MachineId> = world.shards().filter_map(|it| world.executing(it)).collect();
    let Some(Ok(epoch)) = world
        .is_serving()
        .then(|| world.ask(leaders[0], Replica::request_cluster_backup))
        .flatten()
    else {
        return Ok(None);
    };
    world.poll(3_000, |world| {
        leaders
            .iter()
            .filter(|&&it| world.ask(it, |it| it.cluster_backup_ready(epoch)) != Some(true))
            .count()
            == 0
    })?;
    Ok(leaders.into_iter().map(|it| Backup::take(world, it, Some(epoch))).collect())
}

/// Every machine is held, empty, with the current software and a plain file.
pub(super) fn wipe(world: &mut World, number: usize) {
    let (members, edition) = (world.members(number), world.next_number() as u64);
    let file = render(&members, world, edition);
    for id in members {
        world.wipe(id);
        let machine = &mut world.machines[id];
        machine.file = Some(file.clone());
        (machine.software, machine.is_held) = (Software::CURRENT, true);
    }
    let shard = &mut world.cx.shards[number];
    shard.history.rendered(&file);
    shard.log.abandon_lineages();
    (shard.table, shard.last_takeover) = (file, None);
    (shard.is_recovering, shard.has_lost_majority, shard.has_seen_difference) = (true, true, false);
}

/// One shard loses everything. The cluster must halt, until the operator accepts that.
pub fn lose_shard(world: &mut World, target: MachineId) -> Struck {
    if !super::is_idle(world) || !world.is_serving() {
        return Ok(false);
    }
    let number = world.machines[target].shard;
    world.repair_all();
    world.end_noise();
    wipe(world, number);
    world.cx.shards[number].audit.rewind(Settled::default(), None);
    (world.cx.shards[number].is_recovering, world.cx.transfers.allows_partial) = (false, true);
    for machine in world.members(number) {
        world.machines[machine].is_held = false;
        world.start(machine);
    }
    world.expect("the lost shard is created again", |world| {
        super::initialize_if_needed(world, world.voters(number));
        world.running(number).any(|it| it.status.leader.is_some())
    })?;
    let halted = |world: &World| -> Vec<MachineId> {
        let is_halted = |it: &&Process| {
            it.status.cluster.as_ref().is_some_and(|it| it.state == ClusterState::Halted)
        };
        world.all_running().filter(is_halted).map(|it| it.machine).collect()
    };
    world.expect(LOSS_IS_NOT_HIDDEN, |it| !halted(it).is_empty())?;
    ensure(!world.poll(2_000, |it| it.is_serving())?, LOSS_IS_NOT_HIDDEN, || {
        "it has opened an epoch".into()
    })?;
    // What was acknowledged and not yet released is given up.
    world.cx.shards.iter_mut().for_each(|it| it.audit.accept_loss());
    world.expect("an operator can accept a loss", |world| {
        adopt_last_databases(world);
        halted(world).into_iter().for_each(|it| _ = world.ask(it, Replica::accept_cluster_loss));
        world.is_serving()
    })?;
    world.cx.count(Count::LossAccepted);
    Ok(true)
}
