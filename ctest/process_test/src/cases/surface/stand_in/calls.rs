//! The calls between two shards of one replica.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use super::create_cluster;
use super::peers::replica::{assert_error, number, run, start};
use crate::harness::sandbox::Sandbox;
use crate::harness::{skip, topology, wait};
use crate::network::{Connection, Firewall};
use crate::terminals::{Terminals, ALL};

cases! {
    a_transaction_scans_a_table_of_another_shard,
    a_healthy_shard_answers_stale_views_while_another_has_no_majority,
    calls_use_only_the_replication_port_even_beside_idle_connections,
    a_read_on_a_connection_that_a_firewall_has_forgotten_only_aborts,
}

/// Where a replica of shard 1 would take calls by Mako's file.
const MAKOS_PORT: u16 = 9_060;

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

fn a_healthy_shard_answers_stale_views_while_another_has_no_majority() {
    let mut shards = create_cluster::<2>(3);
    for shard in &mut shards {
        ALL.into_iter().for_each(|i| start(shard, i, "a"));
    }
    shards.iter().for_each(|shard| shard.tool("status --wait 60"));
    shards[0].tool("transfer --to localhost");
    shards.iter().for_each(|shard| shard.tool("status --wait 60"));
    run(&shards[0], 0, "put 0/a 1/a key before");
    for (number, shard) in shards.iter().enumerate() {
        assert_eq!(ALL.map(|i| shard.ask(i, &format!("view {number}/a key"))), ["before"; 3]);
    }

    (1..3).for_each(|i| shards[1][i].kill());
    assert_error(&shards[1], 0, "once view 1/a key", "cannot open a view: no leader confirmed");
    assert_eq!(shards[1].ask(0, "once stale 1/a key"), "before");
    shards[1][0].kill();
    wait::until("the cluster to stop", shards[0].timeout(), || shards[0].status().0 != Some(0));
    assert_eq!(shards[0].ask(0, "once stale 0/a key"), "before");
    ALL.into_iter().for_each(|i| shards[0][i].kill());
}

/// Mako's file may name the machines of another cluster, or ones that have been replaced.
fn calls_use_only_the_replication_port_even_beside_idle_connections() {
    let (mut shards, host) = (create_cluster::<2>(1), topology::loopback(2));
    fs::write(shards[0].path("mako.txt"), format!("2 {host}")).unwrap();
    let other_cluster = TcpListener::bind((host, MAKOS_PORT)).unwrap();
    other_cluster.set_nonblocking(true).unwrap();
    let epoch = start_both(&mut shards);
    let replication_port = (topology::loopback(1), 18_101);
    let _idle = [(); 25].map(|()| TcpStream::connect(replication_port).unwrap());
    assert_eq!(shards[0].ask(0, "get 1/b key"), "value");
    assert!(other_cluster.accept().is_err());
    assert!(TcpStream::connect((topology::loopback(1), MAKOS_PORT)).is_err());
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
