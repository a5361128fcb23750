//! Alternating runs of two builds, and the rule that tells a regression from noise.

use crate::figures::Spread;

/// A figure is slower if it is worse by more than this share.
const TOLERANCE: f64 = 0.05;
/// A regression counts if the median of this many pairs shows it twice.
const DECIDING_PAIRS: usize = 9;

pub struct Figure {
    pub name: &'static str,
    pub show: Box<dyn Fn(f64) -> String>,
    pub is_higher_better: bool,
}

/// Runs a cell with build 0 (before) or 1 (after), and returns one value for each figure.
type Measure<'a> = Box<dyn FnMut(usize) -> Result<Vec<f64>, String> + 'a>;
type Pair = [Vec<f64>; 2];

/// A cell that both builds can run.
pub struct Case<'a> {
    pub name: &'static str,
    pub figures: Vec<Figure>,
    pub measure: Measure<'a>,
}

/// The runs of one case so far.
pub struct Comparison<'a> {
    case: Case<'a>,
    pairs: Vec<Pair>,
    /// The figures that every series so far has found slower.
    suspects: Vec<usize>,
}

impl<'a> Comparison<'a> {
    /// Runs the first series.
    pub fn screen(case: Case<'a>, pairs: usize) -> Result<Self, String> {
        let suspects = (0..case.figures.len()).collect();
        let mut comparison = Self { case, pairs: Vec::new(), suspects };
        comparison.run_series(pairs).map(|()| comparison)
    }

    pub fn is_slower(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// Afterwards, a case that is still slower is a regression.
    pub fn decide(&mut self) -> Result<(), String> {
        self.run_series(DECIDING_PAIRS).and_then(|()| self.run_series(DECIDING_PAIRS))
    }

    /// Ends as soon as the remaining pairs could not change the verdict of any median.
    fn run_series(&mut self, length: usize) -> Result<(), String> {
        let mut slower = vec![0; self.case.figures.len()];
        for left in (0..length).rev() {
            if self.suspects.iter().all(|&at| slower[at] > length / 2) {
                break;
            }
            let [before, after] = self.run_pair()?;
            for (at, figure) in self.case.figures.iter().enumerate() {
                slower[at] += usize::from(if figure.is_higher_better {
                    after[at] < before[at] * (1.0 - TOLERANCE)
                } else {
                    after[at] > before[at] * (1.0 + TOLERANCE)
                });
            }
            self.suspects.retain(|&at| slower[at] + left > length / 2);
            self.pairs.push([before, after]);
        }
        Ok(())
    }

    /// The builds take turns at going first, because the second one finds a warmer machine.
    fn run_pair(&mut self) -> Result<Pair, String> {
        let (first, mut pair) = (self.pairs.len() % 2, Pair::default());
        for side in [first, 1 - first] {
            pair[side] = (self.case.measure)(side).map_err(|error| {
                format!("{}, {} the change: {error}", self.case.name, ["before", "after"][side])
            })?;
        }
        Ok(pair)
    }

    /// One line for each figure. Those that are slower end with `verdict`.
    pub fn rows(&self, verdict: &str) -> String {
        let percent = |ratio: f64| format!("{:+.1} %", 100.0 * (ratio - 1.0));
        let spread = |value: &dyn Fn(&Pair) -> f64| {
            Spread::of(self.pairs.iter().map(value).collect()).unwrap_or_default()
        };
        let line = |(at, figure): (usize, &Figure)| {
            let [before, after] =
                [0, 1].map(|side| (figure.show)(spread(&|it| it[side][at]).median));
            let ratio = spread(&|[before, after]| after[at] / before[at]);
            let range = format!("{} to {}", percent(ratio.min), percent(ratio.max));
            let verdict = if self.suspects.contains(&at) { verdict } else { "" };
            let (pairs, change) = (self.pairs.len().to_string(), percent(ratio.median));
            row([self.case.name, figure.name, &pairs, &before, &after, &change, &range, verdict])
        };
        self.case.figures.iter().enumerate().map(line).collect::<Vec<_>>().join("\n")
    }
}

pub fn heading() -> String {
    row(["cell", "", "pairs", "before", "after", "change", "range", ""])
}

fn row([cell, figure, pairs, before, after, change, range, verdict]: [&str; 8]) -> String {
    let values = format!("{pairs:>5} {before:>10} {after:>10} {change:>9}  {range:<20}");
    format!("{cell:<30} {figure:<15} {values} {verdict}").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is one pair, in which the new build is 10 % lower (-), 4 % lower (=) or 10 %
    /// higher (+). The comparison must use all of them.
    #[track_caller]
    fn is_regression(is_higher_better: bool, pairs: &str) -> bool {
        let mut signs = pairs.chars().filter(|&it| it != ' ');
        let mut after = || [90.0, 96.0, 110.0]["-=+".find(signs.next().unwrap()).unwrap()];
        let measure = Box::new(|side| Ok(vec![if side == 0 { 100.0 } else { after() }]));
        let figure = Figure { name: "rate", show: Box::new(|it| it.to_string()), is_higher_better };
        let mut comparison =
            Comparison::screen(Case { name: "cell", figures: vec![figure], measure }, 3).unwrap();
        comparison.decide().unwrap();
        let is_slower = comparison.is_slower();
        assert_eq!(comparison.rows("WORSE").ends_with("WORSE"), is_slower);
        drop(comparison);
        assert_eq!(signs.next(), None);
        is_slower
    }

    #[test]
    fn a_regression_must_show_in_the_screening_and_in_two_medians_of_nine() {
        assert!(is_regression(true, "-+- ++++----- -----"));
        for pairs in ["==", "-=+", "-- ----=====", "-- ----- +-+-+-+-+"] {
            assert!(!is_regression(true, pairs), "{pairs}");
        }
    }

    #[test]
    fn a_latency_regresses_by_rising() {
        assert!(is_regression(false, "++ +++++ +++++") && !is_regression(false, "--"));
    }
}
