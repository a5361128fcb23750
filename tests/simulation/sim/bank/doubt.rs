//! The profile `doubt`: one replica replays wrongly, while others crash, restart and load each
//! other's snapshots. The simulator knows which databases are wrong, and the replicas do not.

use mako_raft::types::digest::CheckVerdict;
use mako_raft::types::snapshot::DatabaseState;

use super::cluster::Cluster;
use super::coverage::Situation;
use super::faults::{Fault, Injector};
use super::operator;
use super::plan::Plan;
use super::process::Process;
use crate::sim::invariants::checks::{Checked, Violation};

pub const RIGHT_IS_NOT_OUTVOTED: &str = "a right database is never outvoted";
pub const WRONG_IS_REPORTED: &str = "a wrong database that a check has seen is reported";

const FAULTS: [Fault; 9] = [
    Fault::StrikeAny,
    Fault::StrikeAny,
    Fault::StrikeLeader,
    Fault::StrikeLeader,
    Fault::DuringSave,
    Fault::DuringLoad,
    Fault::Transfer,
    Fault::Refusal,
    Fault::RestartShard,
];

pub fn plan(seed: u64) -> Plan {
    // A stalled shard would rarely get as far as a check.
    let plan = Plan { spill_bytes: 1 << 30, without_spill: None, ..Plan::plain(seed) };
    Plan { has_learner: seed.is_multiple_of(5), ..plan }
}

pub fn play(cluster: &mut Cluster) -> Checked {
    operator::bootstrap(cluster)?;
    watch(cluster, 2_000)?;
    cluster.cx.has_planted_bug = true;
    let victim = cluster.any();
    cluster.cx.story(victim, || "writes a wrong row".into());
    cluster.with(victim, |process, _| process.host.corrupt());
    for _ in 0..cluster.cx.random.within(3, 10) {
        let ms = cluster.cx.random.scale(100, 6_000);
        watch(cluster, ms)?;
        if cluster.cx.random.chance(400) {
            if check(cluster)? == Some(CheckVerdict::Equal) && has_wrong_database(cluster) {
                // The wrong row had spread everywhere before any check, so nobody can know.
                return Ok(());
            }
        } else {
            let fault = cluster.cx.random.pick(&FAULTS);
            Injector::new(cluster).inject(fault)?;
        }
    }
    repair(cluster)
}

fn is_wrong(process: &Process) -> bool {
    process.host.database().is_wrong()
}

fn has_wrong_database(cluster: &Cluster) -> bool {
    cluster.running().any(is_wrong)
}

/// Lets time pass, and checks that the status hides no wrong database.
pub fn watch(cluster: &mut Cluster, ms: u64) -> Checked {
    let is_hidden = |it: &mut Cluster| {
        it.cx.has_seen_difference && has_wrong_database(it) && operator::status_is_zero(it)
    };
    if cluster.poll(ms, is_hidden)? {
        return Violation::new(WRONG_IS_REPORTED, "the status is 0".into());
    }
    Ok(())
}

/// `mako-raft check`. Returns `None` if it does not complete.
pub fn check(cluster: &mut Cluster) -> Result<Option<CheckVerdict>, Violation> {
    let at = cluster.any();
    let Some(comparison) = operator::check(cluster, at, 15_000)? else { return Ok(None) };
    cluster.cx.note(|| format!("{comparison:?}"));
    let (verdict, outvoted) = (comparison.verdict(), comparison.outvoted());
    let is_leader_wrong = cluster.process(comparison.leader.0).is_some_and(is_wrong);
    if is_leader_wrong && !outvoted.is_empty() {
        return Violation::new(RIGHT_IS_NOT_OUTVOTED, format!("{outvoted:?}")).map(|()| None);
    }
    if is_leader_wrong && verdict == CheckVerdict::Equal && cluster.cx.has_seen_difference {
        return Violation::new(WRONG_IS_REPORTED, "the check passes".into()).map(|()| None);
    }
    let all_are_wrong = cluster.running().all(is_wrong);
    let is_undecided = verdict == CheckVerdict::Different && outvoted.is_empty();
    let coverage = &mut cluster.cx.coverage;
    coverage.count_if(!outvoted.is_empty(), Situation::Outvoting);
    coverage.count_if(is_undecided && !all_are_wrong, Situation::UndecidedCheck);
    coverage.count_if(is_undecided && all_are_wrong, Situation::UnprovenAgreement);
    Ok(Some(verdict))
}

/// Follows the manual: checks, and adopts a database if further checks do not pass. The operator
/// chooses a right one if there is any.
pub fn repair(cluster: &mut Cluster) -> Checked {
    cluster.repair_all()?;
    for _ in 0..3 {
        watch(cluster, 5_000)?;
        if check(cluster)? == Some(CheckVerdict::Equal) {
            if has_wrong_database(cluster) && !cluster.cx.has_seen_difference {
                return Ok(());
            }
            return finish(cluster);
        }
    }
    if cluster.cx.has_seen_difference {
        cluster.cx.has_seen_difference = false;
        cluster.expect("a database can be adopted", |cluster| {
            let is_complete = |it: &&Process| {
                let state = it.replica.database_state();
                !matches!(state, DatabaseState::Missing | DatabaseState::Loading)
            };
            let best = cluster.running().filter(is_complete).min_by_key(|it| {
                (it.replica.database_state() == DatabaseState::Diverged, is_wrong(it))
            });
            if let Some(id) = best.map(|it| it.id) {
                cluster.with(id, Process::adopt);
            }
            cluster.cx.coverage.of(Situation::Adoption) > 0
        })?;
    }
    finish(cluster)
}

fn finish(cluster: &mut Cluster) -> Checked {
    operator::finish(cluster)?;
    cluster.expect("the status returns to 0", |it| operator::status_is_zero(it))
}
