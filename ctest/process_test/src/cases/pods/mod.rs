//! The tests with emulated pods, and those of other things that run beside a shard in a cluster.

use super::Case;

mod alerts;
mod template;

pub fn all() -> impl Iterator<Item = &'static Case> {
    template::CASES.iter().chain(alerts::CASES)
}
