//! The cells of the benchmark and their goals.

use super::metric::Metric::{self, *};
use super::metric::{Goal, Statistic};
use super::network::Links;
use super::process::Tool;
use super::shard::{Files, Program, Setup};

/// What Mako submits under TPC-C, in MB/s.
const MAKO_RATE: f64 = 240.0;
const ROUND_TRIP_MS: f64 = 50.0;

/// The steps of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scenario {
    ColdStart,
    Failover,
    /// From the end of the start until every replica has a snapshot and has compacted.
    Production,
    /// From there until every replica has a second snapshot and has compacted again.
    SecondCycle,
    /// A fixed time after the start.
    Steady,
    /// A fixed time after the first compaction.
    Compacting,
    /// Measures the second half of the run.
    Throughput,
    /// The same, after the Raft log in memory has reached its limit.
    FullLogThroughput,
    Latency,
    FullLogLatency,
    GrowingLogLatency,
    /// Saturated, beside one other TCP connection.
    SharedPath,
    Elections,
    Reads,
    Snapshot,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Load {
    Saturated,
    MbPerS(f64),
    /// A fraction of the baseline, up to a limit in MB/s.
    Share {
        fraction: f64,
        limit: f64,
    },
}

/// What a cell's baseline measures.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reference {
    Iperf,
    /// The throughput of the cell with this name.
    Cell(&'static str),
}

/// `metric` is a cell's `figure` divided by that of another cell in the same round.
#[derive(Clone, Copy, Debug)]
pub struct Ratio {
    pub metric: Metric,
    pub figure: Metric,
    pub against: &'static str,
}

#[derive(Clone, Copy, Debug)]
pub struct Cell {
    pub name: &'static str,
    pub scenario: Scenario,
    pub links: Links,
    pub setup: Setup,
    pub load: Load,
    pub outstanding_mb: u32,
    reference: Option<Reference>,
    pub ratio: Option<Ratio>,
    pub goals: &'static [Goal],
    /// The figures that the report shows besides those with a goal.
    pub shown: &'static [Metric],
}

impl Cell {
    pub fn named(name: &str) -> &'static Self {
        CELLS.iter().find(|cell| cell.name == name).expect("the cell exists")
    }

    /// Whether it measures the production setup, or a baseline for it.
    pub fn is_production(&self) -> bool {
        matches!(self.setup.program, Program::Production | Program::Bare(_))
    }

    /// A baseline that only determines the rate is not needed if the command line gives one.
    pub fn reference(&self, is_rate_given: bool) -> Option<Reference> {
        self.reference.filter(|_| !is_rate_given || self.load == Load::Saturated)
    }

    pub fn tools(&self, is_rate_given: bool) -> impl Iterator<Item = Tool> {
        let uses_iperf = self.reference(is_rate_given) == Some(Reference::Iperf)
            || self.scenario == Scenario::SharedPath;
        let tools = [
            uses_iperf.then_some("iperf3"),
            self.setup.tls.then_some("openssl"),
            self.links.only_delay().then_some("iptables"),
        ];
        tools.into_iter().flatten().map(|name| (name, name))
    }
}

const fn median(metric: Metric, limit: f64) -> Goal {
    Goal { metric, statistic: Statistic::Median, limit }
}

const fn worst(metric: Metric, limit: f64) -> Goal {
    Goal { metric, statistic: Statistic::Worst, limit }
}

const fn links(round_trip_ms: f64, loss_percent: f64) -> Links {
    Links {
        round_trip_ms,
        far_round_trip_ms: round_trip_ms,
        mbit_per_s: 0.0,
        loss_percent,
        favours_emulator: true,
    }
}

const NEAR_FAR: Links = Links { far_round_trip_ms: 150.0, ..links(10.0, 0.0) };
const PLAIN: Setup = Setup {
    program: Program::Checking,
    logs: "random",
    snapshot_mb: 0,
    tls: false,
    durable: false,
    environment: &[],
};
const HALF: Load = Load::Share { fraction: 0.5, limit: f64::INFINITY };
const KEEPS_UP: Goal = median(OfOffered, 95.0);
const NO_ELECTION: &[Goal] = &[worst(Elections, 0.0)];

const SATURATED_COLD: Cell = Cell {
    name: "saturated-cold",
    scenario: Scenario::Throughput,
    links: Links { favours_emulator: false, ..links(ROUND_TRIP_MS, 0.0) },
    setup: Setup { snapshot_mb: 1, ..PLAIN },
    goals: &[median(OfBaseline, 90.0), worst(OfBaseline, 75.0)],
    ..SATURATED
};

const FAILOVER: Cell = Cell {
    name: "failover",
    scenario: Scenario::Failover,
    load: Load::MbPerS(MAKO_RATE),
    reference: None,
    goals: &[median(Settling, 3.0)],
    shown: &[FirstCommit, Committed, P50, P99],
    ..SATURATED_COLD
};

const SATURATED: Cell = Cell {
    name: "saturated-50",
    scenario: Scenario::FullLogThroughput,
    links: links(ROUND_TRIP_MS, 0.0),
    setup: PLAIN,
    load: Load::Saturated,
    outstanding_mb: 96,
    reference: Some(Reference::Iperf),
    ratio: None,
    goals: &[median(OfBaseline, 80.0)],
    shown: &[Throughput, Baseline],
};

const LATENCY: Cell = Cell {
    name: "latency-full",
    scenario: Scenario::FullLogLatency,
    load: Load::Share { fraction: 0.6, limit: MAKO_RATE },
    goals: &[median(P50, 57.5), median(P99, 100.0), KEEPS_UP],
    shown: &[Offered],
    ..SATURATED
};

const GROWING: Cell = Cell {
    name: "latency-growing",
    scenario: Scenario::GrowingLogLatency,
    setup: Setup { environment: &[("MAKO_RAFT_LOG_MEMORY_BYTES", "4GiB")], ..PLAIN },
    ..LATENCY
};

const ELECTIONS: Cell = Cell {
    name: "elections-300",
    scenario: Scenario::Elections,
    links: links(300.0, 0.0),
    reference: None,
    goals: NO_ELECTION,
    shown: &[Committed],
    ..SATURATED
};

const TPCC: Cell = Cell {
    name: "tpcc-off",
    scenario: Scenario::Throughput,
    links: Links { mbit_per_s: 200.0, ..links(ROUND_TRIP_MS, 0.0) },
    setup: Setup { logs: "tpcc", environment: &[("MAKO_RAFT_COMPRESSION", "off")], ..PLAIN },
    outstanding_mb: 32,
    reference: None,
    goals: &[],
    shown: &[Throughput],
    ..SATURATED
};

const BARE: Cell = Cell {
    name: "bare",
    scenario: Scenario::Steady,
    setup: Setup { program: Program::Bare(Files::Overwritten), durable: true, ..PLAIN },
    reference: None,
    goals: &[],
    shown: &[Throughput, LongestGap],
    ..SATURATED
};

const BARE_NEW: Cell = Cell {
    name: "bare-new",
    setup: Setup { program: Program::Bare(Files::New), ..BARE.setup },
    ..BARE
};

const BARE_CPU: Cell = Cell {
    name: "bare-cpu",
    load: Load::MbPerS(100.0),
    goals: &[KEEPS_UP],
    shown: &[Cpu, P50, P99],
    ..BARE_NEW
};

/// A host without snapshot callbacks gets no checkpoints.
const DURABLE: Cell = Cell {
    name: "durable",
    setup: Setup { program: Program::Production, tls: true, durable: true, ..PLAIN },
    ..BARE
};

const PRODUCTION: Cell = Cell {
    name: "production",
    scenario: Scenario::Production,
    setup: Setup { snapshot_mb: 1000, ..DURABLE.setup },
    load: Load::Share { fraction: 1.0 / 3.0, limit: f64::INFINITY },
    reference: Some(Reference::Cell(BARE.name)),
    goals: &[median(P99, 1.6 * ROUND_TRIP_MS), median(LongestGap, 2.0 * ROUND_TRIP_MS), KEEPS_UP],
    shown: &[Offered, P50, P99FromSave, StartP99],
    ..DURABLE
};

/// A baseline precedes the cells that use it, so that a round measures it only once.
pub const CELLS: &[Cell] = &[
    BARE,
    BARE_NEW,
    Cell {
        reference: Some(Reference::Cell(BARE_NEW.name)),
        shown: &[Throughput, OfBaseline, LongestGap],
        ..DURABLE
    },
    Cell {
        name: "checkpoints",
        scenario: Scenario::Compacting,
        setup: Setup {
            snapshot_mb: 1,
            environment: &[("MAKO_RAFT_LOG_DISK_BYTES", "600MiB")],
            ..DURABLE.setup
        },
        reference: Some(Reference::Cell(BARE.name)),
        ratio: Some(Ratio { metric: GapRatio, figure: LongestGap, against: DURABLE.name }),
        goals: &[median(GapRatio, 1.5), median(OfBaseline, 70.0)],
        ..DURABLE
    },
    BARE_CPU,
    Cell {
        name: "production-cpu",
        setup: PRODUCTION.setup,
        ratio: Some(Ratio { metric: CpuRatio, figure: Cpu, against: BARE_CPU.name }),
        goals: &[median(CpuRatio, 1.4), KEEPS_UP],
        ..BARE_CPU
    },
    Cell {
        name: "cold-start",
        scenario: Scenario::ColdStart,
        setup: Setup { snapshot_mb: 1, durable: false, ..DURABLE.setup },
        load: Load::MbPerS(120.0),
        goals: &[median(Settling, 2.0)],
        shown: FAILOVER.shown,
        ..DURABLE
    },
    PRODUCTION,
    Cell {
        name: "production-half",
        load: HALF,
        reference: Some(Reference::Cell(BARE_NEW.name)),
        goals: &[median(P99, 2.0 * ROUND_TRIP_MS), KEEPS_UP],
        shown: &[LongestGap, Offered, P50, P99FromSave, StartP99],
        ..PRODUCTION
    },
    Cell {
        name: "production-second",
        scenario: Scenario::SecondCycle,
        load: HALF,
        goals: &[median(SecondCycleP99, 2.0 * ROUND_TRIP_MS), KEEPS_UP],
        shown: &[FirstCycleP99, LongestGap, Offered, P50],
        ..PRODUCTION
    },
    Cell {
        name: "production-failover",
        scenario: Scenario::Failover,
        goals: &[median(FirstCommit, 1.0)],
        shown: &[Offered, P50, P99],
        ..PRODUCTION
    },
    Cell {
        name: "durable-small",
        setup: Setup {
            program: Program::Checking,
            logs: "small",
            snapshot_mb: 100,
            ..DURABLE.setup
        },
        shown: &[Throughput, Cpu],
        ..DURABLE
    },
    FAILOVER,
    SATURATED_COLD,
    Cell {
        name: "tls",
        setup: Setup { tls: true, ..SATURATED_COLD.setup },
        reference: Some(Reference::Cell(SATURATED_COLD.name)),
        goals: &[median(OfBaseline, 85.0), median(BusiestThread, 75.0)],
        ..SATURATED_COLD
    },
    SATURATED,
    Cell { name: "saturated-100", links: links(100.0, 0.0), outstanding_mb: 192, ..SATURATED },
    Cell {
        name: "loss",
        scenario: Scenario::Throughput,
        // The emulator has normal priority, so a busy CPU makes the round trip noisy.
        links: Links { favours_emulator: false, ..links(40.0, 0.2) },
        goals: &[median(OfBaseline, 75.0)],
        ..SATURATED
    },
    LATENCY,
    GROWING,
    Cell {
        name: "latency-growing-half",
        load: Load::Share { fraction: 0.3, limit: MAKO_RATE / 2.0 },
        ..GROWING
    },
    Cell {
        name: "latency-light",
        scenario: Scenario::Latency,
        load: Load::MbPerS(20.0),
        reference: None,
        goals: &[median(P50, 52.5), KEEPS_UP],
        shown: &[P99],
        ..LATENCY
    },
    Cell { name: "tls-latency", setup: Setup { tls: true, ..PLAIN }, ..LATENCY },
    Cell {
        name: "near-far",
        scenario: Scenario::Latency,
        links: NEAR_FAR,
        goals: &[median(P50, 20.0), KEEPS_UP],
        shown: &[Offered, FollowerLag],
        ..LATENCY
    },
    Cell {
        name: "near-far-saturated",
        scenario: Scenario::Throughput,
        links: NEAR_FAR,
        shown: &[Committed, FollowerLag],
        ..ELECTIONS
    },
    ELECTIONS,
    Cell { name: "elections-loss", links: links(80.0, 1.0), outstanding_mb: 32, ..ELECTIONS },
    TPCC,
    Cell {
        name: "tpcc-lz4",
        setup: Setup { environment: &[("MAKO_RAFT_COMPRESSION", "lz4")], ..TPCC.setup },
        goals: &[median(OfLinkRate, 1.9)],
        ..TPCC
    },
    Cell {
        name: "tpcc-zstd",
        setup: Setup { environment: &[("MAKO_RAFT_COMPRESSION", "zstd")], ..TPCC.setup },
        goals: &[median(OfLinkRate, 2.4)],
        ..TPCC
    },
    Cell {
        name: "shared-path",
        scenario: Scenario::SharedPath,
        goals: &[median(OtherFlow, 25.0)],
        shown: &[Throughput, Connections],
        ..TPCC
    },
    Cell {
        name: "rate-limit",
        setup: Setup { environment: &[("MAKO_RAFT_LINK_BYTES_PER_S", "10MiB")], ..PLAIN },
        goals: NO_ELECTION,
        ..TPCC
    },
    Cell {
        name: "reads",
        scenario: Scenario::Reads,
        setup: Setup { program: Program::WithReader, ..PLAIN },
        reference: None,
        goals: NO_ELECTION,
        shown: &[MedianBarrier, SlowestBarrier, Throughput],
        ..SATURATED
    },
    Cell {
        name: "snapshot",
        scenario: Scenario::Snapshot,
        // The Raft log is compacted early, so that a restarted follower needs a snapshot.
        setup: Setup {
            snapshot_mb: 800,
            environment: &[("MAKO_RAFT_LOG_MEMORY_BYTES", "16MiB")],
            ..PLAIN
        },
        outstanding_mb: 8,
        goals: &[median(OfSnapshotGoal, 100.0)],
        shown: &[SnapshotRate, Baseline],
        ..SATURATED
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_precedes_its_cell_and_has_the_same_links() {
        for (position, cell) in CELLS.iter().enumerate() {
            let ratio = cell.ratio.map(|ratio| Reference::Cell(ratio.against));
            for reference in [cell.reference, ratio] {
                let Some(Reference::Cell(name)) = reference else { continue };
                let baseline = CELLS[..position].iter().find(|it| it.name == name);
                assert_eq!(baseline.map(|it| it.links), Some(cell.links), "{}", cell.name);
            }
        }
    }
}
