//! The parts of a link that have no sockets. `fuzz/src/link.rs` covers arbitrary timings, and
//! `../tests/striping.rs` whole links.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rand::rngs::SmallRng;
use rand::{RngCore, SeedableRng};

use super::compressor::{Compressor, Workers};
use super::feedback::{Feedback, Position};
use super::payload::{self, Packer, Unpacker};
use super::reassembly::Reassembly;
use super::round_trip::RoundTrip;
use super::segment::{FrameId, Header, Segment, Stream, HEADER_BYTES};
use super::sender::Sender;
use crate::ids::Time;
use crate::types::link::Compression;
use crate::types::wire::{Frame, Part};

const LIMIT: usize = 1 << 20;

fn ms(ms: u64) -> Time {
    Time(0).plus_millis(ms)
}

fn text(bytes: usize) -> Part {
    b"new order ".iter().copied().cycle().take(bytes).collect::<Bytes>().into()
}

fn sender_with_credit(credit: u64) -> Sender {
    let mut sender = Sender::new(usize::MAX);
    sender.acknowledge(&Feedback { credit, ..Feedback::default() }, 0).unwrap();
    sender
}

fn push(sender: &mut Sender, stream: Stream, len: usize) {
    sender.push(stream, Frame { parts: vec![text(len)], len, ..Frame::default() }, Vec::new());
}

fn cut(sender: &mut Sender, bytes_max: usize) -> Option<(Segment, Vec<u8>)> {
    let mut output = VecDeque::new();
    sender.cut(bytes_max, Some(3), &mut output);
    let header = Header::decode(output.pop_front()?[..].try_into().unwrap());
    let Ok(Header::Segment(segment)) = header else { panic!("{header:?}") };
    Some((segment, output.into_iter().flatten().collect()))
}

#[test]
fn segments_in_reverse_order_are_joined_without_a_copy_and_wait_for_the_barrier() {
    let (mut sender, mut receiver) = (sender_with_credit(1), Reassembly::new(LIMIT, 1, None));
    push(&mut sender, Stream::Entries, 10_000);
    let segments: Vec<_> = std::iter::from_fn(|| cut(&mut sender, 3_000)).collect();
    let mut end = None;
    for (segment, bytes) in segments.iter().rev() {
        assert_eq!(receiver.deliver(3), Ok(None));
        let mut buffer = receiver.claim(segment).unwrap();
        buffer.extend_from_slice(bytes);
        end.get_or_insert(buffer.as_ptr_range().end);
        receiver.complete(segment, buffer);
    }
    assert_eq!((segments.len(), receiver.deliver(2)), (4, Ok(None)));
    let body = receiver.deliver(3).unwrap().unwrap();
    assert_eq!((&body, Some(body.as_ptr_range().end)), (&text(10_000).bytes, end));
    assert_eq!(receiver.claim(&segments[0].0), Err("a frame was sent twice"));
}

#[test]
fn a_receiver_refuses_overlaps_and_what_exceeds_its_limits() {
    let mut receiver = Reassembly::new(LIMIT, LIMIT, None);
    let mut claim = |sequence, length, offset| {
        let stream = Stream::Entries;
        let frame = FrameId { stream, sequence, barrier: 0, length, is_compressed: false };
        receiver.claim(&Segment { frame, offset, length: 2_000 }).err()
    };
    assert_eq!(claim(1, 2 * LIMIT, 0), Some("a frame exceeds the size limit"));
    assert_eq!((claim(1, LIMIT, 4_000), claim(1, LIMIT, 2_000)), (None, None));
    for (length, offset) in [(LIMIT, 2_000), (LIMIT, 1), (LIMIT, 5_999), (LIMIT - 1, 8_000)] {
        assert_eq!(claim(1, length, offset), Some("two segments contradict each other"));
    }
    assert_eq!(claim(2, LIMIT, 0), None);
    assert_eq!(claim(3, LIMIT, 0), Some("it sent more bulk data than its credit allows"));
}

#[test]
fn every_flipped_bit_of_a_header_or_payload_is_noticed() {
    let mut sender = sender_with_credit(1);
    push(&mut sender, Stream::Snapshot, 50);
    let (segment, payload) = cut(&mut sender, LIMIT).unwrap();
    let good = [&Header::Segment(segment).encode()[..], &payload].concat();
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let payload = bad.split_off(HEADER_BYTES).into();
        let body = Unpacker::default().unpack(payload, LIMIT, BytesMut::with_capacity);
        assert!(Header::decode(bad[..].try_into().unwrap()).is_err() || body.is_err(), "bit {bit}");
    }
}

#[test]
fn each_stream_has_its_own_credit_and_a_snapshot_keeps_a_quarter_of_the_link() {
    let mut sender = sender_with_credit(400_000);
    (0..100).for_each(|_| Stream::ALL.into_iter().for_each(|it| push(&mut sender, it, 10_000)));
    let streams: Vec<_> =
        std::iter::from_fn(|| cut(&mut sender, LIMIT)).map(|(it, _)| it.frame.stream).collect();
    let snapshots =
        |streams: &[Stream]| streams.iter().filter(|&&it| it == Stream::Snapshot).count();
    assert_eq!((streams[0], snapshots(&streams[..40])), (Stream::Entries, 10));
    assert_eq!((streams.len(), snapshots(&streams)), (78, 39));
}

#[test]
fn a_stall_counts_only_while_a_sent_segment_is_missing() {
    let mut sender = sender_with_credit(1);
    let report = |sender: &mut Sender, frames, bytes| {
        let received = [Position { frames, bytes }, Position::default()];
        let feedback = Feedback { credit: 1, received, ..Feedback::default() };
        sender.acknowledge(&feedback, 100).map(|()| sender.stalled_ms())
    };
    push(&mut sender, Stream::Entries, 10_000);
    assert_eq!(report(&mut sender, 0, 0), Ok(0));
    cut(&mut sender, 2_000);
    assert_eq!([0, 0, 2_000, 2_000].map(|at| report(&mut sender, 0, at)), [100, 200, 0, 0].map(Ok));
    assert!(report(&mut sender, 1, 0).is_err() && report(&mut sender, 0, 1_999).is_err());
}

#[test]
fn compression_shrinks_text_skips_noise_and_respects_the_size_limit() {
    let mut noise = vec![0; 50_000];
    SmallRng::seed_from_u64(1).fill_bytes(&mut noise);
    let parts = [text(50_000), Bytes::from(noise).into()];
    for codec in [Compression::Lz4, Compression::Zstd] {
        let blocks = parts.each_ref().map(|part| Packer::new(codec).pack(part));
        assert_eq!(blocks.each_ref().map(|block| block.is_compressed()), [true, false]);
        let payload: Bytes = payload::encode(blocks.into()).flatten().collect();
        assert!(payload.len() < 51_000, "{codec:?}: {}", payload.len());
        let body = Unpacker::default().unpack(payload.clone(), 100_000, BytesMut::with_capacity);
        assert!(body.unwrap() == [&parts[0].bytes[..], &parts[1].bytes].concat());
        assert!(Unpacker::default().unpack(payload.clone(), 99_999, |_| unreachable!()).is_err());
        // The table claims that the first block is shorter than it is.
        let mut lying = payload.to_vec();
        lying[9..13].copy_from_slice(&100u32.to_le_bytes());
        let body = Unpacker::default().unpack(lying.into(), LIMIT, BytesMut::with_capacity);
        assert_eq!(body, Err("a frame cannot be decompressed"));
    }
}

fn packed(codec: Compression, part: &Part) -> Vec<u8> {
    payload::encode(vec![Packer::new(codec).pack(part)]).flatten().collect()
}

fn arrive(receiver: &mut Reassembly, sequence: u64, payload: &[u8]) {
    let (stream, length, is_compressed) = (Stream::Entries, payload.len(), payload[4] != 0);
    let frame = FrameId { stream, sequence, barrier: 0, length, is_compressed };
    let segment = Segment { frame, offset: 0, length };
    let mut buffer = receiver.claim(&segment).unwrap();
    buffer.extend_from_slice(payload);
    receiver.complete(&segment, buffer);
}

/// Starts the receiver's jobs, runs them all on this thread, and returns their number.
fn decompress(receiver: &mut Reassembly) -> usize {
    let workers = Arc::new(Workers::new(Compression::Off));
    receiver.set_workers(Some(workers.clone()));
    assert_eq!(receiver.deliver(0), Ok(None));
    let (last, jobs) = (Compressor::new(workers.clone()).start(&text(1)), std::cell::Cell::new(0));
    workers.run(|| if last.block().is_some() { workers.stop() } else { jobs.set(jobs.get() + 1) });
    jobs.get()
}

#[test]
fn frames_and_errors_keep_their_order_and_their_credit_while_workers_decompress() {
    let (mut receiver, parts) = (Reassembly::new(LIMIT, LIMIT, None), [text(5_000), text(70)]);
    let first = packed(Compression::Lz4, &parts[0]);
    let mut lying = first.clone();
    lying[9] ^= 1;
    arrive(&mut receiver, 2, &lying);
    arrive(&mut receiver, 1, &packed(Compression::Off, &parts[1]));
    arrive(&mut receiver, 0, &first);
    assert_eq!(decompress(&mut receiver), 2);
    assert_eq!(receiver.received()[0], Position { frames: 0, bytes: first.len() as u64 });
    for part in parts {
        assert_eq!(receiver.deliver(0), Ok(Some(part.bytes)));
    }
    assert_eq!(receiver.deliver(0), Err("a frame cannot be decompressed"));
}

#[test]
fn decompression_stays_a_bounded_distance_ahead_and_can_finish_without_workers() {
    let mut receiver = Reassembly::new(LIMIT, LIMIT, None);
    let payload = packed(Compression::Zstd, &text(LIMIT));
    (0..20).for_each(|sequence| arrive(&mut receiver, sequence, &payload));
    let delivered = |it: &mut Reassembly| std::iter::from_fn(|| it.deliver(0).unwrap()).count();
    assert_eq!((decompress(&mut receiver), delivered(&mut receiver)), (8, 8));
    receiver.set_workers(None);
    assert_eq!(delivered(&mut receiver), 12);
}

#[test]
fn checksums_are_verified_unless_tls_protects_the_link() {
    for codec in [Compression::Off, Compression::Lz4] {
        let mut payload = packed(codec, &text(5_000));
        payload[13] ^= 1;
        let [mut plain, mut encrypted] = [(); 2].map(|()| Reassembly::new(LIMIT, LIMIT, None));
        encrypted.rely_on_tls();
        arrive(&mut plain, 0, &payload);
        arrive(&mut encrypted, 0, &payload);
        assert_eq!(plain.deliver(0), Err("a frame was corrupted in transit (checksum)"));
        assert_eq!(encrypted.deliver(0), Ok(Some(text(5_000).bytes)));
    }
}

#[test]
fn a_part_is_compressed_once_for_all_peers() {
    let mut compressor = Compressor::new(Arc::new(Workers::new(Compression::Lz4)));
    let part = text(5_000);
    let first = compressor.start_shared(&part, ms(0));
    assert!(Arc::ptr_eq(&first, &compressor.start_shared(&part.clone(), ms(1_000))));
    assert!(!Arc::ptr_eq(&first, &compressor.start_shared(&text(5_000), ms(1_000))));
    compressor.evict(ms(5_000));
    assert!(!Arc::ptr_eq(&first, &compressor.start_shared(&part, ms(5_000))));
}

#[test]
fn the_round_trip_ignores_outliers_and_follows_a_new_route() {
    let (mut round_trip, mut now) = (RoundTrip::default(), 10_000);
    let mut after = |samples: &[u64]| {
        for took_ms in samples {
            now += 100;
            let feedback = Feedback { echo: Some(ms(now - took_ms)), ..Feedback::default() };
            round_trip.receive(&feedback, ms(now));
        }
        round_trip.ms()
    };
    assert_eq!(after(&[50, 50, 900, 0, 50, 3_000, 51, 50]), 50);
    assert_eq!(after(&[150; 32]), 150);
    assert_eq!(after(&[10; 9]), 10);
}
