//! A host written against release 6391976: it submits logs and replays them.

use std::io::ErrorKind;
use std::sync::mpsc;

use mako_raft::config::settings::{Durability, Grouping, PreferredLeader, RestoreOrder, KEYS};
use mako_raft::config::topology::Role;
use mako_raft::config::{self, ConfigError, Place, Settings};
use mako_raft::helper::status_endpoint::StatusEndpoint;
use mako_raft::helper::{self, CallbackRole, HelperError, LogCall, Outcome, PartitionCounters};
use mako_raft::ids::{LogIndex, MemberId, PartitionId, ProcessId, RunId, SiteId};
use mako_raft::replica::formation::{Formation, Kinship, Member, ANCESTORS_MAX};
use mako_raft::replica::output::{LaneItem, Outputs, Wish};
use mako_raft::replica::payload::LogBytes;

use super::address::own_address;
use super::support::{ask, lock_library, ShardFile, STATUS_PORT, TIMEOUT};

#[test]
fn logs_are_submitted_and_delivered() {
    let _library = lock_library();
    let file = ShardFile::new("grouping: partition, control_port: 31001");
    assert_eq!(helper::hosts(&file.path()).unwrap()["localhost"], file.host);
    assert_eq!(helper::setup(&file.arguments()).unwrap(), ["s201", "s101"]);
    assert!(matches!(helper::setup(&file.arguments()), Err(HelperError::Order(_))));

    let (log_sender, logs) = mpsc::channel();
    for partition in 0..helper::partitions() {
        let sender = log_sender.clone();
        let replay = move |call: LogCall<'_>| {
            assert!(helper::in_callback());
            assert_eq!(call.log.with_nul(), [call.log.bytes(), b"\0"].concat());
            sender.send((call.partition, call.slot, call.log.bytes().to_vec())).unwrap();
            0
        };
        helper::register_log(CallbackRole::Leader, partition, Box::new(replay)).unwrap();
    }
    let (outcome_sender, outcomes) = mpsc::channel();
    helper::register_outcome(Some(Box::new(move |partition, ticket, count, outcome| {
        outcome_sender.send((partition, ticket, count, outcome)).unwrap();
    })))
    .unwrap();
    let (code_sender, codes) = mpsc::channel();
    helper::register_election(Some(Box::new(move |code| code_sender.send(code).unwrap()))).unwrap();

    helper::setup2(0, 0).unwrap();
    assert_eq!(codes.recv_timeout(TIMEOUT), Ok(1));
    assert!(helper::is_leader(0));
    assert_eq!(helper::leader_site(1), Some(1));

    assert_eq!(helper::submit(b"first", 1), Ok(1));
    helper::wait_for_submit(1).unwrap();
    assert_eq!(logs.recv_timeout(TIMEOUT), Ok((1, 1, b"first".to_vec())));
    assert_eq!(outcomes.recv_timeout(TIMEOUT), Ok((1, 1, 1, Outcome::Delivered)));
    assert!(matches!(helper::submit(b"nowhere", 2), Err(HelperError::Invalid(_))));

    helper::refuse(1, "the host rejected a log");
    let PartitionCounters { accepted, refused, delivered_own, .. } = helper::counters(1).unwrap();
    assert_eq!((accepted, refused, delivered_own), (1, 1, 1));
    assert_eq!(helper::outstanding(1), Some(0));
    assert!(ask(&file.host, "").contains("leader"));

    helper::set_epoch(3);
    helper::send_no_ops_for_mark(helper::epoch()).unwrap();
    let mut marks = [(); 2].map(|()| logs.recv_timeout(TIMEOUT).unwrap());
    marks.sort();
    assert_eq!(marks, [(0, 1, b"no-ops:3".to_vec()), (1, 2, b"no-ops:3".to_vec())]);
    assert_eq!(helper::decode_value(1234, b""), (123, 4));

    helper::pre_shutdown_step().unwrap();
    helper::shutdown().unwrap();
    helper::register_election(None).unwrap();
    helper::register_outcome(None).unwrap();
}

/// These need several replicas or Mako's benchmark arguments, so only their types are checked.
#[test]
fn the_remaining_functions_keep_their_types() {
    type Command = fn() -> Result<(), HelperError>;
    type CommandWithNumber = fn(i32) -> Result<(), HelperError>;
    let _: [Command; 3] = [helper::restore_alone, helper::upgrade_to_leader, helper::microbench];
    let _: [CommandWithNumber; 2] =
        [helper::set_preferred_leader, helper::send_no_ops_to_all_workers];
    let _: fn(u32, u64) = helper::set_unreplayed;
    let _: fn(usize) = helper::worker_info_stats;
}

#[test]
fn the_configuration_is_read() {
    let file = ShardFile::new("durability: os, restore: \"localhost:00000000000000ab\"");
    let environment = |name: &str| (name == "MAKO_RAFT_TICK_MS").then(|| "5".into());
    let config::Configuration { settings, topology, arguments, .. } =
        config::load(&file.arguments(), &environment).unwrap();
    assert_eq!(arguments.process, "localhost");
    assert_eq!((settings.tick_ms, settings.durability), (5, Durability::Os));
    assert_eq!(settings.preferred_leader, PreferredLeader::Designated);
    let RestoreOrder { survivor, formations, .. } = settings.restore.unwrap();
    assert_eq!((survivor, formations), (topology.me, vec![0xab]));
    assert_eq!(topology.process(topology.me).role, Role::Voter);
    assert_eq!(topology.site_of(PartitionId(1), topology.me), Some(SiteId(1)));
    assert_eq!(topology.site_named("s201").unwrap().port, 21_002);

    let file = ShardFile::new("tick_ms: soon");
    let ConfigError { place, key, .. } = config::load(&file.arguments(), &|_| None).unwrap_err();
    assert!(matches!(place, Place::File { line: Some(_), .. }));
    assert_eq!(key, "raft.tick_ms");
}

#[test]
fn the_grouping_comes_from_the_file_or_the_command_line() {
    let grouping = |raft: &str, option: Option<&str>| {
        let file = ShardFile::new(raft);
        let mut arguments = file.arguments();
        arguments.extend(option.map(String::from));
        config::load(&arguments, &|_| None).unwrap().settings.grouping
    };
    assert_eq!(grouping("grouping: partition", None), Grouping::Partition);
    assert_eq!(grouping("grouping: partition", Some("--raft-groups=single")), Grouping::Shard);
    assert_eq!(grouping("grouping: shard", Some("--raft-groups=multi")).word(), "partition");
    let key = KEYS.iter().find(|key| key.name == "grouping").unwrap();
    assert_eq!(Settings::default().grouping.word(), key.default);
}

#[test]
fn a_status_endpoint_sends_its_report_whatever_is_asked() {
    let host = own_address();
    let open = || StatusEndpoint::open(&host, STATUS_PORT, || "ready\n".to_owned());
    let endpoint = open().unwrap();
    assert_eq!(ask(&host, ""), "ready\n");
    assert_eq!(ask(&host, "GET / HTTP/1.0\r\n\r\n"), "ready\n");
    assert_eq!(open().err().map(|error| error.kind()), Some(ErrorKind::AddrInUse));
    drop(endpoint);
    open().expect("dropping the endpoint frees the port").leave();
}

#[test]
fn renamed_internal_items_are_found_at_their_old_paths() {
    let member = Member { process: ProcessId(0), run: RunId(7), id: MemberId::new(1).unwrap() };
    let members = vec![member];
    let first = Formation { generation: 0, id: 1, ancestors: Vec::new(), inherited: 0, members };
    let second: Formation = first.continued_by(member, 2, LogIndex(10));
    assert_eq!(first.member_of(member.process, member.run), Some(member.id));
    assert_eq!(first.kinship_of(&second), Kinship::Descendant);
    assert!((1..=ANCESTORS_MAX).contains(&second.ancestors.len()));

    let mut outputs = Outputs::default();
    outputs.deliveries.push(LaneItem::Lost { partition: PartitionId(1), logs: 2 });
    assert!(matches!(outputs.deliveries[..], [LaneItem::Lost { logs: 2, .. }]));
    assert_eq!(Wish::default(), Wish { whom: None, asked: 0 });
    assert_eq!(LogBytes::new(b"log\0").bytes(), b"log");
}
