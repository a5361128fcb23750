//! Notices that a host has interrupted an epoch although all leaders have survived it.
//!
//! Only the caller learns of a failed call, and the next epoch looks healthy until its first call
//! fails too. Every leader sees the seals, so each distrusts that epoch for a while.

use super::coordinator::Partner;
use super::reports::Reports;
use crate::ids::Time;

/// A host may wait 10 s for an answer before it ends the next epoch too.
const PROBATION_MS: u64 = 11_000;

#[derive(Debug, Default)]
pub struct Interruptions {
    /// The last epoch that this replica has executed, and its leaders.
    executed: Option<(u64, Vec<Partner>)>,
    /// The first shard that was seen to end it without a planned stop.
    ended_by: Option<u16>,
    probation: Option<Probation>,
}

#[derive(Debug)]
struct Probation {
    interrupted_epoch: u64,
    ended_by: u16,
    until: Time,
}

impl Interruptions {
    pub fn epoch_started(&mut self, epoch: u64, leaders: &[Partner], now: Time) {
        let previous = self.executed.replace((epoch, leaders.to_vec()));
        let Some(((interrupted_epoch, former), ended_by)) = previous.zip(self.ended_by.take())
        else {
            return;
        };
        if former == leaders {
            let until = now.plus_millis(PROBATION_MS);
            self.probation = Some(Probation { interrupted_epoch, ended_by, until });
        }
    }

    pub fn observe(&mut self, reports: &Reports) {
        let (Some((epoch, _)), None) = (&self.executed, self.ended_by) else { return };
        let mut in_epoch = reports.known().filter(|(_, report)| report.opening.epoch == *epoch);
        let ended = in_epoch.find(|(_, report)| report.seal.is_some_and(|seal| !seal.is_planned()));
        self.ended_by = ended.map(|(shard, _)| shard);
    }

    /// This leader ends the epoch. Unless it follows another shard's seal, the cause is a leader or
    /// a link, which the status reports for as long as it lasts.
    pub fn leader_interrupts(&mut self) {
        if self.ended_by.is_none() {
            self.executed = None;
        }
    }

    /// For the operator.
    pub fn problem(&self, now: Time) -> Option<String> {
        let Probation { interrupted_epoch, ended_by, until } = self.probation.as_ref()?;
        (now < *until).then(|| {
            format!(
                "Shard {ended_by} has just interrupted cluster epoch {interrupted_epoch}, although \
                 no leader has changed. If this repeats, see the log of its leader, and check the \
                 network for the host's calls between the shards"
            )
        })
    }
}
