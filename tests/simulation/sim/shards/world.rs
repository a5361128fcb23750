//! The shards on one clock, and the calls and reports between them.

use std::collections::BTreeMap;

use mako_raft::types::cluster::{ClusterMessage, ClusterState, Place, ShardReport};

use super::history::History;
use super::teller::{Message, Mistake};
use crate::sim::bank::cluster::{Cluster, LIVENESS_MS};
use crate::sim::bank::coverage::Situation;
use crate::sim::bank::plan::Plan;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::random::Random;
use crate::sim::trace::Detail;

/// The shards of a seed. They differ in everything but their partitions and their regions.
pub fn plans(seed: u64, mistake: Option<Mistake>) -> Vec<Plan> {
    let mut random = Random::new(seed ^ 0x636c_7573);
    let (shards, common) = (random.pick(&[2, 2, 2, 3, 3, 4]), Plan::plain(seed));
    let cross_permille = random.pick(&[300, 700]);
    let plan = |shard| {
        let mut own = Plan::plain(random.next());
        // Nothing throttles a cluster, so its held logs need room for one round of releases.
        own.limits.log_memory_bytes *= 2;
        let changes_members = random.chance(250);
        Plan {
            place: Some(Place { name: "bank".into(), shard, shards }),
            voters: if shard == 0 { common.voters } else { 3 + u16::from(changes_members) },
            partitions: common.partitions.min(3),
            latency_us: common.latency_us,
            durable: common.durable,
            declares_formats: common.declares_formats,
            changes_members,
            has_undo: true,
            call_timeout_us: 1_500_000,
            cross_permille,
            mistake,
            ..own
        }
    };
    (0..shards).map(plan).collect()
}

enum Parcel {
    Call(Message),
    Report { from: u16, to: (u16, u16), report: Box<ShardReport> },
}

pub struct World {
    pub shards: Vec<Cluster>,
    pub history: History,
    pub random: Random,
    /// How many calls in a thousand are lost, and how many are late.
    pub loss_permille: u64,
    pub late_permille: u64,
    /// By shard: until then it reaches no other.
    pub isolated_until: Vec<u64>,
    now: u64,
    in_flight: BTreeMap<(u64, u64), Parcel>,
    sent: u64,
}

impl World {
    pub fn new(plans: Vec<Plan>, detail: Detail) -> Self {
        Self {
            random: Random::new(plans[0].seed ^ 0x776f_726c),
            isolated_until: vec![0; plans.len()],
            shards: plans.into_iter().map(|plan| Cluster::new(plan, detail)).collect(),
            history: History::default(),
            loss_permille: 0,
            late_permille: 0,
            now: 0,
            in_flight: BTreeMap::new(),
            sent: 0,
        }
    }

    pub fn now(&self) -> u64 {
        self.now
    }

    pub fn count(&self, situation: Situation) -> u64 {
        self.shards.iter().map(|it| it.cx.coverage.of(situation)).sum()
    }

    pub fn note(&mut self, situation: Situation) {
        self.shards[0].cx.coverage.count(situation);
    }

    /// The process of each shard that executes an epoch after the initial load, if all do.
    pub fn leaders(&self) -> Option<Vec<u16>> {
        let leader = |shard: &Cluster| {
            let process = shard.process(shard.executing()?)?;
            process.executor.teller.epoch().filter(|&epoch| epoch > 0).map(|_| process.id)
        };
        self.shards.iter().map(leader).collect()
    }

    /// The leaders that report a halt.
    pub fn halted(&self) -> Vec<(usize, u16)> {
        let all = self
            .shards
            .iter()
            .enumerate()
            .flat_map(|(at, it)| it.running().map(move |it| (at, it)));
        let is_halted = |it: &mako_raft::replica::Replica| {
            it.status().cluster.is_some_and(|it| it.state == ClusterState::Halted)
        };
        all.filter(|(_, it)| is_halted(&it.replica)).map(|(at, it)| (at, it.id)).collect()
    }

    /// The lines of all shards, in the order of time.
    pub fn trace(&self) -> String {
        let mut lines = Vec::new();
        for (number, shard) in self.shards.iter().enumerate() {
            let mut time = 0.0;
            for line in shard.cx.trace.text().lines() {
                time =
                    line.split_whitespace().next().and_then(|it| it.parse().ok()).unwrap_or(time);
                lines.push((time, format!("shard {number} {line}\n")));
            }
        }
        lines.sort_by(|a: &(f64, _), b| a.0.total_cmp(&b.0));
        lines.into_iter().map(|(_, line)| line).collect()
    }

    // Time.

    pub fn run_us(&mut self, us: u64) -> Checked {
        let end = self.now + us;
        while self.step(end)?.is_some() {}
        Ok(())
    }

    /// Runs until `situation` occurs, for at most `ms`. Returns the shard and the process in it.
    pub fn run_to(
        &mut self,
        situation: Situation,
        ms: u64,
    ) -> Result<Option<(usize, u16)>, Violation> {
        let (before, end) = (self.count(situation), self.now + 1_000 * ms);
        while let Some(shard) = self.step(end)? {
            if self.count(situation) > before {
                return Ok(Some((shard, self.shards[shard].last_active())));
            }
        }
        Ok(None)
    }

    /// Returns whether `is_done` has held within `ms`.
    pub fn poll(
        &mut self,
        ms: u64,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Violation> {
        for _ in 0..ms / 50 {
            if is_done(self) {
                return Ok(true);
            }
            self.run_us(50_000)?;
        }
        Ok(false)
    }

    /// Runs until `holds`, which the cluster must achieve.
    pub fn expect(&mut self, check: &'static str, holds: impl FnMut(&mut Self) -> bool) -> Checked {
        if self.poll(LIVENESS_MS, holds)? {
            return Ok(());
        }
        let statuses = self.shards.iter().flat_map(Cluster::running).map(|it| it.replica.status());
        let problems: Vec<_> = statuses.filter_map(|it| it.cluster?.problem).collect();
        Violation::new(check, format!("leaders {:?}; {}", self.leaders(), problems.join("; ")))
    }

    /// Handles the next event up to `end`, and returns its shard.
    fn step(&mut self, end: u64) -> Result<Option<usize>, Violation> {
        let events = self.shards.iter().enumerate();
        let event = events.filter_map(|(at, it)| Some((it.cx.schedule.next_at()?, Some(at)))).min();
        let parcel = self.in_flight.first_key_value().map(|(&(time, _), _)| (time, None));
        let next = event.into_iter().chain(parcel).min().filter(|&(time, _)| time <= end);
        self.now = next.map_or(end, |(time, _)| time);
        for shard in &mut self.shards {
            shard.cx.schedule.now = self.now;
        }
        let shard = match next {
            None => return Ok(None),
            Some((_, Some(shard))) => self.shards[shard].handle_next().map(|()| shard)?,
            Some((_, None)) => self.deliver(),
        };
        self.collect(shard).map(|()| Some(shard))
    }

    fn post(&mut self, delay_us: u64, parcel: Parcel) {
        self.sent += 1;
        self.in_flight.insert((self.now + delay_us, self.sent), parcel);
    }

    /// Processes with the same id are in the same region.
    fn delay_us(&mut self, from: Option<u16>, to: u16) -> u64 {
        let latency_us = if from == Some(to) { 200 } else { self.shards[0].cx.plan.latency_us };
        let is_late = self.random.chance(self.late_permille);
        self.random.within(latency_us / 2, if is_late { 3_000_000 } else { latency_us })
    }

    fn is_cut(&self, from: usize, to: u16) -> bool {
        self.isolated_until[from].max(self.isolated_until[usize::from(to)]) > self.now
    }

    /// Takes what the shard's last step has produced.
    fn collect(&mut self, shard: usize) -> Checked {
        let (count, sender) = (self.shards.len(), self.shards[shard].last_active());
        for part in std::mem::take(&mut self.shards[shard].cx.parts) {
            self.history.record(shard as u16, count, part)?;
        }
        for message in std::mem::take(&mut self.shards[shard].cx.messages) {
            if !self.random.chance(self.loss_permille) && !self.is_cut(shard, message.to.0) {
                let delay_us = self.delay_us(Some(sender), message.to.1);
                self.post(delay_us, Parcel::Call(message));
            }
        }
        let Some(report) = self.shards[shard].cx.report.take() else { return Ok(()) };
        let bytes = ClusterMessage::Report(Box::new(report)).encode();
        let Ok(ClusterMessage::Report(report)) = ClusterMessage::decode(bytes.into()) else {
            return Violation::new("every report decodes", format!("shard {shard}"));
        };
        let others = (0..)
            .zip(&self.shards)
            .filter(|&(at, _)| usize::from(at) != shard && !self.is_cut(shard, at));
        let subscribers = others.flat_map(|(at, it)| {
            it.running().filter(|it| it.replica.wants_cluster_reports()).map(move |it| (at, it.id))
        });
        for to in subscribers.collect::<Vec<_>>() {
            // While calls are late, reports are also lost, repeated and stale.
            let copies =
                if self.random.chance(self.late_permille) { self.random.pick(&[0, 2]) } else { 1 };
            for _ in 0..copies {
                let (from, report, delay_us) =
                    (shard as u16, report.clone(), self.delay_us(Some(sender), to.1));
                self.post(delay_us, Parcel::Report { from, to, report });
            }
        }
        Ok(())
    }

    /// A frozen process gets its calls when it wakes, and a dead one never.
    fn deliver(&mut self) -> usize {
        let (_, parcel) = self.in_flight.pop_first().expect("a parcel is due");
        let (Parcel::Call(Message { to, .. }) | Parcel::Report { to, .. }) = parcel;
        let shard = &mut self.shards[usize::from(to.0)];
        match parcel {
            Parcel::Call(_) if shard.process(to.1).is_some_and(|it| it.is_frozen) => {
                self.post(100_000, parcel);
            }
            Parcel::Call(message) => shard.call(to.1, message),
            Parcel::Report { from, report, .. } => {
                shard.ask(to.1, |replica| replica.cluster_report(from, *report));
            }
        }
        to.0.into()
    }
}
