//! What must hold whatever the operator does. Each check runs before its event is recorded.

use std::sync::Arc;

use mako_raft::ids::{MemberId, ProcessId};
use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::MemberTable;

use super::history::{History, LineageHistory, Origin};
use super::machine::{lists, machine_at, Machine, MachineId};
use super::process::Process;
use super::templates::{compare, Match};
use crate::sim::invariants::checks::{Checked, Violation};

/// A voter counts as reachable once it has been so for this long.
const REACHABLE_MS: u64 = 4_000;
/// The time to ask a voter at a new address, and to tell the other founders.
const WARNING_MS: u64 = 500;
/// `mako-raft init` has no effect later than this after its last repetition.
const INIT_MS: u64 = 5_000;
/// The time within which an accidental lineage must be halted.
pub const HALT_MS: u64 = 8_000;
/// The uncertainty of the moment at which a lineage was created.
const CREATION_MS: u64 = 1_000;

/// The state of a run at one moment.
#[derive(Clone, Copy)]
pub struct Scene<'a> {
    pub machines: &'a [Machine],
    pub history: &'a History,
    pub now: u64,
}

impl<'a> Scene<'a> {
    pub fn process(self, machine: MachineId) -> &'a Process {
        self.machines[machine].process.as_ref().expect("the machine is running")
    }

    pub fn processes(self) -> impl Iterator<Item = (MachineId, &'a Process)> {
        self.machines.iter().enumerate().filter_map(|(id, it)| Some((id, it.process.as_ref()?)))
    }

    /// The voters of any lineage at the addresses at which the process on `machine` expects voters.
    pub fn reachable_voters(self, machine: MachineId) -> impl Iterator<Item = MachineId> + 'a {
        let voters = self.process(machine).table.members.iter().filter(|it| it.is_voter());
        voters.map(|member| machine_at(&member.address)).filter(move |&other| {
            let since = self.machines[other].process.as_ref().and_then(|it| it.voter_since);
            self.has_lasted(since, REACHABLE_MS)
                && self.has_lasted(self.reachable_since(machine, other), REACHABLE_MS)
        })
    }

    fn reachable_since(self, one: MachineId, other: MachineId) -> Option<u64> {
        let (one, other) = (&self.machines[one], &self.machines[other]);
        (one.zone == other.zone).then(|| one.zone_since.max(other.zone_since))
    }

    fn has_lasted(self, since: Option<u64>, ms: u64) -> bool {
        since.is_some_and(|since| self.now - since >= ms)
    }
}

/// The process on `creator` has bootstrapped a lineage.
pub fn check_bootstrap(
    scene: Scene,
    creator: MachineId,
    origin: Origin,
    mode: BootstrapMode,
) -> Checked {
    let has_command = scene.history.last_init.is_some_and(|at| scene.now - at < INIT_MS);
    let is_allowed =
        if origin == Origin::Initialized { has_command } else { mode == BootstrapMode::Auto };
    if !is_allowed {
        let text = format!("m{creator} has created one ({origin:?})");
        return Violation::new("no lineage arises without its command", text);
    }
    // The command overrides the silence of a frozen voter.
    // An earlier release with other files does not say whether it has a lineage.
    let counts = |voter: &MachineId| {
        let voter = scene.process(*voter);
        let is_unknown =
            voter.is_earlier_release() && !are_acquainted(scene.process(creator), voter);
        !(has_command && (voter.is_frozen || is_unknown))
    };
    // A majority of an earlier release needs no help, and names every empty process as a founder.
    // A founder that has only just learned the voter's address has had no time to warn the others.
    let is_responsible = |founder: &Process| {
        let could_warn = !scene.process(creator).is_earlier_release()
            && founder.table_changed_at.is_none_or(|at| scene.now - at >= WARNING_MS);
        !founder.is_earlier_release() && (founder.has_backed_bootstrap || could_warn)
    };
    let founders = scene.process(creator).founders();
    for (machine, founder) in scene.processes().filter(|(_, it)| founders.contains(&it.run)) {
        // What it knows about a voter with other files only keeps it from backing the bootstrap.
        let is_cut_off =
            !founder.has_backed_bootstrap && scene.reachable_since(machine, creator).is_none();
        let is_evidence =
            |voter: &MachineId| !is_cut_off || are_acquainted(founder, scene.process(*voter));
        let mut voters = scene.reachable_voters(machine).filter(is_evidence);
        let voter = voters.find(counts).filter(|_| is_responsible(founder));
        if let Some(voter) = voter {
            let other = scene.process(voter);
            let origin = scene.history.of(other).map(|lineage| lineage.origin);
            let listing = if other.table.get(founder.id).is_some() { "lists" } else { "lacks" };
            return Violation::new(
                "no lineage arises while a voter can be reached",
                format!("m{machine} can reach m{voter} ({origin:?}), whose table {listing} it"),
            );
        }
    }
    Ok(())
}

/// The process on `machine` becomes `id` of `table`.
pub fn check_renumbering(
    scene: Scene,
    machine: MachineId,
    table: &MemberTable,
    id: ProcessId,
) -> Checked {
    let process = scene.process(machine);
    let is_own = table.get(id).is_some_and(|it| {
        it.name == scene.machines[machine].name && machine_at(&it.address) == machine
    });
    if is_own && process.shard_name.is_some() && process.received == 0 {
        return Ok(());
    }
    Violation::new(
        "only an empty, named process takes an id, and only its own",
        format!("m{machine} becomes {}", id.0),
    )
}

/// Whether the two answer each other's inquiries.
fn are_acquainted(one: &Process, other: &Process) -> bool {
    matches!(compare(one, other), Match::SameFiles | Match::SameName)
}

/// The process on `machine` takes the seat `member` in the lineage `id`.
pub fn check_seat(scene: Scene, machine: MachineId, id: u64, member: MemberId) -> Checked {
    let (process, lineage) = (scene.process(machine), scene.history.lineage(id));
    let left = process.lineage.filter(|old| *old != id && !lineage.ancestors.contains(old));
    if let Some(old) = left.filter(|_| process.received > 0) {
        let text = format!("m{machine} leaves {old:016x} for {id:016x}");
        return Violation::new("no member gives up its data", text);
    }
    if process.is_earlier_release() || lineage.has_had_earlier_leader {
        return Ok(());
    }
    // An earlier release leaves no record against which the files could be checked.
    if lineage.has_led
        && !lineage.founders.contains(&process.run)
        && !lineage.earlier_members.contains(&process.id)
    {
        check_owner(scene, machine, lineage, &process.table)?;
    }
    if lineage.replaced.get(&machine).is_some_and(|&its| member > its) {
        let text = format!("m{machine} becomes {member} of {id:016x}");
        return Violation::new("a replaced machine gets no seat", text);
    }
    Ok(())
}

/// The process on `machine` puts `table` into effect.
pub fn check_table(scene: Scene, machine: MachineId, table: &Arc<MemberTable>) -> Checked {
    let (history, process) = (scene.history, scene.process(machine));
    let Some(lineage) = history.of(process).filter(|_| *table != process.table) else {
        return Ok(());
    };
    // A blank member may be on its way to another lineage, and is checked when it gets there.
    let has_left = process.replica.status().lineage.map(|(_, id)| id) != process.lineage;
    if has_left || process.is_earlier_release() || lineage.has_had_earlier_leader {
        return Ok(());
    }
    if history.is_known_to(process, table) {
        check_owner(scene, machine, lineage, table)?;
    } else if table.version.epoch == lineage.table().version.epoch {
        for changed in lineage.changed_by(table) {
            if let Some(other) = lineage.unfinished().find(|other| other.id != changed) {
                let text = format!(
                    "table {} changes {changed} before {} has joined",
                    table.version, other.name
                );
                return Violation::new("one voter moves or joins at a time", text);
            }
        }
    }
    Ok(())
}

fn check_owner(
    scene: Scene,
    machine: MachineId,
    lineage: &LineageHistory,
    table: &Arc<MemberTable>,
) -> Checked {
    let mut family = lineage.ancestors.iter().map(|&id| scene.history.lineage(id)).chain([lineage]);
    if table.is_seed() || family.any(|it| it.tables.contains(table)) {
        return Ok(());
    }
    let text = format!("m{machine} ({:?}) adopts table {}", lineage.origin, table.version);
    Violation::new("a member adopts no table of another lineage", text)
}

/// The host on `machine` receives `log`, after `position` others.
pub fn check_log(scene: Scene, machine: MachineId, position: usize, log: &[u8]) -> Checked {
    let lineage = scene.history.of(scene.process(machine)).expect("a member");
    if lineage.logs.get(position).is_some_and(|known| known != log) {
        let text = format!("m{machine} differs after {position} logs");
        return Violation::new("the members of a lineage receive the same logs", text);
    }
    Ok(())
}

/// The host on `machine` is told that it leads.
pub fn check_leader(scene: Scene, machine: MachineId) -> Checked {
    let leader = scene.process(machine);
    let lineage = scene.history.of(leader).expect("a member");
    let is_live = |voter: &MachineId| {
        let voter = scene.process(*voter);
        !voter.is_earlier_release()
            && are_acquainted(leader, voter)
            && scene.has_lasted(voter.serving_since, REACHABLE_MS)
    };
    let must_wait =
        lineage.origin == Origin::Restored && !lineage.has_led && !leader.is_earlier_release();
    if let Some(voter) = scene.reachable_voters(machine).find(is_live).filter(|_| must_wait) {
        let text = format!("m{machine} leads within reach of m{voter}");
        return Violation::new("a restored process waits beside a live shard", text);
    }
    let inherited = lineage.inherited_logs;
    if leader.received < inherited {
        let text = format!("m{machine} leads with {} of {inherited} logs", leader.received);
        return Violation::new("a restored or forced lineage keeps its data", text);
    }
    Ok(())
}

/// Accidental lineages are halted, and no others.
pub fn check_halts(scene: Scene) -> Checked {
    for (machine, process) in scene.processes() {
        let Some(lineage) = scene.history.of(process) else { continue };
        let is_accidental = lineage.origin == Origin::Automatic
            && scene.history.lineages().any(|it| it.has_led && it.created < lineage.created);
        if process.status.role == "halted" && !is_accidental {
            let text = format!("m{machine} ({:?}) is halted", lineage.origin);
            return Violation::new("only an accidental lineage is halted", text);
        }
        if let Some(leader) =
            older_leader(scene, machine).filter(|_| is_accidental && !lineage.was_resumed)
        {
            let text = format!("m{machine} still accepts logs within reach of m{leader}");
            return Violation::new("an accidental lineage is halted", text);
        }
    }
    Ok(())
}

/// If a founder leads on `machine`: a leader that has had the time to prove that its lineage is
/// older, by both the wall clocks and the monotonic clocks.
fn older_leader(scene: Scene, machine: MachineId) -> Option<MachineId> {
    let founder = scene.process(machine);
    let ours = scene.history.of(founder).filter(|it| it.founders.contains(&founder.run))?;
    if ours.has_had_earlier_leader || !scene.has_lasted(founder.leader_since, HALT_MS) {
        return None;
    }
    let is_older = |&(other, leader): &(MachineId, &Process)| {
        let Some(theirs) = scene.history.of(leader) else { return false };
        !theirs.has_had_earlier_leader
            && are_acquainted(founder, leader)
            && theirs.created_unix_ms + CREATION_MS < ours.created_unix_ms
            && leader.joined.max(theirs.aging_since) + CREATION_MS < founder.started
            && lists(&leader.table, machine)
            // A leader whose directory was moved does not dial its own former address.
            && leader.table.get(leader.id).is_none_or(|own| machine_at(&own.address) != machine)
            && scene.has_lasted(Some(leader.table_since), HALT_MS)
            && scene.has_lasted(leader.leader_since, HALT_MS)
            && scene.has_lasted(scene.reachable_since(machine, other), HALT_MS)
    };
    scene.processes().find(is_older).map(|(other, _)| other)
}
