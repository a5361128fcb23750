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
//!       { "cell": "rate/1024/256", "what": "256 B, 64 clients", "logs_per_s": 38000, "mb_per_s": 9.7,
//!         "p50_us": 375, "p99_us": 900 } ] } ] }
//! ```
//!
//! `same_run` means that the system was measured between mako-raft's repeats, and so under the same conditions.
//! `cell` names the most similar cell, and `what` describes the other system's load if it differs. The page shows
//! three figures of each system, and refers to the file for the rest.

use std::fmt::Write;
use std::path::Path;

use serde::Deserialize;

use crate::figures::{text, Figures};

use super::results::{bandwidth, p50, rate, Results};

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
    date: String,
    same_run: bool,
    figures: Vec<PeerFigure>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct PeerFigure {
    cell: String,
    logs_per_s: Option<f64>,
    mb_per_s: Option<f64>,
    p50_us: Option<f64>,
}

/// A figure by which the systems are compared.
struct Column {
    title: &'static str,
    cell: &'static str,
    ours: fn(&Figures) -> f64,
    theirs: fn(&PeerFigure) -> Option<f64>,
    show: fn(f64) -> String,
}

const COLUMNS: [Column; 3] = [
    Column {
        title: "p50 at 100 B",
        cell: "latency/100",
        ours: p50,
        theirs: |figure| figure.p50_us.map(|us| us * 1e3),
        show: text::time,
    },
    Column {
        title: "logs of 1 KiB, 256 outstanding",
        cell: "rate/1024/256",
        ours: rate,
        theirs: |figure| figure.logs_per_s,
        show: text::rate,
    },
    Column {
        title: "MB/s at 286,208 B",
        cell: "bandwidth/286208",
        ours: bandwidth,
        theirs: |figure| figure.mb_per_s,
        show: text::short,
    },
];

fn row(value: impl Fn(&Column) -> Option<f64>) -> String {
    COLUMNS.map(|column| value(&column).map_or("-".into(), column.show)).join(" | ")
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
        let mut text = format!(
            "| system | measured | {} |\n|---|---|---|---|---|\n| mako-raft | as above | {} |\n",
            COLUMNS.map(|column| column.title).join(" | "),
            row(|column| Some(results.spread(column.cell, column.ours)?.median)),
        );
        for Peer { name, date, same_run, figures } in &self.peers {
            let run = if *same_run { "same run" } else { "separate run" };
            let values = row(|column| {
                figures.iter().find(|figure| figure.cell == column.cell).and_then(column.theirs)
            });
            let _ = writeln!(text, "| {name} | {date}, {run} | {values} |");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::Series;
    use super::*;
    use crate::scratch::Scratch;

    const ONE: &str = r#"{ "peers": [ { "name": "Other", "version": "1.2", "setting": "3 servers", "date": "2026-11-25",
        "same_run": true, "figures": [ { "cell": "rate/1024/256", "what": "256 B, 64 clients", "logs_per_s": 38000,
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
            .push(Series { repeats: vec![Some(figures)], ..Series::of_floor("rate/1024/256", "") });
        let text = load(ONE).unwrap().table(&results);
        assert!(text.contains("| mako-raft | as above | - | 300 k/s | - |"), "{text}");
        assert!(text.contains("| Other | 2026-11-25, same run | - | 38 k/s | - |"), "{text}");
        let separate = load(&ONE.replace("true", "false")).unwrap().table(&results);
        assert!(separate.contains("| 2026-11-25, separate run |"), "{separate}");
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
