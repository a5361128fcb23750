//! One template, used as operators use it.

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use crate::harness::{programs, wait};
use crate::pods::client::{self, request};
use crate::pods::{Node, StatefulSet, HTTP_PORT, TIMEOUT};

cases! {
    a_shard_is_installed_updated_scaled_and_moved_beside_its_twin,
    an_operator_backs_up_a_pod_with_a_read_only_root,
    the_service_serves_other_machines_only_with_its_password,
    a_rolling_update_in_memory_waits_for_each_database,
    a_larger_template_without_a_name_creates_no_second_shard,
    a_larger_template_with_a_name_creates_no_second_shard,
}

/// As the controller and the hook `preStop` do it.
fn roll(set: &mut StatefulSet, size: usize) {
    for i in (0..size).rev() {
        set.tool(i, "drain --timeout 60", 0);
        assert!(!client::passes(set.address(i), "/leader"));
        set.terminate(i);
        set.start(i);
        set.await_probe(i, "/ready");
    }
}

fn a_shard_is_installed_updated_scaled_and_moved_beside_its_twin() {
    let node = Node::start();
    let mut production = node.stateful_set("production");
    production.install();
    assert!(production.log(0).contains("control socket: /run/data/raft/production.db@db-0.sock"));
    production.tool(1, "init", 1);
    assert!(production.tool(1, "init --if-not-exists", 0).contains("exists already"));
    let (lineage, load) = (production.report(0).lineage().cloned(), production.load());
    load.await_writes();
    roll(&mut production, 3);
    load.await_writes();

    // The file of the first new pod lacks it. The second is added before its position says.
    production.start(3);
    production.await_advice(3, "mako-raft member add db-3 HOST:PORT");
    production.render(5);
    production.start(4);
    production.await_advice(4, "mako-raft member add db-4 db-4.db:7000");
    assert!(production.tool(0, "status", 3).contains("mako-raft member add db-4 db-4.db:7000"));
    production.tool(4, "init", 1);
    for i in [4, 3] {
        production.tool(0, &format!("member add db-{i} db-{i}.db:7000"), 0);
        production.await_probe(i, "/ready");
    }
    // Every pod gets a new address at once, and all start with the larger file.
    (0..5).for_each(|i| _ = production.kill(i));
    (0..5).for_each(|i| production.start(i));
    assert!(production.await_status(4).contains("Failure tolerance: 2"));
    load.await_writes();
    for i in [4, 3] {
        production.tool(0, &format!("member remove db-{i}"), 0);
        production.terminate(i);
        production.delete_volume(i);
    }
    production.render(3);
    production.await_status(0);

    // The twin takes the address of db-0, to which the others' records still point.
    let mut staging = node.stateful_set("staging");
    production.tool(0, "drain", 0);
    staging.start_at(0, production.terminate(0));
    production.dns_lag = Duration::from_secs(5);
    production.start(0);
    let refusal = "it belongs to the shard \"production.db\", and this process to \"staging.db\"";
    wait::until("the refusal", TIMEOUT, || staging.log(0).contains(refusal));
    (1..3).for_each(|i| staging.start(i));
    staging.tool(0, "init", 0);
    staging.await_status(0);
    assert_eq!(request((staging.address(0), HTTP_PORT), "GET /0", "").unwrap().0, 404);

    let status = production.await_status(1);
    assert!(status.contains("Name: production.db. Level: 11."), "{status}");
    assert!(status.contains("Preferred leader: none. Last backup: none."), "{status}");
    production.tool(1, "backup -o /run/data/backup", 0);
    assert!(!production.await_status(2).contains("Last backup: none"));
    let (_, metrics) = production.page(1, "/metrics").unwrap();
    for line in
        ["{shard_name=\"production.db\"} 1", "mako_raft_level 11", "_last_backup_age_seconds "]
    {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }
    assert_eq!(production.report(0).lineage().cloned(), lineage);
    load.audit(production.address(0));
    production.tool(0, "check", 0);
}

fn an_operator_backs_up_a_pod_with_a_read_only_root() {
    let node = Node::start();
    let mut set = node.stateful_set("production");
    set.add_operator();
    set.install();
    let load = set.load();
    load.await_writes();
    let text = set.tool(0, "--operator ops backup -P db-1 -o /run/data/backup", 0);
    assert!(text.contains("Wrote a backup") && !text.contains("warning"), "{text}");
    assert!(set.report(1).last_backup_age_seconds.is_some());
    load.audit(set.address(0));
}

fn the_service_serves_other_machines_only_with_its_password() {
    let node = Node::start();
    let mut set = node.stateful_set("production");
    set.install();
    let load = set.load();
    load.await_writes();
    for password in ["", "open", "open sesame 2"] {
        for line in ["GET /0", "PUT /0"] {
            let response = client::request_with(password, (set.address(0), HTTP_PORT), line, "x");
            assert_eq!(response.unwrap().0, 403, "{line} with {password:?}");
        }
    }
    load.audit(set.address(0));

    let service = |arguments: &[&str]| {
        let mut command = Command::new(programs::path("example_service"));
        let output = command.args(["absent.yml", "p1"]).args(arguments).output().unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(service(&["0.0.0.0:8080"]).contains("add --password-file FILE, or --no-password"));
    assert!(service(&["0.0.0.0:8080", "--password-file", "/dev/null"]).contains("cannot read"));
    // The default address leaves the port free on the others. The start fails only afterwards.
    let _taken = TcpListener::bind("127.0.0.2:8080").unwrap();
    assert!(service(&["8080"]).contains("absent.yml"));
    assert!(service(&["0.0.0.0:8080", "--no-password"]).contains("in use"));
}

/// Nothing but the probe holds the update back, and a rebuild takes seconds.
fn a_rolling_update_in_memory_waits_for_each_database() {
    let node = Node::start();
    let mut set = node.stateful_set("production");
    set.use_memory();
    for key in ["LOG_MEMORY_BYTES", "STATE_BYTES_PER_S"] {
        set.settings.insert(key, "1MiB".to_owned());
    }
    set.install();
    let value = "x".repeat(64 << 10);
    for key in 0..40 {
        let write = |i| request((set.address(i), HTTP_PORT), &format!("PUT /large{key}"), &value);
        wait::until("a write", TIMEOUT, || (0..3).filter_map(write).any(|it| it.0 == 200));
    }
    let (load, mut was_healthy_too_early) = (set.load(), false);
    load.await_writes();
    for i in (0..3).rev() {
        set.terminate(i);
        set.delete_volume(i);
        set.start(i);
        wait::until("/ready", TIMEOUT, || {
            let is_healthy = client::passes(set.address(i), "/health");
            let is_ready = client::passes(set.address(i), "/ready");
            was_healthy_too_early |= is_healthy && !is_ready;
            is_ready
        });
    }
    assert!(was_healthy_too_early, "no rebuild took long enough to be seen");
    load.audit(set.address(0));
}

/// Returns with three empty pods that have a file for five, and that would bootstrap at once.
fn grow_by_editing(node: &Node, is_named: bool) -> StatefulSet<'_> {
    let mut set = node.stateful_set("production");
    set.settings.retain(|_, _| is_named);
    set.install();
    set.render(5);
    set.settings.extend([("BOOTSTRAP", "auto".to_owned()), ("FORM_WAIT_MS", "0".to_owned())]);
    set.kill(2);
    set.delete_volume(2);
    (2..5).for_each(|i| set.start(i));
    set.await_advice(4, "mako-raft member add db-4 db-4.db:7000");
    set
}

fn a_larger_template_without_a_name_creates_no_second_shard() {
    let node = Node::start();
    let set = grow_by_editing(&node, false);
    let is_linked = || set.report(4).replica.is_some_and(|it| it.connected.len() == 2);
    wait::until("the empty pods to form a majority", TIMEOUT, is_linked);
    // Until its own inquiry has ended, it may only know from a peer that a shard exists.
    set.await_advice(3, "mako-raft member add db-3 db-3.db:7000");
    assert!(set.tool(3, "init", 1).contains("belongs to a shard with other files"));
    let status = set.tool(3, "status --wait 2", 3);
    assert!(status.contains("member add db-3") && !status.contains("mako-raft init"), "{status}");
    assert!((2..5).all(|i| set.report(i).lineage().is_none()));
    set.load().audit(set.address(0));
}

fn a_larger_template_with_a_name_creates_no_second_shard() {
    let node = Node::start();
    let set = grow_by_editing(&node, true);
    set.await_probe(2, "/ready");
    assert_eq!(set.report(2).lineage(), set.report(0).lineage());
    assert!(set.tool(3, "status --wait 2", 3).contains("member add db-3"));
    assert!((3..5).all(|i| set.report(i).lineage().is_none()));
    set.load().audit(set.address(2));
}
