//! What a campaign keeps of one seed. It fits on a line, so that several processes can contribute.

use std::fmt;

use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::settling::SettlingTimes;
use crate::sim::plan::{Choice, Request};
use crate::sim::table::{Listed, Set};

table! {
    pub enum Verdict {
        Passed "passed",
        /// No check has failed, but the final audit has not run.
        Inconclusive "inconclusive",
        Failed "failed",
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub request: Request,
    pub verdict: Verdict,
    pub exemptions: Set<Exemption>,
    pub settling: SettlingTimes,
}

impl Record {
    pub fn to_line(&self) -> String {
        let Request { seed, profile, with, without } = self.request;
        let times = self.settling.iter().map(|(phase, ms)| format!("{}={ms}", phase.name()));
        let fields = [
            seed.to_string(),
            profile.name().to_owned(),
            with.list(),
            without.list(),
            self.verdict.name().to_owned(),
            self.exemptions.names().collect::<Vec<_>>().join(","),
            times.collect::<Vec<_>>().join(","),
        ];
        fields.join(";")
    }

    pub fn from_line(line: &str) -> Result<Self, String> {
        let fields: Vec<&str> = line.split(';').collect();
        let [seed, profile, with, without, verdict, names, times] = fields[..] else {
            return Err(format!("expected 7 fields, found {}", fields.len()));
        };
        let request = Request {
            seed: number(seed)?,
            profile: named(profile)?,
            with: Choice::default().and(with)?,
            without: Choice::default().and(without)?,
        };
        let mut exemptions = Set::default();
        for name in names.split_terminator(',') {
            exemptions.set(named(name)?, true);
        }
        let mut settling = SettlingTimes::default();
        for time in times.split_terminator(',') {
            let (phase, ms) = time.split_once('=').ok_or(format!("{time} is not PHASE=MS"))?;
            settling.record(named(phase)?, number(ms)?);
        }
        Ok(Self { request, verdict: named(verdict)?, exemptions, settling })
    }
}

fn named<T: Listed>(name: &str) -> Result<T, String> {
    T::named(name).ok_or_else(|| format!("{name} is unknown"))
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text} is not a number"))
}

/// The report of a single seed, which ends with its verdict.
impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (phase, ms) in self.settling.iter() {
            writeln!(f, "settling time, {}: {ms} ms", phase.name())?;
        }
        for exemption in self.exemptions.iter() {
            writeln!(f, "exemption {}: {}", exemption.name(), exemption.row().reason)?;
        }
        let verdict = match self.verdict {
            Verdict::Passed if self.exemptions == Set::default() => "all invariants hold",
            Verdict::Passed => "all invariants hold, apart from the exemptions above",
            Verdict::Inconclusive => "inconclusive, because the final audit did not run",
            Verdict::Failed => "failed",
        };
        write!(f, "seed {}: {verdict}", self.request.seed)
    }
}
