//! The tests that ctest runs, each in a process of its own.
//!
//! The host checks every delivery, save and load by itself, and ends if it finds a violation.

use crate::shard::Plan;

type Case = (&'static str, fn(Plan));

/// Defines the module's list of tests. The compiler reports an unlisted test as unused.
macro_rules! cases {
    ($($name:ident,)*) => {
        pub const CASES: &[super::Case] = &[$((stringify!($name), $name)),*];
    };
}

mod backup;
mod bank;
mod bootstrap;
mod compaction;
mod damage;
mod early_logs;
mod leadership;
mod member_identity;
pub mod membership;
pub mod network;
mod operator;
pub mod rebuilds;
mod recovery_order;
mod slow_members;
mod stalls;
mod tls;

pub fn all() -> impl Iterator<Item = &'static Case> {
    [stalls::CASES, leadership::CASES, damage::CASES, compaction::CASES, operator::CASES]
        .into_iter()
        .flatten()
        .chain(backup::CASES)
        .chain(bank::CASES)
        .chain(bootstrap::CASES)
        .chain(early_logs::CASES)
        .chain(member_identity::CASES)
        .chain(membership::CASES)
        .chain(rebuilds::CASES)
        .chain(recovery_order::CASES)
        .chain(slow_members::CASES)
        .chain(tls::CASES)
        .chain(network::all())
}
