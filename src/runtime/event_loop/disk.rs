//! The event loop's end of a Raft log on disk.
//!
//! A small write to a fast, idle disk is held until the end of the turn and then made by the loop
//! itself, which saves two wake-ups. All other writes go to the log writer's thread.

use std::sync::Arc;
use std::time::Duration;

use super::watch::Watch;
use crate::replica::output::Write;
use crate::replica::Replica;
use crate::runtime::log_writer::LogWriter;
use crate::runtime::threads::failure::Failure;

pub struct Disk {
    writer: Arc<LogWriter>,
    held: Vec<Write>,
    /// The last write that the replica knows to be durable.
    reported: u64,
}

impl Disk {
    pub fn new(writer: Arc<LogWriter>) -> Self {
        Self { writer, held: Vec::new(), reported: 0 }
    }

    pub fn writer(&self) -> &LogWriter {
        &self.writer
    }

    /// Takes the writes of a turn. `is_quiet` says whether the loop has time to make them.
    pub fn take(
        &mut self,
        writes: &mut Vec<Write>,
        delay_us: u64,
        is_quiet: impl FnOnce() -> bool,
    ) {
        debug_assert!(self.held.is_empty(), "every turn ends with `write_held`");
        if delay_us > 0 && self.writer.syncs() {
            self.writer.push_within(writes, Duration::from_micros(delay_us));
        } else if !writes.is_empty() && self.writer.suits_here(writes) && is_quiet() {
            self.held.append(writes);
        } else {
            self.writer.push(writes);
        }
    }

    /// Makes the held writes, or passes them on if work has arrived. Returns whether it wrote.
    pub fn write_held(&mut self, is_quiet: impl FnOnce() -> bool, failure: &Failure) -> bool {
        if self.held.is_empty() || !self.writer.suits_here(&self.held) || !is_quiet() {
            self.writer.push(&mut self.held);
            return false;
        }
        match self.writer.write_here(&mut self.held).map(Watch::own_write) {
            Ok(Some(warning)) => warning.log(),
            Ok(None) => {}
            Err(reason) => failure.report(reason),
        }
        true
    }

    pub fn is_idle(&self) -> bool {
        self.held.is_empty() && self.writer.is_idle()
    }

    pub fn has_progress(&self) -> bool {
        self.writer.persisted() > self.reported
    }

    pub fn report_progress(&mut self, replica: &mut Replica) {
        let persisted = self.writer.persisted();
        if persisted > self.reported {
            self.reported = persisted;
            replica.persisted(persisted);
            replica.set_sync_us(self.writer.recent_sync_us());
        }
        replica.set_log_on_disk(self.writer.log_bytes());
        replica.set_disk_readings(self.writer.room_left().readings(self.writer.syncs()));
    }
}
