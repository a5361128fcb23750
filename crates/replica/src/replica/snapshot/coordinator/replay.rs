//! Routes the events of the replay mark and of shortcuts.

use crate::ids::{LogIndex, ProcessId};
use crate::replica::host::Host;
use crate::replica::milestone::Milestone;
use crate::replica::snapshot::context::{Action, ReplayView, View};
use crate::types::snapshot::{Advert, Job, SaveAbility, SnapshotMessage};

use super::poll::RELOAD_VERIFIED_MS;
use super::Snapshots;

impl Snapshots {
    pub fn set_replay_view(&mut self, replay: ReplayView) {
        self.replay = replay;
    }

    /// The host has taken this long to get to the entry `processed`.
    pub fn add_replay_time(&mut self, us: u64, processed: LogIndex) {
        self.mark.add_time(us, processed);
    }

    pub(super) fn poll_replay_mark(&mut self, host: &Host, view: &View) {
        self.mark.set_stored(self.catalog.index().unwrap_or_default());
        if let Some(ms) = self.policy(host).replay_rest_ms(view) {
            self.mark.rest(ms, view);
        }
        if let Some(index) = self.policy(host).next_mark(view) {
            self.mark.raise(index, view);
        }
    }

    pub(super) fn schedule_replay_save(
        &mut self,
        host: &Host,
        adverts: &[(ProcessId, Advert)],
        view: &View,
    ) {
        let policy = self.policy(host);
        if policy.replay_need(adverts, view).is_none() {
            return;
        }
        let mut savers = adverts.to_vec();
        savers.retain(|(process, advert)| policy.saves_unnoticed(*process, advert, view));
        let Some(to) = self.scheduler.choose_if_idle(&savers, view) else { return };
        self.out.push(Action::Milestone(Milestone::ReplaySave));
        if to == view.me {
            self.request_save(host, view.applied, SaveAbility::Now, view);
        } else {
            self.out.send(view, to, SnapshotMessage::Save(view.applied, SaveAbility::Now));
        }
    }

    pub(super) fn poll_shortcut(&mut self, host: &Host, view: &View) {
        if let Some(target) = self.policy(host).shortcut_target(view) {
            self.shortcut.start(target, view);
        }
        if self.shortcut.target().is_none() {
            return;
        }
        if self.policy(host).has_source_for_shortcut(view) {
            self.shortcut.note_source(view);
        }
        let policy = self.policy(host);
        if !policy.is_shortcut_useful(view) || self.shortcut.is_overdue(view) {
            return self.shortcut.end(policy.replay_limit_ms(), view, &mut self.out);
        }
        let may_load = policy.may_load_for_shortcut(view);
        let is_verified = self.shortcut.is_about_to_load()
            || self.catalog.ms_since_verified(view) <= RELOAD_VERIFIED_MS;
        if may_load && !is_verified {
            self.catalog.verify();
        }
        let is_contested = self.sources.any(|its| its.replay.is_about_to_load);
        self.shortcut.poll(may_load && is_verified, is_contested, view, &mut self.out);
    }

    /// No log callback runs or will begin, so the view shows exactly what the host has seen.
    pub(super) fn workers_suspended(&mut self, host: &Host, job: Job, view: &View) {
        let policy = self.policy(host);
        let may_load = self.shortcut.owns(job)
            && policy.is_shortcut_useful(view)
            && policy.may_load_for_shortcut(view);
        let rest_ms = policy.replay_limit_ms();
        let Some(stored) = self.catalog.current().filter(|_| may_load) else { return };
        let without_database = View { has_gap: true, ..*view };
        self.loader.start(stored, host.database().partitions(), &without_database, &mut self.out);
        if let Some((index, backlog)) = self.loader.installing().zip(self.replay.backlog) {
            self.out.info(format!(
                "skipping from entry {} to the snapshot at entry {index}, because the replay would \
                 take about {} ms",
                view.processed, backlog.remaining_ms
            ));
            self.out.push(Action::Milestone(Milestone::Shortcut));
            self.out.push(Action::SkipTo(index));
        }
        self.shortcut.end(rest_ms, view, &mut self.out);
    }
}
