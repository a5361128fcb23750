//! The bulk frames that wait for one peer, and the order in which they are cut into segments.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::compressor::Job;
use super::feedback::{Feedback, Position};
use super::payload::{self, Block};
use super::segment::{FrameId, Header, Segment, Stream, SEGMENT_BYTES_MIN};
use crate::types::wire::Frame;

/// While both streams have data, entries send this many bytes for each byte of a snapshot.
const ENTRIES_WEIGHT: usize = 3;
const SLICES_PER_CALL: usize = 128;

/// A frame that has not been started.
struct Waiting {
    frame: Frame,
    /// By part; empty without compression.
    jobs: Vec<Option<Arc<Job>>>,
}

impl Waiting {
    fn is_ready(&self) -> bool {
        self.jobs.iter().flatten().all(|job| job.block().is_some())
    }

    fn blocks(&self) -> Vec<Block> {
        let compressed = |index: usize| self.jobs.get(index)?.as_ref()?.block().cloned();
        let parts = self.frame.parts.iter().enumerate();
        parts.map(|(index, part)| compressed(index).unwrap_or_else(|| Block::plain(part))).collect()
    }
}

/// The frame that is being cut.
struct Started {
    id: FrameId,
    offset: usize,
    rest: VecDeque<Bytes>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    started: Option<Started>,
    /// The cost of each frame that is started and not delivered, and their sum.
    costs: VecDeque<usize>,
    used_credit: usize,
    /// The cost of all delivered frames.
    delivered_bytes: u64,
    received: Position,
    /// For how long the receiver has reported no progress although segments are on their way.
    stalled_ms: u64,
}

impl Queue {
    fn next_sequence(&self) -> u64 {
        self.received.frames + self.costs.len() as u64
    }

    fn sent(&self) -> Position {
        match &self.started {
            Some(frame) => Position { frames: frame.id.sequence, bytes: frame.offset as u64 },
            None => Position { frames: self.next_sequence(), bytes: 0 },
        }
    }

    fn pop(&mut self) -> Option<Waiting> {
        self.waiting.pop_front().inspect(|next| self.waiting_bytes -= next.frame.len)
    }

    fn start(&mut self, stream: Stream, barrier: u64) -> Option<Started> {
        let blocks = self.pop()?.blocks();
        let is_compressed = blocks.iter().any(Block::is_compressed);
        let rest: VecDeque<Bytes> = payload::encode(blocks).collect();
        let (sequence, length) = (self.next_sequence(), rest.iter().map(Bytes::len).sum());
        let id = FrameId { stream, sequence, barrier, length, is_compressed };
        self.costs.push_back(id.cost());
        self.used_credit += id.cost();
        Some(Started { id, offset: 0, rest })
    }
}

/// The sending half of a link, without its sockets.
pub struct Sender {
    queues: [Queue; 2],
    queue_bytes_max: usize,
    /// Granted by the receiver for each stream. The last frame may exceed it.
    credit: usize,
    /// Positive if the snapshot is behind its share.
    snapshot_deficit: isize,
}

impl Sender {
    /// Each stream queues up to `queue_bytes_max`. Nothing is cut before the first feedback.
    pub fn new(queue_bytes_max: usize) -> Self {
        Self { queues: Default::default(), queue_bytes_max, credit: 0, snapshot_deficit: 0 }
    }

    /// An empty queue takes any frame, so that none is too long for ever.
    pub fn has_space(&self, stream: Stream, bytes: usize) -> bool {
        let waiting = self.queues[stream as usize].waiting_bytes;
        waiting == 0 || waiting + bytes <= self.queue_bytes_max
    }

    /// Queues a frame together with the compression jobs of its parts.
    pub fn push(&mut self, stream: Stream, frame: Frame, jobs: Vec<Option<Arc<Job>>>) {
        let queue = &mut self.queues[stream as usize];
        queue.waiting_bytes += frame.len;
        queue.waiting.push_back(Waiting { frame, jobs });
    }

    /// Nothing of the stream is queued or on a bulk connection.
    pub fn is_idle(&self, stream: Stream) -> bool {
        let queue = &self.queues[stream as usize];
        queue.waiting.is_empty() && queue.costs.is_empty()
    }

    /// Some bytes of the stream have not been cut yet.
    pub fn has_backlog(&self, stream: Stream) -> bool {
        let queue = &self.queues[stream as usize];
        !queue.waiting.is_empty() || queue.started.is_some()
    }

    /// The number and the length of the frames that have not been started.
    pub fn waiting(&self) -> (usize, usize) {
        let [a, b] = &self.queues;
        (a.waiting.len() + b.waiting.len(), a.waiting_bytes + b.waiting_bytes)
    }

    /// Takes the next frame out for the control connection, if `suits` agrees. That keeps the
    /// order only if all earlier frames have been delivered.
    pub fn take_direct(
        &mut self,
        stream: Stream,
        suits: impl FnOnce(&Frame) -> bool,
    ) -> Option<Frame> {
        let queue = &mut self.queues[stream as usize];
        queue.waiting.front().filter(|next| queue.costs.is_empty() && suits(&next.frame))?;
        queue.pop().map(|next| next.frame)
    }

    fn is_ready(&self, stream: Stream, may_start: bool) -> bool {
        let queue = &self.queues[stream as usize];
        let has_credit = queue.used_credit < self.credit;
        queue.started.is_some()
            || may_start && has_credit && queue.waiting.front().is_some_and(Waiting::is_ready)
    }

    /// Whether [`Self::cut`] would yield a segment.
    pub fn can_cut(&self, barrier: Option<u64>) -> bool {
        Stream::ALL.into_iter().any(|stream| self.is_ready(stream, barrier.is_some()))
    }

    /// Appends the next segment and its header to `output`, and returns the segment's length: up
    /// to `bytes_max`, or 0 if nothing is ready. No frame is started without a `barrier`.
    pub fn cut(
        &mut self,
        bytes_max: usize,
        barrier: Option<u64>,
        output: &mut VecDeque<Bytes>,
    ) -> usize {
        let ready = Stream::ALL.map(|stream| self.is_ready(stream, barrier.is_some()));
        let stream = match ready {
            [false, false] => return 0,
            [true, snapshot] if !snapshot || self.snapshot_deficit <= 0 => Stream::Entries,
            _ => Stream::Snapshot,
        };
        let queue = &mut self.queues[stream as usize];
        let frame = queue.started.take().or_else(|| queue.start(stream, barrier?));
        let Some(mut frame) = frame else { return 0 };
        let length = (frame.id.length - frame.offset).min(bytes_max.max(SEGMENT_BYTES_MIN));
        let header = Header::Segment(Segment { frame: frame.id, offset: frame.offset, length });
        output.push_back(Bytes::copy_from_slice(&header.encode()));
        move_bytes(&mut frame.rest, output, length);
        frame.offset += length;
        queue.started = (frame.offset < frame.id.length).then_some(frame);
        self.snapshot_deficit = match stream {
            _ if ready != [true, true] => 0,
            Stream::Entries => self.snapshot_deficit + length as isize,
            Stream::Snapshot => self.snapshot_deficit - (length * ENTRIES_WEIGHT) as isize,
        };
        length
    }

    /// Takes the receiver's report, which came `elapsed_ms` after the previous one.
    pub fn acknowledge(&mut self, report: &Feedback, elapsed_ms: u64) -> Result<(), &'static str> {
        self.credit = usize::try_from(report.credit).unwrap_or(usize::MAX);
        for (queue, received) in self.queues.iter_mut().zip(report.received) {
            if !(queue.received..=queue.sent()).contains(&received) {
                return Err("it acknowledged bulk data that was not sent");
            }
            let is_stalled = received == queue.received && received < queue.sent();
            queue.stalled_ms = if is_stalled { queue.stalled_ms + elapsed_ms } else { 0 };
            let delivered = (received.frames - queue.received.frames) as usize;
            let cost: usize = queue.costs.drain(..delivered).sum();
            queue.used_credit -= cost;
            queue.delivered_bytes += cost as u64;
            queue.received = received;
        }
        Ok(())
    }

    /// The bytes of `stream` that the receiver has reported, including those of an incomplete frame.
    pub fn arrived_bytes(&self, stream: Stream) -> u64 {
        let queue = &self.queues[stream as usize];
        queue.delivered_bytes + queue.received.bytes
    }

    /// For how long the receiver has been waiting for the same missing segment.
    pub fn stalled_ms(&self) -> u64 {
        self.queues[0].stalled_ms.max(self.queues[1].stalled_ms)
    }
}

/// Offers the first buffers to `write`, removes what it took, and returns that length.
pub fn write_front(
    buffers: &mut VecDeque<Bytes>,
    write: impl FnOnce(&[IoSlice<'_>]) -> io::Result<usize>,
) -> io::Result<usize> {
    let slices = buffers.iter().take(SLICES_PER_CALL).map(|bytes| IoSlice::new(bytes));
    let total = write(&slices.collect::<Vec<_>>())?;
    let mut left = total;
    while let Some(front) = buffers.front_mut().filter(|_| left > 0) {
        let written = left.min(front.len());
        front.advance(written);
        left -= written;
        if front.is_empty() {
            buffers.pop_front();
        }
    }
    Ok(total)
}

/// Moves the first `count` bytes without copying them.
fn move_bytes(from: &mut VecDeque<Bytes>, to: &mut VecDeque<Bytes>, mut count: usize) {
    while let Some(front) = from.front_mut().filter(|_| count > 0) {
        let moved = front.split_to(count.min(front.len()));
        count -= moved.len();
        to.extend(moved.has_remaining().then_some(moved));
        if front.is_empty() {
            from.pop_front();
        }
    }
}
