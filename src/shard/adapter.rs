//! Connects a [`Host`] to the runtime.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use super::error::Error;
use super::host::{Batch, Execution, Host, Log};
use super::own_files::Persisted;
use super::receipts::{Applied, Receipts, RECEIPT_BYTES};
use super::saver::PartitionSaver;
use super::state::StateWatch;
use crate::ids::{PartitionId, Slot};
use crate::replica::output::Leadership;
use crate::runtime::{
    Applier, Cancellation, Cluster, CommittedLog, ExecutionStart, Loss, ProfileContext,
    ReplicaState, Resume,
};
use crate::runtime::{Declarations, MemberTexts, RuntimeHost, StateReader, StateWriter};
use crate::transport::PublishedText;
use crate::types::digest::Digest;
use crate::types::snapshot::{HostKind, HostProfile, OnStepDown, SaveMode};

const BUFFER_BYTES: usize = 64 << 10;

/// What the handle shares with the apply worker of one partition.
pub(super) struct PartitionLink {
    pub receipts: Receipts,
    pub persisted: Persisted,
}

pub(super) struct Adapter {
    host: Arc<dyn Host>,
    execution: Execution,
    has_snapshots: bool,
    save_mode: SaveMode,
    savers: Vec<PartitionSaver>,
    has_batches: bool,
    has_digest: bool,
    has_undo: bool,
    declarations: Declarations,
    links: Arc<[PartitionLink]>,
    /// What the host has given since the event loop last looked, or 0.
    snapshot_bytes: Arc<AtomicU64>,
    state: Arc<StateWatch>,
}

impl Adapter {
    /// Asks the host everything that it is asked only once.
    pub fn new(host: Arc<dyn Host>, partitions: u32, state: Arc<StateWatch>) -> Self {
        let link = |partition| PartitionLink {
            receipts: Receipts::default(),
            persisted: Persisted::claimed(host.persisted(partition)),
        };
        let links = (0..partitions).map(link).collect();
        let save_mode = host.save_mode();
        let saver = |partition| PartitionSaver::new(host.clone(), partition, save_mode);
        Self {
            save_mode,
            savers: (0..partitions).map(saver).collect(),
            execution: host.execution(),
            has_snapshots: host.has_snapshots(),
            has_batches: host.has_batches(),
            has_digest: host.has_digest(),
            has_undo: host.has_undo(),
            declarations: host.declarations(),
            host,
            links,
            snapshot_bytes: Arc::default(),
            state,
        }
    }

    /// One for each partition of the shard.
    pub fn links(&self) -> Arc<[PartitionLink]> {
        self.links.clone()
    }

    pub fn snapshot_bytes(&self) -> Arc<AtomicU64> {
        self.snapshot_bytes.clone()
    }

    /// Call it when the data directory is locked, and before any thread runs.
    pub fn tie_files(&self, data_dir: &Path) -> Result<(), Error> {
        let has_data = self.links.iter().any(|link| link.persisted.slot() > 0);
        super::files_id::tie(&*self.host, has_data, data_dir)
    }

    /// A load moves the host's files, and an idle partition has no later log to report that with.
    fn update_persisted(&self, partition: PartitionId, Slot(loaded): Slot) -> Result<(), String> {
        let persisted = self.host.persisted(partition.0);
        if persisted > loaded {
            return Err(format!(
                "the host reports slot {persisted} of partition {partition} as persisted after it \
                 has loaded a snapshot at slot {loaded}; save and load the slot with the data"
            ));
        }
        self.link(partition).persisted.report(persisted);
        Ok(())
    }

    fn link(&self, partition: PartitionId) -> &PartitionLink {
        &self.links[partition.0 as usize]
    }
}

impl RuntimeHost for Adapter {
    fn uses_watermark(&self) -> bool {
        self.execution == Execution::WithWatermark
    }

    fn timestamp(&self, partition: PartitionId, log: &[u8]) -> u64 {
        self.host.timestamp(partition.0, log).unwrap_or(0)
    }

    fn start_executing(&self, start: ExecutionStart) {
        self.host.start_executing(start);
    }

    fn stop_executing(&self) {
        self.host.stop_executing();
    }

    fn undo(&self, cut: u64) -> Result<(), String> {
        self.host.undo(cut).map_err(|error| error.to_string())
    }

    fn join_cluster(&self, cluster: &Cluster) -> Result<(), String> {
        self.host.join_cluster(cluster.clone()).map_err(|error| error.to_string())
    }

    fn profile(&self, context: &ProfileContext) -> HostProfile {
        HostProfile {
            partitions: if self.has_snapshots { context.partitions.clone() } else { Vec::new() },
            save_mode: self.save_mode,
            kind: match self.execution {
                Execution::AfterCommit => HostKind::AfterCommit,
                Execution::BeforeSubmit(on_step_down) => {
                    HostKind::ExecutesFirst { on_step_down, can_pause: false }
                }
                Execution::BeforeSubmitWithPause => HostKind::declared(OnStepDown::Reload, true),
                Execution::BeforeSubmitWithPauseAnd(it) => HostKind::declared(it, true),
                Execution::WithWatermark => HostKind::WithWatermark,
            },
            has_digest: self.has_digest,
            has_undo: self.has_undo && self.uses_watermark(),
            follows_at_once: true,
            ..self.declarations.profile()
        }
    }

    fn persisted(&self, partition: PartitionId) -> Slot {
        Slot(self.link(partition).persisted.slot())
    }

    fn is_only_claimed(&self, partition: PartitionId) -> bool {
        self.link(partition).persisted.is_only_claimed()
    }

    fn take_snapshot_bytes(&self) -> Option<u64> {
        Some(self.snapshot_bytes.swap(0, Ordering::Relaxed)).filter(|&bytes| bytes > 0)
    }

    fn state_changed(&self, state: ReplicaState) {
        self.state.publish(state);
    }

    fn loop_hangs(&self) {
        self.state.withdraw_leadership();
    }

    fn published_text(&self) -> PublishedText {
        self.state.own_text()
    }

    fn texts_changed(&self, texts: &MemberTexts) {
        // The state is closed only after the event loop has ended.
        let _ = self.state.change_texts(|known| known.peers.clone_from(&texts.peers));
    }

    fn ended(&self, failure: Option<String>) {
        self.state.close(Error::ended(failure));
    }

    fn back_pressure(&self) -> Option<usize> {
        (self.execution == Execution::AfterCommit).then_some(RECEIPT_BYTES)
    }

    fn applier(self: Arc<Self>, partition: PartitionId) -> Box<dyn Applier> {
        Box::new(HostApplier { adapter: self, partition, results: VecDeque::new() })
    }

    fn lost(&self, partition: PartitionId, tickets: Range<u64>, loss: Loss) {
        let error = match loss {
            Loss::Certain => Error::Lost,
            Loss::Unknown => Error::OutcomeUnknown,
        };
        for ticket in tickets {
            self.link(partition).receipts.decide(ticket, Err(error.clone()));
        }
    }

    fn save_thread(&self, partition: PartitionId) -> Option<Box<dyn FnOnce() + Send>> {
        self.savers[partition.0 as usize].take_thread()
    }

    fn save(&self, partition: PartitionId, _: Slot, writer: StateWriter) {
        self.savers[partition.0 as usize].save(writer);
    }

    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        // The load may take the files back, so the later logs must not be compacted meanwhile.
        self.link(partition).persisted.limit(slot.0);
        let mut input = BufReader::with_capacity(BUFFER_BYTES, Input(reader));
        // The checksum is verified at the end, which a host that knows its length never reads.
        let loaded = self.host.load(partition.0, &mut input);
        match loaded.and_then(|()| io::copy(&mut input, &mut io::sink())) {
            Ok(0) => self.update_persisted(partition, slot),
            Ok(left) => Err(format!("the host did not read the last {left} bytes of the snapshot")),
            Err(error) => Err(error.to_string()),
        }
    }

    fn digest(
        &self,
        partition: PartitionId,
        cancellation: &Cancellation,
    ) -> Option<Result<Digest, String>> {
        Some(self.host.digest(partition.0, cancellation).map_err(|error| error.to_string()))
    }

    fn leadership_changed(&self, change: Leadership) {
        self.host.leadership_changed(change != Leadership::Lost);
    }

    fn pause(&self) -> Option<Resume> {
        let host = self.host.clone();
        host.pause();
        Some(Box::new(move || host.resume()))
    }

    fn failed(&self, reason: &str) {
        self.host.replica_failed(reason);
    }
}

struct HostApplier {
    adapter: Arc<Adapter>,
    partition: PartitionId,
    /// For the next receipts. Only a batch has more than one.
    results: VecDeque<Applied>,
}

impl Drop for HostApplier {
    fn drop(&mut self) {
        self.adapter.savers[self.partition.0 as usize].close();
    }
}

impl Applier for HostApplier {
    fn apply(&mut self, committed: CommittedLog<'_>) -> Result<(), String> {
        let CommittedLog { slot: Slot(slot), is_own, log, timestamp, cut } = committed;
        let persisted = Some(&self.adapter.link(self.partition).persisted);
        let log = Log {
            partition: self.partition.0,
            slot,
            bytes: log.bytes(),
            is_own,
            timestamp,
            cut,
            persisted,
        };
        let applied = self.adapter.host.try_apply(log);
        let response = applied.map_err(|error| describe("apply the log", &*error))?;
        if is_own {
            self.results.push_back(Applied { slot, response });
        }
        Ok(())
    }

    fn has_batches(&self) -> bool {
        self.adapter.has_batches
    }

    fn end_batch(&mut self, Slot(slot): Slot) -> Result<(), String> {
        let persisted = Some(&self.adapter.link(self.partition).persisted);
        let batch = Batch { partition: self.partition.0, slot, persisted };
        self.adapter.host.end_batch(batch).map_err(|error| describe("end the batch", &*error))
    }

    fn delivered(&mut self, ticket: u64) {
        let applied = self.results.pop_front().expect("the log has been applied");
        self.adapter.link(self.partition).receipts.decide(ticket, Ok(applied));
    }
}

/// The host's error with all its causes.
fn describe(action: &str, error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.fold(format!("the host cannot {action}"), |text, error| format!("{text}: {error}"))
}

struct Input<'a>(&'a mut StateReader);

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(io::Error::other)
    }
}
