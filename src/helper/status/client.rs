//! One client of the status endpoint: what it asks, and what it gets.
//!
//! No client can hold others up: there is a bound on what is read of it, and a time by which it has asked.

use std::io;
use std::time::{Duration, Instant};

use mio::Token;

use super::connection::Connection;
use super::endpoint::Informant;
use super::request::{self, Asked, REQUEST_BYTES_MAX};

/// What is read of one client behind its request before it is dropped.
const IGNORED_BYTES_MAX: usize = 32 << 10;
/// Who has not begun to speak HTTP by then is `nc`.
const SILENCE: Duration = Duration::from_millis(200);
/// For the rest of a request.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Client {
    pub token: Token,
    connection: Connection,
    has_ended: bool,
    state: State,
}

enum State {
    /// It has not asked yet.
    Asks { heard: Vec<u8>, since: Instant },
    /// Closing with unread input would reset the connection and could destroy the answer on its way: a client
    /// stays until it has closed its side.
    Gets { answer: Vec<u8>, sent_bytes: usize, is_sent: bool, ignored_bytes: usize },
}

impl Client {
    pub fn new(token: Token, connection: Connection) -> Self {
        let state = State::Asks { heard: Vec::new(), since: Instant::now() };
        Self { token, connection, has_ended: false, state }
    }

    /// Reads what came and sends what can go. False when it is served.
    pub fn goes_on(&mut self, informant: &mut dyn Informant) -> io::Result<bool> {
        if let Some(asked) = self.listen()? {
            let answer = informant.answer(asked);
            self.state = State::Gets { answer, sent_bytes: 0, is_sent: false, ignored_bytes: 0 };
        }
        let State::Gets { answer, sent_bytes, is_sent, ignored_bytes } = &mut self.state else {
            return Ok(true);
        };
        // As much as the connection takes now. With many partitions that is not all of it.
        while *sent_bytes < answer.len() {
            let Some(count) = self.connection.give(&answer[*sent_bytes..])? else { break };
            *sent_bytes += count;
        }
        if *sent_bytes == answer.len() && !*is_sent {
            *is_sent = self.connection.end()?;
        }
        let mut ignored = [0; 512];
        while !self.has_ended {
            match self.connection.take(&mut ignored)? {
                None => return Ok(true),
                Some(0) => self.has_ended = true,
                Some(count) => *ignored_bytes += count,
            }
            if *ignored_bytes > IGNORED_BYTES_MAX {
                return Ok(false);
            }
        }
        Ok(!*is_sent)
    }

    /// It makes room for others. Who has not asked yet is answered first, as much as its connection takes at once.
    pub fn dismiss(mut self, informant: &mut dyn Informant) {
        if let Some(asked) = self.unasked() {
            // It is gone if this fails.
            let _ = self.connection.give(&informant.answer(asked));
        }
    }

    /// By then it is answered, whatever it has asked.
    pub fn asks_until(&self) -> Option<Instant> {
        let State::Asks { heard, since } = &self.state else { return None };
        Some(*since + if self.speaks_http(heard) { PATIENCE } else { SILENCE })
    }

    /// What it asks for, once that is known.
    fn listen(&mut self) -> io::Result<Option<Asked>> {
        let State::Asks { heard, .. } = &mut self.state else { return Ok(None) };
        let mut bytes = [0; 1024];
        while !self.has_ended && heard.len() < REQUEST_BYTES_MAX {
            match self.connection.take(&mut bytes)? {
                None => break,
                Some(0) => self.has_ended = true,
                Some(count) => heard.extend_from_slice(&bytes[..count]),
            }
        }
        let asked = request::read(heard, self.has_ended, self.connection.may_order());
        let is_late = self.asks_until().is_some_and(|until| until <= Instant::now());
        Ok(asked.or_else(|| self.unasked().filter(|_| is_late)))
    }

    fn speaks_http(&self, heard: &[u8]) -> bool {
        !self.connection.may_be_silent() || request::is_http(heard)
    }

    /// What it gets without having asked.
    fn unasked(&self) -> Option<Asked> {
        let State::Asks { heard, .. } = &self.state else { return None };
        Some(if self.speaks_http(heard) { Asked::Wrong(408) } else { Asked::Text })
    }
}
