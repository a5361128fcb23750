//! Ends a program that would otherwise continue without replication.
//!
//! Mako's own startup ignores the results of `setup` and `setup2`, cannot learn the fate of a log,
//! and executes only in the designated process. Such a program declares that, and the library then
//! reports every failure through the exit status of the process.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Mutex;
use std::time::Duration;

use super::{directory, HelperError};
use crate::config::settings::ElectionCodes;
use crate::config::{Settings, Topology};
use crate::ids::PartitionId;
use crate::runtime::threads::sync::locked;
use crate::sys::{cancel, exit, signals};

/// How long the last message may take to reach standard error.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The host's declaration. It is kept across a shutdown.
static DECLARATION: Mutex<Option<Declaration>> = Mutex::new(None);
static IS_FAILING: AtomicBool = AtomicBool::new(false);

struct Declaration {
    election_codes: Option<ElectionCodes>,
    /// From `setup` until the next one, if this process is the one that executes.
    run: Option<Run>,
}

#[derive(Default)]
struct Run {
    /// The ticket of each partition's end signal. Mako's followers shut down once they have seen
    /// one, so the logs from there on are no part of the run.
    ends: BTreeMap<u32, u64>,
}

/// Declares that only the designated process executes. `election_codes` replaces the default of
/// that setting.
///
/// # Errors
/// `Invalid` for wrong codes, and `Order` after `setup`. Nothing is declared then.
pub fn declare(election_codes: Option<&str>) -> Result<(), HelperError> {
    const CALL: &str = "mako_raft_declare_sole_executor";
    let election_codes = election_codes.map(ElectionCodes::parse).transpose();
    let election_codes = election_codes
        .map_err(|error| HelperError::Invalid(format!("{CALL}: election_codes: {error}")))?;
    if directory::known_partitions().is_some() {
        return Err(HelperError::Order(format!("{CALL} must be called before setup")));
    }
    *locked(&DECLARATION) = Some(Declaration { election_codes, run: None });
    Ok(())
}

pub fn is_declared() -> bool {
    locked(&DECLARATION).is_some()
}

pub(super) fn election_codes(settings: &Settings) -> ElectionCodes {
    match locked(&DECLARATION).as_ref().and_then(|declaration| declaration.election_codes) {
        Some(declared) if !settings.has_election_codes => declared,
        _ => settings.election_codes,
    }
}

/// `setup` has succeeded.
pub(super) fn begin_run(topology: &Topology) {
    let is_designated = topology.groups().iter().any(|group| group.designated == Some(topology.me));
    if let Some(declaration) = &mut *locked(&DECLARATION) {
        declaration.run = is_designated.then(Run::default);
    }
}

/// Returns `None` unless this process is the sole executor.
fn with_run<T>(action: impl FnOnce(&mut Run) -> T) -> Option<T> {
    locked(&DECLARATION).as_mut()?.run.as_mut().map(action)
}

/// `setup` or `setup2` has failed.
pub fn start_failed(cause: &str) {
    if is_declared() {
        fail(&format!("replication could not start: {cause}"));
    }
}

/// The host is about to submit an empty log.
pub(super) fn end_signalled(partition: u32) {
    with_run(|run| {
        let accepted = directory::port(partition).map_or(0, |port| port.counters().accepted);
        run.ends.entry(partition).or_insert(accepted + 1);
    });
}

pub(super) fn log_refused(partition: u32, reason: &str) {
    if is_part_of_run(partition, u64::MAX) {
        fail(&format!("partition {partition}: an executed log was dropped: {reason}"));
    }
}

pub(super) fn logs_lost(PartitionId(partition): PartitionId, tickets: &Range<u64>) {
    if !is_part_of_run(partition, tickets.start) {
        return;
    }
    let cause = directory::port(partition).and_then(|port| port.failure()).unwrap_or_else(|| {
        "they had not been committed and delivered when this process stopped leading or shut down; \
         check that a majority of the processes runs and is connected"
            .to_owned()
    });
    let logs = tickets.end - tickets.start;
    fail(&format!("partition {partition}: {logs} executed logs were lost: {cause}"));
}

/// The replica has stopped itself, so every further log would be dropped.
pub(super) fn replica_stopped(reason: &str) {
    if with_run(|_| ()).is_some() {
        fail(reason);
    }
}

fn is_part_of_run(partition: u32, ticket: u64) -> bool {
    with_run(|run| run.ends.get(&partition).is_none_or(|&end| ticket < end)) == Some(true)
}

/// Does not return if another thread is ending the process, so that status 0 cannot overtake it.
pub(super) fn await_failure() {
    while IS_FAILING.load(Ordering::SeqCst) {
        std::thread::sleep(WRITE_TIMEOUT);
    }
}

/// Writes `cause` to standard error, whatever `RUST_LOG` and the log sink say, and ends the process.
fn fail(cause: &str) -> ! {
    cancel::hold_off_for_good();
    if IS_FAILING.swap(true, Ordering::SeqCst) {
        await_failure();
    }
    // The earlier messages come first. This wait is bounded too.
    log::logger().flush();
    let line = format!("mako-raft: exiting with status 1: {cause}\n");
    // A pipe that nobody reads would block the write for ever.
    let watchdog = || {
        std::thread::sleep(WRITE_TIMEOUT);
        exit::fail_at_once()
    };
    let _ = signals::blocked(|| std::thread::Builder::new().spawn(watchdog));
    signals::without_sigpipe(|| _ = std::io::stderr().write_all(line.as_bytes()));
    exit::fail_at_once()
}
