//! The leader's [`Assessment`] in the words of the status, its JSON and its metrics.

use crate::config::Topology;
use crate::ids::ProcessId;
use crate::replica::output::Status;
use crate::shard::report::{self, VoterProblem};
use crate::types::assessment::{Assessment, LinkEnd, MissingLink, Shortfall, Voter};
use crate::types::cluster::{ClusterState, ClusterStatus};
use crate::types::disk::DiskState;
use crate::types::snapshot::DatabaseState;

use super::metrics::{label, Metrics};
use super::watermark::cluster::other_awaited_shard;

/// The word for a shortfall in the JSON and in metric labels. Programs read it.
pub fn word(shortfall: Shortfall) -> &'static str {
    problem(shortfall).as_str()
}

fn problem(shortfall: Shortfall) -> VoterProblem {
    match shortfall {
        Shortfall::NotConnected => VoterProblem::NotConnected,
        Shortfall::ShuttingDown => VoterProblem::ShuttingDown,
        Shortfall::StuckCallbacks => VoterProblem::StuckCallbacks,
        Shortfall::NoProgress => VoterProblem::NoProgress,
        Shortfall::NotVoting => VoterProblem::NotVoting,
        Shortfall::Behind => VoterProblem::Behind,
        Shortfall::Database(DatabaseState::Diverged) => VoterProblem::DatabaseDiverged,
        Shortfall::Database(DatabaseState::Loading) | Shortfall::AwaitsReload => {
            VoterProblem::DatabaseLoading
        }
        Shortfall::Database(_) => VoterProblem::DatabaseMissing,
        Shortfall::Replaying => VoterProblem::Replaying,
        Shortfall::NotRecoverable => VoterProblem::NotRecoverable,
        Shortfall::NoWatermark => VoterProblem::NoWatermark,
        Shortfall::CannotSave => VoterProblem::CannotSave,
        Shortfall::Contradicted => VoterProblem::Contradicted,
        Shortfall::FaultyLink => VoterProblem::FaultyLink,
        Shortfall::Undoing => VoterProblem::Undoing,
        Shortfall::WrongCluster => VoterProblem::WrongCluster,
        Shortfall::AwaitsLevel => VoterProblem::AwaitsLevel,
        Shortfall::HungDisk => VoterProblem::HungDisk,
        Shortfall::ShortOfSpace => VoterProblem::ShortOfSpace,
    }
}

fn remedy(shortfall: Shortfall) -> &'static str {
    match shortfall {
        Shortfall::NotConnected => "Start it, or check its machine and the network",
        Shortfall::ShuttingDown => "Start it again after it has stopped",
        Shortfall::StuckCallbacks => "Find out what blocks its host, or restart it",
        Shortfall::NoProgress => "Check its disk, and the network path to it, including the MTU",
        Shortfall::NoWatermark => "Restart it with the same host as the leader",
        Shortfall::CannotSave => "Fix the error or the lack of space that its log names",
        Shortfall::Contradicted => "Back it up, keep its data, and see docs/recovery.md",
        Shortfall::FaultyLink => "Check the MTU of the paths from its machine, and its firewall",
        Shortfall::Undoing => "Wait until it has finished; if it does not, restart it",
        Shortfall::WrongCluster => "Restart it with the right raft.cluster",
        Shortfall::AwaitsLevel => "Start all replicas, or upgrade the leader",
        Shortfall::HungDisk => "Find out what blocks the disk of its raft.data_dir",
        Shortfall::ShortOfSpace => "Free or add space for its raft.data_dir; it continues by itself",
        Shortfall::NotVoting => "Wait until it has caught up",
        Shortfall::Behind => "Wait; if this persists, check its disk and its network",
        Shortfall::Database(DatabaseState::Diverged) => "Restart it, unless it reloads by itself",
        Shortfall::Database(DatabaseState::Loading) => "Wait until it has finished",
        Shortfall::Replaying => "Wait until it has caught up; if it does not, check its callbacks",
        Shortfall::AwaitsReload => "Wait until it has loaded a snapshot",
        Shortfall::Database(_) => "Wait until it has loaded a snapshot, if the host supports them",
        Shortfall::NotRecoverable => {
            "Wait until it has stored what it lacks, or follow the advice in its log. Keep the other \
             data directories until then"
        }
    }
}

/// Two sentences: why the voter `name` does not count, and what to do.
pub fn explanation(name: &str, shortfall: Shortfall) -> String {
    format!("{name} {shortfall}. {}.", remedy(shortfall))
}

/// The same for a disk that is not healthy. `sync_seconds` is the time of its syncs.
pub fn disk_explanation(name: &str, state: DiskState, sync_seconds: Option<f64>) -> Option<String> {
    Some(match state {
        DiskState::Hung => explanation(name, Shortfall::HungDisk),
        DiskState::ShortOfSpace => explanation(name, Shortfall::ShortOfSpace),
        DiskState::Damaged => format!(
            "{name} has a damaged disk, and may not start again. Its log names the file. Check the \
             disk and the permissions; see docs/recovery.md."
        ),
        DiskState::Slow => format!(
            "{name} has a slow disk, where a sync takes {}. It still counts, but avoids leadership.",
            sync_time(sync_seconds?)
        ),
        _ => return None,
    })
}

/// For example, "0.4 ms".
pub fn sync_time(seconds: f64) -> String {
    format!("{:.1} ms", 1e3 * seconds)
}

/// Like [`explanation`], on the leader, which knows whether waiting can help.
pub(super) fn explanation_in(
    leader: &Status,
    voter: ProcessId,
    name: &str,
    shortfall: Shortfall,
) -> String {
    let specific = match shortfall {
        Shortfall::Undoing => leader.cluster.as_ref().and_then(obstacle_to_undo).map(|cause| {
            format!("The cluster {cause}, so {name} {shortfall} yet. Leave it running.")
        }),
        Shortfall::AwaitsReload | Shortfall::Database(DatabaseState::Missing) => {
            obstacle_to_load(leader, voter).map(|remedy| format!("{name} {shortfall}. {remedy}."))
        }
        _ => None,
    };
    specific.unwrap_or_else(|| explanation(name, shortfall))
}

/// A host cannot undo before the next epoch opens, and a restart would only cost it its database.
fn obstacle_to_undo(cluster: &ClusterStatus) -> Option<String> {
    match (cluster.state, other_awaited_shard(cluster)) {
        (ClusterState::Halted, _) => Some("is halted".to_owned()),
        (ClusterState::Changing, Some(shard)) => Some(format!("waits for shard {shard}")),
        _ => None,
    }
}

/// A load needs a snapshot source, and a host that does not execute.
fn obstacle_to_load(leader: &Status, voter: ProcessId) -> Option<&'static str> {
    let executes = leader.leader == Some(voter) && leader.is_announced;
    let is_alone = executes && leader.voters.len() == 1;
    Some(match leader.snapshot.sources {
        _ if is_alone && leader.is_recoverable == Some(true) => {
            "No other voter can lead meanwhile, so restart it with its data directory"
        }
        0 => "No replica can provide a snapshot for it at present; see docs/recovery.md",
        _ if is_alone => "No other voter can lead meanwhile, so add one",
        _ if executes => "It can do so only after another voter that counts has taken over",
        _ => return None,
    })
}

/// For example, "Failure tolerance: 1 replica."
pub fn tolerance_sentence(tolerance: usize) -> String {
    format!("Failure tolerance: {tolerance} replica{}.", if tolerance == 1 { "" } else { "s" })
}

pub(super) fn compose(
    assessment: &Assessment,
    leader: &Status,
    topology: &Topology,
) -> report::Assessment {
    let voter = |voter: &Voter| {
        let name = topology.name_of(voter.process);
        report::Voter {
            process: name.to_owned(),
            configured: voter.is_configured,
            counts: voter.shortfall.is_none(),
            drained: voter.is_drained,
            reason: voter.shortfall.map(problem).into(),
            explanation: voter
                .shortfall
                .map(|shortfall| explanation_in(leader, voter.process, name, shortfall)),
        }
    };
    report::Assessment {
        failure_tolerance: assessment.tolerance(),
        quorum: assessment.quorum,
        voters: assessment.voters.iter().map(voter).collect(),
        missing_links: Some(
            assessment.missing_links.iter().map(|it| missing_link(it, topology)).collect(),
        ),
        sole_executor: assessment.sole_executor.map(|it| topology.name_of(it).to_owned()),
    }
}

pub(super) fn missing_link(link: &MissingLink, topology: &Topology) -> report::MissingLink {
    let (shard, to) = match &link.to {
        LinkEnd::Voter(process) => (None, Some(topology.name_of(*process).to_owned())),
        LinkEnd::OtherShard(shard, name) => (Some(*shard), name.clone()),
    };
    report::MissingLink { process: topology.name_of(link.from).to_owned(), to, shard }
}

pub(super) fn write_metrics(metrics: &mut Metrics, assessment: &report::Assessment) {
    metrics.one(
        "failure_tolerance",
        "Voters that may be lost while a quorum of voters that count remains; only the leader knows.",
        Some(assessment.failure_tolerance),
    );
    let voters = || assessment.voters.iter().filter(|voter| voter.configured);
    let process = |voter: &report::Voter| format!("process=\"{}\"", label(&voter.process));
    metrics.labelled(
        "voter_counts",
        "1 if the voter counts towards the failure tolerance; only the leader knows.",
        voters().map(|voter| (process(voter), u8::from(voter.counts))),
    );
    metrics.labelled(
        "voter_shortfall",
        "1 for each voter that does not count, with the reason; only the leader knows.",
        voters().filter_map(|voter| {
            Some((format!("{},reason=\"{}\"", process(voter), voter.reason.known()?), 1))
        }),
    );
    let labels = |it: &report::MissingLink| {
        let (process, to) = (label(&it.process), label(it.to.as_deref().unwrap_or_default()));
        let shard = it.shard.map(|it| it.to_string()).unwrap_or_default();
        format!("process=\"{process}\",to=\"{to}\",to_shard=\"{shard}\"")
    };
    metrics.labelled(
        "link_missing",
        "1 for each pair of running voters without a link; only the leader knows.",
        assessment.missing_links.iter().flatten().map(|link| (labels(link), 1)),
    );
}
