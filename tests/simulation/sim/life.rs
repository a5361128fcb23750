//! One start of one process: the replica with what the runtime puts around it (intakes, apply workers, a clock,
//! a log writer), without threads.

use std::collections::VecDeque;

use bytes::Bytes;
use mako_raft::ids::{Files, Level, Levels, MemberId, PartitionId, ProcessId, RunId, Slot, Time};
use mako_raft::replica::message::{PeerMessage, Standing};
use mako_raft::replica::notifier::HostReport;
use mako_raft::replica::output::{Gate, WorkItem, Outputs};
use mako_raft::replica::payload::{Chunk, Origin};
use mako_raft::replica::{wire, Replica};
use mako_raft::types::snapshot::{Job, SnapshotEvent};
use raft::eraftpb::MessageType;

use super::invariants::account::Account;
use super::invariants::databases::Holdings;
use super::invariants::snapshots::SnapshotAccount;
use super::describe::describe;
use super::load::{self, LogName, LogPrint};
use super::plan::Load;
use super::random::Random;
use super::schedule::LifeId;
use super::snapshot::database::Effect;
use super::snapshot::host::Host;
use super::snapshot::jobs::Jobs;
use super::trace::Trace;

/// Something that the event loop of a life will look at in its next turn.
#[derive(Debug)]
pub enum Input {
    /// A connection to this run of the process.
    Up(u16, RunId, Levels),
    /// Behind that: the process has these files.
    OtherFiles(u16, Files),
    /// The connection to the process is gone.
    Down(u16),
    /// Behind that: the process has ended, its port says.
    Gone(u16),
    /// A frame from the process.
    Frame(u16, Bytes),
    /// An apply worker has delivered through the slot.
    Delivered(usize, Slot),
    /// The log writer has written through this id.
    Persisted(u64),
    /// The timer fired.
    Tick,
    /// The host asks for something.
    Ask(Ask),
    /// A result of the snapshot store or of a callback.
    Snapshot(SnapshotEvent),
    /// A result of the notifier.
    Host(HostReport),
}

/// What a host can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// `set_preferred_leader`.
    Prefer(Option<u16>),
    /// `upgrade_p1_to_leader`.
    Seek,
    /// `pre_shutdown_step`.
    Goodbye,
    /// The drain time is over.
    Abandon,
    /// The operator's act.
    RestoreAlone,
    /// `mako-raft snapshot`.
    Snapshot,
    /// `mako-raft snapshot --adopt`.
    Adopt,
}

/// A life's own clock: it may run faster or slower than the world's, and starts where it likes.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Its reading at `base_us` of the world's.
    pub origin_us: u64,
    /// Where the world's clock was then.
    pub base_us: u64,
    /// Its pace in millionths of the world's.
    pub pace_ppm: u64,
}

impl Clock {
    /// Its reading at `now_us` of the world's.
    pub fn read(&self, now_us: u64) -> Time {
        Time(self.origin_us + (now_us - self.base_us) * self.pace_ppm / 1_000_000)
    }

    /// From now on at another pace.
    pub fn set_pace(&mut self, now_us: u64, pace_ppm: u64) {
        self.origin_us = self.read(now_us).0;
        self.base_us = now_us;
        self.pace_ppm = pace_ppm;
    }
}

/// What an apply worker has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Call back for logs, the last of which has this slot.
    Deliver { slot: Slot, logs: Effect, executed_here: bool },
    /// Wait until this save or load is over.
    Snapshot(Job),
}

/// One partition's queue towards its callback.
#[derive(Debug, Default)]
pub struct ApplyWorker {
    pub waiting: VecDeque<Work>,
    /// A callback is running or blocked.
    pub busy: bool,
    /// It does not return for now.
    pub blocked: bool,
    /// The callbacks have returned through here.
    pub done: Slot,
    /// Told to the replica.
    pub told: Slot,
    /// The last slot handed over that another run executed.
    pub last_foreign: Slot,
}

/// One partition's queue towards the replica.
#[derive(Debug, Default)]
pub struct Intake {
    /// The first chunks, which were waiting when the gate closed.
    closed_chunks: usize,
    /// Accepted and not yet submitted to the replica.
    pub chunks: VecDeque<Chunk>,
    /// Their bytes.
    pub bytes: usize,
    /// Logs that end in them.
    pub logs: u64,
    /// Logs accepted so far.
    pub tickets: u64,
}

/// Whether a life runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pulse {
    /// It does.
    Running,
    /// Stopped for a while.
    Paused,
    /// Over.
    Ended,
}

/// One start of one process.
pub struct Life {
    pub features: super::features::Features,
    /// Which.
    pub id: LifeId,
    /// Of this process.
    pub process: u16,
    /// Its run.
    pub run: RunId,
    /// Those that its version speaks.
    pub levels: Levels,
    /// Which of the shard's files it was started with.
    pub edition: usize,
    /// The shard's level, by what it has applied.
    pub level: Level,
    /// Whether it runs.
    pub pulse: Pulse,
    /// The real thing.
    pub replica: Replica,
    /// Its clock.
    pub clock: Clock,
    /// What the next turn looks at.
    pub inbox: VecDeque<Input>,
    /// A turn is planned.
    pub turn_planned: bool,
    /// The peers whose links went down in the last turn, after a tick that still saw them.
    pub down_after_tick: Vec<u16>,
    /// A look at what waits for entries is planned.
    pub commit_due_planned: bool,
    /// Ticks that its loop has slept through since the last one.
    pub slept: u32,
    /// Whether submissions are accepted.
    pub gate: Gate,
    /// Queues towards the replica.
    pub intakes: Vec<Intake>,
    /// Queues towards the callbacks.
    pub workers: Vec<ApplyWorker>,
    /// What was promised and what came of it.
    pub account: Account,
    /// What it has of the shard's logs.
    pub holdings: Holdings,
    /// Its host, if that has snapshots.
    pub host: Option<Host>,
    /// Its snapshot store and jobs, until it ends.
    pub jobs: Option<Jobs>,
    /// What the snapshot invariants remember of it.
    pub snapshots: SnapshotAccount,
    /// It said goodbye.
    pub leaving: bool,
    /// Its log writer is at work on the writes through this id.
    pub writing: Option<u64>,
    /// Id of the last write that came out.
    pub last_write: u64,
    /// First partition's number.
    pub first_partition: u32,
    /// At its start, the stored snapshot was ahead of the commit index on its disk.
    pub found_snapshot_ahead: bool,
    /// Its undeclared host has had an early log committed, so its database is no snapshot source.
    pub has_stale_log: bool,
    /// It has loaded the stored snapshot although its Raft log was complete.
    pub has_skipped_replay: bool,
    /// It promised or accepted something while the shard formed.
    pub took_part: bool,
    /// It accepted another process's lineage.
    pub accepted_a_lineage: bool,
    /// The lineage that it belongs to.
    pub lineage: Option<u64>,
    /// It heard of a later generation that began from its lineage.
    pub met_descendant: bool,
    /// Its Raft id there.
    pub member: Option<MemberId>,
    /// Its draws.
    pub random: Random,
}

impl Life {
    /// Accepts a burst of logs for a partition, as the gate and the intake's bound allow. Returns how many.
    pub fn accept(&mut self, partition: usize, load: &Load, count: u64) -> u64 {
        let mut logs = Vec::new();
        let mut bytes = self.intakes[partition].bytes;
        for _ in 0..count {
            if bytes >= load.intake_bytes {
                break;
            }
            let length = load::choose_length(load, &mut self.random);
            bytes += length;
            logs.push(length);
        }
        self.accept_lengths(partition, load.fragment_bytes, &logs)
    }

    /// Accepts logs of these lengths.
    pub fn accept_lengths(&mut self, partition: usize, fragment_bytes: usize, lengths: &[usize]) -> u64 {
        if self.refuses_logs() || self.gate == Gate::Hold || self.leaving || lengths.is_empty() {
            return 0;
        }
        match &self.host {
            Some(host) if !host.is_idle() => return 0,
            Some(_) => {
                lengths.iter().for_each(|&length| self.execute(partition, length));
                self.submit_batch(partition, fragment_bytes);
            }
            None => {
                let logs: Vec<Bytes> = lengths.iter().map(|&length| self.compose(partition, length)).collect();
                self.enqueue(partition, fragment_bytes, &logs);
            }
        }
        lengths.len() as u64
    }

    /// The gate refuses transactions. No simulated log is a no-op.
    pub fn refuses_logs(&self) -> bool {
        matches!(self.gate, Gate::Closed { .. } | Gate::NoOps { .. })
    }

    /// Its host, which must have snapshots.
    pub fn host(&mut self) -> &mut Host {
        self.host.as_mut().expect("the host has snapshot callbacks")
    }

    /// Its snapshot store and jobs.
    pub fn jobs(&mut self) -> &mut Jobs {
        self.jobs.as_mut().expect("the process is running")
    }

    /// The host executes a transaction whose log has this length.
    pub fn execute(&mut self, partition: usize, length: usize) {
        let log = self.compose(partition, length);
        self.host().execute(partition, log);
    }

    /// The host submits its batch, which is accepted or refused. Returns false if it has to wait.
    pub fn submit_batch(&mut self, partition: usize, fragment_bytes: usize) -> bool {
        if self.leaving || self.refuses_logs() {
            self.host().refuse_batch(partition);
        } else if self.gate == Gate::Hold {
            return false;
        } else {
            let logs = self.host().take_batch(partition);
            self.enqueue(partition, fragment_bytes, &logs);
        }
        true
    }

    fn compose(&mut self, partition: usize, length: usize) -> Bytes {
        let id = PartitionId(self.first_partition + partition as u32);
        self.intakes[partition].tickets += 1;
        let name = LogName { run: self.run, partition: id, ticket: self.intakes[partition].tickets };
        load::compose(name, length).into()
    }

    fn enqueue(&mut self, partition: usize, fragment_bytes: usize, logs: &[Bytes]) {
        let id = PartitionId(self.first_partition + partition as u32);
        logs.iter().for_each(|log| self.account.accepted(partition, LogPrint::of(log)));
        let origin = Origin { process: ProcessId(self.process), run: self.run };
        for chunk in load::pack(origin, id, logs, fragment_bytes) {
            let intake = &mut self.intakes[partition];
            intake.bytes += chunk.queued_bytes;
            intake.logs += u64::from(chunk.logs);
            self.account.queued(partition, chunk.queued_bytes);
            intake.chunks.push_back(chunk);
        }
    }

    /// A tick comes, and its loop sleeps through it since nobody waits for it.
    pub fn sleeps_through_tick(&mut self) -> bool {
        let is_idle = self.inbox.is_empty() && !self.turn_planned && !self.leaving && !self.replica.has_work();
        let sleeps = is_idle && self.slept + 1 < self.replica.ticks_until_due();
        self.slept += u32::from(sleeps);
        sleeps
    }

    /// One turn of the event loop: takes up to `inputs` inputs, fills the outboxes, and advances the replica.
    pub fn turn(
        &mut self,
        now_us: u64,
        inputs: usize,
        out: &mut Outputs,
        trace: &mut Trace,
    ) -> Result<(), String> {
        self.surrender_closed_chunks();
        self.replica.begin_turn(self.clock.read(now_us));
        let slept = std::mem::take(&mut self.slept);
        if slept > 0 {
            self.replica.pass_ticks(self.clock.read(now_us), slept);
        }
        for refusal in self.host.iter_mut().flat_map(Host::take_refusals) {
            trace.minor(now_us, self.process, || format!("has refused a log: {refusal:?}"));
            self.replica.log_refused(refusal);
        }
        let mut has_ticked = slept > 0;
        self.down_after_tick.clear();
        for _ in 0..inputs {
            let Some(input) = self.inbox.pop_front() else { break };
            match input {
                Input::Tick => has_ticked = true,
                Input::Down(process) if has_ticked => self.down_after_tick.push(process),
                _ => {}
            }
            self.feed(input, now_us, trace)?;
        }
        self.drain_intakes(false);
        // As the event loop does: also when there is no work, since time alone changes the gate.
        self.replica.advance(out);
        Ok(())
    }

    fn feed(&mut self, input: Input, now_us: u64, trace: &mut Trace) -> Result<(), String> {
        match input {
            Input::Up(process, run, levels) => {
                trace.minor(now_us, self.process, || format!("is connected to p{process}"));
                self.replica.peer_up(ProcessId(process), run, levels);
            }
            Input::OtherFiles(process, files) => self.replica.peer_has_files(ProcessId(process), files),
            Input::Down(process) => {
                trace.minor(now_us, self.process, || format!("is not connected to p{process} any more"));
                self.replica.peer_down(ProcessId(process));
            }
            Input::Gone(process) => {
                trace.minor(now_us, self.process, || format!("finds that p{process} has ended"));
                self.replica.peer_gone(ProcessId(process));
            }
            Input::Frame(from, frame) => {
                let (_, message) = wire::decode(frame).map_err(|error| error.to_string())?;
                trace.minor(now_us, self.process, || format!("<- p{from} {}", describe(&message)));
                // A leadership may come and go within one turn: what the replica says of it is its last word.
                self.met_descendant |= is_of_descendant(&message, self.lineage);
                self.account.knew_other_leader |= speaks_as_leader(&message, self.account.term) || self.met_descendant;
                self.holdings.hears(from, &message, now_us);
                self.replica.receive(ProcessId(from), message);
            }
            Input::Delivered(partition, slot) => {
                self.workers[partition].told = slot;
                self.replica.delivered(PartitionId(self.first_partition + partition as u32), slot);
            }
            Input::Persisted(write) => self.replica.persisted(write),
            Input::Tick => self.replica.tick(self.clock.read(now_us)),
            Input::Snapshot(event) => {
                trace.minor(now_us, self.process, || format!("is told: {:.160}", format!("{event:?}")));
                self.drain_intakes(false);
                self.replica.snapshot_event(event);
            }
            Input::Host(report) => {
                trace.minor(now_us, self.process, || format!("is told: {report:?}"));
                self.drain_intakes(matches!(report, HostReport::Paused(_)));
                self.replica.host_reported(report);
            }
            Input::Ask(ask) => {
                if let Err(why) = self.ask(ask) {
                    trace.story(now_us, self.process, || format!("refuses that: {why}"));
                }
            }
        }
        Ok(())
    }

    /// Each speaks the level that the other one's shard has reached: else they part in the handshake.
    pub fn understands(&self, other: &Life) -> bool {
        self.levels.contains(other.level) && other.levels.contains(self.level)
    }

    /// It has said goodbye, or was told to.
    pub fn leaves(&self) -> bool {
        let is_told = self.inbox.iter().any(|input| matches!(input, Input::Ask(Ask::Goodbye)));
        self.leaving || is_told
    }

    fn ask(&mut self, ask: Ask) -> Result<(), String> {
        match ask {
            Ask::Prefer(process) => self.replica.set_preferred(process.map(ProcessId)),
            Ask::Goodbye => {
                self.leaving = true;
                self.replica.say_goodbye();
            }
            Ask::Abandon => {
                self.drain_intakes(true);
                self.replica.abandon_undecided();
            }
            // Refusal is an answer too; what matters is what the replica then does.
            Ask::Seek => return self.replica.seek_leadership().map_err(|why| format!("{why:?}")),
            Ask::RestoreAlone => return self.replica.restore_alone(),
            Ask::Snapshot => return self.replica.request_snapshot(false),
            Ask::Adopt => {
                self.replica.request_snapshot(true)?;
                self.snapshots.allow_adoption();
            }
        }
        Ok(())
    }

    /// Moves chunks on as the event loop does: while wanted, or all of them once the gate is closed or
    /// held, or `whatever` they want.
    fn drain_intakes(&mut self, whatever: bool) {
        let all = whatever || matches!(self.gate, Gate::Closed { .. } | Gate::Hold);
        for (index, intake) in self.intakes.iter_mut().enumerate() {
            let partition = PartitionId(self.first_partition + index as u32);
            while !intake.chunks.is_empty() && (all || self.replica.wants(partition)) {
                let chunk = intake.chunks.pop_front().expect("not empty");
                intake.bytes -= chunk.queued_bytes;
                intake.logs -= u64::from(chunk.logs);
                self.features.submit(&mut self.replica, chunk);
            }
        }
        if self.gate == Gate::Hold && self.intakes.iter().all(|intake| intake.chunks.is_empty()) {
            self.replica.intakes_drained();
        }
    }

    /// A closed gate ends what is in the intakes, even if it opens again before the next turn. Returns whether there was any.
    pub fn close_intakes(&mut self) -> bool {
        self.intakes.iter_mut().for_each(|intake| intake.closed_chunks = intake.chunks.len());
        self.intakes.iter().any(|intake| intake.closed_chunks > 0)
    }

    fn surrender_closed_chunks(&mut self) {
        for intake in &mut self.intakes {
            for chunk in intake.chunks.drain(..std::mem::take(&mut intake.closed_chunks)) {
                intake.bytes -= chunk.queued_bytes;
                intake.logs -= u64::from(chunk.logs);
                self.replica.surrender(chunk);
            }
        }
    }

    /// Puts an item into its apply worker. Returns the apply worker's number when it has work now.
    pub fn hand_over(&mut self, item: &WorkItem, logs: Effect) -> Option<usize> {
        let index = (item.partition().0 - self.first_partition) as usize;
        let delivery = match item {
            WorkItem::Deliver(delivery) => delivery,
            WorkItem::Lost { .. } | WorkItem::Unknown { .. } => return None,
            WorkItem::Digest { .. } => unreachable!("only the bank has a digest"),
            WorkItem::Save { number, .. } | WorkItem::Load { number, .. } => {
                self.workers[index].waiting.push_back(Work::Snapshot(Job(*number)));
                return None;
            }
        };
        let last = Slot(delivery.first_slot.0 + u64::from(delivery.body.logs()) - 1);
        let worker = &mut self.workers[index];
        worker.waiting.push_back(Work::Deliver { slot: last, logs, executed_here: delivery.executed_here });
        if !delivery.executed_here {
            worker.last_foreign = last;
        } else if let Some(host) = &mut self.host {
            host.queue_own(index, logs);
        }
        Some(index)
    }

    /// Logs that wait in the intakes.
    pub fn intake_logs(&self) -> u64 {
        self.intakes.iter().map(|intake| intake.logs).sum()
    }
}

/// Only a leader of a term that is not over sends this.
fn speaks_as_leader(message: &PeerMessage, term: u64) -> bool {
    let PeerMessage::Raft(_, message) = message else { return false };
    let kind = message.get_msg_type();
    matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat) && message.term >= term
}

/// The sender belongs to a later generation that continues `lineage`.
fn is_of_descendant(message: &PeerMessage, lineage: Option<u64>) -> bool {
    let PeerMessage::Standing(Standing { member: Some((theirs, _)), .. }) = message else { return false };
    lineage.is_some_and(|ours| theirs.ancestors.contains(&ours))
}

/// A message as the wire carries it: one frame, and its lane.
pub fn frame(message: &PeerMessage) -> (Bytes, mako_raft::types::link::Lane) {
    let frame = wire::encode(mako_raft::ids::GroupId(0), message);
    let bytes = frame.joined();
    assert_eq!(bytes.len(), frame.len, "a frame's length is that of its parts");
    (Bytes::from(bytes), frame.lane)
}
