//! A handle whose process is still searching for itself in the member table.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{mpsc, Arc};
use std::time::Duration;

use harness::lines::{assert_shows, with_lines, LINES};
use harness::shard::{shut_down, wait_for_voters, IgnoresLogs, Layout};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::members::parse_address;
use mako_raft::config::Builder;
use mako_raft::shard::{DatabaseState, MemberChange, OnStepDown, Role};
use mako_raft::{Error, Execution, Host, Log, Shard};

use super::fixture::{Lists, Replica};

/// The configuration lists only `a`.
fn named(layout: &Layout, name: &str) -> Builder {
    let builder = layout.one_of(name, &["a"]).set("log_disk_bytes", "1MiB");
    builder.shard_name(&layout.host).data_dir(layout.path(name))
}

fn launch(builder: &Builder, host: Arc<dyn Host>) -> Result<Shard, Error> {
    Shard::launch(builder.build().unwrap(), host)
}

fn found_and_add_b(layout: &Layout) -> Replica {
    let host = Arc::new(Lists::default());
    let a = Replica { shard: launch(&named(layout, "a"), host.clone()).unwrap(), host };
    a.wait_until_leading();
    a.write(0, "first").unwrap();
    let change = MemberChange::Add("b".into(), parse_address(&layout.address(1)).unwrap());
    eventually(|| a.shard.change_members(change.clone(), SOON));
    a
}

#[test]
fn a_handle_works_before_during_and_after_the_discovery_of_its_process() {
    let (layout, host) = (Layout::new(), Arc::new(Lists::default()));
    let status_address = format!("{}:8002", layout.host);
    let builder = named(&layout, "b").set("status_listen", &status_address);
    // It must not be elected on a busy machine.
    let builder = builder.election_timeout(Duration::from_secs(10));
    let b = Replica { shard: launch(&builder, host.clone()).unwrap(), host };
    b.shard.publish("for clients").unwrap();
    b.shard.watch_queue(0, 1).wait_timeout(SOON).unwrap();
    assert_eq!((b.shard.host_format(), b.shard.timestamp_limit()), (0, None));
    let first = b.shard.state().unwrap();
    assert_eq!((first.role, first.has_quorum), (Role::Unformed, false));
    assert_eq!(first.published["b"], "for clients");
    assert!(b.shard.members().named("b").is_none());
    assert_eq!(first.members, ["a"]);
    assert_matches!(b.shard.read_barrier(SOON).wait(), Err(Error::Unavailable(_)));
    assert_matches!(b.shard.snapshot(SOON), Err(Error::Refused(_)));
    assert_matches!(b.shard.submit(1, b"no partition"), Err(Error::Invalid(_)));
    let change = b.shard.state_changed(first.version);

    let a = found_and_add_b(&layout);
    eventually(|| {
        assert_matches!(b.shard.try_submit(0, b"early"), Err(Error::NotLeader { .. }));
        assert!(!matches!(b.shard.status(), Err(Error::ShutDown)));
        b.shard.state().unwrap().leader.ok_or("no leader")
    });
    assert!(change.wait_timeout(SOON).unwrap().version > first.version);
    wait_for_voters(&b.shard, &["a", "b"]);
    assert_eq!(b.read(0), ["first"]);
    assert_eq!(b.shard.state().unwrap().members, ["a", "b"]);
    a.shard.wait_until(SOON, |it| it.published == first.published).unwrap();
    eventually(|| TcpStream::connect(&status_address));
    assert_eq!(b.shard.report().control_socket_error, None);
    b.shard.transfer_leadership("b", SOON).unwrap();
    eventually(|| b.write(0, "second"));
    shut_down([&a.shard, &b.shard]);
    assert_eq!(Arc::strong_count(&b.host), 1);
}

#[test]
fn a_mistyped_name_is_explained_and_a_shutdown_ends_the_search() {
    with_lines(|| {
        let (layout, host) = (Layout::new(), Arc::new(IgnoresLogs));
        let _a = found_and_add_b(&layout);
        // A shutdown that waited for the drain would outlast the test.
        let builder = named(&layout, "bb").set("form_wait_ms", "0").set("drain_ms", "3600000");
        let shard = launch(&builder, host.clone()).unwrap();
        let other_name = format!("{}x", layout.host);
        let _other = launch(
            &named(&layout, "b").shard_name(&other_name).set("form_wait_ms", "0"),
            Arc::new(IgnoresLogs),
        )
        .unwrap();
        LINES.wait(log::Level::Warn, "lists a, but not this process, \"bb\"", 1);
        LINES.wait(log::Level::Warn, "mako-raft member add bb", 1);
        let lines = LINES.wait(log::Level::Warn, "cannot join", 1);
        assert_shows(&lines[0], &[&format!("{:?}", layout.host), &other_name]);

        let change = shard.state_changed(shard.state().unwrap().version);
        shard.shutdown().unwrap();
        assert_eq!(change.wait_timeout(SOON), Err(Error::ShutDown));
        assert_eq!(shard.submit(0, b"late").err(), Some(Error::ShutDown));
        assert_eq!(Arc::strong_count(&host), 1);
    });
}

#[test]
fn errors_that_do_not_depend_on_the_member_table_are_returned_at_once() {
    let layout = Layout::new();
    let _a = launch(&named(&layout, "a"), Arc::new(IgnoresLogs)).unwrap();
    let (b, file) = (|| named(&layout, "b"), layout.path("file"));
    std::fs::write(&file, "").unwrap();
    let file_name = file.display().to_string();
    for (builder, cause) in [
        (b().data_dir(layout.path("a")), &layout.path("a").display().to_string()),
        (b().data_dir(&file), &file_name),
        (b().set("listen", &layout.address(0)), &layout.address(0)),
        (b().data_dir(layout.path("b2")).set("cluster", &file_name), &file_name),
        (b().tls(&file, &file, &file), &file_name),
    ] {
        let error = launch(&builder, Arc::new(IgnoresLogs)).err().expect(cause);
        assert_shows(&error.to_string(), &[cause]);
    }
}

struct ReportsFailure(mpsc::Sender<String>);

impl Host for ReportsFailure {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn replica_failed(&self, reason: &str) {
        self.0.send(reason.to_owned()).unwrap();
    }
}

#[test]
fn a_busy_port_in_the_member_table_reaches_the_host_as_a_failure() {
    let (layout, (sender, failures)) = (Layout::new(), mpsc::channel());
    let _busy = TcpListener::bind(layout.address(1)).unwrap();
    let b = launch(&named(&layout, "b"), Arc::new(ReportsFailure(sender))).unwrap();
    let change = b.state_changed(b.state().unwrap().version);
    let _a = found_and_add_b(&layout);
    assert_shows(&failures.recv_timeout(SOON).unwrap(), &[&layout.address(1)]);
    assert_matches!(change.wait_timeout(SOON), Err(Error::Internal(_)));
    assert_matches!(b.submit(0, b"late"), Err(Error::Internal(_)));
    assert_matches!(b.shutdown(), Err(Error::Internal(_)));
    assert_eq!(failures.try_recv(), Err(mpsc::TryRecvError::Disconnected));
}

#[test]
fn a_log_that_was_executed_and_refused_during_the_search_is_discarded() {
    let (layout, execution) = (Layout::new(), Execution::BeforeSubmit(OnStepDown::Reload));
    let host = Arc::new(Lists { execution, ..Lists::default() });
    let b = Replica { shard: launch(&named(&layout, "b"), host.clone()).unwrap(), host };
    b.host.lists[0].lock().push("refused".to_owned());
    assert_eq!(b.write(0, "refused"), Err(Error::NotLeader { leader: None }));
    let a = found_and_add_b(&layout);
    b.shard
        .wait_until(SOON, |it| it.leader.is_some() && it.database == DatabaseState::Clean)
        .unwrap();
    assert_eq!(b.read(0), ["first"]);
    shut_down([&a.shard, &b.shard]);
}

struct PersistedUpTo(u64);

impl Host for PersistedUpTo {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn persisted(&self, _: u32) -> u64 {
        self.0
    }
}

#[test]
fn the_slot_in_the_files_of_the_host_stays_fixed_during_the_search() {
    let layout = Layout::new();
    let b = launch(&named(&layout, "b"), Arc::new(PersistedUpTo(7))).unwrap();
    b.set_persisted(0, 0).unwrap();
    b.set_persisted(0, 7).unwrap();
    assert_shows(&b.set_persisted(0, 8).unwrap_err().to_string(), &["at slot 7"]);
    assert_matches!(b.set_persisted(1, 0), Err(Error::Invalid(_)));
}
