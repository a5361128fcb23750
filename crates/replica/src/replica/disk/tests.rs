use raft::eraftpb::Entry;

use super::{Budget, Claim, Compaction, Judgement, Observation, SnapshotSizes};
use crate::ids::{ProcessId, Time};
use crate::types::disk::{DiskReadings, DiskReport, DiskState, Probes, Space};
use crate::types::durable::Write;

const SEGMENT: u64 = 1 << 20;
const ME: ProcessId = ProcessId(0);

fn space(free_segments: u64, log_segments: u64) -> Option<Space> {
    let (free_bytes, log_bytes) = (free_segments * SEGMENT, log_segments * SEGMENT);
    Some(Space { free_bytes, log_bytes, segment_bytes: SEGMENT, allocated_bytes: 0 })
}

fn snapshots(stored_segments: u64, draft_segments: u64) -> Compaction {
    let (stored, draft) = (stored_segments * SEGMENT, draft_segments * SEGMENT);
    Compaction::Snapshots(SnapshotSizes { stored, draft, download: 0 })
}

fn budget(space: Option<Space>, compaction: Compaction) -> Budget {
    let mut budget = Budget::default();
    budget.set_space(space);
    budget.set_compaction(compaction);
    budget
}

fn log() -> Entry {
    Entry { data: vec![1; SEGMENT as usize / 2].into(), ..Entry::default() }
}

#[test]
fn the_reserve_covers_a_database_that_every_log_has_enlarged() {
    let reserve = |log, compaction| budget(space(99, log), compaction).reserve_bytes() / SEGMENT;
    assert_eq!([0, 5, 20].map(|log| reserve(log, snapshots(8, 0))), [17, 22, 49]);
    assert_eq!([Compaction::HostFiles, Compaction::Never].map(|it| reserve(20, it)), [9, 5]);
    let is_short = |free| budget(space(free, 5), snapshots(8, 0)).is_short();
    assert_eq!([22, 23].map(is_short), [true, false]);
}

#[test]
fn half_of_the_disk_is_left_however_long_a_save_takes() {
    for stored in [0, 5, 21, 25] {
        let is_short =
            |&log: &u64| budget(space(64 - stored - log, log), snapshots(stored, 0)).is_short();
        let log = (0..).find(is_short).unwrap();
        assert!(log >= 2 && 64 - stored - log >= 32, "{stored} and {log}");
    }
}

#[test]
fn the_estimate_gives_way_to_what_a_save_needs_but_the_last_size_does_not() {
    let may_write = |free| budget(space(free, 20), snapshots(8, 0)).essential_bytes() > 0;
    assert_eq!([14, 13, 11].map(may_write), [true, false, false]);
    assert_eq!([10, 5].map(may_write), [true, false], "no snapshot would fit");
}

#[test]
fn a_leader_that_leaves_keeps_space_for_the_growth_unless_that_is_gone() {
    let may_write = |free| budget(space(free, 20), snapshots(8, 0)).drainable_bytes() > 0;
    assert_eq!([34, 33, 30, 20].map(may_write), [true, false, false, true]);
}

#[test]
fn a_draft_takes_the_space_that_was_reserved_for_it() {
    let mut budget = budget(space(23, 0), snapshots(8, 0));
    let slack = budget.slack().unwrap().bytes;
    budget.set_compaction(snapshots(8, 6));
    assert_eq!(budget.slack().unwrap().bytes, slack, "the measurement does not show the draft yet");
    budget.set_space(space(17, 0));
    assert_eq!(budget.slack().unwrap().bytes, slack);
}

#[test]
fn each_claimant_leaves_half_of_the_allowance_to_the_next() {
    let (mut budget, mut id) = (budget(space(40, 20), snapshots(8, 0)), 0);
    let mut logs_for = |budget: &mut Budget, claimants: &[u16]| {
        budget.set_claimants(claimants.iter().map(|&it| ProcessId(it)).collect(), Claim::Allowance);
        let first = id;
        while budget.writable_bytes() > 0 {
            id += 1;
            budget.write_issued(&Write { id, entries: vec![log()], ..Write::default() });
            budget.written(id);
        }
        id - first
    };
    assert_eq!([&[][..], &[1], &[1], &[1, 2]].map(|it| logs_for(&mut budget, it)), [0, 4, 0, 2]);
    assert_eq!([3, 4, 5].map(|it| logs_for(&mut budget, &[it])), [1, 1, 1]);
    budget.set_space(space(41, 19));
    assert_eq!(logs_for(&mut budget, &[1, 2]), 4, "a compaction renews it");
}

#[test]
fn unwritten_entries_count_until_they_are_on_disk() {
    let mut budget = budget(space(9, 0), Compaction::Never);
    budget.write_issued(&Write { id: 7, entries: vec![log(), log()], ..Write::default() });
    budget.written(6);
    assert_eq!((budget.writable_bytes(), budget.is_short()), (0, false));
    budget.written(7);
    assert_eq!(budget.writable_bytes(), SEGMENT);
}

#[test]
fn an_append_is_cut_at_the_first_log_that_does_not_fit() {
    let (mut budget, control) = (budget(space(9, 0), Compaction::Never), Entry::default());
    let mut entries = vec![log(), log(), control.clone(), log(), control.clone()];
    budget.admit(&mut entries);
    assert_eq!(entries.len(), 3);
    let mut entries = vec![control, log()];
    budget.admit(&mut entries);
    assert_eq!(entries.len(), 1, "the first append is not written yet");
}

/// A replica with two other voters, which is ticked once a second.
struct Bench {
    disk: Judgement,
    seconds: u64,
    probes: u64,
    is_short_of_space: bool,
    expects_compaction: bool,
    is_writing_snapshot: bool,
    failures: u64,
    peers: [DiskReport; 2],
}

impl Bench {
    fn new(peer_ms: u64) -> Self {
        Self {
            disk: Judgement::new(ME),
            seconds: 0,
            probes: 0,
            is_short_of_space: false,
            expects_compaction: false,
            is_writing_snapshot: false,
            failures: 0,
            peers: [DiskReport { state: DiskState::Healthy, sync_us: Some(1_000 * peer_ms) }; 2],
        }
    }

    /// Each second finishes a probe of `probe_ms`, if that is given.
    fn run(&mut self, seconds: u64, probe_ms: Option<u64>) -> DiskState {
        for _ in 0..seconds {
            self.seconds += 1;
            self.probes += u64::from(probe_ms.is_some());
            let probes = Probes { count: self.probes, last_us: probe_ms.map(|ms| 1_000 * ms) };
            self.disk.set_readings(&DiskReadings {
                probes: Some(probes),
                failures: self.failures,
                ..Default::default()
            });
            self.disk.tick(&Observation {
                now: Time(0).plus_millis(1_000 * self.seconds),
                elapsed_ms: 1_000,
                stalled_ms: 0,
                is_short_of_space: self.is_short_of_space,
                expects_compaction: self.expects_compaction,
                is_writing_snapshot: self.is_writing_snapshot,
                voters: &[(ProcessId(1), Some(self.peers[0])), (ProcessId(2), Some(self.peers[1]))],
                quorum: 2,
            });
        }
        self.disk.state()
    }
}

#[test]
fn a_disk_is_slow_only_if_that_lasts_and_stands_out() {
    assert_eq!(Bench::new(1).run(5, Some(200)), DiskState::Slow);
    assert_eq!(Bench::new(1).run(4, Some(200)), DiskState::Healthy);
    assert_eq!(Bench::new(1).run(60, Some(19)), DiskState::Healthy);
    assert_eq!(Bench::new(100).run(60, Some(200)), DiskState::Healthy);
    let mut saving = Bench { is_writing_snapshot: true, ..Bench::new(1) };
    assert_eq!(saving.run(60, Some(200)), DiskState::Healthy);
}

#[test]
fn a_slow_leader_yields_only_to_a_voter_that_has_been_quick_for_a_minute() {
    let mut bench = Bench::new(1);
    (bench.peers[0].sync_us, bench.peers[1].state) = (Some(150_000), DiskState::Hung);
    bench.run(5, Some(200));
    bench.peers[1].state = DiskState::Healthy;
    bench.run(59, Some(200));
    assert_eq!(bench.disk.successors(), []);
    bench.run(1, Some(200));
    assert_eq!(bench.disk.successors(), [ProcessId(2)]);
    assert_eq!(bench.run(59, Some(1)), DiskState::Healthy);
    assert!(bench.disk.is_shunned(ME));
}

#[test]
fn a_disk_that_finishes_no_probe_hangs() {
    let mut bench = Bench::new(1);
    assert_eq!([bench.run(4, None), bench.run(1, None)], [DiskState::Healthy, DiskState::Hung]);
    assert_eq!(bench.run(1, Some(5_000)), DiskState::Healthy);
}

#[test]
fn a_full_leader_yields_only_to_a_majority_that_has_had_space_for_a_while() {
    let mut bench = Bench { is_short_of_space: true, ..Bench::new(1) };
    bench.peers[1].state = DiskState::ShortOfSpace;
    bench.run(60, Some(1));
    bench.peers[1].state = DiskState::Healthy;
    bench.run(4, Some(1));
    assert_eq!(bench.disk.successors(), []);
    bench.run(1, Some(1));
    assert_eq!(bench.disk.successors().len(), 2);
}

#[test]
fn a_full_leader_waits_for_its_compaction_before_it_yields() {
    let mut bench = Bench { is_short_of_space: true, expects_compaction: true, ..Bench::new(1) };
    bench.run(60, Some(1));
    bench.expects_compaction = false;
    bench.run(4, Some(1));
    assert_eq!(bench.disk.successors(), []);
    bench.run(1, Some(1));
    assert_eq!(bench.disk.successors().len(), 2);
}

#[test]
fn a_failed_operation_counts_for_a_while() {
    let mut bench = Bench { failures: 1, ..Bench::new(1) };
    assert_eq!([11, 1].map(|it| bench.run(it, Some(1))), [DiskState::Damaged, DiskState::Healthy]);
}
