//! Judges the health of the shard as one replica sees it.

use crate::config::topology;
use crate::ids::ProcessId;
use crate::replica::output::{Role, Status, WaitsFor};
use crate::shard::report::Checks;
use crate::types::assessment::Shortfall;
use crate::types::cluster::ClusterState;
use crate::types::disk::DiskStatus;

use super::assessment::{disk_explanation, explanation, explanation_in, missing_link};
use super::sample::Sample;
use super::snapshot::{self, human_age, human_size};
use super::watermark::{self, cluster::other_awaited_shard};

/// A disk that is full sooner than this is a problem.
const DISK_SECONDS_MIN: u64 = 3_600;

/// Whether the process can continue by itself, or else why not.
pub(super) fn check_process<'a>(sample: &'a Sample<'_>) -> Result<&'a Status, String> {
    let status = sample.running()?;
    match status.waits_for {
        // A restart would not help a halted or restored process, and in memory would lose its data.
        WaitsFor::Restart if status.role_kind != Role::Superseded => Ok(status),
        _ if status.role_kind == Role::Replaced => Err(status.advice.clone().unwrap_or_default()),
        WaitsFor::Restart | WaitsFor::Shutdown => Err(waits(status)),
        _ => Ok(status),
    }
}

/// Whether the shard accepts logs, as far as this process knows, or else why not.
pub(super) fn check_shard(sample: &Sample<'_>) -> Result<(), String> {
    check_known_causes(sample)?;
    let Some(seconds) = stalled_seconds(sample) else { return Ok(()) };
    let stalls = sample.replica().into_iter().flat_map(|it| &it.stalls);
    let causes = stalls.map(|it| format!("; {} {}", sample.name(it.process), it.reason));
    Err(format!("the leader has applied no logs for {seconds} s{}", causes.collect::<String>()))
}

/// How long the leader's host has been paused, or logs have waited while it applied none, if that is
/// the only sign that it accepts no logs.
pub(super) fn stalled_seconds(sample: &Sample<'_>) -> Option<u64> {
    let ms = sample.replica().ok()?.standstill_ms?;
    check_known_causes(sample).is_ok().then_some(ms / 1_000)
}

fn check_known_causes(sample: &Sample<'_>) -> Result<(), String> {
    let status = check_process(sample)?;
    match status.waits_for {
        WaitsFor::Restart => Err(status.advice.clone().unwrap_or_default()),
        _ if status.leader.is_none() => Err(format!("no leader; {}", waits(status))),
        WaitsFor::Nothing => {
            let cluster = status.cluster.as_ref();
            // If this shard is the one that the cluster waits for, its own obstacle says more.
            let is_cause = cluster.is_none_or(|it| {
                other_awaited_shard(it).is_none() && it.state != ClusterState::Halted
            });
            match status.obstacle.filter(|_| is_cause) {
                Some(obstacle) => Err(obstacle.to_owned()),
                None => cluster.map_or(Ok(()), watermark::cluster::check),
            }?;
            check_leader(sample, status)
        }
        // Only the leader knows what holds its submitters up.
        _ if sample.is_leader() => Err(waits(status)),
        _ => check_leader(sample, status),
    }
}

/// A Raft leader is not enough: its host must have been told, and must not be held up.
fn check_leader(sample: &Sample<'_>, status: &Status) -> Result<(), String> {
    match status.leader {
        Some(_) if sample.is_leader() && !status.is_announced => {
            Err("the host of the leader has not been started yet".to_owned())
        }
        Some(leader) if !sample.is_leader() && !status.leader_accepts_logs => {
            Err(format!("the leader, {}, accepts no logs; see its status", sample.name(leader)))
        }
        _ => Ok(()),
    }
}

/// Whether this replica would count towards the failure tolerance, or else why not.
pub(super) fn check_ready(sample: &Sample<'_>) -> Result<(), String> {
    let status = check_process(sample)?;
    match (status.own_shortfall, &status.advice) {
        (None, _) => Ok(()),
        (Some(_), Some(advice)) => Err(advice.clone()),
        (Some(_), None) if status.leader.is_none() => Err(format!("no leader; {}", waits(status))),
        (Some(shortfall), None) => Err(format!("{} {shortfall}", sample.name(sample.topology.me))),
    }
}

/// Whether the host of this replica accepts logs, or else why not. A full queue only delays them.
pub(super) fn check_leads(sample: &Sample<'_>) -> Result<(), String> {
    let status = check_process(sample)?;
    match status.leader {
        Some(_) if sample.is_leader() && status.is_announced && !status.leaving => Ok(()),
        Some(leader) if !sample.is_leader() => Err(format!("{} leads", sample.name(leader))),
        _ => check_shard(sample).and(Err("it is shutting down".to_owned())),
    }
}

fn waits(status: &Status) -> String {
    format!("waits for {}", status.waits_for)
}

/// The conditions that need the operator's attention, as whole sentences.
pub(super) fn problems(sample: &Sample<'_>) -> Vec<String> {
    let mut problems = Vec::new();
    if let Ok(status) = sample.replica() {
        let name = sample.name(sample.topology.me);
        problems.extend(status.disk.and_then(|DiskStatus { report, .. }| {
            disk_explanation(name, report.state, report.sync_us.map(|us| us as f64 / 1e6))
        }));
        problems.extend(super::links::refusals(sample));
        let advice = status.advice.as_deref().map(|advice| advice.trim_end_matches('.'));
        problems.extend(advice.map(|advice| format!("{name}: {advice}.")));
        problems.extend(split(status));
        problems.extend(
            status
                .cluster
                .iter()
                .flat_map(|it| it.failing_calls.iter().chain(&it.problem).chain(&it.interruption))
                .map(|it| format!("{it}.")),
        );
        problems.extend(status.check.and_then(|it| Checks::of(it).problem()));
        let watermark = watermark::of(status).and_then(|it| it.problem.or(it.warning));
        problems.extend(watermark.map(|text| text + "."));
        let peers = sample.peers.iter().map(|peer| peer.process);
        let processes = std::iter::once(sample.topology.me).chain(peers);
        for problem in processes.filter_map(|it| process(sample, status, it)) {
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        let links = status.assessment.iter().flat_map(|it| &it.missing_links);
        problems.extend(links.map(|it| format!("{}.", missing_link(it, sample.topology))));
        problems.extend(snapshot::compose::problems(status, |process| sample.name(process)));
    }
    problems.extend(sample.mixed_durability().map(|it| it.explanation));
    problems.extend(disk(sample));
    problems.extend(certificates(sample));
    problems
}

fn split(status: &Status) -> Option<String> {
    if let Some(rival) = status.rival {
        return Some(format!(
            "This replica reaches another lineage, {rival:016x}, so the shard is split."
        ));
    }
    (status.foreign > 0).then(|| {
        "A connected process belongs to another lineage, so the shard may be split. \
         The log of this replica names the process."
            .to_owned()
    })
}

/// The problem of one process. The leader's assessment decides for the voters. Other replicas have
/// none, and report what they see themselves.
fn process(sample: &Sample<'_>, status: &Status, process: ProcessId) -> Option<String> {
    let name = sample.name(process);
    let mut voters = status.assessment.iter().flat_map(|assessment| &assessment.voters);
    if let Some(voter) = voters.find(|voter| voter.process == process && voter.is_configured) {
        return voter.shortfall.map(|shortfall| explanation_in(status, process, name, shortfall));
    }
    match sample.peers.iter().find(|peer| peer.process == process) {
        Some(peer) if !peer.is_connected => Some(format!("{name} is not connected.")),
        Some(peer) => member(sample, status, process, peer.has_complete_database),
        None => member(sample, status, process, sample.has_complete_database()).or_else(|| {
            let has_gap = status.is_recoverable == Some(false);
            has_gap.then(|| explanation(name, Shortfall::NotRecoverable))
        }),
    }
}

fn member(
    sample: &Sample<'_>,
    status: &Status,
    process: ProcessId,
    has_complete_database: Option<bool>,
) -> Option<String> {
    // A replica that has not been admitted does not know the members.
    status.lineage?;
    // A process that is being removed is not among the configured ones.
    let configured = sample.topology.processes.iter().find(|it| it.id == process);
    let should_vote = configured.is_some_and(|it| it.role == topology::Role::Voter);
    let problem = match (status.voters.contains(&process), status.learners.contains(&process)) {
        (false, false) => "is not a member",
        _ if has_complete_database == Some(false) => "has no complete database",
        (false, true) if should_vote => "is catching up and does not vote yet",
        _ => return None,
    };
    Some(format!("{} {problem}.", sample.name(process)))
}

fn disk(sample: &Sample<'_>) -> Option<String> {
    let disk = &sample.disk.as_ref()?.left;
    let time = human_age(disk.seconds.filter(|&seconds| seconds < DISK_SECONDS_MIN)?);
    Some(format!("The disk has {} left and will be full in {time}.", human_size(disk.bytes?)))
}

fn certificates(sample: &Sample<'_>) -> Vec<String> {
    let Some(status) = &sample.certificates else { return Vec::new() };
    let problems = status.reload_error.iter().chain(&status.warnings);
    problems.map(|problem| format!("TLS: {problem}.")).collect()
}
