//! Asks one replica: over its status port, or over its control socket, which takes orders too.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use mako_raft::tls::StatusClient;
use mako_raft::types::tls::Subject;
use serde_json::Value;

/// A machine that is up answers sooner.
const CONNECT: Duration = Duration::from_secs(2);
/// Longer than a replica takes to find out that its event loop is held up.
const ANSWER: Duration = Duration::from_secs(25);
/// No answer is longer.
const ANSWER_BYTES_MAX: u64 = 64 << 20;

/// The status that a replica shows at `host` and `port`. With `https`, it must prove who it is.
pub fn status_at(
    host: &str,
    port: u16,
    https: Option<(&StatusClient, &Subject)>,
) -> Result<Value, String> {
    let refused = |error: io::Error| format!("{host}:{port}: {error}");
    let addresses = (host, port).to_socket_addrs().map_err(refused)?;
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in addresses {
        match TcpStream::connect_timeout(&address, CONNECT) {
            Ok(stream) => {
                stream.set_read_timeout(Some(ANSWER)).map_err(refused)?;
                let request = request("GET", "/status");
                let response = match https {
                    Some((client, subject)) => {
                        client.exchange(stream, subject, &request, ANSWER_BYTES_MAX)
                    }
                    None => exchange(stream, &request),
                };
                return status(Answer::parse(&response.map_err(refused)?));
            }
            Err(error) => last = error,
        }
    }
    Err(refused(last))
}

/// The status that a replica shows at its control socket.
pub fn status_over(socket: &Path) -> Result<Value, String> {
    status(over(socket, "GET", "/status")?)
}

/// An order to the replica with this control socket; the text says what became of it.
pub fn order(socket: &Path, order: &str) -> Result<(), String> {
    match over(socket, "POST", order)? {
        Answer { status: 200, .. } => Ok(()),
        Answer { body, .. } => Err(body.trim_end().to_owned()),
    }
}

struct Answer {
    status: u16,
    body: String,
}

impl Answer {
    fn parse(response: &[u8]) -> Self {
        let text = String::from_utf8_lossy(response);
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or(("", &text));
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
        Self { status, body: body.to_owned() }
    }
}

fn status(answer: Answer) -> Result<Value, String> {
    if answer.status == 400 {
        return Err(format!("{:.200}", answer.body.trim_end()));
    }
    let unknown = || "it does not speak HTTP: an earlier version, or another program".to_owned();
    serde_json::from_str(&answer.body).map_err(|_| unknown())
}

fn over(socket: &Path, method: &str, path: &str) -> Result<Answer, String> {
    let refused = |error: io::Error| format!("{}: {error}", socket.display());
    let stream = UnixStream::connect(socket).map_err(refused)?;
    stream.set_read_timeout(Some(ANSWER)).map_err(refused)?;
    Ok(Answer::parse(&exchange(stream, &request(method, path)).map_err(refused)?))
}

fn request(method: &str, path: &str) -> Vec<u8> {
    format!("{method} {path} HTTP/1.1\r\nHost: replica\r\nConnection: close\r\n\r\n").into_bytes()
}

fn exchange(mut stream: impl Read + Write, request: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(request)?;
    let mut response = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut response)?;
    Ok(response)
}
