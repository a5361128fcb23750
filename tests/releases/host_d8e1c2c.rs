//! A host written against release d8e1c2c: it also saves and loads snapshots of its database.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{mpsc, Arc};
use std::time::Instant;

use mako_raft::config::settings::{ControlPlace, MovedFrom};
use mako_raft::config::{self, Configuration};
use mako_raft::helper::network_client::{self, RequestKind};
use mako_raft::helper::status::control_socket::{self, ControlSocket};
use mako_raft::helper::status::endpoint::StatusEndpoint;
use mako_raft::helper::status::request::Asked;
use mako_raft::helper::{
    self, Attempt, CallbackRole, HelperError, HostDatabase, LogCall, StateReader, StateWriter,
};
use mako_raft::ids::{Level, Levels, PartitionId, Slot};

use super::address::own_address;
use super::support::{ask, lock_library, ShardFile, STATUS_PORT, TIMEOUT};

/// The database of one partition: the sum of the bytes of its logs.
#[derive(Default)]
struct Database {
    sum: AtomicU64,
    saves: AtomicU64,
    loads: AtomicU64,
}

impl Database {
    fn replay(&self, mut call: LogCall<'_>) -> u32 {
        self.sum.fetch_add(call.log.bytes().iter().map(|&byte| u64::from(byte)).sum(), SeqCst);
        // Mako also writes into the buffer, which must not change what a restart replays.
        call.log.with_nul_mut().fill(0);
        0
    }
}

impl HostDatabase for Database {
    fn save(&self, _: PartitionId, _: Slot, mut writer: StateWriter) {
        let bytes = self.sum.load(SeqCst).to_le_bytes();
        let written = writer.write(&bytes[..4]);
        let written = written.and_then(|()| writer.give(bytes[4..].to_vec().into()));
        if writer.finish(written.err()).is_ok() {
            self.saves.fetch_add(1, SeqCst);
        }
    }

    fn load(&self, _: PartitionId, _: Slot, reader: &mut StateReader) -> Result<(), String> {
        let (mut bytes, mut buffer) = (Vec::new(), [0; 3]);
        while let length @ 1.. = reader.read(&mut buffer)? {
            bytes.extend_from_slice(&buffer[..length]);
        }
        let bytes = bytes.try_into().map_err(|bytes| format!("not a sum: {bytes:?}"))?;
        self.sum.store(u64::from_le_bytes(bytes), SeqCst);
        self.loads.fetch_add(1, SeqCst);
        Ok(())
    }

    fn saves_as_leader(&self) -> bool {
        true
    }
}

/// Starts with empty databases, waits for leadership, and returns the database of partition 0.
fn start(file: &ShardFile) -> Arc<Database> {
    helper::setup(&file.arguments()).unwrap();
    let databases = [0, 1].map(|partition| {
        let database = Arc::new(Database::default());
        helper::register_database(partition, database.clone()).unwrap();
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let database = database.clone();
            helper::register_log(role, partition, Box::new(move |call| database.replay(call)))
                .unwrap();
        }
        database
    });
    let (sender, codes) = mpsc::channel();
    helper::register_election(Some(Box::new(move |code| sender.send(code).unwrap()))).unwrap();
    helper::setup2(0, 0).unwrap();
    assert_eq!(codes.recv_timeout(TIMEOUT), Ok(1));
    helper::register_election(None).unwrap();
    databases[0].clone()
}

/// Submits to partition 0 and waits for the delivery, in steps, as a host that can be cancelled.
fn commit(log: &[u8]) {
    let (mut attempt, mut since) = (Attempt::in_steps(), None);
    let mut steps = std::iter::repeat_with(|| helper::submit_step(log, 0, &mut attempt)).flatten();
    steps.next().unwrap().unwrap();
    while !helper::wait_for_submit_step(0, &mut since).unwrap() {}
}

#[test]
fn a_database_is_saved_and_is_loaded_after_a_restart() {
    let _library = lock_library();
    let data = tempfile::tempdir().unwrap();
    let file = ShardFile::new(&format!(
        "data_dir: {}, durability: os, log_disk_bytes: 1 MiB, control_port: {STATUS_PORT}",
        data.path().display()
    ));
    let database = start(&file);
    let (log, mut expected, started) = (vec![1; 64 << 10], 0, Instant::now());
    // A save begins only after the previous one has ended, so the earlier ones are on disk.
    while database.saves.load(SeqCst) < 3 {
        assert!(started.elapsed() < TIMEOUT, "too few snapshots after {expected} bytes");
        commit(&log);
        expected += log.len() as u64;
    }
    commit(&[5]);
    assert!(ask(&file.host, "GET /live HTTP/1.0\r\n\r\n").ends_with("ok\n"));
    helper::shutdown().unwrap();

    let database = start(&file);
    commit(&[2]);
    assert_eq!(database.sum.load(SeqCst), expected + 5 + 2);
    assert_eq!(database.loads.load(SeqCst), 1);
    assert_eq!(helper::has_complete_database(0), Some(true));
    helper::set_persisted(0, 1).unwrap();
    helper::shutdown_and_forget().unwrap();
}

/// These affect the whole process, so only their types are checked.
#[test]
fn the_remaining_functions_keep_their_types() {
    type Requests = Result<Vec<Vec<i64>>, HelperError>;
    let _: fn() = helper::end_callbacks;
    let _: fn(i32, &str) -> Result<(), HelperError> = network_client::open;
    let _: fn(RequestKind, i32) -> Requests = network_client::take_requests;
}

#[test]
fn the_configuration_is_read() {
    let file = ShardFile::new(
        "grouping: partition, queue_bytes: 1 MiB, level_max: 1, moved_from: 332c0ba05aec010b, \
         control_socket: /run/host.sock, restore: \"localhost:00000000000000ab\"",
    );
    let configuration = config::load_shard(&[file.path()], &|_| None).unwrap();
    let Configuration { settings, topology, former, .. } = &configuration;
    assert!(settings.asks_for_groups && former.is_none());
    assert_eq!((settings.queue_bytes, settings.log_memory_bytes), (Some(1 << 20), None));
    assert_eq!(settings.level_max, Level::LOG_STARTS);
    assert!(Levels::OURS.contains(Level::HOST_STATE));
    assert_eq!(settings.moved_from, Some(MovedFrom::Fingerprint(0x332c_0ba0_5aec_010b)));
    assert_eq!(settings.restore.as_ref().unwrap().lineages, [0xab]);
    assert_eq!(settings.control_socket, Some(ControlPlace::At("/run/host.sock".into())));
    assert_eq!(control_socket::path(&configuration, topology.me), Some("/run/host.sock".into()));
    assert_eq!(configuration.status_port_of(topology.process(topology.me)), Some(31_001));
    assert_eq!(topology.groups()[0].partitions, [PartitionId(0), PartitionId(1)]);
    assert_eq!(topology.greeted_fingerprint(), topology.fingerprint);
    assert_eq!(topology.name_of(topology.me), "localhost");
    assert_eq!(config::mistyped_variables(["MAKO_RAFT_TICK_M".to_owned()].into_iter()).count(), 1);
}

#[test]
fn a_status_endpoint_passes_requests_to_the_host() {
    let (host, directory) = (own_address(), tempfile::tempdir().unwrap());
    let address = SocketAddr::new(host.parse().unwrap(), STATUS_PORT);
    let control = ControlSocket::open(directory.path().join("control")).unwrap();
    let answer = |asked| match asked {
        Asked::Text => b"text".to_vec(),
        Asked::Page { path, is_head: _ } | Asked::Order(path) => path.into_bytes(),
        Asked::Wrong(status) => status.to_string().into_bytes(),
    };
    let _endpoint = StatusEndpoint::open(&[address], Some(control), answer).unwrap();
    assert_eq!(ask(&host, ""), "text");
    assert_eq!(ask(&host, "GET /page HTTP/1.0\r\n\r\n"), "/page");
}

#[test]
fn moved_internal_items_are_found_at_their_old_paths() {
    let _: Option<mako_raft::storage::disk::PartReader> = None;
    let _: mako_raft::ffi::host_state::mako_raft_save_callback = None;
    let _ = mako_raft::ffi::database::mako_raft_get_database_state;
}
