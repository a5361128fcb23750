//! The histogram of latencies.

use hdrhistogram::Histogram;

/// With two digits a percentile is exact to 1 %. A histogram takes 35 KB then, and each partition has one.
const DIGITS: u8 = 2;
/// 18 minutes, longer than any wait of a run. What took longer counts as this.
const LONGEST_NS: u64 = 1 << 40;

/// An empty histogram of nanoseconds. All of them have the same bounds, so any two can be added.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LONGEST_NS, DIGITS).expect("the bounds are valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_a_thousand_values_are_theirs_to_one_percent() {
        let mut latencies = histogram();
        (1..=1_000).for_each(|us| latencies.saturating_record(us * 1_000));
        for (quantile, wanted) in [(0.5, 500_000), (0.99, 990_000), (1.0, 1_000_000)] {
            let got = latencies.value_at_quantile(quantile);
            assert!((wanted..=wanted + wanted / 100).contains(&got), "{got} for {wanted}");
        }
    }

    #[test]
    fn a_wait_beyond_the_bounds_is_counted_all_the_same() {
        let mut latencies = histogram();
        latencies.saturating_record(u64::MAX);
        assert!(latencies.len() == 1 && latencies.max() >= LONGEST_NS, "{}", latencies.max());
    }
}
