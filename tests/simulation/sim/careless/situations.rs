//! Counts that show which situations the runs have reached.

use std::fmt;

#[derive(Clone, Copy)]
pub enum Situation {
    Addition,
    Move,
    Removal,
    ConcurrentChange,
    RestoredLeader,
    ForcedCluster,
    TwoLeaders,
    EmptyBesideVoter,
    ReplacedMachineStarted,
    Init,
    Halt,
    LiftedHalt,
    Renumbering,
    EmptyBesideOtherFiles,
    EmptyBesideOtherName,
    NameGained,
}

const NAMES: [&str; 16] = [
    "additions",
    "moves",
    "removals",
    "requests during an unfinished change",
    "restored lineages with a leader",
    "forced clusters",
    "first leaders beside another lineage's",
    "empty starts within reach of a voter",
    "starts of replaced machines",
    "lineages created by init",
    "halted lineages",
    "lifted halts",
    "ids taken from a member table",
    "empty starts beside a voter with other files",
    "empty starts beside a voter with another name",
    "named starts beside a voter without a name",
];

/// How often each [`Situation`] has occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Situations([u64; NAMES.len()]);

impl Situations {
    pub fn count(&mut self, situation: Situation) {
        self.0[situation as usize] += 1;
    }

    pub fn add(&mut self, other: &Self) {
        for (total, count) in self.0.iter_mut().zip(other.0) {
            *total += count;
        }
    }

    pub fn are_all_reached(&self) -> bool {
        !self.0.contains(&0)
    }
}

impl fmt::Display for Situations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.0.iter().zip(NAMES).map(|(count, name)| format!("{count} {name}"));
        f.write_str(&counts.collect::<Vec<_>>().join(", "))
    }
}
