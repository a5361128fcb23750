//! Partitions with disjoint voters are separate Raft groups, and one learner can follow them all.

use std::assert_matches;
use std::ops::Range;
use std::sync::Arc;

use harness::shard::{shut_down, Layout};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::{config, Error, Shard};

use super::fixture::{Lists, Replica};

/// `a` is the voter of partition 0, and `b` that of partition 1.
fn start(layout: &Layout, name: &str) -> Replica {
    let (host, place) = (&layout.host, layout.path(name));
    let place = place.display();
    let text = format!(
        "site:\n  server:\n    - [\"a0:7001\", \"l0:7003\"]\n    - [\"b1:7002\", \"l1:7004\"]\n\
         process: {{ a0: a, b1: b, l0: learner, l1: learner }}\n\
         host: {{ a: {host}, b: {host}, learner: {host} }}\n\
         raft: {{ bootstrap: auto, data_dir: {place}, control_socket: {place}.sock, log_disk_bytes: 1MiB }}\n"
    );
    let file = format!("{place}.yml");
    std::fs::write(&file, text).unwrap();
    let (configuration, host) = (config::from_files(&[file], name), Arc::<Lists>::default());
    Replica { shard: Shard::start(configuration.unwrap(), host.clone()).unwrap(), host }
}

fn logs(partition: u32, numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| format!("{partition}-{number}")).collect()
}

fn write(voters: &[Replica; 2], numbers: Range<u32>) {
    for (partition, voter) in (0..).zip(voters) {
        voter.wait_until_leading();
        for log in logs(partition, numbers.clone()) {
            voter.write(partition, &log).unwrap();
        }
    }
}

fn wait_for_logs(learner: &Replica, count: u32) {
    for (partition, list) in (0..).zip(&learner.host.lists) {
        eventually(|| {
            let list = list.lock().clone();
            (list == logs(partition, 0..count)).then_some(()).ok_or(list)
        });
    }
}

#[test]
fn a_learner_follows_two_groups_and_resumes_both_from_its_disk() {
    let layout = Layout::new();
    let voters = ["a", "b"].map(|name| start(&layout, name));
    let learner = start(&layout, "learner");
    write(&voters, 0..10);
    wait_for_logs(&learner, 10);
    assert_matches!(voters[0].write(1, "foreign"), Err(Error::Invalid(_)));
    assert_matches!(learner.shard.read_barrier(SOON).wait(), Err(Error::Invalid(_)));

    drop(learner);
    write(&voters, 10..15);
    let learner = start(&layout, "learner");
    write(&voters, 15..20);
    wait_for_logs(&learner, 20);

    let partitions = learner.shard.report().partitions;
    for (number, voter) in [(0, "a"), (1, "b")] {
        let partition = &partitions[number as usize];
        assert_eq!((partition.submitted, partition.committed_slot), (0, 20));
        let refusal = learner.write(number, "refused").unwrap_err();
        assert_matches!(refusal, Error::NotLeader { leader: Some(name) } if name == voter);
    }

    // Without the voters, the logs can only come from its disk. It may not have stored that the
    // last ones are committed.
    drop(learner);
    shut_down(voters.iter().map(|voter| &voter.shard));
    let learner = start(&layout, "learner");
    for (partition, list) in (0..).zip(&learner.host.lists) {
        eventually(|| {
            let list = list.lock().clone();
            list.starts_with(&logs(partition, 0..5)).then_some(()).ok_or(list)
        });
    }
}
