//! What the commands do with a cluster file. `status/cluster.rs` has the status.
//!
//! - `backup.rs`: a backup of all shards at one cut
//! - `accept_loss.rs`: `mako-raft accept-loss`

pub mod accept_loss;
pub mod backup;

use std::time::Duration;

use mako_raft::config::cluster::ClusterFile;
use mako_raft::shard::report::{ClusterReport, ClusterState, Report, Role};
use mako_raft::Polling;

use crate::ask::Socket;
use crate::replicas::{leader_of, Replicas, Target};
use crate::reported::Reported;
use crate::status::printable;
use crate::{operator, Unfinished};

/// The exit statuses, from the least serious to the most.
const SEVERITY: [u8; 5] = [3, 4, 1, 5, 2];

/// A cluster as its files describe it.
pub struct Cluster {
    pub file: String,
    pub name: String,
    pub shards: Vec<Replicas>,
}

impl Cluster {
    /// `None` unless `files` is a cluster file.
    pub fn named_by(files: &[String]) -> Result<Option<Self>, Unfinished> {
        match files {
            [file] if ClusterFile::is_one(file) => Self::read(file).map(Some),
            _ => Ok(None),
        }
    }

    pub fn read(file: &str) -> Result<Self, Unfinished> {
        let read = ClusterFile::read(file).map_err(|it| Unfinished::Arguments(it.to_string()))?;
        let count = read.shards.len();
        if let Some(it) =
            operator::addresses().iter().find(|it| it.shard.is_none_or(|it| it >= count))
        {
            return Err(Unfinished::Arguments(format!(
                "--address: in this cluster, expected SHARD/{}={} with a shard from 0 to {}",
                it.process,
                it.address,
                count - 1
            )));
        }
        let shards =
            read.shards.iter().enumerate().map(|(at, it)| Replicas::in_cluster(&it.files, at));
        Ok(Self { file: file.into(), name: read.name, shards: shards.collect::<Result<_, _>>()? })
    }

    /// Runs `act` for all shards at the same time.
    pub fn each<T: Send>(&self, act: impl Fn(usize, &Replicas) -> T + Sync) -> Vec<T> {
        in_parallel(&self.shards, act)
    }

    /// How the replica's own place in a cluster differs from what this file says.
    pub fn difference(&self, number: usize, report: &Report) -> Option<String> {
        let process = printable(&report.process);
        let Some(ClusterReport { name, shard, shards, .. }) = &report.cluster else {
            let has_answered = report.replica.is_some();
            return has_answered.then(|| format!("{process} runs without raft.cluster."));
        };
        let theirs = (name, usize::from(*shard), usize::from(*shards));
        (theirs != (&self.name, number, self.shards.len())).then(|| {
            format!(
                "{process} runs as shard {shard} of {shards} in the cluster {name:?}, but {} makes it \
                 shard {number} of {} in {:?}.",
                self.file,
                self.shards.len(),
                self.name
            )
        })
    }

    /// Any shard's leader that accepts commands, and its status.
    fn any_leader(&self) -> Result<(Socket, Reported), Unfinished> {
        let leads = |it: &Report| it.role() == Some(Role::Leader) && it.cluster.is_some();
        self.first(|shard| Target::first(shard, &[(leads, "it does not lead")]))
            .map(|(_, it)| it.into_parts())
    }

    /// The first shard in which `find` succeeds, with that replica.
    pub fn first(
        &self,
        find: impl Fn(&Replicas) -> Result<Target, Unfinished> + Sync,
    ) -> Result<(&Replicas, Target), Unfinished> {
        let mut found = self.each(|_, shard| find(shard));
        let Some(number) = found.iter().position(Result::is_ok) else {
            return Err(worst(&found).expect_err("every shard has failed"));
        };
        let target = found.swap_remove(number)?;
        self.difference(number, target.status()).map_or(Ok(()), Err)?;
        Ok((&self.shards[number], target))
    }

    /// Waits until every shard runs an epoch, under a leader that `is_wanted`.
    pub fn await_running(
        &self,
        timeout: Duration,
        is_wanted: impl Fn(&Report) -> bool + Sync,
    ) -> Result<(), Unfinished> {
        let polling = Polling::begin();
        let obstacle = |number, shard: &Replicas| {
            let reason = match leader_of(shard) {
                Err(why) => why,
                Ok(it) if is_running(&it) && is_wanted(&it) => return None,
                Ok(it) => it.reason.clone().unwrap_or_else(|| format!("{} leads", it.process)),
            };
            Some(format!("shard {number}: {}", printable(&reason)))
        };
        while let Some(reason) = self.each(obstacle).into_iter().flatten().next() {
            if polling.waited() >= timeout {
                let seconds = timeout.as_secs();
                return Err(Unfinished::NotYet(format!(
                    "The cluster has not got there after {seconds} s ({reason}). See mako-raft status."
                )));
            }
            polling.pause();
        }
        Ok(())
    }
}

/// Runs `act` for all items at the same time.
pub fn in_parallel<I: Sync, T: Send>(items: &[I], act: impl Fn(usize, &I) -> T + Sync) -> Vec<T> {
    let act = &act;
    std::thread::scope(|scope| {
        let spawn = |(number, item)| scope.spawn(move || act(number, item));
        let threads: Vec<_> = items.iter().enumerate().map(spawn).collect();
        let join = |it: std::thread::ScopedJoinHandle<T>| {
            it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}

fn is_running(report: &Report) -> bool {
    report.cluster.as_ref().is_some_and(|it| it.state == ClusterState::Running)
}

/// The most serious exit status among the results of the shards, with a line for each problem.
pub fn worst<'a, T: 'a>(
    results: impl IntoIterator<Item = &'a Result<T, Unfinished>>,
) -> Result<(), Unfinished> {
    let results = results.into_iter().enumerate();
    let problems: Vec<_> = results.filter_map(|(at, it)| Some((at, it.as_ref().err()?))).collect();
    let severity = |it: &Unfinished| SEVERITY.iter().position(|&status| status == it.status());
    let Some((_, worst)) = problems.iter().max_by_key(|(_, it)| severity(it)) else {
        return Ok(());
    };
    let lines = problems.iter().map(|(at, it)| format!("Shard {at}: {}", it.text()));
    Err(worst.saying(lines.collect::<Vec<_>>().join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_exit_status_wins_and_every_problem_is_named() {
        use Unfinished::{Diverged, Failed, NotYet, Split};
        let mut results = vec![Ok(())];
        assert!(worst(&results).is_ok());
        for (problem, status) in [(NotYet as fn(_) -> _, 3), (Diverged, 4), (Failed, 1), (Split, 5)]
        {
            results.push(Err(problem(status.to_string())));
            results.push(Err(NotYet(String::new())));
            assert_eq!(worst(&results).unwrap_err().status(), status);
        }
        assert!(worst(&results)
            .unwrap_err()
            .text()
            .starts_with("Shard 1: 3\nShard 2: \nShard 3: 4"));
    }
}
