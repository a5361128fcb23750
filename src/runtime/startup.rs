//! The order in which a runtime starts: the port, then the replica and its queues, then the threads.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::config::{GroupConfig, RuntimeConfig};
use super::error::StartError;
use super::event_loop::{
    EventLoop, Group, GroupParts, LoopHandle, Memory, Poller, Texts, FIRST_TRANSPORT_TOKEN,
};
use super::host::{
    Cluster, NotifierThread, ProfileContext, ProfileSource, RuntimeHost, Surroundings,
};
use super::log_writer::LogWriter;
use super::offload::OffloadThreads;
use super::partition::{ApplyWorker, Buffers, GroupState, Partition, WakeChain};
use super::shutdown::{Shutdown, Teardown, QUICK_END};
use super::snapshot::{Executor, StoreThread};
use super::storage::{GroupStorage, Storage};
use super::threads::roster::Roster;
use super::threads::wakeup::Wakeup;
use super::tls_threads::TlsThreads;
use crate::ids::{PartitionId, Slot};
use crate::replica::notifier::HostReport;
use crate::replica::payload::Origin;
use crate::replica::{Replica, ReplicaConfig};
use crate::storage::disk::DiskLog;
use crate::storage::snapshot::{SnapshotStore, SpillFile};
use crate::sys::signals::HostMask;
use crate::transport::Transport;
use crate::types::link::Compression;
use crate::types::snapshot::Spill;

/// The first turn waits for nothing, so only a machine in trouble exceeds this.
const FIRST_TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// What the owner of a runtime keeps. None of it refers to the host.
pub(super) struct Handles {
    pub event_loop: Arc<LoopHandle>,
    /// In ascending order.
    pub partitions: Vec<Arc<Partition>>,
    pub writers: Vec<Arc<LogWriter>>,
    /// The store ends with the event loop, because it keeps the snapshot's files open.
    pub store: Weak<StoreThread>,
    pub shutdown: Shutdown,
    pub addresses: Vec<SocketAddr>,
}

/// What the threads of a runtime will own.
pub struct Threads {
    event_loop: EventLoop,
    poller: Poller,
    parts: Parts,
}

/// What the event loop shares with the other threads.
struct Parts {
    host: Arc<dyn RuntimeHost>,
    handle: Arc<LoopHandle>,
    wakeup: Arc<Wakeup>,
    notifier: Arc<NotifierThread>,
    chain: Arc<WakeChain>,
    offload: OffloadThreads,
    partitions: Vec<Arc<Partition>>,
    writers: Vec<Arc<LogWriter>>,
    stores: Vec<Arc<StoreThread>>,
}

/// Does everything except starting threads. After an error nothing is left open.
pub(super) fn bind(
    config: &RuntimeConfig,
    storage: Storage,
    host: Arc<dyn RuntimeHost>,
) -> Result<(Handles, Threads), StartError> {
    let origin = Instant::now();
    let poller = Poller::new(config.busy_poll).map_err(StartError::System)?;
    let (mut transport, offload) = listen(config, &poller)?;
    let cluster = config.cluster.as_ref().map(|(cluster, _)| cluster);
    if let Some((cluster, peers)) = &config.cluster {
        check_cluster_host(config, &*host, cluster).map_err(StartError::Replica)?;
        cluster.set_wakeup(poller.wakeup().clone());
        let votes = config.groups.iter().any(|it| it.voters.contains(&config.me));
        if votes {
            transport.join_cluster(peers.clone());
        }
    }
    let mut parts = Parts {
        notifier: Arc::new(NotifierThread::new(host.uses_watermark())),
        host,
        handle: Arc::new(LoopHandle::new(poller.wakeup().clone())),
        wakeup: poller.wakeup().clone(),
        chain: Arc::default(),
        offload,
        partitions: Vec::new(),
        writers: Vec::new(),
        stores: Vec::new(),
    };
    let mut groups = Vec::new();
    for (layout, storage) in config.groups.iter().zip(storage.into_groups()) {
        groups.push(parts.add_group(config, layout, storage)?);
    }
    transport.set_has_lineage(groups.first().is_some_and(|it| it.replica().has_lineage()));
    parts.partitions.sort_by_key(|partition| partition.id());

    let Parts { handle, partitions, notifier, .. } = &parts;
    let handles = Handles {
        event_loop: handle.clone(),
        partitions: partitions.clone(),
        writers: parts.writers.clone(),
        store: parts.stores.first().map_or_else(Weak::new, Arc::downgrade),
        shutdown: Shutdown::new(
            handle.clone(),
            partitions.clone(),
            notifier.clone(),
            cluster.cloned(),
            config.drain_wait,
        ),
        addresses: transport.addresses(),
    };
    let tick = Duration::from_millis(config.timing.tick_ms.max(1));
    let memory = Memory::new(parts.offload.prefaulter().clone(), config.memory_share.clone());
    let texts = Texts::new(parts.host.clone(), cluster.cloned());
    let event_loop = EventLoop::new(handle.clone(), transport, groups, memory, texts, origin, tick);
    Ok((handles, Threads { event_loop, poller, parts }))
}

/// Without undo, every failure would cost a database in every shard.
fn check_cluster_host(
    config: &RuntimeConfig,
    host: &dyn RuntimeHost,
    cluster: &Cluster,
) -> Result<(), String> {
    let on_step_down = config.snapshots.on_step_down;
    let context = ProfileContext { partitions: Vec::new(), on_step_down, has_other_voters: true };
    if !host.uses_watermark() || !host.profile(&context).has_undo {
        return Err(
            "raft.cluster is set, but a cluster needs a host with a watermark and an undo \
                    callback; see docs/cluster.md"
                .to_owned(),
        );
    }
    host.join_cluster(cluster).map_err(|reason| format!("raft.cluster is set, but {reason}"))
}

fn listen(
    config: &RuntimeConfig,
    poller: &Poller,
) -> Result<(Transport, OffloadThreads), StartError> {
    let registry = poller.registry().map_err(StartError::System)?;
    let mut transport = Transport::bind(config.transport(), registry, FIRST_TRANSPORT_TOKEN)
        .map_err(StartError::Transport)?;
    if let Some(name) = &config.shard_name {
        transport.set_shard_name(name);
    }
    let tls = config.tls.as_ref().map(|tls| TlsThreads::new(tls, &mut transport, poller.wakeup()));
    let tls = tls.transpose().map_err(StartError::System)?;
    let offload = OffloadThreads::new(config.compression, config.log_memory_bytes(), tls);
    if let Some(share) = &config.memory_share {
        offload.prefaulter().set_idle_bytes_max(share.allowance().idle_slab_bytes());
    }
    transport.set_offload(offload.offload());
    Ok((transport, offload))
}

impl Parts {
    fn add_group(
        &mut self,
        config: &RuntimeConfig,
        layout: &GroupConfig,
        mut storage: GroupStorage,
    ) -> Result<Group, StartError> {
        let mut ids = layout.partitions.clone();
        ids.sort();
        let persisted: Vec<_> = ids.iter().map(|&id| (id, self.host.persisted(id))).collect();
        if self.host.uses_watermark() {
            storage.add_spill_for_held_logs(config);
        }
        let mut replica = open_replica(config, layout, &mut storage, &persisted)?;

        let failure = self.handle.failure();
        let state = Arc::new(GroupState::new(layout.id, self.wakeup.clone(), failure.clone()));
        let mut buffers = Buffers::new(config.fragment_bytes, self.offload.prefaulter());
        if config.compression != Compression::Off {
            buffers =
                buffers.compressing(self.offload.compression().clone(), self.offload.prefaulter());
        }
        let buffers = Arc::new(buffers.sharing(self.offload.received()));
        let origin = Origin { process: config.me, run: config.run };
        let mut limits = config.intake();
        if let Some(receipt_bytes) = self.host.back_pressure() {
            limits.receipt_bytes = receipt_bytes;
            replica.enable_back_pressure(receipt_bytes);
        }
        let partition = |(id, slot)| {
            let partition =
                Partition::new(id, origin, limits, buffers.clone(), slot, state.clone());
            Arc::new(partition.with_timestamps(&self.host))
        };
        let partitions: Vec<_> = persisted.into_iter().map(partition).collect();
        self.partitions.extend_from_slice(&partitions);

        let GroupStorage { log, spill_dir, spill_problem, .. } = storage;
        let store = log
            .as_ref()
            .map_or_else(|| SnapshotStore::temporary(spill_dir), DiskLog::snapshot_store);
        let store = Arc::new(StoreThread::new(store, state.inbox().clone(), failure.clone()));
        self.stores.push(store.clone());
        let writer = log.map(|log| Arc::new(LogWriter::new(layout.id, log)));
        self.writers.extend(writer.clone());

        let context = ProfileContext {
            partitions: ids,
            on_step_down: config.snapshots.on_step_down,
            has_other_voters: layout.voters.len() > 1,
        };
        let parts = GroupParts {
            snapshots: Executor::new(
                store,
                state.jobs().clone(),
                state.inbox().clone(),
                partitions.len(),
            ),
            profile: ProfileSource::new(context, spill_problem),
            chain: self.chain.clone(),
            host: self.host.clone(),
            notifier: self.notifier.clone(),
            replica,
            state,
            partitions,
            writer,
        };
        Ok(Group::new(config, layout, parts))
    }
}

fn open_replica(
    config: &RuntimeConfig,
    layout: &GroupConfig,
    storage: &mut GroupStorage,
    persisted: &[(PartitionId, Slot)],
) -> Result<Replica, StartError> {
    let mut host_has = persisted.iter().copied().filter(|&(_, slot)| slot > Slot(0));
    if let Some(recovered) = &mut storage.recovered {
        recovered.host_has = host_has.collect();
    } else if let Some((partition, slot)) = host_has.next() {
        let slots: Vec<_> = persisted.iter().map(|(_, slot)| slot.to_string()).collect();
        return Err(StartError::Replica(format!(
            "the host's own files have logs through slot {slot} of partition {partition} \
             (Host::persisted or mako_raft_set_persisted), but this replica has no Raft log on disk; \
             start it with the data directory (raft.data_dir) that belongs to those files, or with \
             empty files and slot 0. To create a new shard from these files, run `mako-raft import \
             --slots {}` for this replica alone",
            slots.join(",")
        )));
    }
    let spill_bytes = config.snapshots.spill_bytes / config.groups.len() as u64;
    let spill = |directory| Box::new(SpillFile::new(directory, spill_bytes)) as Box<dyn Spill>;
    let config = ReplicaConfig {
        older: storage.log.as_ref().map(DiskLog::reader),
        spill: storage.spill_dir.clone().map(spill),
        ..config.replica(layout)
    };
    Replica::new(config, storage.recovered.take()).map_err(StartError::of_replica)
}

impl Threads {
    /// Returns after the first turn of the event loop. After an error, the threads have ended.
    pub(super) fn start(self, roster: &Roster, shutdown: Shutdown) -> Result<(), StartError> {
        let handle = self.parts.handle.clone();
        if let Err(error) = self.spawn(roster, shutdown) {
            // The next attempt may need the same directory.
            roster.join(Instant::now() + QUICK_END);
            return Err(StartError::System(error));
        }
        if !handle.wait_for_first_turn(Instant::now() + FIRST_TURN_TIMEOUT) {
            log::warn!("the event loop did not start within {FIRST_TURN_TIMEOUT:?}");
        }
        Ok(())
    }

    /// The event loop is last, so the host is called for nothing unless every thread has started.
    fn spawn(self, roster: &Roster, shutdown: Shutdown) -> io::Result<()> {
        let Self { event_loop, poller, parts } = self;
        let Parts { host, handle, wakeup, notifier, chain, offload, partitions, writers, stores } =
            parts;
        let teardown =
            Teardown::new(shutdown, host.clone(), offload.clone(), stores, writers.clone());
        let (signals, failure) = (HostMask::of_the_caller(), handle.failure().clone());
        for partition in &partitions {
            let thread = ApplyWorker::new(partition.clone(), host.clone(), chain.clone());
            roster.spawn_for_host(partition.thread_name(), move || {
                signals.take_on();
                thread.run();
            })?;
            if let Some(body) = host.save_thread(partition.id()) {
                roster.spawn_for_host(format!("mako-raft-s{}", partition.id()), move || {
                    signals.take_on();
                    body();
                })?;
            }
        }
        for (index, writer) in writers.into_iter().enumerate() {
            let (wakeup, failure) = (wakeup.clone(), failure.clone());
            let first = partitions.iter().find(|it| it.group() == writer.group()).cloned();
            let host = host.clone();
            let on_hang = move || {
                if let Some(partition) = &first {
                    partition.group_state().report_hang(|| host.loop_hangs());
                }
            };
            let body = move || writer.run(&wakeup, &failure, &on_hang);
            roster.spawn(format!("mako-raft-log{index}"), body)?;
        }
        offload.start(roster, &wakeup, &failure)?;
        roster.spawn_for_host("mako-raft-elect".into(), move || {
            signals.take_on();
            notifier.run(&*host, &failure, &partitions);
        })?;
        roster.spawn("mako-raft-loop".into(), move || {
            let _teardown = teardown;
            event_loop.run(poller);
        })
    }
}

impl Surroundings for Vec<Arc<Partition>> {
    fn report(&self, report: HostReport) {
        // Only a voter is notified, and all its partitions belong to one group.
        self[0].group_state().host_reports().push(report);
    }

    fn highest_timestamp(&self) -> u64 {
        self.iter().map(|it| it.highest_timestamp()).fold(0, u64::max)
    }

    fn wait_for_callbacks(&self) {
        for state in self.iter().map(|it| it.group_state()) {
            state.jobs().wait_for_last_save_callbacks();
            state.digests().wait_for_callbacks();
        }
    }

    fn wait_for_background_saves(&self) {
        for partition in self {
            partition.group_state().jobs().wait_for_last_save();
        }
    }
}
