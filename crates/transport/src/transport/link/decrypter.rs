//! Receives and decrypts the segments of one bulk connection, on an I/O thread.

use std::sync::Arc;

use parking_lot::Mutex;

use super::reader::Reader;
use super::reassembly::Reassembly;
use crate::transport::connection::Progress;
use crate::transport::encryption::{Job, Wake};
use crate::transport::TransportCounters;

/// The bytes that are received before the thread continues with its other connections.
const BYTES_PER_RUN: usize = 512 << 10;

/// What has happened since the event loop last asked.
#[derive(Default)]
pub struct Report {
    pub counters: TransportCounters,
    pub is_retired: bool,
    pub failure: Option<String>,
}

/// Shared between the event loop and the I/O thread. The plaintext goes straight to its place in
/// the frame, and the event loop is woken only for a complete frame.
pub struct Decrypter {
    /// `None` once the connection has ended.
    reader: Mutex<Option<Reader>>,
    reassembly: Arc<Mutex<Reassembly>>,
    report: Mutex<Report>,
    wake: Wake,
}

impl Decrypter {
    pub fn new(reader: Reader, reassembly: Arc<Mutex<Reassembly>>, wake: Wake) -> Self {
        Self { reader: Mutex::new(Some(reader)), reassembly, report: Mutex::default(), wake }
    }

    pub fn take_report(&self) -> Report {
        std::mem::take(&mut self.report.lock())
    }
}

impl Job for Decrypter {
    fn run(&self, is_closing: bool) -> Progress {
        let mut slot = self.reader.lock();
        let Some(reader) = slot.as_mut() else { return Progress::Waiting };
        let mut counters = TransportCounters::default();
        reader.set_readable(is_closing);
        let failure = reader.read(&self.reassembly, BYTES_PER_RUN, &mut counters).err();
        let (is_retired, has_more) = (reader.is_retired(), reader.is_readable());
        let has_ended = is_retired || failure.is_some();
        let mut report = self.report.lock();
        report.counters.bytes_in += counters.bytes_in;
        report.counters.receive_calls += counters.receive_calls;
        (report.is_retired, report.failure) = (is_retired, failure);
        drop(report);
        slot.take_if(|_| has_ended);
        drop(slot);
        if has_ended || self.reassembly.lock().has_complete_frame() {
            (self.wake)();
        }
        Progress::more_if(has_more && !has_ended)
    }
}
