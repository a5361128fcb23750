//! One client of the status endpoint: what it asks, and what it gets.
//!
//! No client can hold others up: there is a bound on what is read of it, and a time by which it has asked.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::Token;

use super::connection::Connection;
use super::endpoint::{Informant, Response};
use super::identity::Identity;
use super::page::Page;
use super::request::{self, Asked, REQUEST_BYTES_MAX};

/// What is read of one client behind its request before it is dropped.
const IGNORED_BYTES_MAX: usize = 32 << 10;
/// For the whole request.
const PATIENCE: Duration = Duration::from_secs(5);

/// A long body is sent in pieces, between which the other clients are served.
const PIECE_BYTES: u64 = 256 << 10;

/// A new client is not dropped to make room during this time, so that a burst of clients is served.
const GRACE: Duration = Duration::from_millis(250);

pub(super) struct Client {
    pub token: Token,
    connection: Connection,
    /// Named in every reply. A request that names another replica is refused.
    identity: Option<Arc<Identity>>,
    since: Instant,
    has_ended: bool,
    state: State,
    /// Its name, if it has sent a command with an operator's certificate.
    operator: Option<String>,
    /// What follows the present answer.
    body: Option<Box<dyn Read + Send>>,
}

enum State {
    /// It has not asked yet.
    Asks { heard: Vec<u8> },
    /// Closing with unread input would reset the connection and could destroy the answer on its way: a client
    /// stays until it has closed its side.
    Gets { answer: Vec<u8>, sent_bytes: usize, is_sent: bool, ignored_bytes: usize },
}

impl Client {
    pub fn new(token: Token, connection: Connection, identity: Option<Arc<Identity>>) -> Self {
        let state = State::Asks { heard: Vec::new() };
        Self {
            token,
            connection,
            identity,
            since: Instant::now(),
            has_ended: false,
            state,
            operator: None,
            body: None,
        }
    }

    /// Whether it may give commands.
    pub fn is_operator(&self) -> bool {
        self.connection.is_control() || self.operator.is_some()
    }

    /// Whether it is fetching a backup.
    pub fn has_body(&self) -> bool {
        self.body.is_some()
    }

    /// Whether it has its whole answer, and only has to close the connection.
    pub fn is_answered(&self) -> bool {
        matches!(self.state, State::Gets { is_sent: true, .. })
    }

    /// Whether it may be dropped to make room for another client.
    pub fn is_dispensable(&self) -> bool {
        self.is_answered() || (!self.is_operator() && self.since.elapsed() >= GRACE)
    }

    /// The memory that its answer occupies.
    pub fn answer_bytes(&self) -> usize {
        match &self.state {
            State::Asks { .. } => 0,
            State::Gets { answer, .. } => answer.len(),
        }
    }

    /// Reads what came and sends what can go. False when it is served.
    pub fn goes_on(&mut self, informant: &mut dyn Informant) -> io::Result<bool> {
        if let Some(asked) = self.listen()? {
            let answer;
            (answer, self.body) = self.answer(asked, informant);
            self.state = State::Gets { answer, sent_bytes: 0, is_sent: false, ignored_bytes: 0 };
        }
        let State::Gets { answer, sent_bytes, is_sent, ignored_bytes } = &mut self.state else {
            return Ok(true);
        };
        if let Some(body) = self.body.as_mut()
            && *sent_bytes == answer.len()
        {
            answer.clear();
            *sent_bytes = 0;
            if body.take(PIECE_BYTES).read_to_end(answer)? == 0 {
                self.body = None;
            }
        }
        // As much as the connection takes now. With many partitions that is not all of it.
        while *sent_bytes < answer.len() {
            let Some(count) = self.connection.give(&answer[*sent_bytes..])? else { break };
            *sent_bytes += count;
        }
        if *sent_bytes == answer.len() && !*is_sent && self.body.is_none() {
            (*answer, *sent_bytes) = (Vec::new(), 0);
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

    /// Drops it to make room for others. If it has no answer yet, it gets status 503.
    pub fn dismiss(mut self, informant: &mut dyn Informant) {
        if matches!(self.state, State::Asks { .. }) {
            // Unread input would reset the connection. If either call fails, the client is gone.
            let _ = self.listen();
            let (answer, _) = self.answer(Asked::Wrong(503), informant);
            let _ = self.connection.give(&answer);
        }
    }

    /// When it must be served even without an event.
    pub fn due_at(&self) -> Option<Instant> {
        let State::Gets { answer, sent_bytes, .. } = &self.state else { return self.asks_until() };
        (self.has_body() && *sent_bytes == answer.len()).then_some(self.since)
    }

    /// By then it is answered, whatever it has asked.
    fn asks_until(&self) -> Option<Instant> {
        matches!(self.state, State::Asks { .. }).then(|| self.since + PATIENCE)
    }

    fn answer(&self, asked: Asked, informant: &mut dyn Informant) -> Response {
        let State::Asks { heard } = &self.state else { return Response::default() };
        let checked = self.identity.as_ref().map(|it| it.check(&String::from_utf8_lossy(heard)));
        let (head, body) = match (checked, asked) {
            (Some(Err(mismatch)), asked) => {
                let text = format!("refused: the request is addressed to {mismatch}\n");
                let is_head = matches!(asked, Asked::Page { is_head: true, .. });
                (Page::text(409, text).into_bytes(is_head), None)
            }
            (_, Asked::Order(path)) => informant.command(path, self.operator.as_deref()),
            (_, asked) => (informant.answer(asked), None),
        };
        match &self.identity {
            Some(identity) => (identity.label(head), body),
            None => (head, body),
        }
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
        if heard.starts_with(b"POST ") && self.operator.is_none() {
            self.operator = self.connection.operator().map(str::to_owned);
        }
        let may_command = self.connection.is_control() || self.operator.is_some();
        let asked = request::read(heard, self.has_ended, may_command);
        if !may_command && asked == Some(Asked::Wrong(405)) && heard.starts_with(b"POST ") {
            log_refusal(&self.connection, heard);
        }
        let is_late = self.asks_until().is_some_and(|until| until <= Instant::now());
        Ok(asked.or(is_late.then_some(Asked::Wrong(408))))
    }
}

/// A client without a certificate is not logged, since anyone could then fill the log.
fn log_refusal(connection: &Connection, request: &[u8]) {
    let Some(certificate) = connection.certificate() else { return };
    let request = String::from_utf8_lossy(request);
    let path = format!("{:.200}", request.split(' ').nth(1).unwrap_or_default());
    log::warn!(
        "refused the command {path:?}: the client's certificate ({}) is not that of an operator in \
         raft.tls.operators",
        certificate.describe()
    );
}
