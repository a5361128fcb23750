//! A host written against release 32ddbe0b (0.6.0): it publishes texts, makes declarations, and
//! never blocks in a start or on a full queue.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;

use mako_raft::config::settings::Settings;
use mako_raft::config::Builder;
use mako_raft::helper::{self, HelperError};
use mako_raft::ids::{Level, Levels};
use mako_raft::shard::report::{
    Contradiction, MixedDurability, Operation, Replay, Replica, Snapshot,
};
use mako_raft::shard::{self, OnStepDown, Report, Role};
use mako_raft::{Declarations, Error, Execution, Host, Log, Pending, Shard, State};

use super::address::own_address;
use super::host_3ac14c7c::{cluster_of_two, Executor};
use super::host_9b1a0a26::poll_until;
use super::support::{fields, lock_library, ShardFile, TIMEOUT};

/// A host with an empty database.
struct Declaring(Execution, Declarations);

impl Host for Declaring {
    fn execution(&self) -> Execution {
        self.0
    }

    fn declarations(&self) -> Declarations {
        self.1
    }

    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

fn founder() -> Builder {
    Builder::new("a").member("a", &format!("{}:7001", own_address())).shard_name("released")
}

fn launch(builder: &Builder, execution: Execution, declarations: Declarations) -> Shard {
    Shard::launch(builder.build().unwrap(), Arc::new(Declaring(execution, declarations))).unwrap()
}

fn published_by_a() -> BTreeMap<String, String> {
    BTreeMap::from([("a".into(), "a:6379".into())])
}

#[test]
fn the_state_has_the_members_their_texts_and_the_format() {
    let shard = launch(&founder(), Execution::AfterCommit, Declarations::default().with_format(2));
    shard.publish("a:6379").unwrap();
    assert!(matches!(shard.publish("\n"), Err(Error::Invalid(_))));
    let State { term, members, published, .. } =
        shard.wait_until(TIMEOUT, |state| state.host_format == 2_u32).unwrap();
    assert!(term > 0_u64);
    assert_eq!((members, published), (vec![String::from("a")], published_by_a()));
    assert_eq!((shard.host_format(), shard.timestamp_limit()), (2_u32, None));

    let space: Pending<()> = shard.watch_queue(0, 100_usize);
    space.wait_timeout(TIMEOUT).unwrap();
    assert!(matches!(shard.watch_queue(1, 100).wait(), Err(Error::Invalid(_))));
}

#[test]
fn a_shard_reports_the_declared_limit_of_the_timestamps() {
    let declarations = Declarations::default().with_timestamp_limit(9000_u64, 1000_u64);
    let shard = launch(&founder(), Execution::WithWatermark, declarations);
    poll_until(|| shard.timestamp_limit() == Some(9000_u64));
}

#[test]
fn the_launch_of_a_process_that_is_not_listed_yet_returns() {
    let shard = launch(&founder(), Execution::AfterCommit, Declarations::default());
    let yaml: String = shard.members_yaml();
    let builder = Builder::new("b").members_yaml(&yaml).set("listen", &own_address());
    let newcomer = launch(&builder, Execution::AfterCommit, Declarations::default());
    assert_eq!(newcomer.state().unwrap().role, Role::Unformed);
    assert_eq!(newcomer.report().shard_name.as_deref(), Some("released"));
}

#[test]
fn a_cluster_has_the_texts_of_other_shards() {
    let (directory, address) = (tempfile::tempdir().unwrap(), own_address());
    let [zero, one] = cluster_of_two(directory.path(), &address)
        .map(|configuration| Shard::launch(configuration, Executor::new().0).unwrap());
    one.publish("a:6379").unwrap();
    poll_until(|| zero.cluster().unwrap().published(1_u32) == published_by_a());
}

#[test]
fn the_global_functions_publish_a_text() {
    let _library = lock_library();
    let file = ShardFile::new("");
    helper::setup(&file.arguments()).unwrap();
    helper::register_failover(Executor::new().0).unwrap();
    helper::publish("a:6379").unwrap();
    assert!(matches!(helper::publish("\n"), Err(HelperError::Invalid(_))));
    helper::setup2(0, 0).unwrap();
    poll_until(|| helper::published() == BTreeMap::from([("localhost".into(), "a:6379".into())]));
    helper::shutdown().unwrap();
}

#[test]
fn the_settings_and_levels_keep_their_names() {
    let builder = founder().set("apply_backlog_ms", "500").set("long_replay_ms", "0");
    let Settings { apply_backlog_ms, long_replay_ms, .. } = builder.build().unwrap().settings;
    assert_eq!([apply_backlog_ms, long_replay_ms], [500_u64, 0]);
    let levels = [Level::LIGHT_CHECKPOINTS, Level::SKIPPED_TERMS, Level::REPLAY_TIMES];
    assert_eq!(levels, [Level(11); 3]);
    assert!(Levels::OURS.contains(Level(11)));
}

#[test]
fn the_structures_keep_their_fields() {
    fields! {
        Contradiction { index: u64; processes: Vec<String>; excluded: bool; }
        MixedDurability { in_memory, on_disk: Vec<String>; explanation: String; }
        Operation { remaining_seconds: Option<f64>; }
        Replay { index, end_index: u64; remaining_seconds: f64; description: String; }
        Replica { contradiction: Option<Contradiction>; }
        Report { published: BTreeMap<String, String>; mixed_durability: Option<MixedDurability>; }
        Snapshot { load_error: Option<String>; replay: Option<Replay>; }
    }
    let _: fn(OnStepDown) -> Execution = Execution::BeforeSubmitWithPauseAnd;
}

#[test]
fn the_new_types_keep_their_traits() {
    fn is_plain<T: Copy + Eq + Send + Sync + 'static>() {}
    fn is_value<T: Clone + std::fmt::Debug + Default + PartialEq>() {}
    fn is_json<T: serde::Serialize + serde::de::DeserializeOwned>() {}
    is_plain::<shard::Declarations>();
    is_value::<(Contradiction, Declarations, MixedDurability, Replay)>();
    is_json::<(Contradiction, MixedDurability, Replay)>();
}
