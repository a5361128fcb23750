//! The operator's requests, on the replica that received them.
//!
//! A request is passed on to the leader only while its caller repeats it, so a command that is
//! interrupted does not leave the leader paused.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Term, Time};
use crate::types::digest::{CheckMessage, CheckProgress};

use super::context::{Action, View, REPEAT_MS};

/// A result is kept this long for a caller that has stopped asking.
const KEPT_MS: u64 = 60_000;

#[derive(Debug)]
struct Request {
    /// The leadership under which it began.
    leader: (ProcessId, Term),
    /// This replica has been invited to a round since then.
    has_begun: bool,
    progress: CheckProgress,
    sent_at: Option<Time>,
}

#[derive(Debug, Default)]
pub struct Requests(BTreeMap<u64, Request>);

impl Requests {
    /// Starts or repeats the request `id`. `is_invited`: this replica takes part in a round.
    pub fn repeat(
        &mut self,
        id: u64,
        is_invited: bool,
        view: &View,
        out: &mut Vec<Action>,
    ) -> CheckProgress {
        self.0.retain(|_, it| it.sent_at.is_some_and(|at| view.ms_since(at) < KEPT_MS));
        let leader = view.leader.map(|leader| (leader, view.term));
        // A request that was still waiting for its round moves on to the next leader.
        let is_waiting =
            |it: &Request| !it.has_begun && matches!(it.progress, CheckProgress::Pending(_));
        if self.0.get(&id).is_some_and(|it| is_waiting(it) && Some(it.leader) != leader) {
            self.0.remove(&id);
        }
        if let Some(leader) = leader
            && view.refusal.is_none()
        {
            let progress = CheckProgress::Pending("the leader's answer".to_owned());
            self.0.entry(id).or_insert(Request {
                leader,
                has_begun: false,
                progress,
                sent_at: None,
            });
        }
        let Some(request) = self.0.get_mut(&id) else {
            return match view.refusal {
                Some(reason) => CheckProgress::Failed(reason.to_owned()),
                None => CheckProgress::Pending("a leader".to_owned()),
            };
        };
        request.has_begun |= is_invited;
        if let CheckProgress::Pending(_) = request.progress {
            if leader != Some(request.leader) {
                let reason = view.refusal.unwrap_or("the leader has changed");
                request.progress =
                    CheckProgress::Failed(format!("the check was cancelled: {reason}"));
            } else if request.sent_at.is_none_or(|at| view.ms_since(at) >= REPEAT_MS) {
                request.sent_at = Some(view.now);
                out.push(Action::Send(request.leader.0, CheckMessage::Request(id)));
            }
        }
        request.progress.clone()
    }

    pub fn answered(&mut self, from: ProcessId, id: u64, progress: CheckProgress) {
        let Some(request) = self.0.get_mut(&id).filter(|it| it.leader.0 == from) else { return };
        if let CheckProgress::Pending(_) = request.progress {
            request.progress = progress;
        }
    }
}
