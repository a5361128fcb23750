//! Compares the recorded results of other systems with the most similar cells of mako-raft.
//!
//! The results come from `performance/peers.json`. A figure that is missing or null is not shown.
//!
//! ```json
//! { "peers": [
//!   { "name": "NuRaft raft_bench",
//!     "version": "commit or release",
//!     "setting": "3 servers on loopback, in memory, 4 clients",
//!     "machine": "omitted if it is the machine of the report",
//!     "date": "2026-11-25",
//!     "same_run": true,
//!     "figures": [
//!       { "cell": "rate/1024/64", "what": "256 B, 64 clients", "logs_per_s": 38000, "mb_per_s": 9.7,
//!         "p50_us": 375, "p99_us": 900 } ] } ] }
//! ```
//!
//! `same_run` means that the system was measured between mako-raft's repeats, and so under the same conditions.
//! `cell` names the most similar cell, and `what` describes the other system's load if it differs. The figures are
//! those that the other system's driver reported.

use std::fmt::Write;
use std::path::Path;

use serde::Deserialize;

use crate::figures::{text, Figures};

use super::results::{bandwidth, p50, p99, rate, Results};

/// Its name in the report's folder for parts.
const FILE: &str = "peers.json";

/// The file; without systems where there is none.
#[derive(Debug, Default, PartialEq, Deserialize)]
pub struct Peers {
    peers: Vec<Peer>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Peer {
    name: String,
    version: String,
    setting: String,
    machine: Option<String>,
    date: String,
    same_run: bool,
    figures: Vec<PeerFigure>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct PeerFigure {
    cell: String,
    what: Option<String>,
    logs_per_s: Option<f64>,
    mb_per_s: Option<f64>,
    p50_us: Option<f64>,
    p99_us: Option<f64>,
}

impl Peers {
    /// Reads the file in `folder`.
    ///
    /// # Errors
    /// It can't be read, or not understood.
    pub fn load(folder: &Path) -> Result<Self, String> {
        Ok(super::load(&folder.join(FILE))?.unwrap_or_default())
    }

    /// The section of the report. Empty if there are no other systems.
    pub fn table(&self, results: &Results) -> String {
        if self.peers.is_empty() {
            return String::new();
        }
        let mut text = String::from(
            "## Comparison with other systems\n\nThe results of other systems are read from `performance/peers.json`; \
             `scripts/bench.sh` does not measure them. If a system was measured in a separate run, only a difference of a factor \
             of two or more is significant.\n\n",
        );
        for Peer { name, version, setting, machine, date, same_run, .. } in &self.peers {
            let machine =
                machine.as_ref().map_or(String::new(), |machine| format!(", on {machine}"));
            let run = if *same_run { "the same run as mako-raft" } else { "a separate run" };
            let _ = writeln!(
                text,
                "- **{name}** ({version}), measured on {date} in {run}{machine}: {setting}"
            );
        }
        text += "\nEach pair of figures gives the other system first and mako-raft second. The mako-raft figure is that of the \
                 most similar cell under [All cells](#all-cells), whose load may differ.\n\n\
                 | other system | its load | mako-raft cell | logs/s | MB/s | p50 latency | p99 latency |\n\
                 |---|---|---|---|---|---|---|\n";
        for peer in &self.peers {
            for figure in &peer.figures {
                let _ = writeln!(text, "{}", peer.row(figure, results));
            }
        }
        text + "\n"
    }
}

impl Peer {
    fn row(&self, figure: &PeerFigure, results: &Results) -> String {
        let PeerFigure { cell, what, .. } = figure;
        let both = |theirs: Option<f64>, ours: fn(&Figures) -> f64, show: fn(f64) -> String| {
            let ours =
                || results.spread(cell, ours).map_or("-".into(), |spread| show(spread.median));
            theirs.map_or("-".into(), |theirs| format!("{} vs. {}", show(theirs), ours()))
        };
        format!(
            "| {} | {} | {cell} | {} | {} | {} | {} |",
            self.name,
            what.as_deref().unwrap_or("as in the cell"),
            both(figure.logs_per_s, rate, text::rate),
            both(figure.mb_per_s, bandwidth, text::short),
            both(figure.p50_us.map(|us| us * 1e3), p50, text::time),
            both(figure.p99_us.map(|us| us * 1e3), p99, text::time),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::Series;
    use super::*;
    use crate::scratch::Scratch;

    const ONE: &str = r#"{ "peers": [ { "name": "Other", "version": "1.2", "setting": "3 servers", "date": "2026-11-25",
        "same_run": true, "figures": [ { "cell": "rate/1024/64", "what": "256 B, 64 clients", "logs_per_s": 38000,
        "p50_us": 375.0, "p99_us": null } ] } ] }"#;

    fn load(text: &str) -> Result<Peers, String> {
        let scratch = Scratch::new(None).unwrap();
        std::fs::write(scratch.path().join(FILE), text).unwrap();
        Peers::load(scratch.path())
    }

    #[test]
    fn another_system_is_compared_with_the_named_cell() {
        let mut results = Results::default();
        let figures = Figures { logs_per_s: 300_000.0, ..Figures::default() };
        results
            .series
            .push(Series { repeats: vec![Some(figures)], ..Series::of_floor("rate/1024/64", "") });
        let text = load(ONE).unwrap().table(&results);
        let credit =
            "- **Other** (1.2), measured on 2026-11-25 in the same run as mako-raft: 3 servers\n";
        assert!(text.contains(credit), "{text}");
        let separate = load(&ONE.replace("true", "false")).unwrap().table(&results);
        assert!(separate.contains("on 2026-11-25 in a separate run: 3 servers\n"), "{separate}");
        let row = "| Other | 256 B, 64 clients | rate/1024/64 | 38 k/s vs. 300 k/s | - | 375 µs vs. 0 µs | - |";
        assert!(text.contains(row), "{text}");
        assert!(
            load(ONE).unwrap().table(&Results::default()).contains("| 38 k/s vs. - |"),
            "the mako-raft cell may be missing"
        );
    }

    #[test]
    fn no_file_and_no_systems_are_no_table() {
        let scratch = Scratch::new(None).unwrap();
        assert_eq!(Peers::load(scratch.path()), Ok(Peers::default()));
        assert_eq!(load(r#"{"peers": []}"#).unwrap().table(&Results::default()), "");
    }

    #[test]
    fn what_is_missing_is_named_with_its_line() {
        let error = load(&ONE.replace("\"date\"", "\"day\"")).unwrap_err();
        assert!(error.contains("peers.json: missing field `date` at line 3"), "{error}");
        let error = load(&ONE.replace("38000", "\"many\"")).unwrap_err();
        assert!(error.contains("\"many\"") && error.contains("line 2"), "{error}");
    }
}
