//! A test that needs a process to itself: it closes descriptors, gives up rights, counts memory, or
//! leaves threads behind.

use std::io::Write;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::path::Path;

use super::process::this_test;
use super::SOON;

/// Where the child writes why it failed.
const REPORT: &str = "MAKO_RAFT_TEST_REPORT";

/// Runs `body` in a process of its own, which is this program with the calling test alone. `body`
/// gets a path for a data directory, where nothing is yet.
pub fn in_a_process(body: impl Fn(&Path)) {
    if let Some(report) = std::env::var_os(REPORT) {
        be_the_child(Path::new(&report), &body);
    }
    let place = tempfile::tempdir().unwrap();
    let report = place.path().join("report");
    let child = this_test().env(REPORT, &report).output().unwrap();
    let ended = std::fs::read_to_string(&report).unwrap_or_else(|error| error.to_string());
    assert_eq!(ended, "passed", "{child:?}");
}

fn be_the_child(report: &Path, body: &impl Fn(&Path)) -> ! {
    // Whoever waits for a child that hangs then sees its end.
    // SAFETY: takes a number only.
    unsafe { libc::alarm(4 * SOON.as_secs() as u32) };
    // Opened now: later the child may have no right to.
    let mut file = std::fs::File::create(report).unwrap();
    let ended = catch_unwind(AssertUnwindSafe(|| body(&report.with_extension("data"))));
    let why = ended.err().map(|panic| match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => panic.downcast::<&str>().map_or("panicked".into(), |text| (*text).into()),
    });
    file.write_all(why.as_deref().unwrap_or("passed").as_bytes()).unwrap();
    // The test's own harness would print, and run destructors that may wait.
    std::process::exit(0);
}
