//! An operator who adds, moves and removes members with commands while faults strike.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mako_raft::ids::{PartitionId, ProcessId, SiteId};
use mako_raft::replica::ReplicaConfig;
use mako_raft::types::members::{
    Address, MemberChange, MemberRecord, MemberRequest, MemberTable, SiteRecord, Verdict, Version,
};

use super::invariants::checks::{Checked, Violation};
use super::plan::VOTERS_MAX;
use super::schedule::{Event, LifeId};
use super::world::World;

/// The number of process ids that a run may use up.
pub const PROCESSES_MAX: u16 = 9;
const VOTERS_MIN: usize = 3;
const STEP_US: u64 = 20_000;
/// A crash within this time of a change loses the saved table.
const SAVE_US: u64 = 10_000;
const FINISH_TICKS_MAX: u64 = 6_000;

/// One process's files.
#[derive(Clone)]
struct Machine {
    saved: Arc<MemberTable>,
    /// A newer table, and when it was adopted.
    saving: Option<(Arc<MemberTable>, u64)>,
    port: u16,
}

impl Machine {
    fn newest(&self) -> &Arc<MemberTable> {
        self.saving.as_ref().map_or(&self.saved, |(table, _)| table)
    }
}

/// The state of a run that uses the member table.
pub struct Membership {
    machines: Vec<Machine>,
    /// Every table that a replica has adopted.
    tables: BTreeMap<Version, Arc<MemberTable>>,
    request: Option<MemberRequest>,
    /// Removed and stopped for good.
    retired: BTreeSet<u16>,
    is_stepping: bool,
    next_port: u16,
    /// Completed additions, updates and removals.
    pub completed: [u64; 3],
}

fn address(port: u16) -> Address {
    Address { host: "host".into(), port }
}

impl Membership {
    pub fn new(voters: u16) -> Self {
        let member = |id: u16| MemberRecord {
            id: ProcessId(id),
            name: format!("p{id}"),
            address: address(id + 1),
            is_leaving: false,
            sites: vec![SiteRecord {
                id: SiteId(id),
                partition: PartitionId(0),
                name: format!("s{id}"),
            }],
        };
        let members = (0..voters).map(member).collect();
        let seed =
            MemberTable { members, next_process: voters, next_site: voters, ..Default::default() };
        let seed = Arc::new(seed);
        let machine = |id| Machine { saved: seed.clone(), saving: None, port: id + 1 };
        Self {
            machines: (0..voters).map(machine).collect(),
            tables: BTreeMap::from([(seed.version, seed.clone())]),
            request: None,
            retired: BTreeSet::new(),
            is_stepping: false,
            next_port: 100,
            completed: [0; 3],
        }
    }

    fn latest(&self) -> Arc<MemberTable> {
        self.tables.values().next_back().expect("the seed is there").clone()
    }

    pub fn has_table(&self) -> bool {
        !self.latest().is_seed()
    }

    pub fn is_retired(&self, process: u16) -> bool {
        self.retired.contains(&process)
    }

    /// The library refuses to start a process whose saved table lacks it.
    pub fn may_start(&self, process: u16) -> bool {
        let saved = &self.machines[usize::from(process)].saved;
        !self.is_retired(process) && saved.get(ProcessId(process)).is_some()
    }

    pub fn configure(&self, config: ReplicaConfig) -> ReplicaConfig {
        let table = self.machines[usize::from(config.me.0)].saved.clone();
        let voters: Vec<ProcessId> = table.members.iter().map(|member| member.id).collect();
        ReplicaConfig { designated: Some(voters[0]), voters, members: Some(table), ..config }
    }

    pub fn crashed(&mut self, process: u16, now: u64) {
        let machine = &mut self.machines[usize::from(process)];
        if let Some((table, _)) = machine.saving.take().filter(|(_, at)| now - at >= SAVE_US) {
            machine.saved = table;
        }
    }

    /// Each has the other in its table, and the higher one dials the right address.
    pub fn can_connect(&self, a: u16, b: u16) -> bool {
        let (low, high) = (a.min(b), a.max(b));
        let machine = |process: u16| &self.machines[usize::from(process)];
        let dialled = machine(high).newest().get(ProcessId(low));
        self.knows(a, b)
            && self.knows(b, a)
            && dialled.is_some_and(|it| it.address.port == machine(low).port)
    }

    fn knows(&self, process: u16, other: u16) -> bool {
        let table = self.machines[usize::from(process)].newest();
        [process, other].iter().all(|&id| table.get(ProcessId(id)).is_some())
    }

    /// A voter may leave at any moment, so the shard must not count on it.
    pub fn is_shrinking(&self) -> bool {
        self.latest().members.iter().any(|member| member.is_leaving)
            || self.request.as_ref().is_some_and(|it| matches!(it.change, MemberChange::Remove(_)))
    }

    /// Whether these processes without history are a majority of a table that one of them has.
    pub fn can_bootstrap(&self, blank: &[u16]) -> bool {
        let blank: Vec<u16> = blank.iter().copied().filter(|&it| !self.is_retired(it)).collect();
        let machines = blank.iter().map(|&process| &self.machines[usize::from(process)]);
        let tables = machines.flat_map(|machine| [machine.saved.clone(), machine.newest().clone()]);
        // A member that has been added counts, even before the operator has started it.
        let is_blank = |id: u16| blank.contains(&id) || usize::from(id) >= self.machines.len();
        tables.chain([self.latest()]).any(|table| {
            let count = table.members.iter().filter(|member| is_blank(member.id.0)).count();
            count > table.members.len() / 2
        })
    }
}

impl World {
    fn membership(&mut self) -> &mut Membership {
        self.membership.as_mut().expect("the profile has a member table")
    }

    /// The operator starts a command, unless one is running.
    pub(super) fn begin_member_change(&mut self) -> bool {
        let Some(state) = self.membership.as_mut().filter(|it| it.request.is_none()) else {
            return false;
        };
        let (table, random) = (state.latest(), self.faults.random());
        let staying: Vec<&MemberRecord> = table.staying().collect();
        let name = staying[random.below(staying.len())].name.clone();
        let may_grow = staying.len() < VOTERS_MAX.into() && table.next_process + 1 < PROCESSES_MAX;
        let may_shrink = staying.len() > VOTERS_MIN && !state.is_shrinking();
        state.next_port += 1;
        let change = match random.below(5) {
            0 | 1 if may_grow => {
                MemberChange::Add(format!("n{}", state.next_port), address(state.next_port))
            }
            0..=3 if may_shrink => MemberChange::Remove(name),
            _ => MemberChange::Update(name, address(state.next_port)),
        };
        self.trace.world(self.schedule.now, || format!("the operator is {change}"));
        state.request = Some(MemberRequest { id: state.next_port.into(), change });
        if !std::mem::replace(&mut state.is_stepping, true) {
            self.schedule.after(0, Event::MemberStep);
        }
        true
    }

    /// Repeats the command at some replica, and starts and stops processes as the table says.
    pub(super) fn member_step(&mut self) -> Checked {
        self.schedule.after(STEP_US, Event::MemberStep);
        self.repeat_request()?;
        let readers: Vec<LifeId> = self.current_lives().map(|life| life.id).collect();
        if !readers.is_empty() {
            let reader = self.faults.random().pick(&readers);
            self.start_read(reader);
        }
        let table = self.membership().latest();
        for id in self.plan.voters..table.next_process {
            let port = table.get(ProcessId(id)).map_or(0, |member| member.address.port);
            self.membership().machines.push(Machine { saved: table.clone(), saving: None, port });
            self.plan.voters += 1;
            let delay = self.faults.random().scale(1_000, 2_000_000);
            self.schedule.after(delay, Event::Start(id));
        }
        for process in 0..self.plan.voters {
            let port = self.membership().machines[usize::from(process)].port;
            match table.get(ProcessId(process)) {
                Some(member) if member.address.port != port => self.move_machine(process, &table),
                Some(_) => self.refresh_lost_files(process, &table),
                // The operator takes a while, in which the process may even be restarted.
                None if self.faults.random().chance(30) => self.retire(process),
                None => {}
            }
        }
        Ok(())
    }

    fn repeat_request(&mut self) -> Checked {
        let lives: Vec<LifeId> = self.current_lives().map(|life| life.id).collect();
        let Some(request) = self.membership().request.clone().filter(|_| !lives.is_empty()) else {
            return Ok(());
        };
        let life = self.faults.random().pick(&lives);
        if self.lives[life].pulse != super::life::Pulse::Running {
            return Ok(());
        }
        let verdict = self.lives[life].replica.change_members(request.clone());
        self.plan_turn(life);
        self.trace.minor(self.now(), self.lives[life].process, || format!("says {verdict:?}"));
        let state = self.membership();
        match verdict {
            Verdict::Pending(_) => return Ok(()),
            Verdict::Refused(_) => {}
            Verdict::Done if !request.change.is_done(&state.latest()) => {
                return Violation::new(
                    "a change that is reported is made",
                    request.change.to_string(),
                );
            }
            Verdict::Done => match request.change {
                MemberChange::Add(..) => state.completed[0] += 1,
                MemberChange::Update(..) => state.completed[1] += 1,
                MemberChange::Remove(_) => state.completed[2] += 1,
            },
        }
        state.request = None;
        Ok(())
    }

    /// Starts the process at its new address, with or without its data directory.
    fn move_machine(&mut self, process: u16, table: &Arc<MemberTable>) {
        let Some(life) = self.processes[usize::from(process)].current else { return };
        let loses_disk = self.faults.random().chance(500) && self.may_lose(life);
        // After the faults, a process that the shard cannot do without is moved with its memory.
        let is_moved_live = !self.may_crash(life);
        if is_moved_live && self.faults.on || self.lives[life].leaves() {
            return;
        }
        if !is_moved_live {
            self.kill(life, "moved to another machine");
            let delay = self.faults.random().scale(1_000, 1_000_000);
            self.schedule.after(delay, Event::Start(process));
            if loses_disk {
                self.processes[usize::from(process)].disk.wipe();
            }
        }
        let machine = &mut self.membership().machines[usize::from(process)];
        machine.port = table.get(ProcessId(process)).expect("a member").address.port;
        if !is_moved_live {
            machine.saved = table.clone();
        }
    }

    /// A process that can reach no present member needs the current file, as the manual says.
    fn refresh_lost_files(&mut self, process: u16, table: &Arc<MemberTable>) {
        let state = self.membership.as_ref().expect("the profile has a member table");
        let others = table.members.iter().map(|member| member.id.0).filter(|&id| id != process);
        let mut others = others.filter(|&id| usize::from(id) < state.machines.len());
        let is_cut_off = !others.any(|other| state.can_connect(process, other));
        let is_stale = state.machines[usize::from(process)].newest().version < table.version;
        let life = self.processes[usize::from(process)].current;
        if let Some(life) = life.filter(|&life| is_cut_off && is_stale && self.may_crash(life)) {
            self.kill(life, "to be started with the current file");
            self.membership().machines[usize::from(process)].saved = table.clone();
            self.schedule.after(1_000, Event::Start(process));
        }
    }

    fn retire(&mut self, process: u16) {
        self.membership().retired.insert(process);
        let life = self.processes[usize::from(process)].current;
        life.into_iter().for_each(|life| self.kill(life, "removed"));
    }

    /// A replica has adopted `table`.
    pub(super) fn on_member_table(&mut self, id: LifeId, table: Arc<MemberTable>) -> Checked {
        let (now, process) = (self.now(), self.lives[id].process);
        let state = self.membership();
        let known = state.tables.entry(table.version).or_insert(table.clone());
        if *known != table {
            return Violation::new(
                "a version has one member table",
                format!("{known:?}, {table:?}"),
            );
        }
        state.crashed(process, now);
        state.machines[usize::from(process)].saving = Some((table, now));
        self.close_links(id, |state, other| !state.knows(process, other));
        Ok(())
    }

    /// Closes the links from the life `id` to the processes that are `dropped`.
    pub(super) fn close_links(&mut self, id: LifeId, dropped: impl Fn(&Membership, u16) -> bool) {
        let (state, lives) = (self.membership.as_ref().expect("it is there"), &self.lives);
        let is_dropped = |other: &LifeId| dropped(state, lives[*other].process);
        for conn in
            self.network.open_conns(|it| it.ends.contains(&id) && it.ends.iter().any(is_dropped))
        {
            self.network.close(conn, &mut self.schedule);
        }
    }

    /// After the faults, every change completes, and the Raft voters are those of the table.
    pub(super) fn finish_member_changes(&mut self) -> Checked {
        if self.membership.is_none() {
            return Ok(());
        }
        self.wait_for("membership changes complete", FINISH_TICKS_MAX, |world| {
            let state = world.membership.as_ref().expect("it is there");
            let (table, leader) = (state.latest(), world.leader().ok_or("nobody leads")?);
            let members: Vec<ProcessId> = table.staying().map(|member| member.id).collect();
            let is_in_place = |(process, machine): (u16, &Machine)| match table
                .get(ProcessId(process))
            {
                Some(member) => member.address.port == machine.port && *machine.newest() == table,
                None => state.is_retired(process),
            };
            let voters = world.status(leader).voters;
            let is_done = state.request.is_none() && voters == members && !state.is_shrinking();
            if is_done && (0..).zip(&state.machines).all(is_in_place) {
                return Ok(());
            }
            Err(format!("{:?}; {voters:?} vote; {table:?}", state.request))
        })
    }
}
