//! Calls [`Host::save`] for one partition, on its apply worker or on a thread beside it.

use std::io::{self, BufWriter, Write};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::Arc;

use parking_lot::Mutex;

use super::host::Host;
use crate::runtime::StateWriter;
use crate::types::snapshot::SaveMode;

const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct PartitionSaver {
    host: Arc<dyn Host>,
    partition: u32,
    /// The two ends of the queue to the thread. Both are `None` for a blocking save.
    sender: Mutex<Option<Sender<StateWriter>>>,
    receiver: Mutex<Option<Receiver<StateWriter>>>,
}

impl PartitionSaver {
    pub fn new(host: Arc<dyn Host>, partition: u32, mode: SaveMode) -> Self {
        let (sender, receiver) = (mode != SaveMode::Blocking).then(mpsc::channel).unzip();
        Self { host, partition, sender: sender.into(), receiver: receiver.into() }
    }

    /// The body of the thread, which runs until [`PartitionSaver::close`].
    pub fn take_thread(&self) -> Option<Box<dyn FnOnce() + Send>> {
        let (host, partition) = (self.host.clone(), self.partition);
        let writers = self.receiver.lock().take()?;
        Some(Box::new(move || {
            for mut writer in writers {
                // A buffer would hide a cancellation, for which a failover may be waiting.
                let saved = host.save(partition, &mut Output(&mut writer));
                finish(writer, saved);
            }
        }))
    }

    /// Called on the apply worker, while delivery stands still.
    pub fn save(&self, mut writer: StateWriter) {
        let Some(sender) = self.sender.lock().clone() else {
            let mut output = BufWriter::with_capacity(BUFFER_BYTES, Output(&mut writer));
            let saved = self.host.save(self.partition, &mut output).and_then(|()| output.flush());
            drop(output);
            return finish(writer, saved);
        };
        match self.host.capture(self.partition) {
            // If the thread has panicked, the writer is dropped, which fails the save.
            Ok(()) => drop(sender.send(writer)),
            failure => finish(writer, failure),
        }
    }

    /// The apply worker has ended.
    pub fn close(&self) {
        self.sender.lock().take();
    }
}

fn finish(writer: StateWriter, saved: io::Result<()>) {
    // If the save has been cancelled, the replica already knows.
    let _ = writer.finish(saved.err().map(|error| error.to_string()));
}

struct Output<'a>(&'a mut StateWriter);

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.check().map_err(io::Error::other)
    }
}
