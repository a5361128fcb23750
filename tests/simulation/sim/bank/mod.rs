//! The profiles `bank` and `undo`: a host that executes first and uses the watermark, under failovers.
//!
//! The other profiles expect every committed log to be replayed, so this one has its own processes
//! and invariants. It shares their network, disks and spill.
//!
//! - `host.rs`, `database.rs`: the bank. Read these first
//! - `audit.rs`, `floor.rs`: the invariants of its data, and of the replay floor
//! - `formats.rs`: the formats that the hosts declare
//! - `process.rs`: a replica with its threads, which are in `executor.rs` and `applier.rs`
//! - `cluster.rs`, `roster.rs`: the processes and the loop over events
//! - `faults.rs`, `operator.rs`, `maintenance.rs`, `backup.rs`: what happens to them
//! - `doubt.rs`, `promise.rs`: two further profiles with the same processes

mod applier;
pub mod audit;
pub mod backup;
pub mod cluster;
pub mod context;
pub mod coverage;
pub mod database;
pub mod doubt;
mod executor;
pub mod faults;
pub mod floor;
pub mod formats;
pub mod host;
mod intake;
pub mod maintenance;
pub mod operator;
pub mod plan;
pub mod process;
pub mod promise;
mod roster;

use std::panic::{catch_unwind, AssertUnwindSafe};

use super::invariants::checks::{Checked, Violation};
use super::plan::{Profile, Request};
use super::run::{panic_text, Figures, Outcome};
use super::trace::Detail;
use cluster::Cluster;
use coverage::Situation;
use faults::Injector;
use plan::Plan;

/// Runs one seed.
pub fn run(request: Request, detail: Detail) -> Outcome {
    let (plan, play): (_, fn(&mut Cluster) -> Checked) = match request.profile {
        Profile::Doubt => (doubt::plan(request.seed), doubt::play),
        Profile::Promise => (promise::plan(request.seed), promise::play),
        Profile::Undo => (Plan { has_undo: true, ..Plan::new(request.seed) }, play),
        _ => (Plan::new(request.seed), play),
    };
    let mut cluster = Cluster::new(plan, detail);
    let result = catch_unwind(AssertUnwindSafe(|| play(&mut cluster)));
    if let Ok(Err(_)) = result {
        note_statuses(&mut cluster);
    }
    let panicked = |panic: Box<_>| Violation::new("nothing panics", panic_text(&*panic));
    let violation = result.unwrap_or_else(panicked).err();
    if let Some(violation) = &violation {
        cluster.cx.note(|| format!("VIOLATION: {violation}"));
    }
    let trace = cluster.cx.trace.text().to_owned();
    Outcome { request, violation, trace, figures: figures(&cluster) }
}

pub fn note_statuses(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster
            .with(id, |it, cx| cx.story(id, || format!("at the end: {:?}", it.replica.status())));
    }
}

pub fn play(cluster: &mut Cluster) -> Checked {
    operator::bootstrap(cluster)?;
    Injector::new(cluster).run()?;
    operator::finish(cluster)
}

/// The figures for logs count transactions here.
pub fn figures(cluster: &Cluster) -> Figures {
    let cx = &cluster.cx;
    let (accepted, delivered) = (u64::from(cx.audit.executed()), cx.audit.settled().count());
    Figures {
        ticks: cx.ticks,
        lives: cluster.lives(),
        faults: cluster.faults(),
        leaderships: cx.coverage.of(Situation::Election),
        accepted,
        delivered,
        lost: accepted - delivered,
        simulated_ms: cx.schedule.now / 1_000,
        bank: cx.coverage,
        ..Figures::default()
    }
}
