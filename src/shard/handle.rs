//! The handle that owns a replica.

use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::backup::{BackupFile, Output, Stream};
use crate::config::Configuration;
use crate::ids::{PartitionId, ProcessId};
use crate::replica::output;
use crate::runtime::{in_callback, Callbacks, Refusal, Threads, SHUTDOWN_PATIENCE};
use crate::types::members::{MemberRequest, Verdict};
use crate::types::snapshot::RequestState;

use super::pending::pending;
use super::receipts::Receipts;
use super::status::{self, endpoint::StatusEndpoint};
use super::{host, run_id, unanswered};
use super::{Applied, DatabaseState, Error, Host, Instance, MemberChange, MemberTable};
use super::{Pending, Prepared, Role};

/// If the drain has used up the patience of a shutdown, the threads still get this long to end.
const JOIN_PATIENCE_MIN: Duration = Duration::from_secs(2);
/// How often the progress of an administrative operation is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The state of a replica at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The word that `mako-raft status` shows, such as `leader`, `follower` or `learner`.
    pub role: &'static str,
    /// The same as an enum.
    pub role_kind: Role,
    /// The name of the leader, if it is known.
    pub leader: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// The last entry of the Raft log that is known to be committed.
    pub commit_index: u64,
    /// The last entry whose logs have all been applied here.
    pub applied_index: u64,
    /// The state of the host's database.
    pub database: DatabaseState,
    /// The processes that vote.
    pub voters: Vec<String>,
    /// The processes that receive the log without voting.
    pub learners: Vec<String>,
}

/// One running replica of a shard.
///
/// All methods may be called from any thread. Dropping the handle shuts the replica down.
///
/// ```no_run
/// # use std::{io, sync::Arc};
/// # struct Counter;
/// # impl mako_raft::Host for Counter {
/// #     fn apply(&self, _: mako_raft::Log<'_>) -> Vec<u8> { Vec::new() }
/// #     fn save(&self, _: u32, _: &mut dyn io::Write) -> io::Result<()> { Ok(()) }
/// #     fn load(&self, _: u32, _: &mut dyn io::Read) -> io::Result<()> { Ok(()) }
/// # }
/// use mako_raft::{config::Builder, Shard};
///
/// let configuration = Builder::new("a")
///     .member("a", "10.0.0.1:7000")
///     .member("b", "10.0.0.2:7000")
///     .member("c", "10.0.0.3:7000")
///     .data_dir("/var/lib/counter")
///     .build()?;
/// let shard = Shard::start(configuration, Arc::new(Counter))?;
/// let applied = shard.submit(0, b"increment")?.wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Shard {
    pub(crate) instance: Arc<Instance>,
    /// One for each partition. Mako's global functions report outcomes by ticket, and have none.
    receipts: Arc<[Receipts]>,
    /// It answers until the threads have ended.
    endpoint: Mutex<Option<StatusEndpoint>>,
    drained: Once,
    /// The result of the first shutdown.
    ended: Mutex<Option<Result<(), Error>>>,
}

/// The threads of a bound replica. Its owner can publish the handle before the first callback runs.
pub(crate) struct Starter(Threads);

impl Shard {
    /// Starts a replica, and returns without waiting for its peers.
    ///
    /// # Errors
    /// [`Error::Invalid`] for wrong TLS files or a log that does not fit the configuration, and
    /// [`Error::Io`] if the port or the data directory cannot be used.
    pub fn start(configuration: Configuration, host: Arc<dyn Host>) -> Result<Self, Error> {
        let (shard, starter) = Self::bind_host(configuration, host)?;
        shard.run(starter).map(|()| shard)
    }

    pub(crate) fn bind_host(
        configuration: Configuration,
        host: Arc<dyn Host>,
    ) -> Result<(Self, Starter), Error> {
        configuration.warnings.iter().for_each(|warning| log::warn!("{warning}"));
        let receipts = configuration.topology.partitions.iter().map(|_| Receipts::default());
        let receipts: Arc<[Receipts]> = receipts.collect();
        let mut prepared = Prepared::open(configuration)?;
        prepared.set_election_codes(host::ELECTION_CODES);
        let (mut shard, starter) = Self::bind(&mut prepared, &host::callbacks(host, &receipts))?;
        shard.receipts = receipts;
        Ok((shard, starter))
    }

    pub(crate) fn bind(
        prepared: &mut Prepared,
        callbacks: &Callbacks,
    ) -> Result<(Self, Starter), Error> {
        let (instance, threads) = prepared.bind(callbacks)?;
        let shard = Self {
            instance: Arc::new(instance),
            receipts: Arc::new([]),
            endpoint: Mutex::default(),
            drained: Once::new(),
            ended: Mutex::default(),
        };
        Ok((shard, Starter(threads)))
    }

    pub(crate) fn run(&self, Starter(threads): Starter) -> Result<(), Error> {
        let _scope = self.instance.live.names().enter();
        // Once the threads run, a peer's member table may give this process another port.
        let configuration = self.instance.live.get();
        // A failed start has already ended its threads.
        self.instance.runtime.start(threads).inspect_err(|_| *self.ended.lock() = Some(Ok(())))?;
        *self.endpoint.lock() = status::open(self.instance.clone(), &configuration);
        Ok(())
    }

    /// Creates a new, empty shard, and waits until it has a leader. With `raft.bootstrap: manual`,
    /// call it once, on one voter, while a majority of the voters is running.
    ///
    /// Do not call it at every start: if the existing shard cannot be reached, it creates a second.
    ///
    /// # Errors
    /// [`Error::Refused`] if the shard exists, and [`Error::Unfinished`] after `timeout`.
    pub fn init(&self, timeout: Duration) -> Result<(), Error> {
        let runtime = &self.instance.runtime;
        let step =
            || progress(runtime.initialize().map_err(|why| unanswered("init", runtime, why))?);
        self.poll("the bootstrap", timeout, || Ok(()), step)
    }

    /// Lets this replica continue after it was halted, because its shard was bootstrapped by
    /// accident and has met an older one. Stop the older shard permanently first.
    ///
    /// # Errors
    /// [`Error::Refused`] if this replica is not halted, or if it still reaches the older shard.
    pub fn resume(&self) -> Result<(), Error> {
        refuse_in_callback("resume")?;
        self.instance.resume()
    }

    /// Queues a log on the leader. Logs of one partition are applied in the order in which they were
    /// accepted. If the queue is full, this blocks for at most `raft.submit_wait_ms`.
    ///
    /// The result arrives once the log is committed and has been applied here. Otherwise it is
    /// [`Error::Lost`], after which the log may be submitted again, or [`Error::OutcomeUnknown`],
    /// after which a retry may apply it twice.
    ///
    /// The first member also queues logs after its start, while it knows no leader. They are lost
    /// if another member is elected. For a host that executes before it submits, that queue also
    /// ends when the replica receives an earlier log or a snapshot.
    ///
    /// # Errors
    /// The log was not accepted: [`Error::NotLeader`], [`Error::QueueFull`], [`Error::ShutDown`], or
    /// [`Error::Invalid`] for an unknown partition or a log above `raft.max_log_bytes`.
    pub fn submit(&self, partition: u32, log: &[u8]) -> Result<Pending<Applied>, Error> {
        let runtime = &self.instance.runtime;
        let (Some(port), Some(receipts)) =
            (runtime.port(PartitionId(partition)), self.receipts.get(partition as usize))
        else {
            // The host may have executed the log.
            let kind = crate::types::snapshot::RefusalKind::Error;
            runtime.ports().iter().for_each(|port| port.report_refusal(kind));
            return Err(Error::Invalid(format!("this replica has no partition {partition}")));
        };
        port.submit(log).map(|ticket| receipts.claim(ticket)).map_err(|refusal| match refusal {
            Refusal::NotLeader(leader) => {
                Error::NotLeader { leader: leader.map(|it| self.name(it)) }
            }
            Refusal::QueueFull { waited_ms, queued_bytes, queue_bytes } => {
                Error::QueueFull(format!(
                    "the queue of partition {partition} stayed full for {waited_ms} ms, with \
                 {queued_bytes} of {queue_bytes} bytes (raft.queue_bytes)"
                ))
            }
            Refusal::TooLong { length, max_log_bytes } => Error::Invalid(format!(
                "the log has {length} bytes, and raft.max_log_bytes allows {max_log_bytes}"
            )),
            Refusal::Stopped => port.failure().map_or(Error::ShutDown, Error::Internal),
        })
    }

    /// Completes once every log that was committed before this call has been applied here. A read
    /// of the local database is then linearizable. It works on the leader and on followers, and
    /// relies on no clock.
    ///
    /// The result is [`Error::Unavailable`] after `timeout`, if the leader runs an earlier release,
    /// or if the local database is missing, loading or diverged.
    pub fn read_barrier(&self, timeout: Duration) -> Pending<()> {
        let (completer, result) = pending();
        let runtime = &self.instance.runtime;
        if self.instance.live.has_one_group() {
            let end = move |end: Result<(), _>| completer.complete(end.map_err(Error::from));
            runtime.start_read(timeout, Box::new(end));
        } else {
            let reason = "a read barrier needs a shard whose partitions all have the same voters";
            completer.complete(Err(Error::Invalid(reason.to_owned())));
        }
        result
    }

    /// Whether this replica leads and accepts logs. Another may have taken over without its
    /// knowledge, so this does not replace [`Shard::read_barrier`].
    pub fn is_leader(&self) -> bool {
        self.instance.runtime.ports().iter().any(|port| port.is_leading())
    }

    /// The state of this replica.
    ///
    /// # Errors
    /// [`Error::ShutDown`], or [`Error::Internal`] if the replica has stopped itself.
    pub fn status(&self) -> Result<Status, Error> {
        let status = self.replica_status()?;
        let names = |processes: &[ProcessId]| processes.iter().map(|&it| self.name(it)).collect();
        Ok(Status {
            role: status.role,
            role_kind: status.role_kind,
            leader: status.leader.map(|leader| self.name(leader)),
            term: status.term.0,
            commit_index: status.commit.0,
            applied_index: status.delivered.0,
            database: status.snapshot.database,
            voters: names(&status.voters),
            learners: names(&status.learners),
        })
    }

    /// The full status. If the replica has stopped or does not answer within a few seconds, the
    /// report says why, and still has the counters of the partitions.
    pub fn report(&self) -> super::Report {
        status::report(&self.instance)
    }

    /// The full status, as the status endpoint serves it at `/status`.
    pub fn status_json(&self) -> String {
        status::json(&self.instance)
    }

    /// Makes the process `to` the preferred leader, and waits until it leads. Any member may ask.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is not a voter, and [`Error::Unfinished`] after `timeout`.
    pub fn transfer_leadership(&self, to: &str, timeout: Duration) -> Result<(), Error> {
        let table = self.members();
        let target = table.named(to).filter(|member| member.is_voter() && !member.is_leaving);
        let target = target.ok_or_else(|| Error::Invalid(format!("{to:?} is not a voter")))?;
        self.poll(
            "the leadership transfer",
            timeout,
            || self.instance.prefer_site(target.sites[0].id.0.into()),
            || {
                let status = self.replica_status()?;
                let is_announced =
                    target.id != self.instance.live.get().topology.me || self.is_leader();
                let is_done = status.leader == Some(target.id) && is_announced;
                Ok(is_done.then_some(()).ok_or_else(|| format!("{to} to lead")))
            },
        )
    }

    /// The newest member table that this replica knows. To start a process that has been added or
    /// moved, give the table to [`crate::config::Builder::members`].
    pub fn members(&self) -> Arc<MemberTable> {
        self.instance.live.table()
    }

    /// Adds, moves or removes a member, and waits until the change is committed. Any member may ask,
    /// and a change may be repeated.
    ///
    /// # Errors
    /// [`Error::Refused`] if the change would cost the quorum or the last usable database, and
    /// [`Error::Unfinished`] after `timeout`.
    pub fn change_members(&self, change: MemberChange, timeout: Duration) -> Result<(), Error> {
        let request = MemberRequest { id: run_id::random(), change };
        let check = || crate::config::members::check(&request.change).map_err(Error::Invalid);
        self.poll(&request.change.to_string(), timeout, check, || {
            let runtime = &self.instance.runtime;
            let verdict = runtime.change_members(request.clone());
            progress(verdict.map_err(|why| unanswered("change_members", runtime, why))?)
        })?;
        // The event loop publishes the table before it answers another question.
        self.replica_status()?;
        self.instance.live.wait_until_saved();
        Ok(())
    }

    /// Takes a snapshot that covers everything applied here so far, and waits until this replica has
    /// stored it. Returns the index of its last entry.
    ///
    /// # Errors
    /// [`Error::Refused`] if no replica can save, and [`Error::Unfinished`] after `timeout`.
    pub fn snapshot(&self, timeout: Duration) -> Result<u64, Error> {
        refuse_in_callback("the snapshot")?;
        let before = self.replica_status()?;
        self.poll(
            "the snapshot",
            timeout,
            || self.instance.request_snapshot(false),
            || match self.replica_status()?.snapshot.answer(&before.snapshot, before.commit) {
                RequestState::Done(index, _) => Ok(Ok(index.0)),
                RequestState::Failed(reason) => Err(Error::Refused(reason)),
                RequestState::None | RequestState::Running => Ok(Err("a save".to_owned())),
            },
        )
    }

    /// Writes a backup for `mako-raft restore`, and returns the index of its last entry. It includes
    /// everything applied here so far, and commits continue meanwhile. The file appears only when it
    /// is complete and durable, and never replaces another.
    ///
    /// A replica in memory may have to take a snapshot first. `timeout` limits only that wait.
    ///
    /// # Errors
    /// [`Error::Refused`] if this replica is not a current member or cannot supply a complete backup,
    /// and [`Error::Io`] if the file exists or cannot be written.
    pub fn backup(&self, path: impl AsRef<Path>, timeout: Duration) -> Result<u64, Error> {
        let mut file = BackupFile::create(path.as_ref(), |_| ()).map_err(Error::Io)?;
        self.write_backup(&mut file, timeout)
    }

    /// Writes the same backup to a stream, and flushes it.
    ///
    /// # Errors
    /// As [`Shard::backup`]. What has been written by then must be discarded.
    pub fn backup_to(&self, output: impl Write, timeout: Duration) -> Result<u64, Error> {
        self.write_backup(&mut Stream(output), timeout)
    }

    fn write_backup(&self, output: &mut dyn Output, timeout: Duration) -> Result<u64, Error> {
        refuse_in_callback("a backup")?;
        let snapshot = || self.snapshot(timeout);
        super::local_backup::write(&self.instance, &self.replica_status()?, &snapshot, output)
    }

    /// Lets this replica continue alone after a majority is lost for good, and waits until it leads.
    /// Logs that only the others had are lost. Stop the others permanently first, or there will be
    /// two shards. They rejoin when they are started without their data.
    ///
    /// # Errors
    /// [`Error::Refused`] if a leader, a majority or a better survivor is within reach. That is also
    /// the answer until this replica has noticed the failure, so repeat the call after a few seconds.
    /// [`Error::Unfinished`] after `timeout`.
    pub fn force_new_cluster(&self, timeout: Duration) -> Result<(), Error> {
        let step = || {
            self.replica_status()?;
            Ok(self.is_leader().then_some(()).ok_or_else(|| "this replica to lead".to_owned()))
        };
        self.poll("the new cluster", timeout, || self.instance.force_new_cluster(), step)
    }

    /// Stops accepting logs, waits at most `raft.drain_ms` for the accepted ones, and ends all
    /// threads. Every accepted log then has its result. A repeated call returns the same result.
    ///
    /// # Errors
    /// [`Error::Unfinished`] if a method of the host is still running after ten seconds; its thread
    /// is left alone. [`Error::Refused`] inside a method of any host.
    pub fn shutdown(&self) -> Result<(), Error> {
        refuse_in_callback("shutdown")?;
        self.ended.lock().get_or_insert_with(|| self.stop()).clone()
    }

    /// The first part of a shutdown, after which logs are still delivered.
    pub(crate) fn drain(&self) {
        self.drained.call_once_force(|_| self.instance.runtime.drain());
    }

    /// Tells the threads to stop, and does not wait for them.
    pub(crate) fn abandon(&self) {
        self.instance.runtime.stop();
        self.endpoint.lock().take().into_iter().for_each(StatusEndpoint::leave);
    }

    fn stop(&self) -> Result<(), Error> {
        let began = Instant::now();
        self.drain();
        let patience = SHUTDOWN_PATIENCE.saturating_sub(began.elapsed()).max(JOIN_PATIENCE_MIN);
        let stopped = self.instance.runtime.shutdown_within(patience);
        // A thread that is stuck in the host would keep its submitters waiting.
        self.receipts.iter().for_each(Receipts::close);
        self.instance.live.wait_until_saved();
        let endpoint = self.endpoint.lock().take();
        stopped.map_err(|unfinished| {
            endpoint.into_iter().for_each(StatusEndpoint::leave);
            Error::Unfinished(unfinished.threads.join("; "))
        })
    }

    /// Calls `begin`, and then `step` until it has a result. Until then it says what it waits for.
    fn poll<T>(
        &self,
        operation: &str,
        timeout: Duration,
        begin: impl FnOnce() -> Result<(), Error>,
        step: impl Fn() -> Result<Result<T, String>, Error>,
    ) -> Result<T, Error> {
        refuse_in_callback(operation)?;
        let began = Instant::now();
        begin()?;
        loop {
            match step()? {
                Ok(result) => return Ok(result),
                Err(what) if began.elapsed() >= timeout => {
                    let text = format!("after {timeout:?}, {operation} still waits for {what}");
                    return Err(Error::Unfinished(text));
                }
                Err(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn replica_status(&self) -> Result<output::Status, Error> {
        let runtime = &self.instance.runtime;
        let groups = runtime.status().map_err(|why| unanswered("status", runtime, why))?;
        groups.into_iter().next().map(|(_, status)| status).ok_or(Error::ShutDown)
    }

    fn name(&self, process: ProcessId) -> String {
        self.instance.live.get().topology.name_of(process).to_owned()
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        // This fails inside a callback.
        if self.shutdown().is_err() {
            self.abandon();
        }
    }
}

/// A verdict as a step of [`Shard::poll`].
fn progress(verdict: Verdict) -> Result<Result<(), String>, Error> {
    match verdict {
        Verdict::Done => Ok(Ok(())),
        Verdict::Pending(what) => Ok(Err(what)),
        Verdict::Refused(reason) => Err(Error::Refused(reason)),
    }
}

fn refuse_in_callback(operation: &str) -> Result<(), Error> {
    match in_callback() {
        true => Err(Error::Refused(format!(
            "a callback cannot wait for {operation}; use another thread"
        ))),
        false => Ok(()),
    }
}
