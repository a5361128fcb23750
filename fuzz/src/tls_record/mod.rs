//! The TLS record layer after a real handshake: arbitrary bytes, and authentic records with any
//! content and padding, which arrive in any pieces and are read into buffers of any size.
//!
//! The first byte chooses the side and the cipher. A valid stream must be delivered whole, nothing
//! may be delivered after a forgery or `close_notify`, and rustls must accept what is sent.

mod peer;

use std::io::{ErrorKind, IoSlice, Write};
use std::os::unix::net::UnixStream;

use arbitrary::{Arbitrary, Unstructured};
use bytes::{Buf, BytesMut};
use mako_raft::tls::Session;

use peer::Peer;

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
/// The limit of a record's content and padding together.
const CONTENT_BYTES_MAX: usize = 1 << 14;
const RECORDS_WITHOUT_DATA_MAX: usize = 32;
const STEPS_MAX: usize = 100;

/// Mostly a small size, or one close to a multiple of the largest record.
#[derive(Arbitrary, Clone, Copy)]
struct Size(u8, u8);

impl Size {
    fn get(self) -> usize {
        let (class, value) = (usize::from(self.0 % 6), usize::from(self.1));
        match class {
            0 | 4 => value,
            5 => value * 67,
            _ => class * CONTENT_BYTES_MAX + value - 128,
        }
    }
}

#[derive(Arbitrary)]
enum Step {
    Data { length: Size, padding: Option<Size> },
    KeyUpdate { is_mutual: bool, fragment: u8 },
    Ticket { length: u8, fragment: u8 },
    Close,
    AnyRecord { kind: u8, content: Vec<u8>, padding: u8 },
    DamagedRecord { length: Size, offset: Size, bit: u8 },
    AnyBytes(Vec<u8>),
    Arrive(Size),
    Read { spare: Size, rest: u8 },
    Send([Size; 2]),
}

/// How the peer's stream ends. Whatever it sends afterwards must not be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Closed,
    Failed,
}

struct Harness {
    session: Session,
    is_client: bool,
    socket: UnixStream,
    peer: Peer,
    wire: UnixStream,
    in_flight: BytesMut,
    undelivered: BytesMut,
    records_without_data: usize,
    /// An arbitrary alert or handshake message may end the stream earlier than expected.
    may_end_early: bool,
    expected_end: Option<End>,
    end: Option<End>,
}

/// One input.
pub fn run(bytes: &[u8]) {
    let Some((&mode, rest)) = bytes.split_first() else { return };
    let (mut harness, mut input) = (Harness::new(mode), Unstructured::new(rest));
    let last_reads: Size = input.arbitrary().unwrap();
    let steps = std::iter::from_fn(|| (!input.is_empty()).then(|| input.arbitrary().ok())?);
    for (number, step) in steps.take(STEPS_MAX).enumerate() {
        harness.step(step, number as u8);
    }
    harness.finish(last_reads.get());
}

/// It differs between steps, and contains bytes that look like a content type and padding.
fn pattern(number: u8, length: usize) -> Vec<u8> {
    let mut bytes = [number, 1, 2, 3, DATA, 0, 0].repeat(length / 7 + 1);
    bytes.truncate(length);
    bytes
}

impl Harness {
    fn new(mode: u8) -> Self {
        let (socket, wire) = UnixStream::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        wire.set_nonblocking(true).unwrap();
        let is_client = mode & 1 == 1;
        let (peer, session) = Peer::connect(is_client, mode >> 1, &socket, &wire);
        Self {
            session,
            is_client,
            socket,
            peer,
            wire,
            in_flight: BytesMut::new(),
            undelivered: BytesMut::new(),
            records_without_data: 0,
            may_end_early: false,
            expected_end: None,
            end: None,
        }
    }

    fn step(&mut self, step: Step, number: u8) {
        match step {
            Step::Data { length, padding } => {
                let padding = padding.map_or(0, |it| it.get().min(CONTENT_BYTES_MAX));
                let length = length.get().min(2 * CONTENT_BYTES_MAX);
                self.record(DATA, &pattern(number, length), padding);
            }
            Step::KeyUpdate { is_mutual, fragment } => {
                self.message(&[24, 0, 0, 1, is_mutual.into()], fragment % 5);
                self.peer.update_key();
            }
            Step::Ticket { length, fragment } => {
                let ticket = [vec![4, 0, 0, length], pattern(number, length.into())].concat();
                self.message(&ticket, fragment);
                self.expect_failure_if(!self.is_client);
            }
            Step::Close => {
                self.record(ALERT, &[1, 0], 0);
                self.expected_end.get_or_insert(End::Closed);
            }
            Step::AnyRecord { kind, content, padding } => {
                // With type 0, the content would supply the type. The other cases cover that.
                let kind = [ALERT, HANDSHAKE, DATA, kind / 4][usize::from(kind % 4)];
                self.record(kind, if kind == 0 { &[] } else { &content }, padding.into());
                self.may_end_early |=
                    self.expected_end.is_none() && matches!(kind, ALERT | HANDSHAKE);
            }
            Step::DamagedRecord { length, offset, bit } => {
                let body = [pattern(number, length.get()), vec![DATA]].concat();
                let mut record = self.peer.seal(body);
                let offset = offset.get() % record.len();
                record[offset] ^= 1 << (bit % 8);
                self.forge(&record);
            }
            Step::AnyBytes(bytes) => self.forge(&bytes),
            Step::Arrive(count) => self.arrive(count.get()),
            Step::Read { spare, rest } => {
                self.read(spare.get(), rest.into());
            }
            Step::Send(lengths) => self.send(lengths.map(|it| pattern(number, it.get()))),
        }
    }

    fn expect_failure_if(&mut self, is_invalid: bool) {
        self.expected_end = self.expected_end.or(is_invalid.then_some(End::Failed));
    }

    fn forge(&mut self, bytes: &[u8]) {
        self.in_flight.extend_from_slice(bytes);
        self.expect_failure_if(!bytes.is_empty());
    }

    fn message(&mut self, message: &[u8], fragment: u8) {
        for content in message.chunks(usize::from(fragment) + 1) {
            self.record(HANDSHAKE, content, 0);
        }
    }

    fn record(&mut self, kind: u8, content: &[u8], padding: usize) {
        let record = self.peer.seal([content, &[kind], &vec![0; padding]].concat());
        self.in_flight.extend_from_slice(&record);
        let has_data = kind == DATA && !content.is_empty();
        self.records_without_data = if has_data { 0 } else { self.records_without_data + 1 };
        self.expect_failure_if(
            !matches!(kind, ALERT | HANDSHAKE | DATA)
                || content.len() + padding > CONTENT_BYTES_MAX
                || self.records_without_data > RECORDS_WITHOUT_DATA_MAX,
        );
        if has_data && self.expected_end.is_none() {
            self.undelivered.extend_from_slice(content);
        }
    }

    fn arrive(&mut self, count: usize) {
        match self.wire.write(&self.in_flight[..count.min(self.in_flight.len())]) {
            Ok(count) => self.in_flight.advance(count),
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
    }

    /// Returns whether the buffers were filled. Otherwise a caller would wait for the socket.
    fn read(&mut self, spare: usize, rest: usize) -> bool {
        const EARLIER: &[u8] = b"earlier";
        let mut buffer = BytesMut::with_capacity(EARLIER.len() + spare);
        buffer.extend_from_slice(EARLIER);
        let mut rest = vec![0; rest.max(usize::from(spare == 0))];
        let result = self.session.receive(&self.socket, &mut buffer, &mut rest);
        assert_eq!(buffer.capacity(), EARLIER.len() + spare);
        let first = buffer.strip_prefix(EARLIER).unwrap();
        let (count, end) = match result {
            Ok(count) => (count, (count == 0).then_some(End::Closed)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => (0, None),
            Err(_) => (first.len(), Some(End::Failed)),
        };
        assert!(count == first.len() || first.len() == spare, "the buffer is filled first");
        let data = [first, &rest[..count - first.len()]].concat();
        assert!(self.undelivered.starts_with(&data), "wrong data was delivered");
        self.undelivered.advance(count);
        assert!(self.end.is_none() || (count, end) == (0, self.end), "the end is final");
        self.end = end;
        count == spare + rest.len()
    }

    fn send(&mut self, parts: [Vec<u8>; 2]) {
        let sent = self.session.send(&self.socket, &parts.each_ref().map(|it| IoSlice::new(it)));
        assert_eq!(sent.is_err(), self.end == Some(End::Failed));
        let Ok(count) = sent else { return };
        let mut received = self.peer.receive(&self.wire).unwrap();
        while self.session.has_unsent() {
            if let Err(error) = self.session.flush(&self.socket) {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
            }
            received.extend(self.peer.receive(&self.wire).unwrap());
        }
        assert!(received.len() == count && received == parts.concat(), "wrong data was sent");
    }

    fn finish(mut self, spare: usize) {
        if self.expected_end.is_some() {
            // This completes the record that a forged header has announced.
            self.forge(&[0; 2 * CONTENT_BYTES_MAX]);
        }
        loop {
            self.arrive(usize::MAX);
            while self.read(spare, 200) {}
            if self.in_flight.is_empty() || self.end.is_some() {
                break;
            }
        }
        let is_delivered = self.undelivered.is_empty();
        self.read(spare, 0);
        // A failure discards the data that was decrypted in the same call.
        let has_ended_early = self.may_end_early && self.end.is_some();
        assert!(is_delivered || has_ended_early || self.end == Some(End::Failed), "data was lost");
        if !has_ended_early {
            assert_eq!(self.end, self.expected_end);
            self.session.flush(&self.socket).unwrap();
            let answer = self.peer.receive(&self.wire);
            let has_alert = matches!(answer, Err(rustls::Error::AlertReceived(_)));
            assert_eq!(has_alert, self.end == Some(End::Failed), "{answer:?}");
        }
    }
}
