//! Sends the stored snapshot to peers, without involving the host.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ids::{LogIndex, PartitionId, ProcessId, Time};
use crate::replica::message::StateMessage;
use crate::types::snapshot::{Activity, DraftProgress, Job, Progress, StoreTask};

use crate::replica::snapshot::catalog::Stored;
use crate::replica::snapshot::context::{Actions, View};

/// The window with which a transfer starts.
pub const FIRST_WINDOW_BYTES: u64 = 4 << 20;
/// The credit of a receiver: it holds this much while its disk writes. That is enough for
/// the default `raft.state_bytes_per_s` over a round trip of 150 ms.
pub const WINDOW_BYTES_MAX: u64 = 40 << 20;
const PART_WINDOW_BYTES_MIN: u64 = 16 << 10;
const PIECE_BYTES: u64 = 256 << 10;
/// A transfer starts with a burst of this duration.
const BURST_US: u64 = 100_000;
/// A running transfer may make up for this much time in which it stayed below the rate limit.
/// That covers TCP's slow start between regions.
const CATCH_UP_US: u64 = 2_000_000;
/// A paced transfer makes up for no more than a late tick.
const PACED_CATCH_UP_US: u64 = 25_000;
/// It doubles its rate in each of its first round trips, as TCP does. Otherwise a queue would form,
/// and arrive as a burst.
pub const RAMP_ROUND_TRIPS: u64 = 8;
/// A receiver that acknowledges nothing for this long no longer keeps the snapshot open.
const IDLE_MS_MAX: u64 = 120_000;

/// Offsets in one part: `acknowledged <= sent <= requested <= length`.
#[derive(Debug)]
struct Flow {
    acknowledged: u64,
    sent: u64,
    /// From the store.
    requested: u64,
    length: u64,
}

#[derive(Debug)]
struct Upload {
    number: u64,
    job: Job,
    /// The parts that have not been sent completely.
    flows: BTreeMap<PartitionId, Flow>,
    /// The limit for unacknowledged bytes. Each unfinished part has its own share.
    window: u64,
    index: LogIndex,
    total_bytes: u64,
    /// The rate of a routine transfer.
    pace: Option<u64>,
    /// The bytes that the rate allows now.
    budget: u64,
    refilled: Time,
    since: Time,
    heard: Time,
}

/// At most one transfer to each peer. Each has its own rate limit, so that the time to distribute a
/// snapshot does not grow with the number of peers.
#[derive(Debug)]
pub struct Sender {
    bytes_per_s: u64,
    uploads: BTreeMap<ProcessId, Upload>,
}

impl Sender {
    pub fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s, uploads: BTreeMap::new() }
    }

    pub fn is_idle(&self) -> bool {
        self.uploads.is_empty()
    }

    /// Starts the receiver's transfer with this number. Parts without an offset start at 0.
    pub fn start(
        &mut self,
        (to, number): (ProcessId, u64),
        stored: &Stored,
        offsets: &BTreeMap<PartitionId, u64>,
        view: &View,
        out: &mut Actions,
    ) {
        self.stop(to, out);
        let flows = stored.manifest.parts.iter().map(|part| {
            let at = offsets.get(&part.partition).map_or(0, |&at| at.min(part.length));
            (
                part.partition,
                Flow { acknowledged: at, sent: at, requested: at, length: part.length },
            )
        });
        let (job, flows, total_bytes) = (out.new_job(), flows.collect(), stored.manifest.bytes());
        out.store(StoreTask::Open(job, stored.id));
        out.info(format!("sending the snapshot at entry {} to {to}", stored.id.index));
        let (window, since) = (FIRST_WINDOW_BYTES, view.now);
        let upload = Upload {
            number,
            job,
            flows,
            window,
            index: stored.id.index,
            total_bytes,
            pace: None,
            budget: earned(self.bytes_per_s, BURST_US),
            refilled: since,
            since,
            heard: since,
        };
        self.uploads.insert(to, upload);
    }

    /// Sets the window of the transfer to this peer, if there is one.
    pub fn set_window(&mut self, to: ProcessId, bytes: u64) {
        if let Some(upload) = self.uploads.get_mut(&to) {
            upload.window = bytes.min(WINDOW_BYTES_MAX);
        }
    }

    /// Sets the rate of each transfer. `None` is full speed.
    pub fn set_paces(&mut self, pace: impl Fn(ProcessId, LogIndex, DraftProgress) -> Option<u64>) {
        for (&to, upload) in &mut self.uploads {
            let progress = DraftProgress { bytes: upload.sent(), total_bytes: upload.total_bytes };
            upload.pace = pace(to, upload.index, progress);
        }
    }

    /// Ends complete parts, and reads as much as the windows and the rate limit allow.
    pub fn poll(&mut self, view: &View, out: &mut Actions) {
        self.uploads.retain(|&to, upload| {
            upload.end_complete_parts(to, out);
            let is_over = upload.flows.is_empty() || view.ms_since(upload.heard) >= IDLE_MS_MAX;
            if !is_over {
                let piece_bytes = upload.refill(self.bytes_per_s, view);
                upload.read(piece_bytes, out);
            } else if upload.flows.is_empty() {
                out.end_job(upload.job, "the transfer is complete");
            } else {
                upload.refuse(to, "the receiver stopped acknowledging", out);
            }
            !is_over
        });
    }

    pub fn receiver_of(&self, job: Job) -> Option<ProcessId> {
        self.uploads.iter().find(|(_, upload)| upload.job == job).map(|(&to, _)| to)
    }

    pub fn data(&mut self, job: Job, part: PartitionId, at: u64, bytes: Bytes, out: &mut Actions) {
        for (&to, upload) in self.uploads.iter_mut().filter(|(_, upload)| upload.job == job) {
            let Some(flow) = upload.flows.get_mut(&part) else { continue };
            flow.sent = at + bytes.len() as u64;
            out.send_step(to, upload.number, StateMessage::Piece(part, at, bytes.clone()));
        }
    }

    pub fn is_sending(&self, to: ProcessId, number: u64) -> bool {
        self.uploads.get(&to).is_some_and(|upload| upload.number == number)
    }

    pub fn acknowledged(&mut self, from: ProcessId, part: PartitionId, bytes: u64, view: &View) {
        let Some(upload) = self.uploads.get_mut(&from) else { return };
        upload.heard = view.now;
        if let Some(flow) = upload.flows.get_mut(&part) {
            flow.acknowledged = bytes.min(flow.sent).max(flow.acknowledged);
        }
    }

    /// Ends the transfer to a receiver that is gone or has ended it.
    pub fn stop(&mut self, to: ProcessId, out: &mut Actions) {
        if let Some(upload) = self.uploads.remove(&to) {
            out.end_job(upload.job, "the receiver has ended the transfer");
        }
    }

    pub fn fail(&mut self, to: ProcessId, reason: &str, out: &mut Actions) {
        if let Some(upload) = self.uploads.remove(&to) {
            upload.refuse(to, reason, out);
        }
    }

    pub fn progress<'a>(&'a self, view: &'a View) -> impl Iterator<Item = Progress> + 'a {
        self.uploads.iter().map(|(&process, upload)| Progress {
            activity: Activity::Sending,
            process,
            bytes: upload.sent(),
            total_bytes: Some(upload.total_bytes),
            elapsed_ms: view.ms_since(upload.since),
        })
    }
}

fn earned(bytes_per_s: u64, us: u64) -> u64 {
    bytes_per_s.saturating_mul(us) / 1_000_000
}

impl Upload {
    fn sent(&self) -> u64 {
        self.total_bytes - self.flows.values().map(|flow| flow.length - flow.sent).sum::<u64>()
    }

    /// Adds to the budget, and returns the size of a piece at the present rate.
    fn refill(&mut self, bytes_per_s_max: u64, view: &View) -> u64 {
        let mut rate = self.pace.map_or(bytes_per_s_max, |pace| pace.min(bytes_per_s_max));
        let piece_bytes = (earned(rate, BURST_US) / 2).clamp(1, PIECE_BYTES);
        let mut budget_max = earned(rate, CATCH_UP_US);
        if self.pace.is_some() {
            let round_trips = view.ms_since(self.since) / view.round_trip_ms.max(1);
            rate >>= RAMP_ROUND_TRIPS.saturating_sub(round_trips);
            budget_max = piece_bytes + earned(rate, PACED_CATCH_UP_US);
        }
        let more = earned(rate, view.now.0.saturating_sub(self.refilled.0).min(BURST_US));
        if more > 0 {
            self.refilled = view.now;
        }
        self.budget = (self.budget + more).min(budget_max);
        piece_bytes
    }

    fn end_complete_parts(&mut self, to: ProcessId, out: &mut Actions) {
        self.flows.retain(|&partition, flow| {
            if flow.sent == flow.length {
                out.send_step(to, self.number, StateMessage::Ends(partition, flow.length));
            }
            flow.sent < flow.length
        });
    }

    /// Requests as much from the store as the budget and the window allow. Only whole pieces
    /// are read: using up every few bytes of budget or window would flood the link with tiny ones.
    fn read(&mut self, piece_bytes: u64, out: &mut Actions) {
        let window = (self.window / self.flows.len() as u64).max(PART_WINDOW_BYTES_MIN);
        for (&partition, flow) in &mut self.flows {
            while flow.requested < flow.length {
                let (job, offset) = (self.job, flow.requested);
                let length = (flow.length - offset).min(piece_bytes).min(window);
                if length > self.budget || offset + length > flow.acknowledged + window {
                    break;
                }
                out.store(StoreTask::Read { job, partition, offset, length: length as usize });
                flow.requested += length;
                self.budget -= length;
            }
        }
    }

    fn refuse(&self, to: ProcessId, reason: &str, out: &mut Actions) {
        out.end_job(self.job, reason);
        out.send_step(to, self.number, StateMessage::Refused(reason.to_owned()));
        out.warn("send", format!("sending the snapshot to {to} failed: {reason}"));
    }
}
