//! Which planted bug is on. Only a copy of the source has this file: see tests/planted/README.md.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

macro_rules! bugs {
    ($($bug:ident,)*) => {
        /// A bug to plant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum Bug {
            $($bug,)*
        }

        const BUGS: &[Bug] = &[$(Bug::$bug,)*];
    };
}

bugs! {
    VoteTwice,
    ForgetVoteAtRestart,
    AcknowledgeBeforeWritten,
    CommitOlderTermByCount,
    AnnounceBeforeDelivered,
    CallbackByRole,
    ReuseMemberId,
    NewcomerVotesAtOnce,
    SkipSlotAtNewTerm,
    DropFragment,
    ContinueBrokenLog,
    ProposeAgainInNewTerm,
    SuspensionIsLoss,
    LossIsNotTold,
    ReleaseTwice,
    // A rule of log starts, witnesses or elections is broken.
    PromoteUnchecked,
    StartOverDatabases,
    CutLastDatabase,
    GiveWayForEver,
    // A rule of the hosts' databases is broken.
    SaveAsLeader,
    SaveApart,
    LoadOverOwnLogs,
    ContinueAfterGap,
    SnapshotUnsynced,
    FetchOlder,
    FormerLeaderIsClean,
    IgnoreBatch,
    IgnoreRefusal,
    ReloadUndoHost,
    NoResumeIfLate,
    AskFromTheStart,
    // A rule of the watermark, the takeover or the live scan is broken.
    WatermarkOfFastest,
    TakeoverDropsNothing,
    KeepAllAfterLoss,
    ScanIsComplete,
    ExecuteDuringScan,
    FloorIgnoresHeldLogs,
    // A rule of the undo is broken.
    ReplayBeforeUndo,
    UndoUntimedLoss,
    UndoAboveCut,
    // A rule of the cluster is broken.
    CutAtOwnSeal,
    CutAtHighestSeal,
    ReleaseAtFastestShard,
    ReplayWithoutRelease,
    LogsAdvanceCluster,
    SealBeforeCommit,
    IgnoreFailedCall,
    StartBeforeOpening,
    ContinueOpenEpoch,
    HandOverAfterOpening,
    SaveAtOwnWatermark,
    ClusterPauseIgnoresQueues,
    // The order of a turn is broken.
    RefusalAfterLogs,
    PauseBeforeLogs,
    RetireBeforeLogs,
    // The host is started, or relied on, too early.
    PublishBeforeStart,
    ResumeBeforeLastBatch,
    StartBesideOldHost,
    CountOldHost,
    WaitForLearner,
    // The mend of a bug that was real is out.
    ForgetFullFollower,
    HelpFormingAgain,
    DrainForNobody,
    CaughtUpByNumber,
    BelieveDeposedLeader,
    SeatForLife,
    FirstMoveIsForever,
    LetInDuringCampaign,
    ParentGoesOn,
    RestoreAgain,
    RemoveUntold,
    GoOnAfterCall,
    MissWhoIsOutrun,
    CommitWhatDiffers,
    SpeakBeforeTermIsWritten,
    CampaignBeforeMembers,
    KnowOnlyTheParent,
    AskOnce,
    NameNoLeader,
    BelieveDelivered,
    AcknowledgeReplaced,
    BelieveFormerRun,
    LetCampaignsCross,
    RememberDeadLeader,
    MissLaterMember,
    HandOverOutlivesLeadership,
    PromoteUnheard,
    LeaveJointLater,
    TellBeforeWritten,
    KeepVainLineage,
    FormWithoutInit,
    RestoreTheLesser,
    FormWithSome,
    ReserveIgnoresGrowth,
    ImpatientCampaigns,
    IgnoreStandstill,
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = Cell::new(from_environment());
}

/// For whole processes, and `simulate`: `MAKO_RAFT_PLANTED` names a bug.
fn from_environment() -> Option<Bug> {
    let name = std::env::var("MAKO_RAFT_PLANTED").ok()?;
    let named = BUGS.iter().copied().find(|bug| format!("{bug:?}") == name);
    Some(named.unwrap_or_else(|| panic!("MAKO_RAFT_PLANTED={name}: no such bug")))
}

/// Plants `bug` in all replicas of this thread; `None` takes it out.
pub fn plant(bug: Option<Bug>) {
    PLANTED.with(|planted| planted.set(bug));
}

/// Whether a bug is on: `crate::types::planted!(VoteTwice)`. A file that has one needs no import, which others would change.
#[macro_export]
macro_rules! planted {
    ($bug:ident) => {
        $crate::types::planted::has($crate::types::planted::Bug::$bug)
    };
}

/// Of a change of members: nobody in this thread has asked for it before.
pub fn is_new(change: &impl std::fmt::Display) -> bool {
    thread_local! {
        static SEEN: RefCell<BTreeSet<String>> = RefCell::default();
    }
    SEEN.with(|seen| seen.borrow_mut().insert(change.to_string()))
}

#[doc(hidden)]
pub fn has(bug: Bug) -> bool {
    PLANTED.with(|planted| planted.get() == Some(bug))
}
