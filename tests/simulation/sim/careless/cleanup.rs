//! The end of a run: the operator keeps one lineage, which must then become a complete shard.

use std::sync::Arc;

use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::MemberTable;

use super::fleet::Fleet;
use super::invariants::HALT_MS;
use super::machine::{lists, machine_at, MachineId};
use super::process::Process;
use crate::sim::invariants::checks::{Checked, Violation};

const STEP_MS: u64 = 200;
const TIMEOUT_MS: u64 = 30_000;
/// A leader that has lost its quorum has noticed within this time.
const STABLE_MS: u64 = 2_000;

pub fn run(fleet: &mut Fleet) -> Checked {
    fleet.note(|| "the faults end".to_owned());
    for machine in 0..fleet.machines.len() {
        fleet.end_twin(machine);
        fleet.set_zone(machine, 0);
        fleet.set_frozen(machine, false);
        fleet.machines[machine].has_earlier_release = false;
    }
    fleet.run_ms(STABLE_MS)?;
    if fleet.scene().processes().filter(|(_, it)| it.accepts_logs()).count() > 1 {
        fleet.run_ms(HALT_MS)?;
    }
    resume_halted_lineage(fleet)?;
    let table = keep_one_lineage(fleet)?;
    fleet.note(|| "the operator starts the missing members".to_owned());
    for machine in table.members.iter().map(|it| machine_at(&it.address)) {
        if fleet.machines[machine].process.is_none() {
            fleet.wipe(machine);
            fleet.machines[machine].file = Some(table.clone());
            fleet.start(machine)?;
        }
    }
    await_complete_shard(fleet)
}

/// The operator may decide to keep a halted lineage instead of the older one.
fn resume_halted_lineage(fleet: &mut Fleet) -> Checked {
    let halted = fleet.scene().processes().find(|(_, it)| it.status.role == "halted");
    let halted = halted.map(|(machine, it)| (machine, it.lineage));
    let Some((kept, lineage)) = halted.filter(|_| fleet.random.chance(500)) else { return Ok(()) };
    for machine in 0..fleet.machines.len() {
        if fleet.machines[machine].awake().is_some_and(|it| it.lineage != lineage) {
            fleet.stop(machine);
        }
    }
    fleet.run_ms(HALT_MS)?;
    if !fleet.lift_halt(kept) {
        return Violation::new("a halt can be lifted", format!("m{kept} refuses"));
    }
    fleet.run_ms(STABLE_MS)
}

/// Stops all processes but one leader and its followers, and returns their table. If no voter is
/// left, it stops all, and returns the original table.
fn keep_one_lineage(fleet: &mut Fleet) -> Result<Arc<MemberTable>, Violation> {
    let mut last_stop = fleet.now();
    while fleet.now() < last_stop + TIMEOUT_MS {
        let scene = fleet.scene();
        let is_candidate = |&(machine, it): &(MachineId, &Process)| {
            it.voter_since.is_some()
                && it.table.staying().any(|it| machine_at(&it.address) == machine)
        };
        let candidates = scene.processes().filter(is_candidate);
        let rank = |it: &Process| (it.accepts_logs(), it.status.term, it.status.last);
        let Some((kept, best)) = candidates.max_by_key(|(_, it)| rank(it)) else {
            (0..fleet.machines.len()).for_each(|machine| fleet.stop(machine));
            return Ok(fleet.history.tables()[0].clone());
        };
        let belongs = |machine: MachineId, it: &Process| {
            let is_linked = machine == kept || it.status.connected.contains(&best.id);
            let is_excluded = matches!(it.status.role, "superseded" | "halted" | "replaced");
            !is_excluded && it.lineage == best.lineage && lists(&best.table, machine) && is_linked
        };
        let others = scene.processes().filter(|(machine, it)| !belongs(*machine, it));
        let others: Vec<MachineId> = others.map(|(machine, _)| machine).collect();
        let since = best.leader_since.filter(|_| others.is_empty());
        if since.is_some_and(|since| fleet.now() >= since.max(last_stop) + STABLE_MS) {
            return Ok(best.table.clone());
        }
        for machine in others {
            fleet.stop(machine);
            last_stop = fleet.now();
        }
        for machine in 0..fleet.machines.len() {
            if fleet.force_new_cluster(machine)? {
                break;
            }
        }
        fleet.run_ms(STEP_MS)?;
    }
    let text = "no leader was elected, and no new cluster could be forced".to_owned();
    Err(Violation { check: "the remaining lineage gets a leader", text })
}

fn await_complete_shard(fleet: &mut Fleet) -> Checked {
    let kept =
        fleet.scene().processes().find_map(|(_, it)| it.lineage.filter(|_| it.accepts_logs()));
    let logs = kept.map_or(0, |id| fleet.history.lineage(id).logs.len());
    let mut missing = String::new();
    for _ in 0..TIMEOUT_MS / STEP_MS {
        if kept.is_none() && fleet.settings.bootstrap == BootstrapMode::Manual {
            fleet.initialize(0);
        }
        fleet.run_ms(STEP_MS)?;
        let leads = |it: &Process| it.accepts_logs() && (kept.is_none() || it.lineage == kept);
        let Some((_, leader)) = fleet.scene().processes().find(|(_, it)| leads(it)) else {
            missing = "a leader".to_owned();
            continue;
        };
        // With an earlier release on either side, an admitted process may keep its own table.
        let is_mixed = fleet.history.of(leader).is_some_and(|it| !it.earlier_members.is_empty());
        let late = leader.table.members.iter().find(|member| {
            !fleet.machines[machine_at(&member.address)].awake().is_some_and(|it| {
                it.lineage == leader.lineage
                    && (is_mixed || it.table == leader.table)
                    && it.received > logs
                    && it.voter_since.is_some() == member.is_voter()
                    && !member.is_leaving
            })
        });
        let Some(late) = late else { return Ok(()) };
        missing = format!("{} on {}", late.name, late.address.host);
    }
    Violation::new("all members join and logs commit", format!("the shard waits for {missing}"))
}
