//! A running replica, as its owner uses it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{mpsc, Arc, Weak};
use std::time::{Duration, Instant};

use raft::eraftpb::Entry;

use super::config::RuntimeConfig;
use super::error::{NoAnswer, NotRestored, NotSought, StartError, Unfinished};
use super::event_loop::{EventLoop, LoopHandle, PendingRead, ReadEnd};
use super::host::RuntimeHost;
use super::log_writer::LogWriter;
use super::partition::Partition;
use super::report::{LoopReport, MemberTexts};
use super::requests::{without_answer, ANSWER_TIMEOUT};
use super::shutdown::{Shutdown, SHUTDOWN_PATIENCE};
use super::snapshot::StoreThread;
use super::startup::{self, Handles, Threads};
use super::storage::Storage;
use super::threads::context::is_event_loop;
use super::threads::failure::Failure;
use super::threads::roster::Roster;
use crate::ids::{GroupId, LogIndex, PartitionId, ProcessId};
use crate::replica::output::{PeerView, Status};
use crate::replica::Replica;
use crate::storage::disk::RoomLeft;
use crate::storage::snapshot::SnapshotStore;
use crate::tls::Tls;
use crate::transport::TransportCounters;
use crate::types::backup::Holdings;
use crate::types::histogram::Durations;
use crate::types::members::{MemberRequest, Verdict};

/// A runtime that listens and has no threads yet. It refuses every log.
pub struct Bound(Runtime, Threads);

impl Bound {
    /// Listens. `storage` must have been opened for the same configuration.
    pub fn new(
        config: RuntimeConfig,
        storage: Storage,
        host: impl Into<Arc<dyn RuntimeHost>>,
    ) -> Result<Self, StartError> {
        let (handles, threads) = startup::bind(&config, storage, host.into())?;
        let Handles { event_loop, partitions, writers, store, shutdown, addresses } = handles;
        let runtime = Runtime {
            roster: Roster::new(event_loop.failure().clone()),
            certificates: config.tls.map(|tls| tls.certificates),
            data_dir: config.disk.map(|(directory, _)| directory),
            event_loop,
            partitions,
            writers,
            store,
            shutdown,
            addresses,
        };
        Ok(Self(runtime, threads))
    }

    /// Calls [`Runtime::start`].
    pub fn start(self) -> Result<Runtime, StartError> {
        self.0.start(self.1).map(|()| self.0)
    }

    /// Lets the owner publish the runtime before the first callback can run.
    pub fn split(self) -> (Runtime, Threads) {
        (self.0, self.1)
    }
}

/// A running replica. A process may have several. Dropping it stops its threads without waiting.
pub struct Runtime {
    event_loop: Arc<LoopHandle>,
    partitions: Vec<Arc<Partition>>,
    writers: Vec<Arc<LogWriter>>,
    store: Weak<StoreThread>,
    shutdown: Shutdown,
    roster: Roster,
    /// Where it listens.
    pub addresses: Vec<SocketAddr>,
    /// `None` without TLS.
    pub certificates: Option<Arc<Tls>>,
    /// `None` for a Raft log in memory.
    pub data_dir: Option<PathBuf>,
}

/// Start and end.
impl Runtime {
    /// Starts the threads, and returns without waiting for peers.
    pub fn start(&self, threads: Threads) -> Result<(), StartError> {
        threads.start(&self.roster, self.shutdown.clone())
    }

    /// Stops accepting logs and announcing leadership, says goodbye to the peers, and waits at most
    /// `raft.drain_ms` for the accepted logs. Committed logs are still delivered afterwards.
    pub fn drain(&self) {
        self.shutdown.drain();
    }

    /// Stops the threads without a drain, and joins them. A callback must not call this.
    pub fn shutdown(&self) -> Result<(), Unfinished> {
        self.shutdown_within(SHUTDOWN_PATIENCE)
    }

    /// The same with another timeout, after which threads that are stuck in the host are left alone.
    pub fn shutdown_within(&self, timeout: Duration) -> Result<(), Unfinished> {
        self.shutdown.stop_and_join(&self.roster, timeout)
    }

    /// The process is exiting: starts no more callbacks, and waits for those that are running.
    /// Replication continues, so that accepted logs still reach the other replicas.
    pub fn end_callbacks(&self, timeout: Duration) {
        self.shutdown.end_callbacks(&self.roster, timeout);
    }

    /// Tells the threads to stop, and does not wait for them.
    pub fn stop(&self) {
        self.shutdown.stop();
    }

    #[cfg(test)]
    pub(super) fn roster_for_tests(&self) -> &Roster {
        &self.roster
    }
}

/// What can be read without the event loop.
impl Runtime {
    /// The partitions of this process, in ascending order.
    pub fn partitions(&self) -> &[Arc<Partition>] {
        &self.partitions
    }

    /// One of them.
    pub fn partition(&self, id: PartitionId) -> Option<&Arc<Partition>> {
        self.partitions.get(self.partitions.binary_search_by_key(&id, |it| it.id()).ok()?)
    }

    /// Why the replica has stopped itself, if it has.
    pub fn failure(&self) -> Option<String> {
        self.failure_cell().reason()
    }

    pub(crate) fn failure_cell(&self) -> &Arc<Failure> {
        self.event_loop.failure()
    }

    /// What the processes of this shard have published.
    pub fn texts(&self) -> MemberTexts {
        self.event_loop.texts()
    }

    /// `None` once the event loop has ended.
    pub fn snapshot_store(&self) -> Option<SnapshotStore> {
        self.store.upgrade().map(|thread| thread.store().clone())
    }

    /// How long synced writes took. `None` for a Raft log in memory.
    pub fn sync_times(&self) -> Option<Durations> {
        self.writers.first().map(|writer| writer.sync_times())
    }

    /// The free space for the Raft log. `None` if that is in memory.
    pub fn room_left(&self) -> Option<&RoomLeft> {
        self.writers.first().map(|writer| writer.room_left())
    }
}

/// Requests to the event loop. An answer arrives after the request has taken effect.
impl Runtime {
    /// Runs `action` on the replica, between the inputs and the outputs of a turn.
    pub fn ask<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut Replica) -> T + Send + 'static,
    ) -> Result<T, NoAnswer> {
        self.event_loop.requests().ask(|event_loop| action(event_loop.replica()))
    }

    /// Runs `action` on the replica of every group, without waiting.
    pub fn tell(&self, action: impl Fn(&mut Replica) + Send + 'static) -> Result<(), NoAnswer> {
        let request =
            move |it: &mut EventLoop| it.groups().each(|group| action(group.replica_mut()));
        let is_queued = !self.failure_cell().is_set() && self.event_loop.requests().tell(request);
        is_queued.then_some(()).ok_or(NoAnswer::Ended)
    }

    /// The whole status.
    pub fn report(&self) -> Result<LoopReport, NoAnswer> {
        self.event_loop.requests().ask(EventLoop::report)
    }

    /// See [`LoopReport::groups`].
    pub fn status(&self) -> Result<Vec<(GroupId, Status)>, NoAnswer> {
        self.event_loop.requests().ask(|it| it.groups().status())
    }

    /// The lowest limit on timestamps among the members, if the host has declared one.
    pub fn timestamp_limit(&self) -> Option<u64> {
        let groups = self.status().ok()?;
        groups.iter().map(|(_, status)| Some(status.watermark?.limit?.timestamp)).min()?
    }

    /// See [`LoopReport::peers`].
    pub fn peers(&self) -> Result<Vec<PeerView>, NoAnswer> {
        self.report().map(|report| report.peers)
    }

    /// See [`LoopReport::traffic`].
    pub fn traffic(&self) -> Result<TransportCounters, NoAnswer> {
        self.report().map(|report| report.traffic)
    }

    /// Makes `process` the preferred leader, or nobody. It does not wait.
    pub fn set_preferred(&self, process: Option<ProcessId>) -> Result<(), NoAnswer> {
        self.tell(move |replica| replica.set_preferred(process))
    }

    /// See [`Replica::seek_leadership`]. On the event loop itself it does not wait.
    pub fn seek_leadership(&self) -> Result<(), NotSought> {
        if is_event_loop() {
            return self.tell(|replica| _ = replica.seek_leadership()).map_err(NotSought::NoAnswer);
        }
        self.ask(Replica::seek_leadership)
            .map_err(NotSought::NoAnswer)?
            .map_err(NotSought::NeverLeads)
    }

    /// Forces a new cluster from this replica, and returns once that is on disk. Repeating the call
    /// has no further effect.
    pub fn restore_alone(&self) -> Result<(), NotRestored> {
        let (began, (stored, is_stored)) = (Instant::now(), mpsc::channel());
        let requests = self.event_loop.requests();
        let answer = requests.ask(|it| it.groups().primary().force_new_cluster(stored));
        answer.map_err(NotRestored::NoAnswer)?.map_err(NotRestored::Refused)?;
        let waited = is_stored.recv_timeout((2 * ANSWER_TIMEOUT).saturating_sub(began.elapsed()));
        waited.map_err(|error| NotRestored::NoAnswer(without_answer(error)))
    }

    /// See [`Replica::start_read`].
    pub fn start_read(&self, timeout: Duration, end: ReadEnd) {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let read = PendingRead::new(end);
        self.event_loop
            .requests()
            .tell(move |it| it.groups().primary().start_read(timeout_ms, read));
    }

    /// See [`Replica::request_snapshot`].
    pub fn request_snapshot(&self, adopt: bool) -> Result<Result<(), String>, NoAnswer> {
        self.ask(move |replica| replica.request_snapshot(adopt))
    }

    /// See [`Replica::change_members`].
    pub fn change_members(&self, request: MemberRequest) -> Result<Verdict, NoAnswer> {
        self.ask(|replica| replica.change_members(request))
    }

    /// See [`Replica::initialize`].
    pub fn initialize(&self) -> Result<Verdict, NoAnswer> {
        self.ask(Replica::initialize)
    }

    /// See [`Replica::lift_halt`].
    pub fn lift_halt(&self) -> Result<Result<(), String>, NoAnswer> {
        self.ask(Replica::lift_halt)
    }

    /// See [`Replica::holdings`].
    pub fn holdings(&self) -> Result<Option<Holdings>, NoAnswer> {
        self.ask(|replica| replica.holdings())
    }

    /// See [`Replica::committed_entries`].
    pub fn committed_entries(
        &self,
        lineage: u64,
        after: LogIndex,
    ) -> Result<Result<Vec<Entry>, String>, NoAnswer> {
        self.ask(move |replica| replica.committed_entries(lineage, after))
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.stop();
    }
}
