//! Joins the segments from all bulk connections into frames, and delivers those in order.
//!
//! The first segment of a frame allocates its whole payload. Each connection then borrows the range
//! of its segment and receives straight into it, so reordering copies nothing. A compressed frame
//! then goes through a worker thread, and uses its credit until it is delivered.

use std::collections::btree_map::{BTreeMap, Entry};
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::compressor::Workers;
use super::decompression::Decompression;
use super::feedback::Position;
use super::payload::{self, Integrity, Payload, Unpacker};
use super::segment::{FrameId, Segment, Stream};
use crate::memory::Slabs;
use crate::transport::frame::SMALL_BODY_MAX;

/// Each stream decompresses at most this much, and one frame, ahead of its delivery.
const DECOMPRESSED_BYTES_MAX: usize = 8 << 20;

/// A frame whose payload has not been parsed.
struct Partial {
    id: FrameId,
    /// The ranges of the payload by their offset: those that no segment has claimed, and those
    /// that have been received.
    unclaimed: BTreeMap<usize, BytesMut>,
    received: BTreeMap<usize, BytesMut>,
    received_bytes: usize,
}

/// A frame that has arrived completely, as have all before it.
enum Complete {
    Plain(Payload),
    Compressed(Arc<Decompression>),
    /// The error is reported after the earlier frames have been delivered.
    Invalid(&'static str),
}

#[derive(Default)]
struct Sequence {
    delivered: u64,
    /// The next frames to deliver. `frames` has those after them.
    complete: VecDeque<(FrameId, Complete)>,
    frames: BTreeMap<u64, Partial>,
    used_credit: usize,
    /// The size of the buffers for the compressed frames in `complete`.
    decompressed_bytes: usize,
}

impl Sequence {
    fn first_partial(&self) -> u64 {
        self.delivered + self.complete.len() as u64
    }

    fn has_next_payload(&self) -> bool {
        self.frames.get(&self.first_partial()).is_some_and(|it| it.received_bytes == it.id.length)
    }

    fn take_next_payload(&mut self) -> Option<(FrameId, Bytes)> {
        if !self.has_next_payload() || self.decompressed_bytes >= DECOMPRESSED_BYTES_MAX {
            return None;
        }
        let frame = self.frames.remove(&self.first_partial())?;
        let mut payload = BytesMut::new();
        for range in frame.received.into_values() {
            payload.unsplit(range);
        }
        Some((frame.id, payload.freeze()))
    }
}

/// The receiving half of a link, without its sockets.
pub struct Reassembly {
    sequences: [Sequence; 2],
    frame_bytes_max: usize,
    credit: usize,
    slabs: Option<Arc<Slabs>>,
    integrity: Integrity,
    /// Without them, [`Self::deliver`] decompresses.
    workers: Option<Arc<Workers>>,
    unpacker: Unpacker,
}

impl Reassembly {
    /// Each stream holds at most `credit` bytes and one frame. Entries are placed in `slabs`.
    pub fn new(frame_bytes_max: usize, credit: usize, slabs: Option<Arc<Slabs>>) -> Self {
        let (sequences, unpacker) = Default::default();
        let (integrity, workers) = (Integrity::Checksums, None);
        Self { sequences, frame_bytes_max, credit, slabs, integrity, workers, unpacker }
    }

    /// Skips the checksums of payloads, because TLS has authenticated every byte.
    pub(super) fn rely_on_tls(&mut self) {
        self.integrity = Integrity::Tls;
    }

    /// Chooses the threads that decompress. A link that has failed cannot wait for any, so it
    /// removes them to get the frames that have arrived.
    pub(super) fn set_workers(&mut self, workers: Option<Arc<Workers>>) {
        self.workers = workers;
    }

    /// The empty buffer for a segment. Fill it and pass it to [`Self::complete`].
    pub fn claim(&mut self, segment: &Segment) -> Result<BytesMut, &'static str> {
        let Segment { frame: id, offset, length } = *segment;
        let sequence = &mut self.sequences[id.stream as usize];
        let payload_max = payload::bytes_max(self.frame_bytes_max);
        let first_partial = sequence.first_partial();
        let frame = match sequence.frames.entry(id.sequence) {
            Entry::Occupied(frame) => frame.into_mut(),
            _ if id.sequence < first_partial => return Err("a frame was sent twice"),
            _ if id.length > payload_max => return Err("a frame exceeds the size limit"),
            _ if sequence.used_credit + id.length > self.credit + payload_max => {
                return Err("it sent more bulk data than its credit allows");
            }
            Entry::Vacant(place) => {
                sequence.used_credit += id.cost();
                let slabs = self.slabs.as_deref().filter(|_| !id.is_compressed);
                let unclaimed = BTreeMap::from([(0, allocate(slabs, id.stream, id.length))]);
                let received = BTreeMap::new();
                place.insert(Partial { id, unclaimed, received, received_bytes: 0 })
            }
        };
        let range = frame.unclaimed.range_mut(..=offset).next_back();
        let fits = |(start, range): &(&usize, &mut BytesMut)| {
            frame.id == id && offset + length <= **start + range.capacity()
        };
        let (start, before) = range.filter(fits).ok_or("two segments contradict each other")?;
        let mut claimed = before.split_off(offset - start);
        let after = claimed.split_off(length);
        if after.capacity() > 0 {
            frame.unclaimed.insert(offset + length, after);
        }
        Ok(claimed)
    }

    /// Takes back the filled buffer of a segment.
    pub fn complete(&mut self, segment: &Segment, bytes: BytesMut) {
        debug_assert_eq!(bytes.len(), segment.length);
        let frames = &mut self.sequences[segment.frame.stream as usize].frames;
        if let Some(frame) = frames.get_mut(&segment.frame.sequence) {
            frame.received_bytes += bytes.len();
            frame.received.insert(segment.offset, bytes);
        }
    }

    /// The body of the next complete frame, if the control frames before it are among the
    /// `control_frames` that have been delivered.
    pub fn deliver(&mut self, control_frames: u64) -> Result<Option<Bytes>, &'static str> {
        self.parse_complete_frames();
        for sequence in &mut self.sequences {
            let Some((id, frame)) = sequence.complete.front() else { continue };
            let body = match frame {
                _ if id.barrier > control_frames => continue,
                Complete::Plain(payload) => self.unpacker.body(payload, BytesMut::with_capacity),
                Complete::Compressed(job) if self.workers.is_some() && !job.is_done() => continue,
                Complete::Compressed(job) => {
                    sequence.decompressed_bytes -= job.body_bytes();
                    job.finish(&mut self.unpacker)
                }
                Complete::Invalid(error) => Err(*error),
            };
            sequence.delivered += 1;
            sequence.used_credit -= id.cost();
            sequence.complete.pop_front();
            return body.map(Some);
        }
        Ok(None)
    }

    /// Also starts their decompression.
    fn parse_complete_frames(&mut self) {
        for sequence in &mut self.sequences {
            while let Some((id, bytes)) = sequence.take_next_payload() {
                let frame = match Payload::parse(bytes, self.frame_bytes_max, self.integrity) {
                    Ok(payload) if payload.is_compressed() => {
                        let length = payload.body_bytes();
                        sequence.decompressed_bytes += length;
                        let output = allocate(self.slabs.as_deref(), id.stream, length);
                        let job = Arc::new(Decompression::new(payload, output));
                        if let Some(workers) = &self.workers {
                            workers.decompress(&job);
                        }
                        Complete::Compressed(job)
                    }
                    Ok(payload) => Complete::Plain(payload),
                    Err(error) => Complete::Invalid(error),
                };
                sequence.complete.push_back((id, frame));
            }
        }
    }

    /// The next frame of a stream has arrived completely, and [`Self::deliver`] has not seen it.
    pub fn has_complete_frame(&self) -> bool {
        self.sequences.iter().any(Sequence::has_next_payload)
    }

    /// What the sender is told: the delivered frames, and how much of the next one is here.
    pub fn received(&self) -> [Position; 2] {
        self.sequences.each_ref().map(|sequence| {
            let complete = sequence.complete.front().map(|(id, _)| id.length);
            let partial = sequence.frames.get(&sequence.delivered).map(|it| it.received_bytes);
            let bytes = complete.or(partial).unwrap_or(0) as u64;
            Position { frames: sequence.delivered, bytes }
        })
    }
}

/// Only what the log retains comes from slabs: one retained piece keeps its whole slab in memory.
fn allocate(slabs: Option<&Slabs>, stream: Stream, bytes: usize) -> BytesMut {
    match slabs {
        Some(slabs) if stream == Stream::Entries && bytes > SMALL_BODY_MAX => slabs.piece(bytes),
        _ => BytesMut::with_capacity(bytes),
    }
}
