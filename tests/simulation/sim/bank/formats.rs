//! The formats that the hosts declare, and the check of what they may write.

use mako_raft::ids::Level;
use mako_raft::replica::Replica;

use super::cluster::Cluster;
use super::context::Context;
use super::coverage::Situation;
use super::plan::{Plan, Software};
use crate::sim::invariants::checks::{Checked, Violation};

pub const ARE_AGREED: &str = "the hosts may write the lowest format among the members";

/// A host with a watermark is the newer one.
pub fn declared(software: Software, plan: &Plan) -> u32 {
    u32::from(plan.declares_formats) * (1 + u32::from(software.has_watermark))
}

/// The operator only ever upgrades, so no member has had a newer format than it has now.
fn lowest(cx: &Context) -> u32 {
    let members = cx.roster.members().into_iter().map(|id| cx.roster.software(id));
    let reported = |it: Software| match it.levels().know(Level::HOST_FORMATS) {
        true => declared(it, &cx.plan),
        false => 0,
    };
    members.map(reported).min().unwrap_or(0)
}

fn writable(replica: &Replica) -> u32 {
    replica.host_format().map_or(0, |it| it.writable)
}

/// Called on each tick.
pub fn check(process: u16, replica: &Replica, cx: &mut Context) -> Checked {
    let (writable, is_raised) = (writable(replica), replica.level() >= Some(Level::HOST_FORMATS));
    cx.coverage.count_if(writable > 0, Situation::HostFormat);
    let is_held_back = writable == 0 && replica.host_format().is_some() && lowest(cx) == 0;
    cx.coverage.count_if(is_held_back, Situation::HostFormatHeldBack);
    if writable > 0 && (!is_raised || writable > lowest(cx)) || is_raised && lowest(cx) == 0 {
        let text = format!("p{process} has format {writable} at {:?}", replica.level());
        return Violation::new("no member is left behind by a format or its level", text);
    }
    Ok(())
}

pub fn are_agreed(cluster: &Cluster) -> bool {
    cluster.running().all(|it| writable(&it.replica) == lowest(&cluster.cx))
}
