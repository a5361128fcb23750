//! A `Shard` host can declare what a host of the global functions can.

use harness::shard::Layout;
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::shard::{DatabaseState, OnStepDown};
use mako_raft::{Declarations, Execution};

use super::fixture::{shut_down_all, start_voters, Lists, Replica};

#[test]
fn a_format_may_be_written_once_the_last_host_has_been_upgraded() {
    let layout = Layout::new();
    let start = |name: &str, format| {
        let declarations = Declarations::default().with_format(format);
        Replica::new(&layout.builder(name), Lists { declarations, ..Lists::default() })
    };
    let await_format = |replicas: &[Replica], format| {
        for Replica { shard, .. } in replicas {
            shard.wait_until(SOON, |state| state.host_format == format).unwrap();
            assert_eq!(shard.host_format(), format);
        }
    };
    let mut replicas = start_voters(|name| start(name, if name == "c" { 1 } else { 2 }));
    await_format(&replicas, 1);
    let note = replicas[0].shard.report().host_format.unwrap().note.unwrap();
    assert!(note.contains("c reads only format 1"), "{note}");

    replicas[2].shard.shutdown().unwrap();
    replicas[2] = start("c", 3);
    await_format(&replicas, 2);
    shut_down_all(&replicas);
}

#[test]
fn a_host_with_pause_callbacks_keeps_what_it_has_declared_for_a_step_down() {
    let layout = Layout::new();
    let execution = Execution::BeforeSubmitWithPauseAnd(OnStepDown::SavesAsLeader);
    let replicas = Replica::start_all(&layout, execution);
    let Replica { shard, host } = &replicas[0];
    replicas[0].write(0, "one").unwrap();
    // With `Reload`, it would be speculative.
    assert_eq!(shard.status().unwrap().database, DatabaseState::Clean);
    shard.transfer_leadership("b", SOON).unwrap();
    wait_for("it has been paused", || host.events.lock().contains(&"pause"));
    shut_down_all(&replicas);
}
