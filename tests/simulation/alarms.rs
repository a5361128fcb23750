//! The status names the cause of an alarm, and returns to 0 when that has ended.

use crate::script::{bank, compacted, compacted_with_spill, process, serving, status as status_of};
use crate::sim::checks::recovery::alarms::{self, ALARMS_END};
use crate::sim::checks::recovery::last_fault;
use crate::sim::checks::Checked;
use crate::sim::faults::links::{block, both_ways, unblock};
use crate::sim::faults::old_members::{add_voter, Copies};
use crate::sim::operator::histories::{self, Acknowledged};
use crate::sim::operator::{self, status};
use crate::sim::plan::Feature::{Discovery, Disks, Pause, Reload, Snapshots};
use crate::sim::plan::Plan;

/// The check knows nothing of the blocked link, so it takes the alarm for a false one.
#[test]
fn an_alarm_that_does_not_end_fails_the_run() -> Checked {
    for plan in [Plan::fixed(1, &[]), bank(1, &[])] {
        let mut world = serving(plan)?;
        let paths = both_ways(&[1], &[2]);
        block(&mut world, &paths);
        world.expect("the link is missed", |it| !status::is_zero(it, 0))?;
        assert_eq!(alarms::check(&mut world).map_err(|it| it.check), Err(ALARMS_END));
        unblock(&mut world, &paths);
        alarms::check(&mut world)?;
    }
    Ok(())
}

#[test]
fn the_status_gives_the_cause_for_as_long_as_a_host_rejects_snapshots() -> Checked {
    // Without the space, submitters would at times wait for a follower that saves.
    let mut world = compacted_with_spill(bank(1, &[]), 4 << 20)?;
    world.wipe(2);
    world.machines[2].defects.loads_fail = true;
    operator::reinstall(&mut world, 2);
    world.expect("a load fails", |it| status_of(it, 2).snapshot.counters.failed_loads > 0)?;
    for _ in 0..300 {
        let text = status::problem(&world, 0);
        assert!(text.contains("p2 has failed to load a snapshot: "), "{text}");
        assert!(text.contains("the callback failed") && !text.contains("Wait until"), "{text}");
        world.run_ms(10)?;
    }
    world.machines[2].defects.loads_fail = false;
    alarms::check(&mut world)
}

/// Its exclusion has ended its leadership without a pause, so its host must reload.
#[test]
fn an_only_voter_that_cannot_reload_is_told_to_restart() -> Checked {
    let features = [Disks, Discovery, Snapshots, Pause, Reload];
    let mut world = serving(Plan { voters: 1, ..Plan::fixed(1, &features) })?;
    let copies = Copies::take(&world, &[0]);
    assert!(add_voter(&mut world, 0)? && add_voter(&mut world, 0)?);
    copies.restore(&mut world, true);
    let paths = both_ways(&[0], &[1, 2]);
    block(&mut world, &paths);
    world.start(0);
    world.expect("the copy executes", |it| process(it, 0).is_announced())?;
    world.run_ms(3_000)?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    unblock(&mut world, &paths);
    world.expect("it is excluded", |it| histories::is_excluded(it, 0))?;
    world.run_ms(3_000)?;
    world.cx.has_load = true;
    histories::choose(&mut world, &[0], Acknowledged::after(0))?;
    let text = status::problem(&world, 0);
    assert!(text.contains("p0 must reload") && text.contains("so restart it"), "{text}");
    last_fault::check(&mut world)?;
    assert!(status::is_zero(&world, 0));
    Ok(())
}

#[test]
fn a_witness_without_a_snapshot_source_is_not_told_to_wait() -> Checked {
    let mut world = compacted(Plan::fixed(1, &[]))?;
    world.wipe(2);
    operator::reinstall(&mut world, 2);
    world.expect("the status names the obstacle", |it| {
        status::problem(it, 0).contains("p2 has no complete database. No replica can provide")
    })
}
