//! What a client of the status endpoint asks for.

use httparse::{Error, Request, Status};

/// A request of any client is shorter.
pub(super) const REQUEST_BYTES_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 64;

/// What is to be answered.
#[derive(Debug, PartialEq, Eq)]
pub enum Asked {
    /// A page, by its path without a query; of a HEAD request only what stands before it.
    Page {
        /// Begins with a slash.
        path: String,
        /// `HEAD`.
        is_head: bool,
    },
    /// A command, by its path.
    Order(String),
    /// A request that can only be answered with this status.
    Wrong(u16),
}

/// `None`: more of the request may come. `has_ended`: nothing more will. `may_command`: this client may `POST`.
pub(super) fn read(heard: &[u8], has_ended: bool, may_command: bool) -> Option<Asked> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = Request::new(&mut headers);
    match request.parse(heard) {
        Ok(Status::Complete(_)) => Some(page(&request, may_command)),
        Ok(Status::Partial) if has_ended => Some(Asked::Wrong(400)),
        Ok(Status::Partial) if heard.len() >= REQUEST_BYTES_MAX => Some(Asked::Wrong(431)),
        Ok(Status::Partial) => None,
        Err(Error::TooManyHeaders) => Some(Asked::Wrong(431)),
        Err(_) => Some(Asked::Wrong(400)),
    }
}

/// The path of a request target. Proxies send the absolute form, `http://host/path`.
fn path_of(target: &str) -> &str {
    let target = target.split(['?', '#']).next().unwrap_or_default();
    match target.split_once("://") {
        Some((_, rest)) if !target.starts_with('/') => rest.find('/').map_or("/", |at| &rest[at..]),
        _ => target,
    }
}

fn page(request: &Request<'_, '_>, may_command: bool) -> Asked {
    let path = path_of(request.path.unwrap_or_default()).to_owned();
    // Any web page could make a browser send a command with the certificate that it holds.
    let is_browser = request.headers.iter().any(|it| it.name.eq_ignore_ascii_case("origin"));
    match request.method {
        Some("GET") => Asked::Page { path, is_head: false },
        Some("HEAD") => Asked::Page { path, is_head: true },
        Some("POST") if may_command && !is_browser => Asked::Order(path),
        _ => Asked::Wrong(405),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str) -> Option<Asked> {
        Some(Asked::Page { path: path.into(), is_head: false })
    }

    #[test]
    fn a_request_is_read_when_it_is_whole() {
        let request = b"GET /status?of=all HTTP/1.1\r\nHost: a\r\n\r\n";
        assert_eq!(read(request, false, false), get("/status"));
        assert_eq!(read(b"GET / HTTP/1.0\n\n", false, false), get("/"), "typed by hand");
        for length in 0..request.len() {
            assert_eq!(read(&request[..length], false, false), None, "{length}");
        }
        let head = Asked::Page { path: "/live".into(), is_head: true };
        assert_eq!(read(b"HEAD /live HTTP/1.1\r\n\r\n", false, false), Some(head));
    }

    #[test]
    fn a_target_may_be_in_absolute_form() {
        for (target, path) in [
            ("http://x/live", "/live"),
            ("HTTPS://[::1]:80/status?a=/b", "/status"),
            ("http://x?a=/b", "/"),
            ("/a://x/live", "/a://x/live"),
        ] {
            let request = format!("GET {target} HTTP/1.1\r\n\r\n");
            assert_eq!(read(request.as_bytes(), false, false), get(path));
        }
    }

    #[test]
    fn only_an_authorised_client_that_is_no_browser_gives_commands() {
        let command = b"POST /force-new-cluster HTTP/1.1\r\n\r\n";
        assert_eq!(read(command, false, false), Some(Asked::Wrong(405)));
        assert_eq!(read(command, false, true), Some(Asked::Order("/force-new-cluster".into())));
        let from_page = b"POST /force-new-cluster HTTP/1.1\r\nOrigin: null\r\n\r\n";
        assert_eq!(read(from_page, false, true), Some(Asked::Wrong(405)));
    }

    #[test]
    fn anything_but_http_is_refused() {
        for heard in [&b""[..], b"status\n", b"GET /\r\n", b"\xff\xff", b"hello there all\n"] {
            assert_eq!(read(heard, true, false), Some(Asked::Wrong(400)), "{heard:?}");
        }
        assert_eq!(
            read(b"status\n", false, false),
            Some(Asked::Wrong(400)),
            "without waiting for more"
        );
    }

    #[test]
    fn http_that_is_wrong_gets_its_status() {
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(HEADERS_MAX + 1));
        let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(REQUEST_BYTES_MAX));
        for (heard, status) in [
            ("POST /status HTTP/1.1\r\n\r\n", 405),
            ("GET / HTTP/1.1\r\n no header\r\n\r\n", 400),
            (&many, 431),
            (&long, 431),
        ] {
            assert_eq!(
                read(heard.as_bytes(), false, false),
                Some(Asked::Wrong(status)),
                "{heard:.40}"
            );
        }
    }
}
