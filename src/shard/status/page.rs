//! An answer in HTTP.

use super::endpoint::Response;
use crate::shard::commands::Reply;

/// The kind of a page for a browser.
pub(super) const HTML: &str = "text/html; charset=utf-8";
/// What such a page may do: nothing but ask for itself.
const POLICY: &str = "Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n";

/// What is answered to a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Page {
    pub status: u16,
    pub kind: &'static str,
    pub body: String,
}

impl Page {
    pub fn text(status: u16, body: impl Into<String>) -> Self {
        Self { status, kind: "text/plain; charset=utf-8", body: body.into() }
    }

    /// The status line, the headers and, unless only these are wanted, the body.
    pub fn into_bytes(self, is_head: bool) -> Vec<u8> {
        let Self { status, kind, body } = self;
        let reason = match status {
            200 => "OK",
            202 => "Accepted",
            400 => "Bad Request",
            403 => "Forbidden",
            404 => "Not Found",
            405 => "Method Not Allowed",
            408 => "Request Timeout",
            409 => "Conflict",
            431 => "Request Header Fields Too Large",
            504 => "Gateway Timeout",
            _ => "Service Unavailable",
        };
        let allow = if status == 405 { "Allow: GET, HEAD\r\n" } else { "" };
        let policy = if kind == HTML { POLICY } else { "" };
        let head = format!(
            "HTTP/1.1 {status} {reason}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n{allow}{policy}Cache-Control: no-store\r\n\
             X-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n",
            body.len()
        );
        let body = if is_head { "" } else { &body };
        [head.as_bytes(), body.as_bytes()].concat()
    }
}

/// Without a length, the body ends when the connection does.
fn data_head(length: Option<u64>) -> Vec<u8> {
    let length = length.map_or(String::new(), |length| format!("Content-Length: {length}\r\n"));
    format!(
        "HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\n{length}\
         Connection: close\r\n\r\n"
    )
    .into()
}

/// The HTTP response to a command.
pub(super) fn command_response(reply: Reply) -> Response {
    let (status, text) = match reply {
        Reply::Data(body) => return ([data_head(Some(body.len() as u64)), body].concat(), None),
        Reply::Stream(length, body) => return (data_head(length), Some(body)),
        Reply::Done => (200, "done".to_owned()),
        Reply::Pending(text) => (202, text),
        Reply::Malformed(text) => (400, text),
        Reply::Forbidden(text) => (403, text),
        Reply::NotFound(text) => (404, text),
        Reply::Refused(text) => (409, text),
        Reply::Unavailable(text) => (503, text),
        Reply::Unfinished(text) => (504, text),
    };
    (Page::text(status, text + "\n").into_bytes(false), None)
}
