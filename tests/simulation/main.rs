//! The simulator as tests: a few hundred seeds, and proof that it is deterministic.

mod dropped_links;
mod long_ways;
mod loaded_links;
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
    all_hold(Profile::Members, 586..587); // A leaving member is elected, and its host is not told yet.
    all_hold(Profile::Members, 1_204..1_205); // The leader has the only database, which has diverged.
    let Figures { member_changes: counts, reads, .. } = all_hold(Profile::Members, 0..60);
    assert!(reads > 10_000, "{reads} read barriers were checked");
    assert!(counts.iter().all(|&count| count >= 20), "additions, updates and removals: {counts:?}");
}

/// A new leader has old reports only, or none yet: whom it waits for, and whose database it counts.
#[test]
fn a_new_leader_counts_on_no_database_that_it_knows_nothing_of() {
    all_hold(Profile::Replaced, 8_203_051..8_203_052);
    all_hold(Profile::Memory, 9_200_144..9_200_145);
}

#[test]
fn invariants_hold_with_logs_on_disk_under_faults() {
    all_hold(Profile::Durable, 2_000..2_040);
}

/// Transfers break, and members start again before their leader has heard them.
#[test]
fn the_last_database_comes_back_whatever_came_to_nothing() {
    all_hold(Profile::Durable, 13..14);
    all_hold(Profile::Durable, 1_002..1_003);
    all_hold(Profile::Replaced, 1_142..1_143);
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
fn rare_snapshot_situations_are_handled() {
    for (profile, seed) in [
        (Profile::Snapshots, 1_769), // The backlog of the last follower with a database ends before its next report.
        (Profile::Snapshots, 3_354), // A peer of level 2 keeps refusing, and a last-resort save is needed.
        (Profile::Snapshots, 5_224), // The workers of an undeclared host keep running during an adoption.
        (Profile::Snapshots, 9_248), // After a restart, the snapshot is ahead of the commit index.
        (Profile::Snapshots, 9_837), // Two witnesses compete in elections with the only database, which has diverged.
        (Profile::Replaced, 429),    // A former leader reloads next to a process of level 0.
    ] {
        all_hold(profile, seed..seed + 1);
    }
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
