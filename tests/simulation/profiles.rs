//! Ranges of seeds: every check holds in them, and they reach what their profiles are for.

use crate::sim::campaign::Campaign;
use crate::sim::coverage::{Count, Coverage, Pairs};
use crate::sim::faults::Fault;
use crate::sim::plan::{Feature, Plan, Profile, Request};
use crate::sim::run::{run, run_world, Outcome};
use crate::sim::situations::Situation;
use crate::sim::table::{Listed, Set};
use crate::sim::trace::{Detail, Trace};
use crate::sim::world::World;

fn passed(outcome: Outcome) -> Outcome {
    if let Some(violation) = &outcome.violation {
        panic!("{} | {violation}", outcome.request.command());
    }
    outcome
}

fn holds(profile: Profile, seeds: impl Iterator<Item = u64>, counts: &[Count]) -> Coverage {
    let mut total = Coverage::default();
    let mut campaign = Campaign::default();
    for seed in seeds {
        let outcome = passed(run(Request::new(seed, profile), Detail::Nothing));
        total.add(&outcome.coverage);
        campaign.add(outcome.record);
    }
    assert!(campaign.has_passed(), "{campaign}");
    let missing: Vec<_> = counts.iter().filter(|&&it| total.of(it) == 0).collect();
    assert!(missing.is_empty(), "no {missing:?} in {total}");
    total
}

macro_rules! profiles {
    ($($name:ident: $profile:ident, $seeds:expr, $($count:ident),*;)*) => {
        mod whole_ranges {
            use super::{holds, Count, Profile};

            $(#[test]
            fn $name() {
                holds(Profile::$profile, $seeds, &[$(Count::$count),*]);
            })*
        }

        /// The first tier of the suite runs only these.
        mod first_seeds {
            use super::{holds, Profile};

            $(#[test]
            fn $name() {
                holds(Profile::$profile, ($seeds).take(2), &[]);
            })*

            #[test]
            fn a_calm_shard_loses_nothing() {
                holds(Profile::Calm, 0..2, &[]);
            }
        }
    };
}

// A seed draws the same features in every profile that allows them, so the ranges differ.
profiles! {
    anything_together: Default, 0..40, Takeover, Load, Compaction, CoreTested, PromiseTested;
    logs_in_memory: Memory, 40..60, Lost, Load, Read, ConfirmedCommit, Compressed;
    logs_on_disk: Durable, 74..104, Compaction, ReplaySkipped, DamageFound;
    more_is_lost_than_a_shard_tolerates: Reckless, 100..140, ForcedCluster, Lost;
    a_survivor_forces_a_new_cluster: Rescue, 140..165, ForcedCluster;
    members_return_from_old_copies: OldCopy, 170..195, Forgotten, LossWatched;
    every_voter_is_replaced: Replaced, 200..220, Load;
    hosts_save_and_load: Snapshots, 240..290, Save, Reload, Pause, FailedCallback, DamageFound;
    hosts_keep_their_own_files: OwnFiles, 570..600, Compaction, Load, Import, BatchEnded;
    members_change: Members, 290..325, Addition, Move, Removal;
    only_some_replicas_have_a_disk: Mixed, 330..355, Compaction, Load;
    faults_stay_outside_a_working_core: Sick, 360..372, CoreTested;
    the_last_database_is_adopted: Adoption, 0..20, Candidate, Adoption;
    the_operator_is_careless: Careless, 0..100, Init, TwoLeaders, Renumbering, RestoredLeader, NameGained;
    the_bank_fails_over: Bank, 400..460, DroppedLog, SplitLog, Spilled, DependentSnapshot, OldHostLeads, HostFormat;
    a_database_replays_wrongly: Doubt, 460..474, EqualCheck, Outvoting;
    a_replica_is_taken_away_with_permission: Promise, 480..500, PromiseTested;
    the_bank_undoes: Undo, 510..545, UndoneTransfers, FailedUndo, StartAfterUndo, CrashInUndo;
    shards_form_a_cluster: Cluster, 550..570, CrossShardTransfer, Seal, PlannedSeal, FencedCall, FaultInEpochChange;
}

/// Except what a restarted host submits before it has learned that another leads.
#[test]
fn a_calm_shard_loses_nothing() {
    let total = holds(Profile::Calm, 0..25, &[Count::Strike, Count::Delivered]);
    assert_eq!(total.of(Count::Lost), total.of(Count::LostEarly));
}

#[test]
fn an_overload_causes_a_standing_queue() {
    let request = |seed| Request::new(seed, Profile::Snapshots).tuned("overload", "small-log");
    let mut outcomes = (0..20).map(|seed| passed(run(request(seed), Detail::Nothing)));
    assert!(outcomes.any(|it| it.coverage.of(Count::StandingQueue) > 0));
}

#[test]
fn long_replays_lead_to_saves_and_shortcuts() {
    let mut missing = vec![Count::ReplaySave, Count::Shortcut];
    for seed in 0..100 {
        let request = Request::new(seed, Profile::Replaced)
            .tuned("snapshots,long-replays,slow-callbacks,slow-replay", "small-log,trimming");
        let coverage = passed(run(request, Detail::Nothing)).coverage;
        missing.retain(|&it| coverage.of(it) == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has reached {missing:?}");
}

#[test]
fn old_members_reach_every_outcome() {
    use Count::{ForkBesideLeader, ForkDecided, ForkUndecided, HistoryResumed};
    let without = "careless,reckless,lasting-faults,take-away,heavy-load,roll-back";
    let mut missing = vec![ForkBesideLeader, ForkDecided, ForkUndecided, HistoryResumed];
    for seed in 1_000..1_090 {
        let request = Request::new(seed, Profile::Durable).tuned("discovery,old-members", without);
        let coverage = passed(run(request, Detail::Nothing)).coverage;
        missing.retain(|&it| coverage.of(it) == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed reaches {missing:?}");
}

#[test]
fn a_seed_always_has_the_same_trace() {
    for (seed, profile) in
        [(5, Profile::Default), (2, Profile::Careless), (3, Profile::Bank), (4, Profile::Cluster)]
    {
        let [one, again, other] =
            [seed, seed, seed + 1].map(|it| run(Request::new(it, profile), Detail::Story));
        assert!(one.trace == again.trace && one.trace != other.trace, "{}", one.request.command());
        assert_eq!(one.hash, again.hash, "the messages of {}", one.request.command());
        // A trace changes nothing.
        assert_eq!(run(one.request, Detail::Nothing).coverage, one.coverage);
    }
}

#[test]
fn the_hash_covers_the_time_the_ends_and_the_bytes_of_each_message() {
    let hash = |now, ends, bytes: &[u8]| {
        let mut trace = Trace::new(Detail::Story);
        trace.message(now, ends, bytes);
        trace.message(9, [0, 1], b"last");
        trace.hash()
    };
    for other in [hash(2, [0, 1], b"a"), hash(1, [0, 2], b"a"), hash(1, [0, 1], b"b")] {
        assert_ne!(hash(1, [0, 1], b"a"), other);
    }
    let outcome = run(Request::new(0, Profile::Calm), Detail::Story);
    assert_ne!(outcome.hash, twox_hash::XxHash3_64::oneshot(outcome.trace.as_bytes()));
}

/// A pair that no profile ever draws could only be run by hand.
#[test]
fn the_profiles_draw_nearly_every_possible_pair() {
    let mut drawn = Pairs::default();
    for seed in 0..40_000 {
        let (features, faults) =
            Request::new(seed, Profile::ALL[seed as usize % Profile::ALL.len()]).draw();
        drawn.add(features, faults);
    }
    assert!(Feature::ALL
        .iter()
        .all(|it| drawn.all().any(|(one, other)| [one, other].contains(&it.name()))));
    assert!(Fault::ALL
        .iter()
        .all(|it| drawn.all().any(|(one, other)| [one, other].contains(&it.name()))));
    let possible = Pairs::possible();
    let missing: Vec<_> = possible.all().filter(|&it| !drawn.has(it)).collect();
    assert!(
        100 * missing.len() < possible.all().count(),
        "{} are missing: {missing:?}",
        missing.len()
    );
}

/// To save time, each range begins at a seed that has reached its situation before. `--coverage`
/// names such seeds. The situations that are missing here have scripts.
#[test]
fn every_rare_situation_is_reached() {
    use Profile::*;
    use Situation::*;
    let ranges = [
        (Failover, Bank, 0..100, "", ""),
        (AllReplaced, Members, 0..100, "", ""),
        (LoneSurvivor, Rescue, 0..100, "", ""),
        (BlankMajority, Reckless, 0..100, "", ""),
        (SmallMixedShard, Mixed, 12..112, "", ""),
        (UnreportedWitness, Bank, 0..100, "", ""),
        (FarAheadOfLearners, Mixed, 0..100, "", ""),
        (OnlyDatabaseLeads, Replaced, 8..100, "", ""),
        (OnlyDatabaseCompetes, Replaced, 14..400, "", ""),
        (
            CleanFollowerCutOff,
            Snapshots,
            124..400,
            "cut,isolate,stray-log,prefer",
            "lasting-faults,take-away,heavy-load,watermark,cluster,reload,pause-callback,undo-on-refusal,saves-as-leader,sole-executor",
        ),
        (ReloadUnderWitness, Adoption, 50..400, "", ""),
        (LastBacklog, Mixed, 0..100, "", ""),
        (NoLedgerMayExecute, Memory, 0..400, "dropped-log", "watermark"),
        (LateWorkers, Replaced, 3..100, "", ""),
        (LostAdopter, Rescue, 139..400, "", ""),
        (WithdrawnAdoption, Adoption, 189..400, "", ""),
        (SkippedReplayLeads, Cluster, 12..100, "", ""),
        (SecondAttempt, Durable, 0..100, "", ""),
        (SnapshotAhead, Adoption, 10..400, "", ""),
        (GapAtRestart, Mixed, 3..100, "", ""),
        (GapOnLeader, Memory, 0..100, "", ""),
        (OutrunUnderWitness, Bank, 13..100, "", ""),
        (UnreportedLoad, Adoption, 54..150, "", ""),
        (TrimmedElected, Bank, 2..100, "", ""),
        (LoadDuringTrim, Undo, 0..100, "", ""),
        (TrimmedAndNeeded, Mixed, 0..100, "", ""),
        (LossyLeader, Sick, 5..100, "", ""),
        (TwoLossyLeaders, Sick, 7..400, "", ""),
        (LossySuccessor, Sick, 7..100, "", ""),
        (OutrunSuccessor, Bank, 0..100, "", ""),
        (LossySource, Sick, 20..400, "", ""),
        (
            LossyRecovery,
            Sick,
            3..100,
            "large-frames,snapshots,small-log,long-logs",
            "take-away,cluster,heavy-load",
        ),
        (RebuildWhenIdle, Adoption, 4..100, "", ""),
        (ReloadBesideStalledLog, Memory, 3..100, "", ""),
        (StalledSaver, Rescue, 0..100, "", ""),
        (HungCleanSave, OldCopy, 87..400, "", ""),
    ];
    let mut awaited = Set::of(&ranges.clone().map(|it| it.0));
    for (situation, profile, seeds, with, without) in ranges {
        for seed in seeds {
            if !awaited.has(situation) {
                break;
            }
            // Most of these situations need a host that executes first.
            let without = format!("{without},overload");
            let plan = Plan::new(Request::new(seed, profile).tuned(with, &without));
            let mut world = World::new(plan, Detail::Nothing);
            world.awaited = awaited;
            awaited = passed(run_world(world)).awaited;
            if !awaited.has(situation) {
                println!("{situation:?}: seed {seed}");
            }
        }
    }
    let missing: Vec<_> = Situation::ALL.iter().filter(|&&it| awaited.has(it)).collect();
    assert!(missing.is_empty(), "no seed reaches {missing:?}");
}
