//! Inquiries: short connections on which two processes of a shard exchange one message each.
//!
//! Unlike a link, an inquiry may be dialled by either side, and is answered even if the asker is
//! unknown. Its handshake names no receiver, so earlier releases refuse it and keep their links.
//! `call.rs` is one connection, and `exchange.rs` its messages.

mod call;
mod context;
mod exchange;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use bytes::Bytes;

use super::half_open::HalfOpen;
use super::handshake::Greeting;
use crate::ids::ProcessId;
use crate::types::introduction::Presence;
use crate::types::tls::Subject;
use call::{Call, Outcome};
pub(super) use context::Context;

/// With more unfinished inquiries of other processes, the oldest is dropped.
const INCOMING_MAX: usize = 32;

/// The result of an inquiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InquiryEvent {
    /// This process has sent its introduction, as the asker or as the one that was asked.
    Introduced(ProcessId, Bytes),
    /// The inquiry at this peer is over. An introduction comes before this event.
    Ended(ProcessId, Presence),
}

/// An inquiry at all addresses of one peer.
struct Outgoing {
    /// `None` until the peer's name has been looked up.
    calls: Option<Vec<(SocketAddr, Call)>>,
    presence: Presence,
}

#[derive(Default)]
pub(super) struct Inquiries {
    outgoing: BTreeMap<ProcessId, Outgoing>,
    incoming: VecDeque<Call>,
    is_due: bool,
}

impl Inquiries {
    /// Replaces an unfinished inquiry at the same peer.
    pub fn begin(&mut self, peer: ProcessId) {
        self.outgoing.insert(peer, Outgoing { calls: None, presence: Presence::Absent });
    }

    pub fn needs_addresses(&self, peer: ProcessId) -> bool {
        self.outgoing.get(&peer).is_some_and(|inquiry| inquiry.calls.is_none())
    }

    pub fn dial(
        &mut self,
        peer: ProcessId,
        addresses: &[SocketAddr],
        subject: &Subject,
        context: &Context,
    ) {
        let call = |&to: &SocketAddr| {
            Some((to, Call::dial(peer, to, Some(subject.clone()), context).ok()?))
        };
        if let Some(inquiry) = self.outgoing.get_mut(&peer) {
            inquiry.calls = Some(addresses.iter().filter_map(call).collect());
        }
    }

    /// The peer has been removed or moved.
    pub fn cancel(&mut self, peer: ProcessId) {
        self.outgoing.remove(&peer);
    }

    pub fn answer(&mut self, half: Box<HalfOpen>, hello: &Greeting, context: &Context) {
        if self.incoming.len() == INCOMING_MAX {
            self.incoming.pop_front();
        }
        self.incoming.extend(Call::answer(half, hello, context));
        self.wake();
    }

    /// A socket is ready, or time has passed.
    pub fn wake(&mut self) {
        self.is_due = !self.outgoing.is_empty() || !self.incoming.is_empty();
    }

    pub fn poll(&mut self, context: &Context, ours: &dyn Fn() -> Bytes) -> Vec<InquiryEvent> {
        let mut events = Vec::new();
        if !std::mem::take(&mut self.is_due) {
            return events;
        }
        self.incoming.retain_mut(|call| match call.step(context, ours) {
            Some(Outcome::Introduced(from, body)) => {
                events.push(InquiryEvent::Introduced(from, body));
                false
            }
            outcome => outcome.is_none(),
        });
        self.outgoing.retain(|&peer, Outgoing { calls, presence }| {
            let Some(calls) = calls else { return true };
            calls.retain_mut(|(address, call)| {
                match call.step(context, ours) {
                    None => return true,
                    Some(Outcome::NeedsPlaintext) => {
                        return Call::dial(peer, *address, None, context)
                            .map(|it| *call = it)
                            .is_ok();
                    }
                    Some(Outcome::NotIntroduced(found)) => *presence = found.max(*presence),
                    Some(Outcome::Introduced(from, body)) => {
                        events.push(InquiryEvent::Introduced(from, body));
                        *presence = Presence::Introduced;
                    }
                }
                false
            });
            let is_over = calls.is_empty() || *presence == Presence::Introduced;
            events.extend(is_over.then_some(InquiryEvent::Ended(peer, *presence)));
            !is_over
        });
        events
    }
}
