//! A status as a replica has sent it.

use std::ops::Deref;

use mako_raft::shard::report::{Report, VoterProblem};

const OLDEST_VERSION: [u32; 2] = [0, 7];

/// A report with its JSON, which may have other keys than this release would write.
#[derive(Clone)]
pub struct Reported {
    report: Report,
    json: String,
}

impl Reported {
    pub fn parse(json: &str) -> serde_json::Result<Self> {
        Ok(Self { report: serde_json::from_str(json)?, json: json.to_owned() })
    }

    /// Whether the replica runs the last release, or a later one.
    pub fn is_supported(&self) -> bool {
        let mut numbers = self.version.split('.').map(|it| it.parse::<u32>().ok());
        [numbers.next().flatten(), numbers.next().flatten()] >= OLDEST_VERSION.map(Some)
    }

    /// The replica's own keys, in its own order, on one line.
    pub fn compact_json(&self) -> String {
        let (mut json, mut in_string, mut is_escaped) = (self.json.clone(), false, false);
        json.retain(|letter| {
            in_string ^= letter == '"' && !is_escaped;
            is_escaped = letter == '\\' && !is_escaped;
            in_string || !letter.is_ascii_whitespace()
        });
        json
    }
}

impl Deref for Reported {
    type Target = Report;

    fn deref(&self) -> &Report {
        &self.report
    }
}

/// Whether a replica has a link to the process `name`, and has not found it silent.
pub fn hears(report: &Report, name: &str) -> bool {
    let mut voters = report.assessment.iter().flat_map(|it| &it.voters);
    report.peer(name).is_some_and(|peer| peer.connected)
        && !voters.any(|it| it.process == name && it.reason == VoterProblem::NotConnected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let is_supported =
            |it| Reported::parse(&format!(r#"{{"version":"{it}"}}"#)).unwrap().is_supported();
        assert_eq!(
            ["", "0.6.9", "0.7.0", "0.10.0", "1.0.0"].map(is_supported),
            [false, false, true, true, true]
        );
    }

    #[test]
    fn the_json_keeps_its_order_its_unknown_keys_and_its_strings() {
        let json = concat!(r#"{ "process": "a \" b\\","#, "\n", r#" "later": [ 1.0, "c d" ] }"#);
        let compact = r#"{"process":"a \" b\\","later":[1.0,"c d"]}"#;
        assert_eq!(Reported::parse(json).unwrap().compact_json(), compact);
    }
}
