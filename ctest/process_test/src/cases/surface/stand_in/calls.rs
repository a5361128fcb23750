//! The calls between two shards of one replica. The test itself plays versions 0.4.0 and 0.5.0.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use super::create_cluster;
use super::peers::replica::{assert_error, number, run, start};
use super::peers::wire::{self, Wire, ABORT, DONE, GET, HELLO, LOCK_AND_VALIDATE, REFUSED};
use super::peers::wire::{CALL_VERSION, SCAN, TABLES_DIFFER};
use crate::harness::sandbox::Sandbox;
use crate::harness::{skip, topology, wait};
use crate::network::{Connection, Firewall};
use crate::terminals::Terminals;

cases! {
    a_transaction_scans_a_table_of_another_shard,
    calls_use_only_the_replication_port_even_beside_idle_connections,
    a_read_on_a_connection_that_a_firewall_has_forgotten_only_aborts,
    the_old_port_is_open_only_until_every_leader_has_channels,
    a_helper_serves_a_worker_of_0_4_0,
    a_worker_sends_no_scan_to_a_helper_of_0_4_0,
    a_helper_serves_a_worker_of_0_5_0,
    a_worker_scans_through_a_helper_of_0_5_0,
}

/// Also returns the epoch, which `finish` wants to find unchanged.
fn start_both(shards: &mut [Terminals; 2]) -> u64 {
    shards.iter_mut().for_each(|shard| start(shard, 0, "a b"));
    run(&shards[1], 0, "put 1/b key value");
    number(&shards[0], 0, "epoch")
}

#[track_caller]
fn finish(mut shards: [Terminals; 2], epoch: u64) {
    run(&shards[0], 0, "put 0/b key value");
    assert_eq!(number(&shards[0], 0, "epoch"), epoch, "a call has failed");
    shards.iter_mut().for_each(|shard| shard.shut_down(0));
}

fn a_transaction_scans_a_table_of_another_shard() {
    let mut shards = create_cluster::<2>(1);
    let epoch = start_both(&mut shards);
    let ask = |line| shards[0].ask(0, line);
    assert_eq!(ask("scan 1/a 0 10"), "0 of 0");
    // A page has about a megabyte, and Mako's interface first asks for 16 rows and then for 128.
    run(&shards[1], 0, "fill 1/a 150 20000");
    assert_eq!(ask("scan 1/a 0 1000"), "150 of 150");
    assert_eq!(ask("scan 1/a 0 60"), "60 of 150");
    assert_eq!(ask("scan 1/a 70 1"), "1 of 150");
    assert_eq!(ask("scan 1/a 70 1000"), "80 of 150");

    // The table has one row, "key". Only an insert into what the scan has read aborts it.
    assert_eq!(ask("phantom 1/b 1 later"), "1");
    assert_eq!(ask("phantom 1/b 1 earlier"), "2");
    assert_eq!(ask("phantom 1/b 10 zzz"), "2");
    finish(shards, epoch);
}

/// Mako's file may name the machines of another cluster, or ones that have been replaced.
fn calls_use_only_the_replication_port_even_beside_idle_connections() {
    let (mut shards, host) = (create_cluster::<2>(1), topology::loopback(2));
    fs::write(shards[0].path("mako.txt"), format!("2 {host}")).unwrap();
    let other_cluster = TcpListener::bind(wire::call_address(host)).unwrap();
    other_cluster.set_nonblocking(true).unwrap();
    let epoch = start_both(&mut shards);
    let replication_port = (topology::loopback(1), 18_101);
    let _idle = [(); 25].map(|()| TcpStream::connect(replication_port).unwrap());
    assert_eq!(shards[0].ask(0, "get 1/b key"), "value");
    assert!(other_cluster.accept().is_err());
    assert!(TcpStream::connect(wire::call_address(topology::loopback(1))).is_err());
    finish(shards, epoch);
}

fn a_read_on_a_connection_that_a_firewall_has_forgotten_only_aborts() {
    let firewall = Sandbox::enter().and_then(Firewall::install_in).unwrap_or_else(|why| skip(&why));
    let mut shards = create_cluster::<2>(1);
    let epoch = start_both(&mut shards);
    run(&shards[0], 0, "put 1/a key value");
    firewall.drop_connections(&Connection::list(Command::new("ss")));
    assert_eq!(shards[0].ask(0, "get 1/a key"), "value");
    assert!(shards[0][0].log().contains("a call to shard 1 has failed: the network drops"));
    finish(shards, epoch);
}

/// Sends a call without a greeting to shard 1. Its clock would use up all timestamps.
fn send_stray_call() {
    let mut stream = TcpStream::connect(wire::call_address(topology::loopback(1))).unwrap();
    let clock = ((1_u64 << 48) - 1) * 10;
    stream.write_all(&[&9_u32.to_ne_bytes()[..], &[1], &clock.to_ne_bytes()].concat()).unwrap();
    assert_eq!(stream.read_to_end(&mut Vec::new()).unwrap_or(0), 0);
}

fn the_old_port_is_open_only_until_every_leader_has_channels() {
    let mut shards = with_an_old_shard();
    let is_open = || TcpStream::connect(wire::call_address(topology::loopback(1))).is_ok();
    start_both(&mut shards);
    run(&shards[0], 0, "put 1/a key old");
    send_stray_call();
    run(&shards[1], 0, "put 0/a key old");
    assert!(is_open());
    shards[0].shut_down(0);
    shards[0].set("MAKO_RAFT_LEVEL_MAX", 10);
    start(&mut shards[0], 0, "a b");
    assert_eq!(shards[0].ask(0, "get 1/a key"), "old");
    assert_eq!(shards[1].ask(0, "get 0/a key"), "old");
    assert!(!is_open());
}

/// Shard 0 is held at the level of 0.4.0, so the two have no channels.
fn with_an_old_shard() -> [Terminals; 2] {
    let mut shards = create_cluster::<2>(1);
    shards[0].set("MAKO_RAFT_LEVEL_MAX", 9);
    shards
}

fn a_helper_serves_a_worker_of_0_4_0() {
    let mut shards = with_an_old_shard();
    let epoch = start_both(&mut shards);
    run(&shards[0], 0, "put 1/a key value");
    let mut old = Wire::new(TcpStream::connect(wire::call_address(topology::loopback(1))).unwrap());
    assert_eq!(old.call(HELLO, &wire::greeting(epoch)), (DONE, Vec::new()));
    let value = (DONE, b"value".to_vec());
    assert_eq!(old.call(GET, &wire::row("key")), value);

    // A read that meets the locked row aborts its transaction, and not the helper's process.
    assert_eq!(old.call(LOCK_AND_VALIDATE, &wire::put("key", "never installed")).0, DONE);
    for line in ["once middle 1/a", "once scan 1/a 0 1", "once get 1/a key"] {
        assert_error(&shards[0], 0, line, "aborted by conflicts");
    }
    old.send(ABORT, &[]);
    assert_eq!(shards[0].ask(0, "middle 1/a"), "value");

    // At the limit of pending bytes, a helper refuses a new transaction and does not wait.
    run(&shards[1], 0, "block");
    assert_error(&shards[1], 0, "once flood 1/b", "not become durable");
    assert_eq!(old.call(GET, &wire::row("key")).0, REFUSED);
    run(&shards[1], 0, "unblock");
    wait::until("the helper to serve again", shards[1].timeout(), || {
        old.call(GET, &wire::row("key")) == value
    });
    old.send(ABORT, &[]);
    finish(shards, epoch);
}

/// Starts the shards, and gives shard 0 a command for which it calls the test in the place of
/// shard 1. Also returns the epoch.
fn intercept_call(shards: &mut [Terminals; 2], command: &str) -> (Wire, u64) {
    let host = topology::loopback(2);
    fs::write(shards[0].path("mako.txt"), format!("2 {host}")).unwrap();
    let listener = TcpListener::bind(wire::call_address(host)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let epoch = start_both(shards);

    shards[0].send(0, command);
    let (stream, _) = wait::for_value("a call", shards[0].timeout(), || listener.accept().ok());
    (Wire::new(stream), epoch)
}

fn a_worker_sends_no_scan_to_a_helper_of_0_4_0() {
    let mut shards = with_an_old_shard();
    let (mut old, epoch) = intercept_call(&mut shards, "scan 1/a 0 1");
    let (kind, fields) = old.receive();
    // It differs in the worker, and in what follows the greeting of that version.
    let greeting = wire::greeting(epoch);
    assert_eq!((kind, &fields[..12], &fields[16..24]), (HELLO, &greeting[..12], &greeting[16..]));
    old.send(DONE, &[]);
    assert!(shards[0].await_prefix(0, "").contains("has the headers of version 0.4.0"));

    // The next message belongs to the next transaction.
    shards[0].send(0, "get 1/a key");
    assert_eq!(old.receive(), (GET, wire::row("key")));
    old.send(DONE, b"old value");
    assert_eq!(old.receive(), (LOCK_AND_VALIDATE, Vec::new()));
    old.send(DONE, &[]);
    shards[0].await_line(0, "old value");
    finish(shards, epoch);
}

/// That version sends the same messages on a channel and on the old port.
fn a_helper_serves_a_worker_of_0_5_0() {
    let mut shards = with_an_old_shard();
    let epoch = start_both(&mut shards);
    run(&shards[1], 0, "put 1/a first 1");
    run(&shards[1], 0, "put 1/a second 2");
    let address = wire::call_address(topology::loopback(1));
    let connect = || Wire::new(TcpStream::connect(address).unwrap());
    let swapped = wire::greeting_with_tables(epoch, &["b", "a"]);
    assert_eq!(connect().call(HELLO, &swapped).0, TABLES_DIFFER);

    let mut old = connect();
    let greeting = wire::greeting_with_tables(epoch, &["a", "b"]);
    assert_eq!(old.call(HELLO, &greeting), (DONE, CALL_VERSION.into()));
    for (range, page) in [
        (wire::range("", "", 3), wire::texts(&["first", "1", "second", "2"])),
        (wire::range("", "second", 3), wire::texts(&["first", "1"])),
        (wire::range("second", "", 1), wire::texts(&["second", "2", ""])),
    ] {
        assert_eq!(old.call(SCAN, &range), (DONE, page));
    }
    old.send(ABORT, &[]);
    finish(shards, epoch);
}

fn a_worker_scans_through_a_helper_of_0_5_0() {
    let mut shards = with_an_old_shard();
    let (mut old, epoch) = intercept_call(&mut shards, "scan 1/a 0 2");
    let (kind, fields) = old.receive();
    // It differs only in the worker.
    let greeting = wire::greeting_with_tables(epoch, &["a", "b"]);
    assert_eq!((kind, &fields[..12], &fields[16..]), (HELLO, &greeting[..12], &greeting[16..]));
    old.send(DONE, &CALL_VERSION);

    // The command scans twice. An empty key tells it to ask for another page.
    let (first, second) = ("key 1000000", "key 1000001");
    for (range, page) in [
        (wire::range("key", "kez", 2), wire::texts(&[first, first, ""])),
        (wire::range(&format!("{first}\0"), "kez", 1), wire::texts(&[second, second, ""])),
        (wire::range("key", "", 16), wire::texts(&[first, first, second, second])),
    ] {
        assert_eq!(old.receive(), (SCAN, range));
        old.send(DONE, &page);
    }
    assert_eq!(old.receive(), (LOCK_AND_VALIDATE, Vec::new()));
    old.send(DONE, &[]);
    shards[0].await_line(0, "2 of 2");
    finish(shards, epoch);
}
