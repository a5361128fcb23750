//! The tests of a cluster of shards of the bank. [`crate::shards::Shards::audit`] has the invariants.

mod failures;
pub mod links;
mod operator;

use super::snapshots::Case;

pub fn all() -> impl Iterator<Item = &'static Case> {
    failures::CASES.iter().chain(links::CASES).chain(operator::CASES)
}
