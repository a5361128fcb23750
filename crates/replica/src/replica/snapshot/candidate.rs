//! Keeps the candidate of an adoption until the log shows that no entry can adopt it any more.
//!
//! A leader proposes an adoption on the word of the replicas that have stored its snapshot, and
//! counts only what they have said in its own term. A replica that no longer sees the adopter takes
//! its word back: it stops advertising the candidate, and asks the leader where its log ends. Once
//! that entry or a later term has been committed, every proposal that relied on it is decided.

use crate::ids::{LogIndex, ProcessId, Term, Time};
use crate::types::snapshot::{SnapshotId, SnapshotMessage};

use super::context::{Actions, View};

/// An unanswered question is repeated at this interval.
const REPEAT_MS: u64 = 500;

#[derive(Debug)]
struct Withdrawal {
    /// Tells its answer from that of an earlier one.
    number: u64,
    asked: Option<(ProcessId, Time)>,
    /// The end of a leader's log, after that leader had learned of the withdrawal.
    log_end: Option<(Term, LogIndex)>,
}

#[derive(Debug)]
enum Stage {
    Supported,
    Withdrawn(Withdrawal),
    Released,
    /// A save or a fetch has begun to replace it. Even a cancelled one may complete in the store.
    Forfeited,
}

/// This replica's part in the adoption of the snapshot that it has stored.
#[derive(Debug, Default)]
pub struct CandidateHold {
    stage: Option<(SnapshotId, Stage)>,
    withdrawals: u64,
}

impl CandidateHold {
    /// The leader may count on this replica for the adoption of `id`.
    pub fn supports(&self, id: SnapshotId) -> bool {
        matches!(self.stage, Some((held, Stage::Supported)) if held == id)
    }

    /// No entry can adopt `id` on this replica's word.
    pub fn has_released(&self, id: SnapshotId) -> bool {
        matches!(self.stage, Some((held, Stage::Released | Stage::Forfeited)) if held == id)
    }

    /// A save or a fetch is running, so a released candidate is never supported again.
    pub fn note_replacement(&mut self) {
        if let Some((_, stage @ Stage::Released)) = &mut self.stage {
            *stage = Stage::Forfeited;
        }
    }

    /// `stored` is the candidate in the store, and `offered` the one that an adopter asks for.
    pub fn poll(
        &mut self,
        stored: Option<SnapshotId>,
        offered: Option<SnapshotId>,
        view: &View,
        out: &mut Actions,
    ) {
        let Some(id) = stored else { return self.stage = None };
        let stage = match self.stage.take().filter(|(held, _)| *held == id) {
            Some((_, Stage::Forfeited)) => Stage::Forfeited,
            _ if offered == stored => Stage::Supported,
            Some((_, Stage::Released)) => Stage::Released,
            Some((_, Stage::Withdrawn(withdrawal))) => withdrawal.poll(view, out),
            // An earlier incarnation may have supported a candidate that is found on disk.
            Some((_, Stage::Supported)) | None => {
                self.withdrawals += 1;
                Withdrawal { number: self.withdrawals, asked: None, log_end: None }.poll(view, out)
            }
        };
        self.stage = Some((id, stage));
    }

    /// A leader has answered the withdrawal with this number.
    pub fn confirmed(&mut self, number: u64, log_end: (Term, LogIndex)) {
        if let Some((_, Stage::Withdrawn(withdrawal))) = &mut self.stage
            && withdrawal.number == number
        {
            withdrawal.log_end.get_or_insert(log_end);
        }
    }
}

impl Withdrawal {
    fn poll(mut self, view: &View, out: &mut Actions) -> Stage {
        match view.leader {
            None => {}
            Some(_) if self.log_end.is_some() => {}
            Some(_) if view.is_leader() => self.log_end = Some((view.term, view.last_index)),
            Some(leader) => self.ask(leader, view, out),
        }
        let is_decided = self.log_end.is_some_and(|end| (view.applied_term, view.applied) >= end);
        if is_decided {
            Stage::Released
        } else {
            Stage::Withdrawn(self)
        }
    }

    fn ask(&mut self, leader: ProcessId, view: &View, out: &mut Actions) {
        if self.asked.is_none_or(|(asked, at)| asked != leader || view.ms_since(at) >= REPEAT_MS) {
            self.asked = Some((leader, view.now));
            out.send(view, leader, SnapshotMessage::Withdraw(self.number));
        }
    }
}
