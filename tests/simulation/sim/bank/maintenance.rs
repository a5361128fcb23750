//! The operator's changes of members and of software, which continue while faults strike.

use mako_raft::replica::output::Status;
use mako_raft::types::members::{MemberChange, MemberRequest, Verdict};
use mako_raft::types::snapshot::DatabaseState;

use super::cluster::{Cluster, Repair, LIVENESS_MS};
use super::context::Activity;
use super::coverage::Situation;
use super::operator::votes;
use super::process::Process;
use super::roster::{address, PROCESSES_MAX};
use crate::sim::invariants::checks::Checked;

/// The interval of [`step`].
pub const STEP_US: u64 = 50_000;

/// Starts a command, unless one is running.
pub fn begin_member_change(cluster: &mut Cluster) {
    let (table, random) = (cluster.cx.roster.table().clone(), &mut cluster.cx.random);
    let (voters, next) = (table.staying().filter(|it| it.is_voter()).count(), table.next_process);
    let member = &table.members[random.below(table.members.len())];
    let change = if random.chance(500) && (voters > 3 || !member.is_voter()) {
        MemberChange::Remove(member.name.clone())
    } else if next < PROCESSES_MAX && voters < 6 {
        let name = if random.chance(250) { format!("learner{next}") } else { format!("p{next}") };
        MemberChange::Add(name, address(next))
    } else {
        return;
    };
    if cluster.member_request.is_none() {
        cluster.cx.note(|| format!("the operator is {change}"));
        cluster.member_request = Some(MemberRequest { id: cluster.cx.random.next(), change });
    }
}

/// Repeats the command, starts and stops processes as the member table says, and replaces old hosts
/// that have stopped at a cut.
pub fn step(cluster: &mut Cluster) -> Checked {
    repeat_member_change(cluster);
    for id in 0..PROCESSES_MAX {
        let is_member = cluster.cx.roster.is_member(id);
        if is_member && !cluster.was_started(id) {
            cluster.start(id)?;
        } else if !is_member && cluster.cx.random.chance(200) {
            cluster.kill(id);
        } else if cluster.process(id).is_some_and(|it| it.applier.has_met_cut()) {
            upgrade(cluster, id);
        }
    }
    Ok(())
}

fn repeat_member_change(cluster: &mut Cluster) {
    let Some(request) = cluster.member_request.clone() else { return };
    let at = cluster.any();
    match cluster.ask(at, |replica| replica.change_members(request)) {
        None | Some(Verdict::Pending(_)) => {}
        Some(verdict) => {
            cluster.cx.story(at, || format!("answers the command: {verdict:?}"));
            cluster.cx.coverage.count_if(verdict == Verdict::Done, Situation::MemberChange);
            cluster.member_request = None;
        }
    }
}

/// Restarts the process with the current software, if the shard can do without it.
pub fn upgrade(cluster: &mut Cluster, id: u16) {
    if tolerates_crash(cluster, id) {
        cluster.cx.roster.upgrade(id);
        cluster.cx.coverage.count(Situation::Upgrade);
        crash(cluster, id);
    }
}

pub fn crash(cluster: &mut Cluster, id: u16) {
    let ms = cluster.cx.random.scale(10, 2_000);
    cluster.kill(id);
    cluster.repair_after(ms, Repair::Start(id));
}

/// A process without a disk loses everything. A majority of the voters must remain, and a clean
/// database, because no protocol could recover otherwise.
pub fn tolerates_crash(cluster: &Cluster, id: u16) -> bool {
    let roster = &cluster.cx.roster;
    if cluster.cx.plan.durable || !roster.is_voter(id) && roster.voters().len() > 1 {
        return true;
    }
    // An old host stops at the next cut, so the operator replaces those first.
    let is_old = |it: &Process| !it.software.has_watermark && cluster.cx.has_timestamps;
    let is_lasting = |it: &Process| !is_old(it) || cluster.process(id).is_some_and(is_old);
    let is_staying = |it: &Process| roster.table().staying().any(|member| member.id.0 == it.id);
    let others = cluster
        .running()
        .filter(|it| it.id != id && !it.executor.is_retiring() && is_lasting(it) && is_staying(it));
    let others: Vec<Status> = others.map(|it| it.replica.status()).filter(votes).collect();
    // The command may add a voter, or take one of the others away.
    let needed = roster.voters().len() + 2 * usize::from(cluster.member_request.is_some());
    let keeps_majority = |view: Status| {
        let counts = |it: &&Status| it.member.is_some_and(|it| view.voter_members.contains(&it));
        let remaining = others.iter().filter(counts).count();
        !view.changing_members && 2 * remaining > needed.max(view.voter_members.len())
    };
    let members = cluster.running().filter(|it| roster.is_member(it.id));
    let log_start = cluster.running().filter_map(|it| it.replica.holdings());
    let log_start = log_start.map(|it| it.entries_after).max().unwrap_or_default();
    members.map(|it| it.replica.status()).filter(|it| it.member.is_some()).all(keeps_majority)
        && others
            .iter()
            .any(|it| it.snapshot.database == DatabaseState::Clean && it.last >= log_start)
}

/// After the faults: completes the command, and upgrades what keeps the bank from serving.
pub fn finish(cluster: &mut Cluster) -> Checked {
    let upgrade_all = |cluster: &mut Cluster| {
        let needs_upgrade = |&id: &u16| cluster.cx.roster.software(id).needs_upgrade();
        let old: Vec<u16> = cluster.ids().into_iter().filter(needs_upgrade).collect();
        old.iter().for_each(|&id| upgrade(cluster, id));
        old.is_empty()
    };
    // With spilling off, a rebuild may need more entries than the log holds, and the replicas say so.
    if cluster.cx.plan.spill_bytes == 0 && !cluster.poll(LIVENESS_MS, upgrade_all)? {
        cluster.cx.activities.fill(Activity::Idle);
        cluster.poll(LIVENESS_MS, upgrade_all)?;
        cluster.cx.activities.fill(Activity::Busy);
    }
    cluster.expect("every process can be upgraded", upgrade_all)?;
    cluster.repair_all()
}

/// The command has ended, and exactly the members are running.
pub fn is_settled(cluster: &Cluster) -> bool {
    cluster.member_request.is_none()
        && cluster.cx.roster.table().members.iter().all(|member| !member.is_leaving)
        && cluster.running().map(|it| it.id).eq(cluster.ids())
}
