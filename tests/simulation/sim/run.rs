//! One seed from start to verdict.

use std::panic::{catch_unwind, AssertUnwindSafe};

use super::bank::{self, coverage::Coverage};
use super::careless::{self, Situations};
use super::invariants::checks::Violation;
use super::life::Pulse;
use super::plan::{Plan, Profile, Request};
use super::trace::Detail;
use super::world::World;

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// What was run.
    pub request: Request,
    /// The invariant that did not hold.
    pub violation: Option<Violation>,
    /// What happened, as far as it was written down.
    pub trace: String,
    /// Figures.
    pub figures: Figures,
}

/// What is counted to show how much of the snapshot code the runs reach.
pub const SNAPSHOT_FIGURES: [&str; 10] = [
    "saves", "fetches", "loads", "failed operations", "damaged snapshots found",
    "reloads", "pauses", "last-resort saves", "adoptions", "compactions",
];

/// What a run did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Timer ticks of all lives.
    pub ticks: u64,
    /// Turns of all event loops.
    pub turns: u64,
    /// Lives started.
    pub lives: u64,
    /// Logs accepted.
    pub accepted: u64,
    /// Logs delivered, counted once for all replicas.
    pub delivered: u64,
    /// Logs lost.
    pub lost: u64,
    /// Leaderships announced.
    pub leaderships: u64,
    /// Faults.
    pub faults: u64,
    /// Simulated milliseconds.
    pub simulated_ms: u64,
    /// The totals that [`SNAPSHOT_FIGURES`] names.
    pub snapshots: [u64; SNAPSHOT_FIGURES.len()],
    /// Completed additions, updates and removals of members.
    pub member_changes: [u64; 3],
    /// Read barriers that succeeded.
    pub reads: u64,
    /// What the careless operator has brought about.
    pub situations: Situations,
    /// What the bank has gone through.
    pub bank: Coverage,
}

impl Figures {
    /// Both together.
    pub fn add(&mut self, other: &Figures) {
        self.ticks += other.ticks;
        self.turns += other.turns;
        self.reads += other.reads;
        self.situations.add(&other.situations);
        self.bank.add(&other.bank);
        self.lives += other.lives;
        self.accepted += other.accepted;
        self.delivered += other.delivered;
        self.lost += other.lost;
        self.leaderships += other.leaderships;
        self.faults += other.faults;
        self.simulated_ms += other.simulated_ms;
        self.add_snapshots(other.snapshots);
        self.member_changes.iter_mut().zip(other.member_changes).for_each(|(total, count)| *total += count);
    }

    fn add_snapshots(&mut self, counts: [u64; SNAPSHOT_FIGURES.len()]) {
        self.snapshots.iter_mut().zip(counts).for_each(|(total, count)| *total += count);
    }
}

/// Runs one seed. A panic of the code under test is a violation like any other.
pub fn run(request: Request, detail: Detail) -> Outcome {
    if request.profile == Profile::Careless {
        return careless::run(request, detail);
    }
    if request.profile == Profile::Cluster {
        return super::shards::run(request, detail);
    }
    if matches!(request.profile, Profile::Bank | Profile::Doubt | Profile::Promise | Profile::Undo) {
        return bank::run(request, detail);
    }
    let mut world = World::new(Plan::new(request), detail);
    let result = catch_unwind(AssertUnwindSafe(|| world.run()));
    let violation = match result {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(violation),
        Err(panic) => Some(Violation { check: "nothing panics", text: panic_text(panic.as_ref()) }),
    };
    let now = world.now();
    if let Some(violation) = &violation {
        // After a panic a replica may not answer.
        for life in world.lives.iter().filter(|_| violation.check != "nothing panics") {
            if life.pulse != Pulse::Ended {
                let status = life.replica.status();
                world.trace.story(now, life.process, || format!("at the end, run {}: {status:?}", life.run));
            }
        }
        world.trace.world(now, || format!("VIOLATION: {violation}"));
    }
    Outcome { request, violation, trace: world.trace.text().to_string(), figures: figures(&world) }
}

pub(super) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|text| text.to_string()))
        .unwrap_or_else(|| "a panic without words".into())
}

/// What has happened in `world` so far.
pub fn figures(world: &World) -> Figures {
    let mut figures = Figures {
        ticks: world.ticks,
        turns: world.turns,
        lives: world.lives.len() as u64,
        delivered: world.checks.delivered(),
        faults: world.faults.counts.iter().sum(),
        simulated_ms: world.now() / 1_000,
        member_changes: world.membership.as_ref().map_or([0; 3], |it| it.completed),
        reads: world.reads.succeeded,
        ..Figures::default()
    };
    for life in &world.lives {
        let [accepted, _, _, lost] = life.account.totals();
        figures.accepted += accepted;
        figures.lost += lost;
        figures.leaderships += life.account.announcements;
        figures.add_snapshots(life.snapshots.figures());
    }
    let [.., compactions] = &mut figures.snapshots;
    *compactions = world.processes.iter().map(|process| process.disk.compactions()).sum();
    figures
}
