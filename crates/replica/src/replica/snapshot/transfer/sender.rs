//! Sends the stored snapshot to peers, without involving the host.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ids::{PartitionId, ProcessId, Time};
use crate::replica::message::StateMessage;
use crate::types::snapshot::{Activity, Job, Progress, StoreTask};

use crate::replica::snapshot::catalog::Stored;
use crate::replica::snapshot::context::{Actions, View};

/// The window that a receiver of level 2 allows. Any other transfer starts with it too.
pub const LEVEL_2_WINDOW_BYTES: u64 = 4 << 20;
/// The credit of any other receiver: it holds this much while its disk writes. That is enough for
/// the default `raft.state_bytes_per_s` over a round trip of 150 ms.
pub const WINDOW_BYTES_MAX: u64 = 40 << 20;
const PART_WINDOW_BYTES_MIN: u64 = 16 << 10;
const PIECE_BYTES: u64 = 256 << 10;
/// After an idle period, the rate limit allows a burst of this duration.
const BURST_US: u64 = 100_000;
/// A running transfer may make up for this much time in which it stayed below the rate limit.
/// That covers TCP's slow start between regions.
const CATCH_UP_US: u64 = 2_000_000;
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
    /// The limit for unacknowledged bytes. Each unfinished part has its own share, because a
    /// receiver of level 2 passes the parts to host callbacks that may wait for each other.
    window: u64,
    total_bytes: u64,
    since: Time,
    heard: Time,
}

/// At most one transfer to each peer, under a common rate limit.
#[derive(Debug)]
pub struct Sender {
    bytes_per_s: u64,
    budget: u64,
    refilled: Time,
    uploads: BTreeMap<ProcessId, Upload>,
}

impl Sender {
    pub fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s, budget: 0, refilled: Time(0), uploads: BTreeMap::new() }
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
        if self.is_idle() {
            self.refill(view.now);
            self.budget = self.budget.min(self.earned_in(BURST_US));
        }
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
        let (window, since) = (LEVEL_2_WINDOW_BYTES, view.now);
        let upload = Upload { number, job, flows, window, total_bytes, since, heard: since };
        self.uploads.insert(to, upload);
    }

    /// Sets the window of the transfer to this peer, if there is one.
    pub fn set_window(&mut self, to: ProcessId, bytes: u64) {
        if let Some(upload) = self.uploads.get_mut(&to) {
            upload.window = bytes.min(WINDOW_BYTES_MAX);
        }
    }

    /// Ends complete parts, and reads as much as the windows and the rate limit allow.
    pub fn poll(&mut self, view: &View, out: &mut Actions) {
        self.refill(view.now);
        let uploads = self.uploads.len().max(1) as u64;
        let share = self.budget / uploads;
        let piece_bytes = (self.earned_in(BURST_US) / uploads / 2).clamp(1, PIECE_BYTES);
        self.uploads.retain(|&to, upload| {
            upload.end_complete_parts(to, out);
            let is_over = upload.flows.is_empty() || view.ms_since(upload.heard) >= IDLE_MS_MAX;
            if !is_over {
                self.budget -= upload.read(share, piece_bytes, out);
            } else if upload.flows.is_empty() {
                out.end_job(upload.job, "the transfer is complete");
            } else {
                upload.refuse(to, "the receiver stopped acknowledging", out);
            }
            !is_over
        });
    }

    fn earned_in(&self, us: u64) -> u64 {
        self.bytes_per_s.saturating_mul(us) / 1_000_000
    }

    fn refill(&mut self, now: Time) {
        let earned = self.earned_in(now.0.saturating_sub(self.refilled.0).min(BURST_US));
        if earned > 0 {
            (self.budget, self.refilled) =
                ((self.budget + earned).min(self.earned_in(CATCH_UP_US)), now);
        }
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
        self.uploads.iter().map(|(&process, upload)| {
            let unsent: u64 = upload.flows.values().map(|flow| flow.length - flow.sent).sum();
            Progress {
                activity: Activity::Sending,
                process,
                bytes: upload.total_bytes - unsent,
                total_bytes: Some(upload.total_bytes),
                elapsed_ms: view.ms_since(upload.since),
            }
        })
    }
}

impl Upload {
    fn end_complete_parts(&mut self, to: ProcessId, out: &mut Actions) {
        self.flows.retain(|&partition, flow| {
            if flow.sent == flow.length {
                out.send_step(to, self.number, StateMessage::Ends(partition, flow.length));
            }
            flow.sent < flow.length
        });
    }

    /// Requests at most `budget` bytes from the store, and returns how many. Only whole pieces
    /// are read: using up every few bytes of budget or window would flood the link with tiny ones.
    fn read(&mut self, budget: u64, piece_bytes: u64, out: &mut Actions) -> u64 {
        let window = (self.window / self.flows.len() as u64).max(PART_WINDOW_BYTES_MIN);
        let mut left = budget;
        for (&partition, flow) in &mut self.flows {
            while flow.requested < flow.length {
                let (job, offset) = (self.job, flow.requested);
                let length = (flow.length - offset).min(piece_bytes).min(window);
                if length > left || offset + length > flow.acknowledged + window {
                    break;
                }
                out.store(StoreTask::Read { job, partition, offset, length: length as usize });
                flow.requested += length;
                left -= length;
            }
        }
        budget - left
    }

    fn refuse(&self, to: ProcessId, reason: &str, out: &mut Actions) {
        out.end_job(self.job, reason);
        out.send_step(to, self.number, StateMessage::Refused(reason.to_owned()));
        out.warn("send", format!("sending the snapshot to {to} failed: {reason}"));
    }
}
