//! The handle that owns a replica.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::backup::{BackupFile, Output, Stream};
use crate::config::settings::WithoutChoice;
use crate::config::Configuration;
use crate::ids::{PartitionId, ProcessId, Slot};
use crate::replica::output;
use crate::runtime::{in_callback, Partition, Refusal};
use crate::sys::polling::Polling;
use crate::transport::PublishedText;
use crate::types::members::{MemberRequest, Verdict};
use crate::types::snapshot::{RefusalKind, RequestState};

use super::adapter::PartitionLink;
use super::launch::{IfUnlisted, Launch, Unstarted};
use super::pending::pending;
use super::state::{State, StateWatch};
use super::{check_start, run_id, status, unanswered};
use super::{Applied, DatabaseState, Error, Host, Instance, MemberChange, MemberTable};
use super::{Pending, Role};

const SEARCHING: &str = "this process has not found itself among the members of the shard yet";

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
/// All methods may be called from any thread. Dropping the handle shuts the replica down. Inside
/// a method of a host, that shutdown continues in the background.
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
///     .tls("certs/ca.pem", "certs/a.pem", "certs/a.key")
///     .build()?;
/// let shard = Shard::start(configuration, Arc::new(Counter))?;
/// let applied = shard.submit(0, b"increment")?.wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Shard {
    pub(crate) instance: Arc<Launch>,
    links: Arc<[PartitionLink]>,
    state: Arc<StateWatch>,
}

impl Shard {
    /// Starts a replica, and never waits for its peers.
    ///
    /// The configuration of a named shard need not list this process. The replica then searches for
    /// a member table that does, for as long as it takes. Meanwhile its role is [`Role::Unformed`],
    /// logs get [`Error::NotLeader`], read barriers [`Error::Unavailable`], and commands
    /// [`Error::Refused`]. An error that only the table reveals, such as a busy port, reaches the
    /// host through [`Shard::state`] and [`Host::replica_failed`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is neither a data directory nor `durability: memory`, and for
    /// wrong TLS files or a log that does not fit the configuration. [`Error::Io`] if
    /// the port or the data directory cannot be used.
    pub fn launch(configuration: Configuration, host: Arc<dyn Host>) -> Result<Self, Error> {
        let (shard, unstarted) = Self::bind(configuration, host, IfUnlisted::SearchInBackground)?;
        shard.instance.start(unstarted).map(|()| shard)
    }

    /// Like [`Shard::launch`], but it blocks during that search. If the name of the process is
    /// mistyped in a named shard, it therefore never returns.
    ///
    /// # Errors
    /// As [`Shard::launch`], including those that only the member table reveals.
    pub fn start(configuration: Configuration, host: Arc<dyn Host>) -> Result<Self, Error> {
        let (shard, unstarted) = Self::bind(configuration, host, IfUnlisted::Wait)?;
        shard.instance.start(unstarted).map(|()| shard)
    }

    /// The caller can publish the handle before it starts the threads.
    pub(crate) fn bind(
        configuration: Configuration,
        host: Arc<dyn Host>,
        if_unlisted: IfUnlisted,
    ) -> Result<(Self, Unstarted), Error> {
        check_start(&configuration, WithoutChoice::Refuse)?;
        let (launch, unstarted) = Launch::bind(configuration, host, if_unlisted)?;
        let (links, state) = (launch.links().clone(), launch.state().clone());
        Ok((Self { instance: Arc::new(launch), links, state }, unstarted))
    }

    /// Creates a new, empty shard, and waits until it has a leader. A shard with data directories
    /// needs this once, on one voter. It waits until all voters are running.
    ///
    /// Do not call it at every start: if all voters have started without their data, it creates an
    /// empty shard.
    ///
    /// # Errors
    /// [`Error::Refused`] if the shard exists, and [`Error::Unfinished`] after `timeout`.
    pub fn init(&self, timeout: Duration) -> Result<(), Error> {
        self.check_command("the bootstrap")?;
        let runtime = &self.instance.runtime;
        let step =
            || progress(runtime.initialize().map_err(|why| unanswered("init", runtime, why))?);
        self.poll("the bootstrap", timeout, || Ok(()), step)
    }

    /// Lets this replica continue after it was halted, because its shard was bootstrapped by
    /// accident and has met an older one. Stop the older shard permanently first. It also resumes a
    /// replica that was excluded because its history contradicts a leader's.
    ///
    /// # Errors
    /// [`Error::Refused`] if this replica is neither halted nor excluded, or if the other side is
    /// still alive.
    pub fn resume(&self) -> Result<(), Error> {
        self.check_command("resume")?;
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
        self.receipt(partition, self.destination(partition)?.submit(log))
    }

    /// Like [`Shard::submit`], but it never waits.
    ///
    /// # Errors
    /// Also [`Error::QueueFull`] at once, if the queue is full or standing, or leadership is being
    /// transferred.
    /// If the host has already executed the log, that refusal diverges its database like any other.
    pub fn try_submit(&self, partition: u32, log: &[u8]) -> Result<Pending<Applied>, Error> {
        self.receipt(partition, self.destination(partition)?.try_submit(log))
    }

    /// Completes once [`Shard::try_submit`] may no longer return [`Error::QueueFull`] for a log of
    /// `length` bytes: the queue has space and no transfer is in progress, or this replica has lost
    /// its leadership or has ended. It completes at once if that is already so.
    ///
    /// It reserves nothing, so watch again if the next attempt is refused too. The only error is
    /// [`Error::Invalid`] for an unknown partition.
    #[must_use = "call `.wait()` or `.await` before the next attempt"]
    pub fn watch_queue(&self, partition: u32, length: usize) -> Pending<()> {
        let (completer, result) = pending();
        match self.partition(partition) {
            Ok(found) => found.watch_queue(length, Box::new(completer)),
            Err(error) => completer.complete(Err(error)),
        }
        result
    }

    /// Like [`Shard::submit`], but it suspends the task instead of blocking the thread. It works on
    /// any executor. The first `.await` ends when the log is accepted, and the second with its result:
    ///
    /// ```no_run
    /// # async fn write(shard: &mako_raft::Shard) -> Result<(), mako_raft::Error> {
    /// let applied = shard.submit_async(0, b"increment").await?.await?;
    /// # Ok(()) }
    /// ```
    ///
    /// It has no timeout of its own. A waiting future holds its place in the queue, so poll it or
    /// drop it. If it is dropped before it completes, the log is not accepted, and counts as refused.
    ///
    /// # Errors
    /// As [`Shard::submit`], except for [`Error::QueueFull`].
    pub async fn submit_async(
        &self,
        partition: u32,
        log: &[u8],
    ) -> Result<Pending<Applied>, Error> {
        self.receipt(partition, self.destination(partition)?.submit_async(log).await)
    }

    /// For a host with a watermark: promises that every transaction of `partition` up to `timestamp`
    /// has been submitted. An idle partition must do so regularly, or the watermark stands still.
    /// Call it only while the host executes. It never waits.
    ///
    /// # Errors
    /// [`Error::NotLeader`] or [`Error::ShutDown`], which have no consequences for the database, and
    /// [`Error::Invalid`] for an unknown partition or another kind of host.
    pub fn promise(&self, partition: u32, timestamp: u64) -> Result<(), Error> {
        self.instance.check_found(|| Error::NotLeader { leader: None })?;
        let found = self.partition(partition)?;
        if !found.uses_watermark() {
            return Err(Error::Invalid("a promise needs a host that uses the watermark".into()));
        }
        found.promise(timestamp).map_err(|refusal| self.explain(partition, refusal))
    }

    /// The transactions that this host has executed since its last takeover survive any failover
    /// up to this timestamp, and may be acknowledged. It is 0 at first, and stands still while
    /// another replica leads. It never blocks.
    pub fn watermark(&self) -> u64 {
        self.instance.runtime.partitions().first().map_or(0, |it| it.watermark())
    }

    /// The host has applied every transaction up to this timestamp, in all partitions. None of them
    /// is delivered again or undone, so the host may forget the rows that they have deleted. It
    /// stays fixed during a save, and is 0 during a load and without a watermark. It never blocks.
    pub fn replay_floor(&self) -> u64 {
        self.instance.runtime.partitions().first().map_or(0, |it| it.replay_floor())
    }

    /// The cluster that this shard belongs to, if `raft.cluster` is set.
    pub fn cluster(&self) -> Option<&super::Cluster> {
        self.instance.cluster()
    }

    /// For a host with its own files: they now hold all logs of `partition` up to `slot` durably.
    /// The Raft log may then be compacted that far, so [`Host::persisted`] must not return less
    /// after a crash.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an unknown partition, or a slot that this replica has not reached.
    pub fn set_persisted(&self, partition: u32, slot: u64) -> Result<(), Error> {
        self.check_failure()?;
        if let Some(link) = self.links.get(partition as usize)
            && self.instance.is_searching()
        {
            // The replica will start from this slot, so a lower one would deliver logs again.
            let first = link.persisted.slot();
            if slot > first {
                return Err(Error::Invalid(format!(
                    "partition {partition} is still at slot {first}, not {slot}: {SEARCHING}"
                )));
            } else if slot == first {
                link.persisted.report(slot);
            }
            return Ok(());
        }
        self.partition(partition)?.check_persisted(Slot(slot)).map_err(Error::Invalid)?;
        self.links[partition as usize].persisted.report(slot);
        Ok(())
    }

    /// For a host with its own files: a snapshot of all partitions would now have about this size.
    /// The replica leaves space for one, and warns if none would fit. Otherwise it assumes the size
    /// of the last snapshot that it has seen since its start. The call never blocks, and ignores 0.
    pub fn set_snapshot_bytes(&self, bytes: u64) {
        self.instance.set_snapshot_bytes(bytes);
    }

    /// Stops this replica as an error of [`Host::try_apply`] does, for example after the host's
    /// database has failed on another thread. It never blocks, and does nothing once the replica has
    /// ended. [`Host::replica_failed`] follows.
    pub fn fail(&self, reason: &str) {
        if self.state().is_ok() {
            let reason = reason.replace(char::is_control, " ");
            self.instance.runtime.failure_cell().report(format!("the host has failed: {reason}"));
        }
    }

    fn partition(&self, partition: u32) -> Result<&Arc<Partition>, Error> {
        let found = self.instance.runtime.partition(PartitionId(partition));
        found.ok_or_else(|| Error::Invalid(format!("this replica has no partition {partition}")))
    }

    /// The same for a log, which the host may have executed even if the partition is wrong.
    fn destination(&self, partition: u32) -> Result<&Arc<Partition>, Error> {
        if (partition as usize) < self.links.len() {
            self.instance.check_log(RefusalKind::NotLeader)?;
        }
        self.partition(partition).inspect_err(|_| {
            let _ = self.instance.check_log(RefusalKind::Error);
            for partition in self.instance.runtime.partitions() {
                partition.report_refusal(RefusalKind::Error);
            }
        })
    }

    fn receipt(
        &self,
        partition: u32,
        ticket: Result<u64, Refusal>,
    ) -> Result<Pending<Applied>, Error> {
        let receipts = &self.links[partition as usize].receipts;
        ticket.map(|ticket| receipts.claim(ticket)).map_err(|it| self.explain(partition, it))
    }

    fn explain(&self, partition: u32, refusal: Refusal) -> Error {
        match refusal {
            Refusal::NotLeader(leader) => {
                Error::NotLeader { leader: leader.map(|it| self.name(it)) }
            }
            Refusal::QueueFull { waited_ms, queued_bytes, queue_bytes } => {
                Error::QueueFull(format!(
                    "partition {partition} is full, its logs are not applied quickly enough \
                     (raft.apply_backlog_ms) or leadership is being transferred: after {waited_ms} ms, \
                     {queued_bytes} of {queue_bytes} bytes (raft.queue_bytes) are queued"
                ))
            }
            Refusal::TooLong { length, max_log_bytes } => Error::Invalid(format!(
                "the log has {length} bytes, and raft.max_log_bytes allows {max_log_bytes}"
            )),
            Refusal::Stopped => Error::ended(self.instance.failure()),
        }
    }

    /// The C ABI has refused a log that a host with a watermark has already executed.
    pub(crate) fn report_invalid_log(&self) {
        let _ = self.instance.check_log(RefusalKind::Error);
        for partition in self.instance.runtime.partitions().iter().filter(|it| it.uses_watermark())
        {
            partition.report_refusal(RefusalKind::Error);
        }
    }

    /// Completes once every log that was committed before this call has been applied here. A read
    /// of the local database is then linearizable. It works on the leader and on followers, and
    /// relies on no clock.
    ///
    /// The result is [`Error::Unavailable`] after `timeout`, or if the local database is unusable
    /// and cannot be reloaded.
    ///
    /// The call only starts the barrier, so the compiler warns if nothing waits for it:
    ///
    /// ```compile_fail
    /// #![deny(unused_must_use)]
    /// fn read(shard: &mako_raft::Shard) {
    ///     shard.read_barrier(std::time::Duration::from_secs(1));
    /// }
    /// ```
    #[must_use = "a read is linearizable only after `.wait()` or `.await` has succeeded"]
    pub fn read_barrier(&self, timeout: Duration) -> Pending<()> {
        let Err(error) = self.instance.check_found(|| Error::Unavailable(SEARCHING.into())) else {
            return self.instance.read_barrier(timeout);
        };
        let (completer, result) = pending();
        completer.complete(Err(error));
        result
    }

    /// Whether this replica leads and accepts logs. Another may have taken over without its
    /// knowledge, so this does not replace [`Shard::read_barrier`].
    pub fn is_leader(&self) -> bool {
        self.instance.runtime.partitions().iter().any(|it| it.is_leading())
    }

    /// The leader, the role and whether there is a quorum. Unlike [`Shard::status`], it never blocks.
    ///
    /// # Errors
    /// [`Error::ShutDown`], or [`Error::Internal`] if the replica has stopped itself.
    pub fn state(&self) -> Result<State, Error> {
        self.check_failure()?;
        self.state.current()
    }

    /// Completes with the state once its [`State::version`] is not `seen`, which may be at once. It
    /// fails like [`Shard::state`] when the replica ends.
    #[must_use = "call `.wait()` or `.await` to get the new state"]
    pub fn state_changed(&self, seen: u64) -> Pending<State> {
        self.state.changed(seen, self.check_failure())
    }

    /// Publishes a short text, such as the address for this replica's clients, in place of the last
    /// one. The empty text withdraws it. Members find it in [`State::published`], and the voters of
    /// other shards in [`super::Cluster::published`]. It is not stored, and the call never blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] for more than 512 bytes or a control character, and as [`Shard::state`].
    pub fn publish(&self, text: &str) -> Result<(), Error> {
        let text = PublishedText::new(text).map_err(Error::Invalid)?;
        self.check_failure()?;
        self.state.change_texts(|texts| texts.own = text)
    }

    /// The newest format that the host may write: the lowest that a member has
    /// [declared](super::Declarations::with_format), including learners. An absent member counts with
    /// its last report to this process, and one that was never heard as 0, so the result can fall.
    ///
    /// It is 0 after the replica has ended, and on a learner of partitions with different voters.
    /// It never blocks.
    pub fn host_format(&self) -> u32 {
        self.state.host_format()
    }

    /// The lowest [limit on timestamps](super::Declarations::with_timestamp_limit) among the members.
    /// It waits for the event loop, and is `None` without a declaration or a running member.
    pub fn timestamp_limit(&self) -> Option<u64> {
        self.instance.runtime.timestamp_limit()
    }

    /// Blocks until the state satisfies `condition`, and returns it.
    ///
    /// # Errors
    /// As [`Shard::state`], and [`Error::Unfinished`] after `timeout`.
    pub fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(&State) -> bool,
    ) -> Result<State, Error> {
        let (began, mut state) = (Instant::now(), self.state()?);
        while !condition(&state) {
            refuse_in_callback("a change of state")?;
            let next = self
                .state_changed(state.version)
                .wait_timeout(timeout.saturating_sub(began.elapsed()));
            if let Err(Error::Unfinished(_)) = next {
                return Err(Error::Unfinished(format!("still {state:?} after {timeout:?}")));
            }
            state = next?;
        }
        Ok(state)
    }

    /// The status of this replica.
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
        self.instance.observe(status::report)
    }

    /// The full status, as the status endpoint serves it at `/status`.
    pub fn status_json(&self) -> String {
        self.instance.observe(status::json)
    }

    /// Makes the process `to` the preferred leader, and waits until it leads. Any member may ask.
    /// If another member asks, `to` may accept logs a moment later, as its [`State`] shows.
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

    /// The configuration for a process that has been added or moved: the members, the shard's name and
    /// its other shared settings, and what the process must set itself, such as a data directory.
    /// Give it to [`crate::config::Builder::members_yaml`], or use it as a file.
    pub fn members_yaml(&self) -> String {
        let defaults = crate::config::joining::render(&self.instance.configuration());
        crate::config::members::render(&self.members()) + &defaults
    }

    /// The newest member table that this replica knows.
    pub fn members(&self) -> Arc<MemberTable> {
        self.instance.members()
    }

    /// Adds, moves or removes a member, and waits until the change is committed. Any member may ask,
    /// and a change may be repeated.
    ///
    /// # Errors
    /// [`Error::Refused`] if the change would cost the quorum or the last usable database, or needs
    /// certificates that this replica lacks. [`Error::Unfinished`] after `timeout`.
    pub fn change_members(&self, change: MemberChange, timeout: Duration) -> Result<(), Error> {
        let request = MemberRequest { id: run_id::random(), change };
        let check = || {
            crate::config::members::check(&request.change).map_err(Error::Invalid)?;
            super::plaintext::check_change(&self.instance.configuration(), &request.change)
                .map_err(Error::Refused)
        };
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
        self.check_command("the snapshot")?;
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

    /// Compares the digests of all replicas at one entry, which follows everything committed so far.
    /// Any member may ask. The leader applies no logs while it hashes, and is paused if it executes
    /// before it submits. If it cannot pause, it is left out and the result is incomplete.
    ///
    /// # Errors
    /// [`Error::Refused`] without [`Host::digest`], or if an election has cancelled the check.
    /// [`Error::Unfinished`] after `timeout`; the check is then cancelled within a few seconds.
    pub fn check(&self, timeout: Duration) -> Result<super::report::Comparison, Error> {
        let id = run_id::random();
        self.poll("the check", timeout, || Ok(()), || self.instance.check(id))
    }

    /// Writes a backup for `mako-raft restore`, and returns the index of its last entry. It includes
    /// everything that the shard had committed before this call, and commits continue meanwhile. The
    /// file appears only when it is complete and durable, and never replaces another.
    ///
    /// The replica may have to catch up first, and in memory to take a snapshot. `timeout` limits
    /// only those waits.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no leader confirms the commit index within five seconds. The file is
    /// then kept, because it may be the best that exists, but it may lack acknowledged logs.
    ///
    /// The other errors leave no file: [`Error::Refused`] if this replica belongs to a cluster, is not
    /// a current member, cannot supply a complete backup in time or needs the disk space that the
    /// backup holds, and [`Error::Io`] if the file exists or cannot be written.
    pub fn backup(&self, path: impl AsRef<Path>, timeout: Duration) -> Result<u64, Error> {
        let mut file =
            BackupFile::create(path.as_ref(), |_| ()).map_err(|it| Error::Io(it.to_string()))?;
        self.write_backup(&mut file, timeout)
    }

    /// Writes the same backup to a stream, and flushes it.
    ///
    /// # Errors
    /// As [`Shard::backup`]. After any error but [`Error::Unavailable`], discard what has been written.
    pub fn backup_to(&self, output: impl Write, timeout: Duration) -> Result<u64, Error> {
        self.write_backup(&mut Stream(output), timeout)
    }

    fn write_backup(&self, output: &mut dyn Output, timeout: Duration) -> Result<u64, Error> {
        self.check_command("a backup")?;
        // A replica that has ended answers with its own error.
        self.replica_status()?;
        super::backup::local::write(&self.instance, timeout, &|| self.snapshot(timeout), output)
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

    /// Stops accepting logs, waits at most `raft.drain_ms` for the accepted ones, ends all threads
    /// and releases the host. Every accepted log then has its result. A repeated call returns the
    /// same result.
    ///
    /// # Errors
    /// [`Error::Internal`] if the replica had stopped itself; everything is still released.
    /// [`Error::Unfinished`] if a method of the host is still running after ten seconds; its thread
    /// is left alone. [`Error::Refused`] inside a method of any host.
    pub fn shutdown(&self) -> Result<(), Error> {
        refuse_in_callback("shutdown")?;
        self.instance.end()?;
        self.check_failure()
    }

    fn check_failure(&self) -> Result<(), Error> {
        self.instance.failure().map_or(Ok(()), |reason| Err(Error::ended(Some(reason))))
    }

    fn check_command(&self, operation: &str) -> Result<(), Error> {
        refuse_in_callback(operation)?;
        self.instance.check_found(|| Error::Refused(format!("{operation}: {SEARCHING}")))
    }

    /// Calls `begin`, and then `step` until it has a result. Until then it says what it waits for.
    fn poll<T>(
        &self,
        operation: &str,
        timeout: Duration,
        begin: impl FnOnce() -> Result<(), Error>,
        step: impl Fn() -> Result<Result<T, String>, Error>,
    ) -> Result<T, Error> {
        self.check_command(operation)?;
        let polling = Polling::begin();
        begin()?;
        loop {
            match step()? {
                Ok(result) => return Ok(result),
                Err(what) if polling.waited() >= timeout => {
                    let text = format!("after {timeout:?}, {operation} still waits for {what}");
                    return Err(Error::Unfinished(text));
                }
                Err(_) => polling.pause(),
            }
        }
    }

    fn replica_status(&self) -> Result<output::Status, Error> {
        let groups = self.instance.observe(|Instance { runtime, .. }| {
            runtime.status().map_err(|why| unanswered("status", runtime, why))
        })?;
        groups.into_iter().next().map(|(_, status)| status).ok_or(Error::ShutDown)
    }

    fn name(&self, process: ProcessId) -> String {
        self.instance.live.get().topology.name_of(process).to_owned()
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        let launch = self.instance.clone();
        // A failure has been logged, and nobody is left to return it to.
        let shut_down = move || _ = launch.end();
        if in_callback() {
            self.instance.lifecycle().end_in_background(shut_down);
        } else {
            shut_down();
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
