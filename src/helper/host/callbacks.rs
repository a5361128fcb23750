//! Translates the runtime's calls into the registered callbacks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::failover::{FailoverApplier, FailoverHost};
use super::partition::{CallbackApplier, HostDatabase, PartitionCallbacks};
use super::slots::{ElectionSlot, Outcome, OutcomeSlot};
use super::step_down::StepDownSlot;
use crate::config::settings::ElectionCodes;
use crate::helper::{directory, sole_executor};
use crate::ids::{PartitionId, Slot};
use crate::replica::output::Leadership;
use crate::runtime::{
    Applier, Cancellation, ExecutionStart, Loss, ProfileContext, Resume, RuntimeHost, StateReader,
    StateWriter,
};
use crate::transport::PublishedText;
use crate::types::digest::Digest;
use crate::types::snapshot::{HostKind, HostProfile, OnStepDown};

/// The slots in which a host registers its callbacks, before or while the replica runs.
#[derive(Clone)]
pub struct Callbacks {
    /// A partition that is missing here is never delivered.
    pub partitions: BTreeMap<PartitionId, Arc<PartitionCallbacks>>,
    /// The election callback.
    pub election: Arc<ElectionSlot>,
    /// Its arguments.
    pub election_codes: ElectionCodes,
    /// The outcome callback.
    pub outcome: Arc<OutcomeSlot>,
    /// The step-down declaration and the pause callbacks.
    pub step_down: Arc<StepDownSlot>,
    /// If set, it replaces the log callbacks and `step_down`.
    pub failover: Option<Arc<dyn FailoverHost>>,
}

impl Default for Callbacks {
    fn default() -> Self {
        let (partitions, election, outcome, step_down) = Default::default();
        let election_codes = ElectionCodes { first: Some(1), gained: Some(1), lost: Some(0) };
        Self { partitions, election, election_codes, outcome, step_down, failover: None }
    }
}

impl From<&Callbacks> for Arc<dyn RuntimeHost> {
    fn from(callbacks: &Callbacks) -> Self {
        Arc::new(callbacks.clone())
    }
}

impl Callbacks {
    fn database(&self, partition: PartitionId) -> Option<Arc<dyn HostDatabase>> {
        self.partitions.get(&partition)?.database()
    }

    fn code(&self, change: Leadership) -> Option<i32> {
        match change {
            Leadership::Gained { first: true } => self.election_codes.first,
            Leadership::Gained { first: false } => self.election_codes.gained,
            Leadership::Lost => self.election_codes.lost,
        }
    }
}

impl RuntimeHost for Callbacks {
    fn uses_watermark(&self) -> bool {
        self.failover.is_some()
    }

    fn timestamp(&self, partition: PartitionId, log: &[u8]) -> u64 {
        self.failover.as_ref().and_then(|host| host.timestamp(partition.0, log)).unwrap_or(0)
    }

    fn start_executing(&self, start: ExecutionStart) {
        if let Some(host) = &self.failover {
            host.start_executing(start);
        }
    }

    fn stop_executing(&self) {
        if let Some(host) = &self.failover {
            host.stop_executing();
        }
    }

    fn undo(&self, cut: u64) -> Result<(), String> {
        self.failover.as_ref().ok_or("the host has no watermark")?.undo(cut)
    }

    fn failed(&self, reason: &str) {
        if let Some(host) = &self.failover {
            host.replica_failed(reason);
        }
    }

    fn ended(&self, failure: Option<String>) {
        if let Some(reason) = failure {
            sole_executor::replica_stopped(&reason);
        }
    }

    fn profile_version(&self) -> u64 {
        self.partitions.values().map(|it| it.database_version()).sum::<u64>()
            + self.step_down.version()
    }

    fn profile(&self, context: &ProfileContext) -> HostProfile {
        let (mut partitions, mut saves_as_leader) = (Vec::new(), true);
        for &partition in &context.partitions {
            if let Some(database) = self.database(partition) {
                partitions.push(partition);
                saves_as_leader &= database.saves_as_leader();
            }
        }
        let declaration = self.step_down.declaration().unwrap_or(context.on_step_down);
        let on_step_down = if saves_as_leader && !partitions.is_empty() {
            OnStepDown::SavesAsLeader
        } else {
            declaration
        };
        let declared = HostKind::declared(on_step_down, self.step_down.can_pause());
        // A host that is not told of a step-down cannot have stopped its workers for a reload.
        let misses_step_downs = self.election_codes.lost.is_none() && context.has_other_voters;
        let kind = if self.uses_watermark() {
            HostKind::WithWatermark
        } else if declaration == OnStepDown::SavesAsLeader && !declared.can_pause() {
            HostKind::AfterCommit
        } else if declared.on_step_down() == OnStepDown::Reload && misses_step_downs {
            self.step_down.warn_that_it_is_ignored();
            HostKind::default()
        } else {
            declared
        };
        HostProfile {
            partitions,
            save_mode: self.step_down.save_mode(),
            kind,
            has_digest: self.partitions.values().any(|it| it.has_digest()),
            has_undo: self.failover.as_ref().is_some_and(|host| host.has_undo()),
            // Mako submits a fixed time after its start, and never checks the result.
            follows_at_once: false,
            has_sole_executor: sole_executor::is_declared(),
            ..self.step_down.about_data().profile()
        }
    }

    fn published_text(&self) -> PublishedText {
        self.step_down.text()
    }

    fn persisted(&self, partition: PartitionId) -> Slot {
        self.partitions.get(&partition).map_or(Slot(0), |it| it.persisted())
    }

    fn applier(self: Arc<Self>, partition: PartitionId) -> Box<dyn Applier> {
        if let Some(host) = self.failover.clone() {
            return Box::new(FailoverApplier::new(partition, host, self.outcome.clone()));
        }
        let registered = self.partitions.get(&partition).cloned().unwrap_or_default();
        Box::new(CallbackApplier::new(partition, registered, self.outcome.clone()))
    }

    /// The outcome callback has one value for both kinds of loss.
    fn lost(&self, partition: PartitionId, tickets: Range<u64>, _: Loss) {
        sole_executor::logs_lost(partition, &tickets);
        self.outcome.call(partition, tickets, Outcome::Lost);
    }

    fn save(&self, partition: PartitionId, slot: Slot, writer: StateWriter) {
        match self.database(partition) {
            Some(database) => database.save(partition, slot, writer),
            None => _ = writer.finish(Some(format!("partition {partition} has no save callback"))),
        }
    }

    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        if let Some(callbacks) = self.partitions.get(&partition) {
            callbacks.limit_persisted(slot);
        }
        match self.database(partition) {
            Some(database) => database.load(partition, slot, reader),
            None => Err(format!("partition {partition} has no load callback")),
        }
    }

    fn digest(
        &self,
        partition: PartitionId,
        cancellation: &Cancellation,
    ) -> Option<Result<Digest, String>> {
        Some(self.partitions.get(&partition)?.digest()?(partition.0, cancellation))
    }

    fn log_leadership(&self, change: Leadership, event: &str) {
        if change != Leadership::Lost {
            warn_of_unreplayed_logs();
        }
        let effect =
            self.code(change).map_or("is not called".into(), |code| format!("gets {code}"));
        log::info!("{event}; the election callback {effect} (raft.election_codes)");
    }

    fn leadership_changed(&self, change: Leadership) {
        if let Some(code) = self.code(change) {
            self.election.call(code);
        }
    }

    fn pause(&self) -> Option<Resume> {
        let callbacks = self.step_down.pause_callbacks()?;
        callbacks.pause();
        Some(Box::new(move || callbacks.resume()))
    }
}

/// In Mako, only the follower callback works off these logs.
fn warn_of_unreplayed_logs() {
    for partition in directory::served_ports() {
        let (id, logs) = (partition.id(), partition.counters().unreplayed);
        if logs > 0 {
            log::warn!(
                "partition {id}: leadership is announced while {logs} logs are not replayed"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_null_code_is_silent_and_the_first_leadership_has_its_own() {
        let election_codes = ElectionCodes { first: None, gained: Some(7), lost: None };
        let (host, (sender, codes)) =
            (Callbacks { election_codes, ..Callbacks::default() }, mpsc::channel());
        host.election.register(Some(Box::new(move |code| sender.send(code).unwrap())));
        host.leadership_changed(Leadership::Gained { first: true });
        host.leadership_changed(Leadership::Lost);
        host.leadership_changed(Leadership::Gained { first: false });
        assert_eq!(codes.try_iter().collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn a_pause_is_resumed_by_its_own_callbacks_even_if_they_are_removed() {
        struct Workers(mpsc::Sender<&'static str>);
        impl super::super::PauseCallbacks for Workers {
            fn pause(&self) {
                self.0.send("pause").unwrap();
            }
            fn resume(&self) {
                self.0.send("resume").unwrap();
            }
        }
        let (host, (sender, calls)) = (Callbacks::default(), mpsc::channel());
        host.step_down.register_pause(Some(Arc::new(Workers(sender))));
        let resume = host.pause().unwrap();
        host.step_down.register_pause(None);
        resume();
        assert!(host.pause().is_none());
        assert_eq!(calls.try_iter().collect::<Vec<_>>(), ["pause", "resume"]);
    }

    #[test]
    fn the_outcome_callback_reports_an_unknown_outcome_as_lost() {
        let (host, (sender, calls)) = (Callbacks::default(), mpsc::channel());
        host.outcome.register(Some(Box::new(move |partition, first, count, outcome| {
            sender.send((partition, first, count, outcome)).unwrap();
        })));
        for loss in [Loss::Certain, Loss::Unknown] {
            host.lost(PartitionId(1), 4..7, loss);
            assert_eq!(calls.try_recv(), Ok((1, 4, 3, Outcome::Lost)));
        }
    }
}
