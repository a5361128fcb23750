//! Runs a host without a network, and finds what would make its replicas differ.
//!
//! This file has the runs. `subject.rs` calls one host and compares it with the first run,
//! `directory.rs` has its files, and `findings.rs` the results.
//!
//! There is no stand-in for a `Shard`. A shard is started with a finished host, so every host can
//! exist without one, and it reports its files through [`super::Log::mark_persisted`] here.

mod directory;
mod findings;
mod subject;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::{Host, HostError};
pub use findings::{Coverage, HostFault, Stage};
use subject::{NewHost, Subject};

/// A clock that counts seconds has advanced after this.
const PAUSE: Duration = Duration::from_millis(1_100);
/// The number of saves or restarts in a run.
const POINTS: usize = 24;
const SHORT_BATCH_LOGS: usize = 8;
/// The apply workers end a batch there.
const BATCH_LOGS_MAX: usize = 1_024;

/// Tests that a host gives the same results on every replica, whatever that has done before.
///
/// `new_host` makes a host that keeps its files, if it has any, in the given directory. That is
/// empty, except for a restart. Only one host exists at a time. Each of `logs` is a partition and
/// its bytes. They should use every kind of request, with some that depend on earlier ones.
///
/// The logs are applied singly, and then again after a second, in batches, through saves and loads,
/// and through restarts if the host has its own files. Each response and digest must be as in the
/// first run. The database is hashed after every log, so a few hundred logs take a few seconds.
///
/// ```
/// # use std::io::{self, Read, Write};
/// # use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
/// # use mako_raft::{shard::Stage, Host, Log};
/// #[derive(Default)]
/// struct Tickets(AtomicU64);
///
/// impl Host for Tickets {
///     fn apply(&self, _: Log<'_>) -> Vec<u8> {
///         self.0.fetch_add(1, Relaxed).to_string().into_bytes()
///     }
///     // These forget the last ticket.
///     fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> { Ok(()) }
///     fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> { Ok(()) }
/// }
///
/// let fault = mako_raft::test_host(|_| Ok(Tickets::default()), &[(0, "next"); 2]).unwrap_err();
/// assert_eq!((fault.stage, fault.log), (Stage::Load, Some(1)));
/// ```
///
/// # Errors
/// The first difference or failed callback, with the log or save at which it appeared.
pub fn test_host<H: Host>(
    mut new_host: impl FnMut(&Path) -> Result<H, HostError>,
    logs: &[(u32, impl AsRef<[u8]>)],
) -> Result<Coverage, HostFault> {
    let logs: Vec<_> = logs.iter().map(|(partition, bytes)| (*partition, bytes.as_ref())).collect();
    run_all(&mut |directory| Ok(Arc::new(new_host(directory)?)), &logs)
}

fn run_all(new_host: NewHost<'_>, logs: &[(u32, &[u8])]) -> Result<Coverage, HostFault> {
    let (subject, coverage) = Subject::record(new_host, logs)?;
    let mut tester = Tester { subject, end: logs.len(), random: SmallRng::seed_from_u64(0) };
    std::thread::sleep(PAUSE);
    tester.run_batches(Stage::Repetition, |_| 1)?;
    tester.run_batches(Stage::Batches, |random| random.gen_range(2..=SHORT_BATCH_LOGS))?;
    tester.run_batches(Stage::Batches, |_| BATCH_LOGS_MAX)?;
    if coverage.has_own_files {
        tester.run_restarts()?;
    }
    if coverage.has_snapshots {
        tester.run_loads()?;
        tester.run_loads_over_newer_state(coverage.has_own_files)?;
    }
    Ok(coverage)
}

/// A position is the number of logs that have been applied.
struct Tester<'a> {
    subject: Subject<'a>,
    end: usize,
    random: SmallRng,
}

impl Tester<'_> {
    fn run_batches(
        &mut self,
        stage: Stage,
        length: impl Fn(&mut SmallRng) -> usize,
    ) -> Result<(), HostFault> {
        self.subject.begin(stage)?;
        while self.subject.position() < self.end {
            let end = self.end.min(self.subject.position() + length(&mut self.random));
            self.subject.apply_batch(end)?;
            self.subject.compare_digests()?;
        }
        Ok(())
    }

    fn run_restarts(&mut self) -> Result<(), HostFault> {
        for ends_batch in [false, true] {
            self.subject.begin(Stage::Restart)?;
            for point in self.points() {
                self.advance(point.saturating_sub(1))?;
                self.subject.apply_until(point)?;
                if ends_batch {
                    self.subject.end_batches()?;
                }
                self.subject.restart()?;
            }
        }
        Ok(())
    }

    fn run_loads(&mut self) -> Result<(), HostFault> {
        self.subject.begin(Stage::Load)?;
        for point in self.points() {
            self.advance(point)?;
            let later = self.later_position();
            let snapshot = self.subject.save(later)?;
            self.subject.replace_host()?;
            self.subject.load(&snapshot)?;
        }
        Ok(())
    }

    fn run_loads_over_newer_state(&mut self, has_own_files: bool) -> Result<(), HostFault> {
        self.subject.begin(Stage::LoadOverNewerState)?;
        for point in self.points() {
            self.advance(point)?;
            let later = self.later_position();
            let snapshot = self.subject.save(later)?;
            self.advance(if point == 0 { self.end } else { later })?;
            self.subject.load(&snapshot)?;
            if has_own_files {
                self.subject.restart()?;
            }
        }
        Ok(())
    }

    /// Seeded positions in ascending order, with the first and the last.
    fn points(&mut self) -> Vec<usize> {
        let count = POINTS.min(self.end);
        let mut points = rand::seq::index::sample(&mut self.random, self.end, count).into_vec();
        points.extend([0, self.end]);
        points.sort_unstable();
        points.dedup();
        points
    }

    fn later_position(&mut self) -> usize {
        self.end.min(self.subject.position() + self.random.gen_range(1..=SHORT_BATCH_LOGS))
    }

    /// It computes no digest, which might hide a fault by changing the host.
    fn advance(&mut self, position: usize) -> Result<(), HostFault> {
        while self.subject.position() < position {
            let end = position.min(self.later_position());
            self.subject.apply_batch(end)?;
        }
        Ok(())
    }
}
