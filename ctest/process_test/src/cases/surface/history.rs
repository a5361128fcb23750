//! The history test on `ctest/mako_stand_in`, and the bugs that it must find. They are planted by
//! `ctest/mako_history/plant.cmake`.

use std::assert_matches;
use std::panic::{catch_unwind, AssertUnwindSafe};

use serializability::AnomalyKind;

use crate::harness::injector::Injector;
use crate::harness::programs;
use crate::history::{self, Cluster, Fault};

cases! {
    a_history_on_a_stand_in_is_strictly_serializable,
    the_history_test_finds_an_abort_in_a_load,
    the_history_test_finds_a_helper_without_a_hold,
    the_history_test_finds_a_helper_that_hides_a_failed_call,
}

const MAKO_CONFIG: &str = "2 127.0.0.1";
/// One lost install shows a faulty helper in about nine runs of ten, so the test loses several.
const LOST_INSTALLS: [Fault; 6] = [Fault::LoseInstall; 6];

fn a_history_on_a_stand_in_is_strictly_serializable() {
    let cluster = Cluster::start(&programs::path("mako_lists"), MAKO_CONFIG, &[], false);
    let faults = [&Fault::ALL[..], &LOST_INSTALLS].concat();
    let coverage = history::verify(cluster, &faults, faults.len(), 1);
    assert!(coverage.dropped > 0, "no transaction was dropped");
}

fn start_with(bug: &str) -> Cluster {
    Cluster::start(
        &programs::path("mako_lists_planted"),
        MAKO_CONFIG,
        &[("PLANTED_BUG", bug)],
        false,
    )
}

fn the_history_test_finds_an_abort_in_a_load() {
    let mut cluster = start_with("abort_in_load");
    let run = || history::run(&mut cluster, &mut Injector::new(1), &[Fault::RestartFromSnapshot]);
    let panic = catch_unwind(AssertUnwindSafe(run)).expect_err("the bug was not found");
    assert!(panic.downcast_ref::<String>().is_some_and(|it| it.contains("SIGABRT")));
}

fn the_history_test_finds_a_helper_without_a_hold() {
    assert_loses_a_write("no_hold");
}

fn the_history_test_finds_a_helper_that_hides_a_failed_call() {
    assert_loses_a_write("no_call_failed");
}

fn assert_loses_a_write(bug: &str) {
    let mut cluster = start_with(bug);
    let result = history::run(&mut cluster, &mut Injector::new(1), &LOST_INSTALLS);
    let anomaly = result.expect_err("the bug was not found");
    println!("{anomaly}");
    use AnomalyKind::{LostUpdate, LostWrite, MissingRow};
    assert_matches!(anomaly.kind, LostUpdate | LostWrite | MissingRow);
}
