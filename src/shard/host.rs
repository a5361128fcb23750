//! The trait that a host implements, and its translation into the runtime's callbacks.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::sync::Arc;

use super::receipts::Receipts;
use super::OnStepDown;
use crate::ids::{PartitionId, Slot};
use crate::runtime::{
    CallbackRole, Callbacks, ElectionCodes, HostDatabase, LogCall, PartitionCallbacks,
    PauseCallbacks, StateReader, StateWriter, StepDownSlot,
};

const BUFFER_BYTES: usize = 64 << 10;
/// A host is told of every change, whatever `raft.election_codes` says.
pub(super) const ELECTION_CODES: ElectionCodes =
    ElectionCodes { first: Some(1), gained: Some(1), lost: Some(0) };

/// When a host changes its database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Execution {
    /// Only in [`Host::apply`], as in most replicated state machines.
    #[default]
    AfterCommit,
    /// The leader executes a transaction and then submits its log, as Mako does. The value says
    /// what becomes of executed transactions when it steps down.
    BeforeSubmit(OnStepDown),
    /// The same with [`OnStepDown::Reload`], for a host that implements [`Host::pause`] and
    /// [`Host::resume`]. It stays clean after a planned leadership transfer.
    BeforeSubmitWithPause,
}

/// A committed log.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Log<'a> {
    /// The partition that it was submitted to.
    pub partition: u32,
    /// Its number there: 1, 2, 3 and so on, the same on every replica.
    pub slot: u64,
    /// What was submitted.
    pub bytes: &'a [u8],
    /// It was submitted through this [`super::Shard`], so a host that executes before it submits
    /// has executed it already.
    pub is_own: bool,
}

impl<'a> Log<'a> {
    /// A log of another replica, for the unit tests of a host.
    pub fn new(partition: u32, slot: u64, bytes: &'a [u8]) -> Self {
        Self { partition, slot, bytes, is_own: false }
    }
}

/// The database that a [`super::Shard`] replicates.
///
/// Each partition has a thread that calls `apply`, `save` and `load`, one call at a time. The other
/// methods are called in order on one more thread. A panic in any of them stops the replica.
pub trait Host: Send + Sync + 'static {
    /// Applies a committed log. The result goes to the submitter if the log is this replica's own.
    fn apply(&self, log: Log<'_>) -> Vec<u8>;

    /// Writes the state of `partition`. No log of any partition is applied meanwhile, so all
    /// partitions are saved at one point of the Raft log.
    ///
    /// # Errors
    /// The snapshot is then discarded, and another one is attempted later.
    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()>;

    /// Replaces the state of `partition` with what `save` wrote, on this replica or another.
    ///
    /// # Errors
    /// The load is then repeated later. No log is applied until it succeeds.
    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()>;

    /// This replica has become the leader, and has applied all logs of earlier leaders; or another
    /// replica has taken over.
    fn leadership_changed(&self, _is_leader: bool) {}

    /// Asked once, at the start.
    fn execution(&self) -> Execution {
        Execution::AfterCommit
    }

    /// Asked once, at the start. With `false`, `save` and `load` are never called, and the Raft log
    /// on disk is never compacted.
    fn has_snapshots(&self) -> bool {
        true
    }

    /// For [`Execution::BeforeSubmitWithPause`]: returns once the workers have stopped and have
    /// submitted everything that they executed.
    fn pause(&self) {}

    /// Follows every `pause` once. The workers continue only if this replica still leads.
    fn resume(&self) {}
}

/// The runtime's callbacks for `host`, with one element of `receipts` for each partition.
pub(super) fn callbacks(host: Arc<dyn Host>, receipts: &Arc<[Receipts]>) -> Callbacks {
    let adapter = Arc::new(Adapter(host.clone()));
    let step_down = match host.execution() {
        Execution::AfterCommit => StepDownSlot::after_commit(),
        Execution::BeforeSubmit(declaration) => {
            let slot = StepDownSlot::default();
            slot.declare(declaration);
            slot
        }
        Execution::BeforeSubmitWithPause => {
            let slot = StepDownSlot::default();
            slot.declare(OnStepDown::Reload);
            slot.register_pause(Some(adapter.clone()));
            slot
        }
    };
    let mut callbacks =
        Callbacks { step_down: Arc::new(step_down.of_shard()), ..Callbacks::default() };
    let has_snapshots = host.has_snapshots();
    for partition in 0..receipts.len() as u32 {
        let slot = PartitionCallbacks::default();
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let (host, receipts) = (host.clone(), receipts.clone());
            let apply = move |LogCall { log, slot, .. }: LogCall<'_>| {
                let is_own = role == CallbackRole::Leader;
                let response = host.apply(Log { partition, slot, bytes: log.bytes(), is_own });
                if is_own {
                    receipts[partition as usize].applied(slot, response);
                }
                0
            };
            slot.register(role, Box::new(apply));
        }
        if has_snapshots {
            slot.register_database(adapter.clone());
        }
        callbacks.partitions.insert(PartitionId(partition), Arc::new(slot));
    }
    let receipts = receipts.clone();
    callbacks.outcome.register_settlements(Some(Box::new(move |settled| {
        for ticket in settled.tickets {
            receipts[settled.partition as usize].decide(
                ticket,
                settled.outcome,
                settled.is_certain,
            );
        }
    })));
    callbacks.election.register(Some(Box::new(move |code| host.leadership_changed(code == 1))));
    callbacks
}

struct Adapter(Arc<dyn Host>);

struct Output<'a>(&'a mut StateWriter);

struct Input<'a>(&'a mut StateReader);

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(io::Error::other)
    }
}

impl HostDatabase for Adapter {
    fn save(&self, partition: PartitionId, _: Slot, mut writer: StateWriter) {
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, Output(&mut writer));
        let saved = self.0.save(partition.0, &mut output).and_then(|()| output.flush());
        drop(output);
        // If the save has been cancelled, the replica already knows.
        let _ = writer.finish(saved.err().map(|error| error.to_string()));
    }

    fn load(
        &self,
        partition: PartitionId,
        _: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, Input(reader));
        // The checksum is verified at the end, which a host that knows its length never reads.
        let loaded = self.0.load(partition.0, &mut input);
        match loaded.and_then(|()| io::copy(&mut input, &mut io::sink())) {
            Ok(0) => Ok(()),
            Ok(left) => Err(format!("the host did not read the last {left} bytes of the snapshot")),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The declaration in the step-down slot says this.
    fn saves_as_leader(&self) -> bool {
        false
    }
}

impl PauseCallbacks for Adapter {
    fn pause(&self) {
        self.0.pause();
    }

    fn resume(&self) {
        self.0.resume();
    }
}
