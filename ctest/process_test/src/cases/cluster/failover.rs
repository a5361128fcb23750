//! Replicas that die, freeze, return or transfer leadership.

use std::fs;
use std::process::Command;

use super::{ALL, LOG_BYTES, SECOND};
use crate::harness::wait;
use crate::node::checker::{check_history, check_survival};
use crate::node::{Cluster, Shape};

cases! {
    kill_the_leader_under_load,
    stop_and_continue_the_leader,
    killed_process_returns_and_leads_again,
    killed_follower_returns,
    upgrade_moves_leadership,
    preferred_leader_moves_and_stays,
    data_directory_from_a_backup,
    data_directory_without_its_segments,
}

/// Submits a log to each partition every 500 microseconds.
fn start_load(cluster: &Cluster, i: usize) {
    cluster[i].run(&format!("load {} {LOG_BYTES} 500", cluster.shape().partitions));
}

fn stop_load(cluster: &Cluster, i: usize) {
    cluster[i].run_within("stop_load", 60 * SECOND);
}

/// Waits until these processes have delivered everything that the leader has accepted.
#[track_caller]
fn drain(cluster: &Cluster, leader: usize, processes: &[usize]) {
    for partition in 0..cluster.shape().partitions {
        cluster[leader].run_within(&format!("wait {partition}"), 20 * SECOND);
    }
    cluster.await_equal(processes);
}

/// A cluster whose replicas have delivered this many logs in each partition.
fn start_with_logs(shape: Shape, logs: u64) -> Cluster {
    let cluster = Cluster::start(shape);
    cluster.submit_all(0, logs, LOG_BYTES);
    cluster.await_calls(ALL, logs);
    cluster.await_voters();
    cluster
}

fn kill_the_leader_under_load() {
    let mut cluster = Cluster::start(Shape::default());
    cluster.await_voters();
    start_load(&cluster, 0);
    cluster.await_calls(ALL, 500);
    cluster[0].kill();
    let leader = cluster.await_new_leader(&[1, 2]);
    cluster.submit_all(leader, 500, LOG_BYTES);
    drain(&cluster, leader, &[1, 2]);

    let (survivors, dead) = (cluster.shut_down_and_check(&[1, 2]), cluster.history(0));
    check_history(&dead).unwrap();
    for survivor in &survivors {
        check_survival(&dead, survivor).unwrap();
    }
    assert_eq!(survivors[0].elections.len() + survivors[1].elections.len(), 1);
    for (partition, calls) in &survivors[0].calls {
        assert!(calls.len() >= dead.calls[partition].len() + 500, "the new leader lost logs");
    }
}

fn stop_and_continue_the_leader() {
    let mut cluster = Cluster::start(Shape::default());
    // A preferred leader that happens to lose no log would get its leadership back.
    cluster[0].run("preferred -1");
    start_load(&cluster, 0);
    cluster.await_calls(ALL, 500);
    cluster[0].set_frozen(true);
    let leader = cluster.await_new_leader(&[1, 2]);
    cluster.submit_all(leader, 300, LOG_BYTES);
    cluster[0].set_frozen(false);
    cluster.await_elections(0, &[1, 0]);
    stop_load(&cluster, 0);
    cluster.submit_all(leader, 300, LOG_BYTES);
    drain(&cluster, leader, ALL);
    cluster[0].expect("elections", "[1 0]");
    cluster[leader].expect("elections", "[1]");
    cluster.shut_down_and_check(ALL);
}

fn killed_process_returns_and_leads_again() {
    let mut cluster = start_with_logs(Shape::default(), 1_000);
    let before = cluster.history(0);
    cluster[0].kill();
    let interim = cluster.await_new_leader(&[1, 2]);
    start_load(&cluster, interim);
    cluster.await_calls(&[interim], 1_200);

    // It receives everything from slot 1, and then leadership is transferred to it.
    cluster.launch(0);
    cluster.await_elections_within(0, &[1], 30 * SECOND);
    cluster.await_elections(interim, &[1, 0]);
    stop_load(&cluster, interim);
    cluster.submit_all(0, 300, LOG_BYTES);
    drain(&cluster, 0, ALL);
    check_survival(&before, &cluster.shut_down_and_check(ALL)[0]).unwrap();
}

fn killed_follower_returns() {
    let mut cluster = Cluster::start(Shape::default());
    start_load(&cluster, 0);
    for (returns, victim) in (1..).zip([1, 2, 1]) {
        cluster.await_calls(&[victim], 100);
        cluster[victim].kill();
        cluster.launch(victim);
        cluster.await_calls(&[victim], 100);
        // The Raft log is in memory, so the next replica may fail only after this one votes again.
        let promotions = || cluster[0].log().matches(" to voter").count();
        wait::until("the promotion to voter", 20 * SECOND, || promotions() >= returns);
        cluster.await_calls(&[0], cluster[0].number("calls 0") + 200);
    }
    cluster.await_calls(&[1, 2], 100);
    stop_load(&cluster, 0);
    drain(&cluster, 0, ALL);
    cluster[0].expect("elections", "[1]");
    cluster.shut_down_and_check(ALL);
}

fn upgrade_moves_leadership() {
    let cluster = start_with_logs(Shape::default(), 200);
    // Mako makes these two calls without waiting in between.
    cluster[1].run("upgrade");
    cluster[1].run("noops_all 3");
    cluster.await_elections(1, &[1]);
    cluster.await_elections(0, &[1, 0]);
    cluster.await_calls(ALL, 201);
    cluster.submit_all(1, 200, LOG_BYTES);
    cluster.await_calls(ALL, 401);
    cluster.shut_down_and_check(ALL);
}

fn preferred_leader_moves_and_stays() {
    let mut cluster = start_with_logs(Shape::default(), 200);
    // A follower may name the preferred leader, by any of that process's sites.
    cluster[1].run(&format!("preferred {}", cluster.site_id(2, 1)));
    cluster.await_elections(2, &[1]);
    cluster.await_elections(0, &[1, 0]);
    cluster.submit_all(2, 200, LOG_BYTES);
    cluster.await_calls(ALL, 400);

    // The preference survives a failover.
    cluster[2].kill();
    let interim = cluster.await_new_leader(&[0, 1]);
    cluster.submit_all(interim, 10, LOG_BYTES);
    cluster.launch(2);
    cluster.await_elections_within(2, &[1], 30 * SECOND);
    cluster.await_calls(ALL, 410);
    cluster.shut_down_and_check(ALL);
}

/// An old copy of a data directory lacks entries that the replica has acknowledged. Both sides
/// report this mistake, and the leader sends the entries again.
fn data_directory_from_a_backup() {
    let mut cluster = start_with_logs(Shape { data: Some("data".into()), ..Shape::default() }, 300);
    let (directory, copy) = (cluster.data_dir(2), cluster.directory().join("copy"));
    cluster[2].kill();
    assert!(Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());
    cluster.launch(2);
    cluster.submit_all(0, 300, LOG_BYTES);
    cluster.await_calls(ALL, 600);

    cluster[2].kill();
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(copy, directory).unwrap();
    cluster.launch(2);
    cluster[0].await_log("acknowledged entries up to", 10 * SECOND);
    cluster[2].await_log("this member has acknowledged and does not have", 10 * SECOND);
    cluster.submit_all(0, 300, LOG_BYTES);
    cluster.await_calls(ALL, 900);
    cluster.shut_down_and_check(ALL);
}

/// A replica whose segments were deleted must not start as if its Raft log had always been empty.
fn data_directory_without_its_segments() {
    let mut cluster = start_with_logs(Shape { data: Some("data".into()), ..Shape::default() }, 300);
    cluster[2].kill();
    for entry in fs::read_dir(cluster.data_dir(2).join("group-0")).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("segment-") {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    cluster[2].spawn();
    cluster[2].expect(&cluster.setup_command(2), "refused");
    cluster[2].await_log("it is missing with all other segments", SECOND);

    cluster[2].kill();
    fs::rename(cluster.data_dir(2), cluster.directory().join("damaged")).unwrap();
    cluster.launch(2);
    cluster.await_calls(ALL, 300);
    cluster.shut_down_and_check(ALL);
}
