//! A seed says what it did not check, and a campaign fails if that or slow settling is too frequent.

use std::process::Command;

use crate::script::{bank, process, serving};
use crate::sim::campaign::{Campaign, Rate, Record, Verdict};
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::recovery::finish;
use crate::sim::checks::settling::Phase;
use crate::sim::checks::{core, promise, Checked};
use crate::sim::coverage::Count;
use crate::sim::faults::{self, Fault};
use crate::sim::operator;
use crate::sim::plan::{Choice, Feature, Plan, Profile, Request};
use crate::sim::run::run_world;
use crate::sim::table::{Listed, Set};
use crate::sim::trace::Detail;
use crate::sim::world::{Software, World};

/// Returns whether the command has succeeded, and its output.
fn simulate(arguments: &[&str]) -> (bool, String) {
    // The copy with planted bugs renames the program.
    let program =
        option_env!("CARGO_BIN_EXE_simulate").or(option_env!("CARGO_BIN_EXE_simulate-planted"));
    let output = Command::new(program.unwrap()).args(arguments).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// 200 invented seeds, of which `change` alters the first `count`.
fn campaign(profile: Profile, count: u64, change: impl Fn(&mut Record)) -> Campaign {
    let mut campaign = Campaign::default();
    for seed in 0..200 {
        let mut record = Record {
            request: Request::new(seed, profile),
            verdict: Verdict::Passed,
            exemptions: Set::default(),
            settling: Default::default(),
        };
        for &phase in Phase::ALL {
            record.settling.record(phase, 0);
        }
        if seed < count {
            change(&mut record);
        }
        campaign.add(record);
    }
    campaign
}

#[test]
fn a_seed_without_the_final_audit_is_inconclusive() {
    let (_, text) = simulate(&["--seed", "100", "--profile", "reckless"]);
    assert!(text.contains(Exemption::BeyondTolerance.row().reason), "{text}");
    assert!(text.contains("inconclusive") && !text.contains("all invariants hold"), "{text}");
}

#[test]
fn a_run_without_faults_needs_no_exemption() {
    for plan in [Plan::fixed(1, &[]), bank(1, &[])] {
        let record = run_world(World::new(plan, Detail::Nothing)).record;
        assert_eq!((record.verdict, record.exemptions), (Verdict::Passed, Set::default()));
        assert!(record.to_string().ends_with("all invariants hold"));
    }
}

/// The seeds differ in whether the write or the sync is to fail.
#[test]
fn a_disk_error_that_has_not_struck_ends_with_the_faults() -> Checked {
    for seed in 0..6 {
        let mut world = serving(bank(seed, &[Feature::Disks]))?;
        let before = process(&world, 0).id;
        world.machines[0].storage.disk.append(0, true, &mut world.cx.random).unwrap();
        faults::stop(&mut world);
        world.run_ms(3_000)?;
        assert_eq!(world.process(0).map(|it| it.id), Some(before), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_shard_that_cannot_be_upgraded_in_turn_is_restored_and_audited() -> Checked {
    let mut world = World::new(Plan { voters: 2, ..bank(1, &[]) }, Detail::Nothing);
    for machine in &mut world.machines {
        machine.software = Software::OLD_HOST;
    }
    operator::deploy(&mut world)?;
    finish(&mut world)?;
    assert!(world.cx.is_audited && world.cx.exemptions().has(Exemption::UpgradeByRestore));
    Ok(())
}

#[test]
fn a_replica_is_taken_away_unless_the_shard_tolerates_no_loss() -> Checked {
    let mut repairs = 0;
    for (seed, voters) in (0..).zip([2, 3, 3, 3, 3]) {
        let mut world = serving(Plan { voters, ..bank(seed, &[Feature::Disks]) })?;
        world.for_good(|world| faults::strike(world, Fault::Freeze, 1))?;
        promise::check(&mut world)?;
        assert_eq!(world.count(Count::PromiseTested), u64::from(voters == 3));
        assert_eq!(world.cx.settling.of(Phase::Failover).is_some(), voters == 3);
        assert_eq!(world.cx.exemptions().has(Exemption::NoLossAllowed), voters == 2);
        repairs += u64::from(world.cx.exemptions().has(Exemption::LossAfterRepair));
    }
    assert!(repairs > 0);
    Ok(())
}

#[test]
fn settling_times_measure_the_outage() -> Checked {
    let phases =
        [(Phase::Core, core::check as fn(&mut World) -> Checked), (Phase::Recovery, finish)];
    for (phase, check) in phases {
        let mut world = serving(bank(1, &[]))?;
        world.cx.has_load = false;
        world.after(15_000_000, |world| world.cx.has_load = true);
        check(&mut world)?;
        let ms = world.cx.settling.of(phase).unwrap();
        assert!((12_000..17_000).contains(&ms), "{phase:?}: {ms} ms");
    }
    Ok(())
}

/// The limits are the lowest counts whose exact binomial tail is below the significance.
#[test]
fn a_rate_fails_only_if_chance_cannot_explain_it() {
    for (seeds, percent, limit) in [(3, 1, 3), (50, 1, 7), (50, 30, 31), (3000, 50, 1618)] {
        let exceeds = |count| {
            let mut rate = Rate::default();
            for seed in 0..seeds {
                rate.add(seed < count, percent);
            }
            rate.exceeds_ceiling()
        };
        assert!(exceeds(limit) && !exceeds(limit - 1), "{limit} of {seeds}");
    }
}

#[test]
fn an_exemption_is_judged_by_what_the_seeds_have_drawn() {
    let exempt = |it: &mut Record| it.exemptions.set(Exemption::BeyondTolerance, true);
    assert!(campaign(Profile::Reckless, 200, exempt).has_passed());
    assert!(campaign(Profile::Bank, 3, exempt).has_passed());
    let failed = campaign(Profile::Bank, 20, exempt);
    assert!(!failed.has_passed());
    assert!(failed.to_string().contains("EXCEEDED: beyond-tolerance [other seeds]: 20 of 200"));
    for (with, passes) in [("reckless", true), ("crash", false)] {
        let tuned = campaign(Profile::Bank, 200, |it| {
            it.request = it.request.tuned(with, "");
            exempt(it);
        });
        assert_eq!(tuned.has_passed(), passes, "{tuned}");
    }
}

#[test]
fn every_exemption_has_a_ceiling_that_can_be_exceeded() {
    for &exemption in Exemption::ALL {
        for (group, _) in exemption.row().groups {
            Choice::default().and(&group.replace([' ', '!'], ",")).unwrap();
        }
        let always = campaign(Profile::Default, 200, |it| it.exemptions.set(exemption, true));
        assert!(!always.has_passed(), "{exemption:?}");
    }
}

#[test]
fn a_campaign_fails_if_many_seeds_settle_slowly() {
    for &phase in Phase::ALL {
        let delay = |it: &mut Record| it.settling.record(phase, 80_000);
        assert!(campaign(Profile::Sick, 1, delay).has_passed(), "{phase:?}");
        assert!(!campaign(Profile::Sick, 40, delay).has_passed(), "{phase:?}");
    }
}

#[test]
fn the_command_judges_the_records_of_several_runs_together() {
    let path = &format!("{}/records-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(path, "").unwrap();
    for profile in ["calm", "reckless"] {
        assert!(simulate(&["--seeds", "1", "--profile", profile, "--records", path]).0);
    }
    let (has_passed, text) = simulate(&["--judge", path]);
    assert!(has_passed && text.contains("2 seeds, 1 passed, 1 inconclusive"), "{text}");

    let slow = "1;sick;disks,crash;cluster;passed;paused-load,no-core;core=80000,recovery=5";
    assert_eq!(Record::from_line(slow).unwrap().to_line(), slow);
    for (lines, expected) in [
        ([slow; 20].join("\n"), "CEILING EXCEEDED: core over"),
        (slow.replace("passed", "failed"), "1 failed"),
        (slow.replace("no-core", "typo"), ":1: typo is unknown"),
    ] {
        std::fs::write(path, lines).unwrap();
        let (has_passed, text) = simulate(&["--judge", path]);
        assert!(!has_passed && text.contains(expected), "{text}");
    }
    std::fs::remove_file(path).unwrap();
}
