//! Logs the commands that operators give from other machines.

use std::time::{Duration, Instant};

use super::reply::Reply;
use super::routes::transfer_of;

/// A command that is being continued is logged again after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// A client repeats a pending command, and polls for a backup. Each of those is logged once.
#[derive(Default)]
pub(in crate::shard) struct AuditLog {
    /// The line of the command that is being continued, and when it was logged.
    continued: Option<(String, Instant)>,
}

impl AuditLog {
    /// Logs the command before it runs, because it may stop the replica.
    pub fn run(&mut self, operator: &str, path: &str, execute: impl FnOnce() -> Reply) -> Reply {
        let transfer = transfer_of(path);
        let line = format!("command from the operator {operator}: {:?}", transfer.unwrap_or(path));
        let is_same =
            |(last, at): &(String, Instant)| *last == line && at.elapsed() < REPEAT_INTERVAL;
        let logged = self.continued.take().filter(is_same).unwrap_or_else(|| {
            log::warn!("{line}");
            (line, Instant::now())
        });
        let reply = execute();
        self.continued =
            (transfer.is_some() || matches!(reply, Reply::Pending(_))).then_some(logged);
        reply
    }
}
