//! The profile `cluster`: two to four shards of the bank, whose transfers span them.
//!
//! Each shard is a [`bank::cluster::Cluster`](super::bank::cluster::Cluster) with its own processes,
//! network and invariants. This folder adds what lies between them.
//!
//! - `teller.rs`: the host's workers, helpers and locks. Read this first
//! - `history.rs`: the invariants across shards
//! - `world.rs`: the shards on one clock, and the calls and reports between them
//! - `faults.rs`: what happens to them, and the checks at the end

pub mod faults;
pub mod history;
pub mod teller;
pub mod world;

use std::panic::{catch_unwind, AssertUnwindSafe};

use super::bank;
use super::invariants::checks::Violation;
use super::plan::Request;
use super::run::{panic_text, Figures, Outcome};
use super::trace::Detail;
use teller::Mistake;
use world::World;

/// Runs one seed.
pub fn run(request: Request, detail: Detail) -> Outcome {
    run_with(request, detail, None)
}

/// The same with a mistake in every host.
pub fn run_with(request: Request, detail: Detail, mistake: Option<Mistake>) -> Outcome {
    let mut world = World::new(world::plans(request.seed, mistake), detail);
    let result = catch_unwind(AssertUnwindSafe(|| faults::play(&mut world)));
    if let Ok(Err(_)) = result {
        world.shards.iter_mut().for_each(bank::note_statuses);
    }
    let panicked = |panic: Box<_>| Violation::new("nothing panics", panic_text(&*panic));
    let violation = result.unwrap_or_else(panicked).err();
    let mut figures = Figures::default();
    for shard in &world.shards {
        figures.add(&bank::figures(shard));
    }
    let mut trace = world.trace();
    trace.extend(violation.iter().map(|it| format!("VIOLATION: {it}\n")));
    Outcome { request, violation, trace, figures }
}
