//! A host written against release 9b1a0a26 (0.5.0): it uses channels, the replay floor and a format
//! of its own.

use std::time::{Duration, Instant};

use mako_raft::config::Builder;
use mako_raft::helper;
use mako_raft::ids::{Level, Levels, RunId};
use mako_raft::shard::report::{
    Assessment, Avoided, ClusterReport, HostFormat, Link, LinkError, MissingLink, Replica, Voter,
    VoterProblem, Word,
};
use mako_raft::shard::{self, Report, ShardMember};
use mako_raft::{Channel, ChannelError, Shard};

use super::address::own_address;
use super::host_3ac14c7c::{cluster_of_two, Executor};
use super::support::{fields, lock_library, words, ShardFile, TIMEOUT};

/// For values whose changes the library does not announce.
#[track_caller]
pub fn poll_until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "the value has not changed in time");
        std::thread::yield_now();
    }
}

#[test]
fn a_channel_carries_calls_until_its_epoch_ends() {
    let (directory, address) = (tempfile::tempdir().unwrap(), own_address());
    let shards = cluster_of_two(directory.path(), &address).map(|configuration| {
        let (host, next_call) = Executor::joining_with(|it| it.set_accepts_channels(true));
        (Shard::start(configuration, host).unwrap(), next_call)
    });
    let [zero, one] = shards.each_ref().map(|(shard, next_call)| {
        assert_eq!(next_call(), "start 1 0");
        shard.cluster().unwrap()
    });
    assert!(zero.epoch().accepts_channels(1));
    assert!(matches!(zero.open_channel(2, 1, 7), Err(ChannelError::Invalid(_))));

    let caller: Channel = zero.open_channel(1, 1, 7).unwrap();
    caller.send(b"call", TIMEOUT).unwrap();
    let callee: Channel = one.accept_channel().unwrap();
    assert_eq!((callee.shard(), callee.epoch(), callee.tag()), (0_u32, 1_u64, 7_u32));
    assert_eq!(callee.next_call(), Ok(b"call".to_vec()));
    assert_eq!(caller.receive(Duration::ZERO), Err(ChannelError::TimedOut));
    callee.send(b"reply", TIMEOUT).unwrap();
    assert_eq!(caller.receive(TIMEOUT), Ok(b"reply".to_vec()));
    caller.close();
    assert_eq!(callee.next_call(), Err(ChannelError::Closed));

    zero.call_failed(1);
    assert_eq!(zero.open_channel(1, 1, 7).err(), Some(ChannelError::EpochEnded));
    one.set_accepts_channels(false);
    assert!(one.accept_channel().is_none());
}

#[test]
fn the_global_functions_report_the_format_the_leader_and_the_replay_floor() {
    let _library = lock_library();
    let (file, (host, next_call)) = (ShardFile::new(""), Executor::new());
    helper::setup(&file.arguments()).unwrap();
    helper::register_failover(host).unwrap();
    helper::set_host_format(3_u32);
    assert_eq!((helper::host_format(), helper::leader(), helper::replay_floor()), (0, None, 0));
    helper::setup2(0, 0).unwrap();

    assert_eq!(next_call(), "start 0 0");
    poll_until(|| helper::host_format() == 3_u32);
    assert_eq!(helper::leader(), Some(ShardMember::new("localhost", &file.host, 21_001)));
    for partition in 0..2 {
        helper::submit(&[5], partition).unwrap();
        helper::promise(partition, 5).unwrap();
    }
    poll_until(|| helper::replay_floor() == 5_u64);
    helper::shutdown().unwrap();
}

#[test]
fn a_shard_reports_its_replay_floor() {
    let (host, next_call) = Executor::new();
    let builder = Builder::new("a").member("a", &format!("{}:7001", own_address()));
    let shard = Shard::start(builder.build().unwrap(), host).unwrap();
    assert_eq!(next_call(), "start 0 0");
    let receipt = shard.submit(0, &[5]).unwrap();
    shard.promise(0, 5).unwrap();
    receipt.wait_timeout(TIMEOUT).unwrap();
    poll_until(|| shard.replay_floor() == 5_u64);
}

#[test]
fn the_configuration_has_the_operators() {
    let builder = Builder::new("a").member("a", "127.0.0.1:7001").tls("ca.pem", "a.pem", "a.key");
    let configuration = builder.set("tls.operators", "ops, backup").build().unwrap();
    let operators: Vec<String> = configuration.settings.operators;
    assert_eq!(operators, ["ops", "backup"]);
}

#[test]
fn the_levels_and_limits_keep_their_values() {
    assert_eq!([Level::HOST_FORMATS, Level::OBSERVATIONS], [Level(10); 2]);
    assert!(Levels::OURS.contains(Level::HOST_FORMATS));
    assert_eq!(Channel::MESSAGE_BYTES_MAX, 16_usize << 20);
    assert_eq!(RunId(0x6_0000_0003).tag(), 5_u32);
}

#[test]
fn the_status_words_keep_their_spelling() {
    words! {
        VoterProblem {
            Contradicted: "contradicted", FaultyLink: "faulty_link", Undoing: "undoing",
            WrongCluster: "wrong_cluster", AwaitsLevel: "awaits_level"
        }
    }
}

#[test]
fn the_structures_keep_their_fields() {
    fields! {
        Assessment { missing_links: Option<Vec<MissingLink>>; }
        Avoided { process: String; seconds: u64; }
        ClusterReport { failing_calls: Option<String>; refusals: Vec<String>; }
        HostFormat { declared, writable: u32; note: Option<String>; }
        Link { rate_limited: bool; }
        LinkError { to, error: String; shard: Option<u16>; has_old_connection: bool; }
        MissingLink { process: String; to: Option<String>; shard: Option<u16>; }
        Replica { avoided: Vec<Avoided>; }
        Report { link_errors: Vec<LinkError>; host_format: Option<HostFormat>; }
        Voter { drained: bool; }
    }
    let _: [fn(String) -> shard::ChannelError; 2] = [ChannelError::Invalid, ChannelError::Failed];
}

#[test]
fn the_new_types_keep_their_traits() {
    fn is_shared<T: std::fmt::Debug + Send + Sync + 'static>() {}
    fn is_error<T: std::error::Error + Clone + Eq>() {}
    fn is_value<T: Clone + std::fmt::Debug + Default + PartialEq>() {}
    fn is_json<T: serde::Serialize + serde::de::DeserializeOwned>() {}
    fn is_printable<T: std::fmt::Display>() {}
    is_shared::<(shard::Channel, ChannelError)>();
    is_error::<ChannelError>();
    is_value::<(Avoided, HostFormat, LinkError, MissingLink)>();
    is_json::<(Avoided, HostFormat, LinkError, MissingLink)>();
    is_printable::<MissingLink>();
}
