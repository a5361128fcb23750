use raft::eraftpb::Entry;

use super::{Budget, Judgement, Observation, Purpose};
use crate::ids::{ProcessId, Time};
use crate::types::disk::{DiskReadings, DiskReport, DiskState, Probes, Space};
use crate::types::durable::Write;

const SEGMENT: u64 = 1 << 20;
const ME: ProcessId = ProcessId(0);

fn budget(free_segments: u64, snapshot_segments: Option<u64>) -> Budget {
    let mut budget = Budget::default();
    let free_bytes = free_segments * SEGMENT;
    budget.set_space(Some(Space { free_bytes, segment_bytes: SEGMENT, ..Space::default() }));
    budget.set_snapshots(snapshot_segments.map(|it| (it * SEGMENT, 0)));
    budget
}

fn log() -> Entry {
    Entry { data: vec![1; SEGMENT as usize / 2].into(), ..Entry::default() }
}

#[test]
fn ordinary_logs_leave_space_for_the_next_snapshot_and_for_what_its_save_waits_for() {
    let may_write = |free| {
        let budget = budget(free, Some(8));
        [Purpose::Ordinary, Purpose::Save, Purpose::Drain].map(|it| budget.writable_bytes(it) > 0)
    };
    assert_eq!(may_write(19), [true, true, true]);
    assert_eq!(may_write(18), [false, true, true]);
    assert_eq!(may_write(14), [false, false, true]);
    assert_eq!(may_write(5), [false, false, false]);
    assert!(budget(18, Some(8)).is_short() && !budget(6, None).is_short());
}

#[test]
fn a_draft_takes_the_space_that_was_reserved_for_it() {
    let mut budget = budget(19, Some(8));
    let slack = budget.slack().unwrap().bytes;
    let sizes = Some((8 * SEGMENT, 6 * SEGMENT));
    budget.set_snapshots(sizes);
    assert_eq!(budget.slack().unwrap().bytes, slack, "the measurement does not show the draft yet");
    let free_bytes = 13 * SEGMENT;
    budget.set_space(Some(Space { free_bytes, segment_bytes: SEGMENT, ..Space::default() }));
    budget.set_snapshots(sizes);
    assert_eq!(budget.slack().unwrap().bytes, slack);
}

#[test]
fn each_attempt_to_save_leaves_half_of_the_allowance_to_the_next() {
    let mut budget = budget(18, Some(8));
    budget.set_waiting_savers(vec![ProcessId(1)]);
    assert!(budget.writable_bytes(Purpose::Ordinary) > 0);
    let free_bytes = 16 * SEGMENT;
    budget.set_space(Some(Space { free_bytes, segment_bytes: SEGMENT, ..Space::default() }));
    budget.set_waiting_savers(vec![ProcessId(1)]);
    assert_eq!(budget.writable_bytes(Purpose::Ordinary), 0);
    budget.set_waiting_savers(vec![ProcessId(1), ProcessId(2)]);
    assert!(budget.writable_bytes(Purpose::Ordinary) > 0);
}

#[test]
fn unwritten_entries_count_until_they_are_on_disk() {
    let mut budget = budget(9, None);
    budget.write_issued(&Write { id: 7, entries: vec![log(), log()], ..Write::default() });
    budget.written(6);
    assert_eq!((budget.writable_bytes(Purpose::Ordinary), budget.is_short()), (0, false));
    budget.written(7);
    assert_eq!(budget.writable_bytes(Purpose::Ordinary), SEGMENT);
}

#[test]
fn an_append_is_cut_at_the_first_log_that_does_not_fit() {
    let (mut budget, control) = (budget(9, None), Entry::default());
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
    is_writing_snapshot: bool,
    peers: [DiskReport; 2],
}

impl Bench {
    fn new(peer_ms: u64) -> Self {
        Self {
            disk: Judgement::new(ME),
            seconds: 0,
            probes: 0,
            is_short_of_space: false,
            is_writing_snapshot: false,
            peers: [DiskReport { state: DiskState::Healthy, sync_us: Some(1_000 * peer_ms) }; 2],
        }
    }

    /// Each second finishes a probe of `probe_ms`, if that is given.
    fn run(&mut self, seconds: u64, probe_ms: Option<u64>) -> DiskState {
        for _ in 0..seconds {
            self.seconds += 1;
            self.probes += u64::from(probe_ms.is_some());
            let probes = Probes { count: self.probes, last_us: probe_ms.map(|ms| 1_000 * ms) };
            self.disk.set_readings(&DiskReadings { probes: Some(probes), ..Default::default() });
            self.disk.tick(&Observation {
                now: Time(0).plus_millis(1_000 * self.seconds),
                elapsed_ms: 1_000,
                stalled_ms: 0,
                is_short_of_space: self.is_short_of_space,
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
