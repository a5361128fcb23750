//! Logs the commands that operators give from other machines.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::reply::Reply;
use super::routes::{transfer_of, ARCHIVE};

/// A command that is being continued is logged again after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// A client repeats a pending command, and polls for a backup. Each of those is logged once.
#[derive(Default)]
pub(in crate::shard) struct AuditLog {
    /// The lines of the commands that are being continued, and when their intervals began.
    continued: BTreeMap<String, Instant>,
}

impl AuditLog {
    /// Logs the command before it runs, because it may stop the replica.
    pub fn run(&mut self, operator: &str, path: &str, execute: impl FnOnce() -> Reply) -> Reply {
        let transfer = transfer_of(path);
        let line = format!("command from the operator {operator}: {:?}", transfer.unwrap_or(path));
        self.continued.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        let logged_at = self.continued.remove(&line).unwrap_or_else(|| {
            log::warn!("{line}");
            Instant::now()
        });
        let reply = execute();
        if transfer == Some(ARCHIVE) {
            // An archiver never ends, so it is logged again only after an absence.
            self.continued.insert(line, Instant::now());
        } else if transfer.is_some() || matches!(reply, Reply::Pending(_)) {
            self.continued.insert(line, logged_at);
        }
        reply
    }
}
