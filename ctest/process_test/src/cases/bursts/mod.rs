//! Bursts that earlier releases accepted. Each test returns its shapes, for `crate::bursts` to run.

use crate::bursts::Shape;

mod shapes;

type Case = (&'static str, fn() -> Vec<Shape>);

pub fn all() -> impl Iterator<Item = &'static Case> {
    shapes::CASES.iter()
}

/// The shapes of all tests.
pub fn shapes() -> impl Iterator<Item = Shape> {
    all().flat_map(|(_, shapes)| shapes())
}
