//! Whether a replica counts, by what it knows itself.

use crate::ids::ProcessId;
use crate::types::assessment::{Assessment, Shortfall, VoterFacts};

/// The best source that a replica has for that.
pub enum Evidence {
    /// It has no seat in the shard, or is excluded.
    NoSeat,
    /// It leads, and so has assessed all voters.
    Leader {
        assessment: Assessment,
        /// Its host lacks logs of earlier leaders.
        is_replaying: bool,
    },
    /// Its leader has told it. Its own impediments are more recent.
    Judged { judgement: Result<(), Shortfall>, is_connected: bool, impediment: Option<Shortfall> },
    /// It is a learner, or its leader has not judged it, so it applies the leader's tests to itself.
    Observed(VoterFacts),
}

/// Why the process `me` does not count.
pub fn own_shortfall(me: ProcessId, evidence: Evidence) -> Option<Shortfall> {
    match evidence {
        Evidence::NoSeat => Some(Shortfall::NotVoting),
        Evidence::Leader { assessment, is_replaying } => {
            let own = assessment.voters.iter().find(|voter| voter.process == me)?;
            own.shortfall.or(is_replaying.then_some(Shortfall::Replaying))
        }
        Evidence::Judged { is_connected: false, .. } => Some(Shortfall::NotConnected),
        Evidence::Judged { judgement, impediment, .. } => judgement.err().or(impediment),
        Evidence::Observed(facts) => facts.shortfall(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::assessment::Voter;
    use Shortfall::{Behind, HungDisk, NotConnected, Replaying};

    const ME: ProcessId = ProcessId(1);

    #[test]
    fn a_leader_counts_only_after_its_replay() {
        let of_leader = |shortfall, is_replaying| {
            let voter = |process, shortfall| Voter {
                process,
                is_configured: true,
                shortfall,
                is_drained: false,
            };
            let voters = vec![voter(ProcessId(0), Some(Behind)), voter(ME, shortfall)];
            let assessment = Assessment { voters, leader: Some(ME), ..Assessment::new([], 2) };
            own_shortfall(ME, Evidence::Leader { assessment, is_replaying })
        };
        assert_eq!(of_leader(None, false), None);
        assert_eq!(of_leader(None, true), Some(Replaying));
        assert_eq!(of_leader(Some(HungDisk), true), Some(HungDisk));
    }

    #[test]
    fn a_follower_believes_its_leader_while_it_hears_it_and_knows_no_better() {
        for (judgement, is_connected, impediment, expected) in [
            (Ok(()), true, None, None),
            (Ok(()), false, None, Some(NotConnected)),
            (Ok(()), true, Some(HungDisk), Some(HungDisk)),
            (Err(Behind), true, Some(HungDisk), Some(Behind)),
        ] {
            let evidence = Evidence::Judged { judgement, is_connected, impediment };
            assert_eq!(own_shortfall(ME, evidence), expected);
        }
    }
}
