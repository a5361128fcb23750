//! The operator, who picks actions at random and does not wait for one to finish.

use std::sync::Arc;

use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::{MemberChange, MemberRequest, MemberTable, Verdict};

use super::disk::{Backup, Disk};
use super::fleet::Fleet;
use super::machine::{address_of, lists, machine_at, Machine, MachineId};
use super::situations::Situation;
use super::templates::{self, ShardName};
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::random::Random;

/// A command is repeated for this long.
const COMMAND_MS: u64 = 5_000;
const MEMBERS_MAX: usize = 6;

type Action = fn(&mut Operator, &mut Fleet) -> Checked;

const ACTIONS: [Action; 18] = [
    Operator::render_for_another_size,
    Operator::start_twin,
    Operator::name_the_shard,
    Operator::scale_down_and_up,
    Operator::initialize,
    Operator::add_member,
    Operator::move_member,
    Operator::remove_member,
    Operator::restore,
    Operator::force_new_cluster,
    Operator::stop,
    Operator::restart,
    Operator::start_with_any_file,
    Operator::start_missing_members,
    Operator::redeploy,
    Operator::reinstall_founder,
    Operator::freeze,
    Operator::partition,
];

/// The rest of an action, to be done on one machine.
enum Task {
    Start,
    /// Starts it empty, with the first file that it ever had.
    Reinstall,
    /// Stops the other machines of its name, and may take the data directory of one.
    TakeOver,
    /// Gives its address back to the shard that had it before its twin.
    EndTwin,
    Resume,
    Reconnect,
    Change(MemberRequest),
    Force,
    Init,
    LiftHalt,
}

pub struct Operator {
    random: Random,
    /// Each run favours some actions and omits others, so that long sequences of a few occur.
    actions: Vec<Action>,
    next_action: u64,
    /// With the times at which they are due.
    tasks: Vec<(u64, MachineId, Task)>,
    backups: Vec<Backup>,
}

impl Operator {
    pub fn new(fleet: &mut Fleet) -> Self {
        let mut random = fleet.random.fork(2);
        let mut actions: Vec<Action> = vec![Self::start_missing_members];
        for action in ACTIONS {
            actions.extend(std::iter::repeat_n(action, random.pick(&[0, 0, 1, 1, 4])));
        }
        if fleet.machines.len() < 3 {
            actions.extend([Self::reinstall_founder as Action; 4]);
        }
        let next_action = fleet.now() + random.within(0, 6_000);
        let mut operator =
            Self { random, actions, next_action, tasks: Vec::new(), backups: Vec::new() };
        for machine in 0..fleet.machines.len() {
            operator.plan(fleet, 2_000, machine, Task::Start);
        }
        if fleet.settings.bootstrap == BootstrapMode::Manual {
            operator.plan(fleet, 2_000, 0, Task::Init);
        }
        operator
    }

    pub fn step(&mut self, fleet: &mut Fleet) -> Checked {
        if fleet.now() >= self.next_action {
            let pause_ms = self.random.pick(&[100, 1_500, 3_000, 6_000]);
            self.next_action = fleet.now() + self.random.within(0, pause_ms);
            let machine = self.any_machine(fleet);
            self.backups.extend(fleet.machines[machine].storage.disk.backup());
            fleet.set_clock(machine);
            if self.random.chance(300) {
                self.lift_halt(fleet)?;
            }
            self.random.pick(&self.actions)(self, fleet)?;
        }
        for (due, machine, task) in std::mem::take(&mut self.tasks) {
            let is_over = due <= fleet.now() && self.perform(fleet, machine, &task)?;
            if !is_over && fleet.now() < due + COMMAND_MS {
                self.tasks.push((due, machine, task));
            }
        }
        Ok(())
    }

    fn plan(&mut self, fleet: &Fleet, within_ms: u64, machine: MachineId, task: Task) {
        self.tasks.push((fleet.now() + self.random.within(0, within_ms), machine, task));
    }

    /// Returns whether the task is over.
    fn perform(
        &mut self,
        fleet: &mut Fleet,
        machine: MachineId,
        task: &Task,
    ) -> Result<bool, Violation> {
        match task {
            Task::Reinstall => {
                fleet.wipe(machine);
                fleet.machines[machine].file =
                    fleet.history.tables().iter().find(|it| lists(it, machine)).cloned();
                fleet.start(machine)?;
            }
            Task::Start => fleet.start(machine)?,
            Task::TakeOver => self.take_over(fleet, machine),
            Task::EndTwin => fleet.end_twin(machine),
            Task::Resume => fleet.set_frozen(machine, false),
            Task::Reconnect => fleet.set_zone(machine, 0),
            Task::Change(request) => return Ok(self.repeat_change(fleet, machine, request)),
            Task::Init => return Ok(fleet.initialize(machine)),
            Task::LiftHalt => return Ok(fleet.lift_halt(machine)),
            Task::Force => return fleet.force_new_cluster(machine),
        }
        Ok(true)
    }

    fn choose<T>(&mut self, items: impl Iterator<Item = T>) -> Option<T> {
        let mut items: Vec<T> = items.collect();
        (!items.is_empty()).then(|| items.swap_remove(self.random.below(items.len())))
    }

    fn any_machine(&mut self, fleet: &Fleet) -> MachineId {
        self.random.below(fleet.machines.len())
    }

    /// A running member of some lineage, and its table.
    fn any_member(&mut self, fleet: &Fleet) -> Option<(MachineId, Arc<MemberTable>)> {
        let members = fleet.scene().processes().filter(|(_, it)| it.lineage.is_some());
        self.choose(members).map(|(machine, process)| (machine, process.table.clone()))
    }

    /// The original file, the newest one, or any other.
    fn any_file(&mut self, fleet: &Fleet) -> Arc<MemberTable> {
        let tables = fleet.history.tables();
        let any = self.random.below(tables.len());
        tables[self.random.pick(&[0, tables.len() - 1, any])].clone()
    }

    fn initialize(&mut self, fleet: &mut Fleet) -> Checked {
        let machine = self.any_machine(fleet);
        self.plan(fleet, 0, machine, Task::Init);
        Ok(())
    }

    /// Tries to resume a halted lineage, and may stop the other lineages first.
    fn lift_halt(&mut self, fleet: &mut Fleet) -> Checked {
        let halted = fleet.scene().processes().filter(|(_, it)| it.status.role == "halted");
        let Some((machine, process)) = self.choose(halted) else { return Ok(()) };
        let others = fleet.scene().processes().filter(|(_, it)| it.lineage != process.lineage);
        for other in others.map(|(other, _)| other).collect::<Vec<_>>() {
            if self.random.chance(800) {
                fleet.stop(other);
            }
        }
        self.plan(fleet, 0, machine, Task::LiftHalt);
        Ok(())
    }

    fn add_member(&mut self, fleet: &mut Fleet) -> Checked {
        let member = self.any_member(fleet).filter(|(_, it)| it.members.len() < MEMBERS_MAX);
        let Some((via, table)) = member else { return Ok(()) };
        let unlisted = (0..fleet.machines.len()).filter(|&it| !lists(&table, it));
        let reused = self.choose(unlisted).filter(|_| self.random.chance(300));
        let kind = if self.random.chance(150) { "learner" } else { "n" };
        let name = format!("{kind}{}", fleet.machines.len());
        let machine = reused.unwrap_or_else(|| fleet.add_machine(&name));
        let name = fleet.machines[machine].name.clone();
        self.request(fleet, via, MemberChange::Add(name, address_of(machine)))
    }

    /// The target may be an earlier machine of the member, which cancels an unfinished move.
    fn move_member(&mut self, fleet: &mut Fleet) -> Checked {
        let Some((via, table)) = self.any_member(fleet) else { return Ok(()) };
        let name = table.members[self.random.below(table.members.len())].name.clone();
        let earlier = (0..fleet.machines.len())
            .filter(|&it| fleet.machines[it].name == name && !lists(&table, it));
        let reused = self.choose(earlier).filter(|_| self.random.chance(400));
        let machine = reused.unwrap_or_else(|| fleet.add_machine(&name));
        self.request(fleet, via, MemberChange::Update(name, address_of(machine)))
    }

    fn remove_member(&mut self, fleet: &mut Fleet) -> Checked {
        let Some((via, table)) = self.any_member(fleet) else { return Ok(()) };
        let name = table.members[self.random.below(table.members.len())].name.clone();
        self.request(fleet, via, MemberChange::Remove(name))
    }

    /// Removes all members but the first, and later reinstalls them without adding them.
    fn scale_down_and_up(&mut self, fleet: &mut Fleet) -> Checked {
        let Some((via, table)) = self.any_member(fleet) else { return Ok(()) };
        let later = fleet.now() + self.random.within(1_000, 8_000);
        for member in table.members.iter().skip(1).rev() {
            self.request(fleet, via, MemberChange::Remove(member.name.clone()))?;
            self.tasks.push((later, machine_at(&member.address), Task::Reinstall));
        }
        Ok(())
    }

    fn request(&mut self, fleet: &mut Fleet, via: MachineId, change: MemberChange) -> Checked {
        fleet.note(|| format!("the operator is {change}, through m{via}"));
        let lineage = fleet.history.of(fleet.scene().process(via));
        if lineage.is_some_and(|it| it.unfinished().next().is_some()) {
            fleet.history.situations.count(Situation::ConcurrentChange);
        }
        let request = MemberRequest { id: self.random.next(), change };
        self.plan(fleet, 0, via, Task::Change(request));
        Ok(())
    }

    fn repeat_change(
        &mut self,
        fleet: &mut Fleet,
        via: MachineId,
        request: &MemberRequest,
    ) -> bool {
        let Some(process) = fleet.machines[via].awake_mut() else { return false };
        let (verdict, table) =
            (process.replica.change_members(request.clone()), process.table.clone());
        if matches!(verdict, Verdict::Pending(_)) {
            return false;
        }
        fleet.note(|| format!("{}: {verdict:?}", request.change));
        if verdict != Verdict::Done {
            return true;
        }
        fleet.history.situations.count(match request.change {
            MemberChange::Add(..) => Situation::Addition,
            MemberChange::Update(..) => Situation::Move,
            MemberChange::Remove(_) => Situation::Removal,
        });
        if let Some(machine) = table.named(request.change.name()).map(|it| machine_at(&it.address))
        {
            // A new process of a named shard may start with any file that lists it.
            let keeps_file = fleet.shard_name.is_some()
                && fleet.machines[machine].file.as_ref().is_some_and(|it| lists(it, machine));
            if !keeps_file {
                fleet.machines[machine].file = Some(table);
            }
            for task in [Task::TakeOver, Task::Start] {
                let within_ms = self.random.pick(&[0, 500, 500, 4_000, 60_000]);
                self.plan(fleet, within_ms, machine, task);
            }
        }
        true
    }

    fn take_over(&mut self, fleet: &mut Fleet, new: MachineId) {
        for old in (0..fleet.machines.len()).filter(|&old| old != new) {
            if fleet.machines[old].name != fleet.machines[new].name {
                continue;
            }
            fleet.stop(old);
            if fleet.machines[new].process.is_none() && self.random.chance(300) {
                fleet.note(|| format!("m{new} gets the storage of m{old}"));
                fleet.machines[new].storage = fleet.wipe(old);
            }
            if self.random.chance(400) {
                self.plan(fleet, 8_000, old, Task::Start);
            }
        }
    }

    /// Restores a backup on one or several voters, and wipes all, some or none of the others.
    fn restore(&mut self, fleet: &mut Fleet) -> Checked {
        let Some(backup) = self.choose(0..self.backups.len()) else { return Ok(()) };
        let file = self.any_file(fleet);
        let first = self.choose(file.members.iter().filter(|it| it.is_voter()));
        let restored = self.random.pick(&[0, 0, 0, 700]);
        let wiped = self.random.pick(&[0, 500, 1_000, 1_000]);
        let others_start = fleet.now() + self.random.pick(&[0, 1_000, 7_000]);
        for member in &file.members {
            let id = machine_at(&member.address);
            if first == Some(member) || member.is_voter() && self.random.chance(restored) {
                fleet.wipe(id);
                let (backup, now) = (&self.backups[backup], fleet.now());
                let disk = Disk::restored(backup, member.id, &mut self.random);
                let lineage = disk.lineage().expect("a restore creates a lineage");

                fleet.machines[id].storage.disk = disk;
                fleet.machines[id].storage.owner = Some((file.shard, member.id));
                fleet.history.restored(lineage, backup.logs(), now);
                fleet.note(|| format!("m{id} is restored as lineage {lineage:016x}"));
                self.plan(fleet, 1_000, id, Task::Start);
            } else if self.random.chance(wiped) {
                fleet.wipe(id);
                self.tasks.push((others_start, id, Task::Start));
            } else {
                continue;
            }
            fleet.machines[id].file = Some(file.clone());
        }
        Ok(())
    }

    /// The other members may be dead, only unreachable, or even healthy.
    fn force_new_cluster(&mut self, fleet: &mut Fleet) -> Checked {
        let Some((survivor, table)) = self.any_member(fleet) else { return Ok(()) };
        let machines = table.members.iter().map(|it| machine_at(&it.address));
        match self.random.below(3) {
            0 => machines.filter(|&it| it != survivor).for_each(|other| fleet.stop(other)),
            1 => {
                fleet.set_zone(survivor, 2);
                self.plan(fleet, 15_000, survivor, Task::Reconnect);
            }
            _ => {}
        }
        self.plan(fleet, 2_000, survivor, Task::Force);
        Ok(())
    }

    fn stop(&mut self, fleet: &mut Fleet) -> Checked {
        fleet.stop(self.any_machine(fleet));
        Ok(())
    }

    /// Restarts some machines or all, and may upgrade them.
    fn restart(&mut self, fleet: &mut Fleet) -> Checked {
        let permille = self.random.pick(&[300, 300, 1_000]);
        for machine in 0..fleet.machines.len() {
            if self.random.chance(permille) {
                fleet.stop(machine);
                fleet.machines[machine].has_earlier_release &= self.random.chance(500);
                self.plan(fleet, 2_000, machine, Task::Start);
            }
        }
        Ok(())
    }

    fn start_with_any_file(&mut self, fleet: &mut Fleet) -> Checked {
        let machine = self.any_machine(fleet);
        let file = self.choose(fleet.history.tables().iter().filter(|it| lists(it, machine)));
        fleet.machines[machine].file = file.cloned();
        fleet.stop(machine);
        if self.random.chance(500) {
            fleet.wipe(machine);
        }
        fleet.start(machine)
    }

    fn start_missing_members(&mut self, fleet: &mut Fleet) -> Checked {
        let table = self.any_member(fleet).map_or_else(|| self.any_file(fleet), |(_, it)| it);
        for machine in table.members.iter().map(|it| machine_at(&it.address)) {
            fleet.machines[machine].file.get_or_insert_with(|| table.clone());
            self.plan(fleet, 300, machine, Task::Start);
        }
        Ok(())
    }

    /// Starts the machines of one file together and empty, as an orchestrator would. It spares some
    /// or all of those that vote.
    fn redeploy(&mut self, fleet: &mut Fleet) -> Checked {
        let (file, spared) = (self.any_file(fleet), self.random.pick(&[400, 1_000]));
        let start = fleet.now() + self.random.pick(&[0, 0, 4_000]);
        for machine in file.members.iter().map(|it| machine_at(&it.address)) {
            let votes = fleet.machines[machine].process.as_ref().and_then(|it| it.voter_since);
            if votes.is_none() || !self.random.chance(spared) {
                fleet.wipe(machine);
                fleet.machines[machine].file = Some(file.clone());
                self.tasks.push((start, machine, Task::Start));
            }
        }
        Ok(())
    }

    /// Starts the first machine empty with the original file, once the shard can do without it.
    fn reinstall_founder(&mut self, fleet: &mut Fleet) -> Checked {
        if fleet.scene().processes().all(|(_, it)| it.status.voters.len() < 3) {
            return self.add_member(fleet);
        }
        self.plan(fleet, 0, 0, Task::Reinstall);
        Ok(())
    }

    /// Lists more or fewer machines, perhaps in another order, restarts some of them with that file,
    /// and adds some of the new ones afterwards.
    fn render_for_another_size(&mut self, fleet: &mut Fleet) -> Checked {
        let member = self.any_member(fleet);
        let table = member.as_ref().map_or_else(|| self.any_file(fleet), |(_, it)| it.clone());
        let mut listed: Vec<_> = table.members.iter().map(|it| machine_at(&it.address)).collect();
        let size = self.random.pick(&[1, 3, 5, 5]);
        listed.truncate(size);
        while listed.len() < size {
            listed.push(fleet.add_machine(&format!("n{}", fleet.machines.len())));
        }
        if self.random.chance(200) {
            listed.rotate_left(1);
        }
        let file = templates::render(&listed, &fleet.machines);
        if !file.members.iter().any(|it| it.is_voter()) {
            return Ok(());
        }
        fleet.history.rendered(&file);
        let (restarted, wiped) = (self.random.pick(&[0, 400]), self.random.pick(&[0, 1_000]));
        for &machine in listed.iter().rev() {
            fleet.machines[machine].file = Some(file.clone());
            if self.random.chance(restarted) {
                fleet.stop(machine);
                if self.random.chance(wiped) {
                    fleet.wipe(machine);
                }
            }
            self.plan(fleet, 2_000, machine, Task::Start);
            let via =
                member.as_ref().filter(|_| !lists(&table, machine) && self.random.chance(600));
            if let Some(&(via, _)) = via.filter(|(it, _)| fleet.machines[*it].process.is_some()) {
                let change =
                    MemberChange::Add(fleet.machines[machine].name.clone(), address_of(machine));
                self.request(fleet, via, change)?;
            }
        }
        Ok(())
    }

    /// Empty processes of another name take the addresses of some machines for a while.
    fn start_twin(&mut self, fleet: &mut Fleet) -> Checked {
        let is_named = |it: &Machine| {
            it.shard_name.is_some() && it.process.as_ref().is_none_or(|it| it.shard_name.is_some())
        };
        if !fleet.machines.iter().all(is_named) {
            return Ok(());
        }
        for machine in 0..fleet.machines.len() {
            if self.random.chance(400) {
                fleet.wipe(machine);
                fleet.machines[machine].shard_name = Some(ShardName::Staging);
                fleet.start(machine)?;
                self.plan(fleet, 8_000, machine, Task::EndTwin);
            }
        }
        Ok(())
    }

    /// Adds a name to all files, which takes effect at each machine's next start.
    fn name_the_shard(&mut self, fleet: &mut Fleet) -> Checked {
        if fleet.shard_name.is_none() && self.random.chance(300) {
            fleet.shard_name = Some(ShardName::Production);
            for machine in &mut fleet.machines {
                (machine.shard_name, machine.has_earlier_release) = (fleet.shard_name, false);
            }
        }
        self.restart(fleet)
    }

    fn freeze(&mut self, fleet: &mut Fleet) -> Checked {
        let machine = self.any_machine(fleet);
        fleet.set_frozen(machine, true);
        self.plan(fleet, 10_000, machine, Task::Resume);
        Ok(())
    }

    fn partition(&mut self, fleet: &mut Fleet) -> Checked {
        let end = fleet.now() + self.random.within(500, 12_000);
        for machine in 0..fleet.machines.len() {
            if self.random.chance(400) {
                fleet.set_zone(machine, 1);
                self.tasks.push((end, machine, Task::Reconnect));
            }
        }
        Ok(())
    }
}
