//! The input and the output of the check components.

use crate::ids::{LogIndex, ProcessId, Term, Time};
use crate::replica::output::Severity;
use crate::types::digest::{CheckMessage, DigestTask, Finding};

use super::readiness::{Local, Member};

/// Requests and invitations are repeated at this interval.
pub const REPEAT_MS: u64 = 100;
/// A request, an invitation or an answer lapses if it is not repeated for this long.
pub const LAPSE_MS: u64 = 5_000;

/// A read-only view of the replica.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub now: Time,
    pub me: ProcessId,
    pub term: Term,
    /// `None` also if this replica is shutting down or excluded.
    pub leader: Option<ProcessId>,
    /// The host knows that it leads, and no transfer or adoption is in progress.
    pub is_established: bool,
    /// Why no check can be requested here.
    pub refusal: Option<&'static str>,
    /// A snapshot is needed, and some replica could begin to save it.
    pub is_save_due: bool,
    pub applied: LogIndex,
    pub delivered: LogIndex,
    /// The configured processes, including this one.
    pub members: Vec<Member>,
    pub local: Local,
}

impl View {
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    pub fn ms_since(&self, earlier: Time) -> u64 {
        self.now.millis_since(earlier)
    }
}

/// Something that the replica does for a component.
#[derive(Debug, PartialEq)]
pub enum Action {
    /// The receiver may be this replica.
    Send(ProcessId, CheckMessage),
    Task(DigestTask),
    /// As leader, propose the entry of the round with this number.
    ProposeCheck(u32),
    ProposeFindings(Vec<Finding>),
    Log(Severity, String),
}
