//! One seed, from its start to its verdict.

use std::panic::{catch_unwind, AssertUnwindSafe};

use super::campaign::{Record, Verdict};
use super::checks::exemptions::Exemption;
use super::checks::{core, ensure, promise, recovery, Checked, Violation};
use super::coverage::Coverage;
use super::faults::{self, Fault};
use super::operator;
use super::plan::{Feature, Plan, Request};
use super::situations::Situation;
use super::table::Set;
use super::trace::Detail;
use super::world::World;

pub const NOTHING_PANICS: &str = "nothing panics";

#[derive(Clone, Debug)]
pub struct Outcome {
    pub request: Request,
    pub violation: Option<Violation>,
    pub record: Record,
    pub trace: String,
    /// Of the trace and of every message, unless the run had no trace.
    pub hash: u64,
    pub coverage: Coverage,
    pub features: Set<Feature>,
    /// The faults that have struck.
    pub faults: Set<Fault>,
    /// The awaited situations that the run has not reached.
    pub awaited: Set<Situation>,
}

pub fn run(request: Request, detail: Detail) -> Outcome {
    run_world(World::new(Plan::new(request), detail))
}

/// A panic of the code under test is a violation like any other.
pub fn run_world(mut world: World) -> Outcome {
    let violation = match catch_unwind(AssertUnwindSafe(|| play(&mut world))) {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => {
            world.trace_statuses();
            Some(violation)
        }
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default().into();
            world.violation().or(Some(Violation { check: NOTHING_PANICS, text }))
        }
    };
    if let Some(violation) = &violation {
        world.cx.note(|| format!("VIOLATION: {violation}"));
    }
    let simulated_ms = world.now() / 1_000 * u64::from(world.cx.plan.shards);
    world.cx.coverage.simulated_ms = simulated_ms;
    let verdict = match violation {
        Some(_) => Verdict::Failed,
        None if world.cx.is_audited => Verdict::Passed,
        None => Verdict::Inconclusive,
    };
    let request = world.cx.plan.request;
    Outcome {
        request,
        record: Record {
            request,
            verdict,
            exemptions: world.cx.exemptions(),
            settling: world.cx.settling,
        },
        violation,
        trace: world.cx.trace.text().to_owned(),
        hash: world.cx.trace.hash(),
        features: world.cx.plan.features,
        faults: world.struck,
        awaited: world.awaited,
        coverage: world.cx.coverage,
    }
}

/// The course of every run.
pub fn play(world: &mut World) -> Checked {
    operator::deploy(world)?;
    faults::inject(world)?;
    if world.cx.plan.has(Feature::LastingFaults) {
        core::check(world)?;
    }
    if world.cx.plan.has(Feature::TakeAway) {
        promise::check(world)?;
    }
    if world.cx.plan.faults.has(Fault::RollBack) && faults::roll_back(world)? {
        world.cx.exempt(Exemption::RolledBack);
        return Ok(());
    }
    recovery::finish(world)?;
    if world.cx.plan.faults.has(Fault::OldMembers) && world.cx.is_audited {
        let has_struck = faults::old_members::strike(world)?;
        world.cx.exempt_if(!has_struck, Exemption::NoChangeOfMembers);
        recovery::last_fault::check(world)?;
    }
    let is_exempt = world.cx.exemptions().iter().any(|it| it.row().skips_audit);
    ensure(world.cx.is_audited || is_exempt, "only an exemption skips the final audit", || {
        world.summary()
    })
}
