//! The region in which all leaders should be, because a transaction makes several blocking calls
//! to another shard. Processes of the same name are in the same region.

use super::reports::Reports;

fn is_available(reports: &Reports, region: &str) -> bool {
    reports
        .all()
        .all(|(_, report)| report.is_some_and(|it| it.regions.iter().any(|it| it == region)))
}

/// The region that an operator has asked for, if every shard can be led from there.
pub fn requested(reports: &Reports) -> Option<&str> {
    let mut requests = reports.known().filter_map(|(_, it)| it.requested_region.as_deref());
    requests.find(|region| is_available(reports, region))
}

pub fn are_all_in(reports: &Reports, region: &str) -> bool {
    reports.all().all(|(_, report)| report.is_some_and(|it| it.leader.name == region))
}

/// `None` if the leaders are together, or no region can take all of them.
pub fn common_region(reports: &Reports) -> Option<&str> {
    let first = reports.all().next()?.1.filter(|it| !are_all_in(reports, &it.leader.name))?;
    first.regions.iter().map(String::as_str).find(|region| is_available(reports, region))
}
