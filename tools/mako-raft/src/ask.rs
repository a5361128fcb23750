//! Asks one replica, over its status port or over its control socket.
//!
//! Every request names the replica that it is for, and a reply from another replica is an error.

use std::fmt;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mako_raft::helper::status::control_socket;
use mako_raft::helper::status::identity::Identity;
use mako_raft::tls::StatusClient;
use mako_raft::types::members::{HostAddress, Verdict};
use mako_raft::types::tls::Subject;

use crate::reported::Reported;
use crate::status::printable;

/// A machine that is up answers sooner.
const CONNECT: Duration = Duration::from_secs(2);
/// Longer than a replica takes to find out that its event loop is held up.
const ANSWER: Duration = Duration::from_secs(25);
/// No answer is longer.
const ANSWER_BYTES_MAX: u64 = 64 << 20;

const HEAD_BYTES_MAX: u64 = 8 << 10;
const HEADERS_MAX: usize = 64;

const NOT_AN_OPERATOR: &str =
    "it takes no commands from this operator; check its raft.tls.operators";
/// A port forward accepts connections even if nothing listens at its other end.
const CLOSED: &str = "the connection was closed without an answer";
const NO_STATUS: &str = "it returned no status; it may be an earlier version or another program";
const UNKNOWN_COMMAND: &str = "it runs a version without this command; upgrade it first";
const TOO_OLD: &str = "it runs a release before 0.7.0; first upgrade the shard to 0.7.0, with the \
                       command and the manual of that release";

/// Why a replica's answer is not known.
#[derive(Debug)]
pub enum Failure {
    /// Another replica answered at its address.
    WrongReplica(String),
    /// Nobody answered, or the answer was not understood.
    Unreached(String),
    /// It takes no commands from this client, and has done nothing.
    Unauthorised(String),
}

impl Failure {
    /// One failure that gives each of these causes once.
    pub fn join(mut failures: Vec<Self>) -> Self {
        if failures.len() == 1 {
            return failures.remove(0);
        }
        let mut causes = Vec::new();
        for cause in failures.into_iter().map(String::from) {
            if !causes.contains(&cause) {
                causes.push(cause);
            }
        }
        Self::Unreached(causes.join("; "))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::WrongReplica(text) | Self::Unreached(text) | Self::Unauthorised(text)) = self;
        f.write_str(text)
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.to_string()
    }
}

/// Where a replica accepts commands, and the replica that is expected there.
pub struct Socket {
    pub address: Address,
    pub replica: Identity,
}

pub enum Address {
    Control(PathBuf),
    /// A status port. With `tls`, the replica must prove who it is.
    Remote {
        host: HostAddress,
        port: u16,
        tls: Option<(Arc<StatusClient>, Subject)>,
    },
}

impl Socket {
    pub fn is_remote(&self) -> bool {
        matches!(self.address, Address::Remote { .. })
    }
}

/// The status that a replica shows at its control socket.
pub fn status_over(socket: &Socket) -> Result<Reported, String> {
    Ok(status_within(socket, ANSWER)?)
}

/// The same with a timeout of the caller's.
pub fn status_within(socket: &Socket, timeout: Duration) -> Result<Reported, Failure> {
    let peer = Peer::at(socket, timeout);
    peer.status(&peer.answer(over(socket, &peer.request("GET", "/status"), timeout))?)
}

/// Sends a command to the replica. The error says why it was not carried out.
pub fn order(socket: &Socket, command: &str) -> Result<(), String> {
    let peer = Peer::at(socket, ANSWER);
    match peer.answer(over(socket, &peer.request("POST", command), ANSWER))? {
        Answer { status: 200, .. } => Ok(()),
        answer => Err(answer.text()),
    }
}

/// Sends or repeats a request for a membership change or a bootstrap.
pub fn verdict(socket: &Socket, path: &str) -> Result<Verdict, String> {
    let peer = Peer::at(socket, ANSWER);
    let answer = peer.answer(over(socket, &peer.request("POST", path), ANSWER));
    let answer = match answer {
        Err(Failure::Unauthorised(why)) => return Ok(Verdict::Refused(why)),
        answer => answer?,
    };
    let (status, text) = (answer.status, answer.text());
    match status {
        200 => Ok(Verdict::Done),
        202 => Ok(Verdict::Pending(text)),
        400 | 409 => Ok(Verdict::Refused(text)),
        _ => Err(peer.unreached(format!("HTTP status {status} {text:.200}")).into()),
    }
}

/// Sends or repeats a request for a drain. Returns whether it has been granted.
pub fn request_drain(socket: &Socket) -> Result<bool, Failure> {
    let peer = Peer::at(socket, ANSWER);
    let answer = peer.answer(over(socket, &peer.request("POST", "/drain/request"), ANSWER))?;
    Ok(progress(&peer, answer).map_err(Failure::Unreached)?.is_ok())
}

/// Sends or repeats a request. Returns its result, or else what it still waits for.
pub fn poll(socket: &Socket, path: &str) -> Result<Result<String, String>, String> {
    let peer = Peer::at(socket, ANSWER);
    progress(&peer, peer.answer(over(socket, &peer.request("POST", path), ANSWER))?)
}

fn progress(peer: &Peer<'_>, answer: Answer) -> Result<Result<String, String>, String> {
    let (status, text) = (answer.status, answer.text());
    match status {
        200 => Ok(Ok(text)),
        202 => Ok(Err(text)),
        404 => Err(UNKNOWN_COMMAND.to_owned()),
        409 => Err(text),
        _ => Err(peer.unreached(format!("HTTP status {status} {text:.200}")).into()),
    }
}

/// Sends a request for binary data, which changes nothing, and returns the data.
pub fn fetch(socket: &Socket, path: &str) -> Result<Bytes, String> {
    let peer = Peer::at(socket, ANSWER);
    let answer = peer.answer(over(socket, &peer.request("POST", path), ANSWER))?;
    match answer.status {
        // A replica that ends while it answers must not seem to have sent all it has.
        _ if answer.length != Some(answer.body.len()) => {
            Err(peer.unreached("its answer was truncated").into())
        }
        200 => Ok(answer.body),
        404 => Err(UNKNOWN_COMMAND.to_owned()),
        _ => Err(answer.text()),
    }
}

/// The same for data of any length, which the caller must know.
pub fn download(socket: &Socket, path: &str) -> Result<impl Read + use<>, String> {
    let (peer, mut head) = (Peer::at(socket, ANSWER), Vec::new());
    let stream = send(socket, &peer.request("POST", path), ANSWER).and_then(|stream| {
        let mut stream = BufReader::new(stream).take(HEAD_BYTES_MAX);
        while !head.ends_with(b"\r\n\r\n") && stream.read_until(b'\n', &mut head)? > 0 {}
        Ok(stream)
    });
    let stream = stream.map_err(|error| peer.unreached(error))?;
    match peer.answer(Ok(head))?.status {
        200 => Ok(stream.into_inner()),
        status => {
            let text = printable(io::read_to_string(stream).unwrap_or_default().trim_end());
            Err(peer.unreached(format!("HTTP status {status} {text:.200}")).into())
        }
    }
}

struct Answer {
    status: u16,
    /// What the head says about the body.
    length: Option<usize>,
    body: Bytes,
}

impl Answer {
    fn text(&self) -> String {
        printable(String::from_utf8_lossy(&self.body).trim_end())
    }
}

/// The other end of one exchange.
struct Peer<'a> {
    replica: &'a Identity,
    address: String,
    /// The key in the `raft` section that sets the address.
    setting: &'static str,
    timeout: Duration,
}

impl<'a> Peer<'a> {
    fn at(socket: &'a Socket, timeout: Duration) -> Self {
        let (address, setting) = match &socket.address {
            Address::Control(path) => (path.display().to_string(), "control_socket"),
            Address::Remote { host, port, .. } => (host.with_port(*port), "control_port"),
        };
        Self { replica: &socket.replica, address, setting, timeout }
    }

    fn request(&self, method: &str, path: &str) -> Vec<u8> {
        let identity = self.replica.headers();
        format!("{method} {path} HTTP/1.1\r\nHost: replica\r\n{identity}Connection: close\r\n\r\n")
            .into_bytes()
    }

    fn answer(&self, response: io::Result<Vec<u8>>) -> Result<Answer, Failure> {
        let response = response.map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => self.unreached(no_answer(self.timeout)),
            ErrorKind::UnexpectedEof => self.unreached(CLOSED),
            _ => self.unreached(error),
        })?;
        if response.is_empty() {
            return Err(self.unreached(CLOSED));
        }
        let (response, mut headers) =
            (Bytes::from(response), [httparse::EMPTY_HEADER; HEADERS_MAX]);
        let mut head = httparse::Response::new(&mut headers);
        let Ok(httparse::Status::Complete(head_bytes)) = head.parse(&response) else {
            return Err(self.unreached(NO_STATUS));
        };
        let checked = self.replica.check(&String::from_utf8_lossy(&response[..head_bytes]));
        checked.map_err(|mismatch| self.wrong_replica(&mismatch))?;
        let length = head.headers.iter().find(|it| it.name.eq_ignore_ascii_case("Content-Length"));
        let answer = Answer {
            status: head.code.unwrap_or(0),
            length: length.and_then(|it| str::from_utf8(it.value).ok()?.parse().ok()),
            body: response.slice(head_bytes..),
        };
        match answer.status {
            405 => Err(Failure::Unauthorised(format!("{}: {NOT_AN_OPERATOR}", self.address))),
            403 => Err(Failure::Unauthorised(format!("{}: {:.200}", self.address, answer.text()))),
            _ => Ok(answer),
        }
    }

    fn status(&self, answer: &Answer) -> Result<Reported, Failure> {
        if answer.status >= 400 {
            let reason = answer.text();
            return Err(self.unreached(format!("HTTP status {} {reason:.200}", answer.status)));
        }
        let expected = self.replica.process();
        match Reported::parse(&String::from_utf8_lossy(&answer.body)) {
            Ok(status) if status.process == expected && status.is_supported() => Ok(status),
            Ok(status) if status.process == expected => Err(self.unreached(TOO_OLD)),
            Ok(status) if !status.process.is_empty() => {
                Err(self.wrong_replica(&format!("{:.255}, not to {expected}", status.process)))
            }
            _ => Err(self.unreached(NO_STATUS)),
        }
    }

    fn unreached(&self, reason: impl fmt::Display) -> Failure {
        Failure::Unreached(format!("{}: {reason}", self.address))
    }

    fn wrong_replica(&self, mismatch: &str) -> Failure {
        Failure::WrongReplica(format!(
            "{} belongs to {}. Check the shard's files and any --address, and give each process on a \
             machine its own raft.{}",
            self.address,
            printable(mismatch),
            self.setting
        ))
    }
}

/// The reason that is given after a timeout.
pub fn no_answer(timeout: Duration) -> String {
    format!("no answer within {:.0} s", timeout.as_secs_f64())
}

fn connect(host: &HostAddress, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let mut last = ErrorKind::NotFound.into();
    for address in host.look_up(port)? {
        match TcpStream::connect_timeout(&address, CONNECT.min(timeout)) {
            Ok(stream) => return stream.set_read_timeout(Some(timeout)).map(|()| stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn over(socket: &Socket, request: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    read_response(send(socket, request, timeout)?)
}

fn send(socket: &Socket, request: &[u8], timeout: Duration) -> io::Result<Box<dyn Read>> {
    match &socket.address {
        Address::Control(path) => {
            let mut stream = control_socket::connect(path, timeout)?;
            stream.write_all(request)?;
            Ok(Box::new(stream))
        }
        Address::Remote { host, port, tls } => {
            let mut stream = connect(host, *port, timeout)?;
            stream.set_nodelay(true)?;
            if let Some((client, subject)) = tls {
                return client.send(stream, subject, request);
            }
            stream.write_all(request)?;
            Ok(Box::new(stream))
        }
    }
}

fn read_response(stream: impl Read) -> io::Result<Vec<u8>> {
    let mut response = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut response)?;
    Ok(response)
}
