//! The texts that the voters of other shards publish.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use harness::shard::{shut_down, Layout};
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::ids::{Levels, ProcessId, RunId};
use mako_raft::transport::handshake::{Claims, Greeting, Identity, GREETING_BYTES};
use mako_raft::types::cluster::{ClusterMessage, Hello, Place, ShardIdentity};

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
fn an_earlier_release_in_another_shard_gets_only_messages_that_it_knows() {
    let layout = Layout::new();
    let (shards, [near, _], _) = running_pair(&layout);
    let lineage = u64::from_str_radix(&shards[0].report().lineage().unwrap().id, 16).ok();
    let earlier = Identity {
        me: ProcessId(0),
        run: RunId(7),
        fingerprint: 0,
        former: None,
        levels: Levels::OURS,
        required: None,
        claims: Claims::default(),
    };
    let mut stream = TcpStream::connect(layout.address(1)).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.write_all(&Greeting::between_shards(earlier).encode()).unwrap();
    stream.read_exact(&mut [0; GREETING_BYTES]).unwrap();
    let place = Place { name: "numbers".into(), shard: 0, shards: 2 };
    let identity = Some(ShardIdentity { name: None, lineage });
    let body = ClusterMessage::Hello(Hello { place, voters: Vec::new(), identity }).encode();
    let header = [body.len() as u32, crc32c::crc32c(&body)].map(u32::to_le_bytes).concat();
    stream.write_all(&[header, body].concat()).unwrap();

    let mut receive = || {
        let mut header = [0; 8];
        stream.read_exact(&mut header).ok()?;
        let mut body = vec![0; u64::from_le_bytes(header) as u32 as usize];
        stream.read_exact(&mut body).ok()?;
        Some(ClusterMessage::decode(body.into()).expect("an earlier release can read it"))
    };
    // Only a process that is believed gets heartbeats.
    while !matches!(receive().unwrap(), ClusterMessage::Heartbeat(_)) {}
    shards[1].publish("here").unwrap();
    wait_for("the text has been sent", || !near.published(1).is_empty());
    shut_down(&shards);
    while receive().is_some() {}
}
