//! For how long nothing came.

/// How long a count stood still, to within the time between two looks.
pub struct Gaps {
    count: u64,
    since_ns: u64,
    longest_ns: u64,
}

impl Gaps {
    /// Nothing has come yet.
    pub fn new(now_ns: u64) -> Self {
        Self { count: 0, since_ns: now_ns, longest_ns: 0 }
    }

    /// The count is this now.
    pub fn look(&mut self, now_ns: u64, count: u64) {
        self.longest_ns = self.longest_ns.max(now_ns.saturating_sub(self.since_ns));
        if count != self.count {
            (self.count, self.since_ns) = (count, now_ns);
        }
    }

    /// The longest time without a change, the one until the last look included.
    pub fn longest_ms(&self) -> f64 {
        self.longest_ns as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_ends_with_a_delivery_or_with_the_last_look() {
        let mut gaps = Gaps::new(100);
        for (now_ns, count) in [(110, 5), (120, 6), (150, 6), (160, 7)] {
            gaps.look(now_ns, count);
        }
        assert_eq!(gaps.longest_ns, 40);
        gaps.look(260, 7);
        assert_eq!(gaps.longest_ns, 100, "nothing came until the end");
    }
}
