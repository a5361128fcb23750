//! The texts that members publish.

use std::assert_matches;

use harness::shard::{Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::shard::{Address, MemberChange, Report};
use mako_raft::{Error, Execution, State};

use super::fixture::{shut_down_all, start_voters, Replica};

#[track_caller]
fn await_texts(replicas: &[Replica], expected: &[(&str, &str)]) {
    let has_them = |state: &State| {
        state.published.iter().map(|(name, text)| (&**name, &**text)).eq(expected.iter().copied())
    };
    for replica in replicas {
        replica.shard.wait_until(SOON, has_them).unwrap();
    }
}

#[test]
fn texts_last_as_long_as_their_process() {
    let layout = Layout::new();
    let start = |name: &str| Replica::start(&layout.builder(name), Execution::AfterCommit);
    let mut replicas = start_voters(start);
    for (replica, text) in replicas.iter().zip(["1", "2", "3"]) {
        replica.shard.publish(text).unwrap();
    }
    await_texts(&replicas, &[("a", "1"), ("b", "2"), ("c", "3")]);

    replicas[2].shard.shutdown().unwrap();
    assert_eq!(replicas[2].shard.publish("late"), Err(Error::ShutDown));
    replicas[2] = start("c");
    await_texts(&replicas, &[("a", "1"), ("b", "2")]);

    replicas[0].shard.publish("").unwrap();
    replicas[1].shard.publish("moved").unwrap();
    await_texts(&replicas, &[("b", "moved")]);
    shut_down_all(&replicas);
}

#[test]
fn the_members_and_their_texts_follow_the_member_table() {
    let layout = Layout::new();
    let mut replicas = Vec::from(Replica::start_all(&layout, Execution::AfterCommit));
    replicas[1].shard.publish("old").unwrap();
    let address = Address { host: layout.host.clone(), port: 7004 };
    replicas[0].shard.change_members(MemberChange::Add("d".into(), address), SOON).unwrap();
    assert_eq!(replicas[0].shard.state().unwrap().members, ["a", "b", "c", "d"]);

    let builder = Builder::new("d").members(&replicas[0].shard.members());
    let builder = builder.data_dir(layout.path("d")).set("election_ms", "5000");
    replicas.push(Replica::start(&builder, Execution::AfterCommit));
    replicas[3].shard.publish("new").unwrap();
    await_texts(&replicas, &[("b", "old"), ("d", "new")]);

    eventually(|| replicas[0].shard.change_members(MemberChange::Remove("d".into()), SOON));
    let state = replicas[1].shard.wait_until(SOON, |state| state.members == NAMES).unwrap();
    assert!(state.published.keys().eq(["b"]), "{state:?}");
    shut_down_all(&replicas);
}

#[test]
fn a_text_is_one_short_line_and_the_status_shows_it_unchanged() {
    let layout = Layout::new();
    let Replica { shard, .. } = Replica::start(&layout.in_memory("a"), Execution::AfterCommit);
    let text = r#"<b>"é"\, {x}"#;
    shard.publish(text).unwrap();
    let before = shard.state().unwrap();
    assert_eq!(before.published["a"], text);

    for (wrong, cause) in [(&*"x".repeat(513), "the limit is 512"), ("a\r\n", r"'\r' at byte 1")] {
        let result = shard.publish(wrong);
        assert_matches!(&result, Err(Error::Invalid(it)) if it.contains(cause));
    }
    shard.publish(text).unwrap();
    assert_eq!(shard.state().unwrap(), before);
    eventually(|| {
        let report: Report = serde_json::from_str(&shard.status_json()).unwrap();
        (report.published == before.published).then_some(()).ok_or(report.published)
    });
}
