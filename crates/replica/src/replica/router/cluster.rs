//! Routes events to the components in `cluster/`, and carries out their decisions.

use super::Replica;
use crate::ids::{ProcessId, Time};
use crate::replica::cluster::{Cluster, View};
use crate::replica::control::Control;
use crate::replica::host::Host;
use crate::types::cluster::{
    BackupStage, ClusterEntry, ClusterEpoch, ClusterState, ClusterStatus, Exchange, Opening,
    ShardMember, ShardReport,
};

/// A leader that should hand over delays the next opening by at most this many election timeouts.
const HANDOVER_TIMEOUTS: u64 = 2;
/// A wait for another shard is logged once it has lasted this long.
const WARN_AFTER_MS: u64 = 3_000;

impl Replica {
    // The inputs from the runtime.

    /// Whether the other shards should send their reports here.
    pub fn wants_cluster_reports(&self) -> bool {
        self.cluster.is_some() && (self.leads() || self.host.is_announced())
    }

    /// Takes a report of the leader of `shard`.
    pub fn cluster_report(&mut self, shard: u16, report: ShardReport) {
        let (is_wanted, now) = (self.wants_cluster_reports(), self.clock.moment());
        let Some(cluster) = self.cluster.as_mut().filter(|_| is_wanted) else { return };
        self.shard_links.leader_reported(shard, &report, now);
        if cluster.receive(shard, report, now) {
            self.clock.mark_active();
        }
    }

    /// A call of the host to another shard has failed in `epoch`. Report it like a refusal: before
    /// any later promise, and before the return of the stop callback.
    pub fn cluster_call_failed(&mut self, epoch: u64) {
        if let Some(leaders) = self.cluster.as_deref().and_then(|it| it.incarnations(epoch)) {
            self.shard_links.epoch_failed(epoch, leaders, self.clock.moment());
        }
        self.with_host(|host, view| host.call_failed(epoch, view));
    }

    /// An exchange with another shard's leader has succeeded, or has failed with this cause.
    pub fn cluster_exchange(&mut self, exchange: Exchange, result: Result<(), String>) {
        let (Some(cluster), now) = (self.cluster.as_deref(), self.clock.moment()) else { return };
        let report = match result {
            Ok(()) => cluster.last_report(exchange.shard),
            Err(_) => cluster.fresh_report(exchange.shard, now),
        };
        if let Some(report) = report {
            self.shard_links.exchanged(exchange, result, report, now);
        }
    }

    /// The other leaders learn this from the reports.
    pub fn set_accepts_channels(&mut self, accepts: bool) {
        if let Some(cluster) = &mut self.cluster {
            cluster.set_accepts_channels(accepts);
        }
    }

    /// The host's database has more than an initial load, so the shard must have joined already.
    pub fn note_cluster_transactions(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            cluster.note_transactions();
        }
    }

    /// The host finds its data even if a restore has added shards.
    pub fn allow_cluster_growth(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            cluster.allow_growth();
        }
    }

    /// Asks for a planned end of `epoch`, if this host executes it. For epoch 0, that means that the
    /// initial load is complete. Returns whether the request was taken.
    pub fn end_cluster_epoch(&mut self, epoch: u64) -> bool {
        let current = self.cluster_epoch().map_or(0, |it| it.opening.epoch);
        let executes = self.host.is_announced() && current == epoch;
        let Some(cluster) = self.cluster.as_mut().filter(|_| executes) else { return false };
        cluster.request_end();
        self.clock.mark_active();
        true
    }

    /// Asks every shard to prepare a backup. Returns the epoch at whose opening it will end.
    ///
    /// # Errors
    /// This replica does not execute an epoch.
    pub fn request_cluster_backup(&mut self) -> Result<u64, String> {
        self.with_cluster(|cluster, _| cluster.advance_backup(BackupStage::Preparing));
        self.clock.mark_active();
        self.cluster_backup()
            .ok_or_else(|| "this replica does not lead a running cluster".to_owned())
    }

    /// The epoch of the backup that this leader should prepare.
    pub fn cluster_backup(&self) -> Option<u64> {
        self.cluster.as_deref().filter(|it| it.backup() != BackupStage::Unrequested)?;
        Some(self.cluster_epoch()?.opening.epoch + 1)
    }

    /// The backup for `epoch` does not need it delayed. Returns whether that epoch has been opened.
    pub fn cluster_backup_ready(&mut self, epoch: u64) -> bool {
        if self.cluster_backup() == Some(epoch) {
            self.with_cluster(|cluster, _| cluster.advance_backup(BackupStage::Ready));
            self.clock.mark_active();
        }
        self.cluster_epoch().is_some_and(|it| it.opening.epoch >= epoch)
    }

    /// This shard will have no part of the backup for `epoch`. The next one needs a new epoch.
    pub fn cancel_cluster_backup(&mut self, epoch: u64) {
        if self.cluster_backup() == Some(epoch) {
            self.with_cluster(|cluster, _| cluster.advance_backup(BackupStage::Cancelled));
            self.end_cluster_epoch(epoch - 1);
        }
    }

    /// The epoch of the last backup that another shard has cancelled.
    pub fn cancelled_cluster_backup(&self) -> Option<u64> {
        self.cluster.as_deref()?.cancelled_backup()
    }

    /// Opens the next epoch although a shard has lost data.
    ///
    /// # Errors
    /// The cluster is not halted, or not every shard has sealed.
    pub fn accept_cluster_loss(&mut self) -> Result<(), String> {
        let cluster = self.cluster.as_deref().ok_or("this shard does not belong to a cluster")?;
        let entry = cluster.accept_loss(&self.cluster_view())?;
        self.propose_opening(entry).ok_or_else(|| "leadership is being transferred".to_owned())
    }

    /// The highest timestamp that the host of any shard is known to have used.
    pub fn cluster_clock(&self) -> u64 {
        self.cluster.as_deref().map_or(0, Cluster::clock)
    }

    /// This replica's lineage, and the last opening, which lists those of the other shards.
    pub fn cluster_identity(&self) -> (Option<u64>, Option<&Opening>) {
        (self.lineage_id(), self.cluster_epoch().map(|it| &it.opening))
    }

    /// When a turn should begin for a report or a release.
    pub fn cluster_due(&self) -> Option<Time> {
        // raft-rs drops proposals during a transfer.
        self.cluster.as_deref()?.due(&self.cluster_view()).filter(|_| !self.transfer.has_called())
    }

    // Views.

    pub(super) fn cluster_epoch(&self) -> Option<&ClusterEpoch> {
        self.dispatcher.committed().cluster()
    }

    pub(super) fn is_misplaced(&self) -> bool {
        let cluster = self.cluster.as_deref();
        match self.cluster_epoch() {
            Some(epoch) => cluster.is_none_or(|cluster| {
                *cluster.place() != epoch.place || cluster.refuses_growth(epoch).is_some()
            }),
            None => cluster.is_some_and(Cluster::has_transactions),
        }
    }

    fn cluster_view(&self) -> View<'_> {
        let head = self.dispatcher.head();
        let leading = self.leading.as_ref().filter(|it| head.applied() >= it.first_index());
        View {
            now: self.clock.moment(),
            committed: head.timestamps(),
            applied: head.applied(),
            leading: self.lineage_id().zip(leading.map(|it| it.term())).filter(|_| self.leads()),
            ancestors: self.node().map_or(&[], |it| &it.lineage().ancestors),
            links: &self.shard_links,
            cut_off_from: self.relocation.pending().map(|it| it.shard),
            is_announced: self.host.is_announced(),
            has_stopped: self.host.has_stopped(&self.outbox),
            highest: self.host.highest_timestamp(head.timestamps()),
            silence_ms: self.config.timing.stuck_ms().max(4 * self.election_timeout.ms()),
        }
    }

    pub(super) fn with_cluster<T>(
        &mut self,
        act: impl FnOnce(&mut Cluster, &View) -> T,
    ) -> Option<T> {
        let mut cluster = self.cluster.take()?;
        let result = act(&mut cluster, &self.cluster_view());
        self.cluster = Some(cluster);
        Some(result)
    }

    pub(super) fn shard_member(&self, process: ProcessId) -> ShardMember {
        match self.registry.current().and_then(|table| table.get(process)) {
            Some(it) => ShardMember::new(&it.name, &it.address.host, it.address.port),
            None => ShardMember::new(&process.name(), "", 0),
        }
    }

    /// The voter in the region to which all leaders should move.
    pub(super) fn gathering_target(&self) -> Option<ProcessId> {
        let region = self.cluster.as_deref()?.target_region(self.clock.moment())?;
        self.config.voters.iter().copied().find(|&it| self.shard_member(it).name == region)
    }

    pub(super) fn cluster_status(&self) -> Option<ClusterStatus> {
        if !self.is_misplaced() {
            return Some(self.cluster.as_deref()?.status(&self.cluster_view()));
        }
        let (epoch, configured) =
            (self.cluster_epoch(), self.cluster.as_deref().map(Cluster::place));
        let place = epoch.map(|epoch| &epoch.place).or(configured)?;
        let (owner, remedy) = match epoch {
            Some(_) => (place.to_string(), "with the right cluster file"),
            None => ("a single shard".to_owned(), "without raft.cluster"),
        };
        let setting = match configured {
            Some(place) => format!("its cluster file makes it {place}"),
            None => "raft.cluster is not set".to_owned(),
        };
        let cause = match epoch.and_then(|epoch| self.cluster.as_deref()?.refuses_growth(epoch)) {
            Some(former) if configured == Some(place) => format!(
                "a restore has raised the number of shards from {former} to {}, and its host has \
                 not declared that it can grow; start the old shards again with their directories",
                place.shards
            ),
            _ => format!("its data belongs to {owner}, but {setting}; restart it {remedy}"),
        };
        Some(ClusterStatus {
            place: place.clone(),
            state: ClusterState::Halted,
            epoch: epoch.map_or(0, |epoch| epoch.opening.epoch),
            watermark: epoch.map_or(0, |epoch| epoch.released),
            waits_for: Some(place.shard),
            failing_calls: None,
            interruption: None,
            problem: Some(format!("This replica cannot lead, because {cause}")),
        })
    }

    /// The host should pause, so that the epoch can end without dropping anything.
    pub(super) fn wants_planned_seal(&self) -> bool {
        let hands_over = || {
            let is_ready = |to| self.policy().is_successor_ready(to, &self.snapshot_view());
            self.cluster_epoch().is_some()
                && self.snapshots.successor().is_some_and(is_ready)
                && (!self.host.pause().has_timed_out(self.clock.moment()) || self.must_move())
        };
        self.cluster.as_deref().is_some_and(|it| it.wants_planned_end() || hands_over())
    }

    /// Leadership moves even after an epoch that has ended without a pause. A leader that merely
    /// gathers would open the next epoch, and end that one too.
    fn must_move(&self) -> bool {
        let impediments = self.impediments();
        self.relocation.pending().is_some()
            || impediments.reason_to_yield().or(impediments.reason_to_resign()).is_some()
    }

    // Each turn.

    /// Called in each pass, before the gate is updated.
    pub(super) fn poll_cluster(&mut self) {
        let Some(has_report) = self.cluster.as_deref().map(Cluster::has_report) else { return };
        if !self.wants_cluster_reports() || self.is_misplaced() {
            self.with_cluster(|cluster, _| cluster.follow());
            return;
        }
        if !has_report && !self.describe_members() {
            return;
        }
        if let Some(action) = self.with_cluster(Cluster::poll).flatten() {
            self.with_host(|host, view| host.follow_cluster(action, view));
        }
        if self.cluster.as_deref().is_some_and(Cluster::is_sealed) {
            self.open_if_due();
        } else if self.host.is_announced() && self.wants_planned_seal() {
            self.with_host(Host::prepare_seal);
        }
    }

    /// Returns false unless this member leads and knows the state of its shard.
    fn describe_members(&mut self) -> bool {
        let followers = self.followers().filter(|_| self.cluster_view().leading.is_some());
        let Some(assessment) = followers.map(|it| it.assessment()) else { return false };
        // Without a pause the epoch would drop transactions, and no move would follow its end.
        let can_pause = !self.host.pause().has_timed_out(self.clock.moment());
        let mut regions = Vec::new();
        for &voter in &self.config.voters {
            let name = self.shard_member(voter).name;
            // The operator's request overrides earlier failures in every shard.
            let is_requested = self.cluster.as_deref().is_some_and(|it| it.is_requested(&name));
            if is_requested {
                self.setbacks.forgive(voter);
                self.judgement.forgive(voter);
            }
            let stays = !self.registry.is_leaving(voter) && !self.is_drained(voter);
            let works = (can_pause || is_requested)
                && !self.is_avoided(voter)
                && self.reaches_own_region(voter, &name, assessment.quorum);
            regions.extend((assessment.counts(voter) && stays && works).then_some(name));
        }
        let me = self.shard_member(self.config.me);
        let request = self.transfer_requests.requested().map(|it| self.shard_member(it).name);
        self.with_cluster(|it, view| it.set_members(me, regions, request, view)).is_some()
    }

    fn open_if_due(&mut self) {
        // The takeover must precede the opening, or it would seal the new epoch.
        if self.transfer.is_active() || self.host.takeover().is_none() {
            return;
        }
        // A process that shuts down opens at once, because its clients wait for the cut.
        let should_hand_over =
            !self.incarnation.is_shutting_down && (self.preferred().is_some() || self.must_move());
        let wait_ms = HANDOVER_TIMEOUTS * self.election_timeout.ms();
        let due = |it: &mut Cluster, view: &View| it.due_opening(view, wait_ms, should_hand_over);
        if let Some(entry) = self.with_cluster(due).flatten() {
            self.propose_opening(entry);
        }
    }

    fn propose_opening(&mut self, entry: ClusterEntry) -> Option<()> {
        let index = self.propose_controls(&[Control::Cluster(entry)])?;
        self.with_cluster(|cluster, _| cluster.opened(index))
    }

    /// `is_last`: a seal follows.
    pub(super) fn release_if_due(&mut self, is_last: bool) {
        let entry = self.with_cluster(|it, view| it.due_release(view, is_last)).flatten();
        let Some(entry @ ClusterEntry::Release { released, promised, .. }) = entry else { return };
        if self.propose_controls(&[Control::Cluster(entry)]).is_some() {
            self.host.promised(promised);
            self.with_cluster(|it, view| it.release_proposed(released, promised, view.now));
        }
    }

    /// Called at the end of a turn.
    pub(super) fn report_to_cluster(&mut self) {
        self.out.cluster_report = self.with_cluster(Cluster::take_report).flatten();
    }

    /// Called on each tick of a member.
    pub(super) fn tick_cluster(&mut self) {
        if self.cluster.as_deref().is_some_and(Cluster::has_report) && !self.is_misplaced() {
            self.describe_members();
            self.end_fulfilled_request();
        }
        // The leader's own load and its own host have their own messages.
        let is_news = |it: &ClusterStatus| {
            it.state == ClusterState::Halted || it.waits_for != Some(it.place.shard)
        };
        let problem = self.cluster_status().filter(is_news).and_then(|it| it.problem);
        let now = self.now();
        if let Some(text) = self.shard_links.calls().problem(now) {
            self.warn("calls", text);
        }
        self.cluster_waits_since =
            problem.as_ref().map(|_| self.cluster_waits_since.unwrap_or(now));
        let has_lasted = |since| now.millis_since(since) >= WARN_AFTER_MS;
        if let Some(text) = problem
            && self.cluster_waits_since.is_some_and(has_lasted)
        {
            self.warn("cluster", text);
        }
    }

    /// In a cluster, a request for a preferred leader moves all leaders once. It stays in the Raft log
    /// until then, so it outlasts failures.
    fn end_fulfilled_request(&mut self) {
        let requests = &self.transfer_requests;
        let is_latest = self.node().is_some_and(|node| !requests.has_uncommitted(node.term()));
        let is_fulfilled = self.cluster.as_deref().is_some_and(Cluster::has_fulfilled_request);
        if self.leads() && requests.requested().is_some() && is_latest && is_fulfilled {
            self.set_preferred(None);
            self.send_transfer_request();
        }
    }
}
