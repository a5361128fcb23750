//! Whether snapshots may be paced, or something waits for one.

use crate::replica::snapshot::context::View;
use crate::types::snapshot::{Leeway, RequestState, SaveAbility};

use super::Policy;

impl Policy<'_> {
    /// `None` makes all replicas work at full speed. Speeding up only what this one waits for would
    /// not do, because a replica that is busy with a routine snapshot cannot save another.
    pub fn leeway(&self, view: &View) -> Option<Leeway> {
        let mut leeway = self.pacer.leeway(self.receiver.advert(), view)?;
        leeway.ms = leeway.ms.into_iter().chain(self.replay_leeway_ms(view)).min();
        let is_urgent = self.is_awaited_by_recovery(view)
            || self.is_awaited_by_operator(view)
            || self.is_delay_costly(view)
            || self.may_be_awaited_elsewhere(view);
        (!is_urgent).then_some(leeway)
    }

    /// The leader speaks for a follower that cannot reach the saver. Without one, nobody does.
    fn may_be_awaited_elsewhere(&self, view: &View) -> bool {
        view.leader.is_none() || view.is_leader() && self.sources.any(|its| its.leeway.is_none())
    }

    fn is_awaited_by_recovery(&self, view: &View) -> bool {
        let cannot_restart = || !self.is_log_whole(view) && !self.has_restart_point(view);
        self.expects_load(view)
            || self.restart.is_some()
            || self.shortcut.target().is_some()
            || self.is_last_database
            || view.check.has_difference
            || view.compacts_by_snapshot && (self.catalog.needs_replacement() || cannot_restart())
    }

    /// A backup makes the same request as the snapshot command.
    fn is_awaited_by_operator(&self, view: &View) -> bool {
        *self.request.state() == RequestState::Running
            || self.adoption.is_some()
            || self.has_successor
            || view.is_checking
    }

    fn is_delay_costly(&self, view: &View) -> bool {
        // A slow scan might be discarded again, on whichever replica repeats it.
        let repeats_scan = self.saver.discarded_scan().is_some_and(|index| {
            self.catalog.index() < Some(index)
                && self.sources.snapshots().all(|it| it.index < index)
        });
        // A save retains entries in memory, excuses a lag in the status, and ends the alarm about
        // a failed one.
        let prolongs_harm = !view.is_durable || view.is_host_lagging || self.saver.has_failed();
        let holds_up_save = self.receiver.is_active()
            && !self.sources.any(|its| its.ability == SaveAbility::Now)
            && self.has_unmet_need(view);
        repeats_scan
            || !self.saver.is_idle() && prolongs_harm
            || holds_up_save
            || view.is_leader() && self.needs_trial_save(view)
    }
}
