use std::io::{ErrorKind, IoSlice};
use std::os::unix::net::UnixStream;

use bytes::BytesMut;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};

use super::*;
use crate::tls::Session;

struct End {
    session: Session,
    socket: UnixStream,
}

impl End {
    /// `None` if it would block.
    fn receive(&mut self, buffer_bytes: usize, rest_bytes: usize) -> Option<Vec<u8>> {
        let (mut buffer, mut rest) = (BytesMut::with_capacity(buffer_bytes), vec![0; rest_bytes]);
        let count = match self.session.receive(&self.socket, &mut buffer, &mut rest) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
            result => result.unwrap(),
        };
        Some([&buffer[..], &rest[..count - buffer.len()]].concat())
    }
}

fn connected() -> [End; 2] {
    let ca = Authority::new("ca");
    let (tls, _directory) = load(&ca.pem(), &ca.issue(&["p1"]), "p1");
    let (one, other) = UnixStream::pair().unwrap();
    let sessions = [(tls.connect("p1"), one), (tls.accept(true), other)];
    let mut ends = sessions.map(|(session, socket)| End { session: session.unwrap(), socket });
    for turn in 0..4 {
        let end = &mut ends[turn % 2];
        end.socket.set_nonblocking(true).unwrap();
        assert_eq!(end.receive(0, 1), None);
        end.session.flush(&end.socket).unwrap();
    }
    assert!(ends.iter().all(|end| end.session.peer_certificate().is_some()));
    ends
}

/// The receiver never writes, as on a bulk connection.
#[test]
fn a_stream_arrives_whole_through_any_buffers_and_key_updates() {
    for seed in 0..4 {
        let (mut random, [mut sender, mut receiver]) = (SmallRng::seed_from_u64(seed), connected());
        let (mut stream, mut sent, mut arrived) = (vec![0; 3 << 20], 0, Vec::new());
        random.fill_bytes(&mut stream);
        while arrived.len() < stream.len() {
            let end = stream.len().min(sent + random.gen_range(0..200_000));
            match sender.session.send(&sender.socket, &[IoSlice::new(&stream[sent..end])]) {
                Ok(count) if count > 0 => {
                    sent += count;
                    sender.session.writer().request_update();
                }
                Ok(_) => {}
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
            let space = (random.gen_range(0..100_000), random.gen_range(1..40));
            let bytes = receiver.receive(space.0, space.1).unwrap_or_default();
            if bytes.len() < space.0 + space.1 {
                assert_eq!(receiver.receive(0, 1), None, "a short count means nothing is left");
            }
            arrived.extend(bytes);
        }
        assert!(arrived == stream, "seed {seed}");
    }
}

#[test]
fn the_stream_ends_in_the_same_way_with_and_without_close_notify() {
    for notifies in [true, false] {
        let [mut sender, mut receiver] = connected();
        sender.session.send(&sender.socket, &[IoSlice::new(b"last")]).unwrap();
        if notifies {
            sender.session.close();
            sender.session.flush(&sender.socket).unwrap();
        }
        drop(sender);
        assert_eq!(receiver.receive(64, 0).unwrap(), b"last");
        assert_eq!(receiver.receive(64, 0).unwrap(), b"");
    }
}
