//! The replica behind a handle. If the configuration does not list the process, that is first the
//! stand-in of `search.rs`, which a thread replaces once the process has been found.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::Mutex;

use super::adapter::{Adapter, PartitionLink};
use super::instance::Reserved;
use super::search::Search;
use super::state::StateWatch;
use super::{Cluster, Error, Host, Instance, Lifecycle, MemberTable, Prepared};
use crate::config::Configuration;
use crate::runtime::threads::roster::host_stack_bytes;
use crate::runtime::{mark_own_thread, Threads, SHUTDOWN_PATIENCE};
use crate::sys::joining::{is_this, join_before};
use crate::sys::signals::{self, HostMask};
use crate::sys::{cancel, limits};
use crate::types::snapshot::RefusalKind;

/// What a start does if the configuration does not list the process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfUnlisted {
    Wait,
    SearchInBackground,
}

/// Dereferences to the replica that answers now.
pub(crate) struct Launch {
    stand_in: Option<Arc<Lifecycle>>,
    /// The configuration that does not list the process.
    unlisted: Option<Arc<Configuration>>,
    replica: OnceLock<Arc<Lifecycle>>,
    state: Arc<StateWatch>,
    links: Arc<[PartitionLink]>,
    snapshot_bytes: Arc<AtomicU64>,
    cluster: Option<Cluster>,
    /// The refusals during the search. The replica must learn of them, because the host may have
    /// executed those logs. `replica` is set under this lock.
    refusals: Mutex<Vec<RefusalKind>>,
    is_cancelled: AtomicBool,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// What [`Launch::start`] sets in motion.
pub(crate) struct Unstarted {
    threads: Threads,
    successor: Option<Successor>,
}

/// What the thread needs to replace the stand-in.
struct Successor {
    search: Search,
    reserved: Reserved,
    adapter: Arc<Adapter>,
}

impl Launch {
    pub(super) fn bind(
        configuration: Configuration,
        host: Arc<dyn Host>,
        if_unlisted: IfUnlisted,
    ) -> Result<(Self, Unstarted), Error> {
        if configuration.is_unlisted() && if_unlisted == IfUnlisted::SearchInBackground {
            return Self::bind_stand_in(configuration, host);
        }
        Self::bind_replica(super::search::prepare(configuration)?, host)
    }

    fn bind_replica(
        mut prepared: Prepared,
        host: Arc<dyn Host>,
    ) -> Result<(Self, Unstarted), Error> {
        let partitions = prepared.live.get().topology.partitions.len() as u32;
        let state = Arc::new(StateWatch::new(prepared.live.clone()));
        let adapter = Arc::new(Adapter::new(host, partitions, state.clone()));
        let launch = Self::new(state, &adapter, prepared.cluster());
        let (replica, threads) = bind_host(&mut prepared, adapter)?;
        Ok((Self { replica: replica.into(), ..launch }, Unstarted { threads, successor: None }))
    }

    fn bind_stand_in(
        configuration: Configuration,
        host: Arc<dyn Host>,
    ) -> Result<(Self, Unstarted), Error> {
        let partitions = configuration.topology.partitions.len() as u32;
        let (search, threads) = Search::bind(configuration, Some(host.clone()))?;
        let stand_in = search.stand_in().clone();
        let reserved = Reserved::new(search.configuration(), &stand_in.instance().live.get())?;
        let listed = search.configuration().topology.member_table();
        let state = Arc::new(StateWatch::searching(reserved.live().clone(), &listed));
        let adapter = Arc::new(Adapter::new(host, partitions, state.clone()));
        let launch = Self::new(state, &adapter, reserved.cluster());
        let (stand_in, unlisted) = (Some(stand_in), Some(Arc::new(search.configuration().clone())));
        let successor = Some(Successor { search, reserved, adapter });
        Ok((Self { stand_in, unlisted, ..launch }, Unstarted { threads, successor }))
    }

    fn new(state: Arc<StateWatch>, adapter: &Adapter, cluster: Option<Cluster>) -> Self {
        let (stand_in, unlisted, replica, refusals, is_cancelled, thread) = Default::default();
        let (links, snapshot_bytes) = (adapter.links(), adapter.snapshot_bytes());
        Self {
            stand_in,
            unlisted,
            replica,
            state,
            links,
            snapshot_bytes,
            cluster,
            refusals,
            is_cancelled,
            thread,
        }
    }

    /// After an error, all threads have ended.
    pub fn start(self: &Arc<Self>, unstarted: Unstarted) -> Result<(), Error> {
        // A callback may ask for a shutdown, which has to find the thread.
        let mut thread = self.thread.lock();
        self.lifecycle().start(unstarted.threads)?;
        let Some(successor) = unstarted.successor else { return Ok(()) };
        let (launch, mask) = (self.clone(), HostMask::of_the_caller());
        // The host's `join_cluster` and its wakers run on this thread.
        let builder = std::thread::Builder::new()
            .name("mako-raft-join".into())
            .stack_size(host_stack_bytes(limits::stack_bytes()));
        let spawned = builder.spawn(move || {
            mark_own_thread();
            cancel::hold_off_for_good();
            mask.take_on();
            signals::blocked(|| launch.search(successor));
        });
        *thread = Some(spawned.map_err(|error| {
            let _ = self.lifecycle().end();
            Error::Io(format!("starting thread mako-raft-join: {error}"))
        })?);
        Ok(())
    }

    /// The body of the thread. An error stops the stand-in, which tells the host as any replica does.
    fn search(&self, successor: Successor) {
        let stand_in = successor.search.stand_in().clone();
        let failure = stand_in.instance().runtime.failure_cell();
        failure.catch_panic(|| match self.replace_stand_in(successor) {
            Err(error) if !failure.is_set() && !self.is_cancelled() => {
                failure.report(format!("it cannot start as a member: {error}"));
            }
            _ => {}
        });
        if let Some(reason) = failure.reason()
            && !self.is_cancelled()
        {
            self.runtime.stop();
            self.close(Some(reason));
        }
    }

    fn replace_stand_in(&self, successor: Successor) -> Result<(), Error> {
        let Successor { search, reserved, adapter } = successor;
        let mut prepared = reserved.prepare(search.wait(|| self.is_cancelled())?)?;
        let (replica, threads) = bind_host(&mut prepared, adapter)?;
        // The replica takes over the status port and the control socket.
        search.stand_in().close_endpoint();
        let refusals = self.refusals.lock();
        if self.is_cancelled() {
            return Err(Error::ShutDown);
        }
        for partition in replica.instance().runtime.partitions() {
            for &kind in refusals.iter() {
                partition.report_refusal(kind);
            }
        }
        let replica = self.replica.get_or_init(|| replica);
        drop(refusals);
        replica.start(threads)?;
        // A thread of the stand-in that is stuck has been logged, and does not harm the replica.
        let _ = search.stand_in().end();
        Ok(())
    }

    pub(super) fn state(&self) -> &Arc<StateWatch> {
        &self.state
    }

    pub(super) fn links(&self) -> &Arc<[PartitionLink]> {
        &self.links
    }

    pub(super) fn set_snapshot_bytes(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// Never the table of the stand-in, in which this process has an invented address.
    pub fn members(&self) -> Arc<MemberTable> {
        self.unlisted().map_or_else(|| self.live.table(), |it| it.topology.member_table())
    }

    /// Never that of the stand-in either.
    pub fn configuration(&self) -> Arc<Configuration> {
        self.unlisted().map_or_else(|| self.live.get(), Arc::clone)
    }

    /// No replica has replaced the stand-in.
    pub fn is_searching(&self) -> bool {
        self.replica.get().is_none()
    }

    fn unlisted(&self) -> Option<&Arc<Configuration>> {
        self.unlisted.as_ref().filter(|_| self.is_searching())
    }

    pub fn lifecycle(&self) -> &Arc<Lifecycle> {
        self.replica.get().or(self.stand_in.as_ref()).expect("`bind` sets one of them")
    }

    /// Why the search or the replica has failed.
    pub fn failure(&self) -> Option<String> {
        self.lifecycles().find_map(|it| it.instance().runtime.failure())
    }

    /// Fails with `error` during the search, or with the reason why it has ended without a replica.
    /// After a success, `self` always refers to that replica.
    pub fn check_found(&self, error: impl FnOnce() -> Error) -> Result<(), Error> {
        match self.replica.get() {
            Some(_) => Ok(()),
            None if self.is_cancelled() || self.failure().is_some() => {
                Err(Error::ended(self.failure()))
            }
            None => Err(error()),
        }
    }

    /// The same for a log.
    pub fn check_log(&self, kind: RefusalKind) -> Result<(), Error> {
        if self.replica.get().is_some() {
            return Ok(());
        }
        let mut refusals = self.refusals.lock();
        self.check_found(|| {
            if !refusals.contains(&kind) {
                refusals.push(kind);
            }
            Error::NotLeader { leader: None }
        })
    }

    /// Asks again if the stand-in was replaced meanwhile, because it may have answered that it has ended.
    pub fn observe<T>(&self, question: impl Fn(&Instance) -> T) -> T {
        let asked = self.lifecycle();
        let answer = question(asked.instance());
        match Arc::ptr_eq(asked, self.lifecycle()) {
            true => answer,
            false => question(self.lifecycle().instance()),
        }
    }

    /// Tells all threads to stop, and does not wait for them.
    pub fn stop(&self) {
        self.cancel();
        self.runtime.stop();
    }

    /// See [`Lifecycle::end`].
    pub fn end(&self) -> Result<(), Error> {
        let mut result = match self.end_search(Instant::now() + SHUTDOWN_PATIENCE) {
            true => Ok(()),
            false => Err(Error::Unfinished("mako-raft-join: the start of the replica".into())),
        };
        for lifecycle in self.lifecycles() {
            result = result.and(lifecycle.end());
        }
        if self.is_searching() {
            self.close(self.failure());
        }
        // A thread that is stuck in the host would keep its submitters waiting.
        for link in self.links.iter() {
            link.receipts.close();
        }
        result
    }

    /// The process is exiting: starts no more callbacks, and waits for those that are running.
    pub fn end_callbacks(&self, deadline: Instant) {
        self.end_search(deadline);
        for lifecycle in self.lifecycles() {
            let left = deadline.saturating_duration_since(Instant::now());
            lifecycle.instance().runtime.end_callbacks(left);
        }
    }

    /// Returns whether the thread has ended in time.
    fn end_search(&self, deadline: Instant) -> bool {
        if self.stand_in.is_none() {
            return true;
        }
        self.cancel();
        let Some(mut thread) = self.thread.try_lock_until(deadline) else { return false };
        if let Some(running) = thread.take_if(|it| !is_this(it)) {
            *thread = join_before(running, deadline).err();
        }
        thread.is_none()
    }

    /// Ends the waits that the event loop of the replica would have ended.
    fn close(&self, failure: Option<String>) {
        if let Some(cluster) = &self.cluster {
            cluster.shut_down();
        }
        self.state.close(Error::ended(failure));
    }

    /// No replica replaces the stand-in after this.
    fn cancel(&self) {
        let _switch = self.refusals.lock();
        self.is_cancelled.store(true, Ordering::Release);
    }

    fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    fn lifecycles(&self) -> impl Iterator<Item = &Arc<Lifecycle>> {
        self.stand_in.iter().chain(self.replica.get())
    }
}

fn bind_host(
    prepared: &mut Prepared,
    adapter: Arc<Adapter>,
) -> Result<(Arc<Lifecycle>, Threads), Error> {
    let (replica, threads) = Lifecycle::bind(prepared, adapter.clone())?;
    if let Some(data_dir) = &replica.instance().runtime.data_dir {
        adapter.tie_files(data_dir)?;
    }
    Ok((replica, threads))
}

impl Deref for Launch {
    type Target = Arc<Instance>;

    fn deref(&self) -> &Arc<Instance> {
        self.lifecycle().instance()
    }
}
