//! Reads a replica's status port. The caller connects, since it knows the replica's network.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use mako_raft::shard::report::Report;

/// The distance between a replica's peer port and its status port.
pub const OFFSET: u16 = 10_000;

/// The body of a page.
pub fn page(stream: io::Result<TcpStream>, path: &str, timeout: Duration) -> Option<String> {
    let response = request(stream, &format!("GET {path} HTTP/1.0\r\n\r\n"), timeout)?;
    Some(response.split_once("\r\n\r\n")?.1.to_owned())
}

/// `/status`, or `None` if there is no complete answer.
pub fn report(stream: io::Result<TcpStream>, timeout: Duration) -> Option<Report> {
    let text = page(stream, "/status", timeout)?;
    match serde_json::from_str(&text) {
        Err(error) if error.is_data() => panic!("invalid status: {error}: {text}"),
        report => report.ok(),
    }
}

fn request(stream: io::Result<TcpStream>, request: &str, timeout: Duration) -> Option<String> {
    let mut stream = stream.ok()?;
    stream.set_read_timeout(Some(timeout)).ok()?;
    stream.write_all(request.as_bytes()).ok()?;
    io::read_to_string(stream).ok()
}
