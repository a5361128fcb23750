//! Two shards in one process.

use std::sync::Arc;

use harness::shard::Layout;
use mako_raft::{Error, Execution};

use super::fixture::{shut_down_all, Replica};

#[test]
fn one_of_two_shards_stops_without_disturbing_the_other() {
    let layouts = [Layout::new(), Layout::new()];
    let [first, second] =
        layouts.each_ref().map(|layout| Replica::start_all(layout, Execution::AfterCommit));
    first[0].write(0, "first").unwrap();
    second[0].write(0, "second").unwrap();
    first.iter().for_each(|replica| assert_eq!(replica.read(0), ["first"]));
    second.iter().for_each(|replica| assert_eq!(replica.read(0), ["second"]));

    let term = second[0].shard.status().unwrap().term;
    let mut written = Vec::new();
    std::thread::scope(|scope| {
        let stopping = scope.spawn(|| shut_down_all(&first));
        while !stopping.is_finished() || written.len() < 10 {
            written.push(written.len().to_string());
            assert_eq!(
                second[0].write(1, written.last().unwrap()).unwrap().slot,
                written.len() as u64
            );
        }
    });
    assert_eq!(first[0].write(0, "late"), Err(Error::ShutDown));
    let hosts = first.map(|replica| replica.host);
    assert!(
        hosts.iter().all(|host| Arc::strong_count(host) == 1),
        "a dropped shard keeps its host"
    );
    second.iter().for_each(|replica| assert_eq!(replica.read(1), written));
    assert_eq!(second[0].shard.status().unwrap().term, term);

    // The ports and directories of the first shard are free again.
    let again = Replica::start_all(&layouts[0], Execution::AfterCommit);
    assert_eq!(again[2].read(0), ["first"]);
    shut_down_all(&again);
    shut_down_all(&second);
}
