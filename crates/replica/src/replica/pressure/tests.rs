use std::collections::VecDeque;

use super::window::INITIAL;
use super::*;
use crate::ids::{LogIndex, PartitionId, ProcessId, RunId, Slot, Term, Time};
use crate::replica::amount::{Allowance, Amount};
use crate::replica::logs::outbox::Outbox;
use crate::replica::payload::{fragments, ChunkWriter, Origin};

const P: PartitionId = PartitionId(0);
const OTHER: PartitionId = PartitionId(1);
const TERM: Term = Term(1);
const COMMAND_BYTES: usize = 30;
const RECEIPT_BYTES: usize = 100;
const REPORT_MS: u64 = 50;
const BLOCKED: u64 = u64::MAX >> 32;

/// An apply worker whose cost follows the number of commands in a log.
#[derive(Default)]
struct Worker {
    command_us: u64,
    /// The commands of each committed log, and its entry.
    queue: VecDeque<(u64, u64)>,
    spent_us: u64,
    slot: u64,
}

impl Worker {
    fn run_one_ms(&mut self) {
        self.spent_us = if self.command_us == BLOCKED { 0 } else { self.spent_us + 1_000 };
        while let Some(&(commands, _)) = self.queue.front() {
            let Some(left) = self.spent_us.checked_sub(commands * self.command_us) else { return };
            (self.spent_us, self.slot) = (left, self.slot + 1);
            self.queue.pop_front();
        }
        self.spent_us = 0;
    }

    fn backlog_ms(&self) -> u64 {
        self.queue.iter().map(|&(commands, _)| commands).sum::<u64>() * self.command_us / 1_000
    }
}

/// One partition's intake, and its workers on the leader and on a follower.
#[derive(Default)]
struct Partition {
    /// The logs that are offered in each millisecond, and the commands in each.
    load: (u64, u64),
    accepted: Amount,
    refused_logs: u64,
    queued_bytes: usize,
    allowance: Allowance,
    /// The commands of each log that is not committed.
    undecided: VecDeque<u64>,
    workers: [Worker; 2],
}

/// A leader and a follower in steps of a millisecond.
struct Model {
    pressure: Pressure,
    outbox: Outbox,
    view: View,
    partitions: [Partition; 2],
    queue_bytes: usize,
    log_memory_bytes: usize,
    round_trip_ms: u64,
    has_quorum: bool,
    /// The partition of each entry, and when it commits.
    entries: Vec<(PartitionId, Time)>,
    commit: u64,
}

impl Model {
    fn new(command_us: [u64; 2], round_trip_ms: u64) -> Self {
        let (delivered, delay_ms) = (LogIndex(0), round_trip_ms + REPORT_MS + 10);
        let workers = || command_us.map(|command_us| Worker { command_us, ..Worker::default() });
        Self {
            pressure: Pressure::new(&[P, OTHER], 1_000, RECEIPT_BYTES),
            outbox: Outbox::new(&[P, OTHER]),
            view: View {
                now: Time(0),
                elapsed_ms: 10,
                commit: delivered,
                delivered,
                successor: Some(Successor { delivered, delay_ms, could_be_elected: true }),
                is_draining: false,
                free_bytes: 1 << 30,
            },
            partitions: [(); 2].map(|()| Partition { workers: workers(), ..Partition::default() }),
            queue_bytes: 64 << 20,
            log_memory_bytes: 1 << 30,
            round_trip_ms,
            has_quorum: true,
            entries: Vec::new(),
            commit: 0,
        }
    }

    fn set_costs(&mut self, command_us: [u64; 2]) {
        for (worker, command_us) in self.partitions[0].workers.iter_mut().zip(command_us) {
            worker.command_us = command_us;
        }
    }

    /// Offers `logs` of `commands` to the first partition in each millisecond.
    fn run(&mut self, ms: u64, logs: u64, commands: u64) -> Run {
        let totals = |it: &Partition| (it.accepted.logs, it.refused_logs, it.workers[0].slot);
        let (before, mut backlog_ms) = (totals(&self.partitions[0]), 0);
        self.partitions[0].load = (logs, commands);
        for step in 0..ms {
            self.step();
            if step.is_multiple_of(REPORT_MS) {
                let workers = self.partitions[0].workers.iter();
                backlog_ms = workers.map(Worker::backlog_ms).fold(backlog_ms, u64::max);
            }
        }
        let after = totals(&self.partitions[0]);
        let (accepted, refused, applied) =
            (after.0 - before.0, after.1 - before.1, after.2 - before.2);
        Run { accepted, refused, applied, backlog_ms }
    }

    fn step(&mut self) {
        self.view.now = self.view.now.plus_millis(1);
        self.commit_entries();
        for partition in [P, OTHER] {
            let workers = &mut self.partitions[partition.0 as usize].workers;
            workers.iter_mut().for_each(Worker::run_one_ms);
            self.pressure.deliver(partition, Slot(workers[0].slot), self.view.now);
            self.submit(partition);
        }
        self.update();
        for chunk in self.outbox.take(TERM, usize::MAX) {
            self.entries.push((chunk.partition, self.view.now.plus_millis(self.round_trip_ms)));
            let index = LogIndex(self.entries.len() as u64);
            self.pressure.propose(&chunk, index, self.view.now);
            self.outbox.proposed(chunk, index, TERM);
        }
        (self.view.delivered, self.view.commit) = (self.delivered(0), LogIndex(self.commit));
        if self.view.now.0.is_multiple_of(1_000 * REPORT_MS) {
            let delivered = self.delivered(1);
            self.view.successor = self.view.successor.map(|it| Successor { delivered, ..it });
        }
        if self.view.now.0.is_multiple_of(10_000) {
            let owner = |index: LogIndex| Some(self.entries.get(index.0 as usize - 1)?.0);
            self.pressure.tick(&self.view, owner);
            self.update();
        }
    }

    fn delivered(&self, replica: usize) -> LogIndex {
        let first = self.partitions.iter().filter_map(|it| it.workers[replica].queue.front());
        LogIndex(first.map(|&(_, index)| index - 1).min().unwrap_or(self.commit))
    }

    fn commit_entries(&mut self) {
        let is_due = |&(_, at): &(PartitionId, Time)| self.has_quorum && at <= self.view.now;
        while self.entries.get(self.commit as usize).is_some_and(is_due) {
            self.commit += 1;
            let (index, mut decided) = (LogIndex(self.commit), Vec::new());
            self.outbox.decide(index, TERM, &mut decided);
            let Partition { undecided, workers, accepted, .. } =
                &mut self.partitions[decided[0].partition.0 as usize];
            for commands in undecided.drain(..decided[0].logs as usize) {
                workers.iter_mut().for_each(|it| it.queue.push_back((commands, index.0)));
            }
            let slot = Slot(accepted.logs - undecided.len() as u64);
            self.pressure.decide(&mut decided[0], (index, slot), self.view.now);
        }
    }

    fn submit(&mut self, id: PartitionId) {
        let partition = &mut self.partitions[id.0 as usize];
        let (offered, commands) = partition.load;
        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        let (log, mut writer) = (
            vec![0; commands.max(1) as usize * COMMAND_BYTES - 5],
            ChunkWriter::new(origin, id, 0),
        );
        let cost = log.len() + 5 + RECEIPT_BYTES;
        while u64::from(writer.logs()) < offered
            && partition.allowance.admits(partition.accepted)
            && partition.queued_bytes + cost <= self.queue_bytes
        {
            writer.push(&log);
            partition.accepted = partition.accepted.plus(Amount::one_log(log.len() + 5));
            partition.queued_bytes += cost;
            partition.undecided.push_back(commands);
        }
        partition.refused_logs += offered - u64::from(writer.logs());
        if !writer.is_empty() {
            let mut chunk = writer.seal();
            chunk.queued_bytes += chunk.logs as usize * RECEIPT_BYTES;
            self.pressure.accept(&mut chunk);
            self.outbox.push(chunk);
        }
    }

    fn update(&mut self) {
        while let Some((id, update)) = self.pressure.take_update(self.log_memory_bytes) {
            let partition = &mut self.partitions[id.0 as usize];
            self.outbox.set_quota(id, update.quota);
            partition.queued_bytes -= update.released_bytes;
            partition.allowance = update.allowance.unwrap_or(partition.allowance);
        }
    }
}

/// Counts of logs, and the longest backlog of committed ones on either replica.
#[derive(Debug)]
struct Run {
    accepted: u64,
    refused: u64,
    applied: u64,
    backlog_ms: u64,
}

#[test]
fn an_overload_on_a_cold_shard_keeps_the_slowest_host_busy_with_a_short_backlog() {
    for command_us in [[1_000, 1_000], [1_000, 1], [1, 1_000], [900, 1_000]] {
        for round_trip_ms in [1, 50, 300] {
            let mut model = Model::new(command_us, round_trip_ms);
            let (first, later) = (model.run(5_000, 50, 1), model.run(20_000, 50, 1));
            let case = format!("{command_us:?}, {round_trip_ms}: {first:?}, {later:?}");
            assert!(first.backlog_ms.max(later.backlog_ms) <= 1_500 + 3 * round_trip_ms, "{case}");
            assert!(later.applied >= 18_000 && later.refused > 0, "{case}");
        }
    }
}

#[test]
fn logs_that_grow_or_shrink_do_not_lengthen_the_backlog() {
    let mut model = Model::new([1_000; 2], 1);
    for commands in [256, 1, 256, 16, 1] {
        model.run(1, 10_000 / commands, commands);
        let run = model.run(10_000, 0, 1);
        assert!(run.backlog_ms <= 1_600 && run.applied * commands >= 8_000, "{commands}: {run:?}");
    }
}

#[test]
fn a_light_load_of_cheap_logs_does_not_open_the_window_for_a_burst_of_slow_ones() {
    let mut model = Model::new([1; 2], 1);
    model.run(10_000, 1, 1);
    model.set_costs([1_000, 1]);
    assert_eq!(model.run(1, 50_000, 1).refused, 0);
    assert!(model.run(5_000, 0, 1).backlog_ms <= 1_300);
}

#[test]
fn a_cheap_host_is_soon_unpaced_at_any_distance_and_nothing_is_refused() {
    for round_trip_ms in [1, 50, 300] {
        let mut model = Model::new([1; 2], round_trip_ms);
        assert_eq!(model.run(8 * (round_trip_ms + REPORT_MS), 100, 1).refused, 0);
        let run = model.run(2_000, 100, 1);
        assert_eq!((run.applied, run.refused), (200_000, 0), "{round_trip_ms}");
    }
}

#[test]
fn the_window_narrows_to_single_logs_and_widens_again() {
    let mut model = Model::new([900_000; 2], 1);
    model.run(1, 200, 1);
    model.run((INITIAL.logs + 16) * 900, 0, 1);
    let run = model.run(18_000, 0, 1);
    assert!(run.applied >= 18 && run.backlog_ms <= 1_800, "{run:?}");
    model.set_costs([1; 2]);
    model.run(1_500, 10, 1);
    assert_eq!(model.run(1_000, 10, 1).applied, 10_000);
}

#[test]
fn a_standing_queue_admits_half_of_what_is_applied_until_it_has_drained() {
    let mut model = Model::new([1_000; 2], 1);
    assert_eq!(model.run(1_000, 10, 1).refused, 0);
    model.run(400, 10, 1);
    let run = model.run(10_000, 10, 1);
    assert!((4_900..5_100).contains(&run.accepted) && run.applied >= 9_900, "{run:?}");
    model.run(10_000, 0, 1);
    assert_eq!(model.run(1, 5_000, 1).refused, 0);
}

#[test]
fn a_blocked_host_accepts_what_fits_into_the_memory_and_the_queue() {
    let mut model = Model::new([BLOCKED, 1], 1);
    (model.queue_bytes, model.view.free_bytes) = (1 << 20, 8 << 20);
    let run = model.run(5_000, 1, 100);
    let bytes = run.accepted as usize * 100 * COMMAND_BYTES;
    assert!((9 << 20..(9 << 20) + 40_000).contains(&bytes), "{run:?}");
    model.set_costs([1; 2]);
    assert_eq!(model.run(2_000, 0, 1).applied, run.accepted);
    assert_eq!((model.partitions[0].queued_bytes, model.pressure.borrowed_bytes()), (0, 0));
}

#[test]
fn a_host_that_blocks_during_a_standing_queue_is_no_longer_limited() {
    let mut model = Model::new([1_000; 2], 1);
    assert!(model.run(2_000, 10, 1).refused > 0);
    model.set_costs([BLOCKED, 1_000]);
    model.run(1_100, 0, 1);
    assert_eq!(model.run(5_000, 10, 1).refused, 0);
}

#[test]
fn a_host_that_submits_under_the_lock_of_apply_keeps_most_of_its_speed() {
    let (mut model, mut applied) = (Model::new([1_000; 2], 1), 0);
    for _ in 0..6_000 {
        let Partition { allowance, accepted, .. } = model.partitions[0];
        model.set_costs([if allowance.admits(accepted) { 1_000 } else { BLOCKED }, 1_000]);
        applied += model.run(10, 2, 1).applied;
    }
    assert!(applied > 50_000, "{applied}");
}

#[test]
fn without_a_successor_entries_grow_with_the_own_window() {
    let mut model = Model::new([1; 2], 1);
    model.view.successor = None;
    model.run(500, 100, 1);
    let entries = model.entries.len();
    model.run(500, 100, 1);
    assert_eq!(model.entries.len() - entries, 500);
}

#[test]
fn a_long_log_that_a_new_term_restarts_does_not_wait_for_its_own_fragments() {
    let Model { mut pressure, mut outbox, .. } = Model::new([1; 2], 1);
    let origin = Origin { process: ProcessId(0), run: RunId(1) };
    for mut chunk in fragments(origin, P, &[0; 150_000], 50_000) {
        chunk.queued_bytes += chunk.logs as usize * RECEIPT_BYTES;
        pressure.accept(&mut chunk);
        outbox.push(chunk);
    }
    let first = outbox.take(TERM, 1).remove(0);
    pressure.propose(&first, LogIndex(1), Time(0));
    outbox.proposed(first, LogIndex(1), TERM);
    outbox.set_quota(P, pressure.take_update(1 << 30).unwrap().1.quota);
    assert_eq!(outbox.take(Term(2), usize::MAX).len(), 3);
}

#[test]
fn without_a_quorum_only_the_queue_limits_the_logs() {
    let mut model = Model::new([1; 2], 1);
    (model.has_quorum, model.queue_bytes) = (false, 1 << 20);
    // The receipts need no space in it, except on their way through the intake.
    let logs = model.run(5_000, 10, 1).accepted as usize;
    assert_eq!(logs, (model.queue_bytes - RECEIPT_BYTES) / COMMAND_BYTES);
}

#[test]
fn the_time_without_a_quorum_does_not_make_a_queue_stand() {
    let mut model = Model::new([1_000; 2], 1);
    model.run(500, 10, 1);
    model.has_quorum = false;
    assert_eq!(model.run(5_000, 10, 1).refused, 0);
}

#[test]
fn a_submitter_continues_while_a_loan_is_repaid() {
    let mut model = Model::new([BLOCKED; 2], 50);
    model.queue_bytes = 64 << 10;
    model.run(500, 10, 10);
    assert!(model.pressure.borrowed_bytes() > 1 << 19);
    model.view.free_bytes = 0;
    model.set_costs([10; 2]);
    model.run(200, 10, 10);
    assert!(model.run(300, 10, 10).accepted > 100);
}

#[test]
fn a_drain_proposes_everything() {
    let mut model = Model::new([1_000; 2], 50);
    model.run(500, 100, 1);
    model.view.is_draining = true;
    model.run(70, 0, 1);
    assert_eq!(model.outbox.undecided_logs(), 0);
}

#[test]
fn a_blocked_follower_is_given_up_and_then_catches_up_while_the_shard_continues() {
    let mut model = Model::new([1, BLOCKED], 1);
    model.run(1_500, 2, 1);
    assert_eq!(model.run(5_000, 2, 1).applied, 10_000);
    model.set_costs([1, 1_000]);
    model.run(1_000, 2, 1);
    for _ in 0..25 {
        assert!(model.run(1_000, 2, 1).applied >= 400 && model.pressure.waits_for_successor());
    }
    assert!(model.partitions[0].workers[1].backlog_ms() <= 1_500);
}

#[test]
fn followers_that_pause_do_not_delay_a_cheap_host() {
    let mut model = Model::new([1; 2], 1);
    model.run(1_000, 10, 1);
    model.set_costs([1, BLOCKED]);
    for step in 0..50 {
        assert_eq!(model.run(100, 10, 1).applied, 1_000, "{step}");
    }
}

#[test]
fn a_follower_that_could_not_be_elected_does_not_count() {
    let mut model = Model::new([1, 1_000], 1);
    model.view.successor.as_mut().unwrap().could_be_elected = false;
    assert!(model.run(2_000, 10, 1).applied > 19_900);
}

#[test]
fn each_leadership_begins_with_the_initial_window() {
    let mut model = Model::new([1; 2], 50);
    model.run(1_000, 100, 1);
    model.run(200, 0, 1);
    model.pressure.reset();
    assert!((1..2 * INITIAL.logs).contains(&model.run(90, 100, 1).applied));
    assert!(model.run(1_000, 100, 1).applied > 50_000);
}

#[test]
fn an_overloaded_or_blocked_partition_does_not_delay_another() {
    for command_us in [1_000, BLOCKED] {
        let mut model = Model::new([1; 2], 1);
        model.partitions[1].load = (10, 1);
        model.partitions[1].workers.iter_mut().for_each(|it| it.command_us = command_us);
        model.run(3_000, 1, 1);
        let run = model.run(3_000, 100, 1);
        assert!(run.applied > 299_000 && run.refused == 0, "{command_us}: {run:?}");
    }
}

#[test]
fn receipts_beyond_half_of_the_memory_count_against_the_queue_of_their_partition() {
    let mut model = Model::new([BLOCKED; 2], 1);
    (model.pressure, model.log_memory_bytes) =
        (Pressure::new(&[P, OTHER], 0, RECEIPT_BYTES), 20 * RECEIPT_BYTES);
    model.run(15, 1, 1);
    model.run(5, 0, 1);
    assert_eq!(model.partitions.each_ref().map(|it| it.queued_bytes), [5 * RECEIPT_BYTES, 0]);
}
