//! Shards of `ctest/node` under load and random faults. A *round* is one fault, the recovery, and a
//! check of every callback on every replica. A *history* is the rounds of one shard.
//!
//! - `faults.rs`: the faults. Start here
//! - `round.rs`: the random steps that they consist of
//! - `shard.rs`: the processes, their load, and the waits
//! - `links.rs`, `proxy.rs`: the links between the processes
//! - `audit.rs`: the checks after a round
//! - `planted.rs`: the bugs that those checks must find
//! - `options.rs`, `figures.rs`: the command line and the summary

mod audit;
mod faults;
mod figures;
mod links;
mod options;
mod planted;
mod proxy;
mod round;
mod shard;

use std::panic::{catch_unwind, resume_unwind, AssertUnwindSafe};
use std::time::{Duration, Instant};

pub use audit::Audit;
use audit::Findings;
use figures::Figures;
pub use options::Options;
use round::Round;
pub use shard::{LoadedShard, Setup};

use crate::harness::injector::Injector;
use crate::harness::sandbox::Sandbox;
use crate::network::Firewall;

/// The records of a history are read in full after each round, which limits its length.
const ROUNDS_PER_HISTORY: usize = 12;
/// If none of this many shards can have a fault that matches `--only`, the name is wrong.
const SHARDS_TO_TRY: u64 = 100;
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// A planted bug may prevent the recovery.
const PLANTED_RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Ends at the first failed check.
pub fn run(options: Options) {
    let mut campaign = Campaign::new(options);
    campaign.run();
    campaign.figures.print(campaign.began.elapsed());
}

/// The hosts must load the library that `scripts/plant.sh` prepares.
pub fn find_planted_bugs() {
    let mut missed = Vec::new();
    for planted in planted::BUGS {
        let search = || {
            let mut campaign = Campaign::new(Options::to_find(planted));
            campaign.run();
            campaign.has_found_bug
        };
        if !catch_unwind(search).unwrap_or(false) {
            println!("NOT FOUND: {}: no check reported {:?}", planted.bug, planted.message);
            missed.push(planted.bug);
        }
    }
    assert!(missed.is_empty(), "these planted bugs were not found: {missed:?}");
}

struct Campaign {
    options: Options,
    sandbox: Option<Sandbox>,
    firewall: Option<Firewall>,
    began: Instant,
    figures: Figures,
    /// The current step, for the report of a failure.
    step: String,
    has_found_bug: bool,
}

impl Campaign {
    fn new(options: Options) -> Self {
        let sandbox = if options.is_plain { Err("--plain".into()) } else { Sandbox::enter() };
        println!("campaign with seed {}", options.seed);
        let sandbox =
            sandbox.inspect_err(|why| println!("no firewall rules or full disks: {why}")).ok();
        let firewall = sandbox.and_then(|sandbox| {
            Firewall::install_in(sandbox)
                .inspect_err(|why| println!("no firewall rules: {why}"))
                .ok()
        });
        Self {
            options,
            sandbox,
            firewall,
            began: Instant::now(),
            figures: Figures::default(),
            step: String::new(),
            has_found_bug: false,
        }
    }

    fn run(&mut self) {
        let (first, last) = self.options.history.map_or((0, u64::MAX), |only| (only, only));
        for history in first..=last {
            self.run_history(history);
            if self.is_over() || history >= SHARDS_TO_TRY && self.figures.rounds() == 0 {
                break;
            }
        }
        assert!(
            self.has_found_bug || self.figures.rounds() > 0,
            "no round ran: these shards have no fault whose name contains {:?}",
            self.options.only
        );
    }

    fn is_over(&self) -> bool {
        self.has_found_bug
            || self.options.rounds.is_some_and(|it| self.figures.rounds() >= it)
            || self.options.duration.is_some_and(|it| self.began.elapsed() >= it)
    }

    /// It draws the same numbers whatever the options and the rights are.
    fn draw_setup(&self, history: u64, injector: &mut Injector<&str>) -> Setup {
        let voters = if injector.chance(1, 4) { 5 } else { 3 };
        let (has_preferred_leader, has_firewall) = (injector.chance(2, 3), injector.chance(1, 2));
        let small_disk = injector.between(0..=voters - 1);
        let is_durable = self.options.is_durable.unwrap_or(history % 2 == 1);
        let planted = self.options.planted;
        Setup {
            voters,
            is_durable,
            has_preferred_leader: planted
                .map_or(has_preferred_leader, |it| it.has_preferred_leader),
            firewall: self.firewall.clone().filter(|_| has_firewall),
            small_disk: is_durable.then_some(small_disk).zip(self.sandbox),
            planted_bug: planted.map(|it| it.bug),
        }
    }

    fn run_history(&mut self, history: u64) {
        let mut injector = Injector::new(self.options.seed ^ history.rotate_left(32));
        let mut shard = LoadedShard::new(self.draw_setup(history, &mut injector));
        if faults::possible(&shard, &self.options.only).is_empty() {
            return;
        }
        println!("history {history}: {}", shard.setup());
        let rounds = AssertUnwindSafe(|| self.run_rounds(&mut shard, &mut injector));
        let Err(panic) = catch_unwind(rounds) else { return };

        let mut message = panic.downcast_ref::<String>().cloned().unwrap_or_default();
        if let Some(violation) = shard.find_violation().filter(|it| !message.contains(&it.detail)) {
            message += &format!("; and {violation:?}");
        }
        if let Some(planted) = self.options.planted.filter(|it| message.contains(it.message)) {
            println!("found {} {}: {message}", planted.bug, self.step);
            self.has_found_bug = true;
            return;
        }
        println!("FAILED in history {history} ({}), {}: {message}", shard.setup(), self.step);
        println!("To repeat these faults: {}", self.options.repeat_command(history));
        // A shard that is dropped during a panic prints its logs and keeps its files.
        resume_unwind(panic);
    }

    fn run_rounds(&mut self, shard: &mut LoadedShard, injector: &mut Injector<&'static str>) {
        // A short campaign divides its rounds between the two kinds of storage.
        let kinds = if self.options.is_durable.is_none() { 2 } else { 1 };
        let limit =
            self.options.rounds.unwrap_or(usize::MAX).div_ceil(kinds).min(ROUNDS_PER_HISTORY);
        self.step = "at the start".into();
        shard.start_all();
        let (mut rounds, mut findings) = (0, Findings::default());
        while rounds < limit && !self.is_over() {
            let possible = faults::possible(shard, &self.options.only);
            if possible.is_empty() {
                break;
            }
            // The number of choices in a round depends on timing, so each round has its own seed.
            findings =
                self.run_round(shard, injector.pick(&possible), injector.between(0..=u64::MAX));
            rounds += 1;
        }
        self.step = "at the shutdown".into();
        shard.shut_down();
        self.figures.add_history(shard, rounds, &findings);
    }

    fn run_round(&mut self, shard: &mut LoadedShard, fault: &'static str, seed: u64) -> Findings {
        let (number, began) = (self.figures.rounds() + 1, Instant::now());
        self.step = format!("in round {number}, during \"{fault}\"");
        let mut round = Round::begin(shard, Injector::new(seed));
        faults::apply(fault, &mut round);
        let failover_began_us = round.end();

        self.step = format!("in round {number}, after \"{fault}\"");
        let timeout = self.options.planted.map_or(RECOVERY_TIMEOUT, |_| PLANTED_RECOVERY_TIMEOUT);
        let healed = Instant::now();
        shard.await_voters(timeout);
        shard.load_for(Duration::from_millis(50));
        shard.stop_load();
        shard.await_convergence(timeout);
        let recovery = healed.elapsed();
        let mut findings = shard.check();

        let failover = failover_began_us.and_then(|began_us| {
            let election_us = findings.elections_us.iter().filter(|&&it| it > began_us).min()?;
            Some(Duration::from_micros(election_us.abs_diff(began_us)))
        });
        let election = failover.map(|it| format!(", next leader after {} ms", it.as_millis()));
        println!(
            "round {number}: {fault}{}, {} lost; converged after {} ms; {} logs; {:.1} s",
            election.unwrap_or_default(),
            findings.losses.len(),
            recovery.as_millis(),
            findings.logs,
            began.elapsed().as_secs_f64()
        );
        self.figures.add_round(fault, failover, recovery, std::mem::take(&mut findings.losses));
        findings
    }
}
