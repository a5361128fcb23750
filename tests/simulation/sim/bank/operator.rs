//! The operator's procedures, and the checks at the end of a run.

use mako_raft::replica::output::{Role, Status};
use mako_raft::types::digest::{CheckProgress, CheckVerdict, Comparison};
use mako_raft::types::snapshot::DatabaseState;

use super::audit::DATABASES_ARE_EQUAL;
use super::backup::Backup;
use super::cluster::Cluster;
use super::context::Activity;
use super::coverage::Situation;
use super::process::Process;
use super::{floor, formats, maintenance};
use crate::sim::invariants::checks::{Checked, Violation};

/// The operator adopts a database only after the shard has been down for this long.
const ADOPT_AFTER_MS: u64 = 20_000;

pub fn votes(status: &Status) -> bool {
    status.member.is_some_and(|id| status.voter_members.contains(&id)) && !status.changing_members
}

pub fn bootstrap(cluster: &mut Cluster) -> Checked {
    cluster.ids().into_iter().try_for_each(|id| cluster.start(id))?;
    if cluster.cx.plan.software.iter().any(|it| it.needs_upgrade()) {
        let leads = |it: &Process| it.replica.role() == Role::Leader;
        return cluster.expect("a new shard elects a leader", |it| it.running().any(leads));
    }
    cluster.expect("a new shard serves", |it| it.executing().is_some())
}

/// Starts the empty processes one at a time, so that they cannot bootstrap a shard of their own.
fn admit_others(cluster: &mut Cluster) -> Checked {
    cluster.cx.last_takeover = None;
    for id in cluster.ids() {
        cluster.start(id)?;
        cluster.expect("a new lineage admits the empty processes", |cluster| {
            cluster.running().all(|it| {
                let status = it.replica.status();
                votes(&status) || !cluster.cx.roster.is_voter(it.id) && status.member.is_some()
            })
        })?;
    }
    Ok(())
}

/// All others become unreachable. They are wiped if `survivor` agrees to continue alone.
pub fn force_new_cluster(cluster: &mut Cluster, survivor: u16) -> Checked {
    // The profile `careless` covers new lineages of a shard that has a member table.
    if cluster.cx.plan.changes_members || cluster.cx.roster.software(survivor).needs_upgrade() {
        return Ok(());
    }
    cluster.repair_all()?;
    let others = cluster.ids().into_iter().filter(|&id| id != survivor);
    for id in others.clone() {
        cluster.freeze(id, 4_000);
    }
    cluster.disconnect(survivor);
    let is_forced = |it: &mut Cluster| it.ask(survivor, |it| it.restore_alone()) == Some(Ok(()));
    if !cluster.poll(3_500, is_forced)? {
        return cluster.repair_all();
    }
    cluster.with(survivor, |process, cx| {
        cx.audit.rewind(cx.audit.settled().through(process.applied_index()));
        cx.coverage.count(Situation::ForcedCluster);
        process.forget_reads();
    });
    for id in others {
        cluster.wipe(id);
        cluster.cx.roster.upgrade(id);
    }
    cluster.repair_all()?;
    admit_others(cluster)
}

pub fn restore(cluster: &mut Cluster, backup: &Backup, first: u16) -> Checked {
    if cluster.cx.plan.changes_members || !cluster.cx.roster.is_voter(first) {
        return Ok(());
    }
    cluster.repair_all()?;
    for id in cluster.ids() {
        cluster.wipe(id);
        cluster.cx.roster.upgrade(id);
    }
    let disk = backup.restore(first, &mut cluster.cx);
    let disk = disk.or_else(|why| Violation::new("a backup can be restored", why))?;
    cluster.disks[usize::from(first)] = Some(disk);
    cluster.start(first)?;
    cluster.expect("a restored replica serves", |it| it.executing().is_some())?;
    admit_others(cluster)
}

/// `mako-raft check` on the process `id`. Returns `None` if it fails or takes longer than `ms`.
pub fn check(cluster: &mut Cluster, id: u16, ms: u64) -> Result<Option<Comparison>, Violation> {
    let (request, mut result) = (cluster.cx.random.next(), None);
    cluster.poll(ms, |cluster| {
        let progress = cluster.ask(id, |replica| replica.check(request));
        cluster.cx.minor(id, || format!("answers the check: {progress:?}"));
        if let Some(CheckProgress::Done(comparison)) = &progress {
            result = Some(comparison.clone());
        }
        !matches!(progress, Some(CheckProgress::Pending(_)))
    })?;
    Ok(result)
}

/// The same for hosts without a bug, which must never differ. Returns whether all were compared.
pub fn check_agrees(cluster: &mut Cluster, id: u16, ms: u64) -> Result<bool, Violation> {
    let Some(comparison) = check(cluster, id, ms)? else { return Ok(false) };
    if comparison.verdict() == CheckVerdict::Different {
        return Violation::new(DATABASES_ARE_EQUAL, format!("{comparison:?}"));
    }
    let is_equal = comparison.verdict() == CheckVerdict::Equal;
    cluster.cx.coverage.count_if(is_equal, Situation::EqualCheck);
    Ok(is_equal)
}

/// One host executes, and all others follow it with a clean database.
pub fn is_healthy(cluster: &Cluster) -> bool {
    let Some(leader) = cluster.executing() else { return false };
    maintenance::is_settled(cluster)
        && cluster.running().all(|it| {
            let state = (it.replica.role(), it.replica.database_state());
            match it.id == leader {
                true => state == (Role::Leader, DatabaseState::Speculative),
                false if !cluster.cx.roster.is_voter(it.id) => {
                    state == (Role::Learner, DatabaseState::Clean)
                }
                false => state == (Role::Follower, DatabaseState::Clean),
            }
        })
}

/// No replica has a transaction above its replay floor.
pub fn have_floors_caught_up(cluster: &Cluster) -> bool {
    let above = |floor| cluster.cx.audit.kept_between(floor, u64::MAX).next();
    cluster.running().all(|it| above(it.applier.floor.published()).is_none())
}

/// Whether `mako-raft status` would exit with 0. It judges only by what the replicas report.
pub fn status_is_zero(cluster: &Cluster) -> bool {
    let statuses: Vec<Status> =
        cluster.running().filter(|it| !it.is_frozen).map(|it| it.replica.status()).collect();
    let checks = || statuses.iter().filter_map(|it| it.check);
    let resolved = checks().map(|it| it.resolved).max();
    let leader = statuses.iter().filter(|it| it.role_kind == Role::Leader).max_by_key(|it| it.term);
    let is_well = |it: &Status| {
        matches!(it.snapshot.database, DatabaseState::Clean | DatabaseState::Speculative)
            && it.is_recoverable != Some(false)
            && leader.is_some_and(|leader| (it.term, it.leader) == (leader.term, leader.leader))
    };
    statuses.len() == cluster.ids().len()
        && cluster.executing().is_some()
        && statuses.iter().all(is_well)
        && checks().all(|it| it.difference <= resolved && !it.is_in_doubt)
        && leader.and_then(|it| it.assessment.as_ref()).is_some_and(|it| it.is_healthy())
}

/// In memory, the last clean database can diverge before the others are rebuilt. The library refuses
/// the command if any snapshot source remains. A shard on disk must recover by itself.
pub fn adopt_last_database(cluster: &mut Cluster) {
    let diverged =
        cluster.running().filter(|it| it.replica.database_state() == DatabaseState::Diverged);
    let last = diverged.max_by_key(|it| it.host.last_term()).map(|it| it.id);
    if let Some(id) = last.filter(|_| !cluster.cx.plan.durable) {
        let is_accepted = cluster.with(id, Process::adopt) == Some(true);
        cluster.cx.coverage.count_if(is_accepted, Situation::LastSourceLost);
    }
}

/// Ends the faults, and checks that the shard recovers with equal, correct databases.
pub fn finish(cluster: &mut Cluster) -> Checked {
    cluster.cx.note(|| "the faults end".into());
    cluster.cx.has_faulty_hosts = false;
    cluster.repair_all()?;
    maintenance::finish(cluster)?;
    let executed = cluster.cx.audit.executed();
    let serves = |it: &mut Cluster| it.cx.audit.settled().newest() >= Some(executed);
    if !cluster.poll(ADOPT_AFTER_MS, serves)? {
        adopt_last_database(cluster);
    }
    cluster.expect("the shard serves again", serves)?;
    cluster.cx.activities.fill(Activity::Idle);
    cluster.expect("every replica recovers", |it| is_healthy(it))?;
    cluster.expect("promises release every transaction", |cluster| {
        let leader = cluster.executing().and_then(|id| cluster.process(id));
        leader.is_some_and(|it| !it.host.has_waiting_clients())
    })?;
    cluster.expect(DATABASES_ARE_EQUAL, |cluster| {
        let mut pairs = cluster.running().zip(cluster.running().skip(1));
        is_healthy(cluster) && pairs.all(|(a, b)| a.host.database() == b.host.database())
    })?;
    cluster.running().try_for_each(|it| cluster.cx.audit.check_end(it.id, it.host.database()))?;
    // A callback that a fault has delayed may still make the first check incomplete.
    for _ in 0..2 {
        if check_agrees(cluster, cluster.ids()[0], 30_000)? {
            cluster.expect(formats::ARE_AGREED, |it| formats::are_agreed(it))?;
            return cluster.expect(floor::CATCHES_UP, |it| have_floors_caught_up(it));
        }
        cluster.run_us(2_000_000)?;
    }
    Violation::new("a check of a healthy shard completes", "two attempts have failed".into())
}
