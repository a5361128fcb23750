//! A host written against release 3ac14c7c (0.4.0): it uses undo, clusters, shard names and the
//! limit of the timestamps.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{mpsc, Arc, OnceLock};
use std::time::Instant;

use mako_raft::config::members::ShardName;
use mako_raft::config::settings::Settings;
use mako_raft::config::{Builder, Configuration};
use mako_raft::helper::{self, FailoverHost, FailoverLog};
use mako_raft::ids::{Level, Levels};
use mako_raft::shard::report::{
    Checks, ClusterReport, ClusterState, Comparison, Replica, Snapshot, VoterProblem, Watermark,
    Word,
};
use mako_raft::shard::{self, Report, RunningEpoch, ShardMember};
use mako_raft::{Cluster, Execution, ExecutionStart, Host, HostError, Log, Shard};

use super::address::own_address;
use super::support::{fields, lock_library, words, ShardFile, TIMEOUT};

/// A log is one byte, which is its timestamp. The host reports its starts and undos.
pub struct Executor {
    on_join: fn(&Cluster),
    cluster: OnceLock<Cluster>,
    calls: mpsc::Sender<String>,
}

impl Executor {
    pub fn new() -> (Arc<Self>, impl Fn() -> String) {
        Self::joining_with(|_| {})
    }

    /// Lets the host of a later release prepare the cluster before its first start.
    pub fn joining_with(on_join: fn(&Cluster)) -> (Arc<Self>, impl Fn() -> String) {
        let (calls, reported) = mpsc::channel();
        let next_call = move || reported.recv_timeout(TIMEOUT).unwrap();
        (Arc::new(Self { on_join, cluster: OnceLock::new(), calls }), next_call)
    }

    fn report(&self, call: String) {
        // The test may have ended.
        let _ = self.calls.send(call);
    }
}

impl Host for Executor {
    fn execution(&self) -> Execution {
        Execution::WithWatermark
    }

    fn join_cluster(&self, cluster: Cluster) -> Result<(), HostError> {
        (self.on_join)(&cluster);
        self.cluster.set(cluster).map_err(|_| "it has joined twice".into())
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        Some(log[0].into())
    }

    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn start_executing(&self, ExecutionStart { after, epoch, .. }: ExecutionStart) {
        match self.cluster.get() {
            Some(cluster) if epoch == 0 => cluster.finish_load(),
            _ => self.report(format!("start {epoch} {after}")),
        }
    }

    fn stop_executing(&self) {}

    fn has_undo(&self) -> bool {
        true
    }

    fn undo(&self, cut: u64) -> Result<(), HostError> {
        self.report(format!("undo {cut}"));
        Ok(())
    }

    fn has_snapshots(&self) -> bool {
        false
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        unreachable!("this host has no snapshots")
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        unreachable!("this host has no snapshots")
    }
}

impl FailoverHost for Executor {
    fn timestamp(&self, partition: u32, log: &[u8]) -> Option<u64> {
        Host::timestamp(self, partition, log)
    }

    fn apply(&self, _: FailoverLog<'_>) -> Result<(), String> {
        Ok(())
    }

    fn start_executing(&self, start: ExecutionStart) {
        Host::start_executing(self, start);
    }

    fn stop_executing(&self) {}

    fn has_undo(&self) -> bool {
        true
    }

    fn undo(&self, cut: u64) -> Result<(), String> {
        Host::undo(self, cut).map_err(|error| error.to_string())
    }
}

/// The configurations of two shards with one process each.
pub fn cluster_of_two(directory: &Path, host: &str) -> [Configuration; 2] {
    let file = directory.join("cluster.yml");
    std::fs::write(&file, "cluster: {name: pair, shards: [7001.yml, 7002.yml]}").unwrap();
    let builders = [7001, 7002].map(|port| {
        let text = format!(
            "site: {{server: [[\"a:{port}\"]]}}\nprocess: {{a: a}}\nhost: {{a: {host}}}\n\
             mode: {{ab: raft}}\n"
        );
        std::fs::write(directory.join(format!("{port}.yml")), text).unwrap();
        Builder::new("a").member("a", &format!("{host}:{port}"))
    });
    builders.map(|builder| builder.set("cluster", file.to_str().unwrap()).build().unwrap())
}

#[test]
fn a_failed_call_ends_the_epoch_of_a_cluster_and_is_undone() {
    let (directory, address) = (tempfile::tempdir().unwrap(), own_address());
    let [(first, next_call), (second, next_call_of_second)] = [(); 2].map(|()| Executor::new());
    let [zero, one] = cluster_of_two(directory.path(), &address);
    let shards = [Shard::start(zero, first).unwrap(), Shard::start(one, second).unwrap()];
    assert_eq!([next_call(), next_call_of_second()], ["start 1 0"; 2]);

    let cluster: Cluster = shards[0].cluster().unwrap().clone();
    assert_eq!((cluster.shard(), cluster.shards()), (0_u32, 2_u32));
    let epoch: Arc<RunningEpoch> = cluster.epoch();
    assert_eq!(epoch.leaders[1], ShardMember::new("a", &address, 7002));
    assert!(epoch.number == 1 && cluster.is_running(1));

    let kept = shards[0].submit(0, &[5]).unwrap();
    for shard in &shards {
        shard.promise(0, 5).unwrap();
    }
    kept.wait_timeout(TIMEOUT).unwrap();
    let dropped = shards[0].submit(0, &[9]).unwrap();
    shards[0].promise(0, 9).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while shards[1].cluster().unwrap().clock() != 9 {
        assert!(Instant::now() < deadline, "the clock has not reached the other shard");
        std::thread::yield_now();
    }

    cluster.call_failed(1);
    assert!(!cluster.is_running(1));
    assert_eq!([next_call(), next_call()], ["undo 5", "start 2 9"]);
    assert!(dropped.wait_timeout(TIMEOUT).is_err());
    let ClusterReport { name, shard, shards: count, epoch, .. } =
        shards[0].report().cluster.unwrap();
    assert_eq!((name.as_str(), shard, count, epoch), ("pair", 0, 2, 2));
}

#[test]
fn the_global_functions_report_the_limit_of_the_timestamps() {
    let _library = lock_library();
    let (file, (host, next_call)) = (ShardFile::new(""), Executor::new());
    helper::setup(&file.arguments()).unwrap();
    helper::register_failover(host).unwrap();
    helper::set_timestamp_limit(1000, 10);
    assert_eq!(helper::timestamp_limit(), None);
    helper::setup2(0, 0).unwrap();

    assert_eq!(next_call(), "start 0 0");
    assert_eq!(helper::timestamp_limit(), Some(1000_u64));
    let cluster: Option<Cluster> = helper::cluster();
    assert!(cluster.is_none());
    helper::shutdown().unwrap();
}

#[test]
fn a_named_shard_reports_its_name() {
    let (host, next_call) = Executor::new();
    let builder = Builder::new("a").member("a", &format!("{}:7001", own_address()));
    let shard = Shard::start(builder.shard_name("orders").build().unwrap(), host).unwrap();
    assert_eq!(next_call(), "start 0 0");
    let Report { shard_name, cluster, last_backup_age_seconds, .. } = shard.report();
    assert_eq!(shard_name.as_deref(), Some("orders"));
    assert!(cluster.is_none() && shard.cluster().is_none() && last_backup_age_seconds.is_none());
}

#[test]
fn the_configuration_has_the_new_settings() {
    let builder = Builder::new("a").member("a", "127.0.0.1:7001").shard_name("orders");
    let builder = builder.tls("ca.pem", "a.pem", "a.key").set("tls.cluster_ca", "/cas.pem");
    let configuration = builder.set("link_bytes_per_s", "1MiB").build().unwrap();
    assert!(!configuration.is_unlisted());
    let settings = configuration.settings;
    assert_eq!(settings.link_bytes_per_s, 1_u64 << 20);
    assert_eq!(settings.cluster_ca, Some(PathBuf::from("/cas.pem")));

    let name: ShardName = "orders".parse().unwrap();
    assert_eq!([name.as_str(), &name.to_string()], ["orders"; 2]);
    assert_eq!(settings.shard_name, Some(name));

    let unlisted = Builder::new("b").member("a", "127.0.0.1:7001").shard_name("orders");
    assert!(unlisted.build().unwrap().is_unlisted());
}

#[test]
fn the_levels_keep_their_values() {
    let levels = [Level::HOSTS, Level::ORIGINS, Level::CLUSTER, Level::COMPRESSION];
    assert_eq!(levels, [8, 8, 8, 9].map(Level));
    assert!(Levels::OURS.contains(Level::COMPRESSION));
}

/// Scripts match these words, and hosts match the variants.
#[test]
fn the_status_words_keep_their_spelling() {
    words! {
        ClusterState {
            Loading: "loading", Running: "running", Changing: "changing", Halted: "halted"
        }
        VoterProblem { NoWatermark: "no_watermark", CannotSave: "cannot_save" }
    }
}

/// Hosts read these structures, which later releases may extend.
#[test]
fn the_structures_keep_their_fields() {
    fields! {
        ExecutionStart { epoch: u64; }
        RunningEpoch { number: u64; leaders: Vec<ShardMember>; }
        Settings { cluster: Option<PathBuf>; }
        ShardMember { name, host: String; port: u16; }

        Checks { in_doubt: bool; }
        ClusterReport {
            name: String; shard, shards: u16; state: Word<ClusterState>; epoch, watermark: u64;
            waits_for: Option<u16>; problem: Option<String>;
        }
        Comparison { in_doubt: bool; }
        Replica { level: Option<u16>; preferred_leader: Option<String>; drained: bool; }
        Report {
            shard_name, control_socket_error: Option<String>; ready: Option<bool>;
            last_backup_age_seconds: Option<u64>; cluster: Option<ClusterReport>;
        }
        Snapshot { executed_in_term, conflict_index: Option<u64>; }
        Watermark { timestamp_limit: Option<u64>; warning: Option<String>; }
    }
}

#[test]
fn the_new_types_keep_their_traits() {
    fn is_shared<T: Clone + std::fmt::Debug + Send + Sync + 'static>() {}
    fn is_value<T: Clone + std::fmt::Debug + Default + PartialEq>() {}
    fn is_json<T: serde::Serialize + serde::de::DeserializeOwned>() {}
    is_shared::<(Cluster, shard::Cluster, ClusterState, ShardName)>();
    is_value::<(ClusterReport, RunningEpoch, ShardMember)>();
    is_json::<ClusterReport>();
}
