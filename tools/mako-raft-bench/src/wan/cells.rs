//! The cells of the benchmark and their goals.

use super::metric::Metric::{self, *};
use super::metric::{Goal, Statistic};
use super::network::Links;
use super::process::Tool;
use super::shard::Setup;

/// What Mako submits under TPC-C, in MB/s.
const MAKO_RATE: f64 = 240.0;

/// The steps of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scenario {
    ColdStart,
    Failover,
    Production,
    /// Measures the second half of the run.
    Throughput,
    /// The same, after the Raft log in memory has reached its limit.
    FullLogThroughput,
    Latency,
    FullLogLatency,
    GrowingLogLatency,
    /// The highest rate whose p50 is within 1.2 round trips, after the first compaction.
    HighestRate,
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
    Disk,
    /// The throughput of the cell with this name.
    Cell(&'static str),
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
    pub goals: &'static [Goal],
    /// The figures that the report shows besides those with a goal.
    pub shown: &'static [Metric],
}

impl Cell {
    /// A baseline that only determines the rate is not needed if the command line gives one.
    pub fn reference(&self, is_rate_given: bool) -> Option<Reference> {
        self.reference.filter(|_| !is_rate_given || self.load == Load::Saturated)
    }

    pub fn tools(&self, is_rate_given: bool) -> impl Iterator<Item = Tool> {
        let uses_iperf = self.reference(is_rate_given) == Some(Reference::Iperf)
            || self.scenario == Scenario::SharedPath;
        let tools = [uses_iperf.then_some("iperf3"), self.setup.tls.then_some("openssl")];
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
    logs: "random",
    snapshot_mb: 0,
    tls: false,
    durable: false,
    compacts_early: false,
    reader: false,
    environment: &[],
};
const KEEPS_UP: Goal = median(OfOffered, 95.0);
const NO_ELECTION: &[Goal] = &[worst(Elections, 0.0)];

const SATURATED_COLD: Cell = Cell {
    name: "saturated-cold",
    scenario: Scenario::Throughput,
    links: Links { favours_emulator: false, ..links(50.0, 0.0) },
    setup: Setup { snapshot_mb: 1, ..PLAIN },
    goals: &[median(OfBaseline, 90.0), worst(OfBaseline, 75.0)],
    ..SATURATED
};

const COLD_START: Cell = Cell {
    name: "cold-start",
    scenario: Scenario::ColdStart,
    load: Load::MbPerS(MAKO_RATE),
    reference: None,
    goals: &[median(Settling, 3.0)],
    shown: &[FirstCommit, Committed, P50, P99],
    ..SATURATED_COLD
};

const SATURATED: Cell = Cell {
    name: "saturated-50",
    scenario: Scenario::FullLogThroughput,
    links: links(50.0, 0.0),
    setup: PLAIN,
    load: Load::Saturated,
    outstanding_mb: 96,
    reference: Some(Reference::Iperf),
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
    links: Links { mbit_per_s: 200.0, ..links(50.0, 0.0) },
    setup: Setup { logs: "tpcc", environment: &[("MAKO_RAFT_COMPRESSION", "off")], ..PLAIN },
    outstanding_mb: 32,
    reference: None,
    goals: &[],
    shown: &[Throughput],
    ..SATURATED
};

const LZ4: &[(&str, &str)] = &[("MAKO_RAFT_COMPRESSION", "lz4")];

const DURABLE: Cell = Cell {
    name: "durable-off",
    scenario: Scenario::HighestRate,
    setup: Setup { snapshot_mb: 100, tls: true, durable: true, compacts_early: true, ..TPCC.setup },
    reference: None,
    goals: &[],
    shown: &[Throughput, Written, LeaderCpu, FollowerCpu, Idle],
    ..SATURATED_COLD
};

/// A saturated durable shard with these logs, without compression.
const fn uncompressed(name: &'static str, logs: &'static str) -> Cell {
    let (scenario, setup) =
        (Scenario::Throughput, Setup { logs, compacts_early: false, ..DURABLE.setup });
    Cell { name, scenario, setup, shown: &[Throughput, LeaderCpu, FollowerCpu], ..DURABLE }
}

/// The same with lz4, compared with `baseline`.
const fn with_lz4(name: &'static str, baseline: Cell, goals: &'static [Goal]) -> Cell {
    let setup = Setup { environment: LZ4, ..baseline.setup };
    Cell { name, setup, reference: Some(Reference::Cell(baseline.name)), goals, ..baseline }
}

const RANDOM: Cell = uncompressed("durable-random-off", "random");
const SMALL: Cell = uncompressed("durable-small-off", "small");
const COSTS_LITTLE: &[Goal] = &[median(OfBaseline, 95.0)];

pub const CELLS: &[Cell] = &[
    COLD_START,
    Cell {
        name: "scanning-start",
        setup: Setup { environment: &[("WAN_LIVE_SCAN", "1")], ..COLD_START.setup },
        ..COLD_START
    },
    Cell { name: "failover", scenario: Scenario::Failover, ..COLD_START },
    SATURATED_COLD,
    Cell {
        name: "tls",
        setup: Setup { tls: true, ..SATURATED_COLD.setup },
        reference: Some(Reference::Cell(SATURATED_COLD.name)),
        goals: &[median(OfBaseline, 85.0), median(BusiestThread, 75.0)],
        ..SATURATED_COLD
    },
    Cell {
        name: "production",
        scenario: Scenario::Production,
        setup: Setup { snapshot_mb: 1000, tls: true, durable: true, ..PLAIN },
        load: Load::Share { fraction: 0.6, limit: f64::INFINITY },
        reference: Some(Reference::Disk),
        goals: &[median(P50, 60.0), worst(LongestGap, 250.0), KEEPS_UP],
        shown: &[Offered, P99],
        ..SATURATED_COLD
    },
    DURABLE,
    Cell {
        shown: &[Throughput, LeaderCpu, FollowerCpu, Idle],
        ..with_lz4("durable-lz4", DURABLE, &[median(OfBaseline, 180.0), median(Written, 0.5)])
    },
    RANDOM,
    with_lz4("durable-random-lz4", RANDOM, COSTS_LITTLE),
    SMALL,
    with_lz4("durable-small-lz4", SMALL, COSTS_LITTLE),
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
        setup: Setup { environment: LZ4, ..TPCC.setup },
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
        setup: Setup { reader: true, ..PLAIN },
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
