//! Unfinished and concurrent membership changes, and processes that return under a known name.

use std::fs;

use mako_raft::shard::report::Role;

use super::membership::{join, member, remove, replace};
use crate::shard::{Plan, Storage};

cases! {
    an_unfinished_move_or_addition_blocks_the_next_until_it_is_cancelled,
    a_replaced_machine_cannot_take_its_seat_back,
    localhost_is_the_designated_process_again_after_it_was_removed,
    concurrent_member_commands_each_get_their_answer,
    a_name_that_was_added_again_explains_its_stale_file,
    the_last_snapshot_source_in_memory_cannot_be_removed,
}

fn an_unfinished_move_or_addition_blocks_the_next_until_it_is_cancelled(plan: Plan) {
    let mut shard = plan.light().start();
    shard.transfer(0);
    let [first, second] = [(); 2].map(|()| shard.unused_address());
    member(&shard, 0, &format!("update p1 {first}"), 0);
    assert!(member(&shard, 0, "list", 0).contains("moving"));
    assert!(member(&shard, 0, &format!("update p2 {second}"), 1).contains("p1"));
    assert!(member(&shard, 0, &format!("add p3 {second}"), 1).contains("p1"));
    assert!(member(&shard, 0, "remove p2", 1).contains("cancel the move of p1"));
    assert!(
        member(&shard, 0, &format!("update p1 {}", shard[1].address()), 0).contains("Cancelled")
    );

    member(&shard, 0, &format!("add p3 {first}"), 0);
    assert!(member(&shard, 0, &format!("update p2 {second}"), 1).contains("p3"));
    member(&shard, 0, "remove p3", 0);

    shard[2].wipe();
    replace(&mut shard, 2);
    shard.wait("the move to complete", || !member(&shard, 0, "list", 0).contains("moving"));
    shard.await_status();
    shard.converge();
}

fn a_replaced_machine_cannot_take_its_seat_back(plan: Plan) {
    let mut shard = plan.light().start();
    shard.transfer(0);
    let original = fs::read(shard.path("shard.yml")).unwrap();
    shard[2].kill();
    let old = shard[2].set_aside();
    fs::rename(shard[2].data_dir(), old.data_dir()).unwrap();
    replace(&mut shard, 2);
    shard.wait("the move to complete", || !member(&shard, 0, "list", 0).contains("moving"));
    shard[2].shut_down();

    fs::write(shard.path("shard.yml"), original).unwrap();
    let old = shard.push_replica(old);
    shard.start(old);
    shard.await_role(old, Role::Replaced);
    assert!(shard[old].page("/health").unwrap().contains("replaced"));
    shard[old].wipe();
    shard.start(old);
    shard.await_role(old, Role::Replaced);
    shard.assert_stay_empty(&[old]);

    shard.start(2);
    shard.await_status();
    assert_eq!(shard[old].report().role(), Some(Role::Replaced));
    shard.drop_replica(old);
    shard.converge();
}

fn localhost_is_the_designated_process_again_after_it_was_removed(plan: Plan) {
    let plan = plan.light().storage(Storage::Memory).unset(&["preferred_leader", "form_wait_ms"]);
    let mut shard = plan.knobs("pause=1").start();
    remove(&mut shard, 0, 1);
    let (new, address) = shard.add_replica("localhost");
    member(&shard, 1, &format!("add localhost {address} -o shard.yml"), 0);
    shard.start(new);
    shard.wait("localhost to lead again", || shard[2].get("leads") == 1);

    // Stock Mako submits on that process without waiting for an election.
    shard.stop_load();
    shard.all().for_each(|i| shard[i].kill());
    shard.start_with(2, "eager=1");
    (0..2).for_each(|i| shard.start(i));
    assert_eq!((shard.converge(), shard.total("refused")), (3, 0));
}

fn concurrent_member_commands_each_get_their_answer(plan: Plan) {
    let mut shard = plan.light().start();
    let [_, follower, _] = shard.roles();
    let commands = [1, 2, 3].map(|number| {
        // Out of step, so that another command's answer arrives between any two polls.
        std::thread::sleep(std::time::Duration::from_millis(15));
        let words = format!("member add learner{number} {} -f shard.yml", shard.unused_address());
        shard.tool_command(follower, &words).spawn().unwrap()
    });
    assert_eq!(commands.map(|mut command| command.wait().unwrap().code()), [Some(0); 3]);
    assert_eq!(member(&shard, follower, "list", 0).matches("\nlearner").count(), 3);
}

fn a_name_that_was_added_again_explains_its_stale_file(plan: Plan) {
    let mut shard = plan.light().start();
    shard.transfer(0);
    member(&shard, 0, "remove p2", 0);
    shard[2].wipe();
    member(&shard, 0, &format!("add p2 {}", shard[2].address()), 0);
    shard.start(2);
    shard.await_advice(2, "added again");
    shard[2].shut_down();
    join(&mut shard, 2);
    shard.converge();

    shard.say("a log that has been used is not taken over");
    member(&shard, 0, "remove p2", 0);
    shard[2].kill();
    member(&shard, 0, &format!("add p2 {} -o shard.yml", shard[2].address()), 0);
    assert!(shard.failed_start(2).contains("META"));
}

fn the_last_snapshot_source_in_memory_cannot_be_removed(plan: Plan) {
    let shard = plan.storage(Storage::Memory).start_compacted();
    let [leader, first, last] = shard.roles();
    member(&shard, leader, &format!("remove {}", shard[first].name()), 0);
    let refusal = member(&shard, leader, &format!("remove {}", shard[last].name()), 1);
    assert!(refusal.contains("snapshot"), "{refusal}");
}
