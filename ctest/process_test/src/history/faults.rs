//! The faults. Each begins in a healthy cluster, and leaves all processes running.

use std::time::Duration;

use mako_raft::shard::report::Replica;

use super::cluster::{Cluster, Process, IN_MEMORY, ON_DISK, SHARDS};
use crate::harness::injector::Injector;
use crate::harness::topology;
use crate::terminals::others;

/// How long a lost install is left unnoticed, first by both sides and then by the worker. A correct
/// cluster does nothing meanwhile, so there is no event to wait for. A faulty one needs a few round
/// trips to move its watermark past the transaction.
const UNNOTICED: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    KillLeaderOnDisk,
    KillLeaderInMemory,
    KillFollower,
    /// It must undo its last transactions when it continues.
    FreezeLeader,
    Transfer,
    /// A follower saves beside its replay, is killed, and loads that into an empty database.
    RestartFromSnapshot,
    /// A follower is frozen until it must load a snapshot over its old rows.
    OutrunFollower,
    /// The calls between the shards are delayed, and then all their connections are cut.
    CutCalls,
    /// A worker has committed, and its helper never hears of it.
    LoseInstall,
    /// A leader is lost, and its successor on an empty machine at another address leads. Mako's file stays.
    ReplaceMachine,
}

impl Fault {
    pub const ALL: [Self; 10] = [
        Self::KillLeaderOnDisk,
        Self::KillLeaderInMemory,
        Self::KillFollower,
        Self::FreezeLeader,
        Self::Transfer,
        Self::RestartFromSnapshot,
        Self::OutrunFollower,
        Self::CutCalls,
        Self::LoseInstall,
        Self::ReplaceMachine,
    ];

    /// The proxy cannot find the calls under TLS.
    pub fn needs_plaintext(self) -> bool {
        matches!(self, Self::CutCalls | Self::LoseInstall)
    }

    pub fn inject(self, cluster: &mut Cluster, injector: &mut Injector<Self>) {
        let shard = match self {
            Self::KillLeaderOnDisk | Self::RestartFromSnapshot | Self::ReplaceMachine => ON_DISK,
            Self::KillLeaderInMemory | Self::OutrunFollower => IN_MEMORY,
            _ => injector.one_of(&SHARDS),
        };
        let leader = cluster.leader(shard);
        let follower = Process { shard, replica: injector.one_of(&others(leader.replica)) };
        cluster.say(&format!("{self:?}; the leader is {leader}, and the follower {follower}"));
        match self {
            Self::KillLeaderOnDisk | Self::KillLeaderInMemory => kill(cluster, leader),
            Self::KillFollower => kill(cluster, follower),
            Self::FreezeLeader => {
                cluster.launcher(leader).set_frozen(true);
                cluster.await_service();
                cluster.launcher(leader).set_frozen(false);
            }
            Self::Transfer => {
                cluster
                    .tool(&format!("transfer --to {}", topology::process_name(follower.replica)));
            }
            Self::RestartFromSnapshot => restart_from_snapshot(cluster, follower),
            Self::OutrunFollower => outrun(cluster, follower),
            Self::CutCalls => {
                cut_calls(cluster, Duration::from_micros(injector.between(100..=500)))
            }
            Self::LoseInstall => lose_install(cluster),
            Self::ReplaceMachine => replace_machine(cluster, leader),
        }
    }
}

fn kill(cluster: &mut Cluster, process: Process) {
    cluster.launcher(process).kill();
    cluster.await_service();
    cluster.launch(process);
}

fn replace_machine(cluster: &mut Cluster, process: Process) {
    cluster.launcher(process).kill();
    cluster.await_service();
    let (name, address) = (topology::process_name(process.replica), cluster.relocate(process));
    cluster.shard_tool(
        process.shard,
        &format!("member update -f shard.yml {name} {address} -o shard.yml"),
    );
    cluster.launch(process);
    cluster.await_health();
    cluster.tool(&format!("transfer --to {name}"));
}

fn restart_from_snapshot(cluster: &mut Cluster, process: Process) {
    // A replica with the whole Raft log would replay that instead.
    let first = cluster.first_segment(process).expect("the Raft log has a segment");
    cluster.await_compaction(process.shard, |it| it.first_segment(process).as_ref() > Some(&first));
    let name = topology::process_name(process.replica);
    cluster.shard_tool(process.shard, &format!("snapshot -f shard.yml -P {name}"));
    kill(cluster, process);
    cluster.wait_for("the snapshot to be loaded", |it| loads(it, process).filter(|&it| it > 0));
}

fn outrun(cluster: &mut Cluster, process: Process) {
    let before = cluster.wait_for("a status", |it| loads(it, process));
    // The follower may find all that it lacks in its sockets, and then needs a longer freeze.
    for compactions in 1.. {
        assert!(compactions <= 5, "{process} loads no snapshot");
        cluster.launcher(process).set_frozen(true);
        let peers = others(process.replica).map(|replica| Process { replica, ..process });
        for _ in 0..compactions {
            let last = cluster.wait_for("a status", |it| Some(raft(it, peers[0])?.last_index));
            cluster.await_compaction(process.shard, |it| {
                peers.iter().all(|&peer| raft(it, peer).is_some_and(|it| it.first_in_memory > last))
            });
        }
        cluster.await_service();
        cluster.launcher(process).set_frozen(false);
        cluster.await_health();
        if cluster.wait_for("a status", |it| loads(it, process)) > before {
            return;
        }
    }
}

fn cut_calls(cluster: &mut Cluster, delay: Duration) {
    let proxy = cluster.proxy();
    proxy.set_delay(delay);
    cluster.await_service();
    cluster.wait_for("a connection to cut", |_| (proxy.cut_all() > 0).then_some(()));
    proxy.set_delay(Duration::ZERO);
}

/// The helper alone must keep the watermark below the transaction, and then end the epoch.
fn lose_install(cluster: &mut Cluster) {
    let proxy = cluster.proxy();
    proxy.set_trap();
    let link = cluster.wait_for("an install to withhold", |_| proxy.take_caught_link());
    std::thread::sleep(UNNOTICED);
    link.cut_helper_side();
    link.drain(UNNOTICED);
    link.cut();
}

fn raft(cluster: &Cluster, process: Process) -> Option<Replica> {
    cluster.report(process)?.replica
}

fn loads(cluster: &Cluster, process: Process) -> Option<u64> {
    Some(cluster.report(process)?.snapshot?.counters.loads)
}
