//! The simulator as tests: a few hundred seeds, and proof that it is deterministic.

mod bank;
mod careless;
mod dropped_links;
mod long_ways;
mod loaded_links;
mod pinned;
mod recoveries;
mod regressions;
mod sim;

use sim::plan::{FaultSet, Profile, Request};
use sim::run::{run, Figures, SNAPSHOT_FIGURES};
use sim::trace::Detail;

/// Runs seeds until one fails; the failure names the command that repeats it.
fn all_hold(profile: Profile, seeds: std::ops::Range<u64>) -> Figures {
    all_hold_under(FaultSet::all(), profile, seeds)
}

/// With no other faults than those that are `allowed`.
fn all_hold_under(allowed: FaultSet, profile: Profile, seeds: std::ops::Range<u64>) -> Figures {
    let mut total = Figures::default();
    for seed in seeds {
        let outcome = run(Request { allowed, ..Request::new(seed, profile) }, Detail::Nothing);
        if let Some(violation) = outcome.violation {
            panic!("{violation}\nrepeat with: {}", outcome.request.command());
        }
        total.add(&outcome.figures);
    }
    total
}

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
    all_hold(Profile::Calm, 0..20);
}

/// Where nothing fails, and hosts ask for this leader and that.
#[test]
fn hand_overs_lose_nothing() {
    all_hold_under(FaultSet::orderly(), Profile::Memory, 5_000..5_012);
    all_hold_under(FaultSet::orderly(), Profile::Durable, 6_000..6_010);
}

#[test]
fn invariants_hold_in_memory_under_faults() {
    all_hold(Profile::Memory, 1_000..1_070);
}

#[test]
fn invariants_hold_while_members_are_replaced_one_by_one() {
    all_hold(Profile::Replaced, 0..100);
}

#[test]
fn invariants_hold_while_a_shard_grows_and_shrinks() {
    all_hold(Profile::Moving, 0..100);
}

#[test]
fn invariants_hold_when_faults_strike_during_membership_commands() {
    let Figures { member_changes: counts, reads, .. } = all_hold(Profile::Members, 0..60);
    assert!(reads > 10_000, "{reads} read barriers were checked");
    assert!(counts.iter().all(|&count| count >= 20), "additions, updates and removals: {counts:?}");
}

#[test]
fn invariants_hold_with_logs_on_disk_under_faults() {
    all_hold(Profile::Durable, 2_000..2_040);
}

#[test]
fn invariants_hold_when_an_operator_lets_one_process_go_on_alone() {
    all_hold(Profile::Rescue, 30..50);
}

#[test]
fn invariants_hold_when_members_forget_what_the_others_have() {
    all_hold(Profile::OldCopy, 4_000..4_025);
}

#[test]
fn replicas_agree_even_when_more_memories_are_lost_than_the_shard_tolerates() {
    all_hold(Profile::Reckless, 3_000..3_030);
}

#[test]
fn databases_and_snapshots_equal_a_replay_of_the_log() {
    let counts = all_hold(Profile::Snapshots, 0..300).snapshots;
    assert!(!counts.contains(&0), "the runs do not reach all of {SNAPSHOT_FIGURES:?}: {counts:?}");
}

#[test]
fn invariants_hold_in_small_shards_and_with_disks_beside_memory() {
    all_hold(Profile::Mixed, 0..60);
}

#[test]
fn the_others_keep_committing_beside_a_sick_minority() {
    all_hold(Profile::Sick, 0..25);
}

#[test]
fn an_adoption_leaves_the_old_state_or_the_adopted_one_whenever_the_adopter_fails() {
    let [.., adoptions, _] = all_hold(Profile::Adoption, 0..60).snapshots;
    assert!(adoptions >= 15, "{adoptions} candidates were stored");
}

#[test]
fn a_careless_operator_cannot_split_a_shard_that_can_be_reached() {
    let situations = all_hold(Profile::Careless, 600..700).situations;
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
