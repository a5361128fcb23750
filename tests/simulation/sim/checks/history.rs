//! What has really happened to each lineage, recorded independently of what the replicas believe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mako_raft::ids::{MemberId, ProcessId, RunId};
use mako_raft::replica::output::Role;
use mako_raft::types::members::{MemberRecord, MemberTable};

use crate::sim::coverage::{Count, Coverage};
use crate::sim::process::Process;
use crate::sim::world::files::{lists, machine_at, machine_of};
use crate::sim::world::MachineId;

/// A replacement has joined once it has voted under a leader for this long.
const ARRIVAL_US: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    Automatic,
    Initialized,
    Restored,
    Forced,
}

#[derive(Default)]
pub struct LineageHistory {
    pub origin: Origin,
    /// The simulated time of its creation. A forced lineage keeps its ancestor's.
    pub created: u64,
    /// The same by its creator's wall clock, which a restored lineage reads when it first leads.
    pub created_unix_ms: u64,
    /// When a restored lineage first led, from which its age counts. 0 for the others.
    pub aging_since: u64,
    pub founders: Vec<RunId>,
    pub ancestors: Vec<u64>,
    pub has_led: bool,
    was_halted: bool,
    /// The operator has lifted its halt.
    pub was_resumed: bool,
    /// A process of an earlier release has created it or led it.
    pub has_had_earlier_leader: bool,
    /// The number of logs that it has from a backup or an ancestor.
    pub inherited_logs: u64,
    /// The tables that it began with or committed.
    pub tables: Vec<Arc<MemberTable>>,
    /// The machines that have had a seat in it.
    pub seated: BTreeMap<MachineId, ProcessId>,
    /// The processes that have been voters in its Raft configuration.
    promoted: BTreeSet<ProcessId>,
    /// The members that have run an earlier release, which does not report its address.
    pub earlier_members: BTreeSet<ProcessId>,
    /// The voters that it has added or moved.
    changed: BTreeSet<ProcessId>,
    /// The machines that have been replaced, with the member id of the replacement.
    pub replaced: BTreeMap<MachineId, MemberId>,
}

impl LineageHistory {
    pub fn table(&self) -> &Arc<MemberTable> {
        self.tables.last().expect("a lineage begins with a table")
    }

    /// The voters to which `next` gives a new address. Those that have yet to vote in a restored or
    /// forced lineage may move freely, and are left out.
    pub fn changed_by(&self, next: &MemberTable) -> Vec<ProcessId> {
        let is_recovering = matches!(self.origin, Origin::Restored | Origin::Forced);
        let is_changed = |member: &&MemberRecord| {
            let is_exempt = is_recovering && !self.promoted.contains(&member.id);
            self.table().get(member.id).is_none_or(|it| it.address != member.address && !is_exempt)
        };
        next.staying().filter(|it| it.is_voter()).filter(is_changed).map(|it| it.id).collect()
    }

    fn is_tracked(&self, process: ProcessId) -> bool {
        self.changed.contains(&process) && !self.earlier_members.contains(&process)
    }

    /// The voters that were added or moved, and have not joined from their address.
    pub fn unfinished(&self) -> impl Iterator<Item = &MemberRecord> {
        let changed = self.table().staying().filter(|it| self.is_tracked(it.id));
        changed.filter(|member| !self.seated.contains_key(&machine_at(member.address.port)))
    }
}

pub struct History {
    lineages: BTreeMap<u64, LineageHistory>,
    /// Every table that has existed, beginning with that of the original files.
    tables: Vec<Arc<MemberTable>>,
    /// When a process last accepted `mako-raft init`.
    pub last_init: Option<u64>,
}

impl History {
    pub fn new(original: Arc<MemberTable>) -> Self {
        Self { lineages: BTreeMap::new(), tables: vec![original], last_init: None }
    }

    /// Whether `table` has existed before. A forced lineage may have committed what its ancestor had
    /// only proposed, and the ancestor's leader may then make the same table again by itself.
    pub fn is_known_to(&self, process: &Process, table: &Arc<MemberTable>) -> bool {
        let is_repeated = process.status.leader == Some(process.me)
            && table.owner() == process.seen.lineage.map(|id| id as u32)
            && self.of(process).is_some_and(|lineage| !lineage.tables.contains(table))
            && self
                .lineages()
                .filter(|it| it.tables.contains(table))
                .all(|it| process.seen.lineage.is_some_and(|id| it.ancestors.contains(&id)));
        self.tables.contains(table) && !is_repeated
    }

    pub fn tables(&self) -> &[Arc<MemberTable>] {
        &self.tables
    }

    /// The operator has rendered these files, and may use them again at any time.
    pub fn rendered(&mut self, table: &Arc<MemberTable>) {
        if !self.tables.contains(table) {
            self.tables.push(table.clone());
        }
    }

    pub fn knows(&self, lineage: u64) -> bool {
        self.lineages.contains_key(&lineage)
    }

    pub fn lineage(&self, lineage: u64) -> &LineageHistory {
        &self.lineages[&lineage]
    }

    pub fn lineages(&self) -> impl Iterator<Item = &LineageHistory> {
        self.lineages.values()
    }

    pub fn of(&self, process: &Process) -> Option<&LineageHistory> {
        self.lineages.get(&process.seen.lineage?)
    }

    fn of_mut(&mut self, process: &Process) -> Option<&mut LineageHistory> {
        self.lineages.get_mut(&process.seen.lineage?)
    }

    pub fn bootstrapped(&mut self, id: u64, creator: &Process, origin: Origin, now_us: u64) {
        let lineage = LineageHistory {
            origin,
            created: now_us,
            created_unix_ms: now_us / 1_000 + creator.seen.clock_offset_ms,
            founders: creator.seen.founders.clone(),
            has_had_earlier_leader: !creator.inquires,
            ..LineageHistory::default()
        };
        self.lineages.insert(id, lineage);
    }

    pub fn restored(&mut self, id: u64, inherited_logs: u64, created: u64) {
        let origin = Origin::Restored;
        self.lineages
            .insert(id, LineageHistory { origin, created, inherited_logs, ..Default::default() });
    }

    pub fn forced(&mut self, id: u64, survivor: &Process) {
        let parent = self.of(survivor).expect("a survivor is a member");
        let lineage = LineageHistory {
            origin: Origin::Forced,
            created: parent.created,
            created_unix_ms: parent.created_unix_ms,
            ancestors: parent.ancestors.iter().copied().chain(survivor.seen.lineage).collect(),
            has_had_earlier_leader: parent.has_had_earlier_leader,
            inherited_logs: survivor.account().logs(),
            ..LineageHistory::default()
        };
        self.lineages.insert(id, lineage);
    }

    /// Whether a later generation continues `lineage`.
    pub fn has_child(&self, lineage: Option<u64>) -> bool {
        self.lineages().flat_map(|it| &it.ancestors).any(|&it| Some(it) == lineage)
    }

    pub fn joined(&mut self, lineage: u64, process: &Process) {
        let lineage = self.lineages.get_mut(&lineage).expect("its creation was recorded");
        lineage.seated.insert(process.machine, process.me);
        if !process.inquires {
            lineage.earlier_members.insert(process.me);
        }
        if !lineage.has_led || lineage.founders.contains(&process.run) {
            lineage.tables.push(process.table.clone());
            lineage.tables.sort_by_key(|table| table.version);
        }
    }

    /// Returns whether it is the first leader of its lineage.
    pub fn elected(&mut self, leader: &Process, now_us: u64, coverage: &mut Coverage) -> bool {
        let Some(lineage) = self.of_mut(leader) else { return false };
        lineage.has_had_earlier_leader |= !leader.inquires;
        let is_first = !std::mem::replace(&mut lineage.has_led, true);
        if is_first && lineage.origin == Origin::Restored {
            lineage.created_unix_ms = now_us / 1_000 + leader.seen.clock_offset_ms;
            lineage.aging_since = now_us;
            coverage.count(Count::RestoredLeader);
        }
        is_first
    }

    /// A table belongs to the lineage of the first process that uses it.
    pub fn adopted(&mut self, process: &Process, table: &Arc<MemberTable>) {
        if self.is_known_to(process, table) {
            return;
        }
        self.rendered(table);
        let Some(lineage) = self.of_mut(process) else { return };
        // A forced lineage also commits the changes that its ancestor had only proposed.
        let is_own = table.owner() == process.seen.lineage.map(|id| id as u32);
        if is_own && table.version.epoch == lineage.table().version.epoch {
            lineage.changed.extend(lineage.changed_by(table));
        }
        lineage.replaced.retain(|&machine, _| !lists(table, machine));
        lineage.tables.push(table.clone());
    }

    pub fn resumed(&mut self, process: &Process) {
        self.of_mut(process).expect("a halted process is a member").was_resumed = true;
    }

    /// Notes a halt, and the machines that `process` has replaced once it votes.
    pub fn observe(&mut self, process: &Process, now_us: u64, coverage: &mut Coverage) {
        let (Some(lineage), Some(member)) = (self.of_mut(process), process.status.member) else {
            return;
        };
        if process.status.voter_members.contains(&member) {
            lineage.promoted.insert(process.me);
        }
        let has_moved = lineage.is_tracked(process.me)
            && machine_of(lineage.table(), process.me) == Some(process.machine)
            && process.table == *lineage.table();
        // The leader takes a few round trips to commit the arrival.
        if has_moved && process.seen.serving_since.is_some_and(|since| now_us - since >= ARRIVAL_US)
        {
            for (&old, _) in
                lineage.seated.iter().filter(|it| *it.1 == process.me && *it.0 != process.machine)
            {
                lineage.replaced.entry(old).or_insert(member);
            }
        }
        if process.status.role_kind == Role::Halted
            && !std::mem::replace(&mut lineage.was_halted, true)
        {
            coverage.count(Count::Halt);
        }
    }
}
