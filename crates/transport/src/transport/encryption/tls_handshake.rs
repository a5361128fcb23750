//! The TLS handshake of one connection. The event loop moves its bytes, and another thread makes
//! and checks the signatures.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use mio::net::TcpStream;
use parking_lot::Mutex;

use super::{Assignment, IoThread, Job, Wake};
use crate::tls::Session;
use crate::transport::progress::Progress;

/// The thread that owns the session.
enum State {
    /// The event loop, which sends what waits and receives more.
    Exchanging(Box<Session>),
    /// The other thread, which has received bytes to process.
    Processing(Box<Session>),
    /// The event loop, which sends the alert.
    Failed(Box<Session>, io::Error),
}

struct Processor {
    /// `None` while one of the threads works on it.
    state: Mutex<Option<State>>,
    wake: Wake,
}

impl Job for Processor {
    fn run(&self, _: bool) -> Progress {
        let state = self.state.lock().take_if(|state| matches!(state, State::Processing(_)));
        if let Some(State::Processing(mut session)) = state {
            let next = match session.process() {
                Ok(()) => State::Exchanging(session),
                Err(error) => State::Failed(session, error),
            };
            *self.state.lock() = Some(next);
            (self.wake)();
        }
        Progress::Waiting
    }
}

/// The result of a step.
pub enum Outcome {
    /// The socket or the other thread will wake the event loop.
    Waiting,
    /// The peer's chain is verified, but not yet its name.
    Complete(Box<Session>),
    /// One side has refused the other, for this reason.
    Refused(String),
    /// The connection has ended.
    Ended(io::Error),
}

/// A handshake in progress.
pub struct TlsHandshake(Assignment<Processor>);

impl TlsHandshake {
    pub(super) fn new(session: Session, thread: Arc<IoThread>, wake: Wake) -> Self {
        let state = Mutex::new(Some(State::Exchanging(Box::new(session))));
        Self(Assignment::new(Processor { state, wake }, &thread))
    }

    /// Continues as far as possible. Clears `is_readable` if the socket has nothing more.
    pub fn step(&mut self, socket: &TcpStream, is_readable: &mut bool) -> Outcome {
        let state = &self.0.job().state;
        let taken = state.lock().take_if(|state| !matches!(state, State::Processing(_)));
        let mut session = match taken {
            Some(State::Exchanging(session)) => session,
            Some(State::Failed(mut session, error)) => {
                // The refusal stands even if the alert cannot be sent.
                let _ = session.flush(socket);
                return Outcome::Refused(error.to_string());
            }
            _ => return Outcome::Waiting,
        };
        match session.flush(socket) {
            Ok(()) if !session.is_handshaking() => return Outcome::Complete(session),
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Outcome::Ended(error),
            _ => {}
        }
        while *is_readable && session.is_handshaking() {
            match session.read_handshake(socket) {
                Ok(0) => {
                    let cause = "it closed the connection during the TLS handshake";
                    return Outcome::Ended(io::Error::other(cause));
                }
                Ok(_) => {
                    *state.lock() = Some(State::Processing(session));
                    self.0.schedule();
                    return Outcome::Waiting;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => *is_readable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Outcome::Ended(error),
            }
        }
        *state.lock() = Some(State::Exchanging(session));
        Outcome::Waiting
    }
}
