//! What the replicas and the command see of the machine that they run on.

use super::network;
use crate::harness::sandbox::Sandbox;
use crate::shard::{Plan, MIB};

cases! {
    the_command_ignores_a_control_socket_of_another_network,
    a_lack_of_inodes_is_not_reported_as_a_full_disk,
}

/// Containers can share a directory, and then two shards with the same file share a socket's name.
fn the_command_ignores_a_control_socket_of_another_network(plan: Plan) {
    network();
    let mut shard = plan.light().create();
    shard.use_default_sockets();
    shard.start_new();
    shard.await_voters();
    let exit_status =
        |machine| shard.try_tool(machine, "snapshot -f shard.yml -P localhost").status.code();
    assert_eq!([1, 0].map(exit_status), [Some(1), Some(0)]);
}

fn a_lack_of_inodes_is_not_reported_as_a_full_disk(plan: Plan) {
    network();
    let shard = plan.light().create();
    let disk = Sandbox::enter().unwrap().small_disk(&shard[0].data_dir(), 200 * MIB);
    disk.limit_inodes(3);
    let messages = shard.failed_start(0);
    assert!(messages.contains("no inodes left"), "{messages}");
}
