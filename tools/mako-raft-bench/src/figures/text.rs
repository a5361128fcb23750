//! Figures as text for people.

/// A count with a unit that keeps it short.
pub fn rate(per_second: f64) -> String {
    match per_second {
        r if r >= 1e6 => format!("{:.2} M/s", r / 1e6),
        r if r >= 1e4 => format!("{:.0} k/s", r / 1e3),
        r if r >= 1e3 => format!("{:.1} k/s", r / 1e3),
        r => format!("{r:.0}/s"),
    }
}

/// Nanoseconds with a unit that keeps them short.
pub fn time(ns: f64) -> String {
    match ns {
        t if t >= 1e9 => format!("{:.2} s", t / 1e9),
        t if t >= 1e7 => format!("{:.0} ms", t / 1e6),
        t if t >= 1e6 => format!("{:.2} ms", t / 1e6),
        t => format!("{:.0} µs", t / 1e3),
    }
}
