//! The profile `careless`: an operator who changes members, restores backups, forces new clusters
//! and starts machines with stale files or a shared template, in any order.
//!
//! The other profiles assume one lineage and one machine for each process, so this one has its own
//! small world. Read `fleet.rs` first, then `operator.rs` and `invariants.rs`.

pub mod cleanup;
mod disk;
pub mod fleet;
mod history;
mod inquiries;
mod invariants;
pub mod machine;
mod network;
mod operator;
pub mod process;
mod situations;
pub mod templates;

use std::panic::{catch_unwind, AssertUnwindSafe};

use super::invariants::checks::{Checked, Violation};
use super::plan::Request;
use super::run::{panic_text, Outcome};
use super::trace::Detail;
use fleet::Fleet;
use operator::Operator;
pub use situations::Situations;

/// Runs one seed.
pub fn run(request: Request, detail: Detail) -> Outcome {
    let mut fleet = Fleet::new(request.seed, detail);
    let result = catch_unwind(AssertUnwindSafe(|| play(&mut fleet)));
    let panicked = |panic: Box<_>| Violation::new("nothing panics", panic_text(&*panic));
    let violation = result.unwrap_or_else(panicked).err();
    if let Some(violation) = &violation {
        fleet.describe_processes();
        fleet.note(|| format!("VIOLATION: {violation}"));
    }
    Outcome { request, violation, trace: fleet.transcript().to_owned(), figures: fleet.figures() }
}

fn play(fleet: &mut Fleet) -> Checked {
    let mut operator = Operator::new(fleet);
    let end = fleet.random.within(15_000, 45_000);
    while fleet.now() < end {
        operator.step(fleet)?;
        fleet.run_ms(50)?;
    }
    cleanup::run(fleet)
}
