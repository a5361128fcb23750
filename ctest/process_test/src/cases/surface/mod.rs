//! The tests of the C++ headers that need several replicas.

use super::Case;

mod history;
mod last_tree;
mod stand_in;
mod views;

pub fn all() -> impl Iterator<Item = &'static Case> {
    last_tree::CASES.iter().chain(stand_in::all()).chain(history::CASES).chain(views::CASES)
}
