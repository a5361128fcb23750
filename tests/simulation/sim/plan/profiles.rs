//! A profile only changes how often features and faults are drawn. Every check runs in all of them.

use super::features::Feature::{self, *};
use crate::sim::faults::Fault::{self, *};

/// Weights in thousandths. A fault with the weight 1,000 also strikes more often than the others.
#[derive(Clone, Copy)]
pub struct Weights {
    features: &'static [(Feature, u64)],
    faults: &'static [(Fault, u64)],
    /// Scales the usual weights of the other faults.
    other_faults: u64,
    /// The profile always has a single shard, and a run that stays within its tolerance.
    is_focused: bool,
}

fn focus(
    features: &'static [(Feature, u64)],
    faults: &'static [(Fault, u64)],
    other_faults: u64,
) -> Weights {
    Weights { features, faults, other_faults, is_focused: true }
}

fn anything(features: &'static [(Feature, u64)]) -> Weights {
    Weights { features, faults: &[], other_faults: 1_000, is_focused: false }
}

impl Weights {
    pub fn of_feature(&self, feature: Feature) -> u64 {
        let usual = match feature {
            Planned | Careless | Reckless | Cluster if self.is_focused => 0,
            LastingFaults | TakeAway if self.is_focused => 100,
            _ => feature.row().permille,
        };
        self.features.iter().find(|it| it.0 == feature).map_or(usual, |it| it.1)
    }

    pub fn of_fault(&self, fault: Fault) -> u64 {
        let usual = match fault.row().is_careless() {
            true => fault.row().permille,
            false => fault.row().permille * self.other_faults / 1_000,
        };
        self.faults.iter().find(|it| it.0 == fault).map_or(usual, |it| it.1)
    }
}

const BANK: &[(Feature, u64)] = &[(Watermark, 1_000), (Snapshots, 950), (Undo, 0)];

table! {
    pub enum Profile -> Weights {
        Default "default" => anything(&[]),
        Memory "memory" => anything(&[(Disks, 0), (Watermark, 200), (Cluster, 50)]),
        Durable "durable" => anything(&[(Disks, 1_000), (MixedDisks, 0), (Watermark, 200), (Cluster, 50)]),
        Calm "calm" => focus(&[(Planned, 1_000), (Cluster, 120)], &[], 1_000),
        Reckless "reckless" => focus(&[(Reckless, 1_000)], &[(Crash, 1_000)], 1_000),
        Rescue "rescue" => focus(&[(Watermark, 200), (SmallLog, 200), (FewVoters, 0)], &[(Force, 1_000)], 500),
        OldCopy "old-copy" => focus(
            &[(Disks, 1_000), (MixedDisks, 0), (Unsynced, 500), (HostFiles, 0), (Cluster, 150)],
            &[(OldCopy, 1_000), (PowerCut, 1_000), (RollBack, 300), (OldMembers, 500)],
            400,
        ),
        Replaced "replaced" => focus(
            &[(Disks, 0), (SmallLog, 1_000), (Watermark, 100), (Snapshots, 500), (FewVoters, 0)],
            &[(Replace, 1_000), (Bridge, 500)],
            500,
        ),
        Snapshots "snapshots" => focus(
            &[(Snapshots, 1_000), (SmallLog, 1_000), (Watermark, 0)],
            &[(Crash, 1_000), (Prefer, 1_000), (DiskLoss, 600), (SnapshotDamage, 600), (Snapshot, 400)],
            300,
        ),
        Members "members" => focus(
            &[(Discovery, 1_000)],
            &[(MemberChange, 1_000), (Crash, 1_000)],
            400,
        ),
        Mixed "mixed" => focus(
            &[(Disks, 1_000), (MixedDisks, 700), (FewVoters, 500), (Learners, 700), (SmallLog, 900)],
            &[(Crash, 900), (Prefer, 900)],
            500,
        ),
        Sick "sick" => focus(
            &[(LastingFaults, 1_000), (FewVoters, 0), (Cluster, 100), (Watermark, 300), (SmallLog, 800)],
            &[(OneWay, 400), (LargeFrames, 400), (HungDisk, 400), (HungCallback, 400), (Freeze, 200), (Drain, 200), (BetweenShards, 500)],
            100,
        ),
        Adoption "adoption" => focus(
            &[
                (Disks, 1_000), (MixedDisks, 0), (Snapshots, 1_000), (SmallLog, 1_000), (Watermark, 0),
                (UndoOnRefusal, 0), (SavesAsLeader, 0), (FewVoters, 0), (Preferred, 0),
                (Learners, 0), (Overload, 0),
            ],
            &[(LoneAdoption, 1_000)],
            50,
        ),
        OwnFiles "own-files" => focus(
            &[
                (Disks, 1_000), (MixedDisks, 0), (Snapshots, 1_000), (Watermark, 0), (Pause, 0), (Reload, 0),
                (UndoOnRefusal, 0), (SavesAsLeader, 1_000), (HostFiles, 1_000), (SmallLog, 900), (Overload, 300),
            ],
            &[(Import, 500), (Restore, 300), (DiskLoss, 800), (DuringSave, 800)],
            700,
        ),
        Careless "careless" => focus(
            &[(Careless, 1_000), (Disks, 700), (Watermark, 100), (Snapshots, 200), (SmallLog, 100), (HostFiles, 100)],
            &[(StartMissing, 1_000), (RashForce, 600), (Split, 600), (Freeze, 600)],
            100,
        ),
        Bank "bank" => focus(BANK, &[(Crash, 900), (DuringTakeover, 600), (DuringSave, 600)], 800),
        Doubt "doubt" => focus(
            &[(Watermark, 1_000), (Snapshots, 1_000), (Digests, 1_000), (SmallSpill, 0), (OldHosts, 0)],
            &[(WrongReplay, 1_000), (Check, 1_000)],
            600,
        ),
        Promise "promise" => focus(
            &[(TakeAway, 1_000), (Watermark, 800), (FewVoters, 0), (Cluster, 150)],
            &[(SlowReplay, 500), (SavesFail, 400), (SavesHang, 200), (RetriedLog, 200), (ShortLog, 300)],
            200,
        ),
        Undo "undo" => focus(
            &[(Watermark, 1_000), (Snapshots, 900), (Undo, 1_000)],
            &[(DuringUndo, 1_000), (Refusal, 800), (SecondTakeover, 700)],
            600,
        ),
        Cluster "cluster" => focus(
            &[(Cluster, 1_000), (Planned, 200)],
            &[(DuringEpochChange, 1_000), (Prefer, 800)],
            700,
        ),
    }
}
