//! A client of `examples/service.cc`, which writes to whichever pod answers `/leader`.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{HTTP_PORT, PASSWORD, STATUS_PORT, TIMEOUT};
use crate::harness::wait;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const PAUSE: Duration = Duration::from_millis(20);

/// The status and the body of the response, if there is one.
pub fn request(address: (Ipv4Addr, u16), line: &str, body: &str) -> Option<(u16, String)> {
    request_with(PASSWORD, address, line, body)
}

pub fn request_with(
    password: &str,
    address: (Ipv4Addr, u16),
    line: &str,
    body: &str,
) -> Option<(u16, String)> {
    let mut stream =
        TcpStream::connect_timeout(&SocketAddr::from(address), CONNECT_TIMEOUT).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    let text = format!(
        "{line} HTTP/1.0\r\nAuthorization: Bearer {password}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(text.as_bytes()).ok()?;
    let response = io::read_to_string(stream).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

pub fn passes(address: Ipv4Addr, probe: &str) -> bool {
    request((address, STATUS_PORT), &format!("GET {probe}"), "").is_some_and(|it| it.0 == 200)
}

#[derive(Default)]
struct State {
    is_stopping: AtomicBool,
    /// The keys below this number are acknowledged.
    written: AtomicU64,
}

/// Writes the keys 0, 1, 2 and so on, and repeats each until it is acknowledged.
pub struct Load {
    state: Arc<State>,
    thread: JoinHandle<()>,
}

impl Load {
    pub fn start(addresses: Arc<Mutex<Vec<Ipv4Addr>>>) -> Self {
        let state = Arc::<State>::default();
        let shared = state.clone();
        let thread = std::thread::spawn(move || {
            while !shared.is_stopping.load(Ordering::SeqCst) {
                let pods = addresses.lock().unwrap().clone();
                let key = shared.written.load(Ordering::SeqCst);
                let write =
                    |pod| request((pod, HTTP_PORT), &format!("PUT /{key}"), &key.to_string());
                let response = pods.into_iter().find(|&it| passes(it, "/leader")).and_then(write);
                let is_written = response.is_some_and(|(status, _)| status == 200);
                shared.written.fetch_add(is_written.into(), Ordering::SeqCst);
                std::thread::sleep(PAUSE);
            }
        });
        Self { state, thread }
    }

    #[track_caller]
    pub fn await_writes(&self) {
        let written = || self.state.written.load(Ordering::SeqCst);
        let before = written();
        wait::until("more writes", TIMEOUT, || written() > before + 2);
    }

    /// Stops, and checks that this pod has every acknowledged write.
    #[track_caller]
    pub fn audit(self, pod: Ipv4Addr) {
        self.await_writes();
        self.state.is_stopping.store(true, Ordering::SeqCst);
        self.thread.join().unwrap();
        for key in 0..self.state.written.load(Ordering::SeqCst) {
            let read = || request((pod, HTTP_PORT), &format!("GET /{key}"), "");
            let found = wait::for_value("a read", TIMEOUT, || read().filter(|it| it.0 != 503));
            assert_eq!(found, (200, key.to_string()), "the key {key} is lost");
        }
    }
}
