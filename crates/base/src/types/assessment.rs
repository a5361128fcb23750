//! Which voters the shard can count on, and how many failures it survives.
//!
//! The status, the metrics and the guards of commands all use this one judgement. It is a pure
//! function of what the members have reported to their leader.
//!
//! # Design
//!
//! - A stop is safe if it leaves a quorum whose voters all hear each other, with one that counts
//!   and reaches the other shards. One broken link therefore does not prevent the maintenance that
//!   would repair it.
//! - The leader grants a drain, but the replica holds it. A voter that has not reported to a new
//!   leader does not count, so that leader needs no record of earlier grants. A drain is an
//!   impediment to leading, and ends with the process.

mod links;

use std::fmt;

use super::ids::ProcessId;
use super::snapshot::DatabaseState;
pub use links::{LinkEnd, MissingLink};

/// What a member reports about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The state of its host's database.
    pub database: DatabaseState,
    /// It has a data directory that could not rebuild its database after a restart.
    pub is_unrecoverable: bool,
    /// A callback has not returned for `raft.slow_member_ms`, or a save makes no progress.
    pub has_stuck_callbacks: bool,
    /// It has entries that are not on its disk yet.
    pub waits_for_disk: bool,
    /// It has stepped down because its entries did not arrive, and has received none since.
    pub has_faulty_link: bool,
    /// A checksum of the voters that it would have after a restart; 0 while that is changing.
    pub stored_voters: u32,
}

/// How a member follows the leader's Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// It has what was committed a moment ago.
    Current,
    /// It is further behind, or has not stored that the last change of voters is committed.
    Behind,
    /// It lacks entries, and has stopped acknowledging them.
    Stopped,
}

/// What the leader knows about one process that votes or should vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterFacts {
    /// The process.
    pub process: ProcessId,
    /// The configuration names it as a voter, and it is not being removed.
    pub is_configured: bool,
    /// It has been heard within an election timeout.
    pub is_connected: bool,
    /// It has announced its shutdown.
    pub is_shutting_down: bool,
    /// Its connected incarnation is a voter in Raft.
    pub votes: bool,
    /// How it follows the log.
    pub replication: Replication,
    /// Its host is too far behind to take over within seconds.
    pub is_replaying: bool,
    /// It has stepped down, or is about to, and its host must then reload the database.
    pub awaits_reload: bool,
    /// The leader's host has a watermark and this one has none, so a takeover would stop it.
    pub lacks_watermark: bool,
    /// Its last save failed or the next would not fit, and the shard has too few other snapshot sources.
    pub cannot_save: bool,
    /// The first of its own impediments that keeps it from counting.
    pub impediment: Option<Shortfall>,
    /// The operator is about to stop it.
    pub is_drained: bool,
    /// Its last report.
    pub health: Health,
}

/// Why a voter does not count. `Display` gives a phrase that follows its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// See [`VoterFacts::is_connected`].
    NotConnected,
    /// See [`VoterFacts::is_shutting_down`].
    ShuttingDown,
    /// See [`Health::has_stuck_callbacks`].
    StuckCallbacks,
    /// See [`Replication::Stopped`].
    NoProgress,
    /// It has not been promoted yet.
    NotVoting,
    /// See [`Replication::Behind`].
    Behind,
    /// Its database is diverged, missing or loading.
    Database(DatabaseState),
    /// See [`VoterFacts::is_replaying`].
    Replaying,
    /// See [`Health::is_unrecoverable`].
    NotRecoverable,
    /// See [`VoterFacts::awaits_reload`].
    AwaitsReload,
    /// See [`VoterFacts::lacks_watermark`].
    NoWatermark,
    /// See [`VoterFacts::cannot_save`].
    CannotSave,
    /// Its committed history contradicts a leader's.
    Contradicted,
    /// See [`Health::has_faulty_link`].
    FaultyLink,
    /// Its host must still remove transactions that are not in the log.
    Undoing,
    /// Its cluster file is missing, or does not match its data.
    WrongCluster,
    /// Its host has a watermark, and the shard cannot move to the level for that.
    AwaitsLevel,
    /// See [`super::disk::DiskState::Hung`].
    HungDisk,
    /// See [`super::disk::DiskState::ShortOfSpace`].
    ShortOfSpace,
}

impl Shortfall {
    /// The position in this list, from 1, is the code on the wire. A peer refuses a code that it
    /// does not know, so a new one must be negotiated.
    const ALL: [Self; 21] = [
        Self::NotConnected,
        Self::ShuttingDown,
        Self::StuckCallbacks,
        Self::NoProgress,
        Self::NotVoting,
        Self::Behind,
        Self::Database(DatabaseState::Missing),
        Self::Database(DatabaseState::Diverged),
        Self::Database(DatabaseState::Loading),
        Self::Replaying,
        Self::NotRecoverable,
        Self::AwaitsReload,
        Self::NoWatermark,
        Self::CannotSave,
        Self::Contradicted,
        Self::FaultyLink,
        Self::Undoing,
        Self::WrongCluster,
        Self::AwaitsLevel,
        Self::HungDisk,
        Self::ShortOfSpace,
    ];

    /// Only peers that read the reports about disks know these.
    pub fn concerns_disk(self) -> bool {
        matches!(self, Self::HungDisk | Self::ShortOfSpace)
    }

    pub(super) fn code(self) -> u8 {
        let position = Self::ALL.iter().position(|&it| it == self);
        1 + position.expect("a usable database is no shortfall") as u8
    }

    /// The code 0 means that there is no shortfall.
    pub(super) fn from_code(code: u8) -> Option<Result<(), Self>> {
        let Some(position) = code.checked_sub(1) else { return Some(Ok(())) };
        Self::ALL.get(usize::from(position)).copied().map(Err)
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotConnected => "is not connected",
            Self::ShuttingDown => "is shutting down",
            Self::StuckCallbacks => "has a callback that does not return",
            Self::NoProgress => "does not acknowledge entries",
            Self::NotVoting => "does not vote yet",
            Self::Behind => "is catching up with the log",
            Self::Database(DatabaseState::Diverged) => "has a diverged database",
            Self::Database(DatabaseState::Loading) => "is loading a snapshot or replaying after it",
            Self::Database(_) => "has no complete database",
            Self::Replaying => "is replaying the log",
            Self::NotRecoverable => "cannot rebuild its database from its data directory",
            Self::AwaitsReload => "must reload its database after a change of leader",
            Self::NoWatermark => "runs a host without a watermark",
            Self::CannotSave => "cannot save a snapshot, and too few other replicas can",
            Self::Contradicted => "has committed entries that contradict the leader's",
            Self::FaultyLink => "has stepped down because its entries did not reach the others",
            Self::Undoing => "has not undone its dropped transactions",
            Self::WrongCluster => "has the wrong cluster file, or none",
            Self::AwaitsLevel => {
                "has a host with a watermark, which waits for the level of the shard"
            }
            Self::HungDisk => "has a disk that does not finish its writes",
            Self::ShortOfSpace => "is short of disk space",
        })
    }
}

impl VoterFacts {
    /// The most fundamental reason why it does not count, if there is one.
    pub fn shortfall(&self) -> Option<Shortfall> {
        let Health { database, is_unrecoverable, has_stuck_callbacks, .. } = self.health;
        let is_usable = matches!(database, DatabaseState::Clean | DatabaseState::Speculative);
        Some(match self.replication {
            _ if !self.is_connected => Shortfall::NotConnected,
            _ if self.is_shutting_down => Shortfall::ShuttingDown,
            _ if self.impediment == Some(Shortfall::Contradicted) => Shortfall::Contradicted,
            _ if self.impediment.is_some_and(Shortfall::concerns_disk) => return self.impediment,
            _ if has_stuck_callbacks => Shortfall::StuckCallbacks,
            _ if self.lacks_watermark => Shortfall::NoWatermark,
            Replication::Stopped => Shortfall::NoProgress,
            _ if !self.votes => Shortfall::NotVoting,
            Replication::Behind => Shortfall::Behind,
            _ if !is_usable => Shortfall::Database(database),
            _ if self.is_replaying => Shortfall::Replaying,
            _ if is_unrecoverable => Shortfall::NotRecoverable,
            _ if self.awaits_reload => Shortfall::AwaitsReload,
            _ if self.cannot_save => Shortfall::CannotSave,
            Replication::Current => return self.impediment,
        })
    }
}

/// The judgement of one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The process.
    pub process: ProcessId,
    /// See [`VoterFacts::is_configured`].
    pub is_configured: bool,
    /// `None` if it counts.
    pub shortfall: Option<Shortfall>,
    /// It still counts, but every guard treats it as stopped.
    pub is_drained: bool,
}

impl Voter {
    /// It helps to commit, even if its database does not count.
    fn holds_log(&self) -> bool {
        use Shortfall::*;
        match self.shortfall {
            Some(NotConnected | ShuttingDown | StuckCallbacks | NoProgress | NotVoting) => false,
            Some(Behind | NoWatermark | Contradicted | HungDisk | ShortOfSpace) => false,
            Some(Database(_) | Replaying | NotRecoverable | AwaitsReload | CannotSave) => true,
            Some(FaultyLink | Undoing | WrongCluster | AwaitsLevel) | None => true,
        }
    }
}

/// How many more processes may fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Survives {
    /// This many voters may fail, and the others still commit.
    pub log: usize,
    /// This many may fail, and a voter that counts remains.
    pub databases: usize,
}

/// Why a shard cannot do without some of its voters. `Display` gives a clause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopRefusal {
    /// Too few voters that count would remain.
    Quorum,
    /// Enough would remain, but they lack links.
    Links,
    /// No other process can execute.
    SoleExecutor,
}

impl fmt::Display for StopRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Quorum => "too few voters that count and are not drained would remain",
            Self::Links => "the remaining voters lack links that they would need",
            Self::SoleExecutor => "no other process of this program can execute transactions",
        })
    }
}

/// The judgement of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// The processes that vote or should vote, including the leader.
    pub voters: Vec<Voter>,
    /// The number of voters that a commit needs.
    pub quorum: usize,
    /// The links between running voters that do not work.
    pub missing_links: Vec<MissingLink>,
    /// The voter that has made the judgement.
    pub leader: Option<ProcessId>,
    /// The only voter whose host can execute, if the others only keep copies.
    pub sole_executor: Option<ProcessId>,
}

impl Assessment {
    /// Judges each of `voters`.
    pub fn new(voters: impl IntoIterator<Item = VoterFacts>, quorum: usize) -> Self {
        let judge = |facts: VoterFacts| Voter {
            process: facts.process,
            is_configured: facts.is_configured,
            shortfall: facts.shortfall(),
            is_drained: facts.is_drained,
        };
        let voters = voters.into_iter().map(judge).collect();
        Self { voters, quorum, missing_links: Vec::new(), leader: None, sole_executor: None }
    }

    /// Whether `process` is a voter that counts.
    pub fn counts(&self, process: ProcessId) -> bool {
        self.counted().any(|it| it == process)
    }

    /// Every configured voter counts, and no link is missing.
    pub fn is_healthy(&self) -> bool {
        self.voters.iter().all(|voter| !voter.is_configured || voter.shortfall.is_none())
            && self.missing_links.is_empty()
    }

    /// The number of replicas that may be lost with their disks, after which the others still
    /// serve and have every committed log.
    pub fn tolerance(&self) -> usize {
        if self.sole_executor.is_some() {
            return 0;
        }
        let counted: Vec<ProcessId> = self.counted().collect();
        links::spare_voters(&counted, self.quorum, &self.missing_links, None).unwrap_or(0)
    }

    /// The same for the Raft log and for the databases separately.
    pub fn survives(&self) -> Survives {
        let logs = self.voters.iter().filter(|voter| voter.holds_log()).count();
        let databases = self.counted().count().saturating_sub(1);
        Survives { log: logs.saturating_sub(self.quorum), databases }
    }

    /// Whether the shard still serves without these processes and without the drained ones.
    ///
    /// # Errors
    /// What it would lack.
    pub fn can_stop(&self, stopped: &[ProcessId]) -> Result<(), StopRefusal> {
        if self.sole_executor.is_some_and(|it| stopped.contains(&it)) {
            return Err(StopRefusal::SoleExecutor);
        }
        let stays = |it: &&Voter| {
            it.shortfall.is_none() && !it.is_drained && !stopped.contains(&it.process)
        };
        let rest: Vec<ProcessId> = self.voters.iter().filter(stays).map(|it| it.process).collect();
        match links::spare_voters(&rest, self.quorum, &self.missing_links, self.leader) {
            Some(_) => Ok(()),
            None if rest.len() < self.quorum => Err(StopRefusal::Quorum),
            None => Err(StopRefusal::Links),
        }
    }

    fn counted(&self) -> impl Iterator<Item = ProcessId> + '_ {
        self.voters.iter().filter(|voter| voter.shortfall.is_none()).map(|voter| voter.process)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sound(process: u16) -> VoterFacts {
        VoterFacts {
            process: ProcessId(process),
            is_configured: true,
            is_connected: true,
            is_shutting_down: false,
            votes: true,
            replication: Replication::Current,
            is_replaying: false,
            awaits_reload: false,
            lacks_watermark: false,
            cannot_save: false,
            impediment: None,
            is_drained: false,
            health: Health { database: DatabaseState::Speculative, ..Health::default() },
        }
    }

    fn with_third(change: fn(&mut VoterFacts)) -> Assessment {
        let mut third = sound(2);
        change(&mut third);
        Assessment::new([sound(0), sound(1), third], 2)
    }

    #[test]
    fn a_voter_counts_only_if_every_condition_holds() {
        let whole = with_third(|_| ());
        assert!(whole.is_healthy() && whole.can_stop(&[ProcessId(0)]).is_ok());
        assert_eq!((whole.tolerance(), whole.survives()), (1, Survives { log: 1, databases: 2 }));

        type Case = (fn(&mut VoterFacts), Shortfall, usize);
        let diverged = Shortfall::Database(DatabaseState::Diverged);
        let cases: [Case; 15] = [
            (|it| it.impediment = Some(Shortfall::HungDisk), Shortfall::HungDisk, 0),
            (|it| it.impediment = Some(Shortfall::ShortOfSpace), Shortfall::ShortOfSpace, 0),
            (|it| it.impediment = Some(Shortfall::WrongCluster), Shortfall::WrongCluster, 1),
            (|it| it.impediment = Some(Shortfall::Contradicted), Shortfall::Contradicted, 0),
            (|it| it.lacks_watermark = true, Shortfall::NoWatermark, 0),
            (|it| it.is_connected = false, Shortfall::NotConnected, 0),
            (|it| it.is_shutting_down = true, Shortfall::ShuttingDown, 0),
            (|it| it.health.has_stuck_callbacks = true, Shortfall::StuckCallbacks, 0),
            (|it| it.replication = Replication::Stopped, Shortfall::NoProgress, 0),
            (|it| it.votes = false, Shortfall::NotVoting, 0),
            (|it| it.replication = Replication::Behind, Shortfall::Behind, 0),
            (|it| it.health.database = DatabaseState::Diverged, diverged, 1),
            (|it| it.is_replaying = true, Shortfall::Replaying, 1),
            (|it| it.health.is_unrecoverable = true, Shortfall::NotRecoverable, 1),
            (|it| it.awaits_reload = true, Shortfall::AwaitsReload, 1),
        ];
        for (change, shortfall, log) in cases {
            let shard = with_third(change);
            assert_eq!(shard.voters[2].shortfall, Some(shortfall));
            assert_eq!((shard.tolerance(), shard.survives()), (0, Survives { log, databases: 1 }));
            assert!(!shard.is_healthy() && shard.can_stop(&[ProcessId(2)]).is_ok());
            assert_eq!(shard.can_stop(&[ProcessId(0)]), Err(StopRefusal::Quorum));
            assert_eq!(Shortfall::from_code(shortfall.code()), Some(Err(shortfall)));
        }
    }

    #[test]
    fn a_drained_voter_counts_but_is_treated_as_stopped() {
        let shard = with_third(|it| it.is_drained = true);
        assert!(shard.is_healthy() && shard.can_stop(&[ProcessId(2)]).is_ok());
        assert_eq!(shard.can_stop(&[ProcessId(1)]), Err(StopRefusal::Quorum));
    }

    #[test]
    fn a_missing_link_prevents_only_the_stops_that_need_it() {
        let within = |a, b| MissingLink { from: ProcessId(a), to: LinkEnd::Voter(ProcessId(b)) };
        let across = |a| MissingLink { from: ProcessId(a), to: LinkEnd::OtherShard(1, None) };
        let cases = [
            (3, vec![within(1, 2)], 0, vec![1, 2]),
            (3, vec![across(1)], 1, vec![0, 1, 2]),
            (3, vec![across(1), across(2)], 0, vec![1, 2]),
            (5, vec![within(1, 2)], 1, vec![0, 1, 2, 3, 4]),
            // Without voter 0, voter 1 reaches a quorum, but cannot win against a longer log.
            (5, vec![within(2, 3), within(2, 4), within(3, 4)], 0, vec![2, 3, 4]),
        ];
        for (voters, missing_links, tolerance, stoppable) in cases {
            let whole = Assessment::new((0..voters).map(sound), usize::from(voters) / 2 + 1);
            let shard = Assessment { missing_links, leader: Some(ProcessId(0)), ..whole };
            let found = (0..voters).filter(|&it| shard.can_stop(&[ProcessId(it)]).is_ok());
            assert_eq!((shard.tolerance(), found.collect()), (tolerance, stoppable), "{shard:?}");
            assert!(!shard.is_healthy());
        }
    }

    #[test]
    fn a_shard_cannot_do_without_its_sole_executor() {
        let shard = Assessment { sole_executor: Some(ProcessId(0)), ..with_third(|_| ()) };
        assert!(shard.is_healthy() && shard.can_stop(&[ProcessId(1)]).is_ok());
        assert_eq!(shard.can_stop(&[ProcessId(0)]), Err(StopRefusal::SoleExecutor));
        assert_eq!(shard.tolerance(), 0);
    }

    #[test]
    fn a_voter_that_is_being_removed_is_not_required() {
        assert!(with_third(|it| (it.is_configured, it.is_connected) = (false, false)).is_healthy());
    }

    #[test]
    fn a_shard_of_one_or_two_is_healthy_and_can_spare_no_voter() {
        for voters in 1..=2 {
            let shard = Assessment::new((0..voters).map(sound), voters.into());
            assert!(shard.is_healthy() && shard.can_stop(&[ProcessId(0)]).is_err());
            assert!(shard.can_stop(&[ProcessId(7)]).is_ok(), "a learner can be stopped");
        }
    }
}
