//! Replicas return from copies that predate a change of members.

use mako_raft::ids::{LogIndex, Term};

use crate::script::{bank, serving, status, step_until};
use crate::sim::checks::{Checked, Violation};
use crate::sim::faults::disks::restore_copies;
use crate::sim::faults::links::{around, block, unblock};
use crate::sim::faults::old_members::{add_voter, check_winner, has_leader, Copies};
use crate::sim::operator::histories::{
    choose, is_excluded, resume, Acknowledged, ADVICE_KEEPS_LOGS,
};
use crate::sim::operator::status::{allows_stop, is_zero, problem, to_back_up};
use crate::sim::operator::{await_service, force, prefer, reinstall};
use crate::sim::plan::Feature::Disks;
use crate::sim::plan::Plan;
use crate::sim::world::{MachineId, World};

/// A shard has grown, and its first majority is stopped with the copies from before that.
fn restored(voters: u16, added: usize, has_old_files: bool) -> Result<World, Violation> {
    let mut world = serving(Plan { voters, ..bank(0, &[Disks]) })?;
    let copies = Copies::take(&world, &Vec::from_iter(0..=usize::from(voters / 2)));
    for _ in 0..added {
        assert!(add_voter(&mut world, 0)?);
    }
    copies.restore(&mut world, has_old_files);
    Ok(world)
}

/// The copies serve before they meet the others.
fn start_apart(world: &mut World, side: &[MachineId]) -> Checked {
    let paths = around(world, side);
    block(world, &paths);
    side.iter().for_each(|&it| world.start(it));
    world.run_ms(4_000)?;
    assert!(has_leader(world, side), "{}", world.summary());
    unblock(world, &paths);
    world.expect("the sides meet", |it| to_back_up(it, 0).len() == it.running(0).count())
}

fn keep(world: &mut World, kept: &[MachineId]) -> Checked {
    choose(world, kept, Acknowledged::after(0))?;
    world.expect("the shard is whole again", |it| is_zero(it, 0))
}

fn start_in_every_order(has_old_files: bool) -> Checked {
    let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    for (order, gap_ms) in orders.map(|it| (it, 2_500)).into_iter().chain([([0, 1, 2], 0)]) {
        let mut world = restored(1, 2, has_old_files)?;
        (1..3).for_each(|it| world.close(it));
        for id in order {
            world.start(id);
            world.run_ms(gap_ms)?;
        }
        world.expect("the founder yields or follows", |it| is_excluded(it, 0) || is_zero(it, 0))?;
        if is_zero(&world, 0) {
            // The leader has reached it before it could elect itself.
            assert!(!has_old_files && (order[2] == 0 || gap_ms == 0), "{order:?}");
            assert_eq!(world.machines[1].disk().contradicts(world.machines[0].disk()), None);
            continue;
        }
        check_winner(&mut world, &[0], &[1, 2])?;
        world.run_ms(2_000)?;
        assert!(await_service(&mut world)?);
        let text = problem(&world, 0);
        assert!(text.contains("of p0 contradicts that of p1, p2. Excluded: p0."), "{text}");
        keep(&mut world, &[1, 2])?;
    }
    Ok(())
}

#[test]
fn a_restored_founder_yields_in_every_order_of_starting() -> Checked {
    start_in_every_order(false)
}

#[test]
fn a_restored_founder_yields_although_its_file_lists_nobody_else() -> Checked {
    start_in_every_order(true)
}

/// The copy leads the same term from the same index, so only the leaders differ.
#[test]
fn a_member_that_crashed_just_after_joining_notices_a_copy() -> Checked {
    for delay_ms in (0..500).step_by(100) {
        let mut world = serving(Plan { voters: 1, ..bank(0, &[Disks]) })?;
        world.close(0);
        let copies = Copies::take(&world, &[0]);
        world.start(0);
        world.run_ms(1_000 + delay_ms)?;
        assert!(add_voter(&mut world, 0)?);
        world.kill(1, "crash");
        copies.restore(&mut world, true);
        (0..2).for_each(|it| world.start(it));
        world.expect("the status names both sides", |it| to_back_up(it, 0).len() == 2)?;
    }
    Ok(())
}

/// The later members have skipped the term that the copy will lead, and are stopped. Returns
/// that term, and their commit index.
fn skip_a_term(world: &mut World) -> Result<(Term, LogIndex), Violation> {
    let (term, paths) = (status(world, 1).term, around(world, &[1]));
    step_until(world, 10, |it| (1..3).any(|id| status(it, id).term > term));
    block(world, &paths);
    world.run_ms(1_000)?;
    (1..3).for_each(|it| world.close(it));
    unblock(world, &paths);
    (1..3).for_each(|it| world.start(it));
    world.expect("they elect a leader", |it| has_leader(it, &[1, 2]))?;
    world.run_ms(1_000)?;
    let current = status(world, 1);
    assert!(current.term.0 > term.0 + 1, "{current:?}");
    (1..3).for_each(|it| world.close(it));
    Ok((Term(term.0 + 1), current.commit))
}

/// The indexes of the two tables of terms then fit one history.
#[test]
fn a_copy_that_has_committed_little_in_a_skipped_term_yields() -> Checked {
    for has_old_files in [true, false] {
        let mut world = restored(1, 2, has_old_files)?;
        let last = status(&world, 1).commit;
        let (skipped, _) = skip_a_term(&mut world)?;
        world.cx.has_load = false;
        world.start(0);
        world.run_ms(1_000)?;
        let copy = status(&world, 0);
        assert!(has_leader(&world, &[0]) && copy.term == skipped && copy.commit < last, "{copy:?}");
        (1..3).for_each(|it| world.start(it));
        world.expect("the copy yields", |it| is_excluded(it, 0))?;
        check_winner(&mut world, &[0], &[1, 2])?;
    }
    Ok(())
}

#[test]
fn the_later_members_stay_although_they_have_skipped_the_term_of_the_copy() -> Checked {
    let mut world = restored(1, 2, true)?;
    let (skipped, commit) = skip_a_term(&mut world)?;
    world.start(0);
    world.expect("the copy overtakes them", |it| status(it, 0).commit > commit)?;
    assert_eq!(status(&world, 0).term, skipped);
    for id in 1..3 {
        world.start(id);
        world.run_ms(4_000)?;
    }
    check_winner(&mut world, &[0], &[1, 2])
}

#[test]
fn a_restored_majority_yields_to_a_running_leader_that_it_knows_as_a_voter() -> Checked {
    let mut world = restored(3, 2, true)?;
    prefer(&mut world, 2, Some(2));
    start_apart(&mut world, &[0, 1])?;
    assert!(has_leader(&world, &[2]));
    check_winner(&mut world, &[0, 1], &[2, 3, 4])?;
    keep(&mut world, &[2, 3, 4])
}

#[test]
fn restored_voters_yield_although_no_voter_that_they_know_is_on_the_other_side() -> Checked {
    let mut world = restored(2, 3, true)?;
    start_apart(&mut world, &[0, 1])?;
    check_winner(&mut world, &[0, 1], &[2, 3, 4])?;
    keep(&mut world, &[2, 3, 4])
}

#[test]
fn a_restored_majority_yields_although_the_other_voter_that_it_knows_is_down() -> Checked {
    let mut world = restored(3, 4, true)?;
    world.close(2);
    start_apart(&mut world, &[0, 1])?;
    check_winner(&mut world, &[0, 1], &[3, 4, 5, 6])
}

#[test]
fn the_status_is_never_0_while_the_two_sides_cannot_meet() -> Checked {
    let mut world = restored(1, 2, true)?;
    let paths = around(&world, &[0]);
    block(&mut world, &paths);
    // The status believes the leader with the highest term.
    for _ in 0..4 {
        world.start(0);
        assert!(!world.poll(2_000, |it| is_zero(it, 0))?);
        world.close(0);
    }
    world.start(0);
    world.expect("the status says why", |it| problem(it, 0).contains("is no member for the leader"))
}

#[test]
fn the_operator_can_keep_the_history_that_has_yielded() -> Checked {
    let mut world = restored(1, 2, false)?;
    start_apart(&mut world, &[0])?;
    check_winner(&mut world, &[0], &[1, 2])?;
    assert!(!resume(&mut world, 0), "the others still run");
    keep(&mut world, &[0])
}

#[test]
fn a_member_without_a_quorum_stays_and_advises_a_backup() -> Checked {
    let mut world = restored(1, 1, false)?;
    start_apart(&mut world, &[0])?;
    world.run_ms(12_000)?;
    assert!(!is_excluded(&world, 0) && !is_excluded(&world, 1));
    assert!(status(&world, 1).advice.is_some_and(|it| it.contains("Back up both sides first")));
    assert!(!force(&mut world, 1), "the other history still runs");
    // The status remembers a replica that has stopped.
    world.kill(0, "crash");
    world.run_ms(5_000)?;
    keep(&mut world, &[1])
}

#[test]
fn the_operator_chooses_if_both_histories_have_changed_their_members() -> Checked {
    let sides: [&[MachineId]; 2] = [&[0, 4], &[1, 2, 3]];
    for kept in sides {
        let mut world = restored(1, 4, false)?;
        world.wipe(4);
        start_apart(&mut world, sides[0])?;
        world.run_ms(4_000)?;
        assert!(sides.iter().all(|it| has_leader(&world, it)), "{}", world.summary());
        assert!((0..5).all(|it| !is_excluded(&world, it) && !allows_stop(&world, it)));
        assert!(problem(&world, 0).contains("of p0, p4 contradicts that of p1, p2, p3."));
        keep(&mut world, kept)?;
    }
    Ok(())
}

#[test]
fn the_check_notices_a_wipe_without_a_backup() -> Checked {
    let (mut world, mut acknowledged) = (restored(1, 2, false)?, Acknowledged::after(0));
    start_apart(&mut world, &[0])?;
    acknowledged.note(&world, &[0, 1, 2]);
    world.wipe(0);
    reinstall(&mut world, 0);
    world.expect("the shard is whole again", |it| is_zero(it, 0))?;
    assert_eq!(acknowledged.check(&world, 0).map_err(|it| it.check), Err(ADVICE_KEEPS_LOGS));
    Ok(())
}

#[test]
fn a_majority_that_returns_with_the_volumes_from_before_its_rebuild_is_named() -> Checked {
    let mut world = serving(bank(0, &[Disks]))?;
    let mut volumes = Vec::new();
    for machine in 1..3 {
        world.close(machine);
        volumes.push((machine, world.machines[machine].disk().copy()));
        world.wipe(machine);
        reinstall(&mut world, machine);
        world.expect("it has been rebuilt", |it| is_zero(it, 0))?;
    }
    restore_copies(&mut world, volumes);
    (1..3).for_each(|machine| world.start(machine));
    for _ in 0..2 {
        world.run_ms(6_000)?;
        let advice = Vec::from_iter((0..3).map(|it| status(&world, it).advice.unwrap_or_default()));
        assert!(
            advice[0].contains("directories of process 1, process 2 are from before"),
            "{advice:?}"
        );
        assert!(advice[1..].iter().all(|it| !it.contains("force-new-cluster")), "{advice:?}");
    }
    Ok(())
}
