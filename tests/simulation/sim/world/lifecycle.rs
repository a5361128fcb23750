//! Processes start, freeze, shut down and end.

use std::sync::Arc;

use mako_raft::ids::{GroupId, ProcessId, RunId};
use mako_raft::replica::{Recovered, Replica, ReplicaConfig, StartConfig};
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::types::cluster::Place;
use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::MemberTable;

use super::machine::Storage;
use super::{LifeId, MachineId, World, POLL_US};
use crate::sim::checks::{lineages, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::plan::{position, Feature};
use crate::sim::process::spill::MemorySpill;
use crate::sim::process::{Clock, Launch, Process, State};

fn ids(table: &MemberTable, are_voters: bool) -> Vec<ProcessId> {
    table.members.iter().filter(|it| it.is_voter() == are_voters).map(|it| it.id).collect()
}

impl World {
    /// Does nothing if a process runs there, or if a careful operator would not start it.
    pub fn start(&mut self, id: MachineId) {
        let machine = &self.machines[id];
        let shard = &self.cx.shards[machine.shard];
        let is_wanted = !shard.is_tolerated || shard.members.contains(&id);
        if machine.process.is_some() || machine.is_held || !is_wanted {
            return;
        }
        self.start_as_it_is(id);
    }

    pub fn start_as_it_is(&mut self, id: MachineId) {
        match self.machines[id].identity(self.cx.plan.has(Feature::ManualBootstrap)) {
            Ok((table, me)) => self.verify(|world| world.launch(id, table, me)),
            Err(reason) => self.cx.tell(id, || format!("does not start: {reason}")),
        }
    }

    /// `raft.bootstrap`, or its default.
    pub fn bootstrap_mode(&self, id: MachineId) -> BootstrapMode {
        let (machine, plan) = (&self.machines[id], &self.cx.plan);
        let is_manual = plan.has(Feature::ManualBootstrap)
            || machine.has_disk && !plan.has(Feature::AutoBootstrap);
        match is_manual {
            true => BootstrapMode::Manual,
            false => BootstrapMode::Auto,
        }
    }

    pub fn start_after(&mut self, delay_us: u64, machine: MachineId) {
        self.after(delay_us, move |world| world.start(machine));
    }

    fn launch(&mut self, id: MachineId, table: Arc<MemberTable>, me: ProcessId) -> Checked {
        let (life, now) = (self.lives.len(), self.now());
        let clock = Clock::new(self.cx.random.within(0, 1_000_000_000), now);
        let mut config = self.replica_config(id, &table, me, &clock);
        // The directory may have come from another machine.
        if !self.machines[id].defects.has_limited_space {
            self.machines[id].limit_space(None);
        }
        let recovered = self.open_disk(id, &mut config)?;
        let machine = &mut self.machines[id];
        if let Some(found) = recovered.as_ref().filter(|it| machine.is_foreign(&table, &it.lineage))
        {
            // A bootstrap that never led to an election leaves a directory without entries.
            let is_careless = self.cx.plan.has(Feature::Careless);
            if is_careless || found.last_index == 0 {
                machine.storage.disk.close();
                self.cx.tell(id, || "does not start: another lineage has written its file".into());
                if !is_careless {
                    self.wipe(id);
                    self.start_after(POLL_US, id);
                }
                return Ok(());
            }
        }
        machine.storage.owner = Some((table.shard, me));
        let found = recovered.as_ref().map_or("nothing".into(), |found| {
            format!("{} with a log through {}", found.member, found.last_index)
        });
        let (run, inquires) = (config.run, config.start.inquires);
        self.cx.tell(id, || format!("starts as run {run}, finds {found}"));
        let start = recovered.as_ref().and_then(|it| it.start.clone());
        let is_snapshot_ahead = recovered.as_ref().is_some_and(|it| {
            it.state.as_ref().is_some_and(|state| state.index.0 > it.hard_state.commit)
        });
        let launch = Launch {
            id: life,
            machine: id,
            me,
            run,
            table,
            inquires,
            clock,
            is_empty: recovered.is_none(),
            store: machine
                .disk()
                .snapshot_store()
                .unwrap_or_else(|| SnapshotStore::temporary(None)),
            replica: Replica::new(config, recovered)
                .or_else(|error| Violation::new("a replica starts", format!("p{id}: {error}")))?,
        };
        let mut process = Process::new(launch, machine, &mut self.cx);
        process.seen.found_snapshot_ahead = is_snapshot_ahead;
        let files = &machine.disk().host_files;
        for (partition, table) in files.tables() {
            *process.host.ledger_mut().expect("only a ledger has files").table_mut(partition) =
                table;
        }
        // Some hosts report their files at once, and others only after the next log.
        if !files.slots().is_empty() && self.cx.random.chance(500) {
            process.host_files = files.slots();
        }
        if let Some(start) = &start {
            process.holdings.database.recovers(start, files);
            // A host with its own files is given the logs from the start of the Raft log again,
            // except one whose first fragments precede that.
            for stream in &start.streams {
                let slot = stream.required_slot().min(files.slot(stream.partition));
                process.continue_after(position(stream.partition), slot);
                if slot > stream.last_slot {
                    process.threads.intakes.account.skip_open_log(position(stream.partition));
                }
            }
        }
        machine.process = Some(life);
        self.lives.push(process);
        self.network.add_life();
        let others = self.incarnations(self.machines[id].shard);
        let others = others.filter(|it| it.is_alive() && it.machine != id).map(|it| it.id);
        for other in others.collect::<Vec<_>>() {
            let delay_us = self.cx.random.within(100, 60_000);
            self.network.dial_later(other, life, delay_us, &mut self.cx.schedule);
        }
        self.cx.disturbed_us = now;
        self.cx.count(Count::Incarnation);
        lineages::count_start(self, life);
        self.wake(life);
        Ok(())
    }

    fn replica_config(
        &mut self,
        id: MachineId,
        table: &Arc<MemberTable>,
        me: ProcessId,
        clock: &Clock,
    ) -> ReplicaConfig {
        let (machine, now, bootstrap) = (&self.machines[id], self.now(), self.bootstrap_mode(id));
        let (plan, random) = (&self.cx.plan, &mut self.cx.random);
        let voters = ids(table, true);
        let designated =
            plan.designated.map(|it| if voters.contains(&it) { it } else { voters[0] });
        let preferred = if plan.preferred == plan.designated { designated } else { plan.preferred };
        let start = StartConfig {
            bootstrap,
            inquires: true,
            unix_ms: Some(now / 1_000 + machine.clock_offset_ms),
            record: machine.storage.record,
            history: machine.disk().history.clone(),
            is_named: machine.shard_name.is_some(),
            prefers_designated: preferred == designated,
            ..StartConfig::default()
        };
        let has_table = plan.has(Feature::Discovery);
        let spills = plan.spill_bytes > 0
            && plan.without_spill != Some(id)
            && (plan.has(Feature::Watermark) || plan.has(Feature::Snapshots) && !machine.has_disk);
        let place =
            || Place { name: "bank".into(), shard: machine.shard as u16, shards: plan.shards };
        ReplicaConfig {
            group: GroupId(0),
            me,
            run: RunId(random.number() | 1),
            voters,
            learners: ids(table, false),
            members: has_table.then(|| table.clone()),
            partitions: plan.partition_ids(),
            own_partitions: plan.partition_ids(),
            designated,
            preferred,
            campaign_at_start: !machine.stands_back,
            durable: machine.has_disk,
            older: None,
            spill: spills.then(|| {
                let busy_permille = plan.spill_busy_permille;
                Box::new(MemorySpill::new(plan.spill_bytes, busy_permille, random.fork(0))) as _
            }),
            cluster: (plan.shards > 1).then(place),
            start: match has_table {
                true => start,
                false => {
                    StartConfig { bootstrap, history: start.history, ..StartConfig::default() }
                }
            },
            timing: plan.timing.clone(),
            limits: plan.limits.clone(),
            seed: random.number(),
            now: clock.read(now),
        }
    }

    fn open_disk(
        &mut self,
        id: MachineId,
        config: &mut ReplicaConfig,
    ) -> Result<Option<Recovered>, Violation> {
        let (machine, plan, random) = (&mut self.machines[id], &self.cx.plan, &mut self.cx.random);
        if !machine.has_disk {
            return Ok(None);
        }
        let any = random.scale(1, plan.limits.log_memory_bytes.min(1 << 20) as u64);
        let tail_bytes = machine.tail_bytes.take().or(plan.tail_bytes).unwrap_or(any);
        let disk = &mut machine.storage.disk;
        let (mut recovered, older) =
            disk.open(id, plan.has(Feature::Unsynced), tail_bytes, random)?;
        if let Some(found) = &mut recovered {
            found.host_has = disk.host_files.slots();
        }
        config.older = Some(older);
        Ok(recovered)
    }

    /// Ends the machine's process at once, if it has one.
    pub fn kill(&mut self, machine: MachineId, why: &str) {
        if let Some(life) = self.machines[machine].process {
            self.end(life, why);
        }
    }

    pub fn end(&mut self, id: LifeId, why: &str) {
        let (now, life) = (self.now(), &mut self.lives[id]);
        self.cx.tell(life.machine, || format!("ends: {why}"));
        self.cx.count_if(life.applier.is_saving(), Count::CrashInSave);
        self.cx.count_if(life.is_undoing(), Count::CrashInUndo);
        life.end(now);
        self.cx.disturbed_us = now;
        for conn in self.network.open_conns(|conn| conn.lives.contains(&id)) {
            self.network.close(conn, &mut self.cx.schedule);
        }
        let machine = &mut self.machines[life.machine];
        if machine.twin.take_if(|twin| *twin == id).is_none() {
            (machine.process, machine.defects.fails_next_write) = (None, false);
            machine.drops_packets = self.network.has_timeouts && self.cx.random.chance(300);
            machine.storage.crash(now);
            machine.storage.disk.crash(&mut self.cx.random);
        }
    }

    /// Ends the process after its shutdown, with its files closed.
    pub fn close(&mut self, machine: MachineId) {
        self.machines[machine].storage.disk.close();
        self.kill(machine, "shut down");
    }

    /// Stops the machine, and takes its storage away.
    pub fn wipe(&mut self, machine: MachineId) -> Storage {
        self.kill(machine, "its storage is lost");
        self.cx.trace.minor(self.now(), machine as u16, || "is wiped".into());
        std::mem::take(&mut self.machines[machine].storage)
    }

    pub fn freeze(&mut self, id: LifeId) {
        self.set_state(id, State::Running, State::Frozen, "is frozen");
    }

    pub fn thaw(&mut self, id: LifeId) {
        if self.set_state(id, State::Frozen, State::Running, "resumes") {
            self.lives[id].holdings.forget_claims();
            self.network.wake(self.lives[id].machine, &mut self.cx.schedule);
            self.wake(id);
        }
    }

    fn set_state(&mut self, id: LifeId, from: State, to: State, line: &str) -> bool {
        let life = &mut self.lives[id];
        let changes = life.state == from;
        if changes {
            (life.state, self.cx.disturbed_us) = (to, self.cx.schedule.now);
            self.cx.tell(life.machine, || line.into());
        }
        changes
    }
}
