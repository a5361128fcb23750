//! The region in which all leaders should be, because a transaction makes several blocking calls
//! to another shard. Processes of the same name are in the same region.

use super::reports::Reports;
use crate::ids::Time;
use crate::types::cluster::ShardReport;

/// A shard that has not reported for this long is not just electing.
const UNHEARD_MS: u64 = 3_000;

fn offers(report: Option<&ShardReport>, region: &str) -> bool {
    report.is_some_and(|it| it.regions.iter().any(|it| it == region))
}

fn is_available(reports: &Reports, region: &str) -> bool {
    reports.all().all(|(_, report)| offers(report, region))
}

/// Whether the leader of some shard cannot be heard.
pub fn misses_a_shard(reports: &Reports, now: Time) -> bool {
    reports.all().any(|(shard, _)| reports.is_unheard(shard, UNHEARD_MS, now))
}

/// The regions that operators have asked for, in the order of the shards.
pub fn requests(reports: &Reports) -> impl Iterator<Item = &str> {
    reports.known().filter_map(|(_, it)| it.requested_region.as_deref())
}

/// The first of those from which every shard can be led. A shard that cannot be heard is not waited
/// for, because the operator may be moving the leaders away from a broken link.
pub fn requested(reports: &Reports, now: Time) -> Option<&str> {
    let heard = || reports.all().filter(|&(shard, _)| !reports.is_unheard(shard, UNHEARD_MS, now));
    requests(reports).find(|region| heard().all(|(_, report)| offers(report, region)))
}

pub fn are_all_in(reports: &Reports, region: &str) -> bool {
    reports.all().all(|(_, report)| report.is_some_and(|it| it.leader.name == region))
}

/// `None` if the leaders are together, or no region can take all of them.
pub fn common_region(reports: &Reports) -> Option<&str> {
    let first = reports.all().next()?.1.filter(|it| !are_all_in(reports, &it.leader.name))?;
    first.regions.iter().map(String::as_str).find(|region| is_available(reports, region))
}
