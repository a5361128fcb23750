//! The threads, the disk and the transport, as the driver of one replica's turn sees them.

use std::collections::HashMap;
use std::sync::Arc;

use super::disk::Disk;
use super::network::Network;
use super::partitions::Partitions;
use super::reads::PendingRead;
use crate::ids::{PartitionId, ProcessId};
use crate::replica::driver::{Ports, Results};
use crate::replica::message::PeerMessage;
use crate::replica::notifier::Directive;
use crate::replica::output::{Event, Outputs, Role, Severity, WorkItem, Write};
use crate::replica::payload::Chunk;
use crate::replica::Replica;
use crate::runtime::host::{Cluster, NotifierThread, ProfileSource, RuntimeHost};
use crate::runtime::members::{self, MemberObserver};
use crate::runtime::partition::{GroupState, Partition};
use crate::runtime::report::ReplicaState;
use crate::runtime::snapshot::Executor;
use crate::types::cluster::ShardMember;
use crate::types::members::{MemberRecord, MemberTable};
use crate::types::snapshot::SnapshotTask;

/// Everything of a group besides its replica.
pub(super) struct Surroundings {
    pub me: ProcessId,
    pub state: Arc<GroupState>,
    /// The voters and learners.
    pub members: Vec<ProcessId>,
    pub observer: Option<Arc<dyn MemberObserver>>,
    /// The data directory of a named shard records its owner just before the first seat.
    pub needs_owner: bool,
    /// This process only looks for the member table, and must get no link.
    pub is_unlisted: bool,
    /// The timestamps of several groups are unrelated, so they have no common replay floor.
    pub is_only_group: bool,
    pub partitions: Partitions,
    pub disk: Option<Disk>,
    pub snapshots: Executor,
    pub host: Arc<dyn RuntimeHost>,
    pub profile: ProfileSource,
    pub notifier: Arc<NotifierThread>,
    pub cluster: Option<Cluster>,
    /// The read barriers in progress, by number.
    pub reads: HashMap<u64, PendingRead>,
    /// The state that the host knows, if this group reports one.
    pub published: Option<ReplicaState>,
    /// The events of this turn have changed the member table.
    pub has_new_members: bool,
    /// Starts each log message.
    pub prefix: String,
}

/// The surroundings of a group together with the network, which all groups share.
pub(super) struct GroupPorts<'a> {
    pub group: &'a mut Surroundings,
    pub network: &'a mut Network,
    /// The loop may make a small write itself.
    pub may_write: bool,
}

impl Surroundings {
    /// Tells the replica about changes of the host's profile and of its own files.
    pub fn poll_host(&mut self, replica: &mut Replica) {
        let mut allows_compaction = false;
        if let Some(profile) = self.profile.take_change(&*self.host) {
            allows_compaction = !profile.partitions.is_empty();
            replica.set_host_profile(profile);
        }
        if let Some(bytes) = self.host.take_snapshot_bytes() {
            replica.set_snapshot_bytes(bytes);
        }
        allows_compaction |= self.partitions.report_persisted(&*self.host, replica);
        if let Some(disk) = self.disk.as_ref()
            && allows_compaction
        {
            disk.writer().room_left().expect_cuts();
        }
    }

    /// From now on, the host is told about the state of this group.
    pub fn start_publishing(&mut self, replica: &Replica) {
        self.host.state_changed(*self.published.insert(self.replica_state(replica)));
    }

    pub fn publish_state(&mut self, replica: &Replica) {
        if self.published.is_some_and(|known| known != self.replica_state(replica)) {
            self.start_publishing(replica);
        }
    }

    fn replica_state(&self, replica: &Replica) -> ReplicaState {
        let (role, leader) = (replica.role(), self.state.leader());
        // A leader is suspended when its heartbeats go unanswered, even if its links are still up.
        let has_quorum = leader.is_some_and(|leader| leader != self.me)
            || (role != Role::Suspended && replica.sees_a_majority());
        // A drain closes the intakes without changing the gate.
        let is_leader = self.partitions.iter().next().is_some_and(Partition::is_leading);
        // The members of another group may not read that format.
        let format = replica.host_format().filter(|_| self.is_only_group);
        ReplicaState {
            role,
            is_leader,
            leader,
            has_quorum,
            database: replica.database_state(),
            term: replica.term(),
            host_format: format.map_or(0, |it| it.writable),
        }
    }

    fn start_snapshot_task(&mut self, task: SnapshotTask) {
        match task {
            SnapshotTask::Store(task) => self.snapshots.run(task),
            SnapshotTask::Save(job, draft) => {
                self.snapshots.save(job, draft, self.profile.save_mode())
            }
            SnapshotTask::Load(job, id) => {
                self.snapshots.load(job, id, self.profile.snapshot_partitions().to_vec());
            }
            SnapshotTask::Loaded(slots) => self.partitions.continue_after(&slots),
            SnapshotTask::Suspend(job) => self.partitions.set_suspension(Some(job)),
            SnapshotTask::DiscardLogs => self.partitions.discard_logs(),
            SnapshotTask::Resume => self.partitions.set_suspension(None),
        }
    }

    fn set_members(&mut self, table: &Arc<MemberTable>, is_fenced: bool, network: &mut Network) {
        self.members = table.members.iter().map(|member| member.id).collect();
        let voters = table.members.iter().filter(|member| member.is_voter());
        self.profile.set_has_other_voters(voters.clone().count() > 1);
        self.observe(|it| it.members_changed(table));
        self.has_new_members = true;
        let peers = if is_fenced { Vec::new() } else { members::peers(table, self.me) };
        network.transport_mut().set_peers(peers);
        let voter =
            |it: &MemberRecord| ShardMember::new(&it.name, &it.address.host, it.address.port);
        if let Some(links) = network.transport_mut().cluster_links() {
            links.set_voters(voters.map(voter).collect());
        }
    }

    fn observe(&self, call: impl FnOnce(&dyn MemberObserver)) {
        if let Some(observer) = &self.observer {
            call(&**observer);
        }
    }
}

impl Ports for GroupPorts<'_> {
    fn take_results(&mut self) -> Results {
        let mut snapshots = self.group.snapshots.take_events();
        snapshots.extend(self.group.partitions.take_suspension());
        let reports = self.group.state.host_reports().take_events();
        Results { snapshots, reports, digests: self.group.state.digests().take_result() }
    }

    fn report_deliveries(&mut self, replica: &mut Replica) {
        self.group.partitions.report_progress(replica);
    }

    fn poll_host(&mut self, replica: &mut Replica) {
        self.group.poll_host(replica);
    }

    fn report_disk(&mut self, replica: &mut Replica) {
        if let Some(disk) = &mut self.group.disk {
            disk.report_progress(replica);
        }
    }

    fn report_refusals(&mut self, replica: &mut Replica) {
        let refusals = self.group.snapshots.take_refusals();
        if refusals.has_untimed_log() {
            replica.untimed_log_refused();
        }
        for kind in refusals.kinds() {
            replica.log_refused(kind);
        }
        if let Some(cluster) = &self.group.cluster {
            cluster.report_requests(replica);
        }
    }

    fn intakes(&self) -> usize {
        self.group.partitions.count()
    }

    fn filled(&self, intake: usize) -> Option<PartitionId> {
        let partition = self.group.partitions.at(intake);
        partition.intake().is_filled().then(|| partition.id())
    }

    fn take_chunk(&mut self, intake: usize, may_wait: bool) -> Option<Chunk> {
        let intake = self.group.partitions.at(intake).intake();
        if may_wait {
            intake.take()
        } else {
            intake.take_now()
        }
    }

    /// After a crash, the stored table tells the process under which id it has written its log.
    fn prepare_writes(&mut self) -> Result<(), String> {
        let Surroundings { needs_owner, observer, disk, me, .. } = &mut *self.group;
        let (true, Some(observer), Some(disk)) = (std::mem::take(needs_owner), observer, disk)
        else {
            return Ok(());
        };
        let shard = observer.store_members()?.shard;
        disk.writer().set_owner(shard, *me).map_err(|error| error.to_string())
    }

    fn write(&mut self, writes: &mut Vec<Write>, delay_us: u64) {
        let Surroundings { disk, partitions, .. } = &mut *self.group;
        match disk {
            Some(disk) => {
                disk.take(writes, delay_us, || self.may_write && !partitions.has_queued_logs())
            }
            None => debug_assert!(writes.is_empty(), "only a durable replica writes"),
        }
    }

    fn send(&mut self, replica: &mut Replica, messages: &mut Vec<(ProcessId, PeerMessage)>) {
        self.network.send(self.group.state.id(), replica, messages);
    }

    fn stage(&mut self, item: WorkItem) {
        self.group.partitions.stage(item);
    }

    fn publish(&mut self, replica: &Replica, outputs: &mut Outputs) {
        self.group.state.set_watermark(replica.acknowledged());
        if self.group.is_only_group {
            // First, so that no thread sees a floor above it.
            self.group.state.applied_timestamp().set(replica.applied_timestamp());
            self.group.state.set_replay_floor(replica.replay_floor());
        }
        let Some(cluster) = &self.group.cluster else { return };
        cluster.publish(replica);
        let (report, heartbeats) =
            (outputs.cluster_report.take(), outputs.cluster_heartbeats.drain(..));
        let Some(links) = self.network.transport_mut().cluster_links() else { return };
        let (lineage, opening) = replica.cluster_identity();
        links.set_lineage(lineage, opening);
        links.subscribe(replica.wants_cluster_reports());
        if let Some(report) = report {
            links.send_report(report);
        }
        for (shard, heartbeat) in heartbeats {
            links.send_heartbeat(shard, heartbeat);
        }
        cluster.exchange_backups(links);
        if let Some(voters) = links.take_learned() {
            self.group.observe(|it| it.save_other_shards(cluster.place(), voters));
        }
    }

    fn handle(&mut self, replica: &mut Replica, event: Event) {
        let Self { group, network, .. } = self;
        let prefix = &group.prefix;
        match event {
            Event::Gate(gate) => group.partitions.set_gate(gate),
            Event::Leadership(_) | Event::Milestone(_) | Event::Direct(_) => {}
            Event::Epoch(epoch) => {
                if let Some(cluster) = &group.cluster {
                    cluster.set_epoch(epoch);
                }
            }
            Event::Leader { term, leader } => {
                group.state.set_leader(leader);
                match leader {
                    Some(leader) => log::info!("{prefix}leader in term {term}: {leader}"),
                    None => log::info!("{prefix}no leader in term {term}"),
                }
            }
            Event::Released { partition, bytes } => group.partitions.release(partition, bytes),
            Event::Allowance(partition, allowance) => {
                group.partitions.set_allowance(partition, allowance);
            }
            Event::Joined { lineage, member } => {
                log::info!("{prefix}joined lineage {lineage:016x} as {member}");
            }
            Event::Snapshot(task) => group.start_snapshot_task(task),
            Event::Digest(task) => group.state.digests().handle(task, group.partitions.count()),
            Event::Members(table) => group.set_members(&table, replica.is_fenced(), network),
            Event::Renumbered(table, me) => {
                (group.me, group.needs_owner) = (me, true);
                group.observe(|it| it.renumbered(&table, me));
                if !group.is_unlisted {
                    network.transport_mut().renumber(me, table.shard.handshake);
                }
            }
            Event::SaveMembers(table) => group.observe(|it| it.save_members(&table)),
            Event::SaveLineage(record) => group.observe(|it| it.save_lineage(record)),
            Event::SaveHistory(record) => group.observe(|it| it.save_history(&record)),
            Event::Disconnect(peer) => {
                // The queued member table tells it why. The end of the turn flushes again.
                let _ = network.transport_mut().flush();
                let reason = "another machine has replaced this one; stop it";
                network.transport_mut().disconnect(peer, reason.to_owned());
            }
            Event::Read(id, result) => {
                if let Some(mut read) = group.reads.remove(&id) {
                    read.end(result);
                }
            }
            Event::Level(level) => network.transport_mut().require_level(level),
            Event::Notice(Severity::Info, text) => log::info!("{prefix}{text}"),
            Event::Notice(Severity::Warning, text) => log::warn!("{prefix}{text}"),
            Event::Notice(Severity::Error, text) => log::error!("{prefix}{text}"),
            Event::Fatal(reason) => group.state.failure().report(format!("{prefix}{reason}")),
        }
    }

    fn end_events(
        &mut self,
        replica: &Replica,
        inquiries: &mut Vec<ProcessId>,
        changes_leader: bool,
    ) {
        let transport = self.network.transport_mut();
        for peer in inquiries.drain(..) {
            transport.inquire(peer);
        }
        if self.group.published.is_some() {
            transport.set_has_lineage(replica.has_lineage());
        }
        if std::mem::take(&mut self.group.has_new_members) && self.group.published.is_some() {
            self.group.start_publishing(replica);
        } else if changes_leader {
            self.group.publish_state(replica);
        }
    }

    fn direct(&mut self, directive: Directive) {
        self.group.notifier.direct(directive);
    }
}
