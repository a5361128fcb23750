//! Which entries leave memory long before `raft.log_memory_bytes` is reached.

use harness::replicas::{Cluster, Disk, P0};
use mako_raft::ids::ProcessId;
use mako_raft::replica::Limits;
use mako_raft::types::snapshot::{HostKind, HostProfile, OnStepDown};

const LIMIT: usize = 1 << 20;
const TAIL: usize = 16 << 10;
/// This many logs take more than half of the limit.
const HALF: usize = 140;
const SAVES: Option<OnStepDown> = Some(OnStepDown::SavesAsLeader);

/// Three voters and a learner. A host without a declaration has no snapshot callbacks.
fn shard(hosts: [Option<OnStepDown>; 4], has_disks: bool) -> Cluster {
    let limits = Limits { log_memory_bytes: LIMIT, log_tail_bytes: TAIL, ..Limits::default() };
    let disks = (0..4).filter(|_| has_disks).map(|it| (it, Disk::default())).collect();
    let mut cluster = Cluster { limits, disks, ..Cluster::new() };
    for (process, host) in (0..).zip(hosts) {
        cluster.start(process);
        if let Some(on_step_down) = host {
            let kind = HostKind::declared(on_step_down, false);
            let profile = HostProfile { partitions: vec![P0], kind, ..Default::default() };
            cluster.host(process).replica.set_host_profile(profile);
        }
    }
    cluster.run_ms(500);
    cluster
}

/// Returns the largest size that a log had meanwhile.
fn load(cluster: &mut Cluster, leader: u16, logs: usize) -> usize {
    let mut peak = 0;
    for _ in 0..logs {
        cluster.submit(leader, P0, &[&[7; 4_000]]);
        cluster.run_ms(10);
        peak = cluster.hosts.values().map(|it| it.replica.status().log_bytes).fold(peak, Ord::max);
    }
    cluster.run_ms(300);
    peak
}

fn is_trimmed(cluster: &Cluster) -> bool {
    cluster.hosts.values().all(|host| host.replica.status().log_bytes < TAIL)
}

fn is_whole(cluster: &Cluster) -> bool {
    cluster.hosts.values().all(|host| host.replica.status().first_in_memory.0 == 1)
}

/// The port of `process` refuses connections from now on.
fn kill(cluster: &mut Cluster, process: u16) {
    cluster.kill(process);
    cluster.hosts.values_mut().for_each(|host| host.replica.peer_gone(ProcessId(process)));
}

/// The same while `meanwhile` runs, after which the process returns with its memory.
fn behind_a_firewall(cluster: &mut Cluster, process: u16, meanwhile: impl FnOnce(&mut Cluster)) {
    let mut host = cluster.hosts.remove(&process).unwrap();
    kill(cluster, process);
    meanwhile(cluster);
    for (&other, peer) in &mut cluster.hosts {
        host.replica.peer_up(ProcessId(other), peer.origin.run);
        peer.replica.peer_up(ProcessId(process), host.origin.run);
    }
    cluster.hosts.insert(process, host);
    cluster.run_ms(2_000);
}

#[test]
fn a_shard_in_memory_trims_from_the_start() {
    let mut cluster = shard([SAVES; 4], false);
    load(&mut cluster, 0, 20);
    // The first saver keeps the entries after its snapshot for a second, in case a peer needs them.
    cluster.run_ms(1_000);
    assert!(is_trimmed(&cluster));
    assert!(load(&mut cluster, 0, HALF) < LIMIT / 10);
    assert!(is_trimmed(&cluster));
}

#[test]
fn the_log_stays_whole_if_the_leader_cannot_save_or_a_member_cannot_load() {
    for hosts in [[None; 4], [Some(OnStepDown::Reload); 4], [SAVES, SAVES, SAVES, None]] {
        let mut cluster = shard(hosts, false);
        load(&mut cluster, 0, HALF);
        kill(&mut cluster, 3);
        load(&mut cluster, 0, 20);
        assert!(is_whole(&cluster), "{hosts:?}");
    }
}

#[test]
fn a_member_that_is_briefly_away_catches_up_from_the_log_of_the_next_leader() {
    for away in [2, 3] {
        let mut cluster = shard([SAVES; 4], false);
        load(&mut cluster, 0, HALF);
        assert!(is_trimmed(&cluster));
        behind_a_firewall(&mut cluster, away, |cluster| {
            load(cluster, 0, HALF);
            kill(cluster, 0);
            cluster.run_ms(1_000);
        });
        assert_eq!(cluster.hosts[&away].count(), 2 * HALF);
    }
}

#[test]
fn the_log_shrinks_again_when_a_member_stays_away() {
    let mut cluster = shard([SAVES; 4], false);
    load(&mut cluster, 0, HALF);
    kill(&mut cluster, 2);
    assert!(load(&mut cluster, 0, HALF) > LIMIT / 2);
    cluster.run_ms(30_000);
    assert!(is_trimmed(&cluster));
}

#[test]
fn a_leader_whose_port_refuses_gets_a_part_of_the_memory() {
    let fail_over = |cluster: &mut Cluster, logs| {
        cluster.run_ms(1_000);
        load(cluster, cluster.successor(), logs)
    };
    let [mut briefly, mut for_good] = [(); 2].map(|()| shard([SAVES; 4], false));
    load(&mut briefly, 0, HALF);
    behind_a_firewall(&mut briefly, 0, |cluster| _ = fail_over(cluster, 20));
    assert_eq!(briefly.hosts[&0].count(), HALF + 20);

    load(&mut for_good, 0, HALF);
    kill(&mut for_good, 0);
    assert!(fail_over(&mut for_good, HALF) < LIMIT / 5);
    assert!(is_trimmed(&for_good));
}

#[test]
fn with_data_directories_nothing_stays_in_memory_for_a_member_that_has_ended() {
    let mut cluster = shard([None; 4], true);
    kill(&mut cluster, 2);
    assert!(load(&mut cluster, 0, HALF) < LIMIT / 10);
    cluster.start(2);
    cluster.run_ms(1_000);
    assert_eq!(cluster.hosts[&2].count(), HALF);
    assert!(is_trimmed(&cluster));
}
