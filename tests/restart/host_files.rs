//! A member whose host keeps its own files, which are ahead of what the member knows after a crash.

use harness::replicas::{config, P0, P1};
use mako_raft::ids::{Level, LogIndex, ProcessId, Slot, Term};
use mako_raft::replica::control::Control;
use mako_raft::replica::log_start::{LogStart, StreamStart};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Outputs, WorkItem};
use mako_raft::replica::payload::encode_control;
use mako_raft::replica::{Recovered, Replica, ReplicaConfig};
use mako_raft::types::snapshot::{
    Epoch, HostKind, HostProfile, OnStepDown, Provenance, SaveAbility, SnapshotId, SnapshotMessage,
};
use raft::eraftpb::{ConfState, Entry, HardState};

use super::replaying::{entry, id, lineage, origin, TERM};

const ADOPTED: SnapshotId = SnapshotId { index: LogIndex(4), digest: 77 };

/// Each entry has one log, and they alternate between the two partitions.
fn recovered(entries: u64, commit: u64, files: [u64; 2]) -> Recovered {
    Recovered {
        lineage: lineage(),
        member: id(1),
        hard_state: HardState { term: TERM, commit, ..HardState::default() },
        start: None,
        last_index: entries,
        tail: (1..=entries).map(|index| Entry { index, ..entry(index + 2, 2) }).collect(),
        older: None,
        state: None,
        checkpoints: Vec::new(),
        host_has: vec![(P0, Slot(files[0])), (P1, Slot(files[1]))],
    }
}

fn resume(recovered: Recovered) -> Replica {
    let config = ReplicaConfig { durable: true, learners: Vec::new(), ..config(1, origin(1).run) };
    let mut replica = Replica::new(config, Some(recovered)).unwrap();
    replica.set_host_profile(HostProfile {
        partitions: vec![P0, P1],
        kind: HostKind::declared(OnStepDown::SavesAsLeader, false),
        ..HostProfile::default()
    });
    work(&mut replica);
    replica
}

fn work(replica: &mut Replica) -> Vec<WorkItem> {
    let mut out = Outputs::default();
    replica.advance(&mut out);
    while replica.has_work() {
        replica.advance(&mut out);
    }
    out.deliveries
}

/// The snapshot would hold later logs than its slots say, and they would be applied twice.
#[test]
fn no_snapshot_is_saved_until_the_log_has_caught_up_with_the_files() {
    for (commit, may_save) in [(4, false), (6, true)] {
        let mut replica = resume(recovered(6, commit, [2, 3]));
        replica.peer_up(ProcessId(0), origin(0).run);
        let request = SnapshotMessage::Save(LogIndex(4), SaveAbility::Now);
        replica.receive(ProcessId(0), PeerMessage::Snapshot(lineage().id, Box::new(request)));
        let saves = work(&mut replica).iter().any(|item| matches!(item, WorkItem::Save { .. }));
        assert_eq!(saves, may_save, "commit index {commit}");
    }
}

#[test]
fn a_replayed_adoption_replaces_the_files_unless_every_partition_has_passed_it() {
    for (files, is_kept) in [([2, 2], false), ([3, 2], false), ([3, 3], true)] {
        let mut recovered = recovered(7, 7, files);
        let data = encode_control(origin(0), &Control::encode_adopted_snapshot(ADOPTED));
        recovered.tail[4] = Entry { data, ..entry(5, 2) };
        assert_eq!(resume(recovered).has_all_logs(), Some(is_kept), "{files:?}");
    }
}

/// An adoption changes the contents of a partition and not its slot, so the slot does not show
/// whether the process was killed before it had loaded that partition.
#[test]
fn a_received_log_start_after_an_adoption_does_not_prove_that_the_files_were_replaced() {
    let stream = |partition| StreamStart { partition, last_slot: Slot(2), open: None };
    let start = LogStart {
        index: LogIndex(5),
        term: Term(TERM),
        level: Level::CURRENT,
        configuration: ConfState::from(((0..3).map(|process| id(process).get()), [])),
        members: lineage().members,
        highest_member: id(2),
        streams: vec![stream(P0), stream(P1)],
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Epoch { entry: LogIndex(5), adopted: Some(ADOPTED) },
        provenance: Provenance::Clean,
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
    };
    let cases =
        [([3, 2], vec![], false), ([3, 3], vec![], true), ([3, 2], vec![start.index], true)];
    for (files, checkpoints, is_kept) in cases {
        let start = Some(start.clone());
        let recovered = Recovered { start, checkpoints, last_index: 5, ..recovered(0, 5, files) };
        assert_eq!(resume(recovered).has_all_logs(), Some(is_kept), "{files:?}");
    }
}
