//! Rare situations in which bugs have been found. A test names a range of seeds that must reach each.

use mako_raft::replica::output::{Role, Status};
use mako_raft::types::assessment::{Shortfall, Voter};
use mako_raft::types::snapshot::{Activity, DatabaseState, OnStepDown, RequestState};

use super::checks::recovery::ledger::has_no_executor;
use super::checks::tolerance::blank_voters;
use super::process::Process;
use super::world::network::Loss;
use super::world::{LifeId, MachineId, World};

/// A process just after one of its turns.
#[derive(Clone, Copy)]
pub struct Scene<'a> {
    world: &'a World,
    life: &'a Process,
    status: &'a Status,
}

pub fn note(world: &mut World, id: LifeId) {
    let scene = Scene::of(world, &world.lives[id]);
    world.awaited = world
        .awaited
        .iter()
        .filter(|it| it.row()(scene))
        .fold(world.awaited, |left, it| left.without(it));
}

impl<'a> Scene<'a> {
    fn of(world: &'a World, life: &'a Process) -> Self {
        Self { world, life, status: &life.status }
    }

    fn others(self) -> impl Iterator<Item = Self> {
        self.world
            .running(self.life.shard)
            .filter(move |it| it.id != self.life.id)
            .map(move |it| Self::of(self.world, it))
    }

    /// The voters as this leader assesses them.
    fn voters(self) -> impl Iterator<Item = (&'a Voter, Self)> {
        let all = self.status.assessment.iter().flat_map(|it| &it.voters);
        all.filter_map(move |voter| {
            Some((voter, self.others().chain([self]).find(|it| it.life.me == voter.process)?))
        })
    }

    fn leads(self) -> bool {
        self.status.role_kind == Role::Leader
    }

    fn serves(self) -> bool {
        self.life.is_announced()
    }

    fn has_led(self) -> bool {
        self.life.account().announcements > 0
    }

    fn is(self, state: DatabaseState) -> bool {
        self.status.snapshot.database == state
    }

    fn does(self, activity: Activity) -> bool {
        self.status.snapshot.progress.iter().any(|it| it.activity == activity)
    }

    fn is_witness(self) -> bool {
        self.status.is_witness
    }

    fn has_snapshot(self) -> bool {
        self.status.snapshot.stored.is_some()
    }

    fn has_gap(self) -> bool {
        self.status.snapshot.stored.is_some_and(|it| it.index.0 < self.life.holdings.start)
    }

    fn has_the_only_database(self) -> bool {
        !self.is_witness() && self.others().count() >= 2 && self.others().all(Self::is_witness)
    }

    fn awaits_reload(self) -> bool {
        self.is(DatabaseState::Diverged) && self.world.cx.plan.on_step_down() == OnStepDown::Reload
    }

    fn is_behind(self, leader: Self) -> bool {
        self.status.last.0 + 20 < leader.status.commit.0
    }

    fn loses(self, to: MachineId, loss: Loss) -> bool {
        self.world.network.loses(self.life.machine, to, loss)
    }

    fn loses_large_frames(self) -> bool {
        self.others().all(|it| self.loses(it.life.machine, Loss::LargeFrames))
            && self.others().count() > 0
    }

    fn has_hung_disk(self) -> bool {
        self.world.machines[self.life.machine].defects.is_disk_hung
    }

    fn fetches_from(self, is_wanted: impl Fn(Self) -> bool) -> bool {
        let mut fetches =
            self.status.snapshot.progress.iter().filter(|it| it.activity == Activity::Fetching);
        fetches.any(|fetch| self.others().any(|it| it.life.me == fetch.process && is_wanted(it)))
    }

    /// The clean replicas, far behind, in whose place this speculative one is saving.
    fn stalled_savers(self) -> impl Iterator<Item = Self> {
        let is_fallback = self.is(DatabaseState::Speculative) && self.does(Activity::Saving);
        self.others()
            .filter(move |it| is_fallback && it.is(DatabaseState::Clean) && it.is_behind(self))
    }

    /// It has dropped entries from memory although its Raft log is far from the limit.
    fn has_trimmed(self) -> bool {
        self.status.log_bytes < self.world.cx.plan.limits.log_memory_bytes / 8
            && self.life.holdings.start == 0
            && self.life.seen.is_empty
            && self.status.first_in_memory.0 > 1
    }

    fn has_disk(self) -> bool {
        self.world.machines[self.life.machine].has_disk
    }

    fn has_new_preference(self) -> bool {
        self.world.shard_of(self.life).has_new_preference
    }
}

table! {
    pub enum Situation -> fn(Scene) -> bool {
        // Elections and members.

        Failover "a host leads in place of one that was killed" =>
            |it| it.serves() && it.world.incarnations(it.life.shard).any(|it| it.is_announced() && !it.is_alive()),
        AllReplaced "a host leads after every founder has been replaced" => |it| {
            let mut founders = it.world.incarnations(it.life.shard).take(it.world.cx.plan.voters.into());
            it.serves() && founders.all(|founder| founder.member.is_some_and(|id| !it.status.voter_members.contains(&id)))
        },
        LoneSurvivor "a survivor serves alone" => |it| it.serves() && it.status.restored && it.status.voters.len() == 1,
        BlankMajority "a majority is empty after logs were committed" => |it| {
            it.life.account().logs() > 0 && blank_voters(it.world, it.life.shard, None).len() > it.world.voters(it.life.shard).len() / 2
        },
        SmallMixedShard "one or two voters, of which only some have a disk, serve after a restart" => |it| {
            it.serves() && it.status.voters.len() < 3 && it.others().any(|other| other.has_disk() != it.has_disk()) && it.world.lives.len() > it.world.machines.len()
        },
        LeavingElected "a leaving member is elected, and its host is not told yet" =>
            |it| !it.serves() && it.voters().any(|(voter, _)| voter.process == it.life.me && !voter.is_configured),
        UnreportedWitness "a new leader has no report of a witness yet" => |it| {
            !it.serves() && it.voters().any(|(voter, other)| voter.shortfall == Some(Shortfall::Behind) && other.is_witness())
        },
        FarAheadOfLearners "a lone voter is far ahead of the learners that it needs" => |it| {
            it.leads() && it.status.voter_members.len() == 1 && it.others().any(|other| other.status.role_kind == Role::Learner && other.status.last.0 + 500 < it.status.last.0)
        },

        // Databases.

        OnlyDatabaseLeads "the leader has the only database, and that has diverged" =>
            |it| it.leads() && it.is(DatabaseState::Diverged) && it.has_the_only_database(),
        OnlyDatabaseCompetes "witnesses compete in an election with the only database, which has diverged" =>
            |it| it.status.leader.is_none() && it.is(DatabaseState::Diverged) && it.has_the_only_database(),
        CleanFollowerCutOff "a diverged leader serves while a clean follower reaches no majority" => |it| {
            let is_cut_off = |clean: Scene| clean.others().filter(|other| clean.loses(other.life.machine, Loss::AllFrames)).count() >= 2;
            it.serves() && it.is(DatabaseState::Diverged) && it.others().any(|other| other.is(DatabaseState::Clean) && is_cut_off(other))
        },
        ReloadUnderWitness "a database that awaits a reload follows a witness" =>
            |it| it.awaits_reload() && it.others().any(|it| it.leads() && it.is_witness()),
        LastBacklog "the last follower with a database holds a backlog" => |it| {
            !it.leads() && it.status.snapshot.backlog_entries > 0 && it.others().all(|it| it.is_witness() || it.leads())
        },
        NoLedgerMayExecute "every ledger has lost or dropped a log, or has no database" =>
            |it| it.leads() && it.life.host.ledger().is_some() && has_no_executor(it.world),
        LateWorkers "the workers of an undeclared host keep running during an adoption" =>
            |it| it.life.snapshots.may_adopt(it.status) && it.life.host.ledger().is_some_and(|it| it.runs_late()),
        LostAdopter "an adopter ends after it has stored its candidate" =>
            |it| it.world.lives.iter().any(|it| !it.is_alive() && it.snapshots.has_stored_candidate()),
        WithdrawnAdoption "an adoption commits after its adopter has withdrawn it" => |it| {
            matches!(it.status.snapshot.request, RequestState::Failed(_)) && it.is_witness() && it.life.snapshots.has_stored_candidate()
        },

        // Snapshots and compaction.

        SkippedReplayLeads "a host leads after a restart that skipped the replay of compressed entries" =>
            |it| it.life.seen.has_skipped_replay && it.serves() && it.world.cx.plan.has(super::plan::Feature::Compression),
        SecondAttempt "a replica on disk recovers after a failed attempt" => |it| {
            let counters = it.status.snapshot.counters;
            it.status.is_recoverable == Some(true) && !it.is_witness() && counters.fetches > 0 && counters.failed_loads > 0
        },
        SnapshotAhead "after a restart the snapshot is ahead of the commit index" => |it| it.life.seen.found_snapshot_ahead,
        GapAtRestart "a restarted replica needs the entries between its snapshot and its log" => |it| {
            it.has_gap() && it.status.snapshot.counters.fetches == 0 && it.status.is_recoverable == Some(true) && !it.is_witness()
        },
        GapOnLeader "the leader has entries in its gap file, beside a witness" =>
            |it| it.has_gap() && it.leads() && it.others().any(Scene::is_witness),
        OutrunUnderWitness "a witness leads while another member loads its own snapshot" => |it| {
            it.leads() && it.is_witness() && it.others().any(|it| it.is_witness() && it.has_snapshot() && it.status.is_recoverable == Some(true))
        },
        UnreportedLoad "a voter loads an old snapshot before the leader has its next report" => |it| {
            it.voters().any(|(voter, other)| voter.shortfall == Some(Shortfall::Replaying) && other.is(DatabaseState::Loading))
        },
        TrimmedElected "a follower that has trimmed its log in memory is elected" =>
            |it| !it.has_disk() && it.leads() && !it.has_led() && it.has_trimmed(),
        LoadDuringTrim "a replica loads a snapshot while the leader trims its log in memory" =>
            |it| !it.has_disk() && it.leads() && it.has_trimmed() && it.others().any(|it| it.is(DatabaseState::Loading)),
        TrimmedAndNeeded "a follower needs entries that its leader has trimmed and keeps on disk" => |it| {
            it.has_disk() && it.leads() && it.has_trimmed() && it.others().any(|other| other.status.last.0 + 1 < it.status.first_in_memory.0)
        },

        // Members that stay faulty.

        LossyLeader "a host leads on a machine that loses large frames" => |it| it.serves() && it.loses_large_frames(),
        TwoLossyLeaders "two hosts have led on machines that lose large frames" =>
            |it| it.has_led() && it.loses_large_frames() && it.others().any(|it| it.has_led() && it.loses_large_frames()),
        LossySuccessor "a successor is sought while a machine that loses large frames is just behind" => |it| {
            let is_close = |other: Scene| (1..16).contains(&it.status.commit.0.saturating_sub(other.status.last.0));
            it.has_new_preference() && it.serves() && it.others().any(|other| other.loses_large_frames() && is_close(other))
        },
        OutrunSuccessor "a successor is sought while an outrun replica offers its snapshot" => |it| {
            it.has_new_preference() && it.serves() && it.others().any(|other| !other.is_witness() && other.has_snapshot() && other.is_behind(it))
        },
        LossySource "a snapshot is fetched from a peer that cannot send it" => |it| it.fetches_from(Scene::loses_large_frames),
        LossyRecovery "a recovery keeps failing on a machine that loses large frames" =>
            |it| it.loses_large_frames() && it.status.snapshot.counters.failed_loads + it.status.snapshot.counters.failed_fetches >= 2,
        RebuildWhenIdle "a former leader is rebuilt on an idle shard" =>
            |it| it.has_led() && !it.world.cx.has_load && it.is(DatabaseState::Loading),
        ReloadBesideStalledLog "a former leader fetches while a stalled log ends before its stored snapshot" => |it| {
            let is_stalled = |other: Scene| it.status.snapshot.stored.is_some_and(|it| other.status.last < it.index);
            it.has_led() && it.does(Activity::Fetching) && it.others().any(|it| !it.is_witness() && is_stalled(it))
        },
        SnapshotOnHungDisk "the only stored snapshot is on a hung disk" =>
            |it| it.has_hung_disk() && it.has_snapshot() && !it.others().any(Scene::has_snapshot),
        StalledSaver "a speculative replica saves in place of a clean one that is far behind" => |it| it.stalled_savers().count() > 0,
        SaverOnHungDisk "that clean replica has a hung disk" => |it| it.stalled_savers().any(Scene::has_hung_disk),
        HungCleanSave "a speculative replica saves while the save of a clean one hangs" => |it| {
            it.is(DatabaseState::Speculative) && it.does(Activity::Saving) && it.others().any(|it| it.does(Activity::Saving))
        },
    }
}
