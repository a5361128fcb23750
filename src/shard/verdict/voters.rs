//! The leader's assessment of the voters, checked against what each of them answers.
//!
//! The leader notices a dead or wiped replica only after an election timeout, and a deposed leader
//! may not know it yet. A voter therefore counts only if its own answer agrees.

use super::{links, printable, word, Answer, Answers};
use crate::ids::ProcessId;
use crate::shard::report::{self, Completeness, DiskState, Report, Role};
use crate::shard::status::assessment::explanation;
use crate::types::assessment::{Assessment, LinkEnd, MissingLink, Shortfall, StopRefusal, Voter};
use crate::types::snapshot::DatabaseState;

/// One process that votes or should vote.
struct Entry {
    name: String,
    is_configured: bool,
    /// Why it does not count, and what to do.
    problem: Option<String>,
    /// It still counts, but the operator has been told that it can be stopped.
    is_drained: bool,
}

/// The voters of a shard that has a leader.
#[derive(Default)]
pub struct Voters {
    entries: Vec<Entry>,
    quorum: usize,
    /// The missing links, each with its explanation.
    links: Vec<(report::MissingLink, String)>,
    leader: String,
    sole_executor: Option<String>,
}

impl Voters {
    pub(super) fn new(leader: &Report, answers: &Answers<'_, impl Answer>) -> Self {
        let nobody = || Self { quorum: 1, ..Self::default() };
        let mut voters = leader.assessment.as_ref().map_or_else(nobody, Self::reported);
        let answer_of = |name: &str| answers.iter().find(|(it, _)| printable(it) == name);
        // During a change of the files, the leader may expect a voter that these files lack. That
        // one matters only once it votes.
        let votes =
            |name: &str| leader.replica.iter().flat_map(|it| &it.voters).any(|it| word(it) == name);
        voters.entries.retain(|entry| answer_of(&entry.name).is_some() || votes(&entry.name));
        for entry in &mut voters.entries {
            let Some((_, answer)) = answer_of(&entry.name) else { continue };
            entry.is_drained |=
                answer.iter().flat_map(|it| &it.replica).any(|replica| replica.drained);
            entry.problem = exclusion(&entry.name, answer)
                .or_else(|| super::load_problem((entry.name.clone(), answer.as_deref().ok()?)))
                .or_else(|| stranded(&entry.name, answer))
                .or_else(|| unlinked(&entry.name, answer, leader))
                .or(entry.problem.take())
                .or_else(|| objection(&entry.name, answer, leader));
        }
        let links = leader.assessment.iter().flat_map(|it| it.missing_links.iter().flatten());
        voters.links = links.map(|it| (it.clone(), links::explain(it, answers))).collect();
        voters.leader = printable(&leader.process);
        voters
    }

    fn reported(assessment: &report::Assessment) -> Self {
        let entry = |voter: &report::Voter| Entry {
            name: printable(&voter.process),
            is_configured: voter.configured,
            problem: (!voter.counts)
                .then(|| printable(voter.explanation.as_deref().unwrap_or("unknown"))),
            is_drained: voter.drained,
        };
        let entries = assessment.voters.iter().map(entry).collect();
        Self {
            entries,
            quorum: assessment.quorum,
            sole_executor: assessment.sole_executor.as_deref().map(printable),
            ..Self::default()
        }
    }

    /// Every configured voter counts.
    pub(super) fn all_count(&self) -> bool {
        self.entries.iter().all(|entry| !entry.is_configured || entry.problem.is_none())
    }

    /// The same, and no link is missing.
    pub fn is_healthy(&self) -> bool {
        self.assessment().is_healthy()
    }

    /// The number of replicas that may be lost.
    pub fn tolerance(&self) -> usize {
        self.assessment().tolerance()
    }

    /// Each voter that does not count and each missing link, with the reason and what to do.
    pub fn problems(&self) -> impl Iterator<Item = &str> {
        let links = self.links.iter().map(|(_, explanation)| explanation.as_str());
        self.entries.iter().filter_map(|entry| entry.problem.as_deref()).chain(links)
    }

    /// The error says why the shard needs one of the processes `names`.
    pub fn can_stop(&self, names: &[String]) -> Result<(), String> {
        let (stopped, others): (Vec<&Entry>, Vec<&Entry>) =
            self.entries.iter().partition(|entry| names.contains(&entry.name));
        let cause = |entry: &&Entry| {
            let drained = || format!("{} is drained. Wait for its restart.", entry.name);
            entry.problem.clone().or(entry.is_drained.then(drained))
        };
        let causes: Vec<String> = others.iter().filter_map(cause).collect();
        let ids: Vec<ProcessId> = names.iter().filter_map(|name| self.id(name)).collect();
        let refusal = self.assessment().can_stop(&ids).err();
        if let Some(refusal @ StopRefusal::Links) = refusal {
            let links: Vec<&str> = self.links.iter().map(|(_, it)| it.as_str()).collect();
            return Err(format!("{refusal}. {}", links.join(" ")));
        }
        if let Some(refusal @ StopRefusal::SoleExecutor) = refusal {
            return Err(format!("{refusal}. To end the run, stop all processes of the shard."));
        }
        if refusal.is_some() {
            let causes = match causes.join(" ") {
                causes if !causes.is_empty() => causes,
                _ if stopped.len() > 1 => "Choose one process with -P.".to_owned(),
                _ => "Add a voter first.".to_owned(),
            };
            return Err(format!(
                "a quorum needs {} voters that count, and fewer would remain. {causes}",
                self.quorum
            ));
        }
        Ok(())
    }

    fn id(&self, name: &str) -> Option<ProcessId> {
        (0..).map(ProcessId).zip(&self.entries).find(|(_, it)| it.name == name).map(|(id, _)| id)
    }

    /// The processes are numbered by position. The judgements used here depend only on whether a
    /// voter has a shortfall, so this also works for reasons that a later release adds.
    fn assessment(&self) -> Assessment {
        let voter = |(position, entry): (u16, &Entry)| Voter {
            process: ProcessId(position),
            is_configured: entry.is_configured,
            shortfall: entry.problem.as_ref().map(|_| Shortfall::NotConnected),
            is_drained: entry.is_drained,
        };
        let link = |(link, _): &(report::MissingLink, String)| {
            let to = match link.shard {
                Some(shard) => LinkEnd::OtherShard(shard, link.to.clone()),
                None => LinkEnd::Voter(self.id(&printable(link.to.as_ref()?))?),
            };
            Some(MissingLink { from: self.id(&printable(&link.process))?, to })
        };
        Assessment {
            voters: (0..).zip(&self.entries).map(voter).collect(),
            quorum: self.quorum,
            missing_links: self.links.iter().filter_map(link).collect(),
            leader: self.id(&self.leader),
            sole_executor: self.sole_executor.as_ref().and_then(|name| self.id(name)),
        }
    }
}

/// Why a running process no longer takes part. The leader sees only that it is absent, and would
/// advise starting it or waiting for it.
fn exclusion(name: &str, answer: &Result<impl Answer, String>) -> Option<String> {
    let answer = answer.as_ref().ok()?;
    if answer.snapshot.as_ref().is_some_and(|it| it.conflict_index.is_some()) {
        return Some(explanation(name, Shortfall::Contradicted));
    }
    let role = answer.role()?;
    matches!(role, Role::Halted | Role::Replaced | Role::Removed | Role::Superseded)
        .then(|| format!("{name} has been {role}."))
}

/// The same for a replica without a database that needs the operator to get one.
fn stranded(name: &str, answer: &Result<impl Answer, String>) -> Option<String> {
    let answer = answer.as_ref().ok().filter(|it| it.database_state == DatabaseState::Missing)?;
    let advice = printable(answer.snapshot.as_ref()?.advice.as_ref()?);
    Some(format!(
        "{name} {}, and needs an action: {advice}.",
        Shortfall::Database(DatabaseState::Missing)
    ))
}

/// The same for a new process that the leader refuses, or cannot reach.
fn unlinked(name: &str, answer: &Result<impl Answer, String>, leader: &Report) -> Option<String> {
    (answer.as_ref().ok()?.role()? == Role::Unformed && !leader.peer(name)?.connected).then(|| {
        format!("{name} is running, but has no link to the leader. If this persists, follow its advice.")
    })
}

/// What speaks against counting on a voter, judging by its own answer.
fn objection(name: &str, answer: &Result<impl Answer, String>, leader: &Report) -> Option<String> {
    let live = answer.as_ref().ok().filter(|answer| answer.live);
    let Some((answer, replica)) = live.and_then(|it| Some((it, it.replica.as_ref()?))) else {
        return Some(format!(
            "{name} does not answer, or is out of service. Start it, or check its status port."
        ));
    };
    let follows = leader.replica.as_ref().is_some_and(|it| it.term == replica.term)
        && answer.leader() == Some(&leader.process);
    let disk = replica.disk.as_ref().and_then(|it| it.state.known());
    let shortfall = match (answer.role(), answer.database_state.known()) {
        (Some(Role::Unformed | Role::Learner), _) => Shortfall::NotVoting,
        _ if !follows => {
            return Some(format!(
                "{name} does not follow the leader. Wait; if this persists, check the network."
            ));
        }
        _ if replica.shutting_down => Shortfall::ShuttingDown,
        _ if disk == Some(DiskState::Hung) => Shortfall::HungDisk,
        _ if disk == Some(DiskState::ShortOfSpace) => Shortfall::ShortOfSpace,
        (_, Some(state @ (DatabaseState::Diverged | DatabaseState::Loading))) => {
            Shortfall::Database(state)
        }
        _ if answer.database != Completeness::Complete => {
            Shortfall::Database(DatabaseState::Missing)
        }
        _ if replica.recoverable == Some(false) => Shortfall::NotRecoverable,
        _ => return None,
    };
    Some(explanation(name, shortfall))
}
