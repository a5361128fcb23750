//! A host written against release ee264b32 (0.3.0): it uses the watermark, digests, the save modes
//! and the typed status, through a `Shard` or through the global functions.

use std::future::Future;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{mpsc, Arc};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use mako_raft::config::settings::{BootstrapMode, ControlPlace};
use mako_raft::config::topology::Process;
use mako_raft::config::Builder;
use mako_raft::helper::{
    self, DigestCallback, FailoverHost, FailoverLog, HelperError, HostDatabase, HostLog,
    StateReader, StateWriter,
};
use mako_raft::ids::{Level, Levels, MemberId, PartitionId, ProcessId, Slot};
use mako_raft::shard::report::{
    Activity, Assessment, CheckVerdict, Checks, Compared, Comparison, Completeness, DatabaseState,
    DiskLeft, FlowLimit, Health, Lineage, Link, Membership, Network, Operation, Partition, Peer,
    Replica, Request, RequestPhase, Snapshot, SnapshotTotals, Stall, Stored, Survives, Tls,
    TlsMode, Voter, VoterProblem, WaitsFor, Watermark, Word,
};
use mako_raft::shard::{self, Address, MemberTable, Report, Role, Status};
use mako_raft::{Applied, Error, Execution, Host, HostError, Log, Pending, Shard, State};
use mako_raft::{Cancellation, Digest, ExecutionStart, SaveMode, Worker, WorkerGate};

use super::address::own_address;
use super::support::{fields, lock_library, words, ShardFile, TIMEOUT};

/// A log is one byte, which is its timestamp. The host reports the calls that it gets.
struct Executor {
    gate: WorkerGate,
    calls: mpsc::Sender<String>,
}

impl Executor {
    fn new() -> (Arc<Self>, impl Fn() -> String) {
        let (calls, reported) = mpsc::channel();
        let next_call = move || reported.recv_timeout(TIMEOUT).unwrap();
        (Arc::new(Self { gate: WorkerGate::new(), calls }), next_call)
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

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        Some(log[0].into())
    }

    fn apply(&self, Log { partition, slot, is_own, timestamp, cut, .. }: Log<'_>) -> Vec<u8> {
        self.report(format!("apply {partition} {slot} {is_own} {timestamp:?} {cut:?}"));
        Vec::new()
    }

    fn start_executing(&self, ExecutionStart { after, is_takeover, .. }: ExecutionStart) {
        self.gate.open();
        self.report(format!("start {after} {is_takeover}"));
    }

    fn stop_executing(&self) {
        self.gate.close();
        self.report("stop".into());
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

/// It implements only the methods that such a host must have.
impl FailoverHost for Executor {
    fn timestamp(&self, partition: u32, log: &[u8]) -> Option<u64> {
        Host::timestamp(self, partition, log)
    }

    fn apply(&self, log: FailoverLog<'_>) -> Result<(), String> {
        let FailoverLog { log, partition, slot, is_own, timestamp, cut, .. } = log;
        let bytes = log.bytes();
        self.report(format!("apply {partition} {slot} {bytes:?} {is_own} {timestamp:?} {cut:?}"));
        Ok(())
    }

    fn start_executing(&self, start: ExecutionStart) {
        Host::start_executing(self, start);
    }

    fn stop_executing(&self) {
        Host::stop_executing(self);
    }
}

impl HostDatabase for Executor {
    fn save(&self, _: PartitionId, _: Slot, writer: StateWriter) {
        // An error only means that the save was cancelled.
        let _ = writer.check().and_then(|()| writer.finish(None));
    }

    fn load(&self, _: PartitionId, _: Slot, _: &mut StateReader) -> Result<(), String> {
        Ok(())
    }

    fn saves_as_leader(&self) -> bool {
        false
    }
}

/// The total length of all logs. It saves from a captured point, and fails at an empty log.
#[derive(Default)]
struct Total {
    bytes: AtomicU64,
    captured: AtomicU64,
    /// The last slot in its own files.
    persisted: u64,
    failures: Option<mpsc::Sender<String>>,
}

impl Host for Total {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        unreachable!("try_apply replaces it")
    }

    fn try_apply(&self, log: Log<'_>) -> Result<Vec<u8>, HostError> {
        if log.bytes.is_empty() {
            return Err("the log is empty".into());
        }
        let added = log.bytes.len() as u64;
        Ok((self.bytes.fetch_add(added, SeqCst) + added).to_string().into_bytes())
    }

    fn save_mode(&self) -> SaveMode {
        SaveMode::Captured
    }

    fn capture(&self, _: u32) -> io::Result<()> {
        self.captured.store(self.bytes.load(SeqCst), SeqCst);
        Ok(())
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.captured.load(SeqCst).to_le_bytes())
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        input.read_exact(&mut bytes)?;
        self.bytes.store(u64::from_le_bytes(bytes), SeqCst);
        Ok(())
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, _: u32, cancellation: &Cancellation) -> Result<Digest, HostError> {
        if cancellation.is_cancelled() {
            return Err("the check was cancelled".into());
        }
        Ok(Digest { value: self.bytes.load(SeqCst), version: 3 })
    }

    fn persisted(&self, _: u32) -> u64 {
        self.persisted
    }

    fn replica_failed(&self, reason: &str) {
        if let Some(failures) = &self.failures {
            failures.send(reason.to_owned()).unwrap();
        }
    }
}

fn only_member() -> Builder {
    Builder::new("a").member("a", &format!("{}:7001", own_address()))
}

fn start_leader(builder: &Builder, host: Total) -> Shard {
    let shard = Shard::start(builder.build().unwrap(), Arc::new(host)).unwrap();
    shard.wait_until(TIMEOUT, |state| state.is_leader).unwrap();
    shard
}

fn response(receipt: Result<Pending<Applied>, Error>) -> String {
    String::from_utf8(receipt.unwrap().wait_timeout(TIMEOUT).unwrap().response).unwrap()
}

/// The watermark moves only once the start callback has returned, which may be after a delivery.
fn await_watermark(expected: u64, watermark: impl Fn() -> u64) {
    let deadline = Instant::now() + TIMEOUT;
    while watermark() != expected {
        assert!(Instant::now() < deadline, "the watermark is {}", watermark());
        std::thread::yield_now();
    }
}

#[test]
fn a_shard_releases_logs_at_the_watermark_or_a_clean_stop() {
    let (host, next_call) = Executor::new();
    let shard = Shard::start(only_member().partitions(2).build().unwrap(), host.clone()).unwrap();
    assert_eq!(next_call(), "start 0 true");
    let mut worker: Worker<'_> = host.gate.join().unwrap();
    assert!(worker.checkpoint(|| unreachable!("the gate is open")));
    let released = shard.submit(0, &[5]).unwrap();
    shard.promise(1, 5).unwrap();
    drop(worker);
    released.wait_timeout(TIMEOUT).unwrap();
    assert_eq!(next_call(), "apply 0 1 true Some(5) None");
    await_watermark(5, || shard.watermark());
    assert_eq!(shard.report().watermark.unwrap().timestamp, 5);

    let held = shard.submit(0, &[6]).unwrap();
    shard.shutdown().unwrap();
    assert_eq!([next_call(), next_call()], ["stop", "apply 0 2 true Some(6) None"]);
    assert_eq!(held.wait_timeout(TIMEOUT).unwrap().slot, 2);
    host.gate.shut_down();
    assert!(host.gate.join().is_none());
}

#[test]
fn the_global_functions_serve_a_host_with_a_watermark() {
    let _library = lock_library();
    let (file, (host, next_call)) = (ShardFile::new(""), Executor::new());
    helper::setup(&file.arguments()).unwrap();
    helper::register_failover(host.clone()).unwrap();
    helper::set_save_mode(helper::SaveMode::LiveScan).unwrap();
    helper::register_database(0, host).unwrap();
    assert!(matches!(helper::set_save_mode(SaveMode::Blocking), Err(HelperError::Order(_))));
    let digest: DigestCallback =
        Arc::new(|_: u32, _: &Cancellation| Err::<Digest, String>("no digest".into()));
    helper::register_digest(0, Some(digest)).unwrap();
    helper::setup2(0, 0).unwrap();

    assert_eq!(next_call(), "start 0 true");
    helper::submit(&[7], 1).unwrap();
    helper::promise(0, 7).unwrap();
    assert_eq!(next_call(), "apply 1 1 [7] true Some(7) None");
    await_watermark(7, helper::watermark);
    helper::shutdown().unwrap();
    assert_eq!(next_call(), "stop");
}

#[test]
fn a_shard_is_created_by_hand_and_reports_its_state() {
    let configuration = only_member().bootstrap(BootstrapMode::Manual).build().unwrap();
    let shard = Shard::start(configuration, Arc::new(Total::default())).unwrap();
    let unformed: State = shard.state().unwrap();
    assert_eq!((unformed.role, unformed.is_leader), (Role::Unformed, false));
    let changed: Pending<State> = shard.state_changed(unformed.version);
    shard.init(TIMEOUT).unwrap();
    assert!(changed.wait_timeout(TIMEOUT).unwrap().version > unformed.version);
    let State { role, leader, has_quorum, database, .. } =
        shard.wait_until(TIMEOUT, |state| state.is_leader).unwrap();
    assert_eq!((role, leader.as_deref(), has_quorum), (Role::Leader, Some("a"), true));
    assert_eq!(database, DatabaseState::Clean);
    assert_eq!(shard.status().unwrap().role_kind, Role::Leader);
    assert!(matches!(shard.resume(), Err(Error::Refused(_))));

    assert_eq!(response(shard.try_submit(0, b"one")), "3");
    let accepted =
        pin!(shard.submit_async(0, b"two")).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(receipt) = accepted else { panic!("the queue is empty") };
    assert_eq!(response(receipt), "6");

    let report: Report = shard.report();
    assert_eq!((report.role(), report.leader()), (Some(Role::Leader), Some("a")));
    assert!(report.is_leader() && report.peer("b").is_none());
    assert_eq!(report.bootstrap, BootstrapMode::Manual);
    assert_eq!((report.lineage().unwrap().generation, report.partitions[0].submitted), (1, 2));
}

#[test]
fn a_shard_is_checked_saved_and_backed_up() {
    let place = tempfile::tempdir().unwrap();
    let builder = only_member().data_dir(place.path().join("data"));
    let shard = start_leader(&builder, Total::default());
    assert_eq!(response(shard.submit(0, b"four")), "4");
    let comparison: Comparison = shard.check(TIMEOUT).unwrap();
    let Compared { digest, version, .. } = &comparison.replicas[0];
    assert_eq!((digest.as_deref(), *version), (Some("0000000000000004"), Some(3)));

    let saved: u64 = shard.snapshot(TIMEOUT).unwrap();
    let (file, mut stream) = (place.path().join("backup"), Vec::new());
    assert!(shard.backup(&file, TIMEOUT).unwrap() >= saved);
    assert!(shard.backup_to(&mut stream, TIMEOUT).unwrap() >= saved);
    for backup in [std::fs::read(file).unwrap(), stream] {
        assert!(backup.starts_with(b"mako-raft backup "));
    }
    drop(shard);
    assert_eq!(response(start_leader(&builder, Total::default()).submit(0, b"1")), "5");
}

#[test]
fn a_host_with_its_own_files_continues_after_them() {
    let data = tempfile::tempdir().unwrap();
    let builder = only_member().data_dir(data.path());
    let shard = start_leader(&builder, Total::default());
    assert_eq!([b"one", b"two"].map(|log| response(shard.submit(0, log))), ["3", "6"]);
    shard.set_persisted(0, 1).unwrap();
    assert!(matches!(shard.set_persisted(0, 3), Err(Error::Invalid(_))));
    drop(shard);

    let host = Total { bytes: AtomicU64::new(100), persisted: 1, ..Total::default() };
    assert_eq!(response(start_leader(&builder, host).submit(0, b"1")), "104");
}

#[test]
fn an_error_of_the_host_stops_the_replica() {
    let (sender, failures) = mpsc::channel();
    let shard = start_leader(&only_member(), Total { failures: Some(sender), ..Total::default() });
    let receipt = shard.submit(0, b"").unwrap();
    assert!(failures.recv_timeout(TIMEOUT).unwrap().contains("the log is empty"));
    assert!(matches!(shard.shutdown(), Err(Error::Internal(_))));
    assert_eq!(receipt.wait_timeout(TIMEOUT), Err(Error::OutcomeUnknown));
}

#[test]
fn the_configuration_has_the_new_settings() {
    let builder = only_member().set("check_interval_ms", "60000").set("tls.ca_overlap_ms", "5");
    let builder = builder.tls("ca.pem", "a.pem", "a.key");
    let settings = builder.set("control_socket", "/run/{process}.sock").build().unwrap().settings;
    assert_eq!((settings.check_interval_ms, settings.tls.ca_overlap_ms), (60_000_u64, 5_u64));
    assert_eq!(settings.bootstrap, BootstrapMode::Auto);
    let socket: ControlPlace = settings.control_socket.unwrap();
    assert!(socket.is_per_process());
    assert_eq!(socket.path_for("a"), Some(PathBuf::from("/run/a.sock")));

    let topology = Builder::new("a").member("a", "[::1]:7001").build().unwrap().topology;
    let process: &Process = topology.process(topology.me);
    let address = process.host_address();
    assert_eq!([process.peer_address(), address.with_port(1)], ["[::1]:7001", "[::1]:1"]);
    assert_eq!(address.ip(), "::1".parse::<IpAddr>().ok());
    assert!(address.is_loopback() && address.certificate_name() == "::1");
    let _ = || -> io::Result<Vec<SocketAddr>> { address.look_up(1) };
}

#[test]
fn the_levels_keep_their_values() {
    let levels = [Level::HEALTH, Level::DETAILS, Level::EPOCHS, Level::WATERMARK];
    assert_eq!(levels, [6, 6, 6, 7].map(Level));
    assert!(Levels::OURS.contains(Level::WATERMARK));
}

/// Scripts match these words, and hosts match the variants.
#[test]
fn the_status_words_keep_their_spelling() {
    words! {
        Activity { Saving: "saving", Fetching: "fetching", Sending: "sending", Loading: "loading" }
        BootstrapMode { Auto: "auto", Manual: "manual" }
        CheckVerdict { Equal: "equal", Incomplete: "incomplete", Different: "different" }
        Completeness { Unknown: "unknown", Missing: "missing", Complete: "complete" }
        DatabaseState {
            Clean: "clean", Speculative: "speculative", Diverged: "diverged", Missing: "missing",
            Loading: "loading"
        }
        FlowLimit {
            Nothing: "nothing", Network: "network", FollowerDisk: "follower_disk",
            FollowerCallbacks: "follower_callbacks"
        }
        Health { Healthy: "healthy", Degraded: "degraded", Unavailable: "unavailable" }
        RequestPhase { None: "none", Running: "running", Done: "done", Failed: "failed" }
        Role {
            Unformed: "unformed", Learner: "learner", Follower: "follower", Candidate: "candidate",
            Leader: "leader", Suspended: "suspended", Witness: "witness", Superseded: "superseded",
            Removed: "removed", Replaced: "replaced", Halted: "halted", Stopped: "stopped"
        }
        TlsMode { Off: "off", Optional: "optional", Required: "required" }
        VoterProblem {
            NotConnected: "not_connected", ShuttingDown: "shutting_down",
            StuckCallbacks: "stuck_callbacks", NoProgress: "no_progress", NotVoting: "not_voting",
            Behind: "behind", DatabaseDiverged: "database_diverged",
            DatabaseLoading: "database_loading", DatabaseMissing: "database_missing",
            Replaying: "replaying", NotRecoverable: "not_recoverable"
        }
        WaitsFor {
            Nothing: "nothing", MajorityToForm: "a majority to form", AllVoters: "all voters",
            Survivor: "the survivor", Admission: "admission", Majority: "a majority of the members",
            Election: "an election", Replay: "the replay of its log", HandOver: "the hand-over",
            Disk: "its disk", Callbacks: "its callbacks", SlowMember: "a slow member",
            NeededMember: "a member that a majority needs", Promotion: "promotion",
            Database: "a complete database", HostState: "its host, which loads a database",
            Restart: "a restart", Shutdown: "its shutdown"
        }
    }
    assert_eq!(Word::from(Role::Leader), Word::Known(Role::Leader));
    assert_eq!(Word::<Role>::from(None), Word::Absent);
    assert_eq!(Word::<Role>::Other("arbiter".into()).to_string(), "arbiter");
}

/// A new variant in one of these would break a host's `match`.
#[test]
fn the_exhaustive_enums_keep_their_variants() {
    let _ = |word: Word<Role>| match word {
        Word::Known(_) | Word::Other(_) | Word::Absent => {}
    };
    let _ = |value: Activity| match value {
        Activity::Saving | Activity::Fetching | Activity::Sending | Activity::Loading => {}
    };
    let _ = |value: BootstrapMode| match value {
        BootstrapMode::Auto | BootstrapMode::Manual => {}
    };
    let _ = |value: FlowLimit| match value {
        FlowLimit::Nothing
        | FlowLimit::Network
        | FlowLimit::FollowerDisk
        | FlowLimit::FollowerCallbacks => {}
    };
    let _ = |value: WaitsFor| match value {
        WaitsFor::Nothing
        | WaitsFor::MajorityToForm
        | WaitsFor::AllVoters
        | WaitsFor::Survivor
        | WaitsFor::Admission
        | WaitsFor::Majority
        | WaitsFor::Election
        | WaitsFor::Replay
        | WaitsFor::HandOver
        | WaitsFor::Disk
        | WaitsFor::Callbacks
        | WaitsFor::SlowMember
        | WaitsFor::NeededMember
        | WaitsFor::Promotion
        | WaitsFor::Database
        | WaitsFor::HostState
        | WaitsFor::Restart
        | WaitsFor::Shutdown => {}
    };
}

/// Hosts read these structures, which later releases may extend.
#[test]
fn the_structures_keep_their_fields() {
    fields! {
        Digest { value: u64; version: u32; }
        ExecutionStart { after: u64; is_takeover: bool; }
        FailoverLog<'_> {
            log: HostLog<'_>; partition: u32; slot: u64; is_own: bool; timestamp, cut: Option<u64>;
        }
        Log<'_> { timestamp, cut: Option<u64>; }
        State {
            version: u64; role: Role; is_leader, has_quorum: bool; leader: Option<String>;
            database: DatabaseState;
        }
        Status { role_kind: Role; }

        Assessment { failure_tolerance, quorum: usize; voters: Vec<Voter>; }
        Checks {
            difference_index: Option<u64>; resolved_index, equal, different, incomplete: u64;
            hashing_seconds: Option<f64>;
        }
        Compared {
            process: String; voter, outvoted: bool; digest, reason: Option<String>;
            version: Option<u32>;
        }
        Comparison {
            verdict: Word<CheckVerdict>; index: u64; leader: String; replicas: Vec<Compared>;
        }
        DiskLeft { bytes, seconds: Option<u64>; }
        Lineage { id: String; generation: u32; }
        Link {
            round_trip_seconds: f64; connections, window_bytes, in_flight_bytes: usize;
            encrypted: bool; sent_bytes, bytes_per_second: u64; lag_entries: Option<u64>;
            limited_by: Word<FlowLimit>;
        }
        Membership { version, table: String; }
        Network { received_bytes, sent_bytes, dropped_frames, refused_handshakes: u64; }
        Operation {
            activity: Word<Activity>; process, description: String; bytes, bytes_per_second: u64;
            total_bytes: Option<u64>; elapsed_seconds: f64;
        }
        Partition {
            partition: u32; committed_slot, delivered_slot, submitted, refused, lost,
            delivered_bytes, outstanding, queued_bytes: u64; waiting_submitters: usize;
            callback_in_slot: Option<u64>;
        }
        Peer {
            process: String; connected: bool; database: Word<Completeness>; acknowledged_index,
            delivered_index: Option<u64>; median_answer_seconds: Option<f64>; link: Option<Link>;
        }
        Replica {
            role: Word<Role>; term, leader_changes, commit_index, last_index, delivered_index,
            first_in_memory: u64; leader, advice, rival: Option<String>;
            election_timeout_seconds: f64; waits_for: Word<WaitsFor>; lineage: Option<Lineage>;
            log_memory_bytes, foreign_peers: usize; voters, learners, connected: Vec<String>;
            host_state: String; disk_left: Option<DiskLeft>; survives: Option<Survives>;
            recoverable: Option<bool>; shutting_down: bool;
        }
        Report {
            process, shard, version: String; live, shard_accepts_logs: bool; reason: Option<String>;
            health: Word<Health>; problems: Vec<String>; assessment: Option<Assessment>;
            database: Word<Completeness>; replica: Option<Replica>; processes: Vec<Peer>;
            partitions: Vec<Partition>; network: Option<Network>;
            database_state: Word<DatabaseState>; snapshot: Option<Snapshot>;
            watermark: Option<Watermark>; tls: Option<Tls>; stalls: Option<Vec<Stall>>;
            membership: Option<Membership>; bootstrap: Word<BootstrapMode>; checks: Option<Checks>;
        }
        Request { state: Word<RequestPhase>; index, bytes: Option<u64>; reason: Option<String>; }
        Snapshot {
            advice: Option<String>; stored: Option<Stored>; progress: Vec<Operation>;
            backlog_entries, spilled_bytes: u64; sources: usize; request: Request;
            counters: SnapshotTotals;
        }
        SnapshotTotals {
            saves, fetches, loads, failed_saves, failed_fetches, failed_loads, damaged: u64;
            last_save_seconds, last_fetch_seconds, last_load_seconds: f64;
        }
        Stall { process, reason: String; }
        Stored { index, bytes: u64; age_seconds: f64; }
        Survives { log, databases: usize; }
        Tls {
            mode: Word<TlsMode>; certificate_expires_at, reloads: u64; ca_expires_at,
            certificate_warns_from, ca_warns_from: Option<u64>; reload_error: Option<String>;
            warnings: Vec<String>;
        }
        Voter {
            process: String; configured, counts: bool; reason: Word<VoterProblem>;
            explanation: Option<String>;
        }
        Watermark {
            timestamp, highest_timestamp, held_logs, spilled_bytes: u64;
            slowest_partition: Option<u32>; held_bytes: usize; waited_seconds: f64;
            problem: Option<String>;
        }
    }
}

/// These need several replicas or particular faults, so only their types are checked.
#[test]
fn the_remaining_functions_keep_their_types() {
    fn is_shared<T: Default + Send + Sync + 'static>() {}
    fn is_value<T: Clone + std::fmt::Debug + PartialEq + Send + Sync>() {}
    fn is_json<T: Default + serde::Serialize + serde::de::DeserializeOwned>() {}
    fn is_send(_: impl Send) {}
    is_shared::<(WorkerGate, Cancellation)>();
    is_shared::<(shard::WorkerGate, shard::Cancellation, shard::Digest, shard::ExecutionStart)>();
    is_value::<(Report, Comparison, State, Digest, ExecutionStart, SaveMode)>();
    is_value::<(shard::State, shard::SaveMode, shard::report::Role, shard::report::BootstrapMode)>(
    );
    is_json::<(Report, Comparison)>();
    let _ = |shard: &Shard| is_send(shard.submit_async(0, b""));

    let _: fn(&Shard, Duration) -> Result<(), Error> = Shard::force_new_cluster;
    let _: fn(&Log<'static>) = Log::mark_persisted;
    let _: fn(&Executor, &str) = FailoverHost::replica_failed;
    let _: fn(&Comparison) -> bool = Comparison::is_equal;
    let _: fn(&Checks) -> Option<String> = Checks::problem;
    let _: for<'a> fn(&'a Report, &str) -> Option<&'a Peer> = Report::peer;
    let _: fn(&shard::WorkerGate) -> Option<shard::Worker<'_>> = WorkerGate::join;
    let _: fn(shard::HostError) -> Box<dyn std::error::Error + Send + Sync> = |error| error;

    type Seat = Option<(u64, MemberId)>;
    let _: fn(&Address, &Address) -> bool = Address::is_same;
    let _: fn(&Address) -> u64 = Address::digest;
    let _: fn(&MemberTable, &MemberTable) -> bool = MemberTable::directly_follows;
    let _: fn(&MemberTable) -> Option<ProcessId> = MemberTable::substitute_designated;
    let _: fn(&MemberTable) -> Option<u32> = MemberTable::owner;
    let _: fn(MemberTable, u64) -> MemberTable = MemberTable::owned_by;
    let _: fn(&MemberTable, ProcessId) -> bool = |table, id| table.placement(id).is_some();
    let _: fn(&MemberTable, ProcessId) -> bool = MemberTable::unfinished_move;
    let _: fn(&MemberTable, &str, &Address) -> bool = MemberTable::is_moving_from;
    let _: fn(&MemberTable, ProcessId, Option<u64>, Seat) -> bool = MemberTable::has_replaced;
    let _: fn(&MemberTable, ProcessId) -> Option<u64> = MemberTable::address_digest;
}
