//! Calls the host that is being tested as a replica would, and compares it with the first run.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::{mpsc, Arc};
use std::thread;
use std::time::Duration;

use super::directory::Directory;
use super::findings::{quote, Coverage, HostFault, Stage};
use crate::shard::own_files::Persisted;
use crate::shard::{
    files_id, Batch, Cancellation, Digest, Execution, Host, HostError, Log, SaveMode,
};

const PARTITIONS_MAX: u32 = 1 << 16;
/// A save beside delivery begins after the later logs, unless those wait for it for this long.
const SAVE_DELAY: Duration = Duration::from_millis(200);

pub type NewHost<'a> = &'a mut dyn FnMut(&Path) -> Result<Arc<dyn Host>, HostError>;

/// One part for each partition.
pub struct Snapshot {
    parts: Vec<Vec<u8>>,
    position: usize,
    /// A live scan may contain the effects of the logs up to this position.
    complete_at: usize,
}

/// The host, and what is expected of it. A position is the number of logs that have been applied.
pub struct Subject<'a> {
    /// It comes first, so that it is dropped before its directory.
    host: Option<Arc<dyn Host>>,
    directory: Directory,
    new_host: NewHost<'a>,
    logs: &'a [(u32, &'a [u8])],
    /// By partition: the slot that a new host reports, which is not 0 for an imported database.
    first_slots: Vec<u64>,
    /// By log.
    slots: Vec<u64>,
    responses: Vec<Vec<u8>>,
    /// By position and partition.
    digests: Vec<Vec<Digest>>,
    stage: Stage,
    /// The last load or restart of this run, for the messages.
    event: String,
    position: usize,
    files_id: Option<u64>,
    /// By partition.
    open_batches: Vec<Option<u64>>,
    reported: Vec<Persisted>,
}

impl<'a> Subject<'a> {
    /// The first run.
    pub fn record(
        new_host: NewHost<'a>,
        logs: &'a [(u32, &'a [u8])],
    ) -> Result<(Self, Coverage), HostFault> {
        let last = logs.iter().map(|log| log.0).max().filter(|&last| last < PARTITIONS_MAX);
        let partitions = 1 + last.ok_or_else(|| {
            HostFault::of_test(format!("the test needs logs, of partitions below {PARTITIONS_MAX}"))
        })?;
        let mut subject = Self {
            host: None,
            directory: Directory::create().map_err(unusable_directory)?,
            new_host,
            logs,
            first_slots: Vec::new(),
            slots: Vec::new(),
            responses: Vec::new(),
            digests: Vec::new(),
            stage: Stage::FirstRun,
            event: String::new(),
            position: 0,
            files_id: None,
            open_batches: vec![None; partitions as usize],
            reported: Vec::new(),
        };
        subject.replace_host()?;
        subject.first_slots = subject.persisted();
        let mut slots = subject.first_slots.clone();
        for (index, &(partition, _)) in logs.iter().enumerate() {
            subject.digests.push(subject.hash()?);
            slots[partition as usize] += 1;
            subject.slots.push(slots[partition as usize]);
            let response = subject.call_apply(index)?;
            subject.responses.push(response);
            subject.position += 1;
            subject.end_batches()?;
        }
        subject.digests.push(subject.hash()?);
        let coverage = Coverage {
            has_digest: subject.host().has_digest(),
            has_snapshots: subject.host().has_snapshots(),
            has_own_files: subject.persisted() != subject.first_slots,
        };
        Ok((subject, coverage))
    }

    pub fn position(&self) -> usize {
        self.position
    }

    /// Begins a run with a new host.
    pub fn begin(&mut self, stage: Stage) -> Result<(), HostFault> {
        (self.stage, self.event, self.position) = (stage, String::new(), 0);
        self.replace_host()
    }

    /// The new one has no files.
    pub fn replace_host(&mut self) -> Result<(), HostFault> {
        self.host = None;
        self.directory.clear().map_err(unusable_directory)?;
        self.start_host()?;
        self.files_id = self.host().files_id().map(|_| files_id::new_id());
        let stored = self.files_id.map_or(Ok(()), |id| self.host().set_files_id(id));
        stored.map_err(|error| self.failure("set_files_id", error))
    }

    /// Kills the host, starts another on its files, and delivers the logs that those lack.
    pub fn restart(&mut self) -> Result<(), HostFault> {
        if self.stage == Stage::Restart {
            self.event.clear();
        }
        self.event += &format!(", after a restart {}", place(self.position));
        let reported: Vec<_> = self.reported.iter().map(Persisted::slot).collect();
        self.directory.preserve_through(|| self.host = None).map_err(unusable_directory)?;
        self.start_host()?;
        let persisted = self.check_files()?;
        if let Some(partition) = self.partitions().find(|&p| persisted[p] < reported[p]) {
            let (found, durable) = (persisted[partition], reported[partition]);
            return Err(self.fault(&format!(
                "the files have slot {found} of partition {partition}, although slot {durable} was \
                 reported as durable"
            )));
        }
        for index in 0..self.position {
            if self.slots[index] > persisted[self.logs[index].0 as usize] {
                self.apply(index)?;
                self.end_batches()?;
            }
        }
        self.compare_digests()
    }

    /// Leaves the batches open.
    pub fn apply_until(&mut self, position: usize) -> Result<(), HostFault> {
        while self.position < position {
            self.apply(self.position)?;
            self.position += 1;
        }
        Ok(())
    }

    pub fn apply_batch(&mut self, position: usize) -> Result<(), HostFault> {
        self.apply_until(position)?;
        self.end_batches()
    }

    pub fn end_batches(&mut self) -> Result<(), HostFault> {
        for partition in self.partitions() {
            if let Some(slot) = self.open_batches[partition].take() {
                let persisted = Some(&self.reported[partition]);
                let ended =
                    self.host().end_batch(Batch { partition: partition as u32, slot, persisted });
                ended.map_err(|error| self.failure("end_batch", error))?;
            }
        }
        Ok(())
    }

    pub fn compare_digests(&self) -> Result<(), HostFault> {
        let (found, expected) = (self.hash()?, &self.digests[self.position]);
        let Some(partition) = (0..found.len()).find(|&p| found[p] != expected[p]) else {
            return Ok(());
        };
        let last = self.position.checked_sub(1).map(|index| quote(self.logs[index].1));
        Err(self.fault(&format!(
            "the digest of partition {partition} differs from the first run {}{}",
            place(self.position),
            last.map_or_else(String::new, |log| format!(", which is {log}"))
        )))
    }

    /// Unless saves block, the logs up to `later` are applied meanwhile.
    pub fn save(&mut self, later: usize) -> Result<Snapshot, HostFault> {
        let (host, position, partitions) = (self.host().clone(), self.position, self.partitions());
        let mode = host.save_mode();
        let write = || {
            let parts = partitions.clone().map(|partition| {
                let mut part = Vec::new();
                host.save(partition as u32, &mut part).map(|()| part)
            });
            // Every capture is followed by a save, even if an earlier one has failed.
            parts.collect::<Vec<_>>().into_iter().collect::<io::Result<_>>()
        };
        let parts = if mode == SaveMode::Blocking {
            write()
        } else {
            for partition in self.partitions() {
                host.capture(partition as u32).map_err(|error| self.failure("capture", error))?;
            }
            thread::scope(|scope| {
                let (applying, applied) = mpsc::channel::<()>();
                let saver = scope.spawn(move || {
                    let _ = applied.recv_timeout(SAVE_DELAY);
                    write()
                });
                self.apply_batch(later)?;
                drop(applying);
                Ok(saver.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            })?
        };
        let parts = parts.map_err(|error| self.failure("save", error))?;
        let complete_at = if mode == SaveMode::LiveScan { later } else { position };
        Ok(Snapshot { parts, position, complete_at })
    }

    /// Also replays the logs that a live scan needs.
    pub fn load(&mut self, snapshot: &Snapshot) -> Result<(), HostFault> {
        self.position = snapshot.position;
        self.event = format!(", after a load of the save {}", place(self.position));
        for (partition, part) in (0..).zip(&snapshot.parts) {
            let mut rest = part.as_slice();
            self.host().load(partition, &mut rest).map_err(|error| self.failure("load", error))?;
            if !rest.is_empty() {
                return Err(self.fault(&format!("load has left {} bytes unread", rest.len())));
            }
        }
        self.reported = self.check_files()?.into_iter().map(Persisted::claimed).collect();
        // These may meet their own effects, so their responses can differ.
        while self.position < snapshot.complete_at {
            self.call_apply(self.position)?;
            self.position += 1;
        }
        self.end_batches()?;
        self.compare_digests()
    }

    fn start_host(&mut self) -> Result<(), HostFault> {
        let started = (self.new_host)(&self.directory.path());
        self.host = Some(started.map_err(|error| self.failure("the start of a host", error))?);
        self.open_batches.fill(None);
        self.reported = self.persisted().into_iter().map(Persisted::claimed).collect();
        Ok(())
    }

    /// Returns the slots of the host's own files.
    fn check_files(&self) -> Result<Vec<u64>, HostFault> {
        if self.host().files_id() != self.files_id {
            return Err(self.fault("the files have lost the id that set_files_id gave them"));
        }
        let (persisted, mut applied) = (self.persisted(), self.first_slots.clone());
        for (log, &slot) in self.logs[..self.position].iter().zip(&self.slots) {
            applied[log.0 as usize] = slot;
        }
        match self.partitions().find(|&p| persisted[p] > applied[p]) {
            None => Ok(persisted),
            Some(p) => Err(self.fault(&format!(
                "persisted returns slot {} of partition {p}, but the database is at slot {}",
                persisted[p], applied[p]
            ))),
        }
    }

    fn apply(&mut self, index: usize) -> Result<(), HostFault> {
        let (response, expected) = (self.call_apply(index)?, &self.responses[index]);
        if response == *expected {
            return Ok(());
        }
        let (response, expected) = (quote(&response), quote(expected));
        Err(self.fault_of_log(index, &format!("has the response {response} instead of {expected}")))
    }

    fn call_apply(&mut self, index: usize) -> Result<Vec<u8>, HostFault> {
        let ((partition, bytes), slot) = (self.logs[index], self.slots[index]);
        let (host, execution) = (self.host(), self.host().execution());
        let has_watermark = execution == Execution::WithWatermark;
        let log = Log {
            // Only own logs have responses, but a host that executes first skips those.
            is_own: execution == Execution::AfterCommit,
            timestamp: has_watermark.then(|| host.timestamp(partition, bytes)).flatten(),
            persisted: Some(&self.reported[partition as usize]),
            ..Log::new(partition, slot, bytes)
        };
        let response = host.try_apply(log);
        self.open_batches[partition as usize] = host.has_batches().then_some(slot);
        response.map_err(|error| self.fault_of_log(index, &format!("stops the replica: {error}")))
    }

    fn hash(&self) -> Result<Vec<Digest>, HostFault> {
        if !self.host().has_digest() {
            return Ok(Vec::new());
        }
        let digest = |partition| self.host().digest(partition as u32, &Cancellation::default());
        let digests: Result<_, _> = self.partitions().map(digest).collect();
        digests.map_err(|error| self.failure("digest", error))
    }

    fn persisted(&self) -> Vec<u64> {
        self.partitions().map(|partition| self.host().persisted(partition as u32)).collect()
    }

    fn partitions(&self) -> std::ops::Range<usize> {
        0..self.open_batches.len()
    }

    fn host(&self) -> &Arc<dyn Host> {
        self.host.as_ref().expect("a host has been started")
    }

    fn fault(&self, what: &str) -> HostFault {
        HostFault::new(self.stage, self.position.checked_sub(1), &format!("{what}{}", self.event))
    }

    fn fault_of_log(&self, index: usize, what: &str) -> HostFault {
        let log = quote(self.logs[index].1);
        let text = format!("logs[{index}], which is {log}, {what}{}", self.event);
        HostFault::new(self.stage, Some(index), &text)
    }

    fn failure(&self, callback: &str, error: impl Display) -> HostFault {
        self.fault(&format!("{callback} has failed {}: {error}", place(self.position)))
    }
}

fn place(position: usize) -> String {
    match position.checked_sub(1) {
        None => "before the first log".to_owned(),
        Some(index) => format!("at logs[{index}]"),
    }
}

fn unusable_directory(error: io::Error) -> HostFault {
    let parent = std::env::temp_dir();
    HostFault::of_test(format!(
        "cannot use a directory in {}: {error}; check TMPDIR",
        parent.display()
    ))
}
