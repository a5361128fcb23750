//! Judges the health of the shard as one replica sees it, for the status page and the JSON.

use crate::config::topology::Role;
use crate::ids::ProcessId;
use crate::replica::output::Status;
use crate::types::assessment::Shortfall;

use super::assessment::explanation;
use super::moment::Moment;
use super::snapshot::{human_age, human_size};

/// A disk that is full sooner than this is a problem.
const DISK_SECONDS_MIN: u64 = 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Healthy,
    /// The shard accepts logs, but there are problems.
    Degraded,
    /// The shard accepts no logs, or this replica cannot tell.
    Unavailable,
}

impl Level {
    pub fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

pub(super) struct Health {
    pub level: Level,
    /// Whole sentences.
    pub problems: Vec<String>,
}

impl Health {
    pub fn of(moment: &Moment<'_>) -> Self {
        let mut problems = Vec::new();
        if let Ok(status) = &moment.replica {
            let name = moment.name(moment.topology.me);
            let advice = status.advice.as_deref().map(|advice| advice.trim_end_matches('.'));
            problems.extend(advice.map(|advice| format!("{name}: {advice}.")));
            problems.extend(split(status));
            let peers = moment.peers.iter().map(|peer| peer.process);
            let processes = std::iter::once(moment.topology.me).chain(peers);
            problems.extend(processes.filter_map(|it| process(moment, status, it)));
        }
        problems.extend(moment.snapshot_report().iter().flat_map(|report| report.problems()));
        problems.extend(disk(moment));
        problems.extend(certificates(moment));
        let level = match moment.shard_accepts() {
            Err(_) => Level::Unavailable,
            Ok(()) if problems.is_empty() => Level::Healthy,
            Ok(()) => Level::Degraded,
        };
        Self { level, problems }
    }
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
fn process(moment: &Moment<'_>, status: &Status, process: ProcessId) -> Option<String> {
    let name = moment.name(process);
    let mut voters = status.assessment.iter().flat_map(|assessment| &assessment.voters);
    if let Some(voter) = voters.find(|voter| voter.process == process && voter.is_configured) {
        return voter.shortfall.map(|shortfall| explanation(name, shortfall));
    }
    match moment.peers.iter().find(|peer| peer.process == process) {
        Some(peer) if !peer.is_connected => Some(format!("{name} is not connected.")),
        Some(peer) => member(moment, status, process, peer.has_complete_database),
        None => member(moment, status, process, moment.has_complete_database()).or_else(|| {
            let has_gap = status.is_recoverable == Some(false);
            has_gap.then(|| explanation(name, Shortfall::NotRecoverable))
        }),
    }
}

fn member(
    moment: &Moment<'_>,
    status: &Status,
    process: ProcessId,
    has_complete_database: Option<bool>,
) -> Option<String> {
    // A replica that has not been admitted does not know the members.
    status.lineage?;
    // A process that is being removed is not among the configured ones.
    let configured = moment.topology.processes.iter().find(|it| it.id == process);
    let should_vote = configured.is_some_and(|it| it.role == Role::Voter);
    let problem = match (status.voters.contains(&process), status.learners.contains(&process)) {
        (false, false) => "is not a member",
        _ if has_complete_database == Some(false) => "has no complete database",
        (false, true) if should_vote => "is catching up and does not vote yet",
        _ => return None,
    };
    Some(format!("{} {problem}.", moment.name(process)))
}

fn disk(moment: &Moment<'_>) -> Option<String> {
    let disk = moment.runtime.room_left()?;
    let time = human_age(disk.seconds().filter(|&seconds| seconds < DISK_SECONDS_MIN)?);
    Some(format!("The disk has {} left and will be full in {time}.", human_size(disk.bytes()?)))
}

fn certificates(moment: &Moment<'_>) -> Vec<String> {
    let Some(certificates) = &moment.runtime.certificates else { return Vec::new() };
    let status = certificates.status();
    let problems = status.reload_error.into_iter().chain(status.warnings);
    problems.map(|problem| format!("TLS: {problem}.")).collect()
}
