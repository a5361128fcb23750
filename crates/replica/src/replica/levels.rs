//! When a leader raises the shard's level.
//!
//! A level prevents a rollback, so it is raised only once it has a use. Every member must support it.
//! A level that the shard could do without also waits for processes that are not members yet, which
//! it would lock out if they run an earlier release.

use crate::ids::{Level, Levels, ProcessId};

use super::control::Control;

/// What a leader needs a level for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Log starts ahead of need, because a member may be down by the time that compaction begins.
    EarlyLogStarts,
    /// The Raft log has lost entries, or soon will.
    LogStarts,
    /// A snapshot of a speculative database has to be marked as such.
    SpeculativeSave,
    /// Otherwise a snapshot cannot record `complete_at`, so a scan has to hold delivery.
    LiveScans,
    /// A check can then outvote a replica.
    Check,
    Compression,
    HostFormats,
    /// Checkpoints also work without it, but then delay commits.
    LightCheckpoints,
}

/// How a process belongs to the shard, from the closest to the loosest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    /// It is in the Raft configuration.
    Member,
    /// The files or the member table list it.
    Configured,
    /// Only former files list it.
    Former,
}

impl Use {
    /// The level, and the loosest relation whose processes must support it.
    fn rule(self) -> (Level, Relation) {
        match self {
            Self::EarlyLogStarts => (Level::LOG_STARTS, Relation::Former),
            Self::LogStarts => (Level::LOG_STARTS, Relation::Member),
            Self::SpeculativeSave => (Level::EPOCHS, Relation::Member),
            Self::LiveScans => (Level::WATERMARK, Relation::Member),
            Self::Check => (Level::ORIGINS, Relation::Member),
            Self::Compression => (Level::COMPRESSION, Relation::Former),
            Self::HostFormats => (Level::HOST_FORMATS, Relation::Member),
            Self::LightCheckpoints => (Level::LIGHT_CHECKPOINTS, Relation::Configured),
        }
    }

    pub fn level(self) -> Level {
        self.rule().0
    }
}

/// The levels of one process, which are unknown until it has connected.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    pub process: ProcessId,
    pub relation: Relation,
    pub levels: Option<Levels>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The shard has the level already.
    Reached,
    Raise(Level),
    /// This process has not offered the level.
    Await(ProcessId),
}

/// What a leader does if it has this use for a level, while the shard is at `current`.
pub fn decide(wanted: Use, current: Level, offers: &[Offer]) -> Decision {
    let (level, loosest) = wanted.rule();
    if current >= level {
        return Decision::Reached;
    }
    let objects = |offer: &&Offer| {
        offer.relation <= loosest && !offer.levels.is_some_and(|levels| levels.contains(level))
    };
    offers.iter().find(objects).map_or(Decision::Raise(level), |it| Decision::Await(it.process))
}

/// The entry that must precede `controls`, if they need a higher level and do not raise it themselves.
pub fn entry_before(controls: &[Control], current: Level) -> Option<Control> {
    let level = controls.iter().map(Control::level).max()?;
    let entry = Control::Level(level);
    (current < level && !controls.contains(&entry)).then_some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The decision if one process with this relation offers levels up to `max`.
    fn with_offer(wanted: Use, current: u16, relation: Relation, max: Option<u16>) -> Decision {
        let levels = max.map(|max| Levels { min: Level(0), max: Level(max) });
        let leader =
            Offer { process: ProcessId(0), relation: Relation::Member, levels: Some(Levels::OURS) };
        decide(wanted, Level(current), &[leader, Offer { process: ProcessId(1), relation, levels }])
    }

    #[test]
    fn each_use_has_its_level_and_waits_for_its_processes() {
        // The use, its level, and whether it waits for a member, a configured and a former process.
        let table = [
            (Use::EarlyLogStarts, 1, [true, true, true]),
            (Use::LogStarts, 1, [true, false, false]),
            (Use::SpeculativeSave, 6, [true, false, false]),
            (Use::LiveScans, 7, [true, false, false]),
            (Use::Check, 8, [true, false, false]),
            (Use::Compression, 9, [true, true, true]),
            (Use::HostFormats, 10, [true, false, false]),
            (Use::LightCheckpoints, 11, [true, true, false]),
        ];
        let relations = [Relation::Member, Relation::Configured, Relation::Former];
        for (wanted, level, waits) in table {
            let raise = Decision::Raise(Level(level));
            for (relation, waits) in relations.into_iter().zip(waits) {
                let decide = |current, max| with_offer(wanted, current, relation, max);
                let lacking = if waits { Decision::Await(ProcessId(1)) } else { raise };
                assert_eq!(decide(level - 1, Some(level)), raise, "{wanted:?} {relation:?}");
                assert_eq!(decide(0, Some(level - 1)), lacking, "{wanted:?} {relation:?}");
                assert_eq!(decide(0, None), lacking, "{wanted:?} {relation:?}");
                assert_eq!(decide(level, None), Decision::Reached, "{wanted:?} {relation:?}");
            }
        }
    }

    #[test]
    fn controls_are_preceded_by_their_level_once() {
        let (check, raise) = (Control::Check(1), Control::Level(Level::WATERMARK));
        assert_eq!(entry_before(std::slice::from_ref(&check), Level(0)), Some(raise.clone()));
        assert_eq!(entry_before(std::slice::from_ref(&check), Level::WATERMARK), None);
        assert_eq!(entry_before(&[raise, check], Level(0)), None);
        assert_eq!(entry_before(&[], Level(0)), None);
    }
}
