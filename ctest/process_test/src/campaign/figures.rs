//! The statistics that a campaign prints at its end.

use std::collections::BTreeMap;
use std::time::Duration;

use super::audit::{Findings, Loss};
use super::shard::LoadedShard;

#[derive(Default)]
struct FaultFigures {
    rounds: usize,
    /// For each round that lost logs.
    losses: Vec<Vec<Loss>>,
    failovers: Vec<Duration>,
}

#[derive(Default)]
pub struct Figures {
    faults: BTreeMap<&'static str, FaultFigures>,
    /// One for each round.
    recoveries: Vec<Duration>,
    durable_rounds: usize,
    histories: usize,
    incarnations: usize,
    logs: usize,
    lost: u64,
    refused: u64,
}

impl Figures {
    pub fn rounds(&self) -> usize {
        self.recoveries.len()
    }

    pub fn add_round(
        &mut self,
        fault: &'static str,
        failover: Option<Duration>,
        recovery: Duration,
        losses: Vec<Loss>,
    ) {
        self.recoveries.push(recovery);
        let figures = self.faults.entry(fault).or_default();
        figures.rounds += 1;
        figures.failovers.extend(failover);
        if !losses.is_empty() {
            figures.losses.push(losses);
        }
    }

    pub fn add_history(&mut self, shard: &LoadedShard, rounds: usize, last: &Findings) {
        let cluster = shard.cluster();
        if shard.setup().is_durable {
            self.durable_rounds += rounds;
        }
        self.histories += 1;
        self.incarnations += (0..cluster.size()).map(|i| cluster.incarnation(i)).sum::<usize>();
        self.logs += last.logs;
        self.lost += last.reported_lost;
        self.refused += last.reported_refused;
    }

    pub fn print(&self, elapsed: Duration) {
        let Self { durable_rounds, histories, incarnations, logs, lost, refused, .. } = self;
        let (rounds, minutes) = (self.rounds(), elapsed.as_secs_f64() / 60.0);
        println!(
            "{rounds} rounds ({durable_rounds} durable) in {histories} histories and {minutes:.1} \
             minutes; {logs} logs checked on every replica; {incarnations} incarnations, of which \
             the final ones lost {lost} accepted logs and refused {refused}"
        );
        println!("Faults:");
        for (name, figures) in &self.faults {
            println!("  {name:34} {:5}", figures.rounds);
        }
        println!("Lost logs, and how long before or after the fault they were accepted:");
        for (name, FaultFigures { losses, .. }) in &self.faults {
            let Some(most) = losses.iter().map(Vec::len).max() else { continue };
            let all = || losses.iter().flatten();
            println!(
                "  {name:34} {} in {} rounds, up to {most} in one; up to {} ms before, {} ms after",
                all().count(),
                losses.len(),
                all().map(|it| it.before_fault_us).max().unwrap() / 1_000,
                all().map(|it| it.after_fault_us).max().unwrap() / 1_000,
            );
        }
        println!("From the loss of the leader to the next leader's election callback:");
        for (name, figures) in self.faults.iter().filter(|(_, it)| !it.failovers.is_empty()) {
            println!("  {name:34} {}", spread(&figures.failovers));
        }
        println!("  {:34} {}", "all", spread(self.faults.values().flat_map(|it| &it.failovers)));
        println!("From the end of a fault to convergence: {}", spread(&self.recoveries));
    }
}

fn spread<'a>(times: impl IntoIterator<Item = &'a Duration>) -> String {
    let mut ms: Vec<_> = times.into_iter().map(Duration::as_millis).collect();
    ms.sort_unstable();
    let Some(last) = ms.len().checked_sub(1) else { return "none".into() };
    let [median, p90, worst] = [50, 90, 100].map(|percent| ms[(last * percent + 50) / 100]);
    format!("{:4} times, median {median}, p90 {p90}, worst {worst} ms", ms.len())
}
