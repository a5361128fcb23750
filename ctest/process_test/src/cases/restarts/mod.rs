//! The cost of a restart, with the host of `ctest/bursts`.

use super::Case;

mod reads;

pub fn all() -> impl Iterator<Item = &'static Case> {
    reads::CASES.iter()
}
