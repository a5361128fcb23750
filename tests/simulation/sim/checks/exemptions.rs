//! Every case in which a check is skipped, or accepts less than it usually demands.
//!
//! A check calls `Context::exempt` when it uses one. A condition that only says which hosts or
//! settings a check is about, or that allows for a message on its way, is part of that check.

/// The seeds that have drawn all these features and faults, and none of those with a `!`, and the
/// percentage of them that may use the exemption.
pub type Group = (&'static str, u64);

/// The ceiling for the seeds that are in none of an exemption's groups.
pub const OTHER_SEEDS: Group = ("", 1);

pub struct Row {
    /// What was not checked, and why.
    pub reason: &'static str,
    /// The run ends without the final audit, so it is inconclusive.
    pub skips_audit: bool,
    /// A seed belongs to the first group that matches it. A ceiling of 100 means that the draw
    /// alone can be a sufficient cause. The others leave a margin above the profile with the highest
    /// measured rate, and are estimates for exemptions that are too rare to measure.
    pub groups: &'static [Group],
}

fn no_audit(groups: &'static [Group], reason: &'static str) -> Row {
    Row { reason, skips_audit: true, groups }
}

fn partial(groups: &'static [Group], reason: &'static str) -> Row {
    Row { reason, skips_audit: false, groups }
}

table! {
    pub enum Exemption -> Row {
        // The final audit.

        BeyondTolerance "beyond-tolerance" => no_audit(
            &[("reckless", 100)],
            "more was lost than the shard tolerates, so committed logs need not survive",
        ),
        RolledBack "rolled-back" => no_audit(
            &[("roll-back", 100)],
            "a majority returned from old copies, so the loss only has to be reported",
        ),
        StuckUpgrade "stuck-upgrade" => no_audit(
            &[("old-hosts few-voters", 100)],
            "a shard in memory can neither spare a process for its upgrade nor be backed up",
        ),
        UnseenWrongReplay "unseen-wrong-replay" => no_audit(
            &[("wrong-replay", 10)],
            "no comparison has found the wrong database, so the operator cannot repair it",
        ),
        DivergedSmallShard "diverged-small-shard" => no_audit(
            &[("watermark few-voters !snapshots", 70), ("watermark !snapshots", 5)],
            "a diverged bank without snapshots needs a restart, which its shard would not survive",
        ),
        NoExecutor "no-executor" => no_audit(
            &[("few-voters !watermark", 50), ("small-log !snapshots !watermark", 40), ("!watermark", 10)],
            "every ledger lacks logs or has lost one, and the shard allows no restart or adoption",
        ),
        ExecutorEnded "executor-ended" => no_audit(
            &[("sole-executor", 85)],
            "the sole executor has ended or has dropped a log, which ends the program's run",
        ),

        // Recovery after the faults.

        NoCleanup "no-cleanup" => partial(
            &[("reckless", 100)],
            "no lineage has to serve again, because the losses may include the last database",
        ),
        UpgradeByRestore "upgrade-by-restore" => partial(
            &[("few-voters", 40)],
            "the audit covers only what a backup held, because the shard could spare no process for \
             a rolling upgrade",
        ),
        IncompleteLedger "incomplete-ledger" => partial(
            &[("!watermark", 55)],
            "a ledger stays a witness or diverged, because it may not load or has no source",
        ),
        UnfitPreferred "unfit-preferred" => partial(
            &[("preferred !watermark", 50)],
            "the preferred replica need not lead, because its database is unfit or it is avoided",
        ),
        NoCompactionSource "no-compaction-source" => partial(
            &[("lasting-faults disks snapshots small-log", 35), ("disks snapshots small-log", 5)],
            "a Raft log need not be compacted, because it does not grow or no replica can save",
        ),
        PausedLoad "paused-load" => partial(
            &[("small-spill", 5)],
            "a rebuild need not complete under load, because there is little space to spill",
        ),
        AdoptedBank "adopted-bank" => partial(
            &[("watermark few-voters", 20), ("watermark", 5)],
            "the shard need not recover by itself, because its last clean database has diverged",
        ),
        InconsistentSurvivor "inconsistent-survivor" => partial(
            &[("force watermark", 3)],
            "money need not be conserved, because the only database that survived had replayed later \
             logs on top of its dropped transactions",
        ),
        LostCalls "lost-calls" => partial(
            &[("cluster", 20)],
            "the status may return to 0 a minute late, because calls between shards were really lost",
        ),
        OutrunSurvivor "outrun-survivor" => partial(
            &[("force", 3)],
            "a survivor may refuse force-new-cluster, because it lacks committed logs",
        ),
        NoChangeOfMembers "no-change-of-members" => partial(
            &[("old-members", 30)],
            "no old copies were restored, because too few databases were left to change the members",
        ),

        // A working core.

        OperatorNeeded "operator-needed" => partial(
            &[("wrong-replay", 100)],
            "lasting faults, the loss of a replica or a rollback were not tried, because the shard \
             still needs its operator",
        ),
        NoCore "no-core" => partial(
            &[("lasting-faults !watermark", 40), ("lasting-faults", 15)],
            "lasting faults were not tried, because no settled majority has a clean database",
        ),
        BlockedLastSpare "blocked-last-spare" => partial(
            &[("lasting-faults", 3)],
            "the core need not serve, because the leader waits for the last other database, which \
             hangs or is slow and cannot be replaced",
        ),
        AbandonedCore "abandoned-core" => partial(
            &[("lasting-faults", 2)],
            "the core need not serve, because a leader without a disk or a link to it has compacted \
             the entries that its databases need",
        ),
        HungLeader "hung-leader" => partial(
            &[("lasting-faults", 2)],
            "the core need not serve, because the leader's callbacks hang, and the core's hosts have \
             lost logs",
        ),

        // The promise of exit status 0.

        LossAfterRepair "loss-after-repair" => partial(
            &[("take-away", 75)],
            "the faults were repaired first, because the status promised nothing while they lasted",
        ),
        NoLossAllowed "no-loss-allowed" => partial(
            &[("take-away few-voters", 100), ("take-away !watermark", 60), ("take-away", 10)],
            "no replica was taken away, because the status allowed no loss even without faults",
        ),
        UnforeseenFrameLoss "unforeseen-frame-loss" => partial(
            &[("take-away", 3)],
            "the failover may be late, because no traffic had shown that a path loses large frames",
        ),
        SlowSecondVoter "slow-second-voter" => partial(
            &[("take-away few-voters", 10)],
            "the shard may serve late, because the status does not judge the backlog of two voters",
        ),
        AwaitedMember "awaited-member" => partial(
            &[("take-away", 3)],
            "the shard may serve late, because a full Raft log in memory is kept for a silent member",
        ),
        PacedLeader "paced-leader" => partial(
            &[("take-away", 5)],
            "acknowledging older logs is enough, because the leader is unchanged and has a backlog",
        ),
        NoRebuild "no-rebuild" => partial(
            &[("take-away !watermark", 90), ("take-away", 55)],
            "the lost replica need not be rebuilt unattended, because the status was not 0 or does \
             not cover a source for it",
        ),

        // The checks that run throughout.

        LostMajority "lost-majority" => partial(
            &[("force", 100), ("restore", 100), ("import", 100), ("lose-shard", 100), ("few-voters", 40)],
            "the number of copies is not checked after the operator has given up a majority",
        ),
        ForgottenEntries "forgotten-entries" => partial(
            &[("old-copy", 100), ("power-cut", 100)],
            "a leader's failure tolerance is not checked after a member has lost acknowledged entries",
        ),
        PartialTransfers "partial-transfers" => partial(
            &[("lose-shard", 100), ("cluster", 5)],
            "half of a transfer across shards may survive an adoption or an accepted loss",
        ),
        WrongDatabase "wrong-database" => partial(
            &[("wrong-replay", 100)],
            "digests may differ and the replay floor is not checked against a database after a wrong replay",
        ),
        UnknowableDifference "unknowable-difference" => partial(
            &[("wrong-replay", 20)],
            "a wrong database need not be reported, because all voters share the error",
        ),
    }
}
