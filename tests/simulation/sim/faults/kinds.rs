//! Every fault and every command of the operator. Each seed turns each of them on or off.

use super::{aimed, courses, disks, growth, hosts, links, processes, staging, Struck};
use crate::sim::operator::{self, backup, careless, import, members, rescue, software};
use crate::sim::plan::Feature::{self, *};
use crate::sim::table::Set;
use crate::sim::world::{MachineId, World};

/// Strikes at this machine or at its shard. It may let time pass.
type Strike = fn(&mut World, MachineId) -> Struck;

pub struct Row {
    /// The share of seeds that have it, unless the profile says otherwise.
    pub permille: u64,
    pub strike: Strike,
    /// The run must have all of the first features, and none of the second.
    needs: &'static [Feature],
    excludes: &'static [Feature],
    /// It may occur in a run that must lose nothing.
    is_planned: bool,
    /// It may stay for good, and lets no time pass.
    pub can_last: bool,
    /// It strikes at most once in a run.
    pub is_once: bool,
}

fn often(permille: u64, strike: Strike) -> Row {
    Row {
        permille,
        strike,
        needs: &[],
        excludes: &[],
        is_planned: false,
        can_last: false,
        is_once: false,
    }
}

fn rash(strike: Strike) -> Row {
    often(600, strike).needs(&[Careless])
}

impl Row {
    fn needs(self, needs: &'static [Feature]) -> Self {
        Self { needs, ..self }
    }

    fn excludes(self, excludes: &'static [Feature]) -> Self {
        Self { excludes, ..self }
    }

    fn planned(self) -> Self {
        Self { is_planned: true, ..self }
    }

    fn can_last(self) -> Self {
        Self { can_last: true, ..self }
    }

    fn once(self) -> Self {
        Self { is_once: true, ..self }
    }

    pub fn is_careless(&self) -> bool {
        self.needs.contains(&Careless)
    }
}

impl Fault {
    pub fn is_possible(self, features: Set<Feature>) -> bool {
        let row = self.row();
        row.needs.iter().all(|&it| features.has(it))
            && !features.has_any(row.excludes)
            && (row.is_planned || !features.has(Planned))
            && !(features.has(SoleExecutor) && self.needs_other_leader())
    }

    /// It follows a course, or a procedure of the operator, in which leadership moves.
    fn needs_other_leader(self) -> bool {
        use Fault::*;
        let is_course =
            matches!(self, Twin | RollBack | OldMembers | Figure8 | Bridge | LoneAdoption | Growth);
        is_course || matches!(self, Adopt | Replace | MemberChange | Force | Restore)
    }
}

table! {
    pub enum Fault -> Row {
        // The network.

        /// One directed path, or all that lead to a machine or away from it.
        OneWay "one-way" => often(400, links::block_one_way).can_last(),
        /// Both directions between two machines.
        Cut "cut" => often(300, links::cut).can_last(),
        Isolate "isolate" => often(350, links::isolate).can_last(),
        Split "split" => often(300, links::split),
        Flap "flap" => often(200, links::flap),
        Reset "reset" => often(350, links::reset),
        SlowLine "slow-line" => often(250, links::slow_line).can_last(),
        /// What a machine sends gets through only in small frames.
        LargeFrames "large-frames" => often(200, links::lose_large_frames).can_last(),
        BetweenShards "between-shards" => often(600, links::cut_between_shards).needs(&[Cluster]).can_last(),
        /// Only the host's calls are lost, between the leader of this shard and the other leaders.
        LostCalls "lost-calls" => often(150, links::lose_calls).needs(&[Cluster]).once(),
        /// A copy of this shard in staging sends its reports to the others.
        TwinCluster "twin-cluster" => often(150, staging::start_twin).needs(&[Cluster]).planned().once(),

        // Processes.

        Crash "crash" => often(650, processes::crash).can_last(),
        Freeze "freeze" => often(400, processes::freeze).can_last(),
        Skew "skew" => often(200, processes::skew),
        /// A second process starts while the first is frozen.
        Twin "twin" => often(250, processes::start_twin).excludes(&[Disks]),
        Shutdown "shutdown" => often(350, processes::shut_down).planned(),
        RestartAll "restart-all" => often(250, processes::restart_all).needs(&[Disks]).excludes(&[MixedDisks]),
        LoseRegion "lose-region" => often(400, processes::lose_region).needs(&[Cluster]),

        // Disks.

        DiskLoss "disk-loss" => often(350, disks::lose).needs(&[Disks]).can_last(),
        DiskError "disk-error" => often(300, disks::fail_write).needs(&[Disks]),
        SlowDisk "slow-disk" => often(300, disks::slow_down).needs(&[Disks]).can_last(),
        HungDisk "hung-disk" => often(150, disks::hang).needs(&[Disks]).can_last(),
        DamagedDisk "damaged-disk" => often(100, disks::report_damage).needs(&[Disks]).can_last(),
        FullDisk "full-disk" => often(250, disks::limit_space).needs(&[Disks]).can_last(),
        FullDisks "full-disks" => often(200, disks::limit_all_space).needs(&[Disks]),
        /// A member returns from an older copy of its directory.
        OldCopy "old-copy" => often(150, disks::return_from_copy).needs(&[Disks]).excludes(&[MixedDisks, HostFiles, Careless]),
        PowerCut "power-cut" => often(300, disks::cut_power).needs(&[Unsynced]).excludes(&[MixedDisks, HostFiles, Careless]),
        /// A majority of a shard returns from old copies. This ends the run.
        RollBack "roll-back" => often(60, |_, _| Ok(false)).needs(&[Disks]).excludes(&[MixedDisks, HostFiles, Reckless]),
        /// After the final audit, a majority returns from copies that predate a change of members.
        OldMembers "old-members" =>
            often(80, |_, _| Ok(false)).needs(&[Disks, Discovery]).excludes(&[MixedDisks, Reckless]),
        SnapshotDamage "snapshot-damage" => often(300, disks::damage_snapshot).needs(&[Disks, Snapshots]),
        /// The newest segment loses its end.
        ShortLog "short-log" => often(100, disks::cut_log_short).needs(&[Disks]).excludes(&[Unsynced, Reckless]),

        // Hosts.

        HungCallback "hung-callback" => often(300, hosts::block_callback).can_last(),
        SlowReplay "slow-replay" => often(200, hosts::slow_replay).can_last(),
        /// The load is several times what the followers can replay, for two seconds.
        Burst "burst" => often(100, hosts::burst).excludes(&[HeavyLoad]),
        SavesFail "saves-fail" => often(150, hosts::fail_saves).needs(&[Snapshots]).can_last(),
        SavesHang "saves-hang" => often(100, hosts::hang_saves).needs(&[Snapshots]).can_last(),
        /// The leader's next log is refused.
        Refusal "refusal" => often(400, hosts::refuse_log).needs(&[Watermark]),
        /// The same for a ledger, which is not told.
        DroppedLog "dropped-log" => often(200, hosts::drop_log).excludes(&[Watermark, Overload, UndoOnRefusal]),
        /// A ledger that does not lead executes a transaction.
        StrayLog "stray-log" => often(300, hosts::submit_stray_log).needs(&[Snapshots]).excludes(&[Watermark]),
        /// Five leaders in a row refuse a client's log.
        RetriedLog "retried-log" =>
            often(40, hosts::retry_refused_log).needs(&[Watermark, Snapshots]).excludes(&[FewVoters, Reckless]).once(),
        IdleWorkers "idle-workers" => often(400, hosts::idle_workers).needs(&[Watermark]).planned(),
        StalledWorker "stalled-worker" => often(450, hosts::stall_worker).needs(&[Watermark]),
        /// The stop callback outlasts its timeout, and its last batch is refused.
        LateStop "late-stop" => often(250, hosts::stop_late).needs(&[Watermark]),
        FailedUndo "failed-undo" => often(350, hosts::fail_undo).needs(&[Undo]),
        WrongReplay "wrong-replay" =>
            often(30, hosts::replay_wrongly).needs(&[Watermark, Digests]).excludes(&[Cluster, FewVoters, Reckless]).once(),

        // Faults that wait for a moment.

        DuringTakeover "during-takeover" => often(350, aimed::during_takeover),
        DuringStop "during-stop" => often(300, aimed::during_stop),
        /// During a save, a load or a digest.
        DuringSave "during-save" => often(400, aimed::during_job).needs(&[Snapshots]),
        DuringUndo "during-undo" => often(500, aimed::during_undo).needs(&[Undo]),
        /// The successor of a frozen leader takes over twice.
        SecondTakeover "second-takeover" => often(300, aimed::take_over_twice).needs(&[Watermark]),
        DuringEpochChange "during-epoch-change" => often(700, aimed::during_epoch_change).needs(&[Cluster]),
        /// Figure 8 of the Raft paper.
        Figure8 "figure-8" => often(400, courses::figure_8).needs(&[SmallBuffers]).excludes(&[Watermark, FewVoters]),
        /// The member with the longest log reaches only one other.
        Bridge "bridge" => often(100, courses::bridge).excludes(&[Watermark, Reckless]).once(),
        /// The adopter may fail, while the last clean replica is away.
        LoneAdoption "lone-adoption" => often(30, courses::adopt_alone)
            .needs(&[Disks, Snapshots, SmallLog])
            .excludes(&[Watermark, MixedDisks, UndoOnRefusal, SavesAsLeader, Reckless])
            .once(),
        /// The database grows to a third of the disks, during slow saves.
        Growth "growth" => often(120, growth::outgrow)
            .needs(&[Disks, Snapshots])
            .excludes(&[MixedDisks, HostFiles, HeavyLoad, Overload, FewVoters, Reckless])
            .once(),

        // A careful operator.

        Prefer "prefer" => often(450, operator::prefer_any).planned(),
        Seek "seek" => often(200, operator::seek_leadership).excludes(&[Cluster]).planned(),
        Drain "drain" => often(200, operator::drain).planned(),
        Snapshot "snapshot" => often(300, operator::request_snapshot).needs(&[Snapshots]).planned(),
        Adopt "adopt" => often(200, |world, at| Ok(operator::adopt(world, at))).needs(&[Snapshots]).excludes(&[Watermark]),
        Check "check" => often(350, operator::compare_digests).needs(&[Digests]).planned(),
        Reads "reads" => often(200, operator::read_often).planned(),
        /// Every voter in turn returns empty.
        Replace "replace" => often(150, members::replace_in_turn).excludes(&[Careless]),
        Upgrade "upgrade" => often(700, software::upgrade_any),
        MemberChange "member-change" => often(200, members::change).needs(&[Discovery]).excludes(&[Reckless]).planned(),
        /// All but one member are lost, and the operator forces a new cluster.
        Force "force" => often(80, rescue::run).excludes(&[Cluster, Reckless]).once(),
        Restore "restore" => often(120, backup::back_up_and_restore).excludes(&[Reckless]).once(),
        /// All Raft logs are lost, and the operator creates a shard from one host's files.
        Import "import" => often(300, import::run).needs(&[HostFiles, Snapshots]).once(),
        /// A shard loses everything, and the operator accepts that.
        LoseShard "lose-shard" => often(150, backup::lose_shard).needs(&[Cluster]).once(),

        // A careless operator.

        RashForce "rash-force" => often(600, careless::force).needs(&[Reckless]),
        RashRestore "rash-restore" => rash(careless::restore),
        Init "init" => rash(careless::initialize),
        AddMember "add-member" => rash(careless::add_member),
        MoveMember "move-member" => rash(careless::move_member),
        RemoveMember "remove-member" => rash(careless::remove_member),
        ScaleDown "scale-down" => rash(careless::scale_down_and_up),
        Stop "stop" => rash(careless::stop),
        Restart "restart" => rash(careless::restart),
        AnyFile "any-file" => rash(careless::start_with_any_file),
        StartMissing "start-missing" => rash(careless::start_missing_members),
        Redeploy "redeploy" => rash(careless::redeploy),
        ReinstallFounder "reinstall-founder" => rash(careless::reinstall_founder),
        OtherSize "other-size" => rash(careless::render_for_another_size),
        Staging "staging" => rash(careless::start_staging),
        Naming "naming" => rash(careless::name_the_shard),
        LiftHalt "lift-halt" => rash(careless::lift_any_halt),
    }
}
