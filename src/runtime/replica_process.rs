//! One replica process: all its threads, from start to shutdown.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::sys::signals::HostMask;
use raft::eraftpb::Entry;

use crate::types::backup::Holdings;
use crate::ids::{GroupId, Levels, LogIndex, PartitionId, ProcessId, RunId, Slot, Time};
use crate::replica::output::{PeerView, Status};
use crate::replica::payload::Origin;
use crate::replica::{self, FormerMembers, Limits, NeverLeads, NotResumed, Recovered, Replica, ReplicaConfig, RestoreOrder, StartConfig, Timing};
use crate::storage::disk::{
    self, DiskError, DiskLog, DiskOptions, Durability, FileSystem, MovedFrom, Prepare, RealFiles, RoomLeft,
};
use crate::storage::snapshot::{spill_directory, SnapshotStore, SpillFile};
use crate::storage::OlderEntries;
use crate::sys::descriptors;
use crate::tls::Tls;
use crate::transport::{FormerFiles, PeerAddress, Transport, TransportConfig, TransportCounters, TransportError, TransportLimits};
use crate::types::members::{MemberRequest, Verdict};
use crate::types::histogram::Durations;
use crate::types::snapshot::Spill;

use crate::types::link::Compression;
use super::members::MembersConfig;
use super::offload::OffloadThreads;
use super::tls_threads::{TlsConfig, TlsThreads};
use super::submissions::buffers::Buffers;
use super::host::callbacks::{ElectionSlot, OutcomeSlot, PartitionCallbacks};
use super::host::election::{Election, ElectionCodes};
use super::event_loop::{Clock, EventLoop, FIRST_TRANSPORT_TOKEN, WAKE_TOKEN};
use super::threads::failure::Failure;
use super::group_run::GroupRun;
use super::submissions::intake::{Intake, IntakeLimits};
use super::host::apply_worker::{ApplyWorker, WorkerThread};
use super::submissions::ledger::Ledger;
use super::host::step_down::StepDownSlot;
use super::snapshot::{ActiveJobs, Executor, Inbox, ProfileSource, SnapshotConfig, StoreThread};
use super::log_writer::LogWriter;
use super::threads::roster::{Lingering, Roster};
use super::shared::{is_loop_thread, Command, GroupView, Port, Question, ReadEnd, Shared};
use super::threads::wakeup::Wakeup;

/// How long shutdown waits for callbacks that are running (contract section 3.8).
pub const SHUTDOWN_PATIENCE: Duration = Duration::from_secs(10);
/// Threads that have nothing to wait for end within milliseconds.
const QUICK_END: Duration = Duration::from_secs(1);
/// The first turn opens the gates. It does no waiting of its own: beyond this the machine is in trouble.
const FIRST_TURN_PATIENCE: Duration = Duration::from_secs(10);
/// A loop that does not answer a question for so long is held up: a turn takes milliseconds at most.
const ANSWER_PATIENCE: Duration = Duration::from_secs(5);
/// Between the loop's pass over what was abandoned and its apply workers' reports, which take no time of their own. Of `drain_ms` at
/// most a fourth.
const ABANDON_PATIENCE: Duration = Duration::from_millis(500);
/// For an election callback that began before the drain. Of `drain_ms`, which may be an hour, and of the ten seconds after which a
/// shutdown says what still runs.
const QUIET_PATIENCE: Duration = Duration::from_secs(5);

/// One group of this process.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// Its number; the same in every process.
    pub id: GroupId,
    /// Its partitions.
    pub partitions: Vec<PartitionId>,
    /// Those that this process has a site for: its host gets no logs of the others. Of a voter all, of a learner some at least.
    pub own_partitions: Vec<PartitionId>,
    /// Processes that may vote, in locale order.
    pub voters: Vec<ProcessId>,
    /// Processes that only receive.
    pub learners: Vec<ProcessId>,
    /// Who had a part in it by the former files.
    pub former: Option<FormerMembers>,
    /// The process that the host submits on.
    pub designated: Option<ProcessId>,
    /// The preferred leader at start.
    pub preferred: Option<ProcessId>,
}

/// What a replica process is started with.
#[derive(Clone, Debug)]
pub struct RuntimeConfig {
    /// This process.
    pub me: ProcessId,
    /// This start of it.
    pub run: RunId,
    /// Seeds every random choice.
    pub seed: u64,
    /// Of the topology and its groups: only processes with the same one talk to each other.
    pub fingerprint: u64,
    /// What this process speaks.
    pub levels: Levels,
    /// Of the topology without hosts and ports: a data directory says for which one it was written, and names its groups
    /// besides.
    pub shard_fingerprint: u64,
    /// Of the topology with them, which tells shards with the same names apart there.
    pub addressed_fingerprint: u64,
    /// The operator's order: what the two were when the data directory was used last.
    pub moved_from: Option<MovedFrom>,
    /// The files that the shard had before, where some of its processes may still have them.
    pub former: Option<FormerFiles>,
    /// Host and port at which the others find this process.
    pub listen: (String, u16),
    /// Where it listens instead of at its host's own addresses: see [`TransportConfig::listen_on`].
    pub listen_on: Vec<(String, u16)>,
    /// All other processes.
    pub peers: Vec<PeerAddress>,
    /// The groups that this process has a part in.
    pub groups: Vec<GroupConfig>,
    /// False: leave forming and the first campaign to others.
    pub campaign_at_start: bool,
    /// See [`crate::replica::RestoreOrder`].
    pub restore: Option<RestoreOrder>,
    /// The runtime adds the inquiries and the wall clock.
    pub start: StartConfig,
    /// Ticks and timeouts.
    pub timing: Timing,
    /// Bounds of each replica.
    pub limits: Limits,
    /// Accepted and not committed, per partition, in bytes.
    pub queue_bytes: usize,
    /// How long a submission waits at a full queue.
    pub submit_wait: Duration,
    /// How long a drain takes at most.
    pub drain_wait: Duration,
    /// The longest log that is accepted, in bytes.
    pub max_log_bytes: usize,
    /// Longer logs travel in pieces of this size, in bytes.
    pub fragment_bytes: usize,
    /// Where durable logs live, and what they survive; `None` for memory only.
    pub disk: Option<(PathBuf, Durability)>,
    /// The longest that the event loop looks for work before it sleeps; zero: it sleeps at once.
    pub busy_poll: Duration,
    /// What the election callback is called with.
    pub election_codes: ElectionCodes,
    /// The host's declaration, and the spill directory.
    pub snapshots: SnapshotConfig,
    /// How entries and snapshots are compressed for peers.
    pub compression: Compression,
    /// `None` without certificates.
    pub tls: Option<TlsConfig>,
    /// With `None`, membership changes are refused. It needs a shard of one group.
    pub members: Option<MembersConfig>,
}

/// The host's callbacks. They outlive the replica process and may be registered at any time.
#[derive(Clone, Default)]
pub struct Callbacks {
    /// Per partition; one that is missing gets an empty slot.
    pub partitions: BTreeMap<PartitionId, Arc<PartitionCallbacks>>,
    /// Leadership.
    pub election: Arc<ElectionSlot>,
    /// Fates.
    pub outcome: Arc<OutcomeSlot>,
    /// The declaration for a step-down, and the pause callbacks.
    pub step_down: Arc<StepDownSlot>,
}

/// Why a replica process could not start.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// The address can't be listened on.
    Transport(TransportError),
    /// The durable log can't be opened.
    Disk(DiskError),
    /// The configured spill directory cannot be used.
    Spill(String),
    /// The operating system refused a poll or a thread.
    System(io::Error),
    /// A replica refused its configuration or what was recovered.
    Replica(String),
    /// A replica could not read more of what was recovered.
    Unread(String),
}

impl StartError {
    /// Why the replica cannot resume.
    pub(crate) fn of_replica(reason: NotResumed) -> Self {
        let text = reason.to_string();
        match reason {
            NotResumed::Refused(_) => Self::Replica(text),
            NotResumed::Unread(_) => Self::Unread(text),
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Transport(error) => error.fmt(f),
            Self::Disk(error) => error.fmt(f),
            Self::System(error) => {
                write!(f, "can't start: {error}; look at the limits of this process (ulimit -n, -u and -v)")
            }
            Self::Replica(text) | Self::Spill(text) => f.write_str(text),
            Self::Unread(text) => write!(f, "can't start: {text}"),
        }
    }
}

impl std::error::Error for StartError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Transport(error) => Some(error),
            Self::Disk(error) => Some(error),
            Self::System(error) => Some(error),
            Self::Replica(_) | Self::Unread(_) | Self::Spill(_) => None,
        }
    }
}

/// What shutdown left running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfinished {
    /// One line per thread: its name, and the partition and slot of the callback it is in, or that the host's
    /// `thread_local` destructors run there.
    pub threads: Vec<String>,
}

/// A running replica process. Several may live in one OS process.
pub struct Runtime {
    shared: Arc<Shared>,
    roster: Roster,
    drain_wait: Duration,
    writers: Vec<Arc<LogWriter>>,
    /// Where it listens.
    pub addresses: Vec<SocketAddr>,
    /// `None` without TLS.
    pub certificates: Option<Arc<Tls>>,
    /// `None` for a log in memory.
    pub data_dir: Option<PathBuf>,
    /// Of the group in which it votes. The store itself ends with the event loop, as it holds the snapshot open.
    store_thread: Weak<StoreThread>,
}

/// The durable logs of a process's groups, opened and recovered; empty for memory only.
pub struct Storage {
    /// In the order of the groups.
    logs: Vec<(Option<Recovered>, DiskLog)>,
    /// `None` with a data directory, or if spilling is off. An error if no default directory is usable.
    spill_dir: Option<Result<PathBuf, String>>,
}

impl Storage {
    /// Opens what `config` asks for.
    ///
    /// # Errors
    /// The first log that can't be opened.
    pub fn open(config: &RuntimeConfig) -> Result<Storage, StartError> {
        Self::open_on(config, disk::segment_bytes(config.limits.log_disk_bytes), &(Arc::new(RealFiles) as Arc<dyn FileSystem>))
    }

    /// The same on other files than the system's, with segments of another length in bytes.
    ///
    /// # Errors
    /// The first log that can't be opened.
    pub fn open_on(
        config: &RuntimeConfig,
        segment_bytes: u64,
        files: &Arc<dyn FileSystem>,
    ) -> Result<Storage, StartError> {
        let Some((directory, durability)) = &config.disk else { return Self::without_data_directory(&config.snapshots) };
        let options = |group: &GroupConfig| DiskOptions {
            segment_bytes,
            durability: *durability,
            prepare: Prepare::InBackground,
            // The other half is for what a replay reads (`Replica::applying`).
            memory_tail_bytes: config.limits.log_memory_bytes as u64 / 2,
            shard_fingerprint: config.shard_fingerprint,
            addressed_fingerprint: config.addressed_fingerprint,
            moved_from: config.moved_from,
            process: config.me,
            group: group.id,
            partitions: group.partitions.clone(),
        };
        let options: Vec<DiskOptions> = config.groups.iter().map(options).collect();
        disk::check_layout(&**files, directory, &options).map_err(StartError::Disk)?;
        let open = |options: DiskOptions| {
            DiskLog::open(&disk::group_directory(directory, options.group), options, files.clone())
        };
        let logs: Result<Vec<_>, DiskError> = options.into_iter().map(open).collect();
        let logs = logs.map_err(StartError::Disk)?;
        disk::make_private(&**files, directory);
        if logs.iter().any(|(recovered, _)| recovered.is_none()) {
            // The first start of a shard, or a wrong path: only the operator knows.
            log::info!(
                "durable log: starting an empty log in {}; if this process should have data, \
                 stop it and check raft.data_dir",
                directory.display()
            );
        }
        Ok(Storage { logs, spill_dir: None })
    }

    fn without_data_directory(config: &SnapshotConfig) -> Result<Storage, StartError> {
        match (config.spill_bytes > 0).then(|| spill_directory(config.spill_dir.as_deref())) {
            Some(Err(reason)) if config.spill_dir.is_some() => Err(StartError::Spill(reason)),
            spill_dir => Ok(Storage { logs: Vec::new(), spill_dir }),
        }
    }
}

/// Why the event loop said nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswer {
    /// It has not within [`ANSWER_PATIENCE`]. What it was asked is withdrawn: it will not act on it.
    Late,
    /// It has begun with what it was asked, and is not done after as long again.
    TakenUp,
    /// It has ended, or ended meanwhile.
    Ended,
    /// It is the one that asks: a logger that the program has installed runs on its thread.
    Itself,
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Late => "the event loop does not answer: it is held up, by a disk or a machine that is out of memory",
            Self::TakenUp => "the event loop has begun with it and is held up; whether it was done is not known yet",
            Self::Ended => "the event loop has ended",
            Self::Itself => "asked on the event loop's own thread, which would wait for itself; call it from another thread",
        })
    }
}

/// Why leadership was not asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotSought {
    /// It would not come.
    NeverLeads(NeverLeads),
    /// The event loop says nothing.
    NoAnswer(NoAnswer),
}

/// Why the operator's act did not let this process go on alone.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotRestored {
    /// Nothing was changed, for this reason.
    Refused(String),
    /// The event loop says nothing.
    NoAnswer(NoAnswer),
}

/// A replica process that listens and has no threads yet. Its ports refuse every log until it is started.
pub struct Bound {
    runtime: Runtime,
    threads: Threads,
}

/// What the threads of a process will own.
pub struct Threads {
    event_loop: EventLoop,
    outcome: Arc<OutcomeSlot>,
    store_threads: Vec<Arc<StoreThread>>,
    /// Of the group in which this process votes, and so may lead.
    election_inbox: Option<Arc<Inbox>>,
}

impl Bound {
    /// Listens. `storage` was opened for the same configuration.
    ///
    /// # Errors
    /// Why it could not; nothing is left open then.
    pub fn new(config: RuntimeConfig, storage: Storage, callbacks: &Callbacks) -> Result<Bound, StartError> {
        let origin = Instant::now();
        let poll = descriptors::with_standard_taken(mio::Poll::new).map_err(StartError::System)?;
        let wakeup = Arc::new(Wakeup::new(poll.registry(), WAKE_TOKEN).map_err(StartError::System)?);
        let registry = poll.registry().try_clone().map_err(StartError::System)?;
        let mut transport = Transport::bind(transport_config(&config), registry, FIRST_TRANSPORT_TOKEN)
            .map_err(StartError::Transport)?;
        let tls = config.tls.as_ref().map(|tls| TlsThreads::new(tls, &mut transport, &wakeup));
        let tls = tls.transpose().map_err(StartError::System)?;
        let offload = OffloadThreads::new(config.compression, config.limits.log_memory_bytes, tls);
        transport.set_offload(offload.offload());

        let failure = Arc::new(Failure::new(wakeup.clone()));
        let roster = Roster::new(failure.clone());
        let groups = open_groups(&config, storage, callbacks, &wakeup, &failure, &offload)?;
        let election = Election::new(config.election_codes, callbacks.election.clone(), callbacks.step_down.clone());
        let mut ports: Vec<Arc<Port>> = groups.iter().flat_map(|group| group.run.ports.iter().cloned()).collect();
        ports.sort_by_key(|port| port.partition);
        let shared = Arc::new(Shared::new(ports, offload, wakeup, failure, election));

        let writers: Vec<Arc<LogWriter>> = groups.iter().filter_map(|group| group.run.writer.clone()).collect();
        let election_inbox = groups.iter().find(|group| group.run.votes).map(|group| group.inbox.clone());
        let own_group = groups.iter().find(|group| group.run.votes).or(groups.first());
        let store_thread = own_group.map_or_else(Weak::new, |group| Arc::downgrade(&group.store_thread));
        let (groups, store_threads) = groups.into_iter().map(|group| (group.run, group.store_thread)).unzip();
        let tick = Duration::from_millis(config.timing.tick_ms.max(1));
        let clock = Clock { origin, tick, busy_poll: config.busy_poll };
        let addresses = transport.addresses();
        let observer = config.members.map(|members| members.observer);
        let event_loop = EventLoop::new(poll, transport, config.me, groups, shared.clone(), clock, observer);
        let certificates = config.tls.map(|tls| tls.certificates);
        let (drain_wait, data_dir) = (config.drain_wait, config.disk.map(|(directory, _)| directory));
        let runtime = Runtime { shared, roster, drain_wait, writers, addresses, certificates, data_dir, store_thread };
        let threads = Threads { event_loop, outcome: callbacks.outcome.clone(), store_threads, election_inbox };
        Ok(Bound { runtime, threads })
    }

    /// [`Runtime::start`] at once.
    ///
    /// # Errors
    /// As there.
    pub fn start(self) -> Result<Runtime, StartError> {
        let (runtime, threads) = self.split();
        runtime.start(threads)?;
        Ok(runtime)
    }

    /// The process as others see it, and what [`Runtime::start`] takes: for who has to know the one before the first
    /// callback runs.
    pub fn split(self) -> (Runtime, Threads) {
        (self.runtime, self.threads)
    }
}

impl Runtime {
    /// Starts every thread, and returns without waiting for peers. The gates are what the replicas want
    /// them to be when it returns. What is asked before waits for it.
    ///
    /// # Errors
    /// The operating system refused a thread; those that were started end.
    pub fn start(&self, threads: Threads) -> Result<(), StartError> {
        self.start_threads(threads).map_err(|error| {
            // The next try may want the same directory, and a shutdown says that nothing runs.
            self.roster.join(Instant::now() + QUICK_END);
            StartError::System(error)
        })
    }

    fn start_threads(&self, threads: Threads) -> io::Result<()> {
        let Threads { event_loop, outcome, store_threads, election_inbox } = threads;
        let shared = &self.shared;
        // Whatever ends the loop, a panic included, ends the others: see its `Drop`.
        let ending = LoopEnd { shared: shared.clone(), writers: self.writers.clone(), store_threads };
        // Where the host's callbacks run.
        let host = HostMask::of_the_caller();
        for port in &shared.ports {
            let worker = WorkerThread {
                worker: port.worker.clone(),
                ledger: port.ledger.clone(),
                outcome: outcome.clone(),
                wakeup: shared.wakeup.clone(),
                failure: shared.failure.clone(),
                chain: shared.chain.clone(),
                snapshot_jobs: port.snapshot_jobs.clone(),
            };
            let body = move || {
                host.take_on();
                worker.run();
            };
            self.roster.spawn_for_host(worker_name(port.partition), body)?;
        }
        for (index, writer) in self.writers.iter().cloned().enumerate() {
            let (wakeup, failure) = (shared.wakeup.clone(), shared.failure.clone());
            let body = move || writer.run(&wakeup, &failure);
            self.roster.spawn(format!("mako-raft-log{index}"), body)?;
        }
        shared.offload.start(&self.roster, &shared.wakeup, &shared.failure)?;
        let electing = shared.clone();
        self.roster.spawn_for_host("mako-raft-elect".into(), move || {
            host.take_on();
            let report = |event| {
                if let Some(inbox) = &election_inbox {
                    inbox.push(event);
                }
            };
            electing.election.run(|| warn_of_unreplayed(&electing), report);
        })?;
        self.roster.spawn("mako-raft-loop".into(), move || {
            let _ending = ending;
            event_loop.run();
        })?;
        if !shared.turning.wait(Instant::now() + FIRST_TURN_PATIENCE) {
            log::warn!("the event loop has not made its first turn after {FIRST_TURN_PATIENCE:?}");
        }
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn roster_for_tests(&self) -> &Roster {
        &self.roster
    }

    /// The partitions of this process, ascending.
    pub fn ports(&self) -> &[Arc<Port>] {
        &self.shared.ports
    }

    /// A partition of this process.
    pub fn port(&self, partition: PartitionId) -> Option<&Arc<Port>> {
        let index = self.shared.ports.binary_search_by_key(&partition, |port| port.partition).ok()?;
        self.shared.ports.get(index)
    }

    /// Makes `process` the preferred leader of every group, or nobody. Waits for nothing.
    ///
    /// # Errors
    /// The event loop has ended, or is about to since the replica stopped itself.
    pub fn set_preferred(&self, process: Option<ProcessId>) -> Result<(), NoAnswer> {
        if self.shared.failure.is_set() || !self.shared.command(Command::SetPreferred(process)) {
            return Err(NoAnswer::Ended);
        }
        Ok(())
    }

    /// Makes this process the preferred leader and asks for the transfer. When it returns, the gates are
    /// what the replicas want them to be from then on. On the loop's own thread it returns before.
    ///
    /// # Errors
    /// This process never leads, or the event loop does not answer.
    pub fn seek_leadership(&self) -> Result<(), NotSought> {
        if is_loop_thread() {
            self.shared.command(Command::SeekLeadership(Question::new().0));
            return Ok(());
        }
        self.ask(Command::SeekLeadership).map_err(NotSought::NoAnswer)?.map_err(NotSought::NeverLeads)
    }

    /// Forces a new cluster from this survivor (`replica/bootstrap/survivor.rs`). Repeating the call has no
    /// effect on a replica that has already done so.
    ///
    /// # Errors
    /// The replica's reason, or that the event loop does not answer.
    pub fn restore_alone(&self) -> Result<(), NotRestored> {
        self.ask(Command::RestoreAlone).map_err(NotRestored::NoAnswer)?
    }

    /// Starts the operator's snapshot command, or returns the replica's reason for refusing it. The status shows the result.
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn request_snapshot(&self, adopt: bool) -> Result<Result<(), String>, NoAnswer> {
        self.ask(|question| Command::Snapshot { adopt, question })
    }

    /// Starts a read barrier on the group in which this process votes. See [`Replica::start_read`].
    pub fn start_read(&self, timeout: Duration, end: ReadEnd) {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        self.shared.command(Command::Read { timeout_ms, end });
    }

    /// See [`Replica::change_members`].
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn change_members(&self, request: MemberRequest) -> Result<Verdict, NoAnswer> {
        self.ask(|question| Command::ChangeMembers(request, question))
    }

    /// See [`Replica::initialize`].
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn initialize(&self) -> Result<Verdict, NoAnswer> {
        self.ask(Command::Initialize)
    }

    /// See [`Replica::lift_halt`].
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn lift_halt(&self) -> Result<Result<(), String>, NoAnswer> {
        self.ask(Command::LiftHalt)
    }

    /// What a backup can read here; `None` until this process is a member of a shard.
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn holdings(&self) -> Result<Option<Holdings>, NoAnswer> {
        self.ask(Command::Holdings)
    }

    /// See [`Replica::committed_entries`].
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn committed_entries(&self, lineage: u64, after: LogIndex) -> Result<Result<Vec<Entry>, String>, NoAnswer> {
        self.ask(|question| Command::Entries { lineage, after, question })
    }

    /// `None` once the event loop has ended.
    pub fn snapshot_store(&self) -> Option<SnapshotStore> {
        self.store_thread.upgrade().map(|thread| thread.store().clone())
    }

    /// Where each group stands.
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn status(&self) -> Result<Vec<(GroupId, Status)>, NoAnswer> {
        self.ask(Command::Status)
    }

    /// How the other processes are, as far as this one knows.
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn peers(&self) -> Result<Vec<PeerView>, NoAnswer> {
        self.ask(Command::Peers)
    }

    /// How long writes to the durable log took until fdatasync returned; `None` for a log in memory.
    pub fn sync_times(&self) -> Option<Durations> {
        self.writers.first().map(|writer| writer.sync_times())
    }

    fn ask<T>(&self, command: impl FnOnce(Question<T>) -> Command) -> Result<T, NoAnswer> {
        if is_loop_thread() {
            return Err(NoAnswer::Itself);
        }
        let (question, asked) = Question::new();
        self.shared.command(command(question));
        asked.wait(ANSWER_PATIENCE)
    }

    /// How much is left for the durable log; `None` for a log in memory.
    pub fn room_left(&self) -> Option<&RoomLeft> {
        self.writers.first().map(|writer| writer.room_left())
    }

    /// Writes to a group's durable log that were given and are not on disk; `None` for a log in memory.
    pub fn unwritten(&self, group: GroupId) -> Option<u64> {
        self.writers.iter().find(|writer| writer.group() == group).map(|writer| writer.unwritten())
    }

    /// What this process has sent and received, and with how many system calls.
    ///
    /// # Errors
    /// The event loop does not answer.
    pub fn traffic(&self) -> Result<TransportCounters, NoAnswer> {
        self.ask(Command::Traffic)
    }

    /// Why the replica stopped itself, if it did.
    pub fn failure(&self) -> Option<String> {
        self.shared.failure.reason()
    }

    /// Contract section 3.7: accepts nothing from now on, announces nothing, says goodbye, and waits at
    /// most `drain_ms` (0.5 s where that is less) for what was accepted to be committed and for what is committed to be delivered.
    /// What is undecided then is lost. Deliveries go on. An election callback that was running has ended when it returns, unless
    /// that takes longer. Not for callbacks.
    pub fn drain(&self) {
        self.shared.election.mute();
        self.shared.stop_intakes();
        let began = Instant::now();
        if !self.shared.failure.is_set() {
            self.drain_accepted(began);
        }
        let patience = self.drain_wait.min(QUIET_PATIENCE);
        if !self.shared.election.wait_quiet(began + patience) {
            log::warn!("drain: the election callback is still running after {patience:?}");
        }
    }

    fn drain_accepted(&self, began: Instant) {
        let accepted = self.outstanding();
        if accepted > 0 {
            log::info!("drain: waiting for {accepted} accepted logs, at most {:?} (raft.drain_ms)", self.drain_wait);
        }
        self.shared.command(Command::Drain);
        let patience = self.drain_wait - ABANDON_PATIENCE.min(self.drain_wait / 4);
        if !self.shared.drained.wait(began + patience) {
            let outstanding = self.outstanding();
            log::warn!("drain: {outstanding} accepted logs are not delivered after {patience:?}");
            self.shared.command(Command::Abandon);
            // Lets the apply workers that are not blocked report what was abandoned before this returns.
            self.shared.drained.wait(began + self.drain_wait.max(ABANDON_PATIENCE));
        } else if accepted > 0 {
            log::info!("drain: over after {} ms, {} are left", began.elapsed().as_millis(), self.outstanding());
        }
        // What was proposed and is undecided may stay so until shutdown: nobody waits for it.
        self.shared.ports.iter().for_each(|port| port.ledger.set_ended(true));
    }

    fn outstanding(&self) -> u64 {
        self.shared.ports.iter().map(|port| port.outstanding()).sum()
    }

    /// Stops every thread and frees the port: no goodbye, no drain. What is not delivered is lost. Not for
    /// callbacks.
    ///
    /// # Errors
    /// What of the host's was still running after [`SHUTDOWN_PATIENCE`]; those threads are left alone.
    pub fn shutdown(&self) -> Result<(), Unfinished> {
        self.shutdown_within(SHUTDOWN_PATIENCE)
    }

    /// [`Runtime::shutdown`] with another patience.
    ///
    /// # Errors
    /// What of the host's was still running after it.
    pub fn shutdown_within(&self, patience: Duration) -> Result<(), Unfinished> {
        let deadline = Instant::now() + patience;
        self.stop();
        let slow = self.roster.join(deadline.min(Instant::now() + QUICK_END));
        if slow.is_empty() {
            return Ok(());
        }
        let lines: Vec<String> = slow.into_iter().map(|thread| self.describe(thread)).collect();
        log::warn!("shutdown: waiting at most {patience:?} for {}", lines.join("; "));
        let running = self.roster.join(deadline);
        if running.is_empty() {
            return Ok(());
        }
        let threads: Vec<String> = running.into_iter().map(|thread| self.describe(thread)).collect();
        for line in &threads {
            log::error!("shutdown: still running after a wait of {patience:?}, and left alone: {line}");
        }
        Err(Unfinished { threads })
    }

    /// The process exits: no callback begins any more, and those that run have `patience` to return. The replica goes on for as
    /// long as the process lives, so that what was accepted still reaches the others.
    pub fn end_callbacks(&self, patience: Duration) {
        let deadline = Instant::now() + patience;
        self.shared.stop_election();
        // Apply workers report as lost what they have not delivered: nothing may be accepted after.
        self.shared.stop_intakes();
        self.shared.stop_workers();
        for thread in self.roster.join_callers_of_host(deadline) {
            let running = self.describe(thread);
            log::warn!("exit: still running after {patience:?}, beside the end of static objects: {running}; shut down before exit()");
        }
    }

    /// Tells the threads to stop, and does not wait for them.
    pub fn stop(&self) {
        self.shared.stop_election();
        self.shared.stop_intakes();
        self.shared.command(Command::Stop);
    }

    fn describe(&self, Lingering { name, is_over }: Lingering) -> String {
        let worker = self.shared.ports.iter().find(|port| worker_name(port.partition) == name);
        if is_over {
            let whose = worker.map_or(String::new(), |port| format!(", which delivered partition {}", port.partition));
            return format!("{name}: destructors of the host's thread_local objects on this thread{whose}");
        }
        match worker.and_then(|port| port.worker.calling().map(|slot| (port.partition, slot))) {
            Some((partition, slot)) => format!("{name}: the callback of partition {partition}, slot {slot}"),
            None => name,
        }
    }
}

impl Drop for Runtime {
    /// Stops the threads without waiting for them; [`Runtime::shutdown`] waits.
    fn drop(&mut self) {
        self.stop();
    }
}

/// At most 15 bytes for partitions below 10,000: the kernel cuts longer names.
fn worker_name(partition: PartitionId) -> String {
    format!("mako-raft-p{partition}")
}

/// In Mako only the follower callback drains the un-replayed queue (contract section 6).
fn warn_of_unreplayed(shared: &Shared) {
    for port in shared.ports.iter().filter(|port| port.ledger.unreplayed() > 0) {
        log::warn!(
            "partition {}: leadership is announced while {} logs are not replayed",
            port.partition,
            port.ledger.unreplayed()
        );
    }
}

/// Ends everything else when the loop ends, also by a panic: its drop runs while unwinding.
struct LoopEnd {
    shared: Arc<Shared>,
    writers: Vec<Arc<LogWriter>>,
    store_threads: Vec<Arc<StoreThread>>,
}

impl Drop for LoopEnd {
    fn drop(&mut self) {
        // Apply workers report as lost whatever is accepted and not delivered: nothing may be accepted after.
        self.shared.stop_intakes();
        self.shared.stop_workers();
        for port in &self.shared.ports {
            port.intake.discard();
            port.ledger.set_ended(true);
            port.view.forget_leader();
        }
        self.shared.offload.stop();
        self.shared.election.stop();
        self.shared.turning.open();
        self.shared.drained.open();
        // Whoever waits for an answer learns that there is none.
        self.shared.close_commands();
        // This may wait for the disk. The log writers go last, because they hold the lock on the data directory.
        self.store_threads.iter().for_each(|thread| thread.stop());
        self.writers.iter().for_each(|writer| writer.stop());
    }
}

/// A group that is ready to run.
struct OpenGroup {
    run: GroupRun,
    inbox: Arc<Inbox>,
    store_thread: Arc<StoreThread>,
}

/// Twice the largest window, which may be exceeded by a message or two: a message that is dropped for lack of space costs a
/// second or more. The messages share the log's bytes, so this is no memory beside it.
fn bulk_queue_bytes(limits: &Limits) -> usize {
    limits.window_max().saturating_mul(2).max(TransportLimits::default().bulk_queue_bytes_max)
}

fn transport_config(config: &RuntimeConfig) -> TransportConfig {
    TransportConfig {
        me: config.me,
        run: config.run,
        fingerprint: config.fingerprint,
        former: config.former.clone(),
        levels: config.levels,
        listen: config.listen.clone(),
        listen_on: config.listen_on.clone(),
        peers: config.peers.clone(),
        limits: TransportLimits {
            bulk_queue_bytes_max: bulk_queue_bytes(&config.limits),
            ..TransportLimits::default()
        },
        seed: config.seed,
    }
}

/// The groups, each with its durable log if it has one.
fn open_groups(
    config: &RuntimeConfig,
    storage: Storage,
    callbacks: &Callbacks,
    wakeup: &Arc<Wakeup>,
    failure: &Arc<Failure>,
    offload: &OffloadThreads,
) -> Result<Vec<OpenGroup>, StartError> {
    let mut groups = Vec::with_capacity(config.groups.len());
    let mut logs = storage.logs.into_iter();
    let spill_dir = storage.spill_dir.clone().and_then(Result::ok);
    let mut spill_problem = storage.spill_dir.and_then(Result::err);
    for layout in &config.groups {
        let (mut recovered, disk) = logs.next().map_or((None, None), |(recovered, disk)| (recovered, Some(disk)));
        let host_has = persisted_by_host(layout, callbacks);
        match (&mut recovered, host_has.first()) {
            (Some(recovered), _) => recovered.host_has = host_has,
            (None, Some((partition, slot))) => {
                return Err(StartError::Replica(format!(
                    "the host's own files have logs through slot {slot} of partition {partition} (mako_raft_set_persisted), and this \
                     process has no log on disk that they could be of: start it with the data directory (raft.data_dir) that it had \
                     then, or with empty files and slot 0"
                )));
            }
            (None, None) => {}
        }
        let view = Arc::new(GroupView::new(layout.id));
        let older = disk.as_ref().map(|disk| disk.reader());
        let spill_bytes = config.snapshots.spill_bytes / config.groups.len() as u64;
        let spill = spill_dir.clone().map(|directory| Box::new(SpillFile::new(directory, spill_bytes)) as Box<dyn Spill>);
        let replica = Replica::new(replica_config(config, layout, older, spill), recovered)
            .map_err(StartError::of_replica)?;
        let buffers = Arc::new(Buffers::new(config.fragment_bytes, offload.prefaulter()));
        let (inbox, jobs) = (Arc::new(Inbox::new(wakeup.clone())), Arc::new(ActiveJobs::default()));
        let port = |&partition| {
            let (intake, ledger, worker) = open_port(config, callbacks, &buffers, wakeup, partition);
            let (view, failure, snapshot_jobs, inbox) = (view.clone(), failure.clone(), jobs.clone(), inbox.clone());
            Arc::new(Port { partition, intake, ledger, worker, view, failure, snapshot_jobs, inbox })
        };
        let ports: Vec<Arc<Port>> = layout.partitions.iter().map(port).collect();
        let store = disk.as_ref().map_or_else(|| SnapshotStore::temporary(spill_dir.clone()), DiskLog::snapshot_store);
        let store_thread = Arc::new(StoreThread::new(store, inbox.clone(), failure.clone()));
        let executor = Executor::new(store_thread.clone(), jobs, inbox.clone(), ports.len());
        let profile = profile_source(config, layout, callbacks, &ports, spill_problem.take());
        let peers = replica::processes(&layout.voters, &layout.learners, layout.former.as_ref());
        let votes = layout.voters.contains(&config.me);
        let writer = disk.map(|disk| Arc::new(LogWriter::new(layout.id, disk)));
        let run = GroupRun::new(replica, peers, ports, view, votes, writer, (executor, profile));
        groups.push(OpenGroup { run, inbox, store_thread });
    }
    Ok(groups)
}

fn profile_source(
    config: &RuntimeConfig,
    layout: &GroupConfig,
    callbacks: &Callbacks,
    ports: &[Arc<Port>],
    spill_problem: Option<String>,
) -> ProfileSource {
    let partitions = ports.iter().map(|port| (port.partition, port.worker.callbacks().clone())).collect();
    let is_silent = config.election_codes.lost.is_none();
    let mut source = ProfileSource::new(partitions, callbacks.step_down.clone(), config.snapshots.on_step_down, is_silent, spill_problem);
    source.set_has_other_voters(layout.voters.len() > 1 || layout.former.is_some());
    source
}

/// The partitions of which the host's own files have logs, each with the last slot.
fn persisted_by_host(layout: &GroupConfig, callbacks: &Callbacks) -> Vec<(PartitionId, Slot)> {
    let slots = layout.partitions.iter().filter_map(|partition| {
        Some((*partition, callbacks.partitions.get(partition)?.persisted()))
    });
    slots.filter(|(_, slot)| *slot > Slot(0)).collect()
}

fn replica_config(
    config: &RuntimeConfig,
    layout: &GroupConfig,
    older: Option<Box<dyn OlderEntries>>,
    spill: Option<Box<dyn Spill>>,
) -> ReplicaConfig {
    ReplicaConfig {
        group: layout.id,
        me: config.me,
        run: config.run,
        voters: layout.voters.clone(),
        learners: layout.learners.clone(),
        former: layout.former.clone(),
        members: config.members.as_ref().map(|members| members.table.clone()),
        levels: config.levels,
        partitions: layout.partitions.clone(),
        own_partitions: layout.own_partitions.clone(),
        designated: layout.designated,
        preferred: layout.preferred,
        campaign_at_start: config.campaign_at_start,
        restore: config.restore.clone(),
        start: StartConfig {
            inquires: true,
            unix_ms: UNIX_EPOCH.elapsed().ok().map(|time| time.as_millis() as u64),
            ..config.start.clone()
        },
        durable: config.disk.is_some(),
        older,
        spill,
        timing: config.timing.clone(),
        limits: config.limits.clone(),
        // Groups of one process must not choose the same timeouts for ever.
        seed: config.seed ^ (u64::from(layout.id.0) << 48),
        now: Time(0),
    }
}

fn open_port(
    config: &RuntimeConfig,
    callbacks: &Callbacks,
    buffers: &Arc<Buffers>,
    wakeup: &Arc<Wakeup>,
    partition: PartitionId,
) -> (Intake, Arc<Ledger>, Arc<ApplyWorker>) {
    let limits = IntakeLimits {
        queue_bytes: config.queue_bytes,
        submit_wait: config.submit_wait,
        max_log_bytes: config.max_log_bytes,
        fragment_bytes: config.fragment_bytes,
    };
    let origin = Origin { process: config.me, run: config.run };
    let ledger = Arc::new(Ledger::default());
    let registered = callbacks.partitions.get(&partition).cloned().unwrap_or_default();
    let intake = Intake::new(partition, origin, limits, buffers.clone(), ledger.clone(), wakeup.clone());
    (intake, ledger, Arc::new(ApplyWorker::new(partition, registered)))
}
