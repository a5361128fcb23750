//! Routes the measurements of the disk to `disk/`, and acts on its judgement.

use raft::eraftpb::Message;

use super::Replica;
use crate::ids::ProcessId;
use crate::replica::config::majority_of;
use crate::replica::disk::{Compaction, Observation, SnapshotSizes};
use crate::replica::message::PeerMessage;
use crate::replica::output::WaitsFor;
use crate::replica::snapshot::Fit;
use crate::types::disk::{DiskReadings, DiskReport, DiskState, DiskStatus, SpaceDemand};

impl Replica {
    /// Takes the latest measurements. They must reflect every write that was reported as persisted.
    pub fn set_disk_readings(&mut self, readings: DiskReadings) {
        self.judgement.set_readings(&readings);
        self.budget.set_space(readings.space);
    }

    /// The free space that the storage should provide.
    pub fn space_demand(&self) -> SpaceDemand {
        SpaceDemand {
            reserve_bytes: self.budget.reserve_bytes(),
            is_overdue: self.judgement.is_space_overdue(),
            unwritten_bytes: self.budget.unwritten_bytes(),
        }
    }

    /// Whether `raft.submit_wait_ms` is suspended. A refusal would make the database of a host that
    /// executes first diverge, whereas its logs commit as soon as there is space.
    pub fn suspends_submit_timeout(&self) -> bool {
        self.host.database().executes_first() && self.leads() && self.space_wait().is_some()
    }

    /// Whose lack of space keeps this replica from taking logs.
    pub(super) fn space_wait(&self) -> Option<WaitsFor> {
        if self.judgement.state() == DiskState::ShortOfSpace {
            return Some(WaitsFor::Disk);
        }
        let short = self.voter_disks().filter(|&(it, _)| self.is_peer_short_of_space(it)).count();
        let lacks_majority =
            || 1 + self.voter_disks().count() - short < majority_of(self.config.voters.len());
        (short > 0 && self.leads() && lacks_majority()).then_some(WaitsFor::NeededMember)
    }

    pub(super) fn is_peer_short_of_space(&self, process: ProcessId) -> bool {
        let report = self.peers.get(process).and_then(|peer| peer.disk);
        report.is_some_and(|it| it.state == DiskState::ShortOfSpace)
    }

    fn voter_disks(&self) -> impl Iterator<Item = (ProcessId, Option<DiskReport>)> + '_ {
        let voters = self.peers.connected().filter(|(it, _)| self.config.voters.contains(it));
        voters.map(|(process, peer)| (process, peer.disk))
    }

    /// Called on each tick of a member.
    pub(super) fn tick_disk(&mut self, elapsed_ms: u64) {
        let policy = self.policy();
        let (save, fetch) = (policy.saver.advert(), policy.receiver.advert());
        let draft_bytes = save.map(|it| it.bytes).or(fetch.map(|it| it.bytes));
        let sizes = SnapshotSizes {
            stored: policy.catalog.file_bytes(),
            draft: draft_bytes.unwrap_or(0),
            download: fetch.map_or(0, |it| it.total_bytes),
        };
        let compaction = match () {
            _ if !self.compactor.is_enabled(policy) => Compaction::Never,
            // Those let the log be compacted without a snapshot, so no writer waits for one.
            _ if self.compactor.has_host_files() => Compaction::HostFiles,
            _ => Compaction::Snapshots(sizes),
        };
        self.budget.set_compaction(compaction);
        self.grant_allowance();
        if self.compactor.has_host_files() {
            self.leave_space_for_snapshot(sizes.stored + sizes.draft);
        } else {
            self.snapshots.set_fit(Fit::Yes);
            self.compactor.set_slack(self.budget.slack());
        }
        let before = self.judgement.state();
        let message = self.judgement.tick(&Observation {
            now: self.now(),
            elapsed_ms,
            stalled_ms: self.disk.stalled_ms().unwrap_or(0),
            is_short_of_space: self.budget.is_short(),
            expects_compaction: self.budget.is_short() && self.expects_compaction(),
            is_writing_snapshot: draft_bytes.is_some(),
            voters: &Vec::from_iter(self.voter_disks()),
            quorum: majority_of(self.config.voters.len()),
        });
        if let Some((severity, text)) = message {
            self.log(severity, text);
        }
        if self.judgement.state() != before {
            for peer in self.peers.connected_processes() {
                self.send_disk_report(peer);
            }
        }
        self.abandon_full_disk();
        self.abandon_held_logs();
    }

    /// Compaction leaves space for a temporary snapshot. If none could fit, the log is all the more
    /// needed, because only that can bring a follower up to date.
    fn leave_space_for_snapshot(&mut self, stored_bytes: u64) {
        let (slack, size) = (self.budget.slack(), self.policy().catalog.size());
        let (bytes, grown_bytes) =
            (size.bytes(), size.grown_bytes(self.dispatcher.head().applied()));
        let fits = |bytes| slack.is_none_or(|it| it.beside_snapshot(bytes, stored_bytes).is_some());
        let fit = match () {
            _ if !self.host.has_snapshots() || fits(grown_bytes) => Fit::Yes,
            _ if !fits(bytes) => Fit::No,
            // A save would hold up the whole shard.
            _ if self.leads() => Fit::Yes,
            _ => Fit::Unknown,
        };
        self.compactor
            .set_slack(slack.and_then(|it| it.beside_snapshot(bytes, stored_bytes)).or(slack));
        self.snapshots.set_fit(fit);
        if fit == Fit::No {
            let text = format!(
                "a snapshot of {bytes} bytes would not fit in raft.data_dir, so this replica can \
                 neither be backed up nor rebuild another; add space"
            );
            self.warn("snapshot space", text);
        }
    }

    /// The snapshot that the next compaction needs is being saved or fetched, and can fit.
    fn expects_compaction(&self) -> bool {
        let policy = self.policy();
        let is_under_way = |index| {
            policy.scheduler.expects_snapshot(index, self.now())
                || policy.receiver.index() >= Some(index)
        };
        self.compactor.need(policy, self.entries_after()).is_some_and(is_under_way)
            && self.budget.fits_snapshot()
    }

    pub(super) fn send_disk_report(&mut self, to: ProcessId) {
        if self.config.durable && self.peers.get(to).is_some_and(|it| it.run.is_some()) {
            self.send(to, PeerMessage::Disk(self.judgement.report()));
        }
    }

    /// Removes the entries that do not fit. The leader sends them again.
    pub(super) fn fit_append(&mut self, append: &mut Message) {
        let mut entries = append.take_entries().into_vec();
        self.budget.admit(&mut entries);
        append.set_entries(entries.into());
    }

    pub(super) fn disk_status(&self) -> Option<DiskStatus> {
        self.config.durable.then(|| DiskStatus {
            report: self.judgement.report(),
            reserve_bytes: self.budget.reserve_bytes(),
            checkpoint_bytes: self.compactor.distance_bytes(self.policy()),
        })
    }
}
