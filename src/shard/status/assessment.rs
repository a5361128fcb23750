//! The leader's [`Assessment`] in the words of the status, its JSON and its metrics.

use serde_json::{json, Value};

use crate::config::Topology;
use crate::types::assessment::{Assessment, Shortfall, Voter};
use crate::types::snapshot::DatabaseState;

use super::metrics::{label, Metrics};

/// The word for a shortfall in the JSON and in metric labels. Programs read it.
pub fn word(shortfall: Shortfall) -> &'static str {
    match shortfall {
        Shortfall::NotConnected => "not_connected",
        Shortfall::ShuttingDown => "shutting_down",
        Shortfall::StuckCallbacks => "stuck_callbacks",
        Shortfall::NoProgress => "no_progress",
        Shortfall::NotVoting => "not_voting",
        Shortfall::Behind => "behind",
        Shortfall::Database(DatabaseState::Diverged) => "database_diverged",
        Shortfall::Database(DatabaseState::Loading) => "database_loading",
        Shortfall::Database(_) => "database_missing",
        Shortfall::Replaying => "replaying",
        Shortfall::NotRecoverable => "not_recoverable",
    }
}

fn remedy(shortfall: Shortfall) -> &'static str {
    match shortfall {
        Shortfall::NotConnected => "Start it, or check its machine and the network",
        Shortfall::ShuttingDown => "Start it again after it has stopped",
        Shortfall::StuckCallbacks => "Find out what blocks its host, or restart it",
        Shortfall::NoProgress => "Check its disk, and the network path to it, including the MTU",
        Shortfall::NotVoting => "Wait until it has caught up",
        Shortfall::Behind => "Wait; if this persists, check its disk and its network",
        Shortfall::Database(DatabaseState::Diverged) => "Restart it, unless it reloads by itself",
        Shortfall::Database(DatabaseState::Loading) | Shortfall::Replaying => {
            "Wait until it has finished"
        }
        Shortfall::Database(_) => "Wait until it has loaded a snapshot, if the host supports them",
        Shortfall::NotRecoverable => {
            "Wait until it has stored what it lacks, and keep the other data directories until then"
        }
    }
}

/// Two sentences: why the voter `name` does not count, and what to do.
pub fn explanation(name: &str, shortfall: Shortfall) -> String {
    format!("{name} {shortfall}. {}.", remedy(shortfall))
}

/// For example, "Failure tolerance: 1 replica."
pub fn tolerance_sentence(tolerance: usize) -> String {
    format!("Failure tolerance: {tolerance} replica{}.", if tolerance == 1 { "" } else { "s" })
}

pub(super) fn json(assessment: &Assessment, topology: &Topology) -> Value {
    let voter = |voter: &Voter| {
        let name = topology.name_of(voter.process);
        json!({
            "process": name,
            "configured": voter.is_configured,
            "counts": voter.shortfall.is_none(),
            "reason": voter.shortfall.map(word),
            "explanation": voter.shortfall.map(|shortfall| explanation(name, shortfall)),
        })
    };
    json!({
        "failure_tolerance": assessment.tolerance(),
        "quorum": assessment.quorum,
        "voters": assessment.voters.iter().map(voter).collect::<Value>(),
    })
}

pub(super) fn write_metrics(metrics: &mut Metrics, assessment: &Assessment, topology: &Topology) {
    metrics.one(
        "failure_tolerance",
        "Voters that may be lost while a quorum of voters that count remains; only the leader knows.",
        Some(assessment.tolerance()),
    );
    let voters = || assessment.voters.iter().filter(|voter| voter.is_configured);
    let process = |voter: &Voter| format!("process=\"{}\"", label(topology.name_of(voter.process)));
    metrics.labelled(
        "voter_counts",
        "1 if the voter counts towards the failure tolerance; only the leader knows.",
        voters().map(|voter| (process(voter), u8::from(voter.shortfall.is_none()))),
    );
    metrics.labelled(
        "voter_shortfall",
        "1 for each voter that does not count, with the reason; only the leader knows.",
        voters().filter_map(|voter| {
            Some((format!("{},reason=\"{}\"", process(voter), word(voter.shortfall?)), 1))
        }),
    );
}
