//! Finds the missing links between running voters, from the links that each of them reports.

use crate::ids::ProcessId;
use crate::types::assessment::{LinkEnd, MissingLink};
use crate::types::message::LinkReport;

/// `voters` has a report for each voter that the leader hears.
///
/// A process counts as running if some voter of this shard has a link to it. One that has died is
/// reported by its own shard, and not as a missing link of every other process.
pub fn missing(voters: &[(ProcessId, Option<&LinkReport>)]) -> Vec<MissingLink> {
    let reports = || voters.iter().filter_map(|&(process, report)| Some((process, report?)));
    let is_running = |voter| reports().any(|(it, its)| it == voter || its.heard.contains(&voter));
    let mut missing = Vec::new();
    for (at, &(from, report)) in voters.iter().enumerate() {
        for &(to, theirs) in &voters[at + 1..] {
            let misses = |it: Option<&LinkReport>, end| it.is_some_and(|it| !it.reaches(end));
            if (misses(report, to) || misses(theirs, from)) && is_running(from) && is_running(to) {
                missing.push(MissingLink { from, to: LinkEnd::Voter(to) });
            }
        }
        for reach in report.iter().flat_map(|it| &it.shards) {
            let names = reach.unlinked.iter().flatten().map(|name| Some(name.as_str()));
            let ends = names.chain(reach.unlinked.is_none().then_some(None));
            for name in
                ends.filter(|&name| reports().any(|(_, it)| it.is_linked_to(reach.shard, name)))
            {
                let to = LinkEnd::OtherShard(reach.shard, name.map(str::to_owned));
                missing.push(MissingLink { from, to });
            }
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::message::{LeaderLink, ShardReach};

    fn report(heard: &[u16], unlinked: Option<&[&str]>) -> LinkReport {
        let unlinked = unlinked.map(|names| names.iter().map(|&it| it.to_owned()).collect());
        let shards = vec![ShardReach { shard: 1, unlinked, leader: LeaderLink::Working }];
        let heard = heard.iter().copied().map(ProcessId).collect();
        LinkReport { heard, stalled: Vec::new(), shards }
    }

    fn found(reports: [Option<LinkReport>; 3]) -> Vec<(u16, LinkEnd)> {
        let voters: Vec<_> = (0..).map(ProcessId).zip(reports.iter().map(Option::as_ref)).collect();
        missing(&voters).into_iter().map(|it| (it.from.0, it.to)).collect()
    }

    #[test]
    fn only_links_between_running_voters_are_missing() {
        let with = |heard| Some(report(heard, Some(&["dead"])));
        let to = |process| LinkEnd::Voter(ProcessId(process));
        assert_eq!(found([with(&[1]), with(&[0]), None]), []);
        assert_eq!(found([with(&[1]), with(&[0, 2]), None]), [(0, to(2))]);
        assert_eq!(found([with(&[1, 2]), with(&[0, 2]), with(&[0])]), [(1, to(2))]);
        let cut = [Some(report(&[0, 2], Some(&["dead", "a"]))), Some(report(&[0, 1], None))];
        let [one, all] = cut;
        let expected =
            [(1, LinkEnd::OtherShard(1, Some("a".into()))), (2, LinkEnd::OtherShard(1, None))];
        assert_eq!(found([with(&[1, 2]), one, all]), expected);
    }
}
