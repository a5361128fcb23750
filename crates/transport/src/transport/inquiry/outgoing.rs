//! The inquiries at one peer, each at all of its addresses.
//!
//! A connection that gets no answer is reported as silent and stays open. Only time tells a frozen
//! process from a proxy that is still trying to reach its backend, and new connections would fill
//! the backlog of a frozen process until it seemed absent.

use std::net::SocketAddr;

use bytes::Bytes;

use super::call::{Call, Outcome};
use crate::ids::{ProcessId, Time};
use crate::transport::handshake::{explain_mismatch, Context, ANYONE, OTHER_MEMBERS};
use crate::types::introduction::Presence;

/// The result of an inquiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InquiryEvent {
    /// This process has sent its introduction, as the asker or as the one that was asked.
    Introduced(ProcessId, Bytes),
    /// The inquiry at this peer is over. An introduction comes before this event.
    Ended(ProcessId, Presence),
    /// A process that is not a peer has dialled this one, and may have a lineage of this shard.
    Stranger(ProcessId),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    NeedsAddresses,
    /// The owner is waiting for a result.
    Asking,
    /// The owner has been told of the silence, and has not asked again yet.
    Reported,
}

pub struct Outgoing {
    peer: ProcessId,
    stage: Stage,
    calls: Vec<(SocketAddr, Call)>,
    dialled_at: Time,
    /// The highest result of the calls that have ended.
    presence: Presence,
    mismatch: Option<String>,
    was_silent: bool,
    /// If the last inquiry was closed after a silence, how long that took. The same silence in
    /// this one then means a slow proxy again.
    proxy_ms: Option<u64>,
}

impl Outgoing {
    pub fn new(peer: ProcessId) -> Self {
        Self {
            peer,
            stage: Stage::Idle,
            calls: Vec::new(),
            dialled_at: Time(0),
            presence: Presence::Absent,
            mismatch: None,
            was_silent: false,
            proxy_ms: None,
        }
    }

    pub fn begin(&mut self) {
        self.stage = if self.calls.is_empty() { Stage::NeedsAddresses } else { Stage::Asking };
    }

    pub fn mismatch(&self) -> Option<&str> {
        self.mismatch.as_deref()
    }

    pub fn needs_addresses(&self) -> bool {
        self.stage == Stage::NeedsAddresses
    }

    pub fn dial(&mut self, addresses: &[SocketAddr], context: &Context) {
        let call = |&to: &SocketAddr| Some((to, Call::dial(self.peer, to, true, context).ok()?));
        let (calls, proxy_ms) = (addresses.iter().filter_map(call).collect(), self.proxy_ms);
        *self = Self {
            stage: Stage::Asking,
            calls,
            dialled_at: context.now,
            proxy_ms,
            ..Self::new(self.peer)
        };
    }

    pub fn poll(
        &mut self,
        context: &Context,
        ours: &dyn Fn() -> Bytes,
        events: &mut Vec<InquiryEvent>,
    ) {
        if matches!(self.stage, Stage::Idle | Stage::NeedsAddresses) {
            return;
        }
        self.calls.retain_mut(|(address, call)| {
            match call.step(context, ours) {
                None => return true,
                Some(Outcome::NeedsPlaintext) => {
                    return Call::dial(self.peer, *address, false, context)
                        .map(|it| *call = it)
                        .is_ok();
                }
                Some(Outcome::Absent) => {}
                Some(Outcome::Failed(found, failure)) => {
                    self.presence = found.max(self.presence);
                    let mismatch = explain_mismatch(&failure, self.peer, context.policy);
                    self.mismatch = mismatch.or(self.mismatch.take());
                }
                Some(Outcome::Introduced(ANYONE, body)) => {
                    self.mismatch = Some(OTHER_MEMBERS.to_owned());
                    events.push(InquiryEvent::Introduced(self.peer, body));
                    self.presence = self.presence.max(Presence::OtherFiles);
                }
                Some(Outcome::Introduced(from, body)) => {
                    events.push(InquiryEvent::Introduced(from, body));
                    self.presence = self.presence.max(Presence::Introduced);
                }
            }
            false
        });
        events
            .extend(self.result(context).map(|presence| InquiryEvent::Ended(self.peer, presence)));
    }

    fn result(&mut self, context: &Context) -> Option<Presence> {
        let (took_ms, is_absent) =
            (context.now.millis_since(self.dialled_at), self.presence == Presence::Absent);
        if self.calls.is_empty() || !is_absent {
            self.calls.clear();
            self.stage = Stage::Idle;
            self.proxy_ms = (self.was_silent && is_absent).then_some(took_ms);
            return Some(self.presence);
        }
        if self.stage == Stage::Reported
            || !self.calls.iter().all(|(_, call)| call.is_overdue(context.now))
        {
            return None;
        }
        (self.stage, self.was_silent) = (Stage::Reported, true);
        let is_proxy = self.proxy_ms.is_some_and(|ms| took_ms < ms + context.policy.timeout_ms);
        Some(if is_proxy { Presence::Absent } else { Presence::Silent })
    }
}
