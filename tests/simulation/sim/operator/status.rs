//! What `mako-raft status` and its guard answer, by the library's own rules.

use mako_raft::shard::report::Report;
use mako_raft::shard::status::report_of;
use mako_raft::shard::verdict;

use crate::sim::world::{MachineId, World};

/// The command reaches every member that is running, whatever the links between them do.
fn ask(world: &World, shard: usize) -> Vec<(&str, Result<Box<Report>, String>)> {
    let answer = |&id: &MachineId| {
        let report = world.awake(id).map(|it| Box::new(report_of(&it.replica, &it.table, it.me)));
        (world.machines[id].name.as_str(), report.ok_or_else(|| "it does not answer".to_owned()))
    };
    world.cx.shards[shard].members.iter().map(answer).collect()
}

pub fn is_zero(world: &World, shard: usize) -> bool {
    verdict::health(&ask(world, shard)).is_ok()
}

/// The reason for another exit status.
pub fn problem(world: &World, shard: usize) -> String {
    format!("{:?}", verdict::health(&ask(world, shard)))
}

/// Why the shard accepts no logs, in the words of each replica that says so.
pub fn reasons(world: &World, shard: usize) -> Vec<String> {
    ask(world, shard).into_iter().filter_map(|(_, report)| report.ok()?.reason).collect()
}

/// The replicas that the status tells the operator to back up, because their histories differ.
pub fn to_back_up(world: &World, shard: usize) -> Vec<MachineId> {
    let fork = verdict::Fork::find(&ask(world, shard));
    let is_named = |&id: &MachineId| {
        fork.iter().flat_map(verdict::Fork::replicas).any(|it| it == world.machines[id].name)
    };
    world.members(shard).into_iter().filter(is_named).collect()
}

/// `mako-raft status --can-stop`.
pub fn allows_stop(world: &World, id: MachineId) -> bool {
    let machine = &world.machines[id];
    verdict::check_stop(&ask(world, machine.shard), std::slice::from_ref(&machine.name)).is_ok()
}

/// Why the guard does not allow that.
pub fn refusal_to_stop(world: &World, id: MachineId) -> String {
    let machine = &world.machines[id];
    format!(
        "{:?}",
        verdict::check_stop(&ask(world, machine.shard), std::slice::from_ref(&machine.name))
    )
}

/// The guard allows it, or the status is 0 and reports a tolerance.
pub fn allows_loss(world: &World, id: MachineId) -> bool {
    let answers = ask(world, world.machines[id].shard);
    verdict::health(&answers).is_ok()
        && verdict::voters(&answers).is_some_and(|it| it.tolerance() > 0)
        || allows_stop(world, id)
}
