//! The tests that ctest runs, each in a process of its own. The test `GROUP.NAME` is the function
//! `NAME` in the module `GROUP`.

use crate::network::Network;
use crate::shard::Plan;

/// Defines the module's list of tests. The compiler reports an unlisted test as unused.
macro_rules! cases {
    ($($name:ident,)*) => {
        pub const CASES: &[super::Case] = &[$((stringify!($name), $name)),*];
    };
}

pub mod bursts;
mod cluster;
mod examples;
pub mod network;
mod pods;
mod restarts;
pub mod shards;
pub mod snapshots;
mod surface;
mod wan;

type Case = (&'static str, fn());

pub struct Test {
    pub name: String,
    pub run: Box<dyn FnOnce()>,
}

pub fn all() -> Vec<Test> {
    let mut tests = Vec::new();
    tests.extend(group("bursts", bursts::all(), |case| crate::bursts::verify(&case())));
    tests.extend(group("cluster", cluster::all(), |case| case()));
    tests.extend(group("network", network::all(), |case| {
        Network::start();
        case(Plan::default());
    }));
    tests.extend(group("pods", pods::all(), |case| case()));
    tests.extend(group("restarts", restarts::all(), |case| case()));
    tests.extend(group("shards", shards::all(), |case| case(Plan::default())));
    tests.extend(group("snapshots", snapshots::all(), |case| case(Plan::default())));
    tests.extend(group("examples", examples::CASES, |case| case()));
    tests.extend(group("surface", surface::all(), |case| case()));
    tests.extend(group("wan", wan::CASES, |case| case()));
    tests
}

/// `call` supplies the arguments that the functions of this group take.
fn group<F: Copy + 'static>(
    group: &'static str,
    cases: impl IntoIterator<Item = &'static (&'static str, F)>,
    call: fn(F),
) -> impl Iterator<Item = Test> {
    cases.into_iter().map(move |&(name, case)| Test {
        name: format!("{group}.{name}"),
        run: Box::new(move || call(case)),
    })
}
