//! A host written against release d6cc33e (0.2.0): it owns a `Shard`, or declares to the global
//! functions what it does when it steps down.

use std::ffi::OsString;
use std::future::Future;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{mpsc, Arc};
use std::time::Duration;

use mako_raft::config::members::{parse_address, render, rewrite, written_in, Rewritten};
use mako_raft::config::settings::{
    Compression, ControlPlace, Durability, ElectionCodes, MovedFrom, PreferredLeader, StatusTls,
    TlsFiles, TlsMode, TlsSettings,
};
use mako_raft::config::topology::{GroupLayout, Partition, Process, Role, Site};
use mako_raft::config::{self, Arguments, Builder, ConfigError, Configuration, Settings, Topology};
use mako_raft::helper::network_client::{self, RequestKind};
use mako_raft::helper::{
    self, CallbackRole, HelperError, Outcome, OutcomeCallback, PartitionCounters, PauseCallbacks,
    StateReader,
};
use mako_raft::ids::{
    self, Files, GroupId, Level, Levels, LogIndex, MemberId, PartitionId, ProcessId, RunId, SiteId,
    Slot, Term, Time,
};
use mako_raft::shard::{
    Address, DatabaseState, MemberChange, MemberRecord, MemberTable, OnStepDown, Status,
};
use mako_raft::{Applied, Error, Execution, Host, Log, Pending, Shard};

use super::address::own_address;
use super::support::{fields, lock_library, ShardFile, TIMEOUT};

/// The sum of the bytes of all logs. It implements only the methods that a host must have.
#[derive(Default)]
struct Sum(AtomicU64);

impl Host for Sum {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let added: u64 = log.bytes.iter().map(|&byte| u64::from(byte)).sum();
        (self.0.fetch_add(added, SeqCst) + added).to_string().into_bytes()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.0.load(SeqCst).to_le_bytes())
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        input.read_exact(&mut bytes)?;
        self.0.store(u64::from_le_bytes(bytes), SeqCst);
        Ok(())
    }
}

/// It executes before it submits, implements every method, and reports the calls.
struct Executor(mpsc::Sender<String>);

impl Executor {
    fn report(&self, call: String) {
        // The test may have ended.
        let _ = self.0.send(call);
    }
}

impl Host for Executor {
    fn apply(&self, Log { partition, slot, bytes, is_own, .. }: Log<'_>) -> Vec<u8> {
        self.report(format!("apply {partition} {slot} {bytes:?} {is_own}"));
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        unreachable!("this host has no snapshots")
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        unreachable!("this host has no snapshots")
    }

    fn leadership_changed(&self, is_leader: bool) {
        self.report(format!("leader {is_leader}"));
    }

    fn execution(&self) -> Execution {
        Execution::BeforeSubmit(OnStepDown::Reload)
    }

    fn has_snapshots(&self) -> bool {
        false
    }

    fn pause(&self) {}

    fn resume(&self) {}
}

impl PauseCallbacks for Executor {
    fn pause(&self) {}

    fn resume(&self) {}
}

fn only_member() -> Builder {
    Builder::new("a").member("a", &format!("{}:7001", own_address())).partitions(2)
}

#[test]
fn a_shard_applies_logs_and_keeps_them_over_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let builder = only_member().data_dir(data.path()).set("durability", "os");
    let shard = Shard::start(builder.build().unwrap(), Arc::new(Sum::default())).unwrap();
    // The first member accepts logs before it leads.
    let receipt: Pending<Applied> = shard.submit(0, &[1, 2]).unwrap();
    let Applied { slot, response, .. } = receipt.wait_timeout(TIMEOUT).unwrap();
    assert_eq!((slot, &response[..]), (1, &b"3"[..]));
    assert!(matches!(shard.submit(2, b"nowhere"), Err(Error::Invalid(_))));
    shard.transfer_leadership("a", TIMEOUT).unwrap();
    shard.read_barrier(TIMEOUT).wait().unwrap();
    assert!(shard.is_leader());

    let status: Status = shard.status().unwrap();
    assert_eq!((status.role, status.leader.as_deref()), ("leader", Some("a")));
    assert_eq!(status.database, DatabaseState::Clean);
    assert_eq!((status.voters, status.learners), (vec!["a".to_owned()], Vec::<String>::new()));
    assert!(status.term >= 1_u64 && status.commit_index >= status.applied_index);
    assert!(shard.status_json().contains("\"leader\""));
    assert!(shard.snapshot(TIMEOUT).unwrap() >= status.applied_index);
    let table: Arc<MemberTable> = shard.members();
    let MemberRecord { id, name, address, is_leaving, sites, .. } = table.named("a").unwrap();
    assert_eq!((*id, &name[..], address.port, *is_leaving), (ProcessId(0), "a", 7001, false));
    assert_eq!(sites[1].partition, PartitionId(1));
    assert!(shard.change_members(MemberChange::Remove("a".into()), TIMEOUT).is_err());
    shard.shutdown().unwrap();
    assert_eq!(shard.submit(0, b"late").err(), Some(Error::ShutDown));
    drop(shard);

    let shard = Shard::start(builder.members(&table).build().unwrap(), Arc::new(Sum::default()));
    let shard = shard.unwrap();
    assert_eq!(shard.submit(0, &[4]).unwrap().wait_timeout(TIMEOUT).unwrap().response, b"7");
}

#[test]
fn a_host_that_executes_first_recognises_its_own_logs() {
    let (sender, calls) = mpsc::channel();
    let shard = Shard::start(only_member().build().unwrap(), Arc::new(Executor(sender))).unwrap();
    assert_eq!(calls.recv_timeout(TIMEOUT).unwrap(), "leader true");
    shard.submit(1, &[9]).unwrap().wait_timeout(TIMEOUT).unwrap();
    assert_eq!(calls.recv_timeout(TIMEOUT).unwrap(), "apply 1 1 [9] true");
    assert_eq!(Sum::default().apply(Log::new(0, 1, &[5])), b"5");
}

#[test]
fn the_global_functions_serve_a_host_that_declares_its_step_down() {
    let _library = lock_library();
    let file = ShardFile::new("pause_timeout_ms: 5000");
    helper::setup(&file.arguments()).unwrap();
    helper::set_on_step_down(OnStepDown::Reload);
    helper::register_pause(Some(Arc::new(Executor(mpsc::channel().0))));
    helper::register_log(CallbackRole::Leader, 0, Box::new(|_| 0)).unwrap();
    let (sender, outcomes) = mpsc::channel();
    let on_outcome: OutcomeCallback = Box::new(move |_, ticket, _, outcome| {
        let is_delivered = match outcome {
            Outcome::Delivered => true,
            Outcome::Lost => false,
        };
        sender.send((ticket, is_delivered)).unwrap();
    });
    helper::register_outcome(Some(on_outcome)).unwrap();
    helper::setup2(0, 0).unwrap();

    // Mako submits without waiting for the election callback.
    assert_eq!(helper::submit(b"first", 0), Ok(1));
    assert_eq!(outcomes.recv_timeout(TIMEOUT), Ok((1, true)));
    let PartitionCounters { submitted, delivered_own, lost, outstanding, .. } =
        helper::counters(0).unwrap();
    assert_eq!((submitted, delivered_own, lost, outstanding), (1, 1, 0, 0));

    helper::shutdown_and_forget().unwrap();
    helper::register_outcome(None).unwrap();
    helper::register_pause(None);
    helper::set_on_step_down(OnStepDown::Unknown);
}

#[test]
fn the_configuration_is_built_or_read() {
    let builder = only_member().election_timeout(Duration::from_secs(2)).status_port(7100);
    let configuration = builder.tls("ca.pem", "a.pem", "a.key").build().unwrap();
    assert_eq!(
        (configuration.settings.election_ms, configuration.status_port()),
        (2000, Some(7100))
    );
    let TlsFiles { ca, cert, key } = configuration.settings.tls.files().unwrap();
    assert!(ca.ends_with("ca.pem") && cert.ends_with("a.pem") && key.ends_with("a.key"));
    assert_eq!(configuration.settings.tls.peer_mode(), TlsMode::Required);
    let ConfigError { key, .. } = only_member().set("tick_ms", "soon").build().unwrap_err();
    assert_eq!(key, "raft.tick_ms");

    let file = ShardFile::new("compression: lz4, on_step_down: undo, level_max: 4");
    let Configuration { settings, topology, .. } =
        config::from_files(&[file.path()], "localhost").unwrap();
    assert_eq!((settings.compression, settings.on_step_down), (Compression::Lz4, OnStepDown::Undo));
    assert_eq!(settings.level_max, Level::ADOPTION);
    let table = written_in(&[file.path()]).unwrap();
    assert_eq!(table.layout(), topology.member_table().layout());
    assert!(render(&table).contains("s201") && table.get(topology.me).unwrap().is_voter());
    let Rewritten { replaces, .. } = rewrite(&[file.path()], &table).unwrap();
    assert_eq!(replaces, [file.path()]);
    assert_eq!(parse_address("db:7001"), Ok(Address { host: "db".into(), port: 7001 }));
}

#[test]
fn the_identifiers_keep_their_values() {
    let levels = [Level::SNAPSHOTS, Level::ADOPTION, Level::MEMBERS, Level::READS];
    assert_eq!(levels, [3, 4, 5, 5].map(Level));
    assert!(Levels::OURS.know(Level::MEMBERS));
    assert!(Levels { min: Level(0), max: Level(5) }.contains(Level::READS));
    assert_eq!(Time(0).plus_millis(3).millis_since(Time(1000)), 2);
    assert_eq!(MemberId::new(ids::MEMBER_ID_MAX).map(MemberId::get), Some(0xffff_ffff));
    let _ = (PartitionId(0_u32), SiteId(0_u16), GroupId(0_u16), ProcessId(0_u16));
    let _ = (Slot(0_u64), Term(0_u64), LogIndex(0_u64), RunId(0_u64));
}

/// A new variant in one of these would break a host's `match`.
#[test]
fn the_exhaustive_enums_keep_their_variants() {
    macro_rules! exhaustive {
        ($($type:ident: $($variant:ident $(($($field:pat),*))?)|+;)*) => {$(
            let _ = |value: $type| match value {
                $($type::$variant $(($($field),*))? => {})+
            };
        )*};
    }
    exhaustive! {
        CallbackRole: Leader | Follower;
        Compression: Off | Lz4 | Zstd;
        ControlPlace: Off | At(_);
        DatabaseState: Clean | Speculative | Diverged | Missing | Loading;
        Durability: Fsync | Os;
        Files: Same | Former | Later;
        MemberChange: Add(_, _) | Update(_, _) | Remove(_);
        MovedFrom: Fingerprint(_) | Files(_);
        OnStepDown: Unknown | Undo | Reload | SavesAsLeader;
        Outcome: Delivered | Lost;
        PreferredLeader: Designated | Nobody | Site(_);
        RequestKind: Rmw | Read | NewOrder | Payment | Delivery | OrderStatus | StockLevel;
        Role: Voter | Learner;
        StatusTls: Off | On | Mutual;
        TlsMode: Off | Optional | Required;
    }
}

#[test]
fn the_other_enums_keep_the_variants_that_they_had() {
    use Error::{Internal, Invalid, Io, QueueFull, Refused, Unavailable, Unfinished};
    let _: [fn(String) -> Error; 7] =
        [Invalid, Refused, QueueFull, Unavailable, Unfinished, Io, Internal];
    let _ = [Error::NotLeader { leader: Some(String::new()) }, Error::Lost, Error::ShutDown];
    let _: [fn(String) -> HelperError; 4] =
        [HelperError::QueueFull, HelperError::Io, HelperError::Unfinished, HelperError::Internal];
    let _ = [HelperError::NotLeader { leader: Some(0_u16) }, Error::ShutDown.into()];
    let _ = [Execution::AfterCommit, Execution::BeforeSubmitWithPause];
}

/// Hosts read these structures, which later releases may extend.
#[test]
fn the_structures_keep_their_fields() {
    fields! {
        Arguments {
            files: Vec<String>; process: String; control: bool; data_dir: Option<PathBuf>;
            duration_s, outstanding, total: Option<u64>; replication, raft_groups: Option<String>;
        }
        ConfigError { place: config::Place; key, found, expected: String; }
        Configuration {
            topology: Topology; former: Option<Topology>; settings: Settings; arguments: Arguments;
            warnings: Vec<String>; members_file: Option<PathBuf>;
        }
        ElectionCodes { first, gained, lost: Option<i32>; }
        GroupLayout {
            id: GroupId; partitions: Vec<PartitionId>; voters, learners: Vec<ProcessId>;
            designated: Option<ProcessId>;
        }
        MemberTable {
            shard: config::members::ShardId; version: config::members::Version;
            next_process, next_site: u16; members: Vec<MemberRecord>; earlier_layouts: Vec<u64>;
        }
        Partition { id: PartitionId; sites: Vec<SiteId>; }
        PartitionCounters { accepted, refused, delivered_replayed, queued_bytes, unreplayed: u64; }
        Process { id: ProcessId; name, host: String; listen_port: u16; role: Role; sites: Vec<SiteId>; }
        Settings {
            tick_ms, heartbeat_ms, election_ms, form_wait_ms, absent_ms, slow_member_ms, drain_ms,
            submit_wait_ms, busy_poll_us, max_log_bytes, fragment_bytes, state_bytes_per_s,
            log_disk_bytes, pause_timeout_ms, spill_bytes: u64;
            adapts_election, fast_failover, asks_for_groups, status_text: bool;
            queue_bytes, log_memory_bytes: Option<u64>;
            spill_dir, state_dir, data_dir: Option<PathBuf>;
            listen: Vec<(String, Option<u16>)>; status_listen: Option<config::settings::Places>;
            election_codes: ElectionCodes; control_port: Option<u16>; tls: TlsSettings;
        }
        Site {
            id: SiteId; name, host: String; partition: PartitionId; locale, port: u16;
            process: ProcessId;
        }
        TlsSettings { ca, cert, key: Option<PathBuf>; mode: TlsMode; status: StatusTls; }
        Topology {
            processes, taken_out: Vec<Process>; sites: Vec<Site>; partitions: Vec<Partition>;
            me: ProcessId; fingerprint, names_fingerprint: u64; table: Option<Arc<MemberTable>>;
        }
    }
}

/// These affect the whole process or need several replicas, so only their types are checked.
#[test]
fn the_remaining_functions_keep_their_types() {
    fn is_awaitable<T: Future<Output = Result<Applied, Error>> + Unpin + Send + Sync>() {}
    fn is_shared<T: Send + Sync + 'static>() {}
    fn is_error<T: std::error::Error + Clone + Eq + Send + Sync>() {}
    is_awaitable::<Pending<Applied>>();
    is_shared::<Shard>();
    is_error::<Error>();
    is_error::<HelperError>();

    type Environment = dyn Fn(&str) -> Option<OsString>;
    let _: fn(&[String], &Environment) -> Result<Configuration, ConfigError> =
        |files, environment| config::load_shard(files, environment);
    let _: fn(&[String]) -> Result<Arguments, ConfigError> = Arguments::parse;
    let _: fn(bool) -> Result<(), HelperError> = helper::request_snapshot;
    let _: fn(u32) = helper::report_dropped;
    let _: fn(RequestKind, i32) -> Result<u64, HelperError> = network_client::dropped_requests;
    let _: fn(&StateReader) -> u64 = StateReader::size;
    let _: fn(Vec<String>) = ids::name_processes;
    let _: fn(ProcessId) -> String = ProcessId::name;
}
