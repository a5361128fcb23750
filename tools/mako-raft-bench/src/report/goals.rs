//! Compares the results with the performance goals.
//!
//! Mako calls the C++ API, so a goal is judged by the C++ cell if there is one. The Rust result is shown next to it.

use serde::Serialize;

use crate::figures::{text, Figures};
use crate::suite::plan::{CXX, GROWING, GROWING_FLOOR};

use super::results::{bandwidth, p50, p99, peak_mib, rate, Results, Spread};

/// One goal.
#[derive(Serialize)]
pub struct Goal {
    /// What is measured.
    pub what: &'static str,
    /// "at least" or "at most".
    #[serde(skip)]
    pub comparison: &'static str,
    /// The target value, with its unit.
    pub goal: &'static str,
    /// What was measured, in words.
    pub measured: String,
    /// The API that was measured, followed by the Rust result if that API is C++.
    pub surface: String,
    /// The result of the baseline in the same run, or "-" if there is none.
    #[serde(skip)]
    pub floor: String,
    /// "yes" or "no".
    pub reached: &'static str,
}

struct Measure {
    what: &'static str,
    taken: Taken,
    unit: &'static str,
    goal: (f64, &'static str),
    better: Better,
    floor: Option<String>,
}

#[derive(Clone, Copy)]
enum Better {
    More,
    Less,
}

/// A number as the goal is judged by it.
struct Taken {
    spread: Option<Spread>,
    /// The same number from Rust, where it is judged from C++.
    from_rust: Option<Spread>,
    surface: Surface,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Surface {
    Cxx,
    Rust,
}

impl Surface {
    /// Mako's own, where the set has all of `cells` from there. One that is there without a figure counts too: the
    /// row then has none, rather than the other surface's.
    fn of(results: &Results, cells: &[&str]) -> Self {
        match cells.iter().all(|cell| results.find(&Self::Cxx.name(cell)).is_some()) {
            true => Self::Cxx,
            false => Self::Rust,
        }
    }

    /// What the plan calls the cell `name` there.
    fn name(self, name: &str) -> String {
        match self {
            Self::Cxx => format!("{CXX}{name}"),
            Self::Rust => name.to_owned(),
        }
    }
}

impl Taken {
    /// `spread` of a surface's `cells`.
    fn of(results: &Results, cells: &[&str], spread: impl Fn(Surface) -> Option<Spread>) -> Self {
        let surface = Surface::of(results, cells);
        let from_rust = if surface == Surface::Cxx { spread(Surface::Rust) } else { None };
        Self { spread: spread(surface), from_rust, surface }
    }

    /// One number of one cell, in another unit.
    fn number(results: &Results, cell: &str, number: impl Fn(&Figures) -> f64, by: f64) -> Self {
        Self::of(results, &[cell], |surface| {
            scaled(results.spread(&surface.name(cell), &number), by)
        })
    }

    /// One number of one cell as a part of a floor's, in another unit.
    fn ratio(
        results: &Results,
        cell: &str,
        floor: &str,
        number: fn(&Figures) -> f64,
        by: f64,
    ) -> Self {
        Self::of(results, &[cell], |surface| {
            scaled(results.ratio(&surface.name(cell), floor, number), by)
        })
    }

    /// Of what has no cell from C++.
    fn from_rust_only(spread: Option<Spread>) -> Self {
        Self { spread, from_rust: None, surface: Surface::Rust }
    }
}

impl Measure {
    fn judge(self) -> Option<Goal> {
        let Spread { median, min, max } = self.taken.spread?;
        let (is_reached, comparison) = match self.better {
            Better::More => (median >= self.goal.0, "at least"),
            Better::Less => (median <= self.goal.0, "at most"),
        };
        let digits = |v: f64| match v.abs() {
            a if a >= 100.0 => format!("{v:.0}"),
            a if a >= 10.0 => format!("{v:.1}"),
            _ => format!("{v:.2}"),
        };
        let surface = match (self.taken.surface, self.taken.from_rust) {
            (Surface::Cxx, Some(rust)) => {
                format!("C++ (Rust: {}{})", digits(rust.median), self.unit)
            }
            (Surface::Cxx, None) => "C++".into(),
            (Surface::Rust, _) => "Rust".into(),
        };
        Some(Goal {
            what: self.what,
            comparison,
            goal: self.goal.1,
            measured: format!(
                "{}{} ({} to {})",
                digits(median),
                self.unit,
                digits(min),
                digits(max)
            ),
            surface,
            floor: self.floor.unwrap_or_else(|| "-".into()),
            reached: yes_or_no(is_reached),
        })
    }
}

fn yes_or_no(is_reached: bool) -> &'static str {
    if is_reached {
        "yes"
    } else {
        "no"
    }
}

/// Every goal for which there is a figure.
pub fn judge(results: &Results) -> Vec<Goal> {
    let measures = [
        latency(results),
        throughput(results),
        partitions(results),
        durable(results),
        others(results),
    ];
    let judged = measures.into_iter().flatten().filter_map(Measure::judge);
    judged.chain(memory(results)).collect()
}

fn scaled(spread: Option<Spread>, by: f64) -> Option<Spread> {
    spread.map(|spread| spread.scaled(by))
}

/// A floor's number, in words.
fn floor(
    results: &Results,
    name: &str,
    number: fn(&Figures) -> f64,
    show: impl Fn(f64) -> String,
) -> Option<String> {
    results.spread(name, number).map(|spread| show(spread.median))
}

fn latency(results: &Results) -> Vec<Measure> {
    let open = |what, cell: &str, number: fn(&Figures) -> f64, goal| Measure {
        what,
        taken: Taken::number(results, cell, number, 1e-6),
        unit: " ms",
        goal,
        better: Better::Less,
        floor: floor(results, "floor latency/tpcc", number, text::time),
    };
    vec![
        open(
            "p50 latency: 286,208 B, 191 logs/s offered, Raft log full",
            "latency/tpcc",
            p50,
            (0.6, "0.6 ms"),
        ),
        open(
            "p99 latency: 286,208 B, 191 logs/s offered, Raft log full",
            "latency/tpcc",
            p99,
            (1.5, "1.5 ms"),
        ),
        open(
            "p50 latency: 286,208 B, 191 logs/s offered, Raft log growing",
            "latency/tpcc growing",
            p50,
            (0.6, "0.6 ms"),
        ),
    ]
}

fn throughput(results: &Results) -> Vec<Measure> {
    // The floor of a rate: the bytes of that many logs, in large blocks.
    let bytes_only =
        |bytes: f64| floor(results, "floor rate", bandwidth, |mb| text::rate(mb * 1e6 / bytes));
    let rate_of = |what, cell: &str, bytes: f64, goal| Measure {
        what,
        taken: Taken::number(results, cell, rate, 1e-6),
        unit: " M/s",
        goal,
        better: Better::More,
        floor: bytes_only(bytes),
    };
    // Replicas retain their logs, so a baseline that resends one cached block would not be comparable.
    let kept = "floor bandwidth/286208 kept";
    let share = |what, cell: &str, baseline: &str| Measure {
        what,
        taken: Taken::ratio(results, cell, baseline, bandwidth, 100.0),
        unit: " %",
        goal: (75.0, "75 %"),
        better: Better::More,
        floor: floor(results, baseline, bandwidth, |mb| format!("{mb:.0} MB/s")),
    };
    vec![
        rate_of("Throughput: 100 B, 1024 outstanding", "rate/100/1024", 100.0, (2.0, "2 M/s")),
        rate_of("Throughput: 1 KiB, 1024 outstanding", "rate/1024/1024", 1024.0, (1.0, "1 M/s")),
        share(
            "Throughput relative to the send-and-retain baseline: 64 KiB, Raft log full",
            "bandwidth/65536",
            kept,
        ),
        share(
            "Throughput relative to the send-and-retain baseline: 286,208 B, Raft log full",
            "bandwidth/286208",
            kept,
        ),
        share(
            "Throughput relative to the fresh-memory baseline: 286,208 B, Raft log growing",
            GROWING,
            GROWING_FLOOR,
        ),
    ]
}

/// Each partition has threads of its own, in each process. What their wake-ups alone cost can't be won back.
fn partitions(results: &Results) -> Vec<Measure> {
    let (one, many) = ("partitions/1024/1", "partitions/1024/64");
    let rounds = results.spread("floor partitions/64", rate).map(|spread| spread.median);
    let kept = |surface: Surface| {
        let logs = results.spread(&surface.name(one), rate)?.median;
        // 16 logs in a round.
        let woken = rounds? * 16.0;
        let at_best = woken / (logs + woken);
        scaled(results.ratio(&surface.name(many), &surface.name(one), rate), 1.0 / at_best)
    };
    vec![Measure {
        what: "Throughput of 64 partitions relative to the wake-up estimate: 100 B, 1024 outstanding in total",
        taken: Taken::of(results, &[one, many], kept),
        unit: "x",
        goal: (1.0, "1x"),
        better: Better::More,
        floor: None,
    }]
}

fn durable(results: &Results) -> Vec<Measure> {
    let disk = "floor durable/1048576 by three";
    vec![Measure {
        what: "Throughput relative to the disk baseline: 1 KiB, 1024 outstanding, durable",
        taken: Taken::ratio(results, "durable/rate", disk, bandwidth, 100.0),
        unit: " %",
        goal: (90.0, "90 %"),
        better: Better::More,
        floor: floor(results, disk, bandwidth, |mb| format!("{mb:.0} MB/s")),
    }]
}

fn others(results: &Results) -> Vec<Measure> {
    let idle = |f: &Figures| f.processes.iter().map(|p| p.cores).fold(0.0, f64::max);
    let accepted = Spread::of(results.failovers.iter().map(|f| f.accepted_ms).collect());
    let milliseconds = |what, spread, goal| {
        let taken = Taken::from_rust_only(spread);
        Measure { what, taken, unit: " ms", goal, better: Better::Less, floor: None }
    };
    vec![
        Measure {
            what: "p99 latency: 100 B, 1000 logs/s offered, while another partition carries 50 MB logs",
            taken: Taken::number(results, "beside", p99, 1e-6),
            unit: " ms",
            goal: (20.0, "20 ms"),
            better: Better::Less,
            floor: None,
        },
        Measure {
            what: "CPU use of the busiest replica, as a share of one core: idle, 64 partitions",
            taken: Taken::number(results, "idle", idle, 100.0),
            unit: " %",
            goal: (1.0, "1 %"),
            better: Better::Less,
            floor: None,
        },
        milliseconds(
            "Failover time: median of all trials",
            accepted,
            (60.0, "60 ms"),
        ),
        milliseconds(
            "Failover time: slowest trial",
            accepted.map(|s| Spread { median: s.max, ..s }),
            (150.0, "150 ms"),
        ),
    ]
}

/// The goal for memory holds in every run, so the worst process of all counts.
fn memory(results: &Results) -> Option<Goal> {
    let shares = results.series.iter().filter_map(|series| {
        let (worst, bound) = (series.spread(peak_mib)?.max, series.bound_mib?);
        Some((worst / bound, worst, bound, series.name.as_str()))
    });
    let all: Vec<_> = shares.collect();
    let (share, worst, bound, name) = *all.iter().max_by(|a, b| a.0.total_cmp(&b.0))?;
    let over = all.iter().filter(|(share, ..)| *share > 1.0).count();
    Some(Goal {
        what: "Peak memory of a replica, as a share of its memory bound: worst cell",
        comparison: "at most",
        goal: "100 %",
        measured: format!(
            "{:.0} % ({worst:.0} of {bound:.0} MiB in `{name}`; {over} of {} cells exceed their bound)",
            share * 100.0,
            all.len()
        ),
        surface: "both".into(),
        floor: "-".into(),
        reached: yes_or_no(over == 0),
    })
}

#[cfg(test)]
mod tests {
    use super::super::results::Series;
    use super::*;
    use crate::cell::Cell;
    use crate::figures::{ProcessFigures, Summary};

    fn with_p50(name: &str, p50_us: &[u64]) -> Series {
        let figures = |us: &u64| {
            let latency = Summary { p50: us * 1_000, ..Summary::default() };
            Some(Figures { latency, ..Figures::default() })
        };
        Series { repeats: p50_us.iter().map(figures).collect(), ..Series::of_floor(name, "") }
    }

    fn goal<'a>(goals: &'a [Goal], what: &str) -> &'a Goal {
        goals.iter().find(|goal| goal.what.contains(what)).unwrap()
    }

    #[test]
    fn a_ratio_is_judged_by_its_median_and_shown_beside_its_floor() {
        let series = |name: &str, rates: [f64; 3]| {
            let repeats = rates.map(|mb_per_s| Some(Figures { mb_per_s, ..Figures::default() }));
            Series { repeats: repeats.to_vec(), ..Series::of_floor(name, "") }
        };
        let mut results = Results::default();
        results.series.push(series("durable/rate", [60.0, 190.0, 75.0]));
        assert!(judge(&results).is_empty(), "the baseline was not measured");
        results.series.push(series("floor durable/1048576 by three", [100.0, 200.0, 100.0]));
        let goals = judge(&results);
        let goal = goal(&goals, "the disk baseline");
        assert_eq!((goal.reached, goal.measured.as_str()), ("no", "75.0 % (60.0 to 95.0)"));
        assert_eq!(goal.floor, "100 MB/s");
    }

    #[test]
    fn a_goal_is_judged_from_c_plus_plus_where_the_set_has_the_cell() {
        let mut results = Results::default();
        results.series.push(with_p50("latency/tpcc", &[500]));
        let tpcc = |results: &Results| {
            let goals = judge(results);
            let goal = goals.iter().find(|goal| goal.what.starts_with("p50 latency: 286,208 B"));
            goal.map(|goal| (goal.reached, goal.surface.clone()))
        };
        assert_eq!(tpcc(&results), Some(("yes", "Rust".into())));
        results.series.push(with_p50("c++ latency/tpcc", &[700]));
        assert_eq!(tpcc(&results), Some(("no", "C++ (Rust: 0.50 ms)".into())));
        results.series[1].repeats = vec![None];
        assert_eq!(
            tpcc(&results),
            None,
            "a cell without a figure is not replaced by the other surface's"
        );
    }

    #[test]
    fn the_bandwidth_goal_is_75_percent_of_the_baseline() {
        let series = |name: &str, mb_per_s: f64| {
            let figures = Figures { mb_per_s, ..Figures::default() };
            Series { repeats: vec![Some(figures)], ..Series::of_floor(name, "") }
        };
        for (mb_per_s, reached) in [(740.0, "no"), (760.0, "yes")] {
            let baseline = series("floor bandwidth/286208 kept", 1_000.0);
            let series = vec![baseline, series("bandwidth/286208", mb_per_s)];
            let goals = judge(&Results { series, ..Results::default() });
            let goal = goal(&goals, "286,208 B");
            assert_eq!((goal.comparison, goal.goal, goal.reached), ("at least", "75 %", reached));
        }
    }

    #[test]
    fn many_partitions_are_held_against_what_their_wake_ups_leave() {
        let with_rate = |name: &str, rate: f64| {
            let figures = Figures { logs_per_s: rate, ..Figures::default() };
            Series { repeats: vec![Some(figures)], ..Series::of_floor(name, "") }
        };
        let mut results = Results::default();
        results.series.push(with_rate("partitions/1024/1", 1_600.0));
        results.series.push(with_rate("partitions/1024/64", 400.0));
        // 1600 logs a second with nothing but wake-ups: half is left beside the work of 1600.
        results.series.push(with_rate("floor partitions/64", 100.0));
        let goals = judge(&results);
        let goal = goal(&goals, "wake-up estimate");
        assert_eq!((goal.reached, goal.measured.as_str()), ("no", "0.50x (0.50 to 0.50)"));
    }

    #[test]
    fn one_process_of_one_repeat_above_its_bound_misses_the_goal_for_memory() {
        let cell = Cell { log_memory_bytes: Some(64 << 20), ..Cell::default() };
        let mut series = Series::of_cell("a", &cell);
        let bound = series.bound_mib.unwrap();
        let peak = |mib| {
            let processes = [10.0, mib, 10.0]
                .map(|peak_mib| ProcessFigures { peak_mib, ..ProcessFigures::default() });
            Some(Figures { processes: processes.to_vec(), ..Figures::default() })
        };
        series.repeats = vec![peak(bound - 1.0), peak(bound / 2.0)];
        let mut results = Results { series: vec![series], ..Results::default() };
        assert_eq!(memory(&results).unwrap().reached, "yes");
        results.series[0].repeats.push(peak(bound * 1.5));
        let goal = memory(&results).unwrap();
        assert_eq!(goal.reached, "no");
        assert_eq!(goal.measured, "150 % (284 of 189 MiB in `a`; 1 of 1 cells exceed their bound)");
    }
}
