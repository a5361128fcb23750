//! Chooses the replica that supplies a backup.

use std::cmp::Reverse;
use std::time::Duration;

use mako_raft::backup::{self, Freshness, SourceError};
use mako_raft::shard::report::Report;
use mako_raft::shard::verdict::{reached, Fork};

use crate::cluster::in_parallel;
use crate::replicas::{
    has_later_members, is_in_live_shard, Answers, Observed, Replicas, Target, Timeout,
};
use crate::Unfinished;

/// The replicas that are left to try.
pub struct Sources {
    /// The best comes first.
    targets: Vec<Target>,
    /// This many at the front were not current at their first chance.
    deferred: usize,
    /// Why a confirmation by one leader proves nothing.
    dispute: Option<&'static str>,
}

impl Sources {
    /// The named replica, or else every member that accepts commands.
    pub fn find(shard: &Replicas, name: Option<&str>) -> Result<Self, Unfinished> {
        let is_free = name.or(shard.origin()).is_none();
        let (mut targets, dispute) =
            Observed::new(shard).look(Timeout::POLL, |members, answers| {
                let targets = in_parallel(answers, |_, (name, answer)| {
                    let process =
                        members.process(name).ok().filter(|_| is_free && answer.is_ok())?;
                    Target::at(members, process).ok().filter(|it| check(it).is_ok())
                });
                (targets.into_iter().flatten().collect::<Vec<_>>(), dispute(answers))
            });
        if targets.is_empty() {
            let target = Target::find(shard, name)?;
            check(&target)?;
            targets.push(target);
        }
        targets.sort_by_key(|it| Reverse(rank(it.status())));
        Ok(Self { targets, deferred: 0, dispute })
    }

    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    /// Takes the best replica that is current within seconds. If there is none, takes the best of
    /// all, and gives it `timeout` to catch up. One must be left.
    pub fn take(&mut self, timeout: Duration) -> (Target, Result<Freshness, String>) {
        let has_choice = self.targets.len() > 1;
        while let Some(target) =
            self.targets.get(self.deferred).filter(|it| has_choice && it.has_leader())
        {
            match wait(target, Duration::ZERO) {
                Ok(Freshness::Behind(_) | Freshness::Unconfirmed(_)) => self.deferred += 1,
                result => {
                    return (self.targets.remove(self.deferred), result.map(|it| self.qualify(it)))
                }
            }
        }
        self.deferred = self.deferred.saturating_sub(1);
        let target = self.targets.remove(0);
        let result = wait(&target, timeout);
        (target, result.map(|it| self.qualify(it)))
    }

    fn qualify(&self, freshness: Freshness) -> Freshness {
        match (freshness, self.dispute) {
            (Freshness::Current(..), Some(dispute)) => Freshness::Unconfirmed(dispute.to_owned()),
            (freshness, _) => freshness,
        }
    }
}

fn wait(target: &Target, timeout: Duration) -> Result<Freshness, String> {
    let fetch =
        |request: &str| target.fetch(&format!("/backup/{request}")).map_err(SourceError::Replica);
    Ok(Freshness::wait(&fetch, timeout)?)
}

fn check(target: &Target) -> Result<(), Unfinished> {
    let (name, status) = (target.name(), target.status());
    backup::check_member(name, target.role(), is_contradicted(status))?;
    if status.cluster.is_some() {
        return Err(Unfinished::Arguments(format!(
            "{name} belongs to a cluster, and a backup of one shard would not match the others; give \
             the cluster file"
        )));
    }
    Ok(())
}

fn is_contradicted(status: &Report) -> bool {
    status.snapshot.as_ref().is_some_and(|it| it.conflict_index.is_some())
}

/// A follower that keeps up is preferred, because the leader's links are the busiest.
pub fn rank(status: &Report) -> (bool, bool, Option<u64>) {
    let keeps_up = status.ready == Some(true) && !status.is_leader();
    (is_in_live_shard(status), keeps_up, status.replica.as_ref().map(|it| it.commit_index))
}

/// Either side of a split or a contradiction may hold acknowledged logs.
pub fn dispute(answers: &Answers<'_>) -> Option<&'static str> {
    let statuses = reached(answers).map(|(_, it)| it);
    let mut lineages: Vec<_> =
        statuses.filter(|it| is_in_live_shard(it)).map(Report::lineage).collect();
    lineages.dedup();
    if lineages.len() > 1 {
        return Some("several lineages have a leader; see mako-raft status");
    }
    if Fork::find(answers).is_some() {
        return Some("the replicas' histories contradict each other; see mako-raft status");
    }
    // The two sides need not have met.
    let is_outdated = |leader| reached(answers).any(|(_, it)| has_later_members(it, leader));
    reached(answers).any(|(_, it)| it.is_leader() && is_outdated(it)).then_some(
        "a leader lacks a change of members, so it may run from an old copy; see mako-raft status",
    )
}
