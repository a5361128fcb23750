//! How a replica fails and ends, as its host sees it.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Barrier, OnceLock, Weak};

use harness::shard::Layout;
use harness::SOON;
use mako_raft::{Error, Host, HostError, Log, Shard};
use parking_lot::Mutex;

const STATUS_PORT: u16 = 7101;

/// Applies logs with the test's closure, and reports its other calls.
struct Scripted<F>(F, Sender<String>);

impl<F: Fn(Log<'_>) -> Result<(), HostError> + Send + Sync + 'static> Host for Scripted<F> {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        unreachable!()
    }

    fn try_apply(&self, log: Log<'_>) -> Result<Vec<u8>, HostError> {
        self.0(log).map(|()| Vec::new())
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn leadership_changed(&self, is_leader: bool) {
        self.1.send(format!("leader: {is_leader}")).unwrap();
    }

    fn replica_failed(&self, reason: &str) {
        self.1.send(format!("failed: {reason}")).unwrap();
    }
}

/// Starts a shard of one replica, and waits until it leads. The channel closes with the host.
fn start(
    layout: &Layout,
    apply: impl Fn(Log<'_>) -> Result<(), HostError> + Send + Sync + 'static,
) -> (Shard, Receiver<String>) {
    let builder = layout.alone().status_port(STATUS_PORT);
    let configuration = builder.data_dir(layout.path("a")).build().unwrap();
    let (sender, calls) = mpsc::channel();
    let shard = Shard::start(configuration, Arc::new(Scripted(apply, sender))).unwrap();
    assert_eq!(calls.recv_timeout(SOON).unwrap(), "leader: true");
    (shard, calls)
}

#[test]
fn a_host_that_fails_is_told_and_every_call_reports_the_cause() {
    for panics in [false, true] {
        let (layout, inside) = (Layout::new(), Arc::new(Barrier::new(2)));
        let outside = inside.clone();
        let (shard, calls) = start(&layout, move |_| {
            inside.wait();
            inside.wait();
            assert!(!panics, "the disk is full");
            Err(io::Error::other("the disk is full").into())
        });
        let receipt = shard.submit(0, b"fatal").unwrap();
        outside.wait();
        let (read, change) =
            (shard.read_barrier(SOON), shard.state_changed(shard.state().unwrap().version));
        outside.wait();

        assert_eq!(calls.recv_timeout(SOON).unwrap(), "leader: false");
        let failed = calls.recv_timeout(SOON).unwrap();
        assert!(failed.starts_with("failed") && failed.contains("slot 1"), "{failed}");
        assert!(failed.ends_with("the disk is full") && !shard.is_leader(), "{failed}");
        assert_eq!(receipt.wait_timeout(SOON), Err(Error::OutcomeUnknown));
        for (number, result) in [
            read.wait_timeout(SOON),
            change.wait_timeout(SOON).map(drop),
            shard.read_barrier(SOON).wait_timeout(SOON),
            shard.submit(0, b"").map(drop),
            shard.try_submit(0, b"").map(drop),
            shard.set_persisted(0, 0),
            shard.state().map(drop),
            shard.status().map(drop),
            shard.snapshot(SOON).map(drop),
            shard.backup_to(io::sink(), SOON).map(drop),
            shard.transfer_leadership("a", SOON),
            shard.force_new_cluster(SOON),
            shard.init(SOON),
            shard.shutdown(),
            shard.shutdown(),
        ]
        .into_iter()
        .enumerate()
        {
            let names_it =
                matches!(&result, Err(Error::Internal(text)) if text.contains("the disk is full"));
            assert!(names_it, "call {number}: {result:?}");
        }
        assert_eq!(calls.try_recv(), Err(mpsc::TryRecvError::Disconnected));

        let (sender, applied) = mpsc::channel();
        let _restarted = start(&layout, move |log| Ok(sender.send(log.bytes.to_vec())?));
        assert_eq!(applied.try_recv().unwrap(), b"fatal");
    }
}

#[test]
fn a_shutdown_releases_the_host_and_its_files() {
    let layout = Layout::new();
    let path = layout.path("host.redb");
    let database = redb::Database::create(&path).unwrap();
    let (shard, _calls) = start(&layout, move |_| Ok(database.begin_write()?.commit()?));
    shard.submit(0, b"").unwrap().wait_timeout(SOON).unwrap();
    shard.snapshot(SOON).unwrap();
    assert!(redb::Database::open(&path).is_err());
    shard.shutdown().unwrap();
    redb::Database::open(&path).unwrap();
}

#[test]
fn dropping_the_last_handle_inside_apply_frees_the_host_the_ports_and_the_directory() {
    let (layout, owner) = (Layout::new(), Arc::new(Mutex::new(None::<Shard>)));
    let inner = owner.clone();
    let (shard, calls) = start(&layout, move |_| {
        inner.lock().take();
        Ok(())
    });
    TcpStream::connect((&*layout.host, STATUS_PORT)).unwrap();
    let receipt = owner.lock().insert(shard).submit(0, b"").unwrap();
    assert_eq!(receipt.wait_timeout(SOON).map(|applied| applied.slot), Ok(1));
    assert_eq!(calls.recv_timeout(SOON), Err(RecvTimeoutError::Disconnected));
    TcpListener::bind((&*layout.host, STATUS_PORT)).unwrap();
    start(&layout, |_| Ok(()));
}

#[test]
fn a_wait_inside_apply_is_unfinished_and_its_log_is_applied() {
    let (layout, (sender, results)) = (Layout::new(), mpsc::channel());
    let handle = Arc::new(OnceLock::<Weak<Shard>>::new());
    let inner = handle.clone();
    let (shard, _calls) = start(&layout, move |log| {
        if log.slot == 1 {
            let receipt = inner.wait().upgrade().unwrap().submit(0, b"second")?;
            sender.send((receipt.wait(), receipt))?;
        }
        Ok(())
    });
    let shard = Arc::new(shard);
    handle.set(Arc::downgrade(&shard)).unwrap();
    shard.submit(0, b"first").unwrap();
    let (inside, receipt) = results.recv_timeout(SOON).unwrap();
    assert_matches!(inside, Err(Error::Unfinished(_)));
    assert_eq!(receipt.wait_timeout(SOON).map(|applied| applied.slot), Ok(2));
}
