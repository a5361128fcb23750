//! The tests of a cluster of shards of the bank. [`crate::shards::Shards::audit`] has the invariants.

mod archive;
mod backups;
mod failures;
mod identity;
pub mod links;
mod operator;
mod remote;

use super::snapshots::Case;

pub fn all() -> impl Iterator<Item = &'static Case> {
    [
        archive::CASES,
        backups::CASES,
        failures::CASES,
        identity::CASES,
        links::CASES,
        operator::CASES,
        remote::CASES,
    ]
    .into_iter()
    .flatten()
}
