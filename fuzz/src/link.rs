//! The bulk connections of a link: segments, their reordering, payloads and feedback.
//!
//! The first byte chooses what the rest is. Headers and blocks have checksums that a fuzzer cannot
//! guess, so those are computed here from fields that it chooses.

use std::collections::VecDeque;

use arbitrary::{Arbitrary, Unstructured};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use mako_raft::transport::link::feedback::Feedback;
use mako_raft::transport::link::inbound::Parser;
use mako_raft::transport::link::payload::Unpacker;
use mako_raft::transport::link::reassembly::Reassembly;
use mako_raft::transport::link::segment::{FrameId, Header, Segment, Stream};
use mako_raft::transport::link::sender::Sender;
use mako_raft::types::wire::Frame;
use twox_hash::XxHash3_64;

const LIMIT: usize = 64 << 10;
const CREDIT: usize = 32 << 10;
const CONNECTIONS: usize = 3;

/// One input.
pub fn run(bytes: &[u8]) {
    let Some((&mode, rest)) = bytes.split_first() else { return };
    match mode % 3 {
        0 => honest_peer(steps(rest)),
        1 => any_segments(steps(rest)),
        _ => any_payload(rest),
    }
}

fn steps<'a, T: Arbitrary<'a>>(bytes: &'a [u8]) -> Vec<T> {
    let mut input = Unstructured::new(bytes);
    std::iter::from_fn(|| (!input.is_empty()).then(|| input.arbitrary().ok())?).collect()
}

/// Receives up to `count` bytes from `wire`, as one system call would.
fn receive(
    (wire, parser): &mut (BytesMut, Parser),
    count: usize,
    into: &mut Reassembly,
) -> Result<(), &'static str> {
    let (body, header) = parser.space();
    let count = count.min(wire.len());
    let for_body = count.min(body.capacity() - body.len());
    let for_header = (count - for_body).min(header.len());
    body.put_slice(&wire.split_to(for_body));
    wire.copy_to_slice(&mut header[..for_header]);
    parser.advance(for_header, into)
}

#[derive(Arbitrary)]
enum Step {
    Push { is_snapshot: bool, parts: [u16; 2] },
    Cut { connection: u8, bytes: u16 },
    Receive { connection: u8, bytes: u16 },
    ControlFrameSent,
    ControlFrameArrives,
    Feedback,
}

/// Whatever the timing, each frame arrives once, whole, in order and after its control frames.
fn honest_peer(steps: Vec<Step>) {
    let (mut sender, mut receiver) =
        (Sender::new(usize::MAX), Reassembly::new(LIMIT, CREDIT, None));
    let mut connections: [(BytesMut, Parser); CONNECTIONS] = Default::default();
    let mut expected: [VecDeque<(Vec<u8>, u64)>; 2] = Default::default();
    let (mut control_sent, mut control_arrived, mut frames) = (0, 0, 0u8);
    let finish = (0..).flat_map(|connection: u64| {
        let (connection, bytes) = (connection as u8, u16::MAX);
        let cut = Step::Cut { connection, bytes };
        [Step::Feedback, cut, Step::Receive { connection, bytes }, Step::ControlFrameArrives]
    });
    let count = steps.len();
    for (number, step) in steps.into_iter().chain(finish).enumerate() {
        if number >= count && expected.iter().all(VecDeque::is_empty) {
            return;
        }
        assert!(number < 200 * (count + 1), "the link is stuck");
        match step {
            Step::Push { is_snapshot, parts } => {
                frames = frames.wrapping_add(1);
                let part = |length: u16| {
                    let length = usize::from(length / 4) + 1;
                    let mut bytes =
                        [is_snapshot.into(), frames, 2, 3, 4, 5, 6].repeat(length / 7 + 1);
                    bytes.truncate(length);
                    Bytes::from(bytes)
                };
                let parts = parts.map(part);
                let joined = parts.concat();
                let len = joined.len();
                let frame = Frame { len, parts: parts.map(Into::into).into(), ..Frame::default() };
                expected[usize::from(is_snapshot)].push_back((joined, control_sent));
                sender.push(Stream::ALL[usize::from(is_snapshot)], frame, Vec::new());
            }
            Step::Cut { connection, bytes } => {
                let mut output = VecDeque::new();
                sender.cut(bytes.into(), Some(control_sent), &mut output);
                let wire = &mut connections[usize::from(connection) % CONNECTIONS].0;
                output.iter().for_each(|bytes| wire.put_slice(bytes));
            }
            Step::Receive { connection, bytes } => {
                let connection = &mut connections[usize::from(connection) % CONNECTIONS];
                receive(connection, bytes.into(), &mut receiver).unwrap();
            }
            Step::ControlFrameSent => control_sent += 1,
            Step::ControlFrameArrives => control_arrived = control_sent.min(control_arrived + 1),
            Step::Feedback => {
                let (credit, received) = (CREDIT as u64, receiver.received());
                let sent = Feedback { credit, received, ..Feedback::default() };
                sender.acknowledge(&Feedback::decode(&sent.encode()).unwrap(), 1).unwrap();
            }
        }
        while let Some(body) = receiver.deliver(control_arrived).unwrap() {
            let (sent, control_before) = expected[usize::from(body[0])].pop_front().unwrap();
            assert!(body == sent && control_arrived >= control_before);
        }
    }
}

#[derive(Arbitrary)]
struct AnySegment {
    connection: u8,
    flags: u8,
    sequence: u8,
    /// Of the frame; then the segment's offset and length. All in units of 512 bytes.
    sizes: [u8; 3],
}

/// Segments that overlap, repeat or exceed the credit end the link, and nothing else happens.
fn any_segments(segments: Vec<AnySegment>) {
    let mut receiver = Reassembly::new(LIMIT, CREDIT, None);
    let mut connections: [(BytesMut, Parser); CONNECTIONS] = Default::default();
    for AnySegment { connection, flags, sequence, sizes } in segments {
        let [total, offset, length] = sizes.map(|units| usize::from(units) * 512);
        let frame = FrameId {
            stream: Stream::ALL[usize::from(flags & 1)],
            sequence: sequence.into(),
            barrier: (flags >> 7).into(),
            length: total,
            is_compressed: flags & 2 != 0,
        };
        let connection = &mut connections[usize::from(connection) % CONNECTIONS];
        connection.0.put_slice(&Header::Segment(Segment { frame, offset, length }).encode());
        connection.0.resize(connection.0.len() + length, 0);
        // One that is flagged stays incomplete until its connection is used again.
        while connection.0.len() > usize::from(flags & 4) {
            let count = connection.0.len() - usize::from(flags & 4);
            if receive(connection, count, &mut receiver).is_err() {
                return;
            }
        }
        while receiver.deliver(0) != Ok(None) {}
    }
}

/// Any bytes as feedback, as a payload, and as a compressed block with a correct checksum.
fn any_payload(bytes: &[u8]) {
    if let Ok(feedback) = Feedback::decode(bytes) {
        let _ = Sender::new(0).acknowledge(&feedback, 1);
    }
    let unpack = |payload: Bytes| {
        let allocate = |bytes| {
            assert!(bytes <= LIMIT);
            BytesMut::with_capacity(bytes)
        };
        Unpacker::default().unpack(payload, LIMIT, allocate).ok()
    };
    unpack(Bytes::copy_from_slice(bytes));
    let Some((&[codec, a, b, c], stored)) = bytes.split_first_chunk() else { return };
    let original_bytes = u32::from_le_bytes([a, b, c, 0]);
    let mut payload = BytesMut::new();
    payload.put_u32_le(1);
    payload.put_u8(codec);
    payload.put_u32_le(stored.len() as u32);
    payload.put_u32_le(original_bytes);
    payload.put_u64_le(XxHash3_64::oneshot(stored));
    payload.put_slice(stored);
    assert!(unpack(payload.freeze()).is_none_or(|body| body.len() == original_bytes as usize));
}
