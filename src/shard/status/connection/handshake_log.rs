//! Logs the failed TLS handshakes of the status port, because a TLS alert cannot carry the cause.

use std::net::SocketAddr;
use std::time::Instant;

use parking_lot::Mutex;

use crate::ids::Time;
use crate::shard::report::printable;
use crate::types::rate_limiter::{RateLimiter, Reminders};

/// Each cause has its own limit, so that a scanner does not hide an operator's mistake. A client
/// can vary the text of a cause, so all of them also share one.
pub(in crate::shard::status) struct HandshakeLog {
    began: Instant,
    causes: Mutex<Reminders>,
    total: RateLimiter,
}

impl Default for HandshakeLog {
    fn default() -> Self {
        let total = RateLimiter::with_burst(10, 10_000);
        Self { began: Instant::now(), causes: Mutex::default(), total }
    }
}

impl HandshakeLog {
    pub fn failed(&self, client: SocketAddr, cause: &str) {
        let now = Time(0).plus_millis(self.began.elapsed().as_millis() as u64);
        if let Some(text) = self.admit(cause, now) {
            log::warn!("TLS with the client at {client} has failed on the status port: {text}");
        }
    }

    fn admit(&self, cause: &str, now: Time) -> Option<String> {
        let cause = printable(&format!("{cause:.500}"));
        if !self.causes.lock().admit("handshake", cause.clone(), now) {
            return None;
        }
        Some(format!("{cause}{}", self.total.admit(now)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_can_neither_fill_the_log_nor_forge_a_line() {
        let log = HandshakeLog::default();
        assert_eq!(log.admit("a\nb", Time(0)).as_deref(), Some("a\u{fffd}b"));
        assert!((0..100).all(|_| log.admit("a\nb", Time(0)).is_none()));
        let varied = (0..1_000).filter_map(|number| log.admit(&number.to_string(), Time(0)));
        assert_eq!(varied.count(), 9);
    }
}
