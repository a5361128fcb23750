//! The trait that a host implements.

use std::io::{self, Read, Write};

use super::own_files::Persisted;
use crate::runtime::ExecutionStart;
use crate::runtime::{Cancellation, Cluster, Declarations};
use crate::types::digest::Digest;
use crate::types::snapshot::{OnStepDown, SaveMode};

/// Why a host cannot apply a log. Any error converts to it with `?`.
pub type HostError = Box<dyn std::error::Error + Send + Sync>;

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
    /// The leader executes first, and transactions read each other's writes across partitions. The
    /// host implements [`Host::timestamp`], [`Host::start_executing`] and [`Host::stop_executing`],
    /// and respects [`Log::cut`]. A log is applied only once the watermark has passed it.
    ///
    #[doc = include_str!("watermark_example.md")]
    WithWatermark,
    /// Like [`Execution::BeforeSubmitWithPause`], for a host that does something other than
    /// [`OnStepDown::Reload`] if it steps down without a pause.
    BeforeSubmitWithPauseAnd(OnStepDown),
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
    /// What [`Host::timestamp`] returned for it on the leader.
    pub timestamp: Option<u64>,
    /// If set, replay only its transactions with timestamps up to this one, which may be none. The
    /// others may depend on a transaction that was lost with a former leader.
    pub cut: Option<u64>,
    pub(super) persisted: Option<&'a Persisted>,
}

impl<'a> Log<'a> {
    /// A log of another replica, for the unit tests of a host.
    pub fn new(partition: u32, slot: u64, bytes: &'a [u8]) -> Self {
        Self { partition, slot, bytes, is_own: false, timestamp: None, cut: None, persisted: None }
    }

    /// For a host with its own files: they now hold this log durably, and all earlier ones of its
    /// partition. See [`super::Shard::set_persisted`].
    pub fn mark_persisted(&self) {
        if let Some(persisted) = self.persisted {
            persisted.report(self.slot);
        }
    }
}

/// The logs of one partition that were applied since the last [`Host::end_batch`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Batch<'a> {
    /// Their partition.
    pub partition: u32,
    /// The slot of the last one.
    pub slot: u64,
    pub(super) persisted: Option<&'a Persisted>,
}

impl Batch<'_> {
    /// For the unit tests of a host.
    pub fn new(partition: u32, slot: u64) -> Self {
        Self { partition, slot, persisted: None }
    }

    /// As [`Log::mark_persisted`], for the last log of the batch.
    pub fn mark_persisted(&self) {
        if let Some(persisted) = self.persisted {
            persisted.report(self.slot);
        }
    }
}

/// The database that a [`super::Shard`] replicates.
///
/// Each partition has a thread that calls `apply`, `save` and `load`, one call at a time. The other
/// methods are called in order on one more thread. A panic in any of them stops the replica.
///
/// # Example
///
/// A register that keeps the last log, and answers with the one before. [`crate::test_host`] tests
/// such a host without a shard.
///
/// ```
/// use std::io::{self, Read, Write};
/// use std::sync::Mutex;
///
/// use mako_raft::{Host, Log};
///
/// #[derive(Default)]
/// struct Register(Mutex<Vec<u8>>);
///
/// impl Host for Register {
///     fn apply(&self, log: Log<'_>) -> Vec<u8> {
///         std::mem::replace(&mut self.0.lock().unwrap(), log.bytes.to_vec())
///     }
///
///     fn save(&self, _partition: u32, output: &mut dyn Write) -> io::Result<()> {
///         output.write_all(&self.0.lock().unwrap())
///     }
///
///     fn load(&self, _partition: u32, input: &mut dyn Read) -> io::Result<()> {
///         let mut value = self.0.lock().unwrap();
///         value.clear();
///         input.read_to_end(&mut value).map(drop)
///     }
/// }
///
/// mako_raft::test_host(|_| Ok(Register::default()), &[(0, "blue"), (0, "green"), (0, "red")])?;
/// # Ok::<(), mako_raft::shard::HostFault>(())
/// ```
pub trait Host: Send + Sync + 'static {
    /// Applies a committed log. The result goes to the submitter if the log is this replica's own.
    fn apply(&self, log: Log<'_>) -> Vec<u8>;

    /// The form of [`Host::apply`] that the library calls. Override it if applying can fail, for
    /// example on a full disk; `apply` is then never called.
    ///
    /// # Errors
    /// An error stops this replica, because a committed log cannot be skipped. Reject a bad request
    /// in the response instead, or every replica will stop at it.
    fn try_apply(&self, log: Log<'_>) -> Result<Vec<u8>, HostError> {
        Ok(self.apply(log))
    }

    /// Asked once, at the start. Return `true` if the host implements [`Host::end_batch`].
    fn has_batches(&self) -> bool {
        false
    }

    /// Completes the logs that were applied since the last call, for example by committing one
    /// transaction for all of them. Their receipts, and read barriers, wait until it has returned.
    ///
    /// The partition's thread calls it before it sleeps, stops or calls anything else, and at the
    /// latest after 1,024 logs, 4 MiB or 50 ms. It is not called after `try_apply` has failed.
    ///
    /// # Errors
    /// An error stops this replica. The outcome of the batch's own logs is then unknown.
    fn end_batch(&self, _batch: Batch<'_>) -> Result<(), HostError> {
        Ok(())
    }

    /// Writes the state of `partition`. No log of any partition is applied meanwhile, so all
    /// partitions are saved at one point of the Raft log.
    ///
    /// With another [`Host::save_mode`] it runs on a second thread of the partition, while logs are
    /// applied. It must then return as soon as `output` fails. If writes can be far apart, call
    /// `flush` in between, which only checks whether the save has been cancelled.
    ///
    /// # Errors
    /// The snapshot is then discarded, and another one is attempted later.
    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()>;

    /// Asked once, at the start.
    fn save_mode(&self) -> SaveMode {
        SaveMode::Blocking
    }

    /// Unless the mode is [`SaveMode::Blocking`], a save begins with this call, on the thread of
    /// `apply` and while no log of any partition is applied. With [`SaveMode::Captured`], keep the
    /// present state for `save` to write. One call of `save` follows every success, even if the save
    /// has been cancelled meanwhile.
    ///
    /// # Errors
    /// As [`Host::save`].
    fn capture(&self, _partition: u32) -> io::Result<()> {
        match self.save_mode() {
            SaveMode::Captured => Err(io::Error::other("SaveMode::Captured needs Host::capture")),
            _ => Ok(()),
        }
    }

    /// Replaces the state of `partition` with what `save` wrote, on this replica or another.
    ///
    /// # Errors
    /// The load is then repeated later. No log is applied until it succeeds.
    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()>;

    /// Asked once, at the start. Return `true` if the host implements [`Host::digest`].
    fn has_digest(&self) -> bool {
        false
    }

    /// Hashes the contents of `partition` for [`super::Shard::check`]. It is called like `save`: on the
    /// partition's thread, while no log of any partition is applied. If it takes long, poll
    /// `cancellation`.
    ///
    /// # Errors
    /// This replica is then left out of the check.
    fn digest(&self, _partition: u32, _cancellation: &Cancellation) -> Result<Digest, HostError> {
        Err("the host does not implement Host::digest".into())
    }

    /// This replica has become the leader, and has applied all logs of earlier leaders; or another
    /// replica has taken over, or this one has failed.
    fn leadership_changed(&self, _is_leader: bool) {}

    /// The replica has stopped itself, because of a failed disk, or an error or panic in the host.
    /// It is called once, and calls on the shard return [`super::Error::Internal`] from then on. To
    /// recover, shut the shard down on another thread and start a new one, or restart the process.
    fn replica_failed(&self, _reason: &str) {}

    /// The last slot that the host's own files hold, or 0 for a host without files. It is asked at
    /// the start, and delivery continues after that slot. It is asked again after each `load`, which
    /// must therefore restore the slot together with the data.
    fn persisted(&self, _partition: u32) -> u64 {
        0
    }

    /// For a host with its own files: the id that [`Host::set_files_id`] has stored in them, or 0 if
    /// they have none. The start then refuses files that belong to another data directory. The
    /// default, `None`, leaves that to the operator.
    fn files_id(&self) -> Option<u64> {
        None
    }

    /// Stores the id durably beside the slots. It is called before any log is applied, if the files
    /// are empty or imported. The id is below 2^63, and `load` must keep it.
    ///
    /// # Errors
    /// The replica then does not start.
    fn set_files_id(&self, _id: u64) -> Result<(), HostError> {
        Err("the host does not implement Host::set_files_id".into())
    }

    /// Asked once, at the start.
    fn execution(&self) -> Execution {
        Execution::AfterCommit
    }

    /// Asked once, at the start: the format of its logs and snapshots, and the limit of its timestamps.
    fn declarations(&self) -> Declarations {
        Declarations::default()
    }

    /// Asked once, at the start. With `false`, `save` and `load` are never called, and the Raft log
    /// on disk is compacted only up to the host's own files, if it has any.
    fn has_snapshots(&self) -> bool {
        true
    }

    /// For [`Execution::BeforeSubmitWithPause`]: returns once the workers have stopped and have
    /// submitted everything that they executed.
    fn pause(&self) {}

    /// Follows every `pause` once. The workers continue only if this replica still leads.
    fn resume(&self) {}

    /// For [`Execution::WithWatermark`]: the timestamp of the newest transaction in `log`. It is
    /// called on the thread that submits the log.
    ///
    /// Timestamps start at 1, rise within a partition, and exceed those of everything that the
    /// transaction has read. A log without one is never dropped, and does not move the watermark.
    fn timestamp(&self, _partition: u32, _log: &[u8]) -> Option<u64> {
        None
    }

    /// For [`Execution::WithWatermark`]: the workers may execute. Nothing is replayed or loaded
    /// until [`Host::stop_executing`] has returned.
    fn start_executing(&self, _start: ExecutionStart) {}

    /// Follows every start once. It returns when the workers have stopped and have submitted
    /// everything that they executed, even if that is refused. [`crate::WorkerGate`] does this.
    fn stop_executing(&self) {}

    /// For [`Execution::WithWatermark`]: whether the host implements [`Host::undo`]. It is asked once.
    fn has_undo(&self) -> bool {
        false
    }

    /// Removes the effect of every transaction above `cut` that this host has executed since its last
    /// start with [`ExecutionStart::is_takeover`]. Logs without a timestamp stay.
    ///
    /// It follows a stop, on the same thread, and no other callback uses the database meanwhile. The
    /// cut is never below [`crate::Shard::watermark`], so the host can forget everything up to that.
    ///
    /// # Errors
    /// The database is then diverged, and is reloaded from a snapshot.
    fn undo(&self, _cut: u64) -> Result<(), HostError> {
        Err("Host::undo is not implemented".into())
    }

    /// Called once at the start if `raft.cluster` is set. A host with a watermark and undo that
    /// follows `docs/cluster.md` keeps `cluster`, and returns `Ok`.
    ///
    /// # Errors
    /// The shard then does not start.
    fn join_cluster(&self, _cluster: Cluster) -> Result<(), HostError> {
        Err("the host does not implement Host::join_cluster".into())
    }
}
