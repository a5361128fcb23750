//! Routes the measurements of the disk to `disk/`, and acts on its judgement.

use raft::eraftpb::Message;

use super::Replica;
use crate::ids::ProcessId;
use crate::replica::config::majority_of;
use crate::replica::disk::{Observation, Purpose};
use crate::replica::host::Impediment;
use crate::replica::message::PeerMessage;
use crate::replica::output::{Severity, WaitsFor};
use crate::types::disk::{DiskReadings, DiskReport, DiskState, DiskStatus, SpaceDemand};
use crate::types::snapshot::SaveProgress;

impl Replica {
    /// Takes the latest measurements. They must reflect every write that was reported as persisted.
    pub fn set_disk_readings(&mut self, readings: DiskReadings) {
        self.judgement.set_readings(&readings);
        self.budget.set_space(readings.space);
    }

    /// After [`Replica::peer_up`]: that incarnation reads reports about disks.
    pub fn peer_reads_disk_reports(&mut self, peer: ProcessId) {
        if let Some(peer) = self.peers.connected_mut(peer) {
            peer.reads_disk_reports = true;
        }
        self.send_disk_report(peer);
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
        let is_waiting = |save: Option<SaveProgress>| save.is_some_and(|it| it.index.is_none());
        // No further log helps the save of a follower that cannot reach its entry.
        let savers = policy.sources.reliable().map(|(process, its)| (process, its.saving));
        let savers = savers.chain([(self.config.me, save)]).filter(|&(_, its)| is_waiting(its));
        let savers = savers.map(|(process, _)| process).collect();
        let (stored_bytes, written_bytes) = (policy.catalog.bytes(), draft_bytes.unwrap_or(0));
        // The host's own files let the log be compacted without a snapshot, so no writer waits for one.
        let is_temporary = self.compactor.has_host_files();
        let sizes = if is_temporary { (0, 0) } else { (stored_bytes, written_bytes) };
        let (is_compacted, expected_bytes) =
            (self.compactor.is_enabled(policy), policy.catalog.expected_bytes());
        self.budget.set_snapshots(is_compacted.then_some(sizes));
        self.budget.set_waiting_savers(savers);
        if is_temporary {
            self.leave_space_for_snapshot(expected_bytes, stored_bytes + written_bytes);
        } else {
            self.snapshots.set_lacks_space(false);
            self.compactor.set_slack(self.budget.slack());
        }
        let before = self.judgement.state();
        let message = self.judgement.tick(&Observation {
            now: self.now(),
            elapsed_ms,
            stalled_ms: self.disk.stalled_ms().unwrap_or(0),
            is_short_of_space: self.budget.is_short(),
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
    }

    /// Compaction leaves space for a temporary snapshot. If none could fit, the log is all the more
    /// needed, because only that can bring a follower up to date.
    fn leave_space_for_snapshot(&mut self, bytes: u64, stored_bytes: u64) {
        let slack = self.budget.slack();
        let left = slack.and_then(|it| it.beside_snapshot(bytes, stored_bytes));
        let lacks_space = slack.is_some() && left.is_none() && self.host.has_snapshots();
        self.compactor.set_slack(left.or(slack));
        self.snapshots.set_lacks_space(lacks_space);
        if lacks_space {
            let text = format!(
                "a snapshot of {bytes} bytes would not fit in raft.data_dir, so this replica can \
                 neither be backed up nor rebuild another; add space"
            );
            self.warn("snapshot space", text);
        }
    }

    /// A transfer needs the accepted logs to be committed. If they do not fit, only an election helps.
    fn abandon_full_disk(&mut self) {
        let is_stranded = self.leads()
            && self.impediments().has(Impediment::FailingDisk)
            && self.budget.writable_bytes(Purpose::Drain) == 0
            && self.outbox.is_settled()
            && !self.outbox.is_queue_empty();
        if is_stranded {
            let text =
                "stepping down: the disk has no space for the accepted logs, and a majority \
                        of the voters has";
            self.log(Severity::Warning, text);
            self.step_down();
        }
    }

    pub(super) fn send_disk_report(&mut self, to: ProcessId) {
        if self.config.durable && self.peers.get(to).is_some_and(|it| it.reads_disk_reports) {
            self.send(to, PeerMessage::Disk(self.judgement.report()));
        }
    }

    /// The bytes of logs that this leader may propose.
    pub(super) fn proposable_bytes(&self) -> u64 {
        let is_leaving = self.transfer.is_active()
            || self.incarnation.is_shutting_down
            || self.snapshots.successor().is_some();
        self.budget.writable_bytes(if is_leaving { Purpose::Drain } else { Purpose::Ordinary })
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
