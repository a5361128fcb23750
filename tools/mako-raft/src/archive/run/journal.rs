//! The archiver's messages about one shard.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A problem that persists is logged again after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

pub struct Journal {
    /// The shard's number in its cluster.
    number: Option<usize>,
    warned_at: Mutex<BTreeMap<String, Instant>>,
}

impl Journal {
    pub fn new(number: Option<usize>) -> Self {
        Self { number, warned_at: Mutex::default() }
    }

    pub fn labelled(&self, text: &str) -> String {
        self.number.map_or_else(|| text.to_owned(), |number| format!("shard {number}: {text}"))
    }

    pub fn info(&self, text: &str) {
        log::info!("{}", self.labelled(text));
    }

    pub fn warn(&self, text: &str) {
        let mut warned_at = self.warned_at.lock().expect("a panic ends the command");
        warned_at.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        if !warned_at.contains_key(text) {
            warned_at.insert(text.to_owned(), Instant::now());
            log::warn!("{}", self.labelled(text));
        }
    }
}
