//! The simulator as tests: a few hundred seeds, and proof that it is deterministic.

mod bank;
mod careless;
mod cluster;
mod dropped_links;
mod long_ways;
mod loaded_links;
mod pinned;
mod promises;
mod recoveries;
mod regressions;
mod sim;
mod undo;

use std::panic::{catch_unwind, AssertUnwindSafe};

use sim::life::Pulse;
use sim::plan::{FaultSet, Plan, Profile, Request};
use sim::run::{figures, run, Figures, SNAPSHOT_FIGURES};
use sim::trace::Detail;
use sim::world::{Situation, World};

/// Runs seeds until one fails; the failure names the command that repeats it.
fn all_hold(profile: Profile, seeds: std::ops::Range<u64>) -> Figures {
    let mut total = Figures::default();
    for seed in seeds {
        let outcome = run(Request::new(seed, profile), Detail::Nothing);
        if let Some(violation) = outcome.violation {
            panic!("{violation}\nrepeat with: {}", outcome.request.command());
        }
        total.add(&outcome.figures);
    }
    total
}

/// Like [`all_hold`], and at least one of the runs must reach `situation`.
fn all_hold_in(profile: Profile, seeds: std::ops::Range<u64>, situation: Situation) -> Figures {
    all_hold_under(FaultSet::all(), profile, seeds, situation)
}

/// With no other faults than those that are `allowed`.
fn all_hold_under(allowed: FaultSet, profile: Profile, seeds: std::ops::Range<u64>, situation: Situation) -> Figures {
    let (mut total, mut reached) = (Figures::default(), 0);
    for seed in seeds.clone() {
        let request = Request { allowed, ..Request::new(seed, profile) };
        let mut world = World::new(Plan::new(request), Detail::Nothing);
        world.awaited = Some(situation);
        match catch_unwind(AssertUnwindSafe(|| world.run())) {
            Ok(Ok(())) => {}
            Ok(Err(violation)) => panic!("{violation}\nrepeat with: {}", request.command()),
            Err(_) => panic!("repeat with: {}", request.command()),
        }
        reached += u64::from(world.awaited.is_none());
        total.add(&figures(&world));
    }
    println!("{reached} of the {} seeds {seeds:?} reach the situation", profile.name());
    assert!(reached > 0, "no seed reaches the situation that the test is named for");
    total
}

/// A host leads in place of one whose process was killed.
const FAILOVER: Situation = |world, life, _| {
    life.account.announced && world.lives.iter().any(|it| it.account.announced && it.pulse == Pulse::Ended)
};

#[test]
fn equal_seeds_give_byte_equal_traces() {
    for seed in 0..4 {
        let request = Request::new(seed, Profile::Default);
        let (one, two) = (run(request, Detail::Everything), run(request, Detail::Everything));
        assert!(one.trace == two.trace, "seed {seed} took two courses");
        assert!(one.trace.lines().count() > 1_000, "seed {seed} did next to nothing");
    }
}

#[test]
fn a_calm_shard_simply_works() {
    let Figures { delivered, faults, .. } = all_hold(Profile::Calm, 0..20);
    assert!(delivered > 1_000 && faults == 0, "{delivered} logs, {faults} faults");
}

/// Where nothing fails, and hosts ask for this leader and that.
#[test]
fn hand_overs_lose_nothing() {
    let has_transferred: Situation = |world, life, _| {
        let mut others = world.lives.iter().filter(|it| it.id != life.id);
        world.plan.leaders_change_in_order && life.account.announced && others.any(|it| it.account.totals()[1] > 0)
    };
    all_hold_under(FaultSet::orderly(), Profile::Memory, 5_000..5_012, has_transferred);
    all_hold_under(FaultSet::orderly(), Profile::Durable, 6_000..6_010, has_transferred);
}

#[test]
fn invariants_hold_in_memory_under_faults() {
    all_hold_in(Profile::Memory, 1_000..1_070, FAILOVER);
}

#[test]
fn invariants_hold_while_members_are_replaced_one_by_one() {
    all_hold_in(Profile::Replaced, 0..100, |world, life, status| {
        let mut founders = world.lives.iter().take(world.plan.voters.into());
        life.account.announced && founders.all(|it| it.member.is_some_and(|it| !status.voter_members.contains(&it)))
    });
}

#[test]
fn invariants_hold_while_a_shard_grows_and_shrinks() {
    all_hold_in(Profile::Moving, 0..100, |world, life, status| {
        life.account.announced && world.files.has_grown_and_shrunk() && status.voters.len() == usize::from(world.files.voters())
    });
}

#[test]
fn invariants_hold_when_faults_strike_during_membership_commands() {
    let Figures { member_changes: counts, reads, .. } = all_hold(Profile::Members, 0..60);
    assert!(reads > 10_000, "{reads} read barriers were checked");
    assert!(counts.iter().all(|&count| count >= 20), "additions, updates and removals: {counts:?}");
}

#[test]
fn invariants_hold_with_logs_on_disk_under_faults() {
    all_hold_in(Profile::Durable, 2_000..2_040, FAILOVER);
}

#[test]
fn invariants_hold_when_an_operator_lets_one_process_go_on_alone() {
    all_hold_in(Profile::Rescue, 30..50, |_, life, status| life.account.announced && status.restored && status.voters.len() == 1);
}

#[test]
fn invariants_hold_when_members_forget_what_the_others_have() {
    all_hold_in(Profile::OldCopy, 4_000..4_025, |world, _, _| world.faults.forgotten_logs > 0);
}

#[test]
fn replicas_agree_even_when_more_memories_are_lost_than_the_shard_tolerates() {
    all_hold_in(Profile::Reckless, 3_000..3_030, |world, _, _| {
        world.checks.delivered() > 0 && world.blank_voters() > usize::from(world.plan.voters / 2)
    });
}

#[test]
fn databases_and_snapshots_equal_a_replay_of_the_log() {
    let counts = all_hold(Profile::Snapshots, 0..300).snapshots;
    assert!(!counts.contains(&0), "the runs do not reach all of {SNAPSHOT_FIGURES:?}: {counts:?}");
}

#[test]
fn invariants_hold_with_compressed_entries_and_with_restarts_that_skip_the_replay() {
    let seeds = |count| sim::features::FIRST_SEED..sim::features::FIRST_SEED + count;
    all_hold_in(Profile::Snapshots, seeds(60), |_, life, status| {
        life.has_skipped_replay && life.account.announced && status.level == Some(mako_raft::ids::Level::COMPRESSION)
    });
    all_hold(Profile::Bank, seeds(15));
}

#[test]
fn compression_does_not_lock_out_a_learner_of_an_earlier_release() {
    all_hold_in(Profile::Mixed, 17_000_412..17_000_413, |world, life, status| {
        let is_earlier = !life.levels.know(mako_raft::ids::Level::COMPRESSION);
        is_earlier && status.member.is_some() && life.process >= world.plan.voters
    });
}

#[test]
fn a_move_ends_once_the_earlier_releases_that_block_it_are_upgraded() {
    // A new process lacks the level of compression, and damage leaves no source at level 2.
    for seed in [19_000_354, 19_000_377] {
        all_hold(Profile::Moving, seed..seed + 1);
    }
}

#[test]
fn invariants_hold_in_small_shards_and_with_disks_beside_memory() {
    all_hold_in(Profile::Mixed, 0..60, |world, life, _| {
        let has_restarted = world.processes.iter().any(|it| it.starts > 1);
        life.account.announced && has_restarted && world.plan.voters < 3 && !world.plan.unlike_the_rest.is_empty()
    });
}

#[test]
fn the_others_keep_committing_beside_a_sick_minority() {
    all_hold(Profile::Sick, 0..25);
}

#[test]
fn an_adoption_leaves_the_old_state_or_the_adopted_one_whenever_the_adopter_fails() {
    let has_lost_adopter: Situation = |world, _, _| {
        world.lives.iter().any(|it| it.pulse == Pulse::Ended && matches!(it.snapshots.figures(), [.., adoptions, _] if adoptions > 0))
    };
    let [.., adoptions, _] = all_hold_in(Profile::Adoption, 0..60, has_lost_adopter).snapshots;
    assert!(adoptions >= 15, "{adoptions} candidates were stored");
}

#[test]
fn a_careless_operator_cannot_split_a_shard_that_can_be_reached() {
    let situations = all_hold(Profile::Careless, 16_000_100..16_000_200).situations;
    assert!(situations.are_all_reached(), "{situations}");
}

fn transcripts() -> Vec<std::path::PathBuf> {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulation/transcripts");
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).expect("the folder exists").map(|entry| entry.expect("readable").path()).collect();
    paths.sort_by_key(|path| path.file_name()?.to_str()?.split('-').next()?.parse::<u32>().ok());
    paths
}

/// The documentation names them by their numbers.
#[test]
fn transcripts_are_numbered_without_a_gap() {
    for (path, number) in transcripts().iter().zip(1..) {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        assert!(name.starts_with(&format!("{number:02}-")), "the transcript with number {number} is called {name}");
    }
}

/// Every scenario comes out as its file says. With `MAKO_RAFT_ACCEPT=1` the files are written anew instead: read
/// the difference before you commit it.
#[test]
fn scenarios_come_out_as_their_transcripts_say() {
    let paths = transcripts();
    assert!(paths.len() >= 20, "{} transcripts", paths.len());
    let mut different = Vec::new();
    for path in paths {
        let expected = std::fs::read_to_string(&path).expect("a transcript is text");
        let played = match sim::transcript::play(&expected) {
            Ok(played) if played == expected => continue,
            Ok(played) => played,
            Err(error) => {
                different.push(format!("{}: {error}", path.display()));
                continue;
            }
        };
        if std::env::var_os("MAKO_RAFT_ACCEPT").is_some() {
            std::fs::write(&path, &played).expect("writing a transcript");
        } else {
            different.push(format!("{}, now:\n{played}", path.display()));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}
