//! The texts that the voters of other shards publish.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use harness::shard::{shut_down, Layout};
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::ids::{Level, Levels, ProcessId, RunId};
use mako_raft::transport::handshake::{Claims, Greeting, Identity, Refusal, GREETING_BYTES};

use super::running_pair;

#[test]
fn a_voter_reads_the_texts_of_another_shard_for_as_long_as_that_runs() {
    let layout = Layout::new();
    let (shards, [near, far], _) = running_pair(&layout);
    for text in ["first", "second"] {
        shards[1].publish(text).unwrap();
        wait_for(text, || near.published(1) == BTreeMap::from([("a".into(), text.into())]));
    }
    assert!(far.published(0).is_empty() && near.published(2).is_empty());
    shards[1].shutdown().unwrap();
    wait_for("the text is gone", || near.published(1).is_empty());
}

#[test]
fn a_process_of_another_shard_is_refused_if_its_release_is_before_0_7_0() {
    let layout = Layout::new();
    let (shards, ..) = running_pair(&layout);
    let earlier = Identity {
        me: ProcessId(0),
        run: RunId(7),
        fingerprint: 0,
        levels: Levels::OURS,
        required: Level(0),
        claims: Claims::default(),
    };
    let mut stream = TcpStream::connect(layout.address(1)).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.write_all(&Greeting::between_shards(earlier).encode()).unwrap();
    let mut answer = [0; GREETING_BYTES];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(Greeting::decode(&answer).unwrap().refusal, Some(Refusal::Version));
    shut_down(&shards);
}
