//! The tests with the hosts of `ctest/snapshots`, on loopback.
//!
//! The host checks every delivery, save and load by itself, and ends if it finds a violation.

use crate::shard::Plan;

pub type Case = (&'static str, fn(Plan));

mod backup;
mod bank;
pub mod bootstrap;
mod compaction;
mod damage;
mod early_logs;
mod histories;
mod leadership;
mod maintenance;
mod member_identity;
pub mod membership;
mod operator;
pub mod rebuilds;
pub mod recovery_order;
mod slow_members;
mod stalls;
pub mod tls;

pub fn all() -> impl Iterator<Item = &'static Case> {
    [
        stalls::CASES,
        histories::CASES,
        leadership::CASES,
        damage::CASES,
        compaction::CASES,
        operator::CASES,
    ]
    .into_iter()
    .flatten()
    .chain(backup::CASES)
    .chain(bank::CASES)
    .chain(bootstrap::CASES)
    .chain(early_logs::CASES)
    .chain(maintenance::CASES)
    .chain(member_identity::CASES)
    .chain(membership::CASES)
    .chain(rebuilds::CASES)
    .chain(recovery_order::CASES)
    .chain(slow_members::CASES)
    .chain(tls::CASES)
}
